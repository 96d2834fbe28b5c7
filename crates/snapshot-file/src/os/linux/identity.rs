//! Compares files by their device and inode. For a link in `/proc/PID/fd`, this never waits for the
//! server of a network mount.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::fs::{AtFlags, CWD, StatxFlags, makedev, statx};
use rustix::io::Errno;

/// Whether both paths exist and lead to the same file.
pub(crate) fn lead_to_same_file(one: &Path, other: &Path) -> bool {
    device_and_inode(one).is_some_and(|id| device_and_inode(other) == Some(id))
}

fn device_and_inode(path: &Path) -> Option<(u64, u64)> {
    // Neither number ever changes, so the kernel may answer from its cache.
    match statx(CWD, path, AtFlags::STATX_DONT_SYNC, StatxFlags::INO) {
        Ok(file) => Some((
            makedev(file.stx_dev_major, file.stx_dev_minor),
            file.stx_ino,
        )),
        // An old kernel lacks this call, and a container may forbid it.
        Err(Errno::NOSYS) => fs::metadata(path).ok().map(|file| (file.dev(), file.ino())),
        Err(_) => None,
    }
}
