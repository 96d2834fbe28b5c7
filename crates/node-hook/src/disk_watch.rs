//! Removes checkpoints before they fill the disk.
//!
//! The watch has its own thread, because RocksDB's compactions continue even if the node's runtime
//! or the hook's jobs are stuck.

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

/// The time after a failed check, so that a lasting cause does not flood the node's log.
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(30);

pub(crate) struct DiskWatch {
    artifacts: Arc<Artifacts>,
    locks: Arc<ArtifactLocks>,
    report: Arc<Report>,
    scheduler: Arc<Scheduler>,
    is_started: Mutex<bool>,
    /// The newest checkpoint that was removed.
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

    /// Replaces the `error` of work on the artifact `name` if the watch has caused it.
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

    /// Tries to remove every harmful checkpoint, and returns the first error.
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
        // `shutdown` waits for a removal that has begun, and no other begins afterwards.
        let _counted = self.scheduler.count_job();
        if self.scheduler.is_stopped() {
            return Ok(());
        }

        // A locked checkpoint is being taken or removed. The next check finds it, if it stays.
        let guard = checkpoint.name.map(|name| self.locks.for_release(name));
        if matches!(guard, Some(None)) || !checkpoint.path.exists() {
            return Ok(());
        }

        if let Some(name) = checkpoint.name.filter(|name| !name.unfinished) {
            let mut newest_removed = lock(&self.newest_removed);
            *newest_removed = newest_removed.max(Some(name));
        }
        let path = checkpoint.path.clone();
        self.report
            .failed(Stage::Retention, &HookError::DiskLow { path, free });
        self.artifacts.remove_retained(checkpoint)
    }
}
