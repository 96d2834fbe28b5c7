//! Locates and contacts the other machines that a command uses: the chain, peers and stores.

pub(super) mod adjacent_file;
pub(super) mod chain;
pub(super) mod peers_file;
pub(super) mod transport;
