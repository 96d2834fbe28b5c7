//! Tests restores on real files and databases, and the consistency check of the tables.
//!
//! Most shared helpers are in `support`, `model` and `replace`.

mod aggregate;
mod check;
mod checked;
mod chunks;
mod deleted_lock;
mod fixtures;
mod lost_writes;
mod marks;
mod model;
mod newer_node;
mod older_wal;
mod others;
mod random_wal;
mod real_node;
mod refused;
mod released;
mod replace;
mod shards;
mod slivers;
mod startable;
mod startup;
mod streams;
mod support;
mod surroundings;
mod switching;
mod warnings;
