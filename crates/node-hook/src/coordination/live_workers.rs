//! Limits the number of workers in mode `live`.
//!
//! A cancelled worker ends at its next block of rows, but nothing can end a worker that hangs in a
//! system call. Each later worker would wait for its lock `writing`, and hold one more thread and
//! one more view. So a boundary needs a [`Slot`] before it starts a worker.

use std::time::Duration;

use snapshot_format::Epoch;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

use crate::error::{HookError, Result};
use crate::scheduler::Token;

/// A worker counts as stuck if it still runs this long after its cancellation. The node's events
/// may wait for this time.
const TIME_TO_END: Duration = Duration::from_millis(750);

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

/// Counts a worker until it is dropped.
pub(crate) struct Slot {
    workers: watch::Sender<Vec<LiveWorker>>,
    epoch: Epoch,
}

impl LiveWorkers {
    /// Starts [`TIME_TO_END`] for the workers that have just been cancelled.
    pub(crate) fn note_cancellations(&self) {
        self.0.send_modify(|workers| {
            for worker in workers {
                if worker.deadline.is_none() && worker.token.is_cancelled() {
                    worker.deadline = Some(Instant::now() + TIME_TO_END);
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
                // A repeated boundary does not cancel its first worker, which may be healthy. The
                // handler's own time limit ends this wait.
                let _ = changes.changed().await;
                continue;
            };
            if Instant::now() >= deadline {
                // A newer worker only waits for the lock of the oldest.
                let oldest = self.0.borrow().first().map(|worker| worker.epoch);
                return Err(HookError::WorkerStuck(oldest.unwrap_or(previous.epoch)));
            }
            // Whichever comes first, the next round decides.
            let _ = timeout_at(deadline, changes.changed()).await;
        }
    }

    /// Fails with the newest worker if `limit` workers run.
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
