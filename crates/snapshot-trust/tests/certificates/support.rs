//! Keys, committees and statements for tests.
//!
//! A *statement* describes a snapshot file, and a *certificate* is a statement with the signatures
//! of nodes. A node's *weight* is its number of shards. Test nodes are numbered from 0.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use snapshot_format::{Digest, Epoch, Framing, ObjectId};
use snapshot_trust::{
    Attestation, Certificate, Committee, EncodingType, KeyedSignature, Member, Network, RootHash,
    SecretKey, Signer as _, Statement,
};

/// A network that is neither Mainnet nor Testnet.
pub(crate) const NETWORK: Network = Network::new(ObjectId::new([7; 32]));

/// The first byte of a decoded key file, which names the signature scheme.
const BLS_SCHEME: u8 = 4;

/// The contents of a key file whose secret key is the big-endian `number`.
pub(crate) fn key_file(number: [u8; 32]) -> String {
    STANDARD.encode([&[BLS_SCHEME], number.as_slice()].concat())
}

/// The key of node `index`.
pub(crate) fn key(index: usize) -> SecretKey {
    let mut number = [0; 32];
    number[24..].copy_from_slice(&(index as u64 + 1).to_be_bytes());
    SecretKey::from_key_file(key_file(number).as_bytes()).unwrap()
}

/// The statement of an honest node about a file that is encoded for `n_shards`.
pub(crate) fn statement(n_shards: u16) -> Statement {
    Statement {
        network: NETWORK,
        epoch: Epoch(25),
        framing: Framing::Counted,
        version: 1,
        size: 223_346_688,
        digest: Digest(0x0123_4567_89ab_cdef),
        encoding_type: EncodingType::Rs2,
        n_shards,
        root_hash: RootHash::new([3; 32]),
    }
}

/// Returns a copy of `statement` with `change` applied.
pub(crate) fn with(mut statement: Statement, change: impl FnOnce(&mut Statement)) -> Statement {
    change(&mut statement);
    statement
}

/// A statement that conflicts with [`statement`]: it has the same epoch, but different hashes.
pub(crate) fn other_statement(n_shards: u16) -> Statement {
    with(statement(n_shards), |other| {
        other.digest = Digest(1);
        other.root_hash = RootHash::new([4; 32]);
    })
}

pub(crate) fn members(weights: &[u16]) -> Vec<Member> {
    let members = weights.iter().enumerate().map(|(index, weight)| Member {
        name: format!("node {index}"),
        public_key: key(index).public_key(),
        weight: *weight,
    });
    members.collect()
}

/// A committee of nodes 0, 1, ... with these weights.
pub(crate) fn committee(weights: &[u16]) -> Committee {
    let n_shards = weights.iter().sum();
    Committee::new(NETWORK, Epoch(25), n_shards, members(weights)).unwrap()
}

/// A certificate with the signatures of these nodes.
pub(crate) fn certificate(statement: Statement, signers: &[usize]) -> Certificate {
    let signatures = signers.iter().map(|index| signature(statement, *index));
    Certificate::new(statement, signatures.collect()).unwrap()
}

pub(crate) fn signature(statement: Statement, signer: usize) -> KeyedSignature {
    let Ok(attestation) = Attestation::sign(statement, &key(signer));
    KeyedSignature {
        public_key: attestation.public_key,
        signature: attestation.signature,
    }
}

/// The sorted names of `members` without the prefix `node `, such as `0 2`.
pub(crate) fn names<'a>(members: impl IntoIterator<Item = &'a Member>) -> String {
    let names = members.into_iter().map(|member| &member.name);
    let mut numbers: Vec<&str> = names
        .map(|name| name.strip_prefix("node ").unwrap())
        .collect();
    numbers.sort_unstable();
    numbers.join(" ")
}
