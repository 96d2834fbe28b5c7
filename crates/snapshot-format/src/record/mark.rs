//! The mark of an invalid blob: a row in a snapshot of version 2, or in the list of invalid blobs.
//! A mark's value is encoded in BCS (Binary Canonical Serialization). IDs such as SF-121 name rules
//! in `docs/format.md`.

use serde::Serialize;

use super::field::{variant, variants};
use crate::id::{BlobId, Epoch, EventId, ObjectId};
use crate::value::{Fields, ValueError, to_bcs};

// Defines the struct, with `MarkV1::LAYOUT` and `MarkV1::read`.
variant! {
    /// SF-121: the value of a mark. Its key is the blob ID.
    struct MarkV1 {
        pub epoch: Epoch,
        pub event: EventId,
    }
}

// Defines `LAYOUTS` and `read_fields`, which reads a value with variant index 0 as a `MarkV1`.
variants! { 0 => MarkV1 }

/// A blob that the network found to be incorrectly encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
pub struct InvalidBlob {
    /// The blob.
    pub blob_id: BlobId,
    /// The epoch in which it was found invalid.
    pub epoch: Epoch,
    /// The event that reported the blob as invalid.
    pub event_id: EventId,
}

/// Wraps a value for encoding, so that its bytes start with the variant index. The macros above
/// generate no code that writes the index.
#[derive(Serialize)]
enum Value {
    V1(MarkV1),
}

impl InvalidBlob {
    /// The name of the section with the marks, in messages and results.
    pub const TABLE: &str = "invalid_blobs";

    /// Length in bytes of a mark's value in a snapshot.
    pub const VALUE_LEN: usize = MarkV1::LAYOUT.max_len;

    /// The mark's key in a snapshot: the bytes of the blob ID, in the key type that all tables
    /// share.
    #[must_use]
    pub const fn key(&self) -> ObjectId {
        ObjectId::new(*self.blob_id.as_bytes())
    }

    /// The value of the mark in a snapshot, in canonical BCS.
    #[must_use]
    pub fn value(&self) -> [u8; Self::VALUE_LEN] {
        let v1 = MarkV1 {
            epoch: self.epoch,
            event: self.event_id,
        };
        to_bcs(&Value::V1(v1), Self::VALUE_LEN)
            .try_into()
            .expect("all fields have a fixed length")
    }

    /// Decodes the value of the mark of `blob_id` strictly.
    ///
    /// # Errors
    ///
    /// If `value` is not the canonical BCS of the first variant.
    pub fn decode(blob_id: BlobId, value: &[u8]) -> Result<Self, ValueError> {
        let mut fields = Fields::new(value);
        fields.variant_v1()?;
        let v1 = MarkV1::read(&mut fields)?;
        fields.end()?;
        Ok(Self {
            blob_id,
            epoch: v1.epoch,
            event_id: v1.event,
        })
    }
}
