//! Removing old snapshots from a store: first from the catalog, then their files.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use snapshot_file::Cancelled;
use snapshot_format::{BlobId, Epoch};
use snapshot_trust::{BlobMetadata, Certificate, RowVerifier};

use crate::catalog::{CATALOG, Catalog, Files, out_of_order_marker};
use crate::store::{Listing, Store, StoreError, certificate, entry};

/// A file of this name in the directory of an epoch keeps that epoch, whatever is in it.
pub const PIN: &str = "PIN";

/// Bytes of a snapshot that are verified at once, at least one row.
const PIECE: u64 = 8 << 20;

/// What was removed from a store, and what stays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The files of each epoch that were removed.
    pub removed: BTreeMap<Epoch, Vec<String>>,
    /// The epochs that the catalog still has.
    pub kept: Vec<Epoch>,
    /// Those of `kept` whose files are not complete. They do not count towards the number to keep.
    pub incomplete: Vec<Epoch>,
    /// The epochs whose snapshot or metadata was found to be corrupt. An older snapshot stays for them.
    pub damaged: Vec<Epoch>,
}

/// Removes all but the newest `keep` snapshots. One that has a [`PIN`] stays. A certified one stays until all its signers have
/// signed a newer snapshot that is valid. Before anything is removed, the newest snapshots are verified, and stay down to the
/// first valid one. The files in the store decide: a snapshot that the catalog does not list is added to it, and a listed one
/// counts only if its files are complete. Epochs that were published after the highest one may belong to a network that was
/// reset, so they all stay. After an interruption, the same call removes the rest. With `dry_run`, nothing is changed.
///
/// # Errors
///
/// If the store cannot be read or changed, or the job is cancelled.
pub fn prune(store: &dyn Store, keep: NonZeroUsize, dry_run: bool) -> Result<Pruned, StoreError> {
    let (pruned, errors) = prune_all_possible(store, keep, dry_run)?;
    errors.into_iter().next().map_or(Ok(pruned), Err)
}

/// As [`prune`], but returns the errors of the epochs that could not be removed together with the result.
///
/// # Errors
///
/// If the store cannot be read, its catalog cannot be written, or the job is cancelled.
pub fn prune_all_possible(
    store: &dyn Store,
    keep: NonZeroUsize,
    dry_run: bool,
) -> Result<(Pruned, Vec<StoreError>), StoreError> {
    let listing = Listing::of(store)?;
    let mut catalog = store.catalog()?;
    let (unlisted, unreadable) = listing.unlisted(&catalog);
    catalog.add_missing(&unlisted);
    let mut spared = Spared::default();
    for (epoch, error) in unreadable {
        spared.if_readable::<()>(epoch, Err(error))?;
    }
    let mut certified = spared.read_certificates(&listing)?;
    certified.retain(|epoch, _| !catalog.out_of_order.contains(epoch));
    let old = dispensable(&listing, &catalog, &certified, keep);
    spared.add_certified(&listing, &certified, &old)?;
    if !old.is_subset(&spared.epochs) {
        spared.add_newest_valid(&listing, &catalog)?;
    }
    let corrupt = spared.is_valid.iter().filter(|it| *it.1 == Some(false));
    let damaged = corrupt.map(|it| *it.0).rev().collect();
    let (spared, mut errors) = (spared.epochs, Vec::from_iter(spared.errors.into_values()));
    let mut pruned = Pruned {
        damaged,
        ..Pruned::default()
    };
    let thin_out = |catalog: &mut Catalog| {
        catalog.add_missing(&unlisted);
        let old = &dispensable(&listing, catalog, &certified, keep) - &spared;
        for epoch in &old {
            catalog.remove(*epoch);
        }
        old
    };
    let mut old = thin_out(&mut catalog);
    let mut is_full = false;
    store.require_writable(CATALOG)?;
    if !dry_run {
        let updated = store.update(&mut |current| {
            old = thin_out(current);
            catalog = current.clone();
            Ok(())
        });
        // On a full disk the files go first, to make room for the catalog.
        is_full = updated.as_ref().is_err_and(StoreError::is_full);
        if !is_full {
            updated?;
        }
    }
    for epoch in old {
        match remove(&listing, epoch, dry_run) {
            Ok(names) if names.is_empty() => {}
            Ok(names) => _ = pruned.removed.insert(epoch, names),
            Err(error) if Cancelled::is_cause_of(&error) => return Err(error),
            Err(error) => errors.push(error),
        }
    }
    if is_full {
        let updated = store.update(&mut |current| {
            thin_out(current);
            Ok(())
        });
        errors.extend(updated.err());
    }
    for entry in catalog.entries() {
        pruned.kept.push(entry.epoch);
        if !listing.is_complete(entry) {
            pruned.incomplete.push(entry.epoch);
            pruned.damaged.retain(|epoch| *epoch != entry.epoch);
        }
    }
    Ok((pruned, errors))
}

/// Removes the files of an epoch, and returns their names.
fn remove(listing: &Listing<'_>, epoch: Epoch, dry_run: bool) -> Result<Vec<String>, StoreError> {
    let files = Files::of(epoch);
    // Metadata announces a complete snapshot, so it goes before the snapshot.
    let mut names = vec![
        files.list_certificate,
        files.list,
        files.certificate,
        files.metadata,
        files.snapshot,
        out_of_order_marker(epoch),
    ];
    if listing.has(&format!("{epoch}/")) {
        listing.store.require_writable(&names[0])?;
    }
    names.retain(|name| listing.has(name));
    for name in &names {
        listing.store.require_writable(name)?;
        if !dry_run {
            listing.store.remove(name)?;
        }
    }
    Ok(names)
}

/// The certificate of each epoch, with its valid signatures only.
type Certified = BTreeMap<Epoch, Certificate>;

/// The epochs that stay whatever their age, and the problems that were found while choosing them.
#[derive(Default)]
struct Spared {
    epochs: BTreeSet<Epoch>,
    /// The result of each snapshot that was verified; `None` if it cannot be read.
    is_valid: BTreeMap<Epoch, Option<bool>>,
    errors: BTreeMap<Epoch, StoreError>,
}

impl Spared {
    /// Spares an epoch that cannot be read, so that the other epochs can still be removed.
    fn if_readable<T>(
        &mut self,
        epoch: Epoch,
        read: Result<T, StoreError>,
    ) -> Result<Option<T>, StoreError> {
        match read {
            Err(error) if !Cancelled::is_cause_of(&error) => {
                self.epochs.insert(epoch);
                self.errors.insert(epoch, error);
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    fn read_certificates(&mut self, listing: &Listing<'_>) -> Result<Certified, StoreError> {
        let mut certified = BTreeMap::new();
        for epoch in listing.epochs_with_certificate() {
            if let Some(Some(it)) = self.if_readable(epoch, certificate(listing.store, epoch))?
                && it.statement().epoch == epoch
                && !it.signatures().is_empty()
            {
                certified.insert(epoch, it);
            }
        }
        Ok(certified)
    }

    /// Spares `epoch`, and returns whether its snapshot is valid.
    fn add(
        &mut self,
        listing: &Listing<'_>,
        epoch: Epoch,
        blob_id: BlobId,
    ) -> Result<bool, StoreError> {
        self.epochs.insert(epoch);
        if !self.is_valid.contains_key(&epoch) {
            let is_valid = self.if_readable(epoch, is_sound(listing, epoch, blob_id))?;
            self.is_valid.insert(epoch, is_valid);
        }
        Ok(self.is_valid[&epoch] == Some(true))
    }

    /// Spares each certified epoch, unless it is `old` and a newer valid snapshot replaces it.
    fn add_certified(
        &mut self,
        listing: &Listing<'_>,
        certified: &Certified,
        old: &BTreeSet<Epoch>,
    ) -> Result<(), StoreError> {
        for (epoch, certificate) in certified {
            let mut is_replaced = false;
            for (&later, newer) in certified.iter().rev().take_while(|it| it.0 > epoch) {
                if old.contains(epoch) && !is_replaced && replaces(newer, certificate) {
                    is_replaced = self.add(listing, later, newer.statement().blob_id())?;
                }
            }
            if !is_replaced {
                self.epochs.insert(*epoch);
            }
        }
        Ok(())
    }

    /// Spares the complete snapshots from the newest down to the first valid one.
    fn add_newest_valid(
        &mut self,
        listing: &Listing<'_>,
        catalog: &Catalog,
    ) -> Result<(), StoreError> {
        for entry in catalog.entries().rev() {
            if listing.is_complete(entry) && self.add(listing, entry.epoch, entry.blob_id)? {
                break;
            }
        }
        Ok(())
    }
}

/// Whether `newer` has all signers of `older`. A store knows no committee, so any other signatures may have no weight.
fn replaces(newer: &Certificate, older: &Certificate) -> bool {
    let signers: BTreeSet<_> = newer.signatures().iter().map(|it| it.public_key).collect();
    newer.statement().network == older.statement().network
        && (older.signatures().iter()).all(|it| signers.contains(&it.public_key))
}

/// Whether the snapshot of an epoch has the bytes of `blob_id`, by its metadata.
pub(crate) fn is_sound(
    listing: &Listing<'_>,
    epoch: Epoch,
    blob_id: BlobId,
) -> Result<bool, StoreError> {
    let is_whole = |it: &BlobMetadata| {
        it.blob_id() == blob_id && listing.has_full_length(&entry(epoch, it, None))
    };
    let Some(metadata) = listing.metadata(epoch)?.filter(is_whole) else {
        return Ok(false);
    };
    let snapshot = Files::of(epoch).snapshot;
    let mut verifier = RowVerifier::new(&metadata);
    let row = verifier.range(0).unwrap_or_default().end.max(1);
    let at_once = (PIECE / row).max(1);
    for first in (0..verifier.rows()).step_by(at_once as usize) {
        let start = first as u64 * row;
        let end = metadata.length().min(start + at_once * row);
        let bytes = listing.store.read_part(&snapshot, start..end)?;
        let mut rows = (first..).zip(bytes.chunks(row as usize));
        if bytes.len() as u64 != end - start
            || rows.any(|(row, bytes)| verifier.verify(row, bytes).is_err())
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The epochs to remove, among the epochs that were published in order: those older than the newest `keep` complete
/// snapshots, unless a rule below keeps them. Newer epochs stay even if they are incomplete, as they may be being published.
fn dispensable(
    listing: &Listing<'_>,
    catalog: &Catalog,
    certified: &Certified,
    keep: NonZeroUsize,
) -> BTreeSet<Epoch> {
    let complete = |epoch| catalog.get(epoch).filter(|it| listing.is_complete(it));
    let in_series = |epoch: &Epoch| !catalog.out_of_order.contains(epoch);
    let entries = catalog
        .entries()
        .rev()
        .map(|entry| entry.epoch)
        .filter(in_series);
    let Some(oldest) = entries.filter_map(complete).nth(keep.get() - 1) else {
        return BTreeSet::new();
    };
    let newest = |is_kept: &dyn Fn(Epoch) -> bool| {
        let mut epochs = listing.epochs_with_certificate().rev();
        epochs.find(|epoch| in_series(epoch) && is_kept(*epoch))
    };
    // Three snapshots with a certificate stay: the newest that is proven to be certified; the newest complete one, as its
    // certificate may be of a later version; and the newest that can be fetched, even without metadata.
    let kept = [
        newest(&|epoch| {
            complete(epoch).is_some_and(|it| {
                certified
                    .get(&epoch)
                    .is_some_and(|of| of.statement().blob_id() == it.blob_id)
            })
        }),
        newest(&|epoch| complete(epoch).is_some()),
        newest(&|epoch| (catalog.get(epoch)).is_none_or(|it| listing.has_full_length(it))),
    ];
    let is_kept =
        |epoch: &Epoch| kept.contains(&Some(*epoch)) || listing.has(&format!("{epoch}/{PIN}"));
    let old = listing.epochs().into_iter().chain(catalog.epochs());
    old.filter(|epoch| *epoch < oldest.epoch && in_series(epoch) && !is_kept(epoch))
        .collect()
}
