//! The names and largest sizes of a store's files, and the list of its epochs
//! (`docs/publishing.md`, "What a store holds").
//!
//! The operator of the store writes that list. From a mirror it is only a hint. From a peer it is
//! that operator's vote.
//!
//! An epoch is *out of order* if it was published after a higher one. Either it came late, or the
//! network was reset and counts from the start again, so `prune` keeps it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, ContentDigest, Epoch, FormatVersion, InvalidBlobsDigest};
use snapshot_trust::plain_text;

/// Name of the [`Catalog`] under the prefix of a store.
pub const CATALOG: &str = "catalog.json";

/// Length of the longest catalog that [`Catalog::from_json`] reads, in bytes.
pub const MAX_CATALOG: usize = 4 << 20;

/// Limit on the metadata of a blob, in bytes: enough for the largest number of shards.
pub(crate) const MAX_METADATA: usize = 5 << 20;

/// Limit on a list of invalid blobs, in bytes: enough for 200,000, where a network has a few. It is
/// small because all sources may send one at the same time.
#[doc(hidden)]
pub const MAX_LIST: usize = 16 << 20;

/// Limit on a certificate, in bytes: enough for thousands of signers. All sources may send one at
/// the same time.
pub(crate) const MAX_CERTIFICATE: usize = 4 << 20;

/// Identifies a catalog and its version, in the field `format`.
const FORMAT: &str = "blob-snapshot-catalog-1";

/// The empty file that marks `epoch` as published out of order, so that a rebuilt catalog keeps the
/// mark.
pub(crate) fn out_of_order_marker(epoch: Epoch) -> String {
    format!("{epoch}/OUT_OF_ORDER")
}

/// The names of one epoch's files in a store, relative to its prefix, with `/` between directories.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Files {
    pub snapshot: String,
    /// The metadata of the snapshot's blob, which lets rows be verified one by one.
    pub metadata: String,
    pub certificate: String,
    /// The list of invalid blobs.
    pub list: String,
    pub list_certificate: String,
}

impl Files {
    /// The names for `epoch`.
    #[must_use]
    pub fn of(epoch: Epoch) -> Self {
        let name = |kind: &str| format!("{epoch}/snapshot_epoch_{epoch}.{kind}");
        Self {
            snapshot: name("bin"),
            metadata: name("meta"),
            certificate: name("cert.json"),
            list: name("invalid-blobs"),
            list_certificate: name("invalid-blobs.cert.json"),
        }
    }
}

/// What a store says that it holds, by epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalog {
    entries: BTreeMap<Epoch, CatalogEntry>,
    invalid_blobs: BTreeMap<Epoch, InvalidBlobsDigest>,
    pub(crate) out_of_order: BTreeSet<Epoch>,
    /// The snapshots that each node has published, by the node's ID.
    nodes: BTreeMap<String, BTreeMap<Epoch, Origin>>,
}

/// The file from which a node published a snapshot, so that the node can recognize the snapshot
/// without reading it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Origin {
    /// The file's modification time, in microseconds since 1970.
    pub modified: u64,
    pub content: ContentDigest,
    pub version: FormatVersion,
}

/// What a store says of one epoch's snapshot. Its files have the names of [`Files`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct CatalogEntry {
    pub epoch: Epoch,
    pub size: u64,
    pub blob_id: BlobId,
    /// The number of shards that the ID is for.
    pub n_shards: u16,
    /// Whether a certificate lies beside it.
    pub certified: bool,
}

/// A [`Catalog`] as it is written in JSON.
#[derive(Serialize, Deserialize)]
struct Document {
    format: String,
    snapshots: Vec<CatalogEntry>,
    /// Release 0.1 ignores these when it reads a catalog, and leaves them out when it writes one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    invalid_blobs: Vec<ListEntry>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    out_of_order: BTreeSet<Epoch>,
    /// Release 0.2 ignores these when it reads a catalog, and leaves them out when it writes one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    nodes: BTreeMap<String, BTreeMap<Epoch, Origin>>,
}

/// An epoch's list of invalid blobs, whose file is [`Files::list`].
#[derive(Serialize, Deserialize)]
struct ListEntry {
    epoch: Epoch,
    digest: InvalidBlobsDigest,
}

/// Why a document is no [`Catalog`].
#[derive(Debug, thiserror::Error)]
#[error("not a valid catalog: {0}")]
pub struct CatalogError(String);

impl Catalog {
    /// Reads a catalog.
    ///
    /// # Errors
    ///
    /// If the document is too long, is no catalog, or lists an epoch twice.
    pub fn from_json(document: &[u8]) -> Result<Self, CatalogError> {
        if document.len() > MAX_CATALOG {
            let reason = format!("it is larger than the limit of {} MiB", MAX_CATALOG >> 20);
            return Err(CatalogError(reason));
        }
        let document: Document = serde_json::from_slice(&plain_text(document))
            .map_err(|error| CatalogError(error.to_string()))?;
        if document.format != FORMAT {
            let reason = format!("its format is {:?}, not {FORMAT:?}", document.format);
            return Err(CatalogError(reason));
        }

        let twice = |epoch| CatalogError(format!("epoch {epoch} is listed twice"));
        let mut catalog = Self {
            out_of_order: document.out_of_order,
            nodes: document.nodes,
            ..Self::default()
        };
        for entry in document.snapshots {
            if catalog.insert(entry).is_some() {
                return Err(twice(entry.epoch));
            }
        }
        for ListEntry { epoch, digest } in document.invalid_blobs {
            if catalog.insert_invalid_blobs(epoch, digest).is_some() {
                return Err(twice(epoch));
            }
        }
        Ok(catalog)
    }

    /// The document, oldest epoch first.
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        let document = Document {
            format: FORMAT.to_owned(),
            snapshots: self.entries.values().copied().collect(),
            invalid_blobs: self
                .invalid_blobs
                .iter()
                .map(|(&epoch, &digest)| ListEntry { epoch, digest })
                .collect(),
            out_of_order: self.out_of_order.clone(),
            nodes: self.nodes.clone(),
        };
        let mut json = serde_json::to_vec_pretty(&document).unwrap_or_default();
        json.push(b'\n');
        json
    }

    /// Adds an entry, and returns the one that it replaces.
    pub fn insert(&mut self, entry: CatalogEntry) -> Option<CatalogEntry> {
        self.entries.insert(entry.epoch, entry)
    }

    /// Takes out the entry of an epoch, with its list of invalid blobs.
    pub fn remove(&mut self, epoch: Epoch) -> Option<CatalogEntry> {
        self.invalid_blobs.remove(&epoch);
        self.out_of_order.remove(&epoch);
        for origins in self.nodes.values_mut() {
            origins.remove(&epoch);
        }
        self.entries.remove(&epoch)
    }

    /// The snapshots that the node with the ID `node` has published; `None` if that node does not
    /// publish to this store.
    #[must_use]
    pub fn origins(&self, node: &str) -> Option<&BTreeMap<Epoch, Origin>> {
        self.nodes.get(node)
    }

    /// The file that a node published as the snapshot of `epoch`.
    #[must_use]
    pub fn origin(&self, epoch: Epoch) -> Option<&Origin> {
        self.nodes.values().find_map(|origins| origins.get(&epoch))
    }

    /// Records that `node` publishes to this store, and returns its snapshots.
    pub fn add_node(&mut self, node: &str) -> &mut BTreeMap<Epoch, Origin> {
        self.nodes.entry(node.to_owned()).or_default()
    }

    /// The IDs of the nodes that publish to this store, each with its snapshots.
    pub fn nodes(&self) -> impl Iterator<Item = (&str, &BTreeMap<Epoch, Origin>)> {
        self.nodes
            .iter()
            .map(|(node, origins)| (node.as_str(), origins))
    }

    /// Forgets that `node` publishes to this store, and returns its snapshots. They stay listed.
    pub fn remove_node(&mut self, node: &str) -> BTreeMap<Epoch, Origin> {
        self.nodes.remove(node).unwrap_or_default()
    }

    /// Whether the catalog names no epoch, as after it was lost.
    pub(crate) fn is_blank(&self) -> bool {
        self.epochs().next().is_none() && self.out_of_order.is_empty()
    }

    /// Notes the digest of an epoch's list of invalid blobs, and returns the one that it replaces.
    pub fn insert_invalid_blobs(
        &mut self,
        epoch: Epoch,
        digest: InvalidBlobsDigest,
    ) -> Option<InvalidBlobsDigest> {
        self.invalid_blobs.insert(epoch, digest)
    }

    /// The digest of an epoch's list of invalid blobs, if the store says that it has one.
    #[must_use]
    pub fn invalid_blobs(&self, epoch: Epoch) -> Option<InvalidBlobsDigest> {
        self.invalid_blobs.get(&epoch).copied()
    }

    /// Adds the entries of `other` for which this catalog has none.
    pub(crate) fn add_missing(&mut self, other: &Self) {
        for (epoch, entry) in &other.entries {
            self.entries.entry(*epoch).or_insert(*entry);
        }
        for (epoch, digest) in &other.invalid_blobs {
            self.invalid_blobs.entry(*epoch).or_insert(*digest);
        }
        self.out_of_order.extend(&other.out_of_order);
    }

    /// All epochs of which the store has something.
    pub(crate) fn epochs(&self) -> impl Iterator<Item = Epoch> {
        let lists = self.invalid_blobs.keys();
        self.entries.keys().chain(lists).copied()
    }

    /// The highest epoch, if it is higher than `epoch`.
    pub(crate) fn highest_above(&self, epoch: Epoch) -> Option<Epoch> {
        self.entries.keys().copied().rfind(|other| *other > epoch)
    }

    /// The epochs that were published after the highest one, as happens when a network is reset.
    pub fn out_of_order(&self) -> impl Iterator<Item = Epoch> {
        self.out_of_order.iter().copied()
    }

    /// The highest epoch, if publishing this snapshot would be out of order. Publishing a listed
    /// one again is not.
    #[must_use]
    pub fn ahead_of(&self, epoch: Epoch, blob_id: BlobId) -> Option<Epoch> {
        let is_listed = self
            .get(epoch)
            .is_some_and(|entry| entry.blob_id == blob_id);
        if is_listed && !self.out_of_order.contains(&epoch) {
            return None;
        }
        self.highest_above(epoch)
    }

    /// The entry of an epoch.
    #[must_use]
    pub fn get(&self, epoch: Epoch) -> Option<&CatalogEntry> {
        self.entries.get(&epoch)
    }

    /// All entries, oldest epoch first.
    pub fn entries(&self) -> impl DoubleEndedIterator<Item = &CatalogEntry> {
        self.entries.values()
    }
}
