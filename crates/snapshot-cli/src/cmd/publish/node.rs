//! `publish --config`: keeps stores up to date with the snapshots that a running node writes.
//!
//! For each store, this withdraws what may be wrong, checks whether the newest snapshot is there,
//! and sends it otherwise. `plan` makes the decisions.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use std::{fs, io};

use serde_json::json;
use snapshot_file::SnapshotReader;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, Header, InvalidBlobs};
use snapshot_transport::{
    Catalog, Files, Location, Origin, Published, Store, StoreError, verify_daily,
};
use snapshot_trust::ShardCount;

use super::args::PublishArgs;
use super::plan::{Holdings, SnapshotFile, Writer};
use super::publication::{Publication, require_mounted};
use super::report::report;
use crate::args::SNAPSHOTS;
use crate::error::{CliError, Result};
use crate::input::artifacts::{restore_record, restored_snapshot};
use crate::input::{ChainArgs, Source, host_id, mismatch, read_chain, with_store};
use crate::interrupt::{clean_up_on_signals, signal_behind};
use crate::output::{Escaped, Output, joined, one_line, require_outside};
use crate::peers::NodeId;

pub(super) fn run(args: &PublishArgs, config: &Path, out: &mut Output) -> Result<()> {
    let is_publisher = |location: &Location| matches!(location, Location::Walrus(_));
    if args.to.iter().any(is_publisher) {
        return Err(CliError::usage(
            "a Walrus publisher has no catalog, so each run would upload the snapshot again: pass \
             the snapshot file in place of --config",
        ));
    }
    let chain = ChainArgs::of_config(config);
    let db = chain.config()?.expect("it is given").storage_path()?;
    for location in &args.to {
        if let Location::Directory(store) = location {
            require_outside(store, store, "--to")?;
        }
    }

    clean_up_on_signals();
    let node = Node {
        db,
        args,
        chain: &chain,
    };
    let mut holdings = node.holdings()?;
    let mut locations = Vec::new();
    for location in &args.to {
        let published = loop {
            let published = node.publish(&holdings, location, out);
            // At a boundary, the node writes a newer snapshot and deletes this one.
            let latest = node.holdings()?;
            if latest == holdings {
                break published;
            }
            holdings = latest;
        };
        locations.push(report(location, published, args.dry_run, out)?);
    }

    let epoch = holdings.snapshot.map(|file| file.epoch);
    out.json_result(&json!({ "dry_run": args.dry_run, "epoch": epoch, "locations": locations }))
}

struct Node<'a> {
    db: &'a Path,
    args: &'a PublishArgs,
    chain: &'a ChainArgs,
}

/// The state of a store's copy of the node's newest snapshot.
#[derive(PartialEq)]
enum StoredCopy {
    Complete,
    Incomplete,
    Corrupt,
}

impl<'a> Node<'a> {
    fn holdings(&self) -> Result<Holdings> {
        let id = NodeId::new(&self.chain.node_names()?, host_id(self.db));
        let written = self.newest_written()?;
        let restored = restore_record(self.db)?;
        Ok(Holdings::new(
            id,
            restored,
            written,
            kept_by_restore(self.db),
        ))
    }

    fn newest_written(&self) -> Result<Option<SnapshotFile>> {
        let dir = self.db.join(SNAPSHOTS);
        // The node creates the directory at its first boundary.
        if !dir.exists() && self.db.join("CURRENT").exists() {
            return Ok(None);
        }

        // The node may delete the file while its directory is read.
        let newest = newest_in(&dir).or_else(|_| newest_in(&dir));
        newest.map_err(|error| {
            let context = format!("cannot read the snapshots in {}", dir.display());
            CliError::new("snapshot", error).context(context).advise(
                "check storage_path and that the disk is mounted, and run as the node's user",
            )
        })
    }

    fn publish(
        &self,
        holdings: &Holdings,
        location: &Location,
        out: &mut Output,
    ) -> Result<Published> {
        require_mounted(location)?;
        let dry_run = self.args.dry_run;
        let (withdrawn, catalog, copy) = with_store(location, out, |store| {
            let (withdrawn, catalog) = reconcile(store, holdings, dry_run)?;
            let copy = examine_copy(store, &catalog, holdings, dry_run)?;
            Ok((withdrawn, catalog, copy))
        })?;
        if !withdrawn.is_empty() {
            out.warn(format_args!(
                "{}: withdrawing the epochs from before the restore, which may be wrong: {}",
                Escaped(location),
                joined(&withdrawn, ", ")
            ));
        }

        let Some(file) = &holdings.snapshot else {
            out.line(match holdings.restored {
                Some(_) => "the node has written no snapshot since it was restored",
                None => "the node has written no snapshot yet",
            })?;
            return Ok(Published::default());
        };
        if copy == StoredCopy::Complete {
            return Ok(Published::default());
        }

        let mut publication = self.read(holdings, file, holdings.key(&catalog), out)?;
        let blob_id = publication.metadata.blob_id();
        let has_same_snapshot = catalog
            .get(file.epoch)
            .is_some_and(|entry| entry.blob_id == blob_id);
        if has_same_snapshot && holdings.has_former_list(&catalog, file.epoch) {
            // A list that others have signed is not this node's to replace.
            let name = Files::of(file.epoch).list_certificate;
            let files = with_store(location, out, |store| store.list())?;
            publication.may_replace |= files.iter().all(|(stored, _)| *stored != name);
        }
        if copy == StoredCopy::Corrupt {
            out.warn(format_args!(
                "{}: the snapshot of epoch {} is corrupt, and is sent again; check the disk",
                Escaped(location),
                file.epoch
            ));
        }
        if dry_run && withdrawn.contains(&file.epoch) {
            // The store still has the entry, which would look like a conflict.
            return Ok(publication.all_files());
        }
        publication.send(location, out)
    }

    /// Reads the snapshot and the list. A snapshot is useful without its list, so that failure is
    /// only reported.
    fn read(
        &self,
        holdings: &Holdings,
        file: &SnapshotFile,
        key: String,
        out: &mut Output,
    ) -> Result<Publication<'a>> {
        let shards = match self.args.n_shards {
            Some(shards) => shards,
            None => shards_of(self.chain, out)?,
        };
        let source = Source::File(file.path.clone());
        let mut publication = Publication::read(self.args, &source, shards, out)?;
        let summary = publication.summary;
        let content = summary.content.expect("verifying computes it");

        let epoch = publication.epoch();
        out.require_expected(mismatch(&source.name(), "epoch", Some(file.epoch), epoch))?;
        let restored_content = holdings.restored.map(|record| record.content);
        if file.writer == Writer::Restore && restored_content != Some(content) {
            let message = format!(
                "{} is not the snapshot that the present tables were restored from",
                source.name()
            );
            return Err(CliError::unexpected(message)
                .advise("delete it; the node writes a snapshot at the next epoch boundary"));
        }
        publication.introduce(out)?;

        let origin = Origin {
            modified: file.modified,
            content,
            version: summary.version,
        };
        publication.origin = Some((key, origin));
        if !summary.version.has_marks() {
            match complete_list(self.db, &summary.header, out) {
                Ok(list) => publication.list = Some((list, None)),
                Err(error) if signal_behind(&error).is_some() => return Err(error),
                Err(error) => {
                    out.failed(&error.context("cannot list the invalid blobs"));
                }
            }
        }
        Ok(publication)
    }
}

fn newest_in(dir: &Path) -> io::Result<Option<SnapshotFile>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        if let Some(name) = entry?.file_name().to_str().and_then(ArtifactName::parse)
            && name.kind != ArtifactKind::Attestation
            && !name.unfinished
        {
            names.push(name);
        }
    }

    // Within an epoch, a snapshot sorts after a checkpoint.
    let Some(name) = names.into_iter().max() else {
        return Ok(None);
    };
    if name.kind == ArtifactKind::Checkpoint {
        return Err(io::Error::other(
            "it has only checkpoints: set the hook's mode to snapshot or live",
        ));
    }
    describe(dir.join(name.to_string()), name.epoch, Writer::Node).map(Some)
}

/// The snapshot that the last restore of `db` has kept, unless it is gone.
fn kept_by_restore(db: &Path) -> Option<SnapshotFile> {
    let path = restored_snapshot(db);
    let epoch = SnapshotReader::open(&path).ok()?.header().epoch();
    describe(path, epoch, Writer::Restore).ok()
}

fn describe(path: PathBuf, epoch: Epoch, writer: Writer) -> io::Result<SnapshotFile> {
    let metadata = fs::metadata(&path)?;
    let modified = metadata.modified()?.duration_since(UNIX_EPOCH);
    Ok(SnapshotFile {
        epoch,
        path,
        size: metadata.len(),
        modified: modified.unwrap_or_default().as_micros() as u64,
        writer,
    })
}

/// Withdraws the snapshots that may be wrong, and marks the store as this node's. Returns the
/// withdrawn epochs and the resulting catalog.
///
/// The mark comes last. So if this is interrupted, the next run withdraws again what `prune` may
/// have listed again in between.
fn reconcile(
    store: &dyn Store,
    holdings: &Holdings,
    dry_run: bool,
) -> Result<(BTreeSet<Epoch>, Catalog), StoreError> {
    let mut catalog = store.catalog()?;

    let mut withdrawn = BTreeSet::new();
    if holdings.is_outdated(&catalog) {
        catalog = updated(store, catalog, dry_run, |catalog| {
            // A bucket applies a change again, to confirm that it has taken effect.
            for epoch in holdings.withdrawals(catalog) {
                catalog.remove(epoch);
                withdrawn.insert(epoch);
            }
        })?;
        if !dry_run {
            remove_unlisted(store, &catalog)?;
        }
    }
    if !holdings.has_adopted(&catalog) {
        catalog = updated(store, catalog, dry_run, |catalog| holdings.adopt(catalog))?;
    }
    Ok((withdrawn, catalog))
}

/// Applies `change` to the catalog of `store`, and returns the result. A dry run changes only the
/// `copy` that was read before.
fn updated(
    store: &dyn Store,
    mut copy: Catalog,
    dry_run: bool,
    mut change: impl FnMut(&mut Catalog),
) -> Result<Catalog, StoreError> {
    if dry_run {
        change(&mut copy);
        return Ok(copy);
    }

    store.update(&mut |stored| {
        change(stored);
        copy.clone_from(stored);
        Ok(())
    })?;
    Ok(copy)
}

/// Removes the metadata and the list of each epoch that `catalog` does not have, because `prune`
/// would list them again. The snapshot itself stays for a diagnosis.
fn remove_unlisted(store: &dyn Store, catalog: &Catalog) -> Result<(), StoreError> {
    let names: BTreeSet<String> = store.list()?.into_iter().map(|(name, _)| name).collect();
    let epoch_of = |name: &String| name.split('/').next()?.parse().ok();
    let epochs: BTreeSet<Epoch> = names.iter().filter_map(epoch_of).collect();

    for epoch in epochs {
        let files = Files::of(epoch);
        // A certified snapshot is unlisted only if the catalog was lost.
        if catalog.get(epoch).is_none() && !names.contains(&files.certificate) {
            store.remove(&files.metadata)?;
            if catalog.invalid_blobs(epoch).is_none() {
                store.remove(&files.list)?;
            }
        }
    }
    Ok(())
}

/// Examines the store's files of the node's snapshot. The node's own file is not read.
fn examine_copy(
    store: &dyn Store,
    catalog: &Catalog,
    holdings: &Holdings,
    dry_run: bool,
) -> Result<StoredCopy, StoreError> {
    let (Some(file), Some(origin)) = (&holdings.snapshot, holdings.published_origin(catalog))
    else {
        return Ok(StoredCopy::Incomplete);
    };
    let Some(entry) = catalog.get(file.epoch) else {
        return Ok(StoredCopy::Incomplete);
    };

    let names = Files::of(file.epoch);
    let listing = store.list()?;
    let size_of = |name: &str| {
        let found = listing.iter().find(|(stored, _)| stored == name);
        found.map(|(_, size)| *size)
    };
    // The file that a restore has kept may be compressed.
    let is_same_size = file.writer == Writer::Restore || entry.size == file.size;
    let has_snapshot = is_same_size
        && size_of(&names.snapshot) == Some(entry.size)
        && size_of(&names.metadata).is_some();
    if !has_snapshot {
        return Ok(StoredCopy::Incomplete);
    }
    if !verify_daily(store, file.epoch, dry_run)? {
        return Ok(StoredCopy::Corrupt);
    }
    if origin.version.has_marks() {
        return Ok(StoredCopy::Complete);
    }

    let list_size = size_of(&names.list).unwrap_or(0);
    let bytes = store.read(&names.list, list_size as usize)?;
    let list = bytes.and_then(|bytes| InvalidBlobs::decode(&bytes).ok());
    let has_list = list.is_some_and(|list| {
        list.is_complete() && catalog.invalid_blobs(file.epoch) == Some(list.digest())
    });
    if has_list {
        Ok(StoredCopy::Complete)
    } else {
        Ok(StoredCopy::Incomplete)
    }
}

/// The number of shards of the node's network. Only a private network needs its chain for this.
fn shards_of(args: &ChainArgs, out: &mut Output) -> Result<ShardCount> {
    let Some(chain) = args.chain()? else {
        return Ok(ShardCount::MAINNET);
    };
    let error = match read_chain(&chain, out) {
        Ok(state) => return Ok(state.shards),
        Err(error) => error,
    };

    let is_public_network = chain.aggregator().is_some();
    if !is_public_network || signal_behind(&error).is_some() {
        return Err(error.advise(
            "the blob ID depends on the network's number of shards: retry later, or pass \
             --n-shards",
        ));
    }
    let shards = ShardCount::MAINNET;
    out.warn(format_args!(
        "assuming {shards} shards: {}",
        one_line(&error)
    ));
    Ok(shards)
}

/// The list of all invalid blobs for the snapshot with `header`, from the node's database `db`.
#[cfg(feature = "database")]
fn complete_list(db: &Path, header: &Header, out: &mut Output) -> Result<InvalidBlobs> {
    use crate::input::node_marks::{self, Gap};

    let marks = node_marks::read(db, header.epoch(), Some(header), out)?;
    match marks.gap {
        None | Some(Gap::CatchingUp) => Ok(marks.list),
        Some(gap) => {
            let message = format!("the node that uses {} {gap}", db.display());
            Err(CliError::new("database", message).advise(
                "repair it from peers that have the list (docs/recovery.md, \"Wrong tables\")",
            ))
        }
    }
}

#[cfg(not(feature = "database"))]
fn complete_list(_: &Path, _: &Header, _: &mut Output) -> Result<InvalidBlobs> {
    Err(CliError::not_built("database", "read databases"))
}
