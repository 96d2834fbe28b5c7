//! Tests a node that starts between two file operations of a repair.
//!
//! Either the node must find the database locked, or the repair must change nothing in the database
//! from then on. In both cases, the database must stay intact.

use anyhow::Result;

use super::commands::{Command, FaultKind};
use super::interleave::{Action, Node};
use super::judge::{Baseline, Violations};
use super::supervise::{Exit, Fault, Operation, Run, THIS_BINARY};
use super::worker::Worker;
use crate::node::families::Contents;

/// Runs the repair `command`, and starts a node before operation number `at` of `baseline`. Returns
/// the violations, or `None` if the repair did not reach that operation.
pub(crate) fn run_case(
    worker: &Worker<'_>,
    command: &Command,
    baseline: &Baseline,
    at: usize,
) -> Result<Option<(Run, Violations)>> {
    worker.prepare_case(command)?;
    let mut node = None;
    let mut start = || {
        node = Some(Node::start(worker, &[Action::Wait])?);
        Ok(())
    };
    let classes = FaultKind::Node.classes();
    let (signature, occurrence) = baseline.identify(command, FaultKind::Node, at);
    let fault = Some((occurrence, Fault::Meanwhile(&mut start)));
    let run = worker
        .aiming_at(signature)
        .run_command(command, classes, fault)?;
    let Some(mut node) = node else {
        return Ok(None);
    };
    // A node that finds the database locked exits at once.
    let has_started = node.is_running()?;
    node.finish()?;

    let mut violations = Violations::new();
    // The repair may fail, with exit code 3, only if the node has opened the database.
    let is_refused = has_started && run.exit == Exit::Code(3);
    if run.exit != Exit::Code(0) && !is_refused {
        violations.push(run.exit_summary());
    }

    let database = worker.case_dir().join("db");
    let changes_database = |operation: &&Operation| {
        let path = &operation.path;
        let is_lock = path.ends_with("LOCK") || path.ends_with(".blob-snapshot-lock");
        // The repair creates `LOCK` as an anonymous file, by opening the directory itself. The
        // directory changes only when that file is linked into it.
        let opens_anonymous_file =
            operation.name == "openat" && path.as_os_str() == database.join(".").as_os_str();
        path.starts_with(&database) && !is_lock && !opens_anonymous_file
    };
    let mut seen = 0;
    let mut later_operations = run.operations.iter().skip_while(|operation| {
        seen += usize::from(operation.signature == signature);
        seen < occurrence
    });
    if has_started && let Some(change) = later_operations.find(changes_database) {
        let path = change.path.display();
        violations.push(format!("{} of {path} while a node runs", change.name));
    }

    if let Some(violation) = finish_repair(worker, command, baseline)? {
        violations.push(violation);
    }
    Ok(Some((run, violations)))
}

/// Repeats the repair without a node, and compares the database with `baseline`, the result of an
/// undisturbed repair. Returns the first violation.
fn finish_repair(
    worker: &Worker<'_>,
    command: &Command,
    baseline: &Baseline,
) -> Result<Option<String>> {
    let blob_snapshot = &worker.fixtures.blob_snapshot;
    for arguments in ["check --db db --files", &command.arguments, "check --db db"] {
        let run = worker.run(blob_snapshot, arguments)?;
        if run.exit != Exit::Code(0) {
            return Ok(Some(format!(
                "afterwards, `{arguments}`: {}",
                run.exit_summary()
            )));
        }
    }

    if worker.digest(command)? != baseline.digest {
        return Ok(Some("the tables are not the snapshot's".to_owned()));
    }
    let expected_hashes = baseline.other_families.as_ref().map(row_hashes);
    if expected_hashes != Some(row_hashes(&worker.other_families()?)) {
        return Ok(Some("rows of other column families changed".to_owned()));
    }

    let node = worker.run(THIS_BINARY.as_ref(), "node db write flush")?;
    if node.exit != Exit::Code(0) {
        return Ok(Some(format!(
            "a node does not start: {}",
            node.exit_summary()
        )));
    }
    Ok(None)
}

/// The hash of each column family's rows. In `contents`, each hash is followed by a list of SST
/// files. Those files may change, because a starting node flushes its WAL.
fn row_hashes(contents: &Contents) -> Vec<&str> {
    contents
        .values()
        .filter_map(|text| text.split(' ').next())
        .collect()
}
