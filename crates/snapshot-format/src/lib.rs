//! The bytes of Walrus blob info snapshots: a pure encoder and decoder.
//!
//! A snapshot holds three tables of a storage node at an epoch boundary and, in [`FormatVersion::V2`], the marks of
//! invalid blobs. Every honest node must write the same bytes, and all code that decides these bytes is in this crate.
//! It does no I/O, has no `unsafe`, reads no clock and starts no thread, which the compiler enforces by `no_std`.
//! `docs/format.md` in the repository defines the format.
//!
//! - [`Encoder`] takes entries in order and writes bytes to a [`Sink`]. Several threads can prepare [`EntryBlock`]s for
//!   it.
//! - [`VersionedDecoder`] takes bytes in slices of any size and passes on borrowed [`Item`]s. It accepts exactly one
//!   byte string for one content. [`Decoder`] does the same for version 1 only.
//! - [`ContentHasher`] makes the digest of the rows alone, by which snapshots are compared.
//! - [`InvalidBlobs`] is the list that goes with a version 1 snapshot: blobs that a restored node must not ask for.
//! - [`Record`] is a typed value, and [`ObjectId`], [`BlobId`] and [`EventId`] are identifiers.
//!
//! Errors name the section, the byte offset, and what was expected.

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
pub use size::{marks_size, max_size, size};
pub use table::{PerTable, Table};
pub use value::{Fields, ValueError};
pub use version::{FormatVersion, Versioned};
