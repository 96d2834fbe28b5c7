//! Determines a store's contents from its files, instead of from its *catalog*, the file that lists
//! the store's snapshots. This is how a lost or corrupt catalog is rebuilt.
//!
//! Each epoch has a directory with its [`Files`]: the snapshot, its blob metadata, the list of
//! invalid blobs, and *certificates*, in which nodes have signed a statement about the snapshot or
//! the list. Reads go one byte past a file's size limit, so that an oversized file is not mistaken
//! for a shorter one.

use std::collections::{BTreeMap, BTreeSet};

use snapshot_format::{BlobId, Epoch, InvalidBlobs};
use snapshot_trust::{Attestation, BlobMetadata, Certificate, KeyedSignature, MAX_DOCUMENT};

use super::{Store, StoreError};
use crate::catalog::{Catalog, CatalogEntry, Files, MAX_LIST, MAX_METADATA, out_of_order_marker};

/// The contents of a store that are missing from its catalog.
pub(crate) struct Unlisted {
    /// The missing entries: complete snapshots, lists of invalid blobs, and the epochs that were
    /// published out of order, that is, after a higher epoch.
    pub(crate) found: Catalog,
    /// The error for each epoch that cannot be read. Such an error does not stop the search.
    pub(crate) unreadable: BTreeMap<Epoch, StoreError>,
}

/// The files of a store by their names, with their lengths in bytes.
pub(crate) struct Listing<'a> {
    pub(crate) store: &'a dyn Store,
    lengths: BTreeMap<String, u64>,
}

impl<'a> Listing<'a> {
    pub(crate) fn of(store: &'a dyn Store) -> Result<Self, StoreError> {
        let lengths = store.list()?.into_iter().collect();
        Ok(Self { store, lengths })
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.lengths.contains_key(name)
    }

    /// The epochs that have a directory.
    pub(crate) fn epochs(&self) -> BTreeSet<Epoch> {
        let epoch_of = |name: &String| name.split('/').next()?.parse().ok();
        self.lengths.keys().filter_map(epoch_of).collect()
    }

    /// The epochs that have the files of a snapshot and its certificate. Their content is not read.
    pub(crate) fn epochs_with_certificate(&self) -> impl DoubleEndedIterator<Item = Epoch> {
        self.epochs().into_iter().filter(|epoch| {
            let files = Files::of(*epoch);
            self.has(&files.certificate) && self.has(&files.snapshot)
        })
    }

    /// Whether the snapshot of `entry` was published completely: its file has the full length, and
    /// its metadata file, which is uploaded afterwards, exists.
    pub(crate) fn is_complete(&self, entry: &CatalogEntry) -> bool {
        self.has(&Files::of(entry.epoch).metadata) && self.has_full_length(entry)
    }

    /// Whether the file of a snapshot has the length that the catalog says.
    pub(crate) fn has_full_length(&self, entry: &CatalogEntry) -> bool {
        self.lengths.get(&Files::of(entry.epoch).snapshot) == Some(&entry.size)
    }

    /// Finds what `catalog` is missing, by reading the small files of each epoch.
    pub(crate) fn unlisted(&self, catalog: &Catalog) -> Unlisted {
        let mut found = Catalog::default();
        let mut unreadable = BTreeMap::new();
        for epoch in self.epochs() {
            if let Err(error) = self.add_unlisted(epoch, catalog, &mut found) {
                unreadable.insert(epoch, error);
            }
        }
        Unlisted { found, unreadable }
    }

    /// Adds entries to `found` for the files of `epoch` that `catalog` does not list.
    fn add_unlisted(
        &self,
        epoch: Epoch,
        catalog: &Catalog,
        found: &mut Catalog,
    ) -> Result<(), StoreError> {
        if catalog.get(epoch).is_none() {
            if self.has(&out_of_order_marker(epoch)) {
                found.out_of_order.insert(epoch);
            }
            if let Some(entry) = self.complete_entry(epoch)? {
                found.insert(entry);
            }
        }

        if catalog.invalid_blobs(epoch).is_none()
            && let Some(list) = self.invalid_blobs(epoch)?
        {
            found.insert_invalid_blobs(epoch, list.digest());
        }
        Ok(())
    }

    /// Builds a catalog entry from the files of `epoch`. `None` if its snapshot is incomplete.
    fn complete_entry(&self, epoch: Epoch) -> Result<Option<CatalogEntry>, StoreError> {
        if !self.has(&Files::of(epoch).metadata) {
            return Ok(None);
        }
        let Some(metadata) = self.metadata(epoch)? else {
            return Ok(None);
        };

        let certificate = certificate(self.store, epoch)?;
        let entry = entry(epoch, &metadata, certificate.as_ref());
        Ok(self.is_complete(&entry).then_some(entry))
    }

    /// The list of invalid blobs of `epoch`, unless it is missing or corrupt.
    fn invalid_blobs(&self, epoch: Epoch) -> Result<Option<InvalidBlobs>, StoreError> {
        let name = Files::of(epoch).list;
        if !self.has(&name) {
            return Ok(None);
        }
        let bytes = self.store.read(&name, MAX_LIST + 1)?;
        Ok(bytes.and_then(|bytes| InvalidBlobs::decode(&bytes).ok()))
    }

    /// The metadata of an epoch's snapshot, unless it is missing or corrupt.
    pub(crate) fn metadata(&self, epoch: Epoch) -> Result<Option<BlobMetadata>, StoreError> {
        let name = Files::of(epoch).metadata;
        let Some(bytes) = self.store.read(&name, MAX_METADATA + 1)? else {
            return Ok(None);
        };
        let Some(blob_id) = blob_id_of(&bytes) else {
            return Ok(None);
        };
        Ok(BlobMetadata::from_bytes(&bytes, blob_id).ok())
    }
}

/// Reads the certificate of an epoch's snapshot, and drops its invalid signatures. Returns `None`
/// if the file is missing or corrupt, or is only an attestation, which a single node has signed.
pub(crate) fn certificate(
    store: &dyn Store,
    epoch: Epoch,
) -> Result<Option<Certificate>, StoreError> {
    let name = Files::of(epoch).certificate;
    let Some(document) = store.read(&name, MAX_DOCUMENT + 1)? else {
        return Ok(None);
    };
    // `Certificate::from_json` would also accept an attestation.
    let is_attestation = serde_json::from_slice::<Attestation>(&document).is_ok();
    if is_attestation {
        return Ok(None);
    }
    let Ok(stored) = Certificate::from_json(&document) else {
        return Ok(None);
    };

    let statement = *stored.statement();
    let signatures = valid_signatures(&statement.to_bytes(), stored.signatures());
    Ok(Certificate::new(statement, signatures).ok())
}

/// Returns those `signatures` that are valid for `statement` under the public key that they carry.
/// The result is sorted, and has one signature per key. This does not check that the keys belong to
/// the committee.
pub(crate) fn valid_signatures<'a>(
    statement: &[u8],
    signatures: impl IntoIterator<Item = &'a KeyedSignature>,
) -> Vec<KeyedSignature> {
    let mut signatures: BTreeSet<KeyedSignature> = signatures.into_iter().copied().collect();
    signatures.retain(|keyed| {
        let key = &keyed.public_key;
        key.validate().is_ok() && key.verify(statement, &keyed.signature).is_ok()
    });
    signatures.into_iter().collect()
}

/// Builds the catalog entry of a snapshot from its metadata and its certificate, if it has one.
pub(crate) fn entry(
    epoch: Epoch,
    metadata: &BlobMetadata,
    certificate: Option<&Certificate>,
) -> CatalogEntry {
    let blob_id = metadata.blob_id();
    let certified = certificate.is_some_and(|certificate| {
        let statement = certificate.statement();
        let is_signed = !certificate.signatures().is_empty();
        is_signed && statement.epoch == epoch && statement.blob_id() == blob_id
    });
    CatalogEntry {
        epoch,
        size: metadata.length(),
        blob_id,
        n_shards: metadata.shards().get(),
        certified,
    }
}

/// Reads the blob ID at the start of encoded `metadata`. `None` if `metadata` is too short.
pub(crate) fn blob_id_of(metadata: &[u8]) -> Option<BlobId> {
    metadata.first_chunk().copied().map(BlobId::new)
}
