//! Names the likely causes of the differences between two snapshots (`docs/divergence.md`, "What a
//! difference means").
//!
//! Each cause explains some of the differing rows, and no row is explained twice.

use std::collections::BTreeMap;
use std::mem;

use serde::Serialize;
use snapshot_format::{Epoch, FormatVersion, ObjectId, PerTable, Table};

use super::class::Succession;
use super::history::Ages;
use super::summary::{DiffSummary, KeyRun, VersionedSummary, closed_names};
use crate::fields::FieldName;
use crate::header::{AnyHeaderChange, HeaderField};
use crate::side::{Side, Sides};
use crate::statistics::EpochRange;

/// The minimum number of rows from which a conclusion is drawn. Fewer rows may follow each other,
/// or have no counterpart, by chance.
const FEW_ROWS: u64 = 4;

/// The likely causes of all differences.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reading {
    /// The causes. A cause that may have led to others comes before them.
    pub causes: Vec<Cause>,
    /// The number of differing rows that no cause explains.
    pub unexplained: u64,
}

/// A likely cause of differences. `rows` counts the differing rows that it explains, and `table`
/// and `key` identify the first of them. `side` is the affected snapshot, and `epoch` is the
/// snapshot's epoch unless documented otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "cause", rename_all = "snake_case")]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub enum Cause {
    /// The snapshots have different epochs, and events between them explain the differences.
    DifferentEpochs { rows: u64 },
    /// The snapshots have different epochs, and seem to be from different networks.
    Unrelated {
        rows: u64,
        /// The number of rows whose difference no event explains.
        irregular: u64,
        /// The number of rows that both snapshots have.
        kept: u64,
    },
    /// The later snapshot, `side`, is missing rows that had not expired.
    LostRows {
        side: Side,
        rows: u64,
        table: Table,
        key: ObjectId,
    },
    /// The earlier snapshot, `side`, is missing rows that were created before it.
    UnknownBefore {
        side: Side,
        /// The epoch of this side.
        epoch: Epoch,
        rows: u64,
        table: Table,
        key: ObjectId,
    },
    /// The snapshots have different epochs, and rows changed in a way that no event can cause.
    ImmutableChanged {
        rows: u64,
        /// The number of rows for each such field.
        by_field: BTreeMap<FieldName, u64>,
        table: Table,
        key: ObjectId,
    },
    /// The snapshots have no row in common.
    NothingInCommon { rows: u64 },
    /// All rows agree, and only these fields of the headers differ.
    HeaderOnly { fields: Vec<HeaderField> },
    /// The snapshots were taken at different events, according to their headers.
    DifferentCursors,
    /// A side has rows that garbage collection at the boundary deletes.
    GarbageNotCollected {
        side: Side,
        epoch: Option<Epoch>,
        rows: u64,
    },
    /// A side has rows that garbage collection at earlier boundaries should have deleted, so its
    /// node does not collect.
    // Released JSON has one name for both kinds of garbage. The field `ended_earlier` distinguishes
    // them.
    #[serde(rename = "garbage_not_collected")]
    CollectionDisabled {
        side: Side,
        epoch: Option<Epoch>,
        rows: u64,
        /// The number of rows that ended before this epoch.
        ended_earlier: u64,
    },
    /// A side never saw the registration of blobs that were extended later.
    RegistrationsMissing { side: Side, rows: u64 },
    /// A side has processed events of the epoch that begins at the boundary.
    TakenAfterBoundary {
        side: Side,
        epoch: Option<Epoch>,
        /// The number of rows that show such an event.
        evidence: u64,
        /// The number of rows, including those that such events may have changed or deleted.
        rows: u64,
    },
    /// Rows differ only in their last event.
    OtherEventOrder { rows: u64 },
    /// A side has no rows in a table.
    TableEmpty { side: Side, table: Table, rows: u64 },
    /// A side is missing all rows of a range of keys.
    RangeMissing {
        side: Side,
        table: Table,
        #[serde(flatten)]
        run: KeyRun,
    },
    /// A side is missing storage pools and the objects in them. Both count as `rows`.
    PoolsMissing { side: Side, pools: u64, rows: u64 },
    /// A side is missing events.
    EventsMissing {
        side: Side,
        /// The number of rows that events changed on the other side only.
        evidence: u64,
        /// The number of rows, including those that such events registered or deleted.
        rows: u64,
    },
    /// Rows have values that no events lead to.
    Damaged {
        rows: u64,
        /// The number of rows that differ in a single bit.
        one_bit: u64,
        table: Table,
        key: ObjectId,
    },
    /// A side has format version 1 and the other has version 2, so the marks are not compared.
    DifferentVersions { side: Side },
    /// A side's table ends before the other side's does.
    TableEndsEarly {
        side: Side,
        table: Table,
        #[serde(flatten)]
        run: KeyRun,
    },
    /// A side is missing the oldest storage pools and pooled objects. Both count as `rows`.
    IncompleteHistory {
        side: Side,
        pools: u64,
        rows: u64,
        /// The epoch of the oldest pool or pooled object that the side has.
        epoch: Epoch,
    },
    /// A side is missing the oldest marks, or marks that the majority has.
    MarksMissing {
        side: Side,
        rows: u64,
        /// The epoch of the newest missing mark, if it is known.
        epoch: Option<Epoch>,
    },
    /// Only this side has some marks, and a third node is needed to decide which side is correct.
    MarksOnOneSide {
        side: Side,
        rows: u64,
        /// The epoch of the newest of these marks.
        epoch: Epoch,
    },
    /// A side has marks that the majority does not have.
    WrongMarks { side: Side, rows: u64 },
    /// A side has marked the same blobs by later events.
    FirstMarkMissed {
        /// `None` if the order of the events is unknown.
        #[serde(skip_serializing_if = "Option::is_none")]
        side: Option<Side>,
        rows: u64,
    },
    /// A side is missing scattered rows, and nothing else shows why.
    RowsMissing { side: Side, rows: u64 },
    /// A side is a database that is at another event than the other side. The rows do not show
    /// this, so no [`Reading`] has it: only a caller that has opened the database can know.
    DifferentEvents { rows: u64 },
    /// As [`Self::ImmutableChanged`], if a field is not in the first variant of a value.
    #[serde(rename = "immutable_changed")]
    AnyImmutableChanged {
        rows: u64,
        by_field: BTreeMap<&'static str, u64>,
        table: Table,
        key: ObjectId,
    },
    /// As [`Self::HeaderOnly`], if a field is not in versions 1 and 2.
    #[serde(rename = "header_only")]
    AnyHeaderOnly { fields: Vec<&'static str> },
    /// As [`Self::DifferentVersions`], for other versions than 1 and 2. `side` has the older one.
    #[serde(rename = "different_versions")]
    AnyDifferentVersions {
        side: Side,
        #[serde(skip)]
        versions: Sides<FormatVersion>,
    },
}

impl Cause {
    /// The cause that the sides have these format `versions`, which must differ.
    #[must_use]
    pub fn different_versions(versions: Sides<FormatVersion>) -> Self {
        let side = if versions.a < versions.b {
            Side::A
        } else {
            Side::B
        };
        if (versions[side], versions[side.other()]) == (FormatVersion::V1, FormatVersion::V2) {
            return Self::DifferentVersions { side };
        }
        Self::AnyDifferentVersions { side, versions }
    }

    /// Converts the cause to the variant with closed types, if those can represent it. Released
    /// programs match on that variant.
    fn closed(self) -> Self {
        match self {
            Self::AnyImmutableChanged {
                rows,
                by_field,
                table,
                key,
            } if closed_names(&by_field).len() == by_field.len() => Self::ImmutableChanged {
                rows,
                by_field: closed_names(&by_field),
                table,
                key,
            },
            Self::AnyHeaderOnly { ref fields } => {
                let closed = fields.iter().map(|name| HeaderField::from_name(name));
                match closed.collect() {
                    Some(fields) => Self::HeaderOnly { fields },
                    None => self,
                }
            }
            cause => cause,
        }
    }

    /// Decides which side has the wrong marks, given that most nodes agree with the side
    /// `majority`.
    #[must_use]
    pub fn with_majority(self, majority: Side) -> Self {
        let side = majority.other();
        match self {
            Self::MarksOnOneSide {
                side: has,
                rows,
                epoch,
            } if has == majority => Self::MarksMissing {
                side,
                rows,
                epoch: Some(epoch),
            },
            Self::MarksOnOneSide { rows, .. } => Self::WrongMarks { side, rows },
            Self::MarksMissing {
                side: lacks, rows, ..
            } if lacks == majority => Self::WrongMarks { side, rows },
            cause => cause,
        }
    }

    /// The snapshot that the cause is about, if it names one.
    pub(super) const fn side(&self) -> Option<Side> {
        match *self {
            Self::LostRows { side, .. }
            | Self::UnknownBefore { side, .. }
            | Self::GarbageNotCollected { side, .. }
            | Self::CollectionDisabled { side, .. }
            | Self::RegistrationsMissing { side, .. }
            | Self::TakenAfterBoundary { side, .. }
            | Self::TableEmpty { side, .. }
            | Self::RangeMissing { side, .. }
            | Self::PoolsMissing { side, .. }
            | Self::EventsMissing { side, .. }
            | Self::DifferentVersions { side }
            | Self::AnyDifferentVersions { side, .. }
            | Self::TableEndsEarly { side, .. }
            | Self::IncompleteHistory { side, .. }
            | Self::MarksMissing { side, .. }
            | Self::MarksOnOneSide { side, .. }
            | Self::RowsMissing { side, .. }
            | Self::WrongMarks { side, .. } => Some(side),
            Self::FirstMarkMissed { side, .. } => side,
            _ => None,
        }
    }

    /// The number of differing rows that the cause explains.
    #[must_use]
    pub const fn rows(&self) -> u64 {
        match self {
            Self::HeaderOnly { .. }
            | Self::AnyHeaderOnly { .. }
            | Self::DifferentCursors
            | Self::DifferentVersions { .. }
            | Self::AnyDifferentVersions { .. } => 0,
            Self::DifferentEpochs { rows }
            | Self::DifferentEvents { rows }
            | Self::Unrelated { rows, .. }
            | Self::LostRows { rows, .. }
            | Self::UnknownBefore { rows, .. }
            | Self::ImmutableChanged { rows, .. }
            | Self::AnyImmutableChanged { rows, .. }
            | Self::NothingInCommon { rows }
            | Self::GarbageNotCollected { rows, .. }
            | Self::CollectionDisabled { rows, .. }
            | Self::RegistrationsMissing { rows, .. }
            | Self::TakenAfterBoundary { rows, .. }
            | Self::OtherEventOrder { rows }
            | Self::TableEmpty { rows, .. }
            | Self::PoolsMissing { rows, .. }
            | Self::EventsMissing { rows, .. }
            | Self::Damaged { rows, .. }
            | Self::IncompleteHistory { rows, .. }
            | Self::MarksMissing { rows, .. }
            | Self::MarksOnOneSide { rows, .. }
            | Self::WrongMarks { rows, .. }
            | Self::RowsMissing { rows, .. }
            | Self::FirstMarkMissed { rows, .. } => *rows,
            Self::RangeMissing { run, .. } | Self::TableEndsEarly { run, .. } => run.rows,
        }
    }
}

impl DiffSummary {
    /// Names the likely causes of the differences. [`VersionedSummary::reading`] has more evidence,
    /// and knows more causes.
    #[must_use]
    pub fn reading(&self) -> Reading {
        let header = self.header.iter().map(|difference| AnyHeaderChange {
            field: difference.field.as_str(),
            a: difference.a.clone(),
            b: difference.b.clone(),
        });
        let rewritten = self.irregular.fields.iter();
        VersionedSummary {
            base: self.clone(),
            header: header.collect(),
            rewritten_fields: rewritten
                .map(|(field, rows)| (field.as_str(), *rows))
                .collect(),
            ..VersionedSummary::default()
        }
        .reading()
    }
}

impl VersionedSummary {
    /// Names the likely causes of the differences.
    #[must_use]
    pub fn reading(&self) -> Reading {
        let mut causes = Vec::from_iter(self.different_versions());
        causes.extend(self.causes().into_iter().map(Cause::closed));
        let explained: u64 = causes.iter().map(Cause::rows).sum();
        Reading {
            unexplained: self.differences().saturating_sub(explained),
            causes,
        }
    }

    fn different_versions(&self) -> Option<Cause> {
        let Sides { a, b } = self.versions;
        let side = if a < b { Side::A } else { Side::B };
        // A network switches to a newer version between two epochs.
        let is_switch = self.base.succession.is_some_and(|it| it.earlier == side);
        (a != b && !is_switch).then(|| Cause::different_versions(self.versions))
    }

    fn causes(&self) -> Vec<Cause> {
        if let Some(succession) = &self.base.succession {
            return self.between_epochs(succession);
        }
        let rows = self.differences();
        let fields: Vec<&str> = self.header.iter().map(|change| change.field).collect();
        if rows == 0 {
            let header = (!fields.is_empty()).then_some(Cause::AnyHeaderOnly { fields });
            return Vec::from_iter(header);
        }
        if self.has_nothing_in_common() {
            return vec![Cause::NothingInCommon { rows }];
        }
        let mut causes = Vec::new();
        let cursor = [HeaderField::EventId, HeaderField::NextEventIndex];
        if cursor.iter().any(|field| fields.contains(&field.as_str())) {
            causes.push(Cause::DifferentCursors);
        }
        for side in Side::ALL {
            causes.extend(self.uncollected_garbage(side));
        }
        for (side, &rows) in self.base.patterns.unregistered.iter() {
            if rows > 0 {
                causes.push(Cause::RegistrationsMissing { side, rows });
            }
        }
        if let rows @ 1.. = self.base.patterns.event_only {
            causes.push(Cause::OtherEventOrder { rows });
        }
        // The number of rows that each side lacks for no known reason. Each cause from here on
        // subtracts those that it explains.
        let mut missing = Sides::default();
        for side in Side::ALL {
            causes.extend(self.lost(side, &mut missing[side]));
        }
        for side in Side::ALL {
            let cause = self.after_boundary(side, &mut missing);
            causes.extend(cause.or_else(|| self.behind(side.other(), &mut missing)));
        }
        let scattered = missing.iter().filter(|(_, rows)| **rows > 0);
        causes.extend(scattered.map(|(side, &rows)| Cause::RowsMissing { side, rows }));
        if let Some((table, key)) = self.base.patterns.first_odd {
            causes.push(Cause::Damaged {
                rows: self.base.patterns.odd,
                one_bit: self.base.patterns.one_bit,
                table,
                key,
            });
        }
        causes.extend(self.of_marks());
        causes
    }

    /// The causes of marks that differ, except for marks from after the boundary.
    fn of_marks(&self) -> Vec<Cause> {
        let history = &self.history;
        let mut causes = Vec::new();
        for (side, missing) in history.marks.missing.iter() {
            let Some(missing) = missing else { continue };
            let (rows, epoch) = (history.missing_marks[side], missing.max);
            // A node that was restored with a partial list has a few of the old marks.
            let are_oldest = history.marks.present[side].is_none_or(|present| {
                missing.min < present.min && (epoch <= present.min || rows >= FEW_ROWS)
            });
            causes.push(if are_oldest && history.missing_marks[side.other()] == 0 {
                Cause::MarksMissing {
                    side,
                    rows,
                    epoch: Some(epoch),
                }
            } else {
                Cause::MarksOnOneSide {
                    side: side.other(),
                    rows,
                    epoch,
                }
            });
        }
        let later = history
            .marked_later
            .iter()
            .map(|(side, rows)| (Some(side), *rows));
        let changed = later.chain([(None, history.marked_differently)]);
        causes.extend(changed.map(|(side, rows)| Cause::FirstMarkMissed { side, rows }));
        causes.retain(|cause| cause.rows() > 0);
        causes
    }

    /// The causes if the snapshots have different epochs.
    fn between_epochs(&self, succession: &Succession) -> Vec<Cause> {
        let found = &self.base.irregular;
        let (rows, irregular, kept) = (self.differences(), found.rows(), self.base.kept());
        if irregular >= FEW_ROWS && irregular > kept {
            return vec![Cause::Unrelated {
                rows,
                irregular,
                kept,
            }];
        }
        let rows = rows - irregular - self.history.irregular_marks();
        let mut causes = Vec::new();
        // Without rows, this cause says that only the headers differ.
        if rows > 0 || self.differences() == 0 {
            causes.push(Cause::DifferentEpochs { rows });
        }
        let (lost, backdated, rewritten) = (&found.lost, &found.backdated, &found.rewritten);
        causes.extend(lost.first.map(|(table, key)| Cause::LostRows {
            side: succession.earlier.other(),
            rows: lost.rows,
            table,
            key,
        }));
        causes.extend(backdated.first.map(|(table, key)| Cause::UnknownBefore {
            side: succession.earlier,
            epoch: succession.from,
            rows: backdated.rows,
            table,
            key,
        }));
        causes.extend(
            rewritten
                .first
                .map(|(table, key)| Cause::AnyImmutableChanged {
                    rows: rewritten.rows,
                    by_field: self.rewritten_fields.clone(),
                    table,
                    key,
                }),
        );
        causes.extend(self.of_marks());
        causes
    }

    fn has_nothing_in_common(&self) -> bool {
        let rows = |side| -> u64 {
            let tables = self.base.tables.iter();
            tables.map(|(_, table)| table.rows[side]).sum()
        };
        self.base.kept() == 0 && Side::ALL.into_iter().all(|side| rows(side) >= FEW_ROWS)
    }

    fn uncollected_garbage(&self, side: Side) -> Option<Cause> {
        let (rows, epoch) = (self.base.patterns.ended[side], self.base.epoch);
        let ended_earlier = self.base.patterns.ended_earlier[side];
        // Only garbage collection deletes pools. So a node that has deleted the pool of a row does
        // collect.
        let collects = ended_earlier == 0 || self.base.patterns.without_pool[side] > 0;
        (rows > 0).then_some(if collects {
            Cause::GarbageNotCollected { side, epoch, rows }
        } else {
            Cause::CollectionDisabled {
                side,
                epoch,
                rows,
                ended_earlier,
            }
        })
    }

    /// Finds tables, ranges and pools that `side` has lost. Adds the number of its other missing
    /// rows to `unexplained`.
    fn lost(&self, side: Side, unexplained: &mut u64) -> Vec<Cause> {
        let mut missing = PerTable::from_fn(|table| self.base.patterns.missing[table][side]);
        let mut in_pools = self.base.patterns.rows_of_missing_pools[side];
        let mut causes = Vec::from_iter(self.incomplete_history(side, &mut missing, &mut in_pools));
        for (table, summary) in self.base.tables.iter() {
            let mut missing = missing[table];
            // The objects in a lost pool are explained by its loss, so they count in the table of
            // pools.
            let rows = match table {
                Table::StoragePoolInfo => missing + in_pools,
                Table::PerObjectBlobInfo | Table::PerObjectPooledBlobInfo => missing,
            };
            let lacks_some = summary.only[side.other()] > 0;
            if rows > 0 && lacks_some && summary.rows[side] == 0 {
                causes.push(Cause::TableEmpty { side, table, rows });
                missing = 0;
            } else if let Some(run) = self.tails[table][side]
                && is_most_of(&run, missing)
                // A scan of the pools that ends early does not lose the objects in them.
                && (table != Table::StoragePoolInfo || run.rows == rows)
            {
                causes.push(Cause::TableEndsEarly { side, table, run });
                missing -= run.rows;
            } else if table == Table::StoragePoolInfo {
                if let pools @ 1.. = missing {
                    causes.push(Cause::PoolsMissing { side, pools, rows });
                    missing = 0;
                }
            } else if let Some(run) = summary.longest_run[side.other()]
                && is_most_of(&run, missing)
            {
                causes.push(Cause::RangeMissing { side, table, run });
                missing -= run.rows;
            }
            *unexplained += missing;
        }
        causes
    }

    /// Checks whether the pools or pooled objects that are missing on `side` are older than all
    /// that it has, and takes them from the counts if so. `in_pools` counts the objects in missing
    /// pools.
    fn incomplete_history(
        &self,
        side: Side,
        missing: &mut PerTable<u64>,
        in_pools: &mut u64,
    ) -> Option<Cause> {
        let epoch = self.history.first_pool_epoch(side)?;
        let are_old =
            |epochs: Option<EpochRange>| epochs.is_some_and(|it| it.min < epoch && it.max <= epoch);
        let if_old = |ages: &Ages, rows| if are_old(ages.missing[side]) { rows } else { 0 };
        let pools = if_old(&self.history.pools, missing.storage_pool_info);
        let inside = if_old(&self.history.pools, *in_pools);
        let pooled = if_old(&self.history.pooled, missing.per_object_pooled_blob_info);
        let rows = pools + inside + pooled;
        (rows >= FEW_ROWS).then(|| {
            missing.storage_pool_info -= pools;
            missing.per_object_pooled_blob_info -= pooled;
            *in_pools -= inside;
            Cause::IncompleteHistory {
                side,
                pools,
                rows,
                epoch,
            }
        })
    }

    /// Finds out whether `side` has processed events of the epoch that begins at the boundary.
    /// These may also have deleted the rows that the side lacks, and changed others.
    fn after_boundary(&self, side: Side, missing: &mut Sides<u64>) -> Option<Cause> {
        let patterns = &self.base.patterns;
        let evidence = patterns.later[side] + patterns.further_later[side];
        (evidence > 0).then(|| Cause::TakenAfterBoundary {
            side,
            epoch: self.base.epoch,
            evidence,
            rows: patterns.later[side] + patterns.further[side] + mem::take(&mut missing[side]),
        })
    }

    /// Finds out whether `side` lacks events that the other side has processed.
    fn behind(&self, side: Side, missing: &mut Sides<u64>) -> Option<Cause> {
        let evidence = self.base.patterns.further[side.other()];
        (evidence > 0).then(|| {
            // If each side lacks events of the other one, it is not known whose events explain the
            // missing rows.
            let only_this_side = self.base.patterns.further[side] == 0;
            let explained = only_this_side.then(|| mem::take(missing).total());
            Cause::EventsMissing {
                side,
                evidence,
                rows: evidence + explained.unwrap_or_default(),
            }
        })
    }
}

/// Whether a run is long enough to be a cause of the `missing` rows.
fn is_most_of(run: &KeyRun, missing: u64) -> bool {
    (FEW_ROWS..=missing).contains(&run.rows) && run.rows * 2 >= missing
}
