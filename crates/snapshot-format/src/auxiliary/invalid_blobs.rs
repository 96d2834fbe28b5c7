//! The list of invalid blobs that accompanies a version 1 snapshot (`docs/format.md`, "The list of
//! invalid blobs").
//!
//! The network may discover that a certified blob is incorrectly encoded. A node records this in a
//! table that version 1 snapshots omit, so a restored node needs this list. `snapshot-store`
//! selects the blobs.
//!
//! A list has its own version number, which is unrelated to the snapshot's format version: 1 for a
//! partial list, and 2 for a complete list. IDs such as SF-110 name rules in `docs/format.md`.

use alloc::vec::Vec;

use super::text::digest256;
use crate::id::{BlobId, Epoch, EventId, TransactionDigest};
use crate::record::InvalidBlob;

/// SF-111: the context string from which BLAKE3 derives the key for lists of invalid blobs.
const CONTEXT: &str = "blob-snapshot invalid blobs v1";

/// The version of a list that has only the invalid blobs with a certified object (SF-110).
const PARTIAL: u32 = 1;

/// The version of a list that has every invalid blob (SF-119).
const COMPLETE: u32 = 2;

/// Bytes of a list before its entries: magic, version, epoch and count.
const HEADER_LEN: usize = 4 + 4 + 4 + 8;

/// Bytes of an entry: blob ID, epoch, transaction digest and event number.
const ENTRY_LEN: usize = BlobId::LEN + 4 + TransactionDigest::LEN + 8;

/// Bytes of the digest after the entries.
const DIGEST_LEN: usize = 32;

digest256! {
    /// The digest of a list of invalid blobs, printed as 64 lower-case hex digits.
    ///
    /// Two lists have the same digest if and only if they have the same version, epoch and entries.
    /// The hash is cryptographic, and never equals a [`ContentDigest`](crate::ContentDigest). See
    /// `docs/format.md`, "The list of invalid blobs".
    InvalidBlobsDigest, "a digest of invalid blobs"
}

/// The blobs that were found invalid before the snapshot of an epoch: [all](Self::is_complete) of
/// them, or only those with a certified object in the snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidBlobs {
    version: u32,
    epoch: Epoch,
    blobs: Vec<InvalidBlob>,
}

/// The entries do not form a valid list of invalid blobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum InvalidBlobsError {
    /// A blob ID is not greater than the previous one.
    #[error("blob IDs must strictly increase, but {blob_id} follows {previous}")]
    NotIncreasing { previous: BlobId, blob_id: BlobId },
    /// A blob was found invalid in the list's epoch or later.
    #[error(
        "blob {blob_id} was found invalid in epoch {got}, which is not before epoch {epoch} of the \
         list"
    )]
    NotBefore {
        blob_id: BlobId,
        got: Epoch,
        epoch: Epoch,
    },
}

/// The input is not a valid list of invalid blobs (`docs/format.md`, "The list of invalid blobs").
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what the fields are")]
pub enum InvalidBlobsDecodeError {
    /// The file does not begin with the magic number.
    #[error(
        "byte 0: not a list of invalid blobs: magic is {got:#010x}, expected {:#010x}",
        InvalidBlobs::MAGIC
    )]
    WrongMagic { got: u32 },
    /// The file's version is unknown.
    #[error(
        "byte 4: unknown version {got} of a list of invalid blobs, expected {PARTIAL} or \
         {COMPLETE}: written by newer software; use a newer version of this program"
    )]
    UnknownVersion { got: u32 },
    /// An entry is invalid.
    #[error("byte {offset}: {source}")]
    Entry {
        offset: u64,
        source: InvalidBlobsError,
    },
    /// The input is truncated.
    #[error(
        "byte {offset}: list of invalid blobs ends early: it is truncated or still being written"
    )]
    UnexpectedEnd { offset: u64 },
    /// The stored digest does not match the data.
    #[error(
        "byte {offset}: digest is {got}, but the bytes have {expected}: the list of invalid blobs \
         is damaged"
    )]
    DigestMismatch {
        offset: u64,
        expected: InvalidBlobsDigest,
        got: InvalidBlobsDigest,
    },
    /// The input continues after the end of the list.
    #[error("byte {offset}: bytes follow the end of the list of invalid blobs")]
    TrailingBytes { offset: u64 },
}

impl InvalidBlobsDecodeError {
    /// Whether the list's version is newer than any version that this crate knows.
    #[doc(hidden)]
    #[must_use]
    pub const fn is_newer(&self) -> bool {
        matches!(self, Self::UnknownVersion { got } if *got > COMPLETE)
    }

    /// The byte offset of the error.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        match self {
            Self::WrongMagic { .. } => 0,
            Self::UnknownVersion { .. } => 4,
            Self::Entry { offset, .. }
            | Self::UnexpectedEnd { offset }
            | Self::DigestMismatch { offset, .. }
            | Self::TrailingBytes { offset } => *offset,
        }
    }
}

impl InvalidBlobs {
    /// The first four bytes of every list, big-endian. No snapshot begins with them.
    pub const MAGIC: u32 = 0xb10b_1bad;

    /// Creates a partial list: the invalid blobs that have a certified object in the snapshot of
    /// `epoch`.
    ///
    /// # Errors
    ///
    /// If the blob IDs do not strictly increase, or a blob was found invalid in `epoch` or later.
    pub fn new(epoch: Epoch, blobs: Vec<InvalidBlob>) -> Result<Self, InvalidBlobsError> {
        let mut previous = None;
        for blob in &blobs {
            check_entry(epoch, previous, blob)?;
            previous = Some(blob.blob_id);
        }
        Ok(Self {
            version: PARTIAL,
            epoch,
            blobs,
        })
    }

    /// Creates a complete list: every blob that was found invalid before `epoch`. Its own version
    /// number is 2, but it accompanies a snapshot of format version 1.
    ///
    /// # Errors
    ///
    /// See [`Self::new`].
    pub fn complete(epoch: Epoch, blobs: Vec<InvalidBlob>) -> Result<Self, InvalidBlobsError> {
        Self::new(epoch, blobs).map(|list| Self {
            version: COMPLETE,
            ..list
        })
    }

    /// Whether the list has every invalid blob. A node that was restored from a version 1 snapshot
    /// may later write version 2 snapshots, which include all marks. It needs a complete list for
    /// those snapshots to match the snapshots of other nodes.
    #[must_use]
    pub const fn is_complete(&self) -> bool {
        self.version == COMPLETE
    }

    /// The epoch of the snapshot that the list accompanies.
    #[must_use]
    pub const fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The blobs, by increasing ID.
    #[must_use]
    pub fn blobs(&self) -> &[InvalidBlob] {
        &self.blobs
    }

    /// Encodes the list as a file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.encode_body();
        let digest = digest(&bytes);
        bytes.extend_from_slice(&digest.0);
        bytes
    }

    /// Decodes a file. Only the canonical encoding is accepted (SF-112).
    ///
    /// # Errors
    ///
    /// The first violation of the format, in file order.
    pub fn decode(file: &[u8]) -> Result<Self, InvalidBlobsDecodeError> {
        let mut reader = ListReader { file, rest: file };

        let magic = reader.u32()?;
        // SF-071
        if magic != Self::MAGIC {
            return Err(InvalidBlobsDecodeError::WrongMagic { got: magic });
        }
        let version = reader.u32()?;
        // SF-113
        if !matches!(version, PARTIAL | COMPLETE) {
            return Err(InvalidBlobsDecodeError::UnknownVersion { got: version });
        }
        let epoch = Epoch(reader.u32()?);

        let count = reader.u64()?;
        let blobs = reader.entries(count, epoch)?;

        let offset = reader.offset();
        let (body, _) = file.split_at(file.len() - reader.rest.len());
        let expected = digest(body);
        let got = InvalidBlobsDigest(reader.array()?);
        // SF-117
        if got != expected {
            return Err(InvalidBlobsDecodeError::DigestMismatch {
                offset,
                expected,
                got,
            });
        }

        // SF-118
        if !reader.rest.is_empty() {
            return Err(InvalidBlobsDecodeError::TrailingBytes {
                offset: reader.offset(),
            });
        }
        Ok(Self {
            version,
            epoch,
            blobs,
        })
    }

    /// The digest that operators compare and nodes sign. It is also the last 32 bytes of the file.
    #[must_use]
    pub fn digest(&self) -> InvalidBlobsDigest {
        digest(&self.encode_body())
    }

    /// Encodes everything except the digest. All numbers are big-endian.
    ///
    /// ```text
    /// file  := magic version epoch count entry* digest        `count` entries
    /// entry := blob_id invalid_epoch tx_digest event_seq
    /// ```
    fn encode_body(&self) -> Vec<u8> {
        let len = HEADER_LEN + self.blobs.len() * ENTRY_LEN + DIGEST_LEN;
        let mut bytes = Vec::with_capacity(len);
        bytes.extend_from_slice(&Self::MAGIC.to_be_bytes());
        bytes.extend_from_slice(&self.version.to_be_bytes());
        bytes.extend_from_slice(&self.epoch.0.to_be_bytes());
        bytes.extend_from_slice(&(self.blobs.len() as u64).to_be_bytes());
        for blob in &self.blobs {
            bytes.extend_from_slice(blob.blob_id.as_bytes());
            bytes.extend_from_slice(&blob.epoch.0.to_be_bytes());
            bytes.extend_from_slice(blob.event_id.tx_digest.as_bytes());
            bytes.extend_from_slice(&blob.event_id.event_seq.to_be_bytes());
        }
        bytes
    }
}

/// Checks that `blob` sorts after the `previous` entry, and was found invalid before `epoch`.
fn check_entry(
    epoch: Epoch,
    previous: Option<BlobId>,
    blob: &InvalidBlob,
) -> Result<(), InvalidBlobsError> {
    let blob_id = blob.blob_id;
    // SF-114
    if let Some(previous) = previous
        && previous >= blob_id
    {
        return Err(InvalidBlobsError::NotIncreasing { previous, blob_id });
    }
    // SF-115
    if blob.epoch >= epoch {
        return Err(InvalidBlobsError::NotBefore {
            blob_id,
            got: blob.epoch,
            epoch,
        });
    }
    Ok(())
}

fn digest(body: &[u8]) -> InvalidBlobsDigest {
    InvalidBlobsDigest(blake3::derive_key(CONTEXT, body))
}

/// Reads fields from the front of a file.
struct ListReader<'a> {
    file: &'a [u8],
    rest: &'a [u8],
}

impl ListReader<'_> {
    const fn offset(&self) -> u64 {
        (self.file.len() - self.rest.len()) as u64
    }

    /// Reads and checks the `count` entries of the list of `epoch`.
    fn entries(
        &mut self,
        count: u64,
        epoch: Epoch,
    ) -> Result<Vec<InvalidBlob>, InvalidBlobsDecodeError> {
        // The count may be wrong, so this reserves memory only for entries that the input can hold.
        let capacity = usize::try_from(count)
            .unwrap_or(usize::MAX)
            .min(self.rest.len() / ENTRY_LEN);
        let mut blobs = Vec::with_capacity(capacity);

        let mut previous = None;
        for _ in 0..count {
            let start = self.offset();
            let blob = self.entry()?;
            if let Err(source) = check_entry(epoch, previous, &blob) {
                // Point at the invalid field: the blob ID, or the epoch that follows it.
                let offset = match source {
                    InvalidBlobsError::NotIncreasing { .. } => start,
                    InvalidBlobsError::NotBefore { .. } => start + BlobId::LEN as u64,
                };
                return Err(InvalidBlobsDecodeError::Entry { offset, source });
            }
            previous = Some(blob.blob_id);
            blobs.push(blob);
        }
        Ok(blobs)
    }

    fn entry(&mut self) -> Result<InvalidBlob, InvalidBlobsDecodeError> {
        Ok(InvalidBlob {
            blob_id: BlobId::new(self.array()?),
            epoch: Epoch(self.u32()?),
            event_id: EventId {
                tx_digest: TransactionDigest::new(self.array()?),
                event_seq: self.u64()?,
            },
        })
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], InvalidBlobsDecodeError> {
        // SF-116
        let truncated = InvalidBlobsDecodeError::UnexpectedEnd {
            offset: self.file.len() as u64,
        };
        let (array, rest) = self.rest.split_first_chunk().ok_or(truncated)?;
        self.rest = rest;
        Ok(*array)
    }

    fn u32(&mut self) -> Result<u32, InvalidBlobsDecodeError> {
        self.array().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Result<u64, InvalidBlobsDecodeError> {
        self.array().map(u64::from_be_bytes)
    }
}
