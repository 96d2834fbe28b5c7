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

/// The kernel is told to start writing after each of this many bytes. On the 2-core machine of the
/// measurements, writing and syncing 256 MiB takes 0.15 s this way, and 0.25 s if the sync has to
/// write everything; 4 to 32 MiB are equally good.
const WRITEBACK_STRIDE: u64 = 8 << 20;

/// An output file that is being written. It appears by [`commit`](Self::commit); if it is dropped
/// before, it is removed, unless [`leave_unfinished`](Self::leave_unfinished) was called.
///
/// Until then the file has no name, so that a killed run leaves nothing. If the file system cannot
/// do that, it has a hidden name in the same directory, and the next run removes what is left. If
/// it replaces a file, it gets that file's mode and, if permitted, its owner, ACL and other
/// extended attributes. A new file of root gets the owner of its directory. A device or pipe is
/// written directly.
#[derive(Debug)]
pub struct AtomicFile {
    file: File,
    /// The final path, or the path of the device or pipe.
    path: PathBuf,
    place: Place,
    replace: Replace,
    written: u64,
    /// The number of bytes that the kernel was told to start writing to the disk.
    in_writeback: u64,
    early_sync: EarlySync,
    reserved: u64,
    /// The maximum size of a file of this process.
    limit: Option<u64>,
    // These are atomic because `write_at` changes them from several threads.
    failed: AtomicBool,
    synced: AtomicBool,
    pub(super) warnings: Vec<PublishWarning>,
}

/// What the bytes are written to.
#[derive(Debug)]
pub(super) enum Place {
    Direct,
    /// A file of a [`FileSet`](super::FileSet), which gives it its name.
    Member,
    /// A file in the directory `dir` that gets its name by [`AtomicFile::commit`].
    Staged {
        dir: File,
        /// The name until then; `None` if the file has none.
        tmp: Option<PathBuf>,
        /// Whether the file stays when the output is dropped.
        stays: bool,
    },
}

impl AtomicFile {
    /// Begins the file at `path`, or the one that `path` links to.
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

    /// As [`create`](Self::create), with the name `tmp`, in the same directory, for the unfinished
    /// file. A lock on it keeps other runs away. The unfinished file of a killed run is replaced.
    ///
    /// # Errors
    ///
    /// As [`create`](Self::create), or if another run is writing it.
    pub fn create_as(path: &Path, tmp: &Path, replace: Replace) -> Result<Self, PublishError> {
        Self::start(path, replace, |path, _| {
            let file = unfinished::create_named(path, tmp)?;
            Ok((file, Some(tmp.to_path_buf())))
        })
    }

    /// Continues the unfinished file of an earlier run, or begins one. Its name is that of the
    /// output with `suffix`. The caller finds out which bytes are already right, and writes the
    /// others by [`write_at`](Self::write_at).
    ///
    /// # Errors
    ///
    /// As [`create`](Self::create), if `path` is a device or pipe, or if another run is writing the
    /// file.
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

    fn start(
        path: &Path,
        replace: Replace,
        create: impl FnOnce(&Path, &File) -> Result<(File, Option<PathBuf>), PublishError>,
    ) -> Result<Self, PublishError> {
        let fail = PublishError::creating(path);
        if is_special(path).map_err(&fail)? {
            let file = OpenOptions::new().write(true).open(path).map_err(fail)?;
            return Ok(Self::new(file, path, Place::Direct, Replace::Refuse));
        }
        let path = final_path(path, replace)?;
        file_name(&path)?;
        let dir = open_parent(&path).map_err(PublishError::creating(&path))?;
        let (file, tmp) = create(&path, &dir)?;
        let stays = false;
        let place = Place::Staged { dir, tmp, stays };
        Ok(Self::new(file, &path, place, replace))
    }

    pub(super) fn new(file: File, path: &Path, place: Place, replace: Replace) -> Self {
        Self {
            file,
            path: path.to_path_buf(),
            place,
            replace,
            written: 0,
            in_writeback: 0,
            early_sync: EarlySync::default(),
            reserved: 0,
            limit: getrlimit(Resource::Fsize).current,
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
        !matches!(self.place, Place::Direct)
    }

    /// The unfinished file, for reading back what was written. Do not write to it.
    #[must_use]
    pub fn file(&self) -> &File {
        &self.file
    }

    /// Keeps the unfinished file when the output is dropped without [`commit`](Self::commit).
    pub fn leave_unfinished(&mut self) {
        if let Place::Staged { stays, .. } = &mut self.place {
            *stays = true;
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
        // A reservation beyond the file size limit would kill the process by a signal.
        if !self.is_file() || bytes == 0 || self.limit.is_some_and(|limit| bytes > limit) {
            return Ok(());
        }
        let full = match os::reserve(&self.file, bytes) {
            Ok(()) => false,
            Err(Errno::NOSPC | Errno::DQUOT) => true,
            Err(_) => space::available(&self.path).is_ok_and(|free| free < bytes),
        };
        // A failed reservation may have taken a part, which is released below.
        self.reserved = self.reserved.max(bytes);
        *self.synced.get_mut() = false;
        if full {
            let released = self.release();
            let available = released.and_then(|()| space::available(&self.path));
            return Err(PublishError::Space(SpaceError::TooLittle {
                path: self.path.clone(),
                needed: bytes,
                available: available.unwrap_or(0),
            }));
        }
        Ok(())
    }

    /// Appends `bytes`, all of them.
    ///
    /// # Errors
    ///
    /// If writing fails. Nothing more can be written or committed then.
    pub fn append(&mut self, bytes: &[u8]) -> Result<(), PublishError> {
        self.require_complete()?;
        self.write_with(bytes, self.written, |mut file| file.write_all(bytes))?;
        self.written += bytes.len() as u64;
        self.start_writeback();
        Ok(())
    }

    /// Runs `write`, which puts `bytes` at `offset`. Afterwards the output needs another sync or,
    /// after an error, cannot be committed.
    fn write_with(
        &self,
        bytes: &[u8],
        offset: u64,
        write: impl FnOnce(&File) -> io::Result<()>,
    ) -> Result<(), PublishError> {
        self.synced.store(false, Ordering::Relaxed);
        let classify = |error| PublishError::classify("write", &self.path, offset, error);
        self.require_limit(offset, bytes)
            .and_then(|()| write(&self.file).map_err(classify))
            .and_then(|()| self.sync_early(bytes.len()))
            .inspect_err(|_| self.failed.store(true, Ordering::Relaxed))
    }

    fn require_complete(&self) -> Result<(), PublishError> {
        if self.failed.load(Ordering::Relaxed) {
            let path = self.path.clone();
            return Err(PublishError::Incomplete { path });
        }
        Ok(())
    }

    /// Fails if `bytes` at `offset` exceed the file size limit. The system would kill the process,
    /// without a message.
    fn require_limit(&self, offset: u64, bytes: &[u8]) -> Result<(), PublishError> {
        match self.limit {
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
        let synced = self.early_sync.count(&self.file, length);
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
        if self.is_file() && length >= WRITEBACK_STRIDE {
            os::start_writeback(&self.file, self.in_writeback, length);
            self.in_writeback = self.written;
        }
    }

    /// Releases reserved space that was not used.
    fn release(&mut self) -> io::Result<()> {
        if self.reserved > self.written {
            // A reservation does not change the length, but `write_at` or an earlier run may have.
            self.file.set_len(self.file.metadata()?.len())?;
        }
        self.reserved = 0;
        Ok(())
    }

    /// Makes the written bytes durable, and gives the output mode, owner and attributes of the file
    /// that it will replace. [`commit`](Self::commit) does this too, so call this only to read the
    /// output back before.
    ///
    /// # Errors
    ///
    /// If syncing fails. The output cannot be committed then.
    pub fn sync(&mut self) -> Result<(), PublishError> {
        self.require_complete()?;
        if *self.synced.get_mut() {
            return Ok(());
        }
        if let Err(source) = self.take_over_attributes() {
            let path = self.path.clone();
            self.warnings.push(PublishWarning::Owner { path, source });
        }
        let synced = (self.early_sync.finish())
            .and_then(|()| self.release())
            .and_then(|()| self.file.sync_all());
        match synced {
            // Pipes and terminals cannot be synced.
            Err(error) if !self.is_file() && error.kind() == io::ErrorKind::InvalidInput => {}
            synced => {
                *self.failed.get_mut() = synced.is_err();
                synced.map_err(PublishError::syncing(&self.path))?;
            }
        }
        *self.synced.get_mut() = true;
        Ok(())
    }

    /// Gives the output mode, owner and attributes of the file that it will replace, if there is
    /// one.
    fn take_over_attributes(&self) -> io::Result<()> {
        if self.replace == Replace::Allow
            && let Ok(old) = fs::symlink_metadata(&self.path)
            && old.is_file()
        {
            let given = give_attributes(&self.path, &self.file);
            // The mode comes last, because it also limits the ACL if the group could not be
            // changed.
            return given.and(Owner::of(&old).give(&self.file));
        }
        Ok(())
    }

    /// Makes the output durable, and gives it its final name.
    ///
    /// # Errors
    ///
    /// If anything failed, now or before. The output is then removed, except after
    /// [`PublishError::SyncDirectory`] or [`Self::leave_unfinished`].
    pub fn commit(self) -> Result<Vec<PublishWarning>, PublishError> {
        self.commit_watched(|_| Ok(()))
    }

    /// As [`commit`](Self::commit), but calls `before` before each step. If `before` fails, the
    /// step is not taken and counts as failed.
    #[doc(hidden)]
    pub fn commit_watched(
        mut self,
        mut before: impl FnMut(PublishStep) -> io::Result<()>,
    ) -> Result<Vec<PublishWarning>, PublishError> {
        let path = self.path.clone();
        self.require_complete()?;
        before(PublishStep::Sync).map_err(PublishError::syncing(&path))?;
        self.sync()?;
        if let Place::Staged { dir, tmp, stays } = &mut self.place {
            if let Some(tmp) = tmp.take_if(|tmp| !is_name_of(tmp, &self.file)) {
                return Err(PublishError::Lost { path, tmp });
            }
            before(PublishStep::Rename)
                .and_then(|()| unfinished::publish(&self.file, tmp.as_deref(), &path, self.replace))
                .map_err(|source| PublishError::renaming(&path, source))?;
            *stays = true;
            let synced = before(PublishStep::SyncDirectory).and_then(|()| dir.sync_all());
            match is_synced(synced) {
                Ok(true) => {}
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
        if let Place::Staged { tmp, stays, .. } = &self.place
            && let Some(tmp) = tmp.as_ref().filter(|_| !stays)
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
    use crate::publish::early_sync::STRIDE;

    /// The kernel reports a failed write to the disk only once, so the final sync would succeed.
    #[test]
    fn commit_fails_after_a_failed_early_sync() -> Result<(), Box<dyn Error>> {
        let stride = usize::try_from(STRIDE)?;
        // The error surfaces in the commit, or in the write that starts the next early sync.
        for later_bytes in [1, stride] {
            let dir = tempfile::tempdir()?;
            let path = dir.path().join("output");
            let mut output = AtomicFile::create(&path, Replace::Refuse)?;

            // A pipe cannot be synced.
            let (_reader, writer) = io::pipe()?;
            let pipe = File::from(OwnedFd::from(writer));
            output.early_sync.count(&pipe, stride)?;

            let appended = output.append(&vec![0; later_bytes]);
            let committed = output.commit();
            assert!(committed.is_err(), "{later_bytes}: {appended:?}");
            assert!(!path.exists());
        }
        Ok(())
    }
}
