//! A deprecated method, which remains so that existing callers compile. It is hidden from the
//! documentation.

use snapshot_format::FormatVersion;

use crate::boundary::{EpochBoundary, Outcome};
use crate::hook::SnapshotHook;

impl SnapshotHook {
    /// Like [`on_epoch_boundary_versioned`](Self::on_epoch_boundary_versioned), with format
    /// version 1.
    #[doc(hidden)]
    #[deprecated = "use `on_epoch_boundary_versioned`, which supports every format version"]
    pub async fn on_epoch_boundary(&self, boundary: EpochBoundary) -> Outcome {
        let version = FormatVersion::V1;
        Box::pin(self.on_epoch_boundary_versioned(boundary, version)).await
    }
}
