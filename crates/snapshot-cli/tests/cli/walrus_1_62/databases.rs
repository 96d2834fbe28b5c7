//! The checkpoints of a real node, and the database of another one that was stopped in epoch 6.

use std::fs;

use node_tables::ColumnFamily;
use node_tables::merge::BlobInfoOperand;
use snapshot_format::BlobId;

use super::{Logged, recorded};
use crate::support::real_node::Host;
use crate::support::{Outcome, command, names};

const LIST_MISSING: &str = "check db --missing-metadata";
const NO_LIST: &str = "no list of invalid blobs";

/// A host with the stopped node's database `db`, and its snapshot as `node.bin`.
pub(super) fn stopped_node() -> Host {
    let host = Host::without_peer(1);
    test_support::unpack(&recorded("stopped-epoch-6.tar.zst"), &host.path(""));
    fs::write(host.path("node.bin"), Logged::of(6).bytes()).expect("written");
    host
}

/// Restores `node.bin`, which its logged blob ID verifies.
pub(super) fn restore(host: &Host, options: &str) -> Outcome {
    let proof = format!("--expect-blob-id={} --n-shards 13", Logged::of(6).blob_id);
    host.run(&format!("restore node.bin {proof} {options}"))
}

/// Writes an operand into the row of a blob, as the node does.
pub(super) fn merge(host: &Host, blob_id: &str, operand: &[u8]) {
    let blob_id: BlobId = blob_id.parse().expect("a blob ID");
    let node = host.open("db");
    let aggregate = node.cf_handle(ColumnFamily::AggregateBlobInfo.name());
    node.merge_cf(aggregate.expect("open"), blob_id.as_bytes(), operand)
        .expect("written");
}

#[test]
fn create_gives_a_real_nodes_file_from_its_checkpoint_in_both_format_versions() {
    for (epoch, version) in [(6, 1), (14, 2)] {
        let logged = Logged::of(epoch);
        assert_eq!(logged.version, version);
        let dir = logged.in_directory();
        let checkpoint = format!("checkpoint_epoch_{epoch}");
        test_support::unpack(&recorded(&format!("{checkpoint}.tar.zst")), dir.path());

        let create = format!("create {checkpoint} --framing counted -o ours.bin");
        let outcome = command(dir.path(), &create).exits(0);
        assert!(!outcome.stderr.contains("warning"), "{outcome:?}");
        let ours = fs::read(dir.path().join("ours.bin")).expect("written");
        assert!(ours == logged.bytes(), "epoch {epoch}");
    }
}

#[test]
fn missing_metadata_check_skips_only_the_snapshot_that_a_real_node_has_just_stored() {
    let host = stopped_node();
    let outcome = host.run(LIST_MISSING).exits(0);
    assert_eq!(outcome.text(), "");
    assert!(!outcome.stderr.contains("warning"), "{outcome:?}");

    // The snapshot of the previous epoch is a certified blob like any other.
    let previous = Logged::of(5).blob_id;
    let clear_flag = BlobInfoOperand::MarkMetadataStored(false);
    merge(&host, &previous, &clear_flag.encode());
    let listed = host.run(LIST_MISSING).exits(1).text();
    assert_eq!(listed, format!("{previous}\n"));
}

#[test]
fn missing_metadata_check_skips_no_blob_if_the_record_of_the_snapshot_is_unknown() {
    let host = stopped_node();
    let own = Logged::of(6).blob_id;
    let blob_id: BlobId = own.parse().expect("a blob ID");
    let newer_record = [&[1, 6, 0, 0, 0][..], blob_id.as_bytes()].concat();
    host.put("db", "blob_info_snapshot_publication", b"", &newer_record);

    assert_eq!(host.run(LIST_MISSING).exits(1).text(), format!("{own}\n"));
}

#[test]
fn repeated_repair_asks_for_a_list_of_invalid_blobs_only_if_the_node_may_lack_marks() {
    let host = stopped_node();
    let asks_for_list = |options: &str| {
        let outcome = restore(&host, options).exits(0);
        (outcome.text() + &outcome.stderr).contains(NO_LIST)
    };

    // The node has handled every event before the snapshot, so it has all marks.
    assert!(!asks_for_list("--db db --replace-tables"));
    assert!(!asks_for_list("--db db --replace-tables"));

    assert!(asks_for_list("--db new"));
    assert!(asks_for_list("--db new --replace-tables"));

    // Early releases wrote no record of a restore, so the cursor may have skipped some marks.
    fs::remove_dir_all(host.path("db/blob_info_snapshots")).expect("removed");
    for name in names(&host.path("db")) {
        if name.starts_with("TABLES_ORIGIN") {
            fs::remove_file(host.path("db").join(name)).expect("removed");
        }
    }
    assert!(asks_for_list("--db db --replace-tables"));
}
