//! The partial file into which a snapshot is downloaded.
//!
//! The file is called `<name>.part` until it is complete, and a later run can resume from it. A
//! caller that needs only the snapshot's header uses a file in memory instead.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use snapshot_file::publish::{AtomicFile, PublishError, PublishWarning, Replace};
use snapshot_file::{os, space};

/// The suffix of a partial file's name.
const SUFFIX: &str = ".part";

/// The size in bytes of the blocks that `stat` counts.
const STAT_BLOCK_SIZE: u64 = 512;

/// A partial file, to which several threads can write at once. Dropping it removes the file, unless
/// [`Self::keep`], [`Self::abandon`] or [`Self::commit`] is used.
pub(super) struct Part {
    pub(super) file: File,
    /// The path of the finished file, for errors.
    pub(super) path: PathBuf,
    /// The length of the file when it was opened, which an earlier attempt had left.
    pub(super) leftover: u64,
    /// The handle that renames the complete file into place. `None` for a file in memory.
    atomic_file: Option<AtomicFile>,
}

impl Part {
    /// Opens or creates `<path>.part`, and locks it. Existing content is preserved.
    pub(super) fn open(path: &Path, replace: Replace) -> Result<Self, PublishError> {
        let atomic_file = AtomicFile::resume(path, SUFFIX, replace)?;
        let open_failed = || failed("open the partial download of", path);
        let file = atomic_file.file().try_clone().map_err(open_failed())?;
        let leftover = file.metadata().map_err(open_failed())?.len();
        Ok(Self {
            file,
            path: atomic_file.path().to_path_buf(),
            leftover,
            atomic_file: Some(atomic_file),
        })
    }

    /// Creates a file in memory, for a download that stops after the snapshot's header.
    pub(super) fn in_memory() -> io::Result<Self> {
        Ok(Self {
            file: os::memory_file()?,
            path: "a file in memory".into(),
            leftover: 0,
            atomic_file: None,
        })
    }

    /// Whether the download is to stop after the snapshot's header.
    pub(super) const fn is_header_only(&self) -> bool {
        self.atomic_file.is_none()
    }

    /// Prepares the file for a snapshot of `size` bytes. Fails unless the file system has room for
    /// the rest of the snapshot plus `extra` bytes.
    pub(super) fn prepare(&self, size: u64, extra: u64) -> Result<(), PublishError> {
        if self.is_header_only() {
            return Ok(());
        }
        let allocated = self
            .truncate_to(size)
            .map_err(failed("resize", &self.path))?;
        let missing = size.saturating_sub(allocated);
        space::require(&self.path, missing.saturating_add(extra))?;
        Ok(())
    }

    /// Truncates the file to `size` bytes if an earlier download has left it longer. Returns the
    /// disk space that the file then occupies, which excludes its holes.
    fn truncate_to(&self, size: u64) -> io::Result<u64> {
        if self.file.metadata()?.len() > size {
            self.file.set_len(size)?;
        }
        Ok(self.file.metadata()?.blocks() * STAT_BLOCK_SIZE)
    }

    pub(super) fn write(&self, bytes: &[u8], offset: u64) -> Result<(), PublishError> {
        match &self.atomic_file {
            Some(file) => file.write_at(bytes, offset),
            None => self
                .file
                .write_all_at(bytes, offset)
                .map_err(failed("write to", &self.path)),
        }
    }

    /// Leaves the partial file on disk for the next run.
    pub(super) fn keep(mut self) {
        if let Some(file) = &mut self.atomic_file {
            file.leave_unfinished();
        }
    }

    /// Like [`Self::keep`], but also unlocks the file, so that this run can open it again. Readers
    /// of the download have duplicates of the file descriptor, which would otherwise hold the lock.
    pub(super) fn abandon(self) {
        // If this fails, the next attempt reports that the file is locked.
        let _ = self.file.unlock();
        self.keep();
    }

    /// Renames the complete file to its final path.
    pub(super) fn commit(self) -> Result<Vec<PublishWarning>, PublishError> {
        let Some(mut file) = self.atomic_file else {
            return Ok(Vec::new());
        };
        // Keep the partial file if the rename fails, for example because another file has taken the
        // name. The next run then need not download it again.
        file.leave_unfinished();
        file.commit()
    }
}

/// Returns a function for `map_err` that adds the failed `action` and `path` to an I/O error.
pub(super) fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> PublishError {
    let path = path.to_path_buf();
    move |source| PublishError::Io {
        action,
        path,
        source,
    }
}
