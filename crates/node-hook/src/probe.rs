//! The steps of the hook's work on disk. Tests watch them, and let the hook fail or crash at each.
//! A node has no use for this.

use std::io;
use std::path::Path;

/// Declares [`Step`], and lists all of its variants in [`Step::ALL`].
macro_rules! steps {
    ($($step:ident,)+) => {
        /// A step of the work on disk. It is reported before it is taken, so the next report also
        /// means that it has ended. After the last step of a piece of work,
        /// [`Removed`](Self::Removed) or a step with the suffix `Done` is reported.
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

steps! {
    // The directory of all artifacts.
    ReadDirectory,
    MakeDirectory,
    // The storage directory, whose sync makes the name of that directory durable.
    SyncStorage,

    // The directory with the checkpoint's unfinished name, in which the store makes it.
    MakeCheckpoint,
    // The record of the boundary, inside the checkpoint.
    WriteRecord,
    SyncRecord,
    // The checkpoint's final path.
    SyncCheckpoint,
    RenameCheckpoint,
    SyncCheckpointName,
    CheckpointDone,

    // The final path of a snapshot, or of a list of invalid blobs or an attestation, which are not
    // read back. `ReadSnapshot` is also the step for a snapshot that existed before.
    WriteSnapshot,
    AppendSnapshot,
    SyncSnapshot,
    ReadSnapshot,
    RenameSnapshot,
    SyncSnapshotName,
    SnapshotDone,

    // A finished checkpoint or snapshot that is read for its content digest or blob ID.
    ReadRows,

    // The path of the artifact before the step. `SetAside` moves a damaged artifact out of the way,
    // and `RenameOld` gives a finished checkpoint its unfinished name before it is removed.
    SetAside,
    RenameOld,
    SyncOldName,
    // A file, or a directory with all that is in it. Its name may come back after a power failure.
    Remove,
    Removed,
}

/// Receives the report of each step, on the thread that takes it.
///
/// The hook changes nothing on the disk without a step or a call of [`attempt`](Self::attempt). If
/// a probe fails one of them and all after it, the disk is therefore as after a crash at that
/// point.
pub trait Probe: Send + Sync + 'static {
    /// Called before `step` on `path`.
    ///
    /// # Errors
    ///
    /// An error prevents the step, which then fails with it.
    fn step(&self, step: Step, path: &Path) -> io::Result<()>;

    /// Called before a content digest or blob ID pauses for more urgent work.
    fn paused(&self) {}

    /// Called before the file that marks an attempt is created or removed.
    ///
    /// # Errors
    ///
    /// An error prevents that change.
    fn attempt(&self) -> io::Result<()> {
        Ok(())
    }

    /// The free bytes on the disk of `path`, which decide whether checkpoints are taken and kept.
    ///
    /// # Errors
    ///
    /// If the file system does not answer.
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
