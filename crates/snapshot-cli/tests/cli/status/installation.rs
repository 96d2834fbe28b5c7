//! Every way to name the official installation gives the same answer.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::Node;
use crate::outputs::unwritable::set_mode;
use crate::support::real_node::{Host, SNAPSHOT};
use crate::support::{NOT_RUNNING, Outcome, cleaned, run, unpack};

const CONFIG: &str = "--config /opt/walrus/config/walrus-node.yaml";
/// A private network, which has no public servers.
const SYSTEM: &str = "0x0000000000000000000000000000000000000000000000000000000000000007";

/// Runs the binary with the node's directory at `/opt`.
fn run_on(host_name: &str, node: &Node, line: &str) -> Outcome {
    // The binary is opened first, because the mount hides a checkout below `/opt`.
    let script = r#"hostname "$0"; exec 3< "$1"; shift; mount --bind . /opt; /dev/fd/3 "$@""#;
    let mut command = cleaned(Command::new("unshare"));
    command.args(["-rmu", "sh", "-ec", script, host_name]);
    command.arg(env!("CARGO_BIN_EXE_blob-snapshot"));
    run(command
        .args(line.split_whitespace())
        .current_dir(node.dir()))
}

#[test]
fn status_uses_the_installed_node_configuration_by_default() {
    let probe = Command::new("unshare")
        .args(["-rmu", "test", "-d", "/opt"])
        .status();
    if !probe.is_ok_and(|status| status.success()) {
        test_support::skip("this test needs user namespaces and /opt");
        return;
    }
    let node = Node::new();
    let mut chain = node.chain(11, &[(10, "10.bin")]);
    chain["system_object"] = json!(SYSTEM);
    let (servers, _) = node.serve(chain);
    let rpc = &servers.url;

    let db = node.dir().join("db");
    fs::remove_dir_all(&db).expect("removed");
    fs::rename(unpack("db_boundary_unflushed", node.dir()), &db).expect("moved");
    node.has(11, "wrong.bin");
    node.publish("11.bin", "b");
    for dir in ["walrus/config", "own"] {
        fs::create_dir_all(node.dir().join(dir)).expect("created");
    }
    node.write(
        "walrus/config/walrus-node.yaml",
        format!(
            "storage_path: /opt/db\npublic_host: a.example.com\n\
             sui:\n  rpc: {rpc}\n  system_object: {SYSTEM}\n"
        ),
    );
    let peers = "walrus/config/blob-snapshot-peers";
    node.write(peers, "/opt/own\n/opt/b\n");
    set_mode(&node.dir().join(peers), 0o644);
    run_on("old", &node, &format!("publish {CONFIG} --to own")).exits(0);
    // From here on, only the configuration shows whose store that is.
    node.write("db/IDENTITY", "another database");

    let status = |options: &str| {
        run_on(
            "new",
            &node,
            &format!("status --json --no-diff --state state {options}"),
        )
    };
    let expected = status(CONFIG).exits(1).json();
    assert_eq!(expected["status"], "differs");
    for options in [
        String::new(),
        format!("--sui-rpc {rpc}"),
        format!("--system-object {SYSTEM}"),
        format!("--network {SYSTEM} --sui-rpc {rpc}"),
        format!("{CONFIG} --snapshot-dir /opt/db/blob_info_snapshots"),
    ] {
        assert_eq!(status(&options).exits(1).json(), expected, "{options}");
    }

    let from = &servers.aggregator;
    for options in ["", CONFIG] {
        status(&format!("{options} --network mainnet --sui-rpc {rpc}")).exits(2);
        for name in ["fetch -o got.bin", "bootstrap --db new"] {
            let line = format!("{name} {options} --certified --from {from} --dry-run");
            let stderr = run_on("new", &node, &line).exits(0).stderr;
            let warning = "/opt/own is this node's own store, so it is not a peer: remove it";
            assert!(stderr.contains(warning), "{line}: {stderr}");
        }
    }
}

#[test]
fn status_finds_the_database_through_a_symlinked_snapshot_directory() {
    for (database, code) in [("healthy", 0), ("behind", 1)] {
        let host = Host::new(2);
        host.unpack(database, "db");
        host.copy_snapshot_to(SNAPSHOT);
        fs::rename(host.path("db"), host.path("real")).expect("moved");
        fs::create_dir(host.path("db")).expect("created");
        let snapshots = host.path("real/blob_info_snapshots");
        std::os::unix::fs::symlink(&snapshots, host.path(host.snapshots)).expect("linked");
        let status =
            || host.run("status --config node.yaml --peer peer --state state --n-shards 10");

        assert_eq!(status().exits(code).stderr == NOT_RUNNING, code == 0);

        fs::rename(host.path("real/CURRENT"), host.path("CURRENT")).expect("moved");
        assert!(status().exits(1).text().contains("has no file CURRENT"));
        fs::rename(host.path("CURRENT"), host.path("real/CURRENT")).expect("moved");

        // The configuration alone would send the repair to the directory with the link.
        fs::remove_file(host.path(SNAPSHOT)).expect("removed");
        let advice = status().exits(1).text();
        assert!(
            advice.contains(&format!("--db {}real ", host.prefix())),
            "{advice}"
        );
    }
}
