//! The types of the fields in a row's value, and the macros that generate the value's parser.
//!
//! A value is an enum, encoded in BCS (Binary Canonical Serialization). Each *variant* is one
//! version of the value, and holds a struct. The `SF-` numbers are requirements in
//! `docs/format.md`.
//!
//! The struct of a variant is the only definition of its fields: their names, their types and their
//! order in the bytes. Reading, validating, printing and comparing all follow from it.

use crate::id::{BlobId, Epoch, EventId, ObjectId};
use crate::value::{Fields, ValueError};

/// The type of a field. An optional field has the type of its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "`FieldData` has the same variants")]
pub enum FieldKind {
    Blob,
    Object,
    Event,
    Epoch,
    Number,
    Flag,
}

/// The content of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the types say what the values are")]
pub enum FieldData {
    Blob(BlobId),
    Object(ObjectId),
    Event(EventId),
    Epoch(Epoch),
    Number(u64),
    Flag(bool),
    /// An optional field without a value.
    None,
}

/// A field of a variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FieldSpec {
    /// The name in `docs/format.md`, "Values".
    pub name: &'static str,
    /// The type.
    pub kind: FieldKind,
}

/// A Rust type that a field can have.
pub(super) trait FieldType: Sized {
    const KIND: FieldKind;
    /// The length in bytes of the longest encoding.
    const MAX_LEN: usize;

    fn read(fields: &mut Fields<'_>, name: &'static str) -> Result<Self, ValueError>;
    fn data(self) -> FieldData;
}

/// Implements [`FieldType`] for each listed type.
macro_rules! field_types {
    ($($type:ty: $len:literal bytes, $read:ident, $kind:ident;)+) => {$(
        impl FieldType for $type {
            const KIND: FieldKind = FieldKind::$kind;
            const MAX_LEN: usize = $len;

            #[inline(always)]
            fn read(fields: &mut Fields<'_>, name: &'static str) -> Result<Self, ValueError> {
                fields.$read(name)
            }

            #[inline(always)]
            fn data(self) -> FieldData {
                FieldData::$kind(self.into())
            }
        }
    )+};
}

// Each line has a type, its length, the method of `Fields` that reads it, and its kind.
field_types! {
    BlobId: 32 bytes, blob_id, Blob;
    ObjectId: 32 bytes, object_id, Object;
    EventId: 41 bytes, event_id, Event;
    Epoch: 4 bytes, epoch, Epoch;
    u32: 4 bytes, u32, Number;
    u64: 8 bytes, u64, Number;
    bool: 1 bytes, bool, Flag;
}

impl<T: FieldType> FieldType for Option<T> {
    const KIND: FieldKind = T::KIND;
    const MAX_LEN: usize = 1 + T::MAX_LEN;

    #[inline(always)]
    fn read(fields: &mut Fields<'_>, name: &'static str) -> Result<Self, ValueError> {
        fields.option(name, T::read)
    }

    #[inline(always)]
    fn data(self) -> FieldData {
        self.map_or(FieldData::None, T::data)
    }
}

/// The layout of a variant.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Layout {
    pub(crate) fields: &'static [FieldSpec],
    /// The length in bytes of the longest value, including the variant index.
    pub(crate) max_len: usize,
}

/// Defines the struct of a variant, with its layout and its reader. Serde derives its writer.
///
/// The functions are always inlined, so that the compiler can omit building the struct when a
/// caller only validates.
macro_rules! variant {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $name:ident {
            $($(#[$documentation:meta])* pub $field:ident: $type:ty,)+
        }
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, serde::Serialize, serde::Deserialize)]
        $visibility struct $name {
            $($(#[$documentation])* pub $field: $type,)+
        }

        // The anonymous constant keeps these imports out of the caller's module.
        const _: () = {
            use $crate::record::field::{FieldData, FieldSpec, FieldType, Layout};
            use $crate::value::{Fields, ValueError};

            impl $name {
                const LAYOUT: Layout = Layout {
                    fields: &[$(FieldSpec { name: stringify!($field), kind: <$type>::KIND }),+],
                    // The variant index takes one byte.
                    max_len: 1 $(+ <$type as FieldType>::MAX_LEN)+,
                };

                #[inline(always)]
                fn read(fields: &mut Fields<'_>) -> Result<Self, ValueError> {
                    Ok(Self { $($field: FieldType::read(fields, stringify!($field))?),+ })
                }

                #[inline(always)]
                fn visit(self, visit: &mut impl FnMut(&'static str, FieldData)) {
                    $(visit(stringify!($field), self.$field.data());)+
                }
            }

            // SF-079: every value of a known variant is short enough for a decoder.
            assert!($name::LAYOUT.max_len <= $crate::limits::MAX_FIELD_LEN);
        };
    };
}

/// Lists the known variants of a value by their index, and defines the reader of that value.
macro_rules! variants {
    ($($index:literal => $variant:ty),+ $(,)?) => {
        pub(crate) const LAYOUTS: &[$crate::record::field::Layout] = &[$(<$variant>::LAYOUT),+];

        /// Reads a value strictly, passes its fields to `visit`, and returns its variant index.
        ///
        /// ```text
        /// value := variant field*     SF-060: canonical BCS, and nothing after the last field
        /// variant  ULEB128            SF-061: an unknown index is an error of its own
        /// ```
        #[inline(always)]
        pub(crate) fn read_fields(
            value: &[u8],
            mut visit: impl FnMut(&'static str, $crate::record::field::FieldData),
        ) -> Result<u32, $crate::value::ValueError> {
            let mut fields = $crate::value::Fields::new(value);
            let variant = fields.variant()?;
            match variant {
                $($index => <$variant>::read(&mut fields)?.visit(&mut visit),)+
                got => return Err($crate::value::ValueError::UnknownVariant { got }),
            }
            fields.end()?;
            Ok(variant)
        }
    };
}

pub(super) use {variant, variants};
