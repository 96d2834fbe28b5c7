//! A repair by the node's user, in a database that has a file which that user cannot use.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use crate::outputs::unwritable::as_nobody;
use crate::support::real_node::Host;
use crate::support::run;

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

#[test]
fn dry_run_finds_an_inaccessible_file_that_would_stop_the_repair() {
    if !rustix::process::geteuid().is_root() {
        test_support::skip("only root can create another user's files");
        return;
    }

    for (script, options, cause) in OBSTACLES {
        let host = Host::new(2);
        let dir = host.path("");
        host.unpack("healthy", "db");
        let prepare = format!("chown -R 65534:65534 .; cd db; umask 077; {script}");
        let status = Command::new("sh")
            .args(["-ec", &prepare])
            .current_dir(&dir)
            .status();
        assert!(status.expect("a shell").success());
        let current = || fs::read(host.path("db/CURRENT")).expect("read");
        let before = current();

        for command in [
            "restore peer.bin --dry-run",
            "bootstrap --peer peer --n-shards 10 --dry-run",
            "restore peer.bin",
        ] {
            let line = format!("{command} --db db --replace-tables {options}");
            let outcome = run(as_nobody(&dir)
                .current_dir(&dir)
                .args(line.split_whitespace()))
            .exits(3);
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
