//! Finds what a node holds: its newest snapshot, and its last restore.
//!
//! The node keeps running meanwhile. At a boundary, it writes a snapshot and deletes the previous
//! one.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use snapshot_file::SnapshotReader;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

use super::plan::{Holdings, SnapshotFile, Writer};
use crate::advice::procedure::Procedure;
use crate::advice::storage_dir::Contents;
use crate::args::SNAPSHOTS;
use crate::error::{CliError, FailureKind, Result};
use crate::input::artifacts::{require_no_backup, restore_record, restored_snapshot};
use crate::input::{NodeNames, host_id};
use crate::peers::NodeId;

/// The holdings of the node with the database `db`, and these `names` in its configuration.
pub(super) fn holdings(db: &Path, names: &NodeNames) -> Result<Holdings> {
    let mut id = NodeId::new(names, host_id(db));
    if let Some(identity) = database_identity(db) {
        id = id.with_database(&identity);
    }
    let written = newest_written(db)?;
    let restored = restore_record(db)?;
    // This comes last, because the files may be moved aside at this moment.
    require_database(db)?;
    Ok(Holdings::new(id, restored, written, kept_by_restore(db)))
}

/// The random ID that RocksDB has given to the database `db`. A repair keeps it, and so does the
/// database that `--keep-old` leaves. A new database, or one from a backup, gets another ID.
fn database_identity(db: &Path) -> Option<String> {
    // The ID only lets `publish` decide earlier, so an unknown one is not an error.
    let text = fs::read_to_string(db.join("IDENTITY")).ok()?;
    let identity = text.trim();
    if identity.is_empty() {
        return None;
    }
    Some(identity.to_owned())
}

/// Without the database, nothing shows which of the node's snapshots a restore has withdrawn.
fn require_database(db: &Path) -> Result<()> {
    let current = db.join("CURRENT");
    fs::metadata(&current).map_err(|error| {
        let context = format!(
            "{} has no database, so the stores stay as they are: cannot read {}",
            db.display(),
            current.display()
        );
        CliError::new(FailureKind::Database, error)
            .context(context)
            .advise(Procedure::of(db).to_string())
    })?;
    Ok(())
}

/// Fails if the snapshot that the last restore of `db` has kept exists, but cannot be read.
pub(super) fn require_readable_restored_snapshot(db: &Path) -> Result<()> {
    let path = restored_snapshot(db);
    if matches!(path.try_exists(), Ok(false)) {
        return Ok(());
    }
    SnapshotReader::open(&path).map_err(|error| {
        CliError::new(FailureKind::Snapshot, error).advise(
            "if it is corrupt, delete it; the node writes a snapshot at the next epoch boundary",
        )
    })?;
    Ok(())
}

fn newest_written(db: &Path) -> Result<Option<SnapshotFile>> {
    let dir = db.join(SNAPSHOTS);
    require_no_backup(&dir).map_err(|error| CliError::new(FailureKind::Snapshot, error))?;

    // The node creates the directory at its first boundary. A dangling symlink is not that case.
    let is_absent =
        fs::symlink_metadata(&dir).is_err_and(|it| it.kind() == io::ErrorKind::NotFound);
    if is_absent && Contents::of(db).is_database() {
        return Ok(None);
    }

    // The node may delete the file while its directory is read.
    let newest = newest_in(&dir).or_else(|_| newest_in(&dir));
    newest.map_err(|error| {
        let context = format!("cannot read the snapshots in {}", dir.display());
        CliError::new(FailureKind::Snapshot, error)
            .context(context)
            .advise("check storage_path and that the disk is mounted, and run as the node's user")
    })
}

fn newest_in(dir: &Path) -> io::Result<Option<SnapshotFile>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        if let Some(name) = entry?.file_name().to_str().and_then(ArtifactName::parse)
            && name.kind != ArtifactKind::Attestation
            && !name.unfinished
        {
            names.push(name);
        }
    }

    // Names sort by kind first, so this is a checkpoint only if there is no snapshot at all.
    let Some(name) = names.into_iter().max() else {
        return Ok(None);
    };
    if name.kind == ArtifactKind::Checkpoint {
        return Err(io::Error::other(
            "it has only checkpoints: wait until the first snapshot is written, or set the hook's \
             mode to snapshot or live",
        ));
    }
    describe(dir.join(name.to_string()), name.epoch, Writer::Node).map(Some)
}

/// The snapshot that the last restore of `db` has kept, unless it is gone or unreadable.
fn kept_by_restore(db: &Path) -> Option<SnapshotFile> {
    let path = restored_snapshot(db);
    let epoch = SnapshotReader::open(&path).ok()?.header().epoch();
    describe(path, epoch, Writer::Restore).ok()
}

fn describe(path: PathBuf, epoch: Epoch, writer: Writer) -> io::Result<SnapshotFile> {
    let metadata = fs::metadata(&path)?;
    let modified = metadata.modified()?.duration_since(UNIX_EPOCH);
    Ok(SnapshotFile {
        epoch,
        path,
        size: metadata.len(),
        modified: modified.unwrap_or_default().as_micros() as u64,
        writer,
    })
}
