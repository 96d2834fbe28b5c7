//! Publishing a snapshot and its list of invalid blobs to a store, so that what the catalog names
//! is always there.
//!
//! The order is: snapshot, metadata, certificate, list, catalog (`docs/publishing.md`). Metadata
//! announces that the snapshot next to it is complete, so it is removed before that snapshot is
//! replaced.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Seek as _;

use serde::Serialize;
use snapshot_file::publish::Replace;
use snapshot_file::{Hashing, Progress, ReadError, decode_versioned};
use snapshot_format::{
    BlobId, Epoch, Event, InvalidBlobs, PerObjectBlobInfo, PerObjectPooledBlobInfo, Table,
};
use snapshot_trust::{
    BlobMetadata, Certificate, InvalidBlobsCertificate, KeyedSignature, MAX_DOCUMENT,
};

use crate::catalog::{
    CATALOG, Catalog, CatalogEntry, Files, MAX_LIST, Origin, out_of_order_marker,
};
use crate::store::{
    Listing, Snapshot, Store, StoreError, blob_id_of, certificate, entry, valid_signatures,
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
/// of that epoch.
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
    steps.send_list(list, certificate)?;

    if store.catalog()?.invalid_blobs(list.epoch()) != Some(list.digest()) {
        let add = &mut |catalog: &mut Catalog| {
            catalog.insert_invalid_blobs(list.epoch(), list.digest());
            Ok(())
        };
        steps.step(CATALOG, None, || store.update(add))?;
    }
    Ok(steps.sent)
}

/// The blobs of `list` of which the snapshot in `file` has no certified object. A snapshot's own
/// partial list has no such blob (SF-110 in `docs/format.md`), so the list is from another network.
/// A complete list may have any blob.
///
/// # Errors
///
/// If the file cannot be read, or is no snapshot.
pub fn foreign_blobs(
    list: &InvalidBlobs,
    mut file: &File,
    progress: &Progress,
) -> Result<Vec<BlobId>, ReadError> {
    let mut foreign: BTreeSet<BlobId> = list.blobs().iter().map(|blob| blob.blob_id).collect();
    if foreign.is_empty() || list.is_complete() {
        return Ok(Vec::new());
    }
    file.rewind().map_err(|error| ReadError::new(0, error))?;
    decode_versioned(file, Hashing::File, progress, |item| {
        let Some(Event::Entry(entry)) = item.event() else {
            return;
        };
        let certified = match entry.table {
            Table::PerObjectBlobInfo => PerObjectBlobInfo::decode(entry.value)
                .map(|PerObjectBlobInfo::V1(row)| (row.blob_id, row.certified_epoch)),
            Table::PerObjectPooledBlobInfo => PerObjectPooledBlobInfo::decode(entry.value)
                .map(|PerObjectPooledBlobInfo::V1(row)| (row.blob_id, row.certified_epoch)),
            Table::StoragePoolInfo => return,
        };
        if let Ok((blob_id, Some(_))) = certified {
            foreign.remove(&blob_id);
        }
    })?;
    Ok(foreign.into_iter().collect())
}

/// Writes files to a store and notes them; in a dry run, only notes them.
struct Steps<'a> {
    store: &'a dyn Store,
    options: Options,
    sent: Vec<Sent>,
}

impl<'a> Steps<'a> {
    fn new(store: &'a dyn Store, options: Options) -> Self {
        let sent = Vec::new();
        Self {
            store,
            options,
            sent,
        }
    }

    /// Writes the file `name` by `write`.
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
        list: &InvalidBlobs,
        certificate: Option<&InvalidBlobsCertificate>,
    ) -> Result<(), StoreError> {
        let store = self.store;
        let files = Files::of(list.epoch());
        let encoded = list.encode();

        let stored = store.read(&files.list, MAX_LIST + 1)?;
        let is_published = stored.as_ref() == Some(&encoded);
        // A corrupt list is replaced without asking, like a corrupt snapshot.
        let has_valid_list = stored.is_some_and(|bytes| InvalidBlobs::decode(&bytes).is_ok());
        if !is_published && has_valid_list && self.options.replace == Replace::Refuse {
            let epoch = list.epoch();
            return Err(StoreError::OtherInvalidBlobs { epoch });
        }

        let mut stored_certificate = store
            .read(&files.list_certificate, MAX_DOCUMENT + 1)?
            .and_then(|json| InvalidBlobsCertificate::from_json(&json).ok());
        let of_other_list =
            stored_certificate.take_if(|stored| stored.statement().invalid_blobs != list.digest());
        if !is_published {
            self.step(&files.list, Some(encoded.len()), || {
                if of_other_list.is_some() {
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

    /// The valid signatures of our statement in both certificates. `name` is the stored one.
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

/// How the catalog must change, apart from the snapshot's entry.
struct Addition<'a> {
    /// Whether the store had no file of the snapshot's epoch.
    is_first: bool,
    /// Whether the epoch is out of order if the store has a higher one.
    is_new: bool,
    list: Option<&'a InvalidBlobs>,
}

impl Upload<'_> {
    /// Sends what is missing. Wherever this fails, the catalog names no file that is missing.
    fn run(&self, options: Options) -> Result<Published, StoreError> {
        let epoch = self.parcel.epoch;
        let catalog = self.store.catalog()?;
        let before = self.examine(&catalog, options)?;
        let replaced = match before {
            Before::OtherSnapshot(blob_id) => Some(blob_id),
            _ => None,
        };

        let mut steps = Steps::new(self.store, options);
        if before != Before::ThisSnapshot {
            self.send_snapshot(&mut steps, before)?;
        }
        if let Some(certificate) = self.parcel.certificate {
            self.send_certificate(&mut steps, certificate)?;
        }
        // The snapshot is of use without its list, so a failure is returned only at the end.
        let sent_list = self.send_list(&mut steps);

        // A lost catalog does not make a snapshot new. Repairing a snapshot unlists it, and must
        // not lose its mark.
        let was_known =
            catalog.get(epoch).is_some() || (before == Before::ThisSnapshot && catalog.is_blank());
        let addition = Addition {
            is_first: before == Before::Nothing,
            is_new: !was_known || replaced.is_some() || catalog.out_of_order.contains(&epoch),
            list: *sent_list.as_ref().unwrap_or(&None),
        };
        if before != Before::ThisSnapshot || !self.is_in(&catalog, &addition)? {
            steps.step(CATALOG, None, || self.add_to_catalog(&addition))?;
        }

        sent_list?;
        Ok(Published {
            sent: steps.sent,
            replaced,
        })
    }

    /// Finds out what the store has of the epoch. Fails if that must not be replaced.
    fn examine(&self, catalog: &Catalog, options: Options) -> Result<Before, StoreError> {
        let epoch = self.parcel.epoch;
        let metadata = self.store.read(&self.files.metadata, BlobId::LEN)?;
        let mut announced = Vec::new();
        announced.extend(catalog.get(epoch).map(|entry| entry.blob_id));
        announced.extend(metadata.as_deref().and_then(blob_id_of));
        // A snapshot and its certificate may have been copied into the store by hand.
        if announced.is_empty()
            && let Some(signed) = certificate(self.store, epoch)?
            && !signed.signatures().is_empty()
        {
            announced.push(signed.statement().blob_id());
        }

        let ours = self.snapshot.blob_id;
        if let Some(&other) = announced.iter().find(|blob_id| **blob_id != ours) {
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

    fn send_snapshot(&self, steps: &mut Steps<'_>, before: Before) -> Result<(), StoreError> {
        let store = self.store;
        let files = &self.files;
        if before != Before::Nothing {
            // A failure after `withdraw` leaves the epoch without a snapshot.
            store.require_writable(CATALOG)?;
            store.require_space(&files.snapshot, self.snapshot.size)?;
        }

        steps.step(&files.snapshot, Some(self.snapshot.size as usize), || {
            self.withdraw(matches!(before, Before::OtherSnapshot(_)))?;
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

    /// Sends the enclosed list, if there is one, and returns it.
    fn send_list(&self, steps: &mut Steps<'_>) -> Result<Option<&InvalidBlobs>, StoreError> {
        if let Some(list) = self.enclosures.list {
            steps.send_list(list, self.enclosures.list_certificate)?;
        }
        Ok(self.enclosures.list)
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

    /// Removes whatever announces a snapshot of this epoch, before its file is replaced. With
    /// `is_other`, the store has the snapshot of another blob, and what belongs to that goes, too.
    fn withdraw(&self, is_other: bool) -> Result<(), StoreError> {
        let unlist = || {
            self.store.update(&mut |catalog| {
                if catalog.get(self.parcel.epoch).is_some() {
                    catalog.remove(self.parcel.epoch);
                }
                Ok(())
            })
        };
        unlist()?;
        if is_other {
            self.store.remove(&self.files.certificate)?;
            // The list of invalid blobs depends on the snapshot's objects.
            self.store.remove(&self.files.list_certificate)?;
            self.store.remove(&self.files.list)?;
        }
        self.store.remove(&self.files.metadata)?;
        // A `prune` that ran meanwhile may have found the snapshot complete, and listed it again.
        unlist()
    }

    /// Adds the snapshot to the catalog, if all of it is still there.
    fn add_to_catalog(&self, addition: &Addition<'_>) -> Result<(), StoreError> {
        let store = self.store;
        let epoch = self.parcel.epoch;

        // If the catalog was lost, the files in the store are listed again. If they cannot be
        // listed, the new catalog begins with this snapshot.
        let mut known = store.catalog()?;
        let mut unlisted = Catalog::default();
        if known.is_blank()
            && let Ok(listing) = Listing::of(store)
        {
            unlisted = listing.unlisted(&Catalog::default()).0;
            known.add_missing(&unlisted);
        }
        if addition.is_new && known.highest_above(epoch).is_some() {
            store.put(&out_of_order_marker(epoch), &[])?;
        }

        let mut only_late = BTreeSet::new();
        store.update(&mut |catalog| {
            catalog.add_missing(&unlisted);
            self.require_unchanged(catalog)?;

            catalog.insert(self.entry()?);
            if let Some(list) = addition.list {
                catalog.insert_invalid_blobs(list.epoch(), list.digest());
            }
            if let Some((node, origin)) = self.enclosures.origin {
                catalog.add_node(node).insert(epoch, origin);
            }

            let is_highest = catalog.highest_above(epoch).is_none();
            if is_highest && addition.is_first {
                // A new highest epoch shows that the lower ones were only published late.
                only_late.append(&mut catalog.out_of_order);
            } else if !is_highest && addition.is_new {
                catalog.out_of_order.insert(epoch);
            }
            Ok(())
        })?;

        for epoch in only_late {
            // A leftover marker only keeps its epoch longer.
            let _ = store.remove(&out_of_order_marker(epoch));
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
