//! A repair by the node's user, in a database that has a file which that user cannot use.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::outputs::unwritable::as_nobody;
use crate::support::real_node::Host;
use crate::support::{Outcome, cleaned, run};

/// A script that root runs in the database, the options of the repair, and a part of its error.
const OBSTACLES: [(&str, &str, &str); 7] = [
    ("echo started > nohup.out", "--keep-old", "nohup.out"),
    (
        "chown 0:0 000109.sst; chmod 644 000109.sst",
        "--keep-old",
        "cannot hard-link",
    ),
    ("chmod 0 IDENTITY", "", "IDENTITY"),
    ("chmod 0 IDENTITY", "--keep-old", "IDENTITY"),
    ("touch 000001.log", "", "000001.log"),
    ("mkdir -p archive; chmod 0 archive", "", "archive"),
    (
        "log=$(ls *.log | tail -n 1); seq 10000 >> $log; chmod 444 $log",
        "--wal-recovery point-in-time",
        ".log is not writable",
    ),
];

/// A script that corrupts the newest log, and leaves its name in `$log`.
const CORRUPT_LOG: &str = "log=$(ls *.log | tail -n 1); seq 10000 >> $log";

const REPAIR_OF_WAL: &str = "restore peer.bin --db db --replace-tables \
    --wal-recovery point-in-time --expect-digest 95f32702fa7b97cd";

/// Gives all files to the node's user, and then runs `script` as root in the database.
fn hand_over_and_run(host: &Host, script: &str) {
    let script = format!("chown -R 65534:65534 .; cd db; umask 077; {script}");
    let status = Command::new("sh")
        .args(["-ec", &script])
        .current_dir(host.path(""))
        .status();
    assert!(status.expect("a shell").success());
}

fn run_as_node_user(host: &Host, line: &str) -> Outcome {
    let dir = host.path("");
    run(as_nobody(&dir)
        .current_dir(&dir)
        .args(line.split_whitespace()))
}

#[test]
fn dry_run_finds_an_inaccessible_file_that_would_stop_the_repair() {
    if !rustix::process::geteuid().is_root() {
        test_support::skip("only root can create another user's files");
        return;
    }

    for (script, options, cause) in OBSTACLES {
        let host = Host::new(2);
        host.unpack("healthy", "db");
        hand_over_and_run(&host, script);
        let current = || fs::read(host.path("db/CURRENT")).expect("read");
        let before = current();

        for command in [
            "restore peer.bin --dry-run",
            "bootstrap --peer peer --n-shards 10 --dry-run",
            "restore peer.bin",
        ] {
            let line = format!("{command} --db db --replace-tables {options}");
            let outcome = run_as_node_user(&host, &line).exits(3);
            assert!(outcome.stderr.contains(cause), "{line}: {outcome:?}");
            let findings: Vec<&str> = outcome
                .stderr
                .lines()
                .filter(|line| line.starts_with("  - "))
                .collect();
            assert_eq!(
                BTreeSet::from_iter(&findings).len(),
                findings.len(),
                "{line}: {outcome:?}"
            );
            assert_eq!(current(), before, "{line}");
        }
    }
}

#[test]
fn repair_truncates_a_log_that_it_shares_with_a_write_protected_backup() {
    if !test_support::is_root_or_skip() {
        return;
    }
    let host = Host::new(2);
    host.unpack("healthy", "db");
    let script = format!("{CORRUPT_LOG}; ln $log ../backup.log; chmod a-w ../backup.log");
    hand_over_and_run(&host, &script);
    let backup = || fs::read(host.path("backup.log")).expect("read");
    let before = backup();

    run_as_node_user(&host, &format!("{REPAIR_OF_WAL} --dry-run")).exits(0);
    run_as_node_user(&host, REPAIR_OF_WAL).exits(0);
    host.run("check db --files").exits(0);
    assert_eq!(backup(), before);
    let metadata = host.path("backup.log").metadata().expect("it exists");
    assert!(metadata.permissions().readonly());
}

#[test]
fn dry_run_fails_like_the_repair_if_the_corrupt_log_is_mounted_read_only() {
    let probe = Command::new("unshare").args(["--mount", "true"]).output();
    if !probe.is_ok_and(|probe| probe.status.success()) {
        return test_support::skip("no permission to create a mount namespace");
    }
    let host = Host::new(2);
    host.unpack("healthy", "db");
    hand_over_and_run(&host, CORRUPT_LOG);
    let log = format!("db/{}", host.newest_log());

    let script = format!("mount --bind -o ro {log} {log} && exec \"$@\"");
    for line in [&format!("{REPAIR_OF_WAL} --dry-run"), REPAIR_OF_WAL] {
        run(cleaned(Command::new("unshare"))
            .args(["--mount", "sh", "-c", &script, "sh"])
            .arg(env!("CARGO_BIN_EXE_blob-snapshot"))
            .args(line.split_whitespace())
            .current_dir(host.path("")))
        .refused(3, &[&log, "mounted read-only", "no table was changed"]);
    }
}

#[test]
fn repair_works_for_a_user_whose_access_comes_from_a_capability() {
    if !test_support::is_root_or_skip() {
        return;
    }

    for owned_by_root in ["$log", "."] {
        let host = Host::new(2);
        host.unpack("healthy", "db");
        hand_over_and_run(&host, &format!("{CORRUPT_LOG}; chown 0:0 {owned_by_root}"));

        for line in [&format!("{REPAIR_OF_WAL} --dry-run"), REPAIR_OF_WAL] {
            run(cleaned(Command::new("setpriv"))
                .args(["--reuid=65534", "--regid=65534", "--clear-groups"])
                .args(["--inh-caps=+dac_override", "--ambient-caps=+dac_override"])
                .arg(env!("CARGO_BIN_EXE_blob-snapshot"))
                .args(line.split_whitespace())
                .current_dir(host.path("")))
            .exits(0);
        }
        host.run("check db --files").exits(0);
    }
}

#[test]
fn bootstrap_dry_run_warns_of_an_obstacle_if_the_database_may_have_the_tables_already() {
    if !test_support::is_root_or_skip() {
        return;
    }
    // The restore has no list of invalid blobs, so the repair has marks to add.
    let host = Host::new(1);
    host.run("restore peer.bin --db db").exits(0);
    let repair = "bootstrap --peer peer --n-shards 10 --db db --replace-tables --keep-old";
    let dry_run = format!("{repair} --dry-run");
    let warning = "the repair fails if it has anything to change";
    let outcome = host.run(&dry_run).exits(0);
    assert!(!outcome.stderr.contains(warning), "{outcome:?}");

    hand_over_and_run(&host, "echo started > nohup.out; mkdir ../db.old");
    let outcome = run_as_node_user(&host, &dry_run).exits(0);
    for cause in ["nohup.out", "db.old already exists"] {
        let mut lines = outcome.stderr.lines();
        let is_named = lines.any(|line| line.contains(warning) && line.contains(cause));
        assert!(is_named, "{cause}: {outcome:?}");
    }
    run_as_node_user(&host, repair).refused(3, &["nohup.out", "db.old already exists"]);
}
