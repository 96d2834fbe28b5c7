//! The JSON form of a store's catalog, which lists the snapshots that the store holds.
//!
//! Operators upgrade on different days, so several releases may write the same catalog. Each
//! release therefore preserves the fields that it does not know, until their entry is removed.
//! [`UnknownFields`] holds those fields between reading and writing.
//!
//! If you add a numeric field that does not fit `u64`, `i64` or `f64`, store it as a string. Older
//! releases would round the number when they write it back.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};

/// Identifies a catalog and its version, in the field `format`.
pub(super) const FORMAT: &str = "blob-snapshot-catalog-1";

/// The names of the fields of [`Document`].
const KNOWN_FIELDS: [&str; 6] = [
    "format",
    "snapshots",
    "invalid_blobs",
    "out_of_order",
    "nodes",
    "reservations",
];

/// The top-level JSON object. It is generic so that its entries can be parsed with or without their
/// unknown fields.
#[derive(Serialize, Deserialize)]
pub(super) struct Document<Snapshot, List, Origin> {
    pub(super) format: String,
    pub(super) snapshots: Vec<Snapshot>,
    /// The lists of invalid blobs. Release 0.1 drops this field when it rewrites a catalog.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub(super) invalid_blobs: Vec<List>,
    /// The epochs that were published after a higher epoch.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) out_of_order: BTreeSet<Epoch>,
    /// For each node ID, the files from which that node published its snapshots. Release 0.2 drops
    /// this field when it rewrites a catalog.
    #[serde(default = "BTreeMap::new", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) nodes: BTreeMap<String, BTreeMap<Epoch, Origin>>,
    /// The epochs whose files are being written.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) reservations: BTreeMap<Epoch, Reservation>,
}

/// A catalog without its unknown fields.
pub(super) type KnownDocument = Document<CatalogEntry, ListEntry, StoredOrigin>;

/// A catalog whose entries include their unknown fields.
type ExtendedDocument =
    Document<Extended<CatalogEntry>, Extended<ListEntry>, Extended<StoredOrigin>>;

/// A catalog's description of one epoch's snapshot. [`Files`](crate::Files) has the file names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct CatalogEntry {
    pub epoch: Epoch,
    pub size: u64,
    pub blob_id: BlobId,
    /// The number of shards for which the blob ID was computed.
    pub n_shards: u16,
    /// Whether the store also has a certificate for the snapshot.
    pub certified: bool,
}

/// Keeps other publishers from writing different files for an epoch, in a store without locks. A
/// publisher adds it just before it writes the files, and removes it when it lists them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reservation {
    pub(crate) blob_id: BlobId,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) invalid_blobs: Option<InvalidBlobsDigest>,
    /// The ID of the publishing node, if the snapshot has an origin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) node: Option<String>,
}

/// An epoch's list of invalid blobs.
#[derive(Serialize, Deserialize)]
pub(super) struct ListEntry {
    pub(super) epoch: Epoch,
    pub(super) digest: InvalidBlobsDigest,
}

/// The JSON form of an [`Origin`](crate::Origin), which describes the file from which a node
/// published a snapshot. The types are loose because a later snapshot format may have another kind
/// of content digest, or none.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct StoredOrigin {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) modified: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) content: Option<String>,
    pub(super) version: u32,
}

/// The `format` of a catalog, if it has a later version than [`FORMAT`].
pub(super) fn newer_format(json: &[u8]) -> Option<String> {
    #[derive(Deserialize)]
    struct FormatOnly {
        format: String,
    }

    let FormatOnly { format } = serde_json::from_slice(json).ok()?;
    let (name, known_version) = FORMAT.rsplit_once('-')?;
    let found_version = format.strip_prefix(name)?.strip_prefix('-')?;
    let found_version: u32 = found_version.parse().ok()?;
    let known_version: u32 = known_version.parse().ok()?;
    let is_newer = found_version > known_version;
    is_newer.then_some(format)
}

type Fields = Map<String, Value>;

/// A JSON object, split into the fields of `T` and the fields that this release does not know.
#[derive(Serialize, Deserialize)]
struct Extended<T> {
    #[serde(flatten)]
    known: T,
    #[serde(flatten)]
    unknown: Fields,
}

impl<T> Extended<T> {
    fn new(known: T, unknown: Option<&Fields>) -> Self {
        let unknown = unknown.cloned().unwrap_or_default();
        Self { known, unknown }
    }
}

/// The fields of a catalog that this release does not know.
///
/// Each key has both the epoch and the identity of a file, such as its blob ID. So if an epoch's
/// file is replaced, the new entry does not inherit the fields of the old entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UnknownFields {
    top_level: Fields,
    snapshots: BTreeMap<(Epoch, BlobId), Fields>,
    lists: BTreeMap<(Epoch, InvalidBlobsDigest), Fields>,
    /// Keyed by node ID, because the origins of two nodes may differ only in unknown fields.
    origins: BTreeMap<String, OriginFields>,
}

type OriginFields = BTreeMap<(Epoch, StoredOrigin), Fields>;

impl UnknownFields {
    pub(super) fn read(json: &[u8]) -> serde_json::Result<Self> {
        let mut fields = Self {
            top_level: serde_json::from_slice(json)?,
            ..Self::default()
        };
        fields
            .top_level
            .retain(|name, _| !KNOWN_FIELDS.contains(&name.as_str()));

        let document: ExtendedDocument = serde_json::from_slice(json)?;
        for Extended { known, unknown } in document.snapshots {
            insert_unless_empty(&mut fields.snapshots, (known.epoch, known.blob_id), unknown);
        }
        for Extended { known, unknown } in document.invalid_blobs {
            insert_unless_empty(&mut fields.lists, (known.epoch, known.digest), unknown);
        }
        for (node, origins) in document.nodes {
            let mut node_fields = OriginFields::new();
            for (epoch, Extended { known, unknown }) in origins {
                insert_unless_empty(&mut node_fields, (epoch, known.normalized()), unknown);
            }
            if !node_fields.is_empty() {
                fields.origins.insert(node, node_fields);
            }
        }
        Ok(fields)
    }

    /// Moves the unknown fields of a node's origins to the node's new ID.
    pub(super) fn rename_node(&mut self, old_id: &str, new_id: &str) {
        if let Some(moved) = self.origins.remove(old_id) {
            let node_fields = self.origins.entry(new_id.to_owned()).or_default();
            node_fields.extend(moved);
        }
    }

    /// Serializes `document`, with each unknown field added back to its object.
    pub(super) fn write(&self, document: KnownDocument) -> Vec<u8> {
        let extend_snapshot = |entry: CatalogEntry| {
            Extended::new(entry, self.snapshots.get(&(entry.epoch, entry.blob_id)))
        };
        let extend_list = |entry: ListEntry| {
            let unknown = self.lists.get(&(entry.epoch, entry.digest));
            Extended::new(entry, unknown)
        };
        let extend_node = |(node, origins): (String, BTreeMap<Epoch, StoredOrigin>)| {
            let node_fields = self.origins.get(&node);
            let origins = origins.into_iter().map(|(epoch, origin)| {
                let unknown = node_fields.and_then(|fields| fields.get(&(epoch, origin.clone())));
                (epoch, Extended::new(origin, unknown))
            });
            (node, origins.collect())
        };

        let extended: ExtendedDocument = Document {
            format: document.format,
            snapshots: document
                .snapshots
                .into_iter()
                .map(extend_snapshot)
                .collect(),
            invalid_blobs: document
                .invalid_blobs
                .into_iter()
                .map(extend_list)
                .collect(),
            out_of_order: document.out_of_order,
            nodes: document.nodes.into_iter().map(extend_node).collect(),
            reservations: document.reservations,
        };
        let mut json = serde_json::to_vec_pretty(&Extended::new(extended, Some(&self.top_level)))
            .expect("all keys are strings or numbers");
        json.push(b'\n');
        json
    }
}

/// Inserts `fields` unless there are none. Empty entries would make a catalog that was written and
/// read back compare unequal to the original.
fn insert_unless_empty<K: Ord>(all: &mut BTreeMap<K, Fields>, key: K, fields: Fields) {
    if !fields.is_empty() {
        all.insert(key, fields);
    }
}
