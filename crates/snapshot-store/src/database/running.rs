//! Opens the database of a running node as of one moment, with one pass over its WAL.
//!
//! RocksDB cannot open the node's directory itself: the node archives logs and deletes SST files
//! faster than RocksDB reads them. So the files are held open, and RocksDB gets symlinks to them
//! and an extract of the logs.

use std::path::Path;

use node_tables::{AnyFamily, ColumnFamily};
use rocksdb_logs::{Fault, HeldFiles, LaterLogs, WalError, WalSummary};
use rustix::io::Errno;
use snapshot_file::Progress;
use snapshot_file::lock::{self, LockState};

use super::directory::{require_database, require_finished, require_own_logs};
use super::error::OpenError;
use super::examine::{Damage, OpenOptions, WalRecovery, scan_wal};
use super::explain::too_many_files;
use super::handle::{Database, Held};
use super::opener::{OpenStep, Opener, Replay};
use super::read_only::{Logs, temporary_dir};
use crate::limits;
use crate::options::MergeRules;

/// The number of attempts. Most fail before they read the WAL, because a file came and went while
/// the directory was listed.
const ATTEMPTS: usize = 20;

/// Why an attempt failed.
enum Failure {
    /// The node's own changes cannot be the cause.
    Final(OpenError),
    MayBeRace(OpenError),
}

impl Database {
    /// Opens the column families of a node that may be running. They have every write that the
    /// node completed before this call, and may have later writes. So rows that the node never
    /// changes again are exact. The WAL is read once.
    ///
    /// If no other directory takes temporary files, they go to `spare`. `observe` is for tests.
    ///
    /// # Errors
    ///
    /// As [`Self::open`], except that the database may be in use.
    pub fn open_running(
        path: &Path,
        column_families: &[ColumnFamily],
        wal_recovery: WalRecovery,
        spare: Option<&Path>,
        observe: impl FnMut(OpenStep),
    ) -> Result<Self, OpenError> {
        let opener = Opener {
            path,
            column_families,
            with_node_state: false,
            fallback_dir: spare,
            progress: &Progress::new(),
        };
        opener.open_running(wal_recovery, observe)
    }
}

impl<F: Copy + Into<AnyFamily>> Opener<'_, F> {
    /// As [`Database::open_running`]. All column families are of the same moment.
    ///
    /// # Errors
    ///
    /// As [`Database::open_running`].
    pub fn open_running(
        &self,
        wal_recovery: WalRecovery,
        mut observe: impl FnMut(OpenStep),
    ) -> Result<Database, OpenError> {
        let mut last_message = String::new();
        for _ in 0..ATTEMPTS {
            let attempt = if is_running(self.path) {
                self.open_busy(&mut observe)
            } else {
                self.open_stopped(wal_recovery, &mut observe)
            };
            let error = match attempt {
                Ok(database) => return Ok(database),
                Err(Failure::Final(error)) => return Err(error),
                Err(Failure::MayBeRace(error)) => error,
            };

            // The next attempt does not need a file that the node has moved. So an error that
            // occurs again, with the same file, is real.
            let message = error.to_string();
            if message == last_message || self.progress.check().is_err() {
                return Err(error);
            }
            last_message = message;
        }
        let path = self.path.to_path_buf();
        Err(OpenError::Busy { path })
    }

    fn open_stopped(
        &self,
        wal_recovery: WalRecovery,
        observe: &mut dyn FnMut(OpenStep),
    ) -> Result<Database, Failure> {
        let options = OpenOptions {
            wal_recovery,
            allow_live: false,
        };
        match self.open(&options, Replay::Extract, observe) {
            Ok(database) => Ok(database),
            Err(error) if is_running(self.path) => Err(Failure::MayBeRace(error)),
            Err(error) => Err(Failure::Final(error)),
        }
    }

    fn open_busy(&self, observe: &mut dyn FnMut(OpenStep)) -> Result<Database, Failure> {
        let held = self.hold_files().map_err(Failure::MayBeRace)?;
        match self.open_held(&held, observe) {
            Ok(mut database) => {
                database.held = Some(held);
                Ok(database)
            }
            // A node can truncate or recycle a file that it no longer needs.
            Err(error) if held.files.has_moved_files() => Err(Failure::MayBeRace(error)),
            Err(error) => Err(Failure::Final(error)),
        }
    }

    /// Opens and checks the files. This reads no log, so it is cheap to repeat.
    fn hold_files(&self) -> Result<Held, OpenError> {
        let path = self.path;
        require_database(path)?;
        require_finished(path)?;
        require_own_logs(path)?;
        rocksdb_logs::verify_manifest(path)?;
        limits::require_for_reading()?;

        let files = HeldFiles::open(path, &self.opened()).map_err(|error| match error {
            WalError::Io { source, .. } if Errno::from_io_error(&source) == Some(Errno::MFILE) => {
                // There is no estimate, so the error suggests twice the current limit.
                too_many_files(path, 0)
            }
            error => error.into(),
        })?;

        let (links, ()) = temporary_dir(path, self.fallback_dir, |dir| files.link_into(dir))?;
        self.require_files(links.path(), files.manifest())?;
        Ok(Held { links, files })
    }

    fn open_held(
        &self,
        held: &Held,
        observe: &mut dyn FnMut(OpenStep),
    ) -> Result<Database, OpenError> {
        let manifest = held.files.manifest();
        let wal = held.files.wal();
        let scan = scan_wal(
            wal,
            manifest,
            &self.wanted(),
            LaterLogs::Discard,
            self.progress,
        )?;
        if may_be_recycled(&scan.verified) && held.files.has_moved_files() {
            let path = self.path.to_path_buf();
            return Err(OpenError::Busy { path });
        }
        let damage = match scan.verified {
            Ok(summary) if summary.uneven_ends > 0 => Damage::UNEVEN_END,
            // The node is writing the last record, or will be when RocksDB reads the log.
            Ok(_) | Err(WalError::TornTail { .. }) => Damage::GROWING,
            Err(error) => return Err(error.into()),
        };
        observe(OpenStep::Examined);

        let logs = Logs::from_extract(self.path, scan.extract.as_ref());
        // RocksDB needs this memory for the same rows.
        drop(scan.extract);
        let rules = MergeRules::default();
        let database = self.open_rocksdb(held.links.path(), manifest, &logs, damage, &rules)?;
        observe(OpenStep::Opened);
        Ok(database)
    }
}

/// Whether the node may reuse old logs (`recycle_log_file_num`). A log that it overwrites during
/// the pass then seems to end early, without an error.
const fn may_be_recycled(verified: &Result<WalSummary, WalError>) -> bool {
    match verified {
        Ok(summary) => summary.recycled_tails > 0,
        Err(WalError::TornTail { fault, .. }) => matches!(fault, Fault::Overwritten),
        Err(_) => false,
    }
}

/// Calls `read` again if it fails while a node has the database in `path` open, because the node
/// may have deleted a file that `read` needed.
///
/// # Errors
///
/// The error of the last attempt.
pub fn retry_while_running<T>(
    path: &Path,
    mut read: impl FnMut() -> Result<T, OpenError>,
) -> Result<T, OpenError> {
    for _ in 1..ATTEMPTS {
        match read() {
            Err(_) if is_running(path) => {}
            result => return result,
        }
    }
    read()
}

fn is_running(path: &Path) -> bool {
    matches!(lock::holder(path), Ok(LockState::Held { .. }))
}
