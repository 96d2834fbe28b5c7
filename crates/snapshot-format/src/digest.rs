//! The file digest of a snapshot, which is xxhash64 with seed 0, and the text form of 256-bit
//! digests.

use core::fmt;
use core::hash::Hasher as _;
use core::str::FromStr;

use twox_hash::XxHash64;

use crate::id::ParseIdError;

/// The seed of the hash, part of the format.
const SEED: u64 = 0;

/// The file digest: xxhash64 of a snapshot's bytes, printed as 16 lower-case hex digits.
///
/// For a sealed file it covers all bytes before the trailer, which stores it. For a counted file it
/// covers the entire file. See `docs/format.md`, "Digest".
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest(pub u64);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl FromStr for Digest {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let mut bytes = [0; 8];
        hex::decode_to_slice(text, &mut bytes).map_err(|_| {
            let expected = if text.len() == 64 {
                "a file digest: expected 16 hex digits; a content digest has 64"
            } else {
                "a file digest: expected 16 hex digits"
            };
            ParseIdError::new(text, expected)
        })?;
        Ok(Self(u64::from_be_bytes(bytes)))
    }
}

/// Implements `Debug` and the serde traits by `Display` and `FromStr`.
macro_rules! as_text {
    ($name:ident) => {
        impl core::fmt::Debug for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                core::fmt::Display::fmt(self, f)
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = alloc::string::String::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}
pub(crate) use as_text;

as_text!(Digest);

/// Computes a digest incrementally.
#[derive(Clone, Debug)]
pub(crate) struct RunningDigest(XxHash64);

impl RunningDigest {
    pub(crate) fn new() -> Self {
        Self(XxHash64::with_seed(SEED))
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.write(bytes);
    }

    /// The digest of all bytes so far.
    pub(crate) fn current(&self) -> Digest {
        Digest(self.0.finish())
    }
}

/// Declares a digest of 256 bits, which is printed as 64 lower-case hex digits. Errors call it
/// `$noun`.
macro_rules! digest256 {
    ($(#[$doc:meta])* $name:ident, $noun:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; 32]);

        impl core::fmt::Display for $name {
            fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
                f.pad(&hex::encode(self.0))
            }
        }

        impl core::str::FromStr for $name {
            type Err = crate::id::ParseIdError;

            fn from_str(text: &str) -> Result<Self, crate::id::ParseIdError> {
                let mut bytes = [0; 32];
                hex::decode_to_slice(text, &mut bytes).map_err(|_| {
                    let expected = if text.len() == 16 {
                        concat!($noun, ": expected 64 hex digits; a file digest has 16")
                    } else {
                        concat!($noun, ": expected 64 hex digits")
                    };
                    crate::id::ParseIdError::new(text, expected)
                })?;
                Ok(Self(bytes))
            }
        }

        crate::digest::as_text!($name);
    };
}
pub(crate) use digest256;
