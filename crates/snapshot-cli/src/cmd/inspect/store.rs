//! `inspect STORE`: lists the snapshots of a store. Only the store's *catalog* is read, which is
//! the index file `catalog.json`.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use serde::Serialize;
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::{
    Catalog, CatalogEntry, FetchError, Location, ignored_settings, read_catalog,
};

use crate::advice::file_kind::{FileKind, Link};
use crate::error::{CliError, FailureKind, Result};
use crate::interrupt::cancellable_progress;
use crate::output::{Column, Output, TextTable, or_dash, write_prose};

#[derive(Serialize)]
#[serde(tag = "type", rename = "store")]
struct StoreListing {
    location: String,
    /// Always false: no snapshot is downloaded.
    verified: bool,
    snapshots: Vec<ListedSnapshot>,
}

#[derive(Serialize)]
struct ListedSnapshot {
    epoch: Epoch,
    /// The format version. The catalog records it only for snapshots from `publish --config`.
    version: Option<u32>,
    size: u64,
    blob_id: BlobId,
    n_shards: u16,
    invalid_blobs: Option<InvalidBlobsDigest>,
    certificate: bool,
}

/// The store that `path` names; `None` for any other input.
pub(super) fn location_of(path: &Path) -> Result<Option<Location>> {
    if path.is_dir() && FileKind::of(path) == Some(FileKind::Store) {
        return Ok(Some(Location::Directory(path.to_path_buf())));
    }
    let is_store_url = Link::parse(path).is_some_and(|link| !link.is_file());
    if !is_store_url {
        return Ok(None);
    }

    let location: Location = path.to_string_lossy().parse().map_err(CliError::usage)?;
    match location {
        aggregator @ Location::Walrus(_) => Err(CliError::usage(format!(
            "{aggregator} is a Walrus aggregator, which has no catalog: pass the URL of a store"
        ))),
        store => Ok(Some(store)),
    }
}

pub(super) fn list(store: &Location, out: &mut Output) -> Result<()> {
    out.warn_all(ignored_settings(store));
    let catalog =
        read_catalog(store, &cancellable_progress()).map_err(|error| unreadable(store, error))?;
    out.result(&StoreListing {
        location: store.to_string(),
        verified: false,
        snapshots: catalog
            .entries()
            .map(|entry| ListedSnapshot::new(entry, &catalog))
            .collect(),
    })
}

fn unreadable(store: &Location, error: FetchError) -> CliError {
    let failure = match error {
        // This error's message describes a failed download from several mirrors. Here the store is
        // the only source, so only its reason is shown.
        FetchError::Nothing { mut sources } if !sources.is_empty() => {
            CliError::new(FailureKind::Transport, sources.remove(0).reason)
        }
        error => CliError::new(FailureKind::Transport, error),
    };
    failure
        .context(format_args!("cannot list the store {store}"))
        .advise("check that this is the location that `publish` writes to, or ask its operator")
}

impl ListedSnapshot {
    fn new(entry: &CatalogEntry, catalog: &Catalog) -> Self {
        let epoch = entry.epoch;
        // The catalog keeps format versions that are too new for this program in a separate place.
        let known_version = catalog.origin(epoch).map(|origin| origin.version.number());
        Self {
            epoch,
            version: catalog.newer_version(epoch).or(known_version),
            size: entry.size,
            blob_id: entry.blob_id,
            n_shards: entry.n_shards,
            invalid_blobs: catalog.invalid_blobs(epoch),
            certificate: entry.certified,
        }
    }
}

impl Display for StoreListing {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "only the store's catalog was read: nothing is verified\n"
        )?;
        if self.snapshots.is_empty() {
            return writeln!(f, "it lists no snapshot");
        }

        let mut text = TextTable::new(
            "  ",
            &[
                Column::Right("epoch", 5),
                Column::Right("version", 7),
                Column::Right("bytes", 12),
                Column::Left("blob ID", 43),
                Column::Right("shards", 6),
                Column::Left("list", 4),
                Column::Left("certificate", 0),
            ],
        );
        for snapshot in &self.snapshots {
            text.push(&[
                &snapshot.epoch,
                &or_dash(snapshot.version),
                &snapshot.size,
                &snapshot.blob_id,
                &snapshot.n_shards,
                &yes_or_no(snapshot.invalid_blobs.is_some()),
                &yes_or_no(snapshot.certificate),
            ]);
        }
        if text.fits() {
            return text.fmt(f);
        }
        for snapshot in &self.snapshots {
            snapshot.fmt(f)?;
        }
        Ok(())
    }
}

/// The entry for a terminal that is too narrow for the table.
impl Display for ListedSnapshot {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "epoch {}: blob ID {}", self.epoch, self.blob_id)?;
        let version = self.version.map(|version| format!("version {version}, "));
        write_prose!(
            f,
            "  {}{} bytes, {} shards, list: {}, certificate: {}",
            version.unwrap_or_default(),
            self.size,
            self.n_shards,
            yes_or_no(self.invalid_blobs.is_some()),
            yes_or_no(self.certificate)
        )
    }
}

const fn yes_or_no(is_listed: bool) -> &'static str {
    if is_listed { "yes" } else { "no" }
}
