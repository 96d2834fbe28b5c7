//! The metadata of a blob, from which its ID is derived, and its encoding as storage nodes serve
//! it.

use snapshot_format::BlobId;

use super::hash::{self, Hash, Nodes};
use super::id::{EncodingType, blob_id_of};
use super::matrix::{BlobTooLarge, Shape, ShardCount, UnsupportedShardCount};
use crate::bytes::RootHash;

/// The version of the metadata.
const VERSION: u8 = 0;

/// The only encoding that Walrus uses.
const ENCODING: EncodingType = EncodingType::Rs2;

/// The byte before each hash, which BCS puts before an optional value that is present.
const PRESENT: u8 = 1;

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
        /// A lower bound if the bytes end before the number of shards.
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
    /// Makes metadata of `pairs`, one for each shard.
    pub(super) fn new(shape: Shape, pairs: Vec<PairHashes>) -> Self {
        let mut leaves = Nodes::new(2 * BlobId::LEN, pairs.len());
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
        let named = BlobId::new(reader.array()?);
        reader.expect(VERSION)?;
        reader.expect(ENCODING.code())?;
        let length = u64::from_le_bytes(reader.array()?);
        let shards = ShardCount::new(reader.uleb128()?)?;
        let shape = Shape::new(shards, length)?;
        // Check the length before allocating memory for the number of shards that the bytes claim.
        let expected = reader.offset + shards.count() * 2 * (1 + BlobId::LEN);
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

        if named != blob_id {
            return Err(MetadataError::OtherBlob {
                expected: blob_id,
                got: named,
            });
        }
        let metadata = Self::new(shape, pairs);
        if metadata.blob_id != blob_id {
            return Err(MetadataError::Corrupt(blob_id));
        }
        Ok(metadata)
    }

    /// The version of the metadata of `blob_id` that starts with `bytes`, if it is a later one.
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
        let mut count = self.shape.shards.get();
        while count >= 0x80 {
            bytes.push(count as u8 | 0x80);
            count >>= 7;
        }
        bytes.push(count as u8);
        for hash in self.pairs.iter().flat_map(|p| [&p.primary, &p.secondary]) {
            bytes.push(PRESENT);
            bytes.extend(hash);
        }
        bytes
    }

    /// The ID of the blob.
    #[must_use]
    pub fn blob_id(&self) -> BlobId {
        self.blob_id
    }

    /// The root of the hash tree over all pairs. Registering a blob on Walrus takes this hash.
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
                // A last byte of 0 is superfluous.
                if byte == 0 && shift > 0 {
                    break;
                }
                return u16::try_from(value).map_err(|_| MetadataError::ShardCountEncoding);
            }
        }
        Err(MetadataError::ShardCountEncoding)
    }
}
