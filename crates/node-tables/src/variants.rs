//! Checks, in a node's own tests, that this release can read all rows and operands of that node.

use std::any::type_name;
use std::error::Error;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::family::AnyFamily;
use crate::merge::MergeError;
use crate::samples::Sampler;

/// Why [`check_variants`] fails.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "each message names its fields")]
pub enum VariantError {
    #[error("{name} is not a known column family with a merge operator; check its name")]
    ColumnFamily { name: String },
    #[error(
        "cannot read {type_name} with the variants {variants:?}: {cause}; see \"When the tables \
         change\" in docs/lifecycle.md"
    )]
    Unreadable {
        type_name: &'static str,
        variants: Vec<String>,
        cause: String,
    },
}

/// Checks that this release can read every variant of a node's `Row` and `Operand` types for
/// `column_family`, including the variants of nested enums. It needs no samples, because serde
/// lists the variants. It does not compare merge rules.
///
/// # Errors
///
/// Names the first variant that is unknown, or whose fields have another length.
pub fn check_variants<Row, Operand>(column_family: &str) -> Result<(), VariantError>
where
    Row: Serialize + DeserializeOwned,
    Operand: Serialize + DeserializeOwned,
{
    let family = AnyFamily::from_name(column_family)
        .filter(|family| family.merge_operator_name().is_some())
        .ok_or_else(|| VariantError::ColumnFamily {
            name: column_family.to_owned(),
        })?;

    // The public enums are closed, so only `merge` knows the variants that were added after them.
    check_type::<Row>(|row| family.merge(Some(row), []))?;
    check_type::<Operand>(|operand| family.merge(None, [operand]))
}

fn check_type<T: Serialize + DeserializeOwned>(
    merge: impl Fn(&[u8]) -> Result<Vec<u8>, MergeError>,
) -> Result<(), VariantError> {
    let read_sample = |sampler: &mut Sampler| -> Result<(), Box<dyn Error>> {
        let bytes = bcs::to_bytes(&sampler.sample::<T>()?)?;
        match merge(&bytes) {
            // An operand that needs a row was still read.
            Ok(_) | Err(MergeError::Apply { .. }) => Ok(()),
            Err(MergeError::StoredValue { source } | MergeError::Operand { source, .. }) => {
                Err(source.into())
            }
            Err(error) => Err(error.into()),
        }
    };

    let mut sampler = Sampler::default();
    loop {
        read_sample(&mut sampler).map_err(|cause| VariantError::Unreadable {
            type_name: type_name::<T>(),
            variants: sampler.variants(),
            cause: cause.to_string(),
        })?;
        if !sampler.advance() {
            return Ok(());
        }
    }
}
