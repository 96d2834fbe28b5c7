//! A node with *incomplete history*: it started on an empty database after the network's first
//! events had expired, so it lacks the older storage pools and their blobs.

use std::path::Path;

use snapshot_file::position::Position;

use crate::advice::procedure::bootstrap_with;
use crate::error::CliError;

/// Completes the sentence "the node ...".
pub(crate) const INCOMPLETE_HISTORY: &str =
    "has incomplete history: it started on an empty database after the first events had expired";

/// No command reads enough to tell whether such an event has come, so none promises a start.
pub(crate) const RISK_IF_INCOMPLETE: &str =
    "it can fail at every start once an event changes an older storage pool or one of its blobs";

pub(crate) fn advice_if_incomplete() -> String {
    format!(
        "stop the node, and replace its tables (docs/recovery.md, \"Incomplete history\") with {}",
        bootstrap_with("--replace-tables")
    )
}

/// Says why a node cannot run with this `row`. The row is evidence even after the node has caught
/// up, when it no longer records its incomplete history.
#[cfg(feature = "database")]
pub(crate) fn describe_unknown_pool(row: &snapshot_store::merge::MergeFailure) -> String {
    format!(
        "it panics on the extension of the storage pool {}, which it does not know",
        row.column_family.key_text(&row.key)
    )
}

/// Explains the `error` of an event that has found no row to change, if the database in `path`
/// records incomplete history.
#[cfg(feature = "database")]
pub(crate) fn explain_missing_row(error: CliError, path: &Path, position: &Position) -> CliError {
    use std::error::Error;
    use std::iter;

    use node_tables::merge::ApplyError::{NoBlob, NoPool, NotRegistered};
    use node_tables::merge::MergeError;
    use snapshot_store::ScanError;

    let first: &dyn Error = &*error.cause;
    let mut causes = iter::successors(Some(first), |&cause| cause.source());
    if position.has_incomplete_history
        && let Some(ScanError::Merge { failure, .. }) =
            causes.find_map(|cause| cause.downcast_ref())
        && let MergeError::Apply {
            source: NoPool | NoBlob { .. } | NotRegistered { .. },
            ..
        } = failure.cause
    {
        let message = format!(
            "the node that uses {} {INCOMPLETE_HISTORY}; cannot merge the row {failure}",
            path.display()
        );
        return CliError::new(error.kind, message).advise(advice_if_incomplete());
    }
    error
}
