//! The one record of which snapshot files the node needs.
//!
//! The node and the hook share a directory, and the hook's jobs continue after the node's event
//! handler has stopped waiting for them. So the handler updates this record before the node looks
//! at its file, and a job takes a finished snapshot away only inside [`NodeFiles::unless_needed`].
//! Both hold the same lock, so a file is either gone before the node looks, or it stays.

use std::collections::BTreeSet;
use std::sync::Mutex;

use snapshot_format::Epoch;

use crate::panics::lock;

#[derive(Debug, Default)]
pub(crate) struct NodeFiles(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The epoch of the latest boundary of this run. The node encodes its file and votes for it.
    boundary: Option<Epoch>,
    /// The epochs that the node may be in, as long as no boundary has shown which one it is.
    possible_epochs: BTreeSet<Epoch>,
    /// The epochs whose file the node's own writer may write, or accept if it exists.
    left_to_writer: BTreeSet<Epoch>,
}

/// Why a job wants to take a file away.
#[derive(Clone, Copy)]
pub(crate) enum Reason {
    /// The file of another epoch replaces it. This never applies to the node's current epoch.
    Superseded,
    /// The file is corrupt, partial or not durable. The node's writer does not check that, so this
    /// never applies to an epoch that was left to the writer.
    Unusable,
}

impl NodeFiles {
    /// Records that the node may still be in `epoch` after a restart.
    pub(crate) fn keep_until_first_boundary(&self, epoch: Epoch) {
        lock(&self.0).possible_epochs.insert(epoch);
    }

    /// Records that the node has reached the boundary of `epoch`.
    pub(crate) fn enter_epoch(&self, epoch: Epoch) {
        lock(&self.0).boundary = Some(epoch);
    }

    /// Records that the node's own writer may run for `epoch` from now on.
    pub(crate) fn leave_to_writer(&self, epoch: Epoch) {
        lock(&self.0).left_to_writer.insert(epoch);
    }

    pub(crate) fn epochs_left_to_writer(&self) -> BTreeSet<Epoch> {
        lock(&self.0).left_to_writer.clone()
    }

    /// Calls `rename`, which takes a file of `epoch` away, or returns `None` if the node needs the
    /// file. The handler waits for this lock without a time limit, so `rename` must be brief.
    pub(crate) fn unless_needed<T>(
        &self,
        epoch: Epoch,
        reason: Reason,
        rename: impl FnOnce() -> T,
    ) -> Option<T> {
        let state = lock(&self.0);
        let is_needed = match (reason, state.boundary) {
            (Reason::Superseded, Some(current)) => epoch == current,
            (Reason::Superseded, None) => state.possible_epochs.contains(&epoch),
            (Reason::Unusable, _) => state.left_to_writer.contains(&epoch),
        };
        if is_needed {
            return None;
        }
        Some(rename())
    }
}
