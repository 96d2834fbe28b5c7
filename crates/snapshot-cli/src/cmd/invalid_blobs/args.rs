//! The options of `invalid-blobs`.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use snapshot_format::Epoch;

use crate::args::short_help::ShortHelp as _;
use crate::args::{DatabaseArg, OpenArgs};
use crate::output::{ForceArg, OutputPath};

const DB_HELP: &str = "Database, checkpoint, or a node's output of `db-tool`";
const DB_LONG_HELP: &str = "Checkpoint, database of a running or stopped node, or a file with a \
    node's output of `db-tool`; use - for standard input";

#[derive(Debug, Args)]
#[command(mut_arg("path", |db| db.index(1).help(DB_HELP).long_help(DB_LONG_HELP)))]
pub(crate) struct InvalidBlobsArgs {
    #[command(flatten)]
    pub(super) db: DatabaseArg,
    /// File with a second node's output of `db-tool`; use - for standard input
    #[arg(index = 2, value_name = "SECOND", value_hint = ValueHint::FilePath)]
    #[arg(short_help = "A second node's output of `db-tool`")]
    pub(super) second: Option<PathBuf>,
    /// Snapshot that the list is for; the database can be of the same epoch or any later one
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(short_help = "Snapshot that the list is for")]
    pub(super) snapshot: Option<PathBuf>,
    /// Output file, compressed if the name ends in .zst; use - for standard output
    #[arg(long, short, value_name = "FILE")]
    #[arg(short_help = "Output file, compressed if the name ends in .zst")]
    pub(super) output: OutputPath,
    #[command(flatten)]
    pub(super) force: ForceArg,
    /// Epoch of the list [default: from the directory name or the database]
    #[arg(long, value_name = "N", conflicts_with = "snapshot")]
    #[arg(short_help = "Epoch of the list")]
    pub(super) epoch: Option<Epoch>,
    #[command(flatten)]
    pub(super) open: OpenArgs,
}
