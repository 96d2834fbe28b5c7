//! The digests and blob IDs of one of the node's snapshots, and how other snapshots compare with
//! it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, ContentDigest, Digest, FormatVersion};

use super::facts::{Claim, Rows, SnapshotId};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DigestRecord {
    pub(super) content: ContentDigest,
    /// The content digest that the same tables have in version 1.
    pub(super) tables: ContentDigest,
    pub(super) version: FormatVersion,
    pub(super) rows: u64,
    /// The file digest; for the sealed framing, also the digest without the event cursor.
    pub(super) digests: Vec<Digest>,
    /// By number of shards: the ID of the counted framing, which nodes vote for, and then the ID of
    /// a sealed file.
    pub(super) blob_ids: BTreeMap<u16, Vec<BlobId>>,
    /// Whether the event cursor is known, without which there is no counted framing.
    pub(super) has_cursor: bool,
    pub(super) diffs: Vec<Diff>,
    /// Whether another blob ID shows that the rows differ. It does not if that snapshot has another
    /// framing or format version.
    #[serde(default, rename = "alike")]
    pub(super) is_comparable: BTreeMap<BlobId, bool>,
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
    /// The node's value of the same kind as `id`, if it is known.
    pub(super) fn own(&self, id: SnapshotId) -> Option<String> {
        match id {
            SnapshotId::Blob(_, shards) => self.blob_id(shards).map(|id| id.to_string()),
            SnapshotId::Content(_) => Some(self.content.to_string()),
            SnapshotId::File(_) => self.digests.first().map(Digest::to_string),
        }
    }

    pub(super) fn blob_id(&self, shards: u16) -> Option<BlobId> {
        self.blob_ids.get(&shards)?.first().copied()
    }

    pub(super) fn diff(&self, id: SnapshotId) -> Option<&Diff> {
        let (blob_id, _) = id.blob()?;
        self.diffs.iter().find(|diff| diff.blob_id == blob_id)
    }

    /// Whether `id` is known to stand for the node's rows.
    pub(super) fn matches(&self, id: SnapshotId) -> bool {
        if let Some(diff) = self.diff(id) {
            let differs_only_in_version = diff.differences == 0 && diff.version != self.version;
            return diff.same || differs_only_in_version;
        }
        match id {
            SnapshotId::Content(content) => content == self.content,
            SnapshotId::File(digest) => self.digests.contains(&digest),
            SnapshotId::Blob(blob_id, shards) => {
                let own = self.blob_ids.get(&shards);
                own.is_some_and(|own| own.contains(&blob_id))
            }
        }
    }

    /// Whether the header of the snapshot `id` would show if its rows differ, and is not known.
    pub(super) fn needs_header(&self, id: SnapshotId) -> bool {
        let Some((blob_id, shards)) = id.blob() else {
            return false;
        };
        self.has_counted_id(shards)
            && !self.matches(id)
            && self.diff(id).is_none()
            && !self.is_comparable.contains_key(&blob_id)
    }

    pub(super) fn rows_of(&self, claim: &Claim) -> Rows {
        if self.matches(claim.id) {
            return Rows::Equal;
        }
        let Some((blob_id, shards)) = claim.id.blob() else {
            return Rows::Different;
        };
        if self.diff(claim.id).is_some() {
            return Rows::Different;
        }

        // The chain and the reference have the blob IDs that nodes vote for. A peer can publish any
        // file, so its blob ID shows nothing until the header is known.
        let known = self.is_comparable.get(&blob_id).copied();
        let is_comparable = known.unwrap_or(!claim.is_of_peer());
        if is_comparable && self.has_counted_id(shards) {
            Rows::Different
        } else {
            Rows::Unknown
        }
    }

    fn has_counted_id(&self, shards: u16) -> bool {
        self.has_cursor && self.blob_ids.contains_key(&shards)
    }
}
