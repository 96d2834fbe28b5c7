//! Tells one database from another between runs of `status`.

use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The ID in RocksDB's file `IDENTITY`, a space, and the time at which that file was created.
///
/// The whole text changes when the database is created again, copied, or taken from a backup. It
/// does not change when the node restarts, or when the files get another owner.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Identity(String);

impl Identity {
    pub(crate) fn of(db: &Path) -> Option<Self> {
        let path = db.join("IDENTITY");
        let created = fs::metadata(&path).ok()?.created().ok();
        let id = fs::read_to_string(path).ok()?;
        Some(Self(format!("{} {created:?}", id.trim())))
    }

    /// Whether both are the same database, or one is a copy of the other.
    pub(crate) fn has_origin_of(&self, other: &Self) -> bool {
        self.rocksdb_id() == other.rocksdb_id()
    }

    fn rocksdb_id(&self) -> &str {
        let (id, _created) = self.0.split_once(' ').unwrap_or((&self.0, ""));
        id
    }
}
