//! Tests that the fault campaign passes a command that keeps its promises, and finds one that does
//! not.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use test_support::sweep;

/// A program that writes its output in place, although it must appear complete.
const IN_PLACE: &str = r#"#!/bin/sh
[ "$1" = convert ] && exec "$REAL" convert "$2" --framing counted -o - > out.bin
exec "$REAL" "$@"
"#;

/// A program that reports success although it could not write.
const CARELESS: &str = r#"#!/bin/sh
"$REAL" "$@" || [ "$1" = convert ]
"#;

/// A program whose restore deletes the WAL, which has slivers.
const FORGETFUL: &str = r#"#!/bin/sh
"$REAL" "$@" || exit
[ "$1" != restore ] || rm -f db/*.log
"#;

/// A program whose repair with `COMMAND` does not say how to find lost metadata.
const RETICENT: &str = r#"#!/bin/sh
[ "$1" = COMMAND ] || exec "$REAL" "$@"
result=$("$REAL" "$@") || exit
echo "$result" | sed 's/^next:.*/next: start the node/'
"#;

/// A program that writes in place, and has 20 more operations in its first run than in later ones.
const UNSTEADY: &str = r#"#!/bin/sh
[ "$1" = convert ] || exec "$REAL" "$@"
if mkdir "$0.has-run" 2> /dev/null; then
    for i in $(seq 20); do rm -f "absent-$i"; done
fi
exec "$REAL" convert "$2" --framing counted -o - > out.bin
"#;

/// A program whose repair renames the node's own snapshot, from which it has restored the tables.
const RENAMING: &str = r#"#!/bin/sh
"$REAL" "$@" || exit
file=db/blob_info_snapshots/snapshot_epoch_5.bin
[ "$1" != bootstrap ] || [ ! -e blob-snapshot-reference ] || mv $file $file.old
"#;

/// The real `blob-snapshot`, which is built beside the programs of this crate.
fn real() -> PathBuf {
    Path::new(env!("CARGO_BIN_EXE_fault-injection")).with_file_name("blob-snapshot")
}

fn campaign(program: &Path, arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_fault-injection"))
        .args(arguments)
        .env("BLOB_SNAPSHOT_BIN", program)
        .env("REAL", real())
        .output()
        .expect("it runs")
}

fn script(dir: &Path, text: &str) -> PathBuf {
    let path = dir.join("program");
    fs::write(&path, text).unwrap();
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    path
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn fault_injection_finds_no_bug_in_the_convert_command() {
    let output = campaign(&real(), &["--only", "convert"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let text = text(&output);
    let kinds = ["eio", "enospc", "eacces", "full", "read", "torn", "kill"];
    for kind in kinds.map(|kind| format!("convert                {kind} ")) {
        assert!(text.lines().any(|line| line.starts_with(&kind)), "{text}");
    }
}

#[test]
fn publish_cleans_up_after_read_and_permission_faults() {
    let count = sweep::size("--count=30", "--count=10000");
    let arguments = ["--only", "publish", "--kinds", "read,eacces", count];
    let output = campaign(&real(), &arguments);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
}

#[test]
fn repair_and_a_node_never_use_the_same_database_at_the_same_time() {
    let count = sweep::size("--count=12", "--count=60");
    let commands = ["--only=restore-replace", "--only=restore-backup"];
    let output = campaign(&real(), &[commands[0], commands[1], "--kinds=node", count]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(
        text(&output).contains("restore-backup         node "),
        "{output:?}"
    );
}

#[test]
fn fault_injection_reproducibly_detects_a_command_that_writes_non_atomically() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(dir.path(), IN_PLACE);
    let output = campaign(&program, &["--only", "convert", "--kinds", "torn,kill"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let text = text(&output);
    let (_, case) = text.split_once("--case '").expect("a way to show it again");
    let (case, _) = case.split_once('\'').expect("its end");
    let alone = campaign(&program, &["--case", case]);
    assert_eq!(alone.status.code(), Some(1), "{alone:?}");
    let printed = String::from_utf8_lossy(&alone.stdout).into_owned();
    assert!(
        printed.contains("violation: out.bin is neither"),
        "{printed}"
    );
    let (_, kept) = printed.split_once("its directory is ").expect("it is kept");
    let root = Path::new(kept.trim())
        .ancestors()
        .nth(2)
        .expect("the campaign's own");
    fs::remove_dir_all(root).unwrap();
}

#[test]
fn fault_injection_finds_its_operation_although_the_number_of_operations_varies() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(dir.path(), UNSTEADY);
    let output = campaign(&program, &["--only", "convert", "--kinds", "kill"]);
    let text = text(&output);
    // Only the operations after the first 20 concern the output.
    let cases = text.split("violation: convert/kill/").skip(1);
    let number = |case: &str| case.split(':').next().unwrap().parse::<usize>().unwrap();
    let first = cases.map(number).min();
    assert!(first > Some(20), "{text}");
}

#[test]
fn fault_injection_detects_a_command_that_reports_success_without_an_output_file() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(dir.path(), CARELESS);
    let output = campaign(&program, &["--only", "convert", "--kinds", "eio"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let text = text(&output);
    assert!(text.contains("success without out.bin"), "{text}");
}

#[test]
fn fault_injection_detects_a_repair_that_renames_the_only_copy_of_its_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(dir.path(), RENAMING);
    let arguments = ["--only=bootstrap-own", "--count=0", "--random-kills=0"];
    let output = campaign(&program, &arguments);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let text = text(&output);
    assert!(text.contains("_5.bin is the node's only copy"), "{text}");
    assert!(text.contains("the same command again: "), "{text}");
}

#[test]
fn node_can_still_start_after_random_sequences_of_commands() {
    let count = sweep::size("--count=12", "--count=100");
    let output = campaign(&real(), &["sequences", count]);
    let text = text(&output);
    assert_eq!(output.status.code(), Some(0), "{text}");
    // The sample must reach each reason for a repair.
    for reason in [
        "a message about damage",
        "the verdict `differs`",
        "but the manual",
    ] {
        let ending = format!("{reason} led to a complete repair");
        assert!(text.contains(&ending), "{text}");
    }
}

#[test]
fn random_sequences_detect_a_repair_that_hides_lost_metadata() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(dir.path(), &RETICENT.replace("COMMAND", "bootstrap"));
    let output = campaign(&program, &["sequences", "--count=4"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let text = text(&output);
    assert!(
        text.contains("AdviceLeadsToRepair: no command has shown"),
        "{text}"
    );
}

#[test]
fn random_sequences_detect_hidden_metadata_after_the_verdict_differs() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(dir.path(), &RETICENT.replace("COMMAND", "bootstrap"));
    // This seed loses whole uploads, which no command sees before the boundary.
    let output = campaign(&program, &["sequences", "--seed=12", "--count=1"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let text = text(&output);
    let fault = "lacks its metadata (reason for the repair: Differs)";
    assert!(text.contains(fault), "{text}");
    assert!(text.contains("$ pass a boundary"), "{text}");
}

#[test]
fn random_sequences_detect_hidden_metadata_after_a_repair_without_damage() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(dir.path(), &RETICENT.replace("COMMAND", "restore"));
    // This seed installs the tables of another node, whose blobs have no metadata here.
    let output = campaign(&program, &["sequences", "--seed=9", "--count=1"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let text = text(&output);
    let fault = "RepairShowsLostMetadata: no command has shown";
    assert!(text.contains(fault), "{text}");
}

#[test]
fn randomized_command_testing_detects_a_faulty_restore_that_loses_slivers() {
    let dir = tempfile::tempdir().unwrap();
    let program = script(dir.path(), FORGETFUL);
    let output = campaign(&program, &["sequences", "--count=4"]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(text(&output).contains("SliversStay"), "{output:?}");
}
