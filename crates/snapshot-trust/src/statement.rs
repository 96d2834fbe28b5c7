//! A *statement* is the message that a storage node signs to vouch for a snapshot file or a list of
//! invalid blobs. It identifies the file by its network, epoch and hashes.
//!
//! A statement has two forms: the bytes that are signed, and the JSON that is stored next to the
//! signatures. `docs/trust.md` specifies both.

use std::fmt;
use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use snapshot_format::{
    BlobId, Digest, Epoch, Framing, InvalidBlobs, InvalidBlobsDigest, ObjectId, ParseIdError,
};

use crate::blob::{EncodingType, ShardCount, blob_id_of};
use crate::bytes::{self, RootHash, parse_error};

/// The prefix of a signed [`Statement`], which declares the purpose of the message: type 0, version
/// 0, and an application ID. Walrus does not use this ID, so no node or contract can mistake a
/// statement for a Walrus message.
const INTENT: [u8; 3] = [0, 0, 0xb1];

/// The prefix of a signed [`InvalidBlobsStatement`]. It is like [`INTENT`], but has type 1.
const INVALID_BLOBS_INTENT: [u8; 3] = [1, 0, 0xb1];

/// A Walrus network, identified by its *system object*: the object that holds its state on Sui.
///
/// The text form is `mainnet`, `testnet` or an object ID. JSON is always written with the object
/// ID, because `testnet` stands for a different system object each time Testnet is set up anew.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Network(ObjectId);

impl Network {
    /// Walrus Mainnet.
    pub const MAINNET: Self = Self(ObjectId::new([
        0x21, 0x34, 0xd5, 0x27, 0x68, 0xea, 0x07, 0xe8, 0xc4, 0x35, 0x70, 0xef, 0x97, 0x5e, 0xb3,
        0xe4, 0xc2, 0x7a, 0x39, 0xfa, 0x63, 0x96, 0xbe, 0xf9, 0x85, 0xb5, 0xab, 0xc5, 0x8d, 0x03,
        0xdd, 0xd2,
    ]));
    /// Walrus Testnet, as set up in 2025.
    pub const TESTNET: Self = Self(ObjectId::new([
        0x6c, 0x25, 0x47, 0xcb, 0xbc, 0x38, 0x02, 0x5c, 0xf3, 0xad, 0xac, 0x45, 0xf6, 0x3c, 0xb0,
        0xa8, 0xd1, 0x2e, 0xcf, 0x77, 0x7c, 0xdc, 0x75, 0xa4, 0x97, 0x16, 0x12, 0xbf, 0x97, 0xfd,
        0xf6, 0xaf,
    ]));

    /// Networks with a name.
    const NAMED: [(&str, Self); 2] = [("mainnet", Self::MAINNET), ("testnet", Self::TESTNET)];

    /// The network with this system object.
    #[must_use]
    pub const fn new(system_object: ObjectId) -> Self {
        Self(system_object)
    }

    /// The ID of the network's system object.
    #[must_use]
    pub const fn system_object(&self) -> &ObjectId {
        &self.0
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match Self::NAMED.iter().find(|(_, network)| network == self) {
            Some((name, _)) => f.write_str(name),
            None => fmt::Display::fmt(&self.0, f),
        }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for Network {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        const EXPECTED: &str = "a network: expected mainnet, testnet, or the ID of its system \
            object, 0x and 64 hex digits";
        match Self::NAMED.iter().find(|(name, _)| *name == text) {
            Some((_, network)) => Ok(*network),
            None => text
                .parse()
                .map(Self)
                .map_err(|_| parse_error(text, EXPECTED)),
        }
    }
}

impl Serialize for Network {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for Network {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(D::Error::custom)
    }
}

/// A statement that a storage node signs about a snapshot file.
///
/// The signed bytes and the JSON form also have the blob ID, which follows from the other fields.
/// Reading either of them fails if the blob ID contradicts these fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(into = "Document", try_from = "Document")]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Statement {
    pub network: Network,
    /// The epoch that starts at the snapshot.
    pub epoch: Epoch,
    pub framing: Framing,
    /// The version of the file format.
    pub version: u32,
    /// The size of the uncompressed file, in bytes.
    pub size: u64,
    pub digest: Digest,
    pub encoding_type: EncodingType,
    /// The number of shards that the file is encoded for.
    pub n_shards: u16,
    /// The root of the hash tree over the encoded file.
    pub root_hash: RootHash,
}

impl Statement {
    /// The length of the signed bytes.
    pub const LEN: usize = 127;

    /// The ID of the file as a blob on Walrus.
    #[must_use]
    pub fn blob_id(&self) -> BlobId {
        blob_id_of(self.encoding_type, self.size, &self.root_hash)
    }

    /// The bytes that are signed.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; Self::LEN] {
        let framing = match self.framing {
            Framing::Sealed => 0,
            Framing::Counted => 1,
        };
        bytes::join(&[
            &INTENT,
            &self.epoch.0.to_le_bytes(),
            self.network.system_object().as_bytes(),
            &[framing],
            &self.version.to_le_bytes(),
            &self.size.to_le_bytes(),
            &self.digest.0.to_le_bytes(),
            &[self.encoding_type.code()],
            &self.n_shards.to_le_bytes(),
            self.root_hash.as_bytes(),
            self.blob_id().as_bytes(),
        ])
    }

    /// Reads the bytes of [`Self::to_bytes`].
    ///
    /// # Errors
    ///
    /// If the bytes are not a statement, or its blob ID contradicts the other fields.
    pub fn from_bytes(bytes: &[u8; Self::LEN]) -> Result<Self, StatementError> {
        let mut rest = bytes.as_slice();
        let intent = take(&mut rest);
        if intent != INTENT {
            return Err(StatementError::Purpose { got: intent });
        }
        // Each `take` consumes bytes, so the fields must be in the same order as in `to_bytes`.
        let document = Document {
            epoch: Epoch(u32::from_le_bytes(take(&mut rest))),
            network: Network::new(ObjectId::new(take(&mut rest))),
            framing: match take(&mut rest) {
                [0] => Framing::Sealed,
                [1] => Framing::Counted,
                [got] => return Err(StatementError::Framing { got }),
            },
            version: u32::from_le_bytes(take(&mut rest)),
            size: u64::from_le_bytes(take(&mut rest)),
            digest: Digest(u64::from_le_bytes(take(&mut rest))),
            encoding_type: match take(&mut rest) {
                [1] => EncodingType::Rs2,
                [got] => return Err(StatementError::EncodingType { got }),
            },
            n_shards: u16::from_le_bytes(take(&mut rest)),
            root_hash: RootHash::new(take(&mut rest)),
            blob_id: BlobId::new(take(&mut rest)),
        };
        document.try_into()
    }

    /// Compares `got` with the expected statement `self`, and returns the fields that differ.
    #[must_use]
    pub fn differences(&self, got: &Self) -> Vec<Difference> {
        let pairs = self.fields().into_iter().zip(got.fields());
        pairs
            .filter(|(expected, got)| expected != got)
            .map(|((field, expected), (_, got))| Difference {
                field,
                expected,
                got,
            })
            .collect()
    }

    /// The JSON name of each field, and its value as text.
    fn fields(&self) -> [(&'static str, String); 10] {
        [
            ("network", self.network.to_string()),
            ("epoch", self.epoch.to_string()),
            ("framing", self.framing.to_string()),
            ("version", self.version.to_string()),
            ("size", self.size.to_string()),
            ("digest", self.digest.to_string()),
            ("encoding_type", self.encoding_type.code().to_string()),
            ("n_shards", self.n_shards.to_string()),
            ("root_hash", self.root_hash.to_string()),
            ("blob_id", self.blob_id().to_string()),
        ]
    }
}

/// Takes the next `N` bytes of a statement. They never run out: the lengths of all fields add up to
/// [`Statement::LEN`].
fn take<const N: usize>(rest: &mut &[u8]) -> [u8; N] {
    let (field, after) = rest.split_first_chunk().unwrap_or((&[0; N], &[]));
    *rest = after;
    *field
}

/// A field in which a statement differs from the expected one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct Difference {
    /// The name of the field in JSON.
    pub field: &'static str,
    pub expected: String,
    pub got: String,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            field,
            expected,
            got,
        } = self;
        write!(f, "`{field}` is {got}, expected {expected}")
    }
}

/// Why bytes or a JSON document are not a statement about a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum StatementError {
    #[error("the first bytes are {got:02x?}, expected {INTENT:02x?}: signed for another purpose")]
    Purpose { got: [u8; 3] },
    #[error("framing is {got}, expected 0 or 1")]
    Framing { got: u8 },
    #[error("encoding type is {got}, expected 1")]
    EncodingType { got: u8 },
    /// Walrus has no encoding for so few shards.
    #[error("`n_shards` is {got}, expected at least {}", ShardCount::MIN)]
    Shards { got: u16 },
    #[error("`blob_id` is {got}, but `encoding_type`, `size` and `root_hash` give {expected}")]
    BlobId { expected: BlobId, got: BlobId },
}

/// The JSON form of a [`Statement`], which also has the derived blob ID.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    network: Network,
    epoch: Epoch,
    framing: Framing,
    version: u32,
    size: u64,
    digest: Digest,
    encoding_type: EncodingType,
    n_shards: u16,
    root_hash: RootHash,
    blob_id: BlobId,
}

impl From<Statement> for Document {
    fn from(statement: Statement) -> Self {
        Self {
            network: statement.network,
            epoch: statement.epoch,
            framing: statement.framing,
            version: statement.version,
            size: statement.size,
            digest: statement.digest,
            encoding_type: statement.encoding_type,
            n_shards: statement.n_shards,
            root_hash: statement.root_hash,
            blob_id: statement.blob_id(),
        }
    }
}

impl TryFrom<Document> for Statement {
    type Error = StatementError;

    /// Checks the number of shards, and that the blob ID follows from the other fields.
    fn try_from(document: Document) -> Result<Self, StatementError> {
        let statement = Self {
            network: document.network,
            epoch: document.epoch,
            framing: document.framing,
            version: document.version,
            size: document.size,
            digest: document.digest,
            encoding_type: document.encoding_type,
            n_shards: document.n_shards,
            root_hash: document.root_hash,
        };
        if statement.n_shards < ShardCount::MIN {
            let got = statement.n_shards;
            return Err(StatementError::Shards { got });
        }
        let expected = statement.blob_id();
        let got = document.blob_id;
        if got != expected {
            return Err(StatementError::BlobId { expected, got });
        }
        Ok(statement)
    }
}

/// A statement that a storage node signs about a list of invalid blobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InvalidBlobsStatement {
    /// The network of the blobs.
    pub network: Network,
    /// The epoch of the snapshot to which the list belongs.
    pub epoch: Epoch,
    /// The digest of the whole file with the list.
    pub invalid_blobs: InvalidBlobsDigest,
}

impl InvalidBlobsStatement {
    /// The length of the signed bytes.
    pub const LEN: usize = 71;

    /// Creates the statement that describes `list`.
    #[must_use]
    pub fn of(network: Network, list: &InvalidBlobs) -> Self {
        Self {
            network,
            epoch: list.epoch(),
            invalid_blobs: list.digest(),
        }
    }

    /// The bytes that are signed.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; Self::LEN] {
        bytes::join(&[
            &INVALID_BLOBS_INTENT,
            &self.epoch.0.to_le_bytes(),
            self.network.system_object().as_bytes(),
            &self.invalid_blobs.0,
        ])
    }
}
