//! The options and help of `status`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use snapshot_transport::Location;
use snapshot_trust::ShardCount;

use crate::args::SNAPSHOTS;
use crate::error::Result;
use crate::hint::quoted_path;
use crate::input::{ChainArgs, PeersFile, location, location_options, shards};
use crate::output::{Output, quoted};
use crate::peer_location::can_be_peer;
use crate::short_help::ShortHelp as _;

pub(crate) const HELP: &str = "\
The node can keep running: its directories are only read. The snapshot is compared with the \
certified snapshot on chain, or, if the epoch is not certified, with the peers and with the \
reference file. In format version 1, the marks of invalid blobs are compared with the peers too.

If the snapshot differs, the other snapshot is downloaded and verified, and the first differing \
rows and the likely cause are printed. A repair is printed only toward the certified snapshot, or \
toward one that more than half of the nodes have. This node and all named peers count.

Examples:
  blob-snapshot status
  blob-snapshot status --peer https://snapshots.example.com
  blob-snapshot status --snapshot-dir db/blob_info_snapshots --reference ids.csv

Exit codes:
  0  agrees, or pending: an answer is due, or the node was just repaired
  1  differs, or behind: the node has no snapshot of the latest epoch, or its
     database has not reached its snapshot
  2  invalid command line
  3  unchecked: nothing to compare with, or something cannot be read";

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Directory of the node's snapshots or checkpoints [default: blob_info_snapshots in the
    /// storage path]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    #[arg(short_help = "Directory of the node's snapshots or checkpoints")]
    pub(super) snapshot_dir: Option<PathBuf>,
    /// Store that another operator publishes to; can be repeated [default: the lines of
    /// blob-snapshot-peers, next to the node's configuration]
    #[arg(long, value_name = "LOCATION", value_parser = location(), value_hint = ValueHint::Url)]
    #[arg(short_help = "Store that another operator publishes to")]
    pub(super) peer: Vec<Location>,
    #[arg(skip)]
    pub(super) peers_file: PeersFile,
    /// File with an epoch and other nodes' digests or blob IDs on each line, at most 16 MiB
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(short_help = "File with an epoch and other nodes' digests or blob IDs on each line")]
    pub(super) reference: Option<PathBuf>,
    /// Number of shards of the Walrus network, on which blob IDs depend [default: from the chain,
    /// or else 1000]
    #[arg(long, value_name = "N", value_parser = shards())]
    pub(super) n_shards: Option<ShardCount>,
    /// Mirror to download the other snapshot from, in addition to the peers; can be repeated
    /// [default: the network's public aggregator]
    #[arg(long, value_name = "URL", value_parser = location(), value_hint = ValueHint::Url)]
    #[arg(short_help = "Mirror to download the other snapshot from")]
    pub(super) from: Vec<Location>,
    /// Do not download the other snapshot
    #[arg(long, in_short_help())]
    pub(super) no_diff: bool,
    /// Directory for cached results and the downloaded snapshot [default: $STATE_DIRECTORY,
    /// ~/.local/state/blob-snapshot, or /var/tmp/blob-snapshot-<UID>]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    #[arg(short_help = "Directory for cached results and the downloaded snapshot")]
    pub(super) state: Option<PathBuf>,
    /// Write metrics to this file, for node_exporter's textfile collector
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(short_help = "Write metrics to this file")]
    pub(super) textfile: Option<PathBuf>,
    /// Add the label `node` with this value to the metrics, if the host has several nodes
    #[arg(long, value_name = "NAME", requires = "textfile")]
    #[arg(short_help = "Add the label `node` with this value to the metrics")]
    pub(super) node_name: Option<String>,
    /// Use the output lines and exit codes of `blob-snapshot-watch`.
    #[arg(long, hide = true, conflicts_with = "textfile")]
    pub(super) as_watch: bool,
    #[command(flatten)]
    pub(super) chain: ChainArgs,
}

impl StatusArgs {
    /// Takes the peers from the node's file, unless the command line names some.
    pub(super) fn read_peers_file(&mut self, out: &Output) -> Result<()> {
        // With only `--network`, the node is still the one of the official installation.
        let names_node = self.chain.config_path().is_some() || self.snapshot_dir.is_some();
        let node = if names_node {
            &self.chain
        } else {
            &ChainArgs::default().or_default_config()
        };
        self.peers_file = node.read_peers_file(&mut self.peer, out)?;
        Ok(())
    }

    /// The options that give `bootstrap` these `peers`. There are none if it reads the same file as
    /// this run, and accepts every line.
    pub(super) fn bootstrap_peer_options(&self, peers: &[Location]) -> String {
        let reads_file = self.peers_file.used().is_some() && self.chain.config_path().is_some();
        if reads_file && self.peer.iter().all(can_be_peer) {
            return String::new();
        }
        location_options("--peer", peers)
    }

    pub(super) fn snapshot_dir(&self) -> Result<PathBuf> {
        if let Some(dir) = &self.snapshot_dir {
            return Ok(dir.clone());
        }

        let official = ChainArgs::default().or_default_config();
        let config = match self.chain.config()? {
            Some(config) => config,
            None => official.config()?.expect("it has a path"),
        };
        Ok(config.storage_path()?.join(SNAPSHOTS))
    }

    /// The database above the snapshots, or else the storage path. It may not exist.
    pub(super) fn db(&self) -> Result<PathBuf> {
        let dir = self.snapshot_dir()?;
        // These differ if the path is a symlink to another disk, or `.`.
        let mut candidates = vec![dir.with_file_name("."), dir.join("..")];
        if let Some(config) = self.chain.config()?
            && let Ok(storage_path) = config.storage_path()
        {
            candidates.push(storage_path.to_owned());
        }

        let found = candidates.into_iter().find(|db| is_database(db));
        let db = found.unwrap_or_else(|| dir.join(".."));
        Ok(db.components().collect())
    }

    /// The option that names the database in another command, unless the configuration does.
    pub(super) fn db_option(&self) -> String {
        if self.chain.config_path().is_some() && self.snapshot_dir.is_none() {
            return String::new();
        }
        match self.db() {
            Ok(db) if is_database(&db) => format!(" --db {}", quoted_path(&db)),
            _ => " --db DIR".to_owned(),
        }
    }

    /// The options, other than the chain's, that repeat this run's verdict.
    pub(super) fn as_options(&self) -> String {
        let mut options = String::new();
        if self.peers_file.used().is_none() {
            options += &location_options("--peer", &self.peer);
        }
        for (name, path) in [
            ("--snapshot-dir", &self.snapshot_dir),
            ("--reference", &self.reference),
            ("--state", &self.state),
            ("--textfile", &self.textfile),
        ] {
            if let Some(path) = path {
                options += &format!(" {name} {}", quoted_path(path));
            }
        }
        if let Some(shards) = self.n_shards {
            options += &format!(" --n-shards {shards}");
        }
        if let Some(name) = &self.node_name {
            options += &format!(" --node-name {}", quoted(name));
        }
        options
    }
}

fn is_database(dir: &Path) -> bool {
    dir.join("CURRENT").exists()
}
