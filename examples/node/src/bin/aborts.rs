//! Tests that a node built with `panic = "abort"` stays up although the hook's work panics.
//!
//! The node's merge operator panics on one row whenever the hook reads it. This program restarts
//! the node as a supervisor would. `cargo test` cannot do that, because it always builds with
//! unwinding.

use std::env;
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Output, Stdio};
use std::sync::Arc;

use node_hook::{
    DIRECTORY, Epoch, EpochBoundary, EventId, FormatVersion, Mode, RocksDbStore, SnapshotHook,
    SnapshotHookConfig, StoreWithOptions, TransactionDigest,
};
use prometheus::{Registry, TextEncoder};
use rocksdb::{DB, MergeOperands, Options};

const _: () = assert!(cfg!(panic = "abort"), "this test needs panic = \"abort\"");

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

const SIGABRT: i32 = 6;

const OBJECTS: &str = "per_object_blob_info";
const AGGREGATE: &str = "aggregate_blob_info";
const TABLES: [&str; 5] = [
    OBJECTS,
    AGGREGATE,
    "per_object_pooled_blob_info",
    "storage_pool_info",
    "latest_handled_event_index",
];

/// The node prints this instead of running its own writer.
const OWN_WRITER: &str = "the node's own writer runs";

/// The node prints this instead of running its own encoder.
const OWN_ENCODER: &str = "the node's own encoder runs";

fn boundary(epoch: u32) -> EpochBoundary {
    EpochBoundary {
        epoch: Epoch(epoch),
        event_id: EventId {
            tx_digest: TransactionDigest::new([7; 32]),
            event_seq: 0,
        },
        event_index: u64::from(epoch) * 100,
        catching_up: false,
    }
}

fn main() -> Result {
    let arguments: Vec<String> = env::args().skip(1).collect();
    if let [path, mode, way, epoch] = &arguments[..] {
        return run_node(path.as_ref(), mode, way, boundary(epoch.parse()?));
    }

    // In version 1, only the list of invalid blobs reads the aggregate. In mode `checkpoint`, only
    // the content digest reads any row.
    for (mode, table) in [
        ("live", OBJECTS),
        ("live", AGGREGATE),
        ("snapshot", OBJECTS),
        ("snapshot", AGGREGATE),
        ("checkpoint", OBJECTS),
    ] {
        for way in ["handler", "task"] {
            let case = format!("mode {mode}, waiting in a {way}, a bad row in {table}");
            supervise(mode, way, table).map_err(|error| format!("{case}: {error}"))?;
        }
    }
    pass_epochs_with_bad_list()?;
    supervise_encoding()?;
    println!("each node stays up after two aborts");
    Ok(())
}

fn add_bad_row(path: &Path, table: &str) -> Result {
    let database = open(path)?;
    let family = database.cf_handle(table).ok_or("no such table")?;
    database.merge_cf(&family, [1; 32], b"operand")?;
    Ok(database.flush_cf(&family)?)
}

fn start_node(path: &Path, mode: &str, way: &str, epoch: u32) -> Result<Output> {
    let mut node = Command::new(env::current_exe()?);
    node.arg(path).args([mode, way, &epoch.to_string()]);
    // A core dump lands in the working directory.
    Ok(node.current_dir(path).stderr(Stdio::null()).output()?)
}

/// A node that finds its file does not call the hook again, so each epoch has only one attempt.
fn pass_epochs_with_bad_list() -> Result {
    let directory = tempfile::tempdir()?;
    let path = directory.path();
    add_bad_row(path, AGGREGATE)?;

    for epoch in 1..=4 {
        let status = start_node(path, "live", "handler", epoch)?.status;
        if status.success() != (epoch > 2) {
            return Err(format!("with a bad list, epoch {epoch} ended with {status}").into());
        }
        let file = format!("{DIRECTORY}/snapshot_epoch_{epoch}.bin");
        if !path.join(file).exists() {
            return Err(format!("a bad list cost the file of epoch {epoch}").into());
        }
    }
    Ok(())
}

fn supervise(mode: &str, way: &str, table: &str) -> Result {
    let directory = tempfile::tempdir()?;
    let path = directory.path();
    add_bad_row(path, table)?;

    let metrics = abort_twice_and_stay_up(path, mode, way)?;
    let has_file = path.join(DIRECTORY).join("snapshot_epoch_1.bin").exists();
    if has_file != (table == AGGREGATE) {
        return Err("only a bad row of the snapshot's own tables may cost the hook's file".into());
    }
    if way == "handler" && has_file == metrics.contains(OWN_WRITER) {
        return Err("the node's own writer must run exactly if the hook has no file".into());
    }
    Ok(())
}

/// The node panics whenever it gets the hook's metadata.
fn supervise_encoding() -> Result {
    let directory = tempfile::tempdir()?;
    let output = abort_twice_and_stay_up(directory.path(), "live", "encoding")?;
    if output.contains(OWN_WRITER) || !output.contains(OWN_ENCODER) {
        return Err("the node must use the hook's file, and its own encoder".into());
    }
    Ok(())
}

/// Returns the output of the third start.
fn abort_twice_and_stay_up(path: &Path, mode: &str, way: &str) -> Result<String> {
    let start = || start_node(path, mode, way, 1);
    for number in 1..=2 {
        let status = start()?.status;
        if status.signal() != Some(SIGABRT) {
            return Err(format!("start {number} did not abort: {status}").into());
        }
    }

    let last = start()?;
    if !last.status.success() {
        return Err(format!("the third start ended with {}", last.status).into());
    }
    let metrics = String::from_utf8(last.stdout)?;
    if !metrics.contains("\nblob_info_snapshot_error_total 1\n") {
        return Err(format!("the hook did not count one error:\n{metrics}").into());
    }
    Ok(metrics)
}

/// One run of the node, which prints the hook's metrics. It always replays the boundary, as if each
/// abort had come before the event was complete.
#[tokio::main]
async fn run_node(path: &Path, mode: &str, way: &str, boundary: EpochBoundary) -> Result {
    let mode = [Mode::Live, Mode::Snapshot, Mode::Checkpoint]
        .into_iter()
        .find(|known| known.to_string() == mode)
        .ok_or("no such mode")?;
    let store = RocksDbStore::new(Arc::new(open(path)?));
    let store = StoreWithOptions::new(store, TABLES.map(|table| (table, table_options())));
    let registry = Registry::new();
    let settings = SnapshotHookConfig::new(mode).for_node(true, 1000);
    let hook = SnapshotHook::builder(settings, path, &registry, Arc::new(store)).build()?;
    hook.start();

    let version = FormatVersion::V1;
    if way == "task" {
        hook.on_epoch_boundary_versioned(boundary, version).await;
    } else if let Ok(None) | Err(_) = hook.handle_boundary(boundary, version).await {
        println!("{OWN_WRITER}");
    }
    hook.idle().await;

    if way == "encoding" {
        let accept = |_: &[u8]| -> std::io::Result<()> { panic!("the node's slivers are wrong") };
        let encoding = hook.encode_snapshot(boundary.epoch, 10, accept);
        if encoding.await.is_none() {
            println!("{OWN_ENCODER}");
        }
    }

    hook.shutdown().await;
    print!(
        "{}",
        TextEncoder::new().encode_to_string(&registry.gather())?
    );
    Ok(())
}

fn open(path: &Path) -> Result<DB> {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    let tables = TABLES.map(|table| (table, table_options()));
    Ok(DB::open_cf_with_opts(&options, path, tables)?)
}

fn table_options() -> Options {
    fn merge(_: &[u8], _: Option<&[u8]>, _: &MergeOperands) -> Option<Vec<u8>> {
        panic!("the merge operator cannot apply an operand");
    }

    let mut options = Options::default();
    options.set_merge_operator("panics", merge, |_, _, _| None);
    options
}
