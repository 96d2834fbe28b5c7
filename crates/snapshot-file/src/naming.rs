//! The names of checkpoints, snapshots and attestations (`docs/lifecycle.md`, "Names"). Nothing
//! here accesses a file.

use std::path::{Path, PathBuf};

use snapshot_format::{ChunkPosition, Epoch};

/// The name of a file or directory that the hook or `create` makes. Their directory may contain
/// other files too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ArtifactName {
    /// The kind of artifact.
    pub kind: ArtifactKind,
    /// The epoch that begins at its boundary.
    pub epoch: Epoch,
    /// Whether the artifact is still being made. The name then ends in `.tmp`.
    pub unfinished: bool,
}

/// What an [`ArtifactName`] names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ArtifactKind {
    /// A RocksDB checkpoint, a directory `checkpoint_epoch_<N>`.
    Checkpoint,
    /// A snapshot, a file `snapshot_epoch_<N>.bin`.
    Snapshot,
    /// The node's signature of the snapshot, a file `snapshot_epoch_<N>.attestation.json`.
    Attestation,
}

impl ArtifactKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Checkpoint, Self::Snapshot, Self::Attestation];

    const fn affixes(self) -> (&'static str, &'static str) {
        match self {
            Self::Checkpoint => ("checkpoint_epoch_", ""),
            Self::Snapshot => ("snapshot_epoch_", ".bin"),
            Self::Attestation => ("snapshot_epoch_", ".attestation.json"),
        }
    }
}

/// The end of an unfinished artifact's name.
pub const UNFINISHED_SUFFIX: &str = ".tmp";

impl ArtifactName {
    /// The name of a finished artifact.
    #[must_use]
    pub const fn finished(kind: ArtifactKind, epoch: Epoch) -> Self {
        Self {
            kind,
            epoch,
            unfinished: false,
        }
    }

    /// Parses a file name; `None` if it is not exactly such a name.
    #[must_use]
    pub fn parse(file_name: &str) -> Option<Self> {
        let stem = file_name.strip_suffix(UNFINISHED_SUFFIX);
        let (name, unfinished) = (stem.unwrap_or(file_name), stem.is_some());
        ArtifactKind::ALL.into_iter().find_map(|kind| {
            let (prefix, suffix) = kind.affixes();
            let digits = name.strip_prefix(prefix)?.strip_suffix(suffix)?;
            let epoch: Epoch = digits.parse().ok()?;
            // Leading zeros would give two names for one epoch.
            (epoch.to_string() == digits).then_some(Self {
                kind,
                epoch,
                unfinished,
            })
        })
    }
}

/// The path of a chunk, derived from the path `whole` of a snapshot in one file:
/// `.chunk-<index>-of-<count>` comes before the extensions. The index has leading zeros, so that
/// names sort like chunks. A whole snapshot keeps its path.
#[must_use]
pub fn chunk_path(whole: &Path, chunk: ChunkPosition) -> PathBuf {
    if chunk.is_whole() {
        return whole.to_path_buf();
    }
    let ChunkPosition { index, count } = chunk;
    let digits = count.saturating_sub(1).to_string().len();
    renamed(whole, |stem, extensions| {
        format!("{stem}.chunk-{index:0digits$}-of-{count}{extensions}")
    })
}

/// The path of the list of invalid blobs that goes with a snapshot: that of the snapshot, with the
/// extension `invalid-blobs` instead of `bin`.
#[must_use]
pub fn invalid_blobs_path(snapshot: &Path) -> PathBuf {
    renamed(snapshot, |stem, _| format!("{stem}.invalid-blobs"))
}

/// The chunk whose path, derived from `whole` by [`chunk_path`], has this file name; `None` if
/// there is none.
#[must_use]
pub fn chunk_of(whole: &Path, file_name: &str) -> Option<ChunkPosition> {
    let (_, numbers) = file_name.rsplit_once(".chunk-")?;
    let (index, rest) = numbers.split_once("-of-")?;
    let count = rest.split_once('.').map_or(rest, |(count, _)| count);
    let chunk = ChunkPosition {
        index: index.parse().ok()?,
        count: count.parse().ok()?,
    };
    let is_chunk = chunk.index < chunk.count && !chunk.is_whole();
    (is_chunk && chunk_path(whole, chunk).file_name()? == file_name).then_some(chunk)
}

/// The path of a snapshot with another file name. `rename` gets the old name without its extensions
/// `.bin` and `.zst`, in upper or lower case, and these extensions.
fn renamed(snapshot: &Path, rename: impl FnOnce(&str, &str) -> String) -> PathBuf {
    let name = snapshot.file_name().unwrap_or_default().to_string_lossy();
    let mut len = name.len();
    for extension in [".zst", ".bin"] {
        let start = len.saturating_sub(extension.len());
        let end = name.get(start..len).unwrap_or_default();
        if end.eq_ignore_ascii_case(extension) {
            len = start;
        }
    }
    let (stem, extensions) = name.split_at(len);
    snapshot.with_file_name(rename(stem, extensions))
}

impl std::fmt::Display for ArtifactName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (prefix, suffix) = self.kind.affixes();
        write!(f, "{prefix}{}{suffix}", self.epoch)?;
        if self.unfinished {
            f.write_str(UNFINISHED_SUFFIX)?;
        }
        Ok(())
    }
}
