//! Statements and certificates about lists of invalid blobs. They cannot be mistaken for those
//! about snapshots.

use snapshot_format::{Epoch, InvalidBlobs, InvalidBlobsDigest};
use snapshot_trust::{
    Attestation, Certificate, Committee, InvalidBlobsCertificate, InvalidBlobsStatement,
    JudgeError, Signer as _, Statement, Threshold, judge_invalid_blobs,
};
use test_support::golden::read;

use crate::support::{NETWORK, committee, key, names, statement};

fn about(digest: u8) -> InvalidBlobsStatement {
    InvalidBlobsStatement {
        network: NETWORK,
        epoch: Epoch(25),
        invalid_blobs: InvalidBlobsDigest([digest; 32]),
    }
}

fn says(digest: u8, signer: usize) -> InvalidBlobsCertificate {
    let Ok(signed) = InvalidBlobsCertificate::sign(about(digest), &key(signer));
    signed
}

#[test]
fn certificate_for_a_list_of_invalid_blobs_is_accepted_only_with_a_quorum_of_shards() {
    let committee = committee(&[334, 333, 333]);
    let quorum = |inputs: &[_]| judge_invalid_blobs(&committee, Threshold::Quorum, inputs);
    let tally = quorum(&[says(1, 0), says(1, 1)]).unwrap();
    assert_eq!((tally.weight, tally.needed, tally.total), (667, 667, 1000));
    assert_eq!(
        (names(&tally.signed), names(&tally.missing)),
        ("0 1".into(), "2".into())
    );
    let certificate = tally.certificate().unwrap();
    assert_eq!(certificate.signatures().len(), 2);
    assert_eq!(quorum(&[certificate]).unwrap(), tally);

    let error = quorum(&[says(1, 1), says(1, 2)]).unwrap_err();
    assert_eq!(
        error.to_string(),
        "no quorum: 666 of 1000 shards signed, 667 required; missing signatures: node 0 (334)"
    );
    assert_eq!(quorum(&[]), Err(JudgeError::NoInput));
    // The signature of a key outside of the committee has no weight.
    let error = quorum(&[says(1, 1), says(1, 7)]).unwrap_err();
    let JudgeError::InvalidBlobsUnproven(tally) = error else {
        panic!("{error:?}");
    };
    assert_eq!((tally.weight, tally.unknown.len()), (333, 1));
    assert_eq!(tally.certificate(), None);
}

#[test]
fn certificate_check_reports_a_conflict_if_nodes_sign_different_invalid_blob_lists() {
    let inputs = [says(1, 0), says(2, 1), says(2, 2)];
    let error = judge_invalid_blobs(&committee(&[1, 1, 1]), Threshold::AtLeast(2), &inputs);
    let error = error.unwrap_err();
    let JudgeError::InvalidBlobsAlarm(sides) = &error else {
        panic!("{error:?}");
    };
    let weights: Vec<u16> = sides.iter().map(|side| side.weight).collect();
    assert_eq!(weights, [2, 1]);
    assert!(
        error.to_string().contains("is signed by node 0 (1)"),
        "{error}"
    );
}

#[test]
fn invalid_blob_list_certificate_must_match_the_epoch_and_network_of_the_committee() {
    let committee = committee(&[4]);
    let (mut epoch, mut network) = (about(1), about(1));
    epoch.epoch = Epoch(26);
    network.network = snapshot_trust::Network::MAINNET;
    for (field, other) in [("epoch", epoch), ("network", network)] {
        let Ok(signed) = InvalidBlobsCertificate::sign(other, &key(0));
        let error = judge_invalid_blobs(&committee, Threshold::Quorum, &[signed]).unwrap_err();
        assert!(
            matches!(&error, JudgeError::Unfit { difference, .. } if difference.field == field),
            "{error:?}"
        );
    }
}

#[test]
fn certificates_of_invalid_blob_lists_and_of_snapshots_are_not_interchangeable() {
    let committee = committee(&[4]);
    let Ok(snapshot) = Attestation::sign(statement(4), &key(0));
    let mut taken = says(1, 0).signatures()[0];
    taken.signature = snapshot.signature;
    let forged = InvalidBlobsCertificate::new(about(1), vec![taken]).unwrap();
    let error = judge_invalid_blobs(&committee, Threshold::Quorum, &[forged]).unwrap_err();
    assert_eq!(error.to_string(), "invalid signature from node 0 (4)");

    // The signed bytes of the two kinds differ from the start, and the documents of one kind are
    // refused as the other.
    let bytes = about(1).to_bytes();
    let mut long = [0; Statement::LEN];
    long[..bytes.len()].copy_from_slice(&bytes);
    assert!(Statement::from_bytes(&long).is_err());
    assert_ne!(bytes[..3], statement(4).to_bytes()[..3]);
    assert!(Certificate::from_json(&says(1, 0).to_json()).is_err());
    assert!(InvalidBlobsCertificate::from_json(&snapshot.to_json()).is_err());
    assert!(InvalidBlobsCertificate::from_json(&Certificate::from(snapshot).to_json()).is_err());
}

#[test]
fn certificate_for_a_list_of_invalid_blobs_is_encoded_as_in_the_golden_files() {
    let list = InvalidBlobs::decode(&read("invalid-blobs/accept/typical.bin")).unwrap();
    let committee = Committee::from_json(&read("trust/committee.json")).unwrap();
    let statement = InvalidBlobsStatement::of(committee.network(), &list);
    assert_eq!(
        statement.to_bytes().as_slice(),
        read("trust/invalid-blobs-statement.bin")
    );
    let document = read("trust/invalid-blobs-certificate.json");
    let certificate = InvalidBlobsCertificate::from_json(&document).unwrap();
    assert_eq!(certificate.to_json(), document);
    assert_eq!(certificate.statement(), &statement);
    let tally = judge_invalid_blobs(&committee, Threshold::Quorum, &[certificate]).unwrap();
    assert_eq!((tally.weight, tally.needed), (7, 7));
    let Ok(signed) = InvalidBlobsCertificate::sign(statement, &key(0));
    assert_eq!(signed.signatures()[0].public_key, key(0).public_key());
}
