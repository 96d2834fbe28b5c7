//! The options and help of `status`.

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use snapshot_transport::Location;

use crate::args::SNAPSHOTS;
use crate::error::Result;
use crate::hint::quoted_path;
use crate::input::{ChainArgs, location, location_options};
use crate::output::quoted;

pub(crate) const HELP: &str = "\
The node can keep running: its directories are only read. The snapshot is compared with the certified snapshot on chain, or, \
if the epoch is not certified, with the majority of the peers and with the reference file. If the snapshot differs, the other snapshot is downloaded and \
verified, and the first differing rows and the likely cause are printed. So is a repair, toward the chain or a majority of at least two peers.

Examples:
  blob-snapshot status
  blob-snapshot status --peer https://snapshots.example.com
  blob-snapshot status --snapshot-dir db/blob_info_snapshots --reference ids.csv

Exit codes:
  0  agrees, or pending: an answer is due, or the node was just repaired
  1  differs, or behind: the node has no snapshot of the latest epoch
  2  invalid command line
  3  unchecked: nothing to compare with, or something cannot be read";

#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Directory of the node's snapshots or checkpoints [default: blob_info_snapshots in the storage path]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(super) snapshot_dir: Option<PathBuf>,
    /// Store that another operator publishes to; can be repeated
    #[arg(long, value_name = "LOCATION", value_parser = location(), value_hint = ValueHint::Url)]
    pub(super) peer: Vec<Location>,
    /// File with an epoch and other nodes' digests or blob IDs on each line, at most 16 MiB
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(super) reference: Option<PathBuf>,
    /// Mirror to download the other snapshot from, in addition to the peers; can be repeated [default: the network's public aggregator]
    #[arg(long, value_name = "URL", value_parser = location(), value_hint = ValueHint::Url)]
    pub(super) from: Vec<Location>,
    /// Do not download the other snapshot
    #[arg(long)]
    pub(super) no_diff: bool,
    /// Directory for cached results and the downloaded snapshot [default: $STATE_DIRECTORY, ~/.local/state/blob-snapshot, or /var/tmp/blob-snapshot-<UID>]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub(super) state: Option<PathBuf>,
    /// Write metrics to this file, for node_exporter's textfile collector
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub(super) textfile: Option<PathBuf>,
    /// Add the label `node` with this value to the metrics, if the host has several nodes
    #[arg(long, value_name = "NAME", requires = "textfile")]
    pub(super) node_name: Option<String>,
    /// Use the output lines and exit codes of `blob-snapshot-watch`.
    #[arg(long, hide = true, conflicts_with = "textfile")]
    pub(super) as_watch: bool,
    #[command(flatten)]
    pub(super) chain: ChainArgs,
}

impl StatusArgs {
    pub(super) fn snapshot_dir(&self) -> Result<PathBuf> {
        if let Some(dir) = &self.snapshot_dir {
            return Ok(dir.clone());
        }
        let official = ChainArgs::default().or_default_config();
        let config = (self.chain.config().transpose()).or_else(|| official.config().transpose());
        let config = config.expect("the official installation has a configuration path")?;
        Ok(config.storage_path()?.join(SNAPSHOTS))
    }

    /// The database above the snapshots, or else the storage path. It may not exist.
    pub(super) fn db(&self) -> Result<PathBuf> {
        let dir = self.snapshot_dir()?;
        // The path may be a symlink to another disk, or `.`.
        let above = [dir.with_file_name("."), dir.join("..")].into_iter();
        let configured = self.chain.config()?.and_then(|it| it.storage_path().ok());
        let mut all = above.chain(configured.map(Path::to_owned));
        let found = all.find(|db| db.join("CURRENT").exists());
        let db = found.unwrap_or_else(|| dir.join(".."));
        Ok(db.components().collect())
    }

    /// The option that names the database in another command, unless the configuration does.
    pub(super) fn db_option(&self) -> String {
        let db = self.db().ok().filter(|db| db.join("CURRENT").exists());
        match (self.chain.config_path(), &self.snapshot_dir, db) {
            (Some(_), None, _) => String::new(),
            (.., db) => format!(" --db {}", quoted_path(&db.unwrap_or("DIR".into()))),
        }
    }

    /// The options, other than the chain's, that repeat this run's verdict.
    pub(super) fn as_options(&self) -> String {
        let text = |path: &Option<PathBuf>| Some(path.as_ref()?.to_string_lossy().into_owned());
        let values = [
            ("--snapshot-dir", text(&self.snapshot_dir)),
            ("--reference", text(&self.reference)),
            ("--state", text(&self.state)),
            ("--textfile", text(&self.textfile)),
            ("--node-name", self.node_name.clone()),
        ];
        let given = values.map(|(name, value)| Some(format!(" {name} {}", quoted(&value?))));
        location_options("--peer", &self.peer) + &String::from_iter(given.into_iter().flatten())
    }
}
