//! An output file that appears complete and durable, or not at all.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::io::Errno;
use rustix::process::{Resource, getrlimit};

use super::destination::{Replace, file_name, final_path};
use super::early_sync::EarlySync;
use super::error::{PublishError, PublishWarning};
use super::moves::PublishStep;
use super::unfinished::{self, is_name_of};
use crate::filesystem::{
    Owner, give_attributes, inherit_owner, is_special, is_synced, open_parent, parent,
};
use crate::os;
use crate::space::{self, SpaceError};

/// After this many appended bytes, the kernel is asked to start writing them to the disk.
///
/// On a machine with two cores, writing and syncing 256 MiB takes 0.15 s this way, and 0.25 s if
/// the sync has to write everything. Values from 4 to 32 MiB are equally good.
const WRITEBACK_INTERVAL_BYTES: u64 = 8 << 20;

/// An output file that is being written. [`commit`](Self::commit) gives it its final name. If it is
/// dropped without a commit, it is removed, unless [`leave_unfinished`](Self::leave_unfinished) was
/// called.
///
/// The unfinished file is anonymous, so that a killed process leaves nothing behind. If the file
/// system does not support that, the file has a hidden name in the same directory, and the next run
/// removes any leftover.
///
/// A file that replaces another gets the old file's mode and, if permitted, its owner, ACL and
/// other extended attributes. A new file that root creates gets the owner of its directory.
///
/// A device or pipe is written directly.
#[derive(Debug)]
pub struct AtomicFile {
    file: File,
    /// The final path, or the path of the device or pipe.
    path: PathBuf,
    target: Target,
    replace: Replace,
    written: u64,
    /// The number of bytes that the kernel was told to start writing to the disk.
    in_writeback: u64,
    /// Syncs in the background, so that the final sync has little left to do.
    early_sync: EarlySync,
    /// The number of bytes of disk space that `reserve` requested.
    reserved: u64,
    /// The file size limit of this process (`ulimit -f`).
    size_limit: Option<u64>,
    // The two flags are atomic because `write_at` changes them from several threads.
    failed: AtomicBool,
    synced: AtomicBool,
    pub(super) warnings: Vec<PublishWarning>,
}

/// What the bytes are written to.
#[derive(Debug)]
pub(super) enum Target {
    /// A device or pipe.
    DeviceOrPipe,
    /// A file in a [`FileSet`](super::FileSet). The set moves the file to its final path.
    SetMember,
    /// A file in the directory `dir`. [`AtomicFile::commit`] gives the file its final name.
    Staged {
        dir: File,
        /// The temporary path; `None` if the file is anonymous.
        tmp: Option<PathBuf>,
        keep_on_drop: bool,
    },
}

impl AtomicFile {
    /// Starts writing a file that will appear at `path`. If `path` is a symlink, the file appears
    /// at its target.
    ///
    /// # Errors
    ///
    /// If the file exists and must not be replaced, or its directory is missing or not writable.
    pub fn create(path: &Path, replace: Replace) -> Result<Self, PublishError> {
        Self::start(path, replace, |path, dir| {
            unfinished::remove_leftovers(path);
            let (file, tmp) =
                unfinished::create(path, dir).map_err(PublishError::creating(path))?;
            inherit_owner(&file, parent(path));
            Ok((file, tmp))
        })
    }

    /// Like [`create`](Self::create), but the unfinished file has the path `tmp`, which must be in
    /// the same directory. The file is locked against other runs. If a killed run left a file at
    /// `tmp`, that file is replaced.
    ///
    /// # Errors
    ///
    /// If [`create`](Self::create) would fail, or another run is writing `tmp`.
    pub fn create_as(path: &Path, tmp: &Path, replace: Replace) -> Result<Self, PublishError> {
        Self::start(path, replace, |path, _| {
            let file = unfinished::create_named(path, tmp)?;
            Ok((file, Some(tmp.to_path_buf())))
        })
    }

    /// Like [`create_as`](Self::create_as), for a `tmp` that no other run uses. It takes no lock,
    /// so it also works on a file system without locks.
    #[doc(hidden)]
    pub fn create_as_unique(path: &Path, tmp: &Path) -> Result<Self, PublishError> {
        Self::start(path, Replace::Allow, |path, _| {
            let file = File::create_new(tmp).map_err(PublishError::creating(path))?;
            inherit_owner(&file, parent(tmp));
            Ok((file, Some(tmp.to_path_buf())))
        })
    }

    /// Opens the unfinished file of an earlier run, or creates it. Its name is the final name
    /// followed by `suffix`. The caller must find out which bytes are already correct, and write
    /// the others with [`write_at`](Self::write_at).
    ///
    /// # Errors
    ///
    /// If [`create`](Self::create) would fail, `path` is a device or pipe, or another run is
    /// writing the file.
    pub fn resume(path: &Path, suffix: &str, replace: Replace) -> Result<Self, PublishError> {
        let file = Self::start(path, replace, |path, _| {
            let mut name = file_name(path)?.to_owned();
            name.push(suffix);
            let tmp = path.with_file_name(name);
            let file = unfinished::resume_named(path, &tmp)?;
            Ok((file, Some(tmp)))
        })?;
        if !file.is_file() {
            return Err(PublishError::occupied(&file.path, &file.path));
        }
        Ok(file)
    }

    /// Opens the output. Unless it is a device or pipe, `open_unfinished` is called with the final
    /// path and its open directory. It returns the unfinished file and its temporary path, if any.
    fn start(
        path: &Path,
        replace: Replace,
        open_unfinished: impl FnOnce(&Path, &File) -> Result<(File, Option<PathBuf>), PublishError>,
    ) -> Result<Self, PublishError> {
        let create_error = PublishError::creating(path);
        if is_special(path).map_err(&create_error)? {
            let file = OpenOptions::new()
                .write(true)
                .open(path)
                .map_err(create_error)?;
            return Ok(Self::new(file, path, Target::DeviceOrPipe, Replace::Refuse));
        }

        let path = final_path(path, replace)?;
        // Reject a path that has no file name.
        file_name(&path)?;
        let dir = open_parent(&path).map_err(PublishError::creating(&path))?;
        let (file, tmp) = open_unfinished(&path, &dir)?;
        let target = Target::Staged {
            dir,
            tmp,
            keep_on_drop: false,
        };
        Ok(Self::new(file, &path, target, replace))
    }

    pub(super) fn new(file: File, path: &Path, target: Target, replace: Replace) -> Self {
        Self {
            file,
            path: path.to_path_buf(),
            target,
            replace,
            written: 0,
            in_writeback: 0,
            early_sync: EarlySync::default(),
            reserved: 0,
            size_limit: getrlimit(Resource::Fsize).current,
            failed: AtomicBool::new(false),
            synced: AtomicBool::new(false),
            warnings: Vec::new(),
        }
    }

    /// The final path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the output is a file, and not a device or pipe. Only files can be read back.
    #[must_use]
    pub fn is_file(&self) -> bool {
        !matches!(self.target, Target::DeviceOrPipe)
    }

    /// The unfinished file, for reading back what was written. Do not write to it.
    #[must_use]
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Keeps the unfinished file when the output is dropped without [`commit`](Self::commit).
    pub fn leave_unfinished(&mut self) {
        if let Target::Staged { keep_on_drop, .. } = &mut self.target {
            *keep_on_drop = true;
        }
    }

    /// The number of appended bytes.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.written
    }

    /// Reserves `bytes` of disk space for the whole output. If the file system cannot do that, this
    /// only checks whether they are free.
    ///
    /// # Errors
    ///
    /// [`PublishError::Space`] if there is too little space.
    pub fn reserve(&mut self, bytes: u64) -> Result<(), PublishError> {
        // A reservation beyond the file size limit would kill the process with SIGXFSZ.
        let exceeds_limit = self.size_limit.is_some_and(|limit| bytes > limit);
        if !self.is_file() || bytes == 0 || exceeds_limit {
            return Ok(());
        }

        let is_disk_full = match os::reserve(&self.file, bytes) {
            Ok(()) => false,
            Err(Errno::NOSPC | Errno::DQUOT) => true,
            Err(_) => space::available(&self.path).is_ok_and(|free| free < bytes),
        };
        // Even a failed reservation may have allocated some space, which must be released.
        self.reserved = self.reserved.max(bytes);
        *self.synced.get_mut() = false;

        if is_disk_full {
            let released = self.release_unused_space();
            let available = released.and_then(|()| space::available(&self.path));
            return Err(PublishError::Space(SpaceError::TooLittle {
                path: self.path.clone(),
                needed: bytes,
                available: available.unwrap_or(0),
            }));
        }
        Ok(())
    }

    /// Appends all of `bytes`.
    ///
    /// # Errors
    ///
    /// If writing fails. Nothing more can be written or committed then.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), PublishError> {
        self.require_no_failure()?;
        self.write_with(bytes, self.written, |mut file| file.write_all(bytes))?;
        self.written += bytes.len() as u64;
        self.start_writeback();
        Ok(())
    }

    /// Calls `write`, which must write `bytes` at `offset`, and marks the output as not synced. Any
    /// error marks the output as failed, which prevents a commit.
    fn write_with(
        &self,
        bytes: &[u8],
        offset: u64,
        write: impl FnOnce(&File) -> io::Result<()>,
    ) -> Result<(), PublishError> {
        self.synced.store(false, Ordering::Relaxed);
        let classify = |error| PublishError::classify("write", &self.path, offset, error);
        self.check_size_limit(offset, bytes)
            .and_then(|()| write(&self.file).map_err(classify))
            .and_then(|()| self.sync_early(bytes.len()))
            .inspect_err(|_| self.failed.store(true, Ordering::Relaxed))
    }

    fn require_no_failure(&self) -> Result<(), PublishError> {
        if self.failed.load(Ordering::Relaxed) {
            let path = self.path.clone();
            return Err(PublishError::Incomplete { path });
        }
        Ok(())
    }

    /// Fails if `bytes` at `offset` exceed the file size limit. The system would kill the process,
    /// without a message.
    fn check_size_limit(&self, offset: u64, bytes: &[u8]) -> Result<(), PublishError> {
        match self.size_limit {
            Some(limit) if self.is_file() && offset.saturating_add(bytes.len() as u64) > limit => {
                let path = self.path.clone();
                Err(PublishError::FileSizeLimit { path, limit })
            }
            _ => Ok(()),
        }
    }

    fn sync_early(&self, length: usize) -> Result<(), PublishError> {
        if !self.is_file() {
            return Ok(());
        }
        let synced = self.early_sync.record_write(&self.file, length);
        synced.map_err(PublishError::syncing(&self.path))
    }

    /// Writes `bytes` at `offset`. Several threads may do this at once. [`written`](Self::written)
    /// does not count these bytes.
    ///
    /// # Errors
    ///
    /// If writing fails. The output cannot be committed then.
    pub fn write_at(&self, bytes: &[u8], offset: u64) -> Result<(), PublishError> {
        self.write_with(bytes, offset, |file| file.write_all_at(bytes, offset))
    }

    /// Lets the disk begin to write, so that the sync has less to do.
    fn start_writeback(&mut self) {
        let length = self.written - self.in_writeback;
        if self.is_file() && length >= WRITEBACK_INTERVAL_BYTES {
            os::start_writeback(&self.file, self.in_writeback, length);
            self.in_writeback = self.written;
        }
    }

    /// Releases reserved space that was not used.
    fn release_unused_space(&mut self) -> io::Result<()> {
        if self.reserved > self.written {
            // Truncating the file to its current length frees the space reserved beyond its end.
            // That length can exceed `written`, because of `write_at` or an earlier run.
            self.file.set_len(self.file.metadata()?.len())?;
        }
        self.reserved = 0;
        Ok(())
    }

    /// Makes the written bytes durable, and copies the mode, owner and attributes from the file
    /// that the output will replace. [`commit`](Self::commit) does this too, so call this only if
    /// you read the output back before committing it.
    ///
    /// # Errors
    ///
    /// If syncing fails. The output cannot be committed then.
    pub fn sync(&mut self) -> Result<(), PublishError> {
        self.require_no_failure()?;
        if *self.synced.get_mut() {
            return Ok(());
        }

        if let Err(source) = self.copy_attributes() {
            let path = self.path.clone();
            self.warnings.push(PublishWarning::Owner { path, source });
        }

        let synced = self
            .early_sync
            .finish()
            .and_then(|()| self.release_unused_space())
            .and_then(|()| self.file.sync_all());
        match synced {
            Ok(()) => {}
            // Pipes and terminals cannot be synced.
            Err(error) if !self.is_file() && error.kind() == io::ErrorKind::InvalidInput => {}
            Err(error) => {
                *self.failed.get_mut() = true;
                return Err(PublishError::syncing(&self.path)(error));
            }
        }
        *self.synced.get_mut() = true;
        Ok(())
    }

    /// Copies the mode, owner and attributes from the file that the output will replace, if any.
    fn copy_attributes(&self) -> io::Result<()> {
        if self.replace == Replace::Allow
            && let Ok(old) = fs::symlink_metadata(&self.path)
            && old.is_file()
        {
            let attributes_result = give_attributes(&self.path, &self.file);
            // Set the owner and mode last, even after an error. If the group cannot be changed, the
            // mode must also restrict the ACL that was just copied.
            let owner_result = Owner::of(&old).give(&self.file);
            return attributes_result.and(owner_result);
        }
        Ok(())
    }

    /// Makes the output durable, and gives it its final name.
    ///
    /// # Errors
    ///
    /// If the commit or an earlier write failed. The output is then removed, except after
    /// [`PublishError::SyncDirectory`] or [`Self::leave_unfinished`].
    pub fn commit(self) -> Result<Vec<PublishWarning>, PublishError> {
        self.commit_watched(|_| Ok(()))
    }

    /// Like [`commit`](Self::commit), but calls the callback `before` ahead of each step. If the
    /// callback fails, the step is skipped and fails with that error.
    #[doc(hidden)]
    pub fn commit_watched(
        mut self,
        mut before: impl FnMut(PublishStep) -> io::Result<()>,
    ) -> Result<Vec<PublishWarning>, PublishError> {
        let path = self.path.clone();
        self.require_no_failure()?;
        before(PublishStep::Sync).map_err(PublishError::syncing(&path))?;
        self.sync()?;

        if let Target::Staged {
            dir,
            tmp,
            keep_on_drop,
        } = &mut self.target
        {
            // Another process may have removed or replaced the temporary file.
            if let Some(tmp) = tmp.take_if(|tmp| !is_name_of(tmp, &self.file)) {
                return Err(PublishError::Lost { path, tmp });
            }
            before(PublishStep::Rename)
                .and_then(|()| unfinished::publish(&self.file, tmp.as_deref(), &path, self.replace))
                .map_err(|source| PublishError::renaming(&path, source))?;
            *keep_on_drop = true;

            let synced = before(PublishStep::SyncDirectory).and_then(|()| dir.sync_all());
            match is_synced(synced) {
                Ok(true) => {}
                // The file system cannot sync directories.
                Ok(false) => self.warnings.push(PublishWarning::Directory { path }),
                Err(source) => return Err(PublishError::SyncDirectory { path, source }),
            }
        }
        Ok(std::mem::take(&mut self.warnings))
    }
}

impl Write for AtomicFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self.append(bytes) {
            Ok(()) => Ok(bytes.len()),
            Err(error) => Err(io::Error::new(error.kind(), error)),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for AtomicFile {
    fn drop(&mut self) {
        if let Target::Staged {
            tmp, keep_on_drop, ..
        } = &self.target
            && !keep_on_drop
            && let Some(tmp) = tmp
        {
            unfinished::remove(tmp, &self.file);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::error::Error;
    use std::os::fd::OwnedFd;

    use super::*;
    use crate::publish::early_sync::SYNC_INTERVAL_BYTES;

    /// The kernel reports a failed write to the disk only once, so the final sync would succeed.
    #[test]
    fn atomic_file_commit_fails_after_a_failed_background_sync() -> Result<(), Box<dyn Error>> {
        let interval = usize::try_from(SYNC_INTERVAL_BYTES)?;
        // The error surfaces in the commit, or in the write that starts the next early sync.
        for later_bytes in [1, interval] {
            let dir = tempfile::tempdir()?;
            let path = dir.path().join("output");
            let mut output = AtomicFile::create(&path, Replace::Refuse)?;

            // A pipe cannot be synced.
            let (_reader, writer) = io::pipe()?;
            let pipe = File::from(OwnedFd::from(writer));
            output.early_sync.record_write(&pipe, interval)?;

            let appended = output.append(&vec![0; later_bytes]);
            let committed = output.commit();
            assert!(committed.is_err(), "{later_bytes}: {appended:?}");
            assert!(!path.exists());
        }
        Ok(())
    }
}
