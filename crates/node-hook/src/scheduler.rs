//! Decides what runs when: a boundary first, then files, then derived values. Also cancels jobs and
//! shuts down.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use snapshot_file::Progress;
use snapshot_format::Epoch;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};

use crate::error::{HookError, Result};
use crate::panics::lock;
use crate::probe::Probe;

/// The jobs of one queue run in order, on tokio's blocking threads.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Queue {
    /// Startup, snapshot files and retention.
    Files,
    /// Content digests, blob IDs and attestations. These jobs pause while any other work runs.
    Derived,
}

/// The state is atomic, so that a boundary never waits for a lock that a low-priority thread holds.
#[derive(Default)]
pub(crate) struct Scheduler {
    probe: Option<Arc<dyn Probe>>,
    is_stopped: AtomicBool,
    /// The number of [`Urgent`] guards.
    urgent: AtomicUsize,
    /// The epoch of the latest view.
    view: AtomicU32,
    /// The number of the latest derivation.
    derivation: AtomicU64,
    /// Signals a change of the fields above.
    changed: (Mutex<()>, Condvar),
    /// The last job of each queue.
    tails: [Mutex<Option<JoinHandle<()>>>; 2],
    /// Each unfinished job holds a receiver. Nothing is ever sent.
    jobs: watch::Sender<()>,
}

impl Scheduler {
    pub(crate) fn new(probe: Arc<dyn Probe>) -> Arc<Self> {
        Arc::new(Self {
            probe: Some(probe),
            ..Self::default()
        })
    }

    /// Runs `job` after the earlier jobs of `queue`, unless the scheduler has stopped by then. The
    /// caller must be on a tokio runtime, and the job reports its own errors and panics.
    pub(crate) fn enqueue(self: &Arc<Self>, queue: Queue, job: impl FnOnce() + Send + 'static) {
        let running = self.running(queue);
        let scheduler = Arc::clone(self);
        let mut tail = lock(&self.tails[queue as usize]);
        let previous = tail.take();
        *tail = Some(tokio::spawn(async move {
            if let Some(previous) = previous {
                // An error means that the runtime is shutting down, which cancels this task too.
                let _ = previous.await;
            }
            let job = move || (!scheduler.is_stopped()).then(job).unwrap_or_default();
            running.until(spawn_blocking(job)).await;
        }));
    }

    /// Runs `job` immediately, with the priority of [`Queue::Files`].
    pub(crate) fn spawn(self: &Arc<Self>, job: impl FnOnce() + Send + 'static) {
        let running = self.running(Queue::Files);
        tokio::spawn(running.until(spawn_blocking(job)));
    }

    fn running(self: &Arc<Self>, queue: Queue) -> Running {
        Running {
            interrupted: Some(Arc::clone(self)),
            _urgent: (queue == Queue::Files).then(|| self.urgent()),
            _counted: self.jobs.subscribe(),
        }
    }

    /// Pauses derivations until the guard is dropped.
    pub(crate) fn urgent(self: &Arc<Self>) -> Urgent {
        self.urgent.fetch_add(1, SeqCst);
        Urgent(Arc::clone(self))
    }

    /// A token that only [`stop`](Self::stop) cancels.
    pub(crate) fn token(self: &Arc<Self>) -> Token {
        Token(Arc::clone(self), WorkKind::Durable)
    }

    /// Cancels the snapshot of the previous view, because each view keeps old row versions on disk.
    pub(crate) fn start_view(self: &Arc<Self>, epoch: Epoch) -> Token {
        self.view.store(epoch.0, SeqCst);
        Token(Arc::clone(self), WorkKind::View(epoch))
    }

    pub(crate) fn latest_view(&self) -> Epoch {
        Epoch(self.view.load(SeqCst))
    }

    /// Cancels the previous derivation.
    pub(crate) fn start_derivation(self: &Arc<Self>) -> Token {
        let number = self.derivation.fetch_add(1, SeqCst) + 1;
        self.wake();
        Token(Arc::clone(self), WorkKind::Derivation(number))
    }

    /// Cancels all jobs, present and future.
    pub(crate) fn stop(&self) {
        self.is_stopped.store(true, SeqCst);
        self.wake();
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.is_stopped.load(SeqCst)
    }

    pub(crate) async fn idle(&self) {
        self.jobs.closed().await;
    }

    fn wake(&self) {
        // The lock orders the change before a waiter's next check.
        drop(lock(&self.changed.0));
        self.changed.1.notify_all();
    }

    fn wait_while(&self, limit: Duration, mut condition: impl FnMut() -> bool) {
        let (mutex, condvar) = &self.changed;
        drop(condvar.wait_timeout_while(lock(mutex), limit, |()| condition()));
    }
}

/// Fails outside a tokio runtime. Panics if the runtime has no timer.
pub(crate) fn require_runtime() -> Result<()> {
    Handle::try_current().map_err(|_| HookError::NoRuntime)?;
    drop(tokio::time::sleep(Duration::ZERO));
    Ok(())
}

pub(crate) struct Urgent(Arc<Scheduler>);

impl Drop for Urgent {
    fn drop(&mut self) {
        self.0.urgent.fetch_sub(1, SeqCst);
        self.0.wake();
    }
}

/// An unfinished job. A runtime that shuts down drops it, which stops the scheduler. The runtime
/// would otherwise wait for minutes until a snapshot is complete.
struct Running {
    interrupted: Option<Arc<Scheduler>>,
    _urgent: Option<Urgent>,
    _counted: watch::Receiver<()>,
}

impl Running {
    async fn until(mut self, job: JoinHandle<()>) {
        if job.await.is_ok() {
            self.interrupted = None;
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if let Some(scheduler) = &self.interrupted {
            scheduler.stop();
        }
    }
}

/// Tells a job whether to continue.
#[derive(Clone)]
pub(crate) struct Token(Arc<Scheduler>, WorkKind);

#[derive(Clone, Copy)]
enum WorkKind {
    /// Work on files, which the next start can resume.
    Durable,
    View(Epoch),
    Derivation(u64),
}

impl Token {
    pub(crate) fn is_cancelled(&self) -> bool {
        let Self(scheduler, job) = self;
        scheduler.is_stopped()
            || match *job {
                WorkKind::Durable => false,
                WorkKind::View(epoch) => scheduler.latest_view() != epoch,
                WorkKind::Derivation(number) => scheduler.derivation.load(SeqCst) != number,
            }
    }

    /// Progress that cancels the job. It also pauses a derivation while urgent work runs.
    pub(crate) fn progress(&self) -> Progress {
        let token = self.clone();
        Progress::cancelled_when(move || {
            let Self(scheduler, job) = &token;
            let must_pause = || scheduler.urgent.load(SeqCst) > 0 && !token.is_cancelled();
            if matches!(job, WorkKind::Derivation(_)) && must_pause() {
                scheduler.probe.iter().for_each(|probe| probe.paused());
                scheduler.wait_while(Duration::MAX, must_pause);
            }
            token.is_cancelled()
        })
    }

    /// The reason why the job failed: its cancellation, or otherwise `error`.
    pub(crate) fn or(&self, error: impl Into<HookError>) -> HookError {
        if self.is_cancelled() {
            return HookError::Stopped;
        }
        error.into()
    }

    /// Runs `work` on a new thread. Abandons the thread and returns `None` after `limit`, or once
    /// the job is cancelled.
    #[cfg(feature = "blob-id")]
    pub(crate) fn run_detached<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<Option<T>> {
        if self.is_cancelled() {
            return Ok(None);
        }
        let (sender, receiver) = std::sync::mpsc::channel();
        let scheduler = Arc::clone(&self.0);
        let worker = std::thread::Builder::new().spawn(move || {
            // Sending fails if the thread was abandoned.
            let _ = sender.send(crate::panics::caught(work));
            scheduler.wake();
        });
        worker.map_err(HookError::NoThread)?;
        let mut result = None;
        self.0.wait_while(limit, || {
            result = receiver.try_recv().ok();
            result.is_none() && !self.is_cancelled()
        });
        result.transpose()
    }
}
