//! Derives the entry of each epoch from the node's artifact, and saves the entries for later runs.

use std::collections::BTreeSet;
use std::path::PathBuf;

use snapshot_file::RestoreRecord;
use snapshot_format::Epoch;
use snapshot_trust::ShardCount;

use super::identity::Identity;
use super::saved::{RESTORED_FILE, SavedEpoch};
use super::{Node, restored};
use crate::cmd::status::record::DigestRecord;
use crate::error::{CliError, FailureKind, Result};
use crate::input::artifacts::{Digests, stamp_of};
use crate::input::{InputPath, sha256};
use crate::interrupt::causing_signal;
use crate::output::{Output, one_line};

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
