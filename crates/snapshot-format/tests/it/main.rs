//! The public interface: bytes, errors and texts, and what holds for any input.

mod chunks;
mod common;
mod content;
mod decoder;
mod encoder;
mod errors;
mod failure;
mod golden;
mod invalid_blobs;
mod marks;
mod mutations;
mod properties;
mod released;
mod sections;
mod text;
mod validated;
mod values;
