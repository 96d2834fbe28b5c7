//! The other operators' nodes: who votes, and who wins (`docs/peers.md`).
//!
//! `status`, `bootstrap` and `fetch` get every voter and majority from here, so that they cannot
//! disagree.
//!
//! | module | job |
//! | --- | --- |
//! | `ask` | reads catalogs and lists; the only I/O |
//! | `identity` | says which node a configuration or a catalog stands for |
//! | `ballot` | takes from a catalog whom it speaks for, and what it votes for |
//! | `voters` | turns the answers into the voters on each question |
//! | `count` | finds the value that more than half of the voters hold |
//! | `marks` | runs that count for each mark of an invalid blob |

pub(crate) mod ask;
mod ballot;
mod count;
mod identity;
mod marks;
#[cfg(test)]
pub(crate) mod tests;
mod voters;

pub(crate) use self::ballot::Snapshot;
pub(crate) use self::count::Count;
pub(crate) use self::identity::NodeId;
pub(crate) use self::marks::{
    ADVICE_IF_NEWER, Dispute, Lists, MarkCount, OwnMarks, PeerLists, describe_disputes,
};
pub(crate) use self::voters::{Absence, LastBallots, Peers};
