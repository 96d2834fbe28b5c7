//! A directory as a [`Store`].
//!
//! The directory has a subdirectory for each epoch, and a *catalog*, the file that lists the
//! snapshots. Each file is written atomically and synced. Processes that change the catalog exclude
//! each other with a lock on its temporary file.

use std::fs::{self, File, Permissions};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use std::{fmt, thread};

use bytes::Bytes;
use rustix::fs::{Access, AtFlags, CWD, accessat};
use snapshot_file::Progress;
use snapshot_file::filesystem::{create_dirs, is_io_failure, parent, sync_dir};
use snapshot_file::publish::{AtomicFile, PublishError, Replace};
use snapshot_file::space::{self, SpaceError};
use snapshot_format::Epoch;

use super::{Snapshot, Staged, Store, StoreError};
use crate::catalog::{CATALOG, Catalog, Files};
use crate::location::{Purpose, explain_missing_directory};
use crate::net;

/// Bytes that are read and written at once.
const PIECE_SIZE: usize = 1 << 20;

/// The catalog while it is being written. A process holds a lock on this file as long as it changes
/// the catalog.
const TEMPORARY_CATALOG: &str = ".catalog.json.tmp";

/// Time between two attempts to lock the catalog.
const LOCK_INTERVAL: Duration = Duration::from_millis(10);

/// How many times to try to lock the catalog. The attempts last ten minutes, because the process
/// that holds the lock may be comparing a large snapshot.
const LOCK_ATTEMPTS: u32 = 60_000;

/// A directory that holds snapshots, for a web server or other machines to read.
#[derive(Debug)]
pub struct DirectoryStore<'a> {
    root: PathBuf,
    progress: &'a Progress,
}

impl<'a> DirectoryStore<'a> {
    /// Opens the store in the existing directory `root`. A missing directory is not created,
    /// because the store's disk may just not be mounted.
    ///
    /// # Errors
    ///
    /// If `root` is not a directory, or is the subdirectory of one epoch.
    pub fn open(root: PathBuf, progress: &'a Progress) -> Result<Self, StoreError> {
        let store = Self { root, progress };
        store.with_context("open", "", check_root(&store.root))?;
        Ok(store)
    }

    /// Adds the `action` and the path of the file `name` to an error. An empty name is the store's
    /// own directory.
    fn with_context<T>(
        &self,
        action: &'static str,
        name: &str,
        result: io::Result<T>,
    ) -> Result<T, StoreError> {
        result.map_err(|source| {
            let path = self.root.join(name);
            let name = path.to_string_lossy().trim_end_matches('/').to_owned();
            StoreError::Io {
                action,
                name,
                source,
            }
        })
    }

    /// Reads a snapshot piece by piece, and shows its progress as `stage`.
    fn pieces(
        &self,
        stage: &'static str,
        snapshot: &Snapshot<'_>,
    ) -> impl Iterator<Item = io::Result<Bytes>> {
        net::begin_stage(self.progress, stage, snapshot.size);
        net::pieces(snapshot.file, 0..snapshot.size, PIECE_SIZE).map(|piece| {
            self.progress.check()?;
            let piece = piece?;
            self.progress.advance(piece.len() as u64);
            Ok(piece)
        })
    }

    /// Whether the file `name` has the bytes of a snapshot.
    fn is_equal(&self, name: &str, snapshot: &Snapshot<'_>) -> io::Result<bool> {
        let stored_file = File::open(self.root.join(name))?;
        if stored_file.metadata()?.len() != snapshot.size {
            return Ok(false);
        }

        let stored_pieces = net::pieces(stored_file, 0..snapshot.size, PIECE_SIZE);
        for (piece, stored_piece) in self.pieces("comparing", snapshot).zip(stored_pieces) {
            if piece? != stored_piece? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Appends `bytes`, renames the file into place, and lets others read it.
    fn append_and_commit(
        &self,
        mut file: AtomicFile,
        name: &str,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        file.append(bytes)?;
        file.commit()?;
        self.grant_access(&self.root.join(name));
        Ok(())
    }

    /// Creates a temporary file for `name`, and its directory if that is missing.
    fn create(&self, name: &str) -> Result<AtomicFile, StoreError> {
        self.create_directory_of(name)?;
        Ok(AtomicFile::create(&self.root.join(name), Replace::Allow)?)
    }

    fn create_directory_of(&self, name: &str) -> Result<(), StoreError> {
        let path = self.root.join(name);
        let directory = parent(&path);
        if !directory.is_dir() {
            let created = create_dirs(directory).and_then(|()| sync_dir(&self.root));
            self.with_context("create the directory of", name, created)?;
            self.grant_access(directory);
        }
        Ok(())
    }

    /// Gives a staged snapshot its `name`.
    ///
    /// An anonymous file does not keep its directory from being removed with the epoch's last file.
    /// So the directory may have to be created again, and `file` would sync only the removed one.
    fn commit_staged(&self, file: AtomicFile, name: &str) -> Result<(), StoreError> {
        self.create_directory_of(name)?;
        self.append_and_commit(file, name, &[])?;
        self.with_context("sync", name, sync_dir(parent(&self.root.join(name))))
    }

    /// Lets other users read the new file or directory at `path` if they may read the store. A web
    /// server runs as another user, and a strict umask would lock it out. If the group may write to
    /// the store, it also gets write access to a new directory.
    fn grant_access(&self, path: &Path) {
        // Some file systems cannot change modes. There, the mount options decide who may read.
        let _ = inherit_permissions(path, &self.root);
    }

    /// Creates and locks the catalog's temporary file. Waits while another process has the lock.
    fn lock_catalog(&self) -> Result<AtomicFile, StoreError> {
        let path = self.root.join(CATALOG);
        let temporary = self.root.join(TEMPORARY_CATALOG);
        let mut attempts = 0;
        loop {
            let created = AtomicFile::create_as(&path, &temporary, Replace::Allow);
            let is_busy = matches!(created, Err(PublishError::Busy { .. }));
            if !is_busy || attempts == LOCK_ATTEMPTS {
                return Ok(created?);
            }

            attempts += 1;
            self.with_context("wait for", CATALOG, self.progress.check())?;
            #[expect(
                clippy::disallowed_methods,
                reason = "polls, because a blocking wait for the lock could not be cancelled"
            )]
            thread::sleep(LOCK_INTERVAL);
        }
    }

    /// Fails unless this process has `access` to the file or directory `name`.
    fn check_access(&self, name: &str, access: Access) -> io::Result<()> {
        let path = self.root.join(name);
        accessat(CWD, path, access, AtFlags::EACCESS).map_err(io::Error::from)
    }

    /// The file names in the directory of `epoch`. If this user may not read that directory,
    /// returns a single empty name, so that [`Store::list`] reports the directory as `<epoch>/`.
    fn names_in_epoch(&self, epoch: &str) -> Result<Vec<String>, StoreError> {
        match file_names(&self.root.join(epoch)) {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                Ok(vec![String::new()])
            }
            listed => {
                let names = self.with_context("list", epoch, unless_missing(listed))?;
                Ok(names.unwrap_or_default())
            }
        }
    }
}

impl fmt::Display for DirectoryStore<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.root.display().fmt(f)
    }
}

impl Store for DirectoryStore<'_> {
    fn read(&self, name: &str, limit: usize) -> Result<Option<Vec<u8>>, StoreError> {
        let read = || {
            let file = File::open(self.root.join(name))?;
            let mut bytes = Vec::new();
            file.take(limit as u64).read_to_end(&mut bytes)?;
            Ok(bytes)
        };
        self.with_context("read", name, unless_missing(read()))
    }

    fn read_part(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, StoreError> {
        let read = || {
            self.progress.check()?;
            let mut file = File::open(self.root.join(name))?;
            file.seek(SeekFrom::Start(range.start))?;
            let mut bytes = Vec::new();
            file.take(range.end - range.start).read_to_end(&mut bytes)?;
            Ok(bytes)
        };
        self.with_context("read", name, read())
    }

    fn modified(&self, name: &str) -> Result<Option<SystemTime>, StoreError> {
        let modified = fs::metadata(self.root.join(name)).and_then(|file| file.modified());
        self.with_context("stat", name, unless_missing(modified))
    }

    fn changed(&self, name: &str) -> Result<Option<SystemTime>, StoreError> {
        let metadata = unless_missing(fs::metadata(self.root.join(name)));
        let metadata = self.with_context("stat", name, metadata)?;
        Ok(metadata.as_ref().and_then(ctime))
    }

    fn holds(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<bool, StoreError> {
        let is_equal = unless_missing(self.is_equal(name, snapshot));
        Ok(self.with_context("read", name, is_equal)?.unwrap_or(false))
    }

    fn send(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<(), StoreError> {
        self.stage(name, snapshot)?()
    }

    fn stage<'s>(
        &'s self,
        name: &'s str,
        snapshot: &'s Snapshot<'_>,
    ) -> Result<Staged<'s>, StoreError> {
        let mut file = self.create(name)?;
        file.reserve(snapshot.size)?;
        for piece in self.pieces("copying", snapshot) {
            let piece = self.with_context("copy the snapshot to", name, piece)?;
            file.append(&piece)?;
        }
        // The commit would sync too, but other publishers wait for it.
        file.sync()?;
        Ok(Box::new(move || self.commit_staged(file, name)))
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        self.append_and_commit(self.create(name)?, name, bytes)
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let path = self.root.join(name);
        let directory = parent(&path);
        let removed = match unless_missing(fs::remove_file(&path)) {
            Ok(Some(())) => sync_dir(directory),
            Ok(None) => Ok(()),
            Err(error) => Err(error),
        };

        // Remove the epoch's directory with its last file. `remove_dir` fails while files remain.
        if directory != self.root {
            let _ = fs::remove_dir(directory);
        }
        self.with_context("remove", name, removed)
    }

    fn require_writable(&self, name: &str) -> Result<(), StoreError> {
        // If the epoch's directory is missing, it must be created in the store's own directory.
        let directory = match name.split_once('/') {
            Some((epoch, _)) if self.root.join(epoch).is_dir() => epoch,
            _ => "",
        };
        let read_write = Access::READ_OK | Access::WRITE_OK;
        let access = self.check_access(directory, read_write | Access::EXEC_OK);
        self.with_context("modify", directory, access)?;

        // Locking opens the catalog's temporary file, which another user may have left.
        if name == CATALOG {
            let access = self.check_access(TEMPORARY_CATALOG, read_write);
            self.with_context("modify", TEMPORARY_CATALOG, unless_missing(access))?;
        }
        Ok(())
    }

    fn require_space(&self, name: &str, size: u64) -> Result<(), StoreError> {
        match space::require(&self.root, size) {
            Err(error @ SpaceError::TooLittle { .. }) => {
                let error = io::Error::new(io::ErrorKind::StorageFull, error);
                self.with_context("write", name, Err(error))
            }
            // There is enough space, or the free space is unknown.
            _ => Ok(()),
        }
    }

    fn list(&self) -> Result<Vec<(String, u64)>, StoreError> {
        let mut files = Vec::new();
        let epochs = self.with_context("list", "", file_names(&self.root))?;
        for epoch in epochs.iter().filter(|name| name.parse::<Epoch>().is_ok()) {
            for name in self.names_in_epoch(epoch)? {
                let name = format!("{epoch}/{name}");
                let length = self.with_context("read", &name, length_of(&self.root.join(&name)))?;
                files.push((name, length));
            }
        }
        Ok(files)
    }

    fn update(
        &self,
        change: &mut dyn FnMut(&mut Catalog) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let file = self.lock_catalog()?;
        let before = self.catalog()?;
        let mut catalog = before.clone();
        change(&mut catalog)?;
        if catalog == before {
            return Ok(());
        }
        self.append_and_commit(file, CATALOG, &catalog.to_json())
    }

    fn has_lock(&self) -> bool {
        true
    }
}

/// Fails if `root` cannot be the directory of a store.
fn check_root(root: &Path) -> io::Result<()> {
    let metadata = fs::metadata(root)
        .map_err(|error| explain_missing_directory(root, Purpose::Writing, error))?;
    if !metadata.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }

    // Reject a `root` such as `store/7` if its parent is a store with a snapshot of epoch 7.
    // `with_file_name` joins that parent and the snapshot's path in a store, `7/<file>`.
    let epoch = root
        .file_name()
        .and_then(|name| name.to_str()?.parse().ok());
    if let Some(epoch) = epoch
        && root.with_file_name(Files::of(epoch).snapshot).exists()
    {
        return Err(io::Error::other(
            "it is the directory of one epoch: remove the epoch from the path",
        ));
    }
    Ok(())
}

/// Adds to the mode of `path` some of the permissions that the group and others have on `root`.
fn inherit_permissions(path: &Path, root: &Path) -> io::Result<()> {
    /// Everything for the group; reading and entering for others.
    const FOR_DIRECTORY: u32 = 0o075;
    /// Reading for the group and others.
    const FOR_FILE: u32 = 0o044;

    let root_mode = fs::metadata(root)?.mode();
    let created = fs::metadata(path)?;
    let inheritable = if created.is_dir() {
        FOR_DIRECTORY
    } else {
        FOR_FILE
    };
    let mode = created.mode() | (root_mode & inheritable);
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// When the file's inode last changed. Unlike the modification time, a writer cannot set this time.
fn ctime(metadata: &fs::Metadata) -> Option<SystemTime> {
    let seconds = metadata.ctime().try_into().ok()?;
    let nanoseconds = metadata.ctime_nsec().try_into().ok()?;
    SystemTime::UNIX_EPOCH.checked_add(Duration::new(seconds, nanoseconds))
}

/// The file names in `directory`. Skips names that are not UTF-8, because a store uses no such
/// names.
fn file_names(directory: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        if let Ok(name) = entry?.file_name().into_string() {
            names.push(name);
        }
    }
    Ok(names)
}

/// The length of a listed file. A file that was removed meanwhile counts as empty.
fn length_of(path: &Path) -> io::Result<u64> {
    match fs::metadata(path) {
        Ok(file) => Ok(file.len()),
        Err(error) if is_io_failure(&error) => Err(error),
        Err(_) => Ok(0),
    }
}

/// Turns the error for a missing file into `None`. That includes `NotADirectory`, which occurs if a
/// regular file has the name of an epoch's directory.
fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match result {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}
