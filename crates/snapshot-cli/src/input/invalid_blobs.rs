//! Lists of invalid blobs among the files that commands are given. Their first bytes tell them from snapshots.

use std::fmt::{self, Display, Formatter};
use std::io::{self, Read as _};
use std::path::Path;

use serde::Serialize;
use snapshot_file::naming::invalid_blobs_path;
use snapshot_file::{ReadError, VerifyError, compression};
use snapshot_format::{Epoch, InvalidBlobs, InvalidBlobsDigest};

use crate::error::{CliError, Result};
use crate::input::{LIST_DIGEST, Source, open};
use crate::output::quoted;

/// The longest list that is read, in bytes. It has more than three million blobs, where a network has a few. Without a limit,
/// a small compressed file could take all memory.
const MAX_LEN: u64 = 256 << 20;

/// The properties of a list, as every command prints them.
#[derive(Clone, Copy, Debug, Serialize)]
pub(crate) struct ListReport {
    pub(crate) digest: InvalidBlobsDigest,
    pub(crate) epoch: Epoch,
    pub(crate) blobs: usize,
    /// Whether the list has every invalid blob, and not only those with a certified object.
    pub(crate) complete: bool,
}

impl From<&InvalidBlobs> for ListReport {
    fn from(list: &InvalidBlobs) -> Self {
        Self {
            digest: list.digest(),
            epoch: list.epoch(),
            blobs: list.blobs().len(),
            complete: list.is_complete(),
        }
    }
}

impl Display for ListReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (digest, epoch, blobs) = (self.digest, self.epoch, self.blobs);
        let kind = if self.complete { ", complete" } else { "" };
        write!(
            f,
            "{LIST_DIGEST} {digest} (epoch {epoch}, {blobs} blobs{kind})"
        )
    }
}

/// The command that writes the list for `snapshot`. Only the path of a healthy node's database is left to fill in.
pub(crate) fn writing_command(snapshot: &Path) -> String {
    let list = invalid_blobs_path(snapshot);
    let [snapshot, list] = [snapshot, &list].map(|path| quoted(&path.to_string_lossy()));
    format!("blob-snapshot invalid-blobs /path/to/db --all --snapshot {snapshot} -o {list}")
}

/// As [`writing_command`], for the snapshot that nodes write of `epoch`.
pub(crate) fn writing_command_of(epoch: Epoch) -> String {
    writing_command(format!("snapshot_epoch_{epoch}.bin").as_ref())
}

/// Reads the list in `source`, if that is a file that begins as one. Streams are taken for snapshots.
pub(crate) fn read_if_list(source: &Source) -> Result<Option<InvalidBlobs>> {
    let Source::File(path) = source else {
        return Ok(None);
    };
    // An unreadable file is no list: reading it as a snapshot reports the error.
    match begins_as_list(path) {
        Ok(true) => read_list(path).map(Some),
        _ => Ok(None),
    }
}

fn begins_as_list(path: &Path) -> io::Result<bool> {
    let mut magic = [0; 4];
    compression::open(path)?.read_exact(&mut magic)?;
    Ok(magic == InvalidBlobs::MAGIC.to_be_bytes())
}

pub(crate) fn read_list(path: &Path) -> Result<InvalidBlobs> {
    let mut bytes = Vec::new();
    (open(path)?.take(MAX_LEN + 1).read_to_end(&mut bytes))
        .map_err(|source| VerifyError::reading(path)(ReadError::new(0, source)))?;
    let path = path.display();
    if bytes.len() as u64 > MAX_LEN {
        return Err(CliError::unsound(format!(
            "{path} is too long for a list of invalid blobs: get it from another node"
        )));
    }
    InvalidBlobs::decode(&bytes)
        .map_err(|error| CliError::unsound(error).context(format_args!("cannot read {path}")))
}
