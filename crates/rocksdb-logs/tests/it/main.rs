//! Tests the verification of RocksDB's write-ahead logs (WALs) and manifests. This file has the
//! shared helpers, and the tests on a real node's files and on generated logs.

mod by_hand;
mod directories;
mod last_run;
mod log_writer;
mod manifests;
mod rewrite;
mod zeroes;

use std::fs;
use std::path::{Path, PathBuf};

use log_writer::{LogWriter, record_ends};
use proptest::prelude::*;
use rocksdb_logs::{
    Fault, WalError, WalSummary, WalVerifier, verify_manifest, verify_manifest_log, verify_wals,
};
use test_support::sweep;

/// The size of a block in a WAL or manifest.
const BLOCK: usize = 32 * 1024;

/// Unpacks the fixture database `name`. Returns its temporary directory and the database's path.
fn unpack(name: &str) -> (tempfile::TempDir, PathBuf) {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../snapshot-store/tests/fixtures/node-b")
        .join(format!("{name}.tar.zst"));
    let dir = tempfile::tempdir().unwrap();
    test_support::unpack(&archive, dir.path());
    let path = dir.path().join(name);
    (dir, path)
}

/// Verifies `bytes` as a single WAL with log number 7.
fn verify(bytes: &[u8]) -> Result<WalSummary, WalError> {
    verify_files(&[(7, bytes)])
}

/// Verifies consecutive WALs, each given as its log number and its contents.
fn verify_files(files: &[(u64, &[u8])]) -> Result<WalSummary, WalError> {
    let mut verifier = WalVerifier::new();
    for (number, bytes) in files {
        verifier.file(Path::new(&format!("{number:06}.log")), *number, *bytes)?;
    }
    Ok(verifier.finish())
}

/// Returns the offset and fault of a `WalError::Damaged`. Panics on any other result.
fn damage<T: std::fmt::Debug>(result: Result<T, WalError>) -> (u64, Fault) {
    match result {
        Err(WalError::Damaged { offset, fault, .. }) => (offset, fault),
        other => panic!("expected damage, got {other:?}"),
    }
}

/// Truncates `bytes` to each of the [`tried_lengths`], and returns the lengths that pass `accepts`.
fn accepted_lengths(bytes: &[u8], accepts: impl Fn(&[u8]) -> bool) -> Vec<usize> {
    tried_lengths(bytes)
        .filter(|length| accepts(&bytes[..*length]))
        .collect()
}

/// The lengths to which the tests truncate `log`. Even if `sweep` selects only a sample, the
/// lengths around the end of each record are included.
fn tried_lengths(log: &[u8]) -> impl Iterator<Item = usize> {
    let ends = record_ends(log);
    let is_near_end = move |length: usize| ends.iter().any(|end| end.abs_diff(length) <= 1);
    (0..=log.len())
        .filter(move |length| sweep::includes(*length, log.len()) || is_near_end(*length))
}

/// Flips one bit at a time. Returns the byte offset and bit number of the first flip that passes
/// `accepts`, or `None` if all flips are rejected.
fn accepted_flip(mut bytes: Vec<u8>, accepts: impl Fn(&[u8]) -> bool) -> Option<(usize, u32)> {
    let length = bytes.len();
    for at in (0..length).filter(|at| sweep::includes(*at, length)) {
        for bit in 0..8 {
            bytes[at] ^= 1 << bit;
            if accepts(&bytes) {
                return Some((at, bit));
            }
            bytes[at] ^= 1 << bit;
        }
    }
    None
}

// A real node's files.

#[test]
fn verifier_accepts_the_wal_and_manifest_of_a_real_node() {
    let (_guard, dir) = unpack("db_boundary_unflushed");
    let wals = verify_wals(&dir).unwrap();
    assert_eq!(
        (wals.files, wals.bytes, wals.batches, wals.operations),
        (1, 38_172, 201, 458)
    );
    assert_eq!(
        (wals.first_sequence, wals.last_sequence),
        (Some(2147), Some(2604))
    );
    assert_eq!((wals.unsequenced_files, wals.recycled_tails), (0, 0));
    let manifest = verify_manifest(&dir).unwrap();
    assert_eq!(manifest.path, dir.join("MANIFEST-000005"));
    assert_eq!((manifest.bytes, manifest.records), (5027, 58));
}

#[test]
fn wal_and_manifest_checks_accept_a_real_checkpoint_that_has_no_wal() {
    let (_guard, dir) = unpack("checkpoint_epoch_11");
    assert_eq!(verify_wals(&dir).unwrap(), WalSummary::default());
    assert_eq!(verify_manifest(&dir).unwrap().bytes, 5973);
}

#[test]
fn real_wal_is_rejected_after_any_bit_flip() {
    let (_guard, dir) = unpack("db_boundary_unflushed");
    let bytes = fs::read(dir.join("000022.log")).unwrap();
    assert_eq!(accepted_flip(bytes, |bytes| verify(bytes).is_ok()), None);
}

#[test]
fn real_manifest_is_rejected_after_any_bit_flip() {
    let (_guard, dir) = unpack("db_boundary_unflushed");
    let bytes = fs::read(dir.join("MANIFEST-000005")).unwrap();
    let accepts = |bytes: &[u8]| verify_manifest_log(Path::new("MANIFEST-000005"), bytes).is_ok();
    assert_eq!(accepted_flip(bytes, accepts), None);
}

#[test]
fn truncated_last_record_fails_verification_in_a_wal_but_not_in_a_manifest() {
    let (_guard, dir) = unpack("db_boundary_unflushed");
    let wal = fs::read(dir.join("000022.log")).unwrap();
    let mut ends = record_ends(&wal);
    assert_eq!((ends.len(), ends.last()), (201, Some(&wal.len())));

    let manifest = fs::read(dir.join("MANIFEST-000005")).unwrap();
    let accepts = |bytes: &[u8]| verify_manifest_log(Path::new("MANIFEST-000005"), bytes).is_ok();
    // The change that a manifest does not hold whole was never made.
    let first = record_ends(&manifest)[0];
    let accepted = accepted_lengths(&manifest, accepts);
    assert!(
        accepted
            .into_iter()
            .eq(tried_lengths(&manifest).filter(|length| *length >= first))
    );

    // Zeroes are no record, also where they are the first bytes of one that was cut.
    ends.insert(0, 0);
    let is_end = |length: &usize| {
        let end = ends.iter().rfind(|end| *end <= length).copied();
        end.is_some_and(|end| wal[end..*length].iter().all(|byte| *byte == 0))
    };
    let expected: Vec<usize> = tried_lengths(&wal).filter(is_end).collect();
    assert_eq!(
        accepted_lengths(&wal, |bytes| verify(bytes).is_ok()),
        expected
    );
}

#[test]
fn wal_verifier_rejects_an_older_wal_whose_last_writes_were_cut_off() {
    let (_guard, dir) = unpack("db_boundary_unflushed");
    let wal = fs::read(dir.join("000022.log")).unwrap();
    let mut next = LogWriter::default();
    next.batch(2605, 1, 20);
    let both = |first: &[u8]| verify_files(&[(22, first), (23, &next.bytes)]).is_ok();
    // The last two batches hold no operation, so losing them loses nothing; and without any record
    // nothing says that there was one.
    assert_eq!(accepted_lengths(&wal, both), [0, 38_134, 38_153, 38_172]);
}

#[test]
fn real_wal_with_a_zeroed_block_is_rejected() {
    let (_guard, dir) = unpack("db_boundary_unflushed");
    let path = dir.join("000022.log");
    let mut bytes = fs::read(&path).unwrap();
    bytes[..BLOCK].fill(0);
    fs::write(&path, &bytes).unwrap();
    let error = verify_wals(&dir).unwrap_err();
    assert_eq!(
        error.to_string(),
        format!(
            "{} is corrupt at byte 0: zeroes instead of a record",
            path.display()
        )
    );
}

// Generated logs.

proptest! {
    #[test]
    fn wal_verifier_rejects_a_wal_after_a_random_byte_is_changed(
        lengths in prop::collection::vec(prop_oneof![0..300_usize, 32_000..33_000_usize], 1..30),
        recyclable: bool,
        at: prop::sample::Index,
        xor in 1..=255_u8,
    ) {
        let mut writer = LogWriter { number: recyclable.then_some(7), ..LogWriter::default() };
        for (index, length) in lengths.iter().enumerate() {
            writer.batch(index as u64, 1, *length);
        }
        let mut bytes = writer.bytes;
        let summary = verify(&bytes).unwrap();
        prop_assert_eq!(summary.operations, lengths.len() as u64);
        prop_assert_eq!(summary.bytes, bytes.len() as u64);
        let at = at.index(bytes.len());
        bytes[at] ^= xor;
        prop_assert!(verify(&bytes).is_err(), "byte {} of {}", at, bytes.len());
    }
}
