//! The comparison of `digest --files`: by bytes where they can be equal, and otherwise by rows.

use snapshot_format::{Epoch, EventCursor, Framing};
use snapshot_tools::groups::{KeyGroup, by_epoch, by_key};

use super::comparison::{
    compare_at_same_event, compare_contents, compare_digests, compare_versions,
    describe_different_cursors, describe_events, differing_counts, group_by_event, of_epoch,
    snapshots,
};
use super::report::InputReport;
use crate::error::CliError;
use crate::output::{Escaped, Output, joined};

/// Inputs that have the same bytes if their nodes agree.
type Comparable<'a> = KeyGroup<(Framing, Epoch), &'a InputReport>;

/// Compares the snapshots among `inputs`, within each epoch and chunk.
pub(super) fn compare_files(inputs: &[&InputReport], out: &mut Output) -> Vec<CliError> {
    let snapshots = snapshots(inputs);
    let comparable = group_by_comparable_bytes(&snapshots);
    let mut differences = Vec::new();
    for group in &comparable {
        let (framing, epoch) = group.key;
        differences.extend(compare_at_same_event(&group.members, |files| {
            let how = how_files_differ(files);
            let headline = format!("{framing} snapshots of epoch {epoch} differ {how}");
            compare_digests(files, &headline)
        }));
    }
    if comparable.len() < 2 {
        return differences;
    }

    let mut parts = Vec::new();
    for epoch in by_epoch(snapshots, |input| input.epoch_of_rows()) {
        let chunks = by_key(epoch.members, |input| {
            input.snapshot.map(|snapshot| snapshot.header.chunk())
        });
        for chunk in chunks {
            if !do_bytes_decide(&chunk.members) {
                differences.extend(compare_rows_instead(&chunk.members, epoch.key, out));
            }
            parts.push(chunk.members);
        }
    }
    if parts.len() > 1 {
        out.warn(describe_uncompared(&parts));
    }
    differences
}

fn group_by_comparable_bytes<'a>(snapshots: &[&'a InputReport]) -> Vec<Comparable<'a>> {
    let as_counted = snapshots
        .iter()
        .filter_map(|input| input.as_counted.as_deref());
    let groups = by_key(snapshots.iter().copied().chain(as_counted), |input| {
        let snapshot = input.snapshot?;
        Some(((snapshot.framing, snapshot.epoch), snapshot.header.chunk()))
    });

    let mut comparable = Vec::new();
    for group in groups {
        let Some((key, _chunk)) = group.key else {
            continue;
        };
        // An unknown cursor is written as a placeholder, which differs from every real cursor.
        let has_real_cursor = group
            .members
            .iter()
            .filter_map(|input| input.snapshot)
            .any(|snapshot| snapshot.header.event_cursor() != EventCursor::default());
        for KeyGroup { members, .. } in by_key(group.members, |input| {
            has_real_cursor && input.is_cursor_unknown
        }) {
            comparable.push(KeyGroup { key, members });
        }
    }
    comparable
}

/// Whether their file digests show if all `snapshots` of one epoch and chunk agree.
fn do_bytes_decide(snapshots: &[&InputReport]) -> bool {
    match group_by_comparable_bytes(snapshots).len() {
        1 => true,
        // A checkpoint that was read in both framings is in both groups.
        2 => snapshots.iter().any(|input| input.as_counted.is_some()),
        _ => false,
    }
}

/// Compares the versions, rows and known event cursors of `snapshots` of one epoch and chunk.
fn compare_rows_instead(
    snapshots: &[&InputReport],
    epoch: Option<Epoch>,
    out: &mut Output,
) -> Vec<CliError> {
    let by_rows: Vec<InputReport> = snapshots.iter().map(|input| input.by_rows()).collect();
    let by_rows: Vec<&InputReport> = by_rows.iter().collect();

    // A correct node's database moves on from its snapshot. So different events are an error only
    // between inputs that claim to be at the start of the epoch.
    let mut at_boundary = by_rows.clone();
    at_boundary.retain(|input| input.epoch.is_some());
    let mut differences = compare_at_same_event(&at_boundary, |_| None);
    if differences.is_empty() {
        out.warn_all(describe_events(&by_rows));
    }

    for same_event in group_by_event(&by_rows) {
        if do_bytes_decide(&same_event) {
            continue;
        }

        let found = compare_at_one_event(same_event, epoch);
        // The printed digests differ in any case, so equal rows must be stated.
        let result = if found.is_empty() {
            "are equal"
        } else {
            "were compared"
        };
        out.note_once(&format!(
            "the rows{} {result}; file digests can be equal only with the same framing and a \
             known event cursor",
            of_epoch(epoch)
        ));
        differences.extend(found);
    }
    differences
}

fn compare_at_one_event(inputs: Vec<&InputReport>, epoch: Option<Epoch>) -> Vec<CliError> {
    let mut differences = Vec::new();
    differences.extend(compare_versions(&inputs, epoch));
    for version in by_key(inputs, |input| input.version()) {
        differences.extend(compare_contents(&version.members, epoch));
        for same_rows in by_key(version.members, |input| input.digest.clone()) {
            let cursors = describe_different_cursors(&same_rows.members, epoch);
            differences.extend(cursors.map(CliError::unexpected));
        }
    }
    differences
}

/// The warning for inputs that fall into several `parts`, each of one epoch and chunk.
fn describe_uncompared(parts: &[Vec<&InputReport>]) -> String {
    let has_chunk = parts
        .iter()
        .filter_map(|part| part[0].snapshot)
        .any(|snapshot| !snapshot.header.chunk().is_whole());
    let same = if has_chunk {
        "epoch and chunk"
    } else {
        "epoch"
    };
    let mut warning = format!("only files of the same {same} are compared");

    let alone = parts.iter().filter(|part| part.len() == 1);
    let names = joined(alone.map(|part| Escaped(&part[0].path)), ", ");
    if !names.is_empty() {
        warning += &format!(", so nothing is compared with {names}");
    }
    warning
}

/// The first explanation that fits `files`, if their file digests differ.
fn how_files_differ(files: &[&InputReport]) -> String {
    let versions = by_key(files, |file| file.version());
    if versions.len() > 1 {
        return "in their format versions: omit --files to compare their common tables".to_owned();
    }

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
