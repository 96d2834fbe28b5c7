//! Publishing a snapshot and its list of invalid blobs to a store, so that what the catalog names
//! is always there.
//!
//! The order is: snapshot, metadata, certificate, list, catalog (`docs/publishing.md`). Metadata
//! announces that the snapshot next to it is complete, so it is removed before that snapshot is
//! replaced.
//!
//! [`Upload`] decides what one snapshot needs. It writes each file through [`Steps`], which records
//! the file for the result, and skips the write in a dry run.
//!
//! An epoch that is published after a higher one is marked as *out of order*, in the catalog and by
//! an empty file. The network may have been reset, so `prune` keeps that epoch. The marks are
//! removed when a new highest epoch is published.

use std::collections::BTreeSet;
use std::fs::File;

use serde::Serialize;
use snapshot_file::publish::Replace;
use snapshot_format::{BlobId, Epoch, InvalidBlobs};
use snapshot_trust::{
    BlobMetadata, Certificate, InvalidBlobsCertificate, KeyedSignature, MAX_DOCUMENT,
};

use crate::catalog::{
    CATALOG, Catalog, CatalogEntry, Files, MAX_LIST, Origin, out_of_order_marker,
};
use crate::store::{
    EpochFile, Listing, Snapshot, Store, StoreError, blob_id_of, certificate, entry,
    require_known_files, valid_signatures,
};

/// A sound snapshot to publish, which is all of a file, with the metadata of that file as a blob.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Parcel<'a> {
    pub epoch: Epoch,
    pub snapshot: &'a File,
    pub metadata: &'a BlobMetadata,
    pub certificate: Option<&'a Certificate>,
}

/// What enters a catalog together with a snapshot.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Enclosures<'a> {
    /// The list of invalid blobs of the snapshot's epoch.
    pub list: Option<&'a InvalidBlobs>,
    /// The certificate of that list.
    pub list_certificate: Option<&'a InvalidBlobsCertificate>,
    /// The ID of the node that publishes the snapshot, and the node's file.
    pub origin: Option<(&'a str, Origin)>,
}

/// How to publish.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// Whether another snapshot of the same epoch may be replaced.
    pub replace: Replace,
    /// Whether to find out what there is to do, and not to do it.
    pub dry_run: bool,
}

/// What was published.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Published {
    /// What was not there yet, in the order in which it was written.
    pub sent: Vec<Sent>,
    /// The blob ID of another snapshot that had this one's place.
    pub replaced: Option<BlobId>,
}

/// A file that was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Sent {
    /// Its name in the store.
    pub name: String,
    /// Its length in bytes; none for the catalog, which others may change, too.
    pub size: Option<u64>,
}

/// Publishes a snapshot to a store. What the store has already is not sent again, so an interrupted
/// call can be repeated. A certificate is merged with the one in the store, so that no valid
/// signature is lost.
///
/// # Errors
///
/// If the store cannot be read or written, the job is cancelled, or the store has another snapshot
/// of that epoch. A file that newer software wrote is never replaced.
pub fn publish(
    store: &dyn Store,
    parcel: &Parcel<'_>,
    options: Options,
) -> Result<Published, StoreError> {
    publish_with(store, parcel, Enclosures::default(), options)
}

/// As [`publish`], with `enclosures`. One update of the catalog adds everything, so a reader never
/// finds the snapshot without its list or its node.
///
/// # Errors
///
/// As [`publish`] and [`publish_invalid_blobs`]. If only the list fails, the snapshot is published.
pub fn publish_with(
    store: &dyn Store,
    parcel: &Parcel<'_>,
    enclosures: Enclosures<'_>,
    options: Options,
) -> Result<Published, StoreError> {
    let job = Upload {
        store,
        parcel,
        enclosures,
        files: Files::of(parcel.epoch),
        snapshot: Snapshot {
            file: parcel.snapshot,
            size: parcel.metadata.length(),
            blob_id: parcel.metadata.blob_id(),
        },
        metadata: parcel.metadata.to_bytes(),
    };
    job.run(options)
}

/// Publishes a list of invalid blobs, its certificate and its entry in the catalog, in this order.
/// What the store has already is not sent again, so an interrupted call can be repeated. Returns
/// the files that were sent.
///
/// # Errors
///
/// If the store cannot be read or written, the job is cancelled, or the store has another list of
/// that epoch.
pub fn publish_invalid_blobs(
    store: &dyn Store,
    list: &InvalidBlobs,
    certificate: Option<&InvalidBlobsCertificate>,
    options: Options,
) -> Result<Vec<Sent>, StoreError> {
    let mut steps = Steps::new(store, options);
    steps.send_list(&store.catalog()?, list, certificate)?;

    if store.catalog()?.invalid_blobs(list.epoch()) != Some(list.digest()) {
        let add = &mut |catalog: &mut Catalog| {
            catalog.insert_invalid_blobs(list.epoch(), list.digest());
            Ok(())
        };
        steps.step(CATALOG, None, || store.update(add))?;
    }
    Ok(steps.sent)
}

/// Writes files to a store and notes them; in a dry run, only notes them.
struct Steps<'a> {
    store: &'a dyn Store,
    options: Options,
    sent: Vec<Sent>,
}

impl<'a> Steps<'a> {
    fn new(store: &'a dyn Store, options: Options) -> Self {
        Self {
            store,
            options,
            sent: Vec::new(),
        }
    }

    /// Calls `write`, which writes the file `name`, unless this is a dry run.
    fn step(
        &mut self,
        name: &str,
        size: Option<usize>,
        write: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.store.require_writable(name)?;
        if !self.options.dry_run {
            write()?;
        }
        self.sent.push(Sent {
            name: name.to_owned(),
            size: size.map(|size| size as u64),
        });
        Ok(())
    }

    /// Writes the files of a list of invalid blobs, but not its entry in the catalog.
    fn send_list(
        &mut self,
        catalog: &Catalog,
        list: &InvalidBlobs,
        certificate: Option<&InvalidBlobsCertificate>,
    ) -> Result<(), StoreError> {
        let store = self.store;
        let files = Files::of(list.epoch());
        let encoded = list.encode();

        let stored = store.read(&files.list, MAX_LIST + 1)?;
        let is_published = stored.as_ref() == Some(&encoded);
        if !is_published {
            EpochFile::List.require_known(store, catalog, list.epoch())?;
        }
        if !is_published || certificate.is_some() {
            EpochFile::ListCertificate.require_known(store, catalog, list.epoch())?;
        }

        // A corrupt list is replaced without asking, like a corrupt snapshot.
        let has_valid_list = stored.is_some_and(|bytes| InvalidBlobs::decode(&bytes).is_ok());
        if !is_published && has_valid_list && self.options.replace == Replace::Refuse {
            let epoch = list.epoch();
            return Err(StoreError::OtherInvalidBlobs { epoch });
        }

        let mut stored_certificate = store
            .read(&files.list_certificate, MAX_DOCUMENT + 1)?
            .and_then(|json| InvalidBlobsCertificate::from_json(&json).ok());
        // The certificate of another list is not merged, and is removed with that list.
        let certifies_other_list = stored_certificate
            .as_ref()
            .is_some_and(|stored| stored.statement().invalid_blobs != list.digest());
        if certifies_other_list {
            stored_certificate = None;
        }

        if !is_published {
            self.step(&files.list, Some(encoded.len()), || {
                if certifies_other_list {
                    store.remove(&files.list_certificate)?;
                }
                store.put(&files.list, &encoded)
            })?;
        }

        let Some(ours) = certificate else {
            return Ok(());
        };
        let signatures = self.merge_signatures(
            &files.list_certificate,
            &Signed::of_list(ours),
            stored_certificate.as_ref().map(Signed::of_list),
        )?;
        let merged = InvalidBlobsCertificate::new(*ours.statement(), signatures);
        let json = merged.as_ref().unwrap_or(ours).to_json();
        self.put_if_changed(&files.list_certificate, &json)
    }

    /// The valid signatures of our statement in both certificates. Fails if `stored`, which is the
    /// file `name`, is a valid certificate of another statement and must not be replaced.
    fn merge_signatures(
        &self,
        name: &str,
        ours: &Signed<'_>,
        stored: Option<Signed<'_>>,
    ) -> Result<Vec<KeyedSignature>, StoreError> {
        let Some(stored) = stored else {
            return Ok(valid_signatures(&ours.statement, ours.signatures));
        };

        let conflicts = stored.statement != ours.statement
            && !valid_signatures(&stored.statement, stored.signatures).is_empty();
        if conflicts && self.options.replace == Replace::Refuse {
            let name = name.to_owned();
            return Err(StoreError::OtherCertificate { name });
        }
        let all = ours.signatures.iter().chain(stored.signatures);
        Ok(valid_signatures(&ours.statement, all))
    }

    fn put_if_changed(&mut self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let store = self.store;
        if holds(store, name, bytes)? {
            return Ok(());
        }
        self.step(name, Some(bytes.len()), || store.put(name, bytes))
    }
}

/// The parts that the certificates of snapshots and of lists have in common.
struct Signed<'a> {
    statement: Vec<u8>,
    signatures: &'a [KeyedSignature],
}

impl<'a> Signed<'a> {
    fn of_snapshot(certificate: &'a Certificate) -> Self {
        Self {
            statement: certificate.statement().to_bytes().to_vec(),
            signatures: certificate.signatures(),
        }
    }

    fn of_list(certificate: &'a InvalidBlobsCertificate) -> Self {
        Self {
            statement: certificate.statement().to_bytes().to_vec(),
            signatures: certificate.signatures(),
        }
    }
}

/// Whether a small file has exactly these bytes.
fn holds(store: &dyn Store, name: &str, ours: &[u8]) -> Result<bool, StoreError> {
    // Reading one byte more shows whether the file is longer.
    Ok(store.read(name, ours.len() + 1)?.as_deref() == Some(ours))
}

/// One snapshot on its way to one store.
struct Upload<'a> {
    store: &'a dyn Store,
    parcel: &'a Parcel<'a>,
    enclosures: Enclosures<'a>,
    files: Files,
    snapshot: Snapshot<'a>,
    metadata: Vec<u8>,
}

/// What a store has of an epoch before the upload.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Before {
    Nothing,
    /// Files that are incomplete or corrupt.
    Remains,
    ThisSnapshot,
    OtherSnapshot(BlobId),
}

impl Before {
    /// The blob ID of the snapshot that the upload replaces.
    const fn replaced(self) -> Option<BlobId> {
        match self {
            Self::OtherSnapshot(blob_id) => Some(blob_id),
            _ => None,
        }
    }
}

/// How the catalog must change, apart from the snapshot's entry.
struct Addition<'a> {
    /// Whether the store had no file of the snapshot's epoch.
    is_first: bool,
    /// Whether the epoch is marked as out of order if the store has a higher one.
    may_be_out_of_order: bool,
    /// The list of invalid blobs, if the store has it now.
    list: Option<&'a InvalidBlobs>,
}

impl Upload<'_> {
    /// Sends what is missing. Wherever this fails, the catalog names no file that is missing.
    fn run(&self, options: Options) -> Result<Published, StoreError> {
        let catalog = self.store.catalog()?;
        let before = self.examine(&catalog, options)?;

        let mut steps = Steps::new(self.store, options);
        if before != Before::ThisSnapshot {
            self.send_snapshot(&mut steps, before)?;
        }
        if let Some(certificate) = self.parcel.certificate {
            self.send_certificate(&mut steps, certificate)?;
        }
        // The snapshot is of use without its list, so a failure is returned only at the end.
        let list_result = self.send_list(&mut steps, &catalog);
        let list = if list_result.is_ok() {
            self.enclosures.list
        } else {
            None
        };

        let addition = Addition {
            is_first: before == Before::Nothing,
            may_be_out_of_order: self.may_be_out_of_order(&catalog, before),
            list,
        };
        if before != Before::ThisSnapshot || !self.is_in(&catalog, &addition)? {
            steps.step(CATALOG, None, || self.add_to_catalog(&addition))?;
        }

        list_result?;
        Ok(Published {
            sent: steps.sent,
            replaced: before.replaced(),
        })
    }

    /// Whether a higher epoch in the store makes this one out of order. It does not if the same
    /// snapshot was published in order before.
    fn may_be_out_of_order(&self, catalog: &Catalog, before: Before) -> bool {
        let epoch = self.parcel.epoch;
        // A repair takes the snapshot out of the catalog, so an existing mark must be set again.
        if before.replaced().is_some() || catalog.out_of_order.contains(&epoch) {
            return true;
        }

        let is_listed = catalog.get(epoch).is_some();
        let was_in_lost_catalog = before == Before::ThisSnapshot && catalog.is_blank();
        !is_listed && !was_in_lost_catalog
    }

    /// Finds out what the store has of the epoch. Fails if that must not be replaced.
    fn examine(&self, catalog: &Catalog, options: Options) -> Result<Before, StoreError> {
        let store = self.store;
        let epoch = self.parcel.epoch;
        EpochFile::Snapshot.require_known(store, catalog, epoch)?;
        EpochFile::Metadata.require_known(store, catalog, epoch)?;
        if self.parcel.certificate.is_some() {
            EpochFile::Certificate.require_known(store, catalog, epoch)?;
        }

        let announced = self.announced_blob_ids(catalog)?;
        let ours = self.snapshot.blob_id;
        if let Some(&other) = announced.iter().find(|blob_id| **blob_id != ours) {
            // All files of another snapshot are removed with it.
            require_known_files(store, catalog, epoch)?;
            if options.replace == Replace::Refuse {
                return Err(self.conflict_with(other));
            }
            return Ok(Before::OtherSnapshot(other));
        }

        if self.is_published()? {
            return Ok(Before::ThisSnapshot);
        }
        // An interrupted replacement leaves only the snapshot's file.
        if announced.is_empty() && self.store.read(&self.files.snapshot, 1)?.is_none() {
            return Ok(Before::Nothing);
        }
        Ok(Before::Remains)
    }

    /// The blob IDs that the catalog and the metadata give for the epoch, or else its certificate.
    fn announced_blob_ids(&self, catalog: &Catalog) -> Result<Vec<BlobId>, StoreError> {
        let epoch = self.parcel.epoch;
        let mut announced = Vec::new();
        if let Some(entry) = catalog.get(epoch) {
            announced.push(entry.blob_id);
        }
        let metadata = self.store.read(&self.files.metadata, BlobId::LEN)?;
        if let Some(blob_id) = metadata.as_deref().and_then(blob_id_of) {
            announced.push(blob_id);
        }

        // A snapshot and its certificate may have been copied into the store by hand.
        if announced.is_empty()
            && let Some(signed) = certificate(self.store, epoch)?
            && !signed.signatures().is_empty()
        {
            announced.push(signed.statement().blob_id());
        }
        Ok(announced)
    }

    fn send_snapshot(&self, steps: &mut Steps<'_>, before: Before) -> Result<(), StoreError> {
        let store = self.store;
        let files = &self.files;
        if before != Before::Nothing {
            // A failure after `withdraw` leaves the epoch without a snapshot.
            store.require_writable(CATALOG)?;
            store.require_space(&files.snapshot, self.snapshot.size)?;
        }

        steps.step(&files.snapshot, Some(self.snapshot.size as usize), || {
            self.withdraw(before)?;
            store.send(&files.snapshot, &self.snapshot)
        })?;
        steps.step(&files.metadata, Some(self.metadata.len()), || {
            store.put(&files.metadata, &self.metadata)
        })
    }

    fn send_certificate(
        &self,
        steps: &mut Steps<'_>,
        ours: &Certificate,
    ) -> Result<(), StoreError> {
        let name = &self.files.certificate;
        let stored = certificate(self.store, self.parcel.epoch)?
            .filter(|stored| stored.statement().blob_id() == self.snapshot.blob_id);
        let signatures = steps.merge_signatures(
            name,
            &Signed::of_snapshot(ours),
            stored.as_ref().map(Signed::of_snapshot),
        )?;

        let merged = Certificate::new(*ours.statement(), signatures);
        steps.put_if_changed(name, &merged.as_ref().unwrap_or(ours).to_json())
    }

    /// Sends the enclosed list, if there is one.
    fn send_list(&self, steps: &mut Steps<'_>, catalog: &Catalog) -> Result<(), StoreError> {
        match self.enclosures.list {
            Some(list) => steps.send_list(catalog, list, self.enclosures.list_certificate),
            None => Ok(()),
        }
    }

    /// Whether `catalog` already has the snapshot's entry, its origin and the `addition`.
    fn is_in(&self, catalog: &Catalog, addition: &Addition<'_>) -> Result<bool, StoreError> {
        let epoch = self.parcel.epoch;
        let has_list = addition
            .list
            .is_none_or(|list| catalog.invalid_blobs(list.epoch()) == Some(list.digest()));
        let has_origin = self.enclosures.origin.is_none_or(|(node, origin)| {
            let origins = catalog.origins(node);
            origins.and_then(|origins| origins.get(&epoch)) == Some(&origin)
        });
        Ok(has_list && has_origin && catalog.get(epoch) == Some(&self.entry()?))
    }

    fn conflict_with(&self, there: BlobId) -> StoreError {
        StoreError::Other {
            epoch: self.parcel.epoch,
            there,
            ours: self.snapshot.blob_id,
        }
    }

    fn is_published(&self) -> Result<bool, StoreError> {
        Ok(holds(self.store, &self.files.metadata, &self.metadata)?
            && self.store.holds(&self.files.snapshot, &self.snapshot)?)
    }

    /// The entry that the catalog should have. It counts a certificate that is in the store
    /// already.
    fn entry(&self) -> Result<CatalogEntry, StoreError> {
        let Parcel {
            epoch, metadata, ..
        } = *self.parcel;
        if let Some(ours) = self.parcel.certificate {
            return Ok(entry(epoch, metadata, Some(ours)));
        }
        let there = certificate(self.store, epoch)?;
        Ok(entry(epoch, metadata, there.as_ref()))
    }

    /// Removes whatever announces a snapshot of this epoch, before its file is replaced. The
    /// certificates and the list of another snapshot are removed too.
    fn withdraw(&self, before: Before) -> Result<(), StoreError> {
        self.unlist()?;
        if before.replaced().is_some() {
            self.store.remove(&self.files.certificate)?;
            // The list of invalid blobs depends on the snapshot's objects.
            self.store.remove(&self.files.list_certificate)?;
            self.store.remove(&self.files.list)?;
        }
        self.store.remove(&self.files.metadata)?;
        // A concurrent `prune` may have found the snapshot complete, and listed it again.
        self.unlist()
    }

    /// Takes the epoch out of the catalog, if that lists a snapshot for it.
    fn unlist(&self) -> Result<(), StoreError> {
        let epoch = self.parcel.epoch;
        self.store.update(&mut |catalog| {
            // `remove` would also drop a list of invalid blobs that was published on its own.
            if catalog.get(epoch).is_some() {
                catalog.remove(epoch);
            }
            Ok(())
        })
    }

    /// Adds the snapshot to the catalog, if all of it is still there.
    fn add_to_catalog(&self, addition: &Addition<'_>) -> Result<(), StoreError> {
        let store = self.store;
        let epoch = self.parcel.epoch;

        // The catalog is read before the update, so that the marker file can be written first.
        let mut known = store.catalog()?;
        let recovered = self.recover_if_lost(&known);
        known.add_missing(&recovered);
        if addition.may_be_out_of_order && known.highest_above(epoch).is_some() {
            store.put(&out_of_order_marker(epoch), &[])?;
        }

        let mut unmarked = BTreeSet::new();
        store.update(&mut |catalog| {
            catalog.add_missing(&recovered);
            self.require_unchanged(catalog)?;
            self.insert_into(catalog, addition)?;

            let is_highest = catalog.highest_above(epoch).is_none();
            if is_highest && addition.is_first {
                // A new highest epoch shows that the network was not reset: the marked epochs were
                // only published late. This moves all marks out of the catalog.
                unmarked.append(&mut catalog.out_of_order);
            } else if !is_highest && addition.may_be_out_of_order {
                catalog.out_of_order.insert(epoch);
            }
            Ok(())
        })?;

        for epoch in unmarked {
            // A leftover marker only keeps its epoch longer.
            let _ = store.remove(&out_of_order_marker(epoch));
        }
        Ok(())
    }

    /// The entries that the store's files give, if `catalog` was lost. If the files cannot be
    /// listed, the new catalog begins with this snapshot.
    fn recover_if_lost(&self, catalog: &Catalog) -> Catalog {
        if catalog.is_blank()
            && let Ok(listing) = Listing::of(self.store)
        {
            return listing.unlisted(&Catalog::default()).found;
        }
        Catalog::default()
    }

    /// Inserts the snapshot, its list and its origin.
    fn insert_into(
        &self,
        catalog: &mut Catalog,
        addition: &Addition<'_>,
    ) -> Result<(), StoreError> {
        catalog.insert(self.entry()?);
        if let Some(list) = addition.list {
            catalog.insert_invalid_blobs(list.epoch(), list.digest());
        }
        if let Some((node, origin)) = self.enclosures.origin {
            catalog.add_node(node).insert(self.parcel.epoch, origin);
        }
        Ok(())
    }

    /// Fails if another process has replaced or removed the snapshot since it was sent.
    fn require_unchanged(&self, catalog: &Catalog) -> Result<(), StoreError> {
        if let Some(listed) = catalog.get(self.parcel.epoch)
            && listed.blob_id != self.snapshot.blob_id
        {
            return Err(self.conflict_with(listed.blob_id));
        }
        if !self.is_published()? {
            return Err(StoreError::Unusable {
                name: format!("{}/{}", self.store, self.files.snapshot),
                what: "was changed or removed while it was being published: run the command again \
                       when no other process changes the store"
                    .to_owned(),
            });
        }
        Ok(())
    }
}
