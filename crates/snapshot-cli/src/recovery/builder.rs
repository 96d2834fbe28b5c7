//! Builds the tables of a snapshot while it is downloaded.
//!
//! The download runs on the caller's thread, and the build runs on another thread. A failed build
//! cancels the download. A download that ends early makes the build fail. If the download then
//! falls back to an older snapshot, a new build starts.

use std::io::{self, BufRead as _, Write as _};
use std::mem;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use snapshot_file::Progress;
use snapshot_store::restore::{Plan, RestoreError, Source, Tables};
use snapshot_transport::{Found, PrefixReader};

use crate::error::{CliError, Result};
use crate::interrupt;
use crate::output::bytes;

/// The name of the download in error messages.
const DOWNLOAD_NAME: &str = "the downloaded snapshot";

pub(super) struct Builder<Planner> {
    /// Checks a snapshot's header, and plans its restore.
    planner: Planner,
    /// The build of the snapshot that was found last.
    latest_build: Build,
    /// Set if the build has failed for another reason than an early end of the download. The rest
    /// of the download is then useless.
    cancels_download: Arc<AtomicBool>,
}

enum Build {
    NotStarted,
    FailedToStart(CliError),
    Running {
        thread: JoinHandle<Result<Tables, RestoreError>>,
        /// The disk space for the download and the tables.
        needed_space: u64,
    },
}

impl<Planner: FnMut(Source, Found) -> Result<Plan>> Builder<Planner> {
    pub(super) fn new(planner: Planner) -> Self {
        Self {
            planner,
            latest_build: Build::NotStarted,
            cancels_download: Arc::default(),
        }
    }

    /// Returns a `Progress` that cancels the download after a signal or a failed build.
    pub(super) fn download_progress(&self) -> Progress {
        let cancels_download = Arc::clone(&self.cancels_download);
        Progress::cancelled_when(move || {
            cancels_download.load(Ordering::Relaxed) || interrupt::received().is_some()
        })
    }

    /// Starts to build the snapshot that the download has `found`. `verified` yields the snapshot's
    /// bytes as they arrive and pass verification.
    pub(super) fn start(&mut self, found: Found, verified: PrefixReader) {
        // A running build is for a snapshot that the download has abandoned. Wait for that build to
        // end, because it holds the database's lock.
        if let Build::Running { thread, .. } =
            mem::replace(&mut self.latest_build, Build::NotStarted)
        {
            drop(thread.join());
        }

        self.cancels_download.store(false, Ordering::Relaxed);
        self.latest_build = self.spawn(found, verified).unwrap_or_else(|error| {
            self.cancels_download.store(true, Ordering::Relaxed);
            Build::FailedToStart(error)
        });
    }

    fn spawn(&mut self, found: Found, verified: PrefixReader) -> Result<Build> {
        let (source, feeder) = Feeder::start(verified, found.size)?;
        let plan = (self.planner)(source, found)?;
        let needed_space = plan.preflight().needed + found.size;

        let cancels_download = Arc::clone(&self.cancels_download);
        let thread = thread::Builder::new()
            .spawn(move || build(plan, feeder, &cancels_download))
            .map_err(io_error("start a thread for"))?;
        Ok(Build::Running {
            thread,
            needed_space,
        })
    }

    /// Waits for the tables. If both the `download` and the build failed, returns the error that
    /// caused the other.
    pub(super) fn finish(self, download: Result<()>) -> Result<Tables> {
        let (thread, needed_space) = match self.latest_build {
            Build::Running {
                thread,
                needed_space,
            } => (thread, needed_space),
            Build::FailedToStart(error) => return Err(error),
            Build::NotStarted => {
                // A successful download always starts a build, so `download` must be an error.
                download?;
                return Err(RestoreError::Thread.into());
            }
        };

        let built = thread.join().unwrap_or(Err(RestoreError::Thread));
        // If the build has cancelled the download, the download's error is only a consequence.
        if !self.cancels_download.load(Ordering::Relaxed) {
            download?;
        }
        built.map_err(|error| CliError::restoring(error, bytes(needed_space)))
    }
}

fn build(
    plan: Plan,
    feeder: Feeder,
    cancels_download: &AtomicBool,
) -> Result<Tables, RestoreError> {
    let built = plan.build(&interrupt::cancellable_progress());
    let feeder_result = feeder.finish();

    // Do not cancel a download that has ended early. It either reports its own error, or continues
    // with an older snapshot.
    let download_ended_early = feeder_result
        .as_ref()
        .is_err_and(|error| error.kind() == io::ErrorKind::UnexpectedEof);
    if built.is_err() && !download_ended_early {
        cancels_download.store(true, Ordering::Relaxed);
    }

    feeder_result.map_err(io_error("read"))?;
    built
}

/// The thread that copies the verified bytes into a pipe. A restore can read a file or a pipe, but
/// not an arbitrary reader.
struct Feeder(JoinHandle<io::Result<()>>);

impl Feeder {
    /// Starts the thread, and reads the snapshot's header from the pipe.
    fn start(verified: PrefixReader, size: u64) -> Result<(Source, Self), RestoreError> {
        let (reader, writer) = io::pipe().map_err(io_error("create a pipe for"))?;
        let feeder = thread::Builder::new()
            .spawn(move || copy(verified, writer))
            .map(Self)
            .map_err(io_error("start a thread for"))?;

        match Source::pipe(DOWNLOAD_NAME.as_ref(), reader, Some(size)) {
            Ok(source) => Ok((source, feeder)),
            Err(error) => {
                // If the thread has failed, `error` only says that the pipe ended early. Prefer the
                // thread's error, which has the cause.
                feeder.finish().map_err(io_error("read"))?;
                Err(error)
            }
        }
    }

    fn finish(self) -> io::Result<()> {
        self.0
            .join()
            .unwrap_or_else(|_| Err(io::Error::other(RestoreError::Thread)))
    }
}

/// Copies the `verified` bytes to the `pipe`, until they end or the build closes the pipe.
fn copy(mut verified: PrefixReader, mut pipe: io::PipeWriter) -> io::Result<()> {
    loop {
        let block = verified.fill_buf()?;
        let length = block.len();
        if length == 0 {
            return Ok(());
        }

        match pipe.write_all(block) {
            Ok(()) => verified.consume(length),
            Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return Ok(()),
            Err(error) => return Err(error),
        }
    }
}

/// Returns a function that wraps the I/O error of an `action` on the download.
fn io_error(action: &'static str) -> impl Fn(io::Error) -> RestoreError {
    move |error| RestoreError::Io {
        action,
        path: DOWNLOAD_NAME.into(),
        source: error.into(),
    }
}
