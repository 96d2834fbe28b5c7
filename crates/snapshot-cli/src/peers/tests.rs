//! Tests how stores are grouped into voters, and which snapshots and marks win.
//!
//! A store answers with its index, the *catalog*, in which a *key* identifies the publishing node.
//! The tests of `status` also build their peers with the helpers in this file.

use snapshot_format::{
    BlobId, ContentHasher, Epoch, EventId, FormatVersion, InvalidBlob, InvalidBlobs,
    TransactionDigest,
};
use snapshot_transport::{Catalog, CatalogEntry, Location, Origin};

use super::ballot::Address;
use super::voters::Answer;
use super::*;
use crate::input::NodeNames;

// One byte, called `rows`, stands for the content of a snapshot.
pub(crate) const RIGHT: u8 = 1;
pub(crate) const WRONG: u8 = 2;
const OTHER_WRONG: u8 = 3;

/// A fake blob ID, which starts with `epoch` and is filled up with `rows`.
pub(crate) fn blob_id(rows: u8, epoch: u32) -> BlobId {
    let mut bytes = [rows; 32];
    bytes[..4].copy_from_slice(&epoch.to_le_bytes());
    BlobId::new(bytes)
}

/// Adds `snapshots`, given as `(epoch, rows)`, and records `key` as their publisher.
pub(crate) fn publish(catalog: &mut Catalog, key: Option<&str>, snapshots: &[(u32, u8)]) {
    for &(epoch, rows) in snapshots {
        catalog.insert(CatalogEntry {
            epoch: Epoch(epoch),
            size: 1,
            blob_id: blob_id(rows, epoch),
            n_shards: 10,
            certified: false,
        });
        if let Some(key) = key {
            let origin = Origin {
                modified: 0,
                content: ContentHasher::new().finish(),
                version: FormatVersion::V1,
            };
            catalog.add_node(key).insert(Epoch(epoch), origin);
        }
    }
}

/// The answer of the directory `name`; a failure if there is no `catalog`.
pub(crate) fn answer(name: &str, catalog: Option<Catalog>) -> Answer {
    Answer {
        location: Location::Directory(name.into()),
        address: Address::MissingDirectory(name.into()),
        catalog: catalog.ok_or_else(|| "it is down".to_owned()),
    }
}

/// The answer of the store `name`, to which the node with `key` has published `snapshots`.
pub(crate) fn store(name: &str, key: &str, snapshots: &[(u32, u8)]) -> Answer {
    let mut catalog = Catalog::default();
    publish(&mut catalog, Some(key), snapshots);
    answer(name, Some(catalog))
}

pub(crate) fn peers(answers: Vec<Answer>) -> Peers {
    let chain_epoch = None;
    let this_node = None;
    let (peers, _warnings) = Peers::new(answers, chain_epoch, this_node);
    peers
}

/// The `rows` of the snapshot that wins in `epoch`.
fn winner(answers: Vec<Answer>, epoch: u32) -> Option<u8> {
    let count = peers(answers).snapshots(Epoch(epoch));
    count
        .winner()
        .map(|snapshot| snapshot.blob_id.as_bytes()[31])
}

fn node(cap: Option<&str>, host: Option<&str>, port: u16, host_id: &str) -> NodeId {
    let names = NodeNames {
        storage_node_cap: cap.map(str::to_owned),
        public_host: host.map(str::to_owned),
        public_port: port,
    };
    // Convert the ID to a key and back, as publishing and reading a catalog do.
    NodeId::parse(&NodeId::new(&names, host_id.to_owned()).to_string())
}

#[test]
fn peers_count_as_one_node_if_they_have_the_same_on_chain_id_or_public_address() {
    let own = node(Some("0x0A1"), Some("a.example.com"), 9185, "old");
    for (other, is_same) in [
        (node(Some("0xa1"), Some("b.example.com"), 9185, "new"), true),
        (
            node(Some("0xb2"), Some("A.example.com."), 9185, "new"),
            true,
        ),
        (node(None, Some("a.example.com"), 9185, "new"), true),
        (node(None, Some("a.example.com"), 9186, "new"), false),
        // Hosts that were cloned from one image.
        (
            node(Some("0xb2"), Some("b.example.com"), 9185, "old"),
            false,
        ),
        // Keys of release 0.3, which have only a host ID.
        (NodeId::parse("old"), true),
        (NodeId::parse("new"), false),
    ] {
        assert_eq!(own.is_same_node(&other), is_same, "{other}");
        assert_eq!(other.is_same_node(&own), is_same, "{other}");
    }
}

#[test]
fn node_is_not_identified_by_a_placeholder_address_such_as_localhost() {
    for host in [
        "0.0.0.0",
        "::",
        "[::1]",
        "127.0.0.1",
        "localhost",
        "",
        "<HOST>",
    ] {
        let id = node(Some("0x000"), Some(host), 9185, "host");
        assert_eq!(id.to_string(), "host", "{host}");
    }
}

#[test]
fn snapshot_wins_only_with_more_than_half_of_all_peers_including_unreachable_ones() {
    let right = |name| store(name, name, &[(6, RIGHT)]);
    assert_eq!(winner(vec![right("b")], 6), Some(RIGHT));
    assert_eq!(winner(vec![right("b"), answer("c", None)], 6), None);
    assert_eq!(
        winner(vec![right("b"), store("c", "c", &[(5, RIGHT)])], 6),
        None
    );
    assert_eq!(
        winner(vec![right("b"), right("c"), answer("d", None)], 6),
        Some(RIGHT)
    );
}

#[test]
fn peer_does_not_get_a_second_vote_from_an_outdated_copy_of_its_store() {
    // The copy still has the key from before the node was upgraded and its host was renamed.
    let key = node(Some("0xb"), None, 9185, "renamed").with_oldest_host_of(&NodeId::parse("b"));
    let answers = vec![
        store("copy", "b", &[(5, WRONG)]),
        store("b", &key.to_string(), &[(5, WRONG), (6, WRONG)]),
        store("c", "c", &[(5, RIGHT), (6, RIGHT)]),
    ];
    assert_eq!(winner(answers.clone(), 5), None);
    // The copy lacks epoch 6, so there it is a separate voter. If the stores were merged, an
    // impostor could vote in place of a peer that lacks an epoch.
    assert_eq!(winner(answers[..2].to_vec(), 6), None);
}

#[test]
fn vote_count_treats_the_latest_publisher_as_the_owner_of_a_copied_store() {
    let mut copied = Catalog::default();
    publish(&mut copied, Some("a"), &[(5, WRONG)]);
    publish(&mut copied, Some("b"), &[(6, RIGHT)]);
    let answers = vec![answer("b", Some(copied)), store("a", "a", &[(5, WRONG)])];
    assert_eq!(winner(answers.clone(), 5), None);

    let (peers, warnings) = Peers::new(answers, None, Some(&NodeId::parse("a")));
    assert_eq!(
        warnings,
        [
            "a is this node's own store, so it is not a peer: remove it from your peers, because \
             a store that is lost with the node counts against a recovery"
        ]
    );
    assert!(peers.snapshots(Epoch(6)).winner().is_some());
}

/// A *liar* votes as it likes under its own key, and an *impostor* does so under a peer's key.
/// Every outcome that an impostor can cause, a liar can cause too.
#[test]
fn dishonest_peer_gains_no_voting_power_by_impersonating_another_peer() {
    let keys = ["cap:b address:b", "cap:c address:c", "cap:d address:d"];
    let forged_keys = [keys[0], keys[1], "cap:b address:c"];
    let values = [RIGHT, WRONG, OTHER_WRONG];

    let mut wins = 0;
    // `pattern` has one base-4 digit for each of the three honest peers. The digit selects the
    // peer's vote from `values`, and 3 means that the peer does not have epoch 6.
    for pattern in 0..64_usize {
        let honest = |index: usize| {
            let digit = pattern / 4_usize.pow(index as u32) % 4;
            let snapshot = match values.get(digit) {
                Some(rows) => (6, *rows),
                None => (7, RIGHT),
            };
            store(&format!("honest {index}"), keys[index], &[snapshot])
        };
        let winner_with_lie = |key: &str, lie: Option<u8>, position: usize| {
            let mut answers = vec![honest(0), honest(1), honest(2)];
            let snapshots = match lie {
                Some(rows) => vec![(6, rows)],
                None => Vec::new(),
            };
            answers.insert(position, store("liar", key, &snapshots));
            winner(answers, 6)
        };
        let lies = [Some(RIGHT), Some(WRONG), Some(OTHER_WRONG), None];
        let by_lying = lies.map(|lie| winner_with_lie("cap:liar", lie, 0));

        for key in forged_keys {
            for lie in values {
                // The impostor is named before or after all honest peers.
                for position in [0, keys.len()] {
                    let outcome = winner_with_lie(key, Some(lie), position);
                    assert!(by_lying.contains(&outcome), "{pattern} {key} {lie}");
                    wins += usize::from(outcome.is_some());
                }
            }
        }
    }
    assert!(wins > 0);
}

#[test]
fn vote_count_warns_if_two_stores_of_one_node_list_different_snapshots_for_an_epoch() {
    let answers = vec![
        store("b", "b", &[(6, RIGHT)]),
        store("x", "b", &[(6, WRONG)]),
    ];
    let (peers, warnings) = Peers::new(answers, None, None);
    assert!(warnings[0].contains("contradict each other in epoch 6"));
    assert_eq!(peers.snapshots(Epoch(6)).votes().len(), 2);
}

#[test]
fn vote_count_waits_for_a_lagging_peer_only_if_it_could_soon_complete_a_majority() {
    let is_due = |answers| peers(answers).is_winner_due(Epoch(6));
    let current = || store("b", "b", &[(6, RIGHT)]);
    let late = || store("c", "c", &[(5, RIGHT)]);
    assert!(is_due(vec![current(), late()]));
    assert!(!is_due(vec![current(), store("c", "c", &[(4, RIGHT)])]));
    assert!(!is_due(vec![current(), answer("c", None)]));
    assert!(!is_due(vec![
        current(),
        late(),
        answer("d", None),
        answer("e", None)
    ]));
}

pub(crate) fn mark(number: u8) -> InvalidBlob {
    InvalidBlob {
        blob_id: BlobId::new([number; 32]),
        epoch: Epoch(1),
        event_id: EventId {
            tx_digest: TransactionDigest::new([number; 32]),
            event_seq: 0,
        },
    }
}

fn list(marks: &[u8]) -> InvalidBlobs {
    InvalidBlobs::complete(Epoch(6), marks.iter().copied().map(mark).collect()).expect("a list")
}

/// Successful downloads of `lists` for epoch 6. Each list is given as numbers for [`mark`].
pub(crate) fn readable(lists: &[&[u8]]) -> Lists {
    let read = lists
        .iter()
        .map(|marks| (list(marks).digest(), list(marks)))
        .collect();
    Lists {
        read,
        ..Lists::default()
    }
}

/// A store of the node with this `key`, which has epoch 6 and the list of these `marks`.
pub(crate) fn store_with_list(name: &str, key: &str, marks: &[u8]) -> Answer {
    let mut answer = store(name, key, &[(6, RIGHT)]);
    let catalog = answer.catalog.as_mut().expect("a catalog");
    catalog.insert_invalid_blobs(Epoch(6), list(marks).digest());
    answer
}

/// Counts the marks of epoch 6. A peer's list is unreadable unless it is in `readable_lists`.
fn count_marks(peers: &Peers, readable_lists: &[&[u8]], own: OwnMarks<'_>) -> MarkCount {
    let epoch = Epoch(6);
    let lists = &readable(readable_lists);
    PeerLists {
        peers,
        epoch,
        lists,
    }
    .count(own)
}

#[test]
fn peers_vote_on_each_invalid_blob_separately_instead_of_on_whole_lists() {
    let lists: [&[u8]; 2] = [&[1, 2, 3], &[2, 3, 4]];
    let peers = peers(vec![
        store_with_list("b", "b", lists[0]),
        store_with_list("c", "c", lists[1]),
        store("d", "d", &[(6, RIGHT)]),
    ]);
    let own = [mark(3), mark(4), mark(5)];

    let restoring = count_marks(&peers, &lists, OwnMarks::Retained(&own));
    assert_eq!(restoring.winners, [mark(2), mark(3)]);
    assert_eq!(
        restoring.missing,
        [(mark(2).blob_id, vec!["b".to_owned(), "c".to_owned()])]
    );
    let disputed: Vec<_> = restoring
        .disputed
        .iter()
        .map(|dispute| (dispute.blob_id.as_bytes()[0], dispute.node_has_it))
        .collect();
    assert_eq!(disputed, [(1, false), (4, true), (5, true)]);

    // With the node as a fourth voter, two peers are only half.
    let judging = count_marks(&peers, &lists, OwnMarks::Voting(&own));
    assert_eq!(judging.winners, [mark(3)]);
    assert_eq!(judging.missing, []);
    assert_eq!(judging.disputed[1].peers, ["b", "c"]);
}

#[test]
fn node_with_two_stores_gets_only_one_vote_on_whether_a_blob_is_invalid() {
    let peers = peers(vec![
        store_with_list("a", "a", &[1, 2]),
        store_with_list("mirror", "a", &[2]),
        store_with_list("b", "b", &[1]),
    ]);
    let count = count_marks(&peers, &[&[1, 2], &[2], &[1]], OwnMarks::Retained(&[]));
    assert_eq!(count.winners, [mark(1)]);
}

#[test]
fn peer_cannot_get_a_blob_marked_as_invalid_by_impersonating_another_peer() {
    let peers = peers(vec![
        store_with_list("x", "b", &[1]),
        store("b", "b", &[(6, RIGHT)]),
    ]);
    assert_eq!(
        count_marks(&peers, &[&[1]], OwnMarks::Retained(&[])).winners,
        []
    );
}

#[test]
fn vote_on_invalid_blobs_is_uncertain_if_a_peers_unreadable_list_could_decide_it() {
    let peers = peers(vec![
        store_with_list("b", "b", &[1]),
        store_with_list("c", "c", &[2]),
    ]);
    let is_uncertain =
        |lists: &[&[u8]], own: &[_]| count_marks(&peers, lists, OwnMarks::Voting(own)).is_uncertain;
    assert!(is_uncertain(&[], &[mark(1)]));
    assert!(is_uncertain(&[&[1]], &[]));
    assert!(!is_uncertain(&[&[1]], &[mark(1)]));
    assert!(!is_uncertain(&[&[1], &[2]], &[]));
}

#[test]
fn node_with_two_stores_gets_only_one_vote_even_if_votes_come_from_the_cache() {
    let names = ["a", "mirror"];
    let with_failures = |failing: &[&str]| {
        let answers = names.map(|name| {
            if failing.contains(&name) {
                return answer(name, None);
            }
            store_with_list(name, "a", &[1])
        });
        peers(answers.into())
    };

    let last = with_failures(&[]).ballots();
    for (failing, voter) in [
        (&names[..1], "mirror"),
        (&names[1..], "a"),
        (&names[..], "a"),
    ] {
        let cached = with_failures(failing).or_cached(&last);
        assert_eq!(cached.snapshots(Epoch(6)).holders(|_| true), [voter]);
        assert_eq!(cached.lists(Epoch(6)).votes().len(), 1, "{failing:?}");
        assert_eq!(cached.lists(Epoch(6)).winner(), Some(&list(&[1]).digest()));
    }
}

#[test]
fn vote_count_ignores_a_peers_catalog_entry_for_a_future_epoch() {
    let mut catalog = Catalog::default();
    publish(&mut catalog, Some("cap:b"), &[(6, RIGHT)]);
    publish(&mut catalog, Some("cap:a"), &[(200, WRONG)]);
    let own = NodeId::parse("cap:a");

    let (peers, warnings) =
        Peers::new(vec![answer("b", Some(catalog))], Some(Epoch(6)), Some(&own));
    assert_eq!(peers.epochs(), [Epoch(6)].into());
    assert!(warnings[0].contains("epoch 200, which is ignored"));
}

#[test]
fn vote_count_tells_two_nodes_apart_even_if_one_copied_the_store_of_the_other() {
    let mut copy = Catalog::default();
    publish(&mut copy, Some("cap:a"), &[(5, RIGHT), (6, RIGHT)]);
    publish(&mut copy, Some("cap:c"), &[(6, RIGHT)]);
    let answers = vec![
        answer("c", Some(copy)),
        store("a", "cap:a", &[(5, RIGHT), (6, RIGHT)]),
    ];

    // Both a and c are publishers of the copy. An impostor of c must not cause the copy to be
    // merged with the store of a.
    let impostor = store("x", "cap:c", &[(6, WRONG)]);
    assert_eq!(
        winner([answers.clone(), vec![impostor]].concat(), 6),
        Some(RIGHT)
    );

    let peers = peers(answers);
    assert_eq!(peers.snapshots(Epoch(6)).holders(|_| true), ["c", "a"]);
    assert_eq!(peers.snapshots(Epoch(5)).holders(|_| true), ["a"]);
}
