//! The verdict of `status` in every combination of a small world. The binary has no library, so its pure part is included.

#[path = "../../../src/cmd/status/verdict.rs"]
mod decision;
#[allow(dead_code, reason = "the rest of the command uses all of it")]
#[path = "../../../src/cmd/status/facts.rs"]
mod facts;

use snapshot_format::{BlobId, Epoch};

use self::decision::{Status, Verdict, verdict};
use self::facts::{ChainFacts, Claim, Facts, Id, Rows, Source, Vote, Weight};

/// The epoch in which a wrong node gets its error, and a repaired node its tables. `status` runs in it and in the next.
const FIRST: u32 = 10;

/// What a snapshot contains.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Tables {
    Right,
    /// The error of the wrong node.
    Wrong,
    OtherWrong,
    /// The right rows in another framing, which is not downloaded.
    Sealed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Chain {
    Absent,
    /// Certifies, but cannot be read in the second epoch.
    Failing,
    NotCertifying,
    /// Certifies each epoch only after `status` has run in it.
    Voting,
    NoQuorum,
    Certified,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Peer {
    Dead,
    StoppedAt(u32),
    Late(Tables),
    Has(Tables),
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Node {
    Right,
    Wrong,
    Stopped,
    Repaired,
}

#[derive(Clone, Debug)]
struct World {
    chain: Chain,
    peers: Vec<Peer>,
    node: Node,
    now: u32,
}

fn id(tables: Tables, epoch: u32) -> BlobId {
    let mut bytes = [tables as u8; 32];
    bytes[..4].copy_from_slice(&epoch.to_le_bytes());
    BlobId::new(bytes)
}

impl Peer {
    fn has(self, epoch: u32, now: u32) -> Option<Tables> {
        match self {
            Self::Dead => None,
            Self::StoppedAt(last) => (epoch <= last.min(now)).then_some(Tables::Right),
            Self::Late(tables) => (epoch < now).then_some(tables),
            Self::Has(tables) => (epoch <= now).then_some(tables),
        }
    }
}

impl World {
    /// Every world, in the epoch `FIRST`.
    fn all() -> Vec<Self> {
        use Chain::{Absent, Certified, Failing, NoQuorum, NotCertifying, Voting};
        let mut kinds = vec![Peer::Dead];
        kinds.extend((FIRST - 2..=FIRST).map(Peer::StoppedAt));
        for tables in [
            Tables::Right,
            Tables::Wrong,
            Tables::OtherWrong,
            Tables::Sealed,
        ] {
            kinds.extend([Peer::Late(tables), Peer::Has(tables)]);
        }
        let mut groups = vec![Vec::new()];
        for size in 0..3 {
            for group in groups.clone().iter().filter(|it| it.len() == size) {
                groups.extend(kinds.iter().map(|peer| [&group[..], &[*peer]].concat()));
            }
        }
        let mut worlds = Vec::new();
        for chain in [Absent, Failing, NotCertifying, Voting, NoQuorum, Certified] {
            for node in [Node::Right, Node::Wrong, Node::Stopped, Node::Repaired] {
                worlds.extend(groups.iter().map(|peers| Self {
                    chain,
                    peers: peers.clone(),
                    node,
                    now: FIRST,
                }));
            }
        }
        assert_eq!(worlds.len(), 6 * 4 * (1 + 12 + 144 + 1728));
        worlds
    }

    fn next(&self) -> Self {
        Self {
            now: self.now + 1,
            ..self.clone()
        }
    }

    fn in_both_epochs() -> impl Iterator<Item = Self> {
        Self::all().into_iter().flat_map(|it| [it.next(), it])
    }

    /// The node's snapshot of `epoch`, if `status` has seen it.
    fn own(&self, epoch: u32) -> Option<Tables> {
        let (epochs, tables) = match self.node {
            Node::Right => (FIRST..=self.now, Tables::Right),
            Node::Wrong => (FIRST..=self.now, Tables::Wrong),
            Node::Stopped => (FIRST - 2..=FIRST - 2, Tables::Right),
            Node::Repaired => (FIRST + 1..=self.now, Tables::Right),
        };
        epochs.contains(&epoch).then_some(tables)
    }

    fn is_chain_down(&self) -> bool {
        self.chain == Chain::Failing && self.now > FIRST
    }

    fn is_certified(&self, epoch: u32) -> bool {
        match self.chain {
            Chain::Certified => epoch <= self.now,
            Chain::Failing => epoch <= FIRST,
            Chain::Voting => epoch < self.now,
            _ => false,
        }
    }

    /// The number of peers with these tables of `epoch`, and the number that have the epoch at all.
    fn peers_with(&self, tables: Tables, epoch: u32) -> (usize, usize) {
        let all = self.peers.iter().filter_map(|it| it.has(epoch, self.now));
        (all.clone().filter(|it| *it == tables).count(), all.count())
    }

    /// Whether the node and at least one peer like it are most of those who have `epoch`.
    fn is_in_majority(&self, epoch: u32) -> bool {
        self.own(epoch).is_some_and(|own| {
            let (same, all) = self.peers_with(own, epoch);
            same > 0 && same + 1 > all - same
        })
    }

    fn facts(&self) -> Facts {
        let (epochs, mut claims) = (FIRST - 3..=self.now, Vec::new());
        for epoch in epochs.clone() {
            let chain = self
                .is_certified(epoch)
                .then_some((Source::Chain, Tables::Right));
            let peers = self.peers.iter().zip(0..).filter_map(|(peer, number)| {
                Some((
                    Source::Peer(format!("peer {number}")),
                    peer.has(epoch, self.now)?,
                ))
            });
            for (source, tables) in peers.chain(chain) {
                let mut claim = Claim::new(Epoch(epoch), Id::Blob(id(tables, epoch), 10), source);
                claim.is_recalled = claim.source == Source::Chain && self.is_chain_down();
                claim.rows = self.own(epoch).map(|own| match tables {
                    Tables::Sealed => Rows::Unknown,
                    _ if tables == own => Rows::Equal,
                    _ => Rows::Different,
                });
                claims.push(claim);
            }
        }
        let weights: &[u16] = match self.chain {
            Chain::Voting => &[3, 1],
            Chain::NoQuorum => &[5, 5],
            _ => &[],
        };
        let weight = |(weight, tables): (&u16, _)| Weight {
            blob_id: id(tables, self.now),
            weight: *weight,
        };
        let chain = ChainFacts {
            network: "testnet".to_owned(),
            epoch: Epoch(self.now),
            n_shards: 10,
            last_certified_epoch: epochs.clone().rfind(|it| self.is_certified(*it)).map(Epoch),
            vote: (!weights.is_empty()).then(|| Vote {
                quorum: 7,
                own_weight: None,
                weights: weights
                    .iter()
                    .zip([Tables::Right, Tables::Wrong])
                    .map(weight)
                    .collect(),
            }),
        };
        Facts {
            epoch: epochs
                .clone()
                .rfind(|it| self.own(*it).is_some())
                .map(Epoch),
            restored: (self.node == Node::Repaired).then_some(Epoch(FIRST)),
            age: if self.node == Node::Stopped { 31 } else { 0 },
            chain: (self.chain != Chain::Absent && !self.is_chain_down()).then_some(chain),
            claims,
            ..Facts::default()
        }
    }

    fn verdict(&self) -> Verdict {
        verdict(&self.facts())
    }

    fn succeeds(&self) -> bool {
        matches!(self.verdict().status, Status::Agrees | Status::Pending)
    }
}

#[test]
fn verdict_of_a_wrong_node_is_no_success_twice_unless_a_majority_shares_its_error() {
    let mut shared = 0;
    for first in World::all().iter().filter(|it| it.node == Node::Wrong) {
        let second = first.next();
        if first.succeeds() && second.succeeds() {
            let is_shared = |epoch| second.is_in_majority(epoch) && !second.is_certified(epoch);
            assert!(is_shared(FIRST) || is_shared(FIRST + 1), "{first:?}");
            shared += 1;
        }
    }
    assert!(shared > 0);
}

#[test]
fn verdict_agrees_with_the_chain_or_the_majority_and_with_nothing_else() {
    for world in World::in_both_epochs() {
        let expected = match world.is_certified(world.now) {
            true => world.own(world.now) == Some(Tables::Right),
            false => world.is_in_majority(world.now),
        };
        assert_eq!(
            world.verdict().status == Status::Agrees,
            expected,
            "{world:?}"
        );
    }
}

#[test]
fn verdict_differs_only_from_the_chain_or_from_enough_peers_with_other_rows() {
    for world in World::in_both_epochs() {
        let verdict = world.verdict();
        if world.node == Node::Wrong && world.is_certified(world.now) {
            assert_eq!(verdict.status, Status::Differs, "{world:?}");
        }
        if verdict.status == Status::Differs {
            let epoch = verdict.compared.expect("an epoch").0;
            let own = world.own(epoch).expect("a snapshot of the present tables");
            let (same, all) = world.peers_with(own, epoch);
            let against = all - same - world.peers_with(Tables::Sealed, epoch).0;
            match world.is_certified(epoch) {
                true => assert_ne!(own, Tables::Right, "{world:?}"),
                false => assert!(against > all - against, "{world:?}"),
            }
        }
    }
}

#[test]
fn verdict_repairs_only_toward_the_chain_or_a_majority_of_two_peers() {
    let mut by_peers = 0;
    for world in World::in_both_epochs() {
        let verdict = world.verdict();
        let Some(Epoch(epoch)) = verdict
            .compared
            .filter(|_| verdict.status == Status::Differs)
        else {
            assert!(!verdict.can_repair, "{world:?}");
            continue;
        };
        let mut candidates = [Tables::Right, Tables::Wrong, Tables::OtherWrong].into_iter();
        let trusted = candidates.find(|tables| match world.peers_with(*tables, epoch) {
            _ if world.is_certified(epoch) => *tables == Tables::Right,
            (same, all) => same >= 2 && same > all - same,
        });
        let target = verdict.other.filter(|_| verdict.can_repair);
        assert_eq!(
            target,
            trusted.map(|it| Id::Blob(id(it, epoch), 10)),
            "{world:?}"
        );
        by_peers += usize::from(verdict.can_repair && !world.is_certified(epoch));
    }
    assert!(by_peers > 0);
}

#[test]
fn verdict_of_a_repaired_node_is_pending_until_it_misses_a_boundary() {
    for mut world in World::all()
        .into_iter()
        .filter(|it| it.node == Node::Repaired)
    {
        assert_eq!(world.verdict().status, Status::Pending, "{world:?}");
        assert!(world.verdict().reason.contains("repaired"), "{world:?}");
        world.now += 2;
        let mut facts = world.facts();
        (facts.epoch, facts.age) = (None, 31);
        facts.claims.iter_mut().for_each(|claim| claim.rows = None);
        assert_eq!(verdict(&facts).status, Status::Behind, "{world:?}");
    }
}

#[test]
fn verdict_of_a_stopped_node_is_never_a_success() {
    for world in World::in_both_epochs().filter(|it| it.node == Node::Stopped) {
        assert!(!world.succeeds(), "{world:?}");
    }
}

#[test]
fn verdict_is_not_pending_if_the_answer_could_not_be_compared() {
    let mut pending = 0;
    for world in World::in_both_epochs().filter(|it| it.node == Node::Right) {
        pending += usize::from(world.verdict().status == Status::Pending);
        for (is_state_lost, is_reference_unread) in [(true, false), (false, true)] {
            let facts = Facts {
                is_state_lost,
                is_reference_unread,
                ..world.facts()
            };
            assert_ne!(verdict(&facts).status, Status::Pending, "{world:?}");
        }
    }
    assert!(pending > 0);
}
