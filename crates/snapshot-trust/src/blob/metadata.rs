//! The metadata of a blob, from which its ID is derived.
//!
//! Erasure coding expands a blob to a square matrix, with one row and one column for each shard.
//! The metadata has the blob's length, and a hash of each row and column. Storage nodes serve it in
//! BCS, Sui's binary format.

use snapshot_format::BlobId;

use super::hash::{self, Hash, NodeHasher};
use super::id::{EncodingType, blob_id_of};
use super::matrix::{BlobTooLarge, Shape, ShardCount, UnsupportedShardCount};
use crate::bytes::RootHash;

/// The version of the metadata.
const VERSION: u8 = 0;

/// The only encoding that Walrus uses.
const ENCODING: EncodingType = EncodingType::Rs2;

/// The byte before each hash, which BCS puts before an optional value that is present.
const PRESENT: u8 = 1;

/// The serialized length of [`PairHashes`]: two hashes, each after the byte [`PRESENT`].
const PAIR_LENGTH: usize = 2 * (1 + size_of::<Hash>());

/// The hashes of one pair of slivers, which hold a row and a column of the expanded matrix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PairHashes {
    /// The root of the hash tree over a row: row `i` for pair `i`.
    pub primary: [u8; 32],
    /// The root of the hash tree over a column: the `i`-th from the right for pair `i`.
    pub secondary: [u8; 32],
}

/// The metadata of a blob: its length, and the hashes of all rows and columns that it is encoded
/// to. The blob ID is a hash of the metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BlobMetadata {
    blob_id: BlobId,
    root_hash: RootHash,
    shape: Shape,
    pairs: Vec<PairHashes>,
}

/// Why bytes are not the metadata of a blob.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum MetadataError {
    #[error("the metadata has {got} bytes instead of {expected}")]
    Length {
        /// The required length. It is only a lower bound if the input is truncated before the end
        /// of the shard count, which determines the length.
        expected: usize,
        got: usize,
    },
    #[error("byte {offset} of the metadata is {got:#04x} instead of {expected:#04x}")]
    Byte {
        offset: usize,
        expected: u8,
        got: u8,
    },
    /// The number of shards is not encoded in the shortest form, or exceeds a u16.
    #[error("the number of shards in the metadata is not a ULEB128 number of 16 bits")]
    ShardCountEncoding,
    #[error(transparent)]
    ShardCount(#[from] UnsupportedShardCount),
    #[error(transparent)]
    TooLarge(#[from] BlobTooLarge),
    #[error("the metadata belongs to blob {got}, not {expected}")]
    OtherBlob { expected: BlobId, got: BlobId },
    /// The blob ID that follows from the hashes is not the one that the metadata names.
    #[error("the metadata is corrupt: its hashes do not give the ID of blob {0}")]
    Corrupt(BlobId),
}

impl BlobMetadata {
    /// Computes the root hash and the blob ID from `pairs`, which has one entry for each shard.
    pub(super) fn new(shape: Shape, pairs: Vec<PairHashes>) -> Self {
        let mut leaves = NodeHasher::new(2 * size_of::<Hash>(), pairs.len());
        for pair in &pairs {
            leaves.push_leaf([pair.primary, pair.secondary].as_flattened());
        }
        let root_hash = RootHash::new(hash::root(leaves.finish()));
        Self {
            blob_id: blob_id_of(ENCODING, shape.length, &root_hash),
            root_hash,
            shape,
            pairs,
        }
    }

    /// Reads metadata as storage nodes serve it, and verifies that it belongs to `blob_id`.
    ///
    /// # Errors
    ///
    /// If the bytes are not the metadata of this blob.
    pub fn from_bytes(bytes: &[u8], blob_id: BlobId) -> Result<Self, MetadataError> {
        let mut reader = Reader { bytes, offset: 0 };
        let stated_id = BlobId::new(reader.array()?);
        reader.expect(VERSION)?;
        reader.expect(ENCODING.code())?;
        let length = u64::from_le_bytes(reader.array()?);
        let shards = ShardCount::new(reader.uleb128()?)?;
        let shape = Shape::new(shards, length)?;

        // Check the length before allocating memory for the number of shards that the bytes claim.
        let expected = reader.offset + shards.count() * PAIR_LENGTH;
        if bytes.len() != expected {
            return Err(MetadataError::Length {
                expected,
                got: bytes.len(),
            });
        }
        let pairs = (0..shards.count()).map(|_| {
            Ok(PairHashes {
                primary: reader.hash()?,
                secondary: reader.hash()?,
            })
        });
        let pairs = pairs.collect::<Result<_, MetadataError>>()?;

        if stated_id != blob_id {
            return Err(MetadataError::OtherBlob {
                expected: blob_id,
                got: stated_id,
            });
        }
        let metadata = Self::new(shape, pairs);
        if metadata.blob_id != blob_id {
            return Err(MetadataError::Corrupt(blob_id));
        }
        Ok(metadata)
    }

    /// Returns the version of the metadata in `bytes`, if it belongs to `blob_id` and is newer than
    /// this crate supports. `bytes` may be just the start of the metadata.
    #[doc(hidden)]
    #[must_use]
    pub fn newer_version(bytes: &[u8], blob_id: BlobId) -> Option<u8> {
        let version = *bytes.strip_prefix(blob_id.as_bytes())?.first()?;
        (version > VERSION).then_some(version)
    }

    /// Encodes the metadata in BCS, as storage nodes serve it: 66,044 bytes for 1000 shards
    /// (`docs/trust.md`, "Metadata").
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.extend(self.blob_id.as_bytes());
        bytes.extend([VERSION, ENCODING.code()]);
        bytes.extend(self.shape.length.to_le_bytes());
        write_uleb128(&mut bytes, self.shape.shards.get());
        for pair in &self.pairs {
            for hash in [&pair.primary, &pair.secondary] {
                bytes.push(PRESENT);
                bytes.extend(hash);
            }
        }
        bytes
    }

    /// The ID of the blob.
    #[must_use]
    pub fn blob_id(&self) -> BlobId {
        self.blob_id
    }

    /// The root of the hash tree over all pairs. Registering a blob on Walrus requires this hash.
    #[must_use]
    pub fn root_hash(&self) -> &RootHash {
        &self.root_hash
    }

    /// The length of the blob in bytes.
    #[must_use]
    pub fn length(&self) -> u64 {
        self.shape.length
    }

    /// The number of shards that the blob is encoded for.
    #[must_use]
    pub fn shards(&self) -> ShardCount {
        self.shape.shards
    }

    pub(super) fn shape(&self) -> Shape {
        self.shape
    }

    /// The hashes, one pair for each shard.
    #[must_use]
    pub fn pairs(&self) -> &[PairHashes] {
        &self.pairs
    }
}

/// Appends `value` in ULEB128. Each byte holds seven bits of the number, lowest bits first, and has
/// its high bit set if another byte follows.
fn write_uleb128(bytes: &mut Vec<u8>, mut value: u16) {
    while value >= 0x80 {
        bytes.push(value as u8 | 0x80);
        value >>= 7;
    }
    bytes.push(value as u8);
}

/// Reads the fields of serialized metadata in order.
struct Reader<'a> {
    bytes: &'a [u8],
    offset: usize,
}

impl Reader<'_> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], MetadataError> {
        let rest = self.bytes.get(self.offset..).unwrap_or_default();
        let array = rest.first_chunk().ok_or(MetadataError::Length {
            expected: self.offset + N,
            got: self.bytes.len(),
        })?;
        self.offset += N;
        Ok(*array)
    }

    fn expect(&mut self, expected: u8) -> Result<(), MetadataError> {
        let offset = self.offset;
        let [got] = self.array()?;
        if got != expected {
            return Err(MetadataError::Byte {
                offset,
                expected,
                got,
            });
        }
        Ok(())
    }

    /// Reads a hash. BCS could also encode an absent one, but every row and column has a hash.
    fn hash(&mut self) -> Result<Hash, MetadataError> {
        self.expect(PRESENT)?;
        self.array()
    }

    fn uleb128(&mut self) -> Result<u16, MetadataError> {
        let mut value = 0u32;
        for shift in [0, 7, 14] {
            let [byte] = self.array()?;
            value |= u32::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                // BCS allows only the shortest encoding, which has no trailing zero byte.
                if byte == 0 && shift > 0 {
                    return Err(MetadataError::ShardCountEncoding);
                }
                return u16::try_from(value).map_err(|_| MetadataError::ShardCountEncoding);
            }
        }
        Err(MetadataError::ShardCountEncoding)
    }
}
