//! The hook's background jobs: a panic in one is counted, and one blocking thread is enough.

use std::mem;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::time::Duration;

use node_hook::{Epoch, Mode, Outcome, Step};
use tokio::runtime::Builder;
use tracing::span::{Attributes, Id, Record};
use tracing::{Dispatch, Event, Metadata, Subscriber, dispatcher};

use crate::common::probe::Gate;
use crate::common::{Node, artifact_names, begin, boundary};

const MODES: [Mode; 3] = [Mode::Checkpoint, Mode::Snapshot, Mode::Live];

/// A logger that panics at one line, as `println!` does if its pipe is closed.
struct BrokenLogger {
    lines: AtomicU32,
    fatal_line: u32,
    has_panicked: Arc<AtomicBool>,
}

impl Subscriber for BrokenLogger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.target().starts_with("node_hook")
    }

    fn event(&self, _: &Event<'_>) {
        if self.lines.fetch_add(1, SeqCst) == self.fatal_line {
            self.has_panicked.store(true, SeqCst);
            std::panic::resume_unwind(Box::new("the logger cannot write"));
        }
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

#[test]
fn hook_recovers_at_the_next_epoch_if_a_background_job_panics_while_logging() {
    // With only one dispatcher, a thread without a subscriber could disable a callsite for all.
    let _second = Dispatch::new(tracing::subscriber::NoSubscriber::new());
    for mode in MODES {
        let node = Node::new();
        for fatal_line in 0.. {
            let has_panicked = Arc::new(AtomicBool::new(false));
            let log = Dispatch::new(BrokenLogger {
                lines: AtomicU32::new(0),
                fatal_line,
                has_panicked: Arc::clone(&has_panicked),
            });
            let runtime = Builder::new_current_thread()
                .enable_time()
                .on_thread_start(move || mem::forget(dispatcher::set_default(&log)))
                .build()
                .expect("a runtime");

            let hook = node.hook(mode);
            runtime.block_on(async {
                hook.hook.prepare(boundary(7));
                hook.hook.idle().await;
                hook.boundary(7).await;
            });
            if !has_panicked.load(SeqCst) {
                assert!(fatal_line >= 2, "mode {mode} logs {fatal_line} lines");
                break;
            }
            assert_eq!(hook.failures(), 1.0, "{mode}, line {fatal_line}");

            assert_eq!(runtime.block_on(hook.boundary(8)), Outcome::Taken);
            assert_eq!(
                node.names(),
                artifact_names(mode, 8),
                "{mode}, line {fatal_line}"
            );
            std::fs::remove_dir_all(node.directory()).expect("removed");
        }
    }
}

#[test]
fn content_digest_computation_does_not_occupy_the_blocking_thread_pool_of_the_node() {
    for mode in MODES {
        let node = Node::new();
        let (gate, keeper) = Gate::at(Step::ReadRows);
        let hook = node.hook_with_probe(mode, gate);
        let runtime = Builder::new_multi_thread()
            .max_blocking_threads(1)
            .enable_time()
            .build()
            .expect("a runtime");

        assert_eq!(runtime.block_on(hook.capture(boundary(7))), Outcome::Taken);
        keeper.wait();
        runtime.block_on(async {
            assert_eq!(hook.capture(boundary(8)).await, Outcome::Taken);
            let own_job = tokio::task::spawn_blocking(|| ());
            own_job.await.expect("the node's own job runs");
            keeper.open();
            hook.hook.idle().await;
        });
        assert_eq!(node.names(), artifact_names(mode, 8));
        assert!(hook.metric("content_digest{epoch_bucket=\"8\"}").is_some());
        assert_eq!(hook.failures(), 0.0);
    }
}

#[test]
fn hook_cancels_an_unfinished_snapshot_to_free_a_thread_for_the_next_one() {
    let node = Node::new();
    let (gate, keeper) = Gate::at(Step::WriteSnapshot);
    let hook = node.hook_with_probe(Mode::Live, gate);
    let runtime = Builder::new_multi_thread()
        .max_blocking_threads(1)
        .enable_time()
        .build()
        .expect("a runtime");

    runtime.block_on(async {
        assert_eq!(hook.capture(boundary(7)).await, Outcome::Taken);
        let overtaken = hook.hook.snapshot_file(Epoch(7), Duration::MAX);
        keeper.wait();

        let mut next = pin!(hook.capture(boundary(8)));
        begin(next.as_mut()).await;
        keeper.open();
        assert_eq!(next.await, Outcome::Taken);
        let error = overtaken.await.expect_err("cancelled").to_string();
        assert!(error.contains("epoch 8 started before"), "{error}");
        hook.hook.idle().await;
    });
    assert_eq!(node.names(), artifact_names(Mode::Live, 8));
}
