//! Votes for the blob ID of each snapshot file, as nodes do since v1.58.

use std::fs;
use std::path::Path;
use std::sync::Mutex;
use std::time::Duration;

use anyhow::Result;
use snapshot_format::{BlobId, Epoch};
use snapshot_trust::{BlobEncoder, ShardCount};

use crate::node::chain::Chain;

/// How long a node waits for the hook to write the snapshot file. No test reaches this limit.
pub(crate) const LIMIT: Duration = Duration::from_secs(3600);

/// The blob ID of a file in a network of 10 shards.
pub(crate) fn blob_id(file: &[u8]) -> Result<BlobId> {
    let encoder = BlobEncoder::new(ShardCount::new(10)?);
    let scratch = Mutex::new(Vec::new());
    Ok(encoder
        .encode(&file, file.len() as u64, &scratch)?
        .blob_id())
}

/// Votes for the blob ID of `file`, unless the node has already voted in `epoch`.
pub(crate) fn cast(chain: &Chain, epoch: Epoch, file: &Path) -> Result<()> {
    let blob_id = blob_id(&fs::read(file)?)?;
    chain.lock().votes.entry(epoch).or_insert(blob_id);
    Ok(())
}
