//! Keeps a node from voting twice in `compare`: with its snapshot, and with a *document*, which is
//! the saved output of `fingerprint` for that snapshot.
//!
//! A document records the path of its snapshot, but not the node, and most nodes use the same
//! paths. So a document that seems to be a duplicate may be from another node. It is removed
//! anyway, and the snapshot is flagged `may_be_two_nodes`. A majority against such a snapshot must
//! hold even if the snapshot has two votes.

use std::path::Path;

use snapshot_file::filesystem::is_same_file;
use snapshot_tools::compare::compare_versioned;

use super::inputs::{InputReport, Inputs};
use crate::output::{Escaped, Output};

/// For each snapshot among `inputs`, removes at most one document that may be its own fingerprint.
pub(super) fn remove_own_fingerprints(inputs: &mut Inputs, out: &mut Output) {
    // Going backwards keeps the remaining indices valid.
    for document in (0..inputs.reports.len()).rev() {
        let Some(snapshot) = find_snapshot_of(inputs, document) else {
            continue;
        };

        out.warn(format_args!(
            "{} has the path and rows of {}, so both count as one node, and no majority may depend \
             on that; omit it if it is your own, or else pass your snapshot's fingerprint instead \
             of the snapshot",
            Escaped(&inputs.reports[document].path),
            Escaped(&inputs.reports[snapshot].path)
        ));
        inputs.participants[snapshot].may_be_two_nodes = true;
        inputs.participants.remove(document);
        inputs.reports.remove(document);
        inputs.fingerprints.remove(document);
    }
}

/// Returns the index of a snapshot that the input at index `document` may be a fingerprint of.
fn find_snapshot_of(inputs: &Inputs, document: usize) -> Option<usize> {
    (0..inputs.reports.len()).find(|&snapshot| {
        let is_already_paired = inputs.participants[snapshot].may_be_two_nodes;
        !is_already_paired
            && names_snapshot(&inputs.reports[document], &inputs.reports[snapshot])
            && agree(inputs, [document, snapshot])
    })
}

/// Whether `document` is a fingerprint that records the path of `snapshot`.
fn names_snapshot(document: &InputReport, snapshot: &InputReport) -> bool {
    if !document.is_document || snapshot.is_document {
        return false;
    }

    let recorded_path = Path::new(&document.snapshot_name);
    // A relative path may start in the current directory, or in the document's directory.
    let next_to_document = Path::new(&document.path).with_file_name(recorded_path);
    let snapshot = Path::new(&snapshot.path);
    is_same_file(recorded_path, snapshot) || is_same_file(&next_to_document, snapshot)
}

/// Whether two inputs have the same rows, and no header field that tells them apart.
fn agree(inputs: &Inputs, pair: [usize; 2]) -> bool {
    let fingerprints = pair.map(|index| inputs.fingerprints[index].clone());
    // There is one comparison for each epoch, so inputs of different epochs give two.
    let comparisons = compare_versioned(&fingerprints);
    matches!(comparisons.as_slice(), [comparison] if comparison.agree())
}
