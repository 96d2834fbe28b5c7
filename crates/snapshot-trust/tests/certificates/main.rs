//! Tests of statements, certificates and committees through the public interface.

mod committee;
mod documents;
mod golden;
mod invalid_blobs;
mod judge;
mod keys;
mod mutations;
mod properties;
mod statement;
mod support;
mod text;
