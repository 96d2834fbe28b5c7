//! Copies the database of a stopped node, and later rolls the node back to that copy.

use std::path::{Path, PathBuf};
use std::{fs, io};

use node_hook::DIRECTORY;
use snapshot_file::naming::ArtifactKind;

use super::artifacts::Artifacts;
use crate::node::chain::{Chain, ChainState};

pub(super) struct Backup {
    dir: PathBuf,
    /// The node's view of the chain goes back too, as with a full node that lags. Otherwise the
    /// node would catch up, and pass the earlier boundaries without calling the hook.
    chain: ChainState,
}

impl Backup {
    /// Copies the database in `storage`, with its snapshot files if `has_snapshots` is true.
    pub(super) fn take(storage: &Path, chain: &Chain, has_snapshots: bool) -> io::Result<Self> {
        let dir = storage.with_extension("backup");
        fs::create_dir_all(dir.join(DIRECTORY))?;

        let mut files = database_files(storage)?;
        for name in Artifacts::list(&storage.join(DIRECTORY))?.finished() {
            if has_snapshots && name.kind == ArtifactKind::Snapshot {
                files.push(Path::new(DIRECTORY).join(name.to_string()));
            }
        }
        for file in files {
            crate::copy(&storage.join(&file), &dir.join(&file), crate::is_immutable)?;
        }

        let chain = chain.lock().clone();
        Ok(Self { dir, chain })
    }

    /// Replaces the database in `storage`. The hook's directory keeps its files of later epochs.
    pub(super) fn roll_back(self, storage: &Path, chain: &Chain) -> io::Result<()> {
        for file in database_files(storage)? {
            fs::remove_file(storage.join(file))?;
        }
        // RocksDB keeps old WAL files here.
        crate::remove(&storage.join("archive"))?;
        crate::copy(&self.dir, storage, crate::is_immutable)?;
        chain.lock().clone_from(&self.chain);
        Ok(())
    }
}

impl Drop for Backup {
    fn drop(&mut self) {
        // A leftover copy only wastes space until the cluster's directory is removed.
        let _ = crate::remove(&self.dir);
    }
}

/// The names of the files that are directly in `storage`.
pub(super) fn database_files(storage: &Path) -> io::Result<Vec<PathBuf>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(storage)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            names.push(entry.file_name().into());
        }
    }
    Ok(names)
}
