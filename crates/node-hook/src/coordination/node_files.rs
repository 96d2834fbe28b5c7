//! Records which snapshot files the node needs, so that the hook does not remove them.
//!
//! The hook shares a directory with Walrus's own snapshot code, the *node's writer*. The hook's
//! jobs continue after the node's event handler has stopped waiting for them. So the handler
//! updates this record before the node looks at its file. A job removes a finished snapshot by
//! renaming it first, and does that only inside [`NodeFiles::unless_needed`].
//!
//! `unless_needed` locks the file's epoch from its check until the end of its rename. After an
//! update, the handler [waits](NodeFiles::wait_for_renames) until its own epoch is unlocked. So a
//! file is either gone before the node looks, or it stays. The lock is an entry in the record and
//! not a mutex, so that a hanging rename blocks no thread of the node, and delays no other epoch.

use std::collections::BTreeSet;

use snapshot_format::Epoch;
use tokio::sync::watch;

#[derive(Debug, Default)]
pub(crate) struct NodeFiles(watch::Sender<State>);

#[derive(Debug, Default)]
struct State {
    /// The epoch of the latest boundary of this run. The node encodes its file and votes for it.
    boundary: Option<Epoch>,
    /// The epochs that the node may be in after a restart. Ignored once `boundary` is set.
    possible_epochs: BTreeSet<Epoch>,
    /// The epochs whose file the node's own writer may write, or accept if it exists.
    left_to_writer: BTreeSet<Epoch>,
    /// Further epochs whose `.tmp` file the node's writer may be writing.
    with_temporary_file: BTreeSet<Epoch>,
    /// The locked epochs, with one entry for each [`RenameLock`].
    renaming: Vec<Epoch>,
}

impl State {
    /// Whether a file of `epoch` must stay, although a job has `reason` to remove it.
    fn needs(&self, epoch: Epoch, reason: Reason) -> bool {
        let is_left_to_writer = self.left_to_writer.contains(&epoch);
        match (reason, self.boundary) {
            (Reason::Superseded, Some(current)) => epoch == current,
            (Reason::Superseded, None) => self.possible_epochs.contains(&epoch),
            (Reason::Unusable, _) => is_left_to_writer,
            (Reason::Temporary, _) => {
                is_left_to_writer || self.with_temporary_file.contains(&epoch)
            }
        }
    }
}

/// Why a job wants to take a file away.
#[derive(Clone, Copy)]
pub(crate) enum Reason {
    /// The file of another epoch replaces this file. Refused for the node's current epoch.
    Superseded,
    /// The file is corrupt or not durable. Refused for an epoch that was left to the node's writer,
    /// because that writer accepts an existing file unchecked, and the node may be using it.
    Unusable,
    /// The file is a `.tmp` file that a crash seems to have left. Refused for an epoch for which
    /// the node's writer may be running.
    Temporary,
}

impl NodeFiles {
    /// Records that the node may still be in `epoch` after a restart.
    pub(crate) fn keep_until_first_boundary(&self, epoch: Epoch) {
        self.0.send_modify(|state| {
            state.possible_epochs.insert(epoch);
        });
    }

    /// Records that the node has reached the boundary of `epoch`.
    pub(crate) fn enter_epoch(&self, epoch: Epoch) {
        self.0.send_modify(|state| state.boundary = Some(epoch));
    }

    /// Records that the node's own writer may run for `epoch` from now on.
    pub(crate) fn leave_to_writer(&self, epoch: Epoch) {
        self.0.send_modify(|state| {
            state.left_to_writer.insert(epoch);
        });
    }

    /// Returns a guard to hold while the node waits for the hook. Unlike [`Self::leave_to_writer`],
    /// dropping the guard protects only the `.tmp` file of `epoch`, and not the finished file.
    pub(crate) const fn protect_temporary_file_on_drop(
        &self,
        epoch: Epoch,
    ) -> TemporaryFileGuard<'_> {
        TemporaryFileGuard { files: self, epoch }
    }

    pub(crate) fn epochs_left_to_writer(&self) -> BTreeSet<Epoch> {
        self.0.borrow().left_to_writer.clone()
    }

    /// Waits until no job is taking a file of `epoch` away. This has no time limit, because a late
    /// rename could take away the file that the node has written or accepted meanwhile.
    pub(crate) async fn wait_for_renames(&self, epoch: Epoch) {
        let mut changes = self.0.subscribe();
        // This fails only without a sender, and `self` is the sender.
        let _ = changes
            .wait_for(|state| !state.renaming.contains(&epoch))
            .await;
    }

    /// Calls `rename`, which takes a file of `epoch` away, or returns `None` if the node needs the
    /// file. The boundary of `epoch` waits for `rename` without a time limit, so it must be brief.
    pub(crate) fn unless_needed<T>(
        &self,
        epoch: Epoch,
        reason: Reason,
        rename: impl FnOnce() -> T,
    ) -> Option<T> {
        let _lock = self.lock_unless_needed(epoch, reason)?;
        Some(rename())
    }

    /// Checks and locks in one atomic step, so that no update of the handler comes in between.
    fn lock_unless_needed(&self, epoch: Epoch, reason: Reason) -> Option<RenameLock<'_>> {
        let is_locked = self.0.send_if_modified(|state| {
            if state.needs(epoch, reason) {
                return false;
            }
            state.renaming.push(epoch);
            true
        });
        if !is_locked {
            return None;
        }
        Some(RenameLock { files: self, epoch })
    }
}

/// Starts protecting the `.tmp` file of `epoch` on drop, when the node's writer may begin to run.
/// Until then the node waits for the hook, so such a file is left from a crash and may be removed.
pub(crate) struct TemporaryFileGuard<'a> {
    files: &'a NodeFiles,
    epoch: Epoch,
}

impl Drop for TemporaryFileGuard<'_> {
    fn drop(&mut self) {
        self.files.0.send_modify(|state| {
            state.with_temporary_file.insert(self.epoch);
        });
    }
}

/// Makes the boundary of `epoch` wait until this is dropped. Jobs do not wait for each other.
struct RenameLock<'a> {
    files: &'a NodeFiles,
    epoch: Epoch,
}

impl Drop for RenameLock<'_> {
    fn drop(&mut self) {
        self.files.0.send_modify(|state| {
            if let Some(index) = state.renaming.iter().position(|&epoch| epoch == self.epoch) {
                state.renaming.swap_remove(index);
            }
        });
    }
}
