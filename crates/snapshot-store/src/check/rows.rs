//! Checks each row of a snapshot's tables: its encoding, its epochs, and its storage pool.

use std::collections::HashMap;
use std::io;

use node_tables::{AnyFamily, BlobObject, ColumnFamily};
use snapshot_format::{BlobId, CommonFields, Epoch, ObjectId, SectionId, Table};

use super::checker::{Cause, Checker};
use super::report::Problem;
use crate::database::Database;
use crate::plan::KeyRange;
use crate::scan::{self, RangeScan, RowCursor as _, ScanError};

/// The size at which [`Pools`] is emptied, so that its memory is bounded.
const REMEMBERED_POOLS: usize = 1 << 16;

/// The end epochs of the storage pools that were looked up; `None` for a pool that does not exist.
type Pools = HashMap<ObjectId, Option<Epoch>>;

impl Checker<'_> {
    /// Checks each row of `sections`, and passes the objects that count in `aggregate_blob_info` to
    /// `on_object`.
    pub(super) fn check_tables(
        &mut self,
        sections: &[SectionId],
        mut on_object: impl FnMut(BlobId, BlobObject) -> io::Result<()>,
    ) -> Result<(), Cause> {
        let mut pools = self.first_pools()?;
        for &section in sections {
            let family = AnyFamily::Of(section);
            let mut scan = RangeScan::new(self.database, family, &KeyRange::default())?;
            let mut rows = 0;
            while let Some((key, value)) = scan.next()? {
                self.progress.check()?;
                rows += 1;
                self.progress.advance(1);

                if let Some((blob_id, object)) = self.check_row(section, key, value, &mut pools)? {
                    on_object(blob_id, object)?;
                }
            }
            self.rows.insert(section, rows);
        }
        Ok(())
    }

    /// Checks one row, and adds it to the content digest. Returns the row's object with its blob
    /// ID, if the object counts in `aggregate_blob_info`.
    #[inline]
    fn check_row(
        &mut self,
        section: SectionId,
        key: &[u8],
        value: &[u8],
        pools: &mut Pools,
    ) -> Result<Option<(BlobId, BlobObject)>, ScanError> {
        let family = AnyFamily::Of(section);
        let (id, row) = match decode(section, key, value) {
            Ok(row) => row,
            Err(problem) => {
                self.found(family, key, problem);
                self.content = None;
                self.has_unreadable_objects |= matches!(
                    section,
                    SectionId::Table(Table::PerObjectBlobInfo | Table::PerObjectPooledBlobInfo)
                );
                return Ok(None);
            }
        };
        if let Some(content) = &mut self.content {
            content.section_row(section, &id, value);
        }
        // In a later table, a field with the same name need not follow the same rules.
        if !matches!(section, SectionId::Table(_)) {
            return Ok(None);
        }

        let epoch = self.options.epoch;
        let database = self.database;
        let mut found = |problem| self.found(family, key, problem);
        check_fields(&row, epoch, &mut found);
        // A pooled object ends with its pool.
        if let Some(pool) = row.storage_pool_id {
            match end_of_pool(database, pool, pools)? {
                Some(end) => check_ended(end, epoch, found),
                None => found(Problem::NoPool { pool }),
            }
        }
        Ok(BlobObject::of(id, &row))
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
}

/// Passes the problems that a row shows by itself to `found`. `epoch` is
/// [`CheckOptions::epoch`](super::CheckOptions::epoch).
#[inline]
pub(crate) fn check_fields(
    row: &CommonFields,
    epoch: Option<Epoch>,
    mut found: impl FnMut(Problem),
) {
    if let Some(end) = row.end_epoch {
        check_lifetime(row.begun(), end, epoch, &mut found);
    }
    check_certification(row.begun(), row.certified_epoch, &mut found);
    if row.deleted == Some(true)
        && let Some(epoch) = epoch
    {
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
    if let Some(epoch) = epoch
        && end <= epoch
    {
        found(Problem::Ended { end, epoch });
    }
}

fn check_certification(registered: Epoch, certified: Option<Epoch>, found: impl FnOnce(Problem)) {
    if let Some(certified) = certified
        && certified < registered
    {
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

/// The end epoch in a row of `storage_pool_info`.
fn end_epoch(row: &[u8]) -> Epoch {
    let pool = CommonFields::read(SectionId::Table(Table::StoragePoolInfo), row);
    // An invalid pool never ends, so that it is reported once and not with each of its objects.
    let end = pool.ok().and_then(|pool| pool.end_epoch);
    end.unwrap_or(Epoch(u32::MAX))
}

fn decode(
    section: SectionId,
    key: &[u8],
    value: &[u8],
) -> Result<(ObjectId, CommonFields), Problem> {
    let id = <[u8; 32]>::try_from(key).map_err(|_| Problem::KeyLength { got: key.len() })?;
    let row = CommonFields::read(section, value).map_err(Problem::Value)?;
    Ok((ObjectId::new(id), row))
}
