//! Reads the catalogs and the lists of invalid blobs of the named stores.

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
    Event, FetchError, FetchOptions, Location, Proof, SourceError, fetch_invalid_blobs,
    read_catalog_and_location,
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

/// The time for one question in a command with this `timeout`. A source that hangs must leave time
/// for the download.
pub(crate) fn time_limit(timeout: Option<Duration>) -> Duration {
    timeout.map_or(TIME_LIMIT, |timeout| TIME_LIMIT.min(timeout / 3))
}

/// Asks the peers of `node` for their catalogs, and gives each one the time `limit`. The node's own
/// stores get no vote. Also returns warnings about stores that do not count separately.
pub(crate) fn catalogs(
    node: &Installation,
    chain_epoch: Option<Epoch>,
    limit: Duration,
) -> (Peers, Vec<String>) {
    let mut addresses = Vec::new();
    let mut distinct = Vec::new();
    let mut warnings = Vec::new();
    for location in &node.peers {
        let address = address_of(location);
        if addresses.contains(&address) {
            warnings.push(format!(
                "the peer {location} is named twice, and counts as one node"
            ));
        } else {
            addresses.push(address);
            distinct.push(location);
        }
    }

    let answers = in_parallel(&distinct, |location| {
        let mut answer = answer_of(location, limit);
        if let Some(advice) = node.peers_file.advice_on_scheme(location) {
            answer.catalog = Err(advice);
        }
        answer
    });
    let own = NodeId::new(&node.names, host_id(&node.db));
    let (peers, about_nodes) = Peers::new(answers, chain_epoch, Some(&own));
    warnings.extend(about_nodes);
    (peers, warnings)
}

fn answer_of(location: &Location, limit: Duration) -> Answer {
    let start = Instant::now();
    let is_late = move || start.elapsed() >= limit;
    let progress = Progress::cancelled_when(move || is_late() || interrupt::received().is_some());

    let (catalog, address) = match read_catalog_and_location(location, &progress) {
        Ok((catalog, answered)) => (Ok(catalog), address_of(&answered)),
        Err(error) => {
            let has_timed_out = is_late() && Cancelled::is_cause_of(&error);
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

fn address_of(location: &Location) -> Address {
    let (service, url) = match location {
        Location::Directory(path) => {
            return match fs::metadata(path) {
                Ok(found) => Address::Directory(found.dev(), found.ino()),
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

/// The default options of a transfer from `mirrors`. Their proof is a placeholder, which no
/// snapshot meets and a list does not need.
pub(crate) fn transfer_from(mirrors: Vec<Location>) -> FetchOptions {
    let placeholder = Proof::BlobId {
        blob_id: BlobId::ZERO,
        shards: ShardCount::MAINNET,
    };
    FetchOptions::new(mirrors, placeholder)
}

/// Downloads each distinct list that the `peers` name for `epoch`, from the peers that name it or
/// from a source in `options`.
pub(crate) fn lists(peers: &Peers, epoch: Epoch, options: &FetchOptions) -> Lists {
    let download = |digest: &InvalidBlobsDigest| {
        let mut options = options.clone();
        let holders = peers.mirrors(|catalog| catalog.invalid_blobs(epoch) == Some(*digest));
        options.sources.extend(holders);
        options.timeout = Some(options.timeout.unwrap_or(TIME_LIMIT).min(TIME_LIMIT));

        let progress = interrupt::cancellable_progress();
        let newer = OnceLock::new();
        let note_newer = |event: Event<'_>| {
            if let Event::Lost(failure) = event
                && let SourceError::Newer(cause) = &failure.reason
            {
                newer.get_or_init(|| cause.clone());
            }
        };

        let fetched = fetch_invalid_blobs(&options, epoch, Some(*digest), &progress, &note_newer);
        let cause = match fetched {
            Ok(Some(fetched)) => return Ok(fetched),
            Ok(None) => "the file is missing or corrupt".to_owned(),
            Err(error) => one_line(&error),
        };
        Err(ListFailure {
            is_newer: newer.get().is_some(),
            cause: newer.into_inner().unwrap_or(cause),
        })
    };

    let distinct: BTreeSet<_> = peers.lists(epoch).values().copied().collect();
    let digests: Vec<_> = distinct.into_iter().collect();
    let mut lists = Lists::default();
    for (digest, download) in digests.iter().zip(in_parallel(&digests, download)) {
        match download {
            Ok(fetched) => {
                lists
                    .signed
                    .extend(fetched.signed.map(|weight| (*digest, weight)));
                lists.read.insert(*digest, fetched.list);
            }
            Err(failure) => {
                lists.failures.insert(*digest, failure);
            }
        }
    }
    lists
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
