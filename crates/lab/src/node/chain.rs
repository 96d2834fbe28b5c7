//! Stands in for the chain and for other nodes: tells a node the epoch and its shards, and gives it
//! the data of blobs.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use snapshot_format::{BlobId, Epoch};

/// The chain and the other nodes, as one node sees them. It survives the node's restarts.
#[derive(Debug)]
pub struct Chain {
    /// The shards that the node owns in each epoch, from epoch 0. The last entry holds for later
    /// epochs too.
    shards: Vec<Vec<u16>>,
    state: Mutex<ChainState>,
}

#[derive(Clone, Debug, Default)]
pub struct ChainState {
    epoch: Epoch,
    /// The invalid blobs, whose data other nodes have deleted.
    pub(crate) invalid: HashSet<BlobId>,
    /// The last epoch for which the node has reported that it has all data of its shards, or 0.
    pub synced: Epoch,
    /// The snapshot blob ID for which the node first voted in each epoch.
    pub(crate) votes: BTreeMap<Epoch, BlobId>,
}

impl Default for Chain {
    /// The node owns shard 0 all the time.
    fn default() -> Self {
        Self::new(vec![vec![0]])
    }
}

impl Chain {
    pub fn new(shards: Vec<Vec<u16>>) -> Self {
        Self {
            shards,
            state: Mutex::default(),
        }
    }

    pub fn epoch(&self) -> Epoch {
        self.lock().epoch
    }

    /// Advances the chain to at least `epoch`, and returns the chain's epoch.
    pub fn reach(&self, epoch: Epoch) -> Epoch {
        let mut state = self.lock();
        state.epoch = state.epoch.max(epoch);
        state.epoch
    }

    /// The shards that the node owns in `epoch`. The list is empty if the node is not in the
    /// committee.
    pub fn shards(&self, epoch: Epoch) -> &[u16] {
        let shards = self.shards.get(epoch.0 as usize);
        match shards.or(self.shards.last()) {
            Some(shards) => shards,
            None => &[],
        }
    }

    pub fn lock(&self) -> MutexGuard<'_, ChainState> {
        // Each change is one assignment, so a panic leaves nothing half changed.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
