//! What earlier releases stored and printed still holds.

#[cfg(all(feature = "database", feature = "parquet"))]
mod json;
#[cfg(feature = "database")]
mod stored;
