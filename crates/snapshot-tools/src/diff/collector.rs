//! Counts the differences between two snapshots, in bounded memory. `class` says of what kind each
//! is, and `cause` draws conclusions from the counts.

use std::collections::BTreeMap;

use serde::Serialize;
use snapshot_format::{Epoch, FormatVersion, Framing, Header, ObjectId, PerTable, Record, Table};

use super::class::{self, Change, Difference, OneSided, RowDifference, Step, Succession};
use super::history::History;
use crate::fields::{FieldName, RowFields};
use crate::header::{HeaderDifference, HeaderFacts, Origin};
use crate::overview::Suspect;
use crate::row::Row;
use crate::side::{Side, Sides};
use crate::statistics::widen;
use crate::table::{AnyTable, Tables};

/// The maximum number of pools in memory, about 100 bytes each. Rows in further pools count as
/// missing without a reason.
const MOST_POOLS: usize = 4096;

/// The counts of a comparison of two snapshots of any version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionedSummary {
    /// The counts of the headers and the three tables.
    pub base: DiffSummary,
    /// The format version of each side.
    pub versions: Sides<FormatVersion>,
    /// The differences in the marks; `None` unless both sides have a version with marks.
    pub marks: Option<TableSummary>,
    pub(super) history: History,
    /// The rows that are missing on each side after its last row of a table, for no known reason.
    pub(super) tails: PerTable<Sides<Option<KeyRun>>>,
}

/// The counts of a comparison of the headers and the three tables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DiffSummary {
    /// The epoch of both snapshots, which decides whether rows have ended; `None` if it is unknown
    /// or not the same.
    pub epoch: Option<Epoch>,
    /// The fields in which the headers contradict each other.
    pub header: Vec<HeaderDifference>,
    /// The differences in each table.
    pub tables: PerTable<TableSummary>,
    /// The order of the snapshots, if they have different epochs.
    pub succession: Option<Succession>,
    /// If the snapshots have different epochs: the differences that no event explains.
    pub irregular: Irregularities,
    /// If they have the same epoch: the differences by their kind.
    #[serde(skip)]
    pub patterns: Patterns,
}

/// The differences in a table.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct TableSummary {
    /// The number of rows on each side.
    pub rows: Sides<u64>,
    /// The number of rows that only one side has.
    pub only: Sides<u64>,
    /// The number of rows that both sides have, with different values.
    pub differ: u64,
    /// The number of these rows for each field that differs.
    pub fields: BTreeMap<FieldName, u64>,
    /// The longest run of rows that only one side has, without a row of both sides in between. Rows
    /// that have ended or came later do not count.
    pub longest_run: Sides<Option<KeyRun>>,
}

/// Rows that follow each other in key order: their number, and the first and last key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct KeyRun {
    pub rows: u64,
    pub first: ObjectId,
    pub last: ObjectId,
}

/// The number of differing rows by kind. Each row counts in one field, and again in those for "rows
/// of" that field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Patterns {
    /// Only this side has the row, and garbage collection at the boundary deletes it.
    pub ended: Sides<u64>,
    /// Rows of `ended` that garbage collection at an earlier boundary should have deleted.
    pub ended_earlier: Sides<u64>,
    /// Rows of `ended` in a pool that this side has deleted.
    pub without_pool: Sides<u64>,
    /// Only this side has the row, which is from the epoch that begins at the boundary.
    pub later: Sides<u64>,
    /// This side lacks the row, which does not show a reason.
    pub missing: PerTable<Sides<u64>>,
    /// This side lacks the row and its pool.
    pub rows_of_missing_pools: Sides<u64>,
    /// Both sides have the row, and this side has processed one more event.
    pub further: Sides<u64>,
    /// Rows of `further` whose event was in the epoch that begins at the boundary.
    pub further_later: Sides<u64>,
    /// Both sides have the row in the same state, but with different last events.
    pub event_only: u64,
    /// Both sides have the row, and this side never saw the registration.
    pub unregistered: Sides<u64>,
    /// Both sides have the row, and no event turns one value into the other.
    pub odd: u64,
    /// Rows of `odd` that differ in a single bit.
    pub one_bit: u64,
    /// The first row of `odd`.
    pub first_odd: Option<(Table, ObjectId)>,
}

/// The number of rows with a change that no event explains.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Irregularities {
    /// The rows with [`Step::Lost`].
    pub lost: Suspect,
    /// The rows with [`Step::Backdated`].
    pub backdated: Suspect,
    /// The rows with [`Step::Rewritten`].
    pub rewritten: Suspect,
    /// The number of rewritten rows for each field that changed as no event changes it.
    pub fields: BTreeMap<FieldName, u64>,
}

impl TableSummary {
    /// The number of rows that differ or that only one side has.
    #[must_use]
    pub const fn differences(&self) -> u64 {
        self.only.total() + self.differ
    }
}

impl VersionedSummary {
    /// The differences in each table that was compared.
    #[must_use]
    pub fn tables(&self) -> Tables<TableSummary> {
        Tables {
            objects: self.base.tables.clone(),
            marks: self.marks.clone(),
        }
    }

    /// The number of rows that differ or that only one side has, including marks.
    #[must_use]
    pub fn differences(&self) -> u64 {
        self.tables()
            .iter()
            .map(|(_, table)| table.differences())
            .sum()
    }

    /// Whether versions, headers and rows are all equal.
    #[must_use]
    pub fn is_same(&self) -> bool {
        self.differences() == 0 && self.base.is_same() && self.versions.a == self.versions.b
    }

    fn table(&mut self, table: AnyTable) -> &mut TableSummary {
        match table {
            AnyTable::Objects(table) => &mut self.base.tables[table],
            AnyTable::Marks => self.marks.get_or_insert_default(),
        }
    }
}

impl KeyRun {
    /// Appends a row to a run, or starts one.
    fn extend(run: &mut Option<Self>, key: ObjectId) -> Self {
        let (rows, first) = run.map_or((1, key), |run| (run.rows + 1, run.first));
        *run.insert(Self {
            rows,
            first,
            last: key,
        })
    }
}

impl DiffSummary {
    /// The number of rows that differ or that only one side has, in all tables.
    #[must_use]
    pub fn differences(&self) -> u64 {
        let tables = self.tables.iter();
        tables.map(|(_, table)| table.differences()).sum()
    }

    /// The number of rows that both sides have, without those that changed as no event changes
    /// them.
    #[must_use]
    pub fn kept(&self) -> u64 {
        let both = |(_, table): (_, &TableSummary)| table.rows.a - table.only.a;
        let both: u64 = self.tables.iter().map(both).sum();
        both.saturating_sub(self.irregular.rewritten.rows)
    }

    /// Whether neither rows nor headers differ.
    #[must_use]
    pub fn is_same(&self) -> bool {
        self.differences() == 0 && self.header.is_empty()
    }
}

impl Irregularities {
    /// The number of all these rows.
    #[must_use]
    pub const fn rows(&self) -> u64 {
        self.lost.rows + self.backdated.rows + self.rewritten.rows
    }

    /// Counts a row that differs, if no event explains the change.
    fn row(&mut self, succession: &Succession, row: &RowDifference) {
        let kind = match succession.step(row) {
            Step::Regular => return,
            Step::Lost => &mut self.lost,
            Step::Backdated => &mut self.backdated,
            Step::Rewritten => {
                for field in succession.rewritten(row) {
                    *self.fields.entry(field).or_default() += 1;
                }
                &mut self.rewritten
            }
        };
        kind.count(row.table, &row.key);
    }
}

/// Counts the differences that [`diff_versioned`](super::diff_versioned) finds, in bounded memory.
#[derive(Clone, Debug)]
pub struct Collector {
    headers: Sides<HeaderFacts>,
    summary: VersionedSummary,
    /// The current run of rows that only one side has, without a row of both sides in between.
    runs: PerTable<Sides<Option<KeyRun>>>,
    /// The pools that differ, and those of objects that only one side has.
    pools: BTreeMap<ObjectId, Pool>,
    /// Whether the table of pools comes after that of pooled objects. A pool that is not found then
    /// does not exist.
    pools_come_last: bool,
    /// A row that seems to lack its registration, but differs in a single bit.
    flipped: Option<(Table, ObjectId)>,
}

/// A storage pool. An object in it ends with the pool, and does not show when that is.
#[derive(Clone, Copy, Debug, Default)]
struct Pool {
    /// The number of objects in the pool that only one side has.
    rows: Sides<u64>,
    /// `None` until the pool itself is found.
    found: Option<PoolFound>,
}

#[derive(Clone, Copy, Debug)]
enum PoolFound {
    InBoth,
    /// Only this side has the pool, which says why the other one may lack it.
    InOne(Side, OneSided),
}

impl Collector {
    /// Makes a collector for two snapshots whose tables are in the order of the framing `order`.
    #[must_use]
    pub fn new(headers: Sides<(Header, Origin)>, order: Framing) -> Self {
        let facts = |(header, origin): (Header, Origin)| HeaderFacts::new(&header, origin);
        let headers = Sides::new(facts(headers.a), facts(headers.b));
        let (a, b) = (headers.a.epoch(), headers.b.epoch());
        let succession = a.zip(b).filter(|(a, b)| a != b).map(|(a, b)| Succession {
            earlier: if a < b { Side::A } else { Side::B },
            from: a.min(b),
            to: a.max(b),
        });
        Self {
            headers,
            summary: VersionedSummary {
                base: DiffSummary {
                    epoch: a.or(b).filter(|_| succession.is_none()),
                    header: headers.a.differences(&headers.b),
                    succession,
                    ..DiffSummary::default()
                },
                ..VersionedSummary::default()
            },
            runs: PerTable::default(),
            pools: BTreeMap::new(),
            pools_come_last: order.tag(Table::StoragePoolInfo)
                > order.tag(Table::PerObjectPooledBlobInfo),
            flipped: None,
        }
    }

    /// Sets the format version of each side, which is 1 by default. Call this before the first row.
    pub fn set_versions(&mut self, versions: Sides<FormatVersion>) {
        self.summary.versions = versions;
        let Tables { objects: _, marks } =
            Tables::from_fn(versions.a.min(versions.b), |_| TableSummary::default());
        self.summary.marks = marks;
    }

    /// The format version of each side.
    #[must_use]
    pub const fn versions(&self) -> Sides<FormatVersion> {
        self.summary.versions
    }

    /// The fields in which the headers contradict each other.
    #[must_use]
    pub fn header_differences(&self) -> Vec<HeaderDifference> {
        self.summary.base.header.clone()
    }

    /// The fields that the header of each side lacks and the other one has. They are not compared.
    #[must_use]
    pub fn unsaid(&self) -> Sides<Vec<&'static str>> {
        let Sides { a, b } = self.headers;
        Sides::new(a.unsaid(&[b]), b.unsaid(&[a]))
    }

    /// Returns the counts, including the marks. Call this after
    /// [`diff_versioned`](super::diff_versioned).
    #[must_use]
    pub fn finish_versioned(mut self) -> VersionedSummary {
        self.count_rows_of_pools();
        let patterns = &mut self.summary.base.patterns;
        // A flipped bit can make one row look as if it lacked its registration, but not several.
        if let (Some(row), 1) = (self.flipped, patterns.unregistered.total()) {
            patterns.unregistered = Sides::default();
            patterns.odd += 1;
            patterns.one_bit += 1;
            patterns.first_odd = Some(patterns.first_odd.map_or(row, |odd| odd.min(row)));
        }
        self.summary
    }

    /// The order of the snapshots, if their epochs are known and differ.
    #[must_use]
    pub fn succession(&self) -> Option<Succession> {
        self.summary.base.succession
    }

    /// Counts a row that both sides have, and calls `decode` if its age matters. If it differs,
    /// [`Self::differs`] must follow.
    pub(super) fn in_both(
        &mut self,
        table: AnyTable,
        key: &ObjectId,
        decode: impl FnOnce() -> Option<Row>,
    ) {
        let rows = &mut self.summary.table(table).rows;
        rows.a += 1;
        rows.b += 1;
        if let Some(ages) = self.summary.history.ages(table) {
            let epoch = decode().map(|row| row.values().begun());
            widen(&mut ages.present.a, epoch);
            widen(&mut ages.present.b, epoch);
        }
        let AnyTable::Objects(table) = table else {
            return;
        };
        self.runs[table] = Sides::default();
        self.summary.tails[table] = Sides::default();
        if table == Table::StoragePoolInfo
            && let Some(pool) = self.pools.get_mut(key)
        {
            pool.found = Some(PoolFound::InBoth);
        }
    }

    pub(super) fn differs(&mut self, difference: &Difference) {
        let of_table = self.summary.table(difference.table);
        for change in &difference.fields {
            *of_table.fields.entry(change.field).or_default() += 1;
        }
        match difference.only() {
            Some((side, row)) => {
                of_table.rows[side] += 1;
                of_table.only[side] += 1;
                if let Some(ages) = self.summary.history.ages(difference.table) {
                    widen(&mut ages.present[side], Some(row.values().begun()));
                }
            }
            None => of_table.differ += 1,
        }
        match difference.table {
            AnyTable::Objects(_) => {
                if let Some(difference) = difference.of_objects() {
                    self.object_differs(&difference);
                }
            }
            AnyTable::Marks => self.mark_differs(difference),
        }
    }

    fn mark_differs(&mut self, difference: &Difference) {
        let VersionedSummary { base, history, .. } = &mut self.summary;
        if base.succession.is_some_and(|it| it.explains(difference)) {
            return;
        }
        match (difference.only(), difference.rows.a, difference.rows.b) {
            (Some((side, Row::Mark(mark))), ..) => match base.epoch {
                Some(epoch) if mark.epoch >= epoch => base.patterns.later[side] += 1,
                _ => {
                    history.missing_marks[side.other()] += 1;
                    widen(&mut history.marks.missing[side.other()], Some(mark.epoch));
                }
            },
            (_, Some(Row::Mark(a)), Some(Row::Mark(b))) => match class::marked_later(&a, &b) {
                Some(side) => history.marked_later[side] += 1,
                None => history.marked_differently += 1,
            },
            _ => {}
        }
    }

    fn object_differs(&mut self, difference: &RowDifference) {
        if let Some(succession) = &self.summary.base.succession {
            self.summary.base.irregular.row(succession, difference);
            return;
        }
        match (&difference.a, &difference.b) {
            (Some(a), Some(b)) => self.changed(difference, a, b),
            (Some(record), None) => self.one_sided(Side::A, difference.key, record),
            (None, Some(record)) => self.one_sided(Side::B, difference.key, record),
            (None, None) => {}
        }
    }

    fn one_sided(&mut self, side: Side, key: ObjectId, record: &Record) {
        let table = record.table();
        let reason = class::why_one_sided(record, self.summary.base.epoch);
        if table == Table::StoragePoolInfo
            && let Some(pool) = self.pool(key)
        {
            pool.found = Some(PoolFound::InOne(side, reason));
        }
        if let OneSided::InPool(pool) = reason
            && let Some(pool) = self.pool(pool)
        {
            pool.rows[side] += 1;
        } else {
            let patterns = &mut self.summary.base.patterns;
            match reason {
                OneSided::Ended { earlier } => {
                    patterns.ended[side] += 1;
                    // A database whose epoch is unknown may be older than the other side.
                    let is_known = self.headers[side].epoch().is_some();
                    patterns.ended_earlier[side] += u64::from(earlier && is_known);
                }
                OneSided::Later => patterns.later[side] += 1,
                OneSided::InPool(_) | OneSided::Unknown => {
                    patterns.missing[table][side.other()] += 1;
                }
            }
        }
        self.summary.tails[table][side] = None;
        if !matches!(reason, OneSided::Unknown | OneSided::InPool(_)) {
            return;
        }
        KeyRun::extend(&mut self.summary.tails[table][side.other()], key);
        if let Some(ages) = self.summary.history.ages(AnyTable::Objects(table)) {
            let epoch = RowFields::new(record).begun();
            widen(&mut ages.missing[side.other()], Some(epoch));
        }
        if table != Table::StoragePoolInfo {
            let run = KeyRun::extend(&mut self.runs[table][side], key);
            let longest = &mut self.summary.base.tables[table].longest_run[side];
            if longest.is_none_or(|longest| longest.rows < run.rows) {
                *longest = Some(run);
            }
        }
    }

    fn changed(&mut self, difference: &RowDifference, a: &Record, b: &Record) {
        let change = class::change(a, b, &difference.fields, self.summary.base.epoch);
        let row = (difference.table, difference.key);
        let patterns = &mut self.summary.base.patterns;
        match change {
            Change::EventOnly => patterns.event_only += 1,
            Change::Further { side, later } => {
                patterns.further[side] += 1;
                patterns.further_later[side] += u64::from(later);
            }
            Change::Unregistered(side) => {
                patterns.unregistered[side] += 1;
                if class::differ_in_one_bit(a, b) {
                    self.flipped = Some(row);
                }
            }
            Change::Impossible => {
                patterns.odd += 1;
                patterns.one_bit += u64::from(class::differ_in_one_bit(a, b));
                patterns.first_odd.get_or_insert(row);
            }
        }
    }

    /// The counts of a pool; `None` if there are too many pools.
    fn pool(&mut self, pool: ObjectId) -> Option<&mut Pool> {
        let has_room = self.pools.len() < MOST_POOLS || self.pools.contains_key(&pool);
        has_room.then(|| self.pools.entry(pool).or_default())
    }

    /// Adds the objects that only one side has to the patterns, by what was found out about their
    /// pools.
    fn count_rows_of_pools(&mut self) {
        let patterns = &mut self.summary.base.patterns;
        for pool in self.pools.values() {
            for (side, rows) in pool.rows.iter() {
                let counter = match pool.found {
                    // The other side has deleted the pool with its objects. This side has deleted
                    // only the pool.
                    None if self.pools_come_last => {
                        patterns.without_pool[side] += rows;
                        &mut patterns.ended[side]
                    }
                    Some(PoolFound::InOne(of, reason)) if of == side => match reason {
                        OneSided::Ended { .. } => &mut patterns.ended[side],
                        OneSided::Later => &mut patterns.later[side],
                        _ => &mut patterns.rows_of_missing_pools[side.other()],
                    },
                    _ => &mut patterns.missing[Table::PerObjectPooledBlobInfo][side.other()],
                };
                *counter += rows;
            }
        }
    }
}
