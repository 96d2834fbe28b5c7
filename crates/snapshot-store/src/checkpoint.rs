//! Opens a checkpoint that the hook took, and creates a snapshot from it.
//!
//! The hook records the epoch, the event cursor and the format version in the checkpoint's
//! `BOUNDARY` file. A checkpoint is refused if its database contradicts that file.

use std::io;
use std::path::{Path, PathBuf};

use node_tables::NodeStatus;
use snapshot_file::labels::Labels;
use snapshot_file::position::Position;
use snapshot_file::{BoundaryRecord, Progress, RestoreRecord, SnapshotSummary};
use snapshot_format::{Epoch, FormatVersion, Framing, Header, Versioned};

use crate::create_error::CreateError;
use crate::database::{Database, OpenError, unreadable};
use crate::node::open_checkpoint_with;
use crate::options::MergeRules;
use crate::origin::last_restore;
use crate::writer::{CreateOptions, create_file_versioned, create_versioned};

/// A checkpoint that a node's hook took, and that still has the rows of its epoch boundary.
#[derive(Debug)]
pub struct Checkpoint {
    database: Database,
    record: BoundaryRecord,
    version: FormatVersion,
}

/// Why a checkpoint cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message names its fields")]
pub enum CheckpointError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error("{path} has no BOUNDARY file: use a checkpoint that the hook took")]
    NoBoundary { path: PathBuf },
    #[error("{path} is not at its epoch boundary: {cause}; use an untouched checkpoint")]
    NotAtBoundary { path: PathBuf, cause: String },
}

impl Checkpoint {
    /// Opens the checkpoint in the directory `path`, read-only.
    ///
    /// # Errors
    ///
    /// If it is corrupt, has no `BOUNDARY` file, or a node or a restore has since changed it.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, CheckpointError> {
        let path = path.as_ref().to_path_buf();
        // The labels are the values in the directory's name and in its `BOUNDARY` file.
        let labels = Labels::read(&path).map_err(unreadable(&path.join(BoundaryRecord::FILE)))?;
        let version = labels.version.unwrap_or_default();
        let with_node_state = true;
        let database =
            open_checkpoint_with(&path, version, &MergeRules::default(), with_node_state)?;

        let Some(record) = labels.record else {
            return Err(CheckpointError::NoBoundary { path });
        };
        let contradiction = labels.refutation(&database.position()?);
        if let Some(cause) = contradiction {
            return Err(CheckpointError::NotAtBoundary { path, cause });
        }
        Ok(Self {
            database,
            record,
            version,
        })
    }

    /// The header of the file that the node writes at this boundary: its epoch and event cursor.
    #[must_use]
    pub fn header(&self) -> Header {
        self.record.header(Framing::Counted)
    }

    /// The format version that the node writes at this boundary.
    #[must_use]
    pub const fn version(&self) -> FormatVersion {
        self.version
    }

    /// The size, the file digest and the content digest of the file that the node writes at this
    /// boundary. This reads the rows twice, and writes nothing.
    ///
    /// # Errors
    ///
    /// If a row cannot be read, or a snapshot cannot hold it.
    pub fn summary(&self) -> Result<Versioned<SnapshotSummary>, CreateError> {
        let options = CreateOptions {
            content: true,
            ..CreateOptions::default()
        };
        let output_file = None;
        create_versioned(
            &self.database,
            &self.header(),
            self.version,
            io::sink(),
            output_file,
            &options,
            &Progress::new(),
        )
    }

    /// Atomically writes the file that the node writes at this boundary, in the counted framing.
    ///
    /// # Errors
    ///
    /// The same as for [`create_file_versioned`].
    pub fn write_snapshot(
        &self,
        path: impl AsRef<Path>,
        options: &CreateOptions,
    ) -> Result<Versioned<SnapshotSummary>, CreateError> {
        let progress = Progress::new();
        create_file_versioned(
            &self.database,
            &self.header(),
            self.version,
            path.as_ref(),
            options,
            &progress,
        )
    }
}

impl Database {
    /// Reads how far the node has advanced in handling events and in garbage collection. The
    /// database must have been opened with `Opener::with_node_state`.
    #[doc(hidden)]
    pub fn position(&self) -> Result<Position, OpenError> {
        let record_path = self.path().join(RestoreRecord::FILE);
        let restore = last_restore(self.path()).map_err(unreadable(&record_path))?;

        let state = self.node_state();
        let status = state.status();
        let has_incomplete_history = match &status {
            Ok(Some(status)) => status.has_incomplete_history(),
            _ => false,
        };
        let is_catching_up = matches!(status, Ok(Some(NodeStatus::RecoveryCatchUp)));
        let may_be_catching_up = is_catching_up || has_incomplete_history || status.is_err();

        Ok(Position {
            next_event: state.next_event_index()?,
            last_applied_event: state.latest_handled_event_index()?,
            // Epoch 0 is a placeholder in a new database, and stays if garbage collection is
            // disabled.
            collected: state.collection_epoch()?.filter(|epoch| *epoch != Epoch(0)),
            is_collecting: state.is_collecting()?,
            restored: restore.map(|record| record.epoch),
            may_be_catching_up,
            has_incomplete_history,
        })
    }
}
