//! Applies every small change to the golden vectors. Each result is refused, or is another
//! statement or document, which proves nothing.

use std::fmt::Debug;

use snapshot_format::{BlobId, Framing};
use snapshot_trust::{
    Attestation, BlobMetadata, Certificate, Committee, Statement, Threshold, judge,
};
use test_support::changes::{Change, try_changes, try_document};
use test_support::golden::read;

use crate::support::{certificate, committee, key, statement};

const FRAMINGS: [Framing; 2] = [Framing::Counted, Framing::Sealed];

#[test]
fn blob_metadata_is_rejected_after_any_small_change_to_its_bytes() {
    for framing in FRAMINGS {
        let name = format!("trust/{framing}-metadata.bin");
        let bytes = read(&name);
        let id = BlobId::new(*bytes.first_chunk().unwrap());
        let outcomes = try_changes(&bytes, &[], |change| {
            BlobMetadata::from_bytes(&change.apply(&bytes), id).is_err()
        });
        let (refused, tried) = outcomes.total();
        assert_eq!(refused, tried, "{outcomes}");
        println!("{name}: {outcomes}");
    }
}

/// A change in the network, epoch, version, digest or number of shards gives another valid
/// statement, which nobody signed.
#[test]
fn mutated_attestation_payload_is_rejected_or_round_trips() {
    for framing in FRAMINGS {
        let name = format!("trust/{framing}-statement.bin");
        let bytes = read(&name);
        let outcomes = try_changes(&bytes, &[], |change| {
            let changed = change.apply(&bytes);
            let statement = changed.as_slice().try_into().ok();
            let Some(Ok(statement)) = statement.map(Statement::from_bytes) else {
                return true;
            };
            assert_eq!(statement.to_bytes().as_slice(), changed, "{change:?}");
            false
        });
        println!("{name}: {outcomes}");
    }
}

#[test]
fn mutated_json_of_certificates_and_committees_is_rejected_or_round_trips() {
    fn try_all<T: PartialEq + Debug>(
        name: &str,
        parse: impl Fn(&[u8]) -> Option<T>,
        write: impl Fn(&T) -> Vec<u8>,
    ) {
        let outcomes = try_document(&read(name), parse, write);
        println!("{name}: {outcomes}");
    }
    for framing in FRAMINGS {
        for index in 1..=3 {
            try_all(
                &format!("trust/{framing}-attestation-{index}.json"),
                |json| serde_json::from_slice(json).ok(),
                Attestation::to_json,
            );
        }
        try_all(
            &format!("trust/{framing}-certificate.json"),
            |json| Certificate::from_json(json).ok(),
            Certificate::to_json,
        );
    }
    try_all(
        "trust/committee.json",
        |json| Committee::from_json(json).ok(),
        |committee| serde_json::to_vec(committee).unwrap(),
    );
}

#[test]
fn mutated_certificate_is_rejected_or_proves_the_same_snapshot_as_the_original() {
    let committee = committee(&[667, 333]);
    let original = certificate(statement(1000), &[0]);
    let Ok(attestation) = Attestation::sign(statement(1000), &key(0));
    for document in [original.to_json(), attestation.to_json()] {
        let is_refused = |change: &Change<'_>| {
            let certificate = Certificate::from_json(&change.apply(&document)).ok();
            let proven = certificate.and_then(|certificate| {
                let tally = judge(&committee, Threshold::Quorum, &[certificate]).ok()?;
                tally.certificate()
            });
            // Some changes leave the meaning as it is, such as spaces or upper case hex digits.
            assert!(
                proven.as_ref().is_none_or(|proven| *proven == original),
                "{change:?}"
            );
            proven.is_none()
        };
        println!("proof: {}", try_changes(&document, &[], is_refused));
    }
}

#[test]
fn mutated_committee_json_is_rejected_or_keeps_the_shard_counts_of_its_members() {
    let original = committee(&[334, 333, 333]);
    let document = serde_json::to_vec(&original).unwrap();
    let weights = |committee: &Committee| {
        let mut weights: Vec<_> = committee
            .members()
            .iter()
            .map(|member| member.weight)
            .collect();
        weights.sort_unstable();
        (committee.n_shards(), weights)
    };
    let outcomes = try_changes(&document, &[], |change| {
        // Names, network and epoch may change: names prove nothing, and no statement fits another
        // network or epoch.
        let Ok(changed) = Committee::from_json(&change.apply(&document)) else {
            return true;
        };
        assert_eq!(weights(&changed), weights(&original), "{change:?}");
        false
    });
    println!("committee: {outcomes}");
}
