//! Whether two nodes write the same bytes has one answer, in whichever form their snapshots come.

mod fleet;
mod random_sets;
mod votes;

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Value, json};
use snapshot_format::Table;

use crate::support::databases::{make_database, object_id, row, tables};
use crate::support::real_node::{Host, real_fixture};
use crate::support::{
    Outcome, TempDir, blob_snapshot, cleaned, command, contents, fixture, names, run,
    run_with_input, temp_dir,
};

/// What a real node logged for the checkpoint of [`real_boundary`], on a network of 13 shards.
const LOGGED_SIZE: u64 = 13_029;
const LOGGED_DIGEST: &str = "12aa9f1a7b15c2df";
const LOGGED_BLOB_ID: &str = "Bm2VZX7RYFkvg_XFhYIoL2Fmi05SH0aY9NseZjS7xG8";

const COMMANDS: [&str; 4] = ["digest", "digest --files", "compare", "diff"];

/// A checkpoint without a `BOUNDARY` file, as a node takes it without the hook.
const PLAIN: &str = "checkpoint_epoch_7";

/// How the second node differs, and the exit code and cause of each of the [`COMMANDS`].
#[rustfmt::skip]
const ANSWERS: [(&str, [(i32, &str); 4]); 4] = [
    ("equal", [(0, ""), (0, ""), (0, "all 2 inputs have the same rows"), (0, "same: all 3 rows")]),
    ("row", [
        (1, "(per_object_blob_info: 2 or 3)"),
        (1, "(per_object_blob_info: 2 or 3)"),
        (1, "per_object_blob_info differs (2 rows instead of 3)"),
        (1, "likely cause of 1 difference"),
    ]),
    ("cursor", [
        (0, "warning: the rows of epoch 7 are equal, but the event cursors differ"),
        (1, "differ in their headers (event_id)"),
        (1, "header: event_id"),
        (1, "header: event_id"),
    ]),
    ("version", [
        (1, "the format versions of epoch 7 differ"),
        (1, "differ in their format versions"),
        (1, "format version"),
        (1, "header: format version 1 -> 2"),
    ]),
];

/// Creates the directory `node` with a snapshot in each form. Its name says what is different.
fn create_node(dir: &Path, node: &str) {
    let checkpoint = dir.join(node).join("checkpoint");
    let mut families = tables().to_vec();
    families.push(node_tables::ColumnFamily::AggregateBlobInfo);
    let db = make_database(&checkpoint, &families);
    let family = db
        .cf_handle(Table::PerObjectBlobInfo.name())
        .expect("created");
    let rows = if node == "row" { 2 } else { 3 };
    for number in 0..rows {
        db.put_cf(family, object_id(number).as_bytes(), row(number).encode())
            .expect("written");
    }
    drop(db);

    let plain = dir.join(node).join(PLAIN);
    fs::create_dir(&plain).expect("created");
    for (name, bytes) in contents(&checkpoint) {
        fs::write(plain.join(name), bytes).expect("written");
    }

    let record = json!({
        "epoch": 7,
        "event_id": { "tx_digest": "1".repeat(32), "event_seq": u64::from(node == "cursor") },
        "event_index": 100,
        "format_version": if node == "version" { 2 } else { 1 },
    });
    fs::write(checkpoint.join("BOUNDARY"), record.to_string()).expect("written");
    for output in [
        "sealed",
        "counted --framing counted",
        "counted.zst --framing counted",
    ] {
        command(&dir.join(node), &format!("create checkpoint -o {output}")).exits(0);
    }
}

/// Runs `line` with the file `piped` on standard input.
fn run_piped(dir: &Path, line: &str, piped: &str) -> Outcome {
    let input = fs::read(dir.join(piped)).expect("read");
    run_with_input(
        blob_snapshot().current_dir(dir).args(line.split(' ')),
        input,
    )
}

/// The exit code and cause of `line`, which runs the command in that `column` of [`ANSWERS`].
fn expected_answer(node: &str, column: usize, line: &str) -> (i32, &'static str) {
    // A plain checkpoint records neither a cursor nor a version, so only its rows can differ.
    let visible = if line.contains(PLAIN) && node != "row" {
        "equal"
    } else {
        node
    };
    let (_, answers) = ANSWERS
        .iter()
        .find(|(name, _)| *name == visible)
        .expect("a node");
    let (code, cause) = answers[column];

    // Files of different framings have no bytes in common, so they get the cause from `digest`.
    if line == format!("digest --files base/counted {node}/sealed") {
        let (_, cause) = answers[0];
        return (code, cause.trim_start_matches("warning: "));
    }
    (code, cause)
}

#[test]
fn comparison_commands_give_the_same_answer_for_a_checkpoint_and_for_its_snapshots() {
    let dir = temp_dir();
    let dir = dir.path();
    create_node(dir, "base");

    for (node, _) in ANSWERS {
        create_node(dir, node);
        let forms = ["checkpoint", "counted", "sealed", "counted.zst", PLAIN];
        let mut others = forms.map(|form| format!("{node}/{form}")).to_vec();
        others.push("-".to_owned());

        for (column, name) in COMMANDS.into_iter().enumerate() {
            for base in ["base/checkpoint", "base/counted", &format!("base/{PLAIN}")] {
                for other in &others {
                    let line = format!("{name} {base} {other}");
                    let outcome = run_piped(dir, &line, &format!("{node}/counted"));
                    let printed = outcome.text() + &outcome.stderr;
                    let (code, cause) = expected_answer(node, column, &line);

                    let context = format!("{node}: {line}: {printed}");
                    assert_eq!(outcome.code, Some(code), "{context}");
                    assert!(printed.contains(cause), "{context}");
                    assert_eq!(
                        printed.contains("warning"),
                        cause.contains("warning"),
                        "{context}"
                    );
                }
            }
        }
    }
}

#[test]
fn digest_uses_sealed_framing_for_a_checkpoint_next_to_a_sealed_file_or_when_asked_to() {
    let dir = temp_dir();
    create_node(dir.path(), "base");
    let dir = &dir.path().join("base");

    for rest in [
        "--files sealed",
        "--files counted sealed",
        "--files counted --framing sealed",
        "--files counted --next-event-index 0",
        &format!("--files counted --prev-snapshot-blob-id {LOGGED_BLOB_ID}"),
        "counted --expect-epoch 7",
    ] {
        let result = command(dir, &format!("digest --json checkpoint {rest}")).exits(0);
        assert_eq!(result.json()["inputs"][0]["framing"], "sealed", "{rest}");
    }
}

#[test]
fn digest_detects_a_differing_file_even_if_the_inputs_have_mixed_framings() {
    let dir = temp_dir();
    create_node(dir.path(), "base");
    create_node(dir.path(), "row");
    fs::remove_file(dir.path().join("row/checkpoint/BOUNDARY")).expect("removed");
    for files in [
        "base/sealed row/counted",
        "base/counted row/sealed",
        "base/counted row/checkpoint --epoch 7",
    ] {
        command(
            dir.path(),
            &format!("digest --files base/checkpoint {files}"),
        )
        .refused(1, &["2 or 3"]);
    }
}

#[test]
fn digest_compares_rows_instead_of_file_digests_if_a_database_is_not_a_checkpoint() {
    let host = Host::without_peer(1);
    host.copy_snapshot_to("node.bin");
    host.unpack("healthy", "copy");
    let stderr = host.run("digest --files copy node.bin").exits(0).stderr;
    assert!(stderr.contains("the rows of epoch 6 are equal"), "{stderr}");
    assert!(!stderr.contains("warning"), "{stderr}");

    let table = Table::PerObjectBlobInfo.name();
    host.put("copy", table, object_id(1).as_bytes(), &row(1).encode());
    host.run("digest --files copy node.bin")
        .refused(1, &["the rows of epoch 6 differ"]);

    // Nodes that were stopped at another event have other rows without a fault.
    host.unpack("behind", "stopped");
    host.unpack("behind", "stopped-too");
    host.copy_snapshot_to("other.bin");
    let two_pairs = "digest --files stopped stopped-too node.bin other.bin";
    let stderr = host.run(two_pairs).exits(0).stderr;
    assert!(stderr.contains("warning"), "{stderr}");
    host.copy_database("stopped", "checkpoint_epoch_6");
    host.run("digest --files checkpoint_epoch_6 node.bin")
        .refused(1, &["different events"]);
}

#[test]
fn digest_warns_if_its_inputs_have_different_event_cursors() {
    let dir = temp_dir();
    create_node(dir.path(), "base");
    let dir = &dir.path().join("base");

    for (index, warns) in [(0, false), (101, false), (102, true)] {
        command(
            dir,
            &format!("create checkpoint -f -o other --next-event-index {index}"),
        )
        .exits(0);
        let stderr = command(dir, "digest other checkpoint counted")
            .exits(0)
            .stderr;
        assert_eq!(stderr.contains("event cursors differ"), warns, "{stderr}");
    }
}

#[test]
fn comparison_commands_print_the_same_text_for_a_snapshot_from_a_pipe_or_a_file() {
    let host = Host::without_peer(1);
    host.unpack("behind", "stopped");
    fs::copy(real_fixture("snapshot.bin"), host.path("current.bin")).expect("copied");
    host.run("create stopped --epoch 6 -o outdated.bin")
        .exits(0);

    for (line, file, cause) in [
        ("diff stopped", "current.bin", "at different events"),
        ("digest stopped", "current.bin", "at different events"),
        ("compare stopped", "current.bin", "at different events"),
        (
            "diff current.bin",
            "outdated.bin",
            "appears to be from epoch",
        ),
    ] {
        let printed = |name: &str| {
            let outcome = run_piped(&host.path(""), &format!("{line} {name}"), file).exits(1);
            outcome.text() + &outcome.stderr
        };
        let from_pipe = printed("-");
        assert_eq!(from_pipe, printed(file).replace(file, "-"));
        assert!(from_pipe.contains(cause), "{from_pipe}");
    }
}

/// A real node's `checkpoint_epoch_7` and `snapshot_epoch_7.bin`.
fn real_boundary() -> TempDir {
    let dir = temp_dir();
    let archive = fixture("../private-network/checkpoint-mode-boundary.tar.zst");
    test_support::unpack(&archive, dir.path());
    dir
}

#[test]
fn hashes_computed_from_a_checkpoint_match_the_hashes_that_a_real_node_logged() {
    let dir = real_boundary();
    let dir = dir.path();
    let files = || (names(dir), contents(&dir.join("checkpoint_epoch_7")));
    let before = files();

    let mut blob_id = blob_snapshot();
    blob_id.args(["blob-id", "checkpoint_epoch_7", "--n-shards=13"]);
    let outcome = run(blob_id.current_dir(dir).env("TMPDIR", dir)).exits(0);
    assert_eq!(
        outcome.text(),
        format!("{LOGGED_BLOB_ID}  checkpoint_epoch_7\n")
    );
    assert_eq!(outcome.stderr, "");
    assert!(files() == before);

    let json = |line: &str| command(dir, line).exits(0).json();
    let digest = json("digest --json --files checkpoint_epoch_7 snapshot_epoch_7.bin");
    let bench = json("bench --json checkpoint_epoch_7 --framing counted --skip-bulk-load");
    for result in [&digest["inputs"][0], &bench] {
        assert_eq!(result["size"], LOGGED_SIZE);
        assert_eq!(result["digest"], LOGGED_DIGEST);
    }

    fs::remove_file(dir.join("snapshot_epoch_7.bin")).expect("removed");
    fs::write(dir.join("reference"), format!("7 {LOGGED_DIGEST}")).expect("written");
    let status =
        json("status --json --snapshot-dir . --reference reference --state s --n-shards 13");
    assert_eq!(status["status"], "agrees");
}

#[test]
fn commands_verify_a_checkpoint_against_the_file_digest_of_either_framing() {
    let dir = real_boundary();
    let dir = dir.path();
    let printed = command(dir, "digest --files checkpoint_epoch_7")
        .exits(0)
        .text();

    for name in [
        "digest",
        "digest --files",
        "digest --framing counted",
        "convert -f -o out",
    ] {
        for (digest, code) in [
            (LOGGED_DIGEST, 0),
            (&printed[..16], 0),
            ("0123456789abcdef", 1),
        ] {
            let line = format!("{name} checkpoint_epoch_7 --expect-digest {digest}");
            let outcome = command(dir, &line).exits(code);
            assert!(!outcome.stderr.contains("warning"), "{}", outcome.stderr);
            if name == "digest --files" {
                assert_eq!(outcome.text(), printed);
            }
        }
    }
    // A file has only one framing.
    command(dir, &format!("digest out --expect-digest {LOGGED_DIGEST}")).exits(1);
}

#[test]
fn error_for_a_checkpoint_without_an_event_cursor_suggests_the_compare_command() {
    let dir = real_boundary();
    let dir = dir.path();
    fs::remove_file(dir.join("checkpoint_epoch_7/BOUNDARY")).expect("removed");

    for (name, code) in [
        ("blob-id", 3),
        ("inspect --blob-id", 2),
        ("bench --framing counted", 2),
        ("create --framing counted", 2),
        (&format!("digest --expect-digest {LOGGED_DIGEST}"), 1),
    ] {
        command(dir, &format!("{name} {PLAIN}")).refused(code, &["`blob-snapshot compare`"]);
    }
    command(dir, &format!("compare {PLAIN} snapshot_epoch_7.bin")).exits(0);
}

#[test]
fn error_messages_explain_how_to_compute_a_blob_id_from_a_checkpoint() {
    let dir = real_boundary();
    let dir = dir.path();
    command(dir, "verify checkpoint_epoch_7").refused(
        3,
        &["`blob-snapshot create checkpoint_epoch_7 --framing counted`"],
    );
    command(dir, "inspect checkpoint_epoch_7 --blob-id --n-shards 13").refused(
        2,
        &["`blob-snapshot blob-id checkpoint_epoch_7 --n-shards 13`"],
    );

    let boundary = dir.join("checkpoint_epoch_7/BOUNDARY");
    let mut record: Value =
        serde_json::from_slice(&fs::read(&boundary).expect("read")).expect("JSON");
    record["event_index"] = 1.into();
    fs::write(&boundary, record.to_string()).expect("written");
    command(dir, "blob-id checkpoint_epoch_7").refused(3, &["false header"]);

    fs::remove_file(boundary).expect("removed");
    let refusal = command(dir, "blob-id checkpoint_epoch_7 --n-shards 13").exits(3);
    let header = &command(dir, "inspect --json snapshot_epoch_7.bin").json()["header"];
    let suggested = refusal.stderr.rsplit('`').nth(1).expect("a command");
    let script = suggested
        .replace("blob-snapshot", "\"$0\"")
        .replace("NEXT", &header["next_event_index"].to_string())
        .replace("SEQ", &header["event_id"]["event_seq"].to_string())
        .replace("TX", &header["event_id"]["tx_digest"].to_string());
    let mut shell = cleaned(Command::new("sh"));
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_blob-snapshot")]);
    let printed = run(shell.current_dir(dir)).exits(0).text();
    assert_eq!(printed, format!("{LOGGED_BLOB_ID}  -\n"));
}
