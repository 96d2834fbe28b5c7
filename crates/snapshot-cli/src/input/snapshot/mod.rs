//! Opens, reads, hashes and checks an input, either as a snapshot or as a list of invalid blobs.

pub(super) mod blob;
pub(super) mod expect;
pub(super) mod invalid_blobs;
pub(super) mod notes;
pub(super) mod opened;
pub(super) mod read_args;
pub(super) mod reencode;
pub(crate) mod select;
pub(crate) mod sha256;
pub(super) mod temporary;
