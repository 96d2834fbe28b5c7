//! Files that an operator has copied into a directory of snapshots.

use std::fs;

use super::Node;

const REFERENCE: &str = "--reference reference";
const CHANGED: &str = "copying a file repairs no table";

/// A node that has `wrong.bin`, and differs from its reference.
fn differing_node() -> Node {
    let node = Node::new();
    node.write("reference", format!("11 {}", node.content("11.bin")));
    node.has(11, "wrong.bin");
    node.is("differs", REFERENCE);
    node
}

#[test]
fn status_keeps_warning_after_the_nodes_snapshot_is_overwritten_with_a_different_one() {
    let node = differing_node();
    let warns = || node.status(REFERENCE).stderr.contains(CHANGED);

    // The node replays the boundary.
    node.has(11, "wrong.bin");
    assert!(!warns());

    node.has(11, "11.bin");
    assert!(warns());
    assert!(warns(), "a timer's next run must warn too");
    node.has(11, "11.bin");
    assert!(warns());

    node.has(11, "wrong.bin");
    assert!(!warns());
}

#[test]
fn status_stops_warning_of_an_overwritten_snapshot_once_it_compares_a_later_epoch() {
    let node = differing_node();
    node.has(11, "11.bin");
    node.is("agrees", REFERENCE);

    node.has(12, "12.bin");
    assert!(node.status(REFERENCE).exits(0).stderr.contains(CHANGED));
    node.write("reference", format!("12 {}", node.content("12.bin")));
    assert!(!node.status(REFERENCE).exits(0).stderr.contains(CHANGED));
}

#[test]
fn status_does_not_warn_of_a_changed_snapshot_if_a_restore_renamed_the_old_file() {
    let node = differing_node();
    node.has(11, "11.bin");
    node.write(
        "db/blob_info_snapshots/snapshot_epoch_11.bin.before-restore",
        "",
    );
    assert!(!node.status(REFERENCE).exits(0).stderr.contains(CHANGED));
}

#[test]
fn status_does_not_warn_of_a_changed_snapshot_if_the_database_was_recreated() {
    let node = Node::new();
    node.write("reference", format!("11 {}", node.content("11.bin")));
    for (identity, file, warns) in [
        ("first", "wrong.bin", false),
        ("second", "11.bin", false),
        ("second", "wrong.bin", true),
    ] {
        node.write("db/IDENTITY", identity);
        node.has(11, file);
        let options = format!("{REFERENCE} {}", super::ONLY_SNAPSHOTS);
        assert_eq!(node.status(&options).stderr.contains(CHANGED), warns);
    }
}

#[cfg(feature = "database")]
#[test]
fn status_does_not_warn_of_a_changed_snapshot_if_the_node_was_repaired() {
    use crate::support::databases::{object_id, row};
    use crate::support::expecting;
    use crate::support::real_node::{CHECKPOINT, Host, SNAPSHOT};

    const STATUS: &str = "status --config node.yaml --reference reference --state s --n-shards 10";

    // Whether `status` runs between the steps decides which records it keeps.
    for runs_between in [false, true] {
        let host = Host::new(2);
        host.unpack("healthy", "db");
        let table = "per_object_blob_info";
        host.put("db", table, object_id(1).as_bytes(), &row(1).encode());
        host.take_checkpoint(CHECKPOINT);
        host.write_boundary(CHECKPOINT, 2);
        host.run(&format!("create {CHECKPOINT} --framing counted -o own.bin"))
            .exits(0);
        fs::rename(host.path("own.bin"), host.path(SNAPSHOT)).expect("moved");
        fs::remove_dir_all(host.path(CHECKPOINT)).expect("removed");
        host.run(STATUS).exits(1);

        let proof = expecting(&host.path("peer.bin"));
        host.run(&format!(
            "restore peer.bin {proof} --db db --replace-tables"
        ))
        .exits(0);
        if runs_between {
            host.run(STATUS).exits(0);
        }
        // The node replays the restored boundary.
        host.copy_snapshot_to(SNAPSHOT);
        let outcome = host.run(STATUS).exits(0);
        assert!(outcome.text().contains("agrees"), "{outcome:?}");
        assert!(!outcome.stderr.contains("warning"), "{outcome:?}");
    }
}

#[test]
fn status_lists_the_misnamed_files_that_it_skips_in_the_snapshot_directory() {
    let node = Node::new();
    node.write("reference", format!("11 {}", node.content("11.bin")));
    let saved = node.dir().join("saved");
    fs::create_dir(&saved).expect("created");
    let status = |code: i32| {
        let line = format!("status --snapshot-dir saved --state state --n-shards 10 {REFERENCE}");
        let outcome = node.run(&line).exits(code);
        outcome.text() + &outcome.stderr
    };
    assert!(status(1).contains("docs/recovery.md"));

    for name in ["node-a.bin", "snapshot_epoch_11.bin.zst"] {
        fs::copy(node.dir().join("11.bin"), saved.join(name)).expect("copied");
    }
    let printed = status(1);
    let warning = "warning: skipping node-a.bin, snapshot_epoch_11.bin.zst in --snapshot-dir";
    assert!(printed.contains(warning), "{printed}");
    assert!(!printed.contains("recover"), "{printed}");

    // Next to a snapshot that is read, only other snapshots are worth a note.
    fs::rename(
        saved.join("node-a.bin"),
        saved.join("snapshot_epoch_11.bin"),
    )
    .expect("renamed");
    fs::copy(node.dir().join("11.bin"), saved.join("RESTORED_SNAPSHOT")).expect("copied");
    node.write("saved/README", "copies");
    let printed = status(0);
    assert!(
        printed.contains("note: skipping snapshot_epoch_11.bin.zst in"),
        "{printed}"
    );
    assert!(!printed.contains("warning"), "{printed}");
}
