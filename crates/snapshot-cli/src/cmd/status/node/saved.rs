//! Derives the entry of each epoch from the node's artifact, and saves the entries for later runs.

use std::collections::BTreeSet;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use snapshot_file::RestoreRecord;
use snapshot_format::Epoch;
use snapshot_trust::ShardCount;

use super::identity::Identity;
use super::saved_lists::SavedLists;
use super::{Node, restored};
use crate::cmd::status::facts::Claim;
use crate::cmd::status::record::DigestRecord;
use crate::error::{CliError, FailureKind, Result};
use crate::input::artifacts::{Digests, stamp_of};
use crate::input::{InputPath, sha256};
use crate::interrupt::causing_signal;
use crate::output::{Output, one_line};

/// The state file for the restored snapshot. The main one has only what the node has written.
pub(super) const RESTORED_FILE: &str = "restored.json";

/// The state file's entry for one of the node's epochs.
#[derive(Clone, Serialize, Deserialize)]
pub(in crate::cmd::status) struct SavedEpoch {
    /// The inode, size and times of the file that the record was derived from.
    stamp: String,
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
    fn is_current(&self, stamp: &str, shards: &BTreeSet<ShardCount>) -> bool {
        self.stamp == stamp && has_blob_ids(&self.record, shards) && !self.record.lacks_sha256()
    }

    /// Takes the results that are still valid from the `old` entry of the same epoch.
    fn inherit_from(&mut self, old: Self) {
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

impl Node {
    /// Derives the record of `epoch` from its artifact, with a blob ID for each of `shards`. Reads
    /// nothing if the artifact is gone, or if the saved record is current and complete.
    pub(in crate::cmd::status) fn update(
        &mut self,
        epoch: Epoch,
        shards: &BTreeSet<ShardCount>,
        out: &mut Output,
    ) -> Result<()> {
        if let Some(restore) = self.restored
            && self.restored_epoch == Some(epoch)
        {
            return self.update_restored(&restore, shards, out);
        }
        let Some(path) = self.present.get(&epoch) else {
            return Ok(());
        };
        let stamp = stamp_of(path)?;
        if let Some(saved) = self.saved.get_mut(&epoch)
            && saved.is_current(&stamp, shards)
            && !saved.record.lacks_logged_digest()
        {
            if saved.restored != self.restored {
                saved.has_confirmed_marks = false;
            }
            saved.network.clone_from(&self.network);
            saved.restored = self.restored;
            return Ok(());
        }

        let record = Digests::read(path, epoch, shards, out)?.into();
        let mut saved = self.new_entry(record, stamp);
        if stamp_of(path)? != saved.stamp {
            return Err(InputPath::File(path.clone()).changed("it was replaced"));
        }

        // The old entry is removed only now, so that a failed read loses no cached claim.
        if let Some(old) = self.saved.remove(&epoch) {
            if old.stamp != saved.stamp && old.record.content != saved.record.content {
                // The epoch number repeats, so the earlier records belong to another history.
                let present = &self.present;
                self.saved.retain(|epoch, _| present.contains_key(epoch));
            }
            saved.inherit_from(old);
        }
        self.saved.insert(epoch, saved);
        Ok(())
    }

    fn new_entry(&self, record: DigestRecord, stamp: String) -> SavedEpoch {
        SavedEpoch {
            record,
            stamp,
            network: self.network.clone(),
            restored: self.restored,
            claims: Vec::new(),
            peer_lists: None,
            had_database: None,
            database: None,
            identity: Identity::of(&self.db),
            has_confirmed_marks: self.has_confirmed_marks(),
        }
    }

    /// Like `update`, but for the restored snapshot. The node does not need that file, so a failure
    /// to read it is only a warning.
    fn update_restored(
        &mut self,
        restore: &RestoreRecord,
        shards: &BTreeSet<ShardCount>,
        out: &mut Output,
    ) -> Result<()> {
        match self.read_restored_file(restore, shards, out) {
            Ok(file) => self.restored_file = file,
            Err(error) if causing_signal(&error).is_some() => return Err(error),
            // This user is not expected to have access to the files of a restore.
            Err(_) if self.database.is_access_denied() => {}
            Err(error) => out.warn_once(format!(
                "only the recorded digests of the restored snapshot are compared: {}",
                one_line(&error)
            )),
        }

        if !self.saved.contains_key(&restore.epoch)
            && let Some(record) = restored::record_without_file(restore)
        {
            let no_stamp = String::new();
            let saved = self.new_entry(record, no_stamp);
            self.saved.insert(restore.epoch, saved);
        }
        if let Some(saved) = self.saved.get_mut(&restore.epoch) {
            saved.claims.append(&mut self.claims_before_restore);
        }
        Ok(())
    }

    /// Updates the record from the file that has the restored snapshot, and returns its path.
    fn read_restored_file(
        &mut self,
        restore: &RestoreRecord,
        shards: &BTreeSet<ShardCount>,
        out: &mut Output,
    ) -> Result<Option<PathBuf>> {
        let Some(path) = restored::find_file(&self.db, restore) else {
            return Ok(None);
        };
        let stamp = stamp_of(&path)?;
        let earlier = self.saved.get(&restore.epoch);
        if earlier.is_some_and(|saved| saved.is_current(&stamp, shards)) {
            return Ok(Some(path));
        }

        let Some(record) = restored::record_from_file(&path, restore, shards, out)? else {
            return Ok(None);
        };
        let mut saved = self.new_entry(record, stamp);
        if let Some(old) = self.saved.remove(&restore.epoch) {
            saved.inherit_from(old);
        }
        self.saved.insert(restore.epoch, saved);
        Ok(Some(path))
    }

    /// Adds the values that only a reference file can contain to the updated record of `epoch`, if
    /// the node has that snapshot as a file: the SHA-256, and the sealed file digests. The SHA-256
    /// is saved even without a reference, because its line can arrive after the file is gone.
    pub(in crate::cmd::status) fn add_reference_values(
        &mut self,
        epoch: Epoch,
        has_reference: bool,
        out: &Output,
    ) -> Result<()> {
        let file = self.file(epoch).filter(|path| path.is_file());
        let (Some(path), Some(saved)) = (file, self.saved.get_mut(&epoch)) else {
            return Ok(());
        };
        let record = &mut saved.record;

        if record.sha256.is_none() {
            let sum = sha256::of_file(&path).map_err(|error| {
                CliError::new(FailureKind::Snapshot, error).context(path.display())
            })?;
            record.sha256 = Some(sum);
        }
        if has_reference && record.lacks_sealed_digests() {
            let sealed = Digests::of_sealed_forms(&path, record.digests[0], out.meter())?;
            record.digests.extend(sealed);
        }
        Ok(())
    }

    pub(in crate::cmd::status) fn save(&self, out: &mut Output) -> Result<()> {
        let mut saved = self.saved.clone();
        if let Some(restored) = self.restored_epoch.and_then(|epoch| saved.remove(&epoch)) {
            self.state_dir
                .save(RESTORED_FILE, &self.key, &restored, out)?;
        }

        // Marks are compared only for the newest epoch.
        for older in saved.values_mut().rev().skip(1) {
            older.peer_lists = None;
        }
        self.state_dir
            .save_records(&self.key, &saved, &self.loaded_epochs, out)
    }
}

fn has_blob_ids(record: &DigestRecord, shards: &BTreeSet<ShardCount>) -> bool {
    let mut counts = shards.iter();
    counts.all(|count| record.blob_ids.contains_key(&count.get()))
}
