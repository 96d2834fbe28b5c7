//! Compares the inputs of `digest` with each other.
//!
//! Snapshots are compared only within a *poll*: a set of inputs that should have equal rows,
//! because they have the same epoch, event and chunk (one part of a split snapshot). Within a poll,
//! each node votes for its digest. Each difference is returned as an error, for the caller to
//! print.

use std::collections::BTreeSet;

use snapshot_format::{Epoch, FormatVersion};
use snapshot_tools::groups::{by_epoch, by_key, largest_first};
use snapshot_tools::header::HeaderField;

use super::report::InputReport;
use crate::error::CliError;
use crate::input::{ADVICE_IF_EMPTY, PLACEHOLDER_EPOCH, Poll, Polls};
use crate::output::{Escaped, Output, joined};

/// Compares the lists of invalid blobs among `inputs`, within each epoch.
pub(super) fn compare_lists(inputs: &[&InputReport]) -> Vec<CliError> {
    let lists = inputs
        .iter()
        .copied()
        .filter(|input| input.invalid_blobs.is_some());

    let mut differences = Vec::new();
    for epoch in by_epoch(lists, |list| list.epoch) {
        let headline = format!("the lists of invalid blobs{} differ", of_epoch(epoch.key));
        let digest = |list: &InputReport| list.digest.clone();
        differences.extend(disagreement(&epoch.members, digest, &headline));
    }
    differences
}

/// The inputs that are snapshots or databases, and could be read. The polls refer to them by their
/// index.
pub(super) struct Snapshots<'a> {
    pub(super) inputs: Vec<&'a InputReport>,
    pub(super) polls: Polls,
}

/// The result of [`Snapshots::vote`].
pub(super) struct VoteOutcome {
    /// The inputs whose digest has the most votes.
    winners: Vec<usize>,
    /// `None` if all voters have the same digest.
    pub(super) difference: Option<CliError>,
}

impl<'a> Snapshots<'a> {
    pub(super) fn from_reports(reports: &[&'a InputReport]) -> Self {
        let mut inputs = Vec::new();
        let mut participants = Vec::new();
        for &report in reports {
            if let Some(participant) = &report.participant {
                inputs.push(report);
                participants.push(participant.clone());
            }
        }
        let polls = Polls::new(participants, |a, b| inputs[a].has_same_rows_as(inputs[b]));
        Self { inputs, polls }
    }

    pub(super) fn reports(&self, indexes: &[usize]) -> Vec<&'a InputReport> {
        indexes.iter().map(|index| self.inputs[*index]).collect()
    }

    /// Compares the snapshots by their content digests.
    ///
    /// Different epochs, events and versions are errors too; different chunks only get a warning.
    pub(super) fn compare_rows(&self, out: &mut Output) -> Vec<CliError> {
        let mut differences = Vec::new();
        differences.extend(self.compare_epochs());
        // A separation describes inputs of one epoch that are at different events.
        for separation in &self.polls.separations {
            differences.push(CliError::unexpected(separation.reason.clone()));
        }
        out.warn_all(self.polls.describe_chunks());

        for poll in &self.polls.all {
            differences.extend(self.compare_contents(poll, out));
            out.warn_all(self.describe_different_headers(poll));
        }
        differences
    }

    /// Checks that all inputs that state an epoch have the same one.
    fn compare_epochs(&self) -> Option<CliError> {
        let mut with_epoch = self.inputs.clone();
        with_epoch.retain(|input| input.epoch.is_some());
        let mut error = disagreement(
            &with_epoch,
            |input| format!("epoch {}", input.epoch.unwrap_or_default()),
            "the epochs differ, and rows are compared only within an epoch",
        )?;

        let has_same_rows = |a: usize, b: usize| self.inputs[a].has_same_rows_as(self.inputs[b]);
        for (index, input) in self.inputs.iter().enumerate() {
            if input.epoch == Some(PLACEHOLDER_EPOCH) {
                error.advice = error.advice.and(format!(
                    "{} has the placeholder epoch 0, so its real epoch is unknown, and {}",
                    Escaped(&input.path),
                    self.polls.describe_undated_rows(index, has_same_rows)
                ));
            }
        }
        Some(error)
    }

    /// Names the inputs whose digests are equal only because they are empty.
    pub(super) fn note_agreement_without_rows(&self, out: &Output) {
        for poll in &self.polls.all {
            let mut empty = poll.members.clone();
            empty.retain(|input| {
                let snapshot = self.inputs[*input].snapshot;
                snapshot.is_some_and(|snapshot| snapshot.rows == 0)
            });
            if empty.len() > 1 {
                let names = self.polls.names(&empty);
                out.note(format_args!("{names} have no rows: {ADVICE_IF_EMPTY}"));
            }
        }
    }

    /// Checks that the members of `poll` have the same format version and the same rows.
    pub(super) fn compare_contents(&self, poll: &Poll, out: &mut Output) -> Vec<CliError> {
        let mut differences = Vec::new();
        differences.extend(compare_versions(&self.reports(&poll.members), poll.epoch));

        // A newer format version has more tables. In each round, the voters are compared on the
        // tables of the oldest version among them. The winners that have a newer version enter
        // the next round.
        let mut voters = poll.members.clone();
        while let Some(version) = oldest_version(&self.reports(&voters)) {
            let counts = differing_counts(&self.reports(&voters))
                .unwrap_or_else(|| "the same number in each table".to_owned());
            let headline = format!(
                "the rows{} differ ({counts}); `blob-snapshot diff` shows which",
                of_epoch(poll.epoch)
            );
            let content = |input: usize| self.inputs[input].content_in(version);
            let outcome = self.vote(&voters, content, &headline, out);
            differences.extend(outcome.difference);

            voters = outcome.winners;
            voters.retain(|input| self.inputs[*input].version() > Some(version));
        }
        differences
    }

    /// Groups the `voters` by their `digest`. If the digests differ, the error consists of the
    /// `headline` and a line for each digest, the most votes first.
    pub(super) fn vote(
        &self,
        voters: &[usize],
        digest: impl Fn(usize) -> String,
        headline: &str,
        out: &mut Output,
    ) -> VoteOutcome {
        let by_digest = by_key(voters.iter().copied(), |input| digest(*input));
        let mut groups: Vec<Vec<usize>> =
            by_digest.into_iter().map(|group| group.members).collect();
        if groups.len() < 2 {
            return VoteOutcome {
                winners: voters.to_vec(),
                difference: None,
            };
        }
        // Counting also sorts the groups, the most votes first.
        self.polls.count(&mut groups).print_remarks(out);

        let mut message = headline.to_owned();
        for group in &groups {
            let inputs_by_node = self.polls.nodes(group);
            let names = inputs_by_node.iter().map(|inputs| match inputs.len() {
                1 => self.polls.names(inputs),
                _ => format!("{} (one node)", self.polls.names(inputs)),
            });
            message += &format!("\n  {}: {}", digest(group[0]), joined(names, ", "));
        }
        VoteOutcome {
            winners: groups.swap_remove(0),
            difference: Some(CliError::unexpected(message)),
        }
    }

    /// Describes each set of members of `poll` that have the same rows, but different headers.
    pub(super) fn describe_different_headers(&self, poll: &Poll) -> Vec<String> {
        let by_rows = by_key(self.reports(&poll.members), |input| input.content());
        by_rows
            .iter()
            .filter_map(|same_rows| describe_different_field(&same_rows.members, poll.epoch))
            .collect()
    }
}

/// The value of one header field in one input.
struct FieldValue<'a> {
    field: &'static str,
    value: String,
    path: &'a str,
}

/// Describes the first header field in which snapshots with the `same_rows` differ. A field is
/// compared only among the headers that have it.
fn describe_different_field(same_rows: &[&InputReport], epoch: Option<Epoch>) -> Option<String> {
    let mut entries = Vec::new();
    for input in same_rows {
        for (field, value) in input.header_fields() {
            entries.push(FieldValue {
                field,
                value,
                path: &input.path,
            });
        }
    }
    // Within a poll, this field differs only if a database has a placeholder for an unknown epoch.
    entries.retain(|entry| entry.field != HeaderField::Epoch.as_str());

    for field in by_key(entries, |entry| entry.field) {
        let groups = by_key(field.members, |entry| entry.value.clone());
        if groups.len() < 2 {
            continue;
        }

        let cursor_fields = [HeaderField::EventId, HeaderField::NextEventIndex];
        let subject = if cursor_fields.iter().any(|part| part.as_str() == field.key) {
            "event cursors"
        } else {
            "headers"
        };
        let values = groups.iter().map(|group| {
            let names = joined(
                group.members.iter().map(|entry| Escaped(entry.path)),
                " and ",
            );
            format!("{} in {names}", group.key)
        });
        return Some(format!(
            "the rows{} are equal, but the {subject} differ, so these nodes write different \
             files: {} is {}",
            of_epoch(epoch),
            field.key,
            joined(values, ", ")
        ));
    }
    None
}

/// Checks that snapshots of one epoch have the same format version. If not, the error says whether
/// the tables that both versions have are equal.
fn compare_versions(snapshots: &[&InputReport], epoch: Option<Epoch>) -> Option<CliError> {
    let are_tables_equal = snapshots.iter().all(|a| {
        let mut of_other_versions = snapshots.iter().filter(|b| a.version() != b.version());
        of_other_versions.all(|b| a.has_same_rows_as(b))
    });
    let tables = if are_tables_equal {
        "the tables that both versions have are equal; upgrade the older node, or check the \
         nodes' activation epochs"
    } else {
        "the tables that both versions have are not equal either; `blob-snapshot diff` shows \
         where"
    };

    let epoch = of_epoch(epoch);
    let headline = format!("the format versions{epoch} differ, and {tables}");
    different_versions(snapshots, &headline)
}

/// Returns an error that begins with `headline` if `snapshots` have different format versions.
pub(super) fn different_versions(snapshots: &[&InputReport], headline: &str) -> Option<CliError> {
    let version = |input: &InputReport| format!("version {}", input.version().unwrap_or_default());
    disagreement(snapshots, version, headline)
}

fn oldest_version(inputs: &[&InputReport]) -> Option<FormatVersion> {
    inputs.iter().filter_map(|input| input.version()).min()
}

/// Lists the tables that all `inputs` have, but with different numbers of rows, as in
/// "storage_pool_info: 7 or 8". Returns `None` if there is no such table.
pub(super) fn differing_counts(inputs: &[&InputReport]) -> Option<String> {
    let counts = inputs
        .iter()
        .filter_map(|input| input.snapshot.as_ref())
        .flat_map(|snapshot| snapshot.counts.named());

    let mut differing = Vec::new();
    for table in by_key(counts, |(name, _)| *name) {
        let is_common = table.members.len() == inputs.len();
        let distinct: BTreeSet<u64> = table.members.iter().map(|(_, rows)| *rows).collect();
        if is_common && distinct.len() > 1 {
            differing.push(format!("{}: {}", table.key, joined(distinct, " or ")));
        }
    }

    if differing.is_empty() {
        return None;
    }
    Some(differing.join("; "))
}

/// Checks that all inputs have the same `value`. If not, the error is the `headline`, and a line
/// for each value with the inputs that have it, the most frequent value first.
fn disagreement(
    inputs: &[&InputReport],
    value: impl Fn(&InputReport) -> String,
    headline: &str,
) -> Option<CliError> {
    let mut groups = by_key(inputs, |input| value(input));
    if groups.len() < 2 {
        return None;
    }

    largest_first(&mut groups);
    let mut message = headline.to_owned();
    for group in groups {
        let names = joined(group.members.iter().map(|input| Escaped(&input.path)), ", ");
        message.push_str(&format!("\n  {}: {names}", group.key));
    }
    Some(CliError::unexpected(message))
}

/// The words " of epoch 11", or nothing if the epoch is unknown.
pub(super) fn of_epoch(epoch: Option<Epoch>) -> String {
    epoch.map_or_else(String::new, |epoch| format!(" of epoch {epoch}"))
}
