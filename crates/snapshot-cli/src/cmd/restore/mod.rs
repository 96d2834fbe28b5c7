//! `restore`: makes a node's tables from a snapshot, and installs nothing before all of it is verified.

mod report;

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Instant;

use clap::{Args, ValueHint};
use snapshot_file::naming::invalid_blobs_path;
use snapshot_file::{Progress, SnapshotReader, filesystem};
use snapshot_format::{FormatVersion, InvalidBlobs, InvalidBlobsDigest};
use snapshot_store::restore;
use snapshot_store::restore::{Plan, RestoreError, RestoreOptions, Source, ToldCursor};

pub(super) use self::report::{
    RestoreResult, RestoreRun, Times, preflight_passed, warn_of, warn_of_root,
};
use crate::args::{WalMode, threads};
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{
    Blob, Claim, CursorArgs, ExpectArgs, LIST_DIGEST, Signers, Source as Place, TrustArgs,
    mismatch, read_list, writing_command_of,
};
use crate::interrupt;
use crate::output::{Escaped, Meter, OUTPUT_DISK, Output, bytes};

pub(crate) const HELP: &str = with_exit_codes!(
    "The snapshot is read once and completely verified before anything is installed, so it can come from a pipe. The ",
    "database directory may be a mount point and may contain other directories. The new tables are installed atomically; ",
    "--keep-old keeps the previous database. If the command is interrupted, run it again.\n",
    "\n",
    "The node trusts every row. Verify a snapshot from another operator with --certified (which asks the chain), a blob ID ",
    "or a certificate (docs/certificates.md), or at least with a content digest from operators you trust. The first three ",
    "read the snapshot more than once.\n",
    "\n",
    "A snapshot of format version 2 has the marks of all invalid blobs, and the database gets exactly these. Version 1 also ",
    "needs the list of invalid blobs, which `invalid-blobs --all` reads from any healthy, running node. With any of the ",
    "first three proofs, the list must be verified too.\n",
    "\n",
    "A node resumes from the event cursor. If neither the snapshot nor the options provide it, a new ",
    "database is created without one, with a warning; the tables of an existing database are replaced only ",
    "with --without-cursor.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot restore snapshot_epoch_25.bin --db /data/db \\\n",
    "      --expect-content <HEX>\n",
    "      creates a database in the directory /data/db\n",
    "  blob-snapshot restore snapshot_epoch_25.bin --db /data/db \\\n",
    "      --invalid-blobs snapshot_epoch_25.invalid-blobs --expect-content <HEX>\n",
    "      does the same for a snapshot of format version 1\n",
    "  blob-snapshot restore snapshot_epoch_25.bin --db /data/db \\\n",
    "      --certificate certificate.json --committee committee.json\n",
    "      does the same if a quorum of storage nodes signed the snapshot\n",
    "  blob-snapshot restore snapshot_epoch_25.bin --db db --replace-tables --dry-run\n",
    "      checks whether a stopped node's tables can be replaced\n",
    "  blob-snapshot restore snapshot_epoch_25.chunk-*-of-3.bin --db /data/db\n",
    "      restores from all chunks of one snapshot, in any order\n",
    "  blob-snapshot restore - --db /data/db\n",
    "      restores from standard input, for example during a download"
);

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Snapshot file, `-` for standard input, or all chunks of one snapshot (expected digests then apply to the
    /// complete snapshot)
    #[arg(required = true, value_name = "SNAPSHOT")]
    snapshot: Vec<PathBuf>,
    /// Database to create, or with --replace-tables the database of a stopped node
    #[arg(long, value_name = "DIR")]
    db: PathBuf,
    #[command(flatten)]
    expect: ExpectArgs,
    /// Replace the blob info tables and the recovery state of an existing database; slivers and metadata stay
    #[arg(long)]
    replace_tables: bool,
    /// Keep the previous database as <DIR>.old
    #[arg(long, requires = "replace_tables")]
    keep_old: bool,
    /// How to handle a write-ahead log of the database that is incomplete or corrupt
    #[arg(long, value_name = "MODE", default_value = "absolute")]
    wal_recovery: WalMode,
    /// Run all preflight checks, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Index of the first event that the node can still fetch; fail if the snapshot is older
    #[arg(long, value_name = "N")]
    first_available_event: Option<u64>,
    /// Number of worker threads; does not affect the output [default: CPUs + 1, at most 4]
    #[arg(long, value_name = "N", value_parser = threads())]
    threads: Option<NonZeroUsize>,
    #[command(flatten)]
    resume: ResumeArgs,
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    trust: TrustArgs,
}

/// Where a node resumes, for a snapshot without an event cursor.
#[derive(Debug, Args)]
#[command(next_help_heading = "Event cursor (if the snapshot has none)")]
struct ResumeArgs {
    #[command(flatten)]
    cursor: CursorArgs,
    /// Replace the tables without an event cursor: the node loses its cursor and cannot resume
    #[arg(long, conflicts_with_all = ["event_tx_digest", "event_seq", "next_event_index"])]
    without_cursor: bool,
}

/// The list of invalid blobs. Options flattened after these need a heading of their own, or clap puts them under this.
#[derive(Debug, Args)]
#[command(next_help_heading = "Invalid blobs (ignored for format version 2)")]
pub(super) struct ListArgs {
    /// List of the blobs that were found invalid before the snapshot, as `invalid-blobs --all` writes it
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(super) invalid_blobs: Option<PathBuf>,
    /// Certificate of the list, created by `certify` and signed by the committee
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires_all = ["invalid_blobs", "committee"])]
    invalid_blobs_certificate: Option<PathBuf>,
    /// Accept an unverified list of invalid blobs, even though the snapshot is verified
    #[arg(long)]
    pub(super) unproven_invalid_blobs: bool,
}

impl ListArgs {
    /// Reads the list, if there is one. It must have the `expected` digest and be certified by `signers`, as far as
    /// these are given; if the snapshot is proven, one of them is required. The library checks the epoch of the list.
    pub(super) fn read(
        &self,
        expected: Option<InvalidBlobsDigest>,
        snapshot_is_proven: bool,
        signers: Signers<'_>,
        out: &mut Output,
    ) -> Result<Option<InvalidBlobs>> {
        let Some(path) = &self.invalid_blobs else {
            return match expected {
                Some(_) => Err(CliError::usage(
                    "--expect-invalid-blobs needs a list of invalid blobs: pass it with --invalid-blobs",
                )),
                None => Ok(None),
            };
        };
        let (list, name) = (read_list(path)?, path.display().to_string());
        let mut differences = Vec::from_iter(mismatch(&name, LIST_DIGEST, expected, list.digest()));
        if let Some(certificate) = &self.invalid_blobs_certificate {
            differences.extend(signers.uncertified(certificate, &name, &list, out)?);
        } else if snapshot_is_proven && expected.is_none() && !self.unproven_invalid_blobs {
            differences.push(CliError::unexpected(format!(
                "{name} is unverified, and a wrong list of invalid blobs makes the node ignore valid blobs: pass \
                 --expect-invalid-blobs or --invalid-blobs-certificate, or accept it with --unproven-invalid-blobs"
            )));
        }
        out.require_expected(differences)?;
        Ok(Some(list))
    }

    /// Warns if the options for a list do not apply to a snapshot of `version`, or if `list` is incomplete.
    pub(super) fn warn(
        &self,
        version: FormatVersion,
        expected: Option<InvalidBlobsDigest>,
        list: Option<&InvalidBlobs>,
        out: &mut Output,
    ) {
        if version.has_marks() {
            if self.invalid_blobs.is_some() || expected.is_some() {
                out.warn(format_args!("a snapshot of format version {version} has the marks of all invalid blobs, so the list is ignored"));
            }
        } else if let Some(list) = list.filter(|list| !list.is_complete()) {
            out.warn(format_args!(
            "the list of invalid blobs is incomplete, so the node will differ from other nodes once format version 2 is \
                 active; any healthy node's operator can create the complete list with `{}`",
            writing_command_of(list.epoch())
        ));
        }
    }
}

impl RestoreArgs {
    fn options(&self) -> RestoreOptions {
        let resume = &self.resume;
        RestoreOptions {
            expect_content: self.expect.expect_content,
            expect_digest: self.expect.expect_digest,
            expect_epoch: self.expect.expect_epoch,
            replace_tables: self.replace_tables,
            keep_old: self.keep_old,
            wal_recovery: self.wal_recovery.into(),
            cursor: ToldCursor {
                event_id: resume.cursor.event_id(),
                next_event_index: resume.cursor.next_event_index,
            },
            without_cursor: resume.without_cursor,
            first_available_event: self.first_available_event,
            threads: self.threads,
            ..RestoreOptions::default()
        }
    }
}

pub(crate) fn run(args: &RestoreArgs, out: &mut Output) -> Result<()> {
    let options = args.options();
    if !args.dry_run {
        // Finishes what a killed run left.
        restore::recover(&args.snapshot, &args.db, &options)?;
    }
    let start = Instant::now();
    let list_certificate = args.list.invalid_blobs_certificate.as_deref();
    args.trust.require_certificate(list_certificate)?;
    let list = list(args, out)?;
    warn_of_origin(args, out);
    let claim = args.trust.claim(out)?;
    let proven = claim.map(|claim| prove(args, &claim, out)).transpose()?;
    let proven_file = proven.as_ref().map(|blob| vec![blob.descriptor()]);
    let source = match proven_file.as_deref().unwrap_or(&args.snapshot) {
        [stream] if stream.as_os_str() == "-" => Source::stdin(),
        files => Source::open(files),
    };
    let source = source?;
    args.list.warn(
        source.version(),
        args.expect.expect_invalid_blobs,
        list.as_ref(),
        out,
    );
    let mut plan = Plan::new(source, &args.db, &options)?;
    if let Some(list) = list {
        plan = plan.with_invalid_blobs(list);
    }
    warn_of_root(&args.db, plan.preflight(), out);
    let mut run = RestoreRun {
        dry_run: args.dry_run,
        keep_old: args.keep_old,
        proof: args.trust.proof(),
        expect: args.expect,
        needed: plan.preflight().needed,
        free: plan.preflight().available,
        seconds: Times::default(),
    };
    run.seconds.preflight = start.elapsed().as_secs_f64();
    let first = args.snapshot.first().map(|path| path.display().to_string());
    let name = first.unwrap_or_default();
    if args.dry_run {
        let verified = stage(
            out.meter(),
            &mut run.seconds.verify,
            run.needed,
            |progress| plan.verify(progress),
        )?;
        return run.print_plan(&name, verified, out);
    }
    interrupt::clean_up_on_signals();
    let tables = stage(
        out.meter(),
        &mut run.seconds.build,
        run.needed,
        |progress| plan.build(progress),
    )?;
    let report = tables.snapshot_versioned().map(|_| tables.report());
    out.require_expected(run.corruption(&name, &report))?;
    if let Some(blob) = &proven {
        blob.require_unchanged()?;
    }
    let snapshot = *tables.snapshot_versioned();
    let built = stage(
        out.meter(),
        &mut run.seconds.aggregate,
        run.needed,
        |progress| tables.build_aggregate(progress),
    )?;
    let blobs = built.blobs();
    let report = stage(
        out.meter(),
        &mut run.seconds.install,
        run.needed,
        |progress| built.install(progress),
    )?;
    let result = run.installed(&snapshot.map(|_| report), blobs, out);
    out.result(&result)
}

/// Reads the list of invalid blobs, unless the snapshot is known to need none. A stream's version is not known yet.
fn list(args: &RestoreArgs, out: &mut Output) -> Result<Option<InvalidBlobs>> {
    let first = args.snapshot.first();
    let reader = first
        .filter(|path| path.is_file())
        .and_then(|path| SnapshotReader::open(path).ok());
    if reader.is_some_and(|reader| reader.version().has_marks()) {
        return Ok(None);
    }
    let is_proven = args.trust.proof().is_some();
    let list = args.list.read(
        args.expect.expect_invalid_blobs,
        is_proven,
        args.trust.signers(),
        out,
    )?;
    let beside = first.map(|it| invalid_blobs_path(it));
    if let Some(path) = beside.filter(|path| list.is_none() && path.exists()) {
        let path = Escaped(path.display());
        out.warn(format_args!(
            "{path} is next to the snapshot but is not used: pass it with --invalid-blobs, and its digest from an \
             operator you trust with --expect-invalid-blobs"
        ));
    }
    Ok(list)
}

/// Runs one stage of a restore that needs `needed` bytes of disk, and stores its seconds in `time`.
pub(super) fn stage<T>(
    meter: Meter,
    time: &mut f64,
    needed: u64,
    job: impl FnOnce(&Progress) -> Result<T, RestoreError>,
) -> Result<T> {
    let start = Instant::now();
    let done = meter
        .stages(job)
        .map_err(|error| CliError::restoring(error, bytes(needed)))?;
    *time = start.elapsed().as_secs_f64();
    Ok(done)
}

fn warn_of_origin(args: &RestoreArgs, out: &mut Output) {
    if args.trust.proof().is_some() || args.expect.expect_content.is_some() {
        return;
    }
    out.warn(if args.expect.expect_digest.is_some() {
        "a file digest shows that the copy is complete, but does not protect against forgery: unless you trust the \
         file's source, pass --certified, --expect-blob-id, or --certificate with --committee"
    } else {
        "the snapshot's origin is unknown, and the node trusts every row: pass --certified, --expect-blob-id, \
         --certificate with --committee, or --expect-content with a digest from operators you trust"
    });
}

/// Checks the snapshot against `claim`, and returns the bytes that were checked: the restore reads these, not the file
/// again. Their temporary file may lie beside the database.
fn prove(args: &RestoreArgs, claim: &Claim, out: &Output) -> Result<Blob> {
    let disk = if args.db.is_dir() {
        &args.db
    } else {
        filesystem::parent(&args.db)
    };
    OUTPUT_DISK.get_or_init(|| disk.to_path_buf());
    let mut blob = match args.snapshot.as_slice() {
        [file] => Blob::open(&Place::of(file.clone()), claim.shards, out)?,
        chunks => Blob::join(chunks, out)?,
    };
    let summary = blob.verify(out)?;
    let metadata = blob.encode(claim.shards, out)?;
    out.require_expected(claim.differences(&blob.source.name(), &summary, &metadata))?;
    Ok(blob)
}
