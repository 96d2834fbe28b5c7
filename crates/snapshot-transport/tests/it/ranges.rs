//! Downloads from an aggregator, which has no metadata: several ranges at a time, and resuming after holes.

use std::fs;
use std::sync::{Condvar, Mutex};
use std::time::Duration;

use crate::server::{Fault, Files, Request, Server};
use crate::snapshots::{Made, make};
use crate::{fetch_to, options};

const PIECE: usize = 16 << 20;

/// A snapshot of three pieces.
fn large() -> Made {
    let made = make(9, 900_000);
    assert_eq!(made.bytes.len().div_ceil(PIECE), 3);
    made
}

fn aggregator(
    made: &Made,
    behaviour: impl Fn(&Request) -> Fault + Send + Sync + 'static,
) -> Server {
    let name = format!("v1/blobs/{}", made.blob_id);
    Server::start(Files::from([(name, made.bytes.clone())]), behaviour)
}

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
        if piece(request).is_none() {
            return Fault::Nothing;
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
fn fetch_resumes_only_incomplete_ranges() {
    let (made, dir) = (large(), tempfile::tempdir().unwrap());
    // A killed run has written half of the first piece, the second piece, and 100 bytes of the third.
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
fn fetch_finishes_on_one_connection_after_late_rejections() {
    let (made, dir) = (large(), tempfile::tempdir().unwrap());
    let asked = Mutex::new(Vec::new());
    let server = aggregator(&made, move |request| {
        let Some((start, _)) = piece(request).filter(|(start, _)| *start > 0) else {
            return Fault::Nothing;
        };
        let mut asked = asked.lock().unwrap();
        if asked.contains(&start) {
            return Fault::Nothing;
        }
        asked.push(start);
        // The first piece is usually complete by then. If it is not, its connection fetches the others.
        drop(Condvar::new().wait_timeout(asked, Duration::from_secs(2)));
        Fault::Says("403 Forbidden", "")
    });
    let path = dir.path().join("s.bin");
    let options = options(&[format!("walrus+{}", server.url())], made.pinned());
    fetch_to(&options, &path).0.unwrap();
    assert!(fs::read(path).unwrap() == made.bytes);
}
