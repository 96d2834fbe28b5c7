//! Identifiers and their encodings in BCS, the Binary Canonical Serialization (`docs/format.md`,
//! "Identifiers").
//!
//! Comments with `:=` give the encoded bytes of a type.

use serde::{Deserialize, Serialize, Serializer};

/// Declares a 32-byte identifier.
macro_rules! id32 {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name([u8; 32]);

        impl $name {
            /// Length in bytes.
            pub const LEN: usize = 32;

            /// Creates an identifier from its bytes.
            #[must_use]
            #[inline]
            pub const fn new(bytes: [u8; 32]) -> Self {
                Self(bytes)
            }

            /// The raw bytes.
            #[must_use]
            #[inline]
            pub const fn as_bytes(&self) -> &[u8; 32] {
                &self.0
            }
        }

        impl AsRef<[u8]> for $name {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }

        impl From<[u8; 32]> for $name {
            #[inline]
            fn from(bytes: [u8; 32]) -> Self {
                Self(bytes)
            }
        }
    };
}

id32! {
    /// The ID of a Sui object, such as a blob object or a storage pool: 32 bytes, printed as `0x`
    /// and 64 hex digits.
    ObjectId
}

id32! {
    /// The ID of a blob on Walrus: 32 bytes, printed as URL-safe base64 without padding (43
    /// characters).
    BlobId
}

id32! {
    /// The digest of a Sui transaction: 32 bytes, printed as base58. Unlike the other identifiers,
    /// it has a length prefix (`0x20`) in BCS.
    TransactionDigest
}

impl BlobId {
    /// The all-zero ID, which means "unknown" in a header.
    pub const ZERO: Self = Self([0; 32]);
}

/// Serializes an identifier as text in human-readable formats, and as a fixed-size array in BCS.
macro_rules! serialize_array {
    ($name:ident) => {
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if serializer.is_human_readable() {
                    serializer.collect_str(self)
                } else {
                    self.0.serialize(serializer)
                }
            }
        }
    };
}

// object_id := 32 bytes
// blob_id   := 32 bytes
serialize_array!(ObjectId);
serialize_array!(BlobId);

// tx_digest := 0x20, then 32 bytes (SF-060)
impl Serialize for TransactionDigest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if serializer.is_human_readable() {
            serializer.collect_str(self)
        } else {
            serializer.serialize_bytes(&self.0)
        }
    }
}

// event_id  := tx_digest event_seq
// event_seq    u64 LE
/// The ID of a Sui event, printed as `<transaction digest>:<sequence number>`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventId {
    /// The transaction that emitted the event.
    pub tx_digest: TransactionDigest,
    /// The zero-based index of the event in its transaction.
    pub event_seq: u64,
}

// epoch := u32 LE
/// A Walrus epoch number.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Epoch(pub u32);
