//! Which locations can be peers. The hints of errors need this rule too, and cannot import `peers`.

use snapshot_transport::Location;

/// Whether `bootstrap` and `fetch` accept `location` as a peer. An aggregator has no catalog.
pub(crate) fn can_be_peer(location: &Location) -> bool {
    location.is_authenticated() && !matches!(location, Location::Walrus(_))
}
