//! Tests of fingerprints, overviews and comparisons through the public interface.

#![allow(deprecated, reason = "tests may call the adapters")]

mod causes;
mod compare;
mod diff;
mod document;
mod fingerprint;
mod history;
mod large;
mod marks;
mod overview;
mod succession;
mod support;
mod vectors;
