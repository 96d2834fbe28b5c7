//! Removes old snapshots from a store.
//!
//! A store has a *catalog*, which lists its snapshots, and a directory for each epoch. That
//! directory has the snapshot and its *metadata*, the hashes that verify it. It may also have a
//! list of invalid blobs, and a *certificate*, in which nodes have signed the snapshot's blob ID. A
//! snapshot is *complete* if it has its full length and its metadata. A [`Listing`] has the names
//! and sizes of the files that really exist, whatever the catalog says.
//!
//! [`prune`] lists the rules. They are applied in two steps:
//!
//! 1. [`find_candidates`] finds the *candidates* for removal, mainly by their age and by which
//!    files they have.
//! 2. [`Spared`] reads certificates and snapshots, and collects the epochs that are still needed.
//!
//! The candidates that are not spared are *old*. They are first removed from the catalog, and then
//! their files are deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroUsize;

use snapshot_file::Cancelled;
use snapshot_format::{BlobId, Epoch, Item, VersionedDecoder};
use snapshot_trust::{Certificate, RowVerifier};

use crate::catalog::{CATALOG, Catalog, Files, out_of_order_marker};
use crate::store::{Listing, Store, StoreError, Unlisted, certificate, entry, has_newer_file};

/// An epoch is never pruned if its directory has a file of this name. The file's content is
/// ignored.
pub const PIN: &str = "PIN";

/// The approximate number of bytes that are read at once to verify a snapshot.
const READ_SIZE: u64 = 8 << 20;

/// The number of bytes at the start of a snapshot that are read for its format version.
const VERSION_PREFIX_SIZE: usize = 256;

/// What was removed from a store, and what stays.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    /// The files of each epoch that were removed.
    pub removed: BTreeMap<Epoch, Vec<String>>,
    /// The epochs that the catalog still has.
    pub kept: Vec<Epoch>,
    /// The epochs in `kept` whose files are incomplete. They do not count towards the number of
    /// snapshots to keep.
    pub incomplete: Vec<Epoch>,
    /// The epochs whose snapshot or metadata was found to be corrupt. An older snapshot is retained
    /// as a fallback.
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
/// - epochs that were published *out of order*, after a higher epoch, because the network may have
///   been reset.
///
/// The files in the store take precedence over its catalog: an unlisted snapshot is added to the
/// catalog, and a listed snapshot counts only if its files are complete. An interrupted call can be
/// repeated. With `dry_run`, nothing is changed.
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

/// Like [`prune`], but does not fail if some epochs cannot be read or removed. Their errors are
/// returned together with the result.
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
        match remove_files(&listing, epoch, dry_run) {
            Ok(names) if names.is_empty() => {}
            Ok(names) => {
                removed.insert(epoch, names);
            }
            Err(error) if Cancelled::is_cause_of(&error) => return Err(error),
            Err(error) => errors.push(error),
        }
    }

    // If the disk was too full to write the catalog, try again now that files have been deleted.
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

/// The facts about a store's files that decide which epochs are old. They are read once, and can be
/// applied again if another process changes the catalog.
struct PrunePlan<'a> {
    listing: &'a Listing<'a>,
    keep: NonZeroUsize,
    /// Entries for the files that the store has, but that its catalog did not list.
    unlisted: Catalog,
    certificates: Certificates,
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
        spared.add_from_newer_software(listing, catalog)?;
        let mut certificates = spared.read_certificates(listing)?;
        // An epoch that is out of order may be from another network, so its certificate must not
        // replace an older one.
        certificates.retain(|epoch, _| !catalog.out_of_order.contains(epoch));

        let candidates = find_candidates(
            listing,
            catalog,
            &certificates,
            &spared.from_newer_software,
            keep,
        );
        spared.add_certified(listing, &certificates, &candidates)?;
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
            certificates,
            spared,
        })
    }

    /// Adds the unlisted snapshots to `catalog`, takes the old epochs out, and returns those.
    fn unlist_old(&self, catalog: &mut Catalog) -> BTreeSet<Epoch> {
        catalog.add_missing(&self.unlisted);
        let mut old = find_candidates(
            self.listing,
            catalog,
            &self.certificates,
            &self.spared.from_newer_software,
            self.keep,
        );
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
            if !self.listing.is_complete(entry)
                && !self.spared.from_newer_software.contains(&entry.epoch)
            {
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
fn remove_files(
    listing: &Listing<'_>,
    epoch: Epoch,
    dry_run: bool,
) -> Result<Vec<String>, StoreError> {
    let files = Files::of(epoch);
    // The metadata file signals that the snapshot is complete, so it is removed before the
    // snapshot.
    let mut names = vec![
        files.list_certificate,
        files.list,
        files.certificate,
        files.metadata,
        files.snapshot,
        out_of_order_marker(epoch),
    ];

    // The listing shows an unreadable directory as `<epoch>/`, without its files, so the loop below
    // would silently skip it. Checking any file name in it reports the missing permission.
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
type Certificates = BTreeMap<Epoch, Certificate>;

/// The result of verifying a snapshot.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Valid,
    Corrupt,
    Unreadable,
    /// Newer software wrote a file of the epoch. This release can neither verify nor restore it.
    FromNewerSoftware,
}

/// The epochs that stay whatever their age, and the problems that were found while choosing them.
#[derive(Default)]
struct Spared {
    epochs: BTreeSet<Epoch>,
    /// The epochs with a file that newer software wrote.
    from_newer_software: BTreeSet<Epoch>,
    /// The results so far, so that no snapshot is verified twice.
    verified: BTreeMap<Epoch, Condition>,
    /// Why each unreadable epoch could not be read.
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
    fn add_from_newer_software(
        &mut self,
        listing: &Listing<'_>,
        catalog: &Catalog,
    ) -> Result<(), StoreError> {
        for epoch in listing.epochs() {
            match has_newer_file(listing.store, catalog, epoch) {
                Ok(false) => {}
                Ok(true) => {
                    self.epochs.insert(epoch);
                    self.from_newer_software.insert(epoch);
                    self.verified.insert(epoch, Condition::FromNewerSoftware);
                }
                Err(error) => self.add_unreadable(epoch, error)?,
            }
        }
        Ok(())
    }

    /// Reads the signed certificates, and spares the epochs whose certificate cannot be read.
    fn read_certificates(&mut self, listing: &Listing<'_>) -> Result<Certificates, StoreError> {
        let mut certificates = BTreeMap::new();
        for epoch in listing.epochs_with_certificate() {
            match certificate(listing.store, epoch) {
                Ok(Some(found))
                    if found.statement().epoch == epoch && !found.signatures().is_empty() =>
                {
                    certificates.insert(epoch, found);
                }
                Ok(_) => {}
                Err(error) => self.add_unreadable(epoch, error)?,
            }
        }
        Ok(certificates)
    }

    /// Spares `epoch`, and verifies its snapshot unless the result is already known.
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

        let condition = match is_snapshot_intact(listing, epoch, blob_id) {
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
        certificates: &Certificates,
        candidates: &BTreeSet<Epoch>,
    ) -> Result<(), StoreError> {
        for (&epoch, certificate) in certificates {
            let is_removable = candidates.contains(&epoch)
                && self.add_replacement(listing, certificates, certificate)?;
            if !is_removable {
                self.epochs.insert(epoch);
            }
        }
        Ok(())
    }

    /// Looks for a valid snapshot whose certificate replaces `older`, and returns whether there is
    /// one. It tries the newest first, and spares each snapshot that it verifies.
    fn add_replacement(
        &mut self,
        listing: &Listing<'_>,
        certificates: &Certificates,
        older: &Certificate,
    ) -> Result<bool, StoreError> {
        for (&epoch, newer) in certificates.iter().rev() {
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

    /// Spares the newest snapshot that has a list of invalid blobs, because a node that is restored
    /// without their marks may never become active. No list is needed if the store's newest
    /// snapshot contains the marks itself.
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
            .filter(|entry| {
                listing.is_complete(entry) && !self.from_newer_software.contains(&entry.epoch)
            })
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
    let beginning = store.read(&Files::of(epoch).snapshot, VERSION_PREFIX_SIZE)?;
    let mut has_marks = false;
    // Errors are ignored here, because `add_newest_valid` detects a corrupt snapshot.
    let _ = VersionedDecoder::new().push(&beginning.unwrap_or_default(), |item| {
        if let Item::Version(version) = item {
            has_marks = version.has_marks();
        }
    });
    Ok(has_marks)
}

/// Whether `newer` is for the same network as `older`, and has all of its signers. Counting
/// signatures would not be enough: the committee is unknown here, so other signers may hold no
/// shards.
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

/// Reads the snapshot of `epoch`, and returns whether it and its metadata match `blob_id`.
pub(crate) fn is_snapshot_intact(
    listing: &Listing<'_>,
    epoch: Epoch,
    blob_id: BlobId,
) -> Result<bool, StoreError> {
    let Some(metadata) = listing.metadata(epoch)? else {
        return Ok(false);
    };
    let expected = entry(epoch, &metadata, None);
    if expected.blob_id != blob_id || !listing.has_full_length(&expected) {
        return Ok(false);
    }

    // A row here is not a table row, but a byte range of the file that has its own hash in the
    // metadata. The first row starts at 0, so its end is the size of a row.
    let snapshot = Files::of(epoch).snapshot;
    let mut verifier = RowVerifier::new(&metadata);
    let row_size = verifier.range(0).unwrap_or_default().end.max(1);
    let rows_at_once = (READ_SIZE / row_size).max(1);
    for first_row in (0..verifier.rows()).step_by(rows_at_once as usize) {
        let start = first_row as u64 * row_size;
        let end = metadata.length().min(start + rows_at_once * row_size);
        let bytes = listing.store.read_part(&snapshot, start..end)?;
        if bytes.len() as u64 != end - start {
            return Ok(false);
        }

        for (row, row_bytes) in (first_row..).zip(bytes.chunks(row_size as usize)) {
            if verifier.verify(row, row_bytes).is_err() {
                return Ok(false);
            }
        }
    }
    Ok(true)
}

/// Returns the epochs that are older than the newest `keep` complete snapshots, except pinned
/// epochs and those that [`newest_with_certificate`] selects. A later epoch is not a candidate even
/// if it is incomplete, because its upload may be in progress.
///
/// Epochs that were published out of order or by newer software are ignored: they are not
/// candidates, and do not count towards `keep`.
fn find_candidates(
    listing: &Listing<'_>,
    catalog: &Catalog,
    certificates: &Certificates,
    from_newer_software: &BTreeSet<Epoch>,
    keep: NonZeroUsize,
) -> BTreeSet<Epoch> {
    // Newer software may have published since the files were read, so the catalog is checked too.
    let is_from_newer_software = |epoch: &Epoch| {
        from_newer_software.contains(epoch) || catalog.newer_version(*epoch).is_some()
    };
    let is_eligible =
        |epoch: &Epoch| !catalog.out_of_order.contains(epoch) && !is_from_newer_software(epoch);
    let oldest_kept = catalog
        .entries()
        .rev()
        .filter(|entry| is_eligible(&entry.epoch) && listing.is_complete(entry))
        .nth(keep.get() - 1);
    let Some(oldest_kept) = oldest_kept else {
        return BTreeSet::new();
    };

    let with_certificate = newest_with_certificate(listing, catalog, certificates);
    let is_pinned = |epoch: &Epoch| listing.has(&format!("{epoch}/{PIN}"));
    listing
        .epochs()
        .into_iter()
        .chain(catalog.epochs())
        .chain(catalog.reservations.keys().copied())
        .filter(|epoch| *epoch < oldest_kept.epoch && is_eligible(epoch))
        .filter(|epoch| !is_pinned(epoch) && !with_certificate.contains(epoch))
        .collect()
}

/// Selects up to three epochs to retain, among those that have a certificate file:
///
/// - the newest complete snapshot whose certificate is signed and has its blob ID;
/// - the newest complete snapshot, whose certificate may be readable only by a later release;
/// - the newest snapshot that can be fetched, even if it has no metadata.
fn newest_with_certificate(
    listing: &Listing<'_>,
    catalog: &Catalog,
    certificates: &Certificates,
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
    let is_certified = |epoch: Epoch| match (complete_entry(epoch), certificates.get(&epoch)) {
        (Some(entry), Some(certificate)) => certificate.statement().blob_id() == entry.blob_id,
        _ => false,
    };
    let can_be_fetched = |epoch: Epoch| match catalog.get(epoch) {
        Some(entry) => listing.has_full_length(entry),
        // Without an entry, no length is known that could show a truncated file.
        None => true,
    };

    let newest_first = || epochs.iter().rev().copied();
    let certified = newest_first().find(|&epoch| is_certified(epoch));
    let complete = newest_first().find(|&epoch| complete_entry(epoch).is_some());
    let fetchable = newest_first().find(|&epoch| can_be_fetched(epoch));
    [certified, complete, fetchable]
        .into_iter()
        .flatten()
        .collect()
}
