//! Gives a new file the owner, group, mode and extended attributes of the file that it replaces, or
//! the owner of its directory.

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

/// Owner, group and mode for a new file or directory.
#[derive(Clone, Copy, Debug)]
pub struct Owner {
    uid: u32,
    gid: u32,
    mode: u32,
}

impl Owner {
    /// Takes them from the file or directory that is replaced.
    pub fn of(replaced: &Metadata) -> Self {
        let kept = if replaced.is_dir() { 0o7777 } else { 0o777 };
        Self::masked(replaced, kept)
    }

    /// Takes them from the directory in which the new file or directory appears, without write
    /// permission for all users.
    pub fn of_parent(parent: &Metadata, is_dir: bool) -> Self {
        Self::masked(parent, if is_dir { 0o2775 } else { 0o664 })
    }

    /// Chooses them for a new `LOCK` in the database's directory `dir`. `files` is any file of that
    /// database.
    ///
    /// RocksDB opens `LOCK` for writing, or creates it. So every user who may create it must be
    /// able to write it, even if the database's files are read-only or belong to another user.
    pub(crate) fn of_lock(dir: &Metadata, files: &Metadata) -> Self {
        // Root needs no permission, so the files are the better guess at the node's user.
        let uid = if dir.uid() == 0 {
            files.uid()
        } else {
            dir.uid()
        };
        Self {
            uid,
            gid: dir.gid(),
            mode: 0o600 | (dir.mode() & 0o666) | (files.mode() & 0o444),
        }
    }

    fn masked(like: &Metadata, kept: u32) -> Self {
        Self {
            uid: like.uid(),
            gid: like.gid(),
            mode: like.mode() & kept,
        }
    }

    /// Changes owner, group and mode of `file`. If the user may not give the file to the group,
    /// another group does not get the permissions of that group.
    ///
    /// # Errors
    ///
    /// If something could not be changed, unless the group gives the owner the same access. The
    /// file is usable nevertheless.
    pub fn give(self, file: &File) -> io::Result<()> {
        let found = file.metadata()?;
        let mut mode = self.mode;
        let mut owned = Ok(());
        if (self.uid, self.gid) != (found.uid(), found.gid()) {
            owned = fchown(file, Some(self.uid), Some(self.gid));
            let has_group = owned.is_ok()
                || self.gid == found.gid()
                || fchown(file, None, Some(self.gid)).is_ok();
            if !has_group {
                // The group that the file has now gets the permissions of all other users.
                mode = mode & !0o70 | (mode & 0o7) << 3;
            } else if self.is_shared_by_group() {
                owned = Ok(());
            }
        }
        if file.metadata()?.mode() & 0o7777 != mode {
            file.set_permissions(Permissions::from_mode(mode))?;
        }
        owned
    }

    /// Whether the owner needs only the group, as on a Kubernetes volume with `fsGroup`. A user of
    /// this machine with another primary group may not be a member.
    fn is_shared_by_group(self) -> bool {
        let group_has_owner_access = (self.mode >> 3) & !self.mode & 0o70 == 0;
        let is_outsider = || match User::from_uid(self.uid.into()) {
            Ok(Some(user)) => user.gid.as_raw() != self.gid,
            // A container may have no user database at all.
            Ok(None) | Err(_) => false,
        };
        group_has_owner_access && (self.uid == 0 || !is_outsider())
    }

    /// As [`Self::give`], but returns `false` if this user may not change the owner.
    ///
    /// # Errors
    ///
    /// If something could not be changed for another reason.
    pub fn give_if_permitted(self, file: &File) -> io::Result<bool> {
        // `InvalidInput` means that the user namespace does not have the owner.
        let not_permitted = [io::ErrorKind::PermissionDenied, io::ErrorKind::InvalidInput];
        match self.give(file) {
            Err(error) if not_permitted.contains(&error.kind()) => Ok(false),
            given => given.map(|()| true),
        }
    }
}

/// If root has created `file` in another user's directory `dir`, gives it the owner and group of
/// `dir`. Otherwise one run with sudo could leave files that block the service user. A failure is
/// ignored, because the file is still usable.
#[doc(hidden)]
pub fn inherit_owner(file: &File, dir: &Path) {
    if rustix::process::geteuid().is_root()
        && let Ok(dir) = fs::metadata(dir)
        && dir.uid() != 0
        // A file with another name is not new, and must not be given away.
        && file.metadata().is_ok_and(|it| it.is_dir() || it.nlink() <= 1)
    {
        let _ = fchown(file, Some(dir.uid()), Some(dir.gid()));
    }
}

/// As [`fs::create_dir`], with [`inherit_owner`].
pub(crate) fn create_dir(path: &Path) -> io::Result<()> {
    fs::create_dir(path)?;
    if let Ok(dir) = open_new_dir(path) {
        inherit_owner(&dir, &path.join(".."));
    }
    Ok(())
}

/// As [`fs::create_dir_all`], with [`inherit_owner`] for each new directory.
///
/// # Errors
///
/// If a directory cannot be created.
#[doc(hidden)]
pub fn create_dirs(path: &Path) -> io::Result<()> {
    if path.as_os_str().is_empty() || path.is_dir() {
        return Ok(());
    }
    path.parent().map_or(Ok(()), create_dirs)?;
    // Another process may have created it concurrently.
    create_dir(path).or_else(|error| if path.is_dir() { Ok(()) } else { Err(error) })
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

    let owner = Owner::of_parent(&fs::metadata(path.join(".."))?, true);
    owner.give_if_permitted(&open_new_dir(path)?).map(drop)
}

/// Opens a directory that this process has created, unless a symlink has replaced it.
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
    /// The kernel computes these attributes from the content.
    const OF_CONTENT: [&[u8]; 2] = [b"security.ima", b"security.evm"];

    let old = attribute(|names| listxattr(path, names))?;
    let new = attribute(|names| flistxattr(file, names))?;
    let names: Vec<u8> = [old, new].into_iter().flatten().flatten().collect();
    let mut given = Ok(());
    for name in names.split(|byte| *byte == 0) {
        if name.is_empty() || OF_CONTENT.contains(&name) {
            continue;
        }
        let give = || -> io::Result<()> {
            let old = attribute(|value| getxattr(path, name, value))?;
            let new = attribute(|value| fgetxattr(file, name, value))?;
            match old {
                _ if old == new => {}
                Some(value) => fsetxattr(file, name, &value, XattrFlags::empty())?,
                None => fremovexattr(file, name)?,
            }
            Ok(())
        };
        given = given.and(give());
    }
    given
}

/// Reads extended attributes by the system call `read`; `None` if the attribute or the support for
/// attributes is missing.
fn attribute(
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
