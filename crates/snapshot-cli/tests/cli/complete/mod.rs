//! What only the complete build can do: commands on databases, Parquet, and the help of all
//! commands.

mod advice;
mod bench;
mod bits;
#[cfg(feature = "transport")]
mod bootstrap;
mod busy_node;
mod check;
mod compare;
mod create;
mod destinations;
mod diff;
mod digest;
mod fingerprint;
mod help;
mod inspect;
mod interrupted;
mod invalid_blobs;
mod json;
mod limits;
mod locked;
mod look;
#[cfg(feature = "transport")]
mod manual;
#[cfg(feature = "transport")]
mod marks_of_peers;
mod marks_table;
mod opening;
mod operations;
mod outlets;
mod output;
#[cfg(feature = "transport")]
mod peers;
mod printing;
mod proven;
#[cfg(feature = "transport")]
mod publish_node;
#[cfg(feature = "transport")]
mod recovery_checks;
mod replace;
mod report;
mod restore;
#[cfg(feature = "transport")]
mod restore_service;
mod restore_v2;
mod service_user;
mod stored;
mod support;
mod version_2;
mod wrong_input;
mod zst;
