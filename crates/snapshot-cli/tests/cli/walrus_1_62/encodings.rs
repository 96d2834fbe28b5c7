//! A real node's database, in which some blobs have an encoding, as a later Walrus can record it.

use std::fs;

use node_tables::merge::BlobInfoOperand;
use node_tables::{BlobInfo, ColumnFamily};
use serde_json::json;
use snapshot_format::{BlobId, InvalidBlobs};

use super::Logged;
use super::databases::{merge, restore, stopped_node};
use crate::support::contents;
use crate::support::real_node::Host;

/// The operand `RecordEncoding`, with the first index that Walrus does not use yet.
const RECORD_ENCODING: [u8; 2] = [7, 2];

/// Where the database has a blob's encoding.
#[derive(Clone, Copy, Debug)]
enum Stored {
    AsOperand,
    InRow,
}

const BOTH_FORMS: [Stored; 2] = [Stored::AsOperand, Stored::InRow];

fn record_encoding(host: &Host, blob_id: &str, stored: Stored) {
    merge(host, blob_id, &RECORD_ENCODING);
    if matches!(stored, Stored::AsOperand) {
        return;
    }

    let blob_id: BlobId = blob_id.parse().expect("a blob ID");
    let node = host.open("db");
    let aggregate = node.cf_handle(ColumnFamily::AggregateBlobInfo.name());
    let aggregate = aggregate.expect("open");
    let row = node.get_cf(aggregate, blob_id.as_bytes()).expect("merged");
    let row = row.expect("a row");
    assert!(matches!(BlobInfo::decode(&row), Ok(BlobInfo::V3(_))));
    node.put_cf(aggregate, blob_id.as_bytes(), row)
        .expect("written");
}

/// The ID of a blob that the node has marked as invalid.
fn invalid_blob(host: &Host) -> String {
    let list = fs::read(host.path("db/blob_info_snapshots/snapshot_epoch_6.invalid-blobs"));
    let list = InvalidBlobs::decode(&list.expect("a fixture")).expect("a list");
    list.blobs()[0].blob_id.to_string()
}

/// The ID of a certified blob.
fn valid_blob() -> String {
    Logged::of(5).blob_id
}

#[test]
fn encodings_in_a_database_change_the_result_of_no_command_that_reads_it() {
    let results = |host: &Host| {
        let reference = format!("6 {}", Logged::of(6).blob_id);
        fs::write(host.path("reference"), reference).expect("written");
        let status = "status --json --config node.yaml --reference reference --n-shards 13";
        let report = host.run(&format!("{status} --state state")).exits(0).json();
        assert_eq!(report["status"], "agrees", "{report}");
        assert_eq!(report["problems"], json!([]), "{report}");

        host.run("invalid-blobs db --snapshot node.bin -o list")
            .exits(0);
        let list = fs::read(host.path("list")).expect("written");
        let checked = host.run("check db").exits(0).text();
        let digests = host.run("digest db --format-version 2").exits(0).text();
        (report["warnings"].clone(), list, checked, digests)
    };
    let expected = results(&stopped_node());

    for stored in BOTH_FORMS {
        let host = stopped_node();
        record_encoding(&host, &valid_blob(), stored);
        record_encoding(&host, &invalid_blob(&host), stored);
        assert_eq!(results(&host), expected, "{stored:?}");
    }
}

#[test]
fn missing_metadata_check_lists_a_blob_with_an_encoding() {
    let host = stopped_node();
    record_encoding(&host, &valid_blob(), Stored::InRow);
    host.run("check db --missing-metadata").exits(0);

    let clear_flag = BlobInfoOperand::MarkMetadataStored(false);
    merge(&host, &valid_blob(), &clear_flag.encode());
    let listed = host.run("check db --missing-metadata").exits(1).text();
    assert_eq!(listed.trim_end(), valid_blob());
}

#[test]
fn repair_refuses_a_database_with_an_encoding_because_no_snapshot_has_it() {
    for stored in BOTH_FORMS {
        for is_invalid in [false, true] {
            let host = stopped_node();
            let blob_id = if is_invalid {
                invalid_blob(&host)
            } else {
                valid_blob()
            };
            record_encoding(&host, &blob_id, stored);
            host.run("publish node.bin --to store --n-shards 13")
                .exits(0);
            let before = contents(&host.path("db"));

            let words = ["than RS2", "upgrade this program"];
            restore(&host, "--db db --replace-tables").refused(3, &words);
            let bootstrap = "bootstrap --peer store --db db --replace-tables --n-shards 13";
            host.run(&format!("{bootstrap} --first-available-event 1"))
                .refused(3, &words);
            assert!(contents(&host.path("db")) == before, "{stored:?}");
        }
    }
}
