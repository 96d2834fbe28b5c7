//! Keys, signatures and hashes as plain bytes, and their text form in JSON. Nothing is signed or
//! verified here.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use snapshot_format::ParseIdError;

/// Returns the error for `text` that cannot be parsed. `expected` describes valid input. The error
/// quotes only the beginning of the text.
pub(crate) fn parse_error(text: &str, expected: &'static str) -> ParseIdError {
    const MAX_CHARS: usize = 100;
    ParseIdError {
        input: text.chars().take(MAX_CHARS).collect(),
        expected,
    }
}

/// Concatenates `fields` into an array. Panics unless their lengths add up to `LEN`.
pub(crate) fn join<const LEN: usize>(fields: &[&[u8]]) -> [u8; LEN] {
    let bytes = fields.concat();
    bytes
        .try_into()
        .expect("every caller states the length of its fields")
}

/// Hashes the joined `fields` with BLAKE2b-256, as Sui and Walrus do to derive IDs.
pub(crate) fn hash(fields: &[&[u8]]) -> [u8; 32] {
    let mut params = blake2b_simd::Params::new();
    let digest = params.hash_length(32).hash(&fields.concat());
    join(&[digest.as_bytes()])
}

/// Declares a type of `$len` bytes that `$encode` prints and `$decode` parses. `$expected`
/// describes valid input in parse errors.
macro_rules! byte_string {
    ($(#[$doc:meta])* $name:ident, $len:literal, $encode:expr, $decode:expr, $expected:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name([u8; $len]);

        impl $name {
            /// Length in bytes.
            pub const LEN: usize = $len;

            /// The value with these bytes.
            #[must_use]
            pub const fn new(bytes: [u8; $len]) -> Self {
                Self(bytes)
            }

            /// The raw bytes.
            #[must_use]
            pub const fn as_bytes(&self) -> &[u8; $len] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&$encode(&self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(self, f)
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                let bytes: Option<Vec<u8>> = $decode(text).ok();
                bytes
                    .and_then(|bytes| bytes.try_into().ok())
                    .map(Self)
                    .ok_or_else(|| parse_error(text, $expected))
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = String::deserialize(deserializer)?;
                text.parse().map_err(D::Error::custom)
            }
        }
    };
}

byte_string! {
    /// The key that verifies a storage node's signatures: a compressed point of BLS12-381's G1, 48
    /// bytes, printed as standard base64. This type holds any 48 bytes; a
    /// [`Committee`](crate::Committee) checks that the keys of its members are valid points.
    PublicKey, 48, |bytes| STANDARD.encode(bytes), |text| STANDARD.decode(text),
    "a public key: expected 64 characters of standard base64"
}

byte_string! {
    /// A signature: a compressed point of BLS12-381's G2, 96 bytes, printed as standard base64.
    Signature, 96, |bytes| STANDARD.encode(bytes), |text| STANDARD.decode(text),
    "a signature: expected 128 characters of standard base64"
}

byte_string! {
    /// The root of the Merkle tree over an erasure-coded blob, from which the blob ID is derived.
    /// It is printed as 64 hex digits.
    RootHash, 32, hex::encode, hex::decode,
    "a root hash: expected 64 hex digits"
}

/// Signs messages with a storage node's signing key, which Walrus calls the *protocol key*. A node
/// implements this trait for the key that it has already loaded, so that the key need not leave its
/// process.
///
/// Signatures must use the basic BLS scheme on BLS12-381, with public keys in G1 and the domain
/// separation tag `BLS_SIG_BLS12381G2_XMD:SHA-256_SSWU_RO_NUL_`.
pub trait Signer {
    /// The error if signing fails; [`Infallible`](std::convert::Infallible) for a key in memory.
    type Error;

    /// The public key that verifies the signatures.
    fn public_key(&self) -> PublicKey;

    /// Signs `message` itself, not a hash of it.
    ///
    /// # Errors
    ///
    /// If the key cannot be used.
    fn sign(&self, message: &[u8]) -> Result<Signature, Self::Error>;
}
