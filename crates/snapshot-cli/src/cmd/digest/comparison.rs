//! Compares the inputs of `digest` with each other.
//!
//! [`Polls`] decides which snapshots are compared, and counts their votes. Each comparison returns
//! one error for each poll in which the digests are not equal.

use std::collections::BTreeSet;

use snapshot_format::{Epoch, FormatVersion};
use snapshot_tools::groups::{by_epoch, by_key, largest_first};
use snapshot_tools::header::HeaderField;

use super::report::InputReport;
use crate::error::CliError;
use crate::input::{ADVICE_IF_EMPTY, Poll, Polls};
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

impl<'a> Snapshots<'a> {
    pub(super) fn among(all: &[&'a InputReport]) -> Self {
        let (inputs, participants): (Vec<&InputReport>, _) = all
            .iter()
            .filter_map(|input| Some((*input, input.participant.clone()?)))
            .unzip();
        let polls = Polls::new(participants, |a, b| inputs[a].has_rows_of(inputs[b]));
        Self { inputs, polls }
    }

    pub(super) fn reports(&self, inputs: &[usize]) -> Vec<&'a InputReport> {
        inputs.iter().map(|input| self.inputs[*input]).collect()
    }

    /// Compares the snapshots by their content digests.
    ///
    /// Different epochs, events and versions are errors too; different chunks only get a warning.
    pub(super) fn compare_rows(&self, out: &mut Output) -> Vec<CliError> {
        let mut differences = Vec::new();
        differences.extend(compare_epochs(&self.inputs));
        for apart in &self.polls.separations {
            differences.push(CliError::unexpected(apart.reason.clone()));
        }
        out.warn_all(self.polls.describe_chunks());

        for poll in &self.polls.all {
            differences.extend(self.compare_contents(poll, out));
            out.warn_all(self.describe_different_headers(poll));
        }
        differences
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

        // All vote on the tables that all have. Then the winners vote on their newer tables.
        let mut voters = poll.members.clone();
        while let Some(version) = oldest_version(&self.reports(&voters)) {
            let counts = differing_counts(&self.reports(&voters))
                .unwrap_or_else(|| "the same number in each table".to_owned());
            let headline = format!(
                "the rows{} differ ({counts}); `blob-snapshot diff` shows which",
                of_epoch(poll.epoch)
            );
            let content = |input: usize| self.inputs[input].content_in(version);
            let (winners, difference) = self.vote(&voters, content, &headline, out);
            differences.extend(difference);

            voters = winners;
            voters.retain(|input| self.inputs[*input].version() > Some(version));
        }
        differences
    }

    /// Lets the `voters` vote on their `digest`. Returns the first group, and an error unless that
    /// group has all voters: the `headline`, and a line for each digest, the most votes first.
    pub(super) fn vote(
        &self,
        voters: &[usize],
        digest: impl Fn(usize) -> String,
        headline: &str,
        out: &mut Output,
    ) -> (Vec<usize>, Option<CliError>) {
        let by_digest = by_key(voters.iter().copied(), |input| digest(*input));
        let mut groups: Vec<Vec<usize>> =
            by_digest.into_iter().map(|group| group.members).collect();
        if groups.len() < 2 {
            return (voters.to_vec(), None);
        }
        self.polls.count(&mut groups).print_remarks(out);

        let mut message = headline.to_owned();
        for group in &groups {
            let nodes = self.polls.nodes(group);
            let names = nodes.iter().map(|node| match node.len() {
                1 => self.polls.names(node),
                _ => format!("{} (one node)", self.polls.names(node)),
            });
            message += &format!("\n  {}: {}", digest(group[0]), joined(names, ", "));
        }
        (groups.swap_remove(0), Some(CliError::unexpected(message)))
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

/// Describes the first header field in which snapshots with the `same_rows` differ. A field is
/// compared only among the headers that have it.
fn describe_different_field(same_rows: &[&InputReport], epoch: Option<Epoch>) -> Option<String> {
    let mut known = Vec::new();
    for input in same_rows {
        for (field, value) in input.header_fields() {
            known.push((field, value, Escaped(&input.path)));
        }
    }
    // The known epochs of a poll are equal, and a database without one has a placeholder.
    known.retain(|(field, ..)| *field != HeaderField::Epoch.as_str());

    for field in by_key(known, |(field, ..)| *field) {
        let groups = by_key(field.members, |(_, value, _)| value.clone());
        if groups.len() < 2 {
            continue;
        }

        let cursor = [HeaderField::EventId, HeaderField::NextEventIndex];
        let subject = if cursor.iter().any(|part| part.as_str() == field.key) {
            "event cursors"
        } else {
            "headers"
        };
        let values = groups.iter().map(|group| {
            let names = joined(group.members.iter().map(|(.., name)| name), " and ");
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

/// Checks that all snapshots whose epoch is known have the same epoch.
fn compare_epochs(snapshots: &[&InputReport]) -> Option<CliError> {
    let mut with_epoch = snapshots.to_vec();
    with_epoch.retain(|input| input.epoch.is_some());
    disagreement(
        &with_epoch,
        |input| format!("epoch {}", input.epoch.unwrap_or_default()),
        "the epochs differ, and rows are compared only within an epoch",
    )
}

/// Checks that snapshots of one epoch have the same format version. If not, the error says whether
/// the tables that both versions have are equal.
fn compare_versions(snapshots: &[&InputReport], epoch: Option<Epoch>) -> Option<CliError> {
    let are_tables_equal = snapshots.iter().all(|a| {
        let mut of_other_versions = snapshots.iter().filter(|b| a.version() != b.version());
        of_other_versions.all(|b| a.has_rows_of(b))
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

/// The error of `snapshots` that have different format versions, if they do.
pub(super) fn different_versions(snapshots: &[&InputReport], headline: &str) -> Option<CliError> {
    let version = |input: &InputReport| format!("version {}", input.version().unwrap_or_default());
    disagreement(snapshots, version, headline)
}

fn oldest_version(inputs: &[&InputReport]) -> Option<FormatVersion> {
    inputs.iter().filter_map(|input| input.version()).min()
}

/// The common tables whose numbers of rows differ, as in "storage_pool_info: 7 or 8"; `None` if
/// there is no such table.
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
