//! A statement about another node's snapshot.

use std::fmt::{self, Display, Formatter};

use snapshot_format::{BlobId, ContentDigest, Digest, Epoch};
use snapshot_trust::ShardCount;

/// A value that identifies a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Id {
    Blob(BlobId, ShardCount),
    Content(ContentDigest),
    File(Digest),
}

/// A source's statement about the snapshot of one epoch.
#[derive(Clone, Debug)]
pub(super) struct Claim {
    pub(super) epoch: Epoch,
    pub(super) id: Id,
    /// The peer, or the line of the reference; `None` for the chain.
    pub(super) source: Option<String>,
}

impl Claim {
    pub(super) fn new(epoch: Epoch, id: Id, source: Option<&str>) -> Self {
        let source = source.map(str::to_owned);
        Self { epoch, id, source }
    }

    pub(super) fn source(&self) -> &str {
        self.source.as_deref().unwrap_or("the chain")
    }
}

impl Id {
    pub(super) const fn kind(&self) -> &'static str {
        match self {
            Self::Blob(..) => "blob ID",
            Self::Content(_) => "content digest",
            Self::File(_) => "file digest",
        }
    }
}

impl Display for Id {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blob(id, _) => id.fmt(f),
            Self::Content(digest) => digest.fmt(f),
            Self::File(digest) => digest.fmt(f),
        }
    }
}
