//! Aggregators as they really answer: slowly behind a cold cache, with a size limit, or with far
//! too many bytes.

use std::cell::{Cell, RefCell};
use std::fs;
use std::net::TcpListener;
use std::sync::{Arc, Condvar, Mutex, OnceLock};
use std::time::Duration;

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_transport::{Event, FetchError, FetchOptions, SourceError, fetch};
use test_support::fast_clock;

use crate::publish::servers::nginx_cache;
use crate::server::{Fault, Files, Request, Server};
use crate::snapshots::{Made, made, make};
use crate::{for_each_parallel, options};

/// An aggregator's response to a request that exceeds its size limit.
pub(crate) const TOO_LARGE: Fault = Fault::Says(
    "403 Forbidden",
    r#"{"error":{"status":"SIZE_EXCEEDED","code":403,"details":[{"reason":"BLOB_TOO_LARGE"}]}}"#,
);

/// A snapshot of three ranges of 16 MiB.
pub(crate) fn large() -> Made {
    let made = make(9, 900_000);
    assert_eq!(made.bytes.len().div_ceil(16 << 20), 3);
    made
}

/// Starts a mock Walrus aggregator that serves `made`. `behaviour` chooses the fault of a response.
pub(crate) fn aggregator(
    made: &Made,
    behaviour: impl Fn(&Request) -> Fault + Send + Sync + 'static,
) -> Server {
    let name = format!("v1/blobs/{}", made.blob_id);
    Server::start(Files::from([(name, made.bytes.clone())]), behaviour)
}

/// Fetches `made`. After a failure, no byte may have been written.
fn try_fetch(
    made: &Made,
    options: &FetchOptions,
    on_event: &dyn Fn(Event<'_>),
) -> Result<(), FetchError> {
    let (dir, progress) = (tempfile::tempdir().unwrap(), Progress::new());
    let path = dir.path().join("s.bin");
    let fetched = fetch(options, &path, Replace::Refuse, &progress, on_event);
    match &fetched {
        Ok(_) => assert!(fs::read(path).unwrap() == made.bytes),
        Err(error) => assert_eq!(progress.done(), 0, "{error}"),
    }
    fetched.map(drop)
}

#[test]
fn fetch_waits_for_an_aggregator_that_takes_30_seconds_to_start_answering() {
    if fast_clock::ran_in_child() {
        return;
    }

    let made = make(9, 10);
    for_each_parallel(&["walrus+", ""], |prefix| {
        let server = aggregator(&made, |request| {
            let (lock, never) = (Mutex::new(()), Condvar::new());
            let is_cold = request.path.starts_with("v1/") && request.before == 0;
            let rebuild = fast_clock::scaled(Duration::from_secs(if is_cold { 30 } else { 0 }));
            drop(never.wait_timeout_while(lock.lock().unwrap(), rebuild, |()| true));
            Fault::Nothing
        });
        let options = options(&[format!("{prefix}{}", server.url())], made.pinned());
        let notes = Cell::new(0);
        let on_event = |event: Event<'_>| match event {
            Event::Waiting { .. } => notes.update(|it| it + 1),
            event => assert!(matches!(event, Event::Found { .. }), "{event:?}"),
        };
        try_fetch(&made, &options, &on_event).unwrap();
        assert_eq!(notes.get(), 1);
    });
}

#[test]
fn fetch_through_an_nginx_cache_requests_each_byte_from_the_aggregator_only_once() {
    let made = large();
    let slice = "slice 8m; proxy_cache_key $uri$slice_range; proxy_set_header Range $slice_range;";
    let slices = made.bytes.len().div_ceil(8 << 20);
    for_each_parallel(&[("", 1), (slice, slices)], |(directives, requests)| {
        // The aggregator answers only after the client has reported that it waits.
        let is_ready = Arc::new(OnceLock::new());
        let awaited = Arc::clone(&is_ready);
        let origin = aggregator(&made, move |_| *awaited.wait());
        let Some(cache) = nginx_cache(&origin.url(), directives) else {
            return;
        };
        let on_event = |event: Event<'_>| {
            if matches!(event, Event::Waiting { .. }) {
                let _ = is_ready.set(Fault::Nothing);
            }
        };
        let options = options(&[format!("walrus+http://{}", cache.address)], made.pinned());
        for state in ["cold", "warm"] {
            try_fetch(&made, &options, &on_event).unwrap();
            assert_eq!(origin.requests().len(), requests, "{state} {directives}");
        }
    });
}

#[test]
fn fetch_uses_a_working_aggregator_without_waiting_for_a_silent_source_to_time_out() {
    for_each_parallel(&["walrus+", ""], |prefix| {
        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let live = aggregator(made(), |_| Fault::Nothing);
        let sources = [
            format!("{prefix}http://{}", silent.local_addr().unwrap()),
            format!("walrus+{}", live.url()),
        ];
        let timeouts = RefCell::new(Vec::new());
        let on_event = |event: Event<'_>| {
            if let Event::Lost(failure) | Event::Delayed(failure) = event
                && matches!(failure.reason, SourceError::Silent(_))
            {
                timeouts.borrow_mut().push(failure.source_name.clone());
            }
        };
        try_fetch(made(), &options(&sources, made().pinned()), &on_event).unwrap();
        assert_eq!(timeouts.into_inner(), [""; 0]);
    });
}

#[test]
fn fetch_requests_smaller_byte_ranges_if_an_aggregator_limits_the_response_size() {
    let made = made();
    let mut files = made.files.clone();
    files.retain(|name, _| !name.ends_with(".bin"));
    let only_metadata = Server::start(files, |_| Fault::Nothing);
    let limited = |limit| {
        aggregator(made, move |request| match request.range {
            Some((start, end)) if end - start <= limit => Fault::Nothing,
            _ => TOO_LARGE,
        })
    };
    for others in [vec![], vec![only_metadata.url()]] {
        let server = limited(200_000);
        let sources = [others, vec![format!("walrus+{}", server.url())]].concat();
        try_fetch(made, &options(&sources, made.pinned()), &|_| {}).unwrap();
        let most = made.bytes.len() / 100_000 + 30;
        assert!(server.requests().len() < most, "the limit is remembered");
    }
    let server = limited(100);
    let options = options(&[format!("walrus+{}", server.url())], made.pinned());
    let error = try_fetch(made, &options, &|_| {}).unwrap_err();
    assert!(
        error.to_string().contains("max-blob-size") && !error.is_verdict(),
        "{error}"
    );
}

#[test]
fn fetch_rejects_a_response_with_extra_bytes_after_the_snapshot() {
    let made = make(9, 1000);
    let long = [made.bytes.clone(), vec![0; 1 << 20]].concat();
    let (sized, trailing) = ("but the blob has", "did not send a snapshot");
    for (missing, fault, proof, cause) in [
        ("nothing", Fault::Whole, made.pinned(), sized),
        (".meta", Fault::Nothing, made.certified(), sized),
        (".meta", Fault::Nothing, made.pinned(), trailing),
        (".meta", Fault::Chunked, made.pinned(), trailing),
    ] {
        let mut files = made.files.clone();
        files.retain(|name, _| !name.ends_with(missing));
        files.insert("9/snapshot_epoch_9.bin".to_owned(), long.clone());
        let server = Server::start(files, move |_| fault);
        let error = try_fetch(&made, &options(&[server.url()], proof), &|_| {}).unwrap_err();
        assert!(
            error.to_string().contains(cause) && error.is_verdict(),
            "{error}"
        );
    }
}
