//! Resolves host names with few threads.
//!
//! The default resolver spawns a thread for each concurrent lookup, and panics if it cannot. glibc
//! reserves 64 MiB of address space for each thread, so many mirrors would exceed a `ulimit -v`.

use std::collections::VecDeque;
use std::net::ToSocketAddrs as _;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::oneshot;
use tokio::time::timeout;

/// The number of lookups at a time, unless all of them are slow.
const WORKERS: usize = 4;

/// How long the queue may stand still before the pool gets another worker. A lookup cannot be
/// interrupted, and names whose servers do not answer must not make another name time out.
const STALL: Duration = Duration::from_millis(200);

/// Resolves on threads that the whole process shares.
pub(crate) struct PooledResolver;

impl Resolve for PooledResolver {
    fn resolve(&self, name: Name) -> Resolving {
        static POOL: Pool = Pool::new();

        Box::pin(async move { Ok(POOL.run(move || addresses_of(&name)).await??) })
    }
}

/// Resolves on the thread of the event loop, for a job that has only one request. Such a job needs
/// no second thread.
pub(crate) struct BlockingResolver;

impl Resolve for BlockingResolver {
    fn resolve(&self, name: Name) -> Resolving {
        Box::pin(async move { Ok(addresses_of(&name)?) })
    }
}

fn addresses_of(name: &Name) -> io::Result<Addrs> {
    // The client replaces the port.
    Ok(Box::new((name.as_str(), 0).to_socket_addrs()?))
}

type Job = Box<dyn FnOnce() + Send>;

/// A pool that has threads only while it has jobs.
struct Pool(Mutex<Queue>);

struct Queue {
    jobs: VecDeque<Job>,
    workers: usize,
    /// When a worker last took a job, or was added.
    moved_at: Option<Instant>,
}

impl Pool {
    const fn new() -> Self {
        Self(Mutex::new(Queue {
            jobs: VecDeque::new(),
            workers: 0,
            moved_at: None,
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
            if let Ok(result) = timeout(STALL, &mut receiver).await {
                return result;
            }
            self.add_worker_if_stalled();
        }
    }

    /// Runs `job` on another thread, or on this thread if the system allows no more.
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
        let is_stalled = queue.moved_at.is_some_and(|at| at.elapsed() >= STALL);
        if queue.jobs.is_empty() || !is_stalled {
            return;
        }

        queue.moved_at = Some(Instant::now());
        if thread::Builder::new().spawn(|| self.work()).is_ok() {
            queue.workers += 1;
        }
    }

    fn work(&self) {
        loop {
            let mut queue = self.queue();
            let Some(job) = queue.jobs.pop_front() else {
                queue.workers -= 1;
                return;
            };
            queue.moved_at = Some(Instant::now());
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
    fn pool_runs_many_waiting_jobs_on_few_threads() {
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
    fn pool_answers_while_more_lookups_hang_than_it_has_workers() {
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
