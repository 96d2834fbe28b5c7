//! A cluster of nodes that follow one stream of events, with everything going wrong that can.
//!
//! The whole system rests on the claim that every honest node writes the same bytes. It is tested here with real databases,
//! the real hook and real files. A seed decides the events, the settings of each node, and all faults, so that a failure can
//! be repeated by its seed (`docs/testing.md`, "Simulated clusters").
//!
//! After each boundary and each start, these hold for each node: finished artifacts have the bytes that every node must have,
//! in both framings; artifacts that were durable still exist; a node that took no snapshot had the right reason; there is at
//! most one checkpoint and one snapshot, and nothing unfinished; foreign files are unchanged; healthy nodes
//! voted for the right blob ID; and the epoch continued.

mod artifacts;
mod clients;
mod cluster;
mod injector;
mod member;
mod mutation;
mod oracle;
mod plan;
mod power;
mod promises;
mod report;
mod restoring;
mod run;

pub use cluster::simulate;
pub use mutation::Mutation;
pub use oracle::{EventStream, Oracle};
pub use plan::{Cluster, Trigger};
pub use report::{BoundaryReport, Failure, Finding, NodeReport, Statistics};
pub use run::{Run, default_root, run};
