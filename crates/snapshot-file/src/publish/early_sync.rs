//! Syncs a large file while it is still being written, so that the final sync has little left to
//! do.

use std::fs::File;
use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};

/// The number of bytes between two syncs. Disks with a write cache, and disks of virtual machines,
/// begin to make bytes durable only when a sync asks for it.
///
/// On a machine with two cores, `blob-snapshot create` writes 248 MiB in 0.60 s with this value, in
/// 0.64 to 0.65 s with 16, 64 or 128 MiB, and in 0.77 s without early syncs.
pub(super) const SYNC_INTERVAL_BYTES: u64 = 32 << 20;

/// Syncs a file on another thread, one sync at a time.
#[derive(Debug, Default)]
pub(super) struct EarlySync(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    running: Option<JoinHandle<io::Result<()>>>,
    /// Bytes written since the last sync began.
    unsynced: u64,
}

impl EarlySync {
    /// Records that `length` bytes were written to `file`, and starts a sync if one is due.
    ///
    /// Fails if the previous sync failed. That error must not be lost: the kernel reports a failed
    /// write only once, so the final sync could succeed.
    pub(super) fn record_write(&self, file: &File, length: usize) -> io::Result<()> {
        let mut state = self.lock();
        state.unsynced += length as u64;
        if state.unsynced < SYNC_INTERVAL_BYTES || state.is_syncing() {
            return Ok(());
        }

        state.finish()?;
        state.unsynced = 0;
        // If no descriptor or thread is available, the final sync does all the work.
        if let Ok(file) = file.try_clone() {
            let sync = thread::Builder::new().spawn(move || file.sync_data());
            state.running = sync.ok();
        }
        Ok(())
    }

    /// Waits for the running sync, and returns its result.
    pub(super) fn finish(&self) -> io::Result<()> {
        self.lock().finish()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    fn is_syncing(&self) -> bool {
        self.running
            .as_ref()
            .is_some_and(|thread| !thread.is_finished())
    }

    fn finish(&mut self) -> io::Result<()> {
        let Some(thread) = self.running.take() else {
            return Ok(());
        };
        match thread.join() {
            Ok(sync_result) => sync_result,
            Err(_panic) => Err(io::Error::other("the thread that syncs the file has ended")),
        }
    }
}

impl Drop for EarlySync {
    /// Waits for the thread. Its cloned descriptor would otherwise keep the file locked after the
    /// writer has closed the file.
    fn drop(&mut self) {
        let _ = self.finish();
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::OwnedFd;

    use super::*;

    #[test]
    fn failed_background_sync_of_a_file_is_reported_when_writing_finishes() -> io::Result<()> {
        let (_reader, writer) = io::pipe()?;
        // A pipe cannot be synced.
        let pipe = File::from(OwnedFd::from(writer));
        let enough = usize::try_from(SYNC_INTERVAL_BYTES).map_err(io::Error::other)?;
        for length in [enough - 1, enough] {
            let syncs = EarlySync::default();
            syncs.record_write(&pipe, length)?;
            assert_eq!(syncs.finish().is_err(), length == enough, "{length}");
        }
        Ok(())
    }
}
