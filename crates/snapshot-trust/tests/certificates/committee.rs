//! Which committees are refused, and those that Walrus's client prints.

use serde_json::{Value, json};
use snapshot_format::Epoch;
use snapshot_trust::{Committee, CommitteeError, Member, PublicKey, Signer as _};

use crate::support::{NETWORK, committee, key, members};

fn refused(n_shards: u16, members: Vec<Member>) -> CommitteeError {
    Committee::new(NETWORK, Epoch(25), n_shards, members).unwrap_err()
}

#[test]
fn committee_member_can_be_looked_up_by_public_key() {
    let committee = committee(&[5, 3, 2]);
    assert_eq!(committee.n_shards(), 10);
    for index in 0..3 {
        let member = committee.member(&key(index).public_key()).unwrap();
        assert_eq!(member.name, format!("node {index}"));
    }
    assert_eq!(committee.member(&key(3).public_key()), None);
}

#[test]
fn empty_committee_is_rejected_with_an_error_saying_that_it_has_no_members() {
    for n_shards in [0, 10] {
        let error = refused(n_shards, Vec::new());
        assert_eq!(error.to_string(), "the committee has no members");
    }
}

#[test]
fn voting_weights_of_committee_members_must_be_positive_and_sum_to_the_shard_count() {
    assert!(matches!(
        refused(1000, members(&[400, 599])),
        CommitteeError::Sum {
            expected: 1000,
            got: 999
        }
    ));
    // Their sum is 1000 in 16 bits.
    let weights = [65_535, 1_001];
    assert!(matches!(
        refused(1000, members(&weights)),
        CommitteeError::Sum {
            expected: 1000,
            got: 66_536
        }
    ));
    assert!(matches!(refused(0, Vec::new()), CommitteeError::Sum { .. }));
    assert!(matches!(
        refused(10, members(&[10, 0])),
        CommitteeError::Weightless { name } if name == "node 1"
    ));
}

#[test]
fn committee_members_that_share_a_public_key_are_merged_into_one() {
    let mut twice = members(&[333, 333, 334]);
    let key = twice[0].public_key;
    twice[2].public_key = key;
    let committee = Committee::new(NETWORK, Epoch(1), 1000, twice).unwrap();
    assert_eq!(committee.members().len(), 2);
    let shared = committee.member(&key).unwrap();
    assert_eq!(
        (shared.name.as_str(), shared.weight),
        ("node 0 + node 2", 667)
    );
}

#[test]
fn committee_members_may_have_the_same_name() {
    let mut members = members(&[5, 5]);
    members[1].name = members[0].name.clone();
    Committee::new(NETWORK, Epoch(25), 10, members).unwrap();
}

#[test]
fn committee_rejects_invalid_public_keys() {
    let mut infinity = [0; 48];
    infinity[0] = 0xc0;
    for bytes in [infinity, [0; 48], [0xff; 48]] {
        let mut members = members(&[5, 5]);
        members[1].public_key = PublicKey::new(bytes);
        members[1].name = "\u{1b}[2J".into();
        let error = refused(10, members);
        assert!(matches!(&error, CommitteeError::InvalidKey { .. }));
        assert!(!error.to_string().contains('\u{1b}'));
    }
}

#[test]
fn committee_round_trips_as_json() {
    let committee = committee(&[5, 3, 2]);
    let document = serde_json::to_vec(&committee).unwrap();
    assert_eq!(Committee::from_json(&document).unwrap(), committee);
}

/// As `walrus info committee --json` prints it, less some fields.
fn info(shards: &[&[u16]]) -> Value {
    let nodes = shards.iter().enumerate().map(|(index, shards)| {
        json!({
            "name": format!("node {index}"),
            "networkAddress": "node.example:9185",
            "publicKey": key(index).public_key(),
            "nShards": shards.len(),
            "shardIds": shards,
            "stake": 1_000_000_000_000_000_u64,
        })
    });
    json!({
        "nShards": 10,
        "maxSliverSize": 1,
        "currentStorageNodes": nodes.collect::<Vec<_>>(),
        "nextStorageNodes": null,
    })
}

fn import(info: &Value) -> Result<Committee, CommitteeError> {
    Committee::from_walrus_info(info.to_string().as_bytes(), NETWORK, Epoch(25))
}

#[test]
fn committee_is_imported_from_the_json_output_of_the_walrus_info_command() {
    let mut info = info(&[&[0, 1, 2, 7, 8], &[3, 9, 4], &[], &[5, 6]]);
    let mut expected = members(&[5, 3, 1, 2]);
    expected.remove(2);
    let expected = Committee::new(NETWORK, Epoch(25), 10, expected).unwrap();
    assert_eq!(import(&info).unwrap(), expected);
    // As older clients call it.
    let nodes = info["currentStorageNodes"].take();
    info.as_object_mut().unwrap().remove("currentStorageNodes");
    info["storageNodes"] = nodes;
    assert_eq!(import(&info).unwrap(), expected);
}

#[test]
fn committee_import_rejects_duplicate_unknown_and_missing_shards() {
    let twice = import(&info(&[&[0, 1, 2, 3, 4], &[4, 5, 6, 7, 8, 9]]));
    assert!(matches!(twice, Err(CommitteeError::Shard { shard: 4, .. })));
    let unknown = import(&info(&[&[0, 1, 2, 3, 4, 5, 6, 7, 8, 10]]));
    assert!(matches!(
        unknown,
        Err(CommitteeError::Shard { shard: 10, .. })
    ));
    let lacking = import(&info(&[&[0, 1, 2, 3, 4, 5, 6, 7, 8]]));
    assert!(matches!(lacking, Err(CommitteeError::Sum { got: 9, .. })));
    let none = import(&json!({ "nShards": 10 }));
    assert!(matches!(none, Err(CommitteeError::Document(_))));
}
