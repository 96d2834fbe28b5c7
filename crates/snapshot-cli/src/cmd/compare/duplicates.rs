//! Keeps a node from voting twice: with its snapshot, and with the fingerprint of that snapshot.
//!
//! A fingerprint records a path, but no node, and most nodes use the same paths. So it is only a
//! guess that a fingerprint is an input's own. The count of the votes allows for a wrong guess.

use std::path::Path;

use snapshot_file::filesystem::is_same_file;
use snapshot_tools::compare::compare_versioned;

use super::inputs::{InputReport, Inputs};
use crate::output::{Escaped, Output};

/// For each snapshot among `inputs`, removes at most one document that may be its own fingerprint.
pub(super) fn remove_own_fingerprints(inputs: &mut Inputs, out: &mut Output) {
    // Going backwards keeps the remaining indices valid.
    for document in (0..inputs.reports.len()).rev() {
        let snapshot = (0..inputs.reports.len()).find(|&snapshot| {
            !inputs.participants[snapshot].may_be_two_nodes
                && names_snapshot(&inputs.reports[document], &inputs.reports[snapshot])
                && agree(inputs, [document, snapshot])
        });
        let Some(snapshot) = snapshot else {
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

/// Whether `document` is a fingerprint that records the path of `snapshot`.
fn names_snapshot(document: &InputReport, snapshot: &InputReport) -> bool {
    if !document.is_document || snapshot.is_document {
        return false;
    }

    // A relative path may start in the current directory, or in the document's directory.
    let next_to_document = Path::new(&document.path).with_file_name(&document.of);
    let snapshot = Path::new(&snapshot.path);
    is_same_file(Path::new(&document.of), snapshot) || is_same_file(&next_to_document, snapshot)
}

/// Whether two inputs have the same rows, and no header field that tells them apart.
fn agree(inputs: &Inputs, pair: [usize; 2]) -> bool {
    let fingerprints = pair.map(|index| inputs.fingerprints[index].clone());
    matches!(&compare_versioned(&fingerprints)[..], [epoch] if epoch.agree())
}
