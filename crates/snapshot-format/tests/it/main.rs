//! The public interface: bytes, errors and texts, and what holds for any input.

#![allow(deprecated, reason = "tests may call the adapters")]

mod chunks;
mod common;
mod content;
mod decoder;
mod encoder;
mod errors;
mod golden;
mod invalid_blobs;
mod marks;
mod mutations;
mod properties;
mod sections;
mod text;
mod values;
