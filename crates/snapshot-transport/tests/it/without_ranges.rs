//! Tests a mirror that ignores byte ranges, next to a mirror that serves them.

use std::fs;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use snapshot_transport::Fetched;
use test_support::fast_clock;

use crate::server::{Fault, Request, Server};
use crate::snapshots::made;
use crate::{fetch_to, for_each_parallel, options};

/// Some 2 KB/s, with which the snapshot would take many minutes.
const CRAWLING: Fault = Fault::Drip(10);

fn is_snapshot(request: &Request) -> bool {
    request.path.ends_with(".bin")
}

/// A mirror that serves ranges of the snapshot with `fault`.
fn with_ranges(fault: Fault) -> Server {
    Server::start(made().files.clone(), move |request| {
        match is_snapshot(request) {
            true => fault,
            false => Fault::Nothing,
        }
    })
}

/// A mirror that ignores ranges. Its first answers to a request for the entire snapshot have
/// `faults`.
fn without_ranges(faults: &'static [Fault]) -> Server {
    let passes = AtomicUsize::new(0);
    Server::start(made().files.clone(), move |request| {
        if request.range.is_some() || !is_snapshot(request) {
            return Fault::Whole;
        }
        let fault = faults.get(passes.fetch_add(1, Ordering::Relaxed));
        fault.copied().unwrap_or(Fault::Whole)
    })
}

/// How often the entire snapshot was requested from `mirror`.
fn passes(mirror: &Server) -> usize {
    let is_pass = |request: &&Request| is_snapshot(request) && request.range.is_none();
    mirror.requests().iter().filter(is_pass).count()
}

/// Fetches the snapshot. Also returns the mirrors that the fetch gave up on.
fn fetch_from(mirrors: &[&Server], min_speed: u64) -> (Fetched, Vec<String>) {
    let urls: Vec<_> = mirrors.iter().map(|mirror| mirror.url()).collect();
    let mut options = options(&urls, made().pinned());
    options.min_speed = min_speed;
    // The limit only ends a test that has failed.
    options.timeout = Some(Duration::from_secs(60));

    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    let (fetched, lost) = fetch_to(&options, &path);
    let fetched = fetched.expect("fetched");
    assert!(fs::read(&path).expect("there") == made().bytes);
    (fetched, lost)
}

#[test]
fn mirror_without_ranges_takes_over_from_a_slow_mirror() {
    if fast_clock::ran_in_child() {
        return;
    }

    let cases: [&[Fault]; 3] = [&[], &[Fault::Chunked], &[Fault::Cut, Fault::Busy(503)]];
    for_each_parallel(&cases, |faults| {
        let (slow, fast) = (with_ranges(CRAWLING), without_ranges(faults));
        let (fetched, lost) = fetch_from(&[&slow, &fast], 64 << 10);
        assert!(
            fetched.found.rows && lost.is_empty(),
            "{faults:?}: {lost:?}"
        );
        assert!(passes(&fast) <= faults.len() + 1, "{faults:?}");
    });
}

#[test]
fn mirror_without_ranges_is_replaced_if_it_is_corrupt_or_slow_too() {
    if fast_clock::ran_in_child() {
        return;
    }

    let cases: [&[Fault]; 2] = [&[Fault::WrongByte], &[CRAWLING]];
    for_each_parallel(&cases, |faults| {
        let (slow, bad, good) = (
            with_ranges(CRAWLING),
            without_ranges(faults),
            without_ranges(&[]),
        );
        let (_, lost) = fetch_from(&[&slow, &bad, &good], 64 << 10);
        assert_eq!((passes(&bad), passes(&good)), (1, 1), "{faults:?}");
        assert_eq!(lost.contains(&bad.url()), faults == [Fault::WrongByte]);
    });
}

#[test]
fn mirror_without_ranges_does_not_pause_a_slow_mirror_while_it_stalls() {
    if fast_clock::ran_in_child() {
        return;
    }

    let pass_has_started = Arc::new(OnceLock::new());
    let awaited = Arc::clone(&pass_has_started);
    // This mirror sends nothing after the header until it counts as slow, and is then quick.
    let slow = Server::start(made().files.clone(), move |request| {
        if request.range.is_some_and(|(start, _)| start > 1) {
            awaited.wait();
        }
        Fault::Nothing
    });
    let stalled = Server::start(made().files.clone(), move |request| {
        if request.range.is_some() || !is_snapshot(request) {
            return Fault::Whole;
        }
        pass_has_started.get_or_init(|| ());
        Fault::Stall
    });

    // A paused mirror would continue only after the fetch has given up on the stalled mirror.
    let (_, lost) = fetch_from(&[&slow, &stalled], 64 << 10);
    assert!(lost.is_empty() && passes(&stalled) > 0, "{lost:?}");
}

#[test]
fn mirror_without_ranges_is_not_used_while_another_mirror_is_fast_enough() {
    let (first, second) = (without_ranges(&[]), with_ranges(Fault::Drip(100_000)));
    let (_, lost) = fetch_from(&[&first, &second], 0);
    assert_eq!(passes(&first), 0);
    assert!(lost.is_empty(), "{lost:?}");
}
