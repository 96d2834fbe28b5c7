//! Counts the blobs whose metadata was in the lost part of a WAL.
//!
//! A node's recovery skips each blob whose slivers it has (Walrus's `node_recovery.rs`), so it does
//! not fetch that metadata again. The operator must therefore learn of the loss.
//!
//! The lost writes cannot be read, but other rows show that a blob had metadata: its flag
//! `is_metadata_stored`, and its slivers, which a node accepts only after the metadata. The flag is
//! often lost with the metadata, so both are needed.

use std::iter::Peekable;
use std::path::Path;
use std::sync::OnceLock;

use rocksdb::{DBRecoveryMode, IteratorMode, ReadOptions};
use rocksdb_logs::{Family, Manifest};
use snapshot_file::{Progress, with_causes};
use snapshot_format::BlobId;
use tempfile::TempDir;

use super::state::METADATA;
use super::subset::subset;
use crate::database::node_state::open_families;
use crate::database::{Logs, OpenError, ReadOnlyDb};

/// The column families of the primary and the secondary slivers of the shard that has flushed last.
/// Every shard has a pair of slivers of each blob, so one shard is enough.
pub(super) fn sliver_families(manifest: &Manifest) -> Option<[String; 2]> {
    let pairs = manifest.families.values().filter_map(|primary| {
        let shard = primary.name.strip_suffix("/primary-slivers")?;
        let secondary = manifest.family(&format!("{shard}/secondary-slivers"))?;
        Some([primary, secondary])
    });
    let newest_file = |family: &Family| family.tables.keys().next_back().copied();
    let pair = pairs.max_by_key(|pair| pair.map(newest_file).into_iter().max())?;
    Some(pair.map(|family| family.name.clone()))
}

/// The slivers of one shard that were written since `metadata` last flushed.
///
/// A shard can have a terabyte of slivers. So RocksDB gets a copy of the manifest without the older
/// SST files, whose blobs cannot have lost their metadata.
#[derive(Debug)]
pub(super) struct RecentSlivers {
    /// `None` if the node has no shard, or after a `failure`.
    opened: Option<OpenSlivers>,
    /// Why some slivers could not be read. That makes the count too low, but is no obstacle.
    failure: OnceLock<String>,
}

#[derive(Debug)]
struct OpenSlivers {
    db: ReadOnlyDb,
    families: [String; 2],
    /// The directory of `db`. It must be dropped after `db`.
    _links: TempDir,
}

impl RecentSlivers {
    /// Opens the slivers of the database in `path`. An extract in `logs` must have the keys of the
    /// [`sliver_families`].
    pub(super) fn open(
        path: &Path,
        manifest: &Manifest,
        logs: &Logs<'_>,
        mode: DBRecoveryMode,
    ) -> Self {
        let open = |families: [String; 2]| -> Result<OpenSlivers, OpenError> {
            let names = families.each_ref().map(String::as_str);
            let first = first_log_with_metadata(manifest);
            let links = subset(path, manifest, &names, |number| number >= first)?;
            let logs = match logs {
                Logs::Own => &Logs::Of(path),
                logs => logs,
            };
            let db = open_families(links.path(), logs, mode, Some(path), names)?;
            Ok(OpenSlivers {
                db,
                families,
                _links: links,
            })
        };

        match sliver_families(manifest).map(open).transpose() {
            Ok(opened) => Self {
                opened,
                failure: OnceLock::new(),
            },
            Err(error) => Self {
                opened: None,
                failure: OnceLock::from(with_causes(&error)),
            },
        }
    }

    /// The blobs that have both slivers, ordered by ID. They end early if `progress` is cancelled.
    pub(super) fn blobs(&self, progress: &Progress) -> impl Iterator<Item = BlobId> {
        let primary = self.keys(0, progress);
        let mut secondary = self.keys(1, progress).peekable();
        primary.filter(move |blob_id| {
            while secondary.next_if(|other| other < blob_id).is_some() {}
            secondary.peek() == Some(blob_id)
        })
    }

    pub(super) fn failure(&self) -> Option<&String> {
        self.failure.get()
    }

    /// The blob IDs in the column family with this `index` in the pair.
    fn keys(&self, index: usize, progress: &Progress) -> impl Iterator<Item = BlobId> {
        let rows = self.opened.as_ref().and_then(|opened| {
            let family = opened.db.cf_handle(&opened.families[index])?;
            let mut options = ReadOptions::default();
            options.fill_cache(false);
            let start = IteratorMode::Start;
            Some(opened.db.iterator_cf_opt(family, options, start))
        });

        rows.into_iter()
            .flatten()
            .take_while(|_| progress.check().is_ok())
            .map_while(|row| {
                row.inspect_err(|error| _ = self.failure.set(error.to_string()))
                    .ok()
            })
            .filter_map(|(key, _)| (*key).try_into().ok().map(BlobId::new))
    }
}

/// The number of the oldest log that can have lost metadata. All files share one sequence of
/// numbers, so an SST file with the slivers of such a blob has a higher number.
fn first_log_with_metadata(manifest: &Manifest) -> u64 {
    let metadata = manifest.family(METADATA);
    let first_unflushed = metadata.map_or(0, |family| family.log_number);
    first_unflushed.max(manifest.min_log_number)
}

/// Compares the blobs that should have metadata with the rows of `metadata`. All three sequences
/// are ordered by blob ID, so this needs no memory.
pub(super) struct LossCounter<F: Iterator, S: Iterator> {
    flagged: Peekable<F>,
    with_slivers: Peekable<S>,
    lost: u64,
}

impl<F: Iterator<Item = BlobId>, S: Iterator<Item = BlobId>> LossCounter<F, S> {
    pub(super) fn new(flagged: F, with_slivers: S) -> Self {
        Self {
            flagged: flagged.peekable(),
            with_slivers: with_slivers.peekable(),
            lost: 0,
        }
    }

    /// Notes the next row of `metadata`. A row that was passed before changes nothing.
    pub(super) fn found(&mut self, blob_id: &BlobId) {
        while let Some(expected) = self.next_expected()
            && expected <= *blob_id
        {
            self.skip(expected);
            self.lost += u64::from(expected != *blob_id);
        }
    }

    /// The number of blobs without metadata up to the last row that was found.
    pub(super) const fn lost_so_far(&self) -> u64 {
        self.lost
    }

    /// The number of blobs without metadata, after all rows were found.
    pub(super) fn finish(mut self) -> u64 {
        while let Some(expected) = self.next_expected() {
            self.skip(expected);
            self.lost += 1;
        }
        self.lost
    }

    fn next_expected(&mut self) -> Option<BlobId> {
        let candidates = [self.flagged.peek(), self.with_slivers.peek()];
        candidates.into_iter().flatten().min().copied()
    }

    fn skip(&mut self, blob_id: BlobId) {
        self.flagged.next_if_eq(&blob_id);
        self.with_slivers.next_if_eq(&blob_id);
    }
}
