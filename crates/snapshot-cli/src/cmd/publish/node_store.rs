//! Carries out the `plan` in one store, and checks the store's copy of the node's snapshot.
//!
//! Withdrawing an epoch takes two steps, because `prune` also repairs a catalog: it lists each
//! epoch again whose metadata file is in the store. So the entry is removed first, and then that
//! file.

use std::collections::BTreeSet;

use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_transport::{
    Catalog, Files, MAX_LIST, Store, StoreError, has_newer_file, require_known_files, verify_daily,
};

use super::plan::{Holdings, Writer};

/// A store that has nothing from the node's former tables any more. In a dry run, this is what the
/// store would be.
pub(super) struct Reconciled {
    pub(super) catalog: Catalog,
    pub(super) withdrawn: BTreeSet<Epoch>,
    /// The epochs that would have been withdrawn, but have a file that newer software wrote.
    pub(super) newer: BTreeSet<Epoch>,
    pub(super) copy: StoredCopy,
}

/// The state of a store's copy of the node's newest snapshot.
#[derive(PartialEq)]
pub(super) enum StoredCopy {
    Complete,
    Incomplete,
    Corrupt,
}

/// Withdraws the snapshots that may be wrong, writes the node's present key into the catalog, and
/// examines the copy of the node's newest snapshot. `catalog` was just read from `store`.
///
/// The key is written after both steps of the withdrawal. So after an interruption, the catalog is
/// still outdated, and the next run repeats them.
pub(super) fn reconcile(
    store: &dyn Store,
    mut catalog: Catalog,
    holdings: &Holdings,
    dry_run: bool,
) -> Result<Reconciled, StoreError> {
    let mut withdrawn = BTreeSet::new();
    let mut newer = BTreeSet::new();
    if holdings.is_outdated(&catalog) {
        for epoch in holdings.withdrawals(&catalog) {
            if has_newer_file(store, &catalog, epoch)? {
                newer.insert(epoch);
            }
        }
        catalog = updated(store, catalog, dry_run, |catalog| {
            // A bucket runs this closure again, to confirm that the change has taken effect. That
            // run finds nothing to withdraw, so the epochs of all runs are collected.
            for epoch in holdings.withdrawals(catalog) {
                if !newer.contains(&epoch) && catalog.newer_version(epoch).is_none() {
                    catalog.remove(epoch);
                    withdrawn.insert(epoch);
                }
            }
        })?;
        if !dry_run {
            remove_unlisted(store, &catalog)?;
        }
    }
    if !holdings.has_adopted(&catalog) {
        catalog = updated(store, catalog, dry_run, |catalog| holdings.adopt(catalog))?;
    }

    let copy = examine_copy(store, &catalog, holdings, dry_run)?;
    Ok(Reconciled {
        catalog,
        withdrawn,
        newer,
        copy,
    })
}

/// Withdraws the list of invalid blobs of `epoch`, and leaves its snapshot listed.
pub(super) fn withdraw_list(store: &dyn Store, epoch: Epoch) -> Result<(), StoreError> {
    require_known_files(store, &store.catalog()?, epoch)?;
    store.update(&mut |catalog| {
        if let Some(snapshot) = catalog.remove(epoch) {
            catalog.insert(snapshot);
        }
        Ok(())
    })?;
    store.remove(&Files::of(epoch).list)
}

/// Applies `change` to the catalog of `store`, and returns the result. A dry run changes only the
/// `copy` that was read before.
fn updated(
    store: &dyn Store,
    mut copy: Catalog,
    dry_run: bool,
    mut change: impl FnMut(&mut Catalog),
) -> Result<Catalog, StoreError> {
    if dry_run {
        change(&mut copy);
        return Ok(copy);
    }

    store.update(&mut |stored| {
        change(stored);
        copy.clone_from(stored);
        Ok(())
    })?;
    Ok(copy)
}

/// Removes the metadata and the list of each epoch that `catalog` does not have. The snapshot
/// itself stays for a diagnosis.
fn remove_unlisted(store: &dyn Store, catalog: &Catalog) -> Result<(), StoreError> {
    let names: BTreeSet<String> = store.list()?.into_iter().map(|(name, _)| name).collect();
    let epoch_of = |name: &String| name.split('/').next()?.parse().ok();
    let epochs: BTreeSet<Epoch> = names.iter().filter_map(epoch_of).collect();

    for epoch in epochs {
        let files = Files::of(epoch);
        // A certified epoch is never withdrawn. If it is not listed, the catalog was lost, and its
        // files must stay so that `prune` can list it again.
        let is_withdrawn = catalog.get(epoch).is_none() && !names.contains(&files.certificate);
        if is_withdrawn && !has_newer_file(store, catalog, epoch)? {
            store.remove(&files.metadata)?;
            // A withdrawal takes the list out of the catalog too. So a list that is still there was
            // published without a snapshot, and stays.
            let is_list_in_catalog = catalog.invalid_blobs(epoch).is_some();
            if !is_list_in_catalog {
                store.remove(&files.list)?;
            }
        }
    }
    Ok(())
}

/// Examines the store's files of the node's snapshot. The node's own file is not read.
fn examine_copy(
    store: &dyn Store,
    catalog: &Catalog,
    holdings: &Holdings,
    dry_run: bool,
) -> Result<StoredCopy, StoreError> {
    let Some(file) = &holdings.snapshot else {
        return Ok(StoredCopy::Incomplete);
    };
    let Some(origin) = holdings.published_origin(catalog) else {
        return Ok(StoredCopy::Incomplete);
    };
    let Some(entry) = catalog.get(file.epoch) else {
        return Ok(StoredCopy::Incomplete);
    };

    let names = Files::of(file.epoch);
    let listing = store.list()?;
    let size_of = |name: &str| {
        let found = listing.iter().find(|(stored, _)| stored == name);
        found.map(|(_, size)| *size)
    };
    // The file that a restore has kept may be compressed.
    let is_same_size = file.writer == Writer::Restore || entry.size == file.size;
    let has_snapshot = is_same_size
        && size_of(&names.snapshot) == Some(entry.size)
        && size_of(&names.metadata).is_some();
    if !has_snapshot {
        return Ok(StoredCopy::Incomplete);
    }
    if !verify_daily(store, file.epoch, dry_run)? {
        return Ok(StoredCopy::Corrupt);
    }
    if origin.version.has_marks() {
        return Ok(StoredCopy::Complete);
    }

    // Format version 1 also needs the complete list of invalid blobs.
    // A longer file is truncated here, so it counts as corrupt and is sent again.
    let bytes = store.read(&names.list, MAX_LIST + 1)?;
    let list = bytes.and_then(|bytes| InvalidBlobs::decode(&bytes).ok());
    let has_list = list.is_some_and(|list| {
        list.is_complete() && catalog.invalid_blobs(file.epoch) == Some(list.digest())
    });
    if has_list {
        Ok(StoredCopy::Complete)
    } else {
        Ok(StoredCopy::Incomplete)
    }
}
