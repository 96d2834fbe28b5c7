//! Computes the content digest of a finished artifact. Nodes can compare it whatever kind of
//! artifact each of them keeps.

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

/// A checkpoint that `shutdown` waits for, even if its thread was abandoned. RocksDB can abort the
/// process if a thread closes a database during `exit`.
struct OpenCheckpoint {
    database: Database,
    /// Fields are dropped in order, so the wait ends only after the database is closed.
    _counted: watch::Receiver<()>,
}

impl Artifacts {
    /// Computes the content digest of a finished artifact from all its rows.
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
            let (_, version) = self.record(name.epoch)?;
            // The database is opened on this thread and not on the one with the lowest priority.
            // RocksDB begins threads for it, which inherit the priority, and which the node's own
            // database uses, too.
            let checkpoint = OpenCheckpoint {
                database: self.open_checkpoint(name.epoch, version)?,
                _counted: token.count_job(),
            };
            // The digest does not cover the header.
            let header = Header::Sealed(SealedHeader::offline(name.epoch));
            let options = CreateOptions {
                threads: Some(NonZeroUsize::MIN),
                content: true,
                ..CreateOptions::default()
            };
            token.at_lowest_priority(move || {
                // A closure that used only the field `database` would not capture the other field.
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
