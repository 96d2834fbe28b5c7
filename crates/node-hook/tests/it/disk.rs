//! Full disks, real ones: file systems of some megabytes, mounted where nobody else sees them.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use std::{env, fs};

use crate::common::probe::{FnProbe, Gate, Recorder};
use crate::common::signer::with_blob_ids;
use crate::common::{Node, boundary, build, config, key, names, write_rows, written};
use crate::in_front;
use crate::logs::logged;
use crate::misconfigured::mode_error;
use node_hook::{BlobInfoSnapshotConfig, Epoch, Mode, Outcome, Probe, Stage, Step};
use snapshot_format::{FormatVersion, Framing};
use snapshot_store::{Database, OpenOptions, estimated_size};

const CHECKPOINT_MODES: [Mode; 2] = [Mode::Checkpoint, Mode::Snapshot];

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

/// Writes so many MiB that do not compress, always under the same keys.
fn write_slivers(node: &Node, family: &str, megabytes: u32) {
    let mut state = 1_u64;
    let words = (0..1 << 17).flat_map(|_| {
        state = state.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23) ^ 1;
        state.to_le_bytes()
    });
    let sliver: Vec<u8> = words.collect();

    let family = node.db.cf_handle(family).expect("there");
    for number in 0..megabytes {
        node.db
            .put_cf(family, key(number), &sliver)
            .expect("written");
    }
}

fn flush(node: &Node) {
    for name in ["per_object_blob_info", "storage_pool_info", "slivers"] {
        let family = node.db.cf_handle(name).expect("there");
        node.db.flush_cf(family).expect("flushed");
    }
}

#[test]
fn snapshot_fails_on_a_full_disk_and_is_retried_at_startup() {
    if !is_child(
        "snapshot_fails_on_a_full_disk_and_is_retried_at_startup",
        200,
    ) {
        return;
    }
    let node = node_on_small_disk();
    write_rows(&node.db, 0, 50_000);
    flush(&node);
    // Enough for the snapshot, but a node needs some room too.
    fill(node.storage(), 64 + 3);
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
fn hook_writes_a_snapshot_only_if_disk_space_remains_for_the_node_to_write_its_own() {
    if !is_child(
        "hook_writes_a_snapshot_only_if_disk_space_remains_for_the_node_to_write_its_own",
        200,
    ) {
        return;
    }
    let node = node_on_small_disk();
    // The file has 1.2 MiB. Deletions of absent rows make RocksDB estimate that there are no rows.
    write_rows(&node.db, 0, 10_000);
    let objects = node.db.cf_handle("per_object_blob_info").expect("there");
    for number in 10_000..20_000 {
        node.db.delete_cf(objects, key(number)).expect("deleted");
    }

    for (room, has_room_for_both) in [(2, false), (3, true)] {
        fill(node.storage(), 64 + room);
        let probe = Recorder::new();
        let hook = in_front::hook(&node, Mode::Live, probe.clone());
        let file = block_on(in_front::write(&hook, 7));
        assert_eq!(file.is_ok(), has_room_for_both, "{file:?}");
        assert_eq!(probe.count(Step::WriteSnapshot) > 0, has_room_for_both);
        fs::remove_file(node.storage().join("ballast")).expect("removed");
    }
}

#[test]
fn disk_space_check_for_a_snapshot_does_not_count_merge_operands_as_rows() {
    if !is_child(
        "disk_space_check_for_a_snapshot_does_not_count_merge_operands_as_rows",
        200,
    ) {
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
    let estimate = estimated_size(&database, FormatVersion::V1, Framing::Sealed);
    drop(database);
    assert!(estimate > 10 << 20, "the estimate would fit: {estimate}");
    let hook = node.hook(Mode::Snapshot);
    block_on(hook.start());
    assert_eq!(hook.failures(), 0.0);
    assert_eq!(node.names(), written(7));
}

/// Fills the disk of this directory when the hook begins a snapshot, as the node itself might.
struct Filling(PathBuf);

impl Probe for Filling {
    fn step(&self, step: Step, _: &Path) -> std::io::Result<()> {
        if step == Step::WriteSnapshot {
            fill(&self.0, 64 + 10);
        }
        Ok(())
    }

    /// Only the writer sees the full disk. The watch would race with it to remove the checkpoint.
    fn free_space(&self, _: &Path) -> std::io::Result<u64> {
        Ok(u64::MAX)
    }
}

#[test]
fn snapshot_is_aborted_if_the_disk_fills_up_during_the_write() {
    let test = "snapshot_is_aborted_if_the_disk_fills_up_during_the_write";
    if !is_child(test, 400) {
        return;
    }
    let node = node_on_small_disk();
    crate::common::write_rows(&node.db, 0, 200_000);
    let probe = Arc::new(Filling(node.storage().to_path_buf()));
    let hook = node.hook_with_probe(Mode::Snapshot, probe);
    assert_eq!(block_on(hook.boundary(7)), Outcome::Taken);
    assert_eq!(hook.failures_in("serialize"), 1.0);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
}

#[test]
fn blob_id_computation_needs_free_disk_space_of_half_the_snapshots_size() {
    if !is_child(
        "blob_id_computation_needs_free_disk_space_of_half_the_snapshots_size",
        400,
    ) {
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
fn hook_takes_no_checkpoint_if_the_disk_lacks_space_to_flush_the_memtables() {
    if !is_child(
        "hook_takes_no_checkpoint_if_the_disk_lacks_space_to_flush_the_memtables",
        400,
    ) {
        return;
    }
    let node = node_on_small_disk();
    // Both memtables are too small to be flushed by RocksDB itself.
    write_slivers(&node, "slivers", 45);
    write_slivers(&node, "default", 45);
    fill(node.storage(), 80);
    let free = || snapshot_file::space::available(node.storage()).expect("told");

    for mode in CHECKPOINT_MODES {
        let hook = node.hook(mode);
        let log = logged(async {
            hook.hook.prepare(boundary(7));
            hook.hook.idle().await;
            assert_eq!(hook.boundary(7).await, Outcome::Failed(Stage::Checkpoint));
        });
        let refusals = log
            .iter()
            .filter(|line| line.contains("cannot flush the memtables"));
        assert_eq!(refusals.count(), 2, "{log:?}");
        assert_eq!(hook.failures(), 1.0);
        assert!(node.names().is_empty());
        assert!(free() > 79 << 20);
        write_rows(&node.db, 400, 410);
    }

    assert_eq!(block_on(node.hook(Mode::Live).boundary(7)), Outcome::Taken);
    assert_eq!(node.names(), written(7));
}

/// Reports each removal of a checkpoint.
fn watch_removals() -> (Arc<dyn Probe>, mpsc::Receiver<()>) {
    let (removed, removals) = mpsc::channel();
    let probe = FnProbe(move |step, path: &Path| {
        if step == Step::Removed && path.to_string_lossy().contains("checkpoint_epoch_") {
            let _ = removed.send(());
        }
        Ok(())
    });
    (Arc::new(probe), removals)
}

/// Waits for the hook's disk watch, which needs no runtime.
fn wait_until_released(node: &Node, removals: &mpsc::Receiver<()>) {
    while node
        .names()
        .iter()
        .any(|name| name.starts_with("checkpoint"))
    {
        let removal = removals.recv_timeout(Duration::from_secs(120));
        removal.expect("the checkpoint is removed");
    }
}

/// Replaces the node's 20 MiB of slivers, so that a checkpoint has the only link to the old ones.
fn replace_slivers(node: &Node) {
    write_slivers(node, "slivers", 20);
    flush(node);
    let slivers = node.db.cf_handle("slivers").expect("there");
    node.db
        .compact_range_cf(slivers, None::<&[u8]>, None::<&[u8]>);
}

#[test]
fn hook_removes_a_checkpoint_if_the_disk_is_nearly_full() {
    if !is_child("hook_removes_a_checkpoint_if_the_disk_is_nearly_full", 200) {
        return;
    }
    for mode in CHECKPOINT_MODES {
        let node = node_on_small_disk();
        replace_slivers(&node);
        if mode == Mode::Snapshot {
            // This row fails the snapshot, so its checkpoint stays.
            let pools = node.db.cf_handle("storage_pool_info").expect("there");
            node.db.put_cf(pools, key(1), [127]).expect("written");
        }
        let (probe, removals) = watch_removals();
        let hook = node.hook_with_probe(mode, probe);
        assert_eq!(block_on(hook.boundary(7)), Outcome::Taken);
        assert_eq!(node.names(), ["checkpoint_epoch_7"]);
        assert_eq!(hook.failures_in("retention"), 0.0);

        replace_slivers(&node);
        wait_until_released(&node, &removals);
        assert_eq!(hook.failures_in("retention"), 1.0);

        let free = snapshot_file::space::available(node.storage()).expect("told");
        assert!(free > 170 << 20, "{free}");
    }
}

#[test]
fn hook_removes_checkpoints_that_share_files_to_free_space() {
    if !is_child(
        "hook_removes_checkpoints_that_share_files_to_free_space",
        200,
    ) {
        return;
    }
    let node = node_on_small_disk();
    replace_slivers(&node);
    block_on(node.hook(Mode::Checkpoint).boundary(7));
    fs::remove_file(node.path("checkpoint_epoch_7/BOUNDARY")).expect("removed");
    let (probe, removals) = watch_removals();
    let hook = node.hook_with_probe(Mode::Checkpoint, probe);
    assert_eq!(block_on(hook.boundary(7)), Outcome::Taken);
    assert_eq!(
        node.names(),
        ["checkpoint_epoch_7", "checkpoint_epoch_7.unsound"]
    );

    replace_slivers(&node);
    wait_until_released(&node, &removals);
    assert_eq!(hook.failures_in("retention"), 2.0);
}

#[test]
fn leftover_checkpoints_are_removed_from_a_full_disk_in_every_mode() {
    let test = "leftover_checkpoints_are_removed_from_a_full_disk_in_every_mode";
    if !is_child(test, 200) {
        return;
    }
    for mode in [Mode::Checkpoint, Mode::Snapshot, Mode::Live] {
        let node = node_on_small_disk();
        block_on(node.hook(Mode::Checkpoint).boundary(7));
        fs::remove_file(node.path("checkpoint_epoch_7/BOUNDARY")).expect("removed");
        fs::create_dir(node.path("checkpoint_epoch_6.unsound")).expect("made");
        fs::create_dir(node.path("copy_of_checkpoint")).expect("made");
        let (probe, removals) = watch_removals();
        let hook = node.hook_with_probe(mode, probe);
        block_on(hook.start());
        assert_eq!(node.names().len(), 3);

        fill(node.storage(), 63);
        wait_until_released(&node, &removals);
        assert_eq!(node.names(), ["copy_of_checkpoint"]);
        assert_eq!(hook.failures_in("retention"), 2.0);
    }
}

#[test]
fn hook_counts_one_error_if_a_full_disk_aborts_a_snapshot() {
    if !is_child(
        "hook_counts_one_error_if_a_full_disk_aborts_a_snapshot",
        200,
    ) {
        return;
    }
    let node = node_on_small_disk();
    let (gate, keeper) = Gate::at(Step::WriteSnapshot);
    let hook = node.hook_with_probe(Mode::Snapshot, gate);
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    assert_eq!(runtime.block_on(hook.capture(boundary(7))), Outcome::Taken);
    keeper.wait();

    fill(node.storage(), 63);
    keeper.wait_for(Step::Removed);
    keeper.open();
    let file = runtime.block_on(async { hook.hook.snapshot_file(Epoch(7), Duration::MAX).await });
    let error = file.expect_err("no file").to_string();
    assert!(error.contains("the disk is nearly full"), "{error}");
    runtime.block_on(hook.hook.idle());
    assert!(node.names().is_empty());
    assert_eq!((hook.failures(), hook.failures_in("retention")), (1.0, 1.0));
}

/// A disk with the given number of free bytes, which reports each time that it is asked.
struct Reporting(u64, mpsc::Sender<()>);

impl Probe for Reporting {
    fn step(&self, _: Step, _: &Path) -> std::io::Result<()> {
        Ok(())
    }

    fn free_space(&self, _: &Path) -> std::io::Result<u64> {
        let _ = self.1.send(());
        Ok(self.0)
    }
}

#[test]
fn hook_keeps_a_checkpoint_unless_removing_it_would_relieve_a_nearly_full_disk() {
    for (free, holds_deleted_files) in [(4 << 30, true), (64 << 20, false)] {
        let node = Node::new();
        replace_slivers(&node);
        let (checked, checks) = mpsc::channel();
        let hook = node.hook_with_probe(Mode::Checkpoint, Arc::new(Reporting(free, checked)));
        assert_eq!(block_on(hook.boundary(7)), Outcome::Taken);
        if holds_deleted_files {
            replace_slivers(&node);
        }

        // A check is complete when the next one starts.
        checks.try_iter().for_each(drop);
        assert_eq!(checks.iter().take(2).count(), 2);
        assert_eq!(node.names(), ["checkpoint_epoch_7"]);
        assert_eq!(hook.failures(), 0.0);
    }
}

#[test]
fn hook_removes_a_checkpoint_to_free_old_rocksdb_blob_files_if_disk_space_is_low() {
    // With these options, large slivers are in blob files, and the SST files stay tiny.
    let node = Node::new();
    let slivers = node.db.cf_handle("slivers").expect("there");
    let blob_files = [("enable_blob_files", "true"), ("min_blob_size", "4096")];
    node.db.set_options_cf(slivers, &blob_files).expect("valid");
    replace_slivers(&node);

    let (checked, checks) = mpsc::channel();
    let low_space = Reporting((4 << 30) - 1, checked);
    let hook = node.hook_with_probe(Mode::Checkpoint, Arc::new(low_space));
    assert_eq!(block_on(hook.boundary(7)), Outcome::Taken);
    assert_eq!(node.names(), ["checkpoint_epoch_7"]);
    replace_slivers(&node);

    // RocksDB deletes the old files in the background, so the next check may be too early.
    checks.try_iter().for_each(drop);
    let is_removed = checks.iter().take(100).any(|()| node.names().is_empty());
    assert!(is_removed, "{:?}", node.names());
    assert_eq!(hook.failures_in("retention"), 1.0);
}

#[test]
fn hook_rejects_a_checkpoint_directory_outside_the_file_system_of_the_database() {
    if !is_child(
        "hook_rejects_a_checkpoint_directory_outside_the_file_system_of_the_database",
        200,
    ) {
        return;
    }
    let node = node_on_small_disk();
    let other = tempfile::tempdir().expect("a directory");
    for mode in [Mode::Checkpoint, Mode::Snapshot] {
        let text = mode_error(mode, other.path(), &node.store());
        assert!(text.contains("would be copied"), "{text}");
    }
    // It links nothing.
    build(config(Mode::Live), other.path(), node.store()).expect("all is well");
    assert!(names(other.path()).is_empty());
}
