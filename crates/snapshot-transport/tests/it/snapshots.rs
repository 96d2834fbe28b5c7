//! Generates test snapshots, each with the catalog, metadata and certificate that a store serves.

use std::io::Write as _;
use std::num::NonZeroUsize;
use std::sync::OnceLock;

use snapshot_file::{
    Progress, SnapshotSummary, encode_blob, statement_versioned, verify_file_versioned,
};
use snapshot_format::{BlobId, Epoch, EventId, Versioned};
use snapshot_transport::{CATALOG, Catalog, CatalogEntry, Files as Names, Proof};
use snapshot_trust::{
    Attestation, Certificate, Committee, Member, Network, SecretKey, ShardCount, Signer as _,
    Threshold,
};
pub(crate) use test_support::rows::header;

use crate::server::Files;

/// With few shards, even a small snapshot spans several rows of the erasure-coding matrix, and is
/// downloaded in several pieces.
const SHARDS: u16 = 100;

/// The index of the first event after each test snapshot.
pub(crate) const NEXT_EVENT: u64 = header(Epoch(0)).next_event_index;

/// The event at which each snapshot was taken.
pub(crate) const EVENT: EventId = header(Epoch(0)).event_id;

/// A snapshot from [`make`], with the blob ID and the committee that can verify it.
pub(crate) struct Made {
    pub(crate) bytes: Vec<u8>,
    pub(crate) blob_id: BlobId,
    pub(crate) committee: Committee,
    /// The files of a store with this snapshot.
    pub(crate) files: Files,
}

/// The default snapshot, which is generated once and shared. Its download takes several requests.
pub(crate) fn made() -> &'static Made {
    static MADE: OnceLock<Made> = OnceLock::new();
    MADE.get_or_init(|| make(9, 90_000))
}

pub(crate) fn shards() -> ShardCount {
    ShardCount::new(SHARDS).expect("a possible number")
}

impl Made {
    /// A proof that accepts only this snapshot's blob ID.
    pub(crate) fn pinned(&self) -> Proof {
        Proof::BlobId {
            blob_id: self.blob_id,
            shards: shards(),
        }
    }

    /// A proof that requires a certificate from this snapshot's committee.
    pub(crate) fn certified(&self) -> Proof {
        Proof::Certificate {
            committees: vec![self.committee.clone()],
            threshold: Threshold::Quorum,
        }
    }
}

/// Generates a certified snapshot of `epoch` with `rows` storage pools.
pub(crate) fn make(epoch: u32, rows: u32) -> Made {
    let epoch = Epoch(epoch);
    let bytes = test_support::rows::snapshot(epoch, rows);
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.write_all(&bytes).expect("written");

    let progress = Progress::new();
    let summary = verify_file_versioned(file.path(), &progress).expect("a sound snapshot");
    let scratch = std::env::temp_dir();
    let threads = NonZeroUsize::MIN;
    let metadata = encode_blob(file.as_file(), shards(), &scratch, threads, &progress);
    let metadata = metadata.expect("encoded");
    let (certificate, committee) = certify(&summary, &metadata);

    let mut catalog = Catalog::default();
    catalog.insert(CatalogEntry {
        epoch,
        size: bytes.len() as u64,
        blob_id: metadata.blob_id(),
        n_shards: SHARDS,
        certified: true,
    });
    let names = Names::of(epoch);
    let files = Files::from([
        (CATALOG.to_owned(), catalog.to_json()),
        (names.snapshot, bytes.clone()),
        (names.metadata, metadata.to_bytes()),
        (names.certificate, certificate.to_json()),
    ]);
    Made {
        bytes,
        blob_id: metadata.blob_id(),
        committee,
        files,
    }
}

/// Signs a snapshot. Returns the certificate, and a committee in which the signer holds all shards.
fn certify(
    summary: &Versioned<SnapshotSummary>,
    metadata: &snapshot_trust::BlobMetadata,
) -> (Certificate, Committee) {
    let key =
        SecretKey::from_key_file(b"BBlm7tRefoPuaKoVoxVtnUBBDCfy+BGPREM8B6oSkOEj").expect("a key");
    let statement = statement_versioned(Network::MAINNET, summary, metadata);
    let attestation = Attestation::sign(statement, &key).expect("signed");
    let member = Member {
        name: "the only one".to_owned(),
        public_key: key.public_key(),
        weight: SHARDS,
    };
    let epoch = summary.header.epoch();
    let committee = Committee::new(Network::MAINNET, epoch, SHARDS, vec![member]);
    (attestation.into(), committee.expect("a committee"))
}
