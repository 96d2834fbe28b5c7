//! Prepares a store for `publish --config`, and checks its copy of the node's newest snapshot.
//!
//! After a node's tables were replaced, the snapshots of the old tables may be wrong, so they are
//! *withdrawn* from the store. [`Holdings`], the node's current state, decides which epochs those
//! are. A withdrawal has two steps:
//!
//! 1. Remove the epoch from the store's *catalog*, which is its index file.
//! 2. Delete the epoch's metadata file. Otherwise the `prune` command, which repairs a catalog from
//!    these files, would list the epoch again.

use std::collections::BTreeSet;

use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_transport::{
    Catalog, Files, MAX_LIST, Store, StoreError, has_newer_file, require_known_files, verify_daily,
};

use super::plan::{Holdings, Writer};

/// The state of a store after [`reconcile`]. In a dry run, this is the state that it would have.
pub(super) struct Reconciled {
    pub(super) catalog: Catalog,
    pub(super) withdrawn: BTreeSet<Epoch>,
    /// The epochs that would have been withdrawn, but have a file that newer software wrote.
    pub(super) too_new_to_withdraw: BTreeSet<Epoch>,
    pub(super) stored_copy: StoredCopy,
}

/// The state of a store's copy of the node's newest snapshot.
#[derive(PartialEq)]
pub(super) enum StoredCopy {
    Complete,
    /// The snapshot, its metadata or its list of invalid blobs has yet to be sent.
    Incomplete,
    Corrupt,
}

/// Withdraws the snapshots that may be wrong, updates the node's key in the catalog, and examines
/// the store's copy of the node's newest snapshot. `catalog` was just read from `store`.
///
/// The *key* identifies the node and its last restore, so an old key shows that a withdrawal is
/// due. The key is updated only after the withdrawal, so that the next run repeats an interrupted
/// withdrawal.
pub(super) fn reconcile(
    store: &dyn Store,
    mut catalog: Catalog,
    holdings: &Holdings,
    dry_run: bool,
) -> Result<Reconciled, StoreError> {
    let mut withdrawn = BTreeSet::new();
    let mut too_new_to_withdraw = BTreeSet::new();
    let is_outdated = holdings.is_outdated(&catalog);
    if is_outdated {
        for epoch in holdings.withdrawals(&catalog) {
            if has_newer_file(store, &catalog, epoch)? {
                too_new_to_withdraw.insert(epoch);
            }
        }
        catalog = update_catalog(store, catalog, dry_run, |catalog| {
            // If the store is a bucket, this closure is called again to confirm the change. That
            // call finds nothing to withdraw, so `withdrawn` accumulates over all calls.
            for epoch in holdings.withdrawals(catalog) {
                let is_too_new =
                    too_new_to_withdraw.contains(&epoch) || catalog.newer_version(epoch).is_some();
                if !is_too_new {
                    catalog.remove(epoch);
                    withdrawn.insert(epoch);
                }
            }
            catalog.cancel_reservations(|key| holdings.has_abandoned(key));
        })?;
        if !dry_run {
            // Another node may be publishing. The files are listed before the catalog is read
            // again, so that catalog lists or reserves any new epoch among them.
            let names = store.list()?.into_iter().map(|(name, _)| name).collect();
            store.update(&mut |current| remove_unlisted(store, current, &names))?;
        }
    }

    // A new key is added together with the node's snapshot, so that a refused run changes nothing.
    let is_added_later =
        !is_outdated && holdings.is_new_to(&catalog) && holdings.snapshot.is_some();
    let is_key_current = holdings.has_adopted(&catalog);
    if !is_key_current && !is_added_later {
        catalog = update_catalog(store, catalog, dry_run, |catalog| holdings.adopt(catalog))?;
    }

    let stored_copy = examine_copy(store, &catalog, holdings, dry_run)?;
    Ok(Reconciled {
        catalog,
        withdrawn,
        too_new_to_withdraw,
        stored_copy,
    })
}

/// Withdraws the list of invalid blobs of `epoch`, and leaves its snapshot listed.
pub(super) fn withdraw_list(store: &dyn Store, epoch: Epoch) -> Result<(), StoreError> {
    require_known_files(store, &store.catalog()?, epoch)?;
    store.update(&mut |catalog| {
        // `remove` drops both the snapshot and its list. Only the snapshot is put back.
        if let Some(snapshot) = catalog.remove(epoch) {
            catalog.insert(snapshot);
        }
        Ok(())
    })?;
    store.remove(&Files::of(epoch).list)
}

/// Applies `change` to the catalog of `store`, and returns the result. A dry run changes only the
/// `local_copy` that was read before.
fn update_catalog(
    store: &dyn Store,
    mut local_copy: Catalog,
    dry_run: bool,
    mut change: impl FnMut(&mut Catalog),
) -> Result<Catalog, StoreError> {
    if dry_run {
        change(&mut local_copy);
        return Ok(local_copy);
    }

    store.update(&mut |stored| {
        change(stored);
        local_copy.clone_from(stored);
        Ok(())
    })?;
    Ok(local_copy)
}

/// Deletes the metadata file and the list of invalid blobs of each epoch that `catalog` does not
/// list or reserve. The snapshot file stays, so that the operator can examine it. `names` are the
/// store's files.
fn remove_unlisted(
    store: &dyn Store,
    catalog: &Catalog,
    names: &BTreeSet<String>,
) -> Result<(), StoreError> {
    // The files of an epoch are named `EPOCH/FILE`.
    let epoch_of = |name: &String| name.split('/').next()?.parse().ok();
    let epochs: BTreeSet<Epoch> = names.iter().filter_map(epoch_of).collect();

    for epoch in epochs {
        let files = Files::of(epoch);
        // A certified epoch is never withdrawn. If it is not listed, the catalog was lost, and its
        // files must stay so that `prune` can list it again.
        let is_withdrawn = catalog.get(epoch).is_none()
            && !catalog.is_reserved(epoch)
            && !names.contains(&files.certificate);
        if is_withdrawn && !has_newer_file(store, catalog, epoch)? {
            // A withdrawal also removes the epoch's list from the catalog. If the catalog still has
            // the list, then the list was published without a snapshot, and must stay.
            let is_list_in_catalog = catalog.invalid_blobs(epoch).is_some();
            if !is_list_in_catalog {
                store.remove(&files.list)?;
            }
            // The metadata goes last. After an interruption, `prune` would otherwise put the list
            // back into the catalog without its snapshot, and no later run would withdraw it.
            store.remove(&files.metadata)?;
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
    // The catalog has an origin only if the node has published this very file.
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
    // A snapshot that a restore has saved may be compressed, so its size cannot be compared.
    let is_size_plausible = file.writer == Writer::Restore || entry.size == file.size;
    let has_snapshot = is_size_plausible
        && size_of(&names.snapshot) == Some(entry.size)
        && size_of(&names.metadata).is_some();
    if !has_snapshot {
        return Ok(StoredCopy::Incomplete);
    }

    let is_intact = verify_daily(store, file.epoch, dry_run)?;
    if !is_intact {
        return Ok(StoredCopy::Corrupt);
    }
    if origin.version.has_marks() {
        return Ok(StoredCopy::Complete);
    }

    // Format version 1 also needs the complete list of invalid blobs. A file that exceeds the size
    // limit is read only in part, so it fails to decode and is sent again.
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
