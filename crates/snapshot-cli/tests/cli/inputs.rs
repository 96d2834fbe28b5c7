//! What all commands do with unusual, corrupt or wrong inputs.

mod addresses;
#[cfg(feature = "database")]
mod busy_node;
pub(crate) mod compressed;
#[cfg(feature = "database")]
mod corrupt_databases;
mod corrupt_files;
#[cfg(feature = "database")]
mod diagnosis;
#[cfg(feature = "database")]
mod disabled_snapshots;
#[cfg(feature = "database")]
mod hints;
#[cfg(feature = "database")]
mod incomplete_history;
mod limits;
#[cfg(feature = "database")]
mod linked_checkpoints;
mod links;
#[cfg(feature = "database")]
mod locked_databases;
#[cfg(feature = "database")]
mod lost_writes;
#[cfg(feature = "database")]
mod near_digests;
#[cfg(feature = "database")]
pub(crate) mod node_state;
#[cfg(feature = "database")]
mod pasted;
#[cfg(feature = "database")]
mod procedure;
#[cfg(feature = "database")]
mod read_errors;
#[cfg(feature = "database")]
mod real_causes;
#[cfg(feature = "database")]
mod resolution;
#[cfg(feature = "database")]
mod rocksdb_repair;
#[cfg(feature = "database")]
mod same_answer;
mod same_node;
#[cfg(feature = "database")]
mod stdin_hint;
#[cfg(feature = "database")]
mod unusable_databases;
#[cfg(feature = "database")]
mod wrong_kind;
#[cfg(feature = "database")]
mod zeroed_wal;
