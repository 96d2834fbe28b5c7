//! Builds and parses the names of *artifacts*: the checkpoints, snapshots and attestations that are
//! made for an epoch boundary (`docs/commands.md`, "Files"). Nothing here accesses a file.

use std::path::{Path, PathBuf};

use snapshot_format::{ChunkPosition, Epoch};

/// The name of a file or directory that the hook or `blob-snapshot create` makes. A directory of
/// artifacts may also contain files with other names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ArtifactName {
    /// The kind of artifact.
    pub kind: ArtifactKind,
    /// The epoch that begins at the artifact's boundary.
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

    /// The parts of the name before and after the epoch.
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
        let unfinished = file_name.ends_with(UNFINISHED_SUFFIX);
        let name = file_name
            .strip_suffix(UNFINISHED_SUFFIX)
            .unwrap_or(file_name);
        ArtifactKind::ALL.into_iter().find_map(|kind| {
            let (prefix, suffix) = kind.affixes();
            let digits = name.strip_prefix(prefix)?.strip_suffix(suffix)?;
            let epoch: Epoch = digits.parse().ok()?;
            // Leading zeros would give two names for one epoch.
            if epoch.to_string() != digits {
                return None;
            }
            Some(Self {
                kind,
                epoch,
                unfinished,
            })
        })
    }
}

/// The path of a chunk, which is one file of a split snapshot. `whole` is the path that the
/// snapshot would have as a single file, and is returned unchanged if there is only one chunk.
///
/// For example, `a.bin.zst` becomes `a.chunk-03-of-12.bin.zst`. The index has leading zeros, so
/// that the names sort in the order of the chunks.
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

/// The path of the list of invalid blobs that goes with a snapshot. For example, `a.bin` and
/// `a.bin.zst` both give `a.invalid-blobs`.
#[must_use]
pub fn invalid_blobs_path(snapshot: &Path) -> PathBuf {
    renamed(snapshot, |stem, _| format!("{stem}.invalid-blobs"))
}

/// The inverse of [`chunk_path`]: parses the index and count in `file_name`. Returns `None` if that
/// is not the name of a chunk of the snapshot `whole`.
#[must_use]
pub fn chunk_of(whole: &Path, file_name: &str) -> Option<ChunkPosition> {
    let (_, numbers) = file_name.rsplit_once(".chunk-")?;
    let (index, rest) = numbers.split_once("-of-")?;
    let count = rest.split_once('.').map_or(rest, |(count, _)| count);
    let chunk = ChunkPosition {
        index: index.parse().ok()?,
        count: count.parse().ok()?,
    };
    if chunk.index >= chunk.count || chunk.is_whole() {
        return None;
    }

    // Rebuilding the name checks its stem, extensions and leading zeros.
    let is_exact_name = chunk_path(whole, chunk).file_name()? == file_name;
    is_exact_name.then_some(chunk)
}

/// Replaces the file name in `snapshot` with `rename(stem, extensions)`. Only `.bin`, `.zst` and
/// `.bin.zst` count as extensions, in upper or lower case.
fn renamed(snapshot: &Path, rename: impl FnOnce(&str, &str) -> String) -> PathBuf {
    let name = snapshot.file_name().unwrap_or_default().to_string_lossy();
    let mut stem_len = name.len();
    for extension in [".zst", ".bin"] {
        let start = stem_len.saturating_sub(extension.len());
        let suffix = name.get(start..stem_len).unwrap_or_default();
        if suffix.eq_ignore_ascii_case(extension) {
            stem_len = start;
        }
    }
    let (stem, extensions) = name.split_at(stem_len);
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
