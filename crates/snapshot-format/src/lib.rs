//! Encoder and decoder for Walrus blob info snapshots.
//!
//! A snapshot holds three tables of a storage node at an epoch boundary and, in
//! [`FormatVersion::V2`], the marks of invalid blobs. Every honest node must write the same bytes,
//! and this crate contains all code that turns a header and rows into them. It is `no_std`: it does
//! no I/O, reads no clock and spawns no thread. `docs/format.md` in the repository specifies the
//! format.
//!
//! # Decode a file
//!
//! This program reads a snapshot of any version and framing in constant memory, and prints its
//! rows, its marks and its content digest.
//!
//! ```
//! use std::error::Error;
//! use std::fs::File;
//! use std::io::{BufRead as _, BufReader};
//!
//! use snapshot_format::{ContentHasher, Event, Item, VersionedDecoder};
//!
//! fn main() -> Result<(), Box<dyn Error>> {
//! #   for example in test_support::example::each_version() {
//!     let mut file = BufReader::new(File::open("snapshot_epoch_11.bin")?);
//!     let mut decoder = VersionedDecoder::new();
//!     let mut hasher = ContentHasher::new();
//!
//!     while !file.fill_buf()?.is_empty() {
//!         decoder.push(file.buffer(), |item| {
//!             hasher.item(&item);
//!             match item {
//!                 Item::Event(Event::Entry(row)) => println!("{} {:?}", row.key, row.record()),
//!                 Item::Mark(mark) => println!("{} is invalid", mark.blob_id),
//!                 _ => {}
//!             }
//!         })?;
//!         file.consume(file.buffer().len());
//!     }
//!
//!     // Only `end` detects a truncated file. Trust no row before it has succeeded.
//!     let snapshot = decoder.end()?;
//!     let content = hasher.finish();
//!     println!("epoch {}, version {}: {content}", snapshot.header.epoch(), snapshot.version);
//! #   assert_eq!(content, example.content);
//! #   }
//!     Ok(())
//! }
//! ```
//!
//! The crate `snapshot-file` does this for a path, also if the file is compressed.
//!
//! # Contents
//!
//! - [`FormatVersion::sections`] lists the sections of a version, and [`RawRow`] is a row of any
//!   section.
//! - [`Encoder`] takes entries in order and writes bytes to a [`Sink`]. Several threads can prepare
//!   [`EntryBlock`]s for it.
//! - [`VersionedDecoder`] takes input in slices of any size and emits borrowed [`Item`]s. It
//!   accepts only the canonical encoding.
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
mod compat;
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
mod row_fields;
mod section;
mod size;
mod table;
mod value;
mod version;
mod wire;

pub use chunk::{ChunkError, ChunkPlan, ChunkSet};
#[doc(hidden)]
pub use compat::Decoder;
pub use content::{ContentDigest, ContentHasher, RangeHasher};
pub use decode::{Decoded, Entry, Event, FallibleCallback, Item, Status, VersionedDecoder};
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
    FieldData, FieldKind, FieldSpec, InvalidBlob, PerObjectBlobInfo, PerObjectBlobInfoV1,
    PerObjectPooledBlobInfo, PerObjectPooledBlobInfoV1, Record, StoragePoolInfo, StoragePoolInfoV1,
    validate,
};
pub use row_fields::CommonFields;
pub use section::{RawRow, SectionId};
pub use size::{marks_size, max_size, size};
pub use table::{PerTable, Table};
pub use value::{Fields, ValueError};
pub use version::{FormatVersion, Versioned};
