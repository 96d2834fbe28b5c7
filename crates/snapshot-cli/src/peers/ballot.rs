//! Extracts a peer's votes from its catalog, which is the index of its store.
//!
//! The result is a *ballot*. It also names the store's *publishers*: the nodes that the store
//! claims to belong to. They are needed so that a node with several stores gets only one vote.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::Catalog;

use super::identity::NodeId;

/// The maximum number of publishers in a ballot. Nodes rarely share a store, and a hostile catalog
/// must not make comparisons slow.
const MAX_PUBLISHERS: usize = 16;

/// A normalized location, used to detect that two locations are the same store. It omits a URL's
/// credentials and query.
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

/// The publishers and the votes of one store.
///
/// A store that cannot be read has an empty ballot: it names no node, and has no vote.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ballot {
    /// Where the catalog came from, after redirects.
    address: Option<Address>,
    /// The nodes that published the store's newest snapshot, according to its catalog.
    pub(crate) publishers: Vec<NodeId>,
    pub(crate) snapshots: BTreeMap<Epoch, Snapshot>,
    /// The digest of each epoch's list of invalid blobs.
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

        // The *authors* of an epoch are the nodes that published that epoch's snapshot.
        let nodes: Vec<_> = catalog
            .nodes()
            .map(|(key, _)| (key, NodeId::parse(key)))
            .collect();
        let mut authors_by_epoch: BTreeMap<Epoch, Vec<&NodeId>> = BTreeMap::new();
        for (key, node) in &nodes {
            for epoch in catalog.epochs_of(key) {
                authors_by_epoch.entry(epoch).or_default().push(node);
            }
        }

        for entry in catalog.entries() {
            // A store may have begun as a copy of another node's store. Skip the copied entries,
            // which would give that other node a second vote.
            if let Some(authors) = authors_by_epoch.get(&entry.epoch) {
                let is_author = |node: &NodeId| authors.iter().any(|id| id.is_same_node(node));
                if !ballot.all_publishing_nodes(is_author) {
                    continue;
                }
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

    /// Whether `node` is the store's only publisher. A copy of a store belongs to the node that has
    /// published the newest snapshot in that copy.
    pub(super) fn belongs_to(&self, node: &NodeId) -> bool {
        !self.publishers.is_empty() && self.publishers.iter().all(|id| id.is_same_node(node))
    }

    pub(super) fn has_publisher(&self, node: &NodeId) -> bool {
        self.publishers.iter().any(|id| id.is_same_node(node))
    }

    pub(super) fn has_same_address(&self, other: &Self) -> bool {
        self.address.is_some() && self.address == other.address
    }

    /// Whether the store has publishers, and each publishing node passes `test`.
    pub(super) fn all_publishing_nodes(&self, test: impl Fn(&NodeId) -> bool) -> bool {
        // Release 0.3 identifies a node only by its host, so a node whose host was renamed appears
        // as several publishers. It is then enough that one of them passes.
        if self.publishers.iter().any(NodeId::is_host_only) {
            return self.publishers.iter().any(test);
        }
        !self.publishers.is_empty() && self.publishers.iter().all(test)
    }

    /// The newest epoch for which the stores have different snapshots, or different lists of
    /// invalid blobs. A missing snapshot or list is not a contradiction.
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
