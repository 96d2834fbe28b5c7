//! Operations on existing files and directories that the standard library lacks: exchanging names,
//! syncing directories, mount points, links, places for temporary files.
//! [`publish`](crate::publish) makes new files.

use std::fs::{File, Metadata, OpenOptions};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use rustix::fs::{Access, CWD, OFlags, RenameFlags, access};
use rustix::io::Errno;

use crate::os;
pub use crate::owner::Owner;
pub(crate) use crate::owner::{create_dir, give_attributes};
#[doc(hidden)]
pub use crate::owner::{create_dir_like_parent, create_dirs, inherit_owner};

/// Checks that `path` is a directory in which this process may create files.
///
/// # Errors
///
/// If it is not, or this cannot be found out. [`is_lasting`] tells which.
pub fn require_writable_dir(path: &Path) -> io::Result<()> {
    if !path.metadata()?.is_dir() {
        return Err(io::ErrorKind::NotADirectory.into());
    }
    Ok(access(path, Access::WRITE_OK | Access::EXEC_OK)?)
}

/// Tries `make` in one directory for temporary files after the other, and returns what it made and
/// where. The directory that the environment names can be missing, full, or read-only in a
/// container. `others` are tried last.
///
/// # Errors
///
/// If `make` fails everywhere. The error says why for each directory.
#[doc(hidden)]
pub fn in_temporary_dir<T>(
    others: impl IntoIterator<Item = PathBuf>,
    make: impl Fn(&Path) -> io::Result<T>,
) -> io::Result<(T, PathBuf)> {
    let mut failed = Vec::new();
    let usual = [env::temp_dir(), "/var/tmp".into(), ".".into()];
    for dir in usual.into_iter().chain(others) {
        match make(&dir) {
            Ok(made) => return Ok((made, dir)),
            Err(error) => failed.push(format!("{}: {error}", dir.display())),
        }
    }
    Err(io::Error::other(failed.join("; ")))
}

/// Whether an error will come again until the path or its permissions change, unlike that of a disk
/// that is full or does not respond.
#[must_use]
pub fn is_lasting(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::NotFound
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::PermissionDenied
            | io::ErrorKind::ReadOnlyFilesystem
            | io::ErrorKind::CrossesDevices
            | io::ErrorKind::Unsupported
    )
}

/// Makes the names in the directory `path` durable, if its file system can do that.
///
/// # Errors
///
/// If the names may be lost. A second attempt could succeed without making them durable.
pub fn sync_dir(path: &Path) -> io::Result<()> {
    is_synced(File::open(path)?.sync_all()).map(drop)
}

/// Whether a sync of a directory succeeded. It is no error if the file system cannot sync
/// directories, because nothing can be done about it.
pub(crate) fn is_synced(synced: io::Result<()>) -> io::Result<bool> {
    match synced {
        Err(error) if !is_unsupported(&error) => Err(error),
        synced => Ok(synced.is_ok()),
    }
}

/// Turns the error that a file or directory does not exist into `None`.
pub(crate) fn if_exists<T>(found: io::Result<T>) -> io::Result<Option<T>> {
    match found {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        found => found.map(Some),
    }
}

/// Opens the directory of `path`, to sync it later. Doing this before anything is written finds a
/// missing permission or descriptor early.
pub(crate) fn open_parent(path: &Path) -> io::Result<File> {
    let flags = OFlags::DIRECTORY.bits().cast_signed();
    OpenOptions::new()
        .read(true)
        .custom_flags(flags)
        .open(parent(path))
}

/// Exchanges the names of two directories by one system call.
///
/// # Errors
///
/// If one is missing, or the file system cannot do that, which [`is_unsupported`] tells.
pub fn exchange(one: &Path, other: &Path) -> io::Result<()> {
    let flags = RenameFlags::EXCHANGE;
    Ok(rustix::fs::renameat_with(CWD, one, CWD, other, flags)?)
}

/// Whether an error says that the file system does not support the operation.
pub fn is_unsupported(error: &io::Error) -> bool {
    // The last two are the same number on Linux, but not on macOS.
    let unsupported = [Errno::INVAL, Errno::NOSYS, Errno::NOTSUP, Errno::OPNOTSUPP];
    Errno::from_io_error(error).is_some_and(|errno| unsupported.contains(&errno))
}

/// Renames `from` to `to`. Fails if `to` exists.
pub(crate) fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    let renamed = rustix::fs::renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE);
    match renamed.map_err(io::Error::from) {
        Err(error) if is_unsupported(&error) => rename_in_steps(from, to),
        renamed => renamed,
    }
}

/// As [`rename_new`], for file systems that have no such operation, like NFS and FUSE.
///
/// A file gets its new name by a hard link, which never replaces anything. For directories, and if
/// the file system has no hard links, this looks whether `to` exists and then renames. A file, or
/// an empty directory, that another process creates in between is replaced.
fn rename_in_steps(from: &Path, to: &Path) -> io::Result<()> {
    if fs::hard_link(from, to).is_ok() {
        // If the old name remains, the next run removes it.
        let _ = fs::remove_file(from);
        return Ok(());
    }
    match fs::symlink_metadata(to) {
        Ok(_) => Err(io::ErrorKind::AlreadyExists.into()),
        Err(_) => fs::rename(from, to),
    }
}

/// The directory that `path` is in.
#[must_use]
pub fn parent(path: &Path) -> &Path {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent,
        Some(_) => Path::new("."),
        None => path,
    }
}

/// Whether `path` is a device, pipe or socket, which is written directly.
///
/// # Errors
///
/// If this cannot be found out. A path that does not exist is no error.
pub fn is_special(path: &Path) -> io::Result<bool> {
    let found = if_exists(fs::metadata(path))?;
    Ok(found.is_some_and(|found| !found.is_file() && !found.is_dir()))
}

/// Whether both paths exist and lead to the same file.
#[must_use]
pub fn is_same_file(one: &Path, other: &Path) -> bool {
    is_same(fs::metadata(one), fs::metadata(other))
}

/// Whether both results are of the same file.
pub(crate) fn is_same(one: io::Result<Metadata>, other: io::Result<Metadata>) -> bool {
    one.is_ok_and(|one| other.is_ok_and(|other| os::is_same_file(&one, &other)))
}

/// Device and inode, which identify a file under all its names.
pub(crate) fn file_id(file: &Metadata) -> (u64, u64) {
    (file.dev(), file.ino())
}

/// The directory of the file that `path` leads to, which need not exist, without links.
///
/// # Errors
///
/// If there is no such directory.
pub fn real_directory(path: &Path) -> io::Result<PathBuf> {
    parent(&end_of_links(path)?).canonicalize()
}

/// The maximum number of links that the kernel follows.
const LINKS: usize = 40;

/// Whether `path` names a file descriptor, as `/dev/fd/5` does, or a file in the directory behind
/// one, as `/dev/fd/5/file` does. The descriptor need not be open.
pub(crate) fn leads_through_descriptor(path: &Path) -> bool {
    links(path).any(|path| {
        os::is_process_directory(parent(&path)) || path.ancestors().skip(2).any(is_descriptors)
    })
}

/// Follows the links that `path` names. The result is no link, and need not exist.
pub(crate) fn end_of_links(path: &Path) -> io::Result<PathBuf> {
    match links(path).enumerate().last() {
        Some((LINKS, _)) | None => Err(Errno::LOOP.into()),
        Some((_, end)) => Ok(end),
    }
}

/// `path` and the targets of its links, one after the other.
fn links(path: &Path) -> impl Iterator<Item = PathBuf> {
    let next = |path: &PathBuf| {
        let target = fs::read_link(path).ok()?;
        Some(parent(path).join(target))
    };
    std::iter::successors(Some(path.to_path_buf()), next).take(LINKS + 1)
}

/// Whether `dir` is the directory of a process's open descriptors.
fn is_descriptors(dir: &Path) -> bool {
    os::is_process_directory(dir) && fs::canonicalize(dir).is_ok_and(|dir| dir.ends_with("fd"))
}

/// Removes the directory `path` with its content, without following links. Removes nothing if there
/// is a mount point in it, because the files there may also be in use under another path.
///
/// # Errors
///
/// If something cannot be removed, or there is a mount point, which the error names.
pub fn remove_tree(path: &Path) -> io::Result<()> {
    require_no_mounts(path)?;
    fs::remove_dir_all(path)
}

/// Fails if `path` or anything in it is a mount point.
///
/// # Errors
///
/// If there is one, or this cannot be found out.
pub fn require_no_mounts(path: &Path) -> io::Result<()> {
    mount_point(path)?.map_or(Ok(()), |mounted| {
        Err(io::Error::new(
            io::ErrorKind::ResourceBusy,
            format!("{} is a mount point; unmount it first", mounted.display()),
        ))
    })
}

/// Finds a mount point among `path` and everything in it.
///
/// # Errors
///
/// If this cannot be found out.
pub fn mount_point(path: &Path) -> io::Result<Option<PathBuf>> {
    if is_mount_point(path)? {
        return Ok(Some(path.to_path_buf()));
    }
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            if let Some(found) = mount_point(&entry?.path())? {
                return Ok(Some(found));
            }
        }
    }
    Ok(None)
}

/// Whether a file system is mounted at the directory `path`, which cannot be renamed then. A bind
/// mount may have the same device as its surroundings, so comparing devices is not enough.
///
/// # Errors
///
/// If this cannot be found out.
pub fn is_mount_point(path: &Path) -> io::Result<bool> {
    if let Some(is_root) = os::is_mount_root(path)? {
        return Ok(is_root);
    }
    Ok(fs::symlink_metadata(path)?.dev() != fs::metadata(parent(path))?.dev())
}

/// Whether `path` has an attribute that forbids to link, rename or remove it (`chattr +i` or `+a`).
/// `false` if the file system does not report attributes.
#[must_use]
pub fn is_immutable(path: &Path) -> bool {
    os::is_immutable(path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rename_in_steps_replaces_nothing() {
        let dir = tempfile::tempdir().expect("a directory for the test");
        let path = |name: &str| dir.path().join(name);
        let rename = |from, to| rename_in_steps(&path(from), &path(to)).map_err(|it| it.kind());
        fs::write(path("a"), "a").expect("write");
        fs::write(path("b"), "b").expect("write");
        assert_eq!(rename("a", "b"), Err(io::ErrorKind::AlreadyExists));
        assert_eq!(fs::read(path("b")).ok().as_deref(), Some(&b"b"[..]));
        assert_eq!(rename("a", "c"), Ok(()));
        assert_eq!(fs::read(path("c")).ok().as_deref(), Some(&b"a"[..]));
        assert!(!path("a").exists());

        // Directories cannot be linked.
        fs::create_dir(path("d")).expect("mkdir");
        fs::create_dir(path("e")).expect("mkdir");
        assert_eq!(rename("d", "e"), Err(io::ErrorKind::AlreadyExists));
        assert_eq!(rename("d", "f"), Ok(()));
        assert!(path("f").is_dir() && !path("d").exists());
    }
}
