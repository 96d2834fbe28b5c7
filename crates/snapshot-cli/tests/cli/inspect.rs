//! `inspect`: what is shown of a snapshot.

mod listings;

#[cfg(feature = "database")]
use crate::support::databases::make_large_database;
use crate::support::{
    Outcome, blob_snapshot, checkpoint, cursor, fixture, fixture_bytes, run, run_with_input,
    temp_dir,
};
use crate::verify::write_chunk;

pub(crate) fn inspect(args: &[&str]) -> Outcome {
    run(blob_snapshot()
        .current_dir(fixture(""))
        .arg("inspect")
        .args(args))
}

#[test]
fn inspect_prints_expected_text_for_both_framings() {
    insta::assert_snapshot!("inspect_sealed", inspect(&["sealed.bin"]).exits(0).text());
    insta::assert_snapshot!("inspect_counted", inspect(&["counted.bin"]).exits(0).text());
}

#[test]
fn inspect_json_has_statistics_of_each_table() {
    let json = inspect(&["sealed.bin", "--json"]).exits(0).json();
    let tables = &json["tables"];
    let objects = &tables["per_object_blob_info"];
    assert_eq!(objects["rows"], 234);
    assert_eq!(
        objects["certified"]
            .as_u64()
            .zip(objects["uncertified"].as_u64()),
        Some((139, 95))
    );
    assert_eq!(
        objects["permanent"]
            .as_u64()
            .zip(objects["deletable"].as_u64()),
        Some((99, 135))
    );
    assert_eq!(
        (&objects["deleted"], &objects["expired"]),
        (&0.into(), &0.into())
    );
    assert_eq!(
        objects["end_epoch"],
        serde_json::json!({"min": 12, "max": 25})
    );
    let pooled = &tables["per_object_pooled_blob_info"];
    assert_eq!(
        pooled["certified_epoch"],
        serde_json::json!({"min": 8, "max": 10})
    );
    assert_eq!(pooled.get("deletable"), None);
    let pools = &tables["storage_pool_info"];
    assert_eq!(
        pools["start_epoch"],
        serde_json::json!({"min": 8, "max": 10})
    );
    assert_eq!(pools.get("certified"), None);
    let bytes = [objects, pooled, pools].map(|table| table["bytes"].as_u64().expect("a number"));
    let overhead = json["overhead"].as_u64().expect("a number");
    assert_eq!(
        Some(bytes.iter().sum::<u64>() + overhead),
        json["size"].as_u64()
    );
    // 53 bytes of header; 12 in front of it, 10 around each section, 8 behind.
    assert_eq!(overhead, 53 + 12 + 3 * 10 + 8);
}

#[test]
fn inspect_reports_chunk_as_incomplete_snapshot() {
    let dir = temp_dir();
    let path = dir.path().join("chunk.bin");
    write_chunk(&path);
    let text = inspect(&[path.to_str().expect("UTF-8")]).exits(0).text();
    assert!(
        text.contains("1 of 3 (counting from 0), not a complete snapshot"),
        "{text}"
    );
}

#[test]
fn inspect_prints_blob_id_only_on_request() {
    let (counted, of_ten) = (
        "CCY2Fy53ovbxPXTl9mFw3t6jDpG8YT6mJwTDyMVSU2w",
        "T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U",
    );
    let json = inspect(&["counted.bin", "--json"]).exits(0).json();
    assert_eq!(json["blob_id"], serde_json::Value::Null);
    let json = inspect(&["counted.bin", "--blob-id", "--json"]);
    assert_eq!(json.exits(0).json()["blob_id"], counted);
    let text = inspect(&["counted.bin", "--blob-id", "--n-shards", "10"]);
    let text = text.exits(0).text();
    assert!(
        text.contains(&format!("\nblob ID        {of_ten}\n")),
        "{text}"
    );

    // What is stored on Walrus is not compressed, and a stream is read once.
    let compressed = zstd::encode_all(fixture_bytes("counted.bin").as_slice(), 3).expect("zstd");
    let mut piped = blob_snapshot();
    piped.args(["inspect", "-", "--blob-id"]);
    let text = run_with_input(&mut piped, compressed).exits(0).text();
    assert!(text.contains(counted), "{text}");

    inspect(&["counted.bin", "--n-shards", "10"]).refused(2, &["--blob-id"]);
    inspect(&["counted.bin", "--blob-id", "--n-shards", "3"]).refused(2, &["4 to"]);
}

#[test]
fn inspect_suggests_another_command_if_asked_for_the_blob_id_of_a_checkpoint() {
    let dir = temp_dir();
    let archive = fixture("../private-network/checkpoint-mode-boundary.tar.zst");
    test_support::unpack(&archive, dir.path());
    let checkpoint = dir.path().join("checkpoint_epoch_7");
    let inspect = || {
        run(blob_snapshot()
            .current_dir(&checkpoint)
            .args(["inspect", ".", "--blob-id"]))
    };
    inspect().refused(2, &["`blob-snapshot blob-id .`"]);

    std::fs::remove_file(checkpoint.join("BOUNDARY")).expect("removed");
    inspect().refused(2, &["`blob-snapshot compare`"]);
}

#[test]
fn inspect_rejects_a_text_file_or_a_missing_file() {
    let outcome =
        inspect(&["info.txt"]).refused(3, &["info.txt", "is a text file, not a snapshot"]);
    assert_eq!(outcome.text(), "");
    inspect(&["nothing"]).refused(3, &["nothing", "No such file"]);
}

#[cfg(feature = "database")]
#[test]
fn inspect_prints_same_details_for_checkpoint_and_its_snapshot() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let path = db.to_str().expect("UTF-8");
    let cursor = cursor();
    let mut args = vec![path, "--framing", "counted"];
    args.extend(cursor.iter().map(String::as_str));
    let from_database = inspect(&args).exits(0).text();
    let from_file = inspect(&["counted.bin"]).exits(0).text();
    let without_input = |text: &str| {
        let lines = text.lines().filter(|line| !line.starts_with("input "));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    assert_eq!(without_input(&from_database), without_input(&from_file));
    assert!(from_database.contains(&format!("input          database {path}")));
}

#[cfg(feature = "database")]
#[test]
fn inspect_warns_of_expired_rows() {
    let dir = temp_dir();
    let db = dir.path().join("checkpoint_epoch_60");
    make_large_database(&db, 5);
    let outcome = inspect(&[db.to_str().expect("UTF-8")]).exits(0);
    let warning = "warning: per_object_blob_info has 5 expired rows";
    assert!(outcome.stderr.contains(warning), "{}", outcome.stderr);
}
