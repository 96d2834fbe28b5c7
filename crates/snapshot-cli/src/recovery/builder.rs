//! Builds the tables of a snapshot while it is downloaded.
//!
//! The download runs on the caller's thread, and the build on its own. A failed build cancels the
//! download. A download that ends early makes the build fail.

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

/// What errors call the download.
const NAME: &str = "the downloaded snapshot";

pub(super) struct Builder<Planner> {
    /// Checks a snapshot's header, and plans its restore.
    plan: Planner,
    /// The build of the snapshot that was found last.
    latest: Build,
    /// Set if the build has failed by itself, so that the rest of the download is of no use.
    cancels_download: Arc<AtomicBool>,
}

enum Build {
    NotStarted,
    Refused(CliError),
    Running {
        thread: JoinHandle<Result<Tables, RestoreError>>,
        /// The disk space for the download and the tables.
        needed: u64,
    },
}

impl<Planner: FnMut(Source, Found) -> Result<Plan>> Builder<Planner> {
    pub(super) fn new(plan: Planner) -> Self {
        Self {
            plan,
            latest: Build::NotStarted,
            cancels_download: Arc::default(),
        }
    }

    /// The progress for the download, which a signal or a failed build cancels.
    pub(super) fn download_progress(&self) -> Progress {
        let cancels_download = Arc::clone(&self.cancels_download);
        Progress::cancelled_when(move || {
            cancels_download.load(Ordering::Relaxed) || interrupt::received().is_some()
        })
    }

    /// Starts to build the snapshot that was `found`, from its `verified` bytes.
    pub(super) fn start(&mut self, found: Found, verified: PrefixReader) {
        // The download has abandoned any earlier snapshot. Its build holds the database's lock.
        if let Build::Running { thread, .. } = mem::replace(&mut self.latest, Build::NotStarted) {
            drop(thread.join());
        }

        self.cancels_download.store(false, Ordering::Relaxed);
        self.latest = self.spawn(found, verified).unwrap_or_else(|error| {
            self.cancels_download.store(true, Ordering::Relaxed);
            Build::Refused(error)
        });
    }

    fn spawn(&mut self, found: Found, verified: PrefixReader) -> Result<Build> {
        let (source, feeder) = Feeder::start(verified, found.size)?;
        let plan = (self.plan)(source, found)?;
        let needed = plan.preflight().needed + found.size;

        let cancels_download = Arc::clone(&self.cancels_download);
        let thread = thread::Builder::new()
            .spawn(move || build(plan, feeder, &cancels_download))
            .map_err(failed("start a thread for"))?;
        Ok(Build::Running { thread, needed })
    }

    /// Waits for the tables. If both the `download` and the build failed, returns the error that
    /// caused the other.
    pub(super) fn finish(self, download: Result<()>) -> Result<Tables> {
        let (thread, needed) = match self.latest {
            Build::Running { thread, needed } => (thread, needed),
            Build::Refused(error) => return Err(error),
            Build::NotStarted => {
                // A download that succeeds has found a snapshot, and so has started a build.
                download?;
                return Err(RestoreError::Thread.into());
            }
        };

        let built = thread.join().unwrap_or(Err(RestoreError::Thread));
        // A download that the build has cancelled has no error of its own.
        if !self.cancels_download.load(Ordering::Relaxed) {
            download?;
        }
        built.map_err(|error| CliError::restoring(error, bytes(needed)))
    }
}

fn build(
    plan: Plan,
    feeder: Feeder,
    cancels_download: &AtomicBool,
) -> Result<Tables, RestoreError> {
    let built = plan.build(&interrupt::cancellable_progress());
    let fed = feeder.finish();

    // A download that has ended early has its own error, or continues with an older snapshot.
    let download_has_ended = fed
        .as_ref()
        .is_err_and(|error| error.kind() == io::ErrorKind::UnexpectedEof);
    if built.is_err() && !download_has_ended {
        cancels_download.store(true, Ordering::Relaxed);
    }

    fed.map_err(failed("read"))?;
    built
}

/// The thread that copies the verified bytes into a pipe, because a restore reads only files.
struct Feeder(JoinHandle<io::Result<()>>);

impl Feeder {
    /// Starts the thread, and reads the snapshot's header from the pipe.
    fn start(verified: PrefixReader, size: u64) -> Result<(Source, Self), RestoreError> {
        let (reader, writer) = io::pipe().map_err(failed("create a pipe for"))?;
        let feeder = thread::Builder::new()
            .spawn(move || copy(verified, writer))
            .map(Self)
            .map_err(failed("start a thread for"))?;

        match Source::pipe(NAME.as_ref(), reader, Some(size)) {
            Ok(source) => Ok((source, feeder)),
            Err(error) => {
                // If the thread has failed, the pipe has only ended. The thread knows why.
                feeder.finish().map_err(failed("read"))?;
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

fn failed(action: &'static str) -> impl Fn(io::Error) -> RestoreError {
    move |error| RestoreError::Io {
        action,
        path: NAME.into(),
        source: error.into(),
    }
}
