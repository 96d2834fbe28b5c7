//! The names and largest sizes of a store's files, and the list of its epochs
//! (`docs/publishing.md`, "What a store keeps").
//!
//! The operator of the store writes that list. From a mirror it is only a hint. From a peer it is
//! that operator's vote.
//!
//! An epoch is *out of order* if it was published after a higher one. Either it came late, or the
//! network was reset and counts from the start again, so `prune` keeps it.
//!
//! An epoch is *newer* if its snapshot has a format version that this release does not know. It is
//! listed like any other, but has no [`Origin`].

mod document;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, ContentDigest, Epoch, FormatVersion, InvalidBlobsDigest};
use snapshot_trust::plain_text;

pub use self::document::CatalogEntry;
use self::document::{FORMAT, KnownDocument, ListEntry, StoredOrigin, UnknownFields, newer_format};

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
    /// The newer epochs that each node has published. Such a node is in `nodes` too.
    newer: BTreeMap<String, BTreeMap<Epoch, StoredOrigin>>,
    unknown: UnknownFields,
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

impl From<&Origin> for StoredOrigin {
    fn from(origin: &Origin) -> Self {
        Self {
            modified: Some(origin.modified),
            content: Some(origin.content.to_string()),
            version: origin.version.number(),
        }
    }
}

impl StoredOrigin {
    fn is_newer(&self) -> bool {
        let is_older = |known: &FormatVersion| known.number() < self.version;
        FormatVersion::ALL.iter().all(is_older)
    }

    /// This origin as [`Catalog::to_json`] writes it: a digest of a known version is in lowercase.
    fn normalized(self) -> Self {
        self.parse().as_ref().map_or(self, Self::from)
    }

    fn parse(&self) -> Option<Origin> {
        Some(Origin {
            modified: self.modified?,
            content: self.content.as_ref()?.parse().ok()?,
            version: FormatVersion::from_number(self.version)?,
        })
    }
}

/// Why a document is no [`Catalog`].
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct CatalogError(Fault);

#[derive(Debug, thiserror::Error)]
enum Fault {
    #[error("not a valid catalog: {0}")]
    Invalid(String),
    #[error("a catalog that newer software wrote, in the format {0:?}")]
    Newer(String),
}

impl CatalogError {
    fn invalid(reason: impl Display) -> Self {
        Self(Fault::Invalid(reason.to_string()))
    }

    pub(crate) const fn is_newer(&self) -> bool {
        matches!(self.0, Fault::Newer(_))
    }
}

impl Catalog {
    /// Reads a catalog. [`Self::to_json`] writes back what a later release has added to it.
    ///
    /// # Errors
    ///
    /// If the document is too long, is no catalog, has a later format, or lists an epoch twice.
    pub fn from_json(document: &[u8]) -> Result<Self, CatalogError> {
        let mut catalog = Self::from_mirror(document)?;
        catalog.unknown =
            UnknownFields::read(&plain_text(document)).map_err(CatalogError::invalid)?;
        Ok(catalog)
    }

    /// Reads a catalog that is not written back, and skips its unknown fields. A hostile mirror
    /// could fill the memory with them.
    pub(crate) fn from_mirror(document: &[u8]) -> Result<Self, CatalogError> {
        if document.len() > MAX_CATALOG {
            let reason = format!("it is larger than the limit of {} MiB", MAX_CATALOG >> 20);
            return Err(CatalogError::invalid(reason));
        }
        let json = plain_text(document);
        // A later format may have any other fields, so this comes first.
        if let Some(format) = newer_format(&json) {
            return Err(CatalogError(Fault::Newer(format)));
        }
        let document: KnownDocument =
            serde_json::from_slice(&json).map_err(CatalogError::invalid)?;
        if document.format != FORMAT {
            let reason = format!("its format is {:?}, not {FORMAT:?}", document.format);
            return Err(CatalogError::invalid(reason));
        }

        let twice = |epoch| CatalogError::invalid(format!("epoch {epoch} is listed twice"));
        let mut catalog = Self {
            out_of_order: document.out_of_order,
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
        for (node, origins) in document.nodes {
            catalog.insert_origins(node, origins)?;
        }
        Ok(catalog)
    }

    fn insert_origins(
        &mut self,
        node: String,
        origins: BTreeMap<Epoch, StoredOrigin>,
    ) -> Result<(), CatalogError> {
        let mut known = BTreeMap::new();
        let mut newer = BTreeMap::new();
        for (epoch, stored) in origins {
            if stored.is_newer() {
                newer.insert(epoch, stored);
                continue;
            }
            let origin = stored.parse().ok_or_else(|| {
                CatalogError::invalid(format!("`nodes` has an invalid entry for epoch {epoch}"))
            })?;
            known.insert(epoch, origin);
        }

        if !newer.is_empty() {
            self.newer.insert(node.clone(), newer);
        }
        self.nodes.insert(node, known);
        Ok(())
    }

    /// The document, oldest epoch first.
    #[must_use]
    pub fn to_json(&self) -> Vec<u8> {
        let mut nodes = self.newer.clone();
        for (node, origins) in &self.nodes {
            let stored = origins
                .iter()
                .map(|(epoch, origin)| (*epoch, origin.into()));
            nodes.entry(node.clone()).or_default().extend(stored);
        }

        self.unknown.write(KnownDocument {
            format: FORMAT.to_owned(),
            snapshots: self.entries.values().copied().collect(),
            invalid_blobs: self
                .invalid_blobs
                .iter()
                .map(|(&epoch, &digest)| ListEntry { epoch, digest })
                .collect(),
            out_of_order: self.out_of_order.clone(),
            nodes,
        })
    }

    /// The format version of the snapshot of `epoch`, if it is later than this release knows.
    #[doc(hidden)]
    #[must_use]
    pub fn newer_version(&self, epoch: Epoch) -> Option<u32> {
        let origin = self.newer.values().find_map(|origins| origins.get(&epoch));
        origin.map(|origin| origin.version)
    }

    /// The epochs that `node` has published, including the newer ones.
    #[doc(hidden)]
    pub fn epochs_of(&self, node: &str) -> impl Iterator<Item = Epoch> + use<'_> {
        let known = self.nodes.get(node).into_iter().flat_map(BTreeMap::keys);
        let newer = self.newer.get(node).into_iter().flat_map(BTreeMap::keys);
        known.chain(newer).copied()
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
        self.newer.retain(|_, origins| {
            origins.remove(&epoch);
            !origins.is_empty()
        });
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

    /// Forgets that `node` publishes to this store, and returns its snapshots. They stay listed. If
    /// the node has published in a later format version, it stays with those snapshots.
    pub fn remove_node(&mut self, node: &str) -> BTreeMap<Epoch, Origin> {
        let origins = self.nodes.remove(node).unwrap_or_default();
        if self.newer.contains_key(node) {
            self.add_node(node);
        }
        origins
    }

    /// Gives all snapshots of the node `former` to `node`, and forgets the former ID.
    #[doc(hidden)]
    pub fn rename_node(&mut self, former: &str, node: &str) {
        if let Some(newer) = self.newer.remove(former) {
            self.newer.entry(node.to_owned()).or_default().extend(newer);
        }
        let origins = self.remove_node(former);
        self.add_node(node).extend(origins);
        self.unknown.rename_node(former, node);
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
