//! Resolves host names with few threads.
//!
//! reqwest's default resolver spawns a thread for each concurrent lookup, and panics if it cannot.
//! glibc reserves 64 MiB of address space for each thread, so looking up many hosts at once would
//! exceed a `ulimit -v`. With a fixed limit on its threads, a few hanging lookups would block all
//! others.

use std::collections::VecDeque;
use std::net::ToSocketAddrs as _;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The usual limit on worker threads. The pool exceeds it only if the queue stalls.
const WORKERS: usize = 4;

/// If jobs are waiting and no worker has taken one for this long, the pool adds a worker. A lookup
/// cannot be interrupted, so a few hanging lookups would otherwise make all others time out.
const STALL_TIMEOUT: Duration = Duration::from_millis(200);

/// Resolves on threads that the whole process shares.
pub(crate) struct PooledResolver;

impl Resolve for PooledResolver {
    fn resolve(&self, name: Name) -> Resolving {
        static POOL: Pool = Pool::new();

        Box::pin(async move {
            let lookup_result = POOL.run(move || addresses_of(&name)).await?;
            Ok(lookup_result?)
        })
    }
}

/// Resolves without a second thread, by blocking the event loop. This suits a caller that has only
/// one request.
pub(crate) struct BlockingResolver;

impl Resolve for BlockingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move { Ok(addresses_of(&name)?) })
    }
}

fn addresses_of(name: &Name) -> io::Result<Addrs> {
    // Port 0 is a placeholder, which reqwest replaces.
    Ok(Box::new((name.as_str(), 0).to_socket_addrs()?))
}

type Job = Box<dyn FnOnce() + Send>;

/// A pool that has threads only while it has jobs.
struct Pool(Mutex<Queue>);

struct Queue {
    jobs: VecDeque<Job>,
    workers: usize,
    /// When a worker last took a job, or was added.
    last_progress: Option<Instant>,
}

impl Pool {
    const fn new() -> Self {
        Self(Mutex::new(Queue {
            jobs: VecDeque::new(),
            workers: 0,
            last_progress: None,
        }))
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `lookup` in the pool, and waits for its result.
    async fn run<T: Send + 'static>(
        &'static self,
        lookup: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, oneshot::error::RecvError> {
        let (sender, mut receiver) = oneshot::channel();
        self.submit(Box::new(move || {
            // A request that was abandoned must not delay the others.
            if !sender.is_closed() {
                let _ = sender.send(lookup());
            }
        }));

        loop {
            if let Ok(result) = timeout(STALL_TIMEOUT, &mut receiver).await {
                return result;
            }
            self.add_worker_if_stalled();
        }
    }

    /// Queues `job`, and starts a worker if there are fewer than [`WORKERS`]. If the system allows
    /// no more threads, the calling thread acts as that worker.
    fn submit(&'static self, job: Job) {
        let mut queue = self.queue();
        queue.jobs.push_back(job);
        if queue.workers >= WORKERS {
            return;
        }
        queue.workers += 1;
        drop(queue);

        if thread::Builder::new().spawn(|| self.work()).is_err() {
            self.work();
        }
    }

    fn add_worker_if_stalled(&'static self) {
        let mut queue = self.queue();
        let is_stalled = queue
            .last_progress
            .is_some_and(|at| at.elapsed() >= STALL_TIMEOUT);
        if queue.jobs.is_empty() || !is_stalled {
            return;
        }

        queue.last_progress = Some(Instant::now());
        if thread::Builder::new().spawn(|| self.work()).is_ok() {
            queue.workers += 1;
        }
    }

    /// Runs jobs until the queue is empty.
    fn work(&self) {
        loop {
            let mut queue = self.queue();
            let Some(job) = queue.jobs.pop_front() else {
                queue.workers -= 1;
                return;
            };
            queue.last_progress = Some(Instant::now());
            drop(queue);
            job();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::mpsc;

    use tokio::runtime::Builder;

    use super::*;

    #[test]
    fn dns_thread_pool_runs_many_blocking_jobs_on_few_threads() {
        static POOL: Pool = Pool::new();
        // Without a buffer, each job waits until all have been submitted.
        let (sender, receiver) = mpsc::sync_channel(0);
        for sender in vec![sender; 100] {
            POOL.submit(Box::new(move || {
                sender.send(thread::current().id()).expect("a receiver");
            }));
        }

        let threads: Vec<_> = receiver.iter().collect();
        assert_eq!(threads.len(), 100);
        assert!(threads.iter().collect::<HashSet<_>>().len() <= WORKERS);
    }

    #[test]
    fn dns_thread_pool_answers_even_if_more_lookups_hang_than_it_has_workers() {
        static POOL: Pool = Pool::new();
        // These jobs hang until the receiver is dropped.
        let (sender, _receiver) = mpsc::sync_channel(0);
        for sender in vec![sender; WORKERS + 2] {
            POOL.submit(Box::new(move || {
                let _ = sender.send(());
            }));
        }

        // The limit only ends a test that has failed.
        let answer = async { timeout(Duration::from_secs(60), POOL.run(|| 7)).await };
        let runtime = Builder::new_current_thread().enable_time().build();
        assert_eq!(runtime.expect("a runtime").block_on(answer), Ok(Ok(7)));
    }
}
