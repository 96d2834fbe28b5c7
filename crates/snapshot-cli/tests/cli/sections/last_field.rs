//! Every command shows the last field of every variant of a value. A new variant usually appends a
//! field, which the released, closed types of fields cannot represent.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::{for_each_vector, json_lines, samples, write};
use crate::support::ten_shards::command;

/// Calls `test` once for each variant of each section, with the row as `dump` prints it. The files
/// `a.bin` and `b.bin` differ only in the last byte of that row that can change.
fn for_each_variant(test: impl Fn(&Path, &Value)) {
    let mut seen = BTreeSet::new();
    for_each_vector(|dir, vector| {
        if !vector.is_counted() {
            return;
        }
        for (row, dumped) in samples(dir, vector) {
            if !seen.insert((dumped["table"].to_string(), vector.bytes[row.value.start])) {
                continue;
            }
            let changed = vector.changes_of(row).last().expect("a valid change");
            println!("{}", changed.name);
            write(dir, "b.bin", &changed.bytes);
            test(dir, &dumped);
        }
    });
}

/// The differing row and the summary that `diff` prints.
fn diff(dir: &Path) -> [Value; 2] {
    let lines = json_lines(&command(dir, "--json diff a.bin b.bin").exits(1));
    lines.try_into().expect("one difference")
}

fn changed_field(difference: &Value) -> &str {
    let name = difference["fields"][0]["field"].as_str();
    name.unwrap_or_else(|| panic!("`diff` names no field: {difference}"))
}

#[test]
fn sections_show_their_last_field_in_each_format_of_dump() {
    let mut formats = vec!["jsonl", "csv"];
    if cfg!(feature = "parquet") {
        formats.push("parquet");
    }

    for_each_variant(|dir, _| {
        for format in &formats {
            let [a, b] = ["a", "b"].map(|name| {
                command(dir, &format!("dump {name}.bin -f -o rows.{format}")).exits(0);
                fs::read(dir.join(format!("rows.{format}"))).expect("an output")
            });
            assert!(a != b, "{format} does not show the change");
        }
    });
}

#[test]
fn sections_show_their_last_field_in_diff() {
    for_each_variant(|dir, dumped| {
        let [difference, summary] = diff(dir);
        let field = changed_field(&difference);
        let table = dumped["table"].as_str().expect("a name");
        assert_ne!(difference["a"], difference["b"]);
        assert_eq!(summary["tables"][table]["fields"], json!({ field: 1 }));

        // Between epochs, `diff` would call any change of a field that it does not know expected.
        assert!(
            ["deleted", "end_epoch", "event"].contains(&field),
            "decide in diff/class.rs whether an event can change {field}, and add it here"
        );

        // Both sides have the row, and a cause must not blame a field that is equal.
        for cause in summary["causes"].as_array().expect("causes") {
            assert_ne!(cause["cause"], "rows_missing");
            assert!(cause["cause"] != "other_event_order" || field == "event");
        }
    });
}

#[test]
fn sections_show_their_last_field_in_compare_and_report() {
    for_each_variant(|dir, dumped| {
        let [difference, _] = diff(dir);
        let [table, key] = ["table", "key"].map(|name| dumped[name].as_str().expect("text"));

        for name in ["a", "b"] {
            let line = format!("fingerprint {name}.bin --table {table} --prefix={key}");
            let document = command(dir, &line).exits(0).stdout;
            write(dir, &format!("{name}.json"), &document);
        }
        let compared = command(dir, "--json compare a.json b.json").exits(1).json();
        let located = &compared["epochs"][0]["groups"][1]["tables"][0]["located"];
        assert_eq!(located["fields"], difference["fields"]);

        command(dir, "report a.bin b.bin -f -o page.html").exits(1);
        let page = fs::read_to_string(dir.join("page.html")).expect("a page");
        let label = format!(">{}</span>", changed_field(&difference));
        assert!(page.contains(&label), "the page lacks {label}");
    });
}
