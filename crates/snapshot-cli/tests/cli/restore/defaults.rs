//! With default options, a restore installs nothing that would harm the node.

use std::fs;

use crate::support::contents;
use crate::support::real_node::Host;

/// A node that needs a repair, and the correct snapshot in `peer.bin`.
fn wrong_node() -> Host {
    let host = Host::without_peer(1);
    host.unpack("behind", "db");
    host.copy_snapshot_to("peer.bin");
    host
}

#[test]
fn repair_refuses_a_counted_file_that_nothing_vouches_for() {
    let host = wrong_node();
    let rows = || host.run("digest db").exits(0).text();
    let before = rows();
    let repair = "restore peer.bin --db db --replace-tables";
    for line in [repair, &format!("{repair} --dry-run")] {
        host.run(line)
            .refused(3, &["no checksum", "--expect-digest", "digest --files"]);
    }
    assert_eq!(rows(), before);

    let digest = host.run("digest --files peer.bin").exits(0).text();
    host.run(&format!("{repair} --expect-digest {}", &digest[..16]))
        .exits(0);
    assert_ne!(rows(), before);
}

#[test]
fn repair_accepts_a_sealed_file_without_a_proof() {
    let host = wrong_node();
    host.run("convert peer.bin -o sealed.bin").exits(0);
    host.run("restore sealed.bin --db db --replace-tables")
        .exits(0);
}

#[test]
fn repair_accepts_only_the_last_restored_bytes_without_a_proof() {
    let host = Host::new(1);
    host.run("restore peer.bin --db db").exits(0);
    let before = contents(&host.path("db"));

    // This byte belongs to the transaction digest of the header's event.
    let mut flipped = fs::read(host.path("peer.bin")).expect("copied");
    flipped[20] ^= 1;
    fs::write(host.path("flipped.bin"), flipped).expect("written");
    let options = "--db db --replace-tables --invalid-blobs peer.list";
    host.run(&format!("restore flipped.bin {options}"))
        .refused(3, &["no checksum"]);
    assert!(contents(&host.path("db")) == before, "a file has changed");

    host.run(&format!("restore peer.bin {options}")).exits(0);
}

#[test]
fn new_database_without_an_event_cursor_needs_consent() {
    let host = Host::without_peer(1);
    host.unpack("healthy", "healthy");
    host.run("create healthy --epoch 6 -o plain.bin").exits(0);
    host.run("publish plain.bin --to store").exits(0);
    let blob_id = host.run("blob-id plain.bin").exits(0).text();
    let proof = format!("--expect-blob-id={}", &blob_id[..43]);

    for command in ["restore plain.bin", "bootstrap --from store"] {
        let line = format!("{command} {proof} --db db");
        for refused in [&line, &format!("{line} --dry-run")] {
            host.run(refused)
                .refused(3, &["no event cursor", "--without-cursor"]);
            assert!(!host.path("db/CURRENT").exists(), "{refused}");
        }

        host.run(&format!("{line} --without-cursor")).exits(0);
        fs::remove_dir_all(host.path("db")).expect("created");
    }
}
