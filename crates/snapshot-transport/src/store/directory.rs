//! A directory as a store: its files appear whole and durable.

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
use snapshot_file::filesystem::{create_dirs, parent, sync_dir};
use snapshot_file::publish::{AtomicFile, PublishError, Replace};
use snapshot_file::space::{self, SpaceError};
use snapshot_format::Epoch;

use super::{Snapshot, Store, StoreError};
use crate::catalog::{CATALOG, Catalog, Files};
use crate::location::explain_missing_directory;
use crate::net;

/// Bytes that are read and written at once.
const PIECE: usize = 1 << 20;

/// The catalog while it is being written. A process holds a lock on this file as long as it changes
/// the catalog.
const UNFINISHED_CATALOG: &str = ".catalog.json.tmp";

/// Time between two attempts to lock the catalog.
const LOCK_INTERVAL: Duration = Duration::from_millis(10);

/// Attempts to lock the catalog, for ten minutes: the run that holds the lock may be comparing a
/// large snapshot.
const LOCK_ATTEMPTS: u32 = 60_000;

/// A directory that holds snapshots, for a web server or other machines to read.
#[derive(Debug)]
pub struct DirectoryStore<'a> {
    root: PathBuf,
    progress: &'a Progress,
}

impl<'a> DirectoryStore<'a> {
    /// Opens the store in the directory `root`, which has to exist: a store on a disk that is not
    /// mounted must not be made anew below the mount point.
    ///
    /// # Errors
    ///
    /// If it is no directory.
    pub fn open(root: PathBuf, progress: &'a Progress) -> Result<Self, StoreError> {
        let epoch = root
            .file_name()
            .and_then(|name| name.to_str()?.parse().ok());
        let is_inside = |epoch| root.with_file_name(Files::of(epoch).snapshot).exists();
        let opened = match fs::metadata(&root) {
            Err(error) => Err(explain_missing_directory(&root, error)),
            Ok(metadata) if !metadata.is_dir() => Err(io::ErrorKind::NotADirectory.into()),
            Ok(_) if epoch.is_some_and(is_inside) => Err(io::Error::other(
                "it is the directory of one epoch: remove the epoch from the path",
            )),
            Ok(_) => Ok(()),
        };
        let store = Self { root, progress };
        store.done("open", "", opened)?;
        Ok(store)
    }

    /// The result of an operation on the file `name`, whose error says so.
    fn done<T>(
        &self,
        action: &'static str,
        name: &str,
        result: io::Result<T>,
    ) -> Result<T, StoreError> {
        result.map_err(|source| StoreError::Io {
            action,
            name: (self.root.join(name).to_string_lossy())
                .trim_end_matches('/')
                .to_owned(),
            source,
        })
    }

    /// Reads a snapshot piece by piece, and shows its progress as the stage `name`.
    fn pieces(
        &self,
        name: &'static str,
        snapshot: &Snapshot<'_>,
    ) -> impl Iterator<Item = io::Result<Bytes>> {
        net::enter(self.progress, name, snapshot.size);
        net::pieces(snapshot.file, 0..snapshot.size, PIECE).map(|piece| {
            self.progress.check()?;
            let piece = piece?;
            self.progress.advance(piece.len() as u64);
            Ok(piece)
        })
    }

    /// Whether the file `name` has the bytes of a snapshot.
    fn is_equal(&self, name: &str, snapshot: &Snapshot<'_>) -> io::Result<bool> {
        let there = File::open(self.root.join(name))?;
        if there.metadata()?.len() != snapshot.size {
            return Ok(false);
        }
        let theirs = net::pieces(there, 0..snapshot.size, PIECE);
        for (ours, theirs) in self.pieces("comparing", snapshot).zip(theirs) {
            if ours? != theirs? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Appends `bytes`, gives the file its name, and lets others read it.
    fn finish(&self, mut file: AtomicFile, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        file.append(bytes)?;
        file.commit()?;
        self.share(&self.root.join(name));
        Ok(())
    }

    /// Begins a file, and makes its directory if that is missing.
    fn create(&self, name: &str) -> Result<AtomicFile, StoreError> {
        let path = self.root.join(name);
        let directory = parent(&path);
        if !directory.is_dir() {
            let created = create_dirs(directory).and_then(|()| sync_dir(&self.root));
            self.done("create the directory of", name, created)?;
            self.share(directory);
        }
        Ok(AtomicFile::create(&path, Replace::Allow)?)
    }

    /// Lets others read a new file or directory as they may read the store's: a web server runs as
    /// another user, and a strict umask would lock it out. A group that may change the store may
    /// change a new directory too. Where modes cannot be changed, the mount decides who may read.
    fn share(&self, path: &Path) {
        let _ = fs::metadata(&self.root).and_then(|root| {
            let made = fs::metadata(path)?;
            let shared = if made.is_dir() { 0o075 } else { 0o044 };
            let mode = made.mode() | root.mode() & shared;
            fs::set_permissions(path, Permissions::from_mode(mode))
        });
    }

    /// Begins to write the catalog, as soon as no other process changes it.
    fn lock(&self) -> Result<AtomicFile, StoreError> {
        let (path, tmp) = (self.root.join(CATALOG), self.root.join(UNFINISHED_CATALOG));
        let mut attempts = 0;
        loop {
            match AtomicFile::create_as(&path, &tmp, Replace::Allow) {
                Err(PublishError::Busy { .. }) if attempts < LOCK_ATTEMPTS => {}
                file => return Ok(file?),
            }
            attempts += 1;
            self.done("wait for", CATALOG, self.progress.check())?;
            #[expect(
                clippy::disallowed_methods,
                reason = "a lock that is waited for in the kernel cannot be given up"
            )]
            thread::sleep(LOCK_INTERVAL);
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
        let mut bytes = Vec::new();
        let read = File::open(self.root.join(name))
            .and_then(|file| file.take(limit as u64).read_to_end(&mut bytes));
        let there = self.done("read", name, unless_missing(read))?;
        Ok(there.map(|_| bytes))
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
        self.done("read", name, read())
    }

    fn modified(&self, name: &str) -> Result<Option<SystemTime>, StoreError> {
        let modified = fs::metadata(self.root.join(name)).and_then(|file| file.modified());
        self.done("stat", name, unless_missing(modified))
    }

    fn changed(&self, name: &str) -> Result<Option<SystemTime>, StoreError> {
        let file = unless_missing(fs::metadata(self.root.join(name)));
        Ok(self.done("stat", name, file)?.and_then(|file| {
            let seconds = file.ctime().try_into().ok()?;
            let nanoseconds = file.ctime_nsec().try_into().ok()?;
            SystemTime::UNIX_EPOCH.checked_add(Duration::new(seconds, nanoseconds))
        }))
    }

    fn holds(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<bool, StoreError> {
        let is_equal = unless_missing(self.is_equal(name, snapshot));
        Ok(self.done("read", name, is_equal)?.unwrap_or(false))
    }

    fn send(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<(), StoreError> {
        let mut file = self.create(name)?;
        file.reserve(snapshot.size)?;
        for piece in self.pieces("copying", snapshot) {
            file.append(&self.done("copy the snapshot to", name, piece)?)?;
        }
        self.finish(file, name, &[])
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        self.finish(self.create(name)?, name, bytes)
    }

    fn remove(&self, name: &str) -> Result<(), StoreError> {
        let path = self.root.join(name);
        let directory = parent(&path);
        let removed = unless_missing(fs::remove_file(&path));
        let synced = removed.and_then(|it| it.map_or(Ok(()), |()| sync_dir(directory)));
        // This fails, as it should, while the directory has other files.
        if directory != self.root {
            let _ = fs::remove_dir(directory);
        }
        self.done("remove", name, synced)
    }

    fn require_writable(&self, name: &str) -> Result<(), StoreError> {
        let epoch = name.split_once('/').map(|(epoch, _)| epoch);
        let directory = epoch.filter(|it| self.root.join(it).is_dir()).unwrap_or("");
        let all = Access::READ_OK | Access::WRITE_OK | Access::EXEC_OK;
        let access = accessat(CWD, self.root.join(directory), all, AtFlags::EACCESS);
        self.done("modify", directory, access.map_err(Into::into))?;
        if name != CATALOG {
            return Ok(());
        }
        let (lock, both) = (UNFINISHED_CATALOG, Access::READ_OK | Access::WRITE_OK);
        let access = accessat(CWD, self.root.join(lock), both, AtFlags::EACCESS);
        let access = unless_missing(access.map_err(Into::into));
        self.done("modify", lock, access).map(drop)
    }

    fn require_space(&self, name: &str, size: u64) -> Result<(), StoreError> {
        match space::require(&self.root, size) {
            Err(error @ SpaceError::TooLittle { .. }) => {
                let error = io::Error::new(io::ErrorKind::StorageFull, error);
                self.done("write", name, Err(error))
            }
            _ => Ok(()),
        }
    }

    fn list(&self) -> Result<Vec<(String, u64)>, StoreError> {
        let mut files = Vec::new();
        let epochs = self.done("list", "", names(&self.root))?;
        for epoch in epochs.iter().filter(|name| name.parse::<Epoch>().is_ok()) {
            let inside = match names(&self.root.join(epoch)) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    Ok(Some(vec![String::new()]))
                }
                inside => unless_missing(inside),
            };
            for name in self.done("list", epoch, inside)?.unwrap_or_default() {
                let name = format!("{epoch}/{name}");
                // A file that was removed meanwhile counts as empty.
                let length = fs::metadata(self.root.join(&name)).map_or(0, |file| file.len());
                files.push((name, length));
            }
        }
        Ok(files)
    }

    fn update(
        &self,
        change: &mut dyn FnMut(&mut Catalog) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let file = self.lock()?;
        let before = self.catalog()?;
        let mut catalog = before.clone();
        change(&mut catalog)?;
        if catalog == before {
            return Ok(());
        }
        self.finish(file, CATALOG, &catalog.to_json())
    }
}

/// The names in a directory, but for those that are not UTF-8, which no file of a store has.
fn names(directory: &Path) -> io::Result<Vec<String>> {
    let names = fs::read_dir(directory)?.map(|entry| Ok(entry?.file_name().into_string()));
    let names: Vec<_> = names.collect::<io::Result<_>>()?;
    Ok(names.into_iter().flatten().collect())
}

/// Turns the error of a missing file into `None`. Where the directory of an epoch should be, there
/// can be a file.
fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    match result {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Ok(None),
        result => result.map(Some),
    }
}
