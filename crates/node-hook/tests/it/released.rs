//! The adapters of `compat.rs`, which released programs call. For format version 1, each gives the
//! same result as the current function. No other test may use them.

#![allow(deprecated, reason = "these tests stand for released programs")]

use std::fs;

use node_hook::{Mode, Outcome};

use crate::common::{Node, boundary, written};

#[tokio::test(flavor = "multi_thread")]
async fn hook_method_without_a_version_argument_writes_a_snapshot_of_format_version_1() {
    let old_node = Node::new();
    let old_hook = old_node.hook(Mode::Snapshot).hook;
    assert_eq!(
        old_hook.on_epoch_boundary(boundary(7)).await,
        Outcome::Taken
    );
    old_hook.idle().await;

    let node = Node::new();
    let hook = node.hook(Mode::Snapshot);
    assert_eq!(hook.boundary(7).await, Outcome::Taken);

    assert_eq!(old_node.names(), node.names());
    for name in written(7) {
        let read = |node: &Node| fs::read(node.path(&name)).expect("written");
        assert!(read(&old_node) == read(&node), "{name}");
    }
}
