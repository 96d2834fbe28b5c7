//! Tests publishing to real servers and to stores that fail, with everything that can interrupt it.

mod buckets;
mod checksums;
pub(crate) mod common;
mod concurrent;
mod conditions;
mod directories;
mod failing;
mod faulty_bucket;
mod identity;
mod passing_faults;
pub(crate) mod program;
mod proxy;
mod prune;
mod races;
mod scrub;
pub(crate) mod servers;
mod silence;
mod walrus;
