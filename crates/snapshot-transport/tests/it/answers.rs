//! Tests answers with one wrong byte at each position of the status line and the headers.

use std::fs;
use std::sync::atomic::{AtomicU32, Ordering};

use test_support::sweep;

use crate::faults::{Phase, faulty_in};
use crate::server::{Change, Fault};
use crate::snapshots::make;
use crate::{fetch_to, for_each_parallel, options};

/// No answer has as many bytes before its body.
const HEAD: usize = 140;

/// One phase asks for whole files, the other for ranges.
const PHASES: [Phase; 2] = [Phase::Certificate, Phase::Rows];

/// A flipped bit is another one at each position.
const CHANGES: [Change; 3] = [Change::Flipped, Change::Removed, Change::Doubled];

#[test]
fn fetch_never_saves_a_wrong_snapshot_if_the_http_headers_are_corrupt() {
    // The snapshot takes several requests, and hardly any time to verify.
    let made = make(9, 2000);
    let cases: Vec<_> = (0..HEAD)
        .flat_map(|at| CHANGES.map(|change| Fault::Head(at, change)))
        .flat_map(|fault| PHASES.map(|phase| (phase, fault)))
        // A prime step reaches each kind of change in each phase.
        .step_by(sweep::size(13, 1))
        .collect();
    let (changed, arrived) = (AtomicU32::new(0), AtomicU32::new(0));
    for_each_parallel(&cases, |(phase, fault)| {
        let server = faulty_in(phase, fault, &made.files);
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        let mut options = options(&[server.url()], made.certified());
        options.retries = 0;
        let (fetched, _) = fetch_to(&options, &path);
        let case = format!("{phase:?} {fault:?}: {fetched:?}");
        if fetched.is_ok() {
            assert!(fs::read(&path).expect("there") == made.bytes, "{case}");
        } else {
            assert!(!path.exists(), "{case}");
        }
        if server.has_changed_head() {
            changed.fetch_add(1, Ordering::Relaxed);
            arrived.fetch_add(u32::from(fetched.is_ok()), Ordering::Relaxed);
        } else {
            assert!(fetched.is_ok(), "{case}");
        }
    });
    let (changed, arrived) = (changed.into_inner(), arrived.into_inner());
    eprintln!("{changed} changed answers, {arrived} files arrived");
    assert!(0 < arrived && arrived < changed);
}
