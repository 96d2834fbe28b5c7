//! Writes slivers and metadata to a test database, so that its WAL has records for a fault to hit.
//!
//! Each key is derived from RocksDB's latest sequence number, so every write adds a new row.

use std::fs;
use std::path::Path;

use anyhow::Result;
use node_tables::BlobInfo;
use snapshot_format::BlobId;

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
