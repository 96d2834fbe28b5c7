//! Derives a blob ID from the blob's encoding type, size and root hash. The root hash is the root
//! of the Merkle tree over the erasure-coded blob.

use serde::{Deserialize, Serialize};
use snapshot_format::BlobId;

use crate::bytes::{self, RootHash};

/// The erasure code by which a blob is encoded into slivers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EncodingType {
    /// Reed-Solomon codes in two dimensions.
    #[serde(rename = "RS2")]
    Rs2,
}

impl EncodingType {
    /// The byte that identifies this encoding. It is hashed into the blob ID.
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
    let hash = bytes::hash(&[
        &[encoding_type.code()],
        &size.to_le_bytes(),
        root_hash.as_bytes(),
    ]);
    BlobId::new(hash)
}
