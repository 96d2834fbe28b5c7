//! If there is nothing to download, `bootstrap` uses the node's own snapshot, if the chain or the
//! default reference confirms it.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use serde_json::{Value, json};
use snapshot_format::{Epoch, InvalidBlobs};

use crate::inputs::node_state::corrupt_first_blocks;
use crate::support::real_node::{Host, SNAPSHOT, real_fixture};
use crate::support::stand_in::StandIn;
use crate::support::{Outcome, contents, run};

const STATUS: &str = "status --config node.yaml --state state";
const REPAIR: &str = "bootstrap --config node.yaml --replace-tables --keep-old";
const REFERENCE: &str = "blob-snapshot-reference";

const OBJECTS: &str = "per_object_blob_info";
const AGGREGATE: &str = "aggregate_blob_info";
/// The system object of a private network, which has no public aggregator.
const NETWORK: &str = "abababababababababababababababababababababababababababababababab";
/// A peer that refuses connections.
const PEER_DOWN: &str = "http://127.0.0.1:1/peer";

/// A healthy node without peers, on a chain of 10 shards that has certified nothing. `right.bin` is
/// a copy of its snapshot, and `wrong.bin` has one other bit.
struct LoneNode {
    host: Host,
    chain: StandIn,
}

impl LoneNode {
    /// The reference starts with two lines that have the right SHA-256.
    fn new(version: u32) -> Self {
        let host = Host::without_peer(version);
        host.unpack("healthy", "db");
        host.copy_snapshot_to(SNAPSHOT);
        host.copy_snapshot_to("right.bin");
        let mut wrong = fs::read(host.path("right.bin")).expect("copied");
        // This byte is in the blob ID of the first row.
        wrong[110] ^= 1;
        fs::write(host.path("wrong.bin"), wrong).expect("written");
        // Opening the database moves its rows from the WAL to SST files.
        drop(host.open("db"));

        let chain = StandIn::start(&host.path(""), json!({}));
        let config = format!(
            "storage_path: {}db\nsui:\n  rpc: {}\n  system_object: 0x{NETWORK}\n",
            host.prefix(),
            chain.url
        );
        fs::write(host.path("node.yaml"), config).expect("written");

        let node = Self { host, chain };
        node.set_chain(&json!({}));
        let right = node.sha256("right.bin");
        node.paste(&[&right, &right]);
        node
    }

    fn with_corrupt_objects(version: u32) -> Self {
        let node = Self::new(version);
        corrupt_first_blocks(&node.host, OBJECTS);
        node
    }

    /// Resets the chain, and overrides its top-level keys with `changes`.
    fn set_chain(&self, changes: &Value) {
        let mut chain =
            json!({ "system_object": NETWORK, "epoch": 6, "shards": [10], "certified": [] });
        for (key, value) in changes.as_object().expect("an object") {
            chain[key] = value.clone();
        }
        self.chain.describe(chain);
    }

    /// Lets the chain certify `file` for `epoch`.
    fn certify(&self, epoch: u32, file: &str) {
        let snapshot = json!({ "epoch": epoch, "blob_id": self.blob_id(file), "end_epoch": 59 });
        self.set_chain(&json!({ "certified": [snapshot] }));
    }

    /// Replaces the reference by one line of epoch 6 for each of the `values`.
    fn paste(&self, values: &[&str]) {
        let lines: Vec<_> = values.iter().map(|value| format!("6 {value}\n")).collect();
        fs::write(self.host.path(REFERENCE), lines.concat()).expect("written");
    }

    fn sha256(&self, file: &str) -> String {
        run(Command::new("sha256sum").arg(self.host.path(file))).text()[..64].to_owned()
    }

    fn blob_id(&self, file: &str) -> String {
        self.host.run(&format!("blob-id {file}")).exits(0).text()[..43].to_owned()
    }

    /// Runs `status` with these `options`, and returns its messages about the damaged database.
    fn hints(&self, options: &str) -> String {
        let line = format!("{STATUS} {options}");
        let outcome = self.host.run(line.trim_end());
        assert_ne!(outcome.code, Some(0), "{outcome:?}");
        outcome.stderr
    }

    fn verdict(&self) -> Value {
        self.host.run(&format!("{STATUS} --json")).json()["status"].clone()
    }

    fn own_list(&self) -> InvalidBlobs {
        let line = "invalid-blobs db --snapshot right.bin -o list --force";
        self.host.run(line).exits(0);
        InvalidBlobs::decode(&fs::read(self.host.path("list")).expect("written")).expect("a list")
    }

    /// Asserts that the repair fails for this `cause`, and changes nothing.
    #[track_caller]
    fn assert_refused(&self, options: &str, cause: &str) -> Outcome {
        let before = contents(&self.host.path("db"));
        let outcome = self.host.run(format!("{REPAIR} {options}").trim_end());
        assert_ne!(outcome.code, Some(0), "{outcome:?}");
        assert!(outcome.stderr.contains(cause), "{outcome:?}");
        assert!(contents(&self.host.path("db")) == before);
        assert!(self.host.path(SNAPSHOT).is_file());
        outcome
    }

    /// Like [`Self::assert_refused`], and the dry run that `status` prints must ask for answers.
    #[track_caller]
    fn assert_needs_answers(&self, cause: &str) {
        self.assert_refused("", cause);
        let dry_run = self.host.run(&suggested_repair(&self.hints("")));
        assert_ne!(dry_run.code, Some(0), "{dry_run:?}");
        for words in [cause, "get two operators' answers"] {
            assert!(dry_run.stderr.contains(words), "{dry_run:?}");
        }
    }

    #[track_caller]
    fn assert_repaired(&self, outcome: &Outcome) {
        assert!(!outcome.stderr.contains("list of invalid"), "{outcome:?}");
        let [own, right] = [SNAPSHOT, "right.bin"].map(|name| fs::read(self.host.path(name)));
        assert!(own.expect("still there") == right.expect("a copy"));

        // Version 2 has the rows and the marks.
        fs::copy(real_fixture("counted-v2.bin"), self.host.path("v2.bin")).expect("copied");
        self.host.run("digest db v2.bin").exits(0);
        assert!(self.own_list().is_complete());
        assert_eq!(self.verdict(), "pending");
    }
}

/// The arguments of the first `bootstrap` command in `text`.
fn suggested_repair(text: &str) -> String {
    let (_, rest) = text.split_once("blob-snapshot bootstrap").expect(text);
    let (options, _) = rest.split_once('`').expect("the command ends");
    format!("bootstrap{options}")
}

#[test]
fn own_snapshot_repairs_a_corrupt_table_with_the_command_that_status_prints() {
    for (version, has_blob_ids) in [(1, false), (1, true), (2, false)] {
        let node = LoneNode::with_corrupt_objects(version);
        if has_blob_ids {
            let blob_id = node.blob_id("right.bin");
            node.paste(&[&blob_id, &blob_id]);
        }

        let hints = node.hints("");
        assert!(!hints.contains("answers"), "{hints}");
        let dry_run = suggested_repair(&hints);
        node.host.run(&dry_run).exits(0);
        let repair = dry_run.strip_suffix(" --dry-run").expect("a dry run");
        let outcome = node.host.run(&format!("{repair} --json")).exits(0);
        assert_eq!(outcome.json()["restore"]["proven_by"], "reference");
        node.assert_repaired(&outcome);

        // The file is still there for another repair.
        fs::remove_dir_all(node.host.path("db.old")).expect("removed");
        node.assert_repaired(&node.host.run(repair).exits(0));
    }
}

#[test]
fn own_snapshot_is_used_despite_a_mirror_and_votes_or_digests_of_its_rows_that_match() {
    let node = LoneNode::with_corrupt_objects(1);
    let sha256 = node.sha256("right.bin");
    let content = node.host.run("digest right.bin").text();
    node.host.run("convert right.bin -o sealed.bin").exits(0);
    let sealed = node.host.run("digest --files sealed.bin").text();
    node.paste(&[&sha256, &sha256, &content[..64], &sealed[..16]]);
    let weights = json!([[node.blob_id("right.bin"), 6]]);
    node.set_chain(&json!({ "tally": { "epoch": 6, "weights": weights } }));

    let outcome = node.host.run(&format!("{REPAIR} --from store"));
    node.assert_repaired(&outcome.exits(0));
}

#[test]
fn own_snapshot_is_not_used_unless_two_lines_confirm_its_bytes_and_none_contradicts_it() {
    const TWO_LINES: &str = "from two other operators, never from this host";

    let node = LoneNode::with_corrupt_objects(2);
    fs::copy(real_fixture("snapshot.bin"), node.host.path("v1.bin")).expect("copied");
    let [right, wrong, other_version] =
        ["right.bin", "wrong.bin", "v1.bin"].map(|file| node.sha256(file));
    let content = node.host.run("digest right.bin").text();
    let two_values = format!("{right} {}", node.blob_id("right.bin"));

    let references: [(&[&str], &str); 6] = [
        (&[&right], TWO_LINES),
        (&[&two_values], TWO_LINES),
        (&[&content[..64], &content[..64]], TWO_LINES),
        (&[&right, &right, &wrong], "line 3 has another snapshot"),
        (&[&other_version, &other_version], "line 1 has another"),
        (&[&right, &right, &wrong[1..]], "cannot be used in full"),
    ];
    for (values, cause) in references {
        node.paste(values);
        node.assert_needs_answers(cause);
    }

    node.paste(&[&right, &right]);
    fs::copy(node.host.path("wrong.bin"), node.host.path(SNAPSHOT)).expect("copied");
    node.assert_needs_answers("line 1 has another snapshot");
}

#[test]
fn own_snapshot_is_confirmed_only_by_the_protected_default_reference() {
    let node = LoneNode::with_corrupt_objects(1);
    let reference = node.host.path(REFERENCE);
    fs::set_permissions(&reference, Permissions::from_mode(0o666)).expect("changed");
    node.assert_needs_answers("chmod o-w");

    fs::rename(reference, node.host.path("other")).expect("renamed");
    let dry_run = suggested_repair(&node.hints("--reference other"));
    let cause = "blob-snapshot-reference has 0 of the 2 lines";
    node.host.run(&dry_run).refused(3, &[cause]);
}

#[test]
fn own_snapshot_is_not_used_if_the_chain_objects_or_cannot_be_read() {
    let node = LoneNode::with_corrupt_objects(1);
    let wrong = node.blob_id("wrong.bin");

    node.set_chain(&json!({ "tally": { "epoch": 6, "weights": [[wrong, 6]] } }));
    node.assert_needs_answers("have voted on chain for another snapshot");
    node.set_chain(&json!({ "epoch": 90 }));
    node.assert_needs_answers("events");
    node.set_chain(&json!({ "fail": 7 }));
    node.assert_refused("", &node.chain.url);

    // A certified snapshot that has a mirror comes first, even if that mirror fails.
    node.certify(5, "wrong.bin");
    node.assert_refused(
        "--from store",
        "no usable snapshot: epoch 5: it could not be fetched",
    );
}

#[test]
fn own_snapshot_is_used_if_a_peer_is_down_unless_another_peer_lists_another_snapshot() {
    let node = LoneNode::with_corrupt_objects(2);
    fs::create_dir(node.host.path("wrong-peer")).expect("created");
    node.host.run("publish wrong.bin --to wrong-peer").exits(0);
    node.host.run("publish right.bin --to store").exits(0);

    let cause = "the peer wrong-peer lists another snapshot";
    node.assert_refused(&format!("--peer wrong-peer --peer {PEER_DOWN}"), cause)
        .refused(1, &["if you pass --answers, omit --peer and --from"]);

    let line = format!("{REPAIR} --peer store --peer {PEER_DOWN} --json");
    let outcome = node.host.run(&line).exits(0);
    assert_eq!(outcome.json()["restore"]["proven_by"], "reference");
    assert!(
        outcome.stderr.contains("more than half of the peers"),
        "{outcome:?}"
    );
    node.assert_repaired(&outcome);
}

#[test]
fn own_snapshot_suggests_the_answers_for_its_marks_in_place_of_the_peers() {
    let node = LoneNode::with_corrupt_objects(1);
    let line = format!("{REPAIR} --peer {PEER_DOWN}");
    let next_step = suggested_repair(&node.host.run(&line).exits(0).text());
    let expected = "bootstrap --config node.yaml --replace-tables --answers ANSWERS";
    assert_eq!(next_step, expected);
}

#[test]
fn own_snapshot_does_not_ask_a_failed_full_node_again() {
    let node = LoneNode::with_corrupt_objects(2);
    node.set_chain(&json!({ "fail": 7 }));
    node.host.run("publish right.bin --to store").exits(0);
    let peers = format!("--peer store --peer {PEER_DOWN}");
    let refusal = node.assert_refused(&peers, "no trusted full node has answered");
    let stderr = refusal.exits(1).stderr;
    assert_eq!(stderr.matches(&node.chain.url).count(), 1, "{stderr}");
}

#[test]
fn own_snapshot_is_confirmed_by_a_certification_that_has_no_mirror() {
    let node = LoneNode::with_corrupt_objects(2);
    node.certify(6, "wrong.bin");
    node.assert_refused("", "the chain has certified another snapshot");

    // The reference does not count in a certified epoch, even if it cannot be read.
    node.paste(&["mistyped"]);
    node.certify(6, "right.bin");
    let outcome = node.host.run(&format!("{REPAIR} --json")).exits(0);
    assert_eq!(outcome.json()["restore"]["proven_by"], "chain");
    node.paste(&[]);
    node.assert_repaired(&outcome);
}

#[test]
fn own_snapshot_rebuilds_a_lost_database_only_in_format_version_2() {
    for version in [1, 2] {
        let node = LoneNode::new(version);
        fs::remove_dir_all(node.host.path("db")).expect("removed");
        node.host.copy_snapshot_to(SNAPSHOT);

        let outcome = node.host.run("bootstrap --config node.yaml");
        if version == 1 {
            outcome.refused(3, &["a new database would lack the marks"]);
            assert!(!node.host.path("db/CURRENT").exists());
        } else {
            node.assert_repaired(&outcome.exits(0));
        }
    }
}

#[test]
fn own_snapshot_is_not_used_if_an_option_chooses_another_proof_or_epoch() {
    let node = LoneNode::with_corrupt_objects(1);
    node.assert_refused(
        "--peer store --epoch 6",
        "no requested epoch has a snapshot that more than half of the peers list",
    );
    for options in ["--certified", "--epoch 5", "--min-epoch 7"] {
        node.assert_refused(options, "no certified snapshot");
    }
}

#[test]
fn own_snapshot_does_not_call_marks_complete_that_the_damage_may_have_cost() {
    let damages: [fn(&Host); 3] = [
        |host| corrupt_first_blocks(host, AGGREGATE),
        |host| host.open("db").drop_cf(AGGREGATE).expect("dropped"),
        |host| {
            host.open("db").drop_cf(AGGREGATE).expect("dropped");
            // A start of the node creates the table again.
            drop(host.open("db"));
        },
    ];
    for damage in damages {
        let node = LoneNode::new(1);
        damage(&node.host);
        let outcome = node.host.run(REPAIR).exits(0);
        assert!(outcome.stderr.contains("no list of invalid"), "{outcome:?}");
        let next_step = suggested_repair(&outcome.text());
        assert!(next_step.ends_with("--answers ANSWERS"), "{next_step}");
        assert!(!node.own_list().is_complete());
        assert_eq!(node.verdict(), "unchecked");

        let node = LoneNode::new(2);
        damage(&node.host);
        node.assert_repaired(&node.host.run(REPAIR).exits(0));
    }
}

#[test]
fn own_snapshot_asks_for_no_answers_on_a_network_without_any_invalid_blob() {
    let node = LoneNode::new(1);
    let empty = InvalidBlobs::complete(Epoch(6), Vec::new()).expect("a list");
    fs::write(node.host.path("empty"), empty.encode()).expect("written");
    fs::remove_dir_all(node.host.path("db")).expect("removed");
    node.host
        .run("restore right.bin --db db --invalid-blobs empty")
        .exits(0);
    node.host.copy_snapshot_to(SNAPSHOT);
    corrupt_first_blocks(&node.host, OBJECTS);

    let outcome = node.host.run(REPAIR).exits(0);
    assert!(!outcome.stderr.contains("list of invalid"), "{outcome:?}");
    assert!(!outcome.text().contains("answers"), "{outcome:?}");
    assert_eq!(node.own_list(), empty);
}

#[test]
fn repair_does_not_call_marks_complete_if_their_table_was_dropped_with_the_objects() {
    let node = LoneNode::new(1);
    let mut db = node.host.open("db");
    for table in [OBJECTS, AGGREGATE] {
        db.drop_cf(table).expect("dropped");
    }
    drop(db);

    node.host.run(REPAIR).exits(0);
    assert!(!node.own_list().is_complete());
}

#[test]
fn repair_that_status_prints_for_a_damaged_or_lost_database_keeps_the_mirrors() {
    let node = LoneNode::with_corrupt_objects(2);
    let from = format!("--from {}", node.chain.aggregator);
    node.paste(&[]);
    let without_source = node.host.run(&suggested_repair(&node.hints(&from)));
    without_source.refused(3, &["if you pass --answers, omit --peer and --from"]);

    let blob_id = node.blob_id("right.bin");
    node.set_chain(&json!({
        "certified": [{ "epoch": 6, "blob_id": blob_id, "end_epoch": 59 }],
        "blobs": { blob_id: "right.bin" },
    }));
    let follow_status = || {
        let command = suggested_repair(&node.hints(&from));
        assert!(command.contains(&from), "{command}");
        node.host.run(&command).exits(0);
    };
    follow_status();
    fs::remove_dir_all(node.host.path("db")).expect("removed");
    follow_status();
}
