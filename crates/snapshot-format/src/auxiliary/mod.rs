//! Code that decides neither the bytes of a snapshot nor whether a file is a valid snapshot.
//!
//! No module outside this directory may import it. The step `structure` enforces that.

pub(crate) mod any_header;
pub(crate) mod callback;
pub(crate) mod chunk;
pub(crate) mod compat;
pub(crate) mod content;
pub(crate) mod decoder;
mod description;
pub(crate) mod entry_block;
pub(crate) mod fields;
pub(crate) mod invalid_blobs;
pub(crate) mod size;
pub(crate) mod text;
pub(crate) mod typed;
mod validated;
