//! Syncs a large file while it is still being written, so that the final sync has little left to
//! do.

use std::fs::File;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

/// The number of bytes between two syncs. Disks with a write cache, and disks of virtual machines,
/// begin to make bytes durable only when a sync asks for it. On the 2-core machine of the
/// measurements, `create` takes 0.60 s with this value for 248 MiB, and 0.77 s without early syncs;
/// 16, 64 and 128 MiB take 0.64 to 0.65 s.
pub(super) const STRIDE: u64 = 32 << 20;

/// Syncs a file on another thread, one sync at a time.
#[derive(Debug, Default)]
pub(super) struct EarlySync(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    running: Option<JoinHandle<io::Result<()>>>,
    /// Bytes written since the last sync began.
    unsynced: u64,
}

impl EarlySync {
    /// Counts `length` bytes that were written to `file`, and begins a sync if there are enough.
    /// Returns the error of the previous sync: the kernel reports it only once, so the final sync
    /// may succeed after it.
    pub(super) fn count(&self, file: &File, length: usize) -> io::Result<()> {
        let mut progress = self.lock();
        progress.unsynced += length as u64;
        let is_running = |sync: &JoinHandle<_>| !sync.is_finished();
        if progress.unsynced < STRIDE || progress.running.as_ref().is_some_and(is_running) {
            return Ok(());
        }
        progress.finish()?;
        progress.unsynced = 0;
        // If the system grants no descriptor or thread, the final sync does all the work.
        if let Ok(file) = file.try_clone() {
            let sync = thread::Builder::new().spawn(move || file.sync_data());
            progress.running = sync.ok();
        }
        Ok(())
    }

    /// Waits for the running sync, and returns its result.
    pub(super) fn finish(&self) -> io::Result<()> {
        self.lock().finish()
    }

    fn lock(&self) -> MutexGuard<'_, Progress> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Progress {
    fn finish(&mut self) -> io::Result<()> {
        let sync = self.running.take().map(JoinHandle::join);
        sync.unwrap_or(Ok(Ok(())))
            .unwrap_or_else(|_| Err(io::Error::other("the thread that syncs the file has ended")))
    }
}

impl Drop for EarlySync {
    /// The thread's descriptor shares the lock on the file, which must be released when the output
    /// is dropped.
    fn drop(&mut self) {
        let _ = self.finish();
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn an_early_sync_that_failed_is_reported() -> io::Result<()> {
        let (_reader, writer) = io::pipe()?;
        // A pipe cannot be synced.
        let pipe = File::from(OwnedFd::from(writer));
        let enough = usize::try_from(STRIDE).map_err(io::Error::other)?;
        for length in [enough - 1, enough] {
            let syncs = EarlySync::default();
            syncs.count(&pipe, length)?;
            assert_eq!(syncs.finish().is_err(), length == enough, "{length}");
        }
        Ok(())
    }
}
