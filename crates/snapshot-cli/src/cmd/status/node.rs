//! The node's snapshots and checkpoints, and the state that keeps their records after the node has removed them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use snapshot_file::RestoreRecord;
use snapshot_format::Epoch;
use snapshot_trust::ShardCount;

use super::args::StatusArgs;
use super::facts::{Claim, Facts};
use super::record::DigestRecord;
use super::state_dir::StateDir;
use crate::error::{CliError, Result};
use crate::file_kind::FileKind;
use crate::input::artifacts::{changed, list, stamp_of};
use crate::input::{Source, location_options};
use crate::output::Output;

/// The number of epochs whose records are kept. A certified snapshot is stored for 53.
const KEPT_EPOCHS: u32 = 60;

/// The records of all nodes, by their directories.
type State = BTreeMap<String, BTreeMap<Epoch, Kept>>;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Kept {
    /// The inode, size and times of the file that the record was derived from.
    stamp: String,
    network: Option<String>,
    /// When the file got its name. Release 0.2 did not record it.
    written: Option<SystemTime>,
    pub(super) record: DigestRecord,
    /// What the sources last claimed about this epoch.
    #[serde(default)]
    pub(super) claims: Vec<Claim>,
}

pub(super) struct Node {
    pub(super) state_dir: StateDir,
    /// The finished artifacts. A snapshot replaces the checkpoint of its epoch.
    pub(super) present: BTreeMap<Epoch, PathBuf>,
    pub(super) kept: BTreeMap<Epoch, Kept>,
    /// The canonical path of the directory. Several nodes can share one state file.
    key: String,
    network: Option<String>,
}

impl Node {
    /// Lists what the node wrote from its present tables, and adds the newest epoch, the restore and their age to `facts`.
    pub(super) fn open(
        dir: &Path,
        restored: Option<RestoreRecord>,
        args: &StatusArgs,
        facts: &mut Facts,
    ) -> Result<Self> {
        let state_dir = StateDir::find(args.state.clone())?;
        let mut present = list(dir).map_err(|error| {
            let context = format!("cannot read the snapshots in {}", dir.display());
            let advice = if error.kind() == ErrorKind::NotFound && args.snapshot_dir.is_none() {
                &format!(
                    "check storage_path and that the disk is mounted; on a new disk, run \
                     `sudo -u walrus blob-snapshot bootstrap{}{}`, or see docs/recovery.md",
                    args.chain.as_options(),
                    if args.peer.is_empty() { " --certified".to_owned() } else { location_options("--peer", &args.peer) }
                )
            } else {
                "pass the directory blob_info_snapshots in the node's storage path, and run as the node's user"
            };
            (CliError::new("snapshot", error).context(context)).advise(advice).expecting(dir, FileKind::Directory)
        })?;
        if let Some(first) = present.keys().next().filter(|it| !facts.is_possible(**it)) {
            let message = format!("the chain has not reached epoch {first} of the node's snapshot");
            return Err(CliError::new("chain", message).advise(
                "check that the node and the chain options are for the same Walrus network",
            ));
        }
        let is_void = |epoch, written: Option<_>| {
            restored.is_some_and(|it| it.voids(epoch, written.unwrap_or(UNIX_EPOCH)))
        };
        present.retain(|epoch, path| facts.is_possible(*epoch) && !is_void(*epoch, changed(path)));
        let key = (dir.canonicalize().as_deref().unwrap_or(dir).display()).to_string();
        let network = args.chain.chain()?.map(|it| it.network.to_string());
        let mut kept = state_dir.load::<State>().remove(&key).unwrap_or_default();
        kept.retain(|epoch, kept| !is_void(*epoch, kept.written));
        let (newest, path) = present.last_key_value().unzip();
        // A checkpoint that was unpacked from an archive has an old modification time.
        let modified = |it: &PathBuf| match it.is_dir() {
            true => changed(it),
            false => it.metadata().and_then(|it| it.modified()).ok(),
        };
        let written = path.map_or(restored.map(|it| it.time), modified);
        facts.age = written
            .and_then(|it| it.elapsed().ok())
            .map_or(0, |it| it.as_secs() / 86_400);
        facts.epoch = newest.copied();
        facts.restored = restored.map(|it| it.epoch.max(it.chain_epoch.unwrap_or(it.epoch)));
        // If the epoch went back, the node was reset or the network was redeployed.
        let went_back = kept.keys().next_back() > newest;
        kept.retain(|epoch, kept| {
            let is_recent = newest.is_some_and(|it| it.0.saturating_sub(epoch.0) < KEPT_EPOCHS);
            let is_foreign = network.is_some() && kept.network.is_some() && network != kept.network;
            kept.claims.retain(|_| !is_foreign);
            present.contains_key(epoch) || is_recent && !went_back && !is_foreign
        });
        Ok(Self {
            state_dir,
            present,
            kept,
            key,
            network,
        })
    }

    pub(super) fn record(&self, epoch: Epoch) -> Option<&DigestRecord> {
        Some(&self.kept.get(&epoch)?.record)
    }

    /// Derives the record of `epoch`, unless its file is gone, or the kept record matches the file and covers `shards`.
    pub(super) fn update(
        &mut self,
        epoch: Epoch,
        shards: &BTreeSet<ShardCount>,
        out: &mut Output,
    ) -> Result<()> {
        let Some(path) = self.present.get(&epoch) else {
            return Ok(());
        };
        let (stamp, network) = (stamp_of(path)?, self.network.clone());
        let covers = |ids: &BTreeMap<_, _>| shards.iter().all(|it| ids.contains_key(&it.get()));
        let mut old = self.kept.remove(&epoch);
        let claims = old.as_ref().map(|it| it.claims.clone()).unwrap_or_default();
        let is_current = |it: &mut Kept| it.stamp == stamp && covers(&it.record.blob_ids);
        let mut record = match old.take_if(is_current) {
            Some(current) => current.record,
            None => DigestRecord::derive(path, epoch, shards, out)?,
        };
        if stamp_of(path)? != stamp {
            return Err(Source::File(path.clone()).changed("it was replaced"));
        }
        match old {
            Some(old) if old.stamp == stamp => record.blob_ids.extend(old.record.blob_ids),
            // The epoch number repeats, so the earlier records belong to another history.
            Some(old) if old.record.content != record.content => {
                (self.kept).retain(|epoch, _| self.present.contains_key(epoch));
            }
            _ => {}
        }
        let kept = Kept {
            stamp,
            network,
            written: changed(path),
            record,
            claims,
        };
        self.kept.insert(epoch, kept);
        Ok(())
    }

    pub(super) fn save(&self, out: &mut Output) -> Result<()> {
        let mut state: State = self.state_dir.load();
        state.retain(|dir, _| Path::new(dir).try_exists().unwrap_or(true));
        state.insert(self.key.clone(), self.kept.clone());
        self.state_dir.save(&state, out)
    }
}
