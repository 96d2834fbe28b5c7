//! Whether a source is read as a mirror or as a peer.

/// What a source is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// Files that are verified afterwards. Several mirrors share one thread.
    Mirror,
    /// Only its catalog, which nothing verifies. Each peer is read on a thread of the caller.
    Peer,
}
