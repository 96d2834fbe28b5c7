//! Tests that the system calls which make a result durable are really made, and in the right order.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::expecting;
use crate::trace::{Call, FOLLOW, NODE, SNAPSHOT, SNAPSHOTS, blob_snapshot, calls, follow};

const STAGING: &str = "node/.blob-snapshot-restore";

/// The calls after the last one that gives a file the name `path`.
#[track_caller]
fn after_naming<'a>(calls: &'a [Call], path: &str) -> &'a [Call] {
    let index = calls.iter().rposition(|call| call.names(path));
    &calls[index.unwrap_or_else(|| panic!("no {path} in {calls:#?}")) + 1..]
}

/// The calls before the last one that gives a file the name `path`.
#[track_caller]
fn before_naming<'a>(calls: &'a [Call], path: &str) -> &'a [Call] {
    &calls[..calls.len() - after_naming(calls, path).len() - 1]
}

/// The calls before the first one that `is_end`.
#[track_caller]
fn until(calls: &[Call], is_end: impl Fn(&Call) -> bool) -> &[Call] {
    let index = calls.iter().position(is_end);
    &calls[..index.unwrap_or_else(|| panic!("no such call in {calls:#?}"))]
}

#[track_caller]
fn assert_synced(calls: &[Call], path: impl AsRef<Path>) {
    let path = path.as_ref();
    let is_synced = calls.iter().any(|call| call.syncs(path));
    assert!(is_synced, "no sync of {} in {calls:#?}", path.display());
}

/// Asserts that `path` is synced after the last call that `is_change`.
#[track_caller]
fn assert_synced_after(calls: &[Call], path: impl AsRef<Path>, is_change: impl Fn(&Call) -> bool) {
    let index = calls.iter().rposition(is_change);
    let index = index.unwrap_or_else(|| panic!("no such change in {calls:#?}"));
    assert_synced(&calls[index..], path);
}

/// Asserts that `file` is written, and that its bytes and its name are synced afterwards.
#[track_caller]
fn assert_written_durably(calls: &[Call], file: impl AsRef<Path>) {
    let file = file.as_ref();
    let writes = |call: &Call| call.is_write() && call.path == file;
    assert_synced_after(calls, file, writes);
    assert_synced_after(calls, file.parent().unwrap(), writes);
}

/// Leaves a stopped node in `node`, and its snapshot in `s.bin`. Returns its newest log.
fn stopped_node(dir: &Path) -> PathBuf {
    follow(dir);
    fs::copy(dir.join(SNAPSHOT), dir.join("s.bin")).unwrap();

    fs::read_dir(dir.join("node"))
        .unwrap()
        .map(|entry| Path::new("node").join(entry.unwrap().file_name()))
        .filter(|path| path.extension() == Some("log".as_ref()))
        .max()
        .unwrap()
}

/// The command line that repairs the [`stopped_node`] in `dir`.
fn repair(dir: &Path) -> String {
    let proof = expecting(&dir.join("s.bin"));
    format!("restore s.bin {proof} --db node --replace-tables")
}

/// If a power failure tore the WAL after the switch, RocksDB would find tables that are newer than
/// the damage, and refuse to open the database.
#[test]
fn repair_syncs_the_wal_before_the_switch() {
    let dir = tempfile::tempdir().unwrap();
    let log = stopped_node(dir.path());

    let calls = blob_snapshot(dir.path(), &repair(dir.path()));
    assert_synced(before_naming(&calls, "node/CURRENT"), log);
}

#[test]
fn repair_makes_a_durable_backup_of_a_corrupt_wal_before_truncating_the_wal() {
    let dir = tempfile::tempdir().unwrap();
    let log = stopped_node(dir.path());
    let file = fs::File::options().append(true).open(dir.path().join(&log));
    file.unwrap().write_all(b"torn").unwrap();

    let line = repair(dir.path()) + " --keep-old --wal-recovery point-in-time";
    let calls = blob_snapshot(dir.path(), &line);
    let cuts = |call: &Call| call.name == "ftruncate" && call.path == log;

    let before_cut = until(&calls, cuts);
    let old = Path::new(STAGING).join("old.unfinished");
    assert_written_durably(before_cut, old.join(log.file_name().unwrap()));
    let link = log.with_extension("log.before-restore");
    assert_synced_after(before_cut, "node", |call| call.names(&link));

    assert_synced_after(before_naming(&calls, "node/CURRENT"), &log, cuts);
    // The empty path is the parent of both databases.
    assert_synced(after_naming(&calls, "node.old"), "");
}

#[test]
fn repair_syncs_its_new_files_to_disk_before_switching_to_the_new_tables() {
    let dir = tempfile::tempdir().unwrap();
    stopped_node(dir.path());
    let staging = Path::new(STAGING);

    let calls = blob_snapshot(dir.path(), &repair(dir.path()));
    let calls = before_naming(&calls, "node/CURRENT");
    let moves_in = |call: &Call| {
        let name = call.path.file_name().unwrap_or_default().to_str().unwrap();
        let is_numbered = name.starts_with('0') || name.starts_with("MANIFEST-");
        is_numbered && call.names(Path::new("node").join(name))
    };

    // The cleanup after a power failure needs these files to find the others.
    let before_moves = until(calls, moves_in);
    let marker = staging.join("restore");
    assert_written_durably(before_moves, &marker);
    assert_synced(before_moves, staging.join("added"));
    assert_synced_after(before_moves, "node", |call| call.path == marker);

    for moved in calls.iter().filter(|call| moves_in(call)) {
        let source = staging.join("db").join(moved.path.file_name().unwrap());
        assert_synced(until(calls, |call| call == moved), source);
    }
    assert_synced_after(calls, "node", moves_in);
    assert_written_durably(calls, staging.join("CURRENT"));
    // Stale snapshots must have lost their names.
    assert_synced(calls, SNAPSHOTS);
}

#[test]
fn restore_switches_by_one_rename_and_then_syncs_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    stopped_node(dir.path());

    for (db, line) in [
        ("new", "restore s.bin --db new"),
        ("node", &repair(dir.path())),
    ] {
        let calls = blob_snapshot(dir.path(), line);
        let current = Path::new(db).join("CURRENT");
        let changes: Vec<_> = calls.iter().filter(|call| call.path == current).collect();
        assert!(
            matches!(changes[..], [only] if only.name.starts_with("rename")),
            "{changes:#?}"
        );

        // The cleanup syncs too, but a failure there is only a warning.
        let next = &after_naming(&calls, &format!("{db}/CURRENT"))[0];
        assert!(next.syncs(db), "{next:?}");
    }
}

#[test]
fn bootstrap_syncs_the_downloaded_snapshot_before_giving_it_its_final_name() {
    let dir = tempfile::tempdir().unwrap();
    follow(dir.path());
    fs::create_dir(dir.path().join("store")).unwrap();
    blob_snapshot(
        dir.path(),
        &format!("publish {SNAPSHOT} --to store --n-shards 10"),
    );

    let calls = blob_snapshot(dir.path(), "bootstrap --peer store --db db");
    let after = after_naming(&calls, "db/blob_info_snapshots/RESTORED_SNAPSHOT");
    let before = &calls[..calls.len() - after.len()];
    assert!(before.iter().any(|call| call.syncs("db.snapshot.part")));
    assert!(
        after
            .iter()
            .any(|call| call.syncs("db/blob_info_snapshots"))
    );
}

#[test]
fn hook_syncs_the_directory_after_renaming_a_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let calls = follow(dir.path());
    let mut after = after_naming(&calls, SNAPSHOT).iter();
    let next = after.find(|call| call.path.starts_with(SNAPSHOTS)).unwrap();
    assert!(next.syncs(SNAPSHOTS), "{next:?}");
}

#[test]
fn hook_syncs_the_directory_when_it_reuses_a_snapshot_after_the_node_was_killed() {
    let dir = tempfile::tempdir().unwrap();
    // The finisher runs only if more events follow the boundary.
    let longer = FOLLOW.replace("--epochs 1", "--epochs 2 --kill-at-point finisher");
    let mut killed = Command::new(NODE);
    killed.args(longer.split(' '));
    assert!(!killed.current_dir(&dir).output().unwrap().status.success());
    assert!(dir.path().join(SNAPSHOT).exists());

    // The node replays the boundary. It writes no file, so nothing else syncs the directory.
    let mut calls = follow(dir.path());
    calls.retain(|call| call.path.starts_with(SNAPSHOTS));
    // The marker of an attempt has to outlast only a crash of the process.
    calls.retain(|call| !call.path.to_string_lossy().contains("attempt-"));
    assert!(!calls.is_empty());
    assert!(calls.iter().all(|call| call.syncs(SNAPSHOTS)), "{calls:#?}");
}

#[test]
fn hook_makes_a_checkpoint_durable_before_removing_the_previous_one() {
    let dir = tempfile::tempdir().unwrap();
    let line = "follow --dir node --mode checkpoint --events-per-epoch 20 --settle --epochs 2";
    let mut calls = calls(dir.path(), NODE.as_ref(), line);
    calls.retain(|call| call.path.starts_with(SNAPSHOTS));
    let new = format!("{SNAPSHOTS}/checkpoint_epoch_3");

    let record = format!("{new}.tmp/checkpoint/BOUNDARY");
    assert_written_durably(before_naming(&calls, &new), record);
    let after = after_naming(&calls, &new);
    assert!(after[0].syncs(SNAPSHOTS), "{after:#?}");

    // A checkpoint that has lost some files must not get its name back after a power failure.
    let removal = after_naming(after, &format!("{SNAPSHOTS}/checkpoint_epoch_2.tmp"));
    assert!(removal[0].syncs(SNAPSHOTS), "{removal:#?}");
}

#[test]
fn publish_syncs_the_directory_of_an_epoch_before_the_catalog_lists_it() {
    let dir = tempfile::tempdir().unwrap();
    stopped_node(dir.path());
    fs::create_dir(dir.path().join("store")).unwrap();

    let calls = blob_snapshot(dir.path(), "publish s.bin --to store --n-shards 10");
    let unlisted = before_naming(&calls, "store/catalog.json");
    assert_synced_after(unlisted, "store", |call| call.name.starts_with("mkdir"));
    let snapshot = "store/2/snapshot_epoch_2.bin";
    assert_synced(after_naming(unlisted, snapshot), "store/2");
    assert_synced(after_naming(&calls, "store/catalog.json"), "store");
}

#[test]
fn create_and_split_commands_sync_their_output_files_and_the_directory_to_disk() {
    let dir = tempfile::tempdir().unwrap();
    stopped_node(dir.path());
    fs::create_dir(dir.path().join("out")).unwrap();

    for (line, output) in [
        ("create node --epoch 2 -o out/a.bin", "out/a.bin"),
        (
            "create node --epoch 2 -o out/b.bin --no-verify",
            "out/b.bin",
        ),
        ("split s.bin --max-chunk-size 1KiB -o out/c.bin", "out/c."),
    ] {
        let calls = blob_snapshot(dir.path(), line);
        let names_output =
            |call: &Call| call.path.to_str().unwrap().starts_with(output) && call.names(&call.path);

        let unnamed = until(&calls, names_output);
        assert!(unnamed.iter().any(Call::is_write), "{calls:#?}");
        for write in unnamed.iter().filter(|call| call.is_write()) {
            assert_synced_after(unnamed, &write.path, |call| call == write);
        }
        assert_synced_after(&calls, "out", names_output);
    }
}
