//! Notices that the node's snapshot of an epoch has other rows than in an earlier run.
//!
//! Other databases load a snapshot at startup, so operators copy a peer's file to a node that
//! differs. The file then agrees, but the tables are as wrong as before.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};
use snapshot_file::naming::ArtifactName;
use snapshot_format::{ContentDigest, Epoch, FormatVersion};

use crate::advice::storage_dir::names_in;
use crate::cmd::status::record::DigestRecord;
use crate::input::artifacts::RENAMED_BY_RESTORE;
use crate::output::Escaped;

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

/// A text that changes when the database `db` is created again or taken from a backup, but not when
/// its node restarts or its files get another owner.
pub(super) fn database_identity(db: &Path) -> Option<String> {
    let path = db.join("IDENTITY");
    let created = fs::metadata(&path).ok()?.created().ok();
    let id = fs::read_to_string(path).ok()?;
    Some(format!("{} {created:?}", id.trim()))
}

/// Whether a restore has renamed an artifact of `epoch` in `dir`.
pub(super) fn has_renamed_artifact(dir: &Path, epoch: Epoch) -> bool {
    names_in(dir).unwrap_or_default().iter().any(|name| {
        let renamed = name.split_once(RENAMED_BY_RESTORE);
        let artifact = renamed.and_then(|(original, _)| ArtifactName::parse(original));
        artifact.is_some_and(|artifact| artifact.epoch == epoch)
    })
}

pub(super) fn warning(dir: &Path, epoch: Epoch) -> String {
    format!(
        "the snapshot of epoch {epoch} in {} has changed since an earlier run, without a restore; \
         copying a file repairs no table, and the verdict is only about the file: if it was \
         copied, put the node's own file back, and repair the node if it differs \
         (docs/recovery.md, \"Wrong tables\")",
        Escaped(dir.display())
    )
}
