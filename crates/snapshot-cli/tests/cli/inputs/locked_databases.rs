//! A database that a running process holds.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use rustix::fs::{FlockOperation, fcntl_lock};

use crate::support::databases::{database_with_wal, make_database, object_id, row, tables};
use crate::support::{blob_snapshot, run, temp_dir};

#[test]
fn database_locked_by_a_running_process_is_rejected_without_the_allow_live_option() {
    let dir = temp_dir();
    let path = dir.path().join("checkpoint_epoch_7");
    // This process is the node; the binary is another one.
    let node = make_database(&path, &tables());
    let family = node.cf_handle("per_object_blob_info").expect("just made");
    node.put_cf(family, object_id(1).as_bytes(), row(1).encode())
        .expect("put");

    let create = |args: &[&str]| {
        let mut command = blob_snapshot();
        command
            .args(["create", "--output", "-", "--db"])
            .arg(&path)
            .args(args);
        run(&mut command)
    };
    let pid = format!("process {}", std::process::id());
    let outcome = create(&[]).refused(3, &["is in use", &pid, "--allow-live"]);
    assert_eq!(outcome.stdout, b"");
    for command in ["digest", "inspect", "fingerprint"] {
        run(blob_snapshot().arg(command).arg(&path)).refused(3, &["is in use", &pid]);
    }

    run(blob_snapshot().arg("diff").arg(&path).arg(&path)).refused(3, &["is in use", &pid]);

    let outcome = create(&["--allow-live"]).exits(0);
    assert!(outcome.stderr.contains("warning: "), "{}", outcome.stderr);
    assert!(outcome.stderr.contains(&pid), "{}", outcome.stderr);
    // Neither attempt has hurt the node.
    node.put_cf(family, object_id(2).as_bytes(), row(2).encode())
        .expect("put");

    drop(node);
    let outcome = create(&[]).exits(0);
    assert!(outcome.stderr.contains("2 rows"), "{}", outcome.stderr);
    assert!(!outcome.stderr.contains("warning"), "{}", outcome.stderr);
}

#[test]
fn error_for_a_corrupt_wal_suggests_the_wal_recovery_option_only_if_it_can_help() {
    let dir = temp_dir();
    let db = database_with_wal(dir.path());
    let log = db.join("000022.log");
    let mut bytes = fs::read(&log).expect("a log");
    bytes[1000] ^= 1;
    fs::write(&log, bytes).expect("written");

    // The command of the repair has the same option, which helps in every case.
    let suggests_option = |stderr: &str| {
        let repair = "--replace-tables --keep-old --wal-recovery point-in-time --dry-run";
        stderr.replace(repair, "").contains("--wal-recovery")
    };

    let mut list = blob_snapshot();
    list.args(["invalid-blobs", "--epoch=11", "--output=-"])
        .arg(&db);
    let stopped = run(&mut list).refused(3, &["is corrupt"]);
    assert!(suggests_option(&stopped.stderr), "{stopped:?}");
    let check = run(blob_snapshot().args(["check", "--files"]).arg(&db));
    assert!(!suggests_option(&check.stderr), "{check:?}");

    let lock = File::create(db.join("LOCK")).expect("created");
    fcntl_lock(&lock, FlockOperation::LockExclusive).expect("locked");
    let running = run(&mut list).refused(3, &["is corrupt"]);
    assert!(!suggests_option(&running.stderr), "{running:?}");
}

/// A process that was killed has its locks until the kernel has torn it down, which takes as long
/// as its memory is large.
#[test]
fn digest_waits_for_killed_process_to_release_database_lock() {
    let dir = temp_dir();
    let db = database_with_wal(dir.path());
    let holds = "import fcntl, sys; memory = b'x' * (400 << 20); lock = open(sys.argv[1], 'r+b'); \
                 fcntl.lockf(lock, fcntl.LOCK_EX); print('held', flush=True); sys.stdin.read()";
    let mut holder = Command::new("python3")
        .args(["-c", holds])
        .arg(db.join("LOCK"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("python3 is there");
    let mut said = String::new();
    BufReader::new(holder.stdout.take().expect("it is piped"))
        .read_line(&mut said)
        .expect("it holds the lock, or ends");
    assert_eq!(said, "held\n");
    run(blob_snapshot().arg("digest").arg(&db)).refused(3, &["is in use"]);

    holder.kill().expect("it runs");
    run(blob_snapshot().args(["digest", "--epoch", "11"]).arg(&db)).exits(0);
    holder.wait().expect("it was killed");
}
