//! `bootstrap`: creates or repairs a node's database from a snapshot, which is restored while it is
//! downloaded.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use serde_json::json;
use snapshot_format::InvalidBlobsDigest;
use snapshot_store::restore::Action;
use snapshot_transport::Found;

use super::fetching::FetchingArgs;
use super::restore::{RecoveryArgs, RestoreResult, describe_wal, preflight_passed};
use crate::command_line::{self, DATABASE_FLAGS};
use crate::error::{Result, with_exit_codes};
use crate::input::Proof;
use crate::output::{Escaped, Output, bytes};
use crate::recovery::{self, Origin, Outcome};

pub(crate) const HELP: &str = with_exit_codes!(
    "Downloads the newest snapshot that the chain has certified, or that more than half of the \
     peers list, and installs its ",
    "tables atomically if every check passes. With --config, the database directory, the network \
     and the full nodes come ",
    "from the node's configuration. Stop the node first, and run this as the node's user.\n",
    "\n",
    "The download is kept as DIR.snapshot.part, or inside DIR if that is a mount point, until the \
     restore is complete. If the ",
    "command is interrupted, run it again to resume.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot bootstrap --config /opt/walrus/config/walrus-node.yaml \\\n",
    "      --peer https://b.example.com --peer https://c.example.com\n",
    "      creates the database on a new disk; with --replace-tables, repairs a\n",
    "      stopped node whose tables differ, and keeps its slivers\n",
    "  blob-snapshot bootstrap --config /opt/walrus/config/walrus-node.yaml\n",
    "      creates the database from the snapshot that the chain has certified\n",
    "  blob-snapshot bootstrap --from https://a.example.com --from s3://b/snapshots \\\n",
    "      --committee committee.json --db /data/db --dry-run\n",
    "      finds a snapshot with a certificate, and runs the preflight checks"
);

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("database").args(["config", "db"]).required(true).multiple(true)))]
pub(crate) struct BootstrapArgs {
    /// Database to create or repair [default with --config: the node's storage_path]
    #[arg(long, value_name = "DIR")]
    db: Option<PathBuf>,
    /// Do nothing if a node can start on the database; the network is not contacted
    #[arg(long, conflicts_with = "replace_tables")]
    if_absent: bool,
    /// Expected digest of the list of invalid blobs, 64 hex digits; ignored for format version 2
    #[arg(long, value_name = "HEX")]
    expect_invalid_blobs: Option<InvalidBlobsDigest>,
    #[command(flatten)]
    recovery: RecoveryArgs,
    #[command(flatten)]
    fetching: FetchingArgs,
}

pub(crate) fn run(args: &BootstrapArgs, out: &mut Output) -> Result<()> {
    let (fetching, dry_run) = (&args.fetching, args.recovery.dry_run);
    let db = match (&args.db, fetching.chain.config()?) {
        (Some(db), _) => db,
        (None, Some(config)) => config.storage_path()?,
        (None, None) => unreachable!("clap requires --db or --config"),
    };
    let again = command_line::without(&DATABASE_FLAGS, &[]);
    if args.if_absent && out.reporting(|it| recovery::is_present(db, dry_run, &again, it))? {
        let db = db.display().to_string();
        out.line(format_args!(
            "{} already has a database; nothing to do",
            Escaped(&db)
        ))?;
        return out.json_result(&json!({ "db": db, "exists": true }));
    }
    out.if_interrupted(
        "interrupted: no database was created or changed, and the same command resumes the \
         download",
    );
    let mirrors = fetching.mirrors(args.recovery.first_available_event, Some(db), out)?;
    let origin = Origin::Mirrors(&mirrors);
    let mut request =
        (args.recovery).request(db, origin, args.expect_invalid_blobs, fetching.signers());
    request.is_chain_unread = mirrors.chain().is_none() && fetching.chain.chain()?.is_some();
    let outcome = out.reporting(|reporter| recovery::run(&request, reporter))?;
    let Some(found) = &outcome.found else {
        unreachable!("a recovery from mirrors fails if it finds no snapshot")
    };
    let (peers, by_peers) = (
        mirrors.trusted_peers(found),
        outcome.proof == Some(Proof::Peers),
    );
    let Some(mut restore) = RestoreResult::new(&request, &outcome, out) else {
        if by_peers {
            out.line(format_args!(
                "the blob ID is listed by {}",
                mirrors.describe_peers(found)
            ))?;
        }
        return print_plan(args, db, found, &outcome, out);
    };
    if by_peers {
        restore.proof = format!("{} {}", restore.proof, mirrors.describe_peers(found));
    }
    out.check(outcome.check.is_some_and(|check| check.violations == 0));
    out.line(&restore)?;
    out.json_result(&json!({
        "blob_id": found.blob_id,
        "restore": restore,
        "check": outcome.check,
        "peers": peers,
    }))
}

/// Prints what a run would do with the snapshot `found`.
fn print_plan(
    args: &BootstrapArgs,
    db: &Path,
    found: &Found,
    outcome: &Outcome,
    out: &mut Output,
) -> Result<()> {
    let db = db.display().to_string();
    let (shown, needed) = (Escaped(&db), bytes(outcome.needed));
    let free = outcome.free.map_or_else(|| "unknown".to_owned(), bytes);
    let (verb, blobs) = match outcome.action {
        Action::Create => ("create", ""),
        _ => (
            "replace the tables of",
            ", and whether the snapshot has this node's blobs",
        ),
    };
    if outcome.action == Action::Create || args.recovery.replace_tables {
        out.line(format_args!(
            "would {verb} the database {shown}: about {needed} needed, {free} free"
        ))?;
        if let Some(wal_cost) = describe_wal(outcome.wal, args.recovery.keep_old) {
            out.line(wal_cost)?;
        }
        out.line(format_args!(
            "the real run also checks, before it changes anything: every byte of the download, the \
             consistency of its rows{blobs}"
        ))?;
        out.line(preflight_passed(out.warning_count()))?;
    } else {
        out.line(format_args!(
            "{shown} already has a database, which would not be changed: without --replace-tables, \
             the command fails if its tables differ from the snapshot"
        ))?;
    }
    out.json_result(&json!({
        "dry_run": true,
        "db": db,
        "epoch": found.header.epoch(),
        "blob_id": found.blob_id,
        "size": found.size,
        "needed_bytes": outcome.needed,
        "free_bytes": outcome.free,
    }))
}
