//! The options and help of `status`.

use std::env;
use std::fs::DirBuilder;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::PathBuf;

use clap::{Args, ValueHint};
use snapshot_transport::Location;

use crate::args::SNAPSHOTS;
use crate::error::{CliError, Result};
use crate::input::{ChainArgs, location};

pub(crate) const HELP: &str = "\
The node can keep running: its directories are only read. The snapshot is compared with the certified snapshot on chain, or, \
if the epoch is not certified, with the peers and the reference file. If the snapshot differs, the other snapshot is downloaded and verified, and the first \
differing rows, the likely cause and the repair command are printed.

Examples:
  blob-snapshot status
  blob-snapshot status --peer https://snapshots.example.com
  blob-snapshot status --snapshot-dir db/blob_info_snapshots --reference ids.csv

Exit codes:
  0  agrees, or pending: no source has the newest epoch yet
  1  differs, or behind: the node has no snapshot of the latest epoch
  2  invalid command line
  3  unchecked: nothing to compare with, or something cannot be read";

/// The directory of snapshots in a node's storage path.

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

    pub(super) fn state_dir(&self) -> Result<PathBuf> {
        let variable = |name| env::split_paths(&env::var_os(name)?).find(|it| it.is_absolute());
        if let Some(dir) = self.state.clone().or_else(|| variable("STATE_DIRECTORY")) {
            return Ok(dir);
        }
        let base = variable("XDG_STATE_HOME").or_else(|| {
            Some(
                env::home_dir()
                    .filter(|it| it.is_dir())?
                    .join(".local/state"),
            )
        });
        base.map_or_else(homeless_state_dir, |base| Ok(base.join("blob-snapshot")))
    }
}

/// The state directory of a user without a home directory, such as the node's user in the official installation.
fn homeless_state_dir() -> Result<PathBuf> {
    let user = rustix::process::geteuid().as_raw();
    let dir = PathBuf::from(format!("/var/tmp/blob-snapshot-{user}"));
    let _ = DirBuilder::new().mode(0o700).create(&dir);
    // Any user can create a file with this name.
    match dir.symlink_metadata() {
        Ok(found) if !found.is_dir() || found.uid() != user => Err(CliError::usage(format!(
            "this user has no home directory, and {} is not a directory that this user owns: pass --state DIR",
            dir.display()
        ))),
        _ => Ok(dir),
    }
}
