//! `publish --config`: keeps stores up to date with the snapshots that a running node writes.

use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};
use std::{fs, io};

use serde::Serialize;
use snapshot_file::RestoreRecord;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_transport::{Catalog, Files, Location, Origin, Published, Store, StoreError};
use snapshot_trust::ShardCount;

use super::{CertifiedList, LocationReport, Publication, PublishArgs};
use crate::args::SNAPSHOTS;
#[cfg(feature = "database")]
use crate::cmd::invalid_blobs::list_of_node;
use crate::error::{CliError, Result};
use crate::input::{ChainArgs, Source, mismatch, node_id, read_chain, with_store};
use crate::interrupt::{clean_up_on_signals, signal_behind};
use crate::output::{Escaped, Output, joined, one_line};

#[derive(Serialize)]
struct NodeReport {
    dry_run: bool,
    epoch: Option<Epoch>,
    locations: Vec<LocationReport>,
}

pub(super) fn run(args: &PublishArgs, config: &Path, out: &mut Output) -> Result<()> {
    if args.to.iter().any(|it| matches!(it, Location::Walrus(_))) {
        return Err(CliError::usage(
            "a Walrus publisher has no catalog, so each run would upload the snapshot again: pass the snapshot file in place of --config",
        ));
    }
    let chain = ChainArgs::of_config(config);
    let db = chain.config()?.expect("it is given").storage_path()?;
    clean_up_on_signals();
    loop {
        let node = Node::read(db)?;
        let report = node.publish(args, &chain, out);
        // At a boundary, the node writes a newer snapshot and deletes this one.
        if Node::read(db)?.newest == node.newest {
            return out.json_result(&report?);
        }
    }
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
    let mut epochs = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name().to_str().and_then(ArtifactName::parse);
        let name = name.filter(|it| it.kind == ArtifactKind::Snapshot && !it.unfinished);
        epochs.extend(name.map(|it| it.epoch));
    }
    let Some(epoch) = epochs.into_iter().max() else {
        return Ok(None);
    };
    let path = dir.join(ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string());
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
    id: String,
    restored: Option<RestoreRecord>,
    /// The newest snapshot from the node's present tables.
    newest: Option<SnapshotFile>,
}

impl<'a> Node<'a> {
    fn read(db: &'a Path) -> Result<Self> {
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
            id: node_id(db),
            restored: RestoreRecord::read(db)
                .map_err(|it| CliError::scratch("read", &db.join(RestoreRecord::FILE), it))?,
            newest: None,
        };
        node.newest = newest.filter(|file| !node.is_void(file.epoch, file.modified));
        Ok(node)
    }

    fn is_void(&self, epoch: Epoch, modified: u64) -> bool {
        let written = UNIX_EPOCH + Duration::from_micros(modified);
        (self.restored.as_ref()).is_some_and(|it| it.voids(epoch, written))
    }

    fn publish(
        &self,
        args: &PublishArgs,
        chain: &ChainArgs,
        out: &mut Output,
    ) -> Result<NodeReport> {
        let prepare = |location| self.prepare(location, args, out);
        let outdated: Vec<Result<bool>> = args.to.iter().map(prepare).collect();
        let needed =
            (self.newest.as_ref()).filter(|_| outdated.iter().any(|it| matches!(it, Ok(true))));
        let publication = needed.map(|file| self.publication(file, args, chain, out));
        let publication = publication.transpose()?;
        if self.newest.is_none() {
            out.line(match self.restored {
                Some(_) => "nothing to publish: the node has written no snapshot since its tables were restored",
                None => "nothing to publish: the node has written no snapshot yet",
            })?;
        }
        let mut locations = Vec::new();
        for (location, is_outdated) in args.to.iter().zip(outdated) {
            let published = is_outdated.and_then(|is_outdated| match &publication {
                Some(publication) if is_outdated => publication.send(location, out),
                _ => Ok(Published {
                    sent: Vec::new(),
                    replaced: None,
                }),
            });
            locations.push(args.report(location, published, out)?);
        }
        Ok(NodeReport {
            dry_run: args.dry_run,
            epoch: self.newest.as_ref().map(|file| file.epoch),
            locations,
        })
    }

    /// Marks a store as this node's, and withdraws its doubtful snapshots. Returns whether the newest one has to be sent.
    fn prepare(&self, location: &Location, args: &PublishArgs, out: &mut Output) -> Result<bool> {
        let (withdrawn, is_outdated) = with_store(location, out, |store| {
            let catalog = store.catalog()?;
            let withdrawn = self.to_withdraw(&catalog);
            if !args.dry_run && (catalog.origins(&self.id).is_none() || !withdrawn.is_empty()) {
                // With its metadata, `prune` would list a snapshot again. The snapshot itself stays for a diagnosis.
                for files in withdrawn.iter().copied().map(Files::of) {
                    store.remove(&files.metadata)?;
                    store.remove(&files.list)?;
                }
                store.update(&mut |catalog| {
                    catalog.add_node(&self.id);
                    withdrawn
                        .iter()
                        .for_each(|epoch| _ = catalog.remove(*epoch));
                    Ok(())
                })?;
            }
            Ok((withdrawn, self.is_outdated(store, &catalog, args.n_shards)?))
        })?;
        if !withdrawn.is_empty() {
            let verb = if args.dry_run {
                "would withdraw"
            } else {
                "withdrew"
            };
            let (location, epochs) = (Escaped(location), joined(withdrawn, ", "));
            out.warn(format_args!(
                "{location}: {verb} the snapshots from before the restore, which may be wrong: {epochs}"
            ));
        }
        Ok(is_outdated)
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

    /// Whether the store lacks a file of the newest snapshot. The snapshot is not read.
    fn is_outdated(
        &self,
        store: &dyn Store,
        catalog: &Catalog,
        shards: Option<ShardCount>,
    ) -> Result<bool, StoreError> {
        let Some(file) = &self.newest else {
            return Ok(false);
        };
        let origin = catalog.origins(&self.id).and_then(|it| it.get(&file.epoch));
        let (Some(origin), Some(entry)) = (origin, catalog.get(file.epoch)) else {
            return Ok(true);
        };
        let (names, there) = (Files::of(file.epoch), store.list()?);
        let size_of = |name: &str| there.iter().find(|it| it.0 == name).map(|it| it.1);
        let list = store.read(&names.list, size_of(&names.list).unwrap_or(0) as usize)?;
        let list = list.and_then(|it| InvalidBlobs::decode(&it).ok());
        let has_list = list.is_some_and(|it| {
            it.is_complete() && catalog.invalid_blobs(file.epoch) == Some(it.digest())
        });
        Ok(origin.modified != file.modified
            || shards.is_some_and(|it| it.get() != entry.n_shards)
            || size_of(&names.snapshot) != Some(file.size)
            || size_of(&names.metadata).is_none()
            || !(has_list || origin.version.has_marks()))
    }

    /// Reads the snapshot and the list. A snapshot is useful without its list, so that failure is only reported.
    fn publication<'b>(
        &self,
        file: &SnapshotFile,
        args: &'b PublishArgs,
        chain: &ChainArgs,
        out: &mut Output,
    ) -> Result<Publication<'b>> {
        let shards = args.n_shards.map_or_else(|| shards_of(chain, out), Ok)?;
        let source = Source::File(file.path.clone());
        let mut publication = Publication::read(args, &source, shards, out)?;
        let summary = publication.summary;
        out.require_expected(mismatch(
            &source.name(),
            "epoch",
            Some(file.epoch),
            summary.header.epoch(),
        ))?;
        publication.introduce(out)?;
        let origin = Origin {
            modified: file.modified,
            content: summary.content.expect("verifying computes it"),
            version: summary.version,
        };
        publication.origin = Some((self.id.clone(), origin));
        if !summary.version.has_marks() {
            match list_of_node(self.db, summary.header, out) {
                Ok(list) => {
                    publication.list = Some(CertifiedList {
                        list,
                        certificate: None,
                    })
                }
                Err(error) if signal_behind(&error).is_some() => return Err(error),
                Err(error) => {
                    _ =
                        out.failed(&error.context(
                            "cannot list the invalid blobs, which the next run tries again",
                        ))
                }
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

#[cfg(not(feature = "database"))]
fn list_of_node(_: &Path, _: snapshot_format::Header, _: &mut Output) -> Result<InvalidBlobs> {
    Err(CliError::not_built("database", "read databases"))
}
