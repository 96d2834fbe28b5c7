//! Coordinates the hook's threads with each other and with the node.
//!
//! These modules track who holds the node's store ([`lease`]), how many workers run
//! ([`live_workers`]), who may change a checkpoint ([`locks`]), and which snapshot files the node
//! needs ([`node_files`]).

pub(crate) mod lease;
pub(crate) mod live_workers;
pub(crate) mod locks;
pub(crate) mod node_files;
