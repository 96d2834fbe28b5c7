//! Keeps the download of `bootstrap` until the database is installed.
//!
//! A download never gets its final name. It is written to `NAME.part`, and `NAME` is the first of
//! these that applies:
//!
//! | `NAME` | used if |
//! | --- | --- |
//! | `<db>.snapshot`, next to a symlink or mount point | an earlier run began a download there |
//! | `<db>/.blob-snapshot-bootstrap` | `<db>` is a mount point, or its parent is not writable |
//! | `<db>.snapshot` | no other file is called `<db>.snapshot.part` |
//! | `<db>.blob-snapshot-bootstrap` | in all other cases |
//!
//! A file `NAME` next to the database may be the operator's: it is read if it is the right
//! snapshot, and is never changed or deleted. Inside the database, only this program uses that
//! name, and earlier releases left a complete download there. So that file may always be deleted.

use std::cell::RefCell;
use std::fs::{self, File};
use std::io::Read as _;
use std::path::{self, Path, PathBuf};

use snapshot_file::publish::Replace;
use snapshot_file::{
    Hashing, Progress, SnapshotReader, SnapshotSummary, decode_file_versioned, filesystem,
};
use snapshot_format::Digest;
use snapshot_format::limits::MAGIC;
use snapshot_store::restore::{
    Plan, RestoreError, Source, Tables, TargetLock, last_restore, needed_space,
};
use snapshot_transport::{Event, Found, fetch_undecoded};

use super::builder::Builder;
use super::keep::{self, Restored};
use super::partial::partial;
use super::{Mirrors, Reporter};
use crate::error::{CliError, Result};
use crate::output::Escaped;

/// The name of the download inside a database directory, and the end of its name if the usual one
/// is taken.
const HIDDEN: &str = ".blob-snapshot-bootstrap";

pub(super) struct Download {
    /// The path without `.part`.
    pub(super) path: PathBuf,
    part: PathBuf,
    /// The `NAME` inside the database, which an earlier run may have used even if this one does
    /// not.
    inside: PathBuf,
}

impl Download {
    /// The download for the database `db`, on the same disk.
    pub(super) fn of(db: &Path) -> Self {
        let target = db.canonicalize().unwrap_or_else(|_| db.to_path_buf());
        let path = begun_by_earlier_release(db).unwrap_or_else(|| new_path(&target));
        Self {
            part: partial(&path),
            path,
            inside: target.join(HIDDEN),
        }
    }

    /// Downloads the newest usable snapshot, and builds its tables from the verified bytes. `plan`
    /// gets each snapshot that is found.
    pub(super) fn build(
        &self,
        lock: &TargetLock,
        mirrors: &Mirrors,
        reporter: Reporter<'_>,
        plan: impl FnMut(Source, Found) -> Result<Plan>,
    ) -> Result<Tables> {
        // The file may be inside the database's directory.
        lock.directory()?;
        let mut options = mirrors.options();
        options.keep_partial = true;
        options.extra_space = needed_space;

        // The event `Found` starts a build on another thread, which reads the bytes as they are
        // verified. It occurs again if the download falls back to an older snapshot.
        let builder = RefCell::new(Builder::new(plan));
        let progress = builder.borrow().download_progress();
        let downloaded = mirrors.run(reporter, &progress, |report| {
            let on_event = |event: Event<'_>| {
                if let Event::Found { found, prefix } = event {
                    report(Event::Found { found, prefix });
                    builder.borrow_mut().start(*found, prefix.reader());
                } else {
                    report(event);
                }
            };
            fetch_undecoded(&options, &self.path, Replace::Allow, &progress, &on_event)
        });
        builder.into_inner().finish(downloaded.map(drop))
    }

    /// The file from which [`Self::build`] has read the snapshot with the file digest `digest`.
    pub(super) fn as_restored(&self, digest: Digest) -> Restored<'_> {
        if !self.path.exists() {
            return Restored::Download(&self.part);
        }

        // If the operator's file was used, a partial file is left over from an earlier run.
        if decode(&self.part).is_some_and(|download| download.digest == digest) {
            Restored::Download(&self.part)
        } else {
            Restored::File(&self.path)
        }
    }

    /// Removes the download after a recovery, unless that ended with an `error` after which the
    /// same command resumes.
    pub(super) fn clean_up(
        &self,
        lock: &TargetLock,
        error: Option<&CliError>,
        reporter: Reporter<'_>,
    ) {
        // A rejected snapshot would be rejected again, so its download is of no use.
        let is_final = |error: &CliError| match error.cause::<RestoreError>() {
            Some(cause) => cause.is_verdict() || matches!(cause, RestoreError::Refused { .. }),
            None => error.is_rejection,
        };
        if error.is_none_or(is_final) {
            self.remove_all(lock, reporter);
        }
    }

    /// Moves or removes the download of a run that was killed after it had installed `db`, which
    /// resumes at event `next`.
    pub(super) fn remove_leftover(&self, db: &Path, next: u64, reporter: Reporter<'_>) {
        let leftover = Leftover::of(&self.part, db, next);
        if matches!(leftover, Leftover::Resumable) && !self.inside.exists() {
            return;
        }
        // If a node has started since, the next run tries again.
        let Ok(lock) = &TargetLock::take(db) else {
            return;
        };

        match leftover {
            Leftover::RestoredFile => {
                keep::keep(lock, &Restored::Download(&self.part), reporter);
                self.remove_all(lock, reporter);
            }
            Leftover::Redundant => self.remove_all(lock, reporter),
            // Only the complete download of an earlier release is removed.
            Leftover::Resumable => remove(lock, &self.inside, reporter),
        }
    }

    fn remove_all(&self, lock: &TargetLock, reporter: Reporter<'_>) {
        for path in [&self.part, &partial(&self.inside), &self.inside] {
            remove(lock, path, reporter);
        }
    }
}

/// How a partial file relates to the database that was restored.
enum Leftover {
    /// The database was restored from this very file.
    RestoredFile,
    /// The database has its rows. Nothing proves its header, so peers must not get it.
    Redundant,
    /// An interrupted repair may need it, or there is no such file.
    Resumable,
}

impl Leftover {
    /// Examines the file `part`. The database `db` resumes at event `next`.
    fn of(part: &Path, db: &Path, next: u64) -> Self {
        // A restored database resumes with the last event before the snapshot's cursor.
        let has_same_cursor = SnapshotReader::open(part).is_ok_and(|download| {
            download.header().event_cursor().element_index == next.saturating_add(1)
        });
        if !has_same_cursor {
            return Self::Resumable;
        }
        let Some(download) = decode(part) else {
            return Self::Resumable;
        };

        match last_restore(db) {
            Ok(Some(record)) if record.digest == Some(download.digest) => Self::RestoredFile,
            Ok(Some(record)) if Some(record.content) == download.content => Self::Redundant,
            // The earliest releases wrote no record.
            Ok(None) => Self::Redundant,
            Ok(Some(_)) | Err(_) => Self::Resumable,
        }
    }
}

/// The path of a download that an earlier release began next to `db`, even if that is a symlink or
/// a mount point.
fn begun_by_earlier_release(db: &Path) -> Option<PathBuf> {
    let path = next_to(&path::absolute(db).ok()?, ".snapshot");
    (partial(&path).exists() && is_available(&path)).then_some(path)
}

/// A path on the disk of the database `target`, which has no symlinks.
fn new_path(target: &Path) -> PathBuf {
    let parent_is_usable = !filesystem::is_mount_point(target).unwrap_or(false)
        && filesystem::require_writable_dir(filesystem::parent(target)).is_ok();
    if !parent_is_usable && target.exists() {
        return target.join(HIDDEN);
    }

    let usual = next_to(target, ".snapshot");
    if is_available(&usual) {
        return usual;
    }
    next_to(target, HIDDEN)
}

fn next_to(db: &Path, suffix: &str) -> PathBuf {
    let mut name = db.file_name().unwrap_or("db".as_ref()).to_owned();
    name.push(suffix);
    db.with_file_name(name)
}

/// Whether a download to `path` leaves other files alone: `path` is not special, and its partial
/// file is missing or begins as a download does.
fn is_available(path: &Path) -> bool {
    let is_special = |path: &Path| fs::symlink_metadata(path).is_ok_and(|file| !file.is_file());
    let part = partial(path);
    if is_special(path) || is_special(&part) {
        return false;
    }

    // An unreadable file is reported later. Ranges arrive in any order, so the start may be a hole.
    let mut start = Vec::new();
    let _ = File::open(part).and_then(|file| file.take(4).read_to_end(&mut start));
    MAGIC.to_be_bytes().starts_with(&start) || start == [0; 4]
}

/// Reads all of `file`. `None` if it is not a complete snapshot.
fn decode(file: &Path) -> Option<SnapshotSummary> {
    let decoded = decode_file_versioned(file, Hashing::FileAndContent, &Progress::new(), |_| {});
    decoded.ok().map(|summary| summary.base)
}

fn remove(lock: &TargetLock, path: &Path, reporter: Reporter<'_>) {
    if path.exists()
        && lock.directory().is_ok()
        && let Err(error) = fs::remove_file(path)
    {
        reporter.warn(format_args!(
            "cannot remove {}: {error}",
            Escaped(path.display())
        ));
    }
}
