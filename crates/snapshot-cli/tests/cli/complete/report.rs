//! `report`: the page itself, what it loads (nothing), what it says of sound and of broken inputs,
//! and that a browser shows it.

use std::fs;

use serde_json::json;

use crate::common::{checkpoint, fixture, temp_dir};
use crate::complete::support::make_large_database;
use crate::report::{page, report, rows, variant, well_formed, with_fixture};
use crate::verify::write_chunk;

#[test]
fn a_checkpoint_s_page_has_the_numbers_of_its_snapshot_s() {
    let dir = with_fixture();
    let db = checkpoint(dir.path());
    let data = |path: &str| {
        let mut json = report(dir.path(), &[path, "--json", "--force"])
            .exits(0)
            .json();
        json["snapshots"][0]["overview"].take()
    };
    let from_file = data("sealed.bin");
    assert_eq!(data(db.to_str().expect("UTF-8")), from_file);
    insta::assert_snapshot!(
        "report_overview",
        serde_json::to_string_pretty(&from_file).expect("JSON")
    );
}

#[test]
fn who_differs_is_named_with_the_rows_and_the_cause() {
    let dir = with_fixture();
    fs::write(dir.path().join("less.bin"), variant(11, Some(100))).expect("written");
    fs::copy(dir.path().join("sealed.bin"), dir.path().join("copy.bin")).expect("copied");
    let args = ["sealed.bin", "less.bin", "copy.bin"];
    let json = report(dir.path(), &[&args[..], &["--json"]].concat())
        .exits(1)
        .json();
    assert_eq!(json["verdict"], "bad");
    let comparison = &json["comparisons"][0];
    let divergence = &comparison["divergence"];
    assert_eq!(divergence["groups"], json!([[0, 2], [1]]));
    let differing = |table: &str| {
        divergence["differing"][table]
            .as_array()
            .map_or(0, Vec::len)
    };
    let tables = [
        "per_object_blob_info",
        "per_object_pooled_blob_info",
        "storage_pool_info",
    ];
    assert_eq!(tables.map(differing), [1, 0, 0]);
    assert_eq!(comparison["majority"], true);
    let text = "less.bin differs from the other 2, which have the same rows";
    assert_eq!(comparison["check"]["text"], text);
    let pair = &comparison["differences"][0];
    assert_eq!((&pair["a"], &pair["b"]), (&json!(0), &json!(1)));
    let key = rows()[100].0.to_string();
    assert_eq!(pair["suspicious"]["first"][0]["key"], key);
    assert_eq!(pair["suspicious"]["first"][0]["change"], "only_in_a");
    let page = page(dir.path());
    well_formed(&page);
    assert_eq!(page.matches("class=\"differs\"").count(), 1);
    for word in [
        text,
        &key,
        "only in <b>sealed.bin</b>: ",
        "badge good",
        "badge bad",
    ] {
        assert!(page.contains(word), "no `{word}`");
    }
}

#[test]
fn the_same_rows_agree_whatever_the_file() {
    let dir = with_fixture();
    fs::copy(fixture("counted.bin"), dir.path().join("counted.bin")).expect("copied");
    let db = checkpoint(dir.path());
    let args = ["sealed.bin", "counted.bin", db.to_str().expect("UTF-8")];
    let text = report(dir.path(), &args).exits(0).text();
    assert!(text.contains("\nverdict: healthy\n"), "{text}");
    let page = page(dir.path());
    well_formed(&page);
    assert!(page.contains("all 3 snapshots have the same rows"));
}

#[test]
fn what_a_sound_node_does_not_have_is_bad() {
    let dir = temp_dir();
    let expired = dir.path().join("checkpoint_epoch_60");
    make_large_database(&expired, 5);
    let text = report(dir.path(), &["checkpoint_epoch_60"]).exits(1).text();
    assert!(
        text.contains("problem: checkpoint_epoch_60: 5 expired and 0 deleted rows"),
        "{text}"
    );
    let later = dir.path().join("checkpoint_epoch_5");
    fs::rename(&expired, &later).expect("renamed");
    let text = report(dir.path(), &["checkpoint_epoch_5", "--force"])
        .exits(1)
        .text();
    assert!(
        text.contains("5 rows from after the epoch boundary (first: 0x"),
        "{text}"
    );
    write_chunk(&dir.path().join("chunk.bin"));
    let text = report(dir.path(), &["chunk.bin", "--force"])
        .exits(1)
        .text();
    assert!(text.contains("problem: chunk.bin: chunk 1 of 3"), "{text}");
    // The pools are the last 18 of 318 rows; the first of them has blobs in it, or the second has.
    let orphans = [300, 301].map(|index| {
        fs::write(dir.path().join("orphan.bin"), variant(11, Some(index))).expect("written");
        report(dir.path(), &["orphan.bin", "--force"]).text()
    });
    let named = |text: &String| text.contains("pooled blobs in pools that do not exist (first: 0x");
    assert!(orphans.iter().any(named), "{orphans:?}");
}
