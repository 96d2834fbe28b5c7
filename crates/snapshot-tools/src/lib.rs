//! Finds and explains the differences between blob info snapshots.
//!
//! - [`fingerprint`] makes small documents with digests of key ranges. Operators exchange them to
//!   find the rows that differ, without exchanging snapshots (`docs/fingerprint.md`).
//! - [`compare`] compares fingerprints: which snapshots agree, and where the others differ.
//! - [`diff`] compares two snapshots row by row, and names the likely cause of the differences.
//! - [`overview`] summarizes and checks snapshots for a report, with the counts of [`statistics`].
//!
//! Everything works in bounded memory on rows as they pass. Rows come as items of
//! [`snapshot_format::VersionedDecoder`], or from anything that implements [`rows::Rows`]. Nothing
//! here opens a file or a database, prints, or depends on a framing.
//!
//! The marks of format version 2 are a fourth table ([`table::AnyTable`]). Types and functions with
//! `versioned` in their names handle all four tables. Their counterparts without it are adapters
//! for version 1, which take events of [`snapshot_format::Decoder`].
//!
//! ```
//! use snapshot_format::{Encoder, Epoch, FormatVersion, SealedHeader, VersionedDecoder};
//! use snapshot_tools::fingerprint::VersionedFingerprinter;
//!
//! let header = SealedHeader::offline(Epoch(7));
//! let file = Encoder::sealed_versioned(
//!     Vec::new(),
//!     &header,
//!     FormatVersion::V2
//! )?.finish_versioned()?.base.sink;
//! let mut fingerprinter = VersionedFingerprinter::new(None);
//! let mut decoder = VersionedDecoder::new();
//! decoder.push(&file, |item| fingerprinter.item(&item))?;
//! decoder.end()?;
//! println!("{:?}", fingerprinter.finish());
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![warn(clippy::indexing_slicing, clippy::unwrap_used, clippy::panic)]

pub mod columns;
pub mod compare;
pub mod diff;
pub mod fields;
pub mod filter;
pub mod fingerprint;
#[doc(hidden)]
pub mod groups;
pub mod header;
pub mod overview;
pub mod row;
pub mod rows;
pub mod side;
pub mod statistics;
pub mod table;
mod text;
