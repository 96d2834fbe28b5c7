//! Reads the database whose tables a restore replaces: its state, its marks, and its blobs.
//!
//! That database may be corrupt, which can be the reason for the restore. A table that cannot be
//! read is left out with a warning. Opening the tables and scanning the blobs are retried once, so
//! that a transient I/O error does not lose marks.

use std::io;
use std::path::Path;

use node_tables::{
    BlobInfo, BlobInfoV2, COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY, ColumnFamily,
    EVENT_CURSOR_KEY, GARBAGE_COLLECTOR_FAMILY, LATEST_HANDLED_EVENT_INDEX_KEY, NODE_STATUS_FAMILY,
    NODE_STATUS_KEY, NodeStatus, StoredEventCursor,
};
use rocksdb::IteratorMode;
use rocksdb_logs::{Keep, Manifest};
use snapshot_file::{RestoreRecord, with_causes};
use snapshot_format::{BlobId, Epoch, InvalidBlob};

use super::record::{lacks_marks, last_restore};
use super::report::RestoreWarning;
use super::state::{self, StateRow, is_shard_status, node_wide_families};
use crate::database::node_state::{next_index, open_as_node, started_epoch};
use crate::database::{self, Logs, OpenError, ReadOnlyDb, UNFINISHED_FAMILY};
use crate::objects::Known;

const AGGREGATE: &str = ColumnFamily::AggregateBlobInfo.name();

/// The column family with the metadata of each blob that the node stores, by blob ID.
const METADATA: &str = "metadata";

/// The column family whose only row records where slivers are stored: 0 is RocksDB, 1 is Strata.
const SLIVER_BACKEND: &str = "sliver_store_backend";

/// The status of a shard that is not filled. The node checks each of its slivers.
const SHARD_NOT_FILLED: u8 = 0;

/// The marks of invalid blobs that a database keeps in a restore from format version 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeptMarks {
    /// There is no database, it has no marks, or they cannot be read.
    None,
    /// The database has marks, but has not processed all events before the snapshot.
    Older,
    /// The database has marks, and has processed all events before the snapshot.
    Current,
}

/// A stopped node's database, open for reading as the node itself would recover it.
#[derive(Debug)]
pub(super) struct Previous {
    db: ReadOnlyDb,
    /// The column families that say how far each shard is filled.
    shards: Vec<String>,
    /// Whether `aggregate_blob_info` may lack rows: it cannot be opened, or a restore by an early
    /// version was interrupted.
    is_incomplete: bool,
    /// The last restore of the database.
    restored: Option<RestoreRecord>,
    /// Whether that restore had no complete list of invalid blobs.
    lacks_marks: bool,
}

impl Previous {
    /// The column families that are read. Only the keys of the large `metadata` matter.
    pub(super) fn families() -> Vec<(&'static str, Keep)> {
        let others = [(SLIVER_BACKEND, Keep::Rows), (METADATA, Keep::Keys)];
        node_wide_families()
            .map(|name| (name, Keep::Rows))
            .chain(others)
            .collect()
    }

    /// Opens the database in `path`, and adds a warning for each table that is left out.
    pub(super) fn open(
        path: &Path,
        logs: &Logs<'_>,
        warnings: &mut Vec<RestoreWarning>,
    ) -> Result<Self, OpenError> {
        let manifest = rocksdb_logs::read_manifest(path)?;
        let (db, unreadable) = open_intact_tables(path, logs, &manifest)?;

        let mut is_incomplete = manifest.family(UNFINISHED_FAMILY).is_some();
        for (family, error) in unreadable {
            is_incomplete |= family == AGGREGATE;
            let cause = with_causes(&error);
            warnings.push(RestoreWarning::Unread { family, cause });
        }

        let names = manifest.families.into_values().map(|family| family.name);
        Ok(Self {
            db,
            shards: names.filter(|name| is_shard_status(name)).collect(),
            is_incomplete,
            restored: last_restore(path).unwrap_or_default(),
            lacks_marks: lacks_marks(path),
        })
    }

    pub(super) fn get(&self, family: &str, key: &[u8]) -> Option<Vec<u8>> {
        self.db.get_cf(self.db.cf_handle(family)?, key).ok()?
    }

    /// Whether the node stores its slivers outside RocksDB.
    pub(super) fn has_external_slivers(&self) -> Result<bool, rocksdb::Error> {
        let Some(family) = self.db.cf_handle(SLIVER_BACKEND) else {
            return Ok(false);
        };
        let backend = self.db.get_cf(family, b"")?;
        Ok(backend.is_some_and(|backend| backend != [0]))
    }

    /// The keys and values of `family`, up to the first row that cannot be read.
    pub(super) fn rows(&self, family: &str) -> impl Iterator<Item = (Box<[u8]>, Box<[u8]>)> {
        let handle = self.db.cf_handle(family);
        let rows = handle.map(|handle| self.db.iterator_cf(handle, IteratorMode::Start));
        rows.into_iter().flatten().map_while(Result::ok)
    }

    /// All marks, up to the first row that cannot be read.
    pub(super) fn marks(&self) -> Vec<InvalidBlob> {
        let mark_of = |(key, row): (Box<[u8]>, Box<[u8]>)| {
            let (epoch, event_id) = known(&row).invalid?;
            Some(InvalidBlob {
                blob_id: BlobId::new((*key).try_into().ok()?),
                epoch,
                event_id,
            })
        };
        self.rows(AGGREGATE).filter_map(mark_of).collect()
    }

    /// The marks that stay if the node resumes at `resume`.
    pub(super) fn kept_marks(&self, resume: Option<StoredEventCursor>) -> KeptMarks {
        let is_mark = |(_, row): (_, Box<[u8]>)| known(&row).invalid.is_some();
        if self.is_incomplete || !self.rows(AGGREGATE).any(is_mark) {
            KeptMarks::None
        } else if self.has_all_marks(resume) {
            KeptMarks::Current
        } else {
            KeptMarks::Older
        }
    }

    /// Whether the node has seen every blob that was declared invalid before `resume`, if any was.
    pub(super) fn has_all_marks(&self, resume: Option<StoredEventCursor>) -> bool {
        if self.is_incomplete || self.lacks_marks {
            return false;
        }
        let (Some(next), Some(resume)) = (self.next_event_index(), resume) else {
            return false;
        };

        if self.is_catching_up() {
            // A restore moves the cursor to the snapshot's, whichever marks the database has. So
            // only a later cursor shows that the node has handled the events itself.
            next > resume.next_event_index()
        } else {
            next >= resume.next_event_index()
        }
    }

    fn next_event_index(&self) -> Option<u64> {
        let family = ColumnFamily::LatestHandledEventIndex.name();
        next_index(
            self.cursor(),
            self.get(family, LATEST_HANDLED_EVENT_INDEX_KEY),
        )
    }

    fn cursor(&self) -> Option<Vec<u8>> {
        self.get(ColumnFamily::EventCursor.name(), EVENT_CURSOR_KEY)
    }

    /// Whether the node has the status that a restore writes.
    pub(super) fn is_catching_up(&self) -> bool {
        self.get(NODE_STATUS_FAMILY, NODE_STATUS_KEY) == Some(NodeStatus::RecoveryCatchUp.encode())
    }

    /// The new rows that record how far garbage collection and the node's shards are.
    pub(super) fn progress_rows(&self) -> Vec<StateRow> {
        let mut rows = Vec::new();
        // A running collection is marked as completed. Otherwise it would continue when the node
        // starts, on tables of an earlier epoch, and delete objects that later events extend. The
        // database could not be opened after that.
        if let Some(epoch) = self.get(GARBAGE_COLLECTOR_FAMILY, COLLECTION_STARTED_KEY) {
            for key in [COLLECTION_STARTED_KEY, COLLECTION_COMPLETED_KEY] {
                rows.push(StateRow::new(GARBAGE_COLLECTOR_FAMILY, key, epoch.clone()));
            }
        }

        for shard in &self.shards {
            rows.push(StateRow::new(shard, b"", vec![SHARD_NOT_FILLED]));
        }
        rows
    }

    /// Warns if the database was in a later epoch than the snapshot.
    pub(super) fn goes_back(&self, snapshot: Epoch) -> Option<RestoreWarning> {
        let started = self.get(GARBAGE_COLLECTOR_FAMILY, COLLECTION_STARTED_KEY);
        let collected = started.as_deref().and_then(started_epoch);
        let restored = self.restored.map(|record| record.epoch);

        // `None` is below every epoch.
        let database = collected.max(restored)?;
        (database > snapshot).then_some(RestoreWarning::GoesBack { database, snapshot })
    }

    /// Whether the database has the state that a restore writes for a node to resume at `resume`.
    pub(super) fn has_state(&self, resume: Option<StoredEventCursor>) -> bool {
        // Without `resume`, the rows below have no cursor, so they would not reveal an extra one.
        if self.cursor().is_some() != resume.is_some() {
            return false;
        }
        state::rows(resume)
            .into_iter()
            .all(|row| self.get(&row.family, row.key) == Some(row.value))
    }

    pub(super) fn has_marks(&self, marks: &[InvalidBlob]) -> bool {
        marks.iter().all(|mark| {
            let row = self.get(AGGREGATE, mark.blob_id.as_bytes());
            row.is_some_and(|row| known(&row).invalid == Some((mark.epoch, mark.event_id)))
        })
    }

    /// Calls `on_blob` with what is known of each blob, for some blobs more than once. Adds a
    /// warning for each column family that cannot be read to its end.
    pub(super) fn blobs(
        &self,
        warnings: &mut Vec<RestoreWarning>,
        mut on_blob: impl FnMut(&BlobId, Known) -> io::Result<()>,
    ) -> io::Result<()> {
        for family in [AGGREGATE, METADATA] {
            let mut scanned = self.scan_blobs(family, &mut on_blob)?;
            if let Scanned::Failed(_) = scanned {
                // The error may be transient.
                scanned = self.scan_blobs(family, &mut on_blob)?;
            }

            match scanned {
                // The metadata is large. It is read only if `aggregate_blob_info` may lack rows.
                Scanned::Rows if !self.is_incomplete => break,
                Scanned::Rows | Scanned::Empty => {}
                Scanned::Failed(error) => {
                    let cause = error.to_string();
                    warnings.push(RestoreWarning::Unread { family, cause });
                }
            }
        }
        Ok(())
    }

    /// Calls `on_blob` for each row of `family`. Only `on_blob` causes an `Err`.
    fn scan_blobs(
        &self,
        family: &str,
        on_blob: &mut impl FnMut(&BlobId, Known) -> io::Result<()>,
    ) -> io::Result<Scanned> {
        let Some(handle) = self.db.cf_handle(family) else {
            return Ok(Scanned::Empty);
        };
        let mut rows = self.db.raw_iterator_cf(handle);
        rows.seek_to_first();
        let has_rows = rows.valid();

        while let Some((key, value)) = rows.item() {
            // Nodes have no other keys than blob IDs.
            if let Ok(key) = key.try_into() {
                let mut known = known(value);
                known.has_metadata |= family == METADATA;
                on_blob(&BlobId::new(key), known)?;
            }
            rows.next();
        }

        Ok(match rows.status() {
            Err(error) => Scanned::Failed(error),
            Ok(()) if has_rows => Scanned::Rows,
            Ok(()) => Scanned::Empty,
        })
    }
}

/// How the scan of a column family ended.
enum Scanned {
    Empty,
    Rows,
    Failed(rocksdb::Error),
}

/// A table that is left out, with the reason.
type Unreadable = (&'static str, OpenError);

/// Opens the tables that a restore replaces, except the corrupt ones, which are returned.
fn open_intact_tables(
    path: &Path,
    logs: &Logs<'_>,
    manifest: &Manifest,
) -> Result<(ReadOnlyDb, Vec<Unreadable>), OpenError> {
    let mut unreadable = Vec::new();
    let mut with_all_files = Vec::new();
    for name in node_wide_families() {
        let Some(family) = manifest.family(name) else {
            continue;
        };
        match retry_once(|| database::require_family_files(path, family)) {
            Ok(_) => with_all_files.push(name),
            Err(error) => unreadable.push((name, error)),
        }
    }

    let open = |tables: &[&str]| retry_once(|| open_tables(path, logs, manifest, tables));
    match open(&with_all_files) {
        Ok(db) => return Ok((db, unreadable)),
        Err(error) if is_corruption(&error) => {}
        Err(error) => return Err(error),
    }

    // If this fails, the corruption is in a column family that stays.
    open(&[])?;
    // Otherwise only opening each table alone shows which ones are corrupt.
    let mut intact = Vec::new();
    for name in with_all_files {
        match open(&[name]) {
            Ok(_) => intact.push(name),
            Err(error) if is_corruption(&error) => unreadable.push((name, error)),
            Err(error) => return Err(error),
        }
    }
    Ok((open(&intact)?, unreadable))
}

/// Opens `tables`, and `metadata` and `sliver_store_backend` if they exist.
fn open_tables(
    path: &Path,
    logs: &Logs<'_>,
    manifest: &Manifest,
    tables: &[&str],
) -> Result<ReadOnlyDb, OpenError> {
    let others = [METADATA, SLIVER_BACKEND]
        .into_iter()
        .filter(|name| manifest.family(name).is_some());
    open_as_node(path, logs, Some(path), tables.iter().copied().chain(others))
}

fn retry_once<T>(read: impl Fn() -> Result<T, OpenError>) -> Result<T, OpenError> {
    read().or_else(|_| read())
}

fn is_corruption(error: &OpenError) -> bool {
    error.is_verdict() || matches!(error, OpenError::AheadOfLogs { .. })
}

/// The facts in a row of `aggregate_blob_info` that do not follow from the blob's objects.
fn known(row: &[u8]) -> Known {
    let row = match BlobInfo::decode(row) {
        Ok(BlobInfo::V1(row)) => row.into(),
        Ok(BlobInfo::V2(row)) => row,
        Err(_) => return Known::default(),
    };
    let (invalid, has_metadata) = match row {
        BlobInfoV2::Invalid { epoch, event } => (Some((epoch, event)), false),
        BlobInfoV2::Valid(row) => (None, row.is_metadata_stored),
    };
    Known {
        invalid,
        has_metadata,
    }
}
