//! Compares each row of `aggregate_blob_info` with the objects of its blob.
//!
//! The rows and the sorted objects are both ordered by blob ID, so one pass over both pairs them.

use node_tables::{
    BlobInfo, BlobInfoV2, ColumnFamily, Exact, PermanentBlobInfo, Tally, ValidBlobInfoV2,
};
use snapshot_format::{BlobId, InvalidBlob};

use super::checker::{Cause, Checker};
use super::report::Problem;
use crate::objects::{SORT_BUDGET, Sorted, groups};
use crate::plan::KeyRange;
use crate::scan::{RangeScan, RowCursor as _};

const FAMILY: ColumnFamily = ColumnFamily::AggregateBlobInfo;

impl Checker<'_> {
    /// Compares all rows of `aggregate_blob_info` with the `sorted` objects.
    pub(super) fn check_aggregate(&mut self, sorted: &Sorted) -> Result<(), Cause> {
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

                if let Some((row_id, info)) = &rows.next
                    && row_id == blob_id
                {
                    self.compare(blob_id, info.as_ref(), tally);
                    return rows.advance(self);
                }
                let objects = tally.objects();
                self.found(FAMILY, blob_id.as_bytes(), Problem::NoAggregate { objects });
                Ok(())
            })?;
        }
        rows.compare_before(None, self)
    }

    /// Compares a row with the objects of its blob ID; there may be none. `info` is `None` for a
    /// row that cannot be read, which was reported.
    fn compare(&mut self, blob_id: &BlobId, info: Option<&BlobInfo>, tally: &Tally) {
        let info = match info {
            Some(BlobInfo::V1(row)) => (*row).into(),
            Some(BlobInfo::V2(row)) => *row,
            None => return,
        };
        match info {
            BlobInfoV2::Valid(row) => self.compare_valid(blob_id, &row, tally),
            // The row of an invalid blob counts no objects.
            BlobInfoV2::Invalid { epoch, event } => self.count_mark(InvalidBlob {
                blob_id: *blob_id,
                epoch,
                event_id: event,
            }),
        }
    }

    fn count_mark(&mut self, mark: InvalidBlob) {
        self.report.invalid_rows += 1;
        if let Some(content) = &mut self.content
            && self.version.has_marks()
        {
            content.item(&snapshot_format::Item::Mark(mark));
        }
    }

    fn compare_valid(&mut self, blob_id: &BlobId, row: &ValidBlobInfoV2, tally: &Tally) {
        let key = blob_id.as_bytes();
        let in_row = numbers_of(row);
        let from_objects = tally.exact();
        if self.has_unreadable_objects && objects_in(row) > tally.objects() {
            // The objects that seem to be missing may be the unreadable ones.
            return;
        }

        for (index, field) in Exact::COUNTS.into_iter().enumerate() {
            let expected = from_objects.counts[index];
            let got = in_row.counts[index];
            if expected != got {
                let problem = Problem::Count {
                    field,
                    expected,
                    got,
                };
                self.found(FAMILY, key, problem);
            }
        }

        for (index, field) in Exact::PERMANENT.into_iter().enumerate() {
            let expected = from_objects.permanent[index];
            let got = in_row.permanent[index];
            if expected != got {
                let problem = Problem::Permanent {
                    field,
                    expected,
                    got,
                };
                self.found(FAMILY, key, problem);
            }
        }

        let since = row.initial_certified_epoch;
        let certified = in_row.any_certified();
        if since.is_some() != certified {
            self.found(FAMILY, key, Problem::CertifiedSince { since, certified });
        }

        let counts_nothing = in_row == Tally::default().exact();
        if counts_nothing {
            self.report.awaiting_collection += 1;
        }
    }
}

/// The number of objects that `row` counts.
fn objects_in(row: &ValidBlobInfoV2) -> u64 {
    let permanent = row.permanent_total.map_or(0, |info| info.count.get());
    let counts = [
        permanent,
        row.count_deletable_total,
        row.count_pooled_refs_total,
    ];
    counts.into_iter().map(u64::from).sum()
}

/// The fields of `row` that the blob's objects determine exactly.
fn numbers_of(row: &ValidBlobInfoV2) -> Exact {
    let counts = [
        row.count_deletable_total,
        row.count_deletable_certified,
        row.count_pooled_refs_total,
        row.count_pooled_refs_certified,
    ];
    let count_and_end = |info: PermanentBlobInfo| (u64::from(info.count.get()), info.end_epoch);
    Exact {
        counts: counts.map(u64::from),
        permanent: [
            row.permanent_total.map(count_and_end),
            row.permanent_certified.map(count_and_end),
        ],
    }
}

/// The rows that have not been compared yet. The next one is decoded already, if it can be.
struct AggregateRows<'a> {
    scan: RangeScan<'a>,
    next: Option<(BlobId, Option<BlobInfo>)>,
}

impl AggregateRows<'_> {
    /// Moves on to the next row with a valid key, and reports each row that does not decode.
    fn advance(&mut self, checker: &mut Checker<'_>) -> Result<(), Cause> {
        self.next = None;
        while let Some((key, value)) = self.scan.next()? {
            checker.report.aggregate_rows += 1;
            let problem = match (<[u8; 32]>::try_from(key), BlobInfo::decode(value)) {
                (Ok(id), Ok(info)) => {
                    self.next = Some((BlobId::new(id), Some(info)));
                    return Ok(());
                }
                (Err(_), _) => Problem::KeyLength { got: key.len() },
                (Ok(id), Err(error)) => {
                    self.next = Some((BlobId::new(id), None));
                    Problem::Value(error)
                }
            };
            checker.found(FAMILY, key, problem);
            // The row may be a mark, so a digest that covers the marks is unknown.
            if checker.version.has_marks() {
                checker.content = None;
            }
            if self.next.is_some() {
                return Ok(());
            }
        }
        Ok(())
    }

    /// Compares the rows before `blob_id`, or all that are left. Their blobs have no objects.
    fn compare_before(
        &mut self,
        blob_id: Option<&BlobId>,
        checker: &mut Checker<'_>,
    ) -> Result<(), Cause> {
        while let Some((id, info)) = &self.next
            && blob_id.is_none_or(|blob_id| id < blob_id)
        {
            checker.compare(id, info.as_ref(), &Tally::default());
            self.advance(checker)?;
        }
        Ok(())
    }
}
