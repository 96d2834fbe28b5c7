//! Reads integers and byte strings from a slice of a snapshot file. The slice may end anywhere.
//!
//! The decoder uses these methods to read an *element*, such as the header or one row. Each read
//! succeeds, fails, or reports that it needs more bytes. The result never depends on the bytes
//! after the element. The `SF-` numbers are requirements in `docs/format.md`.

use crate::error::DecodeError;
use crate::location::{Location, Section};

/// Why an element was not read.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The input ends before the element does.
    NeedMore,
    /// The bytes are not the beginning of any valid element.
    Error(DecodeError),
}

impl From<DecodeError> for Stop {
    fn from(error: DecodeError) -> Self {
        Self::Error(error)
    }
}

/// Reads elements from the front of a slice whose offset in the file is known.
#[derive(Clone, Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    /// The length of the whole slice, including the bytes that were already read.
    len: usize,
    /// The offset of the slice in the file, for the locations in errors.
    start: u64,
    section: Section,
}

impl<'a> Reader<'a> {
    /// Creates a reader of `bytes`, which start at `offset` in the file.
    #[inline]
    pub(crate) const fn new(bytes: &'a [u8], offset: u64, section: Section) -> Self {
        Self {
            rest: bytes,
            len: bytes.len(),
            start: offset,
            section,
        }
    }

    /// The location of the next byte.
    #[inline]
    pub(crate) const fn location(&self) -> Location {
        self.location_of(self.consumed())
    }

    /// The location of the byte at index `consumed` of the whole slice.
    #[inline]
    pub(crate) const fn location_of(&self, consumed: usize) -> Location {
        Location {
            section: self.section,
            offset: self.start + consumed as u64,
        }
    }

    /// Bytes read so far.
    #[inline]
    pub(crate) const fn consumed(&self) -> usize {
        self.len - self.rest.len()
    }

    #[inline]
    pub(crate) fn bytes(&mut self, len: usize) -> Result<&'a [u8], Stop> {
        let (bytes, rest) = self.rest.split_at_checked(len).ok_or(Stop::NeedMore)?;
        self.rest = rest;
        Ok(bytes)
    }

    #[inline]
    pub(crate) fn array<const N: usize>(&mut self) -> Result<&'a [u8; N], Stop> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(Stop::NeedMore)?;
        self.rest = rest;
        Ok(array)
    }

    #[inline]
    pub(crate) fn u8(&mut self) -> Result<u8, Stop> {
        self.array::<1>().map(|&[byte]| byte)
    }

    #[inline]
    pub(crate) fn u32_be(&mut self) -> Result<u32, Stop> {
        self.array().map(|bytes| u32::from_be_bytes(*bytes))
    }

    #[inline]
    pub(crate) fn u64_be(&mut self) -> Result<u64, Stop> {
        self.array().map(|bytes| u64::from_be_bytes(*bytes))
    }

    /// Reads a ULEB128 number. SF-031, SF-082: it must have no superfluous bytes, and must fit into
    /// 32 bits.
    #[inline]
    pub(crate) fn uleb128(&mut self) -> Result<u32, Stop> {
        let at = self.location();
        let first = self.u8()?;
        if first < 0x80 {
            Ok(u32::from(first))
        } else {
            self.long_uleb128(at, first)
        }
    }

    /// Reads the rest of a number that is longer than one byte. Each byte holds seven bits, the
    /// lowest first, and its top bit is set if another byte follows.
    fn long_uleb128(&mut self, at: Location, first: u8) -> Result<u32, Stop> {
        let mut value = u32::from(first & 0x7f);
        for shift in [7, 14, 21, 28] {
            let byte = self.u8()?;
            let bits = u32::from(byte & 0x7f);
            // The fifth byte may hold only the top four of the 32 bits.
            if shift == 28 && byte > 0x0f {
                return Err(DecodeError::OversizedUleb128 { at }.into());
            }
            value |= bits << shift;
            if byte < 0x80 {
                return if byte == 0 {
                    Err(DecodeError::NonMinimalUleb128 { at }.into())
                } else {
                    Ok(value)
                };
            }
        }
        // Unreachable: a valid fifth byte is at most 0x0f, so the loop has returned.
        Err(DecodeError::OversizedUleb128 { at }.into())
    }
}
