//! The options and help of `publish`.

use std::num::NonZeroU32;
use std::path::PathBuf;

use clap::builder::ArgPredicate;
use clap::{Args, ValueHint};
use snapshot_transport::Location;
use snapshot_trust::ShardCount;

use crate::args::positive;
use crate::args::short_help::ShortHelp as _;
use crate::error::with_exit_codes;
use crate::input::{CertificateArgs, InputPath, location, shards};

pub(crate) const HELP: &str = with_exit_codes!(
    "The snapshot is verified first. It is then uploaded with its blob metadata, certificate and \
     list of invalid blobs, and the store's catalog.json is updated. Files that the store already \
     has are skipped, so an interrupted command can be run again.\n",
    "\n",
    "With --config, the node's newest snapshot and its list are published while the node runs. If \
     the store is up to date, the node's snapshot is not read, and the store's copy is verified \
     once a day. After a repair, the restored snapshot replaces the snapshots of the old tables.\n",
    "\n",
    "LOCATION is one of:\n",
    "  DIRECTORY                      an existing directory, for a web server to serve\n",
    "  s3://BUCKET/PREFIX             also gs:// and az://; credentials and settings such as\n",
    "                                 AWS_ENDPOINT_URL come from the environment\n",
    "  walrus+https://PUBLISHER       a Walrus publisher; stores only the snapshot\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot publish --config /opt/walrus/config/walrus-node.yaml \\\n",
    "      --to /srv/snapshots\n",
    "  blob-snapshot publish snapshot_epoch_11.bin --to /srv/snapshots \\\n",
    "      --certificate certificate.json\n",
    "  blob-snapshot publish snapshot_epoch_11.bin --to s3://snapshots/mainnet \\\n",
    "      --to walrus+https://publisher.example.com --epochs 5"
);

#[derive(Debug, Args)]
#[command(
    override_usage = "blob-snapshot publish [OPTIONS] --to <LOCATION> <FILE|--config <FILE>>"
)]
pub(crate) struct PublishArgs {
    /// Snapshot file; use - for standard input
    #[arg(value_name = "FILE", value_hint = ValueHint::AnyPath, required_unless_present = "config")]
    #[arg(short_help = "Snapshot file")]
    pub(super) file: Option<InputPath>,
    /// The node's walrus-node.yaml, in place of FILE: publish the node's newest snapshot
    #[arg(
        long, value_name = "FILE", value_hint = ValueHint::FilePath,
        conflicts_with_all = ["file", "invalid_blobs", "epochs", "CertificateArgs"]
    )]
    #[arg(short_help = "The node's walrus-node.yaml, in place of FILE")]
    pub(super) config: Option<PathBuf>,
    /// List of invalid blobs to publish with a version 1 snapshot [default: the list next to the
    /// snapshot, if any]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(short_help = "List of invalid blobs to publish with a version 1 snapshot")]
    pub(super) invalid_blobs: Option<PathBuf>,
    /// Where to publish; repeat for more locations
    #[arg(long, value_name = "LOCATION", required = true, value_parser = location())]
    #[arg(short_help = "Where to publish")]
    pub(super) to: Vec<Location>,
    /// Number of shards of the Walrus network, on which blob IDs depend; --config reads it from the
    /// chain
    #[arg(
        long, value_name = "N", default_value = "1000", value_parser = shards(),
        conflicts_with = "certificate",
        default_value_if("config", ArgPredicate::IsPresent, None)
    )]
    pub(super) n_shards: Option<ShardCount>,
    /// Number of epochs for which a Walrus publisher stores the snapshot
    #[arg(long, value_name = "N", default_value = "2", value_parser = positive::<NonZeroU32>)]
    #[arg(in_short_help())]
    pub(super) epochs: NonZeroU32,
    /// Replace a different snapshot, list or certificate of the same epoch
    #[arg(long, short, short_help = "Replace a different snapshot")]
    pub(super) force: bool,
    /// Print what would be sent, without sending it
    #[arg(long, in_short_help())]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) certificates: CertificateArgs,
}
