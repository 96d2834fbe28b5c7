//! Finds out what a single row that differs says about the two snapshots. `collector` counts the
//! results.
//!
//! [`why_one_sided`] and [`change`] are for snapshots of the same epoch. For different epochs,
//! [`Succession`] separates changes by events and garbage collection from impossible ones
//! (`docs/tables.md`, "Merge operands" and "Garbage collection").

use serde::Serialize;
use snapshot_format::{Epoch, EventId, InvalidBlob, ObjectId, Record, Table};

use crate::fields::{FieldChange, FieldName, FieldValue, RowFields};
use crate::row::Row;
use crate::side::{Side, Sides};
use crate::table::AnyTable;

/// A row of any table that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Difference {
    /// The table of the row.
    pub table: AnyTable,
    /// The bytes of the key; [`AnyTable::id`] converts them for printing.
    pub key: ObjectId,
    /// The fields that differ; empty if only one side has the row.
    pub fields: Vec<FieldChange>,
    /// The row on each side; `None` if it is missing there.
    pub rows: Sides<Option<Row>>,
}

impl Difference {
    pub(super) fn new(table: AnyTable, key: ObjectId, rows: Sides<Option<Row>>) -> Self {
        let both = rows.a.zip(rows.b);
        let fields = both.map_or_else(Vec::new, |(a, b)| a.values().changes(&b.values()));
        Self {
            table,
            key,
            fields,
            rows,
        }
    }

    /// The side that has the row and the row, if it is missing on the other side.
    #[must_use]
    pub const fn only(&self) -> Option<(Side, &Row)> {
        match (&self.rows.a, &self.rows.b) {
            (Some(row), None) => Some((Side::A, row)),
            (None, Some(row)) => Some((Side::B, row)),
            _ => None,
        }
    }

    /// The same difference, unless it is in the marks.
    pub(crate) fn of_objects(&self) -> Option<RowDifference> {
        let AnyTable::Objects(table) = self.table else {
            return None;
        };
        let [a, b] = [self.rows.a, self.rows.b].map(|row| match row {
            Some(Row::Object(_, record)) => Some(record),
            // A wildcard would turn a new kind of row into a missing row.
            Some(Row::Mark(_)) | None => None,
        });
        let (key, fields) = (self.key, self.fields.clone());
        Some(RowDifference {
            table,
            key,
            fields,
            a,
            b,
        })
    }
}

/// A row of the three tables that differs. `a` and `b` are the row on each side; `None` if the side
/// lacks it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct RowDifference {
    pub table: Table,
    pub key: ObjectId,
    /// The fields that differ; empty if only one side has the row.
    pub fields: Vec<FieldChange>,
    #[serde(skip)]
    pub a: Option<Record>,
    #[serde(skip)]
    pub b: Option<Record>,
}

impl RowDifference {
    /// The side that has the row, if the other one lacks it.
    #[must_use]
    pub const fn only(&self) -> Option<Side> {
        match (&self.a, &self.b) {
            (Some(_), None) => Some(Side::A),
            (None, Some(_)) => Some(Side::B),
            _ => None,
        }
    }

    /// The row on `side`.
    #[must_use]
    pub const fn row(&self, side: Side) -> Option<&Record> {
        match side {
            Side::A => self.a.as_ref(),
            Side::B => self.b.as_ref(),
        }
    }
}

/// Why only one side may have a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OneSided {
    /// Garbage collection at the epoch boundary deletes the row.
    Ended {
        /// Whether garbage collection at an earlier boundary should have deleted it.
        earlier: bool,
    },
    /// The row was made or certified in the epoch that begins at the boundary.
    Later,
    /// The row is in this pool. It has ended if the pool has.
    InPool(ObjectId),
    /// The row does not show a reason.
    Unknown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The state is the same, but its last event is another one.
    EventOnly,
    /// One side has processed one more event, which certified, extended or deleted the object.
    Further {
        side: Side,
        /// Whether the event was in the epoch that begins at the boundary.
        later: bool,
    },
    /// Only the epoch of registration differs. On this side it is that of the certification,
    /// because its node started without the event that registered the blob, which was extended
    /// later.
    Unregistered(Side),
    /// No event turns one row into the other.
    Impossible,
}

/// Finds out why only one side may have the row, at the boundary of `epoch`.
pub(super) fn why_one_sided(record: &Record, epoch: Option<Epoch>) -> OneSided {
    let row = RowFields::new(record);
    let has_ended = row.end_epoch.is_some_and(|end| Some(end) <= epoch);
    if row.deleted == Some(true) || has_ended {
        let earlier = row.end_epoch.is_some_and(|end| Some(end) < epoch);
        OneSided::Ended { earlier }
    } else if epoch.is_some_and(|epoch| row.is_after_boundary_of(epoch)) {
        OneSided::Later
    } else {
        row.storage_pool_id
            .map_or(OneSided::Unknown, OneSided::InPool)
    }
}

/// Finds out how a row became different, at the boundary of `epoch`. `changes` are the fields that
/// differ.
pub(super) fn change(
    a: &Record,
    b: &Record,
    changes: &[FieldChange],
    epoch: Option<Epoch>,
) -> Change {
    if let Some(side) = unregistered(a, b, changes) {
        return Change::Unregistered(side);
    }
    let event = changes.iter().find(|it| it.field == FieldName::Event);
    if event.is_some_and(is_damaged_event) {
        return Change::Impossible;
    }
    let mut others = changes.iter().filter(|it| it.field != FieldName::Event);
    let Some(first) = others.next() else {
        return Change::EventOnly;
    };
    let Some(side) = further(first) else {
        return Change::Impossible;
    };
    // An event changes the row of one side, and leaves its ID there. Pools have no such field.
    let has_event = event.is_some() || a.table() == Table::StoragePoolInfo;
    if !has_event || others.any(|other| further(other) != Some(side)) {
        return Change::Impossible;
    }
    let certifies = changes
        .iter()
        .any(|it| it.field == FieldName::CertifiedEpoch);
    // Only one side is certified then, so the higher epoch is that of the certification.
    let [a, b] = [a, b].map(|row| RowFields::new(row).certified_epoch);
    let later = certifies && epoch.is_some_and(|epoch| a.max(b) >= Some(epoch));
    Change::Further { side, later }
}

/// The side on which an event certified, extended or deleted the object, according to a field that
/// differs. `None` if no event changes the field so.
fn further(change: &FieldChange) -> Option<Side> {
    let is_a = match (change.field, change.values.a, change.values.b) {
        (FieldName::CertifiedEpoch, FieldValue::Epoch(a), FieldValue::Epoch(b))
            if a.is_none() || b.is_none() =>
        {
            a > b
        }
        (FieldName::EndEpoch, FieldValue::Epoch(a), FieldValue::Epoch(b)) => a > b,
        (FieldName::Deleted, FieldValue::Flag(a), FieldValue::Flag(b)) => a && !b,
        _ => return None,
    };
    Some(if is_a { Side::A } else { Side::B })
}

/// The side that never saw the registration of a blob, if nothing else differs.
fn unregistered(a: &Record, b: &Record, changes: &[FieldChange]) -> Option<Side> {
    let only_registered = matches!(changes, [change] if change.field == FieldName::RegisteredEpoch);
    if !only_registered || a.table() != Table::PerObjectBlobInfo {
        return None;
    }
    let (a, b) = (RowFields::new(a), RowFields::new(b));
    let (side, later) = if a.registered_epoch > b.registered_epoch {
        (Side::A, a)
    } else {
        (Side::B, b)
    };
    (later.certified_epoch == later.registered_epoch).then_some(side)
}

/// Whether two rows differ in a single bit, as faulty memory or a faulty disk causes it.
pub(super) fn differ_in_one_bit(a: &Record, b: &Record) -> bool {
    let (a, b) = (a.encode(), b.encode());
    a.len() == b.len() && differing_bits(&a, &b) == 1
}

/// Whether two event IDs differ because one is damaged, and not because they name different events.
/// The digests of different transactions differ in about 128 of 256 bits, and practically never in
/// fewer than 64.
fn is_damaged_event(change: &FieldChange) -> bool {
    let (FieldValue::Event(a), FieldValue::Event(b)) = (change.values.a, change.values.b) else {
        return false;
    };
    are_nearly_equal(&a, &b)
}

fn are_nearly_equal(a: &EventId, b: &EventId) -> bool {
    let bits = differing_bits(a.tx_digest.as_bytes(), b.tx_digest.as_bytes());
    (1..64).contains(&bits)
}

/// The side that marked a blob by the later event; `None` if one mark is corrupt, or if the order
/// is unknown, as it is for two transactions of one epoch.
pub(super) fn marked_later(a: &InvalidBlob, b: &InvalidBlob) -> Option<Side> {
    let (one, other) = (a.event_id, b.event_id);
    let is_ordered = if one.tx_digest == other.tx_digest {
        a.epoch == b.epoch
    } else {
        a.epoch != b.epoch && !are_nearly_equal(&one, &other)
    };
    let is_a = (a.epoch, one.event_seq) > (b.epoch, other.event_seq);
    is_ordered.then_some(if is_a { Side::A } else { Side::B })
}

fn differing_bits(a: &[u8], b: &[u8]) -> u32 {
    a.iter().zip(b).map(|(a, b)| (a ^ b).count_ones()).sum()
}

/// The order of two snapshots of different epochs: the earlier one is of the epoch `from`, the
/// other of `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Succession {
    pub earlier: Side,
    pub from: Epoch,
    pub to: Epoch,
}

/// How a row changed from the earlier snapshot to the later one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The row changed as events and garbage collection change it.
    Regular,
    /// The row is gone, although it had not ended and no event deletes it.
    Lost,
    /// The row is new, although it was made before the earlier snapshot.
    Backdated,
    /// The row changed as no event changes it.
    Rewritten,
}

impl Succession {
    /// Finds out how a row changed.
    ///
    /// The owner may delete a deletable or pooled blob, which leaves no trace. So [`Step::Lost`] is
    /// never about these.
    #[must_use]
    pub fn step(&self, row: &RowDifference) -> Step {
        match (row.row(self.earlier), row.row(self.earlier.other())) {
            (Some(before), None) if !self.may_end(before) => Step::Lost,
            (None, Some(after)) if RowFields::new(after).begun() < self.from => Step::Backdated,
            (Some(_), Some(_)) if self.rewritten(row).next().is_some() => Step::Rewritten,
            _ => Step::Regular,
        }
    }

    /// Whether events and garbage collection explain a difference in any table. Marks are only ever
    /// added.
    #[must_use]
    pub fn explains(&self, difference: &Difference) -> bool {
        match difference.table {
            AnyTable::Objects(_) => difference
                .of_objects()
                .is_some_and(|row| self.step(&row) == Step::Regular),
            AnyTable::Marks => match difference.only() {
                Some((side, Row::Mark(mark))) => side != self.earlier && mark.epoch >= self.from,
                _ => false,
            },
        }
    }

    /// Whether a row of the earlier snapshot may be gone in the later one.
    fn may_end(&self, record: &Record) -> bool {
        let row = RowFields::new(record);
        let may_be_deleted = row.deletable == Some(true) || row.deleted == Some(true);
        // The owner may delete a pooled object, too. It has no end epoch, and `None` is lower than
        // any.
        may_be_deleted || row.end_epoch <= Some(self.to)
    }

    /// The fields that changed as no event changes them.
    pub(super) fn rewritten(&self, row: &RowDifference) -> impl Iterator<Item = FieldName> {
        let mut fields = row.fields.iter().map(|change| change.field);
        // An event that changes a row leaves its ID there. Pools have no such field.
        let by_event =
            row.table == Table::StoragePoolInfo || fields.any(|it| it == FieldName::Event);
        let wrong = move |change: &&FieldChange| !by_event || !self.is_regular(change);
        row.fields.iter().filter(wrong).map(|change| change.field)
    }

    /// Whether an event between the snapshots changes the field in this way.
    fn is_regular(&self, change: &FieldChange) -> bool {
        let later = self.earlier.other();
        let is_further = further(change) == Some(later);
        match (change.field, change.values[later]) {
            (FieldName::Event, _) => !is_damaged_event(change),
            (FieldName::CertifiedEpoch, FieldValue::Epoch(at)) => {
                is_further && at >= Some(self.from)
            }
            _ => is_further,
        }
    }
}
