//! The disk space that a repair needs, and what it says if that space is missing.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt as _, symlink};

use crate::support::real_node::Host;

const REPAIR: &str =
    "restore peer.bin --db db --replace-tables --keep-old --expect-digest d0b9400ca101083d";

fn stopped_node() -> Host {
    let host = Host::new(1);
    host.unpack("healthy", "db");
    host
}

/// Creates a sparse file, which takes disk space only if it is copied.
fn create_sparse(host: &Host, name: &str, length: u64) {
    let file = File::create(host.path(name)).expect("created");
    file.set_len(length).expect("extended");
}

#[test]
fn restore_with_the_keep_old_option_hard_links_large_immutable_files_into_the_backup() {
    let host = stopped_node();
    host.put("db", "default", b"in the WAL", &[7; 10_000]);
    let log = host.newest_log();
    let manifest = fs::read_to_string(host.path("db/CURRENT")).expect("read");
    let needed_bytes = || {
        let plan = host.run(&format!("{REPAIR} --dry-run --json")).exits(0);
        plan.json()["needed_bytes"].as_u64().expect("a number")
    };

    let before = needed_bytes();
    let linked = ["ballast", "LOG.old.1", "node.log"];
    for name in linked {
        create_sparse(&host, &format!("db/{name}"), 1 << 20);
    }
    assert_eq!(needed_bytes(), before);

    host.run(REPAIR).exits(0);
    let links = |name: &str| {
        host.path("db.old")
            .join(name)
            .metadata()
            .expect("kept")
            .nlink()
    };
    assert_eq!(linked.map(links), [2; 3]);
    assert_eq!([&log, manifest.trim(), "IDENTITY"].map(links), [1; 3]);
}

#[test]
fn repair_dry_run_reports_a_lack_of_disk_space_without_an_unrelated_warning() {
    let host = stopped_node();
    // The target of a symlink is copied, and no disk has the space for all of these.
    create_sparse(&host, "huge", 1 << 40);
    for number in 0..1000 {
        symlink(host.path("huge"), host.path(&format!("db/link-{number}"))).expect("linked");
    }

    let refusal = host.run(&format!("{REPAIR} --dry-run")).exits(3).stderr;
    assert!(
        refusal.contains("the copies that --keep-old makes"),
        "{refusal}"
    );
    assert!(!refusal.contains("invalid blobs"), "{refusal}");
}

#[test]
fn repair_dry_run_reports_that_the_database_is_in_use_without_an_unrelated_warning() {
    let host = stopped_node();
    let _node = host.open("db");

    let refusal = host.run(&format!("{REPAIR} --dry-run")).exits(3).stderr;
    assert!(refusal.contains("is in use"), "{refusal}");
    assert!(!refusal.contains("invalid blobs"), "{refusal}");
}
