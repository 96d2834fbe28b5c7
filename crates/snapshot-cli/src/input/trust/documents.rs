//! Reads the JSON files of certificates and committees.

use std::fs::File;
use std::path::Path;

use snapshot_format::Epoch;
use snapshot_trust::{
    Certificate, CertificateError, Committee, InvalidBlobsCertificate, MAX_DOCUMENT, Network,
};

use crate::advice::file_kind::{FileKind, read_limited};
use crate::error::{Cause, CliError, FailureKind, Result};

/// How to read one kind of certificate: for a snapshot, or for a list of invalid blobs. `C` is the
/// parsed type.
pub(super) struct CertificateKind<C> {
    file_kind: FileKind,
    parse: fn(&[u8]) -> Result<C, CertificateError>,
}

pub(super) const SNAPSHOT_CERTIFICATE: CertificateKind<Certificate> = CertificateKind {
    file_kind: FileKind::Certificate,
    parse: Certificate::from_json,
};

pub(super) const LIST_CERTIFICATE: CertificateKind<InvalidBlobsCertificate> = CertificateKind {
    file_kind: FileKind::ListCertificate,
    parse: InvalidBlobsCertificate::from_json,
};

impl<C> CertificateKind<C> {
    /// Reads the certificate at `path`. Its signatures are not checked.
    pub(super) fn read(&self, path: &Path) -> Result<C> {
        let document = read_document(path, self.file_kind)?;
        (self.parse)(&document)
            .map_err(|error| unusable(path, error).expecting(path, self.file_kind))
    }
}

/// Whether the certificate at `path` is about a list of invalid blobs, not about a snapshot.
pub(crate) fn is_about_list(path: &Path) -> bool {
    LIST_CERTIFICATE.read(path).is_ok()
}

pub(crate) fn read_committee(path: &Path) -> Result<Committee> {
    let document = read_document(path, FileKind::Committee)?;
    Committee::from_json(&document).map_err(|error| {
        // Give specific advice if the file is the unedited output of Walrus's client. Only the
        // success of parsing matters, so the network and epoch are arbitrary.
        match Committee::from_walrus_info(&document, Network::MAINNET, Epoch(0)) {
            Ok(_) => unusable(
                path,
                "`walrus info committee --json` does not print the network and epoch: add them as \
                 shown in docs/certificates.md",
            ),
            Err(_) => unusable(path, error).expecting(path, FileKind::Committee),
        }
    })
}

pub(super) fn read_document(path: &Path, kind: FileKind) -> Result<Vec<u8>> {
    File::open(path)
        .and_then(|file| read_limited(file, MAX_DOCUMENT, kind))
        .map_err(|error| unusable(path, error).expecting(path, kind))
}

pub(crate) fn unusable(path: &Path, cause: impl Into<Cause>) -> CliError {
    CliError::new(FailureKind::Trust, cause).context(format_args!("cannot use {}", path.display()))
}
