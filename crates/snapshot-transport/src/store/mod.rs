//! The `Store` trait, its bucket and directory implementations, and `Listing`, which rebuilds a
//! lost or corrupt catalog from the files in a store.

mod bucket;
mod directory;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::time::SystemTime;

use snapshot_file::publish::PublishError;
use snapshot_file::with_causes;
use snapshot_format::{BlobId, Epoch, InvalidBlobs};
use snapshot_trust::{Attestation, BlobMetadata, Certificate, KeyedSignature, MAX_DOCUMENT};

pub use self::bucket::BucketStore;
pub use self::directory::DirectoryStore;
use crate::catalog::{
    CATALOG, Catalog, CatalogEntry, Files, MAX_CATALOG, MAX_LIST, MAX_METADATA, out_of_order_marker,
};
use crate::remote::words;

/// A snapshot, which is all of a file.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Snapshot<'a> {
    pub file: &'a File,
    pub size: u64,
    pub blob_id: BlobId,
}

/// A place for files. Their names are relative to it, with `/` between directories. A file appears
/// whole or not at all. `Display` shows the place as an operator names it. Its
/// [`Progress`](snapshot_file::Progress) can cancel each method.
#[expect(
    clippy::missing_errors_doc,
    reason = "each method fails if the store does not do it, or the job is cancelled"
)]
pub trait Store: Display {
    /// Reads the first `limit` bytes of a file, if it is there.
    fn read(&self, name: &str, limit: usize) -> Result<Option<Vec<u8>>, StoreError>;

    /// Reads the bytes `range` of a file, or those of them that it has.
    fn read_part(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, StoreError> {
        let beginning = self.read(name, range.end as usize)?.unwrap_or_default();
        let part = beginning.get(range.start as usize..);
        Ok(part.unwrap_or_default().to_vec())
    }

    /// When a file was last written. `None` if it is missing, or the store keeps no times.
    fn modified(&self, _name: &str) -> Result<Option<SystemTime>, StoreError> {
        Ok(None)
    }

    /// As [`Self::modified`], but a time that the writer cannot set, if the store keeps one.
    fn changed(&self, name: &str) -> Result<Option<SystemTime>, StoreError> {
        self.modified(name)
    }

    /// Whether a file is this snapshot, as far as can be told without a download.
    fn holds(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<bool, StoreError>;

    /// Writes a snapshot, in place of what is there.
    fn send(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<(), StoreError>;

    /// Writes a small file, in place of what is there.
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError>;

    /// Removes a file, if it is there.
    fn remove(&self, name: &str) -> Result<(), StoreError>;

    /// Fails if this user is known to lack the permission to write or remove a file. For dry runs.
    fn require_writable(&self, _name: &str) -> Result<(), StoreError> {
        Ok(())
    }

    /// Fails if the store is known to have no room for a file of `size` bytes.
    fn require_space(&self, _name: &str, _size: u64) -> Result<(), StoreError> {
        Ok(())
    }

    /// The names of all files in directories whose name is a number, and their lengths in bytes. A
    /// directory that this user may not read is listed as `<epoch>/`.
    fn list(&self) -> Result<Vec<(String, u64)>, StoreError>;

    /// Reads the catalog. A store that has none is empty.
    fn catalog(&self) -> Result<Catalog, StoreError> {
        parse_catalog(self, self.read(CATALOG, MAX_CATALOG + 1)?)
    }

    /// Changes the catalog and loses no change that others make at the same time: `change` may be
    /// called again with a newer catalog. If it fails, the catalog stays as it is.
    fn update(
        &self,
        change: &mut dyn FnMut(&mut Catalog) -> Result<(), StoreError>,
    ) -> Result<(), StoreError>;
}

/// Why something could not be published to a store, or removed from it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum StoreError {
    /// The store did not do what it was asked, or the job was cancelled.
    #[error("cannot {action} {name}")]
    Io {
        action: &'static str,
        /// The file, with its store.
        name: String,
        /// The cause, or what a store on another machine answered.
        source: io::Error,
    },
    #[error(transparent)]
    Write(Box<PublishError>),
    /// A file of the store is not what it should be, or others change it meanwhile.
    #[error("{name} {what}")]
    Unusable {
        /// The file, with its store.
        name: String,
        /// What is wrong with it, and what to do.
        what: String,
    },
    #[error(
        "the store already has a different snapshot of epoch {epoch} (blob ID {there}, this one is \
         {ours}): compare the two files, which may differ only in their framing"
    )]
    Other {
        epoch: Epoch,
        there: BlobId,
        ours: BlobId,
    },
    #[error(
        "the store already has a different list of invalid blobs for epoch {epoch}: compare the \
         two lists"
    )]
    OtherInvalidBlobs { epoch: Epoch },
    #[error(
        "{name} in the store is a valid certificate of a different statement: check the network in \
         both certificates"
    )]
    OtherCertificate { name: String },
}

impl StoreError {
    /// Whether the store was read, and disagrees with what was to be published.
    #[must_use]
    pub const fn is_verdict(&self) -> bool {
        matches!(
            self,
            Self::Other { .. } | Self::OtherInvalidBlobs { .. } | Self::OtherCertificate { .. }
        )
    }

    /// Whether the disk or the quota is full.
    pub(crate) fn is_full(&self) -> bool {
        match self {
            Self::Io { source, .. } => source.kind() == io::ErrorKind::StorageFull,
            Self::Write(error) => matches!(**error, PublishError::DiskFull { .. }),
            _ => false,
        }
    }
}

impl From<PublishError> for StoreError {
    fn from(error: PublishError) -> Self {
        Self::Write(Box::new(error))
    }
}

/// Parses a catalog. A store without one is empty, and a full disk can leave a blank one.
fn parse_catalog(
    store: &(impl Display + ?Sized),
    document: Option<Vec<u8>>,
) -> Result<Catalog, StoreError> {
    let document = document.filter(|it| !it.trim_ascii().is_empty());
    let Some(document) = document else {
        return Ok(Catalog::default());
    };
    Catalog::from_json(&document).map_err(|error| StoreError::Unusable {
        name: format!("{store}/{CATALOG}"),
        what: match words(&document) {
            Some(words) => {
                format!("is a web page ({words:?}): check the URL of the store and of its endpoint")
            }
            None => format!(
                "is {}; if it is a corrupt catalog, move it aside and run the command again to \
                 rebuild it",
                with_causes(&error)
            ),
        },
    })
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
        let epoch = |name: &String| name.split('/').next()?.parse().ok();
        self.lengths.keys().filter_map(epoch).collect()
    }

    /// The epochs that have the files of a snapshot and its certificate. Their content is not read.
    pub(crate) fn epochs_with_certificate(&self) -> impl DoubleEndedIterator<Item = Epoch> {
        self.epochs().into_iter().filter(|epoch| {
            let files = Files::of(*epoch);
            self.has(&files.certificate) && self.has(&files.snapshot)
        })
    }

    /// Whether a snapshot has its full length and its metadata, which is sent after it.
    pub(crate) fn is_complete(&self, entry: &CatalogEntry) -> bool {
        self.has(&Files::of(entry.epoch).metadata) && self.has_full_length(entry)
    }

    /// Whether the file of a snapshot has the length that the catalog says.
    pub(crate) fn has_full_length(&self, entry: &CatalogEntry) -> bool {
        self.lengths.get(&Files::of(entry.epoch).snapshot) == Some(&entry.size)
    }

    /// Finds the complete snapshots and lists of invalid blobs that `catalog` lacks, by reading
    /// their metadata. Also returns the epochs that cannot be read, which must not hide the others.
    pub(crate) fn unlisted(&self, catalog: &Catalog) -> (Catalog, BTreeMap<Epoch, StoreError>) {
        let (mut unlisted, mut unreadable) = (Catalog::default(), BTreeMap::new());
        for epoch in self.epochs() {
            if let Err(error) = self.add_unlisted(epoch, catalog, &mut unlisted) {
                unreadable.insert(epoch, error);
            }
        }
        (unlisted, unreadable)
    }

    fn add_unlisted(
        &self,
        epoch: Epoch,
        catalog: &Catalog,
        unlisted: &mut Catalog,
    ) -> Result<(), StoreError> {
        if catalog.get(epoch).is_none() && self.has(&out_of_order_marker(epoch)) {
            unlisted.out_of_order.insert(epoch);
        }
        if catalog.get(epoch).is_none()
            && self.has(&Files::of(epoch).metadata)
            && let Some(metadata) = self.metadata(epoch)?
        {
            let certificate = certificate(self.store, epoch)?;
            let entry = entry(epoch, &metadata, certificate.as_ref());
            if self.is_complete(&entry) {
                unlisted.insert(entry);
            }
        }
        let list = Files::of(epoch).list;
        if catalog.invalid_blobs(epoch).is_none() && self.has(&list) {
            let list = self.store.read(&list, MAX_LIST + 1)?;
            if let Some(list) = list.and_then(|list| InvalidBlobs::decode(&list).ok()) {
                unlisted.insert_invalid_blobs(epoch, list.digest());
            }
        }
        Ok(())
    }

    /// The metadata of an epoch's snapshot, unless it is missing or damaged.
    pub(crate) fn metadata(&self, epoch: Epoch) -> Result<Option<BlobMetadata>, StoreError> {
        let bytes = self
            .store
            .read(&Files::of(epoch).metadata, MAX_METADATA + 1)?;
        Ok(bytes.and_then(|bytes| BlobMetadata::from_bytes(&bytes, blob_id_of(&bytes)?).ok()))
    }
}

/// The certificate of an epoch's snapshot in a store, with its valid signatures only. `None` if it
/// is missing, corrupt or an attestation.
pub(crate) fn certificate(
    store: &dyn Store,
    epoch: Epoch,
) -> Result<Option<Certificate>, StoreError> {
    let document = store.read(&Files::of(epoch).certificate, MAX_DOCUMENT + 1)?;
    let document = document.filter(|it| serde_json::from_slice::<Attestation>(it).is_err());
    let certificate = document.and_then(|document| Certificate::from_json(&document).ok());
    Ok(certificate.and_then(|it| {
        let valid = valid_signatures(&it.statement().to_bytes(), it.signatures());
        Certificate::new(*it.statement(), valid).ok()
    }))
}

/// The `signatures` that match `statement` and their own key, sorted, one per key. Only a committee
/// gives them a weight.
pub(crate) fn valid_signatures<'a>(
    statement: &[u8],
    signatures: impl IntoIterator<Item = &'a KeyedSignature>,
) -> Vec<KeyedSignature> {
    let mut signatures: BTreeSet<KeyedSignature> = signatures.into_iter().copied().collect();
    signatures.retain(|it| {
        it.public_key.validate().is_ok() && it.public_key.verify(statement, &it.signature).is_ok()
    });
    signatures.into_iter().collect()
}

/// The catalog's entry of a snapshot with this metadata and, if the store has one, this
/// certificate.
pub(crate) fn entry(
    epoch: Epoch,
    metadata: &BlobMetadata,
    certificate: Option<&Certificate>,
) -> CatalogEntry {
    let blob_id = metadata.blob_id();
    let signed = certificate
        .filter(|it| !it.signatures().is_empty())
        .map(Certificate::statement);
    CatalogEntry {
        epoch,
        size: metadata.length(),
        blob_id,
        n_shards: metadata.shards().get(),
        certified: signed.is_some_and(|it| it.epoch == epoch && it.blob_id() == blob_id),
    }
}

/// The blob ID that metadata begins with.
pub(crate) fn blob_id_of(metadata: &[u8]) -> Option<BlobId> {
    metadata.first_chunk().copied().map(BlobId::new)
}
