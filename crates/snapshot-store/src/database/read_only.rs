//! Lets RocksDB open a database for reading, without any change to the database's directory.
//!
//! Where necessary, RocksDB gets temporary substitutes: a directory of symlinks instead of the
//! database's directory, and an *extract* instead of its WAL. An extract is a copy of the WAL with
//! only the writes to the column families that will be read.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _};
use std::ops::Deref;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::path::Path;

use rocksdb::Options;
use rocksdb_logs::{Cut, Extract};
use snapshot_file::filesystem::{in_temporary_dir, is_same_file, require_writable_dir};
use tempfile::TempDir;

use super::error::{OpenError, unreadable};
use crate::files::logs_in;
use crate::limits;
use crate::rocks::{Db, options_with};

/// The write-ahead logs that RocksDB replays. It reads them only while it opens a database.
#[derive(Debug)]
pub(crate) enum Logs<'a> {
    /// The logs in the database's own directory.
    Own,
    /// The logs of another database, in the given directory. A restore opens its working copy with
    /// the logs of the original.
    Of(&'a Path),
    /// An extract or a truncated copy of the database's logs, in a temporary directory.
    Extract(TempDir),
}

impl Logs<'_> {
    /// Writes `extract` of the database in `path` to a temporary directory.
    ///
    /// If there is no extract, or it cannot be written, RocksDB replays the complete WAL. That
    /// takes longer, but gives the same rows.
    pub(crate) fn from_extract(path: &Path, extract: Option<&Extract>) -> Self {
        let Some(extract) = extract else {
            return Self::Own;
        };
        Self::only_extract(path, None, extract).unwrap_or(Self::Own)
    }

    /// Like [`Self::from_extract`], but fails instead of using the complete WAL. The extract goes
    /// to `fallback_dir` if no other directory is writable.
    pub(crate) fn only_extract(
        path: &Path,
        fallback_dir: Option<&Path>,
        extract: &Extract,
    ) -> Result<Self, OpenError> {
        let (dir, ()) = temporary_dir(path, fallback_dir, |dir| extract.write(dir))?;
        Ok(Self::Extract(dir))
    }

    /// Previews a repair that truncates the logs of the database in `path`, by applying the `cuts`
    /// to temporary copies. This is for logs that have no extract because only RocksDB can decode
    /// them, such as compressed logs.
    pub(crate) fn after_cuts(path: &Path, cuts: &[Cut]) -> Result<Self, OpenError> {
        let logs = logs_in(path).map_err(unreadable(path))?;
        let (dir, ()) = temporary_dir(path, Some(path), |dir| {
            for log in &logs {
                let substitute = dir.join(log.file_name().unwrap_or_default());
                if let Some(cut) = cuts.iter().find(|cut| cut.path == *log) {
                    let mut valid_start = File::open(log)?.take(cut.to);
                    io::copy(&mut valid_start, &mut File::create_new(substitute)?)?;
                } else {
                    symlink(fs::canonicalize(log)?, substitute)?;
                }
            }
            Ok(())
        })?;
        Ok(Self::Extract(dir))
    }
}

/// A database that is open for reading.
///
/// RocksDB opens a temporary directory of symlinks instead of the database in two cases:
///
/// - The database has `*.trash` files, which a node deletes slowly on purpose. RocksDB 8.10 would
///   delete them even in read-only mode (`SanitizeOptions`), so they get no symlinks.
/// - The manifest records the sizes of the logs. RocksDB then aborts the process unless
///   `track_and_verify_wals_in_manifest` is set (`DBImpl::Recover`, in 11.8 too). That option is
///   loaded from an options file, which must not be written into the database.
#[derive(Debug)]
pub(crate) struct ReadOnlyDb {
    db: Db,
    /// The directory of symlinks. It must be dropped after `db`.
    _links: Option<TempDir>,
}

impl ReadOnlyDb {
    /// Opens the database in `path` by calling `open` with the directory and the options to pass to
    /// RocksDB. Any symlinks go to `fallback_dir` if no other directory is writable.
    pub(crate) fn open(
        path: &Path,
        logs: &Logs<'_>,
        fallback_dir: Option<&Path>,
        open: impl FnOnce(&Path, Options) -> Result<Db, OpenError>,
    ) -> Result<Self, OpenError> {
        limits::require_background_threads()?;
        let (links, mut options) = match make_links(path, logs, fallback_dir)? {
            Some((links, options)) => (Some(links), options),
            None => (None, Options::default()),
        };
        let dir = links.as_ref().map_or(path, TempDir::path);

        // By default, RocksDB spawns threads to open the files.
        options.set_max_file_opening_threads(1);
        match logs {
            Logs::Own => {}
            Logs::Of(database) => options.set_wal_dir(database),
            Logs::Extract(extract) => options.set_wal_dir(extract.path()),
        }
        Ok(Self {
            db: open(dir, options).map_err(|error| error.with_real_files(dir, path))?,
            _links: links,
        })
    }
}

impl Deref for ReadOnlyDb {
    type Target = Db;

    fn deref(&self) -> &Db {
        &self.db
    }
}

/// Creates symlinks to the files of a database, and the options to open them. `None` if RocksDB
/// can open the directory `path` itself.
fn make_links(
    path: &Path,
    logs: &Logs<'_>,
    fallback_dir: Option<&Path>,
) -> Result<Option<(TempDir, Options)>, OpenError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(path).map_err(unreadable(path))? {
        names.push(entry.map_err(unreadable(path))?.file_name());
    }
    let is_trash = |name: &[u8]| name.ends_with(b".trash");
    let has_trash = names.iter().any(|name| is_trash(name.as_encoded_bytes()));
    let manifest = rocksdb_logs::read_manifest(path)?;
    if !has_trash && manifest.tracked_logs.is_empty() {
        return Ok(None);
    }

    let canonical_path = fs::canonicalize(path).map_err(unreadable(path))?;
    let is_extract = matches!(logs, Logs::Extract(_));
    let (links, options) = temporary_dir(path, fallback_dir, |links| {
        for name in &names {
            let bytes = name.as_encoded_bytes();
            let link = links.join(name);
            if is_extract && manifest.path.ends_with(name) {
                // RocksDB would reject the extract, because the manifest records the sizes of the
                // original logs. Those were already checked, so copy the manifest without them.
                let source = File::open(&manifest.path)?;
                rocksdb_logs::copy_manifest_untracked(&manifest.path, source, &link)?;
            } else if !is_trash(bytes) && !bytes.starts_with(b"OPTIONS-") {
                // The node's options files are left out, because `options_with` creates a file
                // here, and RocksDB loads only the newest.
                symlink(canonical_path.join(name), link)?;
            }
        }
        options_with("track_and_verify_wals_in_manifest=true", links)
    })?;
    Ok(Some((links, options)))
}

/// Creates a private temporary directory for the database in `path`, and calls `fill` with it. If
/// that fails in all usual locations, the directory is created in `fallback_dir`.
pub(crate) fn temporary_dir<T>(
    path: &Path,
    fallback_dir: Option<&Path>,
    fill: impl Fn(&Path) -> io::Result<T>,
) -> Result<(TempDir, T), OpenError> {
    let extra_locations = [Path::new("/dev/shm")].into_iter().chain(fallback_dir);
    let result = in_temporary_dir(extra_locations.map(Path::to_path_buf), |parent| {
        // One of the usual locations is the current directory, which may be the database. Write
        // there only if the caller chose it as `fallback_dir`, as a restore does.
        let is_fallback = fallback_dir == Some(parent);
        if !is_fallback && is_same_file(parent, path) {
            return Err(io::Error::other("is the database"));
        }
        require_writable_dir(parent)?;
        let dir = tempfile::Builder::new()
            .prefix("blob-snapshot-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir_in(parent)?;
        if dir.path().to_str().is_none() {
            return Err(io::Error::other("is not UTF-8, which RocksDB requires"));
        }
        let filled = fill(dir.path())?;
        Ok((dir, filled))
    });

    let path = path.to_path_buf();
    let ((dir, filled), _parent) = result.map_err(|source| OpenError::Links { path, source })?;
    Ok((dir, filled))
}
