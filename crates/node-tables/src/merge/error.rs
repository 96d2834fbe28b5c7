//! The errors of the merge operators, which apply recorded changes (*operands*) to a row.

#![expect(
    missing_docs,
    reason = "the messages say what the variants and fields are"
)]

use snapshot_format::{BlobId, Epoch, ValueError};

use super::operand::ChangeType;

/// Why an operand cannot be applied to a row (`docs/tables.md`, "Merge operands").
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    #[error("cannot {change} an object that is not registered")]
    NotRegistered { change: ChangeType },
    #[error("cannot register an object twice")]
    AlreadyRegistered,
    #[error("blob ID is {got}, but the object is registered for {expected}")]
    BlobIdMismatch { expected: BlobId, got: BlobId },
    #[error("deletable is {got}, but the object is registered with {expected}")]
    DeletableMismatch { expected: bool, got: bool },
    #[error("cannot {change} a deleted object")]
    Deleted { change: ChangeType },
    #[error("cannot certify an object twice: it was certified in epoch {certified_epoch}")]
    AlreadyCertified { certified_epoch: Epoch },
    #[error("cannot {change} an object that is not certified")]
    NotCertified { change: ChangeType },
    #[error("cannot delete: was_certified is {got}, but must be {expected} for this object")]
    WasCertifiedMismatch { expected: bool, got: bool },
    /// A node extends pooled objects through their pool, and deletes their rows instead of merging
    /// a deletion.
    #[error("cannot {change} a pooled object by a merge")]
    NotForPooled { change: ChangeType },
    #[error("cannot create a storage pool twice")]
    PoolExists,
    #[error("cannot extend a storage pool that does not exist")]
    NoPool,
    #[error("{operand} cannot be the first operand of a blob ID")]
    NoBlob { operand: &'static str },
    #[error("{field} overflows")]
    Overflow { field: &'static str },
}

/// Why the operands of a row cannot be merged into its stored value.
///
/// `index` is the position among the row's unmerged operands. The oldest operand has index 0.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum MergeError {
    #[error("stored value cannot be read")]
    StoredValue { source: ValueError },
    #[error("operand {index} cannot be read")]
    Operand { index: usize, source: ValueError },
    /// An operand cannot be applied to the row that results from the earlier operands.
    #[error("operand {index} cannot be applied")]
    Apply { index: usize, source: ApplyError },
    /// The column family has no merge operator: a node only replaces its rows.
    #[error("this column family has no merge operator")]
    NoOperator,
    /// There is neither a stored value nor an operand.
    #[error("there is nothing to merge")]
    Nothing,
    #[error("the merge operator panicked: {message}; this is a bug, please report it")]
    Panicked { message: String },
}

impl MergeError {
    /// Whether a known operand does not fit its row in a way that lost writes explain. An operand
    /// or row that cannot be decoded does not count, because newer software may have written it.
    #[doc(hidden)]
    #[must_use]
    pub const fn suggests_lost_writes(&self) -> bool {
        let Self::Apply { source, .. } = self else {
            return false;
        };
        // No wildcard: each new error needs a decision.
        match source {
            // An earlier operand of the row is missing.
            ApplyError::NotRegistered { .. }
            | ApplyError::NoBlob { .. }
            | ApplyError::NoPool
            | ApplyError::NotCertified { .. }
            // The node has lost its position in the events, and has applied an event again.
            | ApplyError::AlreadyRegistered
            | ApplyError::AlreadyCertified { .. }
            | ApplyError::PoolExists => true,

            ApplyError::BlobIdMismatch { .. }
            | ApplyError::DeletableMismatch { .. }
            | ApplyError::WasCertifiedMismatch { .. }
            | ApplyError::Deleted { .. }
            | ApplyError::NotForPooled { .. }
            | ApplyError::Overflow { .. } => false,
        }
    }
}
