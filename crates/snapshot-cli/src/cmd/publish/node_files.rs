//! Reads a node's *holdings* for `publish --config`: its identity, the record of its last restore,
//! and its newest snapshot. That snapshot was either written by the node, or saved by the restore.
//!
//! The node keeps running meanwhile. At a boundary, it writes a snapshot and deletes the previous
//! one.

use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use snapshot_file::SnapshotReader;
use snapshot_file::filesystem::is_io_failure;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

use super::plan::{Holdings, SnapshotFile, Writer};
use crate::advice::procedure::Procedure;
use crate::advice::storage_dir::Contents;
use crate::args::SNAPSHOTS;
use crate::error::{CliError, FailureKind, Result};
use crate::input::artifacts::{require_no_backup, restore_record, restored_snapshot};
use crate::input::{NodeNames, SnapshotSetting, host_id};
use crate::peers::NodeId;

pub(super) const NEXT_SNAPSHOT: &str = "the node writes a snapshot at the next epoch boundary";

/// The advice if a node has a checkpoint, but no snapshot file for it. With the patch of
/// `docs/lifecycle.md`, the node's own writer also runs in mode `checkpoint`, so the mode is not at
/// fault there.
pub(super) const ADVICE_IF_NO_WRITER: &str =
    "if the hook replaces the node's own snapshot writer, set the hook's mode to live";

/// Reads the holdings of the node with the database `db`. `names` and `setting` come from its
/// configuration.
pub(super) fn holdings(db: &Path, names: &NodeNames, setting: SnapshotSetting) -> Result<Holdings> {
    let identity = database_identity(db);
    let written = newest_written_by_node(db, setting)?;
    let restored = restore_record(db)?;
    // The database may be moved away while the files above are read, which would look as if it had
    // never been restored. So check last that it is still there.
    require_database(db)?;

    let mut id = NodeId::new(names, host_id(db));
    if let Some(identity) = identity? {
        id = id.with_database(&identity);
    }
    Ok(Holdings::new(id, restored, written, saved_by_restore(db)))
}

/// The random ID that RocksDB has given to the database `db`. The ID stays the same if the database
/// is repaired, or if a repair is undone. A new database, or one from a backup, gets another ID.
///
/// The ID tells an undone repair from a lost database, and so decides which snapshots are
/// withdrawn. It must therefore not go missing in one run because of an I/O error.
fn database_identity(db: &Path) -> Result<Option<String>> {
    let path = db.join("IDENTITY");
    let text = match fs::read_to_string(&path) {
        Ok(text) => text,
        Err(error) if is_io_failure(&error) => {
            return Err(CliError::new(FailureKind::Database, error)
                .context(format_args!("cannot read {}", path.display()))
                .advise("check the disk, and retry"));
        }
        // Publish without an ID if it is absent or invalid, or if this user may not read it.
        Err(_) => return Ok(None),
    };

    let identity = text.trim();
    if identity.is_empty() {
        return Ok(None);
    }
    Ok(Some(identity.to_owned()))
}

/// Fails if `db` has no database. Without the database and its record of the last restore, it is
/// unknown which of the node's snapshots come from tables that were replaced.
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

/// Fails if the snapshot that the last restore of `db` has saved exists, but cannot be read.
pub(super) fn require_readable_restored_snapshot(
    db: &Path,
    setting: SnapshotSetting,
) -> Result<()> {
    let path = restored_snapshot(db);
    if matches!(path.try_exists(), Ok(false)) {
        return Ok(());
    }
    SnapshotReader::open(&path).map_err(|error| {
        let next_snapshot = setting.if_enabled(NEXT_SNAPSHOT);
        CliError::new(FailureKind::Snapshot, error)
            .advise(format!("if it is corrupt, delete it; {next_snapshot}"))
    })?;
    Ok(())
}

fn newest_written_by_node(db: &Path, setting: SnapshotSetting) -> Result<Option<SnapshotFile>> {
    let dir = db.join(SNAPSHOTS);
    require_no_backup(&dir).map_err(|error| CliError::new(FailureKind::Snapshot, error))?;

    // A missing directory is normal, because the node creates it at its first boundary. A dangling
    // symlink does not count as missing, and causes an error below.
    let is_absent =
        fs::symlink_metadata(&dir).is_err_and(|error| error.kind() == io::ErrorKind::NotFound);
    if is_absent && Contents::of(db).is_database() {
        return Ok(None);
    }

    // Retry once, because the node may delete a snapshot while the directory is read.
    let newest = newest_snapshot_in(&dir, setting).or_else(|_| newest_snapshot_in(&dir, setting));
    newest.map_err(|error| {
        let context = format!("cannot read the snapshots in {}", dir.display());
        CliError::new(FailureKind::Snapshot, error)
            .context(context)
            .advise("check storage_path and that the disk is mounted, and run as the node's user")
    })
}

fn newest_snapshot_in(dir: &Path, setting: SnapshotSetting) -> io::Result<Option<SnapshotFile>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        if let Some(name) = entry?.file_name().to_str().and_then(ArtifactName::parse)
            && matches!(name.kind, ArtifactKind::Snapshot | ArtifactKind::Checkpoint)
            && !name.unfinished
        {
            names.push(name);
        }
    }

    // Names sort by kind, with checkpoints before snapshots, and then by epoch. So the maximum is
    // the newest snapshot, or a checkpoint if there is no snapshot at all.
    let Some(name) = names.into_iter().max() else {
        return Ok(None);
    };
    if name.kind == ArtifactKind::Checkpoint {
        let advice = format!("wait until the node writes a snapshot; {ADVICE_IF_NO_WRITER}");
        return Err(io::Error::other(format!(
            "it has only checkpoints: {}",
            setting.if_enabled(&advice)
        )));
    }
    stat_snapshot(dir.join(name.to_string()), name.epoch, Writer::Node).map(Some)
}

/// The snapshot that the last restore of `db` has saved, unless it is gone or unreadable.
fn saved_by_restore(db: &Path) -> Option<SnapshotFile> {
    let path = restored_snapshot(db);
    let epoch = SnapshotReader::open(&path).ok()?.header().epoch();
    stat_snapshot(path, epoch, Writer::Restore).ok()
}

fn stat_snapshot(path: PathBuf, epoch: Epoch, writer: Writer) -> io::Result<SnapshotFile> {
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
