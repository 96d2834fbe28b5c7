//! Compares each row of `aggregate_blob_info` with the objects of its blob.
//!
//! The rows and the sorted objects are both ordered by blob ID, so one pass over both pairs them.

use node_tables::{BlobInfo, BlobInfoV2, ColumnFamily, Exact, PermanentBlobInfo, Tally};
use snapshot_format::{BlobId, InvalidBlob};

use super::checker::{Cause, Checker};
use super::report::Problem;
use crate::objects::{SORT_BUDGET, Sorted, groups};
use crate::plan::KeyRange;
use crate::scan::{RangeScan, RowCursor as _};

const FAMILY: ColumnFamily = ColumnFamily::AggregateBlobInfo;

impl Checker<'_> {
    pub(super) fn aggregate(&mut self, sorted: &Sorted) -> Result<(), Cause> {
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
