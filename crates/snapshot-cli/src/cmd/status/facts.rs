//! Everything that the verdict depends on, as plain data.

use std::fmt::{self, Display, Formatter};

use serde::{Deserialize, Serialize};
use snapshot_format::{BlobId, ContentDigest, Digest, Epoch};

#[derive(Debug, Default)]
pub(super) struct Facts {
    /// The epoch of the newest snapshot that the node wrote from its present tables.
    pub(super) epoch: Option<Epoch>,
    /// The epoch of the restored tables, or the chain's epoch during the restore if that is later.
    pub(super) restored: Option<Epoch>,
    /// The days since the newest snapshot, or else since the restore.
    pub(super) age: u64,
    /// `None` if no chain is configured, or it cannot be read.
    pub(super) chain: Option<ChainFacts>,
    pub(super) claims: Vec<Claim>,
    /// Whether the reference file, or a line of it, cannot be read.
    pub(super) is_reference_unread: bool,
    /// Whether the state cannot be saved, so that a late answer will never be compared.
    pub(super) is_state_lost: bool,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct ChainFacts {
    pub(super) network: String,
    pub(super) epoch: Epoch,
    pub(super) n_shards: u16,
    pub(super) last_certified_epoch: Option<Epoch>,
    pub(super) vote: Option<Vote>,
}

/// The vote of the chain's epoch, once it has begun.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Vote {
    pub(super) quorum: u32,
    /// `None` if the node has no snapshot of the chain's epoch.
    pub(super) own_weight: Option<u16>,
    pub(super) weights: Vec<Weight>,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct Weight {
    pub(super) blob_id: BlobId,
    pub(super) weight: u16,
}

/// A source's statement about the snapshot of one epoch.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Claim {
    pub(super) epoch: Epoch,
    pub(super) id: Id,
    pub(super) source: Source,
    /// `None` if the node's snapshot of that epoch was not looked at.
    #[serde(skip)]
    pub(super) rows: Option<Rows>,
    /// Whether the source failed in this run, and made the claim in an earlier one.
    #[serde(skip)]
    pub(super) is_recalled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Source {
    Chain,
    Peer(String),
    /// A line of the reference file.
    Reference(String),
}

/// A value that identifies a snapshot. A blob ID is for a number of shards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Id {
    Blob(BlobId, u16),
    Content(ContentDigest),
    File(Digest),
}

/// How the rows of another snapshot compare with the node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rows {
    Equal,
    Different,
    /// The blob IDs cannot show it, for example because the framings or format versions differ.
    Unknown,
}

impl Facts {
    pub(super) fn is_certified(&self, epoch: Epoch) -> bool {
        (self.claims.iter()).any(|it| it.epoch == epoch && it.source == Source::Chain)
    }

    /// The full node may lag at a boundary. Later epochs belong to another network, or to Testnet before it was redeployed.
    pub(super) fn is_possible(&self, epoch: Epoch) -> bool {
        (self.chain.as_ref()).is_none_or(|chain| epoch.0 <= chain.epoch.0.saturating_add(1))
    }

    /// The claims that decide about `epoch`: the chain's if there is one, and otherwise all others.
    pub(super) fn deciding(&self, epoch: Epoch) -> Vec<&Claim> {
        let all = self.claims.iter().filter(|it| it.epoch == epoch);
        let certified = all.clone().find(|it| it.source == Source::Chain);
        certified.map_or_else(|| all.collect(), |claim| vec![claim])
    }
}

impl ChainFacts {
    /// Whether a blob ID with `weight` reaches a quorum if it gets all remaining votes.
    pub(super) fn can_win(&self, weight: u16) -> bool {
        self.vote.as_ref().is_none_or(|vote| {
            let weights = vote.weights.iter().map(|it| it.weight);
            let open = weights.fold(self.n_shards, u16::saturating_sub);
            u32::from(weight) + u32::from(open) >= vote.quorum
        })
    }

    pub(super) fn can_certify(&self) -> bool {
        let weights = self.vote.iter().flat_map(|vote| &vote.weights);
        self.can_win(weights.map(|it| it.weight).max().unwrap_or(0))
    }
}

impl Claim {
    pub(super) const fn new(epoch: Epoch, id: Id, source: Source) -> Self {
        Self {
            epoch,
            id,
            source,
            rows: None,
            is_recalled: false,
        }
    }

    pub(super) fn is(&self, rows: Rows) -> bool {
        self.rows == Some(rows)
    }
}

impl Display for Source {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chain => f.write_str("the chain"),
            Self::Peer(name) | Self::Reference(name) => f.write_str(name),
        }
    }
}

impl Id {
    pub(super) const fn blob(self) -> Option<(BlobId, u16)> {
        match self {
            Self::Blob(id, shards) => Some((id, shards)),
            _ => None,
        }
    }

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
