//! `invalid-blobs`: writes the list of invalid blobs that a restored node needs with a version 1
//! snapshot.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use node_tables::ColumnFamily;
use snapshot_file::lock::{self, LockState};
use snapshot_file::{Hashing, SnapshotReader, Unit};
use snapshot_format::{BlobId, CommonFields, Epoch, Event, InvalidBlobs, SectionId, Table};
use snapshot_store::{
    Database, InvalidBlobsScanError, Replay, TableView, invalid_blobs, invalid_blobs_of_snapshot,
};

use crate::args::short_help::ShortHelp as _;
use crate::args::{DatabaseArg, OpenArgs};
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::node_marks::{self, Incompleteness, not_reached, require_reached};
use crate::input::{
    Access, Boundary, Input, InputPath, Labels, ListReport, Position, open_families, read_labels,
};
use crate::output::{Content, DocumentReport, Escaped, ForceArg, Output, OutputPath};

pub(crate) const HELP: &str = with_exit_codes!(
    "The network can declare a blob invalid. A version 1 snapshot does not record this, so a \
     restore needs this list: pass ",
    "it to `restore --invalid-blobs`. A version 2 snapshot needs no list.\n",
    "\n",
    "Use --all. It lists every blob that was declared invalid before the epoch, and the node can \
     keep running. Every healthy ",
    "node that has reached the epoch writes the same file: compare the files with `digest`.\n",
    "\n",
    "Without --all, the list has only the blobs with a certified object, and the node must be \
     stopped. A node that is ",
    "restored with such a list differs from other nodes once the network writes version 2.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot invalid-blobs /opt/walrus/db --all --epoch 11 \\\n",
    "      --output snapshot_epoch_11.invalid-blobs\n",
    "  blob-snapshot invalid-blobs /opt/walrus/db --all \\\n",
    "      --snapshot snapshot_epoch_11.bin --output snapshot_epoch_11.invalid-blobs"
);

#[derive(Debug, Args)]
pub(crate) struct InvalidBlobsArgs {
    #[command(flatten)]
    db: DatabaseArg,
    /// List every invalid blob (recommended); the node can keep running
    #[arg(long, short_help = "List every invalid blob")]
    all: bool,
    /// Snapshot that the list is for; the database can be of the same epoch or any later one
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(short_help = "Snapshot that the list is for")]
    snapshot: Option<PathBuf>,
    /// Output file, compressed if the name ends in .zst; use - for standard output
    #[arg(long, short, value_name = "FILE")]
    #[arg(short_help = "Output file, compressed if the name ends in .zst")]
    output: OutputPath,
    #[command(flatten)]
    force: ForceArg,
    /// Epoch of the list [default: from the directory name or the database]
    #[arg(long, value_name = "N", conflicts_with = "snapshot")]
    #[arg(short_help = "Epoch of the list")]
    epoch: Option<Epoch>,
    #[command(flatten)]
    open: OpenArgs,
}

pub(crate) fn run(args: &InvalidBlobsArgs, out: &mut Output) -> Result<()> {
    let path = args.db.path();
    let paths = [Some(path), args.snapshot.as_deref()].into_iter().flatten();
    let inputs: Vec<InputPath> = paths
        .map(|path| InputPath::of(path.to_path_buf()))
        .collect();
    args.output.prepare(Content::InvalidBlobs, &inputs, out)?;

    let labels = read_labels(path, out)?;
    let (database, mut list) = if args.all {
        args.complete_list(&labels, out)?
    } else {
        args.partial_list(&labels, out)?
    };
    // A partial list has only blobs of the snapshot, so one entry shows that the networks match.
    let may_be_foreign = args.all || list.blobs().is_empty();
    if let Some(snapshot) = &args.snapshot
        && may_be_foreign
        && is_foreign(&database, snapshot, out)?
    {
        out.warn(format_args!(
            "the database {} has none of the blobs in {}, so they are probably from different \
             networks, and the list is useless: use the database of a node on the snapshot's \
             network",
            Escaped(path.display()),
            Escaped(snapshot.display())
        ));
    }
    // A restored node has the marks of its snapshot's epoch before it has caught up.
    let is_covered_by_restore = database.position()?.restored >= Some(list.epoch());
    if let Some(cause) = Incompleteness::of(&database)?
        && !(cause == Incompleteness::CatchingUp && is_covered_by_restore)
    {
        // Catching up is only a doubt, because the node has reached the epoch.
        let consequence = if cause == Incompleteness::CatchingUp {
            "may be incomplete even if it is labeled complete"
        } else {
            list = InvalidBlobs::new(list.epoch(), list.blobs().to_vec())
                .map_err(InvalidBlobsScanError::from)?;
            "may be incomplete, and is labeled partial"
        };
        out.warn(format_args!(
            "the node that uses {} {cause}, so the list {consequence}: use the database of \
             another node that is Active",
            Escaped(path.display())
        ));
    }
    args.output.write_whole(&list.encode(), args.force, out)?;
    let output = args.output.file().map(|path| path.display().to_string());
    let shown = output.as_deref().unwrap_or("standard output");
    let content = &ListReport::from(&list);
    out.line(format_args!("{content}\nwrote {}", Escaped(shown)))?;
    out.json_result(&DocumentReport { content, output })
}

/// The number of blobs that [`is_foreign`] takes from a snapshot.
const SAMPLE: usize = 1000;

/// Whether the database `view` has none of the first blobs of `snapshot`.
fn is_foreign(view: &dyn TableView, snapshot: &Path, out: &Output) -> Result<bool> {
    let mut blobs = BTreeSet::new();
    out.meter().during("comparing", Unit::Bytes, |progress| {
        Input::file(snapshot).read(Hashing::File, progress, |item| {
            if let Some(Event::Entry(entry)) = item.event()
                && blobs.len() < SAMPLE
                && let Ok(row) = CommonFields::read(SectionId::Table(entry.table), entry.value)
            {
                blobs.extend(row.blob_id);
            }
        })
    })?;
    let failed = |source| {
        let path = view.path().to_path_buf();
        CliError::from(InvalidBlobsScanError::Scan { path, source })
    };
    let mut rows = view.scan_aggregate().map_err(failed)?;
    while let Some((key, _)) = rows.next().map_err(failed)? {
        let known = <[u8; BlobId::LEN]>::try_from(key).map(BlobId::new);
        if known.is_ok_and(|blob_id| blobs.contains(&blob_id)) {
            return Ok(false);
        }
    }
    Ok(!blobs.is_empty())
}

/// Rejects the database in `path` if its node has not reached `epoch`, and warns if that is
/// unknown.
fn require_epoch(
    path: &Path,
    position: &Position,
    labels: &Labels,
    epoch: Epoch,
    out: &mut Output,
) -> Result<()> {
    let checkpoint = labels.true_epoch(position);
    // `None` is below every epoch.
    if position.epoch().max(checkpoint) >= Some(epoch) {
        return Ok(());
    }

    // A node that stopped just before its garbage collection records the previous epoch, and has
    // all marks. A running node would have moved on.
    let latest = position.latest_epoch().max(checkpoint);
    let is_in_previous_epoch = latest.is_some_and(|it| it.0.checked_add(1) == Some(epoch.0));
    let is_running = || matches!(lock::holder(path), Ok(LockState::Held { .. }));
    let may_be_at_boundary = checkpoint.is_none() && is_in_previous_epoch && !is_running();
    if latest.is_some_and(|latest| latest < epoch) && !may_be_at_boundary {
        return Err(not_reached(path, epoch));
    }

    out.warn(format_args!(
        "cannot confirm that the node that uses {} has reached epoch {epoch}, so the list may be \
         incomplete: pass the node's snapshot of that epoch with --snapshot",
        Escaped(path.display())
    ));
    Ok(())
}

impl InvalidBlobsArgs {
    /// Lists every invalid blob, if the node has reached the epoch.
    fn complete_list(&self, labels: &Labels, out: &mut Output) -> Result<(Database, InvalidBlobs)> {
        // An unreadable snapshot is reported before the long pass over the WAL.
        let boundary = match &self.snapshot {
            Some(snapshot) => Some(Boundary::from(SnapshotReader::open(snapshot)?.header())),
            None => None,
        };
        let path = self.db.path();
        let families = [ColumnFamily::AggregateBlobInfo];
        let (database, position) =
            open_families(path, labels, &families, Access::Running, &self.open, out)?;
        let position = position?;

        let epoch = match boundary {
            Some(boundary) => {
                if boundary.next_event.is_some() || position.next_event.is_none() {
                    require_reached(path, &position, boundary)?;
                }
                boundary.epoch
            }
            None => self.epoch(&position, labels, out)?,
        };
        // Without an event cursor, only the epochs can be compared.
        if boundary.is_none_or(|boundary| boundary.next_event.is_none()) {
            require_epoch(path, &position, labels, epoch, out)?;
        }

        let list = node_marks::list_all(&database, epoch, out)?;
        Ok((database, list))
    }

    /// Lists the invalid blobs that have a certified object.
    fn partial_list(&self, labels: &Labels, out: &mut Output) -> Result<(Database, InvalidBlobs)> {
        let path = self.db.path();
        let mut families = vec![ColumnFamily::AggregateBlobInfo];
        if self.snapshot.is_none() {
            families.extend(Table::ALL.map(ColumnFamily::from));
        }
        let access = Access::Stopped(Replay::Extract);
        let (database, position) = open_families(path, labels, &families, access, &self.open, out)?;
        let position = position?;

        let meter = out.meter();
        let list = if let Some(snapshot) = &self.snapshot {
            let boundary = Boundary::from(SnapshotReader::open(snapshot)?.header());
            // The epoch of a snapshot without an event cursor may be any number that was given to
            // `create`.
            if boundary.next_event.is_some() || position.next_event.is_none() {
                require_reached(path, &position, boundary)?;
            }
            meter.stages(|progress| invalid_blobs_of_snapshot(&database, snapshot, progress))?
        } else {
            let epoch = self.epoch(&position, labels, out)?;
            meter.stages(|progress| invalid_blobs(&database, epoch, progress))?
        };
        out.note(
            "this list has only the blobs with a certified object: add --all, or the restored node \
             will differ from others in format version 2",
        );
        Ok((database, list))
    }

    /// The epoch of the list: as given, from the true labels of a checkpoint, or from the database.
    fn epoch(&self, position: &Position, labels: &Labels, out: &Output) -> Result<Epoch> {
        let path = self.db.path();
        if let Some(epoch) = self.epoch.or_else(|| labels.true_epoch(position)) {
            return Ok(epoch);
        }
        let epoch = position.epoch().ok_or_else(|| {
            let path = path.display();
            CliError::usage(format!(
                "{path} does not record its epoch: pass --epoch, or the snapshot with --snapshot"
            ))
        })?;
        out.note(format_args!(
            "the list is for epoch {epoch}, the node's current epoch; to compare it with other \
             nodes, pass the snapshot of that epoch with --snapshot"
        ));
        Ok(epoch)
    }
}
