//! Checks that the system allows as many threads and as much address space as RocksDB needs.
//! RocksDB aborts the process if it cannot get them, so these checks run before a database is
//! opened.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Scope, ScopedJoinHandle};

use rustix::process::{Resource, getrlimit};

/// Threads that RocksDB spawns for an open database: one to flush, one to compact.
const ROCKSDB_THREADS: usize = 2;

/// More threads that RocksDB spawns if the database is open for writing: a timer, and one that
/// deletes files.
const ROCKSDB_WRITE_THREADS: usize = 2;

/// The address space that an open database needs, in bytes, mostly for the stacks and heaps of
/// threads. A small database needs only a third of this.
const ADDRESS_SPACE: u64 = 512 << 20;

/// A limit of the system that is too low.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message names its fields")]
pub enum LimitError {
    #[error(
        "cannot spawn {needed} threads: raise the limit on processes (`ulimit -u`, TasksMax of a \
         service, or pids.max of a container)"
    )]
    Threads { needed: usize, source: io::Error },
    #[error(
        "the limit on address space is {limit} bytes, and a database needs {needed}: raise it \
         (`ulimit -v`)"
    )]
    AddressSpace { limit: u64, needed: u64 },
    #[error(
        "the limit on the size of a file is {limit} bytes, but a restore writes files of up to \
         {needed} bytes: raise it (`ulimit -f`)"
    )]
    FileSize { limit: u64, needed: u64 },
}

impl LimitError {
    /// The error if `needed` threads cannot be spawned.
    #[must_use]
    pub const fn threads(needed: usize, source: io::Error) -> Self {
        Self::Threads { needed, source }
    }
}

/// Checks that RocksDB can open a database, and one thread can read it.
pub(crate) fn require_for_reading() -> Result<(), LimitError> {
    require_address_space()?;
    require_threads(ROCKSDB_THREADS + 1)
}

/// Checks that RocksDB can spawn its background threads. Call this before opening any database.
/// RocksDB spawns these threads only once in each process, so one successful check is enough.
pub(crate) fn require_background_threads() -> Result<(), LimitError> {
    static WAS_CHECKED: AtomicBool = AtomicBool::new(false);

    if !WAS_CHECKED.load(Ordering::Relaxed) {
        require_threads(ROCKSDB_THREADS)?;
        WAS_CHECKED.store(true, Ordering::Relaxed);
    }
    Ok(())
}

/// Checks that RocksDB can open a database for writing, with files of up to `max_file_size` bytes,
/// and one thread can use it.
pub(crate) fn require_for_writing(max_file_size: u64) -> Result<(), LimitError> {
    require_address_space()?;
    if let Some(limit) = getrlimit(Resource::Fsize).current
        && limit < max_file_size
    {
        return Err(LimitError::FileSize {
            limit,
            needed: max_file_size,
        });
    }
    require_threads(ROCKSDB_THREADS + ROCKSDB_WRITE_THREADS + 1)
}

fn require_address_space() -> Result<(), LimitError> {
    let needed = ADDRESS_SPACE;
    match getrlimit(Resource::As).current {
        Some(limit) if limit < needed => Err(LimitError::AddressSpace { limit, needed }),
        _ => Ok(()),
    }
}

/// Checks that `needed` threads can run at once, by spawning them. They end before this returns.
fn require_threads(needed: usize) -> Result<(), LimitError> {
    let gate = Mutex::new(());
    thread::scope(|scope| {
        // The threads wait for this lock, so that all of them exist at the same time.
        let _closed = gate.lock();
        for _ in 0..needed {
            let thread = thread::Builder::new().spawn_scoped(scope, || drop(gate.lock()));
            thread.map_err(|source| LimitError::threads(needed, source))?;
        }
        Ok(())
    })
}

/// Spawns `count` threads, or as many as the system allows. Fails if it allows none.
pub(crate) fn spawn_up_to<'scope, T: Send + 'scope>(
    scope: &'scope Scope<'scope, '_>,
    count: usize,
    work: impl Fn() -> T + Clone + Send + 'scope,
) -> Result<Vec<ScopedJoinHandle<'scope, T>>, LimitError> {
    let mut threads = Vec::new();
    for _ in 0..count {
        match thread::Builder::new().spawn_scoped(scope, work.clone()) {
            Ok(thread) => threads.push(thread),
            Err(source) if threads.is_empty() => return Err(LimitError::threads(1, source)),
            Err(_) => break,
        }
    }
    Ok(threads)
}
