//! The last step of a blob ID: the hash of the encoding, the size and the root.

use serde::{Deserialize, Serialize};
use snapshot_format::BlobId;

use crate::bytes::{self, RootHash};

/// The code by which a blob is encoded into slivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EncodingType {
    /// Reed-Solomon codes in two dimensions.
    #[serde(rename = "RS2")]
    Rs2,
}

impl EncodingType {
    /// The number of the encoding, which the blob ID covers.
    #[must_use]
    pub const fn code(self) -> u8 {
        match self {
            Self::Rs2 => 1,
        }
    }
}

/// The ID of a blob of `size` bytes whose encoding has the root `root_hash`.
#[must_use]
pub fn blob_id_of(encoding_type: EncodingType, size: u64, root_hash: &RootHash) -> BlobId {
    let (code, size) = ([encoding_type.code()], size.to_le_bytes());
    BlobId::new(bytes::hash(&[&code, &size, root_hash.as_bytes()]))
}
