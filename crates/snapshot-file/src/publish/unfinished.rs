//! The unfinished file of an output, until it gets its final name.
//!
//! If possible the file has no name (`O_TMPFILE`), so that a killed run leaves nothing. When it is
//! complete, it is linked to its final path. A link cannot replace an existing file, but a rename
//! can; then the file is first linked to a hidden name, `.<name>.<inode>-<random>.tmp`, and
//! renamed.
//!
//! If the file system has no files without a name, the file has a hidden name from the beginning. A
//! killed run leaves it, and the next run with the same output removes it. The inode number in the
//! name, and a lock that every living run holds, make sure that only such a leftover is removed.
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
const ROUNDS: u32 = 8;

/// Creates the unfinished file of `path` in `dir`, the directory of `path`. Returns its name, if it
/// has one.
pub(super) fn create(path: &Path, dir: &File) -> io::Result<(File, Option<PathBuf>)> {
    // An append-only directory accepts the file, but allows neither renaming nor removing it.
    if is_immutable(&parent(path).join(".")) {
        return Err(Errno::PERM.into());
    }
    if let Some(file) = os::anonymous_file(dir, OFlags::empty())?
        && can_link(path, dir)
    {
        // Some file systems have no locks. Leftovers then remain, because nothing removes a file
        // without locking it.
        let _ = try_lock(&file);
        return Ok((file, None));
    }
    hidden(path).map(|(file, tmp)| (file, Some(tmp)))
}

/// Creates the unfinished file with a hidden name.
fn hidden(path: &Path) -> io::Result<(File, PathBuf)> {
    let (file, first) = with_hidden_name(path, 0, |tmp| File::create_new(tmp))?;
    let _ = try_lock(&file);
    // The inode number is known only now. If the rename fails, a leftover of this file is never
    // removed.
    let inode = file.metadata()?.ino();
    let named = with_hidden_name(path, inode, |tmp| rename_new(&first, tmp));
    Ok((file, named.map_or(first, |((), tmp)| tmp)))
}

/// Gives `file`, whose name is `tmp` if it has one, the name `path`.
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
    let (file, tmp) = hidden(&dir.join("unnamed"))?;
    remove(&tmp, &file);
    Ok(file)
}

/// Removes `tmp` if it is still `file`. If this fails, the next run removes it.
pub(super) fn remove(tmp: &Path, file: &File) {
    if is_name_of(tmp, file) {
        let _ = fs::remove_file(tmp);
    }
}

/// Whether the file system and the security policy allow linking an anonymous file into `dir`, the
/// directory of `path`. Finding that out when the output is complete would waste the run.
///
/// The test creates no name, which a kill would leave behind: a file opened with `O_EXCL` can never
/// be linked, but Linux reports that, as `ENOENT`, only after all permission checks.
fn can_link(path: &Path, dir: &File) -> bool {
    let Ok(Some(probe)) = os::anonymous_file(dir, OFlags::EXCL) else {
        return false;
    };
    match with_hidden_name(path, 0, |tmp| os::link_anonymous(&probe, tmp)) {
        // An emulated kernel may ignore `O_EXCL`.
        Ok(((), tmp)) => fs::remove_file(tmp).is_ok(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Calls `make` with hidden names for `path` until one is free. `inode` is the inode number of the
/// file, or 0 if it is not known yet.
fn with_hidden_name<T>(
    path: &Path,
    inode: u64,
    mut make: impl FnMut(&Path) -> io::Result<T>,
) -> io::Result<(T, PathBuf)> {
    let mut round = 0;
    loop {
        round += 1;
        let random = RandomState::new().hash_one(round);
        let mut name = hidden_prefix(path);
        name.push(format!("{inode:x}-{random:016x}.tmp"));
        let tmp = path.with_file_name(name);
        match make(&tmp) {
            Ok(made) => return Ok((made, tmp)),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && round < ROUNDS => {}
            Err(error) => return Err(error),
        }
    }
}

/// The beginning of the hidden names for `path`.
fn hidden_prefix(path: &Path) -> OsString {
    /// The maximum number of bytes that are taken from the name of `path`. A file name has at
    /// most 255.
    const KEPT: usize = 200;

    let name = path.file_name().unwrap_or_default().as_bytes();
    let kept = name.get(..KEPT).unwrap_or(name);
    let mut prefix = OsString::from(".");
    prefix.push(OsStr::from_bytes(kept));
    prefix.push(".");
    prefix
}

/// Removes the hidden files that killed runs with the output `path` left, as far as possible.
pub(super) fn remove_leftovers(path: &Path) {
    let prefix = hidden_prefix(path);
    let Ok(entries) = fs::read_dir(parent(path)) else {
        return;
    };
    for entry in entries.flatten() {
        if let Some(inode) = inode_in_name(&entry.file_name(), &prefix)
            && entry.metadata().is_ok_and(|found| found.ino() == inode)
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
    let fail = PublishError::creating(path);
    for _ in 0..ROUNDS {
        match File::create_new(tmp) {
            // Before the file was locked here, another run may have taken it for a leftover.
            Ok(file) if !try_lock(&file).map_err(&fail)? => break,
            Ok(file) if is_name_of(tmp, &file) => {
                inherit_owner(&file, parent(tmp));
                return Ok(file);
            }
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                remove_leftover(path, tmp)?;
            }
            Err(source) => return Err(fail(source)),
        }
    }
    Err(PublishError::busy(path, tmp))
}

/// As [`create_named`], but continues a leftover.
pub(super) fn resume_named(path: &Path, tmp: &Path) -> Result<File, PublishError> {
    let leftover = open_leftover(path, tmp, Purpose::Resume)?;
    leftover.map_or_else(|| create_named(path, tmp), Ok)
}

/// Removes a leftover. It is not overwritten instead, because an earlier sync of this file may have
/// failed.
fn remove_leftover(path: &Path, tmp: &Path) -> Result<(), PublishError> {
    // While this holds the lock, no other run removes or renames the file.
    if let Some(_locked) = open_leftover(path, tmp, Purpose::Remove)? {
        fs::remove_file(tmp).map_err(PublishError::io("replace", tmp))?;
    }
    Ok(())
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Resume,
    Remove,
}

/// Opens and locks a leftover; `None` if there is none.
///
/// It is opened for writing, since NFS can lock no other file. To remove a file that this user may
/// not write to, opening it for reading is enough.
fn open_leftover(path: &Path, tmp: &Path, purpose: Purpose) -> Result<Option<File>, PublishError> {
    let fail = PublishError::io("replace", tmp);
    let flags = (OFlags::NOFOLLOW | OFlags::NONBLOCK).bits().cast_signed();
    let open = |write| {
        let mut options = OpenOptions::new();
        options.read(true).write(write).custom_flags(flags);
        options.open(tmp)
    };
    let opened = match open(true) {
        Err(_) if purpose == Purpose::Remove => open(false),
        opened => opened,
    };
    let file = match if_exists(opened) {
        Ok(None) => return Ok(None),
        Err(_) if fs::symlink_metadata(tmp).is_ok_and(|meta| !meta.is_file()) => {
            return Err(PublishError::occupied(path, tmp));
        }
        Err(source) => return Err(fail(source)),
        Ok(Some(file)) => file,
    };
    if !file.metadata().map_err(&fail)?.is_file() {
        return Err(PublishError::occupied(path, tmp));
    }
    if !try_lock(&file).map_err(&fail)? {
        return Err(PublishError::busy(path, tmp));
    }
    // Another run may just have removed it.
    Ok(is_name_of(tmp, &file).then_some(file))
}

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
    fn a_leftover_is_locked_by_a_descriptor_open_for_writing_as_nfs_demands() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        let (path, tmp) = (dir.path().join("out.bin"), dir.path().join("out.bin.tmp"));
        fs::write(&tmp, "half").expect("written");
        for purpose in [Purpose::Resume, Purpose::Remove] {
            let leftover = open_leftover(&path, &tmp, purpose).expect("nobody holds it");
            let flags = rustix::fs::fcntl_getfl(leftover.expect("there is one")).expect("flags");
            assert!(flags.contains(OFlags::RDWR), "{flags:?}");
        }
    }

    #[test]
    fn without_nameless_files_a_hidden_name_serves_and_is_cleaned_up() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        let long = "x".repeat(255);
        for name in ["out.bin", long.as_str()] {
            let path = dir.path().join(name);
            let (file, tmp) = hidden(&path).expect("it can be made");
            let names = names_in(dir.path());
            assert!(names.len() == 1 && names[0].starts_with('.'), "{names:?}");
            // The run is alive, so nothing is removed.
            remove_leftovers(&path);
            assert!(is_name_of(&tmp, &file));
            let publish = |replace| publish(&file, Some(&tmp), &path, replace);
            fs::write(&path, "old").expect("write");
            let refused = publish(Replace::Refuse).map_err(|error| error.kind());
            assert_eq!(refused, Err(io::ErrorKind::AlreadyExists));
            publish(Replace::Allow).expect("it may be replaced");
            assert_eq!(names_in(dir.path()), [name]);
            fs::remove_file(&path).expect("remove");

            // A run that was killed.
            drop(hidden(&path).expect("it can be made"));
            assert_eq!(names_in(dir.path()).len(), 1);
            remove_leftovers(&path);
            assert!(names_in(dir.path()).is_empty());

            let (file, tmp) = hidden(&path).expect("it can be made");
            remove(&tmp, &file);
            assert!(names_in(dir.path()).is_empty());
        }
    }
}
