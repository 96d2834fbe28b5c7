//! Decides whether the disk has room for checkpoints (`docs/lifecycle.md`, "Modes").
//!
//! A new checkpoint consists of hard links, and takes no space. It grows as the database deletes
//! the linked files, so the disk fills up although the database does not grow.

use std::collections::HashMap;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::space::SpaceError;

use super::{Artifacts, is_checkpoint_aside, parse};
use crate::error::{HookError, Result};

/// The bytes that the hook always leaves free. A memtable of the node needs them: RocksDB stops if
/// it cannot flush it.
pub(crate) const ROOM_FOR_THE_NODE: u64 = 64 << 20;

/// With fewer free bytes than this, a checkpoint must not hold deleted files. A node that writes at
/// its disk's full speed needs seconds to use them up, which is enough to remove the checkpoint.
const LOW_SPACE: u64 = 4 << 30;

/// A checkpoint that holds fewer bytes of deleted files than this is not worth removing.
const NEGLIGIBLE: u64 = 1 << 20;

/// A checkpoint in the hook's directory: finished, unfinished, or set aside as corrupt.
pub(crate) struct RetainedCheckpoint {
    pub(crate) path: PathBuf,
    /// `None` if the checkpoint was set aside.
    pub(crate) name: Option<ArtifactName>,
}

impl Artifacts {
    /// Fails if a new checkpoint would have to be removed at once. The store checks that its flush
    /// fits.
    pub(super) fn require_room_for_checkpoint(&self) -> Result<()> {
        let available = self.free_space()?;
        if available < ROOM_FOR_THE_NODE {
            return Err(HookError::Space(SpaceError::TooLittle {
                path: self.path.clone(),
                needed: ROOM_FOR_THE_NODE,
                available,
            }));
        }
        Ok(())
    }

    pub(crate) fn free_space(&self) -> Result<u64> {
        let free = self.probe.free_space(&self.path);
        free.map_err(HookError::io("determine the free space at", &self.path))
    }

    /// The checkpoints that endanger the node if only `free` bytes are free.
    pub(crate) fn harmful_checkpoints(&self, free: u64) -> Result<Vec<RetainedCheckpoint>> {
        if free >= LOW_SPACE {
            return Ok(Vec::new());
        }
        let retained = self.retained_checkpoints()?;
        if free < ROOM_FOR_THE_NODE {
            return Ok(retained);
        }

        // The database has deleted a file if all of its links are in checkpoints.
        let files: Vec<Vec<Metadata>> = retained
            .iter()
            .map(|checkpoint| linked_files(&checkpoint.path))
            .collect();
        let mut links_in_checkpoints: HashMap<u64, u64> = HashMap::new();
        for file in files.iter().flatten() {
            *links_in_checkpoints.entry(file.ino()).or_default() += 1;
        }
        let is_deleted = |file: &&Metadata| file.nlink() <= links_in_checkpoints[&file.ino()];

        let mut harmful = Vec::new();
        for (checkpoint, files) in retained.into_iter().zip(&files) {
            let held: u64 = files.iter().filter(is_deleted).map(Metadata::len).sum();
            if held >= NEGLIGIBLE {
                harmful.push(checkpoint);
            }
        }
        Ok(harmful)
    }

    pub(crate) fn retained_checkpoints(&self) -> Result<Vec<RetainedCheckpoint>> {
        let mut retained = Vec::new();
        for entry in self.entries()? {
            let file_name = entry.file_name();
            let file_name = file_name.to_str().unwrap_or_default();
            let name = parse(file_name).filter(|name| name.kind == ArtifactKind::Checkpoint);
            let has_name = name.is_some() || is_checkpoint_aside(file_name);
            if has_name && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                let path = entry.path();
                retained.push(RetainedCheckpoint { path, name });
            }
        }
        Ok(retained)
    }

    pub(crate) fn remove_retained(&self, checkpoint: &RetainedCheckpoint) -> Result<()> {
        match checkpoint.name {
            Some(name) => self.remove(name),
            None => self.remove_all(&checkpoint.path),
        }
    }
}

/// The table and blob files of a checkpoint. Its other files are copies, which do not grow.
///
/// Files that cannot be examined are left out, because another job may be removing them.
fn linked_files(checkpoint: &Path) -> Vec<Metadata> {
    let mut files = Vec::new();
    let mut unvisited = vec![checkpoint.to_path_buf()];
    while let Some(directory) = unvisited.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(metadata) = entry.metadata() else {
                continue;
            };
            let path = entry.path();
            let extension = path.extension().unwrap_or_default();
            if metadata.is_dir() {
                // An unfinished checkpoint has its files in a subdirectory.
                unvisited.push(path);
            } else if extension == "sst" || extension == "blob" {
                files.push(metadata);
            }
        }
    }
    files
}
