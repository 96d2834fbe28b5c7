//! The digests and blob IDs of one of the node's snapshots or checkpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, ContentDigest, Digest, Epoch, FormatVersion};
use snapshot_trust::ShardCount;

use super::facts::{Id, Rows};
use crate::error::Result;
use crate::input::artifacts::Digests;
use crate::output::{Output, SnapshotReport};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DigestRecord {
    pub(super) content: ContentDigest,
    /// The content digest that the same tables have in version 1.
    pub(super) tables: ContentDigest,
    pub(super) version: FormatVersion,
    pub(super) rows: u64,
    /// The file digest; for the sealed framing, also the digest without the event cursor.
    digests: Vec<Digest>,
    /// By number of shards: the ID of the counted framing, which nodes vote for, and then the ID of a sealed file.
    pub(super) blob_ids: BTreeMap<u16, Vec<BlobId>>,
    /// Whether the event cursor is known, without which there is no counted framing.
    has_cursor: bool,
    pub(super) diffs: Vec<Diff>,
    /// Whether other snapshots have the counted framing and this format version, so that their blob IDs can be compared.
    #[serde(default)]
    pub(super) alike: BTreeMap<BlobId, bool>,
}

/// The result of comparing the node's snapshot, A, with a download, B.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Diff {
    pub(super) blob_id: BlobId,
    /// Whether only the framing differs.
    pub(super) same: bool,
    pub(super) version: FormatVersion,
    pub(super) differences: u64,
    /// The first rows, the summary by table and the likely causes.
    pub(super) lines: Vec<String>,
}

impl DigestRecord {
    /// Reads the artifact of `epoch` at `path`, and computes its blob IDs for each of `shards`.
    pub(super) fn derive(
        path: &Path,
        epoch: Epoch,
        shards: &BTreeSet<ShardCount>,
        out: &mut Output,
    ) -> Result<Self> {
        let read = Digests::read(path, epoch, shards, out)?;
        Ok(Self {
            content: read.content,
            tables: read.tables,
            version: read.summary.version,
            rows: SnapshotReport::from(&read.summary).rows,
            digests: read.files,
            blob_ids: read.blob_ids,
            has_cursor: read.summary.header.event_cursor().event_id.is_some(),
            diffs: Vec::new(),
            alike: BTreeMap::new(),
        })
    }

    /// The node's value of the same kind as `id`, if it is known.
    pub(super) fn own(&self, id: Id) -> Option<String> {
        match id {
            Id::Blob(_, shards) => self.blob_id(shards).map(|id| id.to_string()),
            Id::Content(_) => Some(self.content.to_string()),
            Id::File(_) => self.digests.first().map(Digest::to_string),
        }
    }

    pub(super) fn blob_id(&self, shards: u16) -> Option<BlobId> {
        self.blob_ids.get(&shards)?.first().copied()
    }

    pub(super) fn diff(&self, id: Id) -> Option<&Diff> {
        (self.diffs.iter()).find(|diff| matches!(id, Id::Blob(other, _) if other == diff.blob_id))
    }

    pub(super) fn rows_of(&self, id: Id) -> Rows {
        let is_equal = match (id, self.diff(id)) {
            (Id::Content(content), _) => content == self.content,
            (Id::File(digest), _) => self.digests.contains(&digest),
            (_, Some(diff)) => diff.same || diff.differences == 0 && diff.version != self.version,
            (Id::Blob(id, shards), None) => {
                match (self.blob_ids.get(&shards), self.alike.get(&id)) {
                    (Some(own), _) if own.contains(&id) => true,
                    (Some(_), None | Some(true)) if self.has_cursor => false,
                    _ => return Rows::Unknown,
                }
            }
        };
        if is_equal {
            Rows::Equal
        } else {
            Rows::Different
        }
    }
}
