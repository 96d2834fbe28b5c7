//! `PerObjectPooledBlobInfo`, the value of a row in `per_object_pooled_blob_info`.
//!
//! The value is encoded in BCS (Binary Canonical Serialization). The macros `variant!` and
//! `variants!` generate its parser and its `LAYOUT`.

use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use super::field::{variant, variants};
use crate::id::{BlobId, Epoch, EventId, ObjectId};
use crate::value::{Fields, ValueError, to_bcs};

variant! {
    /// Version 1 of [`PerObjectPooledBlobInfo`].
    pub struct PerObjectPooledBlobInfoV1 {
        /// The ID of the object's blob.
        pub blob_id: BlobId,
        /// The epoch in which the object was registered.
        pub registered_epoch: Epoch,
        /// The epoch in which the object was certified; `None` if it is not certified.
        pub certified_epoch: Option<Epoch>,
        /// The pool that stores the object. The object expires with its pool.
        pub storage_pool_id: ObjectId,
        /// The last event about the object.
        pub event: EventId,
    }
}

variants! { 0 => PerObjectPooledBlobInfoV1 }

/// A blob object whose storage belongs to a pool, as a node records it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PerObjectPooledBlobInfo {
    /// Version 1.
    V1(PerObjectPooledBlobInfoV1),
}

impl PerObjectPooledBlobInfo {
    /// Length in bytes of the longest V1 value (a certified one).
    pub const MAX_LEN: usize = PerObjectPooledBlobInfoV1::LAYOUT.max_len;

    /// Decodes a value strictly, without allocating.
    ///
    /// # Errors
    ///
    /// If `value` is not the canonical BCS of a known variant.
    #[inline]
    pub fn decode(value: &[u8]) -> Result<Self, ValueError> {
        let mut fields = Fields::new(value);
        fields.variant_v1()?;
        let v1 = PerObjectPooledBlobInfoV1::read(&mut fields)?;
        fields.end()?;
        Ok(Self::V1(v1))
    }

    /// The canonical BCS of the value.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        to_bcs(self, Self::MAX_LEN)
    }
}
