//! Decides whether the disk has room for checkpoints (`docs/checkpoints.md`, "Limits"), and for the
//! encoder's temporary file.
//!
//! A new checkpoint consists of hard links, and takes no space. It grows as the database deletes
//! the linked files, so the disk fills up although the database does not grow.

use std::collections::HashMap;
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::space::SpaceError;

use super::{Artifacts, is_set_aside_checkpoint, parse};
use crate::error::{HookError, Result};

/// The bytes that the hook always leaves free, so that the node can flush a memtable. RocksDB stops
/// if a flush fails.
pub(super) const ROOM_FOR_THE_NODE: u64 = 64 << 20;

/// With fewer free bytes than this, checkpoints that hold deleted files are removed. Even at its
/// disk's full speed, a node needs seconds to fill this space, which leaves time for the removal.
const LOW_SPACE: u64 = 4 << 30;

/// A checkpoint that holds fewer bytes of deleted files than this is not worth removing.
const NEGLIGIBLE: u64 = 1 << 20;

/// A checkpoint in the hook's directory. It may be finished, unfinished, or *set aside*, which
/// means that it was renamed because it is corrupt.
pub(crate) struct RetainedCheckpoint {
    pub(crate) path: PathBuf,
    /// `None` if the checkpoint was set aside.
    pub(crate) name: Option<ArtifactName>,
}

impl Artifacts {
    /// Fails if the disk is so full that a new checkpoint would have to be removed at once. A
    /// checkpoint also flushes the memtables, and the `NodeStore` checks the space for that.
    pub(super) fn require_room_for_checkpoint(&self) -> Result<()> {
        // A new checkpoint consists of hard links.
        self.require_room(0)
    }

    /// Fails unless the hook can write `bytes` more bytes, and still leave room for the node.
    pub(crate) fn require_room(&self, bytes: u64) -> Result<()> {
        let needed = bytes.saturating_add(ROOM_FOR_THE_NODE);
        let available = self.free_space()?;
        if available < needed {
            return Err(HookError::Space(SpaceError::TooLittle {
                path: self.path.clone(),
                needed,
                available,
            }));
        }
        Ok(())
    }

    pub(crate) fn free_space(&self) -> Result<u64> {
        let free = self.probe.free_space(&self.path);
        free.map_err(HookError::io("determine the free space at", &self.path))
    }

    /// The checkpoints that must be removed to protect the node, given `free` bytes of free space.
    pub(crate) fn harmful_checkpoints(&self, free: u64) -> Result<Vec<RetainedCheckpoint>> {
        if free >= LOW_SPACE {
            return Ok(Vec::new());
        }
        let retained = self.retained_checkpoints()?;
        if free < ROOM_FOR_THE_NODE {
            return Ok(retained);
        }

        // The database has deleted a file if all of its links are in checkpoints.
        let files_by_checkpoint: Vec<Vec<Metadata>> = retained
            .iter()
            .map(|checkpoint| linked_files(&checkpoint.path))
            .collect();
        let mut links_in_checkpoints: HashMap<u64, u64> = HashMap::new();
        for file in files_by_checkpoint.iter().flatten() {
            *links_in_checkpoints.entry(file.ino()).or_default() += 1;
        }
        let is_deleted = |file: &&Metadata| file.nlink() <= links_in_checkpoints[&file.ino()];

        let mut harmful = Vec::new();
        for (checkpoint, files) in retained.into_iter().zip(&files_by_checkpoint) {
            let deleted_bytes: u64 = files.iter().filter(is_deleted).map(Metadata::len).sum();
            if deleted_bytes >= NEGLIGIBLE {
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
            let has_checkpoint_name = name.is_some() || is_set_aside_checkpoint(file_name);
            if has_checkpoint_name && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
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

/// The hard-linked files of a checkpoint: RocksDB's `.sst` and `.blob` files. The other files are
/// copies, so their use of disk space never grows.
///
/// Files that cannot be examined are left out, because another job may be removing them.
fn linked_files(checkpoint: &Path) -> Vec<Metadata> {
    let mut files = Vec::new();
    let mut unvisited = vec![checkpoint.to_path_buf()];
    while let Some(directory) = unvisited.pop() {
        let Ok(entries) = fs::read_dir(directory) else {
            continue;
        };
        for entry in entries.filter_map(Result::ok) {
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
