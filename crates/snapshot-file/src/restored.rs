//! The file `TABLES_ORIGIN` in a database, which records the restore that installed its tables.
//! RocksDB ignores it.
//!
//! The record must appear together with the tables, but only one rename is atomic. So a restore
//! writes the record and the next `CURRENT` into its working directory. The record is valid from
//! the moment that `CURRENT` leaves that directory, and is then moved into the database.

use std::path::{Path, PathBuf};
use std::time::SystemTime;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use snapshot_format::{ContentDigest, Digest, Epoch};

use crate::boundary::read_record;
use crate::filesystem::if_exists;

/// The restore that installed the tables of a database. Snapshots that the node wrote before it do
/// not describe them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RestoreRecord {
    /// The epoch of the restored snapshot.
    pub epoch: Epoch,
    /// The content digest of the restored snapshot.
    pub content: ContentDigest,
    /// The file digest of the restored snapshot, which also covers its header. Releases before 0.4
    /// did not record it.
    #[serde(default)]
    pub digest: Option<Digest>,
    /// The number of the restored snapshot's format version, on which `content` depends. It is a
    /// plain number, so that the record of a later version can be read. Releases up to 0.11 did not
    /// record it.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format_version: Option<u32>,
    /// When the tables were installed.
    pub time: SystemTime,
    /// The chain's epoch at that time, if it was known.
    pub chain_epoch: Option<Epoch>,
    /// Whether marks of invalid blobs may be missing, because neither the snapshot, a list nor the
    /// database had them all.
    #[serde(default)]
    pub lacks_marks: bool,
    /// Whether the restore left the node without a snapshot of `epoch`. The node may write one when
    /// it replays that boundary.
    #[serde(default)]
    pub awaits_snapshot: bool,
}

impl RestoreRecord {
    /// The name of the file.
    pub const FILE: &str = "TABLES_ORIGIN";

    /// The name of the restored snapshot, which the commands keep among the node's snapshots.
    #[doc(hidden)]
    pub const SNAPSHOT: &str = "RESTORED_SNAPSHOT";

    /// The name of a restore's working directory inside the database.
    #[doc(hidden)]
    pub const WORKING: &str = ".blob-snapshot-restore";

    /// The file in the working directory that lists the node's snapshots which the restore renames.
    /// Each line has a file name, a tab and the new name.
    #[doc(hidden)]
    pub const RENAMES: &str = "renames";

    /// The record of a restore that happens now.
    #[must_use]
    pub fn now(epoch: Epoch, content: ContentDigest, chain_epoch: Option<Epoch>) -> Self {
        Self {
            epoch,
            content,
            digest: None,
            format_version: None,
            time: SystemTime::now(),
            chain_epoch,
            lacks_marks: false,
            awaits_snapshot: false,
        }
    }

    /// Whether a snapshot of `epoch` that was `written` at that time comes from the tables before
    /// the restore.
    ///
    /// The result is only as reliable as the clock. [`Self::precedes`] needs no clock.
    #[must_use]
    pub fn voids(&self, epoch: Epoch, written: SystemTime) -> bool {
        epoch < self.epoch || written < self.time
    }

    /// Whether the node wrote its snapshot of `epoch` after the restore.
    ///
    /// A restore renames the node's snapshots of its own epoch and of later ones, except for a file
    /// that equals the restored snapshot. So the epoch alone gives the answer.
    #[must_use]
    pub fn precedes(&self, epoch: Epoch) -> bool {
        epoch > self.epoch || (epoch == self.epoch && self.awaits_snapshot)
    }

    /// Reads the record of the database in the directory `db`; `None` if there is none.
    ///
    /// # Errors
    ///
    /// If the file cannot be read; [`io::ErrorKind::InvalidData`] if it is not a record.
    pub fn read(db: &Path) -> io::Result<Option<Self>> {
        let unmoved = match Self::unmoved(db) {
            // Only the user of a killed restore may be able to read its working directory.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => None,
            unmoved => unmoved?,
        };
        read_record(&unmoved.unwrap_or_else(|| db.join(Self::FILE)))
    }

    /// Reads a copy of a record; `None` if the `file` does not exist.
    #[doc(hidden)]
    pub fn read_copy(file: &Path) -> io::Result<Option<Self>> {
        read_record(file)
    }

    /// The path of a valid record that is still in the working directory.
    #[doc(hidden)]
    pub fn unmoved(db: &Path) -> io::Result<Option<PathBuf>> {
        let working = db.join(Self::WORKING);
        let has = |name| if_exists(fs::metadata(working.join(name))).map(|it| it.is_some());
        Ok((has(Self::FILE)? && !has("CURRENT")?).then(|| working.join(Self::FILE)))
    }

    /// The old and the new names of the snapshots that a restore of `db` has begun to rename, if it
    /// has not switched the tables. Those snapshots still describe the database.
    #[doc(hidden)]
    pub fn premature_renames(db: &Path) -> io::Result<Vec<(String, String)>> {
        let working = db.join(Self::WORKING);
        if if_exists(fs::metadata(working.join("CURRENT")))?.is_none() {
            return Ok(Vec::new());
        }

        let text = if_exists(fs::read_to_string(working.join(Self::RENAMES)))?.unwrap_or_default();
        let renames = text
            .lines()
            .filter_map(|line| line.split_once('\t'))
            .filter(|(old, new)| !old.contains('/') && !new.contains('/'))
            .map(|(old, new)| (old.to_owned(), new.to_owned()));
        Ok(renames.collect())
    }

    /// The content of the file.
    ///
    /// # Errors
    ///
    /// If the clock is set to a time before 1970.
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        Ok(serde_json::to_vec(self)?)
    }
}
