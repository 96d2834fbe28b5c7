//! The two framings and their detection. `sealed` and `counted` implement what differs between
//! them.

pub(crate) mod counted;
pub(crate) mod sealed;

use alloc::vec::Vec;
use core::fmt;
use core::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::id::ParseIdError;
use crate::limits::KEY_LEN;

/// The layout of header, sections and entries in a file (`docs/format.md`, "Two framings").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Framing {
    /// The canonical framing: fixed-width lengths, a count after each section, a checksum trailer.
    Sealed,
    /// The framing that nodes write since v1.51: ULEB128 lengths, a count before each section, no
    /// trailer.
    Counted,
}

impl Framing {
    /// The number of leading bytes needed to detect a file's framing.
    pub const DETECTION_LEN: usize = 9;

    /// Detects the framing from the byte at offset 8.
    #[must_use]
    pub const fn from_byte_8(byte: u8) -> Self {
        if byte == 0 {
            Self::Sealed
        } else {
            Self::Counted
        }
    }

    /// Appends an entry whose value has at most [`crate::limits::MAX_FIELD_LEN`] bytes.
    #[inline]
    pub(crate) fn put_entry(self, out: &mut Vec<u8>, key: &[u8; KEY_LEN], value: &[u8]) {
        match self {
            Self::Sealed => sealed::put_entry(out, key, value),
            Self::Counted => counted::put_entry(out, key, value),
        }
    }

    /// The framing's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Sealed => "sealed",
            Self::Counted => "counted",
        }
    }
}

impl fmt::Display for Framing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for Framing {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        match text {
            "sealed" => Ok(Self::Sealed),
            "counted" => Ok(Self::Counted),
            _ => Err(ParseIdError::new(
                text,
                "a framing: expected sealed or counted",
            )),
        }
    }
}
