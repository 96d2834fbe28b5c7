//! Full disks, real ones: file systems of some megabytes, mounted where nobody else sees them.

use std::path::Path;
use std::process::Command;
use std::{env, fs};

use crate::common::probe::Recorder;
use crate::common::signer::with_blob_ids;
use crate::common::{Node, build, config, left, names, written};
use crate::misconfigured::refused;
use node_hook::{BlobInfoSnapshotConfig, Mode, Outcome, Step};
use snapshot_format::{Framing, max_size};
use snapshot_store::{Database, OpenOptions, TableView as _};

/// Tells a child where its small file system is mounted.
const SMALL_DISK: &str = "NODE_HOOK_TEST_DISK";

fn node_on_small_disk() -> Node {
    Node::new_in(Path::new(&env::var_os(SMALL_DISK).expect("a child")))
}

/// Runs a test of this binary again as a child, which has a file system of so many MiB.
/// Returns whether this is the child.
fn is_child(test: &str, megabytes: u32) -> bool {
    if env::var_os(SMALL_DISK).is_some() {
        return true;
    }
    let dir = tempfile::tempdir().expect("a directory");
    let disk = dir.path().to_str().expect("UTF-8");
    let script = format!("mount -t tmpfs -o size={megabytes}m none \"$0\" && exec \"$@\"");
    let unshare = ["unshare", "--user", "--map-root-user", "--mount"];
    let wrapper = [&unshare[..], &["sh", "-c", &script, disk]].concat();
    let probe = Command::new(wrapper[0]).args(&wrapper[1..]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        test_support::skip("mounting is not permitted");
        return false;
    }
    let binary = env::current_exe().expect("this binary");
    let mut child = test_support::child_via(&wrapper, &binary, &format!("disk::{test}"));
    let output = child.env(SMALL_DISK, disk).output().expect("started");
    let text = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{text}");
    let summary = String::from_utf8_lossy(&output.stdout);
    assert!(summary.contains(" 1 passed;"), "{summary}");
    false
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_time().build().expect("a runtime");
    runtime.block_on(future)
}

/// Fills the file system until so many MiB are free.
fn fill(path: &Path, leave: u64) {
    let free = snapshot_file::space::available(path).expect("told");
    let ballast = usize::try_from(free - (leave << 20)).expect("fits");
    fs::write(path.join("ballast"), vec![1; ballast]).expect("written");
}

#[test]
fn a_snapshot_that_does_not_fit_is_an_error_and_made_once_it_does() {
    if !is_child(
        "a_snapshot_that_does_not_fit_is_an_error_and_made_once_it_does",
        200,
    ) {
        return;
    }
    let node = node_on_small_disk();
    // Enough for the snapshot, but a node needs some room too.
    fill(node.storage(), 63);
    let probe = Recorder::new();
    let hook = node.hook_with_probe(Mode::Snapshot, probe.clone());
    assert_eq!(block_on(hook.boundary(7)), Outcome::Taken);
    assert_eq!(hook.failures_in("serialize"), 1.0);
    assert_eq!(probe.count(Step::WriteSnapshot), 0, "it is not even begun");
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);

    fs::remove_file(node.storage().join("ballast")).expect("removed");
    block_on(node.hook(Mode::Snapshot).start());
    assert_eq!(node.names(), written(7));
}

#[test]
fn operands_that_are_not_merged_do_not_count_as_rows() {
    if !is_child("operands_that_are_not_merged_do_not_count_as_rows", 200) {
        return;
    }
    let node = node_on_small_disk();
    // One pool, extended over and over: RocksDB's estimate takes each for a row of its own.
    let pools = node.db.cf_handle("storage_pool_info").expect("there");
    node.db
        .compact_range_cf(pools, None::<&[u8]>, None::<&[u8]>);
    for n in 0..300_000_u32 {
        let operand = [&[1][..], &n.to_le_bytes()].concat();
        node.db
            .merge_cf(pools, crate::common::key(0), operand)
            .expect("written");
    }
    assert_eq!(
        block_on(node.hook(Mode::Checkpoint).boundary(7)),
        Outcome::Taken
    );
    fill(node.storage(), 64 + 1);
    let checkpoint = node.path("checkpoint_epoch_7");
    let database = Database::open(&checkpoint, &OpenOptions::default()).expect("whole");
    let estimate = max_size(Framing::Sealed, &database.estimated_counts());
    drop(database);
    assert!(estimate > 10 << 20, "the estimate would fit: {estimate}");
    let hook = node.hook(Mode::Snapshot);
    block_on(hook.start());
    assert_eq!(hook.failures(), 0.0);
    assert_eq!(node.names(), written(7));
}

#[test]
fn a_disk_that_fills_up_while_a_snapshot_is_written_ends_it_in_time() {
    let test = "a_disk_that_fills_up_while_a_snapshot_is_written_ends_it_in_time";
    if !is_child(test, 400) {
        return;
    }
    let node = node_on_small_disk();
    crate::common::write_rows(&node.db, 0, 200_000);
    let storage = node.storage().to_path_buf();
    let probe = move |step, _: &Path| {
        if step == Step::WriteSnapshot {
            // The node itself does that.
            fill(&storage, 64 + 10);
        }
        Ok(())
    };
    let probe = std::sync::Arc::new(crate::common::probe::Ask(probe));
    let hook = node.hook_with_probe(Mode::Snapshot, probe);
    assert_eq!(block_on(hook.boundary(7)), Outcome::Taken);
    assert_eq!(hook.failures_in("serialize"), 1.0);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
}

#[test]
fn a_blob_id_takes_room_for_half_the_file() {
    if !is_child("a_blob_id_takes_room_for_half_the_file", 400) {
        return;
    }
    let node = node_on_small_disk();
    crate::common::write_rows(&node.db, 0, 100_000);
    let outcome = block_on(node.hook(Mode::Snapshot).boundary(7));
    assert_eq!(outcome, Outcome::Taken);
    let size = fs::metadata(node.path("snapshot_epoch_7.bin"));
    let half = (size.expect("there").len() >> 20) / 2;
    assert!(half > 4, "{half} MiB");
    for (room, errors) in [(half - 2, 1.0), (half + 2, 0.0)] {
        // The node needs some, too.
        fill(node.storage(), 64 + room);
        let config = BlobInfoSnapshotConfig {
            // Fewer take no file of this size.
            n_shards: 100,
            ..with_blob_ids(Mode::Snapshot)
        };
        let hook = node.hook_on(config, node.store(), None);
        let log = crate::logs::logged(hook.start());
        assert_eq!(hook.metric("encode_error_total"), Some(errors), "{log:#?}");
        fs::remove_file(node.storage().join("ballast")).expect("removed");
    }
}

#[test]
fn the_older_checkpoint_goes_first_if_room_demands_it() {
    if !is_child("the_older_checkpoint_goes_first_if_room_demands_it", 200) {
        return;
    }
    let order = |node: &Node, mode| {
        assert_eq!(
            block_on(node.hook(Mode::Checkpoint).boundary(6)),
            Outcome::Taken
        );
        let probe = Recorder::new();
        let hook = node.hook_with_probe(mode, probe.clone());
        assert_eq!(block_on(hook.boundary(7)), Outcome::Taken);
        assert_eq!(node.names(), left(mode, 7));
        let at = |wanted| {
            let steps = probe.steps();
            let at = steps.iter().position(|told| *told == wanted);
            at.unwrap_or_else(|| panic!("{wanted:?} in {steps:?}"))
        };
        let removed = at((Step::RenameOld, "checkpoint_epoch_6".to_owned()));
        let made = at((Step::CheckpointDone, "checkpoint_epoch_7".to_owned()));
        removed < made
    };
    // Far below what a node needs to flush.
    let small = node_on_small_disk();
    assert!(
        order(&small, Mode::Checkpoint),
        "the older one is removed first"
    );
    let small = node_on_small_disk();
    assert!(
        !order(&small, Mode::Snapshot),
        "it may not be a snapshot yet"
    );
    let large = Node::new();
    let free = snapshot_file::space::available(large.storage()).expect("told");
    if free > 2 << 30 {
        assert!(
            !order(&large, Mode::Checkpoint),
            "the new one is durable first"
        );
    }
}

#[test]
fn a_storage_path_on_another_file_system() {
    if !is_child("a_storage_path_on_another_file_system", 200) {
        return;
    }
    let node = node_on_small_disk();
    let other = tempfile::tempdir().expect("a directory");
    for mode in [Mode::Checkpoint, Mode::Snapshot] {
        let text = refused(mode, other.path(), &node.store());
        assert!(text.contains("would be copied"), "{text}");
    }
    // It links nothing.
    build(config(Mode::Live), other.path(), node.store()).expect("all is well");
    assert!(names(other.path()).is_empty());
}
