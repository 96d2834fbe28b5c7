//! Limits the number of workers in mode `live`. Each epoch boundary starts a *worker*: a thread
//! that takes a RocksDB snapshot (a *view*), and writes the snapshot file from it.
//!
//! A cancelled worker ends at its next block of rows, but nothing can end a worker that hangs in a
//! system call. Such a worker keeps the lock `Pipeline::writing`. Each later worker would wait for
//! that lock, and hold one more thread and one more view. So a boundary needs a [`Slot`] before it
//! starts a worker.

use std::time::Duration;

use snapshot_format::Epoch;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::error::{HookError, Result};
use crate::scheduler::Token;

/// A worker counts as stuck if it still runs this long after its cancellation. The node's events
/// may wait for this time.
const GRACE_PERIOD: Duration = Duration::from_millis(750);

/// The workers that have not ended, oldest first.
#[derive(Default)]
pub(crate) struct LiveWorkers(watch::Sender<Vec<LiveWorker>>);

#[derive(Clone)]
struct LiveWorker {
    epoch: Epoch,
    token: Token,
    /// When the worker counts as stuck. `None` until it is cancelled.
    deadline: Option<Instant>,
}

/// The permission to run one worker. Dropping the slot records that the worker has ended.
pub(crate) struct Slot {
    workers: watch::Sender<Vec<LiveWorker>>,
    epoch: Epoch,
}

impl LiveWorkers {
    /// Starts [`GRACE_PERIOD`] for the workers that have just been cancelled.
    pub(crate) fn note_cancellations(&self) {
        self.0.send_modify(|workers| {
            for worker in workers {
                if worker.deadline.is_none() && worker.token.is_cancelled() {
                    worker.deadline = Some(Instant::now() + GRACE_PERIOD);
                }
            }
        });
    }

    /// Waits until fewer than `limit` workers run, and returns the slot for the worker of `epoch`.
    /// Fails once the previous worker counts as stuck.
    pub(crate) async fn admit(&self, epoch: Epoch, token: &Token, limit: usize) -> Result<Slot> {
        self.note_cancellations();
        let mut changes = self.0.subscribe();
        loop {
            let previous = match self.try_admit(epoch, token, limit) {
                Ok(slot) => return Ok(slot),
                Err(previous) => previous,
            };

            let Some(deadline) = previous.deadline else {
                // The worker was not cancelled, which happens if the node repeats the same
                // boundary. The worker may be healthy, so wait for it until the caller times out.
                let _ = changes.changed().await;
                continue;
            };
            if Instant::now() >= deadline {
                // Blame the oldest worker, because the newer workers only wait for its lock.
                let oldest = self.0.borrow().first().map(|worker| worker.epoch);
                return Err(HookError::WorkerStuck(oldest.unwrap_or(previous.epoch)));
            }
            // Check again when the workers change, or when the deadline passes.
            let _ = timeout_at(deadline, changes.changed()).await;
        }
    }

    /// Takes a slot if fewer than `limit` workers run. Otherwise, the error is the newest worker.
    fn try_admit(&self, epoch: Epoch, token: &Token, limit: usize) -> Result<Slot, LiveWorker> {
        let mut previous = None;
        self.0.send_if_modified(|workers| {
            if workers.len() >= limit {
                previous = workers.last().cloned();
                return false;
            }
            workers.push(LiveWorker {
                epoch,
                token: token.clone(),
                deadline: None,
            });
            true
        });

        if let Some(previous) = previous {
            return Err(previous);
        }
        Ok(Slot {
            workers: self.0.clone(),
            epoch,
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.workers.send_modify(|workers| {
            if let Some(index) = workers.iter().position(|worker| worker.epoch == self.epoch) {
                workers.remove(index);
            }
        });
    }
}
