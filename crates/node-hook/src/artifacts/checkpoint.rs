//! Makes checkpoints, each with a record of its boundary, and checks those that exist.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::SystemTime;

use snapshot_file::BoundaryRecord;
use snapshot_file::naming::ArtifactName;
use snapshot_file::publish::{self, PublishError, PublishStep};
use snapshot_format::{Epoch, FormatVersion};
use snapshot_store::node::NodeStore;
use snapshot_store::{Database, node};

use super::{Artifacts, Paths, checkpoint_name, if_exists};
use crate::coordination::locks::CaptureClaim;
use crate::error::{HookError, Result};
use crate::panics::lock;
use crate::probe::Step;
use crate::report;

/// The checkpoint's name inside the directory with its unfinished name. RocksDB itself builds a
/// checkpoint as `<path>.tmp`, so everything that a crash leaves is in that directory.
const INNER: &str = "checkpoint";

impl Artifacts {
    /// Takes the checkpoint of `boundary`. It is discarded if the handler leaves before its content
    /// is fixed.
    pub(crate) fn checkpoint(
        &self,
        boundary: &BoundaryRecord,
        version: FormatVersion,
        store: &dyn NodeStore,
        claim: &CaptureClaim,
    ) -> Result<()> {
        self.make_directory()?;
        self.require_room_for_checkpoint()?;

        let paths = self.paths(checkpoint_name(boundary.epoch));
        let Paths { path, tmp } = &paths;
        let build = || {
            self.remove_all(tmp)?;
            let inner = tmp.join(INNER);
            self.step(Step::MakeCheckpoint, "create", tmp)?;
            fs::create_dir(tmp).map_err(HookError::io("create", tmp))?;
            store.create_checkpoint(&inner)?;
            if !claim.take() {
                return Err(HookError::Abandoned);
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
            // A removed directory's blocks are freed when it is closed. With TRIM that takes as
            // long as all the syncs above, so a background job closes it.
            *lock(&self.build_directory) = File::open(tmp).ok();
            report::cleanup(tmp, self.remove_all(tmp));
            self.step(Step::CheckpointDone, "publish", path)
        };
        // A retry is valid only while the handler waits. After that, the tables may contain later
        // events.
        self.write_with_retry(&paths, || claim.give_back(), build)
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

    /// The format version that the checkpoint of `boundary` records, if the checkpoint exists. It
    /// is an error if it is corrupt or from another boundary.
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
        let opened = node::open_checkpoint_versioned(&path, version, &self.rules);
        Ok(opened.map_err(Box::new)?)
    }

    /// The boundary and format version that the checkpoint of `epoch` records.
    pub(super) fn record(&self, epoch: Epoch) -> Result<(BoundaryRecord, FormatVersion)> {
        let path = self.path_of(checkpoint_name(epoch));
        let file = BoundaryRecord::FILE;
        let cause = match BoundaryRecord::read_versioned(&path) {
            Ok(Some((record, version))) if record.epoch == epoch => return Ok((record, version)),
            Ok(Some((record, _))) => format!("it records {record}"),
            Ok(None) => format!("the file {file} is missing"),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => format!("{file}: {error}"),
            Err(error) if is_newer(&error) => {
                let cause = format!("{file}: {error}");
                return Err(HookError::NewerCheckpoint { path, cause });
            }
            Err(error) => return Err(HookError::io("read", &path.join(file))(error)),
        };
        Err(HookError::NoRecord { path, cause })
    }

    /// Whether `name` is a checkpoint that newer software took. It is not valid for this release,
    /// but must not be treated as corrupt.
    pub(crate) fn is_newer_checkpoint(&self, name: ArtifactName) -> bool {
        name == checkpoint_name(name.epoch)
            && BoundaryRecord::read_versioned(&self.path_of(name))
                .is_err_and(|error| is_newer(&error))
    }

    /// When the checkpoint was taken, or the current time if that is unknown.
    pub(crate) fn time_of_checkpoint(&self, epoch: Epoch) -> SystemTime {
        let checkpoint = self.path_of(checkpoint_name(epoch));
        let time = fs::metadata(checkpoint.join(BoundaryRecord::FILE)).and_then(|it| it.modified());
        time.unwrap_or_else(|_| SystemTime::now())
    }
}

/// Whether reading a record failed because newer software wrote it.
fn is_newer(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::Unsupported && error.raw_os_error().is_none()
}
