//! Compatibility with the files that earlier releases stored, and with the JSON that they printed.

#[cfg(all(feature = "database", feature = "parquet"))]
mod json;
#[cfg(feature = "database")]
mod stored;
