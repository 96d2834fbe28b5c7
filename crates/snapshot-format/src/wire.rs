//! Reads the integers of the framings from input that may end anywhere.
//!
//! A reader returns an element, an error, or that it needs more bytes. What follows an element
//! never changes the result for it.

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

/// Reads elements from the front of a slice whose place in the file is known.
#[derive(Clone, Debug)]
pub(crate) struct Reader<'a> {
    rest: &'a [u8],
    /// The length of the whole slice. Together with `start`, the offset of the slice in the file,
    /// it gives the location of the next byte, which is only computed for errors.
    len: usize,
    start: u64,
    section: Section,
}

impl<'a> Reader<'a> {
    /// A reader of `bytes`, the first of which stands at `offset` in the file.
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

    /// The location of the byte after the first `consumed` ones.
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

    /// Reads a ULEB128 number. SF-031, SF-082: it is minimal, and has at most 32 bits.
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

    fn long_uleb128(&mut self, at: Location, first: u8) -> Result<u32, Stop> {
        let mut value = u32::from(first & 0x7f);
        for shift in [7, 14, 21, 28] {
            let byte = self.u8()?;
            let low = u32::from(byte & 0x7f);
            if shift == 28 && byte > 0x0f {
                return Err(DecodeError::OversizedUleb128 { at }.into());
            }
            value |= low << shift;
            if byte < 0x80 {
                return if byte == 0 {
                    Err(DecodeError::NonMinimalUleb128 { at }.into())
                } else {
                    Ok(value)
                };
            }
        }
        // The fifth byte is at most 0x0f, so the loop has returned.
        Err(DecodeError::OversizedUleb128 { at }.into())
    }
}
