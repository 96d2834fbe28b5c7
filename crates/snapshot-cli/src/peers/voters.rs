//! Who votes: each node once, however many of its stores were named.
//!
//! The operator names *stores* with `--peer`. A node may publish to several stores, and a mirror
//! may copy one, so stores are grouped by the node that their catalogs name as the publisher. Each
//! such group is one *peer*. A store that cannot be read names no node, so it is a peer of its own:
//! a voter without a vote.

use std::collections::BTreeSet;
use std::fmt::{self, Display, Formatter};
use std::path::PathBuf;

use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::{Catalog, Location};

use super::count::{Count, Vote};
use super::identity::NodeId;

/// The number of nodes that one store can speak for. A store is rarely shared at all, and a
/// hostile catalog must not make comparisons slow.
const MAX_PUBLISHERS: usize = 16;

/// The parts of a location that distinguish it from others. Credentials and queries do not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Address {
    /// A device and an inode.
    Directory(u64, u64),
    MissingDirectory(PathBuf),
    Server {
        /// `http` for all web servers, or the scheme of a bucket.
        service: String,
        host: String,
        port: Option<u16>,
        path: Vec<String>,
    },
}

/// What one named store has answered.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) location: Location,
    /// Where the answer came from, after redirects.
    pub(crate) address: Address,
    /// The catalog, or why it cannot be used.
    pub(crate) catalog: Result<Catalog, String>,
}

/// The snapshot that a peer votes for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Snapshot {
    pub(crate) blob_id: BlobId,
    pub(crate) n_shards: u16,
}

/// Why a peer has no vote in an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    Unreachable,
    /// The peer has the epoch before, so its answer is due.
    Late,
    /// The peer has published nothing since this earlier epoch.
    Stopped(Epoch),
    /// The peer has skipped or withdrawn the epoch.
    NotListed,
}

/// The named peers. Each one is a node, with all its named stores.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peers {
    nodes: Vec<Vec<Store>>,
}

#[derive(Clone, Debug)]
struct Store {
    answer: Answer,
    /// The nodes that the store claims to speak for.
    publishers: Vec<NodeId>,
}

impl Peers {
    /// Groups the `answers` by node, and leaves out the stores of the node `own`. Also returns
    /// warnings about stores that do not count separately.
    pub(crate) fn new(answers: Vec<Answer>, own: Option<&NodeId>) -> (Self, Vec<String>) {
        let mut nodes: Vec<Vec<Store>> = Vec::new();
        let mut warnings = Vec::new();
        let mut stores: Vec<Store> = answers.into_iter().map(Store::new).collect();
        assign_shared_stores(&mut stores, own);

        for store in stores {
            let name = store.name();
            if own.is_some_and(|own| store.belongs_to(own)) {
                warnings.push(format!(
                    "{name} is this node's own store, so it is not a peer"
                ));
                continue;
            }

            // A store must match every store of a node. Otherwise one store that claims the
            // identities of two peers would merge them.
            let is_its_node =
                |node: &&mut Vec<Store>| node.iter().all(|other| store.is_same_node(other));
            let Some(node) = nodes.iter_mut().find(is_its_node) else {
                nodes.push(vec![store]);
                continue;
            };
            warnings.push(store.warning_about_joining(node));
            node.push(store);
        }
        (Self { nodes }, warnings)
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    /// The answers of all peers' stores.
    pub(crate) fn answers(&self) -> impl Iterator<Item = &Answer> {
        self.nodes.iter().flatten().map(|store| &store.answer)
    }

    /// Lets `review` change or reject each answer. The voters stay the same.
    pub(crate) fn review(&mut self, review: impl FnMut(&mut Answer)) {
        let stores = self.nodes.iter_mut().flatten();
        stores.map(|store| &mut store.answer).for_each(review);
    }

    /// The same voters, without the answers that anyone on the network path could have forged.
    pub(crate) fn without_forgeable_answers(&self) -> Self {
        let mut peers = self.clone();
        peers.review(|answer| {
            if !answer.location.is_authenticated() {
                answer.catalog = Err("its answer can be forged".to_owned());
            }
        });
        peers
    }

    /// The stores whose catalogs pass `test`.
    pub(crate) fn locations(&self, test: impl Fn(&Catalog) -> bool) -> Vec<Location> {
        self.answers()
            .filter(|answer| answer.catalog.as_ref().is_ok_and(&test))
            .map(|answer| answer.location.clone())
            .collect()
    }

    /// Whether the store with this `name` was named, and its answer cannot be used.
    pub(crate) fn has_failed(&self, name: &str) -> bool {
        let store = self.store(name);
        store.is_some_and(|store| store.answer.catalog.is_err())
    }

    /// The nodes that the store with this `name` claims to speak for.
    pub(crate) fn publishers(&self, name: &str) -> &[NodeId] {
        self.store(name).map_or(&[], |store| &store.publishers)
    }

    /// The names of all stores of the node that has the store with this `name`.
    pub(crate) fn stores_of_node(&self, name: &str) -> Vec<String> {
        let has_store = |node: &&Vec<Store>| node.iter().any(|store| store.name() == name);
        let stores = self.nodes.iter().find(has_store).into_iter().flatten();
        stores.map(Store::name).collect()
    }

    fn store(&self, name: &str) -> Option<&Store> {
        let mut stores = self.nodes.iter().flatten();
        stores.find(|store| store.name() == name)
    }

    /// The epochs of which any peer lists a snapshot.
    pub(crate) fn epochs(&self) -> BTreeSet<Epoch> {
        self.answers()
            .flat_map(|answer| &answer.catalog)
            .flat_map(Catalog::entries)
            .map(|entry| entry.epoch)
            .collect()
    }

    /// The votes on the snapshot of `epoch`.
    pub(crate) fn snapshots(&self, epoch: Epoch) -> Count<Snapshot> {
        Count::new(self.votes_of_stores(|store| store.snapshot(epoch))).once_per_node()
    }

    /// The votes on the list of invalid blobs of `epoch`.
    pub(crate) fn lists(&self, epoch: Epoch) -> Count<InvalidBlobsDigest> {
        Count::new(self.lists_of_stores(epoch, &[])).once_per_node()
    }

    /// The list of `epoch` that each store has. A store that fails has its `earlier` list, and
    /// still belongs to its earlier node, so that a failure changes no count.
    pub(crate) fn lists_of_stores(
        &self,
        epoch: Epoch,
        earlier: &[Vote<InvalidBlobsDigest>],
    ) -> Vec<Vote<InvalidBlobsDigest>> {
        let present = self.votes_of_stores(|store| store.list(epoch));

        let mut votes = present.clone();
        for vote in votes.iter_mut().filter(|vote| self.has_failed(&vote.voter)) {
            let Some(before) = earlier.iter().find(|before| before.voter == vote.voter) else {
                continue;
            };
            vote.value = before.value;
            if let Some(node) = self.present_number(before.node, earlier, &present) {
                vote.node = node;
            }
        }
        votes
    }

    /// The number in the `present` votes of the node that had `earlier_number`. A node's number is
    /// valid for one run only, so the node is recognized by the names of its stores.
    ///
    /// Suppose that the stores A and B were one node, and B fails now. B then looks like a separate
    /// node, and must get A's number again. If both fail, both get the number of the first.
    fn present_number<T>(
        &self,
        earlier_number: usize,
        earlier: &[Vote<T>],
        present: &[Vote<T>],
    ) -> Option<usize> {
        let was_of_that_node = |store: &&Vote<T>| {
            let before = earlier.iter().find(|before| before.voter == store.voter);
            before.is_some_and(|before| before.node == earlier_number)
        };
        let stores: Vec<&Vote<T>> = present.iter().filter(was_of_that_node).collect();

        let answering = stores.iter().find(|store| !self.has_failed(&store.voter));
        Some(answering.or(stores.first())?.node)
    }

    fn votes_of_stores<T>(&self, value_of: impl Fn(&Store) -> Option<T>) -> Vec<Vote<T>> {
        let mut votes = Vec::new();
        for (node, stores) in self.nodes.iter().enumerate() {
            votes.extend(stores.iter().map(|store| Vote {
                voter: store.name(),
                node,
                value: value_of(store),
            }));
        }
        votes
    }

    /// The peers that have no vote on the snapshot of `epoch`, each with the reason.
    pub(crate) fn absent(&self, epoch: Epoch) -> Vec<(String, Absence)> {
        let is_absent =
            |node: &&Vec<Store>| node.iter().all(|store| store.snapshot(epoch).is_none());
        let absent = self.nodes.iter().filter(is_absent);
        absent
            .map(|node| (node[0].name(), Absence::of(node, epoch)))
            .collect()
    }

    /// Whether a snapshot of `epoch` can win once the peers that are late have published it.
    pub(crate) fn is_winner_due(&self, epoch: Epoch) -> bool {
        let absent = self.absent(epoch);
        let is_late = |voter: &str| absent.contains(&(voter.to_owned(), Absence::Late));
        let count = self.snapshots(epoch);

        let can_win = |candidate: Option<Snapshot>| {
            let supporters = count.map(|vote| {
                let is_for_candidate = vote.value.is_some() && vote.value == candidate;
                Some(is_for_candidate || is_late(&vote.voter))
            });
            supporters.has_majority(|supports| *supports)
        };

        // The late peers may vote for any listed snapshot, or for one that no peer lists yet.
        let late_peers_win_alone = can_win(None);
        late_peers_win_alone || count.values().any(|listed| can_win(Some(*listed)))
    }
}

/// Decides whom a store with several publishers speaks for.
///
/// Suppose that B's operator began with a copy of A's store, so that B's catalog names A and B. If
/// A's own store is named too, or A is this node, B's store speaks only for B. Otherwise the two
/// stores would be grouped, and B would lose its vote.
fn assign_shared_stores(stores: &mut [Store], own: Option<&NodeId>) {
    // The nodes that need no shared store: this node, and each that has a store to itself.
    let mut represented: Vec<NodeId> = own.into_iter().cloned().collect();
    for store in stores.iter() {
        if let [only] = &store.publishers[..] {
            represented.push(only.clone());
        }
    }

    for store in stores {
        // The removal below is unsafe for keys of release 0.3, which name only a host. Hosts H1 and
        // H2 may be one renamed node. If store X names both and store Y names H1, then removing H1
        // from X would give that node two votes.
        let may_be_one_renamed_node = store.publishers.iter().any(NodeId::is_host_only);
        if may_be_one_renamed_node {
            continue;
        }
        let mut others = store.publishers.clone();
        others.retain(|id| !represented.iter().any(|other| other.is_same_node(id)));
        // A store that adds no node keeps its publishers, so that it is grouped with one of them.
        if !others.is_empty() {
            store.publishers = others;
        }
    }
}

impl Store {
    fn new(answer: Answer) -> Self {
        let catalog = answer.catalog.as_ref();
        let mut publishers = catalog.map(NodeId::publishers_of).unwrap_or_default();
        publishers.truncate(MAX_PUBLISHERS);
        Self { answer, publishers }
    }

    fn name(&self) -> String {
        self.answer.location.to_string()
    }

    /// Whether the store speaks for `node` alone. A copy of a store to which another node has since
    /// published belongs to that other node.
    fn belongs_to(&self, node: &NodeId) -> bool {
        !self.publishers.is_empty() && self.publishers.iter().all(|id| id.is_same_node(node))
    }

    fn speaks_for(&self, node: &NodeId) -> bool {
        self.publishers.iter().any(|id| id.is_same_node(node))
    }

    fn is_same_node(&self, other: &Self) -> bool {
        self.answer.address == other.answer.address
            || other.publishers.iter().any(|id| self.speaks_for(id))
    }

    /// The catalog, unless its entries of `epoch` come from another node. That is so in a copy of
    /// another node's store, whose old entries must not give that node a second vote.
    fn catalog_for(&self, epoch: Epoch) -> Option<&Catalog> {
        let catalog = self.answer.catalog.as_ref().ok()?;
        let authors: Vec<NodeId> = catalog
            .nodes()
            .filter(|(_, origins)| origins.contains_key(&epoch))
            .map(|(key, _)| NodeId::parse(key))
            .collect();

        let is_from_its_publisher =
            authors.is_empty() || authors.iter().any(|author| self.speaks_for(author));
        is_from_its_publisher.then_some(catalog)
    }

    fn snapshot(&self, epoch: Epoch) -> Option<Snapshot> {
        let entry = self.catalog_for(epoch)?.get(epoch)?;
        Some(Snapshot {
            blob_id: entry.blob_id,
            n_shards: entry.n_shards,
        })
    }

    fn list(&self, epoch: Epoch) -> Option<InvalidBlobsDigest> {
        self.catalog_for(epoch)?.invalid_blobs(epoch)
    }

    fn newest_epoch(&self) -> Option<Epoch> {
        let catalog = self.answer.catalog.as_ref().ok()?;
        catalog.entries().next_back().map(|entry| entry.epoch)
    }

    /// The newest epoch for which both stores list a snapshot or a list, and not the same one.
    fn contradiction_with(&self, other: &Self) -> Option<Epoch> {
        fn differ<T: Copy + PartialEq>(ours: Option<T>, theirs: Option<T>) -> bool {
            ours.is_some() && theirs.is_some() && ours != theirs
        }

        let entries = self.answer.catalog.as_ref().ok()?.entries();
        entries.map(|entry| entry.epoch).rfind(|&epoch| {
            differ(self.snapshot(epoch), other.snapshot(epoch))
                || differ(self.list(epoch), other.list(epoch))
        })
    }

    fn warning_about_joining(&self, node: &[Self]) -> String {
        let name = self.name();
        for other in node {
            if let Some(epoch) = self.contradiction_with(other) {
                return format!(
                    "{name} and {} claim to be stores of one node, but contradict each other in \
                     epoch {epoch}, so both have a vote there: ask the operator which store is \
                     right, and remove the other one",
                    other.name()
                );
            }
        }
        let first = node[0].name();
        format!("{name} and {first} are stores of the same node, and count as one node")
    }
}

impl Absence {
    fn of(node: &[Store], epoch: Epoch) -> Self {
        if node.iter().all(|store| store.answer.catalog.is_err()) {
            return Self::Unreachable;
        }
        match node.iter().filter_map(Store::newest_epoch).max() {
            Some(newest) if newest.0.checked_add(1) == Some(epoch.0) => Self::Late,
            Some(newest) if newest < epoch => Self::Stopped(newest),
            _ => Self::NotListed,
        }
    }
}

/// Completes a sentence that begins with the peer's name.
impl Display for Absence {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreachable => f.write_str("has not answered"),
            Self::Late => f.write_str("does not have this epoch yet"),
            Self::Stopped(epoch) => write!(f, "has epoch {epoch} and has stopped publishing"),
            Self::NotListed => f.write_str("does not list this epoch"),
        }
    }
}
