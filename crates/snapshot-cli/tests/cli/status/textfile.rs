//! The metrics: when they are written, and who can read them.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::UNIX_EPOCH;

use super::{Node, ONLY_SNAPSHOTS};
use crate::scripted::{Scripted, file};
use crate::support::{cleaned, run};

fn verdict(metrics: &str) -> &str {
    let mut lines = metrics.lines().filter(|line| line.ends_with("} 1"));
    let line = lines.next().expect("a verdict");
    line.split('"').nth(1).expect("a label")
}

#[test]
fn status_updates_the_verdict_in_its_metrics_before_downloading_a_peers_snapshot() {
    let node = Node::new();
    node.publish("11.bin", "store");
    node.is("agrees", "--peer store --textfile node.prom");
    node.has(11, "wrong.bin");
    let (seen, dir) = (Arc::new(Mutex::new(Vec::new())), node.dir().to_owned());
    let log = Arc::clone(&seen);
    let peer = Scripted::start(move |request| {
        let metrics = fs::read_to_string(dir.join("node.prom")).expect("a textfile");
        log.lock()
            .expect("no panic")
            .push(verdict(&metrics).to_owned());
        file(request, &dir.join("store").join(&request.path))
    });
    let options = format!("--peer {} --textfile node.prom", peer.url());
    let verdicts = || {
        node.is("differs", &options);
        let mut seen = std::mem::take(&mut *seen.lock().expect("no panic"));
        seen.dedup();
        seen
    };
    assert_eq!(verdicts(), ["unchecked", "differs"]);
    // The next run does not resolve the alert for a moment.
    assert_eq!(verdicts(), ["differs"]);
}

#[test]
fn status_writes_the_verdict_unchecked_to_its_metrics_after_an_invalid_command_line() {
    let node = Node::new();
    node.publish("11.bin", "store");
    for invalid in [
        "--textfile node.prom --pear x",
        "--peer ftp://x --textfile=node.prom",
    ] {
        node.is("agrees", "--peer store --textfile node.prom --node-name a");
        node.status(&format!("{invalid} --node-name a")).exits(2);
        let metrics = node.read("node.prom");
        assert!(
            metrics.contains("{status=\"unchecked\",node=\"a\"} 1"),
            "{metrics}"
        );
    }
    // The mistake may be the path itself.
    node.status("--textfile node.yaml --pear x").exits(2);
    assert!(node.read("node.yaml").starts_with("storage_path"));
}

#[test]
fn status_metrics_file_is_world_readable_even_with_a_strict_umask() {
    let node = Node::new();
    let script = "umask 077; exec \"$0\" status --config node.yaml --state state \
        --textfile node.prom";
    let mut command = cleaned(Command::new("sh"));
    command.args(["-c", script, env!("CARGO_BIN_EXE_blob-snapshot")]);
    run(command.current_dir(node.dir())).exits(3);
    let metadata = fs::metadata(node.dir().join("node.prom")).expect("written");
    assert_eq!(metadata.permissions().mode() & 0o777, 0o644);
}

/// A node with snapshots of format version 2, which a recovery can use without a list.
fn node_of_version_2() -> Node {
    let node = Node::new();
    for epoch in 10..=12 {
        let mut bytes = crate::support::fixture_bytes("counted-v2.bin");
        bytes[9] = epoch;
        node.write(&format!("{epoch}.bin"), bytes);
    }
    node.has(11, "11.bin");
    node
}

#[test]
fn status_labels_every_metric_with_the_given_node_name_to_tell_nodes_apart() {
    let node = node_of_version_2();
    node.publish("11.bin", "store");
    node.is("agrees", "--peer store --textfile a.prom");
    let report = node.is("agrees", "--peer store --textfile b.prom");
    assert!(
        report["warnings"].to_string().contains("--node-name"),
        "{report}"
    );
    let report = node.is(
        "agrees",
        &format!(r#"{ONLY_SNAPSHOTS} --peer store --textfile b.prom --node-name b"\"#),
    );
    assert_eq!(report["warnings"].to_string(), "[]");
    for line in node
        .read("b.prom")
        .lines()
        .filter(|it| !it.starts_with('#'))
    {
        assert!(line.contains(r#"node="b\"\\"} "#), "{line}");
    }
}

#[test]
fn status_metrics_show_whether_the_node_could_recover_from_a_lost_disk() {
    let node = node_of_version_2();
    node.has(12, "12.bin");
    for (file, peer) in [("12.bin", "b"), ("12.bin", "c"), ("10.bin", "retired")] {
        node.publish(file, peer);
    }
    let gauge = |peers: &str| {
        let outcome = node.status(&format!("--textfile node.prom {peers}"));
        let metrics = node.read("node.prom");
        let mut lines = metrics.lines();
        let value = lines.find_map(|line| line.strip_prefix("blob_snapshot_recoverable "));
        (value.map(str::to_owned), outcome)
    };

    let (value, outcome) = gauge("--peer b --peer retired");
    assert_eq!((value.as_deref(), outcome.code), (Some("0"), Some(0)));
    let cause = "retired has epoch 10 and has stopped publishing";
    assert!(outcome.stderr.contains(cause), "{outcome:?}");

    let (value, outcome) = gauge(&format!(
        "{ONLY_SNAPSHOTS} --peer b --peer c --peer retired"
    ));
    assert_eq!((value.as_deref(), &*outcome.stderr), (Some("1"), ""));
    assert!(outcome.text().contains(&format!("2 of 3 peers; {cause}")));

    let (value, outcome) = gauge("");
    assert_eq!(value, None);
    outcome.refused(3, &[" without peers"]);
}

#[test]
fn status_writes_the_latest_epoch_numbers_and_a_timestamp_to_its_metrics_file() {
    let node = Node::new();
    let (_servers, chain) = node.serve(node.chain(12, &[(10, "10.bin")]));
    let now = || UNIX_EPOCH.elapsed().expect("after 1970").as_secs();

    let start = now();
    node.status(&format!("{chain} --textfile node.prom"));
    let metrics = node.read("node.prom");
    let gauge = |name: &str| -> u64 {
        let prefix = format!("blob_snapshot_{name} ");
        let value = metrics.lines().find_map(|line| line.strip_prefix(&prefix));
        value.expect(name).parse().expect("an integer")
    };

    assert_eq!(gauge("last_certified_epoch"), 10);
    assert_eq!(gauge("node_epoch"), 11);
    assert_eq!(gauge("chain_epoch"), 12);
    let last_run = gauge("last_run_timestamp_seconds");
    assert!((start..=now()).contains(&last_run), "{metrics}");
}
