//! Tests the merge operators on encoded rows (`docs/tables.md`, "Merge operands"), and the
//! rebuilding of `aggregate_blob_info` from blob objects.

mod aggregate;
mod aggregate_encoding;
mod aggregate_objects;
mod aggregate_pooled;
mod common;
mod cursor;
mod family;
mod operands;
mod per_object;
mod pooled;
mod status;
mod storage_pool;
mod tally;
mod values;
mod variants;
