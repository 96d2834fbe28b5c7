//! The errors of the hook. Except for [`BuildError`], they are logged and counted, and never reach the node.

use std::error::Error;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use snapshot_file::publish::PublishError;
use snapshot_file::space::SpaceError;
use snapshot_file::{ReadBackError, VerifyError};
#[cfg(feature = "blob-id")]
use snapshot_format::Digest;
use snapshot_format::Epoch;
use snapshot_store::node::StoreError;
use snapshot_store::{CreateError, InvalidBlobsScanError, OpenError};
#[cfg(feature = "blob-id")]
use snapshot_trust::EncodeError;

use crate::config::Mode;
use crate::retention::Doubt;

/// Which part of the work failed: the label `stage` of the error counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Stage {
    /// Deciding whether to act.
    Decide,
    /// Making the checkpoint.
    Checkpoint,
    /// Writing the snapshot.
    Serialize,
    /// Removing artifacts that newer ones replace.
    Retention,
    /// Finishing what a crash interrupted.
    Start,
    /// Deriving the content digest.
    Content,
    /// Computing the blob ID.
    BlobId,
    /// Signing and writing the attestation.
    Attest,
}

impl Stage {
    /// All stages.
    pub const ALL: [Self; 8] = [
        Self::Decide,
        Self::Checkpoint,
        Self::Serialize,
        Self::Retention,
        Self::Start,
        Self::Content,
        Self::BlobId,
        Self::Attest,
    ];

    /// The label's value.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Decide => "decide",
            Self::Checkpoint => "checkpoint",
            Self::Serialize => "serialize",
            Self::Retention => "retention",
            Self::Start => "start",
            Self::Content => "content",
            Self::BlobId => "blob_id",
            Self::Attest => "attest",
        }
    }
}

/// Why a hook cannot be built.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum BuildError {
    #[error(
        "cannot register the metrics of blob info snapshots; a registry takes those of one hook"
    )]
    Metrics(#[from] prometheus::Error),
    #[error("cannot keep blob info snapshots in {path}; give the node's storage directory")]
    Directory { path: PathBuf, source: io::Error },
    #[error("the node's database allows no blob info snapshots in mode {mode}")]
    Store { mode: Mode, source: StoreError },
    #[error(
        "blob_id is true, but mode checkpoint writes no snapshot file that could have a blob ID; set mode to \
         snapshot or live, or blob_id to false"
    )]
    NoFileForBlobId,
    #[error(
        "blob_id is true, but this node was built without the feature `blob-id` of the crate node-hook; add it, or \
         set blob_id to false"
    )]
    BlobIdNotBuilt,
    #[error("n_shards is {n_shards}; set it to the number of shards of the Walrus network")]
    Shards {
        n_shards: u16,
        source: Box<dyn Error + Send + Sync>,
    },
}

/// Why a snapshot has no blob ID or no attestation.
#[cfg(feature = "blob-id")]
#[derive(Debug, thiserror::Error)]
pub(crate) enum BlobIdError {
    #[error("cannot compute the blob ID of {path}")]
    Encode { path: PathBuf, source: EncodeError },
    #[error(
        "{path} had digest {expected} and now has {got}: somebody changed it, or the disk is faulty; the next boundary \
         makes another"
    )]
    Changed {
        path: PathBuf,
        expected: Digest,
        got: Digest,
    },
    #[error("the signer failed")]
    Sign(#[source] Box<dyn Error + Send + Sync>),
    #[error("the signer did not answer within {limit:?}; the next start asks again")]
    SignerHangs { limit: Duration },
}

pub(crate) type Result<T, E = HookError> = std::result::Result<T, E>;

/// Why work behind the hook failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HookError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("cannot {action} {path}")]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error(transparent)]
    Publish(#[from] PublishError),
    #[error(transparent)]
    Space(#[from] SpaceError),
    #[error(transparent)]
    Open(#[from] Box<OpenError>),
    #[error(transparent)]
    Create(#[from] Box<CreateError>),
    #[error(transparent)]
    Verify(#[from] Box<VerifyError>),
    #[error(transparent)]
    InvalidBlobs(#[from] Box<InvalidBlobsScanError>),
    #[error(
        "{path} is there, but not its list of invalid blobs; write the complete list as `blob-snapshot help invalid-blobs` describes"
    )]
    NoInvalidBlobs {
        path: PathBuf,
        source: Box<HookError>,
    },
    #[error("{path} does not say of which boundary it is: {cause}")]
    NoRecord { path: PathBuf, cause: String },
    #[error("{path} is of another boundary: it has {got}, expected {expected}")]
    OtherBoundary {
        path: PathBuf,
        expected: String,
        got: String,
    },
    #[error(
        "{path} does not read as it was written: the disk or the memory is faulty; it is discarded"
    )]
    ReadBack {
        path: PathBuf,
        source: Box<ReadBackError>,
    },
    #[error("{path} is ignored, and no older file is removed for it: {doubt}; move it away")]
    Suspect { path: PathBuf, doubt: Doubt },
    #[error(transparent)]
    Misconfigured(Box<BuildError>),
    #[error(
        "{path} was not written by this hook, so something else writes blob info snapshots, too: switch off the node's own \
         writer, which the hook replaces, and remove its call at the epoch boundary"
    )]
    OtherWriter { path: PathBuf },
    #[error("cannot write {0}: the path exists and is not a regular file; move it away")]
    NotAFile(PathBuf),
    #[error(
        "cannot create the checkpoint {0}: the path exists and is not a directory; move it away"
    )]
    NotADirectory(PathBuf),
    #[error(
        "{path} is damaged, and cannot be renamed as {taken} such files are there already; look at them and remove them"
    )]
    NoNameAside { path: PathBuf, taken: u32 },
    #[error(
        "the checkpoint of epoch {epoch} took longer than {limit:?} (checkpoint_timeout_secs); event \
         processing goes on, and the checkpoint is discarded once it is done"
    )]
    Timeout { epoch: Epoch, limit: Duration },
    #[error(
        "the checkpoint of epoch {epoch} is still being made, so none is begun now; look at the \
         database's disk and log"
    )]
    StillRunning { epoch: Epoch },
    #[error(
        "epoch {epoch} gets no snapshot, as the boundary of epoch {by} came before it was done"
    )]
    Overtaken { epoch: Epoch, by: Epoch },
    #[error(
        "epoch {epoch} gets no snapshot, as the node stopped while it was written (mode live); mode snapshot \
         would make it at the next start"
    )]
    GivenUp { epoch: Epoch },
    #[cfg(feature = "blob-id")]
    #[error(transparent)]
    BlobId(#[from] BlobIdError),
    #[error("panicked: {0}; this is a bug, please report it")]
    Panicked(String),
    #[error("there is no tokio runtime to work on; call the hook on the node's")]
    NoRuntime,
    #[error("cannot begin a thread")]
    NoThread(#[source] io::Error),
    /// The hook was dropped, or its runtime shut down. This is no failure, as the next start continues.
    #[error("stopped")]
    Stopped,
}

impl HookError {
    pub(crate) fn io(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self + use<> {
        let path = path.to_path_buf();
        move |source| Self::Io {
            action,
            path: path.clone(),
            source,
        }
    }

    /// Whether an artifact was read and is not what its name says. An artifact that cannot be read may be intact.
    pub(crate) fn is_corruption(&self) -> bool {
        match self {
            Self::Verify(error) => error.is_verdict(),
            Self::Open(error) => error.is_verdict(),
            Self::OtherBoundary { .. } | Self::NoRecord { .. } => true,
            _ => false,
        }
    }

    /// Whether a sync failed. The artifact must then be discarded and made again, as a second sync could succeed
    /// without the lost pages.
    pub(crate) fn is_failed_sync(&self) -> bool {
        matches!(self, Self::Publish(PublishError::Sync { .. })) || self.is_unsynced_name()
    }

    /// Whether the artifact has its final name, but the name may not be durable.
    pub(crate) fn is_unsynced_name(&self) -> bool {
        matches!(self, Self::Publish(PublishError::SyncDirectory { .. }))
    }
}
