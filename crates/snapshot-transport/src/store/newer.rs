//! Recognizes the files in a store that newer software wrote. They are never replaced or removed.
//!
//! A binary file is newer if it has a later version than this release knows, and a JSON file is
//! newer if it has an unknown field or enum variant. The rows of a snapshot are not read.

use snapshot_file::with_causes;
use snapshot_format::{BlobId, Epoch, InvalidBlobs, InvalidBlobsDecodeError, VersionedDecoder};
use snapshot_trust::{
    BlobMetadata, Certificate, CertificateError, InvalidBlobsCertificate, MAX_DOCUMENT,
};

use super::{Store, StoreError};
use crate::catalog::{Catalog, Files};

/// The number of bytes at the start of a binary file that are read for its version.
const VERSION_PREFIX_LENGTH: usize = 256;

/// One of the [`Files`] of an epoch.
#[derive(Clone, Copy)]
pub(crate) enum EpochFile {
    Snapshot,
    Metadata,
    Certificate,
    /// The list of invalid blobs.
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
            Self::Snapshot | Self::Metadata | Self::List => VERSION_PREFIX_LENGTH,
            Self::Certificate | Self::ListCertificate => MAX_DOCUMENT + 1,
        };
        let bytes = store.read(&name, limit)?.unwrap_or_default();

        // The unknown version or field, if there is one, as text for the error message.
        let unknown = match self {
            Self::Snapshot => newer_snapshot_version(&bytes).map(describe_format_version),
            Self::Metadata => catalog
                .get(epoch)
                .and_then(|entry| newer_metadata_version(&bytes, entry.blob_id)),
            Self::List => newer_list_version(&bytes),
            Self::Certificate => unknown_field(Certificate::from_json(&bytes)),
            Self::ListCertificate => unknown_field(InvalidBlobsCertificate::from_json(&bytes)),
        };
        if let Some(unknown) = unknown {
            return Err(StoreError::Newer { name, unknown });
        }

        // The catalog also records the snapshot's format version. If only that record is newer, the
        // error names the record. The message suggests deleting the named item if it is corrupt, so
        // it must not name a snapshot that may be intact.
        if matches!(self, Self::Snapshot)
            && let Some(version) = catalog.newer_version(epoch)
        {
            return Err(StoreError::Newer {
                name: format!("the record of epoch {epoch} under \"nodes\" in catalog.json"),
                unknown: describe_format_version(version),
            });
        }
        Ok(())
    }
}

/// Checks that this release may remove the files of `epoch`.
///
/// # Errors
///
/// [`StoreError::Newer`] if newer software wrote one of the files. Another error if the store
/// cannot be read.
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

fn describe_format_version(version: u32) -> String {
    format!("format version {version}")
}

/// The snapshot's format version, if the decoder rejects it as too new.
fn newer_snapshot_version(beginning: &[u8]) -> Option<u32> {
    let error = VersionedDecoder::new().push(beginning, |_| {}).err()?;
    error.newer_version()
}

fn newer_metadata_version(beginning: &[u8], blob_id: BlobId) -> Option<String> {
    let version = BlobMetadata::newer_version(beginning, blob_id)?;
    Some(format!("version {version}"))
}

fn newer_list_version(beginning: &[u8]) -> Option<String> {
    match InvalidBlobs::decode(beginning) {
        Err(error @ InvalidBlobsDecodeError::UnknownVersion { got }) if error.is_newer() => {
            Some(format!("version {got}"))
        }
        _ => None,
    }
}

/// Describes the unknown field or enum variant, if that is why a certificate could not be parsed.
fn unknown_field<T>(parsed: Result<T, CertificateError>) -> Option<String> {
    let error = parsed.err()?;
    if !error.is_newer() {
        return None;
    }
    let cause = std::error::Error::source(&error)?;
    Some(with_causes(cause))
}
