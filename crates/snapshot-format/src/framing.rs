//! The two framings and their detection (`docs/format.md`, "Two framings").

use serde::{Deserialize, Serialize};

use crate::limits::MAX_HEADER_LEN;

/// The byte before each entry in the sealed framing.
pub(crate) const ENTRY_MARKER: u8 = 0x01;

/// The byte that ends a section in the sealed framing.
pub(crate) const END_MARKER: u8 = 0x00;

// SF-010: `from_byte_8` requires that a sealed file's header length, a big-endian u32, starts with
// a zero byte.
const _: () = assert!(MAX_HEADER_LEN < 1 << 24);

/// The layout of header, sections and entries in a file (`docs/format.md`, "Two framings").
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Framing {
    /// This project's framing: fixed-width lengths, a count after each section, a checksum trailer.
    Sealed,
    /// The framing that nodes write since v1.51: ULEB128 lengths, a count before each section, no
    /// trailer.
    Counted,
}

impl Framing {
    /// The number of leading bytes needed to detect a file's framing.
    pub const DETECTION_LEN: usize = 9;

    /// Detects the framing from the byte at offset 8 (SF-010). That is the first byte of the
    /// header's length, which is zero only in a sealed file.
    #[must_use]
    pub const fn from_byte_8(byte: u8) -> Self {
        if byte == 0 {
            Self::Sealed
        } else {
            Self::Counted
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
