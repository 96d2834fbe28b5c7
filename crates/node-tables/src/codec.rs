//! A macro that adds `decode` and `encode` to merge operands, the event cursor and the node's
//! status. A node stores all of them in BCS (Binary Canonical Serialization).

/// Implements `decode` and `encode` for each type. The type must implement `Serialize`, and have a
/// function `read` that parses it from [`snapshot_format::Fields`].
macro_rules! codec {
    ($($type:ty),+ $(,)?) => {$(
        impl $type {
            /// Decodes the bytes strictly, without allocating.
            ///
            /// # Errors
            ///
            /// If `bytes` are not the canonical BCS of a known variant.
            #[inline]
            pub fn decode(bytes: &[u8]) -> Result<Self, snapshot_format::ValueError> {
                snapshot_format::Fields::read_all(bytes, Self::read)
            }

            /// The canonical BCS of the value.
            #[must_use]
            pub fn encode(&self) -> Vec<u8> {
                bcs::to_bytes(self).expect("integers, booleans, arrays and enums always have a BCS \
                    form")
            }
        }
    )+};
}

pub(crate) use codec;
