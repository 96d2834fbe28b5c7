//! Coordinates a boundary with other threads: who may change a checkpoint, and whether a capture
//! was in time.

use std::collections::BTreeSet;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

use crate::panics::lock;

/// Keeps a boundary, which takes a checkpoint, and background jobs, which remove checkpoints, from
/// changing the same one.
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
    /// The epoch of the newest boundary of this run whose checkpoint is still needed.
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
        self.guard(state, name)
    }

    /// As [`for_removal`](Self::for_removal), even for the pinned checkpoint.
    pub(crate) fn for_release(&self, name: ArtifactName) -> Option<ArtifactGuard<'_>> {
        self.guard(lock(&self.state), name)
    }

    fn guard(
        &self,
        mut state: MutexGuard<'_, State>,
        name: ArtifactName,
    ) -> Option<ArtifactGuard<'_>> {
        let name = ArtifactName::finished(name.kind, name.epoch);
        // The guard is created lazily, because dropping it would lock the state again.
        state.locked.insert(name).then(|| ArtifactGuard {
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

    /// The epoch of another boundary that has pinned its checkpoint since `epoch` did.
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

/// Shared by the worker, which takes a checkpoint or view, and the event handler, which waits for
/// it. The result may be used only if its content was fixed while the handler waited. After that,
/// the tables may contain later events.
#[derive(Debug, Default)]
pub(crate) struct CaptureClaim(AtomicU8);

/// The content of the checkpoint or view is fixed.
const TAKEN: u8 = 1;
/// The handler no longer waits. The claim never changes after that.
const LEFT: u8 = 2;

impl CaptureClaim {
    /// Whether the handler still waits, and the content is not fixed.
    pub(crate) fn is_open(&self) -> bool {
        self.0.load(SeqCst) == 0
    }

    /// Whether the handler left before the content was fixed. The handler has reported that.
    pub(crate) fn is_abandoned(&self) -> bool {
        self.0.load(SeqCst) == LEFT
    }

    /// Called by the worker once the content is fixed. Returns whether the handler still waits.
    pub(crate) fn take(&self) -> bool {
        self.0.compare_exchange(0, TAKEN, SeqCst, SeqCst).is_ok()
    }

    /// Called by the worker before it retries. Returns whether the handler still waits.
    pub(crate) fn give_back(&self) -> bool {
        self.0.compare_exchange(TAKEN, 0, SeqCst, SeqCst).is_ok()
    }

    /// Called by the handler when it stops waiting. Returns whether the content was fixed in time.
    pub(crate) fn leave(&self) -> bool {
        self.0.fetch_or(LEFT, SeqCst) & TAKEN != 0
    }
}

/// Leaves the claim when it is dropped, so that a cancelled handler does not appear to wait.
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
    fn removal_skips_locked_and_pinned_checkpoints() {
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
    fn boundary_waits_only_for_the_removal_of_its_own_checkpoint() {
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

    /// Each operation is atomic, so these are all interleavings of a worker that retries once with
    /// the handler.
    #[test]
    fn claim_gives_worker_and_handler_the_same_result() {
        let steps = [
            CaptureClaim::take,
            CaptureClaim::give_back,
            CaptureClaim::take,
        ];
        for (before, is_in_time) in [(0, false), (1, true), (2, false), (3, true)] {
            let claim = Arc::new(CaptureClaim::default());
            assert!(steps[..before].iter().all(|step| step(&claim)));
            assert_eq!(claim.is_open(), !is_in_time);
            drop(Waiting(Arc::clone(&claim)));
            assert!(!steps.iter().any(|step| step(&claim)));
            assert_eq!(claim.leave(), is_in_time);
            assert_eq!(claim.is_abandoned(), !is_in_time);
        }
    }
}
