//! Keeps the download of `bootstrap` until the database is installed, and builds the tables while it arrives.
//!
//! The download keeps its partial name, `<db>.snapshot.part`. A file `<db>.snapshot` may be the operator's: it is read if
//! it is the right snapshot, and never changed.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::{self, BufRead as _, Read as _, Write as _};
use std::path::{self, Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ScopedJoinHandle};

use snapshot_file::publish::Replace;
use snapshot_file::{Progress, SnapshotReader, filesystem};
use snapshot_format::limits::MAGIC;
use snapshot_store::restore::{Plan, RestoreError, Source, Tables, needed_space};
use snapshot_transport::{Event, Found, PrefixReader, fetch_undecoded};

use super::keep::{self, Restored};
use super::mirrors::partial;
use super::{Mirrors, Reporter};
use crate::error::{CliError, Result};
use crate::interrupt;
use crate::output::Escaped;

/// The name of the download inside a database directory, and the end of its name if the usual one is taken.
const HIDDEN: &str = ".blob-snapshot-bootstrap";

/// What errors call the download.
const NAME: &str = "the downloaded snapshot";

pub(super) struct Download {
    /// The path without `.part`.
    pub(super) path: PathBuf,
    part: PathBuf,
    /// The path inside the database, which an earlier run may have used.
    inside: PathBuf,
}

impl Download {
    /// The download for the database `db`, on the same disk.
    pub(super) fn of(db: &Path) -> Self {
        let next_to = |db: &Path, suffix: &str| {
            let mut name = db.file_name().unwrap_or("db".as_ref()).to_owned();
            name.push(suffix);
            db.with_file_name(name)
        };
        let target = db.canonicalize().unwrap_or_else(|_| db.to_path_buf());
        let inside = target.join(HIDDEN);
        // A download that an earlier release started next to a symlink or mount point continues there.
        let former = next_to(&path::absolute(db).unwrap_or_default(), ".snapshot");
        let usual = next_to(&target, ".snapshot");
        let parent_is_usable = !filesystem::is_mount_point(&target).unwrap_or(false)
            && filesystem::require_writable_dir(filesystem::parent(&target)).is_ok();
        let path = if partial(&former).exists() && is_available(&former) {
            former
        } else if !parent_is_usable && target.exists() {
            inside.clone()
        } else if is_available(&usual) {
            usual
        } else {
            next_to(&target, HIDDEN)
        };
        Self {
            part: partial(&path),
            path,
            inside,
        }
    }

    /// Downloads the newest usable snapshot, and builds its tables from the verified bytes. `plan` gets each snapshot that
    /// is found. The inner error is the builder's.
    pub(super) fn build(
        &self,
        mirrors: &Mirrors,
        reporter: Reporter<'_>,
        plan: impl FnMut(Source, Found) -> Result<Plan>,
    ) -> Result<Result<Tables, RestoreError>> {
        let mut options = mirrors.options();
        (options.keep_partial, options.extra_space) = (true, needed_space);
        let has_failed = &Arc::new(AtomicBool::new(false));
        let progress = Progress::cancelled_when({
            let has_failed = Arc::clone(has_failed);
            move || has_failed.load(Ordering::Relaxed) || interrupt::received().is_some()
        });
        thread::scope(|scope| {
            let (plan, building) = (RefCell::new(plan), RefCell::new(None));
            let start = |found: Found, bytes: PrefixReader| {
                let (pipe, feed) = io::pipe().map_err(failed("create a pipe for"))?;
                let feeder = thread::Builder::new().spawn_scoped(scope, move || copy(bytes, feed));
                let feeder = feeder.map_err(failed("start a thread for"))?;
                let source = match Source::pipe(NAME.as_ref(), pipe, Some(found.size)) {
                    Ok(source) => source,
                    Err(error) => {
                        return Err(finish(feeder).err().map_or(error, failed("read")).into());
                    }
                };
                let plan = plan.borrow_mut()(source, found)?;
                let builder = thread::Builder::new().spawn_scoped(scope, move || {
                    let built = plan.build(&interrupt::cancellable_progress());
                    let fed = finish(feeder);
                    // If the download has ended early, it has its own error, or continues with an older snapshot.
                    let has_ended = fed
                        .as_ref()
                        .is_err_and(|it| it.kind() == io::ErrorKind::UnexpectedEof);
                    has_failed.fetch_or(built.is_err() && !has_ended, Ordering::Relaxed);
                    fed.map_err(failed("read")).and(built)
                });
                Ok(builder.map_err(failed("start a thread for"))?)
            };
            let fetched = mirrors.run(reporter, &progress, |on_event| {
                let on_event = |event: Event<'_>| {
                    let found = match &event {
                        Event::Found { found, prefix } => Some((**found, prefix.reader())),
                        _ => None,
                    };
                    on_event(event);
                    if let Some((found, bytes)) = found {
                        // The build of an abandoned snapshot must end before the next one begins.
                        drop(
                            building
                                .take()
                                .and_then(Result::ok)
                                .map(ScopedJoinHandle::join),
                        );
                        let started: Result<_> = start(found, bytes);
                        has_failed.store(started.is_err(), Ordering::Relaxed);
                        building.replace(Some(started));
                    }
                };
                fetch_undecoded(&options, &self.path, Replace::Allow, &progress, &on_event)
            });
            let built = building.take().transpose()?.map(ScopedJoinHandle::join);
            if !has_failed.load(Ordering::Relaxed) {
                fetched?;
            }
            Ok(built
                .and_then(Result::ok)
                .unwrap_or(Err(RestoreError::Thread)))
        })
    }

    /// The file that has the complete snapshot after [`Self::build`].
    pub(super) fn as_restored(&self) -> Restored<'_> {
        if self.part.exists() {
            Restored::Download(&self.part)
        } else {
            Restored::File(&self.path)
        }
    }

    /// Removes the download after a recovery, unless that ended with an `error` after which the same command resumes.
    pub(super) fn clean_up(&self, error: Option<&CliError>, reporter: Reporter<'_>) {
        let is_final = |error: &CliError| match error.cause::<RestoreError>() {
            Some(cause) => cause.is_verdict() || matches!(cause, RestoreError::Refused { .. }),
            None => error.kind == "restore" || error.kind == "unexpected",
        };
        if error.is_none_or(is_final) {
            self.remove(reporter);
        }
    }

    /// Moves or removes the download of a run that was killed after it had installed `db`, which
    /// resumes at event `next`.
    pub(super) fn remove_leftover(&self, db: &Path, next: u64, reporter: Reporter<'_>) {
        // A restored database resumes with the last event before the snapshot's cursor.
        let is_restored =
            |it: SnapshotReader| it.header().event_cursor().element_index == next.saturating_add(1);
        if SnapshotReader::open(&self.part).is_ok_and(is_restored) {
            keep::keep(db, &Restored::Download(&self.part), reporter);
            self.remove(reporter);
        } else {
            remove(&self.inside, reporter);
        }
    }

    fn remove(&self, reporter: Reporter<'_>) {
        for path in [&self.part, &partial(&self.inside), &self.inside] {
            remove(path, reporter);
        }
    }
}

/// Whether a download to `path` leaves other files alone: `path` is not special, and its partial file is missing or begins as
/// a download does.
fn is_available(path: &Path) -> bool {
    let is_plain = |path: &Path| fs::symlink_metadata(path).map_or(true, |it| it.is_file());
    let (part, mut start) = (partial(path), Vec::new());
    is_plain(path) && is_plain(&part) && {
        // An unreadable file is reported later. Ranges arrive in any order, so the start may be a hole.
        let _ = File::open(part).and_then(|file| file.take(4).read_to_end(&mut start));
        MAGIC.to_be_bytes().starts_with(&start) || start == [0; 4]
    }
}

fn remove(path: &Path, reporter: Reporter<'_>) {
    if path.exists()
        && let Err(error) = fs::remove_file(path)
    {
        reporter.warn(format_args!(
            "cannot remove {}: {error}",
            Escaped(path.display())
        ));
    }
}

/// Copies the verified `bytes` to the builder's pipe, until the builder closes it.
fn copy(mut bytes: PrefixReader, mut pipe: io::PipeWriter) -> io::Result<()> {
    loop {
        let block = bytes.fill_buf()?;
        let length = block.len();
        match pipe.write_all(block) {
            Ok(()) if length > 0 => bytes.consume(length),
            Err(error) if error.kind() != io::ErrorKind::BrokenPipe => return Err(error),
            _ => return Ok(()),
        }
    }
}

fn finish(feeder: ScopedJoinHandle<'_, io::Result<()>>) -> io::Result<()> {
    (feeder.join()).unwrap_or_else(|_| Err(io::Error::other(RestoreError::Thread)))
}

fn failed(action: &'static str) -> impl Fn(io::Error) -> RestoreError {
    move |error| RestoreError::Io {
        action,
        path: NAME.into(),
        source: error.into(),
    }
}
