//! A node's tables: opening them, applying events to them, reading them back.
//!
//! The write path is a node's: merge operands, one batch per event, everything through the write-ahead log.
//! `ReferenceNode` decides when an event comes, `gc` what garbage collection deletes, and `shards` has the data of blobs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::anyhow;
use node_tables::merge::CursorOperand;
use node_tables::{
    ColumnFamily, EVENT_CURSOR_KEY, GARBAGE_COLLECTOR_FAMILY, LATEST_HANDLED_EVENT_INDEX_KEY,
    NODE_STATUS_FAMILY, NODE_STATUS_KEY, NodeStatus, StoredEventCursor,
};
use rocksdb::{
    BottommostLevelCompaction, BoundColumnFamily, CompactOptions, DBWithThreadMode, FlushOptions,
    MultiThreaded, Options, ReadOptions, WriteBatch,
};
use snapshot_format::{Epoch, EventId, PerTable, Table, ValueError};
use snapshot_store::merge::MergeFailures;

use crate::node::error::NodeError;
use crate::node::event::Event;
use crate::node::families::{self, Tuning};
use crate::node::writes::{Write, writes};

/// Whether an event was applied to the tables.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Applied {
    Now,
    /// Nothing was written, since the event had been applied before.
    Before,
}

/// A node's database. It is multi-threaded, so that shards can be created and dropped through a shared handle.
pub type NodeDb = DBWithThreadMode<MultiThreaded>;

/// The open tables of one node. Threads that serve clients use a clone.
///
/// Dropping the last clone closes the database as a crash would: unflushed rows are only in the write-ahead log.
#[derive(Clone, Debug)]
pub struct Tables {
    db: Arc<NodeDb>,
    path: PathBuf,
    pub(crate) tuning: Tuning,
    /// The shards that there is storage for.
    pub(crate) shards: BTreeSet<u16>,
    failures: MergeFailures,
    latest_handled_event_index: Option<u64>,
    /// The index of the next event for the event cursor.
    cursor: u64,
    /// Complete events that the cursor has not reached, as earlier ones are incomplete.
    complete: BTreeMap<u64, EventId>,
}

impl Tables {
    /// Opens the tables in the directory `path`, and creates what is missing.
    pub fn open(path: &Path, tuning: Tuning) -> Result<Self, NodeError> {
        Self::open_with(path, tuning, families::existing_shards(path))
    }

    /// As [`open`](Self::open), with storage for `shards`, which must include all existing ones. Creating them together is
    /// much faster than one by one.
    pub(crate) fn open_with(
        path: &Path,
        tuning: Tuning,
        shards: BTreeSet<u16>,
    ) -> Result<Self, NodeError> {
        let failures = MergeFailures::new();
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        // Small databases come and go by the thousand here: threads and statistics would take most of the time.
        options.set_max_file_opening_threads(1);
        options.set_stats_dump_period_sec(0);
        if tuning.archive_logs {
            options.set_wal_ttl_seconds(2 * 24 * 60 * 60);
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
            complete: BTreeMap::new(),
        };
        let family = ColumnFamily::LatestHandledEventIndex.name();
        let latest = tables.read(family, LATEST_HANDLED_EVENT_INDEX_KEY, fixed)?;
        tables.latest_handled_event_index = latest.map(u64::from_le_bytes);
        let cursor = tables.event_cursor()?;
        tables.cursor = cursor.map_or(0, |cursor| cursor.next_event_index());
        Ok(tables)
    }

    /// Applies an event: all its rows and the latest handled event index in one batch, or nothing if
    /// it was applied before. An `EpochChangeStart` writes nothing here.
    pub fn apply(&mut self, event: &Event) -> Result<Applied, NodeError> {
        let latest = self.latest_handled_event_index;
        if latest.is_some_and(|latest| event.index <= latest) {
            return Ok(Applied::Before);
        }
        let writes = writes(event);
        if writes.is_empty() {
            return Ok(Applied::Now);
        }
        let mut batch = WriteBatch::default();
        for write in writes {
            self.add(&mut batch, &write)?;
        }
        let family = self.family(ColumnFamily::LatestHandledEventIndex.name())?;
        let index = event.index.to_le_bytes();
        batch.put_cf(&family, LATEST_HANDLED_EVENT_INDEX_KEY, index);
        drop(family);
        self.write(batch)?;
        self.latest_handled_event_index = Some(event.index);
        Ok(Applied::Now)
    }

    pub const fn latest_handled_event_index(&self) -> Option<u64> {
        self.latest_handled_event_index
    }

    /// Marks an event as complete. The cursor moves over complete events in their order.
    pub(crate) fn complete(&mut self, event: &Event) -> Result<(), NodeError> {
        self.complete.insert(event.index, event.id);
        let (mut last, mut count) = (None, 0);
        while let Some(id) = self.complete.remove(&(self.cursor + count)) {
            last = Some(id);
            count += 1;
        }
        self.cursor += count;
        last.map_or(Ok(()), |id| self.advance_cursor(id, count))
    }

    /// Moves the event cursor on by `increment` events, the last of which is `event_id`.
    pub fn advance_cursor(&self, event_id: EventId, increment: u64) -> Result<(), NodeError> {
        let operand = CursorOperand {
            event_id,
            increment,
        };
        let mut batch = WriteBatch::default();
        let family = self.family(ColumnFamily::EventCursor.name())?;
        batch.merge_cf(&family, EVENT_CURSOR_KEY, operand.encode());
        self.write(batch)
    }

    /// The event cursor, unless no event was ever completed.
    pub fn event_cursor(&self) -> Result<Option<StoredEventCursor>, NodeError> {
        let family = ColumnFamily::EventCursor.name();
        self.read(family, EVENT_CURSOR_KEY, StoredEventCursor::decode)
    }

    /// The node's status, which is `Standby` if the database has none.
    pub fn status(&self) -> Result<NodeStatus, NodeError> {
        let status = self.read(NODE_STATUS_FAMILY, NODE_STATUS_KEY, NodeStatus::decode)?;
        Ok(status.unwrap_or(NodeStatus::Standby))
    }

    pub(crate) fn set_status(&self, status: NodeStatus) -> Result<(), NodeError> {
        self.put(NODE_STATUS_FAMILY, NODE_STATUS_KEY, &status.encode())
    }

    /// The last epoch whose garbage collection started or completed, depending on `key`.
    pub(crate) fn collection(&self, key: &[u8]) -> Result<Epoch, NodeError> {
        let epoch = self.read(GARBAGE_COLLECTOR_FAMILY, key, fixed)?;
        Ok(Epoch(epoch.map_or(0, u32::from_le_bytes)))
    }

    pub(crate) fn set_collection(&self, key: &[u8], epoch: Epoch) -> Result<(), NodeError> {
        self.put(GARBAGE_COLLECTOR_FAMILY, key, &epoch.0.to_le_bytes())
    }

    pub fn get(&self, table: ColumnFamily, key: &[u8]) -> Result<Option<Vec<u8>>, NodeError> {
        self.get_other(table.name(), key)
    }

    pub(crate) fn get_other(&self, family: &str, key: &[u8]) -> Result<Option<Vec<u8>>, NodeError> {
        let value = self.db.get_cf(&self.family(family)?, key);
        value.map_err(|error| self.read_error(family, error))
    }

    pub(crate) fn read<T>(
        &self,
        family: &'static str,
        key: &[u8],
        decode: impl FnOnce(&[u8]) -> Result<T, ValueError>,
    ) -> Result<Option<T>, NodeError> {
        let value = self.get_other(family, key)?;
        let decoded = value.map(|value| decode(&value)).transpose();
        decoded.map_err(|source| value_error(family, key, source))
    }

    pub(crate) fn put(&self, family: &str, key: &[u8], value: &[u8]) -> Result<(), NodeError> {
        let mut batch = WriteBatch::default();
        batch.put_cf(&self.family(family)?, key, value);
        self.write(batch)
    }

    /// Hands all merged rows of a table to `visit`, in the order of their keys, from one consistent
    /// view: `visit` may write.
    pub fn scan(
        &self,
        table: ColumnFamily,
        mut visit: impl FnMut(&[u8], &[u8]) -> Result<(), NodeError>,
    ) -> Result<(), NodeError> {
        let mut options = ReadOptions::default();
        options.fill_cache(false);
        let family = self.family(table.name())?;
        let mut rows = self.db.raw_iterator_cf_opt(&family, options);
        rows.seek_to_first();
        while let Some((key, value)) = rows.item() {
            visit(key, value)?;
            rows.next();
        }
        rows.status()
            .map_err(|error| self.read_error(table.name(), error))
    }

    pub fn count_rows(&self) -> Result<PerTable<u64>, NodeError> {
        let mut counts = PerTable::default();
        for table in Table::ALL {
            self.scan(table.into(), |_, _| {
                counts[table] += 1;
                Ok(())
            })?;
        }
        Ok(counts)
    }

    pub(crate) fn add(&self, batch: &mut WriteBatch, write: &Write) -> Result<(), NodeError> {
        let family = self.family(write.table.name())?;
        match &write.operand {
            Some(operand) => batch.merge_cf(&family, write.key, operand),
            None => batch.delete_cf(&family, write.key),
        }
        Ok(())
    }

    pub(crate) fn write(&self, batch: WriteBatch) -> Result<(), NodeError> {
        Ok(self.db.write(batch)?)
    }

    /// Writes and empties a batch that has at least `least` entries.
    pub(crate) fn write_if_full(
        &self,
        least: usize,
        batch: &mut WriteBatch,
    ) -> Result<(), NodeError> {
        if batch.len() >= least {
            self.write(std::mem::take(batch))?;
        }
        Ok(())
    }

    pub fn families(&self) -> Vec<String> {
        families::all(&self.shards)
    }

    /// Flushes the memtables of these column families into SST files of level 0.
    pub fn flush(
        &self,
        families: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<(), NodeError> {
        let families = families.into_iter().map(|name| self.family(name.as_ref()));
        let families = families.collect::<Result<Vec<_>, _>>()?;
        let families: Vec<_> = families.iter().collect();
        Ok(self.db.flush_cfs_opt(&families, &FlushOptions::default())?)
    }

    /// Flushes and compacts everything: no merge operand, no tombstone, nothing in level 0 remains.
    pub fn compact(&self) -> Result<(), NodeError> {
        self.flush(self.families())?;
        let mut options = CompactOptions::default();
        // Force a rewrite, because a file that is only moved to a lower level keeps its operands.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        for name in self.families() {
            let (family, whole) = (self.family(&name)?, None::<&[u8]>);
            self.db
                .compact_range_cf_opt(&family, whole, whole, &options);
        }
        let failure = self.failures.last();
        failure.map_or(Ok(()), |failure| Err(NodeError::Merge { failure }))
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

    pub(crate) fn family(&self, name: &str) -> Result<Arc<BoundColumnFamily<'_>>, NodeError> {
        self.db.cf_handle(name).ok_or_else(|| {
            let path = self.path.display();
            anyhow!("the database {path} has no column family {name}; it was not made by this node")
                .into()
        })
    }

    /// RocksDB does not say which row could not be merged; the merge operators do.
    fn read_error(&self, family: &str, error: rocksdb::Error) -> NodeError {
        let failure = self.failures.last();
        let failure = failure.filter(|failure| failure.column_family.name() == family);
        failure.map_or(error.into(), |failure| NodeError::Merge { failure })
    }
}

/// Reads a key or a number of `LEN` bytes.
pub(crate) fn fixed<const LEN: usize>(bytes: &[u8]) -> Result<[u8; LEN], ValueError> {
    let what = "a key or a number has another length";
    bytes.try_into().map_err(|_| ValueError::Invalid { what })
}

pub(crate) fn value_error(table: &'static str, key: &[u8], source: ValueError) -> NodeError {
    let key = key.iter().fold(String::from("0x"), |text, byte| {
        text + &format!("{byte:02x}")
    });
    NodeError::Value { table, key, source }
}
