//! Why a node stops.

use snapshot_format::ValueError;
use snapshot_store::merge::MergeFailure;

/// Why an operation on a node's tables failed. A node that meets such an error stops and is restarted.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    #[error("RocksDB refused")]
    Database(#[from] rocksdb::Error),
    #[error("cannot merge row {failure}; the event stream is not a valid one")]
    Merge { failure: MergeFailure },
    #[error("cannot read row {key} of {table}")]
    Value {
        table: &'static str,
        key: String,
        source: ValueError,
    },
    /// The node must fetch a blob for a shard that has no storage. A real node panics here, and replays the event after each
    /// restart.
    #[error(
        "shard {shard} is managed by this node, which has no storage for it; its status and event cursor are not those of \
         its tables"
    )]
    NoStorage { shard: u16 },
    #[error("event {got} does not follow: the next event must be {expected}; replay from there")]
    Gap { expected: u64, got: u64 },
    #[error("event {index} is no EpochChangeStart; handle it as an event")]
    NotABoundary { index: u64 },
    #[error("cannot make the hook for blob info snapshots")]
    Hook(#[from] node_hook::BuildError),
    #[error("event {index} has to wait for the hook; handle it on a tokio runtime")]
    Waits { index: u64 },
    /// A test stopped the node, as a crash would.
    #[error("stopped by a test")]
    Stopped,
    #[error(transparent)]
    Other(#[from] anyhow::Error),
}
