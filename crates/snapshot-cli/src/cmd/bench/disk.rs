//! The disk of the database, which `bench` should measure and must not fill.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::{fs, io};

use snapshot_file::space;

/// The space in bytes that must stay free for the node, or 10% of the disk if that is less.
const NODE_RESERVE: u64 = 1 << 30;

#[derive(Clone, Copy)]
pub(super) struct DatabaseDisk {
    device: u64,
    /// The size of the file system in bytes.
    size: u64,
}

impl DatabaseDisk {
    pub(super) fn of(db: &Path) -> io::Result<Self> {
        Ok(Self {
            device: fs::metadata(db)?.dev(),
            size: file_system_size(db)?,
        })
    }

    /// Whether `path` is known to be on this disk.
    pub(super) fn holds(self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|metadata| metadata.dev() == self.device)
    }

    /// Checks that `needed` bytes fit into `dir` without endangering a node that uses this disk.
    pub(super) fn require_space(self, dir: &Path, needed: u64) -> io::Result<()> {
        let free = space::available(dir)?;
        if free < needed {
            return Err(io::Error::other(format!("{free} bytes free")));
        }

        // Subvolumes of btrfs share their space, although their device IDs differ. So a file system
        // of exactly the same size may be the same disk.
        let may_share_space = self.holds(dir) || file_system_size(dir)? == self.size;
        let reserve = NODE_RESERVE.min(self.size / 10);
        if may_share_space && free - needed < reserve {
            return Err(io::Error::other(format!(
                "{free} bytes free, but {reserve} must stay free for the node"
            )));
        }
        Ok(())
    }
}

fn file_system_size(path: &Path) -> io::Result<u64> {
    let status = rustix::fs::statvfs(path)?;
    Ok(status.f_blocks.saturating_mul(status.f_frsize))
}
