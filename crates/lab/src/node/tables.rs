//! A node's tables: opening them, applying events to them, reading them back.
//!
//! Writes work as on a real node: each event is one batch of merge operands, which goes through the
//! write-ahead log. The `gc` module deletes expired rows, and `shards` stores the data of blobs.
//!
//! The database records two positions. The *latest handled event index* is the last event whose
//! rows are written. The event cursor can lag behind it, because the cursor passes only *complete*
//! events, whose background work, such as fetching slivers, is done too.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, bail};
use node_tables::merge::{BlobInfoOperand, ChangeType, CursorOperand};
use node_tables::{
    ColumnFamily, EVENT_CURSOR_KEY, GARBAGE_COLLECTOR_FAMILY, LATEST_HANDLED_EVENT_INDEX_KEY,
    NODE_STATUS_FAMILY, NODE_STATUS_KEY, NodeStatus, StoredEventCursor,
};
use rocksdb::statistics::StatsLevel;
use rocksdb::{
    BottommostLevelCompaction, BoundColumnFamily, CompactOptions, DBWithThreadMode, FlushOptions,
    MultiThreaded, Options, ReadOptions, WriteBatch,
};
use snapshot_format::{BlobId, Epoch, EventId, PerTable, Table, ValueError};
use snapshot_store::merge::MergeFailures;

use crate::event::{Event, EventKind};
use crate::node::families::{self, Tuning};

/// A node's database. It is multi-threaded, so that shards can be created and dropped through a
/// shared handle.
pub type NodeDb = DBWithThreadMode<MultiThreaded>;

/// The open tables of one node. Threads that serve clients use a clone.
///
/// Dropping the last clone closes the database as a crash would: unflushed rows are only in the
/// write-ahead log.
#[derive(Clone, Debug)]
pub struct Tables {
    db: Arc<NodeDb>,
    path: PathBuf,
    pub(crate) tuning: Tuning,
    /// The shards whose column families exist.
    pub(crate) shards: BTreeSet<u16>,
    failures: MergeFailures,
    latest_handled_event_index: Option<u64>,
    /// The index of the first event that the event cursor has not passed.
    pub(crate) cursor: u64,
    /// The complete events, by index, that wait for an earlier event to complete.
    completed_ahead: BTreeMap<u64, EventId>,
}

impl Tables {
    /// Opens the tables in the directory `path`, and creates what is missing.
    pub fn open(path: &Path, tuning: Tuning) -> Result<Self> {
        Self::open_with(path, tuning, families::existing_shards(path))
    }

    /// Like [`open`](Self::open), but with the column families of `shards`, which must include all
    /// existing shards. Creating shards together is much faster than creating them one by one.
    pub(crate) fn open_with(path: &Path, tuning: Tuning, shards: BTreeSet<u16>) -> Result<Self> {
        let failures = MergeFailures::new();
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        // This is Walrus's default. With any limit, RocksDB opens only 16 SST files at startup.
        options.set_max_open_files(512_000);
        // Tests open thousands of small databases. Starting threads and dumping statistics would
        // take most of their time.
        options.set_max_file_opening_threads(1);
        options.set_stats_dump_period_sec(0);
        if tuning.archive_logs {
            options.set_wal_ttl_seconds(2 * 24 * 60 * 60);
        }
        if tuning.flushes_like_a_node {
            // RocksDB uses a quarter of these threads for flushes.
            options.set_max_background_jobs(16);
            options.set_max_total_wal_size(10 << 30);
        }
        if tuning.statistics {
            options.enable_statistics();
            options.set_statistics_level(StatsLevel::ExceptHistogramOrTimers);
        }

        let families = families::descriptors(tuning, &shards, &failures);
        let mut tables = Self {
            db: Arc::new(NodeDb::open_cf_descriptors(&options, path, families)?),
            path: path.to_path_buf(),
            tuning,
            shards,
            failures,
            latest_handled_event_index: None,
            cursor: 0,
            completed_ahead: BTreeMap::new(),
        };

        let family = ColumnFamily::LatestHandledEventIndex.name();
        let latest = tables.read(family, LATEST_HANDLED_EVENT_INDEX_KEY, fixed)?;
        tables.latest_handled_event_index = latest.map(u64::from_le_bytes);
        let cursor = tables.event_cursor()?;
        tables.cursor = cursor.map_or(0, |cursor| cursor.next_event_index());
        Ok(tables)
    }

    /// Applies an event: all its rows and the latest handled event index in one batch. Returns
    /// `false`, and writes nothing, if it was applied before. An `EpochChangeStart` writes nothing
    /// here, so it does not advance that index.
    pub fn apply(&mut self, event: &Event) -> Result<bool> {
        if self.latest_handled_event_index >= Some(event.index) {
            return Ok(false);
        }

        let mut batch = WriteBatch::default();
        match event.kind {
            EventKind::Object(change, object) => {
                let (table, operand) = object.own_operand(change, event.id);
                let family = self.family(table.name())?;
                match change {
                    ChangeType::Delete { .. } => batch.delete_cf(&family, object.object_id),
                    _ => batch.merge_cf(&family, object.object_id, operand),
                }
                let operand = object.aggregate_operand(change, event.id);
                self.merge_aggregate(&mut batch, &object.blob_id, &operand)?;
            }
            EventKind::Pool(id, operand) => {
                let family = self.family(Table::StoragePoolInfo.name())?;
                batch.merge_cf(&family, id, operand.encode());
            }
            EventKind::InvalidBlobId(blob_id, epoch) => {
                let operand = BlobInfoOperand::MarkInvalid {
                    epoch,
                    status_event: event.id,
                };
                self.merge_aggregate(&mut batch, &blob_id, &operand)?;
            }
            EventKind::EpochChangeStart(_) => return Ok(true),
        }

        let family = self.family(ColumnFamily::LatestHandledEventIndex.name())?;
        let index = event.index.to_le_bytes();
        batch.put_cf(&family, LATEST_HANDLED_EVENT_INDEX_KEY, index);
        drop(family);
        self.write(batch)?;
        self.latest_handled_event_index = Some(event.index);
        Ok(true)
    }

    pub const fn latest_handled_event_index(&self) -> Option<u64> {
        self.latest_handled_event_index
    }

    /// Marks an event as complete. The cursor moves over complete events in their order.
    pub(crate) fn complete(&mut self, event: &Event) -> Result<()> {
        self.completed_ahead.insert(event.index, event.id);
        let mut last = None;
        let mut count = 0;
        while let Some(id) = self.completed_ahead.remove(&(self.cursor + count)) {
            last = Some(id);
            count += 1;
        }
        self.cursor += count;
        if let Some(id) = last {
            self.advance_cursor(id, count)?;
        }
        Ok(())
    }

    /// Moves the event cursor on by `increment` events, the last of which is `event_id`.
    pub fn advance_cursor(&self, event_id: EventId, increment: u64) -> Result<()> {
        let operand = CursorOperand {
            event_id,
            increment,
        };
        let family = self.family(ColumnFamily::EventCursor.name())?;
        Ok(self
            .db
            .merge_cf(&family, EVENT_CURSOR_KEY, operand.encode())?)
    }

    /// The event cursor, unless no event was ever completed.
    pub fn event_cursor(&self) -> Result<Option<StoredEventCursor>> {
        let family = ColumnFamily::EventCursor.name();
        self.read(family, EVENT_CURSOR_KEY, StoredEventCursor::decode)
    }

    /// The node's status, which is `Standby` if the database has none.
    pub fn status(&self) -> Result<NodeStatus> {
        let status = self.read(NODE_STATUS_FAMILY, NODE_STATUS_KEY, NodeStatus::decode)?;
        Ok(status.unwrap_or(NodeStatus::Standby))
    }

    pub(crate) fn set_status(&self, status: NodeStatus) -> Result<()> {
        self.put(NODE_STATUS_FAMILY, NODE_STATUS_KEY, &status.encode())
    }

    /// The last epoch whose garbage collection started or completed, depending on `key`.
    pub(crate) fn gc_epoch(&self, key: &[u8]) -> Result<Epoch> {
        let epoch = self.read(GARBAGE_COLLECTOR_FAMILY, key, fixed)?;
        Ok(Epoch(epoch.map_or(0, u32::from_le_bytes)))
    }

    pub(crate) fn set_gc_epoch(&self, key: &[u8], epoch: Epoch) -> Result<()> {
        self.put(GARBAGE_COLLECTOR_FAMILY, key, &epoch.0.to_le_bytes())
    }

    pub fn get(&self, family: &str, key: &[u8]) -> Result<Option<Vec<u8>>> {
        let value = self.db.get_cf(&self.family(family)?, key);
        value.map_err(|error| self.read_error(family, error))
    }

    pub(crate) fn read<T>(
        &self,
        family: &'static str,
        key: &[u8],
        decode: impl FnOnce(&[u8]) -> Result<T, ValueError>,
    ) -> Result<Option<T>> {
        let value = self.get(family, key)?;
        let decoded = value.map(|value| decode(&value)).transpose();
        decoded.with_context(|| format!("cannot read row {key:02x?} of {family}"))
    }

    pub(crate) fn put(&self, family: &str, key: &[u8], value: &[u8]) -> Result<()> {
        Ok(self.db.put_cf(&self.family(family)?, key, value)?)
    }

    /// Hands all merged rows of a table to `visit`, in key order. The scan does not see later
    /// writes, so `visit` may write to the table.
    pub fn scan(
        &self,
        table: ColumnFamily,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<()>,
    ) -> Result<()> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let family = self.family(table.name())?;
        let mut rows = self.db.raw_iterator_cf_opt(&family, options);
        rows.seek_to_first();
        while let Some((key, value)) = rows.item() {
            visit(key, value).with_context(|| format!("at row {key:02x?} of {table}"))?;
            rows.next();
        }
        rows.status()
            .map_err(|error| self.read_error(table.name(), error))
    }

    pub fn count_rows(&self) -> Result<PerTable<u64>> {
        let mut counts = PerTable::default();
        for table in Table::ALL {
            self.scan(table.into(), |_, _| {
                counts[table] += 1;
                Ok(())
            })?;
        }
        Ok(counts)
    }

    /// Adds a merge operand for the aggregate row of a blob to a batch.
    pub(crate) fn merge_aggregate(
        &self,
        batch: &mut WriteBatch,
        blob_id: &BlobId,
        operand: &BlobInfoOperand,
    ) -> Result<()> {
        let family = self.family(ColumnFamily::AggregateBlobInfo.name())?;
        batch.merge_cf(&family, blob_id, operand.encode());
        Ok(())
    }

    pub(crate) fn write(&self, batch: WriteBatch) -> Result<()> {
        Ok(self.db.write(batch)?)
    }

    pub(crate) fn write_unless_empty(&self, batch: WriteBatch) -> Result<()> {
        if !batch.is_empty() {
            self.write(batch)?;
        }
        Ok(())
    }

    /// Writes and empties `batch` if it has at least `capacity` entries.
    pub(crate) fn write_if_full(&self, capacity: usize, batch: &mut WriteBatch) -> Result<()> {
        if batch.len() >= capacity {
            self.write(std::mem::take(batch))?;
        }
        Ok(())
    }

    pub fn families(&self) -> Vec<String> {
        families::all(&self.shards)
    }

    /// Flushes the memtables of these column families into SST files of level 0.
    pub fn flush(&self, families: impl IntoIterator<Item = impl AsRef<str>>) -> Result<()> {
        let mut handles = Vec::new();
        for name in families {
            handles.push(self.family(name.as_ref())?);
        }
        let handles: Vec<_> = handles.iter().collect();
        Ok(self.db.flush_cfs_opt(&handles, &FlushOptions::default())?)
    }

    /// Flushes and compacts everything: no merge operand, no tombstone, nothing in level 0 remains.
    pub fn compact(&self) -> Result<()> {
        self.flush(self.families())?;
        let mut options = CompactOptions::default();
        // Force a rewrite, because a file that is only moved to a lower level keeps its operands.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        for name in self.families() {
            let family = self.family(&name)?;
            let unbounded = None::<&[u8]>;
            self.db
                .compact_range_cf_opt(&family, unbounded, unbounded, &options);
        }
        if let Some(failure) = self.failures.last() {
            bail!("cannot merge row {failure}");
        }
        Ok(())
    }

    pub const fn database(&self) -> &Arc<NodeDb> {
        &self.db
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The rows that could not be merged so far. A healthy node has none.
    pub const fn merge_failures(&self) -> &MergeFailures {
        &self.failures
    }

    pub(crate) fn family(&self, name: &str) -> Result<Arc<BoundColumnFamily<'_>>> {
        let missing = || format!("{} has no column family {name}", self.path.display());
        self.db.cf_handle(name).with_context(missing)
    }

    /// Explains a failed read of `family`. RocksDB's error does not name a row that could not be
    /// merged, so this prefers the failure that the merge operator has recorded.
    fn read_error(&self, family: &str, error: rocksdb::Error) -> anyhow::Error {
        match self.failures.last() {
            Some(failure) if failure.column_family.name() == family => {
                anyhow!("cannot merge row {failure}")
            }
            _ => error.into(),
        }
    }
}

/// Converts a stored key or number to an array. Fails unless it has exactly `LEN` bytes.
pub(crate) fn fixed<const LEN: usize>(bytes: &[u8]) -> Result<[u8; LEN], ValueError> {
    let what = "a key or a number has another length";
    bytes.try_into().map_err(|_| ValueError::Invalid { what })
}
