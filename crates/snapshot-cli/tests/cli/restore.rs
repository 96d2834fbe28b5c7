//! `restore`: the databases that it builds, its output, and the inputs that it rejects.

mod access;
mod checks;
mod cleanup;
mod defaults;
mod disk_space;
mod newer_node;
mod proofs;
mod service;
mod storage_path;

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{chown, symlink};
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;
use snapshot_file::{Hashing, Progress, decode_file_versioned};
use snapshot_format::{ContentHasher, Item};
use test_support::sweep;

use crate::outputs::unwritable::{as_nobody, set_mode};
use crate::support::databases::{database_with_wal, make_large_database};
use crate::support::{
    Numbers, Outcome, blob_snapshot, checkpoint, content_digest, counted_digest, cursor, expecting,
    fixture, fixture_bytes, names, run, run_unjudged, run_with_input, sealed_digest, temp_dir,
};

fn restore(file: &Path, db: &Path) -> Command {
    let mut command = blob_snapshot();
    command.arg("restore").arg(file).arg("--db").arg(db);
    command
}

/// Like [`restore`], for a `file` that may lack an event cursor, as the sealed fixture does.
fn restore_without_cursor(file: &Path, db: &Path) -> Command {
    let mut command = restore(file, db);
    command.arg("--without-cursor");
    command
}

/// The snapshot of a database, by `create`.
fn snapshot_of(db: &Path) -> Vec<u8> {
    let mut command = blob_snapshot();
    command.args(["create", "--epoch", "11", "--output", "-", "--db"]);
    run(command.arg(db)).exits(0).stdout
}

fn check(db: &Path) -> Outcome {
    run(blob_snapshot().args(["check", "--db"]).arg(db))
}

#[test]
fn restore_then_create_reproduces_the_snapshot() {
    let dir = temp_dir();
    for name in ["sealed.bin", "counted.bin"] {
        let db = dir.path().join(name);
        let outcome = run(&mut restore_without_cursor(&fixture(name), &db)).exits(0);
        assert!(outcome.text().contains("318 rows"), "{}", outcome.text());
        let starts = outcome.text().contains("next: 2. start the node");
        let unknown = outcome
            .stderr
            .contains("a node cannot resume from these tables");
        assert_eq!(unknown, name == "sealed.bin", "{}", outcome.stderr);
        assert_eq!(starts, !unknown, "{}", outcome.text());
        assert_eq!(snapshot_of(&db), fixture_bytes("sealed.bin"));
        check(&db).exits(0);
    }
    let db = dir.path().join("with cursor");
    let mut command = restore(&fixture("sealed.bin"), &db);
    command
        .args(cursor())
        .args(["--expect-content", &content_digest()]);
    let outcome = run(&mut command).exits(0);
    assert!(outcome.text().contains("resumes at event index 35938"));
    assert_eq!(outcome.stderr.lines().count(), 1, "{}", outcome.stderr);
    assert!(outcome.stderr.contains("no list of invalid blobs"));
}

#[test]
fn restore_prints_row_counts_and_timings_in_its_json_output() {
    let dir = temp_dir();
    let db = dir.path().join("db");
    let mut command = restore(&fixture("counted.bin"), &db);
    let json = run(command.arg("--json")).exits(0).json();
    assert_eq!(json["digest"], counted_digest());
    assert_eq!(
        (&json["action"], &json["dry_run"]),
        (&"create".into(), &false.into())
    );
    assert_eq!(json["findings"], serde_json::json!([]));
    let restored = &json["restored"];
    let rows: Vec<&Value> = (0..6)
        .map(|table| &restored["tables"][table]["rows"])
        .collect();
    assert_eq!(rows, [234, 66, 18, 253, 1, 1]);
    assert_eq!(restored["aggregate"]["objects"], 300);
    assert_eq!(restored["aggregate"]["permanent_total_event_in_doubt"], 54);
    assert_eq!(restored["next_event_index"], 35_938);
    for stage in ["verify", "preflight", "build", "aggregate", "install"] {
        assert!(json["seconds"][stage].is_number(), "{json}");
    }
    // A second time there is nothing to do.
    let mut command = restore(&fixture("counted.bin"), &db);
    let json = run(command.arg("--json")).exits(0).json();
    assert_eq!(
        (&json["action"], &json["restored"]),
        (&"nothing".into(), &Value::Null)
    );
}

#[test]
fn restore_creates_nothing_if_the_snapshot_fails_verification() {
    let dir = temp_dir();
    let db = dir.path().join("db");
    let (sealed, counted) = (sealed_digest(), counted_digest());
    let file = fixture("sealed.bin");
    run(restore(&file, &db).args(["--expect-digest", &counted]))
        .refused(1, &["digest is", &sealed, "expected", &counted]);
    run(restore(&file, &db).args(["--expect-epoch", "12"])).refused(1, &["epoch is 11"]);
    run(restore(&file, &db).args(["--expect-digest", "12"]))
        .refused(2, &["64 hex digits", "the 16 of a file digest"]);
    let mut cut = fixture_bytes("sealed.bin");
    cut.pop();
    let broken = dir.path().join("broken.bin");
    fs::write(&broken, cut).expect("write");
    run(&mut restore(&broken, &db)).refused(1, &["broken.bin", "ends early"]);
    run(&mut restore(&dir.path().join("none"), &db)).refused(3, &["none"]);
    assert_eq!(names(dir.path()), ["broken.bin"]);
    run(restore_without_cursor(&file, &db).args([
        "--expect-digest",
        &sealed,
        "--expect-epoch",
        "11",
    ]))
    .exits(0);
}

#[test]
fn restore_reads_a_snapshot_from_stdin() {
    let dir = temp_dir();
    let (db, bytes) = (dir.path().join("db"), fixture_bytes("sealed.bin"));
    let mut command = restore_without_cursor(Path::new("-"), &db);
    let mut cut = bytes.clone();
    cut.pop();
    run_with_input(&mut command, cut).refused(1, &["standard input", "ends early"]);
    assert_eq!(names(dir.path()), [""; 0]);
    let mut dry = restore_without_cursor(Path::new("-"), &db);
    let outcome = run_with_input(dry.arg("--dry-run"), bytes.clone()).exits(0);
    assert!(outcome.text().contains("preflight passed"));
    assert_eq!(names(dir.path()), [""; 0]);
    run_with_input(&mut command, bytes.clone()).exits(0);
    assert_eq!(snapshot_of(&db), bytes);
}

#[test]
fn restore_dry_run_reports_preflight_errors_and_creates_nothing() {
    let dir = temp_dir();
    let db = dir.path().join("db");
    let outcome = run(restore(&fixture("counted.bin"), &db).arg("--dry-run")).exits(0);
    assert!(outcome.text().contains("would create the database"));
    assert!(outcome.text().contains("preflight passed"));
    let mut command = restore(&fixture("counted.bin"), &db);
    command.args([
        "--dry-run",
        "--expect-epoch",
        "3",
        "--first-available-event",
        "40000",
    ]);
    let said = run(&mut command).exits(1).stderr;
    assert_eq!(said.matches("\n  - ").count(), 2, "{said}");
    let json = run(command.arg("--json")).exits(1).json();
    assert_eq!(json["findings"].as_array().map(Vec::len), Some(2));
    // It ends as the run that is not dry would.
    let used = temp_dir();
    fs::write(used.path().join("notes"), "").expect("written");
    run(restore(&fixture("counted.bin"), used.path()).arg("--dry-run"))
        .refused(3, &["is not empty and holds no database"]);
    let missing = dir.path().join("none/db");
    run(restore(&fixture("counted.bin"), &missing).arg("--dry-run"))
        .refused(3, &["no table was changed", "none is not a directory"]);
    assert_eq!(names(dir.path()), [""; 0]);
}

/// Where a node goes on from the tables of `db`.
fn next_event(db: &Path) -> Value {
    let mut command = blob_snapshot();
    command.args(["check", "--json", "--db"]);
    run(command.arg(db)).exits(0).json()["next_event_index"].clone()
}

#[test]
fn restore_deletes_the_event_cursor_only_on_request() {
    let dir = temp_dir();
    let db = database_with_wal(dir.path());
    let before = next_event(&db);
    assert!(before.is_number(), "{before}");
    let replace = |args: &[&str]| {
        let mut command = restore(&fixture("sealed.bin"), &db);
        run(command.arg("--replace-tables").args(args))
    };
    for args in [&[][..], &["--dry-run"]] {
        let said = [
            "would delete the node's cursor",
            "--event-tx-digest",
            "--without-cursor",
        ];
        let outcome = replace(args).refused(3, &said);
        assert!(!outcome.text().contains("start the node"));
        assert_eq!(next_event(&db), before);
    }
    let outcome = replace(&["--without-cursor", "--dry-run"]).exits(0);
    assert!(
        outcome.stderr.contains("cannot resume"),
        "{}",
        outcome.stderr
    );
    assert_eq!(next_event(&db), before);
    let outcome = replace(&["--without-cursor"]).exits(0);
    let last = outcome.text().lines().last().map(str::to_owned);
    assert!(last.is_some_and(|last| last.contains("to make a node resume")));
    assert_eq!(next_event(&db), Value::Null);
    replace(&cursor().each_ref().map(String::as_str)).exits(0);
    assert_eq!(next_event(&db), 35_938);
}

#[test]
fn restore_dry_run_prints_the_same_warnings_as_a_real_run() {
    let dir = temp_dir();
    let db = dir.path().join("checkpoint_epoch_60");
    make_large_database(&db, 100);
    let file = dir.path().join("s.bin");
    let mut create = blob_snapshot();
    create
        .args(["create", "--db"])
        .arg(&db)
        .arg("--output")
        .arg(&file);
    run(&mut create).exits(0);
    let mut command = restore_without_cursor(&file, &dir.path().join("db"));
    command.arg("--json");
    let dry = run(command.arg("--dry-run")).exits(0).json();
    let mut command = restore_without_cursor(&file, &dir.path().join("db"));
    let real = run(command.arg("--json")).exits(0).json();
    let warnings = real["warnings"].to_string();
    // Only the real run leaves tables, which the suggested second run must replace.
    assert_eq!(
        dry["warnings"].to_string(),
        warnings.replace(" --replace-tables --invalid-blobs", " --invalid-blobs")
    );
    assert!(warnings.contains("100 objects had ended"), "{warnings}");
    assert!(warnings.contains("cannot resume"), "{warnings}");
}

#[test]
fn restore_warns_if_it_cannot_set_the_owner_of_the_database_files() {
    let dir = temp_dir();
    // In a directory of another user, like which a new database should be.
    set_mode(dir.path(), 0o777);
    let file = dir.path().join("c.bin");
    fs::write(&file, fixture_bytes("counted.bin")).expect("written");
    set_mode(&file, 0o644);
    let is_root = test_support::is_root_or_skip();
    for dry in [&["--dry-run"][..], &[]] {
        let mut command = as_nobody(dir.path());
        command.arg("restore").arg(&file).args(dry).arg("--db");
        let said = run(command.arg(dir.path().join("new"))).exits(0).stderr;
        let warned = said.contains("cannot set the owner and group");
        assert_eq!(warned, is_root, "{said}");
    }
    // The file that new ones are like is root's.
    let db = database_with_wal(dir.path());
    for name in names(&db) {
        let owner = if name == "CURRENT" { None } else { Some(65534) };
        let _ = chown(db.join(name), owner, owner);
    }
    let _ = chown(&db, Some(65534), Some(65534));
    for dry in [&["--dry-run"][..], &[]] {
        let mut command = as_nobody(dir.path());
        command.arg("restore").arg(&file).arg(expecting(&file));
        command.args(dry).arg("--db");
        let said = run(command.arg(&db).arg("--replace-tables"))
            .exits(0)
            .stderr;
        assert_eq!(
            said.contains("cannot set the owner and group"),
            is_root,
            "{said}"
        );
    }
}

#[test]
fn restore_suggests_sudo_if_another_user_owns_the_database() {
    let dir = temp_dir();
    if !test_support::is_root_or_skip() {
        return;
    }
    set_mode(dir.path(), 0o755);
    let file = dir.path().join("c.bin");
    fs::write(&file, fixture_bytes("counted.bin")).expect("written");
    let db = database_with_wal(dir.path());
    let refused = |db: &Path, words: &[&str]| {
        for dry in [&["--dry-run"][..], &[]] {
            let mut command = as_nobody(dir.path());
            command.arg("restore").arg(&file).args(dry);
            let outcome =
                run(command.arg("--replace-tables").arg("--db").arg(db)).refused(3, words);
            assert!(
                !outcome.text().contains("would create"),
                "{}",
                outcome.text()
            );
        }
    };
    // The directory, its lock file alone, and one above.
    refused(&db, &["is not writable", "sudo -u walrus"]);
    chown(&db, Some(65534), None).expect("given away");
    set_mode(&db.join("LOCK"), 0o600);
    refused(&db, &["LOCK is not writable", "sudo -u walrus"]);
    let closed = dir.path().join("closed");
    fs::create_dir(&closed).expect("mkdir");
    set_mode(&closed, 0o700);
    fs::rename(&db, closed.join("db")).expect("moved");
    refused(
        &closed.join("db"),
        &["cannot enter", "closed: ", "sudo -u walrus"],
    );
}

#[test]
fn restore_dry_run_reports_a_read_only_file_system() {
    let dir = temp_dir();
    let disk = dir.path().join("disk");
    fs::create_dir(&disk).expect("mkdir");
    let mount = |args: &[&str]| {
        let status = Command::new("mount").args(args).arg(&disk).status();
        status.is_ok_and(|status| status.success())
    };
    if !mount(&["-t", "tmpfs", "none"]) {
        return test_support::skip("mounting is not permitted here");
    }
    let db = database_with_wal(&disk);
    let is_read_only = mount(&["-o", "remount,ro"]);
    let mut command = restore(&fixture("counted.bin"), &db);
    let outcome = run_unjudged(command.args(["--replace-tables", "--dry-run"]));
    let unmounted = Command::new("umount").arg(&disk).status();
    assert!(is_read_only && unmounted.is_ok_and(|status| status.success()));
    let outcome = outcome.refused(3, &["mounted read-only", "remount,rw"]);
    assert!(
        outcome
            .text()
            .contains("would replace the blob info tables")
    );
}

#[test]
fn restore_explains_why_a_database_path_is_unusable() {
    let dir = temp_dir();
    let file = fixture("counted.bin");
    let odd = dir.path().join(OsStr::from_bytes(b"x\xff"));
    let said = run(restore(&file, &odd).arg("--replace-tables")).refused(3, &["not UTF-8"]);
    assert!(
        !said.stderr.contains("omit --replace-tables"),
        "{}",
        said.stderr
    );
    run(&mut restore(&file, Path::new("-x"))).refused(2, &["use '--db=-x'"]);
    for name in ["-snap2.bin", "-final.bin"] {
        let tip = format!("use '-o={name}'");
        run(blob_snapshot().args(["create", "db", "-o", name])).refused(2, &[&tip]);
    }
    let link = dir.path().join("link");
    symlink("/nowhere/db", &link).expect("linked");
    run(&mut restore(&file, &link)).refused(3, &["is a dangling symlink", "mount the disk"]);
}

#[test]
fn restore_and_check_fail_if_they_cannot_find_the_rocksdb_manifest() {
    let dir = temp_dir();
    let db = database_with_wal(dir.path());
    let manifest = names(&db)
        .into_iter()
        .find(|name| name.starts_with("MANIFEST-"));
    let manifest = db.join(manifest.expect("a manifest"));
    let replace = || run(restore(&fixture("counted.bin"), &db).arg("--replace-tables"));
    let words = [
        "MANIFEST-",
        "is missing or is a dangling symlink",
        "in a backup",
    ];
    let lost = "restore to a new directory";
    fs::rename(&manifest, dir.path().join("manifest")).expect("moved");
    let said = replace().refused(3, &words);
    assert!(said.stderr.contains(lost), "{}", said.stderr);
    symlink("/nowhere/manifest", &manifest).expect("linked");
    replace().refused(3, &words);
    let said = check(&db).refused(3, &words);
    assert!(!said.stderr.contains(lost), "{}", said.stderr);
    let current = db.join("CURRENT");
    fs::remove_file(&current).expect("removed");
    symlink("/nowhere/current", &current).expect("linked");
    let words = ["CURRENT", "a dangling symlink"];
    check(&db).refused(3, &words);
    replace().refused(3, &words);
}

#[test]
fn check_reports_an_interrupted_restore() {
    let dir = temp_dir();
    let db = dir.path().join("db");
    fs::create_dir_all(db.join(".blob-snapshot-restore")).expect("mkdir");
    check(&db).refused(
        3,
        &[
            "a restore to it was interrupted",
            "run the same `blob-snapshot restore`",
        ],
    );
    run(&mut restore(&fixture("counted.bin"), &db)).exits(0);
    check(&db).exits(0);
}

#[test]
fn restore_verifies_the_expected_content_digest() {
    let dir = temp_dir();
    let mut content = ContentHasher::new();
    let count = |item: Item<'_>| content.item(&item);
    decode_file_versioned(
        &fixture("sealed.bin"),
        Hashing::File,
        &Progress::new(),
        count,
    )
    .expect("a snapshot");
    let content = content.finish().to_string();
    for name in ["sealed.bin", "counted.bin"] {
        let command = |expected: &str| {
            let mut command = restore_without_cursor(&fixture(name), &dir.path().join("db"));
            command.args(["--dry-run", "--expect-content", expected]);
            command
        };
        let json = run(command(&content).arg("--json")).exits(0).json();
        assert_eq!(json["proven_by"], "content");
        let text = run(&mut command(&content)).exits(0).text();
        assert!(text.contains("the expected content digest"), "{text}");
        let other = "0".repeat(64);
        run(&mut command(&other)).refused(
            1,
            &["content digest is", &content, &other, "format version"],
        );
        run(&mut command("12")).refused(2, &["64 hex digits"]);
    }
}

#[test]
fn restore_requires_the_replace_tables_option_if_the_database_already_exists() {
    let dir = temp_dir();
    let db = checkpoint(dir.path());
    let before = snapshot_of(&db);
    let file = fixture("counted.bin");
    run(&mut restore(&file, &db)).refused(3, &["already holds a database"]);
    let dry = run(restore(&file, &db).arg("--dry-run")).exits(3).text();
    assert!(
        dry.contains("it already has a database, and --replace-tables was not given"),
        "{dry}"
    );
    run(&mut restore(&file, &db.join("below")))
        .refused(3, &["is a database", "choose a path outside it"]);
    run(restore(&file, &dir.path().join("none")).arg("--replace-tables"))
        .refused(3, &["holds no database"]);
    assert_eq!(snapshot_of(&db), before);
}

#[test]
fn restore_reports_exactly_how_the_snapshot_was_checked() {
    let dir = temp_dir();
    let (sealed, counted) = (sealed_digest(), counted_digest());
    for (name, digest, proven_by, word) in [
        ("sealed.bin", None, "checksum", "checksum is valid"),
        ("sealed.bin", Some(&sealed), "digest", "the expected digest"),
        ("counted.bin", None, "nothing", "no checksum"),
        (
            "counted.bin",
            Some(&counted),
            "digest",
            "the expected digest",
        ),
    ] {
        let mut command = restore_without_cursor(&fixture(name), &dir.path().join("db"));
        command.arg("--dry-run");
        if let Some(digest) = digest {
            command.args(["--expect-digest", digest]);
        }
        let outcome = run(&mut command).exits(0);
        let said = outcome.text() + &outcome.stderr;
        assert!(said.contains(word), "{said}");
        assert!(!said.contains("verified"), "{said}");
        let json = run(command.arg("--json")).exits(0).json();
        assert_eq!(json["proven_by"], proven_by);
    }
    let outcome = run(&mut restore(
        &fixture("counted.bin"),
        &dir.path().join("db"),
    ))
    .exits(0);
    let said = outcome.text() + &outcome.stderr;
    assert!(
        said.contains("trusts every row, even a corrupt one") && !said.contains("verified"),
        "{said}"
    );
}

#[test]
fn restore_with_the_keep_old_option_saves_the_previous_database() {
    let dir = temp_dir();
    let db = database_with_wal(dir.path());
    let mut command = restore(&fixture("counted.bin"), &db);
    run(command.arg("--keep-old")).refused(2, &["--replace-tables"]);
    let before = snapshot_of(&db);
    let mut kept = db.canonicalize().expect("a database").into_os_string();
    kept.push(".old");
    let kept = Path::new(&kept);
    let proof = expecting(&fixture("counted.bin"));
    command.args(["--replace-tables", &proof]);
    let json = run(command.args(["--dry-run", "--json"])).exits(0).json();
    assert_eq!(json["previous_db"].as_str(), kept.to_str(), "{json}");
    assert!(!kept.exists());
    let mut command = restore(&fixture("counted.bin"), &db);
    let outcome = run(command.args(["--replace-tables", "--keep-old", &proof])).exits(0);
    let line = format!("the previous database is kept as {}", kept.display());
    assert!(outcome.text().contains(&line), "{}", outcome.text());
    assert_eq!(snapshot_of(kept), before);

    // A repeated repair changes nothing, so it keeps nothing new.
    let plan = run(command.arg("--dry-run")).exits(0).text();
    let line = format!("{} is from an earlier run", kept.display());
    assert!(plan.contains(&line), "{plan}");
    assert!(!plan.contains("would be kept"), "{plan}");
}

#[test]
fn restore_repairs_a_database_that_has_a_corrupt_sst_file() {
    let dir = temp_dir();
    let file = fixture("sealed.bin");
    let (mut damaged, mut warned) = (0, 0);
    loop {
        let db = dir.path().join(format!("db-{damaged}"));
        run(&mut restore_without_cursor(&file, &db)).exits(0);
        let mut tables = names(&db);
        tables.retain(|name| name.ends_with(".sst"));
        let Some(table) = tables.get(damaged) else {
            break;
        };
        let mut bytes = fs::read(db.join(table)).expect("read");
        bytes[8..16].fill(0xa5);
        fs::write(db.join(table), bytes).expect("write");
        let mut command = restore(&file, &db);
        command.args(["--replace-tables", "--without-cursor"]);
        let outcome = run(&mut command).exits(0);
        assert!(outcome.text().contains("restored "), "{table} stays");
        warned += usize::from(
            outcome
                .stderr
                .contains("marks of invalid blobs in the unread rows"),
        );
        check(&db).exits(0);
        damaged += 1;
    }
    assert!(damaged > 3, "the database has more tables");
    assert_eq!(warned, 1, "only aggregate_blob_info tells of blobs");
}

#[test]
fn restore_replaces_the_tables_of_a_stopped_node() {
    let dir = temp_dir();
    let db = database_with_wal(dir.path());
    let large = dir.path().join("checkpoint_epoch_11");
    make_large_database(&large, 5000);
    let file = dir.path().join("s.bin");
    fs::write(&file, snapshot_of(&large)).expect("write");
    let mut command = restore(&file, &db);
    command
        .args(["--replace-tables", "--allow-other-blobs"])
        .args(cursor());
    let outcome = run(&mut command).exits(0);
    assert!(outcome.text().contains("5000 rows"), "{}", outcome.text());
    assert_eq!(snapshot_of(&db), fs::read(&file).expect("read"));
    check(&db).exits(0);
}

/// Killed at moments that only the machine knows: the database is the old one or the new one, and
/// the same command ends with the same database.
#[test]
fn restore_gives_the_same_database_when_killed_and_rerun() {
    let dir = temp_dir();
    let large = dir.path().join("checkpoint_epoch_11");
    make_large_database(&large, 10_000);
    let file = dir.path().join("s.bin");
    let bytes = snapshot_of(&large);
    fs::write(&file, &bytes).expect("write");
    let node = dir.path().join("node");
    fs::create_dir(&node).expect("mkdir");
    let mut numbers = Numbers(11);
    let mut interrupted = 0;
    let rounds = sweep::size(4, 16);
    for round in 0..rounds {
        let home = dir.path().join(format!("{round}"));
        fs::create_dir(&home).expect("mkdir");
        let replace = round % 2 == 0;
        let db = home.join("db");
        if replace {
            fs::rename(database_with_wal(&node), &db).expect("rename");
        }
        let command = || {
            let mut command = restore(&file, &db);
            command.args(cursor());
            if replace {
                command.args(["--replace-tables", "--allow-other-blobs"]);
            }
            command
        };
        // After so many looks at files that appear while it works.
        let looks = numbers.below(400);
        let mut child = command()
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the binary starts");
        let mut seen = 0;
        while seen < looks && child.try_wait().expect("a child").is_none() {
            let tmp = db.join(".blob-snapshot-restore");
            seen += usize::from(tmp.exists());
            std::thread::yield_now();
        }
        child.kill().expect("a child can be killed");
        let ended = child.wait().expect("a child");
        interrupted += u32::from(!ended.success());

        if replace {
            // The old database or the new one.
            let found = snapshot_of(&db);
            assert!(found == bytes || found == fixture_bytes("sealed.bin"));
        }
        run(&mut command()).exits(0);
        assert_eq!(snapshot_of(&db), bytes);
        check(&db).exits(0);
        assert_eq!(names(&home), ["db"]);
    }
    println!("killed while it worked: {interrupted} of {rounds}");
    assert!(interrupted > 0, "the kill never came in time");
}

#[test]
fn restore_rejects_an_unverified_snapshot_with_a_blob_certified_before_registration() {
    let dir = temp_dir();
    let mut bytes = fixture_bytes("counted.bin");
    // Magic, version and framing, header, tag and count of the first table, and the key of its
    // first row.
    let value = 4 + 4 + 1 + 54 + 1 + 8 + 1 + 32;
    // Behind the length, the variant and the blob ID: the epoch of the registration, little-endian.
    bytes[value + 1 + 1 + 32] = 255;
    let file = dir.path().join("corrupt.bin");
    fs::write(&file, &bytes).expect("written");
    let db = dir.path().join("db");
    for dry_run in [&["--dry-run"][..], &[]] {
        let expected = ["in 1 row, an object was certified before", "corrupt.bin"];
        run(restore(&file, &db).args(dry_run)).refused(1, &expected);
        assert!(!db.exists());
    }
    // What else stands in the way is said first, by the dry run as by the run.
    for dry_run in [&["--dry-run"][..], &[]] {
        run(restore(&file, &dir.path().join("no/db")).args(dry_run))
            .refused(3, &["create it first"]);
    }
    // Whoever knows the digest is warned only: it may be what all nodes have.
    let digest = run(blob_snapshot().arg("digest").arg(&file))
        .exits(0)
        .text();
    let expect = ["--dry-run", "--expect-content", &digest[..64]];
    let outcome = run(restore(&file, &db).args(expect)).exits(0);
    assert!(
        outcome.stderr.contains("certified before"),
        "{}",
        outcome.stderr
    );
    let outcome = run(&mut restore(
        &fixture("counted.bin"),
        &dir.path().join("db"),
    ))
    .exits(0);
    assert!(
        !outcome.stderr.contains("certified before"),
        "{}",
        outcome.stderr
    );
}

#[test]
fn restore_and_dry_run_reject_a_non_utf8_database_path() {
    let dir = temp_dir();
    let db = dir.path().join(OsStr::from_bytes(b"db\xff"));
    for dry_run in [&["--dry-run"][..], &[]] {
        run(restore(&fixture("counted.bin"), &db).args(dry_run)).refused(3, &["not UTF-8"]);
    }
    assert!(names(dir.path()).is_empty());
}
