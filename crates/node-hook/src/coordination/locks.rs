//! Synchronizes the work at an epoch boundary with other threads.
//!
//! [`ArtifactLocks`] decides who may create or remove an *artifact*, such as a checkpoint.
//! [`CaptureClaim`] decides whether the rows were captured before the node handled more events.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

use crate::panics::lock;

/// Prevents background jobs from removing a checkpoint that a boundary is taking or still needs.
///
/// A boundary waits only while a checkpoint of its own epoch is being removed. Background jobs
/// never wait.
#[derive(Debug, Default)]
pub(crate) struct ArtifactLocks {
    state: Mutex<State>,
    released: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The final names of the artifacts that are being created or removed.
    locked: BTreeSet<ArtifactName>,
    /// The epoch of the boundary that is taking a checkpoint.
    boundary: Option<Epoch>,
    /// The epoch of the *pinned* checkpoint, which cleanup must not remove. Each boundary pins its
    /// checkpoint, and thereby unpins the previous one.
    pinned: Option<Epoch>,
}

/// The right to create or remove an artifact.
#[derive(Debug)]
pub(crate) struct ArtifactGuard<'a> {
    locks: &'a ArtifactLocks,
    name: ArtifactName,
    is_boundary: bool,
}

impl ArtifactLocks {
    /// Locks the checkpoint of `epoch` for its boundary. Fails with the epoch of an earlier
    /// boundary that still holds its lock.
    pub(crate) fn for_boundary(&self, epoch: Epoch) -> Result<ArtifactGuard<'_>, Epoch> {
        let mut state = lock(&self.state);
        if let Some(earlier) = state.boundary {
            return Err(earlier);
        }
        state.boundary = Some(epoch);

        let name = ArtifactName::finished(ArtifactKind::Checkpoint, epoch);
        // Wait until `insert` succeeds, which locks the name.
        let waited = self
            .released
            .wait_while(state, |state| !state.locked.insert(name));
        drop(waited.unwrap_or_else(PoisonError::into_inner));
        Ok(ArtifactGuard {
            locks: self,
            name,
            is_boundary: true,
        })
    }

    /// Locks `name` for removal, unless it is locked already or is the pinned checkpoint.
    pub(crate) fn for_removal(&self, name: ArtifactName) -> Option<ArtifactGuard<'_>> {
        let state = lock(&self.state);
        let is_checkpoint = name.kind == ArtifactKind::Checkpoint && !name.unfinished;
        if is_checkpoint && state.pinned == Some(name.epoch) {
            return None;
        }
        self.try_lock(state, name)
    }

    /// Like [`for_removal`](Self::for_removal), but ignores the pin. This is for releasing space
    /// when the disk is nearly full.
    pub(crate) fn for_removal_ignoring_pin(&self, name: ArtifactName) -> Option<ArtifactGuard<'_>> {
        self.try_lock(lock(&self.state), name)
    }

    fn try_lock(
        &self,
        mut state: MutexGuard<'_, State>,
        name: ArtifactName,
    ) -> Option<ArtifactGuard<'_>> {
        // An artifact's temporary name and final name share one lock.
        let name = ArtifactName::finished(name.kind, name.epoch);
        let was_unlocked = state.locked.insert(name);
        if !was_unlocked {
            return None;
        }
        Some(ArtifactGuard {
            locks: self,
            name,
            is_boundary: false,
        })
    }

    /// The epoch of the boundary that is taking a checkpoint.
    pub(crate) fn boundary(&self) -> Option<Epoch> {
        lock(&self.state).boundary
    }

    pub(crate) fn pinned(&self) -> Option<Epoch> {
        lock(&self.state).pinned
    }

    /// The latest epoch whose checkpoint a boundary of this process is taking, or has pinned.
    pub(crate) fn latest_boundary(&self) -> Option<Epoch> {
        let state = lock(&self.state);
        state.boundary.max(state.pinned)
    }

    /// If another boundary has replaced the pin of `epoch`, returns that boundary's epoch.
    pub(crate) fn overtaken_by(&self, epoch: Epoch) -> Option<Epoch> {
        self.pinned().filter(|&pinned| pinned != epoch)
    }

    pub(crate) fn unpin(&self, epoch: Epoch) {
        lock(&self.state).pinned.take_if(|pinned| *pinned == epoch);
    }
}

impl ArtifactGuard<'_> {
    /// Releases the lock, and protects the boundary's checkpoint from removal.
    pub(crate) fn pin(self) {
        lock(&self.locks.state).pinned = Some(self.name.epoch);
    }
}

impl Drop for ArtifactGuard<'_> {
    fn drop(&mut self) {
        let mut state = lock(&self.locks.state);
        state.locked.remove(&self.name);
        if self.is_boundary {
            state.boundary = None;
        }
        self.locks.released.notify_all();
    }
}

/// Decides a race between a worker thread, which *captures* the rows in a checkpoint or RocksDB
/// snapshot, and the node's event handler, which waits for the worker for a limited time.
///
/// A capture may be used only if it was completed while the handler waited. After that, the tables
/// may contain later events. The value is [`OPEN`], or a combination of the other flags below.
#[derive(Debug, Default)]
pub(crate) struct CaptureClaim(AtomicU8);

/// The handler waits, and the rows are not captured yet.
const OPEN: u8 = 0;
/// The worker has captured the rows.
const TAKEN: u8 = 1;
/// The handler no longer waits. The claim never changes after that.
const LEFT: u8 = 2;
/// The handler has left because of its time limit. This flag is only set together with [`LEFT`].
const TIMED_OUT: u8 = 4;

impl CaptureClaim {
    /// Whether the handler still waits, and the rows are not captured yet.
    pub(crate) fn is_open(&self) -> bool {
        self.0.load(SeqCst) == OPEN
    }

    /// Whether the handler stopped waiting before the capture. The handler reports that itself.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.0.load(SeqCst) & (TAKEN | LEFT) == LEFT
    }

    /// Whether the handler has reached its time limit, as opposed to being cancelled by the node.
    pub(crate) fn has_timed_out(&self) -> bool {
        self.0.load(SeqCst) & TIMED_OUT != 0
    }

    /// Called by the worker after the capture. Returns whether the handler still waits.
    pub(crate) fn take(&self) -> bool {
        self.0.compare_exchange(OPEN, TAKEN, SeqCst, SeqCst).is_ok()
    }

    /// Called by the worker before it retries. Returns whether the handler still waits.
    pub(crate) fn give_back(&self) -> bool {
        self.0.compare_exchange(TAKEN, OPEN, SeqCst, SeqCst).is_ok()
    }

    /// Called by the handler when it stops waiting. Returns whether the capture was in time.
    pub(crate) fn leave(&self) -> bool {
        self.0.fetch_or(LEFT, SeqCst) & TAKEN != 0
    }

    /// Like [`leave`](Self::leave), but also records that the time limit was the cause.
    pub(crate) fn leave_at_time_limit(&self) -> bool {
        self.0.fetch_or(LEFT | TIMED_OUT, SeqCst) & TAKEN != 0
    }
}

/// Calls [`CaptureClaim::leave`] on drop, so that a cancelled handler does not appear to wait.
pub(crate) struct Waiting(pub(crate) Arc<CaptureClaim>);

impl Drop for Waiting {
    fn drop(&mut self) {
        self.0.leave();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checkpoint(epoch: u32) -> ArtifactName {
        ArtifactName::finished(ArtifactKind::Checkpoint, Epoch(epoch))
    }

    #[test]
    fn checkpoint_cannot_be_removed_while_it_is_being_created_or_still_in_use() {
        let locks = ArtifactLocks::default();
        let boundary = locks.for_boundary(Epoch(8)).expect("the first");
        let tmp = ArtifactName {
            unfinished: true,
            ..checkpoint(8)
        };
        assert!(locks.for_removal(tmp).is_none());
        assert!(locks.for_removal(checkpoint(8)).is_none());
        assert!(locks.for_removal(checkpoint(7)).is_some());
        assert_eq!(locks.for_boundary(Epoch(9)).err(), Some(Epoch(8)));
        boundary.pin();

        assert_eq!(locks.pinned(), Some(Epoch(8)));
        assert!(locks.for_removal(checkpoint(8)).is_none());
        assert!(locks.for_removal(tmp).is_some());
        locks.unpin(Epoch(7));
        assert!(locks.for_removal(checkpoint(8)).is_none());
        locks.unpin(Epoch(8));
        assert!(locks.for_removal(checkpoint(8)).is_some());
    }

    #[test]
    fn epoch_boundary_waits_while_a_checkpoint_of_the_same_epoch_is_being_removed() {
        let locks = ArtifactLocks::default();
        let _other = locks.for_removal(checkpoint(7)).expect("free");
        let own = locks.for_removal(checkpoint(8)).expect("free");
        assert!(locks.for_removal(checkpoint(8)).is_none());
        std::thread::scope(|scope| {
            let boundary = scope.spawn(|| locks.for_boundary(Epoch(8)));
            while locks.boundary() != Some(Epoch(8)) {
                std::thread::yield_now();
            }
            drop(own);
            let guard = boundary.join().expect("no panic").expect("the first");
            // The end of the removal has not released the boundary's lock.
            assert_eq!(locks.for_boundary(Epoch(9)).err(), Some(Epoch(8)));
            guard.pin();
        });
        assert_eq!(locks.pinned(), Some(Epoch(8)));
        assert!(locks.for_boundary(Epoch(9)).is_ok());
    }

    /// The worker retries once, and the handler leaves after any number of the worker's steps. Each
    /// step is atomic, so this covers all interleavings.
    #[test]
    fn hook_and_node_always_agree_on_whether_an_epoch_boundary_timed_out() {
        let steps = [
            CaptureClaim::take,
            CaptureClaim::give_back,
            CaptureClaim::take,
        ];
        for (steps_done, is_in_time) in [(0, false), (1, true), (2, false), (3, true)] {
            let claim = Arc::new(CaptureClaim::default());
            assert!(steps[..steps_done].iter().all(|step| step(&claim)));
            assert_eq!(claim.is_open(), !is_in_time);
            drop(Waiting(Arc::clone(&claim)));
            assert!(!steps.iter().any(|step| step(&claim)));
            assert_eq!(claim.leave(), is_in_time);
            assert_eq!(claim.is_abandoned(), !is_in_time);
        }
    }
}
