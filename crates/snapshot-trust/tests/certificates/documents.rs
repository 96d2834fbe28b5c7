//! Documents in JSON: what they look like, and what is wrong with them.

use std::error::Error;

use serde_json::{Value, json};
use snapshot_trust::{
    Attestation, Certificate, CertificateError, Committee, DocumentError, InvalidBlobsCertificate,
    MAX_DOCUMENT, Threshold, judge,
};
use test_support::golden::read;

use crate::support::{certificate, key, signature, statement};

/// What is wrong with a document, with all causes.
fn wrong(document: &Value) -> String {
    let text = document.to_string();
    let error = Certificate::from_json(text.as_bytes()).unwrap_err();
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

fn document() -> Value {
    serde_json::to_value(certificate(statement(1000), &[0, 1])).unwrap()
}

#[test]
fn certificate_round_trips_as_json() {
    let certificate = certificate(statement(1000), &[2, 0, 1]);
    let document = certificate.to_json();
    assert_eq!(Certificate::from_json(&document).unwrap(), certificate);
    assert!(certificate.signatures().is_sorted());
}

#[test]
fn attestation_parses_as_certificate_with_one_signature() {
    let Ok(attestation) = Attestation::sign(statement(1000), &key(0));
    let document = attestation.to_json();
    let read: Attestation = serde_json::from_slice(&document).unwrap();
    assert_eq!(read, attestation);
    let read = Certificate::from_json(&document).unwrap();
    assert_eq!(read, certificate(statement(1000), &[0]));
    assert_eq!(read, Certificate::from(attestation));
}

/// The examples of `docs/trust.md` are real, and prove what the page says.
#[test]
fn certificate_and_committee_json_examples_in_the_documentation_are_valid() {
    let page = include_str!("../../../../docs/trust.md");
    let blocks = page.split("```json\n").skip(1);
    let examples: Vec<&str> = blocks
        .map(|block| block.split("```").next().unwrap())
        .collect();
    let [attestation, certificate, committee, list] = examples[..] else {
        panic!("{} examples", examples.len());
    };
    let attestation = Certificate::from_json(attestation.as_bytes()).unwrap();
    let certificate = Certificate::from_json(certificate.as_bytes()).unwrap();
    let committee = Committee::from_json(committee.as_bytes()).unwrap();
    let tally = judge(
        &committee,
        Threshold::Quorum,
        std::slice::from_ref(&certificate),
    )
    .unwrap();
    assert_eq!(tally.certificate(), Some(certificate));
    assert!(judge(&committee, Threshold::Quorum, &[attestation]).is_err());
    let golden = String::from_utf8(read("trust/invalid-blobs-certificate.json")).unwrap();
    assert_eq!(list.trim_end(), golden.trim_end());
    InvalidBlobsCertificate::from_json(list.as_bytes()).unwrap();
}

#[test]
fn certificate_parse_errors_name_position_and_cause() {
    let mut unknown = document();
    unknown["statement"]["blobId"] = json!(1);
    let text = wrong(&unknown);
    assert!(
        text.contains("unknown field `blobId`") && text.contains("at line 1 column"),
        "{text}"
    );

    let mut missing = document();
    missing["statement"]
        .as_object_mut()
        .unwrap()
        .remove("epoch");
    assert!(wrong(&missing).contains("missing field `epoch`"));

    for (field, value, expected) in [
        (
            "network",
            json!("devnet"),
            "`devnet` is not a network: expected mainnet, testnet",
        ),
        ("epoch", json!(4_294_967_296_u64), "expected u32"),
        (
            "framing",
            json!("Counted"),
            "expected `sealed` or `counted`",
        ),
        ("digest", json!("12"), "expected 16 hex digits"),
        ("encoding_type", json!("RS3"), "expected `RS2`"),
        ("n_shards", json!(3), "expected at least 4"),
        ("root_hash", json!("12"), "expected 64 hex digits"),
        (
            "blob_id",
            json!("M4hsZGQ1oCktdzegB6HnI6Mi28S2nqOPHxK-W7_4BUk"),
            "`root_hash` give",
        ),
    ] {
        let mut document = document();
        document["statement"][field] = value;
        let text = wrong(&document);
        assert!(
            text.contains(expected) && text.contains("at line 1 column"),
            "{text}"
        );
    }

    let mut short = document();
    short["signatures"][1]["signature"] = json!("AAAA");
    assert!(wrong(&short).contains("`AAAA` is not a signature: expected 128 characters"));
}

#[test]
fn certificate_json_must_have_either_a_single_signature_or_a_signature_list() {
    let Ok(attestation) = Attestation::sign(statement(1000), &key(0));
    let mut both = document();
    both["public_key"] = json!(attestation.public_key);
    assert!(wrong(&both).contains("either `signatures`, or `public_key` and `signature`"));
    both["signature"] = json!(attestation.signature);
    assert!(wrong(&both).contains("either"));
    let neither = json!({ "statement": statement(1000) });
    assert!(wrong(&neither).contains("either"));
    let mut half = serde_json::to_value(attestation).unwrap();
    half.as_object_mut().unwrap().remove("signature");
    assert!(wrong(&half).contains("either"));
}

#[test]
fn certificate_that_lists_a_public_key_twice_is_rejected() {
    let mut twice = document();
    let pair = twice["signatures"][0].clone();
    twice["signatures"].as_array_mut().unwrap().push(pair);
    assert!(wrong(&twice).contains("twice"));
    // Another signature under the same key is no less.
    let mut forged = signature(statement(1000), 0);
    forged.signature = signature(statement(10), 0).signature;
    let signatures = vec![forged, signature(statement(1000), 0)];
    let error = Certificate::new(statement(1000), signatures).unwrap_err();
    assert!(matches!(
        error,
        CertificateError::KeyTwice { public_key } if public_key == forged.public_key
    ));
}

#[test]
fn certificate_json_above_the_size_limit_is_rejected() {
    let certificate = certificate(statement(1000), &[0]);
    let mut document = certificate.to_json();
    document.resize(MAX_DOCUMENT, b' ');
    assert_eq!(Certificate::from_json(&document).unwrap(), certificate);
    document.push(b' ');
    assert!(matches!(
        Certificate::from_json(&document),
        Err(CertificateError::Document(DocumentError::TooLong))
    ));
    assert!(Committee::from_json(&document).is_err());
}
