//! Makes the golden vectors anew, from a snapshot file to its certificate, and compares each step.

use std::sync::Mutex;

use snapshot_format::{BlobId, Framing};
use snapshot_trust::{
    Attestation, BlobEncoder, BlobMetadata, Certificate, Committee, ShardCount, Statement,
    Threshold, judge,
};
use test_support::golden::read;

use crate::support::key;

/// Writes a document as the command line does.
fn written(document: &impl serde::Serialize) -> Vec<u8> {
    let mut text = serde_json::to_vec_pretty(document).unwrap();
    text.push(b'\n');
    text
}

fn statement(framing: Framing) -> Statement {
    let bytes = read(&format!("trust/{framing}-statement.bin"));
    Statement::from_bytes(bytes.as_slice().try_into().unwrap()).unwrap()
}

#[test]
fn blob_encoder_reproduces_the_blob_metadata_in_the_golden_files() {
    for framing in [Framing::Counted, Framing::Sealed] {
        let bytes = read(&format!("trust/{framing}-metadata.bin"));
        let snapshot = read(&format!("v1/accept/{framing}-typical.bin"));
        let encoder = BlobEncoder::new(ShardCount::new(10).unwrap());
        let length = snapshot.len() as u64;
        let encoded = encoder.encode(&snapshot.as_slice(), length, &Mutex::new(Vec::new()));
        let encoded = encoded.unwrap();
        assert_eq!(encoded.to_bytes(), bytes);
        let named = BlobId::new(*bytes.first_chunk().unwrap());
        assert_eq!(BlobMetadata::from_bytes(&bytes, named), Ok(encoded.clone()));

        let statement = statement(framing);
        assert_eq!((statement.framing, statement.size), (framing, length));
        assert_eq!(
            (statement.blob_id(), &statement.root_hash),
            (named, encoded.root_hash())
        );
    }
}

#[test]
fn signing_reproduces_golden_attestations() {
    for framing in [Framing::Counted, Framing::Sealed] {
        let statement = statement(framing);
        let bytes = read(&format!("trust/{framing}-statement.bin"));
        assert_eq!(statement.to_bytes().as_slice(), bytes);
        for index in 0..3 {
            let document = read(&format!("trust/{framing}-attestation-{}.json", index + 1));
            let attestation: Attestation = serde_json::from_slice(&document).unwrap();
            attestation.verify().unwrap();
            assert_eq!(Attestation::sign(statement, &key(index)), Ok(attestation));
            assert_eq!(written(&attestation), document);
        }
    }
}

#[test]
fn combining_the_golden_attestations_reproduces_the_golden_certificates() {
    let document = read("trust/committee.json");
    let committee = Committee::from_json(&document).unwrap();
    assert_eq!(written(&committee), document);
    for framing in [Framing::Counted, Framing::Sealed] {
        let document = read(&format!("trust/{framing}-certificate.json"));
        let certificate = Certificate::from_json(&document).unwrap();
        assert_eq!(written(&certificate), document);
        let attestations = [1, 2].map(|index| {
            let name = format!("trust/{framing}-attestation-{index}.json");
            Certificate::from_json(&read(&name)).unwrap()
        });
        let tally = judge(&committee, Threshold::Quorum, &attestations).unwrap();
        assert_eq!((tally.support.weight, tally.needed), (7, 7));
        assert_eq!(tally.support.statement, statement(framing));
        assert_eq!(tally.certificate(), Some(certificate));
    }
}
