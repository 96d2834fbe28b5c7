//! `blob-snapshot-peers`, in every command that reads it.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown, symlink};

use serde_json::Value;

use super::Node;
use crate::scripted::{Scripted, file};
use crate::support::{blob_snapshot, command, names, run};

const FILE: &str = "blob-snapshot-peers";
const BOOTSTRAP: &str = "bootstrap --config node.yaml";

fn node_with_peers() -> Node {
    let node = Node::new();
    node.publish("11.bin", "b");
    node.publish("11.bin", "c");
    node.write(FILE, "b\nc\n");
    set_mode(&node, FILE, 0o664);
    node
}

fn set_mode(node: &Node, name: &str, mode: u32) {
    fs::set_permissions(node.dir().join(name), Permissions::from_mode(mode)).expect("changed");
}

/// The absolute path of `name`, as the commands print it.
fn full_path(node: &Node, name: &str) -> String {
    let dir = node.dir().canonicalize().expect("a directory");
    dir.join(name).display().to_string()
}

#[test]
fn status_gives_the_same_result_for_peers_in_a_file_and_on_the_command_line() {
    let node = node_with_peers();
    let file = full_path(&node, FILE);
    let options = format!(
        "--peer {} --peer {}",
        full_path(&node, "b"),
        full_path(&node, "c")
    );
    let mut expected = node.is("agrees", &options);
    assert_eq!(expected["peers_file"], Value::Null);
    expected["peers_file"] = file.as_str().into();

    let saved = "\u{feff}# Peers\r\n\r\n  \"b\"  # Bob\r\n\tc ";
    let utf16 = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [saved.into(), utf16, b"# Ren\xe9\rb\rc\r".to_vec()] {
        node.write(FILE, bytes);
        assert_eq!(node.is("agrees", ""), expected);
    }

    // The paths are relative to the file, not to the working directory.
    let config = full_path(&node, "node.yaml");
    for name in ["fetch -o got.bin", "bootstrap"] {
        let line = format!("{name} --config {config} --dry-run");
        let outcome = command(&node.dir().join("state"), &line).exits(0);
        assert!(outcome.stderr.contains(&format!("2 peers from {file}")));
    }
}

#[test]
fn peers_on_the_command_line_override_the_peers_file() {
    let node = node_with_peers();
    node.write(FILE, "ftp://invalid");
    let outcome = node.status("--peer b").exits(0);
    assert!(outcome.stderr.contains("--peer replaces"), "{outcome:?}");

    let hint = [&full_path(&node, FILE), "only the timer reads"];
    node.write(FILE, "# Nobody yet\n");
    node.status("").refused(3, &hint);
    fs::remove_file(node.dir().join(FILE)).expect("removed");
    node.status("").refused(3, &hint);
    node.run(BOOTSTRAP).refused(2, &hint);
    fs::remove_dir_all(node.dir().join("db")).expect("removed");
    node.status("").refused(3, &hint);
}

#[test]
fn peers_file_is_rejected_if_invalid_or_world_writable() {
    let node = node_with_peers();
    let path = node.dir().join(FILE);
    node.is("agrees", "--textfile node.prom");
    let is_refused = |cause: &str| {
        node.status("--textfile node.prom")
            .refused(3, &[FILE, cause]);
        assert!(node.read("node.prom").contains("\"unchecked\"} 1"));
        let outcome = node.run(BOOTSTRAP).refused(3, &[FILE, cause]);
        assert!(!outcome.stderr.contains("SECRET"), "{outcome:?}");
        assert_eq!(names(&node.dir().join("db")), ["blob_info_snapshots"]);
    };

    node.write(FILE, "b\r\nc\r\nftp://user:SECRET@localhost\r\n");
    is_refused("line 3");
    node.write(FILE, "#".repeat((64 << 10) + 1));
    is_refused("64 KiB");
    set_mode(&node, FILE, 0o666);
    is_refused("chmod o-w");
    fs::remove_file(&path).expect("removed");
    symlink("missing", &path).expect("linked");
    is_refused("dangling symlink");
    fs::create_dir(node.dir().join("missing")).expect("created");
    is_refused("not a regular file");
}

/// Lets every user reach the node's files. Skips the test if a parent directory prevents that.
fn make_public_or_skip(node: &Node) -> bool {
    set_mode(node, ".", 0o755);
    let dir = node.dir().canonicalize().expect("a directory");
    let is_public = dir.ancestors().all(|dir| {
        let permissions = dir.metadata().expect("a directory").permissions();
        permissions.mode() & 0o001 != 0
    });
    if !is_public {
        test_support::skip("other users cannot enter the temporary directory");
    }
    is_public
}

/// Serves the store `c` to any client.
fn serve_store(node: &Node) -> Scripted {
    let store = node.dir().join("c");
    Scripted::start(move |request| file(request, &store.join(&request.path)))
}

#[test]
fn peers_file_with_a_secret_is_rejected_if_everyone_can_read_it() {
    let node = node_with_peers();
    if !make_public_or_skip(&node) {
        return;
    }
    let server = serve_store(&node);
    let host = &server.host;

    for url in [
        format!("http://user:SECRET@{host}"),
        format!("http://SECRET@{host}"),
        format!("http://:SECRET@{host}"),
        format!("http://{host}/?n=1&token=SECRET78"),
        format!("http://{host}/?SECRET78"),
    ] {
        node.write(FILE, format!("b\n{url}\n"));
        for outcome in [node.status(""), node.run(BOOTSTRAP)] {
            let words = [FILE, "line 2 has a password", "chgrp walrus", "chmod 640"];
            let outcome = outcome.refused(3, &words);
            assert!(!outcome.stderr.contains("SECRET"), "{outcome:?}");
        }
    }
    assert_eq!(server.heads(), [""; 0]);
}

#[test]
fn peers_file_may_have_a_secret_if_its_mode_or_its_directory_protects_it() {
    let node = node_with_peers();
    if !make_public_or_skip(&node) {
        return;
    }
    let server = serve_store(&node);
    node.write(FILE, format!("b\nhttp://user:SECRET@{}\n", server.host));

    for (file_mode, directory_mode) in [(0o640, 0o755), (0o644, 0o750)] {
        set_mode(&node, FILE, file_mode);
        set_mode(&node, ".", directory_mode);
        node.is("agrees", "");
    }

    // Only the directories of a symlink's target count.
    set_mode(&node, ".", 0o755);
    fs::create_dir(node.dir().join("private")).expect("created");
    set_mode(&node, "private", 0o700);
    fs::rename(node.dir().join(FILE), node.dir().join("private/peers")).expect("moved");
    symlink("private/peers", node.dir().join(FILE)).expect("linked");
    node.is("agrees", "");
}

#[test]
fn peers_file_without_a_secret_may_be_readable_by_everyone() {
    let node = node_with_peers();
    if !make_public_or_skip(&node) {
        return;
    }
    let server = serve_store(&node);
    let url = server.url();

    for line in [
        url.clone(),
        format!("{url}/?download=1&network=testnet"),
        format!("{url}  # It was http://user:password@example.com"),
        // Other tools put a bucket's settings into its query.
        "s3://bucket?region=eu-west-1".to_owned(),
    ] {
        node.write(FILE, format!("b\nc\n{line}\n"));
        let mut status = blob_snapshot();
        status.current_dir(node.dir()).env_clear();
        status.env("AWS_ENDPOINT_URL", &url);
        status.env("AWS_SKIP_SIGNATURE", "true");
        let options = "status --config node.yaml --state state --n-shards 10";
        let outcome = run(status.args(options.split(' '))).exits(0);
        assert!(outcome.stderr.contains("using 3 peers"), "{outcome:?}");
    }
}

#[test]
fn peers_file_of_another_user_is_rejected_in_a_world_writable_directory() {
    let node = node_with_peers();
    set_mode(&node, ".", 0o1777);
    node.is("agrees", "");
    if chown(node.dir().join(FILE), Some(61_020), None).is_err() {
        test_support::skip("this test needs root");
        return;
    }
    node.status("").refused(3, &[FILE, "another user"]);
    set_mode(&node, ".", 0o755);
    node.is("agrees", "");
}

#[test]
fn status_leaves_unusable_peers_out_of_the_suggested_repair_command() {
    let node = node_with_peers();
    node.has(11, "wrong.bin");
    let repair = node.is("differs", "")["repair"].to_string();
    assert!(repair.contains("bootstrap") && !repair.contains("--peer"));

    // `bootstrap` would refuse the file, because an aggregator cannot be a peer.
    let (servers, chain) = node.serve(node.chain(11, &[(11, "11.bin")]));
    let only_b = format!("--peer {}", full_path(&node, "b"));
    node.write(FILE, format!("b\n{}", servers.aggregator));
    let repair = node.is("differs", &chain)["repair"].to_string();
    assert!(repair.contains(&only_b), "{repair}");
    node.write(FILE, &servers.aggregator);
    let warnings = node.is("differs", &chain)["warnings"].to_string();
    assert!(warnings.contains("remove the peers"), "{warnings}");
    node.run(BOOTSTRAP).refused(2, &[FILE, "is an aggregator"]);

    fs::remove_dir_all(node.dir().join("db")).expect("removed");
    node.write(FILE, "b\ngone\n");
    node.status("").refused(3, &["node.yaml`"]);
    node.run(BOOTSTRAP).refused(1, &[&format!("{only_b}`")]);
}

#[test]
fn bootstrap_with_the_if_absent_option_ignores_the_peers_file_on_a_healthy_node() {
    let node = node_with_peers();
    let line = format!("{BOOTSTRAP} --if-absent --json");
    let created = node.run(&line).exits(0).json();
    assert_eq!(created["peers_file"], full_path(&node, FILE));

    set_mode(&node, ".", 0o755);
    for refused in ["ftp://invalid", "https://user:SECRET@peer.invalid"] {
        node.write(FILE, refused);
        assert_eq!(node.run(&line).exits(0).json()["exists"], true);
    }

    let with_signature = format!("{line} --peer az://container?sig=SECRET");
    assert_eq!(node.run(&with_signature).exits(0).json()["exists"], true);
}

#[test]
fn status_treats_a_malformed_peers_file_like_unreachable_peers() {
    let node = node_with_peers();
    let typo = "b\nc\nd Blue Harbor\n";
    node.write(FILE, typo);
    node.write("reference", format!("11 {}", node.content("11.bin")));
    node.is("unchecked", "--reference reference");

    node.has(11, "wrong.bin");
    node.write(FILE, "b\nc\n");
    node.is("differs", "--no-diff");
    node.write(FILE, typo);
    // The first run must keep the answers for the second.
    for _ in 0..2 {
        let report = node.is("differs", "--textfile node.prom");
        assert!(
            report["problems"].to_string().contains("line 3"),
            "{report}"
        );
        assert_eq!(report["repair"].to_string(), "[]");
        assert!(node.read("node.prom").contains("recoverable 0"));
    }

    let (_servers, chain) = node.serve(node.chain(11, &[(11, "11.bin")]));
    let report = node.is("differs", &chain);
    assert!(!report["repair"].to_string().contains("--peer"), "{report}");
    assert!(report["warnings"].to_string().contains("before any repair"));
    node.has(11, "11.bin");
    node.is("agrees", &chain);

    fs::remove_dir_all(node.dir().join("db/blob_info_snapshots")).expect("removed");
    assert!(
        node.is("behind", "")["problems"]
            .to_string()
            .contains("line 3")
    );
}

#[test]
fn status_and_fetch_suggest_a_fix_for_a_mistyped_peer_url_without_printing_secrets() {
    let node = node_with_peers();
    for (value, hint) in [
        ("localhost:1", "use http://localhost:1"),
        ("u:SECRET's@127.0.0.1:1/x", "use http://***@127.0.0.1:1/x"),
        ("localhost:1?token=SECRET", "use http://localhost:1?***"),
        ("https:/SECRET@localhost", "write https://***@localhost"),
    ] {
        node.write(FILE, format!("b\nc\n{value}\n"));
        for options in [String::new(), format!("--peer b --peer c --peer {value}")] {
            let fetch = format!("fetch --config node.yaml -o got.bin --dry-run {options}");
            for outcome in [node.status(&format!("--json {options}")), node.run(&fetch)] {
                let printed = outcome.text() + &outcome.exits(0).stderr;
                assert!(printed.contains(hint), "{printed}");
                assert!(!printed.contains("SECRET"), "{printed}");
            }
            for name in names(&node.dir().join("state")) {
                assert!(!node.read(&format!("state/{name}")).contains("SECRET"));
            }
        }
    }
}

#[test]
fn status_does_not_mistake_a_deleted_peer_directory_for_a_host_name() {
    let node = node_with_peers();
    node.publish("wrong.bin", "d.store");
    node.write(FILE, "d.store");
    node.is("differs", "--no-diff");
    fs::remove_dir_all(node.dir().join("d.store")).expect("removed");
    node.is("differs", "--no-diff");
}
