//! Tracks the files that a node with the guide's set-up needs, and that no fault may take away.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;

use super::artifacts::{Artifacts, require_same};
use super::oracle::Oracle;
use super::report::Finding;

#[derive(Debug, Default)]
pub(super) struct NeededFiles {
    /// The inode of each needed snapshot, which reveals a replacement with equal bytes.
    snapshots: BTreeMap<Epoch, u64>,
    /// The epochs of the durable checkpoints that nothing has replaced.
    pub(super) checkpoints: BTreeSet<Epoch>,
}

pub(super) fn snapshot_path(directory: &Path, epoch: Epoch) -> PathBuf {
    directory.join(ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string())
}

fn inode(path: &Path) -> io::Result<Option<u64>> {
    match fs::metadata(path) {
        Ok(metadata) => Ok(Some(metadata.ino())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

impl NeededFiles {
    /// Records that the snapshot of `epoch` must stay, if the hook's `directory` has it.
    pub(super) fn add(&mut self, directory: &Path, epoch: Epoch) -> io::Result<()> {
        if let Some(inode) = inode(&snapshot_path(directory, epoch))? {
            self.snapshots.entry(epoch).or_insert(inode);
        }
        Ok(())
    }

    /// Forgets the snapshots of the epochs for which `is_needed` is false.
    pub(super) fn retain(&mut self, is_needed: impl Fn(Epoch) -> bool) {
        self.snapshots.retain(|&epoch, _| is_needed(epoch));
    }

    /// Checks that the hook's `directory` still has each needed snapshot, with the right bytes.
    pub(super) fn check_snapshots(&self, directory: &Path, oracle: &Oracle) -> Result<(), Finding> {
        for (&epoch, &original) in &self.snapshots {
            let what = format!("the node's file of epoch {epoch}");
            let path = snapshot_path(directory, epoch);
            if inode(&path)? != Some(original) {
                return Err(Finding::Lost(format!("{what} was removed or replaced")));
            }
            let expected = oracle.counted_file(epoch).unwrap_or_default();
            require_same(&what, &fs::read(&path)?, expected)?;
        }
        Ok(())
    }

    /// Checks that only a later checkpoint has replaced a durable one. Checkpoints after the epoch
    /// `reached` remain from before a rollback, and replace nothing.
    pub(super) fn check_checkpoints(
        &mut self,
        directory: &Path,
        reached: Epoch,
    ) -> Result<(), Finding> {
        let artifacts = Artifacts::list(directory)?;
        let present: BTreeSet<Epoch> = artifacts.epochs(ArtifactKind::Checkpoint).collect();
        if let Some(current) = present.range(..=reached).next_back() {
            self.checkpoints.retain(|epoch| epoch >= current);
        }
        match self.checkpoints.difference(&present).next() {
            Some(epoch) => Err(Finding::Lost(format!(
                "the checkpoint of epoch {epoch} was durable, but there is only: {artifacts}"
            ))),
            None => Ok(()),
        }
    }
}
