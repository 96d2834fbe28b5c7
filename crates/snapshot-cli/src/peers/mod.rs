//! The other operators' nodes: who votes, and who wins (`docs/trust.md`, "Peers").
//!
//! `status`, `bootstrap` and `fetch` get every majority from here, so that they cannot disagree.
//!
//! | module | job |
//! | --- | --- |
//! | `ask` | reads catalogs and lists; the only I/O |
//! | `identity` | says which node a configuration or a catalog stands for |
//! | `voters` | turns the named stores into one voter for each node |
//! | `count` | finds the value that more than half of the voters hold |
//! | `marks` | runs that count for each mark of an invalid blob |

pub(crate) mod ask;
mod count;
mod identity;
mod marks;
#[cfg(test)]
pub(crate) mod tests;
mod voters;

pub(crate) use self::count::{Count, Vote};
pub(crate) use self::identity::NodeId;
pub(crate) use self::marks::{Dispute, MarkCount, OwnMarks, describe_disputes};
pub(crate) use self::voters::{Absence, Peers, Snapshot};
