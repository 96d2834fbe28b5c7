//! The state that a node keeps beside the tables of a snapshot (`docs/tables.md`, "The state of a node"). A restore
//! writes it so that a node resumes from the tables, and reads the state of the database that it replaces.

use std::io;
use std::path::Path;

use rocksdb::IteratorMode;
use rocksdb_logs::{Keep, Manifest};
use snapshot_format::{BlobId, Epoch, InvalidBlob, Versioned};

use super::missing_marks::lacks_marks;
use super::report::{COMPARING, RestoreWarning};
use crate::check::{CheckOptions, check_versioned};
use crate::database::{self, Database, Logs, OpenError, ReadOnlyDb, UNFINISHED_FAMILY};
use crate::node_state::{next_index, open_as_node, started_epoch};
use crate::objects::Known;
use node_tables::{
    BlobInfo, BlobInfoV2, COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY, ColumnFamily,
    EVENT_CURSOR_KEY, GARBAGE_COLLECTOR_FAMILY, LATEST_HANDLED_EVENT_INDEX_KEY, NODE_STATUS_FAMILY,
    NODE_STATUS_KEY, NodeStatus, StoredEventCursor,
};
use snapshot_file::{Progress, RestoreRecord, SnapshotSummary, with_causes};

/// The comparators that RocksDB itself has. They need no code of the node.
pub(super) const BYTEWISE: &str = "leveldb.BytewiseComparator";
pub(super) const REVERSE: &str = "rocksdb.ReverseBytewiseComparator";

const AGGREGATE: &str = ColumnFamily::AggregateBlobInfo.name();

/// The column family with the metadata of each blob that the node stores, by blob ID.
const METADATA: &str = "metadata";

/// The column family whose only row records where slivers are stored: 0 is RocksDB, and 1 is Strata.
const SLIVER_BACKEND: &str = "sliver_store_backend";

pub(super) struct StateRow {
    pub(super) family: String,
    pub(super) key: &'static [u8],
    pub(super) value: Vec<u8>,
}

impl StateRow {
    fn new(family: &str, key: &'static [u8], value: Vec<u8>) -> Self {
        let family = family.to_owned();
        Self { family, key, value }
    }
}

/// The column families that a restore replaces, except those of single shards.
pub(super) fn replaced<'a>() -> impl Iterator<Item = &'a str> {
    let tables = ColumnFamily::ALL.into_iter();
    let tables = tables.map(|family| -> &'a str { family.name() });
    tables.chain([NODE_STATUS_FAMILY, GARBAGE_COLLECTOR_FAMILY])
}

/// Whether a restore replaces or removes the column family.
pub(super) fn is_replaced(family: &str) -> bool {
    replaced().any(|name| name == family) || is_shard_status(family) || family == UNFINISHED_FAMILY
}

/// Whether the column family is `shard-N/status`, which says how far a shard is filled.
///
/// If a shard was complete when the node left the committee, a node that rejoins takes it for complete again, and never
/// fetches what it has missed. Without that status it checks each sliver.
pub(super) fn is_shard_status(family: &str) -> bool {
    let shard = family
        .strip_prefix("shard-")
        .and_then(|it| it.strip_suffix("/status"));
    shard.is_some_and(|shard| shard.parse::<u16>().is_ok())
}

/// The rows for a node that resumes at `resume`, ordered by column family and key.
///
/// The node replays the event that began the epoch. It thereby takes part in the epoch change, which creates storage
/// for its shards. Until it has caught up, it does not claim to have their data.
pub(super) fn rows(resume: Option<StoredEventCursor>) -> Vec<StateRow> {
    let status = NodeStatus::RecoveryCatchUp.encode();
    let mut rows = vec![StateRow::new(NODE_STATUS_FAMILY, NODE_STATUS_KEY, status)];
    if let Some(cursor) = resume {
        let family = ColumnFamily::EventCursor.name();
        rows.push(StateRow::new(family, EVENT_CURSOR_KEY, cursor.encode()));
        // A node that resumes at event 0 has handled none.
        if let Some(latest) = cursor.next_event_index().checked_sub(1) {
            let family = ColumnFamily::LatestHandledEventIndex.name();
            let (key, value) = (LATEST_HANDLED_EVENT_INDEX_KEY, latest.to_le_bytes());
            rows.push(StateRow::new(family, key, value.to_vec()));
        }
    }
    rows
}

/// The marks of invalid blobs that a database keeps when its tables are restored from format version 1.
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
    /// Whether `aggregate_blob_info` may lack rows: it cannot be opened, or a restore of an early version was
    /// interrupted.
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
        replaced()
            .map(|name| (name, Keep::Rows))
            .chain(others)
            .collect()
    }

    /// Opens the database in `path`. Each table that will be replaced is left out, with a warning, if it cannot be opened.
    /// Each step is retried once, so that a transient I/O error does not lose marks.
    pub(super) fn open(
        path: &Path,
        logs: &Logs<'_>,
        warnings: &mut Vec<RestoreWarning>,
    ) -> Result<Self, OpenError> {
        let manifest = rocksdb_logs::read_manifest(path)?;
        let (mut present, mut corrupt) = (Vec::new(), Vec::new());
        for (name, family) in replaced().filter_map(|name| Some((name, manifest.family(name)?))) {
            let check = || database::require_family_files(path, family);
            match check().or_else(|_| check()) {
                Ok(_) => present.push(name),
                Err(error) => corrupt.push((name, error)),
            }
        }
        let open = |tables: &[&str]| {
            let open = || Self::open_families(path, logs, &manifest, tables);
            open().or_else(|_| open())
        };
        let is_corrupt = |error: &OpenError| {
            error.is_verdict() || matches!(error, OpenError::AheadOfLogs { .. })
        };
        let db = match open(&present) {
            Err(error) if is_corrupt(&error) => {
                // If this fails, the corruption is in a column family that stays.
                open(&[])?;
                let mut intact = Vec::new();
                for name in present {
                    match open(&[name]) {
                        Ok(_) => intact.push(name),
                        Err(error) if is_corrupt(&error) => corrupt.push((name, error)),
                        Err(error) => return Err(error),
                    }
                }
                open(&intact)?
            }
            opened => opened?,
        };
        let is_incomplete = corrupt.iter().any(|(name, _)| *name == AGGREGATE)
            || manifest.family(UNFINISHED_FAMILY).is_some();
        warnings.extend(
            corrupt
                .iter()
                .map(|(name, it)| unread(name, with_causes(it))),
        );
        let names = manifest.families.into_values().map(|family| family.name);
        Ok(Self {
            db,
            shards: names.filter(|name| is_shard_status(name)).collect(),
            is_incomplete,
            restored: RestoreRecord::read(path).unwrap_or_default(),
            lacks_marks: lacks_marks(path),
        })
    }

    /// Opens the column families `tables`, and those of `metadata` and `sliver_store_backend` that exist.
    fn open_families(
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

    pub(super) fn get(&self, family: &str, key: &[u8]) -> Option<Vec<u8>> {
        self.db.get_cf(self.db.cf_handle(family)?, key).ok()?
    }

    /// Whether the node stores its slivers outside RocksDB.
    pub(super) fn has_external_slivers(&self) -> Result<bool, rocksdb::Error> {
        let backend = self
            .db
            .cf_handle(SLIVER_BACKEND)
            .map(|family| self.db.get_cf(family, b""));
        Ok(backend.transpose()?.flatten().is_some_and(|it| it != [0]))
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

    /// Whether the node has seen every blob that was found invalid before `resume`. There may be none.
    pub(super) fn has_all_marks(&self, resume: Option<StoredEventCursor>) -> bool {
        let cursor = self.get(ColumnFamily::EventCursor.name(), EVENT_CURSOR_KEY);
        let family = ColumnFamily::LatestHandledEventIndex.name();
        let next = next_index(cursor, self.get(family, LATEST_HANDLED_EVENT_INDEX_KEY));
        // A restore moves the cursor to the snapshot's, whichever marks the database has.
        let least = resume.map(|it| it.next_event_index() + u64::from(self.is_catching_up()));
        let has_gap = self.is_incomplete || self.lacks_marks;
        !has_gap && next.zip(least).is_some_and(|(next, least)| next >= least)
    }

    /// Whether the node has the status that a restore writes.
    pub(super) fn is_catching_up(&self) -> bool {
        self.get(NODE_STATUS_FAMILY, NODE_STATUS_KEY) == Some(NodeStatus::RecoveryCatchUp.encode())
    }

    /// The new rows of the column families that say how far garbage collection and the node's shards are.
    pub(super) fn progress_rows(&self) -> Vec<StateRow> {
        // A collection that was under way is marked as completed. Otherwise it would continue when the node starts, on
        // tables of an earlier epoch, and delete objects that later events extend. The database could not be opened
        // after that.
        let started = self.get(GARBAGE_COLLECTOR_FAMILY, COLLECTION_STARTED_KEY);
        let collector = started.iter().flat_map(|started| {
            [COLLECTION_STARTED_KEY, COLLECTION_COMPLETED_KEY]
                .map(|key| StateRow::new(GARBAGE_COLLECTOR_FAMILY, key, started.clone()))
        });
        // The value 0 means that the shard is not filled, so the node checks each of its slivers.
        let shards = self.shards.iter();
        let shards = shards.map(|family| StateRow::new(family, b"", vec![0]));
        collector.chain(shards).collect()
    }

    /// Warns if the database was in a later epoch than the snapshot.
    pub(super) fn goes_back(&self, snapshot: Epoch) -> Option<RestoreWarning> {
        let started = self.get(GARBAGE_COLLECTOR_FAMILY, COLLECTION_STARTED_KEY);
        let database =
            (started.as_deref().and_then(started_epoch)).max(self.restored.map(|it| it.epoch))?;
        (database > snapshot).then_some(RestoreWarning::GoesBack { database, snapshot })
    }

    /// Whether the database has the state that a restore writes for a node that resumes at `resume`.
    pub(super) fn has_state(&self, resume: Option<StoredEventCursor>) -> bool {
        let is_there = |row: &StateRow| {
            self.get(&row.family, row.key).as_deref() == Some(row.value.as_slice())
        };
        let cursor = self.get(ColumnFamily::EventCursor.name(), EVENT_CURSOR_KEY);
        rows(resume).iter().all(is_there) && cursor.is_some() == resume.is_some()
    }

    pub(super) fn has_marks(&self, marks: &[InvalidBlob]) -> bool {
        marks.iter().all(|mark| {
            let row = self.get(AGGREGATE, mark.blob_id.as_bytes());
            row.is_some_and(|row| known(&row).invalid == Some((mark.epoch, mark.event_id)))
        })
    }

    /// Calls `on_blob` with what is known of each blob, for some blobs more than once. Adds a warning for each column
    /// family that cannot be read to its end.
    pub(super) fn blobs(
        &self,
        warnings: &mut Vec<RestoreWarning>,
        mut on_blob: impl FnMut(&BlobId, Known) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut is_complete = false;
        for name in [AGGREGATE, METADATA] {
            let handle = self.db.cf_handle(name).filter(|_| !is_complete);
            let Some(handle) = handle else { continue };
            // A failed scan is retried once, so that a transient read error does not lose marks.
            for is_retry in [false, true] {
                let mut rows = self.db.raw_iterator_cf(handle);
                rows.seek_to_first();
                let has_rows = rows.valid();
                while let Some((key, value)) = rows.item() {
                    // Nodes have no other keys.
                    if let Ok(key) = key.try_into() {
                        let mut known = known(value);
                        known.has_metadata |= name == METADATA;
                        on_blob(&BlobId::new(key), known)?;
                    }
                    rows.next();
                }
                let Err(error) = rows.status() else {
                    // The metadata is large. It is read only if `aggregate_blob_info` may lack rows.
                    is_complete = has_rows && !self.is_incomplete;
                    break;
                };
                warnings.extend(is_retry.then(|| unread(name, error.to_string())));
            }
        }
        Ok(())
    }
}

/// Whether `database` has exactly the tables that a restore of this snapshot makes. That is so if a run was
/// killed after the switch, and is repeated. Nothing is written.
pub(super) fn holds_tables(
    database: &Database,
    summary: &Versioned<SnapshotSummary>,
    progress: &Progress,
) -> bool {
    progress.enter(COMPARING, summary.counts.total());
    // A restore needs room in this directory anyway, and the system's temporary directory may be missing.
    let (epoch, scratch) = (None, database.path().to_path_buf());
    let options = CheckOptions { epoch, scratch };
    let mut agree = true;
    let checked = check_versioned(database, &options, summary.version, progress, |violation| {
        // The snapshot itself can have violations in its rows.
        agree &= violation.family != ColumnFamily::AggregateBlobInfo;
    });
    agree && checked.is_ok_and(|checked| checked.content == summary.content)
}

const fn unread(family: &'static str, cause: String) -> RestoreWarning {
    RestoreWarning::Unread { family, cause }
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
