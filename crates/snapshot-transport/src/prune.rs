//! Removing old snapshots from a store: first from the catalog, then their files.
//!
//! [`prune`] lists the rules. They are applied in two steps:
//!
//! 1. [`dispensable`] finds the *candidates*: the epochs that may go, judged mainly by their age
//!    and by which files they have.
//! 2. [`Spared`] reads certificates and snapshots, and keeps the candidates that are still needed.
//!
//! The candidates that are not spared are *old*, and are removed.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use snapshot_file::Cancelled;
use snapshot_format::{BlobId, Epoch, Item, VersionedDecoder};
use snapshot_trust::{Certificate, RowVerifier};

use crate::catalog::{CATALOG, Catalog, Files, out_of_order_marker};
use crate::store::{Listing, Store, StoreError, Unlisted, certificate, entry, has_newer_file};

/// A file of this name in the directory of an epoch keeps that epoch, whatever is in it.
pub const PIN: &str = "PIN";

/// Bytes of a snapshot that are verified at once, at least one row.
const PIECE: u64 = 8 << 20;

/// The number of bytes at the start of a snapshot that are read for its format version.
const BEGINNING: usize = 256;

/// What was removed from a store, and what stays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The files of each epoch that were removed.
    pub removed: BTreeMap<Epoch, Vec<String>>,
    /// The epochs that the catalog still has.
    pub kept: Vec<Epoch>,
    /// Those of `kept` whose files are not complete. They do not count towards the number to keep.
    pub incomplete: Vec<Epoch>,
    /// The epochs whose snapshot or metadata was found to be corrupt. An older snapshot stays for
    /// them.
    pub damaged: Vec<Epoch>,
}

/// Removes all but the newest `keep` snapshots. These stay too:
///
/// - an epoch that has a [`PIN`];
/// - an epoch with a file that newer software wrote, which does not count towards `keep`;
/// - a certified snapshot, until all its signers have signed a newer snapshot that is valid;
/// - the newest snapshot that has a certificate, even if this release cannot read that certificate;
/// - the newest snapshots down to the first valid one, which are verified before any is removed;
/// - in format version 1, the newest snapshot that has a list of invalid blobs;
/// - epochs that were published after the highest one, because the network may have been reset.
///
/// The files in the store decide: a snapshot that the catalog does not list is added to it, and a
/// listed one counts only if its files are complete. After an interruption, the same call removes
/// the rest. With `dry_run`, nothing is changed.
///
/// # Errors
///
/// If the store cannot be read or changed, or the job is cancelled.
pub fn prune(store: &dyn Store, keep: NonZeroUsize, dry_run: bool) -> Result<Pruned, StoreError> {
    let (pruned, errors) = prune_all_possible(store, keep, dry_run)?;
    match errors.into_iter().next() {
        Some(error) => Err(error),
        None => Ok(pruned),
    }
}

/// As [`prune`], but returns the errors of the epochs that could not be removed together with the
/// result.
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
    let plan = PrunePlan::new(&listing, &mut catalog, keep)?;
    let mut old = plan.unlist_old(&mut catalog);
    store.require_writable(CATALOG)?;

    let mut is_disk_full = false;
    if !dry_run {
        // Another process may have changed the catalog, so the old epochs are chosen again.
        let updated = store.update(&mut |current| {
            old = plan.unlist_old(current);
            catalog = current.clone();
            Ok(())
        });
        match updated {
            Ok(()) => {}
            Err(error) if error.is_full() => is_disk_full = true,
            Err(error) => return Err(error),
        }
    }

    let mut removed = BTreeMap::new();
    let mut errors = Vec::new();
    for epoch in old {
        match remove(&listing, epoch, dry_run) {
            Ok(names) if names.is_empty() => {}
            Ok(names) => {
                removed.insert(epoch, names);
            }
            Err(error) if Cancelled::is_cause_of(&error) => return Err(error),
            Err(error) => errors.push(error),
        }
    }

    // On a full disk the files had to go first, to make room for the catalog.
    if is_disk_full {
        let updated = store.update(&mut |current| {
            plan.unlist_old(current);
            Ok(())
        });
        if let Err(error) = updated {
            errors.push(error);
        }
    }

    let pruned = plan.summarize(&catalog, removed);
    let all_errors = plan.spared.errors.into_values().chain(errors);
    Ok((pruned, all_errors.collect()))
}

/// What was read from a store to decide which epochs are old, in any version of its catalog.
struct PrunePlan<'a> {
    listing: &'a Listing<'a>,
    keep: NonZeroUsize,
    /// What the store has, but the catalog did not list.
    unlisted: Catalog,
    certified: Certified,
    spared: Spared,
}

impl<'a> PrunePlan<'a> {
    /// Reads the files that the decision depends on. Adds the unlisted snapshots to `catalog`.
    fn new(
        listing: &'a Listing<'a>,
        catalog: &mut Catalog,
        keep: NonZeroUsize,
    ) -> Result<Self, StoreError> {
        let Unlisted { found, unreadable } = listing.unlisted(catalog);
        catalog.add_missing(&found);

        let mut spared = Spared::default();
        for (epoch, error) in unreadable {
            spared.add_unreadable(epoch, error)?;
        }
        spared.add_newer(listing, catalog)?;
        let mut certified = spared.read_certificates(listing)?;
        // An epoch that is out of order may be from another network, so it supersedes nothing.
        certified.retain(|epoch, _| !catalog.out_of_order.contains(epoch));

        let candidates = dispensable(listing, catalog, &certified, &spared.newer, keep);
        spared.add_certified(listing, &certified, &candidates)?;
        spared.add_newest_with_list(listing, catalog, &candidates)?;
        // Verifying reads an entire snapshot, so it is skipped if nothing is removed.
        let removes_something = !candidates.is_subset(&spared.epochs);
        if removes_something {
            spared.add_newest_valid(listing, catalog)?;
        }

        Ok(Self {
            listing,
            keep,
            unlisted: found,
            certified,
            spared,
        })
    }

    /// Adds the unlisted snapshots to `catalog`, takes the old epochs out, and returns those.
    fn unlist_old(&self, catalog: &mut Catalog) -> BTreeSet<Epoch> {
        catalog.add_missing(&self.unlisted);
        let newer = &self.spared.newer;
        let mut old = dispensable(self.listing, catalog, &self.certified, newer, self.keep);
        old.retain(|epoch| !self.spared.epochs.contains(epoch));

        for epoch in &old {
            catalog.remove(*epoch);
        }
        old
    }

    /// The result, given the `catalog` without the old epochs.
    fn summarize(&self, catalog: &Catalog, removed: BTreeMap<Epoch, Vec<String>>) -> Pruned {
        let mut kept = Vec::new();
        let mut incomplete = Vec::new();
        for entry in catalog.entries() {
            kept.push(entry.epoch);
            if !self.listing.is_complete(entry) && !self.spared.newer.contains(&entry.epoch) {
                incomplete.push(entry.epoch);
            }
        }

        let mut damaged = self.spared.corrupt_epochs();
        damaged.retain(|epoch| !incomplete.contains(epoch));
        Pruned {
            removed,
            kept,
            incomplete,
            damaged,
        }
    }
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
    // The files of an unreadable directory are not listed. Asking for any one reports the missing
    // permission.
    let is_unreadable = listing.has(&format!("{epoch}/"));
    if is_unreadable {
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

/// The result of verifying a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Valid,
    Corrupt,
    Unreadable,
    /// This release cannot tell, and cannot recover from it either.
    Newer,
}

/// The epochs that stay whatever their age, and the problems that were found while choosing them.
#[derive(Default)]
struct Spared {
    epochs: BTreeSet<Epoch>,
    /// The epochs with a file that newer software wrote.
    newer: BTreeSet<Epoch>,
    verified: BTreeMap<Epoch, Condition>,
    errors: BTreeMap<Epoch, StoreError>,
}

impl Spared {
    /// Spares an epoch that cannot be read, so that the other epochs can still be removed. Fails
    /// only if the job was cancelled.
    fn add_unreadable(&mut self, epoch: Epoch, error: StoreError) -> Result<(), StoreError> {
        if Cancelled::is_cause_of(&error) {
            return Err(error);
        }
        self.epochs.insert(epoch);
        self.errors.insert(epoch, error);
        Ok(())
    }

    /// Spares the epochs with a file that newer software wrote.
    fn add_newer(&mut self, listing: &Listing<'_>, catalog: &Catalog) -> Result<(), StoreError> {
        for epoch in listing.epochs() {
            match has_newer_file(listing.store, catalog, epoch) {
                Ok(false) => {}
                Ok(true) => {
                    self.epochs.insert(epoch);
                    self.newer.insert(epoch);
                    self.verified.insert(epoch, Condition::Newer);
                }
                Err(error) => self.add_unreadable(epoch, error)?,
            }
        }
        Ok(())
    }

    /// Reads the signed certificates, and spares the epochs whose certificate cannot be read.
    fn read_certificates(&mut self, listing: &Listing<'_>) -> Result<Certified, StoreError> {
        let mut certified = BTreeMap::new();
        for epoch in listing.epochs_with_certificate() {
            match certificate(listing.store, epoch) {
                Ok(Some(found))
                    if found.statement().epoch == epoch && !found.signatures().is_empty() =>
                {
                    certified.insert(epoch, found);
                }
                Ok(_) => {}
                Err(error) => self.add_unreadable(epoch, error)?,
            }
        }
        Ok(certified)
    }

    /// Spares `epoch`, and verifies its snapshot once.
    fn add_and_verify(
        &mut self,
        listing: &Listing<'_>,
        epoch: Epoch,
        blob_id: BlobId,
    ) -> Result<Condition, StoreError> {
        self.epochs.insert(epoch);
        if let Some(condition) = self.verified.get(&epoch) {
            return Ok(*condition);
        }

        let condition = match is_sound(listing, epoch, blob_id) {
            Ok(true) => Condition::Valid,
            Ok(false) => Condition::Corrupt,
            Err(error) => {
                self.add_unreadable(epoch, error)?;
                Condition::Unreadable
            }
        };
        self.verified.insert(epoch, condition);
        Ok(condition)
    }

    /// Spares each certified epoch, except a candidate that a newer valid snapshot replaces.
    fn add_certified(
        &mut self,
        listing: &Listing<'_>,
        certified: &Certified,
        candidates: &BTreeSet<Epoch>,
    ) -> Result<(), StoreError> {
        for (&epoch, certificate) in certified {
            let can_go = candidates.contains(&epoch)
                && self.add_replacement(listing, certified, certificate)?;
            if !can_go {
                self.epochs.insert(epoch);
            }
        }
        Ok(())
    }

    /// Spares the newest valid snapshot that replaces `older`, and returns whether there is one.
    fn add_replacement(
        &mut self,
        listing: &Listing<'_>,
        certified: &Certified,
        older: &Certificate,
    ) -> Result<bool, StoreError> {
        for (&epoch, newer) in certified.iter().rev() {
            let may_replace = epoch > older.statement().epoch && replaces(newer, older);
            if !may_replace {
                continue;
            }
            let condition = self.add_and_verify(listing, epoch, newer.statement().blob_id())?;
            if condition == Condition::Valid {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Spares the newest snapshot that has a list of invalid blobs: a node that is restored without
    /// them may never become active. This is needless if the newest snapshot of all has a format
    /// that contains the invalid blobs, as *marks*.
    fn add_newest_with_list(
        &mut self,
        listing: &Listing<'_>,
        catalog: &Catalog,
        candidates: &BTreeSet<Epoch>,
    ) -> Result<(), StoreError> {
        let has_list = |epoch: Epoch| {
            catalog.invalid_blobs(epoch).is_some() && listing.has(&Files::of(epoch).list)
        };
        let mut newest_first = catalog
            .entries()
            .rev()
            .filter(|entry| listing.is_complete(entry) && !self.newer.contains(&entry.epoch))
            .map(|entry| entry.epoch);

        let Some(newest) = newest_first.next() else {
            return Ok(());
        };
        if has_list(newest) {
            // The newest complete snapshot is never a candidate.
            return Ok(());
        }
        let Some(with_list) = newest_first.find(|epoch| has_list(*epoch)) else {
            return Ok(());
        };
        if !candidates.contains(&with_list) {
            return Ok(());
        }

        match contains_marks(listing.store, newest) {
            Ok(true) => return Ok(()),
            Ok(false) => {}
            Err(error) => self.add_unreadable(newest, error)?,
        }
        self.epochs.insert(with_list);
        Ok(())
    }

    /// Spares the complete snapshots from the newest down to the first valid one.
    fn add_newest_valid(
        &mut self,
        listing: &Listing<'_>,
        catalog: &Catalog,
    ) -> Result<(), StoreError> {
        for entry in catalog.entries().rev() {
            if listing.is_complete(entry)
                && self.add_and_verify(listing, entry.epoch, entry.blob_id)? == Condition::Valid
            {
                break;
            }
        }
        Ok(())
    }

    /// The epochs that were found to be corrupt, newest first.
    fn corrupt_epochs(&self) -> Vec<Epoch> {
        self.verified
            .iter()
            .rev()
            .filter(|(_, condition)| **condition == Condition::Corrupt)
            .map(|(epoch, _)| *epoch)
            .collect()
    }
}

/// Whether the snapshot of `epoch` has a format version that needs no list of invalid blobs.
fn contains_marks(store: &dyn Store, epoch: Epoch) -> Result<bool, StoreError> {
    let beginning = store.read(&Files::of(epoch).snapshot, BEGINNING)?;
    let mut has_marks = false;
    // A corrupt snapshot is found when the newest snapshots are verified.
    let _ = VersionedDecoder::new().push(&beginning.unwrap_or_default(), |item| {
        if let Item::Version(version) = item {
            has_marks = version.has_marks();
        }
    });
    Ok(has_marks)
}

/// Whether `newer` has all signers of `older`. A store knows no committee, so any other signatures
/// may have no weight.
fn replaces(newer: &Certificate, older: &Certificate) -> bool {
    let signers = |certificate: &Certificate| -> BTreeSet<_> {
        let signatures = certificate.signatures();
        signatures
            .iter()
            .map(|signature| signature.public_key)
            .collect()
    };
    newer.statement().network == older.statement().network
        && signers(newer).is_superset(&signers(older))
}

/// Whether the snapshot of an epoch has the bytes of `blob_id`, by its metadata.
pub(crate) fn is_sound(
    listing: &Listing<'_>,
    epoch: Epoch,
    blob_id: BlobId,
) -> Result<bool, StoreError> {
    let Some(metadata) = listing.metadata(epoch)? else {
        return Ok(false);
    };
    if metadata.blob_id() != blob_id || !listing.has_full_length(&entry(epoch, &metadata, None)) {
        return Ok(false);
    }

    let snapshot = Files::of(epoch).snapshot;
    let mut verifier = RowVerifier::new(&metadata);
    let row_size = verifier.range(0).unwrap_or_default().end.max(1);
    let rows_at_once = (PIECE / row_size).max(1);
    for first_row in (0..verifier.rows()).step_by(rows_at_once as usize) {
        let start = first_row as u64 * row_size;
        let end = metadata.length().min(start + rows_at_once * row_size);
        let bytes = listing.store.read_part(&snapshot, start..end)?;
        if bytes.len() as u64 != end - start {
            return Ok(false);
        }

        for (row, bytes) in (first_row..).zip(bytes.chunks(row_size as usize)) {
            if verifier.verify(row, bytes).is_err() {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// The epochs that are older than the newest `keep` complete snapshots, and that neither a pin nor
/// a certificate's file keeps. Later epochs stay even if they are incomplete, because they may be
/// being published. Epochs that were published out of order or by `newer` software all stay.
fn dispensable(
    listing: &Listing<'_>,
    catalog: &Catalog,
    certified: &Certified,
    newer: &BTreeSet<Epoch>,
    keep: NonZeroUsize,
) -> BTreeSet<Epoch> {
    // The catalog may have changed since the files were read.
    let is_newer = |epoch: &Epoch| newer.contains(epoch) || catalog.newer_version(*epoch).is_some();
    let takes_part = |epoch: &Epoch| !catalog.out_of_order.contains(epoch) && !is_newer(epoch);
    let oldest_kept = catalog
        .entries()
        .rev()
        .filter(|entry| takes_part(&entry.epoch) && listing.is_complete(entry))
        .nth(keep.get() - 1);
    let Some(oldest_kept) = oldest_kept else {
        return BTreeSet::new();
    };

    let with_certificate = kept_for_certificates(listing, catalog, certified);
    let is_pinned = |epoch: &Epoch| listing.has(&format!("{epoch}/{PIN}"));
    listing
        .epochs()
        .into_iter()
        .chain(catalog.epochs())
        .filter(|epoch| *epoch < oldest_kept.epoch && takes_part(epoch))
        .filter(|epoch| !is_pinned(epoch) && !with_certificate.contains(epoch))
        .collect()
}

/// Up to three epochs with the file of a certificate stay: the newest that is proven to be
/// certified; the newest complete one, because its certificate may be from a later release; and the
/// newest that can be fetched, even without metadata.
fn kept_for_certificates(
    listing: &Listing<'_>,
    catalog: &Catalog,
    certified: &Certified,
) -> Vec<Epoch> {
    let epochs: Vec<Epoch> = listing
        .epochs_with_certificate()
        .filter(|epoch| !catalog.out_of_order.contains(epoch))
        .collect();

    let complete_entry = |epoch: Epoch| {
        catalog
            .get(epoch)
            .filter(|entry| listing.is_complete(entry))
    };
    let is_proven = |epoch: Epoch| match (complete_entry(epoch), certified.get(&epoch)) {
        (Some(entry), Some(certificate)) => certificate.statement().blob_id() == entry.blob_id,
        _ => false,
    };
    let can_be_fetched = |epoch: Epoch| match catalog.get(epoch) {
        Some(entry) => listing.has_full_length(entry),
        // Without an entry, no length is known that could show a truncated file.
        None => true,
    };

    let newest_first = || epochs.iter().rev().copied();
    let proven = newest_first().find(|&epoch| is_proven(epoch));
    let complete = newest_first().find(|&epoch| complete_entry(epoch).is_some());
    let fetchable = newest_first().find(|&epoch| can_be_fetched(epoch));
    [proven, complete, fetchable]
        .into_iter()
        .flatten()
        .collect()
}
