//! Encoder and decoder for Walrus blob info snapshots.
//!
//! A snapshot holds three tables of a storage node at an epoch boundary and, in
//! [`FormatVersion::V2`], the marks of invalid blobs. Every honest node must write the same bytes,
//! and this crate contains all code that turns a header and rows into them. It is `no_std`: it does
//! no I/O, reads no clock and spawns no thread. `docs/format.md` in the repository specifies the
//! format.
//!
//! - [`FormatVersion::sections`] lists the sections of a version, and [`RawRow`] is a row of any
//!   section.
//! - [`Encoder`] takes entries in order and writes bytes to a [`Sink`]. Several threads can prepare
//!   [`EntryBlock`]s for it.
//! - [`VersionedDecoder`] takes input in slices of any size and emits borrowed [`Item`]s. It
//!   accepts only the canonical encoding. [`Decoder`] does the same for version 1 only.
//! - [`ContentHasher`] computes the content digest, which covers only the rows and is used to
//!   compare snapshots.
//! - [`InvalidBlobs`] is the list of invalid blobs that accompanies a version 1 snapshot.
//! - [`Record`] is a typed value, and [`ObjectId`], [`BlobId`] and [`EventId`] are identifiers.
//!
//! Decoding errors report the section, the byte offset and the expected value.

#![no_std]
#![warn(clippy::indexing_slicing, clippy::unwrap_used, clippy::panic)]

extern crate alloc;

mod chunk;
mod content;
mod decode;
mod digest;
mod encode;
mod error;
mod framing;
mod header;
mod id;
mod invalid_blobs;
pub mod limits;
mod location;
mod order;
mod record;
mod section;
mod size;
mod table;
mod value;
mod version;
mod wire;

pub use chunk::{ChunkError, ChunkPlan, ChunkSet};
pub use content::{ContentDigest, ContentHasher, RangeHasher};
pub use decode::{
    Decoded, Decoder, Entry, Event, FallibleCallback, Item, Status, VersionedDecoder,
};
pub use digest::Digest;
pub use encode::{AmendableSink, CountingSink, Encoded, Encoder, EntryBlock, Sink};
pub use error::{DecodeError, EncodeError, EntryError};
pub use framing::Framing;
pub use header::{ChunkPosition, CountedHeader, EventCursor, Header, NotWhole, SealedHeader};
pub use id::{BlobId, Epoch, EventId, ObjectId, ParseIdError, TransactionDigest};
pub use invalid_blobs::{
    InvalidBlobs, InvalidBlobsDecodeError, InvalidBlobsDigest, InvalidBlobsError,
};
pub use location::{Location, Section};
pub use record::{
    InvalidBlob, PerObjectBlobInfo, PerObjectBlobInfoV1, PerObjectPooledBlobInfo,
    PerObjectPooledBlobInfoV1, Record, StoragePoolInfo, StoragePoolInfoV1, validate,
};
pub use section::{RawRow, SectionId};
pub use size::{marks_size, max_size, size};
pub use table::{PerTable, Table};
pub use value::{Fields, ValueError};
pub use version::{FormatVersion, Versioned};
