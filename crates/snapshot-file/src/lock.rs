//! Finds out whether a running process has a RocksDB database open.
//!
//! RocksDB holds a POSIX record lock on the file `LOCK` as long as a database is open for writing.
//! [`holder`] only asks the kernel about that lock, so it also works for a read-only file system or
//! another user's database. [`hold`] takes the lock.
//!
//! POSIX record locks have two pitfalls. The kernel does not report a process's own locks to it.
//! And closing *any* descriptor of a file releases all locks that the process has on that file. So
//! this module must never open a lock file that this process has already locked.

use std::fs::{self, File, OpenOptions};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

use rustix::fs::{FlockOperation, OFlags, fcntl_lock};
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, fcntl_getlk};

use crate::filesystem::{Owner, file_id, if_exists, is_same};
use crate::os;

/// How long [`holder`] waits for the kernel to release the lock of a killed process.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// Who holds a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LockState {
    /// There is no `LOCK` file, as in a checkpoint.
    Absent,
    /// Nobody holds the lock: the database was closed, or copied.
    Free,
    /// A running process has the database open for writing.
    Held {
        /// The process ID; `None` if the process runs in another container or on another machine.
        pid: Option<u32>,
    },
}

/// A failure to check or take the lock of a database.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot check the lock {path}, so a node may be running; make the file readable, or copy the \
     database while the node is stopped"
)]
#[non_exhaustive]
pub struct LockError {
    /// The lock file or directory that cannot be read.
    pub path: PathBuf,
    /// The cause.
    pub source: io::Error,
}

/// The lock of a database. Nobody else can open the database for writing until this is dropped.
#[derive(Debug)]
pub struct HeldLock {
    /// `None` if the database has no lock file, because it was never opened for writing.
    file: Option<File>,
}

fn lock_error(path: &Path) -> impl Fn(io::Error) -> LockError {
    move |source| LockError {
        path: path.to_path_buf(),
        source,
    }
}

/// The device and inode of each file that this process has locked through a [`HeldLock`].
static HELD_FILES: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());

/// Takes the lock of the RocksDB database in `db_dir`. Returns `Ok(Err(pid))` if the lock is
/// already held, where `pid` is the holder's process ID, if known.
///
/// If there is no lock file, this succeeds without creating one. While this process has the
/// [`HeldLock`], its own calls of [`holder`] return [`LockState::Free`].
///
/// # Errors
///
/// [`LockError`] if the directory does not exist, or the lock file cannot be opened for writing.
pub fn hold(db_dir: &Path) -> Result<Result<HeldLock, Option<u32>>, LockError> {
    let path = db_dir.join("LOCK");
    match holder(db_dir)? {
        LockState::Free => {}
        LockState::Absent => return Ok(Ok(HeldLock { file: None })),
        LockState::Held { pid } => return Ok(Err(pid)),
    }

    let mut held_files = HELD_FILES.lock().unwrap_or_else(PoisonError::into_inner);
    let inode = file_id(&fs::metadata(&path).map_err(lock_error(&path))?);
    if held_files.contains(&inode) {
        return Ok(Err(Some(std::process::id())));
    }

    // Opening a FIFO only for writing would block until it has a reader.
    let file = OpenOptions::new()
        .read(true)
        .write(true)
        .open(&path)
        .map_err(lock_error(&path))?;
    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        // Another process took the lock after `holder` found it free.
        Err(Errno::AGAIN | Errno::ACCESS) => return Ok(Err(None)),
        Err(errno) => return Err(lock_error(&path)(errno.into())),
    }
    held_files.push(inode);
    Ok(Ok(HeldLock { file: Some(file) }))
}

/// Creates the lock file in `db_dir`, unless it exists. The file gets an owner and a mode that let
/// the node open it, even if root calls this function.
///
/// # Errors
///
/// If the file cannot be created.
#[doc(hidden)]
pub fn create(db_dir: &Path) -> io::Result<()> {
    let path = db_dir.join("LOCK");
    let dir_metadata = fs::metadata(db_dir)?;
    // RocksDB's file `CURRENT` serves as a sample of the owner and mode of the database's files.
    let current_metadata = fs::metadata(db_dir.join("CURRENT"));
    let file_metadata = current_metadata.as_ref().unwrap_or(&dir_metadata);
    let owner = Owner::of_lock(&dir_metadata, file_metadata);
    let set_owner = |file: &File| match owner.give_if_permitted(file) {
        // A file system that does not support the change gives all files the same owner and mode.
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(()),
        result => result.map(drop),
    };

    // Create the file without a name, set its owner, and only then link it. Otherwise a killed
    // process could leave a lock file that only root can open.
    if let Some(file) = os::anonymous_file(&File::open(db_dir)?, OFlags::empty())? {
        set_owner(&file)?;
        if os::link_anonymous(&file, &path).is_ok() {
            return Ok(());
        }
    }

    // The file system does not support anonymous files, or the link failed.
    match File::create_new(&path) {
        Ok(file) => set_owner(&file),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

impl HeldLock {
    /// Whether this lock still protects the database in `db_dir`, which means that the lock file
    /// has not been removed or replaced. If there was no lock file, there must still be none.
    #[must_use]
    pub fn is_held(&self, db_dir: &Path) -> bool {
        let path = db_dir.join("LOCK");
        match &self.file {
            None => matches!(if_exists(fs::symlink_metadata(path)), Ok(None)),
            Some(file) => is_same(file.metadata(), fs::metadata(path)),
        }
    }
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        if let Some(file) = &self.file
            && let Ok(metadata) = file.metadata()
        {
            let mut held_files = HELD_FILES.lock().unwrap_or_else(PoisonError::into_inner);
            held_files.retain(|inode| *inode != file_id(&metadata));
        }
    }
}

/// Finds out who holds the RocksDB database in `db_dir`.
///
/// A database that this process has open counts as held, but a lock that this process took with
/// [`hold`] counts as free. If the holder was killed, this waits a few seconds for it to exit.
///
/// # Errors
///
/// [`LockError`] if the directory does not exist or the lock file cannot be read.
pub fn holder(db_dir: &Path) -> Result<LockState, LockError> {
    let path = db_dir.join("LOCK");
    // Hold the mutex until this function returns. Otherwise a second thread could see the
    // descriptor that is opened below, and conclude that this process has the database open.
    let held_files = HELD_FILES.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(metadata) = if_exists(fs::metadata(&path)).map_err(lock_error(&path))? else {
        // A missing lock file is normal, but a missing directory is an error.
        fs::metadata(db_dir).map_err(lock_error(db_dir))?;
        return Ok(LockState::Absent);
    };

    // Rule out this process's own locks first, because opening and closing the file releases them.
    if held_files.contains(&file_id(&metadata)) {
        return Ok(LockState::Free);
    }
    if is_open_in_this_process(&metadata) {
        let pid = Some(std::process::id());
        return Ok(LockState::Held { pid });
    }

    // Opening a FIFO would block without this flag.
    let mut options = OpenOptions::new();
    options.custom_flags(OFlags::NONBLOCK.bits().cast_signed());
    let file = options.read(true).open(&path).map_err(lock_error(&path))?;
    query_lock(&file).map_err(lock_error(&path))
}

/// Asks the kernel which other process has locked `file`. Retries while that process is dying.
fn query_lock(file: &File) -> io::Result<LockState> {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    loop {
        let Some(lock) = fcntl_getlk(file, &Flock::from(FlockType::WriteLock))? else {
            return Ok(LockState::Free);
        };
        // The kernel returns 0 or -1 for a process without an ID in this container.
        let pid = lock
            .pid
            .and_then(|pid| u32::try_from(pid.as_raw_nonzero().get()).ok());
        let is_dying = pid.is_some_and(os::is_dying);
        if !is_dying || Instant::now() >= deadline {
            return Ok(LockState::Held { pid });
        }
        #[expect(
            clippy::disallowed_methods,
            reason = "the kernel does not say when it has torn a process down"
        )]
        thread::sleep(Duration::from_millis(2));
    }
}

/// Whether this process has the file open; `false` if the system does not list open files.
fn is_open_in_this_process(file: &fs::Metadata) -> bool {
    let Ok(descriptors) = fs::read_dir(os::DESCRIPTORS) else {
        return false;
    };
    descriptors
        .filter_map(|entry| fs::metadata(entry.ok()?.path()).ok())
        .any(|open_file| os::is_same_file(&open_file, file))
}
