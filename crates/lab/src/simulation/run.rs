//! Runs the clusters of many seeds, on all processors.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;

use snapshot_file::space;
use snapshot_format::Epoch;

use super::cluster::simulate;
use super::mutation::Mutation;
use super::plan::Cluster;
use super::report::{Failure, Finding, Statistics};

/// Bytes that must be free where the nodes run: with less, the hook rightly removes an older checkpoint
/// before it makes the next one, which would be taken for a loss.
const ROOM: u64 = 2 << 30;

/// Which seeds to run, and how.
#[derive(Clone, Debug, clap::Args)]
pub struct Run {
    /// Seeds to run
    #[arg(long = "seeds", default_value_t = 100, value_name = "N")]
    pub count: u64,
    /// The first of them
    #[arg(long = "seed", default_value_t = 1, value_name = "S")]
    pub first: u64,
    /// Directory in which the nodes run; in memory, if there is room
    #[arg(long = "dir", value_name = "DIR", default_value_os_t = default_root())]
    pub root: PathBuf,
    /// Seeds under way at a time, as many as there are processors
    #[arg(long, default_value_t = thread::available_parallelism().map_or(1, usize::from))]
    pub threads: usize,
    /// In each cluster, let a node stop, and restore it from a snapshot when the chain has gone on
    #[arg(long)]
    pub restore: bool,
    /// Make every node make a mistake, to see it found
    #[arg(long = "mutate", value_name = "MISTAKE", value_enum)]
    pub mutation: Option<Mutation>,
}

/// A directory to run in: in memory if possible, where an fsync costs nothing.
pub fn default_root() -> PathBuf {
    let memory = Path::new("/dev/shm");
    match space::available(memory) {
        Ok(free) if free > 2 * ROOM => memory.to_path_buf(),
        _ => std::env::temp_dir(),
    }
}

/// Runs seeds until the first failure, and tells `on_progress` how many are done now and then. Of failures on several
/// threads, the one with the lowest seed is returned.
pub fn run(run: &Run, on_progress: impl Fn(u64) + Sync) -> Result<Statistics, Box<Failure>> {
    let failure = |seed, finding| Failure::new(seed, (0, Epoch(0)), finding);
    require_room(&run.root).map_err(|finding| failure(run.first, finding))?;
    let next = AtomicU64::new(0);
    let result: Mutex<Result<_, Box<Failure>>> = Mutex::new(Ok(Statistics::default()));
    let lock = || result.lock().unwrap_or_else(PoisonError::into_inner);
    let work = || {
        while lock().is_ok() {
            let number = next.fetch_add(1, Ordering::AcqRel);
            if number >= run.count {
                break;
            }
            let cluster = Cluster {
                restore: run.restore || run.mutation.is_some_and(Mutation::is_of_restore),
                mutation: run.mutation,
                ..Cluster::new(run.first.wrapping_add(number))
            };
            let done = tempfile::TempDir::with_prefix_in("simulation-", &run.root)
                .map_err(|error| failure(cluster.seed, error.into()))
                .and_then(|dir| simulate(&cluster, dir.path(), |_| {}));
            match (&mut *lock(), done) {
                (Ok(total), Ok(counts)) => {
                    *total += &counts;
                    on_progress(total.seeds);
                }
                (Err(first), Err(failure)) if first.seed < failure.seed => {}
                (result, Err(failure)) => *result = Err(failure),
                (Err(_), Ok(_)) => {}
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..run.threads.max(1) {
            scope.spawn(work);
        }
    });
    result.into_inner().unwrap_or_else(PoisonError::into_inner)
}

fn require_room(root: &Path) -> Result<(), Finding> {
    let free = space::available(root)?;
    if free >= ROOM {
        return Ok(());
    }
    Err(Finding::internal(format!(
        "{} has {free} bytes free, but {ROOM} are needed; name another --dir",
        root.display()
    )))
}
