//! Hashes a snapshot as `sha256sum` does on its node, so that a printout can prove it.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::{SnapshotReader, compression};
use snapshot_format::{Digest, Epoch, FormatVersion, Framing, VersionedDecoder};

use crate::error::{CliError, FailureKind, Result};
use crate::input::{InputPath, sha256};

/// A snapshot that the printouts must list.
pub(crate) struct ListedSnapshot {
    pub(crate) path: PathBuf,
    pub(crate) epoch: Epoch,
    pub(super) framing: Framing,
    pub(super) version: FormatVersion,
    /// The SHA-256 of the uncompressed content.
    pub(super) sha256: String,
    /// The file digest of the same bytes; `None` if they are not a valid snapshot.
    digest: Option<Digest>,
}

impl ListedSnapshot {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        if InputPath::of(path.to_owned()).is_stream() {
            return Err(CliError::not_a_file(path.display()));
        }

        let reader = SnapshotReader::open(path)?;
        let (sha256, digest) = hash(path).map_err(|error| {
            CliError::new(FailureKind::Snapshot, error)
                .context(format_args!("cannot read {}", path.display()))
        })?;
        Ok(Self {
            path: path.to_owned(),
            epoch: reader.header().epoch(),
            framing: reader.header().framing(),
            version: reader.version(),
            sha256,
            digest,
        })
    }

    /// Fails unless a later read of the file, which has found this `digest`, has read the bytes
    /// whose SHA-256 was checked.
    pub(crate) fn require_unchanged(&self, digest: Digest) -> Result<()> {
        if self.digest == Some(digest) {
            return Ok(());
        }
        Err(InputPath::File(self.path.clone()).changed("it was written to, or replaced"))
    }

    pub(super) fn name_on_node(&self) -> String {
        ArtifactName::finished(ArtifactKind::Snapshot, self.epoch).to_string()
    }
}

/// Computes the SHA-256 and the file digest in one pass, so that both cover the same bytes.
fn hash(path: &Path) -> io::Result<(String, Option<Digest>)> {
    let mut decoding = Decoding {
        reader: compression::open(path)?,
        decoder: Some(VersionedDecoder::new()),
    };
    let sha256 = sha256::of_reader(&mut decoding)?;
    let decoded = decoding.decoder.and_then(|decoder| decoder.end().ok());
    Ok((sha256, decoded.map(|decoded| decoded.digest)))
}

/// Decodes the bytes that are read through it. An invalid snapshot is no error here, because the
/// comparison of its SHA-256 says more: whether the copy or the original is wrong.
struct Decoding<R> {
    reader: R,
    /// `None` after the first invalid byte.
    decoder: Option<VersionedDecoder>,
}

impl<R: Read> Read for Decoding<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.reader.read(buffer)?;
        if let Some(decoder) = &mut self.decoder
            && decoder.push(&buffer[..length], |_| {}).is_err()
        {
            self.decoder = None;
        }
        Ok(length)
    }
}
