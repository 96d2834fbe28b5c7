//! Turns the answers of the peers' stores into voters. Nothing here does I/O.
//!
//! The operator names stores with `--peer` or in the peers file. Each store answers with its index,
//! the *catalog*, from which a [`Ballot`] is extracted. The ballot has the store's votes, and its
//! *publishers*: the nodes that the store claims to belong to.
//!
//! A node should have one vote, even if it publishes to several stores or a mirror copies its
//! store. However, any store can claim to belong to any node.
//!
//! | rule | where |
//! | --- | --- |
//! | An epoch that the chain has not reached is ignored. | [`Peers::new`] |
//! | This node's own store has no vote, and only serves downloads. | [`Peers::new`] |
//! | A failed store casts its cached vote, or counts as abstaining. | [`Peers::or_cached`] |
//! | Equal votes from stores that claim the same node count once. | [`Peers::count`] |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};

use snapshot_format::{Epoch, FormatVersion, InvalidBlobsDigest};
use snapshot_transport::{Catalog, Location};

use super::ballot::{Address, Ballot, Snapshot};
use super::count::{Count, Vote};
use super::identity::NodeId;
use crate::output::without_secrets;

/// What one named store has answered.
#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) location: Location,
    /// Where the answer came from, after redirects.
    pub(crate) address: Address,
    /// The catalog, or why it cannot be read.
    pub(crate) catalog: Result<Catalog, String>,
}

/// The latest ballot of each store, by the store's name. `status` caches these between runs.
pub(crate) type LastBallots = BTreeMap<String, Ballot>;

/// Why a peer has no vote in an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Absence {
    Unreachable,
    /// The peer's newest snapshot is of the previous epoch, so it should publish this epoch soon.
    Late,
    /// The peer has published nothing since this earlier epoch.
    Stopped(Epoch),
    /// The peer has skipped or withdrawn the epoch.
    NotListed,
}

/// The named stores of other nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peers {
    stores: Vec<PeerStore>,
    /// The named stores of this node itself, which have no vote.
    own_stores: Vec<Answer>,
}

#[derive(Clone, Debug)]
struct PeerStore {
    name: String,
    answer: Answer,
    ballot: Ballot,
}

impl Peers {
    /// Extracts the ballots from `answers`, and sets aside the stores of `this_node`.
    ///
    /// Also returns warnings about epochs after `chain_epoch`, about this node's own stores, and
    /// about stores that belong to the same node.
    pub(crate) fn new(
        answers: Vec<Answer>,
        chain_epoch: Option<Epoch>,
        this_node: Option<&NodeId>,
    ) -> (Self, Vec<String>) {
        let mut stores: Vec<PeerStore> = Vec::new();
        let mut own_stores = Vec::new();
        let mut warnings = Vec::new();
        for mut answer in answers {
            let name = answer.location.to_string();
            let mut ballot = Ballot::default();
            if let Ok(catalog) = &mut answer.catalog {
                if let Some(current) = chain_epoch
                    && let Some(future) = remove_epochs_after(current, catalog)
                {
                    warnings.push(format!(
                        "the peer {name} lists epoch {future}, which is ignored, because the chain \
                         is in epoch {current}"
                    ));
                }
                ballot = Ballot::new(answer.address.clone(), catalog);
            }

            // If the node's own store is lost, it can no longer be recognized here. It then counts
            // as an abstaining peer, which makes a majority harder to reach.
            if this_node.is_some_and(|node| ballot.belongs_to(node)) {
                warnings.push(format!(
                    "{name} is this node's own store, so it is not a peer: remove it from your \
                     peers, because a store that is lost with the node counts against a recovery"
                ));
                own_stores.push(answer);
                continue;
            }
            // A store that this node shares with other nodes votes only for those nodes.
            if let Some(this_node) = this_node {
                ballot
                    .publishers
                    .retain(|node| !node.is_same_node(this_node));
            }

            let store = PeerStore {
                name,
                answer,
                ballot,
            };
            let duplicate_warning = stores
                .iter()
                .find_map(|other| store.warning_if_same_node(other));
            if let Some(warning) = duplicate_warning {
                warnings.push(warning);
            }
            stores.push(store);
        }
        (Self { stores, own_stores }, warnings)
    }

    /// The peers to assume if the peers file cannot be used: the stores in `cached`, each of which
    /// is treated as unreachable.
    pub(crate) fn of_refused_file(cached: &LastBallots) -> Self {
        let mut names: Vec<&str> = cached.keys().map(String::as_str).collect();
        // The file presumably names a peer. Add a placeholder for that peer, so that this node's
        // vote is not a majority on its own.
        if names.is_empty() {
            names.push("the peers file");
        }

        let failed = names.into_iter().map(|name| Answer {
            location: Location::Directory(name.into()),
            address: Address::MissingDirectory(name.into()),
            catalog: Err("the peers file cannot be used".to_owned()),
        });
        let chain_epoch = None;
        let this_node = None;
        let (peers, _no_warnings) = Self::new(failed.collect(), chain_epoch, this_node);
        peers
    }

    /// Returns a copy in which each store that has failed votes with its `cached` ballot.
    pub(crate) fn or_cached(&self, cached: &LastBallots) -> Self {
        let mut peers = self.clone();
        for store in peers.stores.iter_mut().filter(|store| store.has_failed()) {
            store.ballot = cached.get(&store.cache_key()).cloned().unwrap_or_default();
        }
        peers
    }

    /// The ballots to cache for the next run.
    pub(crate) fn ballots(&self) -> LastBallots {
        let entry = |store: &PeerStore| (store.cache_key(), store.ballot.clone());
        self.stores.iter().map(entry).collect()
    }

    /// Returns a copy with only the peers whose locations pass `test`.
    pub(crate) fn only(&self, test: impl Fn(&Location) -> bool) -> Self {
        let mut peers = self.clone();
        peers.stores.retain(|store| test(&store.answer.location));
        peers
    }

    /// Returns a copy without the votes that could have been forged in transit, as over plain HTTP.
    pub(crate) fn without_forgeable_votes(&self) -> Self {
        let mut peers = self.clone();
        for store in &mut peers.stores {
            if !store.answer.location.is_authenticated() {
                store.ballot = Ballot::default();
            }
        }
        peers
    }

    pub(crate) fn without_own_stores(mut self) -> Self {
        self.own_stores.clear();
        self
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.stores.is_empty()
    }

    pub(crate) fn answers(&self) -> impl Iterator<Item = &Answer> {
        self.stores.iter().map(|store| &store.answer)
    }

    /// The locations of all peers, whether or not they have answered.
    pub(crate) fn named(&self) -> Vec<Location> {
        self.answers()
            .map(|answer| answer.location.clone())
            .collect()
    }

    /// The stores whose catalogs pass `test`.
    pub(crate) fn locations(&self, test: impl Fn(&Catalog) -> bool) -> Vec<Location> {
        locations_among(self.answers(), test)
    }

    /// The stores to download from: [`Self::locations`], followed by this node's own stores that
    /// pass `test`. Downloads are verified, so they may come from a store without a vote.
    pub(crate) fn mirrors(&self, test: impl Fn(&Catalog) -> bool) -> Vec<Location> {
        [self.locations(&test), self.own_locations(test)].concat()
    }

    pub(crate) fn own_locations(&self, test: impl Fn(&Catalog) -> bool) -> Vec<Location> {
        locations_among(self.own_stores.iter(), test)
    }

    /// Whether the store with this `name` was named, and cannot be read in this run.
    pub(crate) fn has_failed(&self, name: &str) -> bool {
        self.store(name).is_some_and(PeerStore::has_failed)
    }

    fn store(&self, name: &str) -> Option<&PeerStore> {
        self.stores.iter().find(|store| store.name == name)
    }

    /// The epochs in which any peer votes for a snapshot.
    pub(crate) fn epochs(&self) -> BTreeSet<Epoch> {
        self.stores
            .iter()
            .flat_map(|store| store.ballot.snapshots.keys())
            .copied()
            .collect()
    }

    /// The votes on the snapshot of `epoch`.
    pub(crate) fn snapshots(&self, epoch: Epoch) -> Count<Snapshot> {
        self.count(|ballot| ballot.snapshots.get(&epoch).copied())
    }

    /// The votes on the list of invalid blobs of `epoch`.
    pub(crate) fn lists(&self, epoch: Epoch) -> Count<InvalidBlobsDigest> {
        self.count(|ballot| ballot.lists.get(&epoch).copied())
    }

    /// The votes on the snapshot of `epoch`, each with the format version that its catalog states.
    pub(crate) fn versions(&self, epoch: Epoch) -> Count<(Snapshot, FormatVersion)> {
        self.snapshots(epoch).map(|vote| {
            let catalog = self.store(&vote.voter)?.answer.catalog.as_ref().ok()?;
            Some((vote.value?, catalog.origin(epoch)?.version))
        })
    }

    /// The votes on one `question`, in the order in which the stores were named.
    ///
    /// Stores that claim the same node are merged into one voter only if they give the same answer,
    /// where `None` counts as an answer. So a store that impersonates a peer cannot cancel or
    /// replace that peer's vote. It gains no more than it would by lying under its own identity.
    pub(super) fn count<T: PartialEq>(&self, question: impl Fn(&Ballot) -> Option<T>) -> Count<T> {
        // Each store either joins an earlier voter or becomes a new voter, so the order matters:
        // - Stores with several publishers come last. Such a store becomes a voter only if one of
        //   its nodes is not yet represented.
        // - Otherwise, failed stores come after those that answered. A voter is named after its
        //   first store, and `status` treats a vote as cached if the store of that name has failed.
        let mut stores: Vec<(usize, &PeerStore)> = self.stores.iter().enumerate().collect();
        stores.sort_by_key(|(_, store)| (store.ballot.publishers.len(), store.has_failed()));

        let mut voters: Vec<Voter<'_, T>> = Vec::new();
        for (position, store) in stores {
            let value = question(&store.ballot);
            let with_same_value = voters.iter_mut().filter(|voter| voter.value == value);
            match voter_to_join(&store.ballot, with_same_value.collect()) {
                Some(voter) => voter.ballots.push(&store.ballot),
                None => voters.push(Voter {
                    position,
                    value,
                    ballots: vec![&store.ballot],
                }),
            }
        }

        voters.sort_by_key(|voter| voter.position);
        let votes = voters.into_iter().map(|voter| Vote {
            voter: self.stores[voter.position].name.clone(),
            value: voter.value,
        });
        Count::new(votes.collect())
    }

    /// The stores that have no vote on the snapshot of `epoch`, each with the reason.
    pub(crate) fn absent(&self, epoch: Epoch) -> Vec<(String, Absence)> {
        self.stores
            .iter()
            .filter_map(|store| Some((store.name.clone(), store.absence(epoch)?)))
            .collect()
    }

    /// The names of the peers whose catalogs cannot be read.
    pub(crate) fn unreachable(&self) -> Vec<String> {
        self.stores
            .iter()
            .filter(|store| store.has_failed())
            .map(|store| store.name.clone())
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

fn locations_among<'a>(
    answers: impl Iterator<Item = &'a Answer>,
    test: impl Fn(&Catalog) -> bool,
) -> Vec<Location> {
    answers
        .filter(|answer| answer.catalog.as_ref().is_ok_and(&test))
        .map(|answer| answer.location.clone())
        .collect()
}

/// Removes the epochs after `current` from `catalog`, and returns the highest of them.
fn remove_epochs_after(current: Epoch, catalog: &mut Catalog) -> Option<Epoch> {
    let epochs = catalog.entries().map(|entry| entry.epoch);
    let future: Vec<Epoch> = epochs.filter(|epoch| *epoch > current).collect();
    for epoch in &future {
        catalog.remove(*epoch);
    }
    future.last().copied()
}

/// The stores of one node that give the same answer.
struct Voter<'a, T> {
    /// The index in `Peers::stores` of the voter's first store.
    position: usize,
    value: Option<T>,
    ballots: Vec<&'a Ballot>,
}

impl<T> Voter<'_, T> {
    /// Whether all of the voter's stores have `node` as a publisher. If one store were enough, a
    /// store that claims the identities of two peers could merge those peers into one voter.
    fn represents(&self, node: &NodeId) -> bool {
        self.ballots.iter().all(|ballot| ballot.has_publisher(node))
    }

    fn is_at_address_of(&self, other: &Ballot) -> bool {
        self.ballots
            .iter()
            .any(|ballot| ballot.has_same_address(other))
    }
}

/// Finds the voter that `ballot` duplicates. Returns `None` if the ballot is a new voter.
///
/// A ballot is a duplicate if it came from the same address as a voter, or if `voters` already
/// represent all of its publishers.
fn voter_to_join<'v, 'a, T>(
    ballot: &Ballot,
    voters: Vec<&'v mut Voter<'a, T>>,
) -> Option<&'v mut Voter<'a, T>> {
    let is_represented = |node: &NodeId| voters.iter().any(|voter| voter.represents(node));
    let adds_no_node = ballot.all_publishing_nodes(is_represented);

    voters.into_iter().find(|voter| {
        let shares_publisher = ballot.publishers.iter().any(|node| voter.represents(node));
        voter.is_at_address_of(ballot) || (adds_no_node && shares_publisher)
    })
}

impl PeerStore {
    /// The store's key in [`LastBallots`], which is saved to disk. Secrets are masked, because a
    /// mistyped URL is parsed as a path, and `name` then still contains its credentials.
    fn cache_key(&self) -> String {
        without_secrets(self.name.clone())
    }

    const fn has_failed(&self) -> bool {
        self.answer.catalog.is_err()
    }

    fn absence(&self, epoch: Epoch) -> Option<Absence> {
        if self.ballot.snapshots.contains_key(&epoch) {
            return None;
        }
        if self.has_failed() {
            return Some(Absence::Unreachable);
        }

        let newest_epoch = self.ballot.snapshots.keys().next_back();
        Some(match newest_epoch {
            Some(newest) if newest.0.checked_add(1) == Some(epoch.0) => Absence::Late,
            Some(&newest) if newest < epoch => Absence::Stopped(newest),
            _ => Absence::NotListed,
        })
    }

    /// Returns a warning if `other` has the same publishers or the same address as this store.
    fn warning_if_same_node(&self, other: &Self) -> Option<String> {
        let ours = &self.ballot;
        let theirs = &other.ballot;
        let claim_same_nodes = ours.all_publishing_nodes(|node| theirs.has_publisher(node))
            && theirs.all_publishing_nodes(|node| ours.has_publisher(node));
        if !claim_same_nodes && !ours.has_same_address(theirs) {
            return None;
        }

        let both = format!("{} and {}", self.name, other.name);
        Some(match ours.contradiction_with(theirs) {
            Some(epoch) => format!(
                "{both} claim to be stores of one node, but contradict each other in epoch \
                 {epoch}, so both have a vote there: ask the operator which store is right, and \
                 remove the other one"
            ),
            None => format!(
                "{both} are stores of the same node, and count as one node where they give the \
                 same answer: name only one of them"
            ),
        })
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
