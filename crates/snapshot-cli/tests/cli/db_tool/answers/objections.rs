//! The answers are refused if other evidence contradicts them, or if they refute the node's marks.

use std::process::Command;

use serde_json::json;

use super::{FILE, REPAIR, assert_refused, assert_restored, flip_a_bit, host, marks, output};
use super::{answer_for, write, write_changed};
use crate::db_tool::mark;
use crate::status::reference_values::cursor_options;
use crate::support::real_node::Host;
use crate::support::stand_in::StandIn;
use crate::support::{contents, run};

/// Makes both answers have `marks`.
fn answer_with_marks(host: &Host, marks: &[snapshot_format::InvalidBlob]) {
    let mut marks = marks.to_vec();
    marks.sort_by_key(|mark| mark.blob_id);
    for node in ['b', 'c'] {
        let text = output(host, node, (FILE, 6), &marks);
        write(host, &format!("in/{node}"), text);
    }
}

#[test]
fn answers_that_are_outvoted_on_chain_are_refused_with_a_way_that_needs_no_store() {
    let host = host(1);
    write_changed(&host, "other", flip_a_bit);
    let chain_with_votes_for = |file: &str| {
        let blob_id = host.run(&format!("blob-id {file}")).exits(0).text();
        let tally = json!({ "epoch": 6, "weights": [[&blob_id[..43], 4]] });
        json!({ "epoch": 6, "shards": [10], "certified": [], "tally": tally })
    };
    let servers = StandIn::start(&host.path(""), chain_with_votes_for("other"));
    let chain = format!("--network testnet --sui-rpc {}", servers.url);

    let words = [FILE, "have voted on chain", "invalid-blobs FIRST SECOND"];
    assert_refused(&host, &chain, 1, &words);
    // This address reaches the same local server, but does not count as loopback.
    let forgeable_chain = chain.replace("127.0.0.1", "0.0.0.0");
    assert_refused(&host, &forgeable_chain, 1, &words);

    servers.describe(chain_with_votes_for(FILE));
    host.run(&format!("{REPAIR} {chain}")).exits(0);
}

#[test]
fn answers_that_two_lines_of_the_reference_contradict_are_refused() {
    let host = host(1);
    let line = format!("6 {}\n", "ab".repeat(32));
    write(&host, "blob-snapshot-reference", line.repeat(2));
    host.run(REPAIR)
        .refused(1, &[FILE, "2 of the reference's 2 values", "put #"]);

    // Without a configuration, there is no default reference.
    assert_restored(&host);
}

#[test]
fn answers_without_an_event_cursor_are_judged_with_the_given_one() {
    let host = host(2);
    let sha256 = run(Command::new("sha256sum").arg(host.path(FILE))).text();
    let line = format!("6 {}\n", &sha256[..64]);
    write(&host, "blob-snapshot-reference", line.repeat(2));
    host.run(&format!("restore {FILE} --db rows")).exits(0);
    let create = "create rows --epoch 6 --format-version 2 --force";
    host.run(&format!("{create} -o {FILE}")).exits(0);
    answer_for(&host, FILE, 6);

    host.run(&format!("{REPAIR} {}", cursor_options(1)))
        .refused(1, &[FILE, "2 of the reference's 2 values"]);
    let repair = host.run(&format!("{REPAIR} {}", cursor_options(0)));
    let stderr = repair.exits(0).stderr;
    assert!(!stderr.contains("reference"), "{stderr}");
}

#[test]
fn answers_that_refute_a_mark_of_the_node_prevent_a_repair_that_keeps_it() {
    let host = host(1);
    let own = marks(&host);
    // The older mark shows that both nodes saw the epoch of the mark that they lack.
    answer_with_marks(&host, &[mark(1, 0), own[1]]);
    let before = contents(&host.path("db"));

    let refuted = own[0].blob_id.to_string();
    for line in [REPAIR, &format!("{REPAIR} --dry-run")] {
        host.run(line).refused(1, &[&refuted, "--replace-marks"]);
    }
    assert!(contents(&host.path("db")) == before);

    let repair = host.run(&format!("{REPAIR} --replace-marks")).exits(0);
    assert!(repair.stderr.contains(&refuted), "{repair:?}");
}

#[test]
fn answers_from_nodes_that_joined_late_refute_no_older_mark() {
    let host = host(1);
    let own = marks(&host);
    let newest = own.iter().max_by_key(|mark| mark.epoch).expect("a mark");
    answer_with_marks(&host, &[*newest]);

    host.run(REPAIR).exits(0);
    host.run("invalid-blobs db --epoch 6 -o marks --force")
        .exits(0);
    assert_eq!(marks(&host), own);
}
