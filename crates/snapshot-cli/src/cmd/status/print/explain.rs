//! Explains a verdict: shows the rows or marks that differ, and suggests the repair.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use serde::Serialize;
use snapshot_format::{BlobId, Epoch};

use crate::advice::command_line::{explain_placeholders, quoted_command};
use crate::advice::peer_location::can_be_peer;
use crate::advice::procedure::Procedure;
use crate::cmd::status::facts::{DatabaseState, SnapshotId};
use crate::cmd::status::gather::Check;
use crate::cmd::status::node::database;
use crate::cmd::status::node::skipped::HOW_TO_RENAME;
use crate::cmd::status::planning::repair::{MarksAfterRepair, Repair, Repairs, bootstrap_command};
use crate::cmd::status::record::Diff;
use crate::cmd::status::verdict::{Difference, Status, Verdict};
use crate::cmd::status::wording;
use crate::input::WHERE_PEERS_ARE_ADDED;
use crate::output::{
    BlankLine, Commands, DiffLine, Emphasized, Escaped, Output, Tone, counted, stdout_is_terminal,
    write_prose,
};
use crate::recovery::plan::ChainView;

/// How long the download of the other snapshot may take.
const TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// The number of missing marks that the text shows.
const MAX_MARKS: usize = 10;

const NO_SNAPSHOT: &str =
    "a running node writes one at the next epoch boundary, unless it is catching up";
const NO_SNAPSHOT_SINCE_RESTORE: &str = "a restored node writes one at the next epoch boundary \
    after it has caught up (docs/recovery.md, \"Start the node\")";
const SAME_ROWS: &str = "the tables that both snapshots have are equal, and only the framings or \
                         format versions differ, so no repair is needed";
const REPAIR: &str = "to repair the node and keep its slivers, run:";
const REPAIR_IF_ROWS: &str = "the rows were not compared. If both snapshots have the same format \
                              version, run these commands to repair the node and keep its slivers:";
const MARKS_UNCONFIRMED: &str = "a repair is printed once the peers that have these marks deliver \
                                 their lists over an authenticated channel: try again, or ask \
                                 their operators";
const ROWS_UNCONFIRMED: &str = "a repair is printed once more than half of the nodes confirm this \
                                node's rows in one run, over an authenticated channel: try again, \
                                or ask the operators of the missing peers";
const NO_PLAN: &str = "no repair is printed, because it would fail now: `bootstrap` needs the \
                       snapshot, its lists of invalid blobs, and for a certified epoch a full node \
                       with https://; try again when the warnings are gone";
const NO_MIRROR: &str = "no peer has this node's own snapshot, and another node's file could \
                         change more than the marks: restore the node's own file with a confirmed \
                         list (docs/recovery.md, \"Without peers\")";
const FEW_LISTS: &str = "too few peers deliver a complete list, so the repair is only the first \
                         step, and prints how to add a list that another operator confirms; ";

/// The number of operators below which a shared error is too likely.
const ENOUGH_OPERATORS: usize = 3;

#[derive(Default, Serialize)]
pub(crate) struct Explanation {
    diff: Option<Diff>,
    /// The invalid blobs that most nodes have marked, and this node has not.
    missing_marks: Vec<BlobId>,
    advice: Option<String>,
    repair: Vec<String>,
    /// The number of peers on whose word the repair rests.
    #[serde(skip)]
    confirming_peers: Option<usize>,
    /// The step without which the repair fails. A terminal repeats it next to the commands, because
    /// the warning has scrolled away by then.
    #[serde(skip)]
    precondition: Option<String>,
}

impl Explanation {
    pub(crate) fn new(check: &mut Check<'_>, verdict: &Verdict, out: &mut Output) -> Self {
        match (verdict.compared, verdict.difference) {
            (Some(epoch), Some(Difference::Rows { other, is_winner })) => {
                Self::of_rows(check, epoch, other, is_winner, out)
            }
            (Some(epoch), Some(Difference::Marks)) => Self::of_marks(check, epoch, out),
            // The warning about the database has the advice.
            _ if matches!(check.facts.database, DatabaseState::Behind(_)) => Self::default(),
            _ if verdict.status == Status::Behind
                && check.facts.epoch.is_none()
                && check.facts.restored.is_some() =>
            {
                Self {
                    advice: Some(NO_SNAPSHOT_SINCE_RESTORE.to_owned()),
                    ..Self::default()
                }
            }
            _ if verdict.status == Status::Behind && check.facts.epoch.is_none() => Self {
                advice: Some(advice_without_snapshot(check)),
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
            let failure = other.diff(&mut check.node, TIMEOUT, out);
            check.failed_downloads.extend(failure);
            // A state that cannot be saved was reported with the verdict.
            let _ = check.node.save(out);
        }

        let own = &check.node.saved[&epoch].record;
        let mut explanation = Self {
            diff: own.diff(id).cloned(),
            ..Self::default()
        };

        if own.matches(id) || own.matches_in_older_version(id) {
            explanation.advice = Some(SAME_ROWS.to_owned());
            return explanation;
        }
        if !is_winner {
            let advice = wording::no_winner(&check.facts, epoch, own, out.shares_terminal());
            explanation.advice = Some(advice);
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
        match repairs(check).of_rows(epoch) {
            Some(repair) => explanation.suggest(&repair, advice, check, out),
            None => explanation.advice = Some(why_no_repair(&check.facts.chain_for_plan, epoch)),
        }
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
                .map(|(blob_id, _)| *blob_id)
                .collect(),
            advice: Some(MARKS_UNCONFIRMED.to_owned()),
            ..Self::default()
        };
        if marks.confirming_peers.is_none() {
            return explanation;
        }
        if !check.facts.own_rows_win_for_repair(epoch) {
            explanation.advice = Some(ROWS_UNCONFIRMED.to_owned());
            return explanation;
        }

        let own = &check.node.saved[&epoch].record;
        let repairs = repairs(check);
        match repairs.of_marks(epoch, own) {
            Some(mut repair) => {
                repair.confirming_peers = marks.confirming_peers;
                explanation.suggest(&repair, REPAIR, check, out);
            }
            None if repairs.is_own_snapshot_listed(epoch, own) => {
                explanation.advice = Some(why_no_repair(&check.facts.chain_for_plan, epoch));
            }
            None => explanation.advice = Some(NO_MIRROR.to_owned()),
        }
        explanation
    }

    /// Adds the commands of `repair` after their `introduction`, and warns of what the operator
    /// must do before running them.
    fn suggest(
        &mut self,
        repair: &Repair,
        introduction: &str,
        check: &Check<'_>,
        out: &mut Output,
    ) {
        self.advice = Some(format!(
            "{}{introduction}",
            caution(repair.confirming_peers)
        ));
        self.confirming_peers = repair.confirming_peers;
        self.repair = repair.commands(check.args);
        if let Some(placeholders) = explain_placeholders(&self.repair.join(" ")) {
            out.warn(format_args!("before you run the repair, {placeholders}"));
        }
        // Only `--peer` keeps `bootstrap` from reading the file, and no peer is left to name.
        if let Some(path) = check.args.installation.peers_file.used()
            && !repair.has_peers()
            && !check.args.installation.peers.iter().all(can_be_peer)
        {
            out.warn(format_args!(
                "before you run the repair, remove the peers that cannot be a proof from {}",
                Escaped(path)
            ));
        }
        self.precondition = warn_of_earlier_database(check, out);
    }

    /// On a terminal, the condition of a repair is a paragraph of its own.
    fn write_advice(&self, mut advice: &str, f: &mut Formatter<'_>) -> fmt::Result {
        let caution = caution(self.confirming_peers);
        if stdout_is_terminal()
            && let Some(confirming_peers) = self.confirming_peers
            && let Some(introduction) = advice.strip_prefix(&caution)
        {
            let condition = caution.trim_end_matches("; ");
            if confirming_peers < ENOUGH_OPERATORS {
                writeln!(f, "{BlankLine}{}", Emphasized(Tone::Caution, condition))?;
            } else {
                write_prose!(f, "{BlankLine}{condition}")?;
            }
            advice = introduction;
        }
        if stdout_is_terminal()
            && let Some(precondition) = &self.precondition
        {
            writeln!(f, "{BlankLine}{}", Emphasized(Tone::Caution, precondition))?;
        }
        writeln!(f, "{BlankLine}{}", Emphasized(Tone::NextStep, advice))
    }
}

fn advice_without_snapshot(check: &Check<'_>) -> String {
    if !check.node.skipped.is_empty() {
        return HOW_TO_RENAME.to_owned();
    }
    match Procedure::of(&check.node.db) {
        // A node that has caught up no longer records how it began.
        repair @ Procedure::DryRun => {
            let repair =
                repair.advice(|options| quoted_command(&bootstrap_command(check.args, options)));
            format!("{NO_SNAPSHOT}; if it started on an empty disk, {repair}")
        }
        other => {
            format!("no usable database was found: {other}; as for the snapshot, {NO_SNAPSHOT}")
        }
    }
}

/// Why there is no repair although a source lists the right snapshot of `epoch`.
fn why_no_repair(chain: &ChainView, epoch: Epoch) -> String {
    let cause = if chain.expired.contains(&epoch) {
        chain.describe_expiry()
    } else {
        chain.why_too_old(epoch)
    };
    match cause {
        Some(cause) => format!(
            "no repair is printed: {cause}; wait for a newer snapshot, or name operators who \
             publish one with --peer"
        ),
        None => NO_PLAN.to_owned(),
    }
}

fn repairs<'a>(check: &'a Check<'a>) -> Repairs<'a, Check<'a>> {
    Repairs::new(&check.facts, check, &check.args.from)
}

/// The beginning of the advice on a repair that only this number of peers prove.
fn caution(confirming_peers: Option<usize>) -> String {
    let Some(confirming_peers) = confirming_peers else {
        return String::new();
    };
    let mut text = format!(
        "this repair rests on the word of {}",
        counted(confirming_peers as u64, "operator")
    );
    if confirming_peers < ENOUGH_OPERATORS {
        text += &format!(
            ", who may share an error: first ask more operators (add them \
             {WHERE_PEERS_ARE_ADDED}), or the committee"
        );
    }
    text + "; "
}

/// Warns that the node was restored without a list of invalid blobs, and says how to add it.
pub(crate) fn warn_of_missing_list(check: &Check<'_>, verdict: &Verdict, out: &mut Output) {
    let advice = match repair_of_missing_list(check, verdict) {
        Some(repair) => {
            warn_of_earlier_database(check, out);
            let command = quoted_command(&repair.bootstrap(check.args));
            let limit = if repair.marks == MarksAfterRepair::All {
                ""
            } else {
                FEW_LISTS
            };
            format!(
                "{limit}{}stop the node, and run {command}",
                caution(repair.confirming_peers)
            )
        }
        None => "repair it with all your peers, once most of them agree and have published a \
                 complete list, or get that list from another operator (docs/recovery.md, \
                 \"Invalid blobs\")"
            .to_owned(),
    };
    out.warn(format_args!(
        "this node was restored without a complete list of invalid blobs, so it may never become \
         Active, and publishes no list: {advice}"
    ));
}

fn repair_of_missing_list(check: &Check<'_>, verdict: &Verdict) -> Option<Repair> {
    let facts = &check.facts;
    let epoch = facts.epoch.or(facts.restored)?;
    let lists = facts.peers.lists(epoch).values().count();
    if lists == 0 {
        return None;
    }

    let mut repair = match verdict.status {
        Status::Agrees => repairs(check).of_marks(epoch, check.node.record(epoch)?)?,
        // The node has no snapshot of its own yet.
        Status::Pending if facts.epoch.is_none() => repairs(check).of_rows(epoch)?,
        _ => return None,
    };
    // Such a repair would leave the node as it is, and every later run would print it again.
    if repair.marks == MarksAfterRepair::Missing {
        return None;
    }
    repair.confirming_peers = Some(lists.min(repair.confirming_peers.unwrap_or(lists)));
    Some(repair)
}

/// Returns the warning, if there is one.
fn warn_of_earlier_database(check: &Check<'_>, out: &mut Output) -> Option<String> {
    let backup = database::earlier_database(&check.node.db)?;
    let warning = format!(
        "delete or rename {} before the repair: an earlier --keep-old left it",
        Escaped(backup.display())
    );
    out.warn(&warning);
    Some(warning)
}

impl Display for Explanation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.diff.is_some() || !self.missing_marks.is_empty() {
            BlankLine.fmt(f)?;
        }
        for line in self.diff.iter().flat_map(|diff| &diff.lines) {
            // The state of `status` stores rows and causes as one list of lines.
            if line.starts_with("likely cause") || line.starts_with("cause unknown") {
                write_prose!(f, "{BlankLine}{}", Escaped(line))?;
            } else {
                writeln!(f, "{}", DiffLine(Escaped(line)))?;
            }
        }
        for blob_id in self.missing_marks.iter().take(MAX_MARKS) {
            writeln!(f, "no mark for the invalid blob {blob_id}")?;
        }
        if let Some(advice) = &self.advice {
            self.write_advice(advice, f)?;
        }
        if self.repair.is_empty() {
            return Ok(());
        }
        Commands(&self.repair).fmt(f)
    }
}
