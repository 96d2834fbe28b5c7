//! `restore` and `bootstrap` as a service or a playbook runs them: summaries, owners, limits and
//! leftovers.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use snapshot_format::{Epoch, InvalidBlobs};

use crate::support::databases::{make_database, make_large_database};
use crate::support::{
    Outcome, TempDir, blob_snapshot, cleaned, command, cursor, expecting, fixture, names, run,
    temp_dir,
};

/// A directory with the snapshot `s.bin` of a real node, of version 1.
fn with_snapshot() -> TempDir {
    let dir = temp_dir();
    fs::copy(fixture("counted.bin"), dir.path().join("s.bin")).expect("copied");
    dir
}

/// Publishes `file` to a new mirror, and returns the command that bootstraps `db` from it.
fn publish(dir: &Path, file: &str) -> String {
    fs::create_dir(dir.join("mirror")).expect("created");
    command(dir, &format!("publish {file} --n-shards 10 --to mirror")).exits(0);
    let blob_id = command(dir, &format!("blob-id {file} --n-shards 10"))
        .exits(0)
        .text();
    format!(
        "bootstrap --from mirror --db db --n-shards 10 --expect-blob-id={}",
        &blob_id[..43]
    )
}

fn warnings(outcome: &Outcome) -> Vec<&str> {
    let lines = outcome.stderr.lines();
    lines.filter(|line| line.starts_with("warning")).collect()
}

#[test]
fn bootstrap_installs_nothing_if_the_snapshot_contains_expired_rows() {
    let dir = with_snapshot();
    // Some objects of epoch 11 have ended in epoch 12.
    command(dir.path(), "restore s.bin --db old").exits(0);
    let create = format!("create old --epoch 12 -o late.bin {}", cursor().join(" "));
    command(dir.path(), &create).exits(0);
    let bootstrap = publish(dir.path(), "late.bin");
    let before = names(dir.path());

    let text = command(dir.path(), &bootstrap).exits(1).text();
    for words in [
        "expired in epoch 12",
        "check failed",
        "nothing was installed",
    ] {
        assert!(text.contains(words), "{text}");
    }
    assert!(
        !text.contains("agree") && !text.contains("start the node"),
        "{text}"
    );
    let json = command(dir.path(), &format!("{bootstrap} --json"))
        .exits(1)
        .json();
    assert!(json["check"]["violations"].as_u64() > Some(0), "{json}");
    assert_eq!(json["restore"]["action"], "nothing");
    assert_eq!(json["restore"]["restored"], Value::Null);
    assert_eq!(names(dir.path()), before);
}

#[test]
fn restore_and_bootstrap_dry_runs_end_with_the_result_and_the_number_of_warnings() {
    let dir = with_snapshot();
    let bootstrap = publish(dir.path(), "s.bin");
    for (line, count, summary) in [
        (&*bootstrap, 1, "preflight passed with 1 warning\n"),
        (
            "restore s.bin --db db",
            2,
            "preflight passed with 2 warnings\n",
        ),
    ] {
        let outcome = command(dir.path(), &format!("{line} --dry-run")).exits(0);
        assert_eq!(warnings(&outcome).len(), count, "{}", outcome.stderr);
        assert!(outcome.text().ends_with(summary), "{}", outcome.text());
    }
    let text = command(
        dir.path(),
        "restore s.bin --db db --expect-epoch 3 --dry-run",
    )
    .exits(1)
    .text();
    assert!(text.ends_with("preflight failed\n"), "{text}");
}

#[test]
fn bootstrap_warns_once_about_a_missing_list_of_invalid_blobs() {
    let dir = with_snapshot();
    let outcome = command(dir.path(), &publish(dir.path(), "s.bin")).exits(0);
    assert!(
        matches!(warnings(&outcome)[..], [only] if only.contains("list of invalid blobs")),
        "{}",
        outcome.stderr
    );
}

#[test]
fn bootstrap_with_the_if_absent_option_removes_a_download_left_by_an_earlier_run() {
    let dir = with_snapshot();
    let bootstrap = publish(dir.path(), "s.bin") + " --if-absent";
    command(dir.path(), &bootstrap).exits(0);
    let left =
        ["db/.blob-snapshot-bootstrap", "db.snapshot.part"].map(|name| dir.path().join(name));
    for path in &left {
        fs::copy(fixture("counted.bin"), path).expect("copied");
    }
    command(dir.path(), &format!("{bootstrap} --dry-run")).exits(0);
    assert!(left.iter().all(|path| path.exists()));
    command(dir.path(), &bootstrap).exits(0);
    assert!(!left.iter().any(|path| path.exists()));

    // The database was not restored from this snapshot.
    fs::copy(fixture("../real-node/snapshot.bin"), &left[1]).expect("copied");
    command(dir.path(), &bootstrap).exits(0);
    fs::remove_file(&left[1]).expect("it was kept");
    fs::write(&left[1], "not a download").expect("written");
    command(dir.path(), &bootstrap).exits(0);
    assert!(left[1].exists());
    fs::write(dir.path().join("db/wipe-in-progress"), "").expect("written");
    command(dir.path(), &bootstrap).refused(3, &["wipe-in-progress"]);
}

#[test]
fn bootstrap_does_not_overwrite_its_copy_of_the_snapshot_with_a_partial_download() {
    let dir = with_snapshot();
    let path = |name: &str| dir.path().join(name);
    let bootstrap = publish(dir.path(), "s.bin");
    let snapshot = fs::read(path("s.bin")).expect("read");
    let first_half = &snapshot[..snapshot.len() / 2];
    let kept = || fs::read(path("db/blob_info_snapshots/RESTORED_SNAPSHOT")).expect("kept");

    // The operator's own copy is restored, and an interrupted download lies next to it.
    fs::write(path("db.snapshot"), &snapshot).expect("written");
    fs::write(path("db.snapshot.part"), first_half).expect("written");
    command(dir.path(), &bootstrap).exits(0);
    assert!(kept() == snapshot);

    // A repair with the same snapshot is interrupted, and then the node's service starts.
    fs::write(path("db.snapshot.part"), first_half).expect("written");
    command(dir.path(), &format!("{bootstrap} --if-absent")).exits(0);
    assert!(kept() == snapshot);
    assert!(path("db.snapshot.part").exists());
}

#[test]
fn bootstrap_does_not_mistake_a_leftover_download_for_the_snapshot_that_it_restored() {
    let dir = with_snapshot();
    let path = |name: &str| dir.path().join(name);
    let bootstrap = publish(dir.path(), "s.bin");
    let if_absent = format!("{bootstrap} --if-absent");
    let snapshot = fs::read(path("s.bin")).expect("read");
    let kept = path("db/blob_info_snapshots/RESTORED_SNAPSHOT");

    // Both files have the right rows. Byte 30 is in the event ID of the header's cursor.
    let mut corrupt_cursor = snapshot.clone();
    corrupt_cursor[30] ^= 1;
    command(dir.path(), "convert s.bin --framing sealed -o sealed.bin").exits(0);
    let sealed = fs::read(path("sealed.bin")).expect("read");

    fs::write(path("db.snapshot"), &snapshot).expect("written");
    for leftover in [corrupt_cursor, sealed] {
        fs::write(path("db.snapshot.part"), &leftover).expect("written");
        command(dir.path(), &bootstrap).exits(0);
        assert!(fs::read(&kept).expect("kept") == snapshot);

        fs::remove_file(&kept).expect("removed");
        fs::write(path("db.snapshot.part"), &leftover).expect("written");
        command(dir.path(), &if_absent).exits(0);
        assert!(!kept.exists());

        // The restore was killed before it had moved its download.
        fs::write(path("db.snapshot.part"), &snapshot).expect("written");
        command(dir.path(), &if_absent).exits(0);
        assert!(fs::read(&kept).expect("kept") == snapshot);
        fs::remove_dir_all(path("db")).expect("removed");
    }
}

#[test]
fn repair_that_changes_no_table_keeps_the_snapshot_saved_by_the_previous_restore() {
    let dir = with_snapshot();
    let read = |name: &str| fs::read(dir.path().join(name)).expect("read");
    let convert = format!(
        "convert s.bin --framing sealed -o sealed.bin {}",
        cursor().join(" ")
    );
    command(dir.path(), &convert).exits(0);

    // After a restore without a list, any repair counts as a new restore.
    let list = InvalidBlobs::complete(Epoch(11), Vec::new()).expect("a list");
    fs::write(dir.path().join("list"), list.encode()).expect("written");
    let options = "--db db --invalid-blobs list --unproven-invalid-blobs";
    command(dir.path(), &format!("restore sealed.bin {options}")).exits(0);

    let proof = expecting(&dir.path().join("s.bin"));
    let repair = format!("restore s.bin {proof} {options} --replace-tables");
    let outcome = command(dir.path(), &repair).exits(0);
    assert!(
        outcome.text().contains("no table was changed"),
        "{outcome:?}"
    );
    assert!(read("db/blob_info_snapshots/RESTORED_SNAPSHOT") == read("sealed.bin"));
}

/// Only root can give a directory to another user. For other users, the command must not give the
/// advice.
#[test]
fn restore_suggests_chown_if_root_owns_the_database_directory() {
    let dir = with_snapshot();
    let db = dir
        .path()
        .canonicalize()
        .expect("a path")
        .join("walrus/my db");
    fs::create_dir_all(&db).expect("created");
    let is_root = test_support::is_root_or_skip();
    if is_root {
        chown(dir.path().join("walrus"), Some(4321), Some(8765)).expect("changed");
    }
    let mut restore = blob_snapshot();
    let outcome = run(restore
        .arg("restore")
        .arg(fixture("counted.bin"))
        .arg("--db")
        .arg(&db))
    .exits(0);
    let advice = format!("`sudo chown -R 4321:8765 '{}'`", db.display());
    assert_eq!(
        outcome.text().contains(&advice),
        is_root,
        "{}",
        outcome.text()
    );

    let outcome = command(dir.path(), "restore s.bin --db walrus/new").exits(0);
    let printed = outcome.text() + &outcome.stderr;
    assert!(!printed.contains("chown"), "{printed}");
    let owner = |name| fs::metadata(dir.path().join(name)).expect("there").uid();
    assert_eq!(owner("walrus/new/CURRENT"), owner("walrus"));
}

#[test]
fn restore_under_a_too_low_open_file_limit_names_the_limit_that_it_needs() {
    let dir = temp_dir();
    make_large_database(&dir.path().join("source"), 1000);
    let create = format!("create source --epoch 1 -o s.bin {}", cursor().join(" "));
    command(dir.path(), &create).exits(0);
    let restore = |limit: u32| {
        let mut shell = cleaned(Command::new("sh"));
        let line = format!("ulimit -n {limit}; exec \"$0\" restore s.bin --db db --replace-tables");
        shell.args(["-c", &line]).arg(blob_snapshot().get_program());
        run(shell.current_dir(dir.path()))
    };
    // The status of each shard becomes an SST file, as each 4 MiB of a snapshot do. These files
    // must not stay open: the limit allows only for the directory that RocksDB opens for each new
    // column family.
    let mut db = make_database(&dir.path().join("db"), &[]);
    for shard in 0..60 {
        let options = snapshot_store::rocksdb::Options::default();
        db.create_cf(format!("shard-{shard}/status"), &options)
            .expect("created");
    }
    drop(db);
    restore(40).refused(3, &["no table was changed", "ulimit -n 108"]);
    restore(107).refused(3, &["no table was changed", "ulimit -n 108"]);
    restore(108).exits(0);
    assert!(
        restore(108)
            .exits(0)
            .text()
            .contains("no table was changed")
    );
}

#[test]
fn bootstrap_dry_run_suggests_chown_if_root_owns_the_nodes_snapshot_directory() {
    if !test_support::is_root_or_skip() {
        return;
    }
    let dir = with_snapshot();
    let bootstrap = publish(dir.path(), "s.bin");
    let script = format!(
        "cp \"$0\" tool; ./tool {bootstrap}; chown -R 4321:4321 .; chown 0:0 db/blob_info_snapshots
         setpriv --reuid=4321 --regid=4321 --clear-groups ./tool {bootstrap} --replace-tables \
         --dry-run"
    );
    let mut shell = cleaned(Command::new("sh"));
    shell
        .args(["-ec", &script])
        .arg(blob_snapshot().get_program());
    let outcome = run(shell.current_dir(dir.path())).exits(0);
    assert!(
        outcome.stderr.contains("`sudo chown -R 4321 "),
        "{}",
        outcome.stderr
    );
    assert!(outcome.text().contains("preflight passed with"));
}

#[test]
fn restore_with_the_keep_old_option_omits_a_downloaded_snapshot_from_the_backup() {
    let dir = with_snapshot();
    command(dir.path(), "restore s.bin --db db").exits(0);
    fs::write(dir.path().join("db/.blob-snapshot-bootstrap"), "").expect("written");
    fs::copy(fixture("sealed.bin"), dir.path().join("other.bin")).expect("copied");
    command(
        dir.path(),
        "restore other.bin --db db --replace-tables --keep-old --without-cursor",
    )
    .exits(0);
    let kept = names(&dir.path().join("db.old"));
    assert!(!kept.iter().any(|name| name.starts_with('.')), "{kept:?}");
}

#[test]
fn check_does_not_suggest_the_events_subdirectory_in_place_of_a_missing_database() {
    let dir = with_snapshot();
    fs::create_dir_all(dir.path().join("db/events")).expect("created");
    fs::write(dir.path().join("db/events/CURRENT"), "").expect("written");
    let empty = command(dir.path(), "check db").refused(3, &["CURRENT"]);
    command(dir.path(), "restore s.bin --db db").exits(0);
    fs::remove_file(dir.path().join("db/CURRENT")).expect("removed");
    let lost = command(dir.path(), "check db").refused(3, &["MANIFEST-"]);
    assert!(!(empty.stderr + &lost.stderr).contains("db/events"));
}

#[test]
fn commands_that_expect_a_database_say_that_they_were_given_a_snapshot_file() {
    let dir = with_snapshot();
    for (line, code) in [
        ("check s.bin", 3),
        ("check s.bin --files", 1),
        ("create s.bin --epoch 1 -o out.bin", 3),
        ("invalid-blobs s.bin --epoch 1 -o list", 3),
        ("restore s.bin --db s.bin", 3),
        ("restore s.bin --db s.bin --replace-tables", 3),
    ] {
        let outcome = command(dir.path(), line).exits(code);
        let printed = outcome.text() + &outcome.stderr;
        assert!(printed.contains("s.bin is a snapshot"), "{line}: {printed}");
    }
}
