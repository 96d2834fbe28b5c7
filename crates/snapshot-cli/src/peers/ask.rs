//! Downloads the peers' catalogs and their lists of invalid blobs.
//!
//! A *catalog* is the index of a store. For each epoch, it has the blob ID of the snapshot and the
//! digest of the list.

use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::{Duration, Instant};
use std::{fs, thread};

use percent_encoding::percent_decode_str;
use snapshot_file::{Cancelled, Progress};
use snapshot_format::{BlobId, Epoch, InvalidBlobsDigest};
use snapshot_transport::{
    Event, FetchError, FetchOptions, FetchedInvalidBlobs, Location, Proof, SourceError,
    fetch_invalid_blobs, read_catalog_and_location,
};
use snapshot_trust::ShardCount;

use super::ballot::Address;
use super::identity::NodeId;
use super::marks::{ListFailure, Lists};
use super::voters::{Answer, Peers};
use crate::advice::mount::resolved;
use crate::input::{Installation, host_id};
use crate::interrupt;
use crate::output::one_line;

/// How long one peer may take to send its catalog or its list.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(30);

/// The number of requests at a time. Each thread reserves tens of MiB of address space.
const MAX_THREADS: usize = 6;

/// The time limit for one request, if the whole command has this `timeout`. The request gets only a
/// part of it, so that a source that hangs leaves time to download the snapshot.
pub(crate) fn time_limit(timeout: Option<Duration>) -> Duration {
    timeout.map_or(TIME_LIMIT, |timeout| TIME_LIMIT.min(timeout / 3))
}

/// Asks the peers of `node` for their catalogs, and waits at most `limit` for each peer. Epochs
/// after `chain_epoch` are ignored.
///
/// Also returns warnings, for example about a store that is named twice or is the node's own.
pub(crate) fn catalogs(
    node: &Installation,
    chain_epoch: Option<Epoch>,
    limit: Duration,
) -> (Peers, Vec<String>) {
    let mut addresses = Vec::new();
    let mut distinct_peers = Vec::new();
    let mut warnings = Vec::new();
    for location in &node.peers {
        let address = address_of(location);
        if addresses.contains(&address) {
            warnings.push(format!(
                "the peer {location} is named twice, and counts as one node"
            ));
        } else {
            addresses.push(address);
            distinct_peers.push(location);
        }
    }

    let answers = in_parallel(&distinct_peers, |location| {
        let mut answer = ask_for_catalog(location, limit);
        // A URL without its scheme is parsed as a directory. Report that mistake instead of the
        // missing directory.
        if let Some(advice) = node.peers_file.advice_on_scheme(location) {
            answer.catalog = Err(advice);
        }
        answer
    });

    let this_node = NodeId::new(&node.names, host_id(&node.db));
    let (peers, catalog_warnings) = Peers::new(answers, chain_epoch, Some(&this_node));
    warnings.extend(catalog_warnings);
    (peers, warnings)
}

fn ask_for_catalog(location: &Location, limit: Duration) -> Answer {
    let start = Instant::now();
    let is_past_limit = move || start.elapsed() >= limit;
    let progress =
        Progress::cancelled_when(move || is_past_limit() || interrupt::received().is_some());

    let (catalog, address) = match read_catalog_and_location(location, &progress) {
        Ok((catalog, after_redirects)) => (Ok(catalog), address_of(&after_redirects)),
        Err(error) => {
            let has_timed_out = is_past_limit() && Cancelled::is_cause_of(&error);
            let cause = match &error {
                // The caller names the peer, so only the reason is needed.
                FetchError::Nothing { sources } if !sources.is_empty() => {
                    one_line(&sources[0].reason)
                }
                _ if has_timed_out => format!("no answer within {:.1} s", limit.as_secs_f64()),
                _ => one_line(&error),
            };
            (Err(cause), address_of(location))
        }
    };
    Answer {
        location: location.clone(),
        address,
        catalog,
    }
}

/// Normalizes `location`, so that different spellings of one store compare equal.
fn address_of(location: &Location) -> Address {
    let (service, url) = match location {
        Location::Directory(path) => {
            return match fs::metadata(path) {
                Ok(metadata) => Address::Directory(metadata.dev(), metadata.ino()),
                Err(_) => Address::MissingDirectory(resolved(path)),
            };
        }
        Location::Http(url) | Location::Walrus(url) => ("http", url),
        Location::Bucket(url) => (url.scheme(), url),
    };

    let host = url.host_str().unwrap_or_default().to_ascii_lowercase();
    let host = match host.trim_end_matches('.') {
        "127.0.0.1" | "[::1]" => "localhost",
        host => host,
    };
    let path = url
        .path()
        .split('/')
        .filter(|segment| !segment.is_empty())
        .map(|segment| percent_decode_str(segment).decode_utf8_lossy().into_owned());
    Address::Server {
        service: service.to_owned(),
        host: host.to_owned(),
        port: url.port(),
        path: path.collect(),
    }
}

/// The default options for a download from `mirrors`.
///
/// The options require a proof, so they get a placeholder that matches no snapshot. Replace it to
/// download a snapshot. A list of invalid blobs can be downloaded with the placeholder.
pub(crate) fn transfer_from(mirrors: Vec<Location>) -> FetchOptions {
    let placeholder = Proof::BlobId {
        blob_id: BlobId::ZERO,
        shards: ShardCount::MAINNET,
    };
    FetchOptions::new(mirrors, placeholder)
}

/// Downloads each distinct list of invalid blobs that the catalogs of `peers` name for `epoch`.
pub(crate) fn lists(peers: &Peers, epoch: Epoch, options: &FetchOptions) -> Lists {
    let distinct: BTreeSet<_> = peers.lists(epoch).values().copied().collect();
    let digests: Vec<_> = distinct.into_iter().collect();
    let downloads = in_parallel(&digests, |digest| {
        download_list(peers, epoch, *digest, options)
    });

    let mut lists = Lists::default();
    for (digest, download) in digests.into_iter().zip(downloads) {
        match download {
            Ok(fetched) => {
                if let Some(signing_shards) = fetched.signed {
                    lists.signed.insert(digest, signing_shards);
                }
                lists.read.insert(digest, fetched.list);
            }
            Err(failure) => {
                lists.failures.insert(digest, failure);
            }
        }
    }
    lists
}

/// Downloads the list with `digest` from a source in `options`, or from a store that has that list.
fn download_list(
    peers: &Peers,
    epoch: Epoch,
    digest: InvalidBlobsDigest,
    options: &FetchOptions,
) -> Result<FetchedInvalidBlobs, ListFailure> {
    let mut options = options.clone();
    let stores_with_list = peers.mirrors(|catalog| catalog.invalid_blobs(epoch) == Some(digest));
    options.sources.extend(stores_with_list);
    options.timeout = Some(options.timeout.unwrap_or(TIME_LIMIT).min(TIME_LIMIT));

    // If any source fails because newer software wrote the list, that is the cause to report.
    let newer_format_error = OnceLock::new();
    let on_event = |event: Event<'_>| {
        if let Event::Lost(failure) = event
            && let SourceError::Newer(cause) = &failure.reason
        {
            newer_format_error.get_or_init(|| cause.clone());
        }
    };

    let progress = interrupt::cancellable_progress();
    let cause = match fetch_invalid_blobs(&options, epoch, Some(digest), &progress, &on_event) {
        Ok(Some(fetched)) => return Ok(fetched),
        Ok(None) => "the file is missing or corrupt".to_owned(),
        Err(error) => one_line(&error),
    };
    Err(ListFailure {
        is_newer: newer_format_error.get().is_some(),
        cause: newer_format_error.into_inner().unwrap_or(cause),
    })
}

/// Runs `job` for each of `items` on a few threads, and returns the results in the same order.
pub(crate) fn in_parallel<T: Sync, R: Send>(items: &[T], job: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next_index = AtomicUsize::new(0);
    let results = Mutex::new(BTreeMap::new());
    let work = || {
        loop {
            let index = next_index.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else {
                return;
            };
            let result = job(item);
            if let Ok(mut results) = results.lock() {
                results.insert(index, result);
            }
        }
    };

    thread::scope(|scope| {
        // This thread works too, so the job is done even if no other thread can be started.
        for _ in 1..items.len().min(MAX_THREADS) {
            let _ = thread::Builder::new().spawn_scoped(scope, work);
        }
        work();
    });
    let results = results.into_inner().unwrap_or_default();
    results.into_values().collect()
}
