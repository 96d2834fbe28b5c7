//! Tests fetching and publishing with loopback servers that fail or send wrong data. After a fetch,
//! the output must either be the right file or not exist.

mod aggregators;
mod answers;
mod caches;
mod catalog;
mod chain;
mod damaged;
mod faults;
mod invalid_blobs;
mod limits;
mod location;
mod mixes;
mod odd_answers;
mod publish;
mod ranges;
mod reasons;
mod resume;
mod select;
mod snapshots;
mod sockets;
mod tls;
mod without_ranges;

use std::cell::RefCell;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_transport::{Event, FetchError, FetchOptions, Fetched, Proof, fetch};
use test_support::server;

/// Options with few retries, so that a test does not wait for long.
fn options(sources: &[String], proof: Proof) -> FetchOptions {
    let sources = sources
        .iter()
        .map(|source| source.parse().expect("a location"));
    let mut options = FetchOptions::new(sources.collect(), proof);
    options.retries = 3;
    options
}

/// Fetches to `path`. Also returns the names of the sources that the fetch gave up on.
fn fetch_to(options: &FetchOptions, path: &Path) -> (Result<Fetched, FetchError>, Vec<String>) {
    let lost = RefCell::new(Vec::new());
    let on_event = |event: Event<'_>| {
        if let Event::Lost(failure) = event {
            lost.borrow_mut().push(failure.source_name.clone());
        }
    };
    let fetched = fetch(options, path, Replace::Refuse, &Progress::new(), &on_event);
    (fetched, lost.into_inner())
}

/// Calls `work` with each of `cases`, on several threads because most cases mainly wait.
fn for_each_parallel<C: Copy + Sync>(cases: &[C], work: impl Fn(C) + Sync) {
    let next = AtomicUsize::new(0);
    let take_cases = || {
        while let Some(case) = cases.get(next.fetch_add(1, Ordering::Relaxed)) {
            work(*case);
        }
    };

    // `test_support::skip` finds the test by the name of its thread.
    let test_name = thread::current().name().unwrap().to_owned();
    thread::scope(|scope| {
        for _ in 0..8 {
            let builder = thread::Builder::new().name(test_name.clone());
            builder.spawn_scoped(scope, take_cases).unwrap();
        }
    });
}
