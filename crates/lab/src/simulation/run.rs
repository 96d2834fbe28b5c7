//! Runs the clusters of many seeds, on all cores.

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

/// The free space that the nodes need, in bytes. With less, the hook removes the old checkpoint before it takes a new one, and
/// the simulation would report that as data loss.
const ROOM: u64 = 2 << 30;

/// Which seeds to run, and how.
#[derive(Clone, Debug, clap::Args)]
pub struct Run {
    /// Seeds to run
    #[arg(long = "seeds", default_value_t = 100, value_name = "N")]
    pub count: u64,
    /// The first seed
    #[arg(long = "seed", default_value_t = 1, value_name = "S")]
    pub first: u64,
    /// Directory for the nodes; the default is in memory if there is enough space
    #[arg(long = "dir", value_name = "DIR", default_value_os_t = default_root())]
    pub root: PathBuf,
    /// Seeds to run in parallel; the default is one per core
    #[arg(long, default_value_t = thread::available_parallelism().map_or(1, usize::from))]
    pub threads: usize,
    /// In each cluster, stop one node, let the chain advance, and restore the node from a snapshot
    #[arg(long)]
    pub restore: bool,
    /// Inject this bug into every node, to test that the simulation detects it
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

/// Runs seeds until the first failure, and calls `on_progress` with the number of completed seeds. If several threads fail,
/// returns the failure with the lowest seed.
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
