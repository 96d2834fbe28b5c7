//! The chain's votes and the default reference file are evidence against a snapshot, both for
//! `status` and for `bootstrap`.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use serde_json::{Value, json};

use super::{Node, WRONG};
use crate::support::real_node::{Host, SNAPSHOT};
use crate::support::stand_in::StandIn;
use crate::support::{Outcome, fixture_bytes, run};

const REFERENCE: &str = "blob-snapshot-reference";
const OUTVOTED: &str = "have voted on chain for another snapshot";

const RIGHT_PEERS: &str = "--peer right-1 --peer right-2";
const WRONG_PEERS: &str = "--peer wrong-1 --peer wrong-2";

/// A node with the right snapshot, two right and two wrong peers, and a chain of 10 shards in epoch
/// 11 that has certified nothing.
struct Network {
    node: Node,
    servers: StandIn,
    /// The options that select the chain.
    chain: String,
}

impl Network {
    fn new() -> Self {
        let node = Node::new();
        for number in [1, 2] {
            node.publish("11.bin", &format!("right-{number}"));
            node.publish("wrong.bin", &format!("wrong-{number}"));
        }
        let (servers, chain) = node.serve(node.chain(11, &[]));
        Self {
            node,
            servers,
            chain,
        }
    }

    /// Lets this many shards vote for each file, in `epoch`.
    fn vote(&self, epoch: u32, votes: &[(&str, u16)]) {
        let weight = |(file, shards): &(&str, u16)| json!([self.node.blob_id(file, 10), shards]);
        let weights: Vec<_> = votes.iter().map(weight).collect();
        let mut chain = self.node.chain(11, &[]);
        chain["tally"] = json!({ "epoch": epoch, "weights": weights });
        self.servers.describe(chain);
    }

    /// Writes a line with the SHA-256 of each of `files` into the default reference.
    fn paste_hashes(&self, files: &[&str]) {
        let line = |file: &&str| format!("11 {}\n", self.node.sha256(file));
        let lines: String = files.iter().map(line).collect();
        self.node.write(REFERENCE, lines);
    }

    #[track_caller]
    fn is(&self, status: &str, peers: &str) -> Value {
        self.node.is(status, &format!("{} {peers}", self.chain))
    }

    /// Creates the database `new`, and deletes it again.
    fn bootstrap(&self, options: &str) -> Outcome {
        let line = format!("bootstrap --config node.yaml --db new {}", self.chain);
        let outcome = self.node.run(&format!("{line} {options}"));

        let new = self.node.dir().join("new");
        let is_installed = outcome.code == Some(0) && !options.contains("--dry-run");
        assert_eq!(new.join("CURRENT").exists(), is_installed, "{outcome:?}");
        if is_installed {
            fs::remove_dir_all(new).expect("removed");
        }
        outcome
    }

    /// Creates two peers with a wrong snapshot of epoch 10, and `file` for epoch 11. Returns the
    /// options that name them.
    fn peers_that_were_wrong_in_epoch_10(&self, file: &str) -> &'static str {
        let node = &self.node;
        let mut older = fs::read(node.dir().join("wrong.bin")).expect("read");
        // The epoch is the first field of the header.
        older[9] = 10;
        node.write("wrong-10.bin", older);
        for peer in ["older-1", "older-2"] {
            node.publish("wrong-10.bin", peer);
            node.run(&format!("publish {file} --to {peer}")).exits(0);
        }
        "--peer older-1 --peer older-2"
    }

    /// Publishes `file` in the sealed framing, to a store that is named `peer`.
    fn publish_sealed(&self, file: &str, peer: &str) {
        let sealed = format!("{peer}-file.bin");
        self.node
            .run(&format!("convert {file} -o {sealed}"))
            .exits(0);
        self.node.publish(&sealed, peer);
    }
}

#[track_caller]
fn assert_no_repair(report: &Value, cause: &str) {
    assert_eq!(report["repair"], json!([]), "{report}");
    assert!(report["advice"].to_string().contains(cause), "{report}");
}

fn count_warnings_about_lines(outcome: &Outcome) -> usize {
    outcome.stderr.matches("than the one to install").count()
}

#[test]
fn outvoted_node_does_not_agree_although_its_peers_share_its_rows() {
    let network = Network::new();
    network.node.has(11, "wrong.bin");
    network.is("agrees", WRONG_PEERS);

    network.vote(11, &[("11.bin", 6)]);
    network.is("pending", WRONG_PEERS);

    // No blob ID can reach a quorum any more.
    network.vote(11, &[("11.bin", 5), ("wrong.bin", 4)]);
    let report = network.is("unchecked", WRONG_PEERS);
    let problems = report["problems"].to_string();
    assert!(problems.contains(OUTVOTED), "{report}");
}

#[test]
fn outvoted_snapshot_gets_no_printed_repair_and_is_not_installed() {
    let network = Network::new();
    network.vote(11, &[("11.bin", 6)]);

    let report = network.is("differs", WRONG_PEERS);
    assert_no_repair(&report, OUTVOTED);
    let warnings = report["warnings"].to_string();
    let not_recoverable = format!("recovered from the peers, because more shards (6) {OUTVOTED}");
    assert!(warnings.contains(&not_recoverable), "{report}");

    network.publish_sealed("wrong.bin", "sealed");
    let dry_run = format!("{WRONG_PEERS} --dry-run");
    for options in [WRONG_PEERS, &dry_run, "--peer sealed"] {
        let words = [OUTVOTED, "Overrule the votes"];
        network.bootstrap(options).refused(1, &words);
    }
    network.bootstrap(RIGHT_PEERS).exits(0);
}

#[test]
fn outvoted_peers_do_not_get_their_older_epoch_installed_instead() {
    let network = Network::new();
    let node = &network.node;
    let peers = network.peers_that_were_wrong_in_epoch_10("wrong.bin");

    // The node is right, but has not written its snapshot of epoch 11 yet.
    node.has(10, "10.bin");
    assert_ne!(network.is("differs", peers)["repair"], json!([]));
    network.vote(11, &[("11.bin", 6)]);
    assert_no_repair(&network.is("differs", peers), OUTVOTED);
    network.bootstrap(peers).refused(1, &[OUTVOTED]);
}

#[test]
fn contradicted_peers_stay_refused_after_a_boundary_until_newer_evidence_supports_them() {
    const EARLIER: &str = "the peers still list an earlier snapshot that is contradicted";

    let network = Network::new();
    let node = &network.node;
    let peers = network.peers_that_were_wrong_in_epoch_10("wrong.bin");
    let of_epoch_10 = format!("10 {}\n", node.blob_id("10.bin", 10)).repeat(2);
    node.write(REFERENCE, &of_epoch_10);

    let report = network.is("differs", peers);
    assert_no_repair(&report, EARLIER);
    assert!(report["warnings"].to_string().contains(EARLIER), "{report}");
    for options in [peers, &format!("{peers} --dry-run")] {
        let words = [EARLIER, "2 values for epoch 10", "use other operators"];
        network.bootstrap(options).refused(1, &words);
    }

    // These peers do not list epoch 10, as if they had withdrawn it after a repair.
    network.bootstrap(WRONG_PEERS).exits(0);

    let of_epoch_11 = format!("11 {}\n", node.sha256("wrong.bin")).repeat(2);
    node.write(REFERENCE, of_epoch_10 + &of_epoch_11);
    assert_ne!(network.is("differs", peers)["repair"], json!([]));
    network.bootstrap(peers).exits(0);
}

#[test]
fn contradicted_peers_get_no_printed_repair_if_the_earlier_lines_match_the_nodes_deleted_file() {
    let network = Network::new();
    let node = &network.node;
    let peers = network.peers_that_were_wrong_in_epoch_10("wrong.bin");
    let line = format!("10 {}\n", node.sha256("10.bin"));
    node.write(REFERENCE, line.repeat(2));

    for (epoch, file) in [(10, "10.bin"), (11, "11.bin")] {
        node.has(epoch, file);
        assert_no_repair(&network.is("differs", peers), "2 values for epoch 10");
    }
}

#[test]
fn contradicted_snapshot_of_an_earlier_format_version_does_not_count_against_the_peers() {
    let network = Network::new();
    let node = &network.node;
    node.write("v2.bin", fixture_bytes("counted-v2.bin"));
    let peers = network.peers_that_were_wrong_in_epoch_10("v2.bin");
    let line = format!("10 {}\n", node.blob_id("10.bin", 10));
    node.write(REFERENCE, line.repeat(2));

    node.has(11, "wrong.bin");
    assert_ne!(network.is("differs", peers)["repair"], json!([]));
    network.bootstrap(peers).exits(0);
}

#[test]
fn votes_for_the_nodes_later_snapshot_prevent_a_printed_repair_from_the_epoch_before() {
    let network = Network::new();
    let node = &network.node;
    assert_ne!(network.is("differs", WRONG_PEERS)["repair"], json!([]));

    node.has(12, "12.bin");
    let mut chain = node.chain(12, &[]);
    chain["tally"] = json!({ "epoch": 12, "weights": [[node.blob_id("12.bin", 10), 6]] });
    network.servers.describe(chain);
    let report = network.is("differs", WRONG_PEERS);
    assert_no_repair(&report, "wait until the peers have published epoch 12");
}

#[test]
fn full_node_with_plain_http_objects_to_a_snapshot_but_does_not_overrule_the_reference() {
    let mut network = Network::new();
    let certified = network.node.chain(11, &[(11, "11.bin")]);
    network.servers.describe(certified);
    // This address reaches the same local server, but does not count as loopback.
    let url = network.servers.url.replace("127.0.0.1", "0.0.0.0");
    network.chain = format!("--network testnet --sui-rpc {url}");

    let words = ["cannot be a proof", "certified another"];
    network.bootstrap(WRONG_PEERS).refused(1, &words);
    network.bootstrap(RIGHT_PEERS).exits(0);

    network.paste_hashes(&["wrong.bin", "wrong.bin"]);
    let words = ["2 of the reference's 2 values"];
    network.bootstrap(RIGHT_PEERS).refused(1, &words);
}

#[test]
fn full_node_with_plain_http_cannot_end_an_objection_from_an_earlier_epoch() {
    let mut network = Network::new();
    let url = network.servers.url.replace("127.0.0.1", "0.0.0.0");
    network.chain = format!("--network testnet --sui-rpc {url} --n-shards 10");
    let node = &network.node;
    let peers = network.peers_that_were_wrong_in_epoch_10("wrong.bin");
    let line = format!("10 {}\n", node.blob_id("10.bin", 10));
    node.write(REFERENCE, line.repeat(2));

    let forged_certification = node.chain(11, &[(11, "wrong.bin")]);
    let forged_shards = json!({ "epoch": 11, "shards": [13] });
    for forged in [forged_certification, forged_shards] {
        network.servers.describe(forged);
        network
            .bootstrap(peers)
            .refused(1, &["2 values for epoch 10"]);
    }
}

#[test]
fn votes_that_leave_a_quorum_or_the_lead_prevent_neither_agreement_nor_a_repair() {
    let network = Network::new();
    let harmless: [(u32, &[(&str, u16)]); 4] = [
        (11, &[("wrong.bin", 3)]),
        (11, &[("wrong.bin", 5), ("11.bin", 5)]),
        (11, &[("wrong.bin", 4), ("11.bin", 6)]),
        (10, &[("wrong.bin", 6)]),
    ];
    for (epoch, votes) in harmless {
        network.vote(epoch, votes);
        network.node.has(11, "11.bin");
        network.is("agrees", RIGHT_PEERS);

        network.node.has(11, "wrong.bin");
        let report = network.is("differs", RIGHT_PEERS);
        assert_ne!(report["repair"], json!([]), "{votes:?}: {report}");
        network.bootstrap(RIGHT_PEERS).exits(0);
    }

    // A sealed file has no votes itself, although its rows have them.
    network.vote(11, &[("11.bin", 6)]);
    network.publish_sealed("11.bin", "sealed");
    network.bootstrap("--peer sealed").exits(0);
}

#[test]
fn reference_prevents_a_repair_if_at_least_two_lines_and_most_lines_contradict_it() {
    let network = Network::new();
    network.paste_hashes(&["11.bin", "wrong.bin", "11.bin"]);
    let cause = "2 of the reference's 3 values for epoch 11 have another snapshot";

    assert_no_repair(&network.is("differs", WRONG_PEERS), cause);
    let dry_run = network.bootstrap(&format!("{WRONG_PEERS} --dry-run"));
    let text = dry_run.exits(0).text();
    assert!(
        text.contains("compares the download with the reference"),
        "{text}"
    );
    let words = [cause, "line 1", "put # and a space"];
    network.bootstrap(WRONG_PEERS).refused(1, &words);

    let commented = format!("# {}", network.node.read(REFERENCE));
    network.node.write(REFERENCE, commented);
    network.bootstrap(WRONG_PEERS).exits(0);
}

#[test]
fn reference_counts_each_equal_column_of_a_line_as_an_operator() {
    let network = Network::new();
    let [a, b] = ["11.bin", "wrong.bin"].map(|file| network.node.sha256(file));
    network
        .node
        .write(REFERENCE, format!("11,{a},{a},{a},{b},{b}\n"));
    let cause = "3 of the reference's 5 values for epoch 11 have another snapshot";

    assert_no_repair(&network.is("differs", WRONG_PEERS), cause);
    network.bootstrap(WRONG_PEERS).refused(1, &[cause]);
    let repair = network.bootstrap(RIGHT_PEERS).exits(0);
    assert_eq!(count_warnings_about_lines(&repair), 1, "{repair:?}");
}

#[test]
fn reference_counts_different_hashes_in_one_line_as_one_operator() {
    let network = Network::new();
    let node = &network.node;
    let wrong = format!(
        "11 {} {}\n",
        node.sha256("wrong.bin"),
        node.content("wrong.bin")
    );
    node.write(REFERENCE, &wrong);
    network.bootstrap(RIGHT_PEERS).exits(0);

    let right = format!("11 {}\n", node.sha256("11.bin"));
    node.write(REFERENCE, wrong + &right.repeat(2));
    let words = ["2 of the reference's 3 values"];
    network.bootstrap(WRONG_PEERS).refused(1, &words);
}

#[test]
fn reference_with_blob_ids_prevents_even_the_dry_run() {
    let network = Network::new();
    let line = format!("11 {}\n", network.node.blob_id("11.bin", 10));
    network.node.write(REFERENCE, line.repeat(2));

    network
        .bootstrap(&format!("{WRONG_PEERS} --dry-run"))
        .refused(1, &["2 of the reference's 2 values"]);
}

#[test]
fn reference_only_warns_of_one_contradicting_line_or_a_tie() {
    let network = Network::new();
    network.node.has(11, "wrong.bin");
    let tie = ["wrong.bin", "wrong.bin", "11.bin", "11.bin"];
    for (files, expected) in [(&["wrong.bin"][..], 1), (&tie, 2)] {
        network.paste_hashes(files);
        let options = format!("{} {RIGHT_PEERS}", network.chain);
        let status = network.node.status(&options).exits(1);
        assert!(status.text().contains("--replace-tables"), "{status:?}");
        assert_eq!(count_warnings_about_lines(&status), expected, "{status:?}");

        let repair = network.bootstrap(RIGHT_PEERS).exits(0);
        assert_eq!(count_warnings_about_lines(&repair), expected, "{repair:?}");
    }

    let two_values = format!("11 {WRONG} {}", network.node.blob_id("wrong.bin", 10));
    network.node.write(REFERENCE, two_values);
    let repair = network.bootstrap(RIGHT_PEERS).exits(0);
    assert_eq!(count_warnings_about_lines(&repair), 1, "{repair:?}");
}

#[test]
fn reference_matches_a_download_by_every_kind_of_value_in_both_framings() {
    let network = Network::new();
    let node = &network.node;
    network.publish_sealed("11.bin", "other-framing");
    let file_digest = |file| node.run(&format!("digest --files {file}")).text()[..16].to_owned();
    let values = [
        node.sha256("11.bin"),
        node.blob_id("11.bin", 10),
        node.content("11.bin"),
        file_digest("11.bin"),
        file_digest("other-framing-file.bin"),
    ];
    let lines = values.map(|value| format!("11 {value}\n"));
    node.write(REFERENCE, lines.concat());

    for peers in [RIGHT_PEERS, "--peer other-framing"] {
        let repair = network.bootstrap(peers).exits(0);
        assert_eq!(count_warnings_about_lines(&repair), 0, "{repair:?}");
    }
}

#[test]
fn reference_is_no_evidence_if_everyone_can_write_it_or_the_epoch_is_certified() {
    let network = Network::new();
    network.paste_hashes(&["wrong.bin", "wrong.bin"]);
    let set_mode = |mode| {
        let path = network.node.dir().join(REFERENCE);
        fs::set_permissions(path, Permissions::from_mode(mode)).expect("changed");
    };

    set_mode(0o666);
    let stderr = network.bootstrap(RIGHT_PEERS).exits(0).stderr;
    assert!(stderr.contains("cannot use the reference"), "{stderr}");

    set_mode(0o644);
    network.bootstrap(RIGHT_PEERS).exits(1);
    let certified = network.node.chain(11, &[(11, "11.bin")]);
    network.servers.describe(certified);
    network.bootstrap(RIGHT_PEERS).exits(0);
}

#[test]
fn reference_with_sha256_lines_is_no_evidence_against_the_peers_of_a_node_without_a_cursor() {
    let host = Host::new(2);
    host.unpack("healthy", "db");
    host.run("restore peer.bin --db rows").exits(0);
    host.run("create rows --epoch 6 --format-version 2 -o own.bin")
        .exits(0);
    fs::create_dir(host.path(host.snapshots)).expect("created");
    fs::rename(host.path("own.bin"), host.path(SNAPSHOT)).expect("moved");
    let sha256 = run(Command::new("sha256sum").arg(host.path("peer.bin"))).text();
    let line = format!("6 {}\n", &sha256[..64]);
    fs::write(host.path(REFERENCE), line.repeat(2)).expect("written");

    let status = "status --config node.yaml --state state --n-shards 10 --peer peer --json";
    let report = host.run(status).json();
    assert!(
        !report["warnings"].to_string().contains("a lost disk"),
        "{report}"
    );
    assert!(
        report["advice"]
            .to_string()
            .contains("a SHA-256 cannot match"),
        "{report}"
    );
}
