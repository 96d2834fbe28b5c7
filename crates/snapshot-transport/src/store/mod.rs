//! The [`Store`] trait, which `publish` and `prune` work with, and its errors.
//!
//! A store has a directory for each epoch, and a *catalog*, the file that lists its snapshots.
//!
//! `bucket` and `directory` implement the trait. `listing` determines a store's contents without
//! the catalog. `newer` recognizes files that a later release wrote.

mod bucket;
mod directory;
mod listing;
mod newer;

use std::fmt::Display;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::time::SystemTime;

use snapshot_file::publish::PublishError;
use snapshot_file::with_causes;
use snapshot_format::{BlobId, Epoch};

pub use self::bucket::BucketStore;
pub use self::directory::DirectoryStore;
pub(crate) use self::listing::{
    Listing, Unlisted, blob_id_of, certificate, entry, valid_signatures,
};
pub(crate) use self::newer::EpochFile;
pub use self::newer::{has_newer_file, require_known_files};
use crate::catalog::{CATALOG, Catalog, MAX_CATALOG};
use crate::remote::web_page_excerpt;

/// A local snapshot file to publish.
#[derive(Clone, Copy, Debug)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Snapshot<'a> {
    pub file: &'a File,
    pub size: u64,
    pub blob_id: BlobId,
}

/// A snapshot that was sent to a store, but is not visible there yet. Calling this commits the
/// file, which replaces any existing file. Dropping it leaves the store unchanged.
pub type Staged<'a> = Box<dyn FnOnce() -> Result<(), StoreError> + 'a>;

/// A directory or bucket that snapshots are published to.
///
/// File names are relative to the store, with `/` between directories. Files are written
/// atomically. `Display` prints the store's path or URL. Each method can be cancelled through the
/// [`Progress`](snapshot_file::Progress) that the store was opened with.
#[expect(
    clippy::missing_errors_doc,
    reason = "each method fails if the store reports an error, or the job is cancelled"
)]
pub trait Store: Display {
    /// Reads up to `limit` bytes from the start of a file. Returns `None` if the file is missing.
    fn read(&self, name: &str, limit: usize) -> Result<Option<Vec<u8>>, StoreError>;

    /// Reads a byte range of a file. Returns fewer bytes if the file ends before the range does.
    fn read_part(&self, name: &str, range: Range<u64>) -> Result<Vec<u8>, StoreError> {
        let beginning = self.read(name, range.end as usize)?.unwrap_or_default();
        let part = beginning.get(range.start as usize..);
        Ok(part.unwrap_or_default().to_vec())
    }

    /// When a file was last written. `None` if it is missing, or the store keeps no times.
    fn modified(&self, _name: &str) -> Result<Option<SystemTime>, StoreError> {
        Ok(None)
    }

    /// Like [`Self::modified`], but prefers a time that a writer cannot set, such as the Unix
    /// `ctime`.
    fn changed(&self, name: &str) -> Result<Option<SystemTime>, StoreError> {
        self.modified(name)
    }

    /// Whether the file `name` equals `snapshot`, as far as the store can check without a download.
    fn holds(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<bool, StoreError>;

    /// Writes a snapshot, and replaces any existing file.
    fn send(&self, name: &str, snapshot: &Snapshot<'_>) -> Result<(), StoreError>;

    /// Does the slow part of [`Self::send`], so that the caller can still decide not to write the
    /// file. By default, all the work is left to the commit.
    fn stage<'s>(
        &'s self,
        name: &'s str,
        snapshot: &'s Snapshot<'_>,
    ) -> Result<Staged<'s>, StoreError> {
        Ok(Box::new(move || self.send(name, snapshot)))
    }

    /// Writes a small file, and replaces any existing file.
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), StoreError>;

    /// Removes a file, if it is there.
    fn remove(&self, name: &str) -> Result<(), StoreError>;

    /// Fails if this user is known to lack the permission to write or remove a file. Dry runs use
    /// this check.
    fn require_writable(&self, _name: &str) -> Result<(), StoreError> {
        Ok(())
    }

    /// Fails if the store is known to have no room for a file of `size` bytes.
    fn require_space(&self, _name: &str, _size: u64) -> Result<(), StoreError> {
        Ok(())
    }

    /// Lists the name and the length in bytes of each file in the epochs' directories. A directory
    /// that this user may not read is listed as `<epoch>/`.
    fn list(&self) -> Result<Vec<(String, u64)>, StoreError>;

    /// Reads the catalog. Returns an empty catalog if the file is missing.
    fn catalog(&self) -> Result<Catalog, StoreError> {
        // The extra byte lets the parser detect a catalog that is too long.
        parse_catalog(self, self.read(CATALOG, MAX_CATALOG + 1)?)
    }

    /// Applies `change` to the catalog, without losing concurrent changes by other writers.
    /// `change` may therefore be called again with a newer catalog. If `change` fails, the catalog
    /// stays as it is. `change` may call the other methods.
    fn update(
        &self,
        change: &mut dyn FnMut(&mut Catalog) -> Result<(), StoreError>,
    ) -> Result<(), StoreError>;

    /// Whether [`Self::update`] makes other writers wait while `change` runs.
    fn has_lock(&self) -> bool {
        false
    }
}

/// Why something could not be published to a store, or removed from it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum StoreError {
    /// An operation on the store failed, or was cancelled.
    #[error("cannot {action} {name}")]
    Io {
        action: &'static str,
        /// The file's full path or URL.
        name: String,
        /// The cause, or what a store on another machine answered.
        source: io::Error,
    },
    #[error(transparent)]
    Write(Box<PublishError>),
    /// A file in the store is invalid or cannot be updated, for example because other writers keep
    /// changing it.
    #[error("{name} {what}")]
    Unusable {
        /// The file's full path or URL.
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
        "another publisher has reserved epoch {epoch} for a different snapshot (blob ID {other}), \
         and is still running or was interrupted: find out which snapshot is right"
    )]
    Reserved { epoch: Epoch, other: BlobId },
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
    /// A later release has published this file, so it is not replaced or removed.
    #[error(
        "newer software wrote {name} ({unknown}), so it stays as it is: use a newer version of \
         this program, or delete it if you know that it is corrupt"
    )]
    Newer {
        name: String,
        /// The version or field that this release does not know.
        unknown: String,
    },
}

impl StoreError {
    /// Whether this is a conflict: the store already has a snapshot, list or certificate that
    /// differs from the one being published.
    #[must_use]
    pub const fn is_verdict(&self) -> bool {
        matches!(
            self,
            Self::Other { .. }
                | Self::Reserved { .. }
                | Self::OtherInvalidBlobs { .. }
                | Self::OtherCertificate { .. }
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

/// Parses the content of the catalog file. Returns an empty catalog if the file is missing, or if
/// it is blank, as it can be after the disk was full.
fn parse_catalog(
    store: &(impl Display + ?Sized),
    document: Option<Vec<u8>>,
) -> Result<Catalog, StoreError> {
    let document = document.unwrap_or_default();
    if document.trim_ascii().is_empty() {
        return Ok(Catalog::default());
    }

    Catalog::from_json(&document).map_err(|error| {
        let web_page_text = web_page_excerpt(&document);
        let what = match web_page_text {
            Some(words) => {
                format!("is a web page ({words:?}): check the URL of the store and of its endpoint")
            }
            None if error.is_newer() => {
                format!("is {error}: leave it as it is, and use a newer version of this program")
            }
            None => format!(
                "is {}; if it is a corrupt catalog, move it aside and run the command again to \
                 rebuild it",
                with_causes(&error)
            ),
        };
        let name = format!("{store}/{CATALOG}");
        StoreError::Unusable { name, what }
    })
}
