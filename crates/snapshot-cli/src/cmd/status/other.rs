//! Another node's snapshot: its header, its download, and the rows in which it differs.

use std::path::Path;
use std::time::{Duration, Instant};

use snapshot_file::publish::Replace;
use snapshot_format::{BlobId, Epoch, FormatVersion, Framing};
use snapshot_tools::side::Sides;
use snapshot_transport::{FetchOptions, Location, Proof, fetch, find};
use snapshot_trust::ShardCount;

use super::facts::{Id, Rows};
use super::node::Node;
use super::record::Diff;
use crate::cmd::diff::{RowReport, differences};
use crate::error::{CliError, Result};
use crate::input::{DiffEvent, Input, Others, artifacts, diff_rows};
use crate::interrupt::{cancellable_progress, clean_up_on_signals};
use crate::output::{Output, one_line};

/// The file in the state directory that holds the latest download.
pub(super) const DOWNLOAD: &str = "other_snapshot.bin";
const MAX_ROWS: usize = 10;

pub(super) struct Other {
    pub(super) epoch: Epoch,
    pub(super) id: Id,
    pub(super) certified: bool,
    /// The format version that a peer's catalog states.
    pub(super) version: Option<FormatVersion>,
    pub(super) mirrors: Vec<Location>,
}

impl Other {
    fn options(&self, timeout: Duration) -> Option<(BlobId, FetchOptions)> {
        let (blob_id, shards) = self.id.blob().filter(|_| !self.mirrors.is_empty())?;
        let shards = ShardCount::new(shards).ok()?;
        let proof = Proof::BlobId { blob_id, shards };
        let mut options = FetchOptions::new(self.mirrors.clone(), proof);
        (options.epoch, options.timeout, options.retries) = (Some(self.epoch), Some(timeout), 2);
        Some((blob_id, options))
    }

    /// Another blob ID shows that the rows differ only in the framing that nodes write, and in the same format version.
    /// That is assumed if the header does not arrive by `deadline`.
    pub(super) fn read_header(&self, node: &mut Node, deadline: Instant) -> Option<()> {
        let (blob_id, options) =
            self.options(deadline.saturating_duration_since(Instant::now()))?;
        let own = &mut node.kept.get_mut(&self.epoch)?.record;
        if own.rows_of(self.id) == Rows::Different && !own.alike.contains_key(&blob_id) {
            let is_alike = self.version.is_none_or(|it| it == own.version) && {
                let found = find(&options, &cancellable_progress(), &|_| {}).ok()?;
                found.header.framing() == Framing::Counted && found.version == own.version
            };
            own.alike.insert(blob_id, is_alike);
        }
        Some(())
    }

    /// Downloads the snapshot and compares the rows, once. The next run resumes after `timeout`. A failure is only a warning.
    pub(super) fn diff(&self, node: &mut Node, timeout: Duration, out: &mut Output) -> Option<()> {
        let (blob_id, options) = self.options(timeout)?;
        let path = node.state_dir.file(DOWNLOAD).ok()?;
        let file = node.present.get(&self.epoch)?;
        let own = &mut node.kept.get_mut(&self.epoch)?.record;
        if own.diff(self.id).is_none() {
            clean_up_on_signals();
            let fetched =
                (out.meter()).stages(|it| fetch(&options, &path, Replace::Allow, it, &|_| {}));
            let fetched = fetched.map_err(|error| CliError::new("transport", error));
            match fetched.and_then(|_| diff(file, &path, blob_id, self.certified, out)) {
                Ok(diff) => own.diffs.push(diff),
                Err(error) => out.warn(format!("cannot compare rows: {}", one_line(&error))),
            }
        }
        Some(())
    }
}

fn diff(
    own: &Path,
    other: &Path,
    blob_id: BlobId,
    certified: bool,
    out: &mut Output,
) -> Result<Diff> {
    let b = &mut Input::file(other);
    let a = &mut artifacts::open(own, Some(b.version), out)?;
    let (version, stage) = (b.version, a.stage());
    let names = [("--- A:", &a), ("+++ B:", &b)];
    let mut lines = Vec::from(names.map(|(side, it)| format!("{side} {}", it.source.name())));
    let limit = lines.len() + MAX_ROWS;
    let compared = out.meter().stage(stage, |progress| {
        diff_rows(Sides { a, b }, progress, |event| {
            if let (DiffEvent::Row(row), true) = (event, lines.len() < limit) {
                lines.push(RowReport::new(row).to_string());
            }
            Ok(())
        })
    })?;
    let summary = &compared.differences;
    for it in &summary.base.header {
        lines.push(format!("header: {} {} -> {}", it.field, it.a, it.b));
    }
    for (table, it) in summary.tables().iter() {
        let (a, b, differ) = (it.only.a, it.only.b, it.differ);
        let line = format!("{table}: {a} only in A, {b} only in B, {differ} differ");
        lines.extend((it.differences() > 0).then_some(line));
    }
    let found = compared.causes(&Sides { a: "A", b: "B" }, Others::Status { certified });
    lines.extend((found.causes.iter()).map(|it| format!("likely cause: {}", it.text)));
    let unexplained = format!(
        "cause unknown for {}; docs/divergence.md lists common causes",
        differences(found.unexplained)
    );
    lines.extend((found.unexplained > 0).then_some(unexplained));
    Ok(Diff {
        blob_id,
        same: summary.is_same(),
        version,
        differences: summary.differences(),
        lines,
    })
}
