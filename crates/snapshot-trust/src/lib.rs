//! Proves that a snapshot is genuine, by its Walrus blob ID and by the signatures of storage nodes.
//!
//! A digest shows that two files are equal, but not who made them. A [`Certificate`] does: it has a
//! [`Statement`] about a snapshot file and the signatures of storage nodes. [`judge`] counts the
//! shards of the signers, according to a [`Committee`] that the operator supplies. `docs/trust.md`
//! describes the documents, the signed bytes and the threat model.
//!
//! Everything is a pure function: no files, sockets, clocks or threads. Signatures need the feature
//! `bls`, which is on by default. Without it, the crate only reads and writes documents and
//! computes blob IDs.
//!
//! A running node implements [`Signer`] for the key that it has already loaded. Other programs can
//! read the node's key file into a [`SecretKey`]. This example signs a statement, which gives an
//! [`Attestation`], and then verifies it:
//!
//! ```
//! # #[cfg(feature = "bls")] {
//! use snapshot_format::{Digest, Epoch, Framing};
//! use snapshot_trust::{
//!     Attestation, Certificate, Committee, EncodingType, Member, Network, RootHash, SecretKey,
//!     Signer as _,
//!     Statement, Threshold, judge,
//! };
//!
//! let key = SecretKey::from_key_file(b"BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj")?;
//! // A node makes a statement about the snapshot that it wrote.
//! let statement = Statement {
//!     network: Network::MAINNET,
//!     epoch: Epoch(25),
//!     framing: Framing::Counted,
//!     version: 1,
//!     size: 223_346_688,
//!     digest: Digest(0x0123_4567_89ab_cdef),
//!     encoding_type: EncodingType::Rs2,
//!     n_shards: 1000,
//!     root_hash: RootHash::new([7; 32]),
//! };
//! let attestation = Attestation::sign(statement, &key)?;
//!
//! // Anybody with the attestation and the committee can judge it.
//! let member = Member { name: "node 0".into(), public_key: key.public_key(), weight: 1000 };
//! let committee = Committee::new(Network::MAINNET, Epoch(25), 1000, vec![member])?;
//! let tally = judge(&committee, Threshold::Quorum, &[Certificate::from(attestation)])?;
//! // The statement is proven. The caller still compares it with the file at hand.
//! assert!(tally.support.statement.differences(&statement).is_empty());
//! # }
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![warn(clippy::indexing_slicing, clippy::unwrap_used, clippy::panic)]

mod blob;
#[cfg(feature = "bls")]
mod bls;
mod bytes;
mod certificate;
pub mod chain;
mod committee;
mod document;
#[cfg(feature = "bls")]
mod judge;
mod statement;

pub use blob::{
    BlobEncoder, BlobMetadata, BlobTooLarge, EncodeError, EncodingType, MetadataError, PairHashes,
    ReadAt, RowError, RowVerifier, ShardCount, Spill, UnsupportedShardCount, blob_id_of,
};
#[cfg(feature = "bls")]
pub use bls::{KeyFileError, SecretKey, SignatureError};
pub use bytes::{PublicKey, RootHash, Signature, Signer};
pub use certificate::{
    Attestation, Certificate, CertificateError, InvalidBlobsCertificate, KeyedSignature,
};
pub use committee::{Committee, CommitteeError, Member, Threshold, ThresholdError};
pub use document::{DocumentError, MAX_DOCUMENT};
#[cfg(feature = "bls")]
pub use judge::{
    Alarm, BadSignature, InvalidBlobsTally, JudgeError, Support, Tally, judge, judge_invalid_blobs,
};
pub use statement::{Difference, InvalidBlobsStatement, Network, Statement, StatementError};
