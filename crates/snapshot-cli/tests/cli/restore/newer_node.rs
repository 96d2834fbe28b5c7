//! `restore`, `bootstrap` and `check` with format version 2, and with the database of a newer node.

use std::fs;

use snapshot_file::BoundaryRecord;
use snapshot_format::{Epoch, EventId, FormatVersion, InvalidBlobs, TransactionDigest};

use crate::support::{
    TempDir, blob_snapshot, checkpoint, command, cursor, expecting, fixture, run_with_input,
    temp_dir,
};

/// A directory with a checkpoint, which has 6 marks, and its snapshots `v1.bin` and `v2.bin`.
fn snapshots() -> TempDir {
    let dir = temp_dir();
    checkpoint(dir.path());
    fs::copy(fixture("counted.bin"), dir.path().join("v1.bin")).expect("copied");
    command(dir.path(), &create("checkpoint_epoch_11", "v2.bin")).exits(0);
    dir
}

fn create(db: &str, output: &str) -> String {
    format!(
        "create {db} --epoch 11 --framing counted --format-version 2 {} -o {output}",
        cursor().join(" ")
    )
}

#[track_caller]
fn assert_gives_v2(dir: &TempDir, db: &str) {
    let created = command(dir.path(), &create(db, "-")).exits(0).stdout;
    assert!(
        created == fs::read(dir.path().join("v2.bin")).expect("written"),
        "{db}"
    );
}

#[test]
fn restore_of_format_version_2_needs_no_list_of_invalid_blobs() {
    let dir = snapshots();
    let succeed = |line: &str| command(dir.path(), line).exits(0);
    succeed("convert v2.bin --framing sealed -o v2.bin.zst");
    fs::create_dir(dir.path().join("chunks")).expect("created");
    succeed("split v2.bin.zst --max-chunk-size 20000 -o chunks/part.bin");
    let chunks = crate::support::names(&dir.path().join("chunks"));
    assert!(chunks.len() > 1);
    let chunks: Vec<_> = chunks
        .iter()
        .rev()
        .map(|name| format!("chunks/{name}"))
        .collect();
    // The warning about an unused list next to the snapshot does not apply either.
    fs::write(dir.path().join("v2.invalid-blobs"), "").expect("written");
    let stream = run_with_input(
        blob_snapshot()
            .current_dir(dir.path())
            .args(["restore", "-", "--db", "stream", "--json"]),
        fs::read(dir.path().join("v2.bin")).expect("written"),
    );
    for (db, outcome) in [
        ("file", succeed("restore v2.bin --db file --json")),
        ("file", succeed("restore v2.bin --db file --json --dry-run")),
        ("zst", succeed("restore v2.bin.zst --db zst --json")),
        (
            "joined",
            succeed(&format!("restore {} --db joined --json", chunks.join(" "))),
        ),
        ("stream", stream.exits(0)),
    ] {
        assert!(!outcome.stderr.contains("invalid"), "{}", outcome.stderr);
        assert_eq!(outcome.json()["version"], 2);
        assert_eq!(outcome.json()["counts"]["invalid_blobs"], 6);
        assert_gives_v2(&dir, db);
    }
    let text = succeed("restore v2.bin --db file").text();
    assert!(
        text.contains("format version 2") && text.contains("6 invalid blobs"),
        "{text}"
    );
}

#[test]
fn restore_of_format_version_2_warns_that_it_ignores_a_given_list_of_invalid_blobs() {
    let dir = snapshots();
    let outcome = command(dir.path(), "restore v2.bin --db db --invalid-blobs missing").exits(0);
    assert!(
        outcome.stderr.contains("the list is ignored"),
        "{}",
        outcome.stderr
    );
    assert_gives_v2(&dir, "db");
}

#[test]
fn restore_of_format_version_1_warns_unless_given_a_complete_list_of_invalid_blobs() {
    let dir = snapshots();
    let succeed = |line: &str| command(dir.path(), line).exits(0);
    let partial = InvalidBlobs::new(Epoch(11), Vec::new()).expect("a list");
    fs::write(dir.path().join("partial"), partial.encode()).expect("written");
    succeed("invalid-blobs checkpoint_epoch_11 -o complete");
    for line in [
        "restore v1.bin --db a",
        "restore v1.bin --db b --invalid-blobs partial",
    ] {
        let stderr = succeed(line).stderr;
        assert!(
            stderr.contains("once format version 2 is active")
                && stderr.contains(" invalid-blobs "),
            "{stderr}"
        );
    }
    let stderr = succeed("restore v1.bin --db c --invalid-blobs complete").stderr;
    assert!(!stderr.contains("invalid"), "{stderr}");
    assert_gives_v2(&dir, "c");
}

#[test]
fn bootstrap_of_format_version_2_needs_no_list_of_invalid_blobs() {
    let dir = snapshots();
    let succeed = |line: &str| command(dir.path(), line).exits(0);
    fs::create_dir(dir.path().join("mirror")).expect("created");
    succeed("publish v2.bin --n-shards 10 --to mirror");
    let blob_id = succeed("blob-id v2.bin --n-shards 10").text();
    let bootstrap = format!(
        "bootstrap --from mirror --db db --n-shards 10 --expect-blob-id={}",
        &blob_id[..43]
    );
    let planned = succeed(&format!("{bootstrap} --dry-run"));
    let done = succeed(&format!("{bootstrap} --json"));
    for stderr in [&planned.stderr, &done.stderr] {
        assert!(!stderr.contains("invalid"), "{stderr}");
    }
    let json = done.json();
    assert_eq!(json["restore"]["version"], 2);
    assert_eq!(json["check"]["invalid_rows"], 6);
    assert_eq!(json["check"]["content"], json["restore"]["content"]);
    assert_gives_v2(&dir, "db");
}

#[test]
fn check_uses_the_checkpoints_format_version_unless_the_command_line_overrides_it() {
    let dir = snapshots();
    let content = |line: &str| {
        command(dir.path(), &format!("{line} --json"))
            .exits(0)
            .json()["content"]
            .clone()
    };
    let [v1, v2] = ["inspect v1.bin", "inspect v2.bin"].map(content);
    assert_ne!(v1, v2);
    assert_eq!(content("check checkpoint_epoch_11"), v1);
    assert_eq!(content("check checkpoint_epoch_11 --format-version 2"), v2);
    let event_id = EventId {
        tx_digest: TransactionDigest::new([1; 32]),
        event_seq: 1,
    };
    let record = BoundaryRecord {
        epoch: Epoch(11),
        event_id,
        event_index: 7,
    };
    let record = record.encode_versioned(FormatVersion::V2).expect("encoded");
    fs::write(dir.path().join("checkpoint_epoch_11/BOUNDARY"), record).expect("written");
    assert_eq!(content("check checkpoint_epoch_11"), v2);
    assert_eq!(content("check checkpoint_epoch_11 --format-version 1"), v1);
}

#[test]
fn check_and_restore_reject_a_partly_wiped_database() {
    let dir = snapshots();
    command(dir.path(), "restore v2.bin --db db").exits(0);
    fs::write(dir.path().join("db/wipe-in-progress"), "").expect("written");
    let words = ["db/wipe-in-progress", "finish that command first"];
    command(dir.path(), "restore v2.bin --db db --replace-tables").refused(3, &words);
    command(dir.path(), "check db").refused(1, &words);
    let json = command(dir.path(), "check db --files --json")
        .exits(1)
        .json();
    assert_eq!(json["condition"], "wiping");
}

#[test]
fn repair_reports_that_it_renames_the_nodes_old_snapshot_file() {
    let dir = snapshots();
    command(dir.path(), "restore v1.bin --db db").exits(0);
    let own = dir.path().join("db/blob_info_snapshots");
    fs::copy(fixture("counted.bin"), own.join("snapshot_epoch_11.bin")).expect("copied");
    let proof = expecting(&dir.path().join("v2.bin"));
    for (option, words) in [(" --dry-run", "would be renamed to"), ("", "is renamed to")] {
        let stderr = command(
            dir.path(),
            &format!("restore v2.bin {proof} --db db --replace-tables{option}"),
        )
        .exits(0)
        .stderr;
        assert!(
            stderr.contains(words) && stderr.contains("snapshot_epoch_11.bin.before-restore"),
            "{stderr}"
        );
    }
}

#[test]
fn repair_reports_that_the_nodes_old_checkpoint_keeps_taking_disk_space() {
    let dir = snapshots();
    command(dir.path(), "restore v1.bin --db db").exits(0);
    checkpoint(&dir.path().join("db/blob_info_snapshots"));
    let proof = expecting(&dir.path().join("v2.bin"));
    for option in [" --dry-run", ""] {
        let line = format!("restore v2.bin {proof} --db db --replace-tables{option}");
        let stderr = command(dir.path(), &line).exits(0).stderr;
        assert!(stderr.contains("keeps taking disk space"), "{stderr}");
    }
}
