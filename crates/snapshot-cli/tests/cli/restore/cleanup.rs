//! What a restore cannot remove or rename after its switch is a warning, and blocks no later run.

use std::fs;
use std::io::Write as _;
use std::process::Stdio;

use crate::support::{
    blob_snapshot, checkpoint, command, expecting, fixture, fixture_bytes, temp_dir,
};

#[test]
fn repair_succeeds_with_a_warning_if_it_cannot_move_its_backup_into_place() {
    let dir = temp_dir();
    let dir = dir.path();
    fs::copy(fixture("counted.bin"), dir.join("first.bin")).expect("copied");
    fs::copy(fixture("sealed.bin"), dir.join("third.bin")).expect("copied");
    command(dir, "restore first.bin --db db").exits(0);

    // Something else takes the name `db.old` while the restore waits for the end of its snapshot.
    let mut restore = blob_snapshot()
        .current_dir(dir)
        .args(["restore", "-", "--db=db", "--replace-tables", "--keep-old"])
        .arg(expecting(&fixture("counted-v2.bin")))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("started");
    let stdin = restore.stdin.as_mut().expect("a pipe");
    stdin
        .write_all(&fixture_bytes("counted-v2.bin"))
        .expect("written");
    while !dir.join("db/.blob-snapshot-restore/old").exists() {
        assert_eq!(restore.try_wait().expect("a status"), None);
        std::thread::yield_now();
    }
    fs::write(dir.join("db.old"), "not ours").expect("written");

    let ended = restore.wait_with_output().expect("ended");
    let stderr = String::from_utf8_lossy(&ended.stderr);
    let stdout = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success(), "{stderr}");
    assert!(stderr.contains("db.old already exists"), "{stderr}");
    assert!(
        stderr.contains("restore/old is the previous database"),
        "{stderr}"
    );
    assert!(
        stdout.contains("\nnext: ") && !stdout.contains("db.old"),
        "{stdout}"
    );

    let later = command(
        dir,
        "restore third.bin --db db --replace-tables --without-cursor",
    )
    .exits(0);
    assert!(
        later
            .stderr
            .contains("restore.1/old is the previous database")
    );
    command(dir, "check db/.blob-snapshot-restore.1/old").exits(0);
    assert_eq!(fs::read(dir.join("db.old")).expect("read"), b"not ours");
}

#[test]
fn restore_into_an_emptied_directory_keeps_the_backup_left_by_an_earlier_repair() {
    let dir = temp_dir();
    let dir = dir.path();
    let working = dir.join("db/.blob-snapshot-restore");
    fs::create_dir_all(&working).expect("created");
    fs::rename(checkpoint(dir), working.join("old")).expect("renamed");
    fs::write(working.join("restore"), "1\n1 per_object_blob_info\n").expect("written");

    fs::copy(fixture("counted.bin"), dir.join("s.bin")).expect("copied");
    command(dir, "restore s.bin --db db").exits(0);
    command(dir, "check db.old").exits(0);
}

#[test]
fn if_absent_removes_a_leftover_working_directory_and_keeps_its_backup() {
    let dir = temp_dir();
    let dir = dir.path();
    fs::copy(fixture("counted-v2.bin"), dir.join("s.bin")).expect("copied");
    command(dir, "restore s.bin --db db").exits(0);
    let working = dir.join("db/.blob-snapshot-restore");
    let leave_working_directory = || {
        fs::create_dir(&working).expect("created");
        fs::write(working.join("restore"), "1\n999 per_object_blob_info\n").expect("written");
    };
    let if_absent = "bootstrap --db db --peer peer --if-absent";

    leave_working_directory();
    command(dir, &format!("{if_absent} --dry-run")).exits(0);
    assert!(working.exists());
    assert_eq!(command(dir, if_absent).exits(0).stderr, "");
    assert!(!working.exists());

    // A backup that cannot get its name stays, and does not keep the node from starting.
    leave_working_directory();
    fs::rename(checkpoint(dir), working.join("old")).expect("renamed");
    fs::write(dir.join("db.old"), "not ours").expect("written");
    let stderr = command(dir, if_absent).exits(0).stderr;
    assert!(stderr.contains("cannot remove"), "{stderr}");

    fs::remove_file(dir.join("db.old")).expect("removed");
    command(dir, if_absent).exits(0);
    assert!(!working.exists());
    command(dir, "check db.old").exits(0);
    assert_eq!(command(dir, if_absent).exits(0).stderr, "");
}

#[test]
fn repair_dry_run_fails_if_a_leftover_backup_blocks_the_requested_backup() {
    let dir = temp_dir();
    let dir = dir.path();
    fs::copy(fixture("counted.bin"), dir.join("first.bin")).expect("copied");
    fs::copy(fixture("counted-v2.bin"), dir.join("second.bin")).expect("copied");
    command(dir, "restore first.bin --db db").exits(0);

    let working = dir.join("db/.blob-snapshot-restore");
    fs::create_dir_all(working.join("old")).expect("created");
    fs::write(working.join("restore"), "1\n999 per_object_blob_info\n").expect("written");
    // A dangling symlink is no obstacle.
    std::os::unix::fs::symlink("unmounted", dir.join("db/events")).expect("linked");

    let proof = expecting(&dir.join("second.bin"));
    let repair = &format!("restore second.bin {proof} --db db --replace-tables --keep-old");
    command(dir, &format!("{repair} --dry-run")).refused(3, &["restore/old already exists"]);
    fs::rename(working.join("old"), dir.join("aside")).expect("renamed");
    command(dir, repair).exits(0);
}
