//! The ballot in one store's catalog: the node that it claims to be, and its votes.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::Catalog;

use super::identity::NodeId;

/// The number of nodes that one store can speak for. A store is rarely shared at all, and a
/// hostile catalog must not make comparisons slow.
const MAX_PUBLISHERS: usize = 16;

/// The parts of a location that distinguish it from others. Credentials and queries do not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Address {
    /// A device and an inode.
    Directory(u64, u64),
    MissingDirectory(PathBuf),
    Server {
        /// `http` for all web servers, or the scheme of a bucket.
        service: String,
        host: String,
        port: Option<u16>,
        path: Vec<String>,
    },
}

/// The snapshot that a peer votes for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Snapshot {
    pub(crate) blob_id: BlobId,
    pub(crate) n_shards: u16,
}

/// A store that cannot be read has an empty ballot: it names no node, and has no vote.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ballot {
    /// Where the catalog came from, after redirects.
    address: Option<Address>,
    /// The nodes that the store claims to speak for.
    pub(crate) publishers: Vec<NodeId>,
    pub(crate) snapshots: BTreeMap<Epoch, Snapshot>,
    pub(crate) lists: BTreeMap<Epoch, InvalidBlobsDigest>,
}

impl Ballot {
    pub(super) fn new(address: Address, catalog: &Catalog) -> Self {
        let mut ballot = Self {
            address: Some(address),
            publishers: NodeId::publishers_of(catalog),
            ..Self::default()
        };
        ballot.publishers.truncate(MAX_PUBLISHERS);

        let keys: Vec<_> = catalog
            .nodes()
            .map(|(key, _)| (key, NodeId::parse(key)))
            .collect();
        let mut authors: BTreeMap<Epoch, Vec<&NodeId>> = BTreeMap::new();
        for (key, node) in &keys {
            for epoch in catalog.epochs_of(key) {
                authors.entry(epoch).or_default().push(node);
            }
        }

        for entry in catalog.entries() {
            // The old entries in a copy of another node's store must not give it a second vote.
            if let Some(authors) = authors.get(&entry.epoch)
                && !ballot.is_covered(|node| authors.iter().any(|id| id.is_same_node(node)))
            {
                continue;
            }
            let snapshot = Snapshot {
                blob_id: entry.blob_id,
                n_shards: entry.n_shards,
            };
            ballot.snapshots.insert(entry.epoch, snapshot);
            if let Some(digest) = catalog.invalid_blobs(entry.epoch) {
                ballot.lists.insert(entry.epoch, digest);
            }
        }
        ballot
    }

    pub(crate) fn retain_epochs(&mut self, keep: impl Fn(Epoch) -> bool) {
        self.snapshots.retain(|epoch, _| keep(*epoch));
        self.lists.retain(|epoch, _| keep(*epoch));
    }

    /// Whether the store speaks for `node` alone. A copy of a store to which another node has since
    /// published belongs to that other node.
    pub(super) fn belongs_to(&self, node: &NodeId) -> bool {
        !self.publishers.is_empty() && self.publishers.iter().all(|id| id.is_same_node(node))
    }

    pub(super) fn speaks_for(&self, node: &NodeId) -> bool {
        self.publishers.iter().any(|id| id.is_same_node(node))
    }

    pub(super) fn has_address_of(&self, other: &Self) -> bool {
        self.address.is_some() && self.address == other.address
    }

    /// Whether the store speaks for any node, and `covers` is true for each one.
    pub(super) fn is_covered(&self, covers: impl Fn(&NodeId) -> bool) -> bool {
        // Keys of release 0.3 name only a host, so several of them may be one renamed node.
        if self.publishers.iter().any(NodeId::is_host_only) {
            return self.publishers.iter().any(covers);
        }
        !self.publishers.is_empty() && self.publishers.iter().all(covers)
    }

    /// The newest epoch for which both stores list a snapshot or a list, and not the same one.
    pub(super) fn contradiction_with(&self, other: &Self) -> Option<Epoch> {
        fn differ<T: PartialEq>(ours: Option<&T>, theirs: Option<&T>) -> bool {
            ours.is_some() && theirs.is_some() && ours != theirs
        }

        self.snapshots.keys().copied().rfind(|epoch| {
            differ(self.snapshots.get(epoch), other.snapshots.get(epoch))
                || differ(self.lists.get(epoch), other.lists.get(epoch))
        })
    }
}
