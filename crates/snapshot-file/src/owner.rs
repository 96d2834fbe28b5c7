//! Gives a new file the owner, group, mode and extended attributes of the file that it replaces, or
//! the owner of its directory.
//!
//! An operator may run a command as root, while the node runs as another user. The node must still
//! be able to use the files that the command creates.

use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use nix::unistd::User;
use rustix::buffer::{SpareCapacity, spare_capacity};
use rustix::fs::{
    OFlags, XattrFlags, fgetxattr, flistxattr, fremovexattr, fsetxattr, getxattr, listxattr,
};
use rustix::io::Errno;

use crate::os;

/// All bits of a mode that `chmod` sets: the permissions, and setuid, setgid and sticky.
const MODE_BITS: u32 = 0o7777;
const OWNER_BITS: u32 = 0o700;
const GROUP_BITS: u32 = 0o070;
const OTHER_BITS: u32 = 0o007;
const READ_BITS: u32 = 0o444;
const READ_WRITE_BITS: u32 = 0o666;
const OWNER_READ_WRITE: u32 = 0o600;
const SETGID: u32 = 0o2000;

const ROOT_UID: u32 = 0;

/// Owner, group and mode for a new file or directory.
#[derive(Clone, Copy, Debug)]
pub struct Owner {
    uid: u32,
    gid: u32,
    mode: u32,
}

impl Owner {
    /// Copies the owner, group and mode of the file or directory that is replaced. Only a directory
    /// keeps its setuid, setgid and sticky bits.
    pub fn of(replaced: &Metadata) -> Self {
        let mode_mask = if replaced.is_dir() { MODE_BITS } else { 0o777 };
        Self::masked(replaced, mode_mask)
    }

    /// Copies the owner, group and mode of the parent directory, but gives no write permission to
    /// users outside the group. `is_dir` says whether the new entry is a directory.
    pub fn of_parent(parent: &Metadata, is_dir: bool) -> Self {
        let mode_mask = if is_dir { SETGID | 0o775 } else { 0o664 };
        Self::masked(parent, mode_mask)
    }

    /// Chooses the owner, group and mode of a new `LOCK` file in the database's directory `dir`.
    /// `db_file` is any file of that database.
    ///
    /// RocksDB opens `LOCK` for writing, or creates it. So every user who may create it must be
    /// able to write it, even if the database's files are read-only or belong to another user.
    pub(crate) fn of_lock(dir: &Metadata, db_file: &Metadata) -> Self {
        // The lock should belong to the node's user. Root can open it in any case, so if root owns
        // the directory, the owner of the files is the better guess.
        let uid = if dir.uid() == ROOT_UID {
            db_file.uid()
        } else {
            dir.uid()
        };
        Self {
            uid,
            gid: dir.gid(),
            mode: OWNER_READ_WRITE | (dir.mode() & READ_WRITE_BITS) | (db_file.mode() & READ_BITS),
        }
    }

    fn masked(template: &Metadata, mode_mask: u32) -> Self {
        Self {
            uid: template.uid(),
            gid: template.gid(),
            mode: template.mode() & mode_mask,
        }
    }

    /// Sets the owner, group and mode of `file`. If the group cannot be changed, the file's current
    /// group gets only the permissions that all other users have.
    ///
    /// # Errors
    ///
    /// If the owner, group or mode cannot be set. The file is still usable. A failure to set the
    /// owner is ignored if the intended owner has the same access through the group.
    pub fn give(self, file: &File) -> io::Result<()> {
        let current = file.metadata()?;
        let mut mode = self.mode;
        let mut chown_result = Ok(());
        if (self.uid, self.gid) != (current.uid(), current.gid()) {
            chown_result = fchown(file, Some(self.uid), Some(self.gid));
            // A user who may not change the owner may still be allowed to change the group.
            let has_group = chown_result.is_ok()
                || self.gid == current.gid()
                || fchown(file, None, Some(self.gid)).is_ok();
            if !has_group {
                // The group permissions were meant for a different group.
                let others_as_group = (mode & OTHER_BITS) << 3;
                mode = (mode & !GROUP_BITS) | others_as_group;
            } else if self.owner_has_access_through_group() {
                chown_result = Ok(());
            }
        }

        if file.metadata()?.mode() & MODE_BITS != mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        chown_result
    }

    /// Whether the intended owner has all of its permissions through the group, and so need not own
    /// the file. That is the case on a Kubernetes volume with `fsGroup`.
    fn owner_has_access_through_group(self) -> bool {
        let owner_permissions = (self.mode & OWNER_BITS) >> 6;
        let group_permissions = (self.mode & GROUP_BITS) >> 3;
        let owner_only_permissions = owner_permissions & !group_permissions;
        if owner_only_permissions != 0 {
            return false;
        }
        if self.uid == ROOT_UID {
            return true;
        }

        match User::from_uid(self.uid.into()) {
            // A user with another primary group might not be a member of this group.
            Ok(Some(user)) => user.gid.as_raw() == self.gid,
            // A container may have no user database at all, so assume that the user is a member.
            Ok(None) | Err(_) => true,
        }
    }

    /// Like [`Self::give`], but returns `false` if this user may not change the owner.
    ///
    /// # Errors
    ///
    /// If something could not be changed for another reason.
    pub fn give_if_permitted(self, file: &File) -> io::Result<bool> {
        // `InvalidInput` means that the owner's ID is not mapped in this user namespace.
        let not_permitted = [io::ErrorKind::PermissionDenied, io::ErrorKind::InvalidInput];
        match self.give(file) {
            Ok(()) => Ok(true),
            Err(error) if not_permitted.contains(&error.kind()) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// If root has created `file` in another user's directory `dir`, gives it the owner and group of
/// `dir`. Otherwise one run with sudo could leave files that block the service user. A failure is
/// ignored, because the file is still usable.
#[doc(hidden)]
pub fn inherit_owner(file: &File, dir: &Path) {
    if !rustix::process::geteuid().is_root() {
        return;
    }
    let Ok(dir) = fs::metadata(dir) else {
        return;
    };
    if dir.uid() == ROOT_UID {
        return;
    }

    // A file with a second hard link existed before, so its owner must not change.
    let is_new = file
        .metadata()
        .is_ok_and(|metadata| metadata.is_dir() || metadata.nlink() <= 1);
    if is_new {
        let _ = fchown(file, Some(dir.uid()), Some(dir.gid()));
    }
}

/// Creates a directory, and calls [`inherit_owner`] on it.
pub(crate) fn create_dir(path: &Path) -> io::Result<()> {
    fs::create_dir(path)?;
    if let Ok(dir) = open_new_dir(path) {
        inherit_owner(&dir, &path.join(".."));
    }
    Ok(())
}

/// Creates a directory and its missing parents, and calls [`inherit_owner`] on each new directory.
///
/// # Errors
///
/// If a directory cannot be created.
#[doc(hidden)]
pub fn create_dirs(path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        create_dirs(parent)?;
    }
    match create_dir(path) {
        // Another process may have created it concurrently.
        Err(_) if path.is_dir() => Ok(()),
        result => result,
    }
}

/// Creates the directory `path`, unless it exists, with the owner, group and mode of its parent. So
/// a group that may write to the parent may write to `path`, whatever the umask is.
///
/// # Errors
///
/// If the directory cannot be created.
#[doc(hidden)]
pub fn create_dir_like_parent(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    fs::create_dir(path)?;

    let is_dir = true;
    let owner = Owner::of_parent(&fs::metadata(path.join(".."))?, is_dir);
    owner.give_if_permitted(&open_new_dir(path)?).map(drop)
}

/// Opens a directory that this process has created. Fails if a symlink has replaced it.
fn open_new_dir(path: &Path) -> io::Result<File> {
    let flags = (OFlags::DIRECTORY | OFlags::NOFOLLOW).bits().cast_signed();
    File::options().read(true).custom_flags(flags).open(path)
}

/// Gives `file` the extended attributes of the file at `path`, which include its ACL and SELinux
/// label, and removes all others.
///
/// # Errors
///
/// The first error. The remaining attributes are changed nevertheless.
pub(crate) fn give_attributes(path: &Path, file: &File) -> io::Result<()> {
    /// The kernel computes these attributes from a file's content, so they must not be copied.
    const COMPUTED_BY_KERNEL: [&[u8]; 2] = [b"security.ima", b"security.evm"];

    // Visit the attributes of both files. In these lists, each name ends with a NUL byte.
    let source_names = read_xattr(|buffer| listxattr(path, buffer))?.unwrap_or_default();
    let target_names = read_xattr(|buffer| flistxattr(file, buffer))?.unwrap_or_default();
    let names = [source_names, target_names].concat();

    let mut result = Ok(());
    for name in names.split(|byte| *byte == 0) {
        if name.is_empty() || COMPUTED_BY_KERNEL.contains(&name) {
            continue;
        }
        let copied = copy_attribute(path, file, name);
        result = result.and(copied);
    }
    result
}

/// Copies the attribute `name` from `source` to `target`, or removes it if `source` lacks it.
fn copy_attribute(source: &Path, target: &File, name: &[u8]) -> io::Result<()> {
    let wanted = read_xattr(|buffer| getxattr(source, name, buffer))?;
    let current = read_xattr(|buffer| fgetxattr(target, name, buffer))?;
    if wanted == current {
        return Ok(());
    }
    match wanted {
        Some(value) => fsetxattr(target, name, &value, XattrFlags::empty())?,
        None => fremovexattr(target, name)?,
    }
    Ok(())
}

/// Runs the system call `read`, which fills a buffer with an attribute's value or a list of names.
/// Returns `None` if the attribute is missing, or the file system has no extended attributes.
fn read_xattr(
    read: impl FnOnce(SpareCapacity<'_, u8>) -> Result<usize, Errno>,
) -> io::Result<Option<Vec<u8>>> {
    /// The maximum length of a value, and of a list of names, on Linux.
    const LIMIT: usize = 64 << 10;

    let mut bytes = Vec::with_capacity(LIMIT);
    match read(spare_capacity(&mut bytes)) {
        Ok(_) => Ok(Some(bytes)),
        Err(os::NO_ATTRIBUTE | Errno::NOTSUP) => Ok(None),
        Err(errno) => Err(errno.into()),
    }
}
