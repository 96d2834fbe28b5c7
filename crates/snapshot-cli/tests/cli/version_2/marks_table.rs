//! The marks of format version 2 as the table `invalid_blobs` of the commands that show and compare
//! rows.

use std::fs;
use std::path::Path;

use parquet::file::reader::SerializedFileReader;
use serde_json::{Value, json};
use snapshot_format::{
    BlobId, Encoder, Epoch, Event, FormatVersion, Header, InvalidBlob, Item, VersionedDecoder,
};

use crate::support::{TempDir, blob_snapshot, checkpoint, command, run_with_input, temp_dir};

const DB: &str = "checkpoint_epoch_11";

/// This ID begins with a hyphen.
const EXTRA: BlobId = BlobId::new([0xf8; 32]);

/// A checkpoint, its snapshots `v1.bin` and `v2.bin`, `extra.bin` with one more mark, and the marks
/// of `v2.bin`.
fn prepared() -> (TempDir, Vec<InvalidBlob>) {
    let dir = temp_dir();
    checkpoint(dir.path());
    for version in [1, 2] {
        command(
            dir.path(),
            &format!("create {DB} --format-version {version} -o v{version}.bin"),
        )
        .exits(0);
    }
    let marks = with_marks(dir.path(), "extra.bin", |marks| {
        marks.push(InvalidBlob {
            blob_id: EXTRA,
            epoch: Epoch(10),
            ..marks[0]
        });
    });
    assert_eq!(marks.len(), 6);
    (dir, marks)
}

/// Copies `v2.bin` to `name` with other marks. Returns the original marks.
fn with_marks(
    dir: &Path,
    name: &str,
    change: impl FnOnce(&mut Vec<InvalidBlob>),
) -> Vec<InvalidBlob> {
    let (mut encoder, mut marks) = (None, Vec::new());
    let on_item = |item: Item<'_>| match (item, &mut encoder) {
        (Item::Event(Event::Header(Header::Sealed(header))), encoder) => {
            *encoder = Encoder::sealed_versioned(Vec::new(), header, FormatVersion::V2).ok();
        }
        (Item::Event(Event::Entry(row)), Some(encoder)) => encoder
            .entry(row.table, row.key.as_bytes(), row.value)
            .expect("a row"),
        (Item::Mark(mark), _) => marks.push(mark),
        _ => {}
    };
    let bytes = fs::read(dir.join("v2.bin")).expect("read");
    VersionedDecoder::new()
        .push(&bytes, on_item)
        .expect("a valid snapshot");
    let (mut encoder, mut changed) = (encoder.expect("a header"), marks.clone());
    change(&mut changed);
    changed.sort_by_key(|mark| mark.blob_id);
    for mark in &changed {
        encoder.mark(mark).expect("a mark");
    }
    let bytes = encoder.finish_versioned().expect("a snapshot").base.sink;
    fs::write(dir.join(name), bytes).expect("written");
    marks
}

/// Runs a command, checks its exit code and that it prints all `parts`, and returns its output.
#[track_caller]
fn prints(dir: &TempDir, line: &str, code: i32, parts: &[&str]) -> String {
    let text = command(dir.path(), line).exits(code).text();
    for part in parts {
        assert!(text.contains(part), "{line}: no `{part}` in\n{text}");
    }
    text
}

#[test]
fn inspect_counts_the_invalid_blob_marks_in_a_snapshot_of_format_version_2() {
    let (dir, marks) = prepared();
    let inspect = |line: &str| {
        command(dir.path(), &format!("inspect {line} --json"))
            .exits(0)
            .json()
    };
    let (v1, v2) = (inspect("v1.bin"), inspect("v2.bin"));
    assert_eq!(v1["tables"].get("invalid_blobs"), None);
    let epochs = || marks.iter().map(|mark| mark.epoch);
    let table = &v2["tables"]["invalid_blobs"];
    assert_eq!(table["rows"], 6);
    assert_eq!(
        table["start_epoch"],
        json!({ "min": epochs().min(), "max": epochs().max() })
    );
    // The empty section has a tag, an end marker and a count.
    assert_eq!(
        v2["overhead"].as_u64(),
        v1["overhead"].as_u64().map(|bytes| bytes + 10)
    );
    assert_eq!(
        inspect(&format!("{DB} --format-version 2"))["tables"],
        v2["tables"]
    );
}

#[test]
fn get_finds_the_mark_of_an_invalid_blob_by_its_blob_id() {
    let (dir, marks) = prepared();
    prints(
        &dir,
        &format!("get extra.bin --blob-id {EXTRA}"),
        0,
        &[&format!("invalid_blobs {EXTRA} start_epoch 10, event ")],
    );
    let id = marks[0].blob_id;
    let in_file = prints(
        &dir,
        &format!("get v2.bin --blob-id {id} --table invalid_blobs"),
        0,
        &[],
    );
    prints(
        &dir,
        &format!("get {DB} --blob-id {id} --table invalid_blobs"),
        0,
        &[&in_file],
    );
    prints(
        &dir,
        &format!("get {DB} --blob-id {id} --format-version 2"),
        0,
        &[&in_file],
    );
    prints(
        &dir,
        &format!("get {DB} --blob-id {EXTRA} --table invalid_blobs"),
        1,
        &[],
    );
    // The same bytes are not an object ID.
    prints(
        &dir,
        &format!("get v2.bin --object-id {}", marks[0].key()),
        1,
        &[],
    );
}

#[test]
fn dump_writes_invalid_blob_marks_as_json_csv_and_parquet() {
    let (dir, marks) = prepared();
    let (id, event) = (EXTRA.to_string(), marks[0].event_id);
    let text = prints(&dir, "dump extra.bin", 0, &[]);
    let line = text
        .lines()
        .find(|line| line.contains(&id))
        .expect("the mark");
    let expected = json!({
        "table": "invalid_blobs", "key": id, "blob_id": id, "registered_epoch": null,
        "certified_epoch": null,
        "start_epoch": 10, "end_epoch": null, "deletable": null, "deleted": null,
        "storage_pool_id": null,
        "event_tx_digest": event.tx_digest, "event_seq": event.event_seq,
    });
    assert_eq!(serde_json::from_str::<Value>(line).expect("JSON"), expected);
    let csv = format!(
        "\ninvalid_blobs,'{id},'{id},,,10,,,,,{},{}\n",
        event.tx_digest, event.event_seq
    );
    prints(&dir, "dump extra.bin --format csv", 0, &[&csv]);
    prints(&dir, "dump extra.bin -o x.parquet", 0, &["325 rows"]);
    let file = fs::File::open(dir.path().join("x.parquet")).expect("open");
    let rows = SerializedFileReader::new(file)
        .expect("a Parquet file")
        .into_iter();
    let start = format!(
        "{{table: \"invalid_blobs\", key: \"{id}\", blob_id: \"{id}\", registered_epoch: null, \
         certified_epoch: null, start_epoch: 10,"
    );
    assert_eq!(
        rows.filter(|row| row.as_ref().expect("a row").to_string().starts_with(&start))
            .count(),
        1
    );
}

#[test]
fn dump_applies_its_table_and_row_filters_to_invalid_blob_marks() {
    let (dir, _) = prepared();
    let marks = |line: &str| {
        prints(&dir, &format!("dump {line}"), 0, &[])
            .matches("invalid_blobs")
            .count()
    };
    assert_eq!(marks(&format!("{DB} --table invalid_blobs")), 6);
    assert_eq!(
        prints(&dir, "dump v2.bin --table invalid_blobs", 0, &[])
            .lines()
            .count(),
        6
    );
    for filter in [
        "--table storage_pool_info",
        "--certified no",
        "--expiring-after 0",
    ] {
        assert_eq!(marks(&format!("v2.bin {filter}")), 0);
    }
}

#[test]
fn commands_report_that_a_snapshot_of_format_version_1_has_no_invalid_blobs_table() {
    let (dir, _) = prepared();
    let get = format!("get v1.bin --blob-id {EXTRA}");
    for line in [
        "dump v1.bin -o x.csv",
        "fingerprint v1.bin",
        "diff v2.bin v1.bin",
        &get,
    ] {
        command(dir.path(), &format!("{line} --table invalid_blobs"))
            .refused(2, &["v1.bin has no table invalid_blobs"]);
    }
    assert!(!dir.path().join("x.csv").exists());
}

#[test]
fn compare_does_not_suggest_commands_that_would_overwrite_its_input_files() {
    let (dir, _) = prepared();
    with_marks(dir.path(), "later.bin", |marks| {
        marks[2].event_id.event_seq += 1;
    });
    for (snapshot, file) in [("v2.bin", "node.1.json"), ("later.bin", "node.2.json")] {
        let fingerprint = prints(&dir, &format!("fingerprint {snapshot}"), 0, &[]);
        fs::write(dir.path().join(file), fingerprint).expect("written");
    }

    prints(
        &dir,
        "compare node.1.json node.2.json",
        1,
        &["compare node.3.json node-2.3.json"],
    );
}

#[test]
fn compare_suggests_fingerprint_commands_that_pinpoint_a_differing_invalid_blob_mark() {
    let (dir, marks) = prepared();
    with_marks(dir.path(), "later.bin", |marks| {
        marks[2].event_id.event_seq += 1;
    });
    let take = |line: &str| {
        let (line, file) = line.split_once(" > ").expect("a redirection");
        fs::write(
            dir.path().join(file),
            prints(&dir, line, 0, &[r#""fingerprint":2"#]),
        )
        .expect("written");
    };
    take(&format!("fingerprint {DB} --format-version 2 > a.json"));
    take("fingerprint later.bin > b.json");
    fs::copy(dir.path().join("later.bin"), dir.path().join("a.bin")).expect("copied");
    prints(
        &dir,
        "compare a.json a.bin",
        1,
        &["compare a.2.json a-2.2.json"],
    );

    let id = marks[2].blob_id;
    let text = prints(
        &dir,
        "compare a.json b.json",
        1,
        &["invalid_blobs differs", &format!("{id}  differs")],
    );
    let commands = text
        .lines()
        .filter_map(|line| line.strip_prefix("  blob-snapshot "));
    commands
        .filter(|line| line.starts_with("fingerprint"))
        .for_each(take);
    prints(
        &dir,
        "compare a.2.json b.2.json",
        1,
        &[&format!("{id}  event ")],
    );
    take(&format!(
        "fingerprint extra.bin --table invalid_blobs --prefix {EXTRA} > c.json"
    ));
    prints(
        &dir,
        "compare v2.bin c.json",
        1,
        &[&format!("{EXTRA}  only in c.json")],
    );
}

#[test]
fn database_is_read_in_format_version_2_when_compared_with_a_version_2_snapshot() {
    let (dir, _) = prepared();
    let digest = prints(&dir, "-q digest v2.bin", 0, &[]);
    let print = prints(&dir, "fingerprint v2.bin", 0, &[&digest[..64]]);
    fs::write(dir.path().join("a.json"), print).expect("written");
    prints(&dir, &format!("compare {DB} a.json"), 0, &[&digest[..64]]);
    let bytes = fs::read(dir.path().join("v2.bin")).expect("read");
    for line in ["diff", "compare", "report --n-shards=10 -o x.html"] {
        let mut command = blob_snapshot();
        command
            .current_dir(dir.path())
            .args(line.split(' '))
            .args([DB, "-"]);
        let text = run_with_input(&mut command, bytes.clone()).exits(0).text();
        assert!(
            text.contains(&digest[..64]) && !text.contains("differ"),
            "{text}"
        );
    }
}

#[test]
fn comparison_commands_do_not_report_a_format_version_mismatch_as_differing_rows() {
    let (dir, _) = prepared();
    fs::copy(dir.path().join("v2.bin"), dir.path().join("copy.bin")).expect("copied");
    let versions = "the format versions differ (version 1: v1.bin; version 2: v2.bin, copy.bin)";
    prints(
        &dir,
        "compare v2.bin v1.bin copy.bin",
        1,
        &[versions, "all 3 inputs have the same tables"],
    );
    let text = prints(
        &dir,
        "report --n-shards=10 v2.bin v1.bin copy.bin -o x.html",
        0,
        &[versions],
    );
    assert!(!text.contains("problem"), "{text}");
    let summary = command(dir.path(), "diff v2.bin v1.bin --json")
        .exits(1)
        .json();
    assert_eq!(
        (&summary["differences"], &summary["same"]),
        (&json!(0), &json!(false))
    );
    assert_eq!(summary["causes"][0]["cause"], "different_versions");
}

#[test]
fn compare_and_report_name_the_snapshot_that_has_an_extra_invalid_blob_mark() {
    let (dir, _) = prepared();
    let wrong = "extra.bin has 1 mark that the majority does not have";
    let row = format!("+ invalid_blobs {EXTRA}  start_epoch 10");
    prints(
        &dir,
        "diff v2.bin extra.bin",
        1,
        &[&row, "only B has 1 mark", "compare with a third node"],
    );
    for others in ["v2.bin", "v2.bin v1.bin"] {
        prints(
            &dir,
            &format!("compare extra.bin {DB} {others}"),
            1,
            &[wrong],
        );
        prints(
            &dir,
            &format!("report --n-shards=10 extra.bin {DB} {others} -o x.html --force"),
            1,
            &[wrong],
        );
        let page = fs::read_to_string(dir.path().join("x.html")).expect("read");
        assert!(page.contains("invalid_blobs: 1 row") && page.contains(&EXTRA.to_string()));
    }
    // Version 1 has no vote on marks.
    for line in ["compare", "report --n-shards=10 -o y.html"] {
        let text = prints(
            &dir,
            &format!("{line} extra.bin v2.bin v1.bin"),
            1,
            &["no majority"],
        );
        assert!(!text.contains(wrong), "{text}");
    }
}

#[test]
fn html_report_flags_a_blob_marked_invalid_after_the_snapshots_epoch_boundary() {
    let (dir, _) = prepared();
    prints(
        &dir,
        "report --n-shards=10 v2.bin -o x.html",
        0,
        &["verdict: valid"],
    );
    let page = fs::read_to_string(dir.path().join("x.html")).expect("a page");
    // The banner and the tile both count the marks.
    assert!(
        page.contains(">324 rows<") && page.contains("<strong>324<"),
        "{page}"
    );
    with_marks(dir.path(), "late.bin", |marks| marks[0].epoch = Epoch(11));
    prints(
        &dir,
        "report --n-shards=10 late.bin -o y.html",
        1,
        &["marked invalid in epoch 11"],
    );
}
