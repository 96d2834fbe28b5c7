//! Detects a snapshot that has become corrupt in a store, without reading it on every run.
//!
//! Next to each snapshot, a store has a metadata file with the hashes that verify the snapshot. The
//! modification time of that file records the last verification.

use std::time::{Duration, SystemTime};

use snapshot_format::Epoch;

use crate::catalog::Files;
use crate::prune::is_snapshot_intact;
use crate::store::{EpochFile, Listing, Store, StoreError};

/// The time after which a snapshot is verified again. It is an hour less than a day, so that a
/// command that runs hourly verifies at least once a day.
const INTERVAL: Duration = Duration::from_secs(23 * 60 * 60);

/// Verifies the snapshot of `epoch`, unless it was verified in the last 23 hours and has not
/// changed since. Returns `false` only if the snapshot is found to be corrupt. An epoch that the
/// store's catalog does not list is skipped.
///
/// Except in a dry run, the result is recorded in the store:
///
/// - If the snapshot is intact, its metadata file is rewritten to update the modification time.
/// - If it is corrupt, its catalog entry and its metadata file are removed, so that the next
///   [`publish`](crate::publish()) sends it again.
///
/// # Errors
///
/// If the store cannot be read or written, or newer software wrote the snapshot or its metadata.
pub fn verify_daily(store: &dyn Store, epoch: Epoch, dry_run: bool) -> Result<bool, StoreError> {
    let catalog = store.catalog()?;
    let Some(entry) = catalog.get(epoch).copied() else {
        return Ok(true);
    };
    let files = Files::of(epoch);
    if is_recently_verified(store, &files)? {
        return Ok(true);
    }

    let listing = Listing::of(store)?;
    let is_intact = is_snapshot_intact(&listing, epoch, entry.blob_id)?;
    if !is_intact {
        // A file that newer software wrote may only look corrupt, so fail instead of removing it.
        EpochFile::Snapshot.require_known(store, &catalog, epoch)?;
        EpochFile::Metadata.require_known(store, &catalog, epoch)?;
    }
    if dry_run {
        return Ok(is_intact);
    }

    if is_intact {
        touch_metadata(&listing, epoch, &files)?;
    } else {
        store.update(&mut |catalog| {
            catalog.remove(epoch);
            Ok(())
        })?;
        // In a bucket, `publish` compares only a snapshot's size and attributes, so it would miss
        // the corruption. It does notice a missing metadata file.
        store.remove(&files.metadata)?;
    }
    Ok(is_intact)
}

/// Rewrites the metadata file of `epoch`, to update its modification time.
fn touch_metadata(listing: &Listing<'_>, epoch: Epoch, files: &Files) -> Result<(), StoreError> {
    let Some(metadata) = listing.metadata(epoch)? else {
        return Ok(());
    };
    match listing.store.put(&files.metadata, &metadata.to_bytes()) {
        // A full disk only makes the next run verify again.
        Err(error) if error.is_full() => Ok(()),
        result => result,
    }
}

/// Whether the snapshot was published or verified recently, and has not changed since.
fn is_recently_verified(store: &dyn Store, files: &Files) -> Result<bool, StoreError> {
    let Some(verified_at) = store.modified(&files.metadata)? else {
        return Ok(false);
    };
    let Some(changed_at) = store.changed(&files.snapshot)? else {
        return Ok(false);
    };

    // A time in the future, from a clock that was wrong, must not put off the verification.
    let age = SystemTime::now().duration_since(verified_at);
    let is_recent = age.is_ok_and(|age| age < INTERVAL);
    Ok(is_recent && changed_at <= verified_at)
}
