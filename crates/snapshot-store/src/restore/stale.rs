//! The node's own snapshots that a restore makes stale (`docs/recovery.md`, "The node's own
//! snapshots").
//!
//! A restored node replays every boundary from the snapshot's epoch on. If it finds a file for such
//! a boundary, it votes for that file without checking it. So these files are renamed, and the node
//! creates them again.

use std::fs;
use std::path::{Path, PathBuf};

use snapshot_file::naming::{ArtifactKind, ArtifactName, invalid_blobs_path};
use snapshot_file::publish::{AtomicFile, Replace};
use snapshot_file::{
    Hashing, Progress, RestoreRecord, SnapshotSummary, decode_file_versioned, filesystem,
};
use snapshot_format::{Epoch, InvalidBlobs, Versioned};

use super::error::{Obstacle, RestoreError, cannot};
use super::preflight::Preflight;
use super::report::{COMPARING_FILE, RestoreWarning};
use super::target::Target;
use crate::files::{exists, if_exists};

/// The directory in which a node keeps its snapshots, below its database.
pub(super) const DIRECTORY: &str = "blob_info_snapshots";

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

/// The files that [`find`] has added to `warnings`, each with its new path.
fn renames(warnings: &[RestoreWarning]) -> impl Iterator<Item = (&Path, &Path)> {
    warnings.iter().filter_map(|warning| match warning {
        RestoreWarning::StaleArtifact { path, renamed } => Some((&**path, &**renamed)),
        _ => None,
    })
}

/// The content of the file [`RestoreRecord::RENAMES`]; empty if no file is stale.
pub(super) fn journal(warnings: &[RestoreWarning]) -> String {
    let mut journal = String::new();
    for (path, renamed) in renames(warnings) {
        let old_name = path.file_name().unwrap_or_default().display();
        let new_name = renamed.file_name().unwrap_or_default().display();
        journal += &format!("{old_name}\t{new_name}\n");
    }
    journal
}

/// Renames the files that [`find`] has added to `warnings`, durably.
pub(super) fn rename(target: &Path, warnings: &[RestoreWarning]) -> Result<(), RestoreError> {
    for (path, renamed) in renames(warnings) {
        if_exists(fs::rename(path, renamed)).map_err(cannot("rename", path))?;
    }
    // Also if nothing was renamed: a killed run may have renamed files without syncing them.
    let dir = target.join(DIRECTORY);
    if dir.is_dir() {
        filesystem::sync_dir(&dir).map_err(cannot("sync", &dir))?;
    }
    Ok(())
}

/// Gives the node's snapshots their names back, if a restore renamed them and then did not switch
/// the tables. Otherwise a node that differs would seem to have no snapshot.
pub(super) fn undo_renames(target: &Path) -> Result<(), RestoreError> {
    let dir = target.join(DIRECTORY);
    let renames = RestoreRecord::premature_renames(target).map_err(cannot("read", target))?;
    if renames.is_empty() || !dir.is_dir() {
        return Ok(());
    }

    for (old_name, new_name) in renames {
        let path = dir.join(old_name);
        let renamed = dir.join(new_name);
        // The file exists if it was never renamed, or if the node has written it again.
        if !exists(&path).map_err(cannot("read", &path))? {
            if_exists(fs::rename(&renamed, &path)).map_err(cannot("rename", &renamed))?;
        }
    }
    filesystem::sync_dir(&dir).map_err(cannot("sync", &dir))
}

/// Whether the node has a snapshot of `epoch` that the restore does not rename.
pub(super) fn keeps_snapshot(target: &Path, epoch: Epoch, warnings: &[RestoreWarning]) -> bool {
    let name = ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string();
    let own = target.join(DIRECTORY).join(name);
    own.exists() && renames(warnings).all(|(path, _)| path != own)
}

/// Writes the `record` of a restore that finds its tables in place, if the node has stale files, no
/// record, or a record of missing marks. Results that were derived from those files are void.
pub(super) fn record(
    target: &Path,
    warnings: &[RestoreWarning],
    record: Option<RestoreRecord>,
) -> Result<(), RestoreError> {
    let path = target.join(RestoreRecord::FILE);
    let has_stale = renames(warnings).next().is_some();
    let old = RestoreRecord::read(target).unwrap_or_default();
    if let Some(record) = record.filter(|_| has_stale || old.is_none_or(|it| it.lacks_marks)) {
        let mut file = AtomicFile::create(&path, Replace::Allow)?;
        file.append(&record.encode().map_err(cannot("write", &path))?)?;
        file.commit()?;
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
