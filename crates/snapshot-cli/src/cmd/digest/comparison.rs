//! Compares the inputs of `digest` with each other.
//!
//! Each comparison first groups the inputs whose digests should be equal, such as the snapshots of
//! one epoch. It returns one error for each group in which they are not.

use std::collections::BTreeSet;

use snapshot_format::Epoch;
use snapshot_tools::groups::{by_epoch, by_key, largest_first};
use snapshot_tools::header::HeaderField;

use super::report::InputReport;
use crate::error::CliError;
use crate::input::describe_different_events;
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
        differences.extend(compare_digests(&epoch.members, &headline));
    }
    differences
}

/// Compares the snapshots among `inputs` by their content digests.
///
/// Content digests can be equal only within one epoch, chunk and format version. Different epochs
/// and versions are errors too; different chunks only get a warning.
pub(super) fn compare_rows(inputs: &[&InputReport], out: &mut Output) -> Vec<CliError> {
    let snapshots = snapshots(inputs);
    let mut differences = Vec::new();
    differences.extend(compare_epochs(&snapshots));

    for epoch in by_epoch(snapshots, |input| input.epoch) {
        let chunks = by_key(epoch.members, |input| {
            input.snapshot.map(|snapshot| snapshot.header.chunk())
        });
        if chunks.len() > 1 {
            out.warn(
                "a chunk is compared only with the same chunk of other nodes; to compare complete \
                 snapshots, run `blob-snapshot join` first",
            );
        }

        for chunk in chunks {
            differences.extend(compare_versions(&chunk.members, epoch.key));
            for version in by_key(chunk.members, |input| input.version()) {
                differences.extend(compare_at_same_event(&version.members, |snapshots| {
                    compare_contents(snapshots, epoch.key)
                }));
                for same_rows in by_key(version.members, |input| input.digest.clone()) {
                    out.warn_all(describe_different_cursors(&same_rows.members, epoch.key));
                }
            }
        }
    }
    differences
}

/// Says that snapshots with the `same_rows` have different event cursors; `None` if the known
/// cursors are equal.
pub(super) fn describe_different_cursors(
    same_rows: &[&InputReport],
    epoch: Option<Epoch>,
) -> Option<String> {
    for field in [HeaderField::EventId, HeaderField::NextEventIndex] {
        let known = same_rows
            .iter()
            .filter_map(|input| Some((input.header_field(field)?, Escaped(&input.path))));
        let groups = by_key(known, |(value, _)| value.clone());
        if groups.len() < 2 {
            continue;
        }

        let values = groups.iter().map(|group| {
            let names = joined(group.members.iter().map(|(_, name)| name), " and ");
            format!("{} in {names}", group.key)
        });
        return Some(format!(
            "the rows{} are equal, but the event cursors differ, so these nodes write different \
             files: {field} is {}",
            of_epoch(epoch),
            joined(values, ", ")
        ));
    }
    None
}

/// Calls `compare` for each group of `inputs` that are at the same event. Several groups are an
/// error too, which comes first, unless all digests are equal.
pub(super) fn compare_at_same_event(
    inputs: &[&InputReport],
    compare: impl Fn(&[&InputReport]) -> Option<CliError>,
) -> Vec<CliError> {
    if by_key(inputs, |input| &input.digest).len() < 2 {
        return Vec::new();
    }

    let mut differences = Vec::new();
    differences.extend(describe_events(inputs).map(CliError::unexpected));
    for group in group_by_event(inputs) {
        differences.extend(compare(&group));
    }
    differences
}

/// Says at which events the `inputs` are; `None` unless they are at different events.
pub(super) fn describe_events(inputs: &[&InputReport]) -> Option<String> {
    let moments: Vec<_> = inputs
        .iter()
        .map(|input| (input.path.clone(), input.moment))
        .collect();
    describe_different_events(&moments)
}

pub(super) fn group_by_event<'a>(inputs: &[&'a InputReport]) -> Vec<Vec<&'a InputReport>> {
    let mut groups: Vec<Vec<&InputReport>> = Vec::new();
    for &input in inputs {
        let is_apart = |other: &&InputReport| input.moment.is_apart_from(other.moment);
        match groups.iter_mut().find(|group| !group.iter().any(is_apart)) {
            Some(group) => group.push(input),
            None => groups.push(vec![input]),
        }
    }
    groups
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
pub(super) fn compare_versions(
    snapshots: &[&InputReport],
    epoch: Option<Epoch>,
) -> Option<CliError> {
    // Each version but the newest is shared by the snapshots that have it or a newer one.
    let mut shared: BTreeSet<_> = snapshots
        .iter()
        .filter_map(|input| input.version())
        .collect();
    shared.pop_last();
    let are_tables_equal = shared.iter().all(|version| {
        let sharing = snapshots
            .iter()
            .filter(|input| input.version() >= Some(*version));
        by_key(sharing, |input| input.contents.get(version)).len() == 1
    });
    let tables = if are_tables_equal {
        "the tables that both versions have are equal; upgrade the older node, or check the \
         nodes' activation epochs"
    } else {
        "the tables that both versions have are not equal either; `blob-snapshot diff` shows \
         where"
    };

    let epoch = of_epoch(epoch);
    disagreement(
        snapshots,
        |input| format!("version {}", input.version().unwrap_or_default()),
        &format!("the format versions{epoch} differ, and {tables}"),
    )
}

/// Checks that snapshots of one epoch, chunk and format version have the same rows.
pub(super) fn compare_contents(
    snapshots: &[&InputReport],
    epoch: Option<Epoch>,
) -> Option<CliError> {
    let epoch = of_epoch(epoch);
    let counts =
        differing_counts(snapshots).unwrap_or_else(|| "the same number in each table".to_owned());
    let headline = format!("the rows{epoch} differ ({counts}); `blob-snapshot diff` shows which");
    compare_digests(snapshots, &headline)
}

/// The tables whose numbers of rows differ, as in "storage_pool_info: 7 or 8"; `None` if there is
/// no such table.
pub(super) fn differing_counts(inputs: &[&InputReport]) -> Option<String> {
    let counts = inputs
        .iter()
        .filter_map(|input| input.snapshot.as_ref())
        .flat_map(|snapshot| snapshot.counts.named());

    let mut differing = Vec::new();
    for table in by_key(counts, |(name, _)| *name) {
        let distinct: BTreeSet<u64> = table.members.iter().map(|(_, rows)| *rows).collect();
        if distinct.len() > 1 {
            differing.push(format!("{}: {}", table.key, joined(distinct, " or ")));
        }
    }

    if differing.is_empty() {
        return None;
    }
    Some(differing.join("; "))
}

pub(super) fn compare_digests(inputs: &[&InputReport], headline: &str) -> Option<CliError> {
    disagreement(inputs, |input| input.digest.clone(), headline)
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

/// The inputs that are snapshots or databases, and could be read.
pub(super) fn snapshots<'a>(inputs: &[&'a InputReport]) -> Vec<&'a InputReport> {
    inputs
        .iter()
        .copied()
        .filter(|input| input.snapshot.is_some())
        .collect()
}

/// The words " of epoch 11", or nothing if the epoch is unknown.
pub(super) fn of_epoch(epoch: Option<Epoch>) -> String {
    epoch.map_or_else(String::new, |epoch| format!(" of epoch {epoch}"))
}
