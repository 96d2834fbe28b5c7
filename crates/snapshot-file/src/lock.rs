//! Finds out whether a running process has a RocksDB database open.
//!
//! RocksDB holds a POSIX record lock on the file `LOCK` as long as a database is open for writing.
//! [`holder`] only asks the kernel about that lock, so it also works for a read-only file system or
//! another user's database. [`hold`] takes the lock.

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
const PATIENCE: Duration = Duration::from_secs(5);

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

/// Why it is unknown who holds a database.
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

/// Device and inode of the lock files that this process holds by [`HeldLock`]. They must not be
/// opened again: closing any descriptor of a file releases all locks that the process has on it.
static HELD: Mutex<Vec<(u64, u64)>> = Mutex::new(Vec::new());

/// Takes the lock of the RocksDB database in `db_dir`. If another process has it, the inner error
/// is the ID of that process, if known.
///
/// This creates no file. [`holder`] reports a lock that this process holds in this way as free.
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
    let mut held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
    let inode = file_id(&fs::metadata(&path).map_err(lock_error(&path))?);
    if held.contains(&inode) {
        return Ok(Err(Some(std::process::id())));
    }
    let file = OpenOptions::new().write(true).open(&path);
    let file = file.map_err(lock_error(&path))?;
    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        // Another process took the lock after `holder` asked for it.
        Err(Errno::AGAIN | Errno::ACCESS) => return Ok(Err(None)),
        Err(errno) => return Err(lock_error(&path)(errno.into())),
    }
    held.push(inode);
    let file = Some(file);
    Ok(Ok(HeldLock { file }))
}

/// Creates the lock file in `db_dir`, so that the node can open it, unless the file exists.
///
/// # Errors
///
/// If the file cannot be created.
#[doc(hidden)]
pub fn create(db_dir: &Path) -> io::Result<()> {
    let path = db_dir.join("LOCK");
    let dir = fs::metadata(db_dir)?;
    let current = fs::metadata(db_dir.join("CURRENT"));
    let owner = Owner::of_lock(&dir, current.as_ref().unwrap_or(&dir));
    let give = |file: &File| match owner.give_if_permitted(file) {
        // Such a file system gives all files the same owner and mode.
        Err(error) if error.kind() == io::ErrorKind::Unsupported => Ok(()),
        given => given.map(drop),
    };

    // The file gets its name last. Otherwise a kill could leave a lock that only root can open.
    if let Some(file) = os::anonymous_file(&File::open(db_dir)?, OFlags::empty())? {
        give(&file)?;
        if os::link_anonymous(&file, &path).is_ok() {
            return Ok(());
        }
    }
    match File::create_new(&path) {
        Ok(file) => give(&file),
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        Err(error) => Err(error),
    }
}

impl HeldLock {
    /// Whether the database in `db_dir` is still the locked one, so that nobody has opened it for
    /// writing. If there was no lock file, there must still be none.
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
        if let Some(Ok(held)) = self.file.as_ref().map(File::metadata) {
            let mut all = HELD.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|inode| *inode != file_id(&held));
        }
    }
}

/// Finds out who holds the RocksDB database in `db_dir`.
///
/// The kernel does not report a lock of the calling process, and would release it when this
/// function closes the file. So this first looks for the file among this process's files. If
/// the holder was killed, this waits some seconds for its end.
///
/// # Errors
///
/// [`LockError`] if the directory does not exist or the lock file cannot be read.
pub fn holder(db_dir: &Path) -> Result<LockState, LockError> {
    let path = db_dir.join("LOCK");
    // This is locked to the end: a second thread would take the file that is opened here for that
    // of an open database.
    let held = HELD.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(lock) = if_exists(fs::metadata(&path)).map_err(lock_error(&path))? else {
        fs::metadata(db_dir).map_err(lock_error(db_dir))?;
        return Ok(LockState::Absent);
    };
    if held.contains(&file_id(&lock)) {
        return Ok(LockState::Free);
    }
    if is_open_in_this_process(&lock) {
        let pid = Some(std::process::id());
        return Ok(LockState::Held { pid });
    }
    // Opening a FIFO would block without this flag.
    let mut options = OpenOptions::new();
    options.custom_flags(OFlags::NONBLOCK.bits().cast_signed());
    let file = options.read(true).open(&path).map_err(lock_error(&path))?;
    let patience = Instant::now() + PATIENCE;
    loop {
        let lock = fcntl_getlk(&file, &Flock::from(FlockType::WriteLock));
        let Some(lock) = lock.map_err(|errno| lock_error(&path)(errno.into()))? else {
            return Ok(LockState::Free);
        };
        // The kernel returns 0 or -1 for a process without an ID in this container.
        let pid = lock
            .pid
            .and_then(|pid| u32::try_from(pid.as_raw_nonzero().get()).ok());
        if !pid.is_some_and(os::is_dying) || Instant::now() >= patience {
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
    let descriptors = fs::read_dir(os::DESCRIPTORS).into_iter().flatten();
    let mut open = descriptors.filter_map(|entry| fs::metadata(entry.ok()?.path()).ok());
    open.any(|open| os::is_same_file(&open, file))
}
