//! Writes slivers and metadata to a test database, so that its WAL has records for a fault to hit.
//!
//! Most keys are derived from RocksDB's latest sequence number, so every write adds a new row. The
//! *new blobs* have fixed keys and events, so that a node can replay those events.

use std::fs;
use std::path::Path;

use anyhow::Result;
use node_tables::BlobInfo;
use node_tables::merge::ChangeType;
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, TransactionDigest};

use crate::event::{BlobObject, Event, EventKind, Storage};
use crate::node::families::{Tuning, of_shard};
use crate::node::tables::Tables;

/// Stores slivers that the database does not have yet, each with one write of several pages.
pub(super) fn store_slivers(tables: &mut Tables) -> Result<()> {
    const SLIVERS: u64 = 3;
    const BYTES: usize = 10_000;

    tables.create_shard(0)?;
    let [primary_slivers, secondary_slivers, ..] = of_shard(0);
    for family in [&primary_slivers, &secondary_slivers] {
        for _ in 0..SLIVERS {
            let key = tables.database().latest_sequence_number().to_be_bytes();
            tables.put(family, &key, &[7; BYTES])?;
        }
    }
    Ok(())
}

pub(super) fn store_new_metadata(tables: &Tables) -> Result<()> {
    let mut blob_id = [0; 32];
    blob_id[..8].copy_from_slice(&tables.database().latest_sequence_number().to_be_bytes());
    tables.store_metadata(&BlobId::new(blob_id))
}

pub(super) const NEW_BLOBS: [BlobId; 3] = [
    BlobId::new([0x31; 32]),
    BlobId::new([0x72; 32]),
    BlobId::new([0xb3; 32]),
];

pub(super) fn register_new_blobs(tables: &mut Tables) -> Result<()> {
    apply_to_new_blobs(tables, ChangeType::Register, 0)
}

pub(super) fn certify_new_blobs(tables: &mut Tables) -> Result<()> {
    apply_to_new_blobs(tables, ChangeType::Certify, NEW_BLOBS.len() as u64)
}

/// Stores the metadata and the slivers of the new blobs, as their clients send them.
pub(super) fn upload_new_blobs(tables: &mut Tables) -> Result<()> {
    tables.create_shard(0)?;
    for blob_id in &NEW_BLOBS {
        tables.store_blob(blob_id, &[0])?;
    }
    Ok(())
}

/// Applies one event for each new blob, unless the node has handled that event before.
/// `earlier_events` is the number of the new blobs' events that precede these.
fn apply_to_new_blobs(tables: &mut Tables, change: ChangeType, earlier_events: u64) -> Result<()> {
    /// This is later than every event of the fixtures.
    const FIRST_INDEX: u64 = 1 << 32;

    for (index, blob_id) in (FIRST_INDEX + earlier_events..).zip(NEW_BLOBS) {
        let blob = BlobObject {
            object_id: ObjectId::new(*blob_id.as_bytes()),
            blob_id,
            epoch: Epoch(1),
            storage: Storage::Own {
                end_epoch: Epoch(100),
                deletable: false,
            },
        };
        let id = EventId {
            tx_digest: TransactionDigest::new(*blob_id.as_bytes()),
            event_seq: index,
        };
        let kind = EventKind::Object(change, blob);
        tables.apply(&Event { index, id, kind })?;
    }
    Ok(())
}

/// Whether this `row` of `aggregate_blob_info` has the flag that the blob's metadata is stored.
pub(crate) fn has_metadata_flag(row: &BlobInfo) -> bool {
    let mut cleared = *row;
    cleared.set_metadata_stored(false);
    cleared != *row
}

/// Makes the database `db` cheap to copy: compacts it, reopens it to write a short WAL, and deletes
/// its old info logs.
pub(super) fn shrink(db: &Path) -> Result<()> {
    Tables::open(db, Tuning::default())?.compact()?;
    store_slivers(&mut Tables::open(db, Tuning::default())?)?;
    for entry in fs::read_dir(db)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with("LOG.old.") {
            fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}
