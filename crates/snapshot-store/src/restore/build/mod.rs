//! Builds the new tables as SST files in the working directory.
//!
//! [`writer`] writes the snapshot's tables while it verifies the snapshot. [`aggregate`] derives
//! `aggregate_blob_info` from their objects. Both write their files through [`sst`].

pub(super) mod aggregate;
pub(super) mod sst;
pub(super) mod writer;
