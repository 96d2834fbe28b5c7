//! Notices a snapshot that has become corrupt in a store, without reading it on every run.

use std::time::{Duration, SystemTime};

use snapshot_format::Epoch;

use crate::catalog::Files;
use crate::prune::is_sound;
use crate::store::{EpochFile, Listing, Store, StoreError};

/// How long a verification lasts. With an hourly timer, the next one comes within a day.
const INTERVAL: Duration = Duration::from_secs(23 * 60 * 60);

/// Returns false if it finds that the snapshot that the catalog lists for `epoch` is corrupt.
///
/// The snapshot is read only if it was last verified 23 hours ago, or has changed since. The time
/// of its metadata file records the verification, so that file is written again, except in a dry
/// run. A corrupt snapshot is taken out of the catalog and loses its metadata file, which makes the
/// next [`publish`](crate::publish()) send it again.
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
    if is_verified(store, &files)? {
        return Ok(true);
    }

    let listing = Listing::of(store)?;
    let is_intact = is_sound(&listing, epoch, entry.blob_id)?;
    if !is_intact {
        EpochFile::Snapshot.require_known(store, &catalog, epoch)?;
        EpochFile::Metadata.require_known(store, &catalog, epoch)?;
    }
    if dry_run {
        return Ok(is_intact);
    }

    if !is_intact {
        store.update(&mut |catalog| {
            catalog.remove(epoch);
            Ok(())
        })?;
        // `publish` compares only the size and the attributes of a snapshot in a bucket.
        store.remove(&files.metadata)?;
    } else if let Some(metadata) = listing.metadata(epoch)? {
        match store.put(&files.metadata, &metadata.to_bytes()) {
            // A full disk only makes the next run verify again.
            Err(error) if error.is_full() => {}
            written => written?,
        }
    }
    Ok(is_intact)
}

/// Whether the snapshot was published or verified recently, and has not changed since.
fn is_verified(store: &dyn Store, files: &Files) -> Result<bool, StoreError> {
    let Some(verified) = store.modified(&files.metadata)? else {
        return Ok(false);
    };
    let Some(changed) = store.changed(&files.snapshot)? else {
        return Ok(false);
    };

    // A time in the future, from a clock that was wrong, must not put off the verification.
    let age = SystemTime::now().duration_since(verified);
    let is_recent = age.is_ok_and(|age| age < INTERVAL);
    Ok(is_recent && changed <= verified)
}
