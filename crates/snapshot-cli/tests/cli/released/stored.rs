//! What released commits stored opens whole: everything in `golden-vectors/stored`, by its kind.
//! All of it was made of the rows of one node, those of the fixtures.

use std::fs;
use std::path::{Path, PathBuf};

use crate::support::{
    TempDir, blob_snapshot, command, content_digest, expecting, fixture, names, run, temp_dir,
};

/// The file that marks a database in which an interrupted restore left tables without their rows.
const UNFINISHED: &str = "RESTORE-UNFINISHED";

/// The commits whose files are recorded.
fn commits() -> Vec<String> {
    names(&test_support::golden::path("stored"))
}

/// A copy of the files that `commit` has stored, which nothing else uses. Of its archives, only
/// those whose names begin with one of `archives` are unpacked.
fn stored_by(commit: &str, archives: &[&str]) -> TempDir {
    let recorded = test_support::golden::path("stored").join(commit);
    let dir = temp_dir();
    for name in names(&recorded) {
        let path = recorded.join(&name);
        match name.strip_suffix(".tar.zst") {
            Some(name) if archives.iter().any(|begin| name.starts_with(begin)) => {
                test_support::unpack(&path, &dir.path().join(name));
            }
            Some(_) => {}
            None => _ = fs::copy(&path, dir.path().join(name)).expect("copied"),
        }
    }
    dir
}

/// The result of [`stored_by`] for each commit.
fn stored(archives: &[&str]) -> Vec<(String, TempDir)> {
    let copy = |commit: String| {
        let dir = stored_by(&commit, archives);
        (commit, dir)
    };
    commits().into_iter().map(copy).collect()
}

/// The content digest of a file or database.
#[track_caller]
fn digest(path: &Path) -> String {
    let line = run(blob_snapshot().args(["-q", "digest"]).arg(path)).exits(0);
    line.text()[..64].to_owned()
}

/// The directories whose names begin like this, in the copy of each commit.
fn directories<'a>(all: &'a [(String, TempDir)], begin: &str) -> Vec<(&'a str, PathBuf)> {
    let mut found = Vec::new();
    for (commit, dir) in all {
        let names = names(dir.path()).into_iter();
        let names = names.filter(|name| name.starts_with(begin) && dir.path().join(name).is_dir());
        found.extend(names.map(|name| (commit.as_str(), dir.path().join(name))));
    }
    assert!(found.len() >= all.len(), "{begin}: {found:?}");
    found
}

#[test]
fn snapshots_and_chunks_written_by_earlier_releases_are_still_readable() {
    for (commit, dir) in stored(&[]) {
        for file in ["sealed.bin", "counted.bin"] {
            let path = dir.path().join(file);
            run(blob_snapshot().arg("verify").arg(&path)).exits(0);
            assert_eq!(digest(&path), content_digest(), "{commit}/{file}");
        }
        let chunks = names(dir.path()).into_iter();
        let chunks: Vec<String> = chunks.filter(|name| name.contains(".chunk-")).collect();
        assert!(chunks.len() > 1, "{chunks:?}");
        let joined = dir.path().join("joined.bin");
        let mut join = blob_snapshot();
        join.current_dir(dir.path()).arg("join").args(chunks);
        run(join.arg("--output").arg(&joined)).exits(0);
        assert_eq!(digest(&joined), content_digest(), "{commit}");
    }
}

#[test]
fn checkpoints_taken_by_earlier_releases_are_read_with_their_event_cursor() {
    // No directory of the hook was recorded for release 0.4.0.
    let mut releases = stored(&["checkpoint"]);
    releases.retain(|(commit, _)| commit != "2cb26754");
    for (commit, dir) in directories(&releases, "checkpoint") {
        let checkpoint = dir.join("checkpoint_epoch_11");
        assert_eq!(digest(&checkpoint), content_digest(), "{commit}");
        let file = dir.join("new.bin");
        let mut create = blob_snapshot();
        create
            .arg("create")
            .arg(&checkpoint)
            .arg("--output")
            .arg(&file);
        let json = run(create.arg("--json")).exits(0).json();
        let cursor = &json["header"]["event_cursor"];
        assert_eq!(cursor["element_index"], 35939, "{commit}: {json}");
    }
}

#[test]
fn check_accepts_databases_restored_by_earlier_releases() {
    for (commit, dir) in directories(&stored(&["restored"]), "restored") {
        let db = dir.join("db");
        run(blob_snapshot()
            .arg("check")
            .arg(&db)
            .args(["--epoch", "11"]))
        .exits(0);
        assert_eq!(digest(&db), content_digest(), "{commit}");
    }
}

#[test]
fn commands_reject_a_database_that_an_earlier_release_left_half_restored() {
    let mut marked = 0;
    for (commit, dir) in directories(&stored(&["interrupted"]), "interrupted") {
        let db = dir.join("db");
        if !db.join(UNFINISHED).exists() {
            continue;
        }
        marked += 1;
        for name in ["create", "check", "digest", "fingerprint", "dump"] {
            let outcome = run(blob_snapshot().current_dir(&dir).arg(name).arg(&db)).exits(3);
            assert!(
                outcome.stderr.contains("is not complete")
                    && outcome.stderr.contains("`blob-snapshot restore "),
                "{commit}, {name}: {}",
                outcome.stderr
            );
        }
        // The column family says so, too.
        fs::remove_file(db.join(UNFINISHED)).expect("there");
        let is_guarded = |name: &String| {
            let bytes = fs::read(db.join(name)).unwrap_or_default();
            let guard = b"restore_unfinished";
            name.starts_with("MANIFEST") && bytes.windows(guard.len()).any(|part| part == guard)
        };
        if names(&db).iter().any(is_guarded) {
            run(blob_snapshot().current_dir(&dir).arg("check").arg(&db)).exits(3);
        }
    }
    assert!(marked > 2, "{marked} databases are marked");
}

#[test]
fn restore_completes_a_database_that_an_earlier_release_left_half_restored() {
    for (commit, dir) in directories(&stored(&["interrupted"]), "interrupted") {
        let db = dir.join("db");
        let mut restore = blob_snapshot();
        restore.arg("restore").arg(fixture("counted.bin"));
        restore.arg("--db").arg(&db);
        if db.join("CURRENT").exists() {
            restore.args(["--replace-tables", &expecting(&fixture("counted.bin"))]);
        }
        run(&mut restore).exits(0);
        assert_eq!(digest(&db), content_digest(), "{commit}");
        run(blob_snapshot().arg("check").arg(&db)).exits(0);
        assert_eq!(names(&dir), ["db"], "{commit}");
        assert!(!db.join(UNFINISHED).exists());
    }
}

#[test]
fn fetch_resumes_a_partial_download_left_by_an_earlier_release() {
    let mut resumed = 0;
    for (commit, dir) in stored(&[]) {
        if !dir.path().join("fetched.bin.part").exists() {
            continue;
        }
        let in_dir = |line: &str| run(blob_snapshot().current_dir(&dir).args(line.split(' ')));
        fs::create_dir(dir.path().join("mirror")).expect("made");
        let json = in_dir("publish sealed.bin --to mirror --json")
            .exits(0)
            .json();
        let blob_id = json["blob_id"].as_str().expect("an ID");
        let fetch = format!("fetch --from mirror -o fetched.bin --json --expect-blob-id={blob_id}");
        let json = in_dir(&fetch).exits(0).json();
        resumed += json["resumed_bytes"].as_u64().expect("a number");
        assert_eq!(
            digest(&dir.path().join("fetched.bin")),
            content_digest(),
            "{commit}"
        );
    }
    assert!(resumed > 0, "nothing was there before");
}

/// The copy of the directory of `b37466a`, the first release with fingerprints, lists and stores on
/// record.
fn stored_documents() -> TempDir {
    stored_by("b37466a", &["store"])
}

/// Since release 0.11.0, a repair records in the manifest that the operator has accepted a gap.
#[test]
fn check_accepts_a_database_whose_corrupt_wal_was_repaired_by_an_earlier_release() {
    let dir = stored_by("6e3fddda", &["repaired-gap"]);
    command(dir.path(), "check repaired-gap/db --files").exits(0);

    // The record accepts only the logs that the repair left, so a changed log is reported.
    let log = dir.path().join("repaired-gap/db/000112.log");
    let log = fs::File::options().write(true).open(log).expect("recorded");
    log.set_len(0).expect("emptied");
    command(dir.path(), "check repaired-gap/db --files").exits(1);
}

#[test]
fn fingerprint_is_byte_identical_to_the_one_written_by_an_earlier_release() {
    let dir = stored_documents();
    command(dir.path(), "compare fingerprint.json counted.bin").exits(0);
    let again = command(dir.path(), "-q fingerprint counted.bin").exits(0);
    assert_eq!(
        again.stdout,
        fs::read(dir.path().join("fingerprint.json")).expect("recorded")
    );
}

#[test]
fn restore_accepts_a_list_of_invalid_blobs_written_by_an_earlier_release() {
    let dir = stored_documents();
    let json = command(dir.path(), "--json digest invalid_blobs.bin")
        .exits(0)
        .json();
    let list = &json["inputs"][0]["invalid_blobs"];
    assert_eq!(
        list["digest"],
        "b6749519baa7d2296540805b70b9c24f5040cac2fd77885d613eeb8f8909a099"
    );
    assert_eq!(list["complete"], false);

    // The list belongs to the snapshot of the real node.
    fs::copy(
        fixture("../real-node/snapshot.bin"),
        dir.path().join("real.bin"),
    )
    .expect("copied");
    command(
        dir.path(),
        "restore real.bin --db new --invalid-blobs invalid_blobs.bin",
    )
    .exits(0);
    let json = command(dir.path(), "--json digest new --format-version 2")
        .exits(0)
        .json();
    assert_eq!(json["inputs"][0]["counts"]["invalid_blobs"], 2);
}

#[test]
fn fetch_downloads_a_snapshot_from_a_store_written_by_an_earlier_release() {
    let dir = stored_documents();
    let fetch = "fetch --from store -o new.bin --expect-blob-id \
        CCY2Fy53ovbxPXTl9mFw3t6jDpG8YT6mJwTDyMVSU2w";
    command(dir.path(), fetch).exits(0);
    assert_eq!(digest(&dir.path().join("new.bin")), content_digest());
    command(dir.path(), "verify new.invalid-blobs --expect-epoch 11").exits(0);
    let again = command(dir.path(), "publish new.bin --to store").exits(0);
    assert!(again.text().contains("already up to date"), "{again:?}");
}

#[test]
fn bootstrap_finishes_an_interrupted_bootstrap_of_an_earlier_release() {
    let dir = stored_by("18a0aa6a", &["bootstrap", "store"]);
    // A complete download has the name that an operator's own copy may have, so it stays.
    for (name, left) in [
        ("bootstrap-downloading", &["db"][..]),
        ("bootstrap-installing", &["db", "db.snapshot"]),
    ] {
        command(
            dir.path(),
            &format!("bootstrap --peer store --db {name}/db"),
        )
        .exits(0);
        command(dir.path(), &format!("digest {name}/db counted-v2.bin")).exits(0);
        assert_eq!(names(&dir.path().join(name)), left);
    }
    command(dir.path(), "compare fingerprint.json counted.bin").exits(0);
}

#[test]
fn status_remembers_a_snapshot_mismatch_recorded_by_an_earlier_release() {
    let dir = stored_by("18a0aa6a", &["status"]);
    let path = &dir.path().canonicalize().expect("a directory");
    // The state is kept by the directory of the node's snapshots. The node has moved on to
    // epoch 12.
    let state = path.join("status/state/status.json");
    let text = fs::read_to_string(&state).expect("recorded");
    fs::write(state, text.replace("/tmp/gold/st", &path.to_string_lossy())).expect("written");
    let mut later = fs::read(path.join("counted-v2.bin")).expect("recorded");
    later[9] = 12;
    fs::create_dir(path.join("snapshots")).expect("created");
    fs::write(path.join("snapshots/snapshot_epoch_12.bin"), later).expect("written");
    fs::create_dir(path.join("peer")).expect("created");
    command(path, "publish counted-v2.bin --to peer").exits(0);
    let status = |state| {
        command(
            path,
            &format!("status --snapshot-dir snapshots --peer peer --json --state {state}"),
        )
    };
    assert_eq!(status("status/state").exits(1).json()["status"], "differs");
    assert_eq!(status("new").exits(0).json()["status"], "pending");
}

#[test]
fn status_remembers_a_damaged_log_recorded_by_an_earlier_release() {
    let dir = stored_by("ba76e8a7", &["damaged-wal", "restored"]);
    let path = &dir.path().canonicalize().expect("a directory");
    let record = path.join("damaged-wal/state/damaged-wal.json");
    let text = fs::read_to_string(&record).expect("recorded");
    let moved = text.replace("/tmp/gold-0.14", &path.to_string_lossy());
    fs::write(record, moved).expect("written");
    let config = format!("storage_path: {}/restored/db\n", path.display());
    fs::write(path.join("node.yaml"), config).expect("written");
    fs::create_dir(path.join("peer")).expect("created");
    command(path, "publish counted.bin --n-shards 10 --to peer").exits(0);

    // The record is about this database with a corrupt log, which is now empty.
    let status = "status --config node.yaml --peer peer --n-shards 10 --state";
    command(path, &format!("{status} damaged-wal/state")).refused(3, &["may have lost writes"]);
    command(path, &format!("{status} new")).exits(0);
}

/// What release 0.3.0 stored on one host. Its ID for a node hashes the machine ID, the host name
/// and the path of the database, so these tests recreate all three in namespaces.
mod release_0_3 {
    use std::process::Command;

    use serde_json::json;

    use super::*;
    use crate::support::stand_in::StandIn;
    use crate::support::{Outcome, cleaned, unpack};

    const RELEASE: &str = "d740708f";
    const HOST_NAME: &str = "node-a";
    const BLOB_ID: &str = "T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U";

    /// The recorded files, and the node's database; `None` if namespaces are not available.
    fn host() -> Option<TempDir> {
        let probe = Command::new("unshare").args(["-rmu", "true"]).status();
        if !probe.is_ok_and(|status| status.success()) {
            test_support::skip("this test needs user namespaces");
            return None;
        }

        let dir = stored_by(RELEASE, &["host", "status", "store"]);
        let db = dir.path().join("db");
        fs::rename(unpack("db_boundary_unflushed", dir.path()), &db).expect("moved");
        let snapshots = db.join("blob_info_snapshots");
        fs::create_dir(&snapshots).expect("created");
        let snapshot = snapshots.join("snapshot_epoch_11.bin");
        fs::copy(dir.path().join("counted.bin"), snapshot).expect("copied");
        Some(dir)
    }

    /// Runs the binary with `dir` at `/mnt`, and with the recorded machine ID.
    fn run_on(host_name: &str, dir: &TempDir, line: &str) -> Outcome {
        // The binary is opened first, because the mount hides a checkout below `/mnt`, as in WSL.
        let script = r#"hostname "$0"; exec 3< "$1"; shift
            mount --bind . /mnt; mount --bind host/etc /etc; /dev/fd/3 "$@""#;
        let mut command = cleaned(Command::new("unshare"));
        command.args(["-rmu", "sh", "-ec", script, host_name]);
        command.arg(env!("CARGO_BIN_EXE_blob-snapshot"));
        run(command.args(line.split(' ')).current_dir(dir))
    }

    #[test]
    fn bootstrap_builds_a_database_from_a_store_written_by_an_earlier_release() {
        let dir = stored_by(RELEASE, &["store"]);
        command(dir.path(), "bootstrap --peer store --db new").exits(0);
        let v2 = fixture("counted-v2.bin");
        let compare = format!("digest new {} --format-version 2", v2.display());
        command(dir.path(), &compare).exits(0);
    }

    #[test]
    fn status_rejects_the_nodes_own_store_as_a_peer_even_if_an_earlier_release_wrote_it() {
        let Some(dir) = host() else { return };
        let status = "status --config host/node.yaml --peer store --json --state";

        let own = run_on(HOST_NAME, &dir, &format!("{status} own")).exits(3);
        assert!(own.stderr.contains("own store"), "{own:?}");
        assert_eq!(own.json()["status"], "unchecked");

        let other = run_on("node-b", &dir, &format!("{status} other")).exits(0);
        assert_eq!(other.json()["status"], "agrees");
    }

    #[test]
    fn publish_after_a_repair_withdraws_a_wrong_snapshot_published_by_an_earlier_release() {
        let Some(dir) = host() else { return };
        let catalog = || fs::read_to_string(dir.path().join("store/catalog.json")).expect("read");
        assert!(catalog().contains(BLOB_ID));

        let other = "status/state/other_snapshot.bin";
        let restore = format!(
            "restore {other} --expect-content {} --db /mnt/db --replace-tables \
             --invalid-blobs store/11/snapshot_epoch_11.invalid-blobs --unproven-invalid-blobs",
            digest(&dir.path().join(other))
        );
        run_on(HOST_NAME, &dir, &restore).exits(0);
        let publish = "publish --config host/node.yaml --to store --n-shards 10";
        run_on(HOST_NAME, &dir, publish).exits(0);
        assert!(!catalog().contains(BLOB_ID), "{}", catalog());
    }

    #[test]
    fn status_uses_a_peers_answer_saved_by_an_earlier_release_if_the_peer_is_down() {
        let Some(dir) = host() else { return };
        // The node has moved on, so only the state knows about epoch 11.
        let snapshots = dir.path().join("db/blob_info_snapshots");
        let mut later = fs::read(snapshots.join("snapshot_epoch_11.bin")).expect("copied");
        later[9] = 12;
        fs::write(snapshots.join("snapshot_epoch_12.bin"), later).expect("written");
        fs::remove_file(snapshots.join("snapshot_epoch_11.bin")).expect("removed");

        let status = "status --config host/node.yaml --peer peer --json --state";
        let remembered = run_on(HOST_NAME, &dir, &format!("{status} status/state")).exits(1);
        assert_eq!(remembered.json()["status"], "differs");
        let fresh = run_on(HOST_NAME, &dir, &format!("{status} new")).exits(3);
        assert_eq!(fresh.json()["status"], "unchecked");
    }

    #[test]
    fn status_knows_that_an_earlier_release_restored_a_database_without_its_marks() {
        let dir = stored_by(RELEASE, &["restored"]);
        let db = dir.path().join("restored/db");
        let record = snapshot_file::RestoreRecord::read(&db).expect("valid");
        let record = record.expect("recorded");
        assert_eq!(record.content.to_string(), content_digest());
        assert!(record.lacks_marks);

        // Without a chain, the verdict would depend on the age of the record.
        let chain = StandIn::start(dir.path(), json!({ "epoch": 11, "shards": [10] }));
        let config = format!(
            "storage_path: {}\nsui:\n  rpc: {}\n  system_object: {}\n",
            db.display(),
            chain.url,
            snapshot_trust::Network::TESTNET.system_object()
        );
        fs::write(dir.path().join("node.yaml"), config).expect("written");
        let status = command(dir.path(), "status --config node.yaml --state state --json");
        let problems = status.exits(3).json()["problems"].to_string();
        assert!(problems.contains("may lack marks"), "{problems}");
    }
}

mod since_release_0_4 {
    use std::os::unix::fs::MetadataExt as _;

    use serde_json::{Value, json};

    use super::*;

    const RELEASES: [&str; 19] = [
        "2cb26754", "e64c3d70", "2d86f818", "2a4ffb36", "db716ad4", "0b182cc1", "4860f2d5",
        "6e3fddda", "691d4dbf", "73c5fe45", "ba76e8a7", "eb913a14", "dc61b392", "17053f38",
        "317db905", "52c0ae0e", "ce97a423", "12f22699", "cfcf544f",
    ];

    fn read_json(path: &Path) -> Value {
        serde_json::from_slice(&fs::read(path).expect("read")).expect("JSON")
    }

    fn only_entry(state: &Value) -> (&String, &Value) {
        let mut nodes = state.as_object().expect("paths").iter();
        nodes.next().expect("one node")
    }

    #[test]
    fn bootstrap_builds_a_database_from_a_store_written_by_an_earlier_release() {
        for dir in RELEASES.map(|release| stored_by(release, &["store"])) {
            command(dir.path(), "bootstrap --peer store --db new").exits(0);
            let compare = format!("digest new {}", fixture("counted-v2.bin").display());
            command(dir.path(), &compare).exits(0);
        }
    }

    #[test]
    fn publish_writes_the_same_catalog_as_earlier_releases_for_the_same_database() {
        for dir in RELEASES.map(|release| stored_by(release, &["restored", "store"])) {
            let path = dir.path();
            let config = format!(
                "storage_path: {}/restored/db\npublic_host: node-a.example.com\n",
                path.display()
            );
            fs::write(path.join("node.yaml"), config).expect("written");
            let recorded = read_json(&path.join("store/catalog.json"));

            fs::create_dir(path.join("new")).expect("created");
            for store in ["store", "new"] {
                let publish = format!("publish --config node.yaml --n-shards 10 --to {store}");
                assert_eq!(command(path, &publish).exits(0).stderr, "");

                // Only the node's key differs, because it also names the host.
                let mut catalog = read_json(&path.join(store).join("catalog.json"));
                assert_eq!(catalog["nodes"].as_object().expect("keys").len(), 1);
                catalog["nodes"] = recorded["nodes"].clone();
                assert_eq!(catalog, recorded);
            }
        }
    }

    #[test]
    fn status_keeps_the_alarms_about_lost_writes_of_earlier_releases() {
        let alarms = [
            ("alarm-running", "has not flushed that log since"),
            ("alarm-stopped", "truncated or deleted since"),
        ];
        let releases_with_alarms = RELEASES.into_iter().skip_while(|name| *name != "dc61b392");
        for dir in releases_with_alarms.map(|release| stored_by(release, &["alarm"])) {
            for (name, change) in alarms {
                let path = dir.path().canonicalize().expect("a directory").join(name);
                let config = format!("storage_path: {}/db\n", path.display());
                fs::write(path.join("node.yaml"), config).expect("written");
                fs::create_dir(path.join("peer")).expect("created");
                command(&path, "publish ../counted.bin --n-shards 10 --to peer").exits(0);

                // The files no longer show the damage.
                let status = "status --config node.yaml --peer peer --n-shards 10 --state";
                command(&path, &format!("{status} new")).exits(0);

                // The record is tied to the database's path and to the creation time of a file.
                let unpacked = read_json(&path.join("new/database.json"));
                let (key, database) = only_entry(&unpacked);
                let file = path.join("state/damaged-wal.json");
                let mut record = only_entry(&read_json(&file)).1.clone();
                record["identity"] = database["identity"].clone();
                fs::write(file, json!({ key: record }).to_string()).expect("written");

                command(&path, &format!("{status} state")).refused(3, &[change]);
            }
        }
    }

    #[test]
    fn status_uses_invalid_blob_lists_saved_by_an_earlier_release_if_peers_are_down() {
        for dir in RELEASES.map(|release| stored_by(release, &["status"])) {
            // Like the recorded node, this database has the rows of the snapshot, but no marks.
            command(dir.path(), "restore counted.bin --db node").exits(0);
            let db = dir.path().canonicalize().expect("a directory").join("node");
            let snapshots = db.join("blob_info_snapshots");
            fs::remove_file(db.join("TABLES_ORIGIN")).expect("removed");
            fs::remove_dir_all(&snapshots).expect("removed");

            let own = snapshots.join("snapshot_epoch_11.bin");
            fs::create_dir(&snapshots).expect("created");
            fs::copy(dir.path().join("counted.bin"), &own).expect("copied");

            // The state is tied to the path and the inode of the node's file.
            let state = dir.path().join("status/state/status.json");
            let recorded = read_json(&state);
            let mut nodes = recorded.as_object().expect("paths").values();
            let mut records = nodes.next().expect("one node").clone();
            let file = own.metadata().expect("copied");
            let times = [
                file.mtime(),
                file.mtime_nsec(),
                file.ctime(),
                file.ctime_nsec(),
            ];
            records["11"]["stamp"] = json!(format!("{} {} {times:?}", file.ino(), file.size()));
            fs::write(
                state,
                json!({ snapshots.to_string_lossy(): records }).to_string(),
            )
            .expect("written");

            // Since release 0.5, the peers' answers have their own file.
            let ballots = dir.path().join("status/state/peers.json");
            if ballots.exists() {
                let recorded = read_json(&ballots);
                let answers = recorded.as_object().expect("paths").values().next();
                let moved = json!({ snapshots.to_string_lossy(): answers.expect("one node") });
                fs::write(ballots, moved.to_string()).expect("written");
            }

            // The second run reads what the first one has saved.
            for _ in 0..2 {
                let status = "status --snapshot-dir node/blob_info_snapshots --state status/state \
                    --peer b --peer c --n-shards 10 --json";
                let report = command(dir.path(), status).exits(1).json();
                assert_eq!(report["missing_marks"].as_array().map(Vec::len), Some(6));
                assert_eq!(report["repair"], json!([]));
            }
        }
    }
}
