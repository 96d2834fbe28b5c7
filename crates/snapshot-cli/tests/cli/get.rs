//! `get`: one row, by each kind of ID.

use serde_json::Value;

use crate::convert::prepared;
use crate::dump::lines;
use crate::support::{checkpoint, command, run_in};

#[test]
fn get_command_finds_rows_by_object_id_or_blob_id_or_pool_id() {
    let dir = prepared();
    checkpoint(dir.path());
    let rows = lines(&run_in(dir.path(), &["dump", "sealed.bin"]).exits(0));
    let of = |table: &str| {
        let mut rows = rows.iter().filter(move |row| row["table"] == table);
        rows.next().expect("a row").clone()
    };
    let text = |value: &Value| value.as_str().expect("text").to_owned();
    let (object, pooled) = (
        of("per_object_blob_info"),
        of("per_object_pooled_blob_info"),
    );
    let (key, blob) = (text(&object["key"]), text(&object["blob_id"]));
    let pool = text(&pooled["storage_pool_id"]);
    for input in [
        "sealed.bin",
        "counted.bin",
        "counted.bin.zst",
        "checkpoint_epoch_11",
    ] {
        let get = |args: &[&str]| run_in(dir.path(), &[&["get", input, "--json"], args].concat());
        assert_eq!(
            lines(&get(&["--object-id", &key]).exits(0)),
            std::slice::from_ref(&object)
        );
        let found = lines(&get(&[&format!("--blob-id={blob}")]).exits(0));
        let expected: Vec<&Value> = rows.iter().filter(|row| row["blob_id"] == *blob).collect();
        assert_eq!(found.len(), expected.len(), "{input}");
        let found = lines(&get(&["--pool-id", &pool]).exits(0));
        let of_pool = |row: &&Value| row["storage_pool_id"] == *pool || row["key"] == *pool;
        assert_eq!(found.len(), rows.iter().filter(of_pool).count(), "{input}");
        assert!(
            found.iter().any(|row| row["key"] == *pool),
            "the pool itself"
        );
        let none = format!("0x{}", "77".repeat(32));
        get(&["--object-id", &none]).exits(1);
        get(&["--object-id", &key, "--object-id", &none]).exits(0);
        get(&["--object-id", &key, "--table", "storage_pool_info"]).exits(1);
    }
    let plain = run_in(dir.path(), &["get", "sealed.bin", "--object-id", &key]).exits(0);
    assert!(
        plain
            .text()
            .starts_with(&format!("per_object_blob_info {key} blob_id {blob}, "))
    );
    let none = format!("0x{}", "77".repeat(32));
    run_in(dir.path(), &["get", "sealed.bin", "--object-id", &none])
        .refused(1, &["sealed.bin", &none]);
    run_in(dir.path(), &["get", "sealed.bin"]).refused(2, &["--object-id"]);
    run_in(dir.path(), &["get", "sealed.bin", "--object-id", "0x12"]).refused(2, &["object ID"]);
}

#[test]
fn get_command_does_not_deny_a_row_that_a_filter_hides() {
    let dir = prepared();
    let dir = dir.path();
    checkpoint(dir);
    let first_key = |table: &str| {
        let rows = lines(&command(dir, &format!("dump sealed.bin --table {table}")).exits(0));
        rows[0]["key"].as_str().expect("a key").to_owned()
    };
    let pool = first_key("storage_pool_info");
    let object = first_key("per_object_blob_info");

    for input in ["sealed.bin", "checkpoint_epoch_11"] {
        let get = format!("get {input} --object-id {pool}");
        for (option, value) in [
            ("--table", "per_object_blob_info"),
            ("--certified", "no"),
            ("--expiring-before", "1"),
            ("--expiring-after", "9999"),
        ] {
            command(dir, &format!("{get} {option} {value}"))
                .refused(1, &["the filters select no row", option]);
        }

        let line = format!("{get} --object-id {object} --table storage_pool_info");
        let notes = command(dir, &line).exits(0).stderr;
        assert!(notes.contains("omit --table"), "{notes}");
    }

    let get = format!("get checkpoint_epoch_11 --blob-id {}", "A".repeat(43));
    command(dir, &get).refused(1, &["has no row with"]);
    command(dir, &format!("{get} --format-version 1")).refused(1, &["omit --format-version"]);
}
