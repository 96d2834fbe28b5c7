//! Explains a verdict: shows the rows or marks that differ, and suggests the repair.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use serde::Serialize;
use snapshot_format::{BlobId, Epoch};

use super::facts::SnapshotId;
use super::gather::Check;
use super::record::Diff;
use super::repair::Repair;
use super::verdict::{Difference, Status, Verdict};
use super::{database, wording};
use crate::output::{Escaped, Output};

/// How long the download of the other snapshot may take.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The number of missing marks that the text shows.
const MAX_MARKS: usize = 10;

const NO_SNAPSHOT: &str =
    "a running node writes one at the next epoch boundary, unless it is catching up";
const SAME_ROWS: &str = "the three tables are equal, and only the framings or format versions \
                         differ, so no repair is needed";
const REPAIR: &str = "to repair the node and keep its slivers, run:";
const REPAIR_IF_ROWS: &str = "the rows were not compared. If both snapshots have the same format \
                              version, run these commands to repair the node and keep its slivers:";
const MARKS_UNCONFIRMED: &str = "a repair is printed once the peers that have these marks answer \
                                 over an authenticated channel";

#[derive(Default, Serialize)]
pub(super) struct Explanation {
    diff: Option<Diff>,
    /// The invalid blobs that most nodes have marked, and this node has not.
    missing_marks: Vec<BlobId>,
    advice: Option<String>,
    repair: Vec<String>,
}

impl Explanation {
    pub(super) fn new(check: &mut Check<'_>, verdict: &Verdict, out: &mut Output) -> Self {
        match (verdict.compared, verdict.difference) {
            (Some(epoch), Some(Difference::Rows { other, is_winner })) => {
                Self::of_rows(check, epoch, other, is_winner, out)
            }
            (Some(epoch), Some(Difference::Marks)) => Self::of_marks(check, epoch, out),
            _ if verdict.status == Status::Behind && check.facts.epoch.is_none() => Self {
                advice: Some(NO_SNAPSHOT.to_owned()),
                ..Self::default()
            },
            _ => Self::default(),
        }
    }

    fn of_rows(
        check: &mut Check<'_>,
        epoch: Epoch,
        id: SnapshotId,
        is_winner: bool,
        out: &mut Output,
    ) -> Self {
        if !check.args.no_diff
            && let Some(other) = check.other(epoch, id)
        {
            other.diff(&mut check.node, TIMEOUT, out);
            // A state that cannot be saved was reported with the verdict.
            let _ = check.node.save(out);
        }

        let own = &check.node.kept[&epoch].record;
        let mut explanation = Self {
            diff: own.diff(id).cloned(),
            ..Self::default()
        };

        // A node that still writes format version 1 has another content digest for the same tables.
        let is_version_1_digest = id == SnapshotId::Content(own.tables);
        if own.matches(id) || is_version_1_digest {
            explanation.advice = Some(SAME_ROWS.to_owned());
            return explanation;
        }
        if !is_winner {
            explanation.advice = Some(wording::no_winner(&check.facts, epoch));
            return explanation;
        }

        // A certified blob ID gives `differs` even if no mirror has sent that snapshot's header. It
        // may then be only the format version that differs.
        let may_be_other_version = own.needs_header(id);
        let advice = if may_be_other_version {
            REPAIR_IF_ROWS
        } else {
            REPAIR
        };
        explanation.advice = Some(advice.to_owned());
        explanation.repair = repair(check, epoch, out);
        explanation
    }

    fn of_marks(check: &Check<'_>, epoch: Epoch, out: &mut Output) -> Self {
        let Some(marks) = &check.facts.marks else {
            return Self::default();
        };
        let mut explanation = Self {
            missing_marks: marks
                .count
                .missing
                .iter()
                .map(|mark| mark.blob_id)
                .collect(),
            advice: Some(MARKS_UNCONFIRMED.to_owned()),
            ..Self::default()
        };
        if marks.can_repair {
            explanation.advice = Some(REPAIR.to_owned());
            explanation.repair = repair(check, epoch, out);
        }
        explanation
    }
}

/// The commands of the repair. Warns of what the operator must do before running them.
fn repair(check: &Check<'_>, epoch: Epoch, out: &mut Output) -> Vec<String> {
    let repair = Repair::new(
        check.args,
        &check.facts,
        epoch,
        check.aggregator().is_some(),
    );
    if let Some(blank) = repair.blank {
        out.warn(format_args!(
            "the repair command hides a secret, or lacks a URL: replace {} before you run it",
            blank.word()
        ));
    }
    if let Some(kept) = database::earlier_database(&check.node.db) {
        out.warn(format_args!(
            "delete or rename {} before the repair: an earlier --keep-old left it",
            Escaped(kept.display())
        ));
    }
    repair.commands
}

impl Display for Explanation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        for line in self.diff.iter().flat_map(|diff| &diff.lines) {
            writeln!(f, "{}", Escaped(line))?;
        }
        for blob_id in self.missing_marks.iter().take(MAX_MARKS) {
            writeln!(f, "no mark for the invalid blob {blob_id}")?;
        }
        if let Some(advice) = &self.advice {
            writeln!(f, "{advice}")?;
        }
        for command in &self.repair {
            writeln!(f, "  {command}")?;
        }
        Ok(())
    }
}
