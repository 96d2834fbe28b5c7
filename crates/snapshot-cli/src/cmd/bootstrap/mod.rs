//! `bootstrap`: creates or repairs a node's database from a snapshot, which is restored while it is downloaded.

mod download;

use std::cell::RefCell;
use std::io::BufReader;
use std::path::{Path, PathBuf};
use std::thread::ScopedJoinHandle;
use std::time::Instant;
use std::{io, thread};

use clap::{ArgGroup, Args};
use serde::Serialize;
use serde_json::json;
use snapshot_file::publish::Replace;
use snapshot_file::{filesystem, space};
use snapshot_format::{BlobId, Epoch, InvalidBlobs, InvalidBlobsDigest};
use snapshot_store::check::CheckReport;
use snapshot_store::restore::{
    self, Action, Finding, Plan, RestoreError, RestoreOptions, RestoreWarning, Source, Tables,
};
use snapshot_transport::{Event, FetchError, FetchOptions, Found, PrefixReader, fetch_undecoded};

use super::restore::{
    ListArgs, RestoreResult, RestoreRun, Times, preflight_passed, stage, warn_of, warn_of_root,
};
use crate::args::SNAPSHOTS;
use crate::error::{Result, with_exit_codes};
use crate::hint::chown;
use crate::input::{FetchingArgs, refusal, require_resumable};
use crate::interrupt;
use crate::output::{Escaped, Output, bytes, counted};

pub(crate) const HELP: &str = with_exit_codes!(
    "Runs `fetch`, `restore` and `check` in one command. No mirror is trusted. The new tables are installed atomically, and ",
    "only if the check finds no violation. With --config, the database directory, the network and the full nodes come from ",
    "the node's configuration, and the newest certified snapshot is downloaded from the network's public aggregator. ",
    "Stop the node first, and run this as the node's user.\n",
    "\n",
    "The download is kept as DIR.snapshot, or inside DIR if that is a mount point, until the restore is complete. If the ",
    "command is interrupted, run it again to resume.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot bootstrap --config /opt/walrus/config/walrus-node.yaml\n",
    "      creates the database on a new disk\n",
    "  blob-snapshot bootstrap --config /opt/walrus/config/walrus-node.yaml \\\n",
    "      --replace-tables\n",
    "      repairs a stopped node whose tables differ, and keeps its slivers\n",
    "  blob-snapshot bootstrap --from https://a.example.com --from s3://b/snapshots \\\n",
    "      --committee committee.json --db /data/db --first-available-event 81230000\n",
    "  blob-snapshot bootstrap --from https://a.example.com --db /data/db \\\n",
    "      --first-available-event 81230000 --committee committee.json --dry-run\n",
    "      finds the snapshot and runs the preflight checks"
);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("database").args(["config", "db"]).required(true).multiple(true)))]
pub(crate) struct BootstrapArgs {
    /// Database to create or repair [default with --config: the node's storage_path]
    #[arg(long, value_name = "DIR")]
    db: Option<PathBuf>,
    /// Replace the blob info tables and the recovery state of a stopped node's database; slivers and metadata stay
    #[arg(long)]
    replace_tables: bool,
    /// Keep the previous database as <DIR>.old
    #[arg(long, requires = "replace_tables")]
    keep_old: bool,
    /// Succeed without contacting the network if the database already exists
    #[arg(long, conflicts_with = "replace_tables")]
    if_absent: bool,
    /// Index of the first event that the node can still fetch; older snapshots are not used
    #[arg(long, value_name = "INDEX")]
    first_available_event: Option<u64>,
    /// Find the snapshot, verify its origin and run all preflight checks, but do not download it
    #[arg(long)]
    dry_run: bool,
    /// Expected digest of the list of invalid blobs, 64 hex digits; ignored for format version 2
    #[arg(long, value_name = "HEX")]
    expect_invalid_blobs: Option<InvalidBlobsDigest>,
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    fetching: FetchingArgs,
}

#[derive(Debug, Serialize)]
struct BootstrapReport {
    blob_id: BlobId,
    restore: RestoreResult,
    check: CheckReport,
}

pub(crate) fn run(args: &BootstrapArgs, out: &mut Output) -> Result<()> {
    let start = Instant::now();
    let db = match (&args.db, args.fetching.chain.config()?) {
        (Some(db), _) => db,
        (None, config) => config.map_or(Ok(Path::new("")), |it| it.storage_path())?,
    };
    if args.if_absent && db.join("CURRENT").is_file() {
        return keep_existing(db, args.dry_run, out);
    }
    let mut options = args.fetching.options(args.first_available_event, out)?;
    if !args.dry_run {
        restore::recover(&[], db, &args.restoring())?;
    }
    out.if_interrupted(
        "interrupted: no database was created or changed, and the same command resumes the download",
    );
    while !attempt(args, db, &mut options, start, out)? {}
    Ok(())
}

/// Implements `--if-absent` for a database that exists.
fn keep_existing(db: &Path, dry_run: bool, out: &mut Output) -> Result<()> {
    if let Some(finding) = restore::unfinished_wipe(db) {
        return Err(RestoreError::from(finding).into());
    }
    snapshot_store::require_finished(db)?;
    if !dry_run {
        download::remove_leftover(db, out);
    }
    let db = db.display().to_string();
    out.line(format_args!(
        "{} already has a database; nothing to do",
        Escaped(&db)
    ))?;
    out.json_result(&json!({ "db": db, "exists": true }))
}

/// Restores the newest snapshot that `options` allow. If no mirror has an intact copy of it, prints a warning, changes
/// `options` to ask for an older snapshot, and returns `false`.
fn attempt(
    args: &BootstrapArgs,
    db: &Path,
    options: &mut FetchOptions,
    start: Instant,
    out: &mut Output,
) -> Result<bool> {
    let found = args.fetching.find(options, out)?;
    let (epoch, blob_id, size) = (found.header.epoch(), found.blob_id, found.size);
    out.note(format_args!(
        "found the snapshot of epoch {epoch}: {size} bytes, blob ID {blob_id}"
    ));
    if !found.rows {
        out.note("the snapshot will be verified after the download, before anything is installed");
    }
    let list = if found.version.has_marks() {
        None
    } else {
        args.list(options, epoch, out)?
    };
    args.list
        .warn(found.version, args.expect_invalid_blobs, list.as_ref(), out);
    let (needed, plan) = preflight(&found, args, db)?;
    let download = download::path(db, &plan.preflight().target);
    require_resumable(&download)?;
    download::make_room(&download, &found, args.dry_run, out)?;
    warn_of_root(db, plan.preflight(), out);
    if args.dry_run {
        args.print_plan(db, &found, needed, &plan, out)?;
        return Ok(true);
    }
    let free = plan.preflight().available;
    // The plan locks an existing database, and so does building the tables.
    drop(plan);
    let preflight = start.elapsed().as_secs_f64();
    // The list of invalid blobs belongs to this epoch, so no other snapshot can be used.
    let mut only_this = options.clone();
    only_this.epoch = Some(epoch);
    only_this.fallback = false;
    let tables = build(args, db, &only_this, list.as_ref(), &download, out);
    if let Err(error) = &tables
        && let Some(FetchError::Refused(refused)) = error.cause()
        && options.fallback
        && epoch > Epoch(0)
    {
        for (epoch, reason) in refused {
            out.warn(Escaped(refusal(*epoch, reason)));
        }
        options.max_epoch = Some(Epoch(epoch.0 - 1));
        return Ok(false);
    }
    let tables = tables?;
    let run = RestoreRun {
        proof: Some(args.fetching.proof_of(&found)),
        keep_old: args.keep_old,
        needed,
        free,
        seconds: Times {
            preflight,
            build: start.elapsed().as_secs_f64() - preflight,
            ..Times::default()
        },
        ..RestoreRun::default()
    };
    let (restore, check) = install(run, tables, out)?;
    download::remove(&download, out);
    out.json_result(&BootstrapReport {
        blob_id,
        restore,
        check,
    })?;
    Ok(true)
}

/// Builds the remaining tables, checks all of them, installs them if there is no violation, and prints the summary.
fn install(
    mut run: RestoreRun,
    tables: Tables,
    out: &mut Output,
) -> Result<(RestoreResult, CheckReport)> {
    let snapshot = *tables.snapshot_versioned();
    let built = stage(
        out.meter(),
        &mut run.seconds.aggregate,
        run.needed,
        |progress| tables.build_aggregate(progress),
    )?;
    let blobs = built.blobs();
    let mut printed = Ok(());
    let (mut report, check) = stage(
        out.meter(),
        &mut run.seconds.install,
        run.needed,
        |progress| {
            built.install_checked(progress, |violation| {
                if printed.is_ok() {
                    printed = out.line(Escaped(violation));
                }
            })
        },
    )?;
    printed?;
    // The missing list was reported before the download.
    report
        .warnings
        .retain(|it| *it != RestoreWarning::NoInvalidBlobs);
    let report = snapshot.map(|_| report);
    let objects = check.rows.per_object_blob_info + check.rows.per_object_pooled_blob_info;
    let (violations, rows) = (check.violations, check.aggregate_rows);
    out.check(violations == 0);
    if violations > 0 {
        let failure = format!(
            "check failed: the snapshot has {}, so nothing was installed",
            counted(violations, "violation")
        );
        out.line(format_args!(
            "{failure}\nnext: choose another snapshot with --epoch or another blob ID, or install this one anyway with `fetch` and `restore`"
        ))?;
        return Ok((run.rejected(&report, failure), check));
    }
    let restore = run.installed(&report, blobs, out);
    out.line(format_args!(
        "checked: aggregate_blob_info ({}) is consistent with the {}\n{restore}",
        counted(rows, "row"),
        counted(objects, "object")
    ))?;
    Ok((restore, check))
}

/// The warning about a list that is not used. After the run there is a database, whose tables have to be replaced.
const UNPROVEN_LIST: &str = "the mirrors' list of invalid blobs is unverified and is not used, so the node may never \
    become active: get the list's digest from operators you trust, and run this again with --expect-invalid-blobs and \
    --replace-tables";

impl BootstrapArgs {
    /// The list of invalid blobs for the snapshot of `epoch`, from the command line or else from a mirror.
    fn list(
        &self,
        options: &FetchOptions,
        epoch: Epoch,
        out: &mut Output,
    ) -> Result<Option<InvalidBlobs>> {
        let digest = self.expect_invalid_blobs;
        if self.list.invalid_blobs.is_some() {
            let snapshot_is_proven = true;
            let signers = self.fetching.signers();
            return self.list.read(digest, snapshot_is_proven, signers, out);
        }
        let fetched = self.fetching.list(options, epoch, digest, out)?;
        let is_accepted = digest.is_some() || self.list.unproven_invalid_blobs;
        match fetched {
            Some(fetched) if fetched.signed.is_none() && !is_accepted => {
                out.warn(UNPROVEN_LIST);
                Ok(None)
            }
            fetched => Ok(fetched.map(|fetched| fetched.list)),
        }
    }

    /// Prints what a run would do with the snapshot `found`.
    fn print_plan(
        &self,
        db: &Path,
        found: &Found,
        needed: u64,
        plan: &Plan,
        out: &mut Output,
    ) -> Result<()> {
        for warning in &plan.preflight().warnings {
            warn_of(warning, found.header.epoch(), self.dry_run, out);
        }
        // Which of the node's snapshots are stale is known only after the download.
        let own = plan.preflight().target.join(SNAPSHOTS);
        if own.is_dir() && filesystem::require_writable_dir(&own).is_err() {
            out.warn(format_args!(
                "this user cannot write to {}, so the restore fails if it has to rename a snapshot there: run {}",
                Escaped(own.display()),
                Escaped(chown(&own))
            ));
        }
        let (db, free) = (db.display().to_string(), plan.preflight().available);
        let shown = Escaped(&db);
        let action = plan.preflight().action;
        if action == Action::Create || self.replace_tables {
            let verb = if action == Action::Create {
                "create"
            } else {
                "replace the tables of"
            };
            let free = free.map_or_else(|| "unknown".to_owned(), bytes);
            let needed = bytes(needed);
            let passed = preflight_passed(out.warning_count());
            out.line(format_args!(
                "would {verb} the database {shown}: about {needed} needed, {free} free\n{passed}"
            ))?;
        } else {
            out.line(format_args!(
                "{shown} already has a database, which would not be changed: without --replace-tables, the command \
                 fails if its tables differ from the snapshot"
            ))?;
        }
        out.json_result(&json!({
            "dry_run": true,
            "db": db,
            "epoch": found.header.epoch(),
            "blob_id": found.blob_id,
            "size": found.size,
            "needed_bytes": needed,
            "free_bytes": free,
        }))
    }

    fn restoring(&self) -> RestoreOptions {
        RestoreOptions {
            first_available_event: self.first_available_event,
            replace_tables: self.replace_tables,
            keep_old: self.keep_old,
            ..RestoreOptions::default()
        }
    }
}

/// Runs the preflight checks for `found`. Returns the bytes of disk space for the database and the download, and the plan.
fn preflight(found: &Found, args: &BootstrapArgs, db: &Path) -> Result<(u64, Plan), RestoreError> {
    let source = Source::announced(found.header, found.size);
    let mut plan = Plan::new(source, db, &args.restoring())?;
    plan.require_clear()?;
    let needed = plan.preflight().needed + found.size;
    space::require(db, needed).map_err(|error| RestoreError::Refused {
        findings: vec![Finding::Space(error)],
    })?;
    Ok((needed, plan))
}

/// Fetches the snapshot to `download`, and meanwhile builds its tables.
fn build(
    args: &BootstrapArgs,
    db: &Path,
    options: &FetchOptions,
    list: Option<&InvalidBlobs>,
    download: &Path,
    out: &mut Output,
) -> Result<Tables> {
    thread::scope(|scope| {
        let building = RefCell::new(None);
        // If fetching fails, no more bytes arrive, and building fails too.
        args.fetching.run(out, |progress, on_event| {
            let on_event = |event: Event<'_>| {
                if let Event::Found { found, prefix } = &event {
                    let (size, arriving) = (found.size, prefix.reader());
                    let work = move || build_from(arriving, size, list, db, &args.restoring());
                    building.replace(Some(scope.spawn(work)));
                }
                on_event(event);
            };
            fetch_undecoded(options, download, Replace::Allow, progress, &on_event)
        })?;
        let building = building.into_inner().map(ScopedJoinHandle::join);
        match building {
            Some(Ok(Err(error @ RestoreError::Snapshot(_)))) if error.is_verdict() => {
                // The blob has the expected ID but is not a valid snapshot, so the next run cannot use it either.
                download::remove(download, out);
                Err(error.into())
            }
            Some(Ok(tables)) => Ok(tables?),
            _ => Err(RestoreError::Thread.into()),
        }
    })
}

const COPY_BUFFER: usize = 256 << 10;

/// Builds the tables of a snapshot of `size` bytes while it is `arriving`. Nothing is installed.
fn build_from(
    arriving: PrefixReader,
    size: u64,
    list: Option<&InvalidBlobs>,
    db: &Path,
    options: &RestoreOptions,
) -> Result<Tables, RestoreError> {
    let name = Path::new("the downloaded snapshot");
    let failed = |action, error: io::Error| RestoreError::Io {
        action,
        path: name.to_path_buf(),
        source: error.into(),
    };
    let (pipe, mut feed) = io::pipe().map_err(|error| failed("create a pipe for", error))?;
    thread::scope(|scope| {
        let mut arriving = BufReader::with_capacity(COPY_BUFFER, arriving);
        // If either end of the pipe fails, it is closed, and the other end fails too.
        let feeding = scope.spawn(move || io::copy(&mut arriving, &mut feed));
        let built = Source::pipe(name, pipe, Some(size))
            .and_then(|source| Plan::new(source, db, options))
            .map(|plan| match list {
                Some(list) => plan.with_invalid_blobs(list.clone()),
                None => plan,
            })
            .and_then(|plan| plan.build(&interrupt::cancellable_progress()));
        match feeding.join() {
            Ok(Err(error)) if error.kind() != io::ErrorKind::BrokenPipe => {
                Err(failed("read", error))
            }
            _ => built,
        }
    })
}
