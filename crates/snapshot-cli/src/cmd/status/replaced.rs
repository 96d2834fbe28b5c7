//! Notices that the node's snapshot of an epoch has other rows than in an earlier run.
//!
//! Other databases load a snapshot at startup, so operators copy a peer's file to a node that
//! differs. The file then agrees, but the tables are as wrong as before.

use serde::{Deserialize, Serialize};
use snapshot_format::{ContentDigest, FormatVersion};

use super::record::DigestRecord;

/// The rows of the first snapshot of an epoch that `status` has seen.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct OriginalRows {
    content: ContentDigest,
    tables: ContentDigest,
    version: FormatVersion,
}

impl OriginalRows {
    pub(super) const fn of(record: &DigestRecord) -> Self {
        Self {
            content: record.content,
            tables: record.tables,
            version: record.version,
        }
    }

    /// A node that replays a boundary writes the same rows again, perhaps in another version.
    pub(super) fn differ_from(&self, record: &DigestRecord) -> bool {
        if self.version == record.version {
            return self.content != record.content;
        }
        self.tables != record.tables
    }
}
