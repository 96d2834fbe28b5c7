//! Manages the temporary file that holds an output until it is complete. In this module, `path` is
//! the output's final path, and `tmp` is its temporary path.
//!
//! If possible, the file is anonymous (`O_TMPFILE`), so that a killed run leaves nothing behind.
//! The complete file is linked to its final path. A link cannot replace an existing file, so if
//! replacing is allowed, the file is first linked to a hidden name, `.<name>.<inode>-<random>.tmp`,
//! and then renamed.
//!
//! If the file system does not support anonymous files, the file has a hidden name from the start.
//! If the run is killed, the file remains as a *leftover*, which the next run with the same output
//! removes. A file counts as a leftover only if its name contains its own inode number, and no
//! running process has locked it.
//!
//! The caller may also choose a fixed name, which is used only if it is free or belongs to a
//! leftover.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;
use rustix::io::Errno;

use super::destination::Replace;
use super::error::PublishError;
use crate::filesystem::{if_exists, inherit_owner, is_immutable, is_same, parent, rename_new};
use crate::os;

/// The number of attempts, if other processes take the same name or remove the file at the same
/// moment.
const MAX_ATTEMPTS: u32 = 8;

/// Stands in a hidden name for an inode number that is not known.
const UNKNOWN_INODE: u64 = 0;

/// Creates the unfinished file for `path` in `dir`, the directory of `path`. Returns the file and,
/// unless it is anonymous, its temporary path.
pub(super) fn create(path: &Path, dir: &File) -> io::Result<(File, Option<PathBuf>)> {
    // An append-only directory accepts the file, but allows neither renaming nor removing it.
    // The added `.` makes the check follow a symlink to the directory.
    if is_immutable(&parent(path).join(".")) {
        return Err(Errno::PERM.into());
    }
    if let Some(file) = os::anonymous_file(dir, OFlags::empty())?
        && can_link(path, dir)
    {
        // Some file systems have no locks. The file is still safe there, because other runs remove
        // a leftover only if they can lock it.
        let _ = try_lock(&file);
        return Ok((file, None));
    }
    create_hidden(path).map(|(file, tmp)| (file, Some(tmp)))
}

/// Creates the unfinished file with a hidden name.
fn create_hidden(path: &Path) -> io::Result<(File, PathBuf)> {
    let (file, initial_tmp) = with_hidden_name(path, UNKNOWN_INODE, |tmp| File::create_new(tmp))?;
    let _ = try_lock(&file);

    // The inode number is known only now, so rename the file to include it.
    let inode = file.metadata()?.ino();
    match with_hidden_name(path, inode, |tmp| rename_new(&initial_tmp, tmp)) {
        Ok(((), tmp)) => Ok((file, tmp)),
        // The initial name works too, but no later run will recognize it as a leftover.
        Err(_) => Ok((file, initial_tmp)),
    }
}

/// Gives `file` its final name `path`. `tmp` is `None` if the file is anonymous.
pub(super) fn publish(
    file: &File,
    tmp: Option<&Path>,
    path: &Path,
    replace: Replace,
) -> io::Result<()> {
    match (tmp, replace) {
        (None, Replace::Refuse) => os::link_anonymous(file, path),
        (None, Replace::Allow) => {
            let inode = file.metadata()?.ino();
            let ((), tmp) = with_hidden_name(path, inode, |tmp| os::link_anonymous(file, tmp))?;
            fs::rename(&tmp, path).inspect_err(|_| remove(&tmp, file))
        }
        (Some(tmp), Replace::Refuse) => rename_new(tmp, path),
        (Some(tmp), Replace::Allow) => fs::rename(tmp, path),
    }
}

/// Creates a temporary file in the directory `dir`. It vanishes when it is closed, even if the
/// process is killed.
///
/// # Errors
///
/// If the file cannot be created.
pub fn unnamed_file(dir: &Path) -> io::Result<File> {
    if let Some(file) = os::anonymous_file(&File::open(dir)?, OFlags::empty())? {
        return Ok(file);
    }
    let (file, tmp) = create_hidden(&dir.join("unnamed"))?;
    remove(&tmp, &file);
    Ok(file)
}

/// Removes `tmp` if it still names `file`. If this fails, the next run removes it.
pub(super) fn remove(tmp: &Path, file: &File) {
    if is_name_of(tmp, file) {
        let _ = fs::remove_file(tmp);
    }
}

/// Whether the file system and the security policy allow linking an anonymous file into `dir`, the
/// directory of `path`. Finding that out when the output is complete would waste the run.
///
/// The check must not create a name, because a killed run would leave it behind. So it tries to
/// link a file that was opened with `O_EXCL`, which can never be linked. Linux reports that as
/// `ENOENT` only after all permission checks have passed, so `ENOENT` means that linking is
/// allowed.
fn can_link(path: &Path, dir: &File) -> bool {
    let Ok(Some(probe)) = os::anonymous_file(dir, OFlags::EXCL) else {
        return false;
    };
    match with_hidden_name(path, UNKNOWN_INODE, |tmp| os::link_anonymous(&probe, tmp)) {
        // An emulated kernel may ignore `O_EXCL`.
        Ok(((), tmp)) => fs::remove_file(tmp).is_ok(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Calls `make` with random hidden names for `path` until one is free. Returns the result of `make`
/// and that name. `inode` is the inode number of the file, or [`UNKNOWN_INODE`].
fn with_hidden_name<T>(
    path: &Path,
    inode: u64,
    mut make: impl FnMut(&Path) -> io::Result<T>,
) -> io::Result<(T, PathBuf)> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        let random = RandomState::new().hash_one(attempt);
        let mut name = hidden_prefix(path);
        name.push(format!("{inode:x}-{random:016x}.tmp"));
        let tmp = path.with_file_name(name);
        match make(&tmp) {
            Ok(made) => return Ok((made, tmp)),
            Err(error)
                if error.kind() == io::ErrorKind::AlreadyExists && attempt < MAX_ATTEMPTS => {}
            Err(error) => return Err(error),
        }
    }
}

/// The beginning of the hidden names for `path`.
fn hidden_prefix(path: &Path) -> OsString {
    /// The maximum number of bytes that are taken from the name of `path`. A file name has at
    /// most 255.
    const MAX_NAME_BYTES: usize = 200;

    let name = path.file_name().unwrap_or_default().as_bytes();
    let truncated_name = name.get(..MAX_NAME_BYTES).unwrap_or(name);
    let mut prefix = OsString::from(".");
    prefix.push(OsStr::from_bytes(truncated_name));
    prefix.push(".");
    prefix
}

/// Removes the leftovers of killed runs that were writing `path`. Errors are ignored.
pub(super) fn remove_leftovers(path: &Path) {
    let prefix = hidden_prefix(path);
    let Ok(entries) = fs::read_dir(parent(path)) else {
        return;
    };
    for entry in entries.flatten() {
        if let Some(inode) = inode_in_name(&entry.file_name(), &prefix)
            && entry
                .metadata()
                .is_ok_and(|metadata| metadata.ino() == inode)
        {
            let _ = remove_leftover(path, &entry.path());
        }
    }
}

/// The inode number in a hidden name `<prefix><inode>-<random>.tmp`; `None` for any other name.
fn inode_in_name(name: &OsStr, prefix: &OsStr) -> Option<u64> {
    let rest = name.as_bytes().strip_prefix(prefix.as_bytes())?;
    let numbers = str::from_utf8(rest.strip_suffix(b".tmp")?).ok()?;
    let (inode, random) = numbers.split_once('-')?;
    if random.len() != 16 {
        return None;
    }
    u64::from_str_radix(inode, 16).ok()
}

/// Creates and locks an unfinished file with the fixed name `tmp`. Replaces a leftover.
pub(super) fn create_named(path: &Path, tmp: &Path) -> Result<File, PublishError> {
    let io_error = PublishError::creating(path);
    for _ in 0..MAX_ATTEMPTS {
        match File::create_new(tmp) {
            Ok(file) => {
                // Until the file is locked, another run can mistake it for a leftover, and lock
                // or remove it.
                if !try_lock(&file).map_err(&io_error)? {
                    return Err(PublishError::busy(path, tmp));
                }
                if is_name_of(tmp, &file) {
                    inherit_owner(&file, parent(tmp));
                    return Ok(file);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                remove_leftover(path, tmp)?;
            }
            Err(source) => return Err(io_error(source)),
        }
    }
    Err(PublishError::busy(path, tmp))
}

/// Opens and locks the leftover at `tmp`, or creates the file if there is no leftover.
pub(super) fn resume_named(path: &Path, tmp: &Path) -> Result<File, PublishError> {
    match open_leftover(path, tmp, Purpose::Resume)? {
        Some(leftover) => Ok(leftover),
        None => create_named(path, tmp),
    }
}

/// Removes a leftover. Overwriting the file would be unsafe, because an earlier sync of it may have
/// failed.
fn remove_leftover(path: &Path, tmp: &Path) -> Result<(), PublishError> {
    // While this holds the lock, no other run removes or renames the file.
    if let Some(_locked) = open_leftover(path, tmp, Purpose::Remove)? {
        fs::remove_file(tmp).map_err(PublishError::io("replace", tmp))?;
    }
    Ok(())
}

/// Why a leftover is opened.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Resume,
    Remove,
}

/// Opens and locks a leftover; `None` if there is none.
///
/// The file is opened for writing, because NFS requires that for an exclusive lock. If that fails
/// and the file is only to be removed, it is opened read-only.
fn open_leftover(path: &Path, tmp: &Path, purpose: Purpose) -> Result<Option<File>, PublishError> {
    let io_error = PublishError::io("replace", tmp);
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let mut options = OpenOptions::new();
    options.read(true).custom_flags(flags);
    let opened = match options.write(true).open(tmp) {
        Err(_) if purpose == Purpose::Remove => options.write(false).open(tmp),
        opened => opened,
    };

    let file = match if_exists(opened) {
        Ok(None) => return Ok(None),
        Err(_) if fs::symlink_metadata(tmp).is_ok_and(|meta| !meta.is_file()) => {
            return Err(PublishError::occupied(path, tmp));
        }
        Err(source) => return Err(io_error(source)),
        Ok(Some(file)) => file,
    };
    if !file.metadata().map_err(&io_error)?.is_file() {
        return Err(PublishError::occupied(path, tmp));
    }
    if !try_lock(&file).map_err(&io_error)? {
        return Err(PublishError::busy(path, tmp));
    }
    if !is_name_of(tmp, &file) {
        // Another run removed the file before this run locked it.
        return Ok(None);
    }
    Ok(Some(file))
}

/// Locks `file` exclusively. Returns `false` if another run holds the lock.
pub(super) fn try_lock(file: &File) -> io::Result<bool> {
    match file.try_lock() {
        Ok(()) => Ok(true),
        Err(TryLockError::WouldBlock) => Ok(false),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

/// Whether `path` still names the open `file`.
pub(super) fn is_name_of(path: &Path, file: &File) -> bool {
    is_same(fs::symlink_metadata(path), file.metadata())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names_in(dir: &Path) -> Vec<String> {
        let entries = fs::read_dir(dir).expect("a directory");
        entries
            .map(|entry| entry.expect("an entry").file_name())
            .map(|name| name.into_string().expect("a name of ours"))
            .collect()
    }

    #[test]
    fn leftover_temporary_file_is_opened_for_writing_so_that_it_can_be_locked_on_nfs() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        let path = dir.path().join("out.bin");
        let tmp = dir.path().join("out.bin.tmp");
        fs::write(&tmp, "half").expect("written");
        for purpose in [Purpose::Resume, Purpose::Remove] {
            let leftover = open_leftover(&path, &tmp, purpose).expect("nobody holds it");
            let flags = rustix::fs::fcntl_getfl(leftover.expect("there is one")).expect("flags");
            assert!(flags.contains(OFlags::RDWR), "{flags:?}");
        }
    }

    #[test]
    fn temporary_file_is_gone_after_a_write_is_committed_or_cleaned_up() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        let long = "x".repeat(255);
        for name in ["out.bin", long.as_str()] {
            let path = dir.path().join(name);
            let (file, tmp) = create_hidden(&path).expect("it can be made");
            let names = names_in(dir.path());
            assert!(names.len() == 1 && names[0].starts_with('.'), "{names:?}");

            // The file is still locked, so it is not a leftover.
            remove_leftovers(&path);
            assert!(is_name_of(&tmp, &file));

            let publish = |replace| publish(&file, Some(&tmp), &path, replace);
            fs::write(&path, "old").expect("write");
            let refused = publish(Replace::Refuse).map_err(|error| error.kind());
            assert_eq!(refused, Err(io::ErrorKind::AlreadyExists));
            publish(Replace::Allow).expect("it may be replaced");
            assert_eq!(names_in(dir.path()), [name]);
            fs::remove_file(&path).expect("remove");

            // Closing the file releases the lock, as if the run had been killed.
            drop(create_hidden(&path).expect("it can be made"));
            assert_eq!(names_in(dir.path()).len(), 1);
            remove_leftovers(&path);
            assert!(names_in(dir.path()).is_empty());

            let (file, tmp) = create_hidden(&path).expect("it can be made");
            remove(&tmp, &file);
            assert!(names_in(dir.path()).is_empty());
        }
    }
}
