//! Our reimplementation of upstream's snapshot loader, from a description of its design. It shares
//! no code with upstream.
//!
//! It reads the entire file, computes the blob ID with the plain program, decodes all rows, and
//! writes one batch. Where there is a choice, it takes the faster way: the file is already on the
//! disk, the aggregate rows are computed in memory and written in key order, and the batch is
//! synced to the WAL but not flushed.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use node_tables::merge::{BlobInfoOperand, aggregate};
use node_tables::{
    ColumnFamily, EVENT_CURSOR_KEY, LATEST_HANDLED_EVENT_INDEX_KEY, StoredEventCursor,
};
use rocksdb::{WriteBatch, WriteOptions};
use snapshot_format::{
    BlobId, Epoch, EventId, Framing, ObjectId, PerObjectBlobInfo, PerObjectPooledBlobInfo, Record,
};
use snapshot_store::Db;
use snapshot_trust::ShardCount;
use test_support::plain_blob_id;

use crate::bench::baseline::{MAGIC, create_database, decode, handle, number};
use crate::event::{BlobObject, Storage};
use crate::node::bench_db::LIFE;

/// The tag of the section with the marks of invalid blobs.
const MARKS: u64 = 4;

/// Loads a counted snapshot of format version 2 into a new database in `dir`. Returns the database,
/// so that the time for closing it need not be measured.
pub fn load(path: &Path, blob_id: &BlobId, dir: &Path) -> Result<Db> {
    let bytes = fs::read(path)?;
    let computed = plain_blob_id::blob_id(&bytes, ShardCount::MAINNET.get().into());
    ensure!(
        computed == *blob_id.as_bytes(),
        "the blob ID does not match"
    );

    let input = &mut bytes.as_slice();
    let preamble = [number::<4>(input)?, number::<4>(input)?];
    ensure!(
        preamble == [MAGIC.into(), 2],
        "the file is not a version 2 snapshot"
    );
    let (_, cursor): (Epoch, StoredEventCursor) = bcs::from_bytes(field(input)?)?;
    let mut rows = Vec::new();
    for (tag, table) in (1..).zip(Framing::Counted.tables()) {
        for _ in 0..section(input, tag)? {
            let key: ObjectId = bcs::from_bytes(field(input)?)?;
            rows.push((table, key, decode(table, field(input)?)?));
        }
    }
    let mut blobs = BTreeMap::new();
    let mut apply = |blob_id: BlobId, operands: &mut dyn Iterator<Item = BlobInfoOperand>| {
        let row = blobs.entry(blob_id).or_default();
        for operand in operands {
            *row = Some(aggregate::apply(*row, &operand)?);
        }
        anyhow::Ok(())
    };
    for (blob_id, mut operands) in rows.iter().filter_map(|row| operands(row.1, &row.2)) {
        apply(blob_id, &mut operands)?;
    }
    for _ in 0..section(input, MARKS)? {
        let blob_id = bcs::from_bytes(field(input)?)?;
        let (_variant, epoch, status_event): (u8, Epoch, EventId) = bcs::from_bytes(field(input)?)?;
        let mark = BlobInfoOperand::MarkInvalid {
            epoch,
            status_event,
        };
        apply(blob_id, &mut [mark].into_iter())?;
    }

    let db = create_database(dir, &ColumnFamily::ALL)?;
    let mut batch = WriteBatch::default();
    for (table, key, record) in &rows {
        batch.put_cf(handle(&db, *table)?, key, bcs::to_bytes(record)?);
    }
    let family = handle(&db, ColumnFamily::AggregateBlobInfo)?;
    for (blob_id, row) in &blobs {
        batch.put_cf(family, blob_id, row.context("a blob has no row")?.encode());
    }
    let family = handle(&db, ColumnFamily::EventCursor)?;
    batch.put_cf(family, EVENT_CURSOR_KEY, cursor.encode());
    let family = handle(&db, ColumnFamily::LatestHandledEventIndex)?;
    let latest = cursor.next_event_index().saturating_sub(1);
    batch.put_cf(family, LATEST_HANDLED_EVENT_INDEX_KEY, latest.to_le_bytes());
    let mut durable = WriteOptions::default();
    durable.set_sync(true);
    db.write_opt(batch, &durable)?;
    Ok(db)
}

/// The blob of an object, and the merge operands of the events that registered and certified the
/// object.
fn operands(
    object_id: ObjectId,
    record: &Record,
) -> Option<(BlobId, impl Iterator<Item = BlobInfoOperand>)> {
    let (blob_id, epoch, certified, event, storage) = match record {
        Record::PerObjectBlobInfo(PerObjectBlobInfo::V1(row)) => {
            let own = Storage::Own {
                end_epoch: row.end_epoch,
                deletable: row.deletable,
            };
            let (registered, certified) = (row.registered_epoch, row.certified_epoch);
            (row.blob_id, registered, certified, row.event, own)
        }
        Record::PerObjectPooledBlobInfo(PerObjectPooledBlobInfo::V1(row)) => {
            let pool = Storage::Pool(row.storage_pool_id);
            let (registered, certified) = (row.registered_epoch, row.certified_epoch);
            (row.blob_id, registered, certified, row.event, pool)
        }
        Record::StoragePoolInfo(_) => return None,
    };
    let object = BlobObject {
        object_id,
        blob_id,
        epoch,
        storage,
    };
    let operands = LIFE.map(|change| object.aggregate_operand(change, event));
    let count = 1 + usize::from(certified.is_some());
    Some((blob_id, operands.into_iter().take(count)))
}

/// Reads the start of a section, and returns its number of entries.
fn section(input: &mut &[u8], tag: u64) -> Result<u64> {
    ensure!(number::<1>(input)? == tag, "a section is missing");
    number::<8>(input)
}

/// Reads a length and that many bytes. All fields are shorter than 128 bytes, so their ULEB128
/// length is one byte.
fn field<'a>(input: &mut &'a [u8]) -> Result<&'a [u8]> {
    let len = number::<1>(input)? as usize;
    input.split_off(..len).context("the file ends early")
}
