//! Finds the node's own snapshots that a restore makes stale (`docs/recovery.md`, "The node's own
//! snapshots").
//!
//! A restored node replays every boundary from the snapshot's epoch on. If it finds a file for such
//! a boundary, it votes for that file without checking it. So [`renames`](super::renames) moves
//! these files aside, and the node creates them again.

use std::fs;
use std::path::{Path, PathBuf};

use snapshot_file::naming::{ArtifactKind, ArtifactName, invalid_blobs_path};
use snapshot_file::{Hashing, Progress, SnapshotSummary, decode_file_versioned, filesystem};
use snapshot_format::{Epoch, InvalidBlobs, Versioned};

use super::error::{Obstacle, RestoreError, cannot};
use super::preflight::Preflight;
use super::renames::DIRECTORY;
use super::report::{COMPARING_FILE, RestoreWarning};
use super::target::Target;
use crate::files::{exists, if_exists};

/// Adds a [`RestoreWarning::StaleArtifact`] to `preflight` for each file that a restore of
/// `snapshot` renames.
pub(super) fn find(
    target: &Target,
    snapshot: &Versioned<SnapshotSummary>,
    list: Option<&InvalidBlobs>,
    preflight: &mut Preflight,
    progress: &Progress,
) -> Result<(), RestoreError> {
    let dir = target.path.join(DIRECTORY);
    let unreadable = cannot("read", &dir);
    let epoch = snapshot.header.epoch();
    let own = dir.join(ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string());
    // The restored file may be this one, or have its rows in the other framing. The size differs if
    // it is compressed.
    let is_correct = fs::metadata(&own).is_ok_and(|file| {
        progress.enter(COMPARING_FILE, file.len());
        file.is_file()
            && decode_file_versioned(&own, Hashing::FileAndContent, progress, |_| {}).is_ok_and(
                |found| {
                    (found.header.epoch(), found.content, found.size)
                        == (epoch, snapshot.content, file.len())
                        && target.options.cursor.resume(&found.header) == Ok(preflight.resume)
                },
            )
    });
    let is_given_list = |path: &Path| {
        *path == invalid_blobs_path(&own)
            && path.is_file()
            && list.is_some_and(|list| fs::read(path).is_ok_and(|it| it == list.encode()))
    };
    let mut stale = Vec::new();
    for entry in if_exists(fs::read_dir(&dir))
        .map_err(&unreadable)?
        .into_iter()
        .flatten()
    {
        let path = entry.map_err(&unreadable)?.path();
        if let Some((kind, boundary)) = artifact(&path)
            && boundary >= epoch
            // Nothing shows which tables a checkpoint has. The small files belong to their
            // snapshot.
            && !(boundary == epoch && is_correct && kind != ArtifactKind::Checkpoint)
            && !is_given_list(&path)
        {
            stale.push(path);
        }
    }
    if !stale.is_empty() && filesystem::require_writable_dir(&dir).is_err() {
        preflight.findings.push(Obstacle::NoPermission.at(&dir));
    }
    stale.sort();
    for path in stale {
        let renamed = unused_name(&path);
        preflight
            .warnings
            .push(RestoreWarning::StaleArtifact { path, renamed });
    }
    Ok(())
}

/// The kind and epoch of a finished artifact. A list of invalid blobs counts as its snapshot.
fn artifact(path: &Path) -> Option<(ArtifactKind, Epoch)> {
    let name = path
        .file_name()?
        .to_str()?
        .replace(".invalid-blobs", ".bin");
    let name = ArtifactName::parse(&name).filter(|name| !name.unfinished)?;
    Some((name.kind, name.epoch))
}

/// The first of `<path>.before-restore`, `<path>.before-restore-2` and so on that does not exist.
fn unused_name(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".before-restore");
    let mut renamed = PathBuf::from(name);
    let mut number = 1;
    while exists(&renamed).unwrap_or(false) {
        number += 1;
        renamed.set_extension(format!("before-restore-{number}"));
    }
    renamed
}
