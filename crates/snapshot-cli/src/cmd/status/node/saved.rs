//! What `status` saves about each of the node's epochs for later runs.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use snapshot_file::RestoreRecord;
use snapshot_trust::ShardCount;

use super::identity::Identity;
use super::saved_lists::SavedLists;
use crate::cmd::status::facts::Claim;
use crate::cmd::status::record::DigestRecord;

/// The state file for the restored snapshot. The main one has only what the node has written.
pub(super) const RESTORED_FILE: &str = "restored.json";

/// The state file's entry for one of the node's epochs.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::cmd::status) struct SavedEpoch {
    /// The inode, size and times of the file that the record was derived from.
    pub(super) stamp: String,
    pub(super) network: Option<String>,
    /// The last restore before this entry was saved. Release 0.3 did not record it.
    #[serde(default)]
    pub(super) restored: Option<RestoreRecord>,
    pub(in crate::cmd::status) record: DigestRecord,
    /// The last claims of the chain and the reference about this epoch.
    #[serde(default)]
    pub(in crate::cmd::status) claims: Vec<Claim>,
    /// The peers' lists of invalid blobs. Earlier releases saved them under `marks`.
    #[serde(default, alias = "marks", skip_serializing_if = "Option::is_none")]
    pub(in crate::cmd::status) peer_lists: Option<SavedLists>,
    /// Set once a run has read a database that had reached this snapshot. The text is unused.
    #[serde(default, rename = "reached_in")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(in crate::cmd::status) had_database: Option<String>,
    /// The canonical path of that database. Release 0.7 did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::cmd::status) database: Option<PathBuf>,
    /// The identity of the database when the file was read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) identity: Option<Identity>,
    /// Whether other nodes have confirmed the node's marks of invalid blobs, in this epoch or an
    /// earlier one. Every later mark comes with an event, so this holds until the next restore.
    #[serde(default)]
    pub(in crate::cmd::status) has_confirmed_marks: bool,
}

impl SavedEpoch {
    /// Whether the record is from the file with this `stamp`, and has the hashes that other nodes
    /// report for it, including a blob ID for each of `shards`.
    pub(super) fn is_current(&self, stamp: &str, shards: &BTreeSet<ShardCount>) -> bool {
        self.stamp == stamp && has_blob_ids(&self.record, shards) && !self.record.lacks_sha256()
    }

    /// Takes the results that are still valid from the `old` entry of the same epoch.
    pub(super) fn inherit_from(&mut self, old: Self) {
        // These do not depend on the node's file.
        self.claims = old.claims;
        self.peer_lists = old.peer_lists;
        self.had_database = old.had_database;
        self.database = old.database;

        // Results about the file stay valid if its bytes are the same. Such a file is read again if
        // a source uses another number of shards, or if its metadata changes, as after `chown`.
        let has_same_bytes = old.record.content == self.record.content
            && old.record.digests.first() == self.record.digests.first();
        let old_is_from_file = !old.record.restored.lacks_file;
        if old.stamp == self.stamp || (has_same_bytes && old_is_from_file) {
            self.record.blob_ids.extend(old.record.blob_ids);
            self.record.is_comparable = old.record.is_comparable;
            self.record.diffs = old.record.diffs;
            self.record.sha256 = old.record.sha256;
            if self.record.lacks_sealed_digests() {
                self.record.digests = old.record.digests;
            }
            let same_rows = old.record.restored.same_rows;
            self.record.restored.same_rows.extend(same_rows);
        }
    }
}

fn has_blob_ids(record: &DigestRecord, shards: &BTreeSet<ShardCount>) -> bool {
    let mut counts = shards.iter();
    counts.all(|count| record.blob_ids.contains_key(&count.get()))
}
