//! Who votes. Nothing here does I/O.
//!
//! The operator names *stores* with `--peer`. A node may publish to several stores, and a mirror
//! may copy one, but the node that a catalog names is only a claim.
//!
//! | rule | where |
//! | --- | --- |
//! | An epoch that the chain has not reached is ignored. | [`Peers::new`] |
//! | This node's own store is not a peer, but only a mirror. | [`Peers::new`] |
//! | A store that fails is a voter without a vote, or has its last ballot. | [`Peers::or_cached`] |
//! | Stores that claim one node are one voter only where they answer alike. | [`Peers::count`] |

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

/// The ballot that each store last gave, by the store's name.
pub(crate) type LastBallots = BTreeMap<String, Ballot>;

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
    /// Reads the `answers` for the node `own`. Also returns warnings about what does not count.
    pub(crate) fn new(
        answers: Vec<Answer>,
        chain_epoch: Option<Epoch>,
        own: Option<&NodeId>,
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

            if own.is_some_and(|own| ballot.belongs_to(own)) {
                warnings.push(format!(
                    "{name} is this node's own store, so it is not a peer: remove it from your \
                     peers, because a store that is lost with the node counts against a recovery"
                ));
                own_stores.push(answer);
                continue;
            }
            ballot
                .publishers
                .retain(|node| own.is_none_or(|own| !node.is_same_node(own)));

            let store = PeerStore {
                name,
                answer,
                ballot,
            };
            warnings.extend(
                stores
                    .iter()
                    .find_map(|other| store.warning_about_twin(other)),
            );
            stores.push(store);
        }
        (Self { stores, own_stores }, warnings)
    }

    /// The peers of a run that cannot read the peers file: every store of the `last` run fails.
    pub(crate) fn of_refused_file(last: &LastBallots) -> Self {
        let mut names: Vec<&str> = last.keys().map(String::as_str).collect();
        // The file names somebody, so the node must not have a majority on its own.
        if names.is_empty() {
            names.push("the peers file");
        }

        let failed = names.into_iter().map(|name| Answer {
            location: Location::Directory(name.into()),
            address: Address::MissingDirectory(name.into()),
            catalog: Err("the peers file cannot be used".to_owned()),
        });
        let (peers, _no_warnings) = Self::new(failed.collect(), None, None);
        peers
    }

    /// The same stores, with the `last` ballot of each one that has failed.
    pub(crate) fn or_cached(&self, last: &LastBallots) -> Self {
        let mut peers = self.clone();
        for store in peers.stores.iter_mut().filter(|store| store.has_failed()) {
            store.ballot = last.get(&store.saved_name()).cloned().unwrap_or_default();
        }
        peers
    }

    pub(crate) fn ballots(&self) -> LastBallots {
        let entry = |store: &PeerStore| (store.saved_name(), store.ballot.clone());
        self.stores.iter().map(entry).collect()
    }

    /// The peers of a command that names only the stores that pass `test`.
    pub(crate) fn only(&self, test: impl Fn(&Location) -> bool) -> Self {
        let mut peers = self.clone();
        peers.stores.retain(|store| test(&store.answer.location));
        peers
    }

    /// The same stores, without the votes that anyone on the network path could have forged.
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

    /// All stores, whether or not they have answered.
    pub(crate) fn named(&self) -> Vec<Location> {
        self.answers()
            .map(|answer| answer.location.clone())
            .collect()
    }

    /// The stores whose catalogs pass `test`.
    pub(crate) fn locations(&self, test: impl Fn(&Catalog) -> bool) -> Vec<Location> {
        locations_among(self.answers(), test)
    }

    /// As [`Self::locations`], followed by this node's own stores: any store may deliver bytes that
    /// something else proves.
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
        let stores = self.stores.iter();
        stores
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
    /// Stores that claim one node are one voter only if they give the same answer, and `None` is an
    /// answer too. So an impostor cannot silence or replace a peer, and gains no more than a liar.
    pub(super) fn count<T: PartialEq>(&self, question: impl Fn(&Ballot) -> Option<T>) -> Count<T> {
        // A store that several nodes share comes last, because it is a voter only for a node that
        // has no other store. A cached ballot must not stand for one of this run.
        let mut stores: Vec<(usize, &PeerStore)> = self.stores.iter().enumerate().collect();
        stores.sort_by_key(|(_, store)| (store.ballot.publishers.len(), store.has_failed()));

        let mut voters: Vec<Voter<'_, T>> = Vec::new();
        for (position, store) in stores {
            let value = question(&store.ballot);
            let alike = voters.iter_mut().filter(|voter| voter.value == value);
            match voter_repeated_by(&store.ballot, alike.collect()) {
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
        let stores = self.stores.iter();
        stores
            .filter_map(|store| Some((store.name.clone(), store.absence(epoch)?)))
            .collect()
    }

    /// The names of the peers whose catalogs cannot be read.
    pub(crate) fn unreachable(&self) -> Vec<String> {
        let silent = self
            .stores
            .iter()
            .filter(|store| store.answer.catalog.is_err());
        silent.map(|store| store.name.clone()).collect()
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

/// Returns the highest epoch that was removed.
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
    /// The position of the first store on the command line.
    position: usize,
    value: Option<T>,
    ballots: Vec<&'a Ballot>,
}

impl<T> Voter<'_, T> {
    /// Every store must match. Otherwise one that claims the identities of two peers would merge
    /// them.
    fn is(&self, node: &NodeId) -> bool {
        self.ballots.iter().all(|ballot| ballot.speaks_for(node))
    }

    fn is_at_address_of(&self, other: &Ballot) -> bool {
        self.ballots
            .iter()
            .any(|ballot| ballot.has_address_of(other))
    }
}

/// The one of these `voters` that `ballot` only repeats; `None` if it adds a node.
fn voter_repeated_by<'v, 'a, T>(
    ballot: &Ballot,
    voters: Vec<&'v mut Voter<'a, T>>,
) -> Option<&'v mut Voter<'a, T>> {
    let adds_no_node = ballot.is_covered(|node| voters.iter().any(|voter| voter.is(node)));
    voters.into_iter().find(|voter| {
        let is_its_node = ballot.publishers.iter().any(|node| voter.is(node));
        voter.is_at_address_of(ballot) || (adds_no_node && is_its_node)
    })
}

impl PeerStore {
    /// The name among the [`LastBallots`]. A URL that was taken for a path still has its secrets.
    fn saved_name(&self) -> String {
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
        Some(match self.ballot.snapshots.keys().next_back() {
            Some(newest) if newest.0.checked_add(1) == Some(epoch.0) => Absence::Late,
            Some(&newest) if newest < epoch => Absence::Stopped(newest),
            _ => Absence::NotListed,
        })
    }

    /// The warning if `other` claims the same node.
    fn warning_about_twin(&self, other: &Self) -> Option<String> {
        let ours = &self.ballot;
        let theirs = &other.ballot;
        let claim_same_nodes = ours.is_covered(|node| theirs.speaks_for(node))
            && theirs.is_covered(|node| ours.speaks_for(node));
        if !claim_same_nodes && !ours.has_address_of(theirs) {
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
