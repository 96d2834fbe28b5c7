//! Downloads from an aggregator, which has no metadata: several ranges at a time, and resuming
//! after holes.

use std::fs;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_transport::fetch;

use crate::aggregators::{TOO_LARGE, aggregator, large};
use crate::server::{Fault, Request};
use crate::{fetch_to, options};

const PIECE: usize = 16 << 20;

/// The range of a request, unless it only asks for the header.
fn piece(request: &Request) -> Option<(usize, usize)> {
    request.range.filter(|(_, end)| *end > 4096)
}

#[test]
fn fetch_requests_ranges_concurrently() {
    let (made, dir) = (large(), tempfile::tempdir().unwrap());
    let (waiting, changed) = (Mutex::new(0), Condvar::new());
    // No piece is sent before all are requested. The time limit only ends a test that fails.
    let server = aggregator(&made, move |request| {
        match request.range {
            None => return TOO_LARGE,
            Some(_) if piece(request).is_none() => return Fault::Nothing,
            Some(_) => {}
        }
        let mut waiting = waiting.lock().unwrap();
        *waiting += 1;
        changed.notify_all();
        let waited = changed.wait_timeout_while(waiting, Duration::from_secs(20), |it| *it < 3);
        match waited.unwrap().1.timed_out() {
            true => Fault::Says("451 Unavailable For Legal Reasons", ""),
            false => Fault::Nothing,
        }
    });
    let path = dir.path().join("s.bin");
    let options = options(&[format!("walrus+{}", server.url())], made.pinned());
    fetch_to(&options, &path).0.unwrap();
    assert!(fs::read(path).unwrap() == made.bytes);
    assert_eq!(server.requests().iter().filter_map(piece).count(), 3);
}

#[test]
fn resumed_fetch_requests_only_the_byte_ranges_that_are_still_missing() {
    let (made, dir) = (large(), tempfile::tempdir().unwrap());
    // A killed run has written half of the first piece, the second piece, and 100 bytes of the
    // third.
    let mut left = made.bytes[..2 * PIECE + 100].to_vec();
    left[PIECE / 2..PIECE].fill(0);
    fs::write(dir.path().join("s.bin.part"), left).unwrap();
    let server = aggregator(&made, |_| Fault::Nothing);
    let path = dir.path().join("s.bin");
    let options = options(&[format!("walrus+{}", server.url())], made.pinned());
    let fetched = fetch_to(&options, &path).0.unwrap();
    assert!(fs::read(path).unwrap() == made.bytes);
    let half = &made.bytes[..PIECE / 2];
    let kept = half.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    assert_eq!(fetched.resumed, (kept + PIECE + 100) as u64);
    let mut requested: Vec<_> = server.requests().iter().filter_map(piece).collect();
    requested.sort_unstable();
    assert_eq!(
        requested,
        [(kept, PIECE), (2 * PIECE + 100, made.bytes.len())]
    );
}

#[test]
fn fetch_uses_range_requests_for_the_end_of_a_file_that_downloads_slowly() {
    let (made, dir) = (large(), tempfile::tempdir().unwrap());
    // The stream takes at least 10 seconds to reach the last piece.
    let server = aggregator(&made, |request| match request.range {
        None => Fault::Drip(16 << 10),
        Some(_) => Fault::Nothing,
    });
    let path = dir.path().join("s.bin");
    let options = options(&[format!("walrus+{}", server.url())], made.pinned());
    fetch_to(&options, &path).0.unwrap();
    assert!(fs::read(path).unwrap() == made.bytes);
    let requested: Vec<_> = server.requests().iter().filter_map(piece).collect();
    assert!(requested.contains(&(2 * PIECE, made.bytes.len())));
    assert!(requested.iter().all(|(start, _)| *start > 0));
}

#[test]
fn fetch_completes_a_truncated_download_with_range_requests() {
    let (made, dir) = (large(), tempfile::tempdir().unwrap());
    let server = aggregator(&made, |request| match request.range {
        None => Fault::Cut,
        Some(_) => Fault::Nothing,
    });
    let path = dir.path().join("s.bin");
    let options = options(&[format!("walrus+{}", server.url())], made.pinned());
    fetch_to(&options, &path).0.unwrap();
    assert!(fs::read(path).unwrap() == made.bytes);
    let requested = server.requests();
    assert!(
        requested
            .iter()
            .filter_map(piece)
            .all(|(start, _)| start >= PIECE)
    );
}

#[test]
fn fetch_succeeds_even_if_the_server_rejects_parallel_requests() {
    let (made, dir) = (large(), tempfile::tempdir().unwrap());
    let (asked, changed, progress) = (
        Mutex::new(Vec::new()),
        Condvar::new(),
        Arc::new(Progress::new()),
    );
    let watched = Arc::clone(&progress);
    // The first piece is sent once the other two are requested, and they are rejected once it has
    // been received. Its connection has found no further work by then.
    let server = aggregator(&made, move |request| {
        let Some((start, _)) = piece(request) else {
            return request.range.map_or(TOO_LARGE, |_| Fault::Nothing);
        };
        let mut asked = asked.lock().unwrap();
        if asked.contains(&start) {
            return Fault::Nothing;
        }
        asked.push(start);
        while asked.len() < 3 || start > 0 && watched.done() < PIECE as u64 {
            // Progress cannot notify, so it is polled.
            asked = changed
                .wait_timeout(asked, Duration::from_millis(10))
                .unwrap()
                .0;
        }
        match start {
            0 => Fault::Nothing,
            _ => Fault::Says("403 Forbidden", ""),
        }
    });
    let path = dir.path().join("s.bin");
    let options = options(&[format!("walrus+{}", server.url())], made.pinned());
    fetch(&options, &path, Replace::Refuse, &progress, &|_| {}).unwrap();
    assert!(fs::read(path).unwrap() == made.bytes);
    assert_eq!(server.requests().iter().filter_map(piece).count(), 5);
}
