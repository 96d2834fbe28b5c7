//! Parses BCS (Binary Canonical Serialization), the encoding of a snapshot's header and of each
//! row's value. The parser accepts only the one canonical encoding, and does not allocate.

use alloc::vec::Vec;

use serde::Serialize;

use crate::id::{BlobId, Epoch, EventId, ObjectId, TransactionDigest};

/// A value is not canonical BCS (`docs/format.md`, "Values"). Offsets are relative to the start of
/// the value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum ValueError {
    /// The value ends before its last field.
    #[error("value ends early: {field} at offset {offset} needs {needed} bytes, {left} are left")]
    TooShort {
        field: &'static str,
        offset: usize,
        needed: usize,
        left: usize,
    },
    /// Bytes follow the last field.
    #[error("{count} bytes follow the end of the value at offset {offset}")]
    TrailingBytes { offset: usize, count: usize },
    /// A boolean is neither 0 nor 1.
    #[error("{field} at offset {offset} must be 0 or 1, got {got}")]
    InvalidBool {
        field: &'static str,
        offset: usize,
        got: u8,
    },
    /// An option tag is neither 0 nor 1.
    #[error("option tag of {field} at offset {offset} must be 0 or 1, got {got}")]
    InvalidOptionTag {
        field: &'static str,
        offset: usize,
        got: u8,
    },
    /// A transaction digest's length byte is not `0x20`.
    #[error("length of {field} at offset {offset} must be 0x20, got {got:#04x}")]
    InvalidDigestLength {
        field: &'static str,
        offset: usize,
        got: u8,
    },
    /// The variant index is canonical but unknown.
    #[error(
        "unknown variant {got}: written by newer software; use a newer version of this program"
    )]
    UnknownVariant { got: u32 },
    /// The variant index is not a minimal ULEB128 of 32 bits.
    #[error("variant index is not a canonical ULEB128 number")]
    InvalidVariantIndex,
    /// The fields are canonical, but contradict each other or the format.
    #[error("{what}")]
    Invalid { what: &'static str },
}

/// A strict BCS reader that parses a value in place, field by field, without allocating. Its
/// methods implement the requirements SF-060 and SF-061 of `docs/format.md`.
///
/// # Errors
///
/// Each method fails if the field is truncated or not canonical. The error includes the field's
/// name.
#[derive(Clone, Debug)]
pub struct Fields<'a> {
    rest: &'a [u8],
    /// The length of the whole value, including the bytes that were already read.
    len: usize,
}

// Everything is inlined, including the errors: the offset stays in a register, and the compiler
// drops the error paths for a caller that only checks validity.
#[expect(clippy::missing_errors_doc, reason = "the type says when methods fail")]
impl<'a> Fields<'a> {
    /// Reads `value` with `read`. Fails if that leaves bytes unread.
    #[inline(always)]
    pub fn read_all<T>(
        value: &'a [u8],
        read: impl FnOnce(&mut Self) -> Result<T, ValueError>,
    ) -> Result<T, ValueError> {
        let mut fields = Self::new(value);
        let parsed = read(&mut fields)?;
        fields.end()?;
        Ok(parsed)
    }

    /// Starts at the first byte of `value`.
    #[must_use]
    pub const fn new(value: &'a [u8]) -> Self {
        Self {
            rest: value,
            len: value.len(),
        }
    }

    /// The offset of the next byte in the value.
    ///
    /// The subtraction cannot overflow. Wrapping avoids an overflow check on paths that never use
    /// the offset.
    #[inline(always)]
    const fn offset(&self) -> usize {
        self.len.wrapping_sub(self.rest.len())
    }

    #[inline(always)]
    fn array<const N: usize>(&mut self, field: &'static str) -> Result<&'a [u8; N], ValueError> {
        match self.rest.split_first_chunk() {
            Some((array, rest)) => {
                self.rest = rest;
                Ok(array)
            }
            None => Err(ValueError::TooShort {
                field,
                offset: self.offset(),
                needed: N,
                left: self.rest.len(),
            }),
        }
    }

    #[inline(always)]
    fn byte(&mut self, field: &'static str) -> Result<u8, ValueError> {
        self.array::<1>(field).map(|&[byte]| byte)
    }

    /// Reads the variant index of an enum, a minimal ULEB128 number of 32 bits. The caller returns
    /// [`ValueError::UnknownVariant`] for an index that it does not know.
    #[inline(always)]
    pub fn variant(&mut self) -> Result<u32, ValueError> {
        match self.byte("variant")? {
            first @ 0..0x80 => Ok(u32::from(first)),
            first => self.long_variant(first),
        }
    }

    /// Reads the rest of a variant index that is longer than one byte. Each byte holds seven bits,
    /// the lowest first, and its top bit is set if another byte follows.
    #[inline(always)]
    fn long_variant(&mut self, first: u8) -> Result<u32, ValueError> {
        let mut index = u32::from(first & 0x7f);
        for shift in [7, 14, 21, 28] {
            let byte = self.byte("variant")?;
            // The fifth byte may hold only the top four of the 32 bits.
            if shift == 28 && byte > 0x0f {
                break;
            }
            index |= u32::from(byte & 0x7f) << shift;
            match byte {
                // A number that ends with a zero byte is not minimal.
                0 => break,
                1..0x80 => return Ok(index),
                0x80.. => {}
            }
        }
        Err(ValueError::InvalidVariantIndex)
    }

    /// Reads the variant index of an enum, and fails unless it is 0, the index of `V1`.
    #[inline(always)]
    pub(crate) fn variant_v1(&mut self) -> Result<(), ValueError> {
        match self.variant()? {
            0 => Ok(()),
            got => Err(ValueError::UnknownVariant { got }),
        }
    }

    /// Reads a little-endian u32.
    #[inline(always)]
    pub fn u32(&mut self, field: &'static str) -> Result<u32, ValueError> {
        self.array(field).map(|bytes| u32::from_le_bytes(*bytes))
    }

    /// Reads a little-endian u64.
    #[inline(always)]
    pub fn u64(&mut self, field: &'static str) -> Result<u64, ValueError> {
        self.array(field).map(|bytes| u64::from_le_bytes(*bytes))
    }

    /// Reads a boolean.
    #[inline(always)]
    pub fn bool(&mut self, field: &'static str) -> Result<bool, ValueError> {
        let offset = self.offset();
        match self.byte(field)? {
            0 => Ok(false),
            1 => Ok(true),
            got => Err(ValueError::InvalidBool { field, offset, got }),
        }
    }

    /// Reads an option, using `read` for its content.
    #[inline(always)]
    pub fn option<T>(
        &mut self,
        field: &'static str,
        read: impl FnOnce(&mut Self, &'static str) -> Result<T, ValueError>,
    ) -> Result<Option<T>, ValueError> {
        let offset = self.offset();
        match self.byte(field)? {
            0 => Ok(None),
            1 => read(self, field).map(Some),
            got => Err(ValueError::InvalidOptionTag { field, offset, got }),
        }
    }

    /// Reads an epoch.
    #[inline(always)]
    pub fn epoch(&mut self, field: &'static str) -> Result<Epoch, ValueError> {
        self.u32(field).map(Epoch)
    }

    /// Reads a blob ID.
    #[inline(always)]
    pub fn blob_id(&mut self, field: &'static str) -> Result<BlobId, ValueError> {
        self.array(field).map(|bytes| BlobId::new(*bytes))
    }

    /// Reads an object ID.
    #[inline(always)]
    pub fn object_id(&mut self, field: &'static str) -> Result<ObjectId, ValueError> {
        self.array(field).map(|bytes| ObjectId::new(*bytes))
    }

    /// Reads an event ID: the length of its digest (`0x20`), the digest, and a sequence number.
    #[inline(always)]
    pub fn event_id(&mut self, field: &'static str) -> Result<EventId, ValueError> {
        let offset = self.offset();
        match self.byte(field)? {
            0x20 => {}
            got => return Err(ValueError::InvalidDigestLength { field, offset, got }),
        }
        Ok(EventId {
            tx_digest: TransactionDigest::new(*self.array(field)?),
            event_seq: self.u64(field)?,
        })
    }

    /// Finishes reading. Fails if any bytes remain.
    #[inline(always)]
    pub fn end(self) -> Result<(), ValueError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(ValueError::TrailingBytes {
                offset: self.offset(),
                count: self.rest.len(),
            })
        }
    }
}

/// Encodes a value in BCS. `max_len` is its maximum encoded length.
pub(crate) fn to_bcs(value: &impl Serialize, max_len: usize) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(max_len);
    bcs::serialize_into(&mut bytes, value)
        .expect("integers, arrays, options and enums always have a BCS form");
    bytes
}
