//! What the log says: why nothing was done, what failed and of what cause, and what is left over.

use std::fmt::{self, Write as _};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{fs, io, mem};

use crate::common::probe::{FnProbe, Gate};
use crate::common::store::{Act, FaultyStore};
use crate::common::{Node, begin, boundary, config, set_latest_handled};
use crate::in_front;
use node_hook::{
    BlobInfoSnapshotConfig, FormatVersion, Mode, Outcome, SkipReason, SnapshotFileError,
    SnapshotHook, SnapshotHookConfig, Step,
};
use prometheus::Registry;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Metadata, Subscriber, dispatcher};

/// A subscriber that collects the hook's log lines.
#[derive(Clone, Default)]
struct Collector(Arc<Mutex<Vec<String>>>);

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        write!(self.0, " {}={value:?}", field.name()).expect("a string takes all");
    }
}

impl Subscriber for Collector {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("node_hook")
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(event.metadata().level().to_string());
        event.record(&mut line);
        self.0.lock().expect("no panic").push(line.0);
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Runs `work` on a new runtime, and returns the lines that the hook logs on that runtime's
/// threads. The subscriber is not global, because other tests log concurrently.
pub(crate) fn logged(work: impl Future<Output = ()>) -> Vec<String> {
    // Keep a second dispatcher alive. With only one, `tracing` disables a callsite for all threads
    // if a thread without a subscriber reaches it first.
    let _second = Dispatch::new(Collector::default());
    let collector = Collector::default();
    let log = Dispatch::new(collector.clone());
    let thread_log = log.clone();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        // Each thread keeps the subscriber for life, because the guard is never dropped.
        .on_thread_start(move || mem::forget(dispatcher::set_default(&thread_log)))
        .build()
        .expect("a runtime");
    dispatcher::with_default(&log, || runtime.block_on(work));
    mem::take(&mut *collector.0.lock().expect("no panic"))
}

#[test]
fn hook_logs_at_debug_level_why_it_skipped_an_epoch_boundary() {
    let node = Node::new();
    set_latest_handled(&node.db, 712);
    let hook = node.hook(Mode::Checkpoint);
    let log = logged(async {
        hook.boundary(7).await;
    });
    assert_eq!(
        log,
        [
            "DEBUG message=no blob info snapshot at this boundary epoch=7 reason=event 700 is \
             being replayed, and the node has already handled event 712"
        ]
    );
}

#[test]
fn hook_logs_why_and_in_which_stage_an_epoch_boundary_failed() {
    let node = Node::new();
    let (store, _hanging) = FaultyStore::new(node.store());
    let hook = node.hook_with_store(Mode::Checkpoint, store.clone());
    store.on_checkpoint(Act::Fail);
    let log = logged(async {
        hook.boundary(7).await;
    });
    assert_eq!(
        log,
        [
            "ERROR message=blob info snapshot failed error=\"cannot do it: the store will not\" \
             stage=\"checkpoint\""
        ]
    );
    store.on_checkpoint(Act::Panic);
    let log = logged(async {
        hook.boundary(7).await;
    });
    assert_eq!(
        log,
        [
            "ERROR message=blob info snapshot failed error=\"panicked: the store panics; this is a \
             bug, please report it\" stage=\"checkpoint\""
        ]
    );
}

#[test]
fn disabled_hook_warns_once_about_leftover_checkpoints_and_snapshots() {
    let node = Node::new();
    let off = BlobInfoSnapshotConfig {
        enabled: false,
        ..config(Mode::Snapshot)
    };
    let hook = node.hook_on(off, node.store(), None);
    let log = logged(async {
        hook.start().await;
    });
    assert!(log.is_empty(), "{log:?}");

    fs::create_dir_all(node.path("checkpoint_epoch_4")).expect("made");
    fs::write(node.path("snapshot_epoch_3.bin.unfinished"), "half").expect("written");
    let log = logged(async {
        hook.start().await;
        for epoch in [5, 6] {
            hook.boundary(epoch).await;
        }
    });
    let warnings: Vec<&String> = log.iter().filter(|line| line.starts_with("WARN")).collect();
    let [warning] = warnings.as_slice() else {
        panic!("{log:?}");
    };
    for part in [
        "checkpoint_epoch_4 snapshot_epoch_3.bin.unfinished",
        node.directory().to_str().expect("text"),
        "blob_info_snapshot.enabled",
    ] {
        assert!(warning.contains(part), "{warning}");
    }
}

#[test]
fn disabled_hook_names_only_checkpoints_if_the_node_has_its_own_snapshots() {
    let node = Node::new();
    let off = SnapshotHookConfig::new(Mode::Live).for_node(false, 1000);
    let registry = Registry::new();
    let builder = SnapshotHook::builder(off, node.storage(), &registry, node.store());
    let hook = builder.node_encodes().build().expect("built");
    let start = || {
        logged(async {
            hook.start();
            hook.idle().await;
        })
    };

    fs::create_dir(node.directory()).expect("made");
    for name in ["snapshot_epoch_4.bin", "snapshot_epoch_5.bin.tmp"] {
        fs::write(node.path(name), "the node's own").expect("written");
    }
    assert_eq!(start(), [""; 0]);

    for suffix in ["", ".tmp", ".unsound"] {
        let checkpoint = node.path(&format!("checkpoint_epoch_4{suffix}"));
        fs::create_dir(&checkpoint).expect("made");
        let log = start();
        let [warning] = log.as_slice() else {
            panic!("{log:?}");
        };
        assert!(
            warning.starts_with("WARN") && warning.contains("rm -r"),
            "{warning}"
        );
        assert!(
            warning.ends_with(&format!("path={}", checkpoint.display())),
            "{warning}"
        );
        fs::remove_dir(checkpoint).expect("the hook has left it");
    }
}

/// The guide's patch gives a hook that is off the default mode.
#[test]
fn disabled_hook_keeps_a_checkpoint_and_warns_about_it_in_every_mode() {
    for mode in [Mode::Live, Mode::Snapshot, Mode::Checkpoint] {
        let node = Node::new();
        logged(async {
            node.hook(Mode::Checkpoint).boundary(7).await;
        });

        let off = SnapshotHookConfig::new(mode).for_node(false, 1000);
        let registry = Registry::new();
        let builder = SnapshotHook::builder(off, node.storage(), &registry, node.store());
        let hook = builder.node_encodes().build().expect("built");
        let log = logged(async {
            hook.start();
            hook.prepare(boundary(8));
            let answer = hook.handle_boundary(boundary(8), FormatVersion::V1).await;
            let skipped = SnapshotFileError::Skipped(SkipReason::Disabled);
            assert_eq!(answer, Err(skipped), "{mode}");
            hook.idle().await;
        });

        assert_eq!(node.names(), ["checkpoint_epoch_7"], "{mode}");
        let is_problem = |line: &&String| line.starts_with("WARN") || line.starts_with("ERROR");
        let problems: Vec<&String> = log.iter().filter(is_problem).collect();
        let [warning] = problems.as_slice() else {
            panic!("{mode}: {log:?}");
        };
        assert!(warning.ends_with("checkpoint_epoch_7"), "{warning}");
    }
}

#[test]
fn hook_warns_about_a_checkpoint_with_a_truncated_wal() {
    let node = Node::new();
    let hook = node.hook(Mode::Checkpoint);
    let log = logged(async {
        hook.boundary(7).await;
        // Half a record, as RocksDB copies of the log that a busy node writes.
        let half = [0x12, 0x34, 0x56, 0x78, 100, 0, 1, 7, 7, 7];
        fs::write(node.path("checkpoint_epoch_7/999999.log"), half).expect("written");
        assert_eq!(hook.boundary(7).await, Outcome::Taken);
    });
    let doubt = "WARN message=the checkpoint is read all the same name=checkpoint_epoch_7 \
        warning=rows may be missing";
    assert!(log.iter().any(|line| line.starts_with(doubt)), "{log:?}");
}

#[test]
fn hook_logs_the_file_digest_of_a_new_snapshot_at_info_level() {
    let node = Node::new();
    let hook = node.hook(Mode::Snapshot);
    let log = logged(async {
        hook.boundary(7).await;
    });
    let path = node.path("snapshot_epoch_7.bin");
    let summary = snapshot_file::verify_file_versioned(&path, &snapshot_file::Progress::new())
        .expect("sound");
    let digest = format!("digest={}", summary.digest);
    let line = log.iter().find(|line| line.contains(&digest));
    assert!(line.is_some_and(|line| line.starts_with("INFO")), "{log:?}");
    assert!(line.is_some_and(|line| !line.contains("Some(")), "{log:?}");
    assert_eq!(boundary(7).epoch, summary.header.epoch());
}

#[test]
fn hook_logs_the_content_digest_or_that_computing_it_was_cancelled() {
    let node = Node::new();
    let (gate, keeper) = Gate::at(Step::ReadRows);
    let hook = node.hook_with_probe(Mode::Checkpoint, gate);
    let log = logged(async {
        hook.capture(boundary(7)).await;
        let waiting = tokio::task::spawn_blocking(move || {
            keeper.wait();
            keeper
        });
        let keeper = waiting.await.expect("no panic");
        let outcome = hook.capture(boundary(8)).await;
        assert_eq!(outcome, Outcome::Taken);
        keeper.open();
        hook.hook.idle().await;
    });
    let mut hasher = snapshot_format::ContentHasher::new();
    let snapshot = node.snapshot_now(&boundary(8));
    let progress = snapshot_file::Progress::new();
    snapshot_file::decode_versioned(
        &*snapshot,
        snapshot_file::Hashing::File,
        &progress,
        |item| hasher.item(&item),
    )
    .expect("sound");
    let content = hasher.finish();
    let told: Vec<&String> = log
        .iter()
        .filter(|line| line.contains("content digest"))
        .collect();
    let [gave_way, derived] = told.as_slice() else {
        panic!("{log:?}");
    };
    assert_eq!(
        *gave_way,
        "INFO message=the content digest gave way to other work epoch=7"
    );
    let expected = format!("INFO message=content digest epoch=8 content={content} took=");
    assert!(derived.starts_with(&expected), "{derived}");
}

#[test]
fn cleanup_warning_names_the_temporary_file_that_cannot_be_removed() {
    let node = Node::new();
    let probe = FnProbe(|step, _: &Path| match step {
        Step::AppendSnapshot | Step::Remove => Err(io::Error::other("injected")),
        _ => Ok(()),
    });
    let hook = in_front::hook(&node, Mode::Live, Arc::new(probe));
    let log = logged(async {
        in_front::write(&hook, 7).await.expect_err("no file");
        hook.hook.idle().await;
    });

    let temporary = node.path("snapshot_epoch_7.bin.unfinished");
    let warning = format!(
        "WARN message=cannot be removed path={} ",
        temporary.display()
    );
    assert!(log.iter().any(|line| line.starts_with(&warning)), "{log:?}");
}

#[test]
fn checkpoint_is_called_late_after_a_timeout_but_not_at_a_shutdown() {
    for mode in [Mode::Checkpoint, Mode::Snapshot] {
        for times_out in [true, false] {
            let node = Node::new();
            let (store, hanging) = FaultyStore::new(node.store());
            store.on_checkpoint(Act::Hang);
            let hook = node.hook_on(in_front::settings(mode), store, None);
            let log = logged(async {
                tokio::time::pause();
                let mut handler = Box::pin(in_front::write(&hook, 7));
                begin(handler.as_mut()).await;
                hanging.wait();
                if times_out {
                    tokio::time::advance(Duration::from_secs(61)).await;
                    handler.await.expect_err("a timeout");
                } else {
                    // At SIGTERM, Walrus drops its handler before it shuts the hook down.
                    drop(handler);
                }
                hanging.resume(Act::Pass);
                hook.hook.shutdown().await;
            });

            let log = log.join("\n");
            assert_eq!(log.contains("came too late"), times_out, "{log}");
            assert_eq!(log.contains("WARN"), times_out, "{log}");
            assert_eq!(log.contains("at a shutdown"), !times_out, "{log}");
        }
    }
}
