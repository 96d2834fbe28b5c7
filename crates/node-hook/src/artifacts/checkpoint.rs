//! Makes checkpoints, each with a record of its boundary, and checks those that exist.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::sync::PoisonError;
use std::time::SystemTime;

use snapshot_file::naming::ArtifactName;
use snapshot_file::publish::{self, PublishError, PublishStep};
use snapshot_file::{BoundaryRecord, with_causes};
use snapshot_format::Epoch;
use snapshot_store::node::NodeStore;
use snapshot_store::{OpenWarning, node};

use super::{Artifacts, Place, checkpoint_name, if_exists};
use crate::coordination::Claim;
use crate::error::{HookError, Result};
use crate::panics;
use crate::probe::Step;

/// The checkpoint's name inside the directory with its unfinished name. RocksDB itself builds a checkpoint as
/// `<path>.tmp`, so everything that a crash leaves is in that directory.
const INNER: &str = "checkpoint";

impl Artifacts {
    /// Makes the checkpoint of `boundary`, which does not exist yet. If the boundary no longer waits once the content
    /// is fixed, the checkpoint is removed, and this returns `false`.
    pub(crate) fn checkpoint(
        &self,
        boundary: &BoundaryRecord,
        store: &dyn NodeStore,
        claim: &Claim,
    ) -> Result<bool> {
        self.make_directory()?;
        let place = self.place(checkpoint_name(boundary.epoch));
        let build = || self.build(&place, boundary, store, claim);
        // It is made again after a failed sync only if the boundary still waits. Otherwise the tables may have later
        // events.
        self.make(&place, || claim.give_back(), build)
    }

    fn build(
        &self,
        Place { path, tmp }: &Place,
        boundary: &BoundaryRecord,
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
        self.write_record(&inner, boundary)?;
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
        self.hold_open(File::open(tmp).ok());
        if let Err(error) = self.remove_all(tmp) {
            tracing::warn!(path = %tmp.display(), error = with_causes(&error), "cannot be removed");
        }
        self.step(Step::CheckpointDone, "publish", path)?;
        Ok(true)
    }

    /// Closes the removed directory in which the last checkpoint was built.
    pub(crate) fn close_build_directory(&self) {
        self.hold_open(None);
    }

    fn hold_open(&self, directory: Option<File>) {
        let held = self.build_directory.lock();
        *held.unwrap_or_else(PoisonError::into_inner) = directory;
    }

    /// Writes the record of the boundary into a checkpoint, and syncs it.
    fn write_record(&self, checkpoint: &Path, boundary: &BoundaryRecord) -> Result<()> {
        let path = checkpoint.join(BoundaryRecord::FILE);
        let fail = HookError::io("write", &path);
        self.step(Step::WriteRecord, "write", &path)?;
        let text = boundary.encode().map_err(&fail)?;
        let mut file = File::create_new(&path).map_err(&fail)?;
        file.write_all(&text).map_err(&fail)?;
        let synced = self.probe.step(Step::SyncRecord, &path);
        let synced = synced.and_then(|()| file.sync_all());
        Ok(synced.map_err(|source| PublishError::Sync { path, source })?)
    }

    /// Whether the checkpoint of `boundary` exists. It is an error if it is damaged or of another boundary.
    pub(crate) fn existing_checkpoint(&self, boundary: &BoundaryRecord) -> Result<bool> {
        let path = self.path_of(checkpoint_name(boundary.epoch));
        let there = if_exists(fs::symlink_metadata(&path));
        let Some(metadata) = there.map_err(HookError::io("look at", &path))? else {
            return Ok(false);
        };
        if !metadata.is_dir() {
            let expected = "checkpoint, which is a directory";
            return Err(HookError::InTheWay { path, expected });
        }
        let got = self.valid_checkpoint(boundary.epoch)?;
        if got == *boundary {
            return Ok(true);
        }
        Err(HookError::OtherBoundary {
            path,
            expected: boundary.to_string(),
            got: got.to_string(),
        })
    }

    /// Checks the files of the checkpoint of `epoch`, and returns the boundary that its record names.
    pub(crate) fn valid_checkpoint(&self, epoch: Epoch) -> Result<BoundaryRecord> {
        let name = checkpoint_name(epoch);
        let path = self.path_of(name);
        let file = BoundaryRecord::FILE;
        let cause = match BoundaryRecord::read(&path) {
            Ok(Some(record)) if record.epoch == epoch => {
                warn(name, &node::check_checkpoint(&path).map_err(Box::new)?);
                return Ok(record);
            }
            Ok(Some(record)) => format!("its record says {record}"),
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

pub(super) fn warn(name: ArtifactName, warnings: &[OpenWarning]) {
    for warning in warnings {
        tracing::warn!(%name, %warning, "the checkpoint is read all the same");
    }
}
