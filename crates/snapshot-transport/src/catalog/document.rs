//! A catalog as it is written in JSON, with the fields that only a later release knows.
//!
//! Operators upgrade on different days, so several releases may write one catalog. Each keeps the
//! fields that it does not know, for as long as the entry that they belong to. A new field must
//! be a string if its number does not fit `u64`, `i64` or `f64`, because such a number is rounded.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};

/// Identifies a catalog and its version, in the field `format`.
pub(super) const FORMAT: &str = "blob-snapshot-catalog-1";

/// The names of the fields of [`Document`].
const KNOWN_FIELDS: [&str; 5] = [
    "format",
    "snapshots",
    "invalid_blobs",
    "out_of_order",
    "nodes",
];

/// A catalog whose snapshots, lists and origins have the types `S`, `L` and `O`.
#[derive(Serialize, Deserialize)]
pub(super) struct Document<S, L, O> {
    pub(super) format: String,
    pub(super) snapshots: Vec<S>,
    /// Release 0.1 ignores these when it reads a catalog, and leaves them out when it writes one.
    #[serde(default = "Vec::new", skip_serializing_if = "Vec::is_empty")]
    pub(super) invalid_blobs: Vec<L>,
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) out_of_order: BTreeSet<Epoch>,
    /// Release 0.2 ignores these when it reads a catalog, and leaves them out when it writes one.
    #[serde(default = "BTreeMap::new", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) nodes: BTreeMap<String, BTreeMap<Epoch, O>>,
}

/// A catalog without its unknown fields.
pub(super) type KnownDocument = Document<CatalogEntry, ListEntry, StoredOrigin>;

type ExtendedDocument =
    Document<Extended<CatalogEntry>, Extended<ListEntry>, Extended<StoredOrigin>>;

/// What a store says of one epoch's snapshot. Its files have the names of [`Files`](crate::Files).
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

/// An epoch's list of invalid blobs.
#[derive(Serialize, Deserialize)]
pub(super) struct ListEntry {
    pub(super) epoch: Epoch,
    pub(super) digest: InvalidBlobsDigest,
}

/// An origin of any format version. A later version may have another digest, or none.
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
    struct Probe {
        format: String,
    }

    let Probe { format } = serde_json::from_slice(json).ok()?;
    let (name, known) = FORMAT.rsplit_once('-')?;
    let version = format.strip_prefix(name)?.strip_prefix('-')?;
    let is_newer = version.parse::<u32>().ok()? > known.parse().ok()?;
    is_newer.then_some(format)
}

type Fields = Map<String, Value>;

/// A JSON object, of which this release knows the fields of `T`.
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

/// The unknown fields of a catalog. An entry's fields are found by the file that the entry
/// describes, so another file of the same epoch does not inherit them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UnknownFields {
    top_level: Fields,
    snapshots: BTreeMap<(Epoch, BlobId), Fields>,
    lists: BTreeMap<(Epoch, InvalidBlobsDigest), Fields>,
    /// By the node's ID, because the origins of two nodes may differ only in unknown fields.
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
            let mut of_node = OriginFields::new();
            for (epoch, Extended { known, unknown }) in origins {
                insert_unless_empty(&mut of_node, (epoch, known.normalized()), unknown);
            }
            if !of_node.is_empty() {
                fields.origins.insert(node, of_node);
            }
        }
        Ok(fields)
    }

    /// Moves the fields of the origins of `former` to `node`.
    pub(super) fn rename_node(&mut self, former: &str, node: &str) {
        if let Some(moved) = self.origins.remove(former) {
            let of_node = self.origins.entry(node.to_owned()).or_default();
            of_node.extend(moved);
        }
    }

    /// The JSON of `document`, with these fields in their places.
    pub(super) fn write(&self, document: KnownDocument) -> Vec<u8> {
        let snapshot = |entry: CatalogEntry| {
            Extended::new(entry, self.snapshots.get(&(entry.epoch, entry.blob_id)))
        };
        let list = |entry: ListEntry| {
            let unknown = self.lists.get(&(entry.epoch, entry.digest));
            Extended::new(entry, unknown)
        };
        let node = |(node, origins): (String, BTreeMap<Epoch, StoredOrigin>)| {
            let of_node = self.origins.get(&node);
            let origins = origins.into_iter().map(|(epoch, origin)| {
                let unknown = of_node.and_then(|fields| fields.get(&(epoch, origin.clone())));
                (epoch, Extended::new(origin, unknown))
            });
            (node, origins.collect())
        };

        let extended: ExtendedDocument = Document {
            format: document.format,
            snapshots: document.snapshots.into_iter().map(snapshot).collect(),
            invalid_blobs: document.invalid_blobs.into_iter().map(list).collect(),
            out_of_order: document.out_of_order,
            nodes: document.nodes.into_iter().map(node).collect(),
        };
        let mut json = serde_json::to_vec_pretty(&Extended::new(extended, Some(&self.top_level)))
            .expect("all keys are strings or numbers");
        json.push(b'\n');
        json
    }
}

/// A catalog without unknown fields must equal the one that it was written from.
fn insert_unless_empty<K: Ord>(all: &mut BTreeMap<K, Fields>, key: K, fields: Fields) {
    if !fields.is_empty() {
        all.insert(key, fields);
    }
}
