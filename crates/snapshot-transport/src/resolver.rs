//! Resolves host names with few threads.
//!
//! The default resolver spawns a thread for each concurrent lookup, and panics if it cannot. glibc
//! reserves 64 MiB of address space for each thread, so many mirrors would exceed a `ulimit -v`.

use std::collections::VecDeque;
use std::net::ToSocketAddrs as _;
use std::sync::{Mutex, PoisonError};
use std::{io, thread};

use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use tokio::sync::oneshot;

/// The number of lookups at a time.
const MAX_WORKERS: usize = 4;

/// Resolves on threads that the whole process shares.
pub(crate) struct PooledResolver;

impl Resolve for PooledResolver {
    fn resolve(&self, name: Name) -> Resolving {
        static POOL: Pool = Pool::new();

        let (sender, receiver) = oneshot::channel();
        POOL.submit(Box::new(move || {
            // A request that was abandoned must not delay the others.
            if !sender.is_closed() {
                let _ = sender.send(addresses_of(&name));
            }
        }));
        Box::pin(async move { Ok(receiver.await??) })
    }
}

/// Resolves on the thread of the event loop, for a job that has only one request. So peers whose
/// name servers do not answer cannot occupy the pool and make another peer time out.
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
}

impl Pool {
    const fn new() -> Self {
        Self(Mutex::new(Queue {
            jobs: VecDeque::new(),
            workers: 0,
        }))
    }

    /// Runs `job` on another thread, or on this thread if the system allows no more.
    fn submit(&'static self, job: Job) {
        let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        queue.jobs.push_back(job);
        if queue.workers == MAX_WORKERS {
            return;
        }
        queue.workers += 1;
        drop(queue);

        if thread::Builder::new().spawn(|| self.work()).is_err() {
            self.work();
        }
    }

    fn work(&self) {
        loop {
            let mut queue = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let Some(job) = queue.jobs.pop_front() else {
                queue.workers -= 1;
                return;
            };
            drop(queue);
            job();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::sync::mpsc;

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
        assert!(threads.iter().collect::<HashSet<_>>().len() <= MAX_WORKERS);
    }
}
