//! `blob-snapshot-reference`, which `status` reads if no option names a reference file.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::process::Command;

use super::{Node, ONLY_SNAPSHOTS, WRONG};
use crate::support::{command, run};

const FILE: &str = "blob-snapshot-reference";

/// A node without peers, whose default reference has the right digest of epoch 11.
fn node_with_reference() -> Node {
    let node = Node::new();
    node.write(FILE, format!("11 {}\n", node.content("11.bin")));
    set_mode(&node, 0o644);
    node
}

fn set_mode(node: &Node, mode: u32) {
    fs::set_permissions(node.dir().join(FILE), Permissions::from_mode(mode)).expect("changed");
}

#[test]
fn default_reference_is_read_from_the_directory_of_the_configuration() {
    let node = node_with_reference();
    let elsewhere = node.dir().join("elsewhere");
    fs::create_dir(&elsewhere).expect("created");
    let status = || command(&elsewhere, "status --config ../node.yaml --state state");

    let outcome = status().exits(0);
    assert!(outcome.text().contains("agrees"), "{outcome:?}");
    assert!(
        outcome.stderr.contains("using the reference"),
        "{outcome:?}"
    );

    node.has(11, "wrong.bin");
    assert!(status().exits(1).text().contains("differs"));
}

#[test]
fn default_reference_is_ignored_if_an_option_names_another_or_there_is_no_configuration() {
    let node = node_with_reference();
    fs::copy(node.dir().join(FILE), node.dir().join("other")).expect("copied");
    node.write(FILE, format!("11 {WRONG}\n"));

    node.is("agrees", "--reference other");
    node.run(&format!("status {ONLY_SNAPSHOTS} --state state"))
        .refused(3, &["nothing to compare with"]);
}

#[test]
fn default_reference_that_is_absent_or_outdated_does_not_disturb_a_node_with_peers() {
    let node = node_with_reference();
    node.publish("13.bin", "b");
    node.has(13, "13.bin");
    let options = format!("{ONLY_SNAPSHOTS} --peer b");

    // A recovery without peers leaves such a file behind.
    let with_file = node.is("agrees", &options);
    fs::remove_file(node.dir().join(FILE)).expect("removed");
    assert_eq!(node.is("agrees", &options), with_file);
    assert_eq!(node.status(&options).stderr.matches(FILE).count(), 0);
}

#[test]
fn default_reference_is_rejected_unless_it_is_a_protected_regular_file() {
    let node = node_with_reference();
    let path = node.dir().join(FILE);
    let is_refused = |cause: &str| {
        let outcome = node.status("").refused(3, &[FILE, cause]);
        let stderr = outcome.stderr;
        assert!(stderr.contains("correct the reference file"), "{stderr}");
    };

    set_mode(&node, 0o666);
    is_refused("chmod o-w");
    // The operator answers for a file that an option names.
    node.is("agrees", &format!("--reference {FILE}"));

    node.has(12, "12.bin");
    fs::remove_dir_all(node.dir().join("state")).expect("removed");
    fs::remove_file(&path).expect("removed");
    symlink("missing", &path).expect("linked");
    is_refused("dangling symlink");
    run(Command::new("mkfifo").arg(node.dir().join("missing"))).exits(0);
    is_refused("not a regular file");
}

#[test]
fn default_reference_that_is_rejected_does_not_clear_a_difference() {
    let node = node_with_reference();
    node.has(11, "wrong.bin");
    node.is("differs", "");

    set_mode(&node, 0o666);
    node.is("differs", "");
}
