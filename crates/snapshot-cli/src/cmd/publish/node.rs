//! `publish --config`: keeps stores up to date with the snapshots that a running node writes.
//!
//! For each store, this withdraws what may be wrong (`node_store`), and then sends the node's
//! newest snapshot with its list of invalid blobs, unless the store has both. A timer runs it every
//! hour, so the usual run reads only the header of the snapshot, and how far the database is.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::json;
use snapshot_format::{Epoch, Header, InvalidBlobs};
use snapshot_transport::{Catalog, Files, Location, Origin, Published};
use snapshot_trust::ShardCount;

use super::args::PublishArgs;
use super::list::CertifiedList;
use super::node_files;
use super::node_position::{report_later_checkpoint, require_caught_up, warn_of_outdated_file};
use super::node_store::{Reconciled, StoredCopy, reconcile, withdraw_list};
use super::plan::{Holdings, SnapshotFile, Writer};
use super::publication::{Publication, require_mounted};
use super::report::{Activity, report};
use crate::advice::command_line::as_node_user;
use crate::advice::procedure::remember_node;
use crate::error::{CliError, FailureKind, Result};
use crate::input::{
    ChainArgs, Endpoint, InputPath, Installation, NodeDatabase, NodeNames, mismatch, with_store,
};
use crate::interrupt::{causing_signal, clean_up_on_signals};
use crate::output::{Escaped, Output, joined, one_line, require_outside};

pub(super) fn run(args: &PublishArgs, config: &Path, out: &mut Output) -> Result<()> {
    let is_publisher = |location: &Location| matches!(location, Location::Walrus(_));
    if args.to.iter().any(is_publisher) {
        return Err(CliError::usage(
            "a Walrus publisher has no catalog, so each run would upload the snapshot again: pass \
             the snapshot file in place of --config",
        ));
    }
    let installation = Installation::of_config(&ChainArgs::of_config(config), out)?;
    let db = &installation.db;
    let options = installation.chain.as_options();
    remember_node(db, &format!("{} bootstrap{options}", as_node_user()));
    for location in &args.to {
        if let Location::Directory(store) = location {
            // The store is both the path that the error names, and the directory that is checked.
            require_outside(store, store, "--to")?;
        }
    }

    clean_up_on_signals();
    let node = Node {
        db,
        args,
        chain: &installation.chain,
        names: &installation.names,
    };
    let mut holdings = node.holdings()?;
    let mut locations = Vec::new();
    for location in &args.to {
        let published = loop {
            let published = node.publish(&holdings, location, out);
            // At a boundary, the node writes a newer snapshot and deletes this one. The result is
            // then outdated, whether it is a success or an error.
            let latest = node.holdings()?;
            if latest == holdings {
                break published;
            }
            holdings = latest;
        };
        let activity = match holdings.snapshot {
            Some(_) => Activity::of(args),
            None => Activity::NothingToSend,
        };
        locations.push(report(location, published, activity, out)?);
    }

    if let Some(file) = &holdings.snapshot {
        report_later_checkpoint(db, file, out)?;
    }

    let epoch = holdings.snapshot.map(|file| file.epoch);
    out.json_result(&json!({ "dry_run": args.dry_run, "epoch": epoch, "locations": locations }))
}

struct Node<'a> {
    db: &'a Path,
    args: &'a PublishArgs,
    chain: &'a ChainArgs,
    names: &'a NodeNames,
}

impl<'a> Node<'a> {
    fn holdings(&self) -> Result<Holdings> {
        node_files::holdings(self.db, self.names)
    }

    fn publish(
        &self,
        holdings: &Holdings,
        location: &Location,
        out: &mut Output,
    ) -> Result<Published> {
        require_mounted(location)?;
        let catalog = with_store(location, out, |store| store.catalog())?;
        let database = NodeDatabase::open(self.db, out);
        // The record of a restore is gone if the operator went back, or if the database was lost.
        // In both cases, the node's file may be ahead of its database.
        let needs_position = holdings.restored.is_none() && holdings.is_outdated(&catalog);
        let database = match database {
            Ok(database) => {
                let position = &database.position;
                require_caught_up(self.db, position, holdings, location, &catalog, out)?;
                warn_of_outdated_file(position, holdings, location, out);
                Ok(database)
            }
            Err(error) if needs_position || causing_signal(&error).is_some() => {
                return Err(error.context(format_args!("{location} stays as it is")));
            }
            Err(error) => {
                warn_of_unknown_position(&error, out);
                Err(error)
            }
        };

        let dry_run = self.args.dry_run;
        let Reconciled {
            catalog,
            withdrawn,
            newer,
            copy,
        } = with_store(location, out, |store| {
            reconcile(store, catalog, holdings, dry_run)
        })?;
        if !withdrawn.is_empty() {
            warn_of_withdrawal(holdings, &withdrawn, location, out);
        }
        if !newer.is_empty() {
            out.warn(format_args!(
                "{}: keeping epochs from before the restore that may be wrong, because newer \
                 software wrote them: {}; use a newer version of this program",
                Escaped(location),
                joined(&newer, ", ")
            ));
        }

        let Some(file) = &holdings.snapshot else {
            if holdings.restored.is_some() {
                node_files::require_readable_restored_snapshot(self.db)?;
            }
            out.sentence(match holdings.restored {
                Some(_) => "the node has written no snapshot since it was restored",
                None => {
                    "the node's present tables have no snapshot yet: it writes one at the next \
                         epoch boundary"
                }
            })?;
            return Ok(Published::default());
        };
        if copy == StoredCopy::Complete {
            return Ok(Published::default());
        }

        let mut publication = self.read(holdings, file, database, holdings.key(&catalog), out)?;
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

        // A list that others have signed is not this node's to replace.
        if may_have_former_list(holdings, &catalog, &publication)
            && !has_list_certificate(location, file.epoch, out)?
        {
            publication.may_replace = true;
            if !dry_run {
                with_store(location, out, |store| withdraw_list(store, file.epoch))?;
            }
        }
        publication.send(location, out)
    }

    /// Reads the snapshot and the list. A snapshot is useful without its list, so that failure is
    /// only reported.
    fn read(
        &self,
        holdings: &Holdings,
        file: &SnapshotFile,
        database: Result<NodeDatabase>,
        key: String,
        out: &mut Output,
    ) -> Result<Publication<'a>> {
        let shards = match self.args.n_shards {
            Some(shards) => shards,
            None => shards_of(self.chain, out)?,
        };
        let source = InputPath::File(file.path.clone());
        let mut publication = Publication::read(self.args, &source, shards, out)?;
        let summary = publication.summary;
        let content = summary.content.expect("verifying computes it");

        let epoch = publication.epoch();
        out.require_expected(mismatch(&source.name(), "epoch", Some(file.epoch), epoch))?;
        if file.writer == Writer::Restore && !holdings.was_restored_from(&summary) {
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
            match database.and_then(|opened| complete_list(self.db, &opened, &summary.header, out))
            {
                Ok(list) => {
                    let certificate = None;
                    publication.list = Some(CertifiedList { list, certificate });
                }
                Err(error) if causing_signal(&error).is_some() => return Err(error),
                Err(error) => {
                    out.failed(&error.context("cannot list the invalid blobs"));
                }
            }
        }
        Ok(publication)
    }
}

fn warn_of_withdrawal(
    holdings: &Holdings,
    withdrawn: &BTreeSet<Epoch>,
    location: &Location,
    out: &mut Output,
) {
    let location = Escaped(location);
    let epochs = joined(withdrawn, ", ");
    if holdings.restored.is_some() {
        out.warn(format_args!(
            "{location}: withdrawing the epochs from before the restore, which may be wrong: \
             {epochs}; this is normal after any restore"
        ));
    } else {
        out.warn(format_args!(
            "{location}: withdrawing the epochs of restored tables that the node no longer has: \
             {epochs}; this is normal after going back, or after returning to a backup"
        ));
    }
}

/// Whether `catalog` has the right snapshot, with a list that may come from the node's former
/// tables.
fn may_have_former_list(holdings: &Holdings, catalog: &Catalog, new: &Publication<'_>) -> bool {
    let listed = catalog.get(new.epoch());
    let has_same_snapshot = listed.is_some_and(|entry| entry.blob_id == new.metadata.blob_id());
    // An entry of the former tables is still listed only if it is certified. The certificate does
    // not cover the list next to it, so the node replaces that list.
    let needs_list = !new.summary.version.has_marks();
    has_same_snapshot && needs_list && holdings.may_be_from_former_tables(catalog, new.epoch())
}

fn has_list_certificate(location: &Location, epoch: Epoch, out: &mut Output) -> Result<bool> {
    let certificate = Files::of(epoch).list_certificate;
    let files = with_store(location, out, |store| store.list())?;
    Ok(files.iter().any(|(name, _)| *name == certificate))
}

/// The number of shards of the node's network. Only a private network needs its chain for this.
fn shards_of(args: &ChainArgs, out: &mut Output) -> Result<ShardCount> {
    let Some(chain) = args.chain()? else {
        return Ok(ShardCount::MAINNET);
    };
    let error = match args.read(Endpoint::Any, None, out) {
        Ok(answer) => return Ok(answer.state.shards),
        Err(error) => error,
    };

    let is_public_network = chain.aggregator().is_some();
    if !is_public_network || causing_signal(&error).is_some() {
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

/// A snapshot that the node wrote is useful even if its database cannot be read.
fn warn_of_unknown_position(error: &CliError, out: &mut Output) {
    if NodeDatabase::IS_SUPPORTED {
        let problem = format!(
            "cannot check that the database has reached the node's snapshot: {}",
            one_line(error)
        );
        out.warn_with_hint(&problem, error);
    }
}

/// The list of all invalid blobs for the snapshot with `header`, from the node's database `db`.
#[cfg(feature = "database")]
fn complete_list(
    db: &Path,
    database: &NodeDatabase,
    header: &Header,
    out: &Output,
) -> Result<InvalidBlobs> {
    use crate::input::node_marks::{self, Incompleteness};

    let marks = node_marks::read(database, header.into(), out)?;
    match marks.incompleteness {
        None | Some(Incompleteness::CatchingUp) => Ok(marks.list),
        Some(incompleteness) => {
            let message = format!("the node that uses {} {incompleteness}", db.display());
            Err(CliError::new(FailureKind::Database, message).advise(
                "run `blob-snapshot status` with all your peers, and follow its advice \
                 (docs/recovery.md, \"Invalid blobs\")",
            ))
        }
    }
}

#[cfg(not(feature = "database"))]
fn complete_list(_: &Path, _: &NodeDatabase, _: &Header, _: &Output) -> Result<InvalidBlobs> {
    Err(CliError::not_built(FailureKind::Database, "read databases"))
}
