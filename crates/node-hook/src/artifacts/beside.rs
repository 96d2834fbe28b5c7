//! The small files beside a snapshot: the list of invalid blobs of version 1 (`docs/format.md`, "The list of invalid blobs") and the
//! node's attestation. They are removed together with the snapshot.

use std::fs;
use std::path::{Path, PathBuf};

use snapshot_file::naming::{ArtifactName, invalid_blobs_path};
use snapshot_file::publish::Replace;
use snapshot_format::Epoch;
use snapshot_store::{TableView, all_invalid_blobs, node};

use super::snapshot::{Rows, progress};
use super::{Artifacts, Place, checkpoint_name, if_exists, snapshot_name, unfinished};
use crate::background::Stop;
use crate::error::{HookError, Result};

impl Artifacts {
    fn list_path(&self, epoch: Epoch) -> PathBuf {
        invalid_blobs_path(&self.path_of(snapshot_name(epoch)))
    }

    /// Whether anything has the name of the list for `epoch`.
    pub(crate) fn has_invalid_blobs(&self, epoch: Epoch) -> bool {
        !matches!(self.list_path(epoch).try_exists(), Ok(false))
    }

    /// Writes the complete list for the existing snapshot of `epoch`, from the same `rows`.
    pub(crate) fn list_invalid_blobs(
        &self,
        epoch: Epoch,
        rows: Rows<'_>,
        stop: &Stop,
    ) -> Result<()> {
        let database;
        let view: &dyn TableView = match rows {
            Rows::Viewed(view) => view,
            Rows::Checkpointed => {
                let checkpoint = self.path_of(checkpoint_name(epoch));
                if matches!(checkpoint.try_exists(), Ok(false)) {
                    // The boundary came again and made no checkpoint, as its snapshot existed already.
                    return Ok(());
                }
                let opened = node::open_checkpoint_for_invalid_blobs(&checkpoint);
                database = opened.map_err(Box::new)?;
                &database
            }
        };
        let list = all_invalid_blobs(view, epoch, &progress(stop));
        let list = list.map_err(|error| stop.or(Box::new(error)))?;
        let place = Place {
            path: self.list_path(epoch),
            // The unfinished name of the snapshot is free now, and a start after a crash removes files of that name.
            tmp: self.path_of(unfinished(snapshot_name(epoch))),
        };
        self.put_beside(
            &place,
            &list.encode(),
            "list of invalid blobs, which is a file",
        )
    }

    #[cfg(feature = "blob-id")]
    pub(crate) fn publish_attestation(&self, epoch: Epoch, document: &[u8]) -> Result<()> {
        let kind = snapshot_file::naming::ArtifactKind::Attestation;
        let place = self.place(ArtifactName::finished(kind, epoch));
        self.put_beside(&place, document, "attestation, which is a file")
    }

    /// Makes a file with `content`, which appears complete and durable or not at all. An equal file stays. `expected`
    /// describes the file in the message for anything else that has its name.
    fn put_beside(&self, place: &Place, content: &[u8], expected: &'static str) -> Result<()> {
        let path = &place.path;
        let there = if_exists(fs::symlink_metadata(path));
        if let Some(metadata) = there.map_err(HookError::io("look at", path))? {
            if !metadata.is_file() {
                let path = path.clone();
                return Err(HookError::InTheWay { path, expected });
            }
            let is_as_long = metadata.len() == content.len() as u64;
            if is_as_long && fs::read(path).is_ok_and(|there| there == content) {
                return Ok(());
            }
        }
        let write = || {
            let mut file = self.create(place, Replace::Allow)?;
            file.append(content)?;
            self.sync_file(place, &mut file)?;
            self.commit(place, file)
        };
        self.make(place, || true, write)
    }

    pub(crate) fn remove_lists_without_snapshot(&self) -> Result<()> {
        let fail = HookError::io("read", &self.path);
        for entry in self.entries()? {
            let name = entry.file_name();
            let Some(snapshot) = name.to_str().and_then(|name| self.snapshot_of_list(name)) else {
                continue;
            };
            let found = if_exists(fs::symlink_metadata(self.path_of(snapshot)));
            // A directory or link of this name is not the hook's.
            if found.map_err(&fail)?.is_none() && entry.file_type().map_err(&fail)?.is_file() {
                self.remove_all(&entry.path())?;
            }
        }
        Ok(())
    }

    /// The snapshot to which a file of this name is the list.
    fn snapshot_of_list(&self, file_name: &str) -> Option<ArtifactName> {
        let snapshot = Path::new(file_name).with_extension("bin");
        let snapshot = ArtifactName::parse(snapshot.to_str()?)?;
        (self.list_path(snapshot.epoch) == self.path.join(file_name)).then_some(snapshot)
    }
}
