//! Makes checkpoints, each with a record of its boundary, and checks those that exist.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::SystemTime;

use snapshot_file::BoundaryRecord;
use snapshot_file::publish::{self, PublishError, PublishStep};
use snapshot_file::space::{self, SpaceError};
use snapshot_format::{Epoch, FormatVersion};
use snapshot_store::node::NodeStore;
use snapshot_store::{Database, node};

use super::{Artifacts, Paths, checkpoint_name, if_exists};
use crate::error::{HookError, Result};
use crate::locks::Claim;
use crate::panics::{self, lock};
use crate::probe::Step;
use crate::report;

/// The checkpoint's name inside the directory with its unfinished name. RocksDB itself builds a checkpoint as
/// `<path>.tmp`, so everything that a crash leaves is in that directory.
const INNER: &str = "checkpoint";

/// The free bytes that a checkpoint may need. It flushes the node's memtables, which are smaller than this.
const ROOM_FOR_CHECKPOINT: u64 = 1 << 30;

impl Artifacts {
    pub(crate) fn has_room_for_checkpoint(&self) -> bool {
        let room = space::require(&self.path, ROOM_FOR_CHECKPOINT);
        !matches!(room, Err(SpaceError::TooLittle { .. }))
    }

    /// Makes the checkpoint of `boundary`, which does not exist yet. If the boundary no longer waits once the content
    /// is fixed, the checkpoint is removed, and this returns `false`.
    pub(crate) fn checkpoint(
        &self,
        boundary: &BoundaryRecord,
        version: FormatVersion,
        store: &dyn NodeStore,
        claim: &Claim,
    ) -> Result<bool> {
        self.make_directory()?;
        let paths = self.paths(checkpoint_name(boundary.epoch));
        let build = || self.build(&paths, boundary, version, store, claim);
        // It is made again after a failed sync only if the boundary still waits. Otherwise the tables may have later
        // events.
        self.write_with_retry(&paths, || claim.give_back(), build)
    }

    fn build(
        &self,
        Paths { path, tmp }: &Paths,
        boundary: &BoundaryRecord,
        version: FormatVersion,
        store: &dyn NodeStore,
        claim: &Claim,
    ) -> Result<bool> {
        self.remove_all(tmp)?;
        let inner = tmp.join(INNER);
        self.step(Step::MakeCheckpoint, "create", tmp)?;
        fs::create_dir(tmp).map_err(HookError::io("create", tmp))?;
        panics::caught(|| Ok(store.create_checkpoint(&inner)?))?;
        if !claim.take() {
            return self.remove_all(tmp).map(|()| false);
        }
        self.write_record(&inner, boundary, version)?;
        publish::publish_dir_watched(&inner, path, |step| {
            let step = match step {
                PublishStep::Sync => Step::SyncCheckpoint,
                PublishStep::Rename => Step::RenameCheckpoint,
                PublishStep::SyncDirectory => Step::SyncCheckpointName,
            };
            self.probe.step(step, path)
        })?;
        // The blocks of a removed directory are freed when it is closed. On a disk that is told of freed blocks, that takes
        // as long as all syncs above, so the boundary leaves it to the background work.
        *lock(&self.build_directory) = File::open(tmp).ok();
        report::cleanup(tmp, self.remove_all(tmp));
        self.step(Step::CheckpointDone, "publish", path)?;
        Ok(true)
    }

    /// Closes the removed directory in which the last checkpoint was built.
    pub(crate) fn close_build_directory(&self) {
        *lock(&self.build_directory) = None;
    }

    /// Writes the record of the boundary into a checkpoint, and syncs it.
    fn write_record(
        &self,
        checkpoint: &Path,
        boundary: &BoundaryRecord,
        version: FormatVersion,
    ) -> Result<()> {
        let path = checkpoint.join(BoundaryRecord::FILE);
        let fail = HookError::io("write", &path);
        self.step(Step::WriteRecord, "write", &path)?;
        let text = boundary.encode_versioned(version).map_err(&fail)?;
        let mut file = File::create_new(&path).map_err(&fail)?;
        file.write_all(&text).map_err(&fail)?;
        let synced = self.probe.step(Step::SyncRecord, &path);
        let synced = synced.and_then(|()| file.sync_all());
        Ok(synced.map_err(|source| PublishError::Sync { path, source })?)
    }

    /// The format version that the checkpoint of `boundary` records, if the checkpoint exists. It is an error if it is
    /// corrupt or from another boundary.
    pub(crate) fn existing_checkpoint(
        &self,
        boundary: &BoundaryRecord,
    ) -> Result<Option<FormatVersion>> {
        let path = self.path_of(checkpoint_name(boundary.epoch));
        let there = if_exists(fs::symlink_metadata(&path));
        let Some(metadata) = there.map_err(HookError::io("stat", &path))? else {
            return Ok(None);
        };
        if !metadata.is_dir() {
            return Err(HookError::NotADirectory(path));
        }
        let (got, version) = self.valid_checkpoint(boundary.epoch)?;
        if got == *boundary {
            return Ok(Some(version));
        }
        Err(HookError::OtherBoundary {
            path,
            expected: boundary.to_string(),
            got: got.to_string(),
        })
    }

    /// Checks the files of the checkpoint of `epoch`, and returns its record.
    pub(crate) fn valid_checkpoint(&self, epoch: Epoch) -> Result<(BoundaryRecord, FormatVersion)> {
        let (name, record) = (checkpoint_name(epoch), self.record(epoch)?);
        let warnings = node::check_checkpoint(&self.path_of(name)).map_err(Box::new)?;
        report::checkpoint_warnings(name, &warnings);
        Ok(record)
    }

    /// Opens the tables of the checkpoint of `epoch` that a snapshot of `version` reads.
    pub(super) fn open_checkpoint(&self, epoch: Epoch, version: FormatVersion) -> Result<Database> {
        let path = self.path_of(checkpoint_name(epoch));
        let opened = if version.has_marks() {
            node::open_checkpoint_for_invalid_blobs(&path)
        } else {
            node::open_checkpoint(&path)
        };
        Ok(opened.map_err(Box::new)?)
    }

    /// The boundary and format version that the checkpoint of `epoch` records.
    pub(super) fn record(&self, epoch: Epoch) -> Result<(BoundaryRecord, FormatVersion)> {
        let path = self.path_of(checkpoint_name(epoch));
        let file = BoundaryRecord::FILE;
        let cause = match BoundaryRecord::read_versioned(&path) {
            Ok(Some((record, version))) if record.epoch == epoch => return Ok((record, version)),
            Ok(Some((record, _))) => format!("its record says {record}"),
            Ok(None) => format!("it has no file {file}"),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => format!("{file}: {error}"),
            Err(error) => return Err(HookError::io("read", &path.join(file))(error)),
        };
        Err(HookError::NoRecord { path, cause })
    }

    pub(crate) fn time_of_checkpoint(&self, epoch: Epoch) -> Option<SystemTime> {
        let checkpoint = self.path_of(checkpoint_name(epoch));
        let record = fs::metadata(checkpoint.join(BoundaryRecord::FILE)).ok()?;
        record.modified().ok()
    }
}
