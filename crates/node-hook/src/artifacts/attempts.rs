//! Counts crashes, so that work that aborts the node is not repeated at every start.
//!
//! An *attempt* is one run of one kind of [`Work`] for one epoch. It creates an empty file, its
//! *marker*, and removes the marker when it ends, whatever its result. So each marker that an
//! earlier process has left stands for one crash. Markers are not synced: the kernel keeps them
//! when a process ends, and a power failure need not count against the hook.
//!
//! A node that is killed also leaves a marker, although the work is not at fault. So work that
//! succeeds removes the markers of its earlier crashes.
//!
//! The calls of `probe.attempt()` let tests inject an I/O error. They do nothing in a node.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use snapshot_format::Epoch;

use super::markers::{MAX_CRASHES, Work, marker_name, parse_marker};
use super::{Artifacts, checkpoint_name, if_exists, snapshot_name};
use crate::error::{HookError, Result};
use crate::panics::lock;
use crate::report;

/// The number of epochs until the next try, once scanning for the list of invalid blobs has crashed
/// in [`MAX_CRASHES`] epochs. The row that caused the crashes may expire or be repaired meanwhile,
/// and the hook then writes lists again without the operator's help.
const LIST_RETRY_EPOCHS: u32 = 10;

/// Work that counts as a crash if the process ends before this is dropped.
#[must_use = "the attempt ends when this is dropped"]
pub(crate) struct Attempt<'a> {
    artifacts: &'a Artifacts,
    epoch: Epoch,
    work: Work,
}

impl Artifacts {
    /// Begins an attempt. Fails if this work has crashed too often, or if its marker cannot be
    /// created.
    pub(crate) fn begin_attempt(&self, epoch: Epoch, work: Work) -> Result<Attempt<'_>> {
        if !self.path.is_dir() {
            self.make_directory()?;
        }
        let probe_result = self.probe.attempt();
        probe_result.map_err(HookError::io("write in", &self.path))?;

        // Concurrent jobs share one marker, so that a crash counts only once.
        match lock(&self.attempts.0).entry((epoch, work)) {
            Entry::Occupied(mut entry) => {
                let (_marker, job_count) = entry.get_mut();
                *job_count += 1;
            }
            Entry::Vacant(entry) => {
                let marker = self.create_marker(epoch, work)?;
                let job_count = 1;
                entry.insert((marker, job_count));
            }
        }
        Ok(Attempt {
            artifacts: self,
            epoch,
            work,
        })
    }

    /// Runs `verify` on the snapshot of `epoch` as an attempt.
    ///
    /// Reading needs no writable directory, so `verify` also runs if no marker can be created.
    pub(super) fn attempt_verification<T>(
        &self,
        epoch: Epoch,
        verify: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let attempt = match self.begin_attempt(epoch, Work::Verify) {
            Ok(attempt) => attempt,
            Err(crashed @ HookError::Crashed { .. }) => return Err(crashed),
            Err(error) => {
                report::no_attempt_marker(&error);
                return verify();
            }
        };
        let verified = verify()?;
        drop(attempt);
        self.forget_crashes(epoch, Work::Verify);
        Ok(verified)
    }

    /// Runs `scan`, which collects the invalid blobs of `epoch`, as an attempt. Fails instead if
    /// such scans have crashed too often, and the next try is not due yet.
    pub(super) fn attempt_list<T>(
        &self,
        epoch: Epoch,
        scan: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let crashed = self.crashed_lists(epoch)?;
        if let Some(latest) = crashed.last()
            && crashed.len() >= MAX_CRASHES as usize
        {
            let retry = Epoch(latest.0.saturating_add(LIST_RETRY_EPOCHS));
            if epoch < retry {
                let directory = self.path.clone();
                return Err(HookError::ListsCrashed { retry, directory });
            }
        }

        let attempt = self.begin_attempt(epoch, Work::List)?;
        let list = scan()?;
        drop(attempt);
        let removed = self.remove_markers(|_, work| work == Work::List);
        report::cleanup_in(&self.path, removed);
        Ok(list)
    }

    /// The epochs up to `epoch` in which the scan for invalid blobs has crashed, since the last
    /// successful scan.
    pub(crate) fn crashed_lists(&self, epoch: Epoch) -> Result<BTreeSet<Epoch>> {
        let mut crashed = BTreeSet::new();
        for entry in self.entries()? {
            if let Some((marker_epoch, Work::List)) =
                entry.file_name().to_str().and_then(parse_marker)
                && marker_epoch <= epoch
            {
                crashed.insert(marker_epoch);
            }
        }
        Ok(crashed)
    }

    /// Forgets the crashes of work that has succeeded, unless another job is repeating that work.
    pub(crate) fn forget_crashes(&self, epoch: Epoch, work: Work) {
        if lock(&self.attempts.0).contains_key(&(epoch, work)) {
            return;
        }
        let removed = self.remove_markers(|marker_epoch, marker_work| {
            marker_epoch == epoch && marker_work == work
        });
        report::cleanup_in(&self.path, removed);
    }

    fn remove_markers(&self, is_obsolete: impl Fn(Epoch, Work) -> bool) -> Result<()> {
        for entry in self.entries()? {
            if let Some((epoch, work)) = entry.file_name().to_str().and_then(parse_marker)
                && is_obsolete(epoch, work)
            {
                let marker = entry.path();
                let probe_result = self.probe.attempt();
                probe_result.map_err(HookError::io("remove", &marker))?;
                remove_marker(&marker)?;
            }
        }
        Ok(())
    }

    /// Creates the marker with the lowest free number. Fails if crashes have used up all numbers.
    fn create_marker(&self, epoch: Epoch, work: Work) -> Result<PathBuf> {
        for number in 1..=MAX_CRASHES {
            let marker = self.path.join(marker_name(epoch, work, number));
            match File::create_new(&marker) {
                Ok(_) => return Ok(marker),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                Err(error) => return Err(HookError::io("create", &marker)(error)),
            }
        }
        let marker = self.path.join(marker_name(epoch, work, MAX_CRASHES));
        Err(HookError::Crashed { epoch, marker })
    }

    /// Ends one job's attempt, and removes the marker unless another job shares it.
    fn end_attempt(&self, epoch: Epoch, work: Work) -> Result<()> {
        // An injected error prevents only the removal of the file, so it is returned below.
        let probe_result = self.probe.attempt();

        let mut attempts = lock(&self.attempts.0);
        let Entry::Occupied(mut entry) = attempts.entry((epoch, work)) else {
            unreachable!("each attempt has an entry until it ends");
        };
        let (_marker, job_count) = entry.get_mut();
        *job_count -= 1;
        if *job_count > 0 {
            return Ok(());
        }

        let (marker, _) = entry.remove();
        probe_result.map_err(HookError::io("remove", &marker))?;
        remove_marker(&marker)
    }

    /// Removes the markers of epochs before `epoch` that no longer have a checkpoint or snapshot.
    /// The markers of [`Work::List`] stay, because those crashes also count in later epochs.
    pub(crate) fn remove_old_markers(&self, epoch: Epoch) -> Result<()> {
        self.remove_markers(|marker_epoch, work| {
            let has_artifact = [checkpoint_name(marker_epoch), snapshot_name(marker_epoch)]
                .iter()
                .any(|&name| self.path_of(name).exists());
            marker_epoch < epoch && !has_artifact && work != Work::List
        })
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let ended = self.artifacts.end_attempt(self.epoch, self.work);
        report::cleanup_in(&self.artifacts.path, ended);
    }
}

fn remove_marker(marker: &Path) -> Result<()> {
    if_exists(fs::remove_file(marker)).map_err(HookError::io("remove", marker))?;
    Ok(())
}
