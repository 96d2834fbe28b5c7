//! The manual's command that copies the answers also copies any key in the working directory.

use super::host::{Host, Layout};
use super::page::Page;

#[test]
fn answers_are_copied_so_that_only_the_nodes_user_can_read_them() {
    let host = Host::with_ten_shards(Layout::Directory);
    let script = Page::read("docs/recovery.md").script("Recover without peers", 0);
    // The test's user plays all users, so only the command shows who owns the copies.
    assert!(script.contains("chown -R walrus:walrus"), "{script}");

    host.succeeds(&format!(
        "mkdir mail; cd mail; touch protocol.key\n{script}"
    ));
    let listing = host.succeeds("ls -l answers/protocol.key");
    assert!(listing.starts_with("-rw-------"), "{listing}");
}
