//! Judges `status --textfile`, which writes its metrics and its state, and only reads the node.
//!
//! The run of the previous epoch has left the same verdict that this run must reach.

use std::ffi::OsStr;
use std::path::Path;

use anyhow::Result;
use serde_json::Value;

use super::baseline::Baseline;
use super::trial::Trial;
use crate::faults::commands::STATE_DIR;
use crate::faults::fixtures::network::{EPOCH, TEXTFILE};
use crate::faults::worker::Tree;

/// The file with the digests of the node's snapshots, by node and epoch.
const RECORDS: &str = "state/status.json";

/// The metric that differs in each run.
const TIMESTAMP: &str = "blob_snapshot_last_run_timestamp_seconds ";

impl Trial<'_> {
    /// Requires complete files, no wrong verdict, and a rerun that reaches `verdict`.
    pub(super) fn judge_status(&mut self, verdict: &str) -> Result<()> {
        let Baseline { before, after, .. } = self.baseline;
        let now = self.worker.tree()?;
        let outside_state = before
            .differences(&now)
            .filter(|path| !path.starts_with(STATE_DIR));
        self.report_each(outside_state, "changed");
        self.judge_metrics(&now, verdict);
        self.judge_state(&now);

        let rerun = self.worker.run_command(self.command, &[], None)?;
        let now = self.worker.tree()?;
        let is_right = rerun.exit == self.command.normal_exit() && metrics(&now) == metrics(after);
        self.require(is_right, || {
            format!(
                "the same command again has another result: {}",
                rerun.exit_summary()
            )
        });
        let unexpected = now
            .differences(after)
            .filter(|path| now.is_file(path) != after.is_file(path));
        self.report_each(
            unexpected,
            "is left or missing after the same command again",
        );
        Ok(())
    }

    fn judge_metrics(&mut self, now: &Tree, verdict: &str) {
        let run = self.run;
        let Some(found) = metrics(now) else {
            self.violations
                .push(format!("{TEXTFILE} is gone or incomplete"));
            return;
        };
        let has_line = |line: String| found.contains(&line.as_str());
        let says = |verdict| has_line(format!("blob_snapshot_status{{status=\"{verdict}\"}} 1"));
        let is_current = has_line(format!("blob_snapshot_node_epoch {EPOCH}"));

        if self.has_succeeded() {
            // A node that differs has that exit code even if its metrics cannot be written.
            let has_reported_failure = verdict == "differs" && run.stderr.contains(TEXTFILE);
            self.require(
                says(verdict) && (is_current || has_reported_failure),
                || format!("the exit code says `{verdict}`, but the metrics are {found:?}"),
            );
            return;
        }

        // An alert must not end merely because a run has begun.
        let must_keep_alert = verdict == "differs" && self.kind.kills();
        self.require(
            says(verdict) || (says("unchecked") && !must_keep_alert),
            || format!("the metrics have a wrong verdict: {found:?}"),
        );

        // An earlier success must not outlast a run that has failed at another file.
        let has_failed_elsewhere = run.faulted_operation.as_ref().is_some_and(|operation| {
            let path = operation.path.to_string_lossy();
            path.contains(".json") || path.contains("/db/") || path.ends_with("node.yaml")
        });
        self.require(
            !has_failed_elsewhere || is_current || !says("agrees"),
            || "the metrics still have the success of an earlier run".into(),
        );
    }

    /// Requires that each file of the state is complete, and that no epoch is forgotten. The node
    /// has deleted the previous snapshot, so its digests cannot be computed again.
    fn judge_state(&mut self, now: &Tree) {
        let Baseline { before, after, .. } = self.baseline;
        let json = |path: &Path| serde_json::from_slice::<Value>(now.bytes(path)?).ok();
        let is_broken = |path: &&Path| match path.extension().and_then(OsStr::to_str) {
            Some("json") => (before.is_file(path) || now.is_file(path)) && json(path).is_none(),
            Some("bin") => now.is_file(path) && now.bytes(path) != after.bytes(path),
            _ => false,
        };
        let files = after.paths().filter(|path| path.starts_with(STATE_DIR));
        self.report_each(files.filter(is_broken), "is gone or incomplete");

        let records = json(RECORDS.as_ref()).unwrap_or_default();
        let has_record = |epoch: u32| {
            let mut nodes = records.as_object().into_iter().flatten();
            nodes.any(|(_, epochs)| epochs.get(epoch.to_string()).is_some())
        };
        self.require(has_record(EPOCH - 1), || {
            format!("{RECORDS} has lost the previous epoch")
        });
        let has_reported_failure = !self.has_succeeded() || self.run.stderr.contains("os error");
        self.require(has_record(EPOCH) || has_reported_failure, || {
            format!("success, but {RECORDS} lacks this epoch")
        });
    }
}

/// The samples in the textfile, except the time. Returns `None` unless the file is complete.
fn metrics(tree: &Tree) -> Option<Vec<&str>> {
    let text = str::from_utf8(tree.bytes(TEXTFILE.as_ref())?).ok()?;
    // This is the last metric that every run writes.
    let is_complete = text.contains("\nblob_snapshot_repaired ") && text.ends_with('\n');
    let is_sample = |line: &&str| !line.starts_with('#') && !line.starts_with(TIMESTAMP);
    is_complete.then(|| text.lines().filter(is_sample).collect())
}
