//! Writes slivers and metadata to a test database, so that its WAL has records for a fault to hit.
//!
//! Most keys are derived from RocksDB's latest sequence number, so every write adds a new row. The
//! *new blobs* have fixed keys and events, so that a node can replay those events. One more
//! blob is registered after them, and the next event starts an epoch.

use std::fs;
use std::path::Path;

use anyhow::Result;
use node_hook::EpochBoundary;
use node_tables::merge::ChangeType;
use node_tables::{BlobInfo, COLLECTION_COMPLETED_KEY, COLLECTION_STARTED_KEY};
use snapshot_format::{BlobId, Epoch, EventId, FormatVersion, ObjectId, TransactionDigest};

use crate::event::{BlobObject, Event, EventKind, Storage};
use crate::node::families::{Tuning, of_shard};
use crate::node::tables::Tables;
use crate::node::{gc, released_writer};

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

const NEW_BLOBS: [BlobId; 3] = [
    BlobId::new([0x31; 32]),
    BlobId::new([0x72; 32]),
    BlobId::new([0xb3; 32]),
];

const LATER_BLOB: BlobId = BlobId::new([0xd4; 32]);

// The index of the first event of each kind. All are later than every event of the fixtures.
const REGISTER_INDEX: u64 = 1 << 32;
const CERTIFY_INDEX: u64 = REGISTER_INDEX + NEW_BLOBS.len() as u64;
const LATER_BLOB_INDEX: u64 = CERTIFY_INDEX + NEW_BLOBS.len() as u64;
const BOUNDARY_INDEX: u64 = LATER_BLOB_INDEX + 1;

pub(super) fn register_new_blobs(tables: &mut Tables) -> Result<()> {
    apply_to_blobs(tables, &NEW_BLOBS, ChangeType::Register, REGISTER_INDEX)
}

pub(super) fn certify_new_blobs(tables: &mut Tables) -> Result<()> {
    apply_to_blobs(tables, &NEW_BLOBS, ChangeType::Certify, CERTIFY_INDEX)
}

/// Handles an event that follows the new blobs' events. If this write survives while the writes of
/// the earlier events are lost, the node does not replay those events, and its tables stay wrong.
pub(super) fn register_later_blob(tables: &mut Tables) -> Result<()> {
    apply_to_blobs(
        tables,
        &[LATER_BLOB],
        ChangeType::Register,
        LATER_BLOB_INDEX,
    )
}

/// Stores the metadata and the slivers of the new blobs, as their clients send them.
pub(super) fn upload_new_blobs(tables: &mut Tables) -> Result<()> {
    tables.create_shard(0)?;
    for blob_id in &NEW_BLOBS {
        tables.store_blob(blob_id, &[0])?;
    }
    Ok(())
}

/// Applies one event for each of the `blobs`, unless the node has handled that event before.
fn apply_to_blobs(
    tables: &mut Tables,
    blobs: &[BlobId],
    change: ChangeType,
    first_index: u64,
) -> Result<()> {
    for (index, &blob_id) in (first_index..).zip(blobs) {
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

/// Starts `epoch`: collects garbage, writes the snapshot, and moves the event cursor past the
/// boundary.
pub(super) fn pass_boundary(tables: &Tables, epoch: Epoch, version: FormatVersion) -> Result<()> {
    let boundary = EpochBoundary {
        epoch,
        event_id: EventId {
            tx_digest: TransactionDigest::new([0xee; 32]),
            event_seq: 0,
        },
        event_index: BOUNDARY_INDEX,
        catching_up: false,
    };

    tables.set_gc_epoch(COLLECTION_STARTED_KEY, epoch)?;
    gc::phase_one(tables, epoch, &|_| Ok(()))?;
    released_writer::write(tables, boundary, version)?;
    tables.set_gc_epoch(COLLECTION_COMPLETED_KEY, epoch)?;
    tables.advance_cursor(boundary.event_id, BOUNDARY_INDEX + 1 - tables.cursor)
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
