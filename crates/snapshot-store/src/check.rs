//! Checks whether the tables of a database agree with each other (`docs/tables.md`).
//!
//! First each row is checked by itself. Then the objects of each blob ID are counted and compared
//! with its row of `aggregate_blob_info`. Objects are sorted on disk, so memory is bounded. Nothing
//! is written into the database.

use std::collections::HashMap;
use std::path::PathBuf;
use std::{fmt, io};

use serde::Serialize;
use snapshot_format::{
    BlobId, ContentDigest, ContentHasher, Epoch, FormatVersion, InvalidBlob, ObjectId,
    PerObjectBlobInfo, PerObjectPooledBlobInfo, PerTable, Record, StoragePoolInfo, Table,
    ValueError,
};

use crate::database::{self, Database, OpenError, OpenWarning};
use crate::objects::{Item, SORT_BUDGET, Sorted, Sorter, groups};
use crate::plan::KeyRange;
use crate::scan::{self, RangeScan, RowCursor as _, ScanError, TableView as _};
use node_tables::{
    BlobInfo, BlobInfoV2, BlobObject, ColumnFamily, EVENT_CURSOR_KEY, Exact,
    LATEST_HANDLED_EVENT_INDEX_KEY, PermanentBlobInfo, StoredEventCursor, Tally,
};
use snapshot_file::Progress;

/// How a database is checked.
#[derive(Clone, Debug)]
pub struct CheckOptions {
    /// The epoch at whose beginning the tables stand. Without it, rows that have ended are not
    /// reported.
    pub epoch: Option<Epoch>,
    /// An existing directory for temporary files: 41 bytes for each object.
    pub scratch: PathBuf,
}

/// The result of checking the tables of a database.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct CheckReport {
    /// Rows of the three tables of a snapshot.
    pub rows: PerTable<u64>,
    /// The content digest of a snapshot of these rows; absent if a snapshot could not hold one of
    /// them.
    pub content: Option<ContentDigest>,
    /// Rows of `aggregate_blob_info`.
    pub aggregate_rows: u64,
    /// Rows of blob IDs that are marked as invalid, which count nothing.
    pub invalid_rows: u64,
    /// Rows that count no object: garbage collection has yet to delete them, which does no harm.
    pub awaiting_collection: u64,
    /// The index of the next event in `event_cursor`, if it is there.
    pub next_event_index: Option<u64>,
    /// The index in `latest_handled_event_index`, if it is there.
    pub latest_handled_event_index: Option<u64>,
    /// The number of violations.
    pub violations: u64,
}

/// As [`check_versioned`], for format version 1 only.
///
/// # Errors
///
/// As [`check_versioned`].
#[deprecated = "use `check_versioned`, which supports every format version"]
pub fn check(
    database: &Database,
    options: &CheckOptions,
    progress: &Progress,
    on_violation: impl FnMut(&Violation),
) -> Result<CheckReport, CheckError> {
    check_versioned(database, options, FormatVersion::V1, progress, on_violation)
}

/// Checks the tables of `database`, which was opened with all of [`ColumnFamily::ALL`], and hands
/// each violation to `on_violation` when it is found. The content digest is for a snapshot of
/// `version`. `progress` advances in rows.
///
/// # Errors
///
/// If a file of any column family is missing or truncated, a table cannot be read, or objects
/// cannot be sorted. Violations are not errors.
pub fn check_versioned(
    database: &Database,
    options: &CheckOptions,
    version: FormatVersion,
    progress: &Progress,
    mut on_violation: impl FnMut(&Violation),
) -> Result<CheckReport, CheckError> {
    require_files(database)?;
    check_rows(database, options, version, progress, &mut on_violation)
}

/// As [`check_versioned`], without checking the files of other column families.
pub(crate) fn check_rows(
    database: &Database,
    options: &CheckOptions,
    version: FormatVersion,
    progress: &Progress,
    on_violation: &mut dyn FnMut(&Violation),
) -> Result<CheckReport, CheckError> {
    progress.begin(database.estimated_counts().total());
    let mut content = ContentHasher::new();
    content.item(&snapshot_format::Item::Version(version));
    let run = Checker {
        version,
        content: Some(content),
        ..Checker::new(database, options, progress, on_violation)
    };
    run.finish(|run| {
        let mut sorter = Sorter::new(&options.scratch, SORT_BUDGET);
        run.objects(&Table::ALL, |id, object| {
            sorter.push(&id, &Item::counted(object))
        })?;
        run.aggregate(&sorter.finish()?)
    })
}

/// Checks only the storage pools, their objects and the event cursors. A restore cannot check these
/// rows while it writes them, because they depend on each other.
pub(crate) fn check_pools_and_cursors(
    database: &Database,
    options: &CheckOptions,
    progress: &Progress,
) -> Result<CheckReport, CheckError> {
    let tables = [Table::PerObjectPooledBlobInfo, Table::StoragePoolInfo];
    Checker::new(database, options, progress, &mut |_| {})
        .finish(|run| run.objects(&tables, |_, _| Ok(())))
}

/// Why a check ended early. The [`CheckError`] names the path as well.
#[derive(Debug, thiserror::Error)]
enum Cause {
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error(transparent)]
    Sort(#[from] io::Error),
}

/// Refuses a database that lacks a file of any column family, as no node can start on it. The
/// database of a running node is not checked, since its files come and go.
fn require_files(database: &Database) -> Result<(), OpenError> {
    if let [OpenWarning::Live { .. }, ..] = database.warnings() {
        return Ok(());
    }
    let manifest = rocksdb_logs::read_manifest(database.path())?;
    for family in manifest.families.values() {
        match database::require_family_files(database.path(), family) {
            // Slivers may be in another directory. The tables that were opened are in this one.
            Err(OpenError::OtherPath { .. }) => {}
            found => drop(found?),
        }
    }
    Ok(())
}

struct Checker<'a> {
    database: &'a Database,
    options: &'a CheckOptions,
    progress: &'a Progress,
    version: FormatVersion,
    /// `None` after a row that a snapshot cannot hold.
    content: Option<ContentHasher>,
    report: CheckReport,
    on_violation: &'a mut dyn FnMut(&Violation),
}

impl<'a> Checker<'a> {
    fn new(
        database: &'a Database,
        options: &'a CheckOptions,
        progress: &'a Progress,
        on_violation: &'a mut dyn FnMut(&Violation),
    ) -> Self {
        Self {
            database,
            options,
            progress,
            version: FormatVersion::V1,
            content: None,
            report: CheckReport::default(),
            on_violation,
        }
    }

    /// Calls `check_tables`, checks the event cursors, and returns the result.
    fn finish(
        mut self,
        check_tables: impl FnOnce(&mut Self) -> Result<(), Cause>,
    ) -> Result<CheckReport, CheckError> {
        match check_tables(&mut self).and_then(|()| self.cursors()) {
            Ok(()) => Ok(CheckReport {
                content: self.content.map(ContentHasher::finish),
                ..self.report
            }),
            Err(Cause::Scan(source)) => {
                let path = self.database.path().to_path_buf();
                Err(CheckError::Scan { path, source })
            }
            Err(Cause::Sort(source)) => {
                let dir = self.options.scratch.clone();
                Err(CheckError::Spill { dir, source })
            }
        }
    }

    fn found(&mut self, family: ColumnFamily, key: &[u8], problem: Problem) {
        self.report.violations += 1;
        (self.on_violation)(&Violation {
            family,
            key: key.to_vec(),
            problem,
        });
    }

    /// Checks the two tables that have a single row.
    fn cursors(&mut self) -> Result<(), Cause> {
        let (family, key) = (ColumnFamily::EventCursor, EVENT_CURSOR_KEY);
        if let Some(value) = self.single(family, key)? {
            match StoredEventCursor::decode(&value) {
                Ok(cursor) => self.report.next_event_index = Some(cursor.next_event_index()),
                Err(error) => self.found(family, key, Problem::Value(error)),
            }
        }
        let family = ColumnFamily::LatestHandledEventIndex;
        let key = LATEST_HANDLED_EVENT_INDEX_KEY;
        if let Some(value) = self.single(family, key)? {
            match value.as_slice().try_into().map(u64::from_le_bytes) {
                Ok(index) => self.report.latest_handled_event_index = Some(index),
                Err(_) => self.found(family, key, Problem::IndexLength { got: value.len() }),
            }
        }
        // The two indexes are not compared. Either may be ahead: the cursor moves over events in
        // order, and waits for each blob that is still being fetched.
        Ok(())
    }

    /// The value of `key`, the only one that the table should have.
    fn single(&mut self, family: ColumnFamily, key: &[u8]) -> Result<Option<Vec<u8>>, Cause> {
        let mut scan = RangeScan::new(self.database, family, &KeyRange::default())?;
        let mut value = None;
        while let Some((found, row)) = scan.next()? {
            if found == key {
                value = Some(row.to_vec());
            } else {
                self.found(family, found, Problem::UnknownKey);
            }
        }
        Ok(value)
    }
}

/// Why tables could not be checked.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message names its fields")]
pub enum CheckError {
    #[error(transparent)]
    Files(#[from] OpenError),
    #[error("cannot read the rows of {path}")]
    Scan { path: PathBuf, source: ScanError },
    #[error("cannot sort objects in temporary files in {dir}")]
    Spill { dir: PathBuf, source: io::Error },
}

/// A row that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Violation {
    pub family: ColumnFamily,
    pub key: Vec<u8>,
    pub problem: Problem,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (family, problem) = (self.family, &self.problem);
        write!(f, "{family} {}: {problem}", family.key_text(&self.key))
    }
}

/// What is wrong with a row.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message names its fields")]
pub enum Problem {
    #[error("the key has {got} bytes, expected 32")]
    KeyLength { got: usize },
    #[error("this key does not belong in this table")]
    UnknownKey,
    #[error("the value is not canonical: {0}")]
    Value(ValueError),
    #[error("the value has {got} bytes, expected 8")]
    IndexLength { got: usize },
    #[error("it begins in epoch {begin}, but ends in epoch {end}")]
    EndsBeforeItBegins { begin: Epoch, end: Epoch },
    #[error("it was certified in epoch {certified}, but registered in epoch {registered}")]
    CertifiedBeforeRegistered { certified: Epoch, registered: Epoch },
    #[error(
        "it expired in epoch {end}, so garbage collection should have removed it by epoch {epoch}"
    )]
    Ended { end: Epoch, epoch: Epoch },
    #[error(
        "it is marked as deleted, so garbage collection should have removed it by epoch {epoch}"
    )]
    Deleted { epoch: Epoch },
    #[error("its storage pool {pool} is not in storage_pool_info")]
    NoPool { pool: ObjectId },
    #[error("this blob has no row, but its object count is {objects}")]
    NoAggregate { objects: u64 },
    #[error("{field} is {got}, expected {expected} from the blob's objects")]
    Count {
        field: &'static str,
        expected: u64,
        got: u64,
    },
    #[error(
        "{field} is {}, expected {} from the blob's objects",
        permanent(*got),
        permanent(*expected)
    )]
    Permanent {
        field: &'static str,
        expected: Option<(u64, Epoch)>,
        got: Option<(u64, Epoch)>,
    },
    #[error(
        "initial_certified_epoch is {}, but the blob has {} certified object",
        since.map_or_else(|| "absent".to_owned(), |epoch| epoch.to_string()),
        if *certified { "a" } else { "no" }
    )]
    CertifiedSince {
        since: Option<Epoch>,
        certified: bool,
    },
    #[deprecated = "never returned: it is so whenever a node fetches a blob"]
    #[error("event {latest} was handled, but event_cursor says that {next} is next")]
    HandledBeyondCursor { latest: u64, next: u64 },
}

fn permanent(value: Option<(u64, Epoch)>) -> String {
    value.map_or_else(
        || "absent".to_owned(),
        |(count, end)| format!("{count} until epoch {end}"),
    )
}

const FAMILY: ColumnFamily = ColumnFamily::AggregateBlobInfo;

/// The size at which [`Pools`] is emptied, so that its memory is bounded.
const REMEMBERED_POOLS: usize = 1 << 16;

/// The end epochs of the storage pools that were looked up; `None` for a pool that does not exist.
type Pools = HashMap<ObjectId, Option<Epoch>>;

impl Checker<'_> {
    /// Checks each row of `tables`, and passes the objects that count in `aggregate_blob_info` to
    /// `on_object`.
    fn objects(
        &mut self,
        tables: &[Table],
        mut on_object: impl FnMut(BlobId, BlobObject) -> io::Result<()>,
    ) -> Result<(), Cause> {
        let epoch = self.options.epoch;
        let mut pools = self.first_pools()?;
        for &table in tables {
            let family = ColumnFamily::from(table);
            let mut scan = RangeScan::new(self.database, family, &KeyRange::default())?;
            while let Some((key, value)) = scan.next()? {
                self.progress.check()?;
                self.report.rows[table] += 1;
                self.progress.advance(1);
                let (id, record) = match decode(table, key, value) {
                    Ok(row) => row,
                    Err(problem) => {
                        self.found(family, key, problem);
                        self.content = None;
                        continue;
                    }
                };
                if let Some(content) = &mut self.content {
                    content.row(table, &id, value);
                }
                let database = self.database;
                let mut found = |problem| self.found(family, key, problem);
                let object = match record {
                    Record::PerObjectBlobInfo(row) => {
                        check_owned(&row, epoch, found);
                        BlobObject::owned(id, &row)
                    }
                    Record::PerObjectPooledBlobInfo(row) => {
                        let PerObjectPooledBlobInfo::V1(v1) = &row;
                        check_certification(v1.registered_epoch, v1.certified_epoch, &mut found);
                        let pool = v1.storage_pool_id;
                        match end_of_pool(database, pool, &mut pools)? {
                            Some(end) => check_ended(end, epoch, found),
                            None => found(Problem::NoPool { pool }),
                        }
                        Some(BlobObject::pooled(&row))
                    }
                    Record::StoragePoolInfo(StoragePoolInfo::V1(pool)) => {
                        check_lifetime(pool.start_epoch, pool.end_epoch, epoch, found);
                        None
                    }
                };
                if let Some((blob_id, object)) = object {
                    on_object(blob_id, object)?;
                }
            }
        }
        Ok(())
    }

    /// Reads the first pools by one scan. Without a block cache, each lookup would read a whole
    /// block.
    fn first_pools(&self) -> Result<Pools, ScanError> {
        let family = ColumnFamily::StoragePoolInfo;
        let mut scan = RangeScan::new(self.database, family, &KeyRange::default())?;
        let mut pools = Pools::new();
        while pools.len() < REMEMBERED_POOLS / 2
            && let Some((key, value)) = scan.next()?
        {
            if let Ok(id) = key.try_into() {
                pools.insert(ObjectId::new(id), Some(end_epoch(value)));
            }
        }
        Ok(pools)
    }

    fn aggregate(&mut self, sorted: &Sorted) -> Result<(), Cause> {
        let mut rows = AggregateRows {
            scan: RangeScan::new(self.database, FAMILY, &KeyRange::default())?,
            next: None,
        };
        rows.advance(self)?;
        let failed = Cause::Sort;
        for part in sorted.parts() {
            groups(sorted, &part, SORT_BUDGET, failed, |blob_id, tally, _| {
                self.progress.check()?;
                rows.compare_before(Some(blob_id), self)?;
                if let Some((same, info)) = &rows.next
                    && same == blob_id
                {
                    self.compare(blob_id, info, tally);
                    return rows.advance(self);
                }
                let objects = tally.objects();
                self.found(FAMILY, blob_id.as_bytes(), Problem::NoAggregate { objects });
                Ok(())
            })?;
        }
        rows.compare_before(None, self)
    }

    /// Compares a row with the objects of its blob ID; there may be none.
    fn compare(&mut self, blob_id: &BlobId, info: &BlobInfo, tally: &Tally) {
        let info = match *info {
            BlobInfo::V1(row) => row.into(),
            BlobInfo::V2(row) => row,
        };
        let row = match info {
            BlobInfoV2::Valid(row) => row,
            BlobInfoV2::Invalid { epoch, event } => {
                self.report.invalid_rows += 1;
                if let Some(content) = &mut self.content
                    && self.version.has_marks()
                {
                    let mark = InvalidBlob {
                        blob_id: *blob_id,
                        epoch,
                        event_id: event,
                    };
                    content.item(&snapshot_format::Item::Mark(mark));
                }
                return;
            }
        };
        let counts = [
            row.count_deletable_total,
            row.count_deletable_certified,
            row.count_pooled_refs_total,
            row.count_pooled_refs_certified,
        ];
        let permanent = [row.permanent_total, row.permanent_certified];
        let count_and_end = |it: PermanentBlobInfo| (it.count.get().into(), it.end_epoch);
        let found = Exact {
            counts: counts.map(u64::from),
            permanent: permanent.map(|it| it.map(count_and_end)),
        };
        let objects = tally.exact();
        let key = blob_id.as_bytes();
        let counts = Exact::COUNTS.into_iter().zip(objects.counts);
        for ((field, expected), got) in counts.zip(found.counts) {
            if expected != got {
                let problem = Problem::Count {
                    field,
                    expected,
                    got,
                };
                self.found(FAMILY, key, problem);
            }
        }
        let permanent = Exact::PERMANENT.into_iter().zip(objects.permanent);
        for ((field, expected), got) in permanent.zip(found.permanent) {
            if expected != got {
                let problem = Problem::Permanent {
                    field,
                    expected,
                    got,
                };
                self.found(FAMILY, key, problem);
            }
        }
        let (since, certified) = (row.initial_certified_epoch, found.any_certified());
        if since.is_some() != certified {
            self.found(FAMILY, key, Problem::CertifiedSince { since, certified });
        }
        if found == Tally::default().exact() {
            self.report.awaiting_collection += 1;
        }
    }
}

/// Passes the problems of a row of `per_object_blob_info` to `found`. `epoch` is that of
/// [`CheckOptions`].
pub(crate) fn check_owned(
    row: &PerObjectBlobInfo,
    epoch: Option<Epoch>,
    mut found: impl FnMut(Problem),
) {
    let PerObjectBlobInfo::V1(row) = row;
    check_lifetime(row.registered_epoch, row.end_epoch, epoch, &mut found);
    check_certification(row.registered_epoch, row.certified_epoch, &mut found);
    if let (true, Some(epoch)) = (row.deleted, epoch) {
        found(Problem::Deleted { epoch });
    }
}

fn check_lifetime(begin: Epoch, end: Epoch, epoch: Option<Epoch>, mut found: impl FnMut(Problem)) {
    if end <= begin {
        found(Problem::EndsBeforeItBegins { begin, end });
    }
    check_ended(end, epoch, found);
}

fn check_ended(end: Epoch, epoch: Option<Epoch>, found: impl FnOnce(Problem)) {
    if let Some(epoch) = epoch.filter(|epoch| end <= *epoch) {
        found(Problem::Ended { end, epoch });
    }
}

fn check_certification(registered: Epoch, certified: Option<Epoch>, found: impl FnOnce(Problem)) {
    if let Some(certified) = certified.filter(|certified| *certified < registered) {
        found(Problem::CertifiedBeforeRegistered {
            certified,
            registered,
        });
    }
}

/// The end epoch of a pool, if it exists.
fn end_of_pool(
    database: &Database,
    pool: ObjectId,
    pools: &mut Pools,
) -> Result<Option<Epoch>, ScanError> {
    if let Some(known) = pools.get(&pool) {
        return Ok(*known);
    }
    let row = scan::get(database, ColumnFamily::StoragePoolInfo, pool.as_bytes())?;
    let end = row.as_deref().map(end_epoch);
    if pools.len() >= REMEMBERED_POOLS {
        pools.clear();
    }
    pools.insert(pool, end);
    Ok(end)
}

/// The end epoch in a row of `storage_pool_info`. An invalid row is reported once, and not with
/// each of its objects.
fn end_epoch(row: &[u8]) -> Epoch {
    StoragePoolInfo::decode(row).map_or(Epoch(u32::MAX), |StoragePoolInfo::V1(pool)| pool.end_epoch)
}

/// The rows that have not been compared yet. The next one is decoded already.
struct AggregateRows<'a> {
    scan: RangeScan<'a>,
    next: Option<(BlobId, BlobInfo)>,
}

impl AggregateRows<'_> {
    /// Moves on to the next row that decodes, and reports those that do not.
    fn advance(&mut self, run: &mut Checker<'_>) -> Result<(), Cause> {
        self.next = None;
        while let Some((key, value)) = self.scan.next()? {
            run.report.aggregate_rows += 1;
            let problem = match (<[u8; 32]>::try_from(key), BlobInfo::decode(value)) {
                (Ok(id), Ok(info)) => {
                    self.next = Some((BlobId::new(id), info));
                    return Ok(());
                }
                (Err(_), _) => Problem::KeyLength { got: key.len() },
                (Ok(_), Err(error)) => Problem::Value(error),
            };
            run.found(FAMILY, key, problem);
            run.content.take_if(|_| run.version.has_marks());
        }
        Ok(())
    }

    /// Compares the rows before `blob_id`, or all that are left. Their blobs have no objects.
    fn compare_before(
        &mut self,
        blob_id: Option<&BlobId>,
        run: &mut Checker<'_>,
    ) -> Result<(), Cause> {
        while let Some((id, info)) = &self.next
            && blob_id.is_none_or(|blob_id| id < blob_id)
        {
            run.compare(id, info, &Tally::default());
            self.advance(run)?;
        }
        Ok(())
    }
}

fn decode(table: Table, key: &[u8], value: &[u8]) -> Result<(ObjectId, Record), Problem> {
    let id = <[u8; 32]>::try_from(key).map_err(|_| Problem::KeyLength { got: key.len() })?;
    let record = Record::decode(table, value).map_err(Problem::Value)?;
    Ok((ObjectId::new(id), record))
}
