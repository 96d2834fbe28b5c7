//! Writes an epoch's small files, the list of invalid blobs and the certificates, and records
//! every written file for the result.

use serde::Serialize;
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_trust::{Certificate, InvalidBlobsCertificate, KeyedSignature, MAX_DOCUMENT};

use crate::catalog::{Catalog, Files};
use crate::store::{EpochFile, Store, StoreError, valid_signatures};

/// A file that was written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Sent {
    /// Its name in the store.
    pub name: String,
    /// Its length in bytes. `None` for the catalog, which other processes may also change.
    pub size: Option<u64>,
}

/// Writes files to a store, and records them in `sent`. In a dry run, it only records them.
pub(super) struct StoreWriter<'a> {
    store: &'a dyn Store,
    dry_run: bool,
    pub(super) sent: Vec<Sent>,
}

impl<'a> StoreWriter<'a> {
    pub(super) fn new(store: &'a dyn Store, dry_run: bool) -> Self {
        Self {
            store,
            dry_run,
            sent: Vec::new(),
        }
    }

    /// Calls `write`, which writes the file `name`, unless this is a dry run.
    pub(super) fn write_file(
        &mut self,
        name: &str,
        size: Option<usize>,
        write: impl FnOnce() -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        self.store.require_writable(name)?;
        if !self.dry_run {
            write()?;
        }
        self.sent.push(Sent {
            name: name.to_owned(),
            size: size.map(|size| size as u64),
        });
        Ok(())
    }

    /// Writes the files of a list of invalid blobs, but not its entry in the catalog. Replaces any
    /// other list.
    pub(super) fn send_list(
        &mut self,
        catalog: &Catalog,
        list: &InvalidBlobs,
        certificate: Option<&InvalidBlobsCertificate>,
    ) -> Result<(), StoreError> {
        let store = self.store;
        let files = Files::of(list.epoch());
        let encoded = list.encode();

        let is_published = has_content(store, &files.list, &encoded)?;
        if !is_published {
            EpochFile::List.require_known(store, catalog, list.epoch())?;
        }
        if !is_published || certificate.is_some() {
            EpochFile::ListCertificate.require_known(store, catalog, list.epoch())?;
        }

        let mut stored_certificate = list_certificate(store, list.epoch())?;
        // The certificate of another list is not merged, and is removed with that list.
        let certifies_other_list = stored_certificate
            .as_ref()
            .is_some_and(|stored| stored.statement().invalid_blobs != list.digest());
        if certifies_other_list {
            stored_certificate = None;
        }

        if !is_published {
            self.write_file(&files.list, Some(encoded.len()), || {
                if certifies_other_list {
                    store.remove(&files.list_certificate)?;
                }
                store.put(&files.list, &encoded)
            })?;
        }

        if let Some(ours) = certificate {
            self.send_list_certificate(&files.list_certificate, ours, stored_certificate.as_ref())?;
        }
        Ok(())
    }

    /// Writes our certificate of a list to the file `name`, merged with the `stored` certificate.
    fn send_list_certificate(
        &mut self,
        name: &str,
        ours: &InvalidBlobsCertificate,
        stored: Option<&InvalidBlobsCertificate>,
    ) -> Result<(), StoreError> {
        let signatures = Signed::of_list(ours).merge(stored.map(Signed::of_list));
        let merged = InvalidBlobsCertificate::new(*ours.statement(), signatures);
        let json = merged.as_ref().unwrap_or(ours).to_json();
        self.put_if_changed(name, &json)
    }

    pub(super) fn put_if_changed(&mut self, name: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let store = self.store;
        if has_content(store, name, bytes)? {
            return Ok(());
        }
        self.write_file(name, Some(bytes.len()), || store.put(name, bytes))
    }
}

/// The parts that the certificates of snapshots and of lists have in common.
pub(super) struct Signed<'a> {
    statement: Vec<u8>,
    signatures: &'a [KeyedSignature],
}

impl<'a> Signed<'a> {
    pub(super) fn of_snapshot(certificate: &'a Certificate) -> Self {
        Self {
            statement: certificate.statement().to_bytes().to_vec(),
            signatures: certificate.signatures(),
        }
    }

    pub(super) fn of_list(certificate: &'a InvalidBlobsCertificate) -> Self {
        Self {
            statement: certificate.statement().to_bytes().to_vec(),
            signatures: certificate.signatures(),
        }
    }

    /// Whether `stored` is a valid certificate of another statement.
    pub(super) fn conflicts_with(&self, stored: &Signed<'_>) -> bool {
        stored.statement != self.statement
            && !valid_signatures(&stored.statement, stored.signatures).is_empty()
    }

    /// The signatures from either certificate that are valid for this statement.
    pub(super) fn merge(&self, stored: Option<Signed<'_>>) -> Vec<KeyedSignature> {
        let stored_signatures = stored.map(|stored| stored.signatures).unwrap_or_default();
        let all = self.signatures.iter().chain(stored_signatures);
        valid_signatures(&self.statement, all)
    }
}

/// The stored certificate of the list of `epoch`, unless it is missing or corrupt.
pub(super) fn list_certificate(
    store: &dyn Store,
    epoch: Epoch,
) -> Result<Option<InvalidBlobsCertificate>, StoreError> {
    let json = store.read(&Files::of(epoch).list_certificate, MAX_DOCUMENT + 1)?;
    Ok(json.and_then(|json| InvalidBlobsCertificate::from_json(&json).ok()))
}

/// Whether a small file has exactly these bytes.
pub(super) fn has_content(
    store: &dyn Store,
    name: &str,
    expected: &[u8],
) -> Result<bool, StoreError> {
    // Reading one byte more shows whether the file is longer.
    Ok(store.read(name, expected.len() + 1)?.as_deref() == Some(expected))
}
