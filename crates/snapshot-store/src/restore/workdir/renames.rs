//! Renames the node's stale snapshots, and undoes that if the restore does not switch the tables.
//!
//! A snapshot is *stale* if the old tables produced it for an epoch boundary that the restored node
//! will replay, so that the node must not publish it. [`stale`](crate::restore::examine::stale)
//! finds these files. Its result is one [`RestoreWarning::StaleArtifact`] for each file, so the
//! functions here take the restore's warnings.

use std::path::Path;
use std::{fs, io};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::publish::{AtomicFile, Replace};
use snapshot_file::{RestoreRecord, filesystem};
use snapshot_format::Epoch;

use crate::files::{exists, if_exists};
use crate::origin::DIRECTORY;
use crate::restore::error::{RestoreError, cannot};
use crate::restore::report::RestoreWarning;
use crate::restore::target_lock::TargetLock;

/// The stale files in `warnings`, each with its new path.
fn stale_files(warnings: &[RestoreWarning]) -> impl Iterator<Item = (&Path, &Path)> {
    warnings.iter().filter_map(|warning| match warning {
        RestoreWarning::StaleArtifact { path, renamed } => {
            Some((path.as_path(), renamed.as_path()))
        }
        _ => None,
    })
}

/// Returns the text of the journal file [`RestoreRecord::RENAMES`], from which [`undo_renames`]
/// learns the names. The text is empty if no file is stale.
pub(super) fn journal(warnings: &[RestoreWarning]) -> String {
    let mut journal = String::new();
    for (path, renamed) in stale_files(warnings) {
        let old_name = path.file_name().unwrap_or_default().display();
        let new_name = renamed.file_name().unwrap_or_default().display();
        journal += &format!("{old_name}\t{new_name}\n");
    }
    journal
}

/// Renames the stale files in `warnings`, durably.
pub(in crate::restore) fn rename(
    lock: &TargetLock,
    warnings: &[RestoreWarning],
) -> Result<(), RestoreError> {
    let dir = lock.directory()?.join(DIRECTORY);
    for (path, renamed) in stale_files(warnings) {
        if_exists(fs::rename(path, renamed)).map_err(cannot("rename", path))?;
    }
    // Sync even if nothing was renamed: a killed run may have renamed files without syncing them.
    if is_directory(&dir)? {
        filesystem::sync_dir(&dir).map_err(cannot("sync", &dir))?;
    }
    Ok(())
}

fn is_directory(path: &Path) -> Result<bool, RestoreError> {
    let metadata = if_exists(fs::metadata(path)).map_err(cannot("read", path))?;
    Ok(metadata.is_some_and(|metadata| metadata.is_dir()))
}

/// Gives the node's snapshots their names back, if a restore renamed them and then did not switch
/// the tables. Otherwise a node that differs would seem to have no snapshot.
pub(super) fn undo_renames(lock: &TargetLock) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let dir = target.join(DIRECTORY);
    let renames = RestoreRecord::premature_renames(target).map_err(cannot("read", target))?;
    if renames.is_empty() || !is_directory(&dir)? {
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
pub(in crate::restore) fn keeps_snapshot(
    target: &Path,
    epoch: Epoch,
    warnings: &[RestoreWarning],
) -> Result<bool, RestoreError> {
    let name = ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string();
    let snapshot = target.join(DIRECTORY).join(name);
    if stale_files(warnings).any(|(path, _)| path == snapshot) {
        return Ok(false);
    }

    match fs::metadata(&snapshot) {
        Ok(_) => Ok(true),
        Err(error) if filesystem::is_io_failure(&error) => Err(cannot("read", &snapshot)(error)),
        Err(_) => Ok(false),
    }
}

/// Writes `record`, which describes the restore, when the database already has the right tables and
/// needs no switch.
///
/// A valid existing record stays, unless it says that marks are missing, or the node has stale
/// files. In the latter case, the new record tells other commands to ignore results that they
/// derived from those files.
pub(in crate::restore) fn record(
    lock: &TargetLock,
    warnings: &[RestoreWarning],
    record: Option<RestoreRecord>,
) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let path = target.join(RestoreRecord::FILE);
    let has_stale = stale_files(warnings).next().is_some();
    let existing = match RestoreRecord::read(target) {
        // A corrupt record is replaced.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
        result => result.map_err(cannot("read", &path))?,
    };
    let needs_record = has_stale || existing.is_none_or(|existing| existing.lacks_marks);

    if needs_record && let Some(record) = record {
        let mut file = AtomicFile::create(&path, Replace::Allow)?;
        file.append(&record.encode().map_err(cannot("write", &path))?)?;
        file.commit()?;
    }
    Ok(())
}
