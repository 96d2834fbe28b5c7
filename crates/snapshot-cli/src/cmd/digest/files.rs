//! The comparison of `digest --files`: by bytes where they can be equal, and otherwise by rows.

use snapshot_format::{Epoch, EventCursor, Framing};
use snapshot_tools::groups::{KeyGroup, by_key};

use super::comparison::{Snapshots, different_versions, differing_counts, of_epoch};
use super::report::InputReport;
use crate::error::CliError;
use crate::input::Poll;
use crate::output::{Output, joined};

/// The index of an input, and the input as a file. A checkpoint can be two files.
type AsFile<'a> = (usize, &'a InputReport);

/// Files that have the same bytes if their nodes agree.
type Comparable<'a> = KeyGroup<(Framing, Epoch), AsFile<'a>>;

/// Compares the `snapshots` within each poll.
pub(super) fn compare_files(snapshots: &Snapshots<'_>, out: &mut Output) -> Vec<CliError> {
    let mut differences = Vec::new();
    for apart in &snapshots.polls.separations {
        if apart.is_contradiction || separates_equals(snapshots, &apart.parts) {
            differences.push(CliError::unexpected(apart.reason.clone()));
        } else {
            out.warn(&apart.reason);
        }
    }

    for poll in &snapshots.polls.all {
        differences.extend(compare_poll(snapshots, poll, out));
    }
    if snapshots.polls.has_several_epochs() || snapshots.polls.has_several_chunks() {
        out.warn(describe_uncompared(snapshots));
    }
    differences
}

/// Whether two inputs of one kind have different rows, and are in different `parts`. A correct
/// node's database moves on from its snapshot, so a difference between those two is no error.
fn separates_equals(snapshots: &Snapshots<'_>, parts: &[Vec<usize>]) -> bool {
    let differ = |a: &InputReport, b: &InputReport| {
        a.epoch.is_some() == b.epoch.is_some() && !a.has_rows_of(b)
    };
    parts.iter().enumerate().any(|(index, part)| {
        let later = snapshots.reports(&parts[index + 1..].concat());
        let mut inputs = snapshots.reports(part).into_iter();
        inputs.any(|a| later.iter().any(|b| differ(a, b)))
    })
}

fn compare_poll(snapshots: &Snapshots<'_>, poll: &Poll, out: &mut Output) -> Vec<CliError> {
    let comparable = group_by_comparable_bytes(snapshots, &poll.members);
    if let [all] = &comparable[..] {
        let difference = compare_bytes(snapshots, all.key, &all.members, out);
        return difference.into_iter().collect();
    }

    // Each group has only some of the nodes, and their majority may be a minority of all. So the
    // rows decide first, and bytes are compared only where the rows are equal.
    let mut differences = snapshots.compare_contents(poll, out);
    for group in &comparable {
        for same_rows in by_key(group.members.iter().copied(), |(input, _)| {
            snapshots.inputs[*input].content()
        }) {
            differences.extend(compare_bytes(snapshots, group.key, &same_rows.members, out));
        }
    }

    // A checkpoint that was read in both framings is in both groups.
    let has_link = snapshots
        .reports(&poll.members)
        .iter()
        .any(|input| input.as_counted.is_some());
    if comparable.len() == 2 && has_link {
        return differences;
    }

    let headers = snapshots.describe_different_headers(poll);
    differences.extend(headers.into_iter().map(CliError::unexpected));
    // The printed digests differ in any case, so equal rows must be stated.
    let result = if differences.is_empty() {
        "are equal"
    } else {
        "were compared"
    };
    out.note_once(&format!(
        "the rows{} {result}; file digests can be equal only with the same framing and a known \
         event cursor",
        of_epoch(poll.epoch)
    ));
    differences
}

fn group_by_comparable_bytes<'a>(
    snapshots: &Snapshots<'a>,
    inputs: &[usize],
) -> Vec<Comparable<'a>> {
    let mut files: Vec<AsFile<'a>> = Vec::new();
    for &index in inputs {
        let input = snapshots.inputs[index];
        files.push((index, input));
        if let Some(counted) = &input.as_counted {
            files.push((index, counted));
        }
    }
    let groups = by_key(files, |(_, file)| {
        let snapshot = file.snapshot?;
        Some((snapshot.framing, snapshot.epoch))
    });

    let mut comparable = Vec::new();
    for group in groups {
        let Some(key) = group.key else {
            continue;
        };
        // An unknown cursor is written as a placeholder, which differs from every real cursor.
        let has_real_cursor = group
            .members
            .iter()
            .filter_map(|(_, file)| file.snapshot)
            .any(|snapshot| snapshot.header.event_cursor() != EventCursor::default());
        for KeyGroup { members, .. } in by_key(group.members, |(_, file)| {
            has_real_cursor && file.is_cursor_unknown
        }) {
            comparable.push(KeyGroup { key, members });
        }
    }
    comparable
}

/// Checks that `files` of one framing and epoch have the same bytes.
fn compare_bytes(
    snapshots: &Snapshots<'_>,
    (framing, epoch): (Framing, Epoch),
    files: &[AsFile<'_>],
    out: &mut Output,
) -> Option<CliError> {
    let (voters, reports): (Vec<usize>, Vec<&InputReport>) = files.iter().copied().unzip();
    let subject = format!("{framing} snapshots of epoch {epoch}");

    // Correct nodes of different versions have different digests, so these are not listed.
    let headline = format!(
        "{subject} differ in their format versions: omit --files to compare their common tables"
    );
    if let Some(error) = different_versions(&reports, &headline) {
        return Some(error);
    }

    let digest = |input: usize| {
        let file = files.iter().find(|(index, _)| *index == input);
        file.map(|(_, file)| file.digest.clone())
            .unwrap_or_default()
    };
    let headline = format!("{subject} differ {}", how_files_differ(&reports));
    let (_, difference) = snapshots.vote(&voters, digest, &headline, out);
    difference
}

/// The warning for inputs of several epochs or chunks.
fn describe_uncompared(snapshots: &Snapshots<'_>) -> String {
    let polls = &snapshots.polls;
    let has_chunk = polls.all.iter().any(|poll| !poll.chunk.is_whole());
    let same = if has_chunk {
        "epoch and chunk"
    } else {
        "epoch"
    };
    let mut warning = format!("only files of the same {same} are compared");

    let alone = polls.all.iter().filter(|poll| poll.members.len() == 1);
    let names = joined(alone.map(|poll| polls.names(&poll.members)), ", ");
    if !names.is_empty() {
        warning += &format!(", so nothing is compared with {names}");
    }
    warning
}

/// The first explanation that fits `files`, if their file digests differ.
fn how_files_differ(files: &[&InputReport]) -> String {
    if let Some(counts) = differing_counts(files) {
        return format!("in the number of rows ({counts})");
    }

    let fields = files
        .iter()
        .filter_map(|file| file.snapshot)
        .flat_map(|snapshot| snapshot.versioned_header().fields());
    let mut differing = by_key(fields, |(name, _)| *name);
    differing.retain(|field| by_key(&field.members, |(_, value)| value).len() > 1);
    if !differing.is_empty() {
        let names = joined(differing.iter().map(|field| field.key), ", ");
        return format!(
            "in their headers ({names}), and possibly in their rows: omit --files to compare rows"
        );
    }

    "in the values of their rows".to_owned()
}
