//! Whether a source is read as a mirror or as a peer.

/// The purpose for which a source is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// An untrusted source of downloads. Its files are verified after they arrive. Several mirrors
    /// are read concurrently on one thread.
    Mirror,
    /// Another operator's store, whose catalog (its list of snapshots) counts as a vote. Only the
    /// catalog is read, and it cannot be verified. Reading a peer blocks the calling thread.
    Peer,
}
