//! Computes the content digest of a checkpoint or snapshot. The digest covers only the rows, so a
//! node that keeps checkpoints can be compared with a node that keeps snapshots.

use std::fs::File;
use std::io;
use std::num::NonZeroUsize;

use snapshot_file::Hashing;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{ContentDigest, Header, SealedHeader};
use snapshot_store::{CreateOptions, Database, create_versioned};
use tokio::sync::watch;

use super::Artifacts;
use super::snapshot::read;
use crate::error::{HookError, Result};
use crate::probe::Step;
use crate::scheduler::Token;

/// An open checkpoint that delays the hook's shutdown until it is closed.
///
/// A cancelled job does not wait for the thread that reads the checkpoint. But shutdown must wait,
/// because RocksDB can abort the process if a thread closes a database during `exit`.
struct OpenCheckpoint {
    database: Database,
    /// Shutdown waits until this is dropped. It comes last, so that the database is closed first.
    _shutdown_guard: watch::Receiver<()>,
}

impl Artifacts {
    /// Reads all rows of the checkpoint or snapshot `name` on a low-priority thread, and returns
    /// their content digest. `token` can pause or cancel the work.
    pub(crate) fn content_digest(
        &self,
        name: ArtifactName,
        token: &Token,
    ) -> Result<ContentDigest> {
        let path = self.path_of(name);
        let progress = token.progress();
        self.step(Step::ReadRows, "read", &path)?;
        progress.check().map_err(HookError::io("read", &path))?;

        let summary = if name.kind == ArtifactKind::Checkpoint {
            let (_, version) = self.read_record(name.epoch)?;
            // Open the database before moving to the low-priority thread. Opening can start RocksDB
            // threads, which inherit the priority and also work for the node's database.
            let checkpoint = OpenCheckpoint {
                database: self.open_checkpoint(name.epoch, version)?,
                _shutdown_guard: token.count_job(),
            };

            // Serialize a snapshot only for its digest, and discard the bytes. Any header works,
            // because the digest does not cover it.
            let header = Header::Sealed(SealedHeader::offline(name.epoch));
            let options = CreateOptions {
                threads: Some(NonZeroUsize::MIN),
                content: true,
                ..CreateOptions::default()
            };
            token.at_lowest_priority(move || {
                // Move the whole struct into the closure, including its shutdown guard.
                let checkpoint = checkpoint;
                let database = &checkpoint.database;
                let out = io::sink();
                let summary =
                    create_versioned(database, &header, version, out, None, &options, &progress);
                Ok(summary.map_err(Box::new)?)
            })
        } else {
            let file = File::open(&path).map_err(HookError::io("open", &path))?;
            token.at_lowest_priority(move || read(&path, file, Hashing::FileAndContent, &progress))
        };
        Ok(summary?.content.expect("it is asked for"))
    }
}
