//! Fault injection for tests. The hook reports each [`Step`] of its work on disk to a [`Probe`],
//! which can make the step fail or crash. A node does not need a probe.
//!
//! An *artifact* is a checkpoint or a file that the hook creates. It is built under a temporary
//! name, and then renamed to its final path.

use std::io;
use std::path::Path;

/// Declares [`Step`], and lists all of its variants in [`Step::ALL`].
macro_rules! steps {
    ($($step:ident,)+) => {
        /// A step of the work on disk. The hook reports each step before it runs, so a report also
        /// means that the previous step has ended. [`Removed`](Self::Removed) and the steps with
        /// the suffix `Done` do nothing: they only report the end of a sequence of steps.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        #[expect(
            missing_docs,
            reason = "comments say which path is reported with each group of steps"
        )]
        pub enum Step {
            $($step,)+
        }

        impl Step {
            /// All steps, in the order of their declaration.
            pub const ALL: [Self; 23] = [$(Self::$step,)+];
        }
    };
}

// Each comment names the path that the probe receives with the steps below it.
steps! {
    // The hook's directory, which contains all artifacts.
    ReadDirectory,
    MakeDirectory,
    // The node's storage directory. Syncing it makes the creation of the hook's directory durable.
    SyncStorage,

    // The temporary directory in which the database creates the checkpoint.
    MakeCheckpoint,
    // The file inside the checkpoint that records the boundary's epoch and event.
    WriteRecord,
    SyncRecord,
    // The checkpoint's final path.
    SyncCheckpoint,
    RenameCheckpoint,
    SyncCheckpointName,
    CheckpointDone,

    // The final path of a snapshot, a list of invalid blobs, or a signed attestation. Only a
    // snapshot has the step `ReadSnapshot`, which reads a new file back or verifies an old file.
    WriteSnapshot,
    AppendSnapshot,
    SyncSnapshot,
    ReadSnapshot,
    RenameSnapshot,
    SyncSnapshotName,
    SnapshotDone,

    // A finished checkpoint or snapshot that is read for its content digest or its encoding.
    ReadRows,

    // The path of the artifact before the step. `SetAside` moves a damaged artifact out of the way,
    // and `RenameOld` gives a finished checkpoint its temporary name before it is removed.
    SetAside,
    RenameOld,
    SyncOldName,
    // The file or directory tree to delete. A power failure may undo the deletion.
    Remove,
    Removed,
}

/// Receives the report of each step, on the thread that takes it.
///
/// The hook calls [`step`](Self::step) or [`attempt`](Self::attempt) before every change on disk.
/// So a probe can simulate a crash by failing one call and all later calls.
pub trait Probe: Send + Sync + 'static {
    /// Called before `step` on `path`.
    ///
    /// # Errors
    ///
    /// An error prevents the step, which then fails with it.
    fn step(&self, step: Step, path: &Path) -> io::Result<()>;

    /// Called before a content digest, blob ID or list of invalid blobs pauses for more urgent
    /// work.
    fn paused(&self) {}

    /// Called before the hook creates or removes an attempt marker: an empty file that exists while
    /// a job runs, so that the next start can count crashes.
    ///
    /// # Errors
    ///
    /// An error prevents that change.
    fn attempt(&self) -> io::Result<()> {
        Ok(())
    }

    /// The free bytes on the disk of `path`, which decide whether checkpoints are taken and kept,
    /// and whether a file is encoded.
    ///
    /// # Errors
    ///
    /// Fails if the file system cannot report its free space.
    fn free_space(&self, path: &Path) -> io::Result<u64> {
        snapshot_file::space::available(path)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NoProbe;

impl Probe for NoProbe {
    fn step(&self, _: Step, _: &Path) -> io::Result<()> {
        Ok(())
    }
}
