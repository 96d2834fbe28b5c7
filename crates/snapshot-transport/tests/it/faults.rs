//! Tests each fault in each phase of a fetch, from one mirror alone and with a good one beside it.

use std::cell::Cell;
use std::fs;
use std::num::NonZeroUsize;
use std::sync::Once;
use std::time::Duration;

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_transport::{CATALOG, Event, FetchError, fetch};
use test_support::{fast_clock, sweep};

use crate::server::{Fault, Files, Request, Server};
use crate::snapshots::made;
use crate::{fetch_to, for_each_parallel, options};

/// A phase of a fetch, named after the file or the part of the snapshot that is requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Catalog,
    Certificate,
    Metadata,
    Beginning,
    Rows,
}

impl Phase {
    const ALL: [Self; 5] = [
        Self::Catalog,
        Self::Certificate,
        Self::Metadata,
        Self::Beginning,
        Self::Rows,
    ];

    fn has(self, request: &Request) -> bool {
        let is_beginning = matches!(request.range, Some((0, _)));
        match self {
            Self::Catalog => request.path == CATALOG,
            Self::Certificate => request.path.ends_with(".cert.json"),
            Self::Metadata => request.path.ends_with(".meta"),
            Self::Beginning => request.path.ends_with(".bin") && is_beginning,
            Self::Rows => request.path.ends_with(".bin") && !is_beginning,
        }
    }
}

/// The result of a fetch from a single mirror that always has the fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Alone {
    Arrives,
    IsWrong,
    DoesNotArrive,
}

fn alone(phase: Phase, fault: Fault) -> Alone {
    use Alone::{Arrives, DoesNotArrive, IsWrong};
    let of_blob = matches!(phase, Phase::Beginning | Phase::Rows);
    match (phase, fault) {
        // The fetch works without a catalog, as the certificate can be asked for directly, and
        // without metadata.
        (Phase::Catalog | Phase::Metadata, Fault::EndlessHeaders | Fault::EndlessBody) => Arrives,
        (Phase::Catalog, _) => Arrives,
        (_, Fault::Nothing | Fault::Drip(_) | Fault::Redirect) => Arrives,
        (Phase::Metadata, Fault::WrongByte | Fault::Replaced) => IsWrong,
        (Phase::Metadata, _) => Arrives,
        (Phase::Certificate, Fault::WrongByte | Fault::Replaced) => IsWrong,
        (Phase::Certificate, Fault::Whole | Fault::WrongRange) => Arrives,
        // The bytes of a range that arrived are kept, and the rest is asked for again.
        (_, Fault::Cut) if of_blob => Arrives,
        (_, Fault::EndlessBody) if of_blob => Arrives,
        (_, Fault::WrongByte | Fault::Replaced) => IsWrong,
        // The snapshot is then fetched as a whole.
        (Phase::Beginning | Phase::Rows, Fault::Whole) => Arrives,
        _ => DoesNotArrive,
    }
}

/// A server that has `fault` in every answer of `phase`.
pub(crate) fn faulty_in(phase: Phase, fault: Fault, files: &Files) -> Server {
    Server::start(files.clone(), move |request| match phase.has(request) {
        true => fault,
        false => Fault::Nothing,
    })
}

const FAULTS: [Fault; 12] = [
    Fault::Cut,
    Fault::Drip(100_000),
    Fault::WrongByte,
    Fault::Whole,
    Fault::WrongRange,
    Fault::Missing,
    Fault::Busy(429),
    Fault::Busy(503),
    Fault::Redirect,
    Fault::EndlessBody,
    Fault::EndlessHeaders,
    Fault::Replaced,
];

/// Calls `work` with every pair of a phase and a fault. The sample has each phase and each fault.
fn each(work: impl Fn(Phase, Fault) + Sync) {
    made();
    let cases = Phase::ALL
        .into_iter()
        .flat_map(|phase| FAULTS.map(|fault| (phase, fault)))
        .step_by(sweep::size(5, 1));
    for_each_parallel(&cases.collect::<Vec<_>>(), |(phase, fault)| {
        work(phase, fault);
    });
}

#[test]
fn fetch_never_saves_a_wrong_snapshot_from_a_faulty_mirror() {
    each(|phase, fault| {
        let made = made();
        let server = faulty_in(phase, fault, &made.files);
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        let (fetched, _) = fetch_to(&options(&[server.url()], made.certified()), &path);
        let outcome = match &fetched {
            Ok(_) => Alone::Arrives,
            Err(error) if error.is_verdict() => Alone::IsWrong,
            Err(_) => Alone::DoesNotArrive,
        };
        let case = format!("{phase:?} {fault:?}: {fetched:?}");
        assert_eq!(outcome, alone(phase, fault), "{case}");
        match fetched {
            Ok(_) => assert!(fs::read(&path).expect("there") == made.bytes, "{case}"),
            Err(error) => {
                assert!(!path.exists(), "{case}");
                assert!(error.to_string().contains(&server.address), "{case}");
            }
        }
    });
}

#[test]
fn fetch_succeeds_after_a_temporary_fault() {
    each(|phase, fault| {
        if matches!(
            fault,
            Fault::WrongByte
                | Fault::Replaced
                | Fault::Whole
                | Fault::WrongRange
                | Fault::EndlessBody
        ) {
            // A mirror with this fault is not asked again.
            return;
        }
        let made = made();
        let behaviour = move |request: &Request| match phase.has(request) && request.before < 2 {
            true => fault,
            false => Fault::Nothing,
        };
        let server = Server::start(made.files.clone(), behaviour);
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        let (fetched, _) = fetch_to(&options(&[server.url()], made.certified()), &path);
        assert!(fetched.is_ok(), "{phase:?} {fault:?}: {fetched:?}");
        assert!(fs::read(&path).expect("there") == made.bytes);
    });
}

#[test]
fn fetch_uses_the_good_mirror_and_reports_the_corrupt_mirror() {
    each(|phase, fault| {
        let made = made();
        let faulty = faulty_in(phase, fault, &made.files);
        let good = Server::start(made.files.clone(), |_| Fault::Nothing);
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        let options = options(&[faulty.url(), good.url()], made.pinned());
        let (fetched, lost) = fetch_to(&options, &path);
        let case = format!("{phase:?} {fault:?}: {fetched:?}");
        assert!(fetched.is_ok(), "{case}");
        assert!(fs::read(&path).expect("there") == made.bytes, "{case}");
        assert!(!lost.contains(&good.url()), "{case}");
        if phase == Phase::Beginning && matches!(fault, Fault::WrongByte | Fault::Replaced) {
            let sent = faulty.requests().iter().any(|request| phase.has(request));
            assert!(lost.contains(&faulty.url()) || !sent, "{case}");
        }
    });
}

#[test]
fn stalled_mirror_gets_no_piece_that_another_mirror_waits_for() {
    if fast_clock::ran_in_child() {
        return;
    }

    // The probe for ranges asks for a single byte.
    let is_piece = |request: &Request| request.range.is_some_and(|(start, end)| end - start > 1);
    let stalled = Server::start(made().files.clone(), move |request| {
        match is_piece(request) {
            true => Fault::Stall,
            false => Fault::Nothing,
        }
    });
    let working = Server::start(made().files.clone(), |_| Fault::Nothing);
    let mut options = options(&[stalled.url(), working.url()], made().pinned());
    // The measured speed decides nothing, and the working mirror has a connection for each piece.
    options.min_speed = 0;
    options.parallel = NonZeroUsize::new(16).expect("not 0");

    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    fetch_to(&options, &path).0.expect("fetched");
    assert!(fs::read(&path).expect("there") == made().bytes);
    // As the first mirror, it gets the piece with the header, which is fetched alone.
    assert_eq!(stalled.requests().into_iter().filter(is_piece).count(), 1);
}

#[test]
fn paused_mirror_takes_over_from_a_slow_mirror_once_it_is_fast_again() {
    /// This is long enough to count as slow, and too short for a timeout.
    const PAUSE: Duration = Duration::from_secs(10);

    if fast_clock::ran_in_child() {
        return;
    }

    // The piece with the header is fetched alone, and the probe for ranges asks for a single byte.
    let is_later_piece = |request: &Request| {
        let range = request
            .range
            .filter(|(start, end)| *start > 0 && end - start > 1);
        request.path.ends_with(".bin") && range.is_some()
    };
    let pause = Once::new();
    let paused = Server::start(made().files.clone(), move |request| {
        if is_later_piece(request) {
            pause.call_once(|| fast_clock::pause(PAUSE));
        }
        Fault::Nothing
    });
    // This mirror sends some 2 KB/s, and would need minutes for its pieces.
    let slow = Server::start(made().files.clone(), move |request| {
        match is_later_piece(request) {
            true => Fault::Drip(10),
            false => Fault::Nothing,
        }
    });
    let mut options = options(&[paused.url(), slow.url()], made().pinned());
    options.min_speed = 64 << 10;
    // Pieces must be left for the paused mirror, because only a transfer shows its speed.
    options.parallel = NonZeroUsize::MIN;
    // The limit only ends a test that has failed.
    options.timeout = Some(Duration::from_secs(30));

    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    fetch_to(&options, &path).0.expect("fetched");
    assert!(fs::read(&path).expect("there") == made().bytes);
    assert!(slow.requests().iter().any(is_later_piece));
}

#[test]
fn fetch_takes_most_bytes_from_the_faster_mirror() {
    let made = made();
    // The server sends some 20 KB/s, with which the snapshot would take minutes.
    let slow = Server::start(made.files.clone(), |request: &Request| {
        match request.path.ends_with(".bin") {
            true => Fault::Drip(100),
            false => Fault::Nothing,
        }
    });
    let good = Server::start(made.files.clone(), |_| Fault::Nothing);
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    let (fetched, lost) = fetch_to(&options(&[slow.url(), good.url()], made.pinned()), &path);
    let fetched = fetched.expect("fetched");
    assert!(fs::read(&path).expect("there") == made.bytes);
    assert!(lost.is_empty(), "{lost:?}");
    let of_good = fetched
        .sources
        .iter()
        .find(|(source, _)| *source == good.url());
    assert!(of_good.is_some_and(|(_, bytes)| *bytes > made.bytes.len() as u64 / 2));
}

/// Serves no metadata, so that nothing is proven before all bytes have arrived, and has `fault` in
/// the snapshot.
fn without_metadata(fault: Fault) -> Server {
    let mut files = made().files.clone();
    files.retain(|name, _| !name.ends_with(".meta"));
    Server::start(files, move |request| match request.path.ends_with(".bin") {
        true => fault,
        false => Fault::Nothing,
    })
}

#[test]
fn fetch_switches_to_another_mirror_if_a_response_is_slow_or_endless() {
    if fast_clock::ran_in_child() {
        return;
    }

    for_each_parallel(&[Fault::Huge, Fault::Drip(100)], |fault| {
        let (faulty, good) = (without_metadata(fault), without_metadata(Fault::Nothing));
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("a.bin");
        let sources = [faulty.url(), good.url()];
        let (fetched, lost) = fetch_to(&options(&sources, made().pinned()), &path);
        let fetched = fetched.expect("fetched");
        assert!(fs::read(&path).expect("there") == made().bytes);
        assert_eq!(fetched.sources[0].0, good.url());
        assert_eq!(lost.contains(&faulty.url()), fault == Fault::Huge);
    });
}

#[test]
fn fetch_explains_a_connection_failure_without_retrying() {
    let made = made();
    let plain = Server::start(made.files.clone(), |_| Fault::Nothing);
    for (source, remedy) in [
        (
            "http://127.0.0.1:1".to_owned(),
            "connection refused by 127.0.0.1:1".to_owned(),
        ),
        (
            format!("https://me:secret@{}", plain.address),
            format!("use http://me:***@{}", plain.address),
        ),
    ] {
        for proof in [made.pinned(), made.certified()] {
            let dir = tempfile::tempdir().expect("a directory");
            let on_event = |event: Event<'_>| {
                assert!(!matches!(event, Event::Delayed(_)), "{event:?}");
            };
            let options = options(std::slice::from_ref(&source), proof);
            let path = dir.path().join("a.bin");
            let fetched = fetch(
                &options,
                &path,
                Replace::Refuse,
                &Progress::new(),
                &on_event,
            );
            let error = fetched.expect_err("nobody answers");
            assert!(matches!(error, FetchError::Nothing { .. }), "{error:?}");
            assert_eq!(error.to_string().matches(&remedy).count(), 1, "{error}");
        }
    }
}

#[test]
fn fetch_reports_a_delay_if_a_mirror_becomes_busy_during_the_snapshot_download() {
    let made = made();
    let busy = Server::start(made.files.clone(), |request: &Request| {
        match Phase::Rows.has(request) && request.before < 8 {
            true => Fault::Busy(503),
            false => Fault::Nothing,
        }
    });
    let dir = tempfile::tempdir().expect("a directory");
    let is_delayed = Cell::new(false);
    let on_event = |event: Event<'_>| {
        if let Event::Delayed(failure) = event {
            assert_eq!(failure.source_name, busy.url());
            is_delayed.set(true);
        }
    };
    let options = options(&[busy.url()], made.pinned());
    let path = dir.path().join("a.bin");
    let fetched = fetch(
        &options,
        &path,
        Replace::Refuse,
        &Progress::new(),
        &on_event,
    );
    fetched.expect("it answers in the end");
    assert!(is_delayed.get());
}

#[test]
fn fetch_reports_unreachable_mirror_as_io_error() {
    let made = made();
    let address = Server::start(made.files.clone(), |_| Fault::Nothing).url();
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("a.bin");
    let (fetched, _) = fetch_to(
        &options(std::slice::from_ref(&address), made.pinned()),
        &path,
    );
    let error = fetched.expect_err("nobody serves it");
    assert!(matches!(error, FetchError::Nothing { .. }), "{error:?}");
    assert!(
        !error.is_verdict() && error.to_string().contains(&address),
        "{error}"
    );
}
