//! Recognizes the files in a store that newer software wrote. They are never replaced or removed.
//!
//! Only a file's version or its fields count. The rows of a snapshot are not read.

use snapshot_file::with_causes;
use snapshot_format::{BlobId, Epoch, InvalidBlobs, InvalidBlobsDecodeError, VersionedDecoder};
use snapshot_trust::{
    BlobMetadata, Certificate, CertificateError, InvalidBlobsCertificate, MAX_DOCUMENT,
};

use super::{Store, StoreError};
use crate::catalog::{Catalog, Files};

/// The number of bytes at the start of a binary file that are read for its version.
const BEGINNING: usize = 256;

/// One of the [`Files`] of an epoch.
#[derive(Clone, Copy)]
pub(crate) enum EpochFile {
    Snapshot,
    Metadata,
    Certificate,
    List,
    ListCertificate,
}

impl EpochFile {
    const ALL: [Self; 5] = [
        Self::Snapshot,
        Self::Metadata,
        Self::Certificate,
        Self::List,
        Self::ListCertificate,
    ];

    fn name(self, epoch: Epoch) -> String {
        let files = Files::of(epoch);
        match self {
            Self::Snapshot => files.snapshot,
            Self::Metadata => files.metadata,
            Self::Certificate => files.certificate,
            Self::List => files.list,
            Self::ListCertificate => files.list_certificate,
        }
    }

    /// Fails with [`StoreError::Newer`] if newer software wrote this file of `epoch`.
    pub(crate) fn require_known(
        self,
        store: &dyn Store,
        catalog: &Catalog,
        epoch: Epoch,
    ) -> Result<(), StoreError> {
        let name = self.name(epoch);
        let limit = match self {
            Self::Snapshot | Self::Metadata | Self::List => BEGINNING,
            Self::Certificate | Self::ListCertificate => MAX_DOCUMENT + 1,
        };
        let bytes = store.read(&name, limit)?.unwrap_or_default();

        let unknown = match self {
            Self::Snapshot => snapshot_version(&bytes).map(format_version),
            Self::Metadata => catalog
                .get(epoch)
                .and_then(|entry| metadata_version(&bytes, entry.blob_id)),
            Self::List => list_version(&bytes),
            Self::Certificate => unknown_field(Certificate::from_json(&bytes).err()),
            Self::ListCertificate => {
                unknown_field(InvalidBlobsCertificate::from_json(&bytes).err())
            }
        };
        if let Some(unknown) = unknown {
            return Err(StoreError::Newer { name, unknown });
        }

        // The advice to delete what is corrupt must not name a sound snapshot.
        if let (Self::Snapshot, Some(version)) = (self, catalog.newer_version(epoch)) {
            return Err(StoreError::Newer {
                name: format!("the record of epoch {epoch} under \"nodes\" in catalog.json"),
                unknown: format_version(version),
            });
        }
        Ok(())
    }
}

/// Checks that this release may remove the files of `epoch`.
///
/// # Errors
///
/// [`StoreError::Newer`] if newer software wrote one of them, or if the store cannot be read.
#[doc(hidden)]
pub fn require_known_files(
    store: &dyn Store,
    catalog: &Catalog,
    epoch: Epoch,
) -> Result<(), StoreError> {
    for file in EpochFile::ALL {
        file.require_known(store, catalog, epoch)?;
    }
    Ok(())
}

/// Whether newer software wrote any file of `epoch`.
///
/// # Errors
///
/// If the store cannot be read.
#[doc(hidden)]
pub fn has_newer_file(
    store: &dyn Store,
    catalog: &Catalog,
    epoch: Epoch,
) -> Result<bool, StoreError> {
    match require_known_files(store, catalog, epoch) {
        Ok(()) => Ok(false),
        Err(StoreError::Newer { .. }) => Ok(true),
        Err(error) => Err(error),
    }
}

fn format_version(version: u32) -> String {
    format!("format version {version}")
}

fn snapshot_version(beginning: &[u8]) -> Option<u32> {
    let error = VersionedDecoder::new().push(beginning, |_| {}).err()?;
    error.newer_version()
}

fn metadata_version(beginning: &[u8], blob_id: BlobId) -> Option<String> {
    let version = BlobMetadata::newer_version(beginning, blob_id)?;
    Some(format!("version {version}"))
}

fn list_version(beginning: &[u8]) -> Option<String> {
    match InvalidBlobs::decode(beginning) {
        Err(error @ InvalidBlobsDecodeError::UnknownVersion { got }) if error.is_newer() => {
            Some(format!("version {got}"))
        }
        _ => None,
    }
}

fn unknown_field(error: Option<CertificateError>) -> Option<String> {
    let error = error.filter(CertificateError::is_newer)?;
    let cause = std::error::Error::source(&error)?;
    Some(with_causes(cause))
}
