//! `bootstrap`: from mirrors to a database, or to nothing at all.

mod early_node;
mod marks_of_peers;
mod own_marks;
mod own_snapshot;
pub(crate) mod peers;
mod running_node;

use std::fs;
use std::os::unix::fs::symlink;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use snapshot_format::{Epoch, EventId, InvalidBlob, InvalidBlobs, TransactionDigest};

use crate::fetch::committee;
use crate::server::{Fault, Request, Server};
use crate::support::stores::{made, make};
use crate::support::{
    TempDir, blob_snapshot, command, cursor, fixture, fixture_bytes, names, run, temp_dir,
};

/// The blob ID of the counted fixture for 10 shards.
const BLOB_ID: &str = "T36ykfWppx08DQOQgZGReZzweRbDxbU0Tfd3NLeHo-U";

/// The first event after that snapshot.
const NEXT: u64 = 35_938;

/// A directory with the `mirror` of a real node's snapshot.
fn mirror() -> TempDir {
    let dir = temp_dir();
    let mirror = dir.path().join("mirror");
    fs::create_dir(&mirror).expect("made");
    let mut publish = blob_snapshot();
    publish.arg("publish").arg(fixture("counted.bin"));
    publish.args(["--n-shards", "10", "--to"]).arg(&mirror);
    run(&mut publish).exits(0);
    dir
}

fn bootstrap(dir: &Path, first_available_event: u64) -> Command {
    let mut command = blob_snapshot();
    command.current_dir(dir);
    command.args(["bootstrap", "--from", "mirror", "--db", "db"]);
    command.args(["--expect-blob-id", BLOB_ID, "--n-shards", "10"]);
    command.args([
        "--first-available-event",
        &first_available_event.to_string(),
    ]);
    command
}

fn snapshot_of(db: &Path) -> Vec<u8> {
    let mut command = blob_snapshot();
    command.args([
        "create",
        "--framing",
        "counted",
        "--epoch",
        "11",
        "--output",
        "-",
    ]);
    run(command.args(cursor()).arg("--db").arg(db))
        .exits(0)
        .stdout
}

#[test]
fn bootstrap_creates_a_database_from_a_mirror() {
    let dir = mirror();
    let plan = run(bootstrap(dir.path(), NEXT).arg("--dry-run")).exits(0);
    assert!(
        plan.text().ends_with("preflight passed with 1 warning\n"),
        "{}",
        plan.text()
    );
    assert_eq!(names(dir.path()), ["mirror"]);
    let done = run(&mut bootstrap(dir.path(), NEXT)).exits(0);
    let next_steps = "--replace-tables --peer STORE` (replace STORE with the URL that another \
                      operator publishes to); if nobody publishes one, use `bootstrap --answers` \
                      (docs/recovery.md, \"Recover without peers\")\nnext: 2. start the node\n";
    assert!(done.text().contains(next_steps), "{}", done.text());
    assert_eq!(names(dir.path()), ["db", "mirror"]);
    assert!(snapshot_of(&dir.path().join("db")) == fixture_bytes("counted.bin"));
    // A run may have been killed when only the end was missing.
    fs::copy(fixture("counted.bin"), dir.path().join("db.snapshot.part")).expect("copied");
    let json = run(bootstrap(dir.path(), NEXT).arg("--json"))
        .exits(0)
        .json();
    assert_eq!(json["restore"]["action"], "nothing");
    assert_eq!(json["check"]["violations"], 0);
    assert_eq!(names(dir.path()), ["db", "mirror"]);
    // Another database is not replaced.
    fs::remove_dir_all(dir.path().join("db")).expect("removed");
    let mut restore = blob_snapshot();
    restore
        .arg("restore")
        .arg(fixture("sealed.bin"))
        .args(["--without-cursor", "--db"]);
    run(restore.arg(dir.path().join("db"))).exits(0);
    run(&mut bootstrap(dir.path(), NEXT)).refused(3, &["already holds a database"]);
}

#[test]
fn bootstrap_does_not_overwrite_an_existing_file_at_its_download_path() {
    let mut other_epoch = fixture_bytes("counted.bin");
    other_epoch[9] += 1;
    let snapshot = fixture_bytes("counted.bin");
    let mut same_header = snapshot.clone();
    *same_header.last_mut().expect("bytes") ^= 1;
    let backup = Some(b"a backup".to_vec());
    for (name, content) in [
        ("db.snapshot", backup.clone()),
        ("db.snapshot", Some(other_epoch)),
        ("db.snapshot", Some(same_header)),
        ("db.snapshot", Some(snapshot.clone())),
        ("db.snapshot", None),
        ("db.snapshot.part", backup),
        ("db.snapshot.part", None),
    ] {
        let dir = mirror();
        let other = dir.path().join(name);
        match &content {
            Some(bytes) => fs::write(&other, bytes).expect("written"),
            None => fs::create_dir(&other).expect("created"),
        }
        run(&mut bootstrap(dir.path(), NEXT)).exits(0);
        run(bootstrap(dir.path(), NEXT).arg("--if-absent")).exits(0);
        assert_eq!(names(dir.path()), ["db", name, "mirror"]);
        assert!(fs::read(other).ok() == content);
        assert!(snapshot_of(&dir.path().join("db")) == snapshot);
    }
}

#[test]
fn bootstrap_leaves_no_files_behind_if_the_snapshot_is_too_old_or_missing() {
    let dir = mirror();
    run(&mut bootstrap(dir.path(), NEXT + 1)).refused(1, &["35939"]);
    assert_eq!(names(dir.path()), ["mirror"]);
    fs::remove_dir_all(dir.path().join("mirror/11")).expect("removed");
    run(&mut bootstrap(dir.path(), NEXT)).refused(3, &["mirror"]);
    assert_eq!(names(dir.path()), ["mirror"]);
}

#[test]
fn bootstrap_restores_into_an_empty_current_directory() {
    let dir = mirror();
    let db = dir.path().join("db");
    fs::create_dir(&db).expect("made");
    let mut command = blob_snapshot();
    command.current_dir(&db);
    command.args(["bootstrap", "--from", "../mirror", "--db", "."]);
    command.args(["--expect-blob-id", BLOB_ID, "--n-shards", "10"]);
    run(command.args(["--first-available-event", "0"])).exits(0);
    assert_eq!(names(dir.path()), ["db", "mirror"]);
    assert!(snapshot_of(&db) == fixture_bytes("counted.bin"));
}

#[test]
fn bootstrap_suggests_passing_a_digest_if_it_cannot_verify_the_invalid_blob_list() {
    let dir = temp_dir();
    let blob = InvalidBlob {
        // That of an object in the snapshot: other blobs are not in the list of a restored
        // database.
        blob_id: "_amPUsN0l8rrUmabgSvTdThKVtqhIeBtQmmRscLOkuI"
            .parse()
            .expect("a blob ID"),
        epoch: Epoch(3),
        event_id: EventId {
            tx_digest: TransactionDigest::new([8; 32]),
            event_seq: 1,
        },
    };
    let list = InvalidBlobs::new(Epoch(11), vec![blob]).expect("a list");
    fs::copy(fixture("counted.bin"), dir.path().join("c.bin")).expect("copied");
    fs::write(dir.path().join("c.invalid-blobs"), list.encode()).expect("written");
    fs::create_dir(dir.path().join("mirror")).expect("created");
    command(dir.path(), "publish c.bin --n-shards 10 --to mirror").exits(0);
    let bootstrap = |db: &str| {
        let proof = format!("--expect-blob-id {BLOB_ID} --n-shards 10");
        let line = format!("bootstrap --from mirror {proof} --db {db}");
        command(dir.path(), &line)
    };
    let outcome = bootstrap("db").exits(0);
    let warned = outcome.text() + &outcome.stderr;
    for words in ["--expect-invalid-blobs", "--replace-tables"] {
        assert!(warned.contains(words), "{warned}");
    }
    let proven = format!("--expect-invalid-blobs {}", list.digest());
    assert_ne!(bootstrap(&format!("db {proven}")).code, Some(0));
    bootstrap(&format!("new {proven}")).exits(0);
    command(dir.path(), "invalid-blobs new --snapshot c.bin -o list").exits(0);
    let written = fs::read(dir.path().join("list")).expect("written");
    assert_eq!(written, list.encode());
}

#[test]
fn bootstrap_downloads_to_the_disk_of_the_database_even_if_the_path_is_a_symlink() {
    let (made, dir) = (made(), temp_dir());
    let (disk, root) = (dir.path().join("disk"), dir.path().join("root"));
    fs::create_dir_all(disk.join("db")).expect("made");
    fs::create_dir(&root).expect("made");
    symlink(disk.join("db"), root.join("db")).expect("linked");
    // It delivers the beginning, and no more.
    let broken = Server::start(made.files.clone(), |request: &Request| {
        match request.range {
            Some((start, _)) if request.path.ends_with(".bin") && start > 1 << 20 => Fault::Missing,
            _ => Fault::Nothing,
        }
    });
    let bootstrap = |server: &Server| {
        let mut command = blob_snapshot();
        command.current_dir(&root);
        command.args(["bootstrap", "--from", &server.url(), "--db", "db"]);
        command.args(["--expect-blob-id", &made.blob_id.to_string()]);
        run(command.args(["--first-available-event", "0"]))
    };
    bootstrap(&broken).exits(3);
    assert_eq!(names(&root), ["db"]);
    assert_eq!(names(&disk), ["db", "db.snapshot.part"]);
    // Earlier versions left it beside the link.
    fs::rename(disk.join("db.snapshot.part"), root.join("db.snapshot.part")).expect("moved");
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    bootstrap(&good).exits(0);
    assert_eq!(
        (names(&root), names(&disk)),
        (vec!["db".into()], vec!["db".into()])
    );
    assert!(disk.join("db/CURRENT").exists());
}

#[test]
fn bootstrap_restores_an_older_snapshot_if_the_newest_is_truncated() {
    let (old, new, dir) = (make(7, 90_000), make(8, 90_000), temp_dir());
    let mut files = old.files.clone();
    files.extend(new.files.clone());
    let name = "8/snapshot_epoch_8.bin";
    files.insert(name.to_owned(), new.bytes[..new.bytes.len() / 2].to_vec());
    let server = Server::start(files, |_| Fault::Nothing);
    let mut command = blob_snapshot();
    command.current_dir(dir.path());
    command.args(["bootstrap", "--from", &server.url(), "--db", "db"]);
    for made in [&old, &new] {
        let name = format!("{}.json", made.committee.epoch());
        fs::write(dir.path().join(&name), committee(made)).expect("written");
        command.args(["--committee", &name]);
    }
    command.args(["--first-available-event", "0"]);
    let outcome = run(command.arg("--json")).exits(0);
    assert_eq!(outcome.json()["restore"]["epoch"], 7);
    assert!(
        outcome.stderr.contains("epoch 8 is unusable"),
        "{}",
        outcome.stderr
    );
    assert_eq!(names(dir.path()), ["7.json", "8.json", "db"]);
}

#[test]
fn bootstrap_resumes_its_download_after_being_killed() {
    let (made, dir) = (made(), temp_dir());
    let slow = Server::start(made.files.clone(), |request: &Request| {
        match request.path.ends_with(".bin") {
            true => Fault::Drip(1500),
            false => Fault::Nothing,
        }
    });
    let command = || {
        let mut command = blob_snapshot();
        command.current_dir(dir.path());
        command.args(["bootstrap", "--from", &slow.url(), "--db", "db"]);
        command.args(["--expect-blob-id", &made.blob_id.to_string()]);
        command.args(["--first-available-event", "0"]);
        command
    };
    let part = dir.path().join("db.snapshot.part");
    for share in [0, 1, 2, 3] {
        let mut child = command();
        let child = child.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
        let mut child = child.expect("the binary starts");
        let enough = made.bytes.len() as u64 * share / 4;
        while child.try_wait().expect("a child").is_none() {
            if fs::metadata(&part).is_ok_and(|part| part.len() > enough) {
                child.kill().expect("killed");
            }
        }
        assert_eq!(child.wait().expect("a child").signal(), Some(9), "{share}");
        assert!(!dir.path().join("db/CURRENT").exists());
    }

    let earlier_requests = slow.requests().len();
    run(&mut command()).exits(0);
    assert_eq!(names(dir.path()), ["db"]);

    let requested: usize = slow.requests()[earlier_requests..]
        .iter()
        .filter(|request| request.method == "GET" && request.path.ends_with(".bin"))
        .map(|request| {
            request
                .range
                .map_or(made.bytes.len(), |(start, end)| end - start)
        })
        .sum();
    assert!(
        requested < made.bytes.len(),
        "it requested all {requested} bytes again"
    );

    fs::write(dir.path().join("s.bin"), &made.bytes).expect("written");
    let content = |line| crate::support::command(dir.path(), line).exits(0).text()[..64].to_owned();
    assert_eq!(content("digest db --epoch 9"), content("digest s.bin"));
}
