//! Manages the file into which `bootstrap` downloads a snapshot: chooses its path, fills it, and
//! removes it when it is no longer needed.
//!
//! The file is called `NAME.part`, even when it is complete. If an earlier run began a download at
//! the database's given path plus `.snapshot`, that name is kept. Otherwise the first row that
//! applies determines `NAME`, where `<db>` is the database directory with symlinks resolved:
//!
//! | `NAME` | used if |
//! | --- | --- |
//! | `<db>/.blob-snapshot-bootstrap` | `<db>` is a mount point, or its parent is not writable |
//! | `<db>.snapshot` | no unrelated file is called `<db>.snapshot.part` |
//! | `<db>.blob-snapshot-bootstrap` | in all other cases |
//!
//! A file `NAME` without `.part` can also exist. Next to the database, it may belong to the
//! operator: it is read if it is the right snapshot, and is never changed or deleted. Inside the
//! database, it can only be a download of an earlier release, so it may be deleted.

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
use super::keep::{self, RestoredFrom};
use super::partial::partial_path;
use super::{Mirrors, Reporter};
use crate::error::{CliError, Result};
use crate::output::Escaped;

/// The download's name inside a database directory. It is also the suffix of a download next to the
/// directory, if `<db>.snapshot` is taken.
const FALLBACK_NAME: &str = ".blob-snapshot-bootstrap";

pub(super) struct Download {
    /// The path without `.part`.
    pub(super) path: PathBuf,
    part: PathBuf,
    /// `<db>/.blob-snapshot-bootstrap`. An earlier run may have left files under this name, even if
    /// this run uses another `path`.
    path_inside_db: PathBuf,
}

impl Download {
    /// Chooses the download's path for the database `db`.
    pub(super) fn of(db: &Path) -> Self {
        let target = db.canonicalize().unwrap_or_else(|_| db.to_path_buf());
        let path = existing_download_path(db).unwrap_or_else(|| new_path(&target));
        Self {
            part: partial_path(&path),
            path,
            path_inside_db: target.join(FALLBACK_NAME),
        }
    }

    /// Downloads the newest usable snapshot, and builds its tables from the verified bytes.
    /// `planner` plans the restore of each snapshot that the download tries.
    pub(super) fn build(
        &self,
        lock: &TargetLock,
        mirrors: &Mirrors,
        reporter: Reporter<'_>,
        planner: impl FnMut(Source, Found) -> Result<Plan>,
    ) -> Result<Tables> {
        // Check that the lock is still held, because the file may be in the database's directory.
        lock.directory()?;
        let mut options = mirrors.options();
        options.keep_partial = true;
        options.extra_space = needed_space;

        // The event `Found` starts a build on another thread. The build reads `prefix`, the
        // verified start of the file, which grows during the download. The event occurs again if
        // the download falls back to an older snapshot.
        let builder = RefCell::new(Builder::new(planner));
        let progress = builder.borrow().download_progress();
        let downloaded = mirrors.run(reporter, &progress, |report_event| {
            let on_event = |event: Event<'_>| {
                if let Event::Found { found, prefix } = event {
                    report_event(Event::Found { found, prefix });
                    builder.borrow_mut().start(*found, prefix.reader());
                } else {
                    report_event(event);
                }
            };
            fetch_undecoded(&options, &self.path, Replace::Allow, &progress, &on_event)
        });
        builder.into_inner().finish(downloaded.map(drop))
    }

    /// Returns the file that [`Self::build`] has read: the download, or the operator's file.
    /// `digest` is the file digest of the restored snapshot.
    pub(super) fn restored_from(&self, digest: Digest) -> RestoredFrom<'_> {
        if !self.path.exists() {
            return RestoredFrom::Download(&self.part);
        }

        // Either file may have been used. A `.part` file with another digest is left over from an
        // earlier run.
        if decode(&self.part).is_some_and(|download| download.digest == digest) {
            RestoredFrom::Download(&self.part)
        } else {
            RestoredFrom::File(&self.path)
        }
    }

    /// Removes the download after a recovery. If the recovery failed with an `error` that a retry
    /// may overcome, the download stays, so that the retry can resume it.
    pub(super) fn clean_up(
        &self,
        lock: &TargetLock,
        error: Option<&CliError>,
        reporter: Reporter<'_>,
    ) {
        // A rejected snapshot would be rejected again, so its download is of no use.
        if error.is_none_or(is_rejection) {
            self.remove_all(lock, reporter);
        }
    }

    /// Cleans up after a run that was killed after it had installed `db`: saves its download for
    /// publishing, or removes it. `next_event` is the index of the event at which `db` resumes.
    pub(super) fn remove_leftover(&self, db: &Path, next_event: u64, reporter: Reporter<'_>) {
        let leftover = Leftover::of(&self.part, db, next_event);
        if matches!(leftover, Leftover::Resumable) && !self.path_inside_db.exists() {
            return;
        }
        // A node may have started and taken the lock. The next run then cleans up instead.
        let Ok(lock) = &TargetLock::take(db) else {
            return;
        };

        match leftover {
            Leftover::RestoredFile => {
                keep::keep(lock, &RestoredFrom::Download(&self.part), reporter);
                self.remove_all(lock, reporter);
            }
            Leftover::Redundant => self.remove_all(lock, reporter),
            // The `.part` file stays. Only an earlier release's download is removed.
            Leftover::Resumable => remove(lock, &self.path_inside_db, reporter),
        }
    }

    fn remove_all(&self, lock: &TargetLock, reporter: Reporter<'_>) {
        for path in [
            &self.part,
            &partial_path(&self.path_inside_db),
            &self.path_inside_db,
        ] {
            remove(lock, path, reporter);
        }
    }
}

/// Whether `error` says that the snapshot is corrupt or not the expected one, or that a check has
/// refused the restore.
fn is_rejection(error: &CliError) -> bool {
    match error.cause::<RestoreError>() {
        Some(cause) => {
            let is_snapshot_wrong = cause.is_verdict();
            is_snapshot_wrong || matches!(cause, RestoreError::Refused { .. })
        }
        None => error.is_rejection,
    }
}

/// How a partial file relates to the database that was restored.
enum Leftover {
    /// The database was restored from this very file.
    RestoredFile,
    /// The database already has the file's rows. Nothing proves that the file's header is right, so
    /// the file must not be published.
    Redundant,
    /// An interrupted repair may need the file, or the file does not exist.
    Resumable,
}

impl Leftover {
    /// Compares the file `part` with the database `db`, which resumes at `next_event`.
    fn of(part: &Path, db: &Path, next_event: u64) -> Self {
        // A restored node replays the event that began the epoch, to take part in the epoch change.
        // It therefore resumes one event before the snapshot's cursor.
        let has_same_cursor = SnapshotReader::open(part).is_ok_and(|download| {
            download.header().event_cursor().element_index == next_event.saturating_add(1)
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
            // The earliest releases did not record which snapshot they restored.
            Ok(None) => Self::Redundant,
            Ok(Some(_)) | Err(_) => Self::Resumable,
        }
    }
}

/// Finds a download that was begun at `<db>.snapshot`. Earlier releases used that path even if `db`
/// was a symlink or a mount point.
fn existing_download_path(db: &Path) -> Option<PathBuf> {
    let path = next_to(&path::absolute(db).ok()?, ".snapshot");
    if partial_path(&path).exists() && is_available(&path) {
        return Some(path);
    }
    None
}

/// Chooses a path on the same disk as the database. `target` is its path with symlinks resolved.
fn new_path(target: &Path) -> PathBuf {
    let parent_is_usable = !filesystem::is_mount_point(target).unwrap_or(false)
        && filesystem::require_writable_dir(filesystem::parent(target)).is_ok();
    if !parent_is_usable && target.exists() {
        return target.join(FALLBACK_NAME);
    }

    let usual = next_to(target, ".snapshot");
    if is_available(&usual) {
        return usual;
    }
    next_to(target, FALLBACK_NAME)
}

fn next_to(db: &Path, suffix: &str) -> PathBuf {
    let mut name = db.file_name().unwrap_or("db".as_ref()).to_owned();
    name.push(suffix);
    db.with_file_name(name)
}

/// Whether a download to `path` would overwrite no unrelated file. `path` and its partial file must
/// each be missing or a regular file, and the partial file must begin like a download.
fn is_available(path: &Path) -> bool {
    let is_special = |path: &Path| fs::symlink_metadata(path).is_ok_and(|file| !file.is_file());
    let part = partial_path(path);
    if is_special(path) || is_special(&part) {
        return false;
    }

    // Errors are ignored here, because an unreadable file is reported later.
    let mut start = Vec::new();
    let _ = File::open(part).and_then(|file| file.take(4).read_to_end(&mut start));
    let starts_like_snapshot = MAGIC.to_be_bytes().starts_with(&start);
    // Byte ranges arrive in any order, so the start of a download may still be zeros.
    let start_is_unwritten = start == [0; 4];
    starts_like_snapshot || start_is_unwritten
}

/// Reads all of `file`. `None` if it is not a complete snapshot.
fn decode(file: &Path) -> Option<SnapshotSummary> {
    let decoded = decode_file_versioned(file, Hashing::FileAndContent, &Progress::new(), |_| {});
    decoded.ok().map(|summary| summary.base)
}

/// Removes `path` if the `lock` is still held. A failure is only a warning.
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
