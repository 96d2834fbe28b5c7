//! Builds a value of a type for each combination of its enums' variants, with a deserializer that
//! invents its input.
//!
//! `serde-reflection` cannot do this for a node's types: it needs a sample of each type that
//! validates its input, such as a transaction digest.

use serde::de::value::{Error, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, Error as _, SeqAccess,
    VariantAccess, Visitor,
};

/// The length of every byte string and sequence. A transaction digest accepts no other.
const LEN: usize = 32;

/// The deepest nesting, which only a recursive type reaches.
const MAX_DEPTH: usize = 32;

/// The variant that a sample has for one enum.
struct Choice {
    name: &'static str,
    /// The names of the variants, which include their aliases.
    variants: &'static [&'static str],
    index: usize,
}

/// The current combination of variants.
#[derive(Default)]
pub(crate) struct Sampler {
    /// One choice for each enum, in the order in which a value has them.
    choices: Vec<Choice>,
    /// The number of choices that the value being built has used.
    used: usize,
    depth: usize,
}

impl Sampler {
    /// Builds a value with the current combination. Every number is 1, and every option is `Some`.
    pub(crate) fn sample<T: DeserializeOwned>(&mut self) -> Result<T, Error> {
        self.used = 0;
        T::deserialize(self)
    }

    /// The variants of the last sample, as `Enum::Variant`.
    pub(crate) fn variants(&self) -> Vec<String> {
        let name = |choice: &Choice| format!("{}::{}", choice.name, choice.variants[choice.index]);
        self.choices.iter().map(name).collect()
    }

    /// Moves to the next combination. Returns `false` after the last one.
    pub(crate) fn advance(&mut self) -> bool {
        while let Some(mut choice) = self.choices.pop() {
            choice.index += 1;
            if choice.index < choice.variants.len() {
                self.choices.push(choice);
                return true;
            }
        }
        false
    }

    fn nested<T>(&mut self, build: impl FnOnce(&mut Self) -> Result<T, Error>) -> Result<T, Error> {
        if self.depth == MAX_DEPTH {
            return Err(Error::custom("the type is recursive"));
        }
        self.depth += 1;
        let value = build(self);
        self.depth -= 1;
        value
    }
}

/// Implements methods of [`Deserializer`] that give the visitor a constant.
macro_rules! constants {
    ($($method:ident => $visit:ident($($value:expr)?),)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            visitor.$visit($($value)?)
        }
    )+};
}

impl<'de> Deserializer<'de> for &mut Sampler {
    type Error = Error;

    fn is_human_readable(&self) -> bool {
        false
    }

    constants! {
        deserialize_any => visit_u8(1),
        deserialize_bool => visit_bool(true),
        deserialize_bytes => visit_bytes(&[1; LEN]),
        deserialize_byte_buf => visit_bytes(&[1; LEN]),
        deserialize_string => visit_str(""),
        deserialize_unit => visit_unit(),
    }

    // The types that reject a number are in no known row or operand.
    serde::forward_to_deserialize_any! {
        u8 u16 u32 u64 u128 i8 i16 i32 i64 i128 f32 f64 char str map unit_struct identifier
        ignored_any
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.nested(|sampler| visitor.visit_some(sampler))
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.nested(|sampler| visitor.visit_newtype_struct(sampler))
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let first_choice = Some(self.used);
        self.nested(|sampler| {
            visitor.visit_seq(Elements {
                sampler,
                left: LEN,
                first_choice,
            })
        })
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.nested(|sampler| {
            visitor.visit_seq(Elements {
                sampler,
                left: len,
                first_choice: None,
            })
        })
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        len: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(fields.len(), visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if variants.is_empty() {
            return Err(Error::custom(format_args!("{name} has no variants")));
        }
        if self.used == self.choices.len() {
            self.choices.push(Choice {
                name,
                variants,
                index: 0,
            });
        }
        self.nested(|sampler| visitor.visit_enum(sampler))
    }
}

impl<'de> EnumAccess<'de> for &mut Sampler {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        // After an alias, the position of a name is not the index of its variant.
        let choice = &self.choices[self.used];
        let name = choice.variants[choice.index];
        self.used += 1;
        Ok((seed.deserialize(StrDeserializer::new(name))?, self))
    }
}

impl<'de> VariantAccess<'de> for &mut Sampler {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_tuple(len, visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple(fields.len(), visitor)
    }
}

/// The remaining fields of a struct or tuple, or elements of a sequence.
struct Elements<'a> {
    sampler: &'a mut Sampler,
    left: usize,
    /// Each element of a sequence starts at this choice. With separate choices, the number of
    /// combinations would be exponential in [`LEN`].
    first_choice: Option<usize>,
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        if let Some(first_choice) = self.first_choice {
            self.sampler.used = first_choice;
        }
        seed.deserialize(&mut *self.sampler).map(Some)
    }
}
