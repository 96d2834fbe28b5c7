//! Decides which locations can be peers.
//!
//! This rule is outside the `peers` module because `advice` needs it too, and importing `peers`
//! would create a cycle.

use snapshot_transport::Location;

/// The name of the file that lists a node's peers, next to its configuration.
pub(crate) const PEERS_FILE: &str = "blob-snapshot-peers";

/// Whether `bootstrap` and `fetch` accept `location` as a peer.
///
/// A peer's answers must be safe from forgery on the network. A peer must also list its snapshots,
/// which an aggregator (a Walrus server that serves blobs by ID) does not do.
pub(crate) fn can_be_peer(location: &Location) -> bool {
    let is_aggregator = matches!(location, Location::Walrus(_));
    location.is_authenticated() && !is_aggregator
}
