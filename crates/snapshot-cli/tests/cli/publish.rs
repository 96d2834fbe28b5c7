//! `publish` to directories: what lies where, what is sent again, and what is refused.

#[cfg(feature = "database")]
mod azure;
mod bucket;
mod credentials;
mod google;
mod library_panics;
#[cfg(feature = "database")]
mod node;
mod races;
mod remote_stores;

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;
use std::process::Command;

use crate::certify::attested;
use crate::support::{
    Outcome, blob_snapshot, checkpoint, cleaned, fixture, fixture_bytes, names, run, temp_dir,
};

/// Of the counted fixture, for 10 shards.
const COUNTED: &str = "T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U";

fn publish(file: &str, store: &Path, args: &[&str]) -> Outcome {
    let mut command = blob_snapshot();
    command.arg("publish").arg(fixture(file));
    if !args.contains(&"--n-shards") && !args.contains(&"--certificate") {
        command.arg("--n-shards=10");
    }
    run(command.arg("--to").arg(store).args(args))
}

#[test]
fn publish_sends_a_snapshot_only_once_if_it_is_run_twice() {
    let dir = temp_dir();
    let would = publish("counted.bin", dir.path(), &["--dry-run"]).exits(0);
    assert!(would.text().contains("would send"), "{}", would.text());
    assert!(names(dir.path()).is_empty());

    let sent = publish("counted.bin", dir.path(), &["--json"])
        .exits(0)
        .json();
    assert_eq!(sent["blob_id"], COUNTED);
    assert_eq!(names(dir.path()), ["11", "catalog.json"]);
    let inside = dir.path().join("11");
    let files = ["snapshot_epoch_11.bin", "snapshot_epoch_11.meta"];
    assert_eq!(names(&inside), files);
    assert_eq!(
        fs::read(inside.join(files[0])).expect("sent"),
        fixture_bytes("counted.bin")
    );
    let catalog = fs::read(dir.path().join("catalog.json")).expect("sent");
    let catalog: serde_json::Value = serde_json::from_slice(&catalog).expect("JSON");
    assert_eq!(catalog["snapshots"][0]["blob_id"], COUNTED);

    let again = publish("counted.bin", dir.path(), &["--json"])
        .exits(0)
        .json();
    assert_eq!(again["locations"][0]["sent"], serde_json::json!([]));
}

#[test]
fn publish_writes_world_readable_files_despite_strict_umask() {
    let dir = temp_dir();
    fs::set_permissions(dir.path(), Permissions::from_mode(0o755)).expect("changed");
    let mut command = cleaned(Command::new("sh"));
    command.args(["-c", "umask 077 && exec \"$@\"", "sh"]);
    command.arg(env!("CARGO_BIN_EXE_blob-snapshot"));
    command
        .args(["publish", "--n-shards=10"])
        .arg(fixture("counted.bin"));
    run(command.arg("--to").arg(dir.path())).exits(0);
    for (name, mode) in [
        ("11", 0o755),
        ("11/snapshot_epoch_11.bin", 0o644),
        ("11/snapshot_epoch_11.meta", 0o644),
        ("catalog.json", 0o644),
    ] {
        let there = fs::metadata(dir.path().join(name)).expect("published");
        assert_eq!(there.permissions().mode() & 0o777, mode, "{name}");
    }
}

#[test]
fn publish_suggests_chmod_if_store_is_not_world_readable() {
    let dir = temp_dir();
    let store = dir.path().join("my store");
    fs::create_dir(&store).expect("created");
    fs::set_permissions(&store, Permissions::from_mode(0o700)).expect("changed");
    let closed = publish("counted.bin", &store, &[]).exits(0).stderr;
    let (_, command) = closed.split_once("run `").expect("a command");
    let command = command.split('`').next().expect("a command");
    run(cleaned(Command::new("sh")).args(["-c", command])).exits(0);
    for (name, mode) in [
        ("", 0o755),
        ("11", 0o755),
        ("11/snapshot_epoch_11.bin", 0o644),
    ] {
        let there = fs::metadata(store.join(name)).expect("published");
        // The umask decides whether the group may write.
        assert_eq!(there.permissions().mode() & 0o757, mode, "{name}");
    }
    let open = publish("counted.bin", &store, &[]).exits(0).stderr;
    assert!(!open.contains("chmod"), "{open}");
}

#[test]
fn publish_suggests_chmod_if_parent_directory_blocks_other_users() {
    let dir = temp_dir();
    let above = dir.path().canonicalize().expect("there");
    let store = above.join("store");
    fs::create_dir(&store).expect("created");
    fs::set_permissions(&store, Permissions::from_mode(0o755)).expect("changed");
    let owner = fs::metadata(&above).expect("there");
    // A group of the owner alone lets no web server in.
    let is_private = owner.uid() == owner.gid();
    for (mode, is_closed) in [(0o700, true), (0o750, is_private), (0o701, false)] {
        fs::set_permissions(&above, Permissions::from_mode(mode)).expect("changed");
        let told = publish("counted.bin", &store, &[]).exits(0).stderr;
        let command = format!("run `chmod o+x {}`", above.display());
        assert_eq!(told.contains(&command), is_closed, "{mode:o}: {told}");
    }
}

#[test]
fn publish_rejects_the_epoch_subdirectory_of_a_store_as_its_destination() {
    let dir = temp_dir();
    publish("counted.bin", dir.path(), &[]).exits(0);
    let inside = dir.path().join("11");
    publish("counted.bin", &inside, &[]).refused(3, &["remove the epoch from the path"]);
    assert_eq!(names(&inside).len(), 2);
}

#[test]
fn publish_rejects_a_store_in_a_database_directory() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let link = dir.path().join("link");
    symlink(&db, &link).expect("linked");
    let before = names(&db);

    for store in [&db, &link, &db.join("missing")] {
        publish("counted.bin", store, &[]).refused(2, &["inside the database directory", "--to"]);
    }
    assert_eq!(names(&db), before);
}

#[test]
fn publish_replaces_corrupt_copy_in_store() {
    let dir = temp_dir();
    publish("counted.bin", dir.path(), &[]).exits(0);
    let copy = dir.path().join("11/snapshot_epoch_11.bin");
    let mut bytes = fixture_bytes("counted.bin");
    *bytes.last_mut().expect("not empty") ^= 1;
    fs::write(&copy, bytes).expect("written");
    publish("counted.bin", dir.path(), &[]).exits(0);
    assert_eq!(fs::read(&copy).expect("sent"), fixture_bytes("counted.bin"));
}

#[test]
fn publish_replaces_a_conflicting_snapshot_in_the_store_only_with_force_option() {
    let dir = temp_dir();
    publish("counted.bin", dir.path(), &[]).exits(0);
    publish("sealed.bin", dir.path(), &[]).refused(1, &[COUNTED, "--force"]);
    let forced = publish("sealed.bin", dir.path(), &["--force", "--json"])
        .exits(0)
        .json();
    assert_eq!(forced["locations"][0]["replaced"], COUNTED);
    publish("sealed.bin", dir.path(), &[]).exits(0);
}

#[test]
fn publish_adds_certificate_only_if_valid_for_the_snapshot() {
    let dir = temp_dir();
    attested(dir.path());
    fs::create_dir(dir.path().join("store")).expect("created");
    let command = |line: &str| {
        run(blob_snapshot()
            .current_dir(dir.path())
            .args(line.split(' ')))
    };
    command("certify a0.json a1.json --committee committee.json -o cert.json").exits(0);
    command("publish c.bin --to store --n-shards 10").exits(0);
    let certified = "--to store --certificate cert.json";
    command(&format!("publish other.bin {certified}")).refused(1, &["not the certified file"]);
    // One signer is no quorum.
    command("publish c.bin --to store --certificate a0.json --committee committee.json")
        .refused(1, &["verification failed"]);
    let sent = command(&format!(
        "publish c.bin {certified} --committee committee.json --json"
    ));
    let sent = sent.exits(0).json();
    let names: Vec<&str> = sent["locations"][0]["sent"]
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(|file| file["name"].as_str())
        .collect();
    assert_eq!(names, ["11/snapshot_epoch_11.cert.json", "catalog.json"]);
    // Published without it, the snapshot keeps its certificate.
    let again = command("publish c.bin --to store --n-shards 10").exits(0);
    assert!(
        again.text().contains("already up to date"),
        "{}",
        again.text()
    );
}

#[test]
fn publish_writes_to_working_store_even_if_others_fail() {
    let dir = temp_dir();
    let missing = dir.path().join("missing");
    let missing = missing.to_str().expect("UTF-8");
    let args = ["--to", missing, "--to", "http://127.0.0.1:9"];
    let outcome = publish("counted.bin", dir.path(), &args).refused(3, &[missing, "is read-only"]);
    assert!(
        outcome.text().contains("sent 11/snapshot_epoch_11.bin"),
        "{}",
        outcome.text()
    );
}

#[test]
fn publish_rejects_invalid_snapshot() {
    let dir = temp_dir();
    publish("info.txt", dir.path(), &[]).refused(3, &["info.txt"]);
    assert!(names(dir.path()).is_empty());
}

/// Releases before 0.16.0 replace a snapshot without removing the reservation of another one.
#[test]
fn publish_and_fetch_work_in_a_store_with_a_stale_reservation() {
    use crate::support::ten_shards::command;

    let dir = temp_dir();
    let run = |line: &str| command(dir.path(), line);
    let read = |name: &str| fs::read(dir.path().join(name)).expect("a file");
    let catalog = || -> serde_json::Value {
        serde_json::from_slice(&read("store/catalog.json")).expect("JSON")
    };
    fs::create_dir(dir.path().join("store")).expect("created");
    for epoch in [11, 12] {
        crate::prune::of_epoch(dir.path(), epoch);
    }
    run("publish 11.bin --to store").exits(0);
    let mut stale = catalog();
    stale["reservations"] = serde_json::json!({ "11": { "blob_id": "A".repeat(43) } });
    fs::write(dir.path().join("store/catalog.json"), stale.to_string()).expect("written");

    run("fetch --peer store --n-shards 10 -o fetched.bin").exits(0);
    assert!(read("fetched.bin") == read("11.bin"));
    run("publish 12.bin --to store").exits(0);
    run("prune store --keep 2").exits(0);
    assert!(read("store/11/snapshot_epoch_11.bin") == read("11.bin"));

    run("publish 11.bin --to store").refused(1, &["--force"]);
    run("publish 11.bin --to store --force").exits(0);
    assert!(catalog()["reservations"].is_null());
    assert_eq!(catalog()["snapshots"].as_array().map(Vec::len), Some(2));
}
