//! Counts the attempts that ended the process, so that an abort does not repeat at every start.
//!
//! An attempt creates an empty file, its *marker*, and removes it when it ends, whatever its
//! result. So each marker that an earlier run has left stands for one crash. Markers are not
//! synced: the kernel keeps them when a process ends, and a power failure is not the hook's doing.

use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use snapshot_format::Epoch;

use super::markers::{MAX_CRASHES, Work, epoch_of_marker, marker_name};
use super::{Artifacts, checkpoint_name, if_exists, snapshot_name};
use crate::error::{HookError, Result};
use crate::panics::lock;
use crate::report;

/// Work that counts as a crash if the process ends before this is dropped.
#[must_use = "the attempt ends when this is dropped"]
pub(crate) struct Attempt<'a> {
    artifacts: &'a Artifacts,
    epoch: Epoch,
    work: Work,
}

impl Artifacts {
    /// Fails if this work has ended the process too often, or if a crash could not be counted.
    pub(crate) fn begin_attempt(&self, epoch: Epoch, work: Work) -> Result<Attempt<'_>> {
        if !self.path.is_dir() {
            self.make_directory()?;
        }
        let allowed = self.probe.attempt();
        allowed.map_err(HookError::io("write in", &self.path))?;

        match lock(&self.attempts.0).entry((epoch, work)) {
            Entry::Occupied(mut open) => open.get_mut().1 += 1,
            Entry::Vacant(free) => drop(free.insert((self.create_marker(epoch, work)?, 1))),
        }
        Ok(Attempt {
            artifacts: self,
            epoch,
            work,
        })
    }

    /// Runs `verify` on the snapshot of `epoch` as an attempt.
    ///
    /// Reading needs no writable directory, so it also runs if no marker can be created. A success
    /// shows that earlier crashes had another cause, and forgets them.
    pub(super) fn attempt_verification<T>(
        &self,
        epoch: Epoch,
        verify: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let attempt = match self.begin_attempt(epoch, Work::Verify) {
            Ok(attempt) => attempt,
            Err(crashed @ HookError::Crashed { .. }) => return Err(crashed),
            Err(error) => {
                report::unmarked(&error);
                return verify();
            }
        };
        let verified = verify()?;
        drop(attempt);

        for number in 1..=MAX_CRASHES {
            let marker = self.path.join(marker_name(epoch, Work::Verify, number));
            if marker.exists() {
                report::cleanup(&marker, self.forget_crash(&marker));
            }
        }
        Ok(verified)
    }

    fn forget_crash(&self, marker: &Path) -> Result<()> {
        let allowed = self.probe.attempt();
        allowed.map_err(HookError::io("remove", marker))?;
        remove_marker(marker)
    }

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

    fn end_attempt(&self, epoch: Epoch, work: Work) -> Result<()> {
        let allowed = self.probe.attempt();

        let mut attempts = lock(&self.attempts.0);
        let Entry::Occupied(mut open) = attempts.entry((epoch, work)) else {
            unreachable!("each attempt has an entry until it ends");
        };
        open.get_mut().1 -= 1;
        if open.get().1 > 0 {
            return Ok(());
        }
        let (marker, _) = open.remove();
        allowed.map_err(HookError::io("remove", &marker))?;
        remove_marker(&marker)
    }

    /// Removes the markers of epochs before `epoch` that have nothing left to work on.
    pub(crate) fn remove_old_markers(&self, epoch: Epoch) -> Result<()> {
        for entry in self.entries()? {
            let Some(marked) = entry.file_name().to_str().and_then(epoch_of_marker) else {
                continue;
            };
            let has_artifact = [checkpoint_name(marked), snapshot_name(marked)]
                .iter()
                .any(|&name| self.path_of(name).exists());
            if marked < epoch && !has_artifact {
                self.forget_crash(&entry.path())?;
            }
        }
        Ok(())
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        let ended = self.artifacts.end_attempt(self.epoch, self.work);
        report::cleanup(&self.artifacts.path, ended);
    }
}

fn remove_marker(marker: &Path) -> Result<()> {
    if_exists(fs::remove_file(marker)).map_err(HookError::io("remove", marker))?;
    Ok(())
}
