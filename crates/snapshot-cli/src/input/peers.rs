//! The stores of other operators, whose catalogs count as their word.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{panic, thread};

use percent_encoding::percent_decode_str;
use snapshot_file::filesystem::is_same_file;
use snapshot_file::{Cancelled, Progress};
use snapshot_transport::{Catalog, FetchError, Location, read_catalog};

use super::node_id;
use crate::error::{Cause, Result};
use crate::interrupt;
use crate::mount::resolved;

/// How long peers may take to send their catalogs.
pub(crate) const TIME_LIMIT: Duration = Duration::from_secs(30);

/// The parts of a location that distinguish it from others. Schemes, credentials and queries do not.
#[derive(PartialEq)]
enum Identity {
    Directory(PathBuf),
    Server(String, Option<u16>, Vec<String>),
}

impl Identity {
    fn of(location: &Location) -> Self {
        let url = match location {
            Location::Directory(path) => return Self::Directory(resolved(path)),
            Location::Http(url) | Location::Bucket(url) | Location::Walrus(url) => url,
        };
        let host = url.host_str().unwrap_or_default().to_ascii_lowercase();
        let host = match host.trim_end_matches('.') {
            "127.0.0.1" | "[::1]" => "localhost",
            host => host,
        };
        let segments = url.path().split('/').filter(|it| !it.is_empty());
        let segments = segments.map(|it| percent_decode_str(it).decode_utf8_lossy().into_owned());
        Self::Server(host.to_owned(), url.port(), segments.collect())
    }
}

/// Keeps the first spelling of each location, and passes a warning about each other one to `warn`.
pub(crate) fn distinct(peers: &[Location], mut warn: impl FnMut(String)) -> Vec<Location> {
    let (mut seen, mut distinct) = (Vec::new(), Vec::new());
    for peer in peers {
        let identity = Identity::of(peer);
        let is_same_directory = |other: &Location| match (peer, other) {
            (Location::Directory(peer), Location::Directory(other)) => is_same_file(peer, other),
            _ => false,
        };
        if seen.contains(&identity) || distinct.iter().any(is_same_directory) {
            warn(format!(
                "the peer {peer} is named twice, and counts as one node"
            ));
        } else {
            seen.push(identity);
            distinct.push(peer.clone());
        }
    }
    distinct
}

/// Asks the `named` peers within `limit`, and returns each node's store with its catalog, or why there is none. The node with
/// the database `db` is left out.
pub(crate) fn ask(
    named: &[Location],
    db: Option<&Path>,
    limit: Duration,
    mut warn: impl FnMut(String),
) -> Vec<(Location, Result<Catalog, Cause>)> {
    // Two stores that list the same file of one node, with its time to the microsecond, have that node's word only. A store
    // that copies this from another can displace it only by making the same claims.
    let newest_word = |catalog: &Catalog| {
        let entry = *catalog.entries().next_back()?;
        Some((
            entry,
            *catalog.origin(entry.epoch)?,
            catalog.invalid_blobs(entry.epoch),
        ))
    };
    let (own, named) = (db.map(node_id), distinct(named, &mut warn));
    let (catalogs, mut words, mut all) = (read_catalogs(&named, limit), Vec::new(), Vec::new());
    for (peer, catalog) in named.into_iter().zip(catalogs) {
        let (read, word) = (
            catalog.as_ref().ok(),
            catalog.as_ref().ok().and_then(newest_word),
        );
        if read
            .zip(own.as_ref())
            .is_some_and(|(it, own)| it.origins(own).is_some())
        {
            warn(format!(
                "{peer} is this node's own store, so it is not a peer"
            ));
        } else if word.is_some() && words.contains(&word) {
            warn(format!(
                "the peer {peer} has the same node's snapshot as an earlier peer, and they count as one node"
            ));
        } else {
            words.push(word);
            all.push((peer, catalog));
        }
    }
    all
}

/// Reads the catalogs of all `peers` in parallel.
fn read_catalogs(peers: &[Location], limit: Duration) -> Vec<Result<Catalog, Cause>> {
    let start = Instant::now();
    let read = |peer: &Location| {
        let is_late = move || start.elapsed() >= limit;
        let progress =
            Progress::cancelled_when(move || is_late() || interrupt::received().is_some());
        read_catalog(peer, &progress).map_err(|error| match error {
            FetchError::Nothing { mut sources } if !sources.is_empty() => {
                sources.swap_remove(0).reason.into()
            }
            error if is_late() && Cancelled::is_cause_of(&error) => {
                format!("no answer within {} s", limit.as_secs_f64()).into()
            }
            error => error.into(),
        })
    };
    thread::scope(|scope| {
        let spawn = |peer| thread::Builder::new().spawn_scoped(scope, move || read(peer));
        let threads: Vec<_> = peers.iter().map(spawn).collect();
        let join = |thread: thread::ScopedJoinHandle<'_, _>| {
            thread.join().unwrap_or_else(|it| panic::resume_unwind(it))
        };
        threads.into_iter().map(|it| join(it?)).collect()
    })
}
