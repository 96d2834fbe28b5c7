//! Every command, its line in `--help`, and the function that runs it. Each command has a module
//! with its options, its help, its steps and its result, and prints only through [`Output`].

#[cfg(all(test, feature = "database", feature = "parquet"))]
mod api_listing;
mod attest;
#[cfg(feature = "database")]
mod bench;
mod blob_id;
#[cfg(feature = "database")]
mod bootstrap;
mod certify;
#[cfg(feature = "database")]
mod check;
mod compare;
mod convert;
#[cfg(feature = "database")]
mod create;
mod diff;
mod digest;
mod dump;
mod fetch;
mod fetching;
mod fingerprint;
mod get;
mod help;
mod inspect;
#[cfg(feature = "database")]
mod invalid_blobs;
mod join;
mod prune;
mod publish;
mod report;
#[cfg(feature = "database")]
mod restore;
mod shell;
mod split;
pub(crate) mod status;
mod usage;
mod verify;

use std::ffi::OsString;

use clap::{CommandFactory as _, Parser, Subcommand};

pub(crate) use self::usage::{add_hyphen_tip, hide_secrets, not_built, reject_unexpanded_tilde};
use crate::args::GlobalArgs;
use crate::error::{Result, with_exit_codes};
use crate::output::{Output, stdout_is_terminal};

const HELP: &str = with_exit_codes!(
    "Examples:\n",
    "  blob-snapshot status\n",
    "  blob-snapshot bootstrap --config walrus-node.yaml\n",
    "  blob-snapshot publish --config walrus-node.yaml --to /srv/snapshots\n",
    "  blob-snapshot compare node-a/checkpoint_epoch_11 node-b/checkpoint_epoch_11\n",
    "\n",
    "For the options and examples of a command, run: blob-snapshot <COMMAND> --help\n",
    "Messages cite the manual as docs/PAGE.md. It is installed in /usr/share/doc/blob-snapshot."
);

/// Check and repair a Walrus storage node's blob info tables, using snapshots of them.
#[derive(Debug, Parser)]
#[command(
    name = "blob-snapshot",
    bin_name = "blob-snapshot",
    version,
    after_help = HELP,
    max_term_width = 100
)]
#[command(
    propagate_version = true,
    subcommand_required = true,
    arg_required_else_help = true
)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: GlobalArgs,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// Builds the definition of the command line. It has the short help if `args` ask for it with `-h`,
/// and the full help otherwise.
pub(crate) fn command(args: impl Iterator<Item = OsString>) -> clap::Command {
    let mut cli = Cli::command();
    if stdout_is_terminal() {
        // This turns clap's wrapping off, because `Output` lays out the help for a terminal.
        cli = cli.term_width(0);
    }

    if help::asks_for_short(args) {
        help::shortened(cli)
    } else {
        help::grouped(cli)
    }
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Create a snapshot from a checkpoint or a stopped node's database
    #[cfg(feature = "database")]
    #[command(after_help = create::HELP)]
    Create(create::CreateArgs),
    /// Restore a node's blob info tables from a snapshot
    #[cfg(feature = "database")]
    #[command(after_help = restore::HELP)]
    Restore(restore::RestoreArgs),
    /// Check that a database's blob info tables are consistent
    #[cfg(feature = "database")]
    #[command(after_help = check::HELP)]
    Check(check::CheckArgs),
    /// Write the list of invalid blobs that a restore from format version 1 needs
    #[cfg(feature = "database")]
    #[command(after_help = invalid_blobs::HELP)]
    InvalidBlobs(invalid_blobs::InvalidBlobsArgs),
    /// Measure how fast this machine creates, verifies, loads and compresses a snapshot
    #[cfg(feature = "database")]
    #[command(after_help = bench::HELP, alias = "bench-blob-info-snapshot")]
    Bench(bench::BenchArgs),
    /// Share this node's snapshot, so that other operators can compare and recover
    #[command(after_help = publish::HELP)]
    Publish(publish::PublishArgs),
    /// Remove old snapshots from a store
    #[command(after_help = prune::HELP)]
    Prune(prune::PruneArgs),
    /// Download a snapshot from mirrors and verify it
    #[command(after_help = fetch::HELP)]
    Fetch(fetch::FetchArgs),
    /// Repair or rebuild this node's database from the network's snapshot
    #[cfg(feature = "database")]
    #[command(after_help = bootstrap::HELP)]
    Bootstrap(bootstrap::BootstrapArgs),
    /// Check whether this node has the network's snapshot, and show what differs
    #[command(after_help = status::HELP)]
    Status(status::StatusArgs),
    /// Check that snapshot files are valid and match an expected digest
    #[command(after_help = verify::HELP)]
    Verify(verify::VerifyArgs),
    /// Show a snapshot's header, row counts and sizes, or list a store
    #[command(after_help = inspect::HELP)]
    Inspect(inspect::InspectArgs),
    /// Print and compare the digests of snapshots and checkpoints
    #[command(after_help = digest::HELP)]
    Digest(digest::DigestArgs),
    /// Print a compact summary for locating differences with `compare`
    #[command(after_help = fingerprint::HELP)]
    Fingerprint(fingerprint::FingerprintArgs),
    /// Show which nodes' snapshots agree, and where the others differ
    #[command(after_help = compare::HELP)]
    Compare(compare::CompareArgs),
    /// Show the rows that differ between two snapshots, and likely causes
    #[command(after_help = diff::HELP)]
    Diff(diff::DiffArgs),
    /// Compute the Walrus blob ID of a file or checkpoint
    #[command(after_help = blob_id::HELP)]
    BlobId(blob_id::BlobIdArgs),
    /// Sign a statement about a snapshot with your node's key
    #[command(after_help = attest::HELP)]
    Attest(attest::AttestArgs),
    /// Combine nodes' signed statements into a certificate, if a quorum agrees
    #[command(after_help = certify::HELP)]
    Certify(certify::CertifyArgs),
    /// Write an HTML health report about one or more snapshots
    #[command(after_help = report::HELP)]
    Report(report::ReportArgs),
    /// Look up rows by object ID, blob ID or storage pool ID
    #[command(after_help = get::HELP)]
    Get(get::GetArgs),
    /// Export rows as JSON Lines, CSV or Parquet
    #[command(after_help = dump::HELP)]
    Dump(dump::DumpArgs),
    /// Convert a snapshot between framings, or add an event cursor
    #[command(after_help = convert::HELP)]
    Convert(convert::ConvertArgs),
    /// Split a snapshot into chunk files of limited size
    #[command(after_help = split::HELP)]
    Split(split::SplitArgs),
    /// Join chunk files into one snapshot file
    #[command(after_help = join::HELP)]
    Join(join::JoinArgs),
    /// Generate shell completions
    #[command(after_help = shell::COMPLETIONS_HELP)]
    Completions(shell::CompletionsArgs),
    /// Generate manual pages
    #[command(after_help = shell::MAN_HELP)]
    Man(shell::ManArgs),
}

impl Command {
    pub(crate) fn run(self, out: &mut Output) -> Result<()> {
        match self {
            #[cfg(feature = "database")]
            Self::Create(args) => create::run(&args, out),
            #[cfg(feature = "database")]
            Self::Restore(args) => restore::run(&args, out),
            #[cfg(feature = "database")]
            Self::Check(args) => check::run(&args, out),
            #[cfg(feature = "database")]
            Self::InvalidBlobs(args) => invalid_blobs::run(&args, out),
            #[cfg(feature = "database")]
            Self::Bench(args) => bench::run(&args, out),
            Self::Publish(args) => publish::run(&args, out),
            Self::Prune(args) => prune::run(&args, out),
            Self::Fetch(args) => fetch::run(&args, out),
            #[cfg(feature = "database")]
            Self::Bootstrap(args) => bootstrap::run(&args, out),
            Self::Status(args) => status::run(args, out),
            Self::Verify(args) => verify::run(&args, out),
            Self::Inspect(args) => inspect::run(&args, out),
            Self::Digest(args) => digest::run(&args, out),
            Self::Fingerprint(args) => fingerprint::run(&args, out),
            Self::Compare(args) => compare::run(&args, out),
            Self::Diff(args) => diff::run(&args, out),
            Self::BlobId(args) => blob_id::run(&args, out),
            Self::Attest(args) => attest::run(&args, out),
            Self::Certify(args) => certify::run(&args, out),
            Self::Report(args) => report::run(&args, out),
            Self::Get(args) => get::run(&args, out),
            Self::Dump(args) => dump::run(&args, out),
            Self::Convert(args) => convert::run(&args, out),
            Self::Split(args) => split::run(&args, out),
            Self::Join(args) => join::run(&args, out),
            Self::Completions(args) => {
                shell::completions(&args, help::in_full(Cli::command()), out)
            }
            Self::Man(args) => shell::man(&args, help::in_full(Cli::command()), out),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_lists_every_command_once() {
        for command in Cli::command().get_subcommands() {
            let name = command.get_name();
            let times = help::command_names()
                .filter(|listed| *listed == name)
                .count();
            assert_eq!(times, 1, "name {name} in one group of cmd/help.rs");
        }
    }
}
