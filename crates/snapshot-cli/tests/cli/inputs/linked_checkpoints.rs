//! A checkpoint and its hard-linked copy have one vote.

use std::fs;
use std::process::Command;

use crate::support::databases::{object_id, row};
use crate::support::real_node::{CHECKPOINT, Host};
use crate::support::run;

const KEPT: &str = "kept/checkpoint_epoch_6";
const CORRECT: &str = "correct/snapshot_epoch_6.bin";

/// A wrong node's checkpoint, a copy of it that `cp` makes with `option`, and a correct snapshot.
fn wrong_node_with_copy(option: &str) -> Host {
    let host = Host::without_peer(1);
    host.unpack("healthy", "db");
    let (key, value) = (object_id(1), row(1).encode());
    host.put("db", "per_object_blob_info", key.as_bytes(), &value);
    host.take_checkpoint(CHECKPOINT);
    host.write_boundary(CHECKPOINT, 1);
    host.copy_snapshot_to(CORRECT);

    fs::create_dir(host.path("kept")).expect("created");
    let paths = [host.path(CHECKPOINT), host.path(KEPT)];
    run(Command::new("cp").arg(option).args(paths)).exits(0);
    host
}

fn has_majority(host: &Host, inputs: &str) -> bool {
    let outcome = host.run(&format!("compare {inputs}")).exits(1);
    !format!("{}{}", outcome.text(), outcome.stderr).contains("no majority")
}

#[test]
fn linked_checkpoints_do_not_outvote_another_node() {
    let inputs = format!("{CHECKPOINT} {KEPT} {CORRECT}");
    assert!(!has_majority(&wrong_node_with_copy("-al"), &inputs));
    // A copy without hard links cannot be distinguished from a second node's checkpoint.
    assert!(has_majority(&wrong_node_with_copy("-a"), &inputs));
}

#[test]
fn linked_checkpoints_share_their_vote_with_the_snapshot_of_their_node() {
    let host = wrong_node_with_copy("-al");
    let own = "db/blob_info_snapshots/snapshot_epoch_6.bin";
    host.run(&format!("create {CHECKPOINT} --framing counted -o own.bin"))
        .exits(0);
    fs::rename(host.path("own.bin"), host.path(own)).expect("renamed");

    // Only the last input connects the first two.
    let one_node = format!("{own} and {KEPT} and {CHECKPOINT} are from one node");
    host.run(&format!("digest {own} {KEPT} {CORRECT} {CHECKPOINT}"))
        .refused(1, &[&one_node]);
}
