//! Removes finished checkpoints before they fill the disk.
//!
//! A checkpoint consists of hard links to the database's files. When RocksDB's compactions delete
//! those files, the links keep them on disk, so the checkpoint needs more and more space.
//!
//! The watch has its own thread, because compactions continue even if the node's runtime or the
//! hook's jobs are stuck.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use snapshot_file::naming::ArtifactName;

use crate::artifacts::{Artifacts, RetainedCheckpoint};
use crate::boundary::Stage;
use crate::coordination::locks::ArtifactLocks;
use crate::error::{HookError, Result};
use crate::panics::{self, lock};
use crate::report::Report;
use crate::scheduler::{self, Scheduler};

/// The time between two checks. On a disk with enough space, a check is one system call.
const INTERVAL: Duration = Duration::from_millis(250);

/// The longer time after a failed check, so that a persistent error does not flood the node's log.
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(30);

pub(crate) struct DiskWatch {
    artifacts: Arc<Artifacts>,
    locks: Arc<ArtifactLocks>,
    report: Arc<Report>,
    scheduler: Arc<Scheduler>,
    is_started: Mutex<bool>,
    /// The newest finished checkpoint that the watch has removed, for [`explain`](Self::explain).
    newest_removed: Mutex<Option<ArtifactName>>,
}

impl DiskWatch {
    pub(crate) fn new(
        artifacts: &Arc<Artifacts>,
        locks: &Arc<ArtifactLocks>,
        report: &Arc<Report>,
        scheduler: &Arc<Scheduler>,
    ) -> Arc<Self> {
        Arc::new(Self {
            artifacts: Arc::clone(artifacts),
            locks: Arc::clone(locks),
            report: Arc::clone(report),
            scheduler: Arc::clone(scheduler),
            is_started: Mutex::default(),
            newest_removed: Mutex::default(),
        })
    }

    /// Starts the watch, unless it is running. It ends when the scheduler stops.
    pub(crate) fn start(self: &Arc<Self>) -> Result<()> {
        let mut is_started = lock(&self.is_started);
        if !*is_started {
            let watch = Arc::clone(self);
            scheduler::spawn_thread(move || watch.run())?;
            *is_started = true;
        }
        Ok(())
    }

    /// Returns the real cause of an `error` in reading `name`: [`HookError::RemovedForSpace`] if
    /// the watch has removed that checkpoint, and otherwise `error` itself.
    pub(crate) fn explain(&self, name: ArtifactName, error: HookError) -> HookError {
        let was_removed = *lock(&self.newest_removed) == Some(name);
        if was_removed && !self.artifacts.path_of(name).exists() {
            return HookError::RemovedForSpace(name.epoch);
        }
        error
    }

    fn run(&self) {
        while !self.scheduler.is_stopped() {
            let interval = match panics::caught(|| self.check()) {
                Ok(()) => INTERVAL,
                Err(error) => {
                    self.report.failed(Stage::Retention, &error);
                    INTERVAL_AFTER_FAILURE
                }
            };
            self.scheduler.pause(interval);
        }
    }

    /// Tries to remove every checkpoint that threatens to fill the disk. Returns the first error.
    fn check(&self) -> Result<()> {
        let free = self.artifacts.free_space()?;
        let mut result = Ok(());
        for checkpoint in self.artifacts.harmful_checkpoints(free)? {
            let removed = self.remove(&checkpoint, free);
            result = result.and(removed);
        }
        result
    }

    fn remove(&self, checkpoint: &RetainedCheckpoint, free: u64) -> Result<()> {
        // The hook's `shutdown` waits for this guard. Taking it before the check below ensures that
        // no removal runs after `shutdown` has returned.
        let _job_guard = self.scheduler.count_job();
        if self.scheduler.is_stopped() {
            return Ok(());
        }

        let _checkpoint_guard = match checkpoint.name {
            Some(name) => match self.locks.for_removal_ignoring_pin(name) {
                Some(guard) => Some(guard),
                // Another job is creating or removing the checkpoint. The next check tries again.
                None => return Ok(()),
            },
            // A corrupt checkpoint that was moved aside has no regular name, and so has no lock.
            None => None,
        };
        if !checkpoint.path.exists() {
            return Ok(());
        }

        if let Some(name) = checkpoint.name
            && !name.unfinished
        {
            let mut newest_removed = lock(&self.newest_removed);
            *newest_removed = newest_removed.max(Some(name));
        }
        let path = checkpoint.path.clone();
        self.report
            .failed(Stage::Retention, &HookError::DiskLow { path, free });
        self.artifacts.remove_retained(checkpoint)
    }
}
