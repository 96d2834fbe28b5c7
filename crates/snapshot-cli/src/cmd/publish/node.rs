//! `publish --config`: keeps stores up to date with the snapshots that a running node writes.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io, mem};

use serde_json::json;
use snapshot_file::RestoreRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_transport::{Catalog, Files, Location, Origin, Published, Store, StoreError};
use snapshot_trust::ShardCount;

use super::{Publication, PublishArgs};
use crate::args::SNAPSHOTS;
use crate::error::{CliError, Result};
use crate::input::artifacts::restore_record;
use crate::input::{ChainArgs, Source, mismatch, node_id, read_chain, with_store};
use crate::interrupt::{clean_up_on_signals, signal_behind};
use crate::output::{Escaped, Output, joined, one_line, require_outside};

pub(super) fn run(args: &PublishArgs, config: &Path, out: &mut Output) -> Result<()> {
    if args.to.iter().any(|it| matches!(it, Location::Walrus(_))) {
        return Err(CliError::usage(
            "a Walrus publisher has no catalog, so each run would upload the snapshot again: pass the snapshot file in place of --config",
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
    let (mut node, mut locations) = (Node::read(db, args, &chain)?, Vec::new());
    for location in &args.to {
        let published = loop {
            let published = node.publish(location, out);
            // At a boundary, the node writes a newer snapshot and deletes this one.
            let before = mem::replace(&mut node, Node::read(db, args, &chain)?);
            if node.newest == before.newest {
                break published;
            }
        };
        locations.push(args.report(location, published, out)?);
    }
    let epoch = node.newest.map(|file| file.epoch);
    out.json_result(&json!({ "dry_run": args.dry_run, "epoch": epoch, "locations": locations }))
}

#[derive(PartialEq)]
struct SnapshotFile {
    epoch: Epoch,
    path: PathBuf,
    size: u64,
    /// As in [`Origin`].
    modified: u64,
}

fn newest_in(dir: &Path) -> io::Result<Option<SnapshotFile>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_str().and_then(ArtifactName::parse);
        names.extend(name.filter(|it| it.kind != ArtifactKind::Attestation && !it.unfinished));
    }
    // Snapshots sort after checkpoints.
    let Some(name) = names.into_iter().max() else {
        return Ok(None);
    };
    if name.kind == ArtifactKind::Checkpoint {
        return Err(io::Error::other(
            "it has only checkpoints: set the hook's mode to snapshot or live",
        ));
    }
    let (epoch, path) = (name.epoch, dir.join(name.to_string()));
    let metadata = fs::metadata(&path)?;
    let modified = metadata.modified()?.duration_since(UNIX_EPOCH);
    Ok(Some(SnapshotFile {
        epoch,
        path,
        size: metadata.len(),
        modified: modified.unwrap_or_default().as_micros() as u64,
    }))
}

struct Node<'a> {
    db: &'a Path,
    args: &'a PublishArgs,
    chain: &'a ChainArgs,
    id: String,
    restored: Option<RestoreRecord>,
    /// The newest snapshot from the node's present tables.
    newest: Option<SnapshotFile>,
}

impl<'a> Node<'a> {
    fn read(db: &'a Path, args: &'a PublishArgs, chain: &'a ChainArgs) -> Result<Self> {
        let dir = db.join(SNAPSHOTS);
        // The node may delete the file while its directory is read.
        let newest = match newest_in(&dir).or_else(|_| newest_in(&dir)) {
            // The node creates the directory at its first boundary.
            Err(_) if !dir.exists() && db.join("CURRENT").exists() => None,
            newest => newest.map_err(|error| {
                CliError::new("snapshot", error)
                    .context(format_args!("cannot read the snapshots in {}", dir.display()))
                    .advise("check storage_path and that the disk is mounted, and run as the node's user")
            })?,
        };
        let mut node = Self {
            db,
            args,
            chain,
            id: node_id(db),
            restored: restore_record(db)?,
            newest: None,
        };
        node.newest = newest.filter(|file| !node.is_void(file.epoch, file.modified));
        Ok(node)
    }

    fn is_void(&self, epoch: Epoch, modified: u64) -> bool {
        let written = UNIX_EPOCH + Duration::from_micros(modified);
        (self.restored.as_ref()).is_some_and(|it| it.voids(epoch, written))
    }

    fn publish(&self, location: &Location, out: &mut Output) -> Result<Published> {
        let (withdrawn, is_current) = with_store(location, out, |store| {
            Ok((self.adopt(store)?, self.is_current(store)?))
        })?;
        if !withdrawn.is_empty() {
            let (location, epochs) = (Escaped(location), joined(withdrawn, ", "));
            out.warn(format_args!(
                "{location}: withdrawing the epochs from before the restore, which may be wrong: {epochs}"
            ));
        }
        match (&self.newest, self.restored) {
            (Some(file), _) if !is_current => {
                return self.read_file(file, out)?.send(location, out);
            }
            (Some(_), _) => {}
            (None, Some(_)) => {
                out.line("the node has written no snapshot since it was restored")?;
            }
            (None, None) => out.line("the node has written no snapshot yet")?,
        }
        Ok(Published::default())
    }

    /// Marks a store as this node's, withdraws the snapshots that may be wrong, and returns their epochs.
    fn adopt(&self, store: &dyn Store) -> Result<Vec<Epoch>, StoreError> {
        let catalog = store.catalog()?;
        let withdrawn = self.to_withdraw(&catalog);
        if self.args.dry_run || catalog.origins(&self.id).is_some() && withdrawn.is_empty() {
            return Ok(withdrawn);
        }
        // With its metadata, `prune` would list a snapshot again. The snapshot itself stays for a diagnosis.
        for files in withdrawn.iter().copied().map(Files::of) {
            store.remove(&files.metadata)?;
            store.remove(&files.list)?;
        }
        store.update(&mut |catalog| {
            catalog.add_node(&self.id);
            for epoch in &withdrawn {
                catalog.remove(*epoch);
            }
            Ok(())
        })?;
        Ok(withdrawn)
    }

    /// The epochs that the node published before a restore. If it had published the restored snapshot itself, its tables were
    /// right up to that epoch, as after a lost disk. A certificate does not depend on this node's tables.
    fn to_withdraw(&self, catalog: &Catalog) -> Vec<Epoch> {
        let (Some(restored), Some(origins)) = (&self.restored, catalog.origins(&self.id)) else {
            return Vec::new();
        };
        // A snapshot from the present tables shows that an earlier run has done this.
        if !(origins.iter()).all(|(epoch, it)| self.is_void(*epoch, it.modified)) {
            return Vec::new();
        }
        let was_right =
            (origins.get(&restored.epoch)).is_some_and(|it| it.content == restored.content);
        let stays = |epoch| {
            was_right && epoch <= restored.epoch
                || catalog.get(epoch).is_some_and(|it| it.certified)
        };
        origins.keys().copied().filter(|it| !stays(*it)).collect()
    }

    /// Whether the store has all files of the newest snapshot. The snapshot is not read.
    fn is_current(&self, store: &dyn Store) -> Result<bool, StoreError> {
        let catalog = store.catalog()?;
        let origin = |file: &SnapshotFile| catalog.origins(&self.id)?.get(&file.epoch);
        let Some((file, Some(origin))) = self.newest.as_ref().map(|it| (it, origin(it))) else {
            return Ok(false);
        };
        let (names, there) = (Files::of(file.epoch), store.list()?);
        let size_of = |name: &str| there.iter().find(|it| it.0 == name).map(|it| it.1);
        let list = store.read(&names.list, size_of(&names.list).unwrap_or(0) as usize)?;
        let list = list.and_then(|it| InvalidBlobs::decode(&it).ok());
        let digest = list.filter(InvalidBlobs::is_complete).map(|it| it.digest());
        let has_list = digest.is_some() && digest == catalog.invalid_blobs(file.epoch);
        Ok(origin.modified == file.modified
            && catalog.get(file.epoch).is_some()
            && size_of(&names.snapshot) == Some(file.size)
            && size_of(&names.metadata).is_some()
            && (has_list || origin.version.has_marks()))
    }

    /// Reads the snapshot and the list. A snapshot is useful without its list, so that failure is only reported.
    fn read_file(&self, file: &SnapshotFile, out: &mut Output) -> Result<Publication<'a>> {
        let shards = (self.args.n_shards).map_or_else(|| shards_of(self.chain, out), Ok)?;
        let source = Source::File(file.path.clone());
        let mut publication = Publication::read(self.args, &source, shards, out)?;
        let (summary, epoch) = (publication.summary, publication.epoch());
        out.require_expected(mismatch(&source.name(), "epoch", Some(file.epoch), epoch))?;
        publication.introduce(out)?;
        let origin = Origin {
            modified: file.modified,
            content: summary.content.expect("verifying computes it"),
            version: summary.version,
        };
        publication.origin = Some((self.id.clone(), origin));
        if !summary.version.has_marks() {
            match list_of_node(self.db, summary.header, out) {
                Ok(list) => publication.list = Some((list, None)),
                Err(error) if signal_behind(&error).is_some() => return Err(error),
                Err(error) => _ = out.failed(&error.context("cannot list the invalid blobs")),
            }
        }
        Ok(publication)
    }
}

/// The number of shards of the node's network. Only a private network needs its chain for this.
fn shards_of(args: &ChainArgs, out: &mut Output) -> Result<ShardCount> {
    let Some(chain) = args.chain()? else {
        return Ok(ShardCount::MAINNET);
    };
    match read_chain(&chain, out) {
        Ok(state) => Ok(state.shards),
        Err(error) if chain.aggregator().is_some() && signal_behind(&error).is_none() => {
            out.warn(format_args!("assuming {} shards: {}", ShardCount::MAINNET, one_line(&error)));
            Ok(ShardCount::MAINNET)
        }
        Err(error) => Err(error.advise("the blob ID depends on the network's number of shards: retry later, or pass --n-shards")),
    }
}

/// The complete list for the snapshot with `header`.
#[cfg(feature = "database")]
fn list_of_node(
    db: &Path,
    header: snapshot_format::Header,
    out: &mut Output,
) -> Result<InvalidBlobs> {
    use crate::input::node_marks::{self, Gap};

    let marks = node_marks::read(db, header.epoch(), Some(&header), out)?;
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
fn list_of_node(_: &Path, _: snapshot_format::Header, _: &mut Output) -> Result<InvalidBlobs> {
    Err(CliError::not_built("database", "read databases"))
}
