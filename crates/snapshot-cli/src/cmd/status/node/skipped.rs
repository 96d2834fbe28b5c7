//! Tells the user which files in `--snapshot-dir` are skipped because of their names.
//!
//! `status` reads only *artifacts*: snapshots and checkpoints that are named as a node names them.
//! A copy with another name would otherwise be ignored silently.

use std::path::Path;

use snapshot_file::RestoreRecord;
use snapshot_file::naming::ArtifactName;

use crate::advice::file_kind::FileKind;
use crate::advice::storage_dir::names_in;
use crate::args::SNAPSHOTS;
use crate::cmd::status::verdict::Status;
use crate::input::artifacts::RENAMED_BY_RESTORE;
use crate::output::{Escaped, Output, joined};

/// The number of files that a message names.
const MAX_NAMES: usize = 10;

pub(crate) const HOW_TO_RENAME: &str = "to check a copy, name it snapshot_epoch_<N>.bin, with the \
    epoch that `blob-snapshot inspect` prints";

#[derive(Default)]
pub(crate) struct SkippedFiles {
    names: Vec<String>,
}

impl SkippedFiles {
    /// Lists the skipped files in `dir` that are worth mentioning. If `dir` also has artifacts,
    /// only skipped snapshots and databases are listed.
    pub(crate) fn in_dir(dir: &Path, has_artifacts: bool) -> Self {
        let is_node_directory = dir.ends_with(SNAPSHOTS) || dir.join("..").join("CURRENT").exists();
        let mut names = names_in(dir).unwrap_or_default();
        names.retain(|name| {
            if is_finished_artifact(name) || name.starts_with('.') || name == "lost+found" {
                return false;
            }
            if is_by_product(name) && (is_node_directory || has_artifacts) {
                return false;
            }
            let is_snapshot_or_database = || {
                let kind = FileKind::of(&dir.join(name));
                matches!(kind, Some(FileKind::Snapshot | FileKind::Database))
            };
            !has_artifacts || is_snapshot_or_database()
        });
        names.sort();
        Self { names }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Prints the files' names: as a warning if skipping them may have caused the verdict `status`,
    /// and otherwise as a note.
    pub(crate) fn mention(&self, status: Status, out: &mut Output) {
        if self.is_empty() {
            return;
        }

        let mut names = joined(self.names.iter().take(MAX_NAMES).map(Escaped), ", ");
        if self.names.len() > MAX_NAMES {
            names += &format!(" and {} more", self.names.len() - MAX_NAMES);
        }
        let message = format!(
            "skipping {names} in --snapshot-dir: not named snapshot_epoch_<N>.bin or \
             checkpoint_epoch_<N>"
        );
        if matches!(status, Status::Behind | Status::Unchecked) {
            out.warn(message);
        } else {
            out.note(message);
        }
    }
}

fn is_finished_artifact(name: &str) -> bool {
    ArtifactName::parse(name).is_some_and(|name| !name.unfinished)
}

/// Whether a node or a restore leaves such a file next to the snapshots.
fn is_by_product(name: &str) -> bool {
    ArtifactName::parse(name).is_some()
        || name.starts_with(RestoreRecord::SNAPSHOT)
        || name.contains(RENAMED_BY_RESTORE)
        || name.contains(".unsound")
        || name.ends_with(".invalid-blobs")
}
