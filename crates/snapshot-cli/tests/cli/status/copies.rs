//! Files that an operator has copied into a directory of snapshots.

use std::fs;

use super::Node;

const REFERENCE: &str = "--reference reference";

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
