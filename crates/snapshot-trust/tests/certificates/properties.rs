//! Compares `judge` with a simple count, for random committees and inputs.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use proptest::prelude::*;
use proptest::sample::subsequence;
use snapshot_format::{Digest, Epoch, Framing, ObjectId};
use snapshot_trust::{
    Certificate, EncodingType, JudgeError, KeyedSignature, Network, RootHash, Statement, Threshold,
    judge,
};

use crate::support::{committee, signature, statement};

/// Number of nodes that may sign. The first `MEMBERS` of them are in the committee.
const SIGNERS: usize = 8;
const MEMBERS: usize = 6;

/// The signature of each node, made once because signing is slow.
static SIGNATURES: LazyLock<Vec<KeyedSignature>> = LazyLock::new(|| {
    (0..SIGNERS)
        .map(|signer| signature(statement(100), signer))
        .collect()
});

/// Weights of the members that add up to 100.
fn weights() -> impl Strategy<Value = Vec<u16>> {
    let cuts = subsequence((1..100).collect::<Vec<u16>>(), MEMBERS - 1);
    cuts.prop_map(|cuts| {
        let ends = cuts.iter().copied().chain([100]);
        let starts = [0].into_iter().chain(cuts.iter().copied());
        starts.zip(ends).map(|(start, end)| end - start).collect()
    })
}

/// The signers of up to three certificates.
fn inputs() -> impl Strategy<Value = Vec<Vec<usize>>> {
    let signers = subsequence((0..SIGNERS).collect::<Vec<_>>(), 0..=SIGNERS);
    proptest::collection::vec(signers, 1..4)
}

fn certificate(signers: &[usize]) -> Certificate {
    let signatures = signers.iter().map(|signer| SIGNATURES[*signer]);
    Certificate::new(statement(100), signatures.collect()).unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn random_certificates_are_accepted_exactly_if_their_signers_hold_a_quorum_of_shards(
        weights in weights(),
        inputs in inputs(),
    ) {
        let committee = committee(&weights);
        let certificates: Vec<Certificate> =
            inputs.iter().map(|signers| certificate(signers)).collect();
        let signers: BTreeSet<usize> = inputs.into_iter().flatten().collect();
        let members: Vec<usize> =
            signers.iter().copied().filter(|signer| *signer < MEMBERS).collect();
        let weight: u16 = members.iter().map(|member| weights[*member]).sum();
        match judge(&committee, Threshold::Quorum, &certificates) {
            Ok(tally) => {
                prop_assert!(weight >= 67);
                let merged = tally.certificate().unwrap();
                prop_assert_eq!(&merged, &certificate(&members));
                // Judging the merged certificate together with the inputs changes nothing.
                let reversed: Vec<Certificate> =
                    certificates.into_iter().rev().chain([merged.clone()]).collect();
                let again = judge(&committee, Threshold::Quorum, &reversed).unwrap();
                prop_assert_eq!(again.certificate(), Some(merged));
            }
            Err(JudgeError::NoQuorum(tally)) => {
                prop_assert!(weight < 67);
                prop_assert_eq!(tally.support.weight, weight);
                prop_assert_eq!(tally.support.unknown.len(), signers.len() - members.len());
                let missing: u16 = tally.missing.iter().map(|member| member.weight).sum();
                prop_assert_eq!(missing, 100 - weight);
            }
            Err(other) => prop_assert!(false, "{}", other),
        }
    }

    #[test]
    fn attestation_payload_round_trips_as_bytes_and_as_json(
        (network, root_hash) in any::<([u8; 32], [u8; 32])>(),
        (epoch, version, size, digest) in any::<(u32, u32, u64, u64)>(),
        is_sealed in any::<bool>(),
        n_shards in 4..=u16::MAX,
    ) {
        let statement = Statement {
            network: Network::new(ObjectId::new(network)),
            epoch: Epoch(epoch),
            framing: if is_sealed { Framing::Sealed } else { Framing::Counted },
            version,
            size,
            digest: Digest(digest),
            encoding_type: EncodingType::Rs2,
            n_shards,
            root_hash: RootHash::new(root_hash),
        };
        prop_assert_eq!(Statement::from_bytes(&statement.to_bytes()).unwrap(), statement);
        let document = serde_json::to_string(&statement).unwrap();
        prop_assert_eq!(serde_json::from_str::<Statement>(&document).unwrap(), statement);
    }

    #[test]
    fn parsers_for_certificates_committees_and_secret_keys_reject_random_bytes(
        bytes in any::<Vec<u8>>(),
        text in any::<String>(),
    ) {
        for document in [bytes.as_slice(), text.as_bytes()] {
            prop_assert!(Certificate::from_json(document).is_err());
            prop_assert!(snapshot_trust::Committee::from_json(document).is_err());
            prop_assert!(snapshot_trust::SecretKey::from_key_file(document).is_err());
        }
    }
}
