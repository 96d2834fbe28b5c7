//! Every command shows a change of any byte of a header or a row.
//!
//! These tests know no field. They take its name from `diff`, and require the same name elsewhere.
//! Each runs in a directory with the files of a [`Pair`] as `a.bin` and `b.bin`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};
use snapshot_format::FormatVersion;
use test_support::sweep;

use super::pairs::{Pair, Place, pairs};
use super::vector::Vector;
use super::{assert_gets_row, content_of, json_lines, write};
use crate::support::temp_dir;
use crate::support::ten_shards::command;

// A full sweep takes minutes, so it is divided among tests that can run in parallel.

#[test]
fn comparison_commands_name_the_header_field_in_which_two_counted_snapshots_differ() {
    check_pairs(|pair| pair.place == Place::Header && pair.a.is_counted());
}

#[test]
fn comparison_commands_name_the_header_field_in_which_two_sealed_snapshots_differ() {
    check_pairs(|pair| pair.place == Place::Header && !pair.a.is_counted());
}

#[test]
fn comparison_commands_detect_a_one_byte_row_difference_in_all_sections_of_a_snapshot() {
    check_pairs(|pair| pair.place != Place::Header);
}

fn check_pairs(is_selected: impl Fn(&Pair) -> bool) {
    let mut pairs = pairs();
    pairs.retain(is_selected);
    assert!(
        pairs
            .iter()
            .any(|pair| !matches!(pair.place, Place::Key(_)))
    );

    for pair in pairs.into_iter().step_by(sweep::size(3, 1)) {
        // The output of a failed test ends with the name of its pair.
        println!("{:?}: {}", pair.place, pair.b.name);
        let temporary = temp_dir();
        let dir = temporary.path();
        write(dir, "a.bin", &pair.a.bytes);
        write(dir, "b.bin", &pair.b.bytes);

        match pair.place {
            Place::Header => check_header(dir, &pair),
            Place::Key(index) => {
                let summary = diff_lines(dir).pop().expect("a summary");
                assert_eq!(summary["differences"], 2);
                check_dump_and_get(dir, &pair, index);
            }
            Place::Value(index) | Place::Variant(index) => {
                let [a, b] = check_dump_and_get(dir, &pair, index);
                let difference = check_diff(dir, &pair, &a, &b);
                check_compare(dir, &difference);
                check_report(dir, &difference);
            }
        }
        check_convert(dir, &pair);
    }
}

fn diff_lines(dir: &Path) -> Vec<Value> {
    json_lines(&command(dir, "--json diff a.bin b.bin").exits(1))
}

/// The names in a list of changed fields.
fn names(changes: &Value) -> Vec<&str> {
    let changes = changes.as_array().into_iter().flatten();
    changes
        .filter_map(|change| change["field"].as_str())
        .collect()
}

/// Returns the row at `index` of both files, as `dump` prints it.
fn check_dump_and_get(dir: &Path, pair: &Pair, index: usize) -> [Value; 2] {
    let mut formats = vec!["jsonl", "csv"];
    if cfg!(feature = "parquet") {
        formats.push("parquet");
    }
    for format in formats {
        let [a, b] = ["a", "b"].map(|name| {
            command(dir, &format!("dump {name}.bin -o {name}.{format}")).exits(0);
            fs::read(dir.join(format!("{name}.{format}"))).expect("an output")
        });
        assert!(a != b, "`dump` does not show the change as {format}");
    }

    let dumped = ["a.jsonl", "b.jsonl"].map(|name| {
        let lines = fs::read_to_string(dir.join(name)).expect("an output");
        serde_json::from_str(lines.lines().nth(index).expect("a row")).expect("JSON")
    });
    let row = pair.b.rows().nth(index).expect("a row");
    assert_gets_row(dir, "b.bin", &pair.b, row, &dumped[1]);
    dumped
}

/// Returns the one difference that `diff` prints. `a` and `b` are the row as `dump` prints it.
fn check_diff(dir: &Path, pair: &Pair, a: &Value, b: &Value) -> Value {
    let [difference, summary] = diff_lines(dir).try_into().expect("one difference");
    let fields = names(&difference["fields"]);
    assert!(!fields.is_empty(), "`diff` names no field: {difference}");
    assert!(fields.len() == 1 || matches!(pair.place, Place::Variant(_)));
    assert_ne!(difference["a"], difference["b"]);

    // A column has the name of its field, with a suffix if the field takes several columns.
    let columns = [a, b]
        .into_iter()
        .flat_map(|row| row.as_object().expect("a row").keys());
    for column in columns.filter(|column| a[column] != b[column]) {
        let is_named = fields.iter().any(|field| column.starts_with(field));
        assert!(is_named, "{column} differs, but `diff` names {fields:?}");
    }

    let table = difference["table"].as_str().expect("a name");
    let counted = summary["tables"][table]["fields"]
        .as_object()
        .expect("counts");
    let counted: BTreeSet<&str> = counted.keys().map(String::as_str).collect();
    assert_eq!(counted, fields.iter().copied().collect());

    let text = command(dir, "diff a.bin b.bin").exits(1).text();
    let line = text.lines().find(|line| line.starts_with("M "));
    for field in fields {
        assert!(
            line.is_some_and(|line| line.contains(&format!(" {field} "))),
            "{text}"
        );
        assert!(text.contains(&format!("\n  {field} ")), "{text}");
    }
    difference
}

fn check_compare(dir: &Path, difference: &Value) {
    let [table, key] = ["table", "key"].map(|name| difference[name].as_str().expect("text"));
    for name in ["a", "b"] {
        let line = format!("fingerprint {name}.bin --table {table} --prefix={key}");
        write(
            dir,
            &format!("{name}.json"),
            &command(dir, &line).exits(0).stdout,
        );
    }

    let compared = command(dir, "--json compare a.json b.json").exits(1).json();
    let located = &compared["epochs"][0]["groups"][1]["tables"][0]["located"];
    assert_eq!(located["fields"], difference["fields"]);

    let text = command(dir, "compare a.json b.json").exits(1).text();
    for field in names(&difference["fields"]) {
        assert!(text.contains(&format!(" {field} ")), "{text}");
    }
}

fn check_report(dir: &Path, difference: &Value) {
    let report = command(dir, "--json report a.bin b.bin -o page.html")
        .exits(1)
        .json();
    let compared = &report["comparisons"][0]["differences"][0];
    assert_eq!(compared["suspicious"]["first"], json!([difference]));

    let text = command(dir, "report a.bin b.bin -f -o page.html")
        .exits(1)
        .text();
    let page = fs::read_to_string(dir.join("page.html")).expect("a page");
    let table = difference["table"].as_str().expect("a name");
    for field in names(&difference["fields"]) {
        assert_eq!(compared["tables"][table]["fields"][field], 1, "{field}");
        assert!(text.contains(field), "{text}");
        assert!(
            page.contains(&format!(">{field}</span>")),
            "the page lacks {field}"
        );
    }
}

fn check_header(dir: &Path, pair: &Pair) {
    let diff = command(dir, "--json diff a.bin b.bin --chunk");
    let summary = diff.json();
    // A field that one header leaves unknown is named, but is no difference.
    let differing = names(&summary["header"]);
    let not_compared = summary["not_compared"].as_array().into_iter().flatten();
    let fields: Vec<&str> = not_compared
        .filter_map(Value::as_str)
        .chain(differing.clone())
        .collect();
    let [field] = fields[..] else {
        panic!("`diff` must name one field of the header: {summary}");
    };
    let exit = i32::from(!differing.is_empty());
    diff.exits(exit);

    write(dir, "same.bin", &pair.a.bytes);
    for name in ["a", "b", "same"] {
        let document = command(dir, &format!("fingerprint {name}.bin --chunk")).exits(0);
        write(dir, &format!("{name}.json"), &document.stdout);
    }
    command(dir, "compare a.bin b.bin --chunk").exits(exit);
    command(dir, "compare a.json b.json --chunk").exits(exit);

    // Only files of the same epoch and chunk are compared.
    let digests = command(dir, "digest --files --chunk a.bin b.bin");
    assert!(
        digests.code == Some(0) || digests.stderr.contains(field),
        "{}",
        digests.stderr
    );

    // Some names occur in every output, so the change must add a mention.
    let mentions = |line: &str, other: &str| {
        let outcome = command(dir, &line.replace("OTHER", other));
        let mut outputs = vec![outcome.text()];
        if line.starts_with("report") {
            outputs.push(fs::read_to_string(dir.join("page.html")).expect("a page"));
        } else if !line.starts_with("--json") {
            outputs[0].push_str(&outcome.stderr);
        }
        let counts = outputs.iter().map(|output| output.matches(field).count());
        counts.collect::<Vec<_>>()
    };
    for line in [
        "diff a.bin OTHER.bin --chunk",
        "compare a.json OTHER.json --chunk",
        "--json compare a.json OTHER.json --chunk",
        "report a.bin OTHER.bin -f -o page.html",
        "--json report a.bin OTHER.bin -f -o page.html",
    ] {
        let (changed, unchanged) = (mentions(line, "b"), mentions(line, "same"));
        let is_named = changed
            .iter()
            .zip(unchanged)
            .all(|(changed, unchanged)| *changed > unchanged);
        assert!(is_named, "`{line}` does not name {field}");
    }

    check_inspect(dir);
    check_page_of_one_file(dir);
    check_join(dir);
    if cfg!(feature = "database") && pair.a.is_counted() {
        check_restore(dir, pair);
    }
    let can_be_kept = |vector: &Vector| {
        vector.header.chunk().is_whole() && vector.header.event_cursor().event_id.is_some()
    };
    if cfg!(feature = "database") && exit == 1 && can_be_kept(&pair.a) && can_be_kept(&pair.b) {
        check_repair(dir, pair);
    }
}

/// `inspect` must show the change in more than the file digest.
fn check_inspect(dir: &Path) {
    let [a, b] = ["a.bin", "b.bin"].map(|name| {
        let result = command(dir, &format!("--json inspect {name}"))
            .exits(0)
            .json();
        let digest = result["digest"].as_str().expect("a digest");
        let text = command(dir, &format!("inspect {name}")).exits(0).text();
        [result.to_string(), text].map(|output| output.replace(digest, "").replace(name, ""))
    });
    assert_ne!(a[0], b[0], "`inspect --json` does not show the change");
    assert_ne!(a[1], b[1], "`inspect` does not show the change");
}

/// The page about one file must show the change in more than the file's digest and blob ID.
fn check_page_of_one_file(dir: &Path) {
    let [a, b] = ["a.bin", "b.bin"].map(|name| {
        let report = command(dir, &format!("--json report {name} -f -o page.html")).json();
        let page = fs::read_to_string(dir.join("page.html")).expect("a page");
        let (_, after_date) = page.split_once(" UTC").expect("a date");
        let of_file = ["path", "digest", "blob_id"].map(|member| &report["snapshots"][0][member]);
        let of_file = of_file.into_iter().filter_map(Value::as_str);
        of_file.fold(after_date.to_owned(), |page, text| page.replace(text, ""))
    });
    assert!(a != b, "the page of `report` does not show the change");
}

/// A restore of one file must not leave the other file for the node to vote for.
fn check_restore(dir: &Path, pair: &Pair) {
    let snapshots = dir.join("db/blob_info_snapshots");
    let own = snapshots.join(format!("snapshot_epoch_{}.bin", pair.b.header.epoch()));
    fs::create_dir_all(&snapshots).expect("created");
    fs::write(&own, &pair.a.bytes).expect("written");

    let content = content_of(dir, "b.bin");
    let content = content.as_str().expect("a digest");
    command(
        dir,
        &format!("restore b.bin --db db --expect-content {content}"),
    )
    .exits(0);
    assert!(
        !own.exists(),
        "`restore` has kept a file with another header"
    );
}

/// After a repair with the second file, the node must publish that one.
fn check_repair(dir: &Path, pair: &Pair) {
    let content = content_of(dir, "a.bin");
    let content = content.as_str().expect("a digest");
    let options = format!("--db repaired --expect-content {content}");
    let kept = dir.join("repaired/blob_info_snapshots/RESTORED_SNAPSHOT");
    let assert_repair_keeps = |name: &str, vector: &Vector| {
        command(dir, &format!("restore {name} {options} --replace-tables")).exits(0);
        assert!(
            fs::read(&kept).is_ok_and(|bytes| bytes == vector.bytes),
            "a repair has not kept {name}"
        );
    };

    command(dir, &format!("restore a.bin {options}")).exits(0);
    assert_repair_keeps("b.bin", &pair.b);
    // Without the kept file, nothing shows that the headers agree.
    fs::remove_file(&kept).expect("removed");
    assert_repair_keeps("a.bin", &pair.a);
}

/// The chunks of the two files must not form a set.
fn check_join(dir: &Path) {
    let [a, b] = ["a", "b"].map(|name| {
        let line = format!("--json split {name}.bin --max-chunk-size 400 -o {name}-part.bin");
        let split = command(dir, &line);
        // Only an entire sealed file can be split.
        if split.code != Some(0) {
            return Vec::new();
        }
        let chunks = split.json()["chunks"].as_array().cloned().expect("chunks");
        let name = |chunk: &Value| chunk["output"].as_str().expect("a name").to_owned();
        chunks.iter().map(name).collect()
    });

    if let ([first, ..], [_, rest @ ..]) = (&a[..], &b[..])
        && !rest.is_empty()
    {
        command(
            dir,
            &format!("join {first} {} -o mixed.bin", rest.join(" ")),
        )
        .refused(1, &["different snapshots"]);
    }
}

/// `convert` must keep the change, or say that it drops it.
fn check_convert(dir: &Path, pair: &Pair) {
    let mut targets = vec![
        "--framing sealed".to_owned(),
        "--framing counted".to_owned(),
    ];
    let older_versions = FormatVersion::ALL
        .iter()
        .filter(|version| **version < pair.a.version);
    targets.extend(older_versions.map(|version| format!("--format-version {version}")));

    for target in targets {
        // Both inputs have the same name, so that only their content changes the messages.
        let [(a, said_of_a), (b, said_of_b)] = [&pair.a, &pair.b].map(|vector| {
            write(dir, "in.bin", &vector.bytes);
            let converted = command(dir, &format!("convert in.bin {target} -f -o out.bin"));
            let output = (converted.code == Some(0))
                .then(|| fs::read(dir.join("out.bin")).expect("written"));
            (output, converted.stderr)
        });

        // A refusal is not silent.
        let is_dropped = a.is_some() && a == b;
        // A warning about a header field has its value. A warning about rows has their number.
        let is_specific = said_of_a != said_of_b || pair.place != Place::Header;
        assert!(
            !is_dropped || (said_of_b.contains("drop") && is_specific),
            "`convert {target}` must keep the change, or say which value it drops: {said_of_b}"
        );
    }
}
