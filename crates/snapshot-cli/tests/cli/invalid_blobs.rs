//! Lists of invalid blobs as files: recognised by every command, signed and certified, and never
//! taken for a snapshot.

use std::fs;

use snapshot_format::{BlobId, Epoch, EventId, InvalidBlob, InvalidBlobs, TransactionDigest};

#[cfg(feature = "transport")]
use crate::common::fixture;
use crate::common::{TempDir, command, temp_dir};
use crate::trust::attested;

/// A list of one blob, for the snapshot of `epoch`.
pub(crate) fn list(epoch: u32) -> InvalidBlobs {
    let blob = InvalidBlob {
        blob_id: BlobId::new([7; 32]),
        epoch: Epoch(3),
        event_id: EventId {
            tx_digest: TransactionDigest::new([8; 32]),
            event_seq: 1,
        },
    };
    InvalidBlobs::new(Epoch(epoch), vec![blob]).expect("a list")
}

/// The keys and documents of [`attested`], with the lists `list` of epoch 11 and `other` of
/// epoch 12.
fn prepared() -> TempDir {
    let dir = temp_dir();
    attested(dir.path());
    fs::write(dir.path().join("list"), list(11).encode()).expect("written");
    fs::write(dir.path().join("other"), list(12).encode()).expect("written");
    dir
}

#[test]
fn a_list_is_told_from_a_snapshot_by_its_first_bytes() {
    let dir = prepared();
    let dir = dir.path();
    let digest = list(11).digest().to_string();
    let text = command(dir, "digest list").exits(0).text();
    assert_eq!(text, format!("{digest}  -  11  list\n"));
    let text = command(dir, "digest --files list").exits(0).text();
    assert_eq!(text, format!("{digest}  list\n"));
    let text = command(dir, "verify list").exits(0).text();
    assert!(
        text.starts_with("list: ok, ") && text.contains(&digest),
        "{text}"
    );
    let text = command(dir, "inspect list").exits(0).text();
    assert!(
        text.contains(&digest) && text.contains("found invalid in epoch 3"),
        "{text}"
    );

    // Commands on rows say what it is.
    for line in [
        "diff list c.bin",
        "get list --blob-id BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc",
        "dump list",
        "convert list -o x.bin --without-digest",
    ] {
        command(dir, line).refused(3, &["list is a list of invalid blobs, not a snapshot"]);
    }
}

#[test]
fn damaged_and_unexpected_lists_are_refused() {
    let dir = prepared();
    let dir = dir.path();
    let digest = list(11).digest().to_string();
    command(
        dir,
        &format!("verify list --expect-invalid-blobs {digest} --expect-epoch 11"),
    )
    .exits(0);
    command(
        dir,
        &format!("verify other --expect-invalid-blobs {digest}"),
    )
    .refused(1, &[&digest]);
    command(dir, "verify list --expect-epoch 12").refused(1, &["epoch is 11"]);
    // The digest of one kind says nothing of the other.
    command(dir, &format!("verify list --expect-content {digest}"))
        .refused(1, &["--expect-invalid-blobs"]);
    command(
        dir,
        &format!("verify c.bin --expect-invalid-blobs {digest}"),
    )
    .refused(1, &["not a list of invalid blobs"]);

    let mut bytes = list(11).encode();
    bytes[40] ^= 1;
    fs::write(dir.join("damaged"), bytes).expect("written");
    command(dir, "verify damaged").refused(1, &["damaged", "byte 96", "the bytes have"]);
    command(dir, "digest damaged").refused(3, &["damaged"]);
}

#[test]
fn lists_of_one_epoch_are_compared() {
    let dir = prepared();
    let dir = dir.path();
    fs::copy(dir.join("list"), dir.join("same")).expect("copied");
    command(dir, "digest list same other").exits(0);
    let empty = InvalidBlobs::new(Epoch(11), Vec::new()).expect("a list");
    fs::write(dir.join("empty"), empty.encode()).expect("written");
    command(dir, "digest list empty").refused(1, &["of epoch 11 differ", "empty"]);
}

#[test]
fn a_quorum_certifies_a_list_and_neither_kind_passes_for_the_other() {
    let dir = prepared();
    let dir = dir.path();
    for key in 0..2 {
        let line = format!("attest list --key k{key} --network testnet -o l{key}.json");
        let text = command(dir, &line).exits(0).text();
        assert!(
            text.starts_with("signed the invalid blobs of epoch 11, "),
            "{text}"
        );
    }
    command(dir, "certify l1.json --committee committee.json -o no.json")
        .refused(1, &["3 of 10 shards", "missing signatures: node 0 (4)"]);
    let certify = "certify l0.json l1.json --committee committee.json -o list.json";
    let text = command(dir, certify).exits(0).text();
    assert!(
        text.contains("signed by 7 shards: node 1 (3), node 0 (4)"),
        "{text}"
    );

    let by = "--certificate list.json --committee committee.json";
    let text = command(dir, &format!("verify list {by}")).exits(0).text();
    assert!(text.starts_with("list: ok (certified), "), "{text}");
    command(dir, &format!("verify other {by}")).refused(1, &["epoch is 12, expected 11"]);
    command(dir, &format!("verify c.bin {by}")).refused(1, &["not a list of invalid blobs"]);

    command(
        dir,
        "certify a0.json a1.json --committee committee.json -o c.json",
    )
    .exits(0);
    let by = "--certificate c.json --committee committee.json";
    command(dir, &format!("verify c.bin {by}")).exits(0);
    command(dir, &format!("verify list {by}")).refused(1, &["not a snapshot"]);
    // Signatures of both kinds do not add up.
    for files in ["a0.json l1.json", "l0.json a1.json"] {
        let line = format!("certify {files} --committee committee.json -o no.json");
        command(dir, &line).refused(3, &[", not a certificate of"]);
    }
    assert!(!dir.join("no.json").exists());
}

#[test]
#[cfg(feature = "transport")]
fn a_list_is_published_and_fetched_with_its_snapshot() {
    let dir = prepared();
    let dir = dir.path();
    fs::create_dir(dir.join("store")).expect("created");
    fs::copy(dir.join("list"), dir.join("c.invalid-blobs")).expect("copied");
    let publish = "publish c.bin --n-shards 10 --to store";
    let published = command(dir, publish).exits(0);
    let (text, warned) = (published.text(), published.stderr);
    assert!(warned.contains("to another network"), "{warned}");
    assert!(
        text.contains("11/snapshot_epoch_11.invalid-blobs"),
        "{text}"
    );
    let text = command(dir, publish).exits(0).text();
    assert!(text.contains("already up to date"), "{text}");
    // Another list is not replaced, nor one of another epoch sent.
    let other = InvalidBlobs::new(Epoch(11), Vec::new()).expect("a list");
    fs::write(dir.join("empty"), other.encode()).expect("written");
    command(dir, &format!("{publish} --invalid-blobs empty"))
        .refused(1, &["different list of invalid blobs", "--force"]);
    command(dir, &format!("{publish} --invalid-blobs other")).refused(1, &["epoch is 12"]);

    let fetch = "fetch --from store -o new.bin --n-shards 10 --expect-blob-id \
                 T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U";
    let fetched = command(dir, fetch).exits(0);
    assert!(
        fetched.stderr.contains("invalid blobs is unverified"),
        "{}",
        fetched.stderr
    );
    let read = |name: &str| fs::read(dir.join(name)).expect("a file");
    assert_eq!(read("new.invalid-blobs"), read("list"));
    assert_eq!(
        read("new.bin"),
        fs::read(fixture("counted.bin")).expect("a fixture")
    );
    let digest = list(11).digest();
    command(dir, &format!("{fetch} --expect-invalid-blobs {digest}")).exits(0);
    // The list of an earlier snapshot is in the way, and the new snapshot is written all the same.
    fs::write(dir.join("new.invalid-blobs"), other.encode()).expect("written");
    fs::remove_file(dir.join("new.bin")).expect("fetched");
    command(dir, fetch).refused(3, &["new.bin is complete", "--force"]);
    assert!(dir.join("new.bin").exists());
    fs::remove_file(dir.join("new.invalid-blobs")).expect("written");
    let digest = other.digest();
    command(dir, &format!("{fetch} --expect-invalid-blobs {digest}")).refused(3, &["epoch 11"]);
}
