//! Publishing a snapshot and its list of invalid blobs to a store, so that what the catalog names is always there.
//!
//! The order is that of `docs/publishing.md`: snapshot, metadata, certificate, catalog. Metadata announces that the snapshot
//! beside it is complete, so it is removed before that snapshot is replaced.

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

use crate::catalog::{CATALOG, Catalog, CatalogEntry, Files, MAX_LIST, out_of_order_marker};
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

/// Publishes a snapshot to a store. What the store has already is not sent again, so an interrupted call can be repeated.
/// A certificate is merged with the one in the store, so that no valid signature is lost.
///
/// # Errors
///
/// If the store cannot be read or written, the job is cancelled, or the store has another snapshot of that epoch.
pub fn publish(
    store: &dyn Store,
    parcel: &Parcel<'_>,
    options: Options,
) -> Result<Published, StoreError> {
    let job = Upload {
        store,
        parcel,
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

/// Publishes a list of invalid blobs, its certificate and its entry in the catalog, in this order. What the store has already
/// is not sent again, so an interrupted call can be repeated. Returns the files that were sent.
///
/// # Errors
///
/// If the store cannot be read or written, the job is cancelled, or the store has another list of that epoch.
pub fn publish_invalid_blobs(
    store: &dyn Store,
    list: &InvalidBlobs,
    certificate: Option<&InvalidBlobsCertificate>,
    options: Options,
) -> Result<Vec<Sent>, StoreError> {
    let (epoch, digest) = (list.epoch(), list.digest());
    let names = Files::of(epoch);
    let list = list.encode();
    let there = store.read(&names.list, MAX_LIST + 1)?;
    let is_published = there.as_ref() == Some(&list);
    // A damaged list is replaced as a damaged snapshot is.
    let is_other = !is_published && there.is_some_and(|there| InvalidBlobs::decode(&there).is_ok());
    if is_other && options.replace == Replace::Refuse {
        return Err(StoreError::OtherInvalidBlobs { epoch });
    }
    let theirs = store.read(&names.list_certificate, MAX_DOCUMENT + 1)?;
    let theirs = theirs.and_then(|it| InvalidBlobsCertificate::from_json(&it).ok());
    let is_stale = theirs
        .as_ref()
        .is_some_and(|it| it.statement().invalid_blobs != digest);
    let mut steps = Steps::new(store, options);
    if !is_published {
        steps.step(&names.list, Some(list.len()), || {
            if is_stale {
                store.remove(&names.list_certificate)?;
            }
            store.put(&names.list, &list)
        })?;
    }
    if let Some(ours) = certificate {
        let theirs = theirs.filter(|_| !is_stale);
        let theirs = theirs.map(|it| (it.statement().to_bytes(), it.signatures().to_vec()));
        let statement = *ours.statement();
        steps.merge(
            &names.list_certificate,
            (statement.to_bytes(), ours.signatures()),
            theirs,
            |all| {
                InvalidBlobsCertificate::new(statement, all)
                    .as_ref()
                    .unwrap_or(ours)
                    .to_json()
            },
        )?;
    }
    if store.catalog()?.invalid_blobs(epoch) != Some(digest) {
        let add = &mut |catalog: &mut Catalog| {
            catalog.insert_invalid_blobs(epoch, digest);
            Ok(())
        };
        steps.step(CATALOG, None, || store.update(add))?;
    }
    Ok(steps.sent)
}

/// The blobs of `list` of which the snapshot in `file` has no certified object. A snapshot's own partial list has no such
/// blob (SF-110 in `docs/format.md`), so the list is from another network. A complete list may have any blob.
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

    /// Writes the certificate `name` with the valid signatures of `ours` and `theirs`, each a signed statement with its
    /// signatures.
    fn merge<const N: usize>(
        &mut self,
        name: &str,
        (statement, ours): ([u8; N], &[KeyedSignature]),
        theirs: Option<([u8; N], Vec<KeyedSignature>)>,
        to_json: impl FnOnce(Vec<KeyedSignature>) -> Vec<u8>,
    ) -> Result<(), StoreError> {
        let (other, theirs) = theirs.unwrap_or((statement, Vec::new()));
        let conflicts = other != statement && !valid_signatures(&other, &theirs).is_empty();
        if conflicts && self.options.replace == Replace::Refuse {
            return Err(StoreError::OtherCertificate {
                name: name.to_owned(),
            });
        }
        let merged = to_json(valid_signatures(&statement, ours.iter().chain(&theirs)));
        if holds(self.store, name, &merged)? {
            return Ok(());
        }
        let store = self.store;
        self.step(name, Some(merged.len()), || store.put(name, &merged))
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
    files: Files,
    snapshot: Snapshot<'a>,
    metadata: Vec<u8>,
}

impl Upload<'_> {
    /// Sends what is missing. Wherever this fails, the catalog names no file that is missing.
    fn run(&self, options: Options) -> Result<Published, StoreError> {
        let (store, files, epoch) = (self.store, &self.files, self.parcel.epoch);
        let catalog = store.catalog()?;
        let listed = catalog.get(epoch).copied();
        let metadata = store.read(&files.metadata, BlobId::LEN)?;
        let mut blob_ids = [
            listed.map(|entry| entry.blob_id),
            metadata.as_deref().and_then(blob_id_of),
        ];
        if blob_ids == [None, None] {
            // A snapshot and its certificate may have been copied into the store by hand.
            let signed = certificate(store, epoch)?.filter(|it| !it.signatures().is_empty());
            blob_ids[0] = signed.map(|it| it.statement().blob_id());
        }
        let mut others = blob_ids.into_iter().flatten();
        let conflict = others.find(|there| *there != self.snapshot.blob_id);
        if let Some(conflict) = conflict
            && options.replace == Replace::Refuse
        {
            return Err(self.conflict_with(conflict));
        }
        let is_published = conflict.is_none() && self.is_published()?;
        // An interrupted replacement leaves only the snapshot's file.
        let is_first = blob_ids == [None, None] && store.read(&files.snapshot, 1)?.is_none();
        let mut steps = Steps::new(store, options);
        if !is_published {
            if !is_first {
                // A failure after `withdraw` leaves the epoch without a snapshot.
                store.require_writable(CATALOG)?;
                store.require_space(&files.snapshot, self.snapshot.size)?;
            }
            let size = Some(self.snapshot.size as usize);
            steps.step(&files.snapshot, size, || {
                self.withdraw(conflict.is_some())?;
                store.send(&files.snapshot, &self.snapshot)
            })?;
            let put = || store.put(&files.metadata, &self.metadata);
            steps.step(&files.metadata, Some(self.metadata.len()), put)?;
        }
        if let Some(ours) = self.parcel.certificate {
            let theirs = certificate(store, epoch)?;
            let theirs = theirs.filter(|it| it.statement().blob_id() == self.snapshot.blob_id);
            let theirs = theirs.map(|it| (it.statement().to_bytes(), it.signatures().to_vec()));
            let statement = *ours.statement();
            steps.merge(
                &files.certificate,
                (statement.to_bytes(), ours.signatures()),
                theirs,
                |all| {
                    Certificate::new(statement, all)
                        .as_ref()
                        .unwrap_or(ours)
                        .to_json()
                },
            )?;
        }
        // A lost catalog does not make a snapshot new. Repairing a snapshot unlists it, and must not lose its mark.
        let is_known = listed.is_some() || is_published && catalog.is_blank();
        let is_new = !is_known || conflict.is_some() || catalog.out_of_order.contains(&epoch);
        if !is_published || listed != Some(self.entry()?) {
            steps.step(CATALOG, None, || self.add_to_catalog(is_new, is_first))?;
        }
        Ok(Published {
            sent: steps.sent,
            replaced: conflict,
        })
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

    /// The entry that the catalog should have. It counts a certificate that is in the store already.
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

    /// Removes whatever announces a snapshot of this epoch, before its file is replaced. With `is_other`, the store has the
    /// snapshot of another blob, and what belongs to that goes, too.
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

    /// Adds the snapshot to the catalog, if all of it is still there. `is_first` if the store had no snapshot of this
    /// epoch, and `is_new` if this snapshot has to be marked when it is not the highest.
    fn add_to_catalog(&self, is_new: bool, is_first: bool) -> Result<(), StoreError> {
        let (store, epoch) = (self.store, self.parcel.epoch);
        let (mut before, mut unlisted) = (store.catalog()?, Catalog::default());
        // If the catalog was lost, the files in the store are listed again. If they cannot be listed, the new catalog begins
        // with this snapshot.
        if before.is_blank() {
            let found = Listing::of(store).map(|there| there.unlisted(&unlisted).0);
            unlisted = found.unwrap_or_default();
            before.add_missing(&unlisted);
        }
        if is_new && before.highest_above(epoch).is_some() {
            store.put(&out_of_order_marker(epoch), &[])?;
        }
        let mut cleared = BTreeSet::new();
        store.update(&mut |catalog| {
            catalog.add_missing(&unlisted);
            let listed = catalog.get(self.parcel.epoch).map(|entry| entry.blob_id);
            if let Some(conflict) = listed.filter(|listed| *listed != self.snapshot.blob_id) {
                return Err(self.conflict_with(conflict));
            }
            if !self.is_published()? {
                return Err(StoreError::Unusable {
                    name: format!("{}/{}", self.store, self.files.snapshot),
                    what: "was changed or removed while it was being published: run the command again when no other process changes the store"
                        .to_owned(),
                });
            }
            catalog.insert(self.entry()?);
            match catalog.highest_above(epoch) {
                // A new highest epoch shows that the lower ones were only published late.
                None if is_first => cleared.append(&mut catalog.out_of_order),
                Some(_) if is_new => _ = catalog.out_of_order.insert(epoch),
                _ => {}
            }
            Ok(())
        })?;
        for epoch in cleared {
            // A leftover marker only keeps its epoch longer.
            let _ = store.remove(&out_of_order_marker(epoch));
        }
        Ok(())
    }
}
