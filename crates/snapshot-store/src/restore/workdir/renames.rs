//! Renames the node's stale snapshots, and undoes that if the restore does not switch the tables.
//!
//! [`stale`](crate::restore::examine::stale) decides which files are stale. Its result is one
//! [`RestoreWarning::StaleArtifact`] for each file, so these functions take the restore's warnings.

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

/// Renames the stale files in `warnings`, durably.
pub(in crate::restore) fn rename(
    lock: &TargetLock,
    warnings: &[RestoreWarning],
) -> Result<(), RestoreError> {
    let dir = lock.directory()?.join(DIRECTORY);
    for (path, renamed) in renames(warnings) {
        if_exists(fs::rename(path, renamed)).map_err(cannot("rename", path))?;
    }
    // Also if nothing was renamed: a killed run may have renamed files without syncing them.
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
) -> bool {
    let name = ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string();
    let own = target.join(DIRECTORY).join(name);
    own.exists() && renames(warnings).all(|(path, _)| path != own)
}

/// Writes the `record` of a restore that finds its tables in place, if the node has stale files, no
/// record, or a record of missing marks. Results that were derived from those files are void.
pub(in crate::restore) fn record(
    lock: &TargetLock,
    warnings: &[RestoreWarning],
    record: Option<RestoreRecord>,
) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let path = target.join(RestoreRecord::FILE);
    let has_stale = renames(warnings).next().is_some();
    let old = match RestoreRecord::read(target) {
        // A corrupt record is replaced.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => None,
        read => read.map_err(cannot("read", &path))?,
    };
    let needs_record = has_stale || old.is_none_or(|old| old.lacks_marks);

    if needs_record && let Some(record) = record {
        let mut file = AtomicFile::create(&path, Replace::Allow)?;
        file.append(&record.encode().map_err(cannot("write", &path))?)?;
        file.commit()?;
    }
    Ok(())
}
