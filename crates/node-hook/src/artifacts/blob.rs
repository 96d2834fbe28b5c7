//! Computes what a finished snapshot is as a Walrus blob.

use std::fs::File;
use std::num::NonZeroUsize;

use snapshot_file::{Hashing, Progress, encode_blob, space};
use snapshot_trust::{BlobMetadata, ShardCount};

use super::content::at_lowest_priority;
use super::snapshot::{ROOM_FOR_THE_NODE, read};
use super::{Artifacts, Summary, if_exists, snapshot_name};
use crate::error::{BlobIdError, HookError, Result};
use crate::probe::Step;

impl Artifacts {
    /// Encodes an existing snapshot as a Walrus blob. The file must still have the bytes of `snapshot`, because the
    /// node may sign the result. Meanwhile this needs disk space for half the file.
    pub(crate) fn encode(
        &self,
        snapshot: &Summary,
        shards: ShardCount,
        progress: &Progress,
    ) -> Result<BlobMetadata> {
        let path = self.path_of(snapshot_name(snapshot.header.epoch()));
        self.step(Step::ReadRows, "read", &path)?;
        // If the file is gone, a newer snapshot has replaced it.
        let opened = if_exists(File::open(&path)).map_err(HookError::io("open", &path))?;
        let file = opened.ok_or(HookError::Stopped)?;
        space::require(&path, (snapshot.size / 2).saturating_add(ROOM_FOR_THE_NODE))?;
        at_lowest_priority(|| {
            let got = read(&path, &file, Hashing::File, progress)?;
            if !got.is_same(snapshot) {
                return Err(match self.foreign_snapshot() {
                    Some(foreign) if foreign == path => HookError::OtherWriter { path },
                    _ => HookError::from(BlobIdError::Changed {
                        path,
                        expected: snapshot.digest,
                        got: got.digest,
                    }),
                });
            }
            let encoded = encode_blob(&file, shards, &self.path, NonZeroUsize::MIN, progress);
            encoded.map_err(|source| BlobIdError::Encode { path, source }.into())
        })
    }
}
