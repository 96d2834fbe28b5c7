//! Downloads a snapshot and its list of invalid blobs from untrusted stores and servers, which are
//! called *sources* or *mirrors* (`docs/publishing.md`, "How a snapshot is fetched").
//!
//! This file has the entry points. The submodules take these steps:
//!
//! 1. `fallback` goes through the acceptable epochs, newest first.
//! 2. `select` finds the *candidate* of an epoch: the blob ID from the proof, and the name under
//!    which each source has that blob.
//! 3. `deliver` downloads the candidate into a partial file (`part`), and renames that file. If a
//!    source has the blob's metadata and serves byte ranges, `rows` verifies each piece of the blob
//!    as it arrives. Otherwise `whole` verifies the blob at the end.
//! 4. If that fails, `second_try` retries the sources that may have failed only because of a stale
//!    cache, or because of another source's answers.
//!
//! All steps share the state in `session`, and send their requests through `mirrors`. The module
//! `prefix` lets the caller read the verified bytes during the download.

mod deliver;
mod fallback;
mod interface;
mod invalid_blobs;
mod mirrors;
mod part;
mod prefix;
mod rows;
mod second_try;
mod select;
mod session;
mod whole;

use std::future::pending;
use std::path::Path;

use snapshot_file::Progress;
use snapshot_file::publish::Replace;
use snapshot_format::BlobId;
use snapshot_trust::ShardCount;

pub use self::fallback::MAX_CERTIFIED;
pub use self::interface::{
    Event, FetchError, FetchOptions, Fetched, FetchedInvalidBlobs, Found, Proof, Refusal,
    SourceFailure,
};
pub use self::invalid_blobs::fetch_invalid_blobs;
use self::part::Part;
pub use self::prefix::{Prefix, PrefixReader};
use self::session::{Arrived, Session};
use crate::catalog::Catalog;
use crate::location::Location;
use crate::remote::{Remote, Role};

/// Downloads the snapshot that `options` describe to `path`, and returns once the file is complete
/// and durable.
///
/// The download is written to `<path>.part`. That file stays after a failure or a crash, and the
/// next call verifies its content and resumes. If `path` already is the snapshot, nothing is
/// downloaded. A lock keeps other runs from writing to the same path. Memory use stays below 64
/// MiB.
///
/// `progress` counts verified bytes, and can cancel the fetch. `on_event` is called on the calling
/// thread. [`Event::Found`] is sent once the header is verified, with a [`Prefix`] through which
/// the snapshot can be read while it arrives. The event is sent again if the fetch falls back to an
/// older snapshot, or if the download restarts, for example to bypass a cache.
///
/// # Errors
///
/// Fails if no acceptable snapshot can be downloaded and written. [`FetchError::is_verdict`] says
/// whether the data was invalid, as opposed to unavailable.
pub fn fetch(
    options: &FetchOptions,
    path: &Path,
    replace: Replace,
    progress: &Progress,
    on_event: &dyn Fn(Event<'_>),
) -> Result<Fetched, FetchError> {
    let session = Session::new(options, progress, on_event)?;
    let decode = |arrived| session.decode(arrived);
    let (fetched, warnings) =
        session.with_best(|candidate| session.deliver(candidate, path, replace, decode))?;
    Ok(Fetched {
        warnings,
        ..fetched
    })
}

/// Like [`fetch`], but for a caller that decodes the snapshot itself. Every byte is verified
/// against the blob ID, but only the header is decoded, so the blob may not be a valid snapshot.
///
/// # Errors
///
/// Fails for the same reasons as [`fetch`].
pub fn fetch_undecoded(
    options: &FetchOptions,
    path: &Path,
    replace: Replace,
    progress: &Progress,
    on_event: &dyn Fn(Event<'_>),
) -> Result<Found, FetchError> {
    let session = Session::new(options, progress, on_event)?;
    let skip_decoding = |arrived: Arrived| Ok(arrived.found);
    let (found, _warnings) =
        session.with_best(|candidate| session.deliver(candidate, path, replace, skip_decoding))?;
    Ok(found)
}

/// Finds the snapshot that [`fetch`] would download, and reads its header, without writing a file.
/// The header is verified only if [`Found::rows`] is true.
///
/// # Errors
///
/// Fails for the same reasons as [`fetch`].
pub fn find(
    options: &FetchOptions,
    progress: &Progress,
    on_event: &dyn Fn(Event<'_>),
) -> Result<Found, FetchError> {
    let session = Session::new(options, progress, on_event)?;
    session.with_best(|candidate| {
        let metadata = session.metadata(candidate)?;
        // With a file in memory, `arrive` downloads only the start of the blob.
        let part = Part::in_memory()?;
        let arrived = session.arrive(candidate, metadata.as_ref(), &part)?;
        Ok(arrived.found)
    })
}

/// Reads a store's catalog, which lists its snapshots. No proof covers the catalog, so a redirect
/// from HTTPS to unencrypted HTTP on a remote host is not followed.
///
/// # Errors
///
/// If the store cannot be reached, or has no valid catalog.
pub fn read_catalog(store: &Location, progress: &Progress) -> Result<Catalog, FetchError> {
    let (catalog, _) = read_catalog_and_location(store, progress)?;
    Ok(catalog)
}

/// Like [`read_catalog`], but also returns the location that answered after HTTP redirects. Without
/// a redirect, that location is `store`.
///
/// Reading a directory or a web server spawns no thread.
///
/// # Errors
///
/// If the store cannot be reached, or has no valid catalog.
pub fn read_catalog_and_location(
    store: &Location,
    progress: &Progress,
) -> Result<(Catalog, Location), FetchError> {
    /// The index of the only source.
    const STORE: usize = 0;

    // The options require a proof. This placeholder is never used, as no snapshot is fetched.
    let proof = Proof::BlobId {
        blob_id: BlobId::ZERO,
        shards: ShardCount::MAINNET,
    };
    let mut options = FetchOptions::new(vec![store.clone()], proof);
    options.retries = 1;
    options.role = Role::Peer;
    let session = Session::new(&options, progress, &|_| {})?;

    // If the store could not be opened, `Session::new` has recorded that failure.
    let mut failures = session.mirrors.failures();
    let accept_any = |_: &Catalog| true;
    let never_stop = pending();
    let mut catalogs = session.wait(session.mirrors.catalogs(accept_any, never_stop))?;
    match catalogs.remove(&STORE) {
        Some(Ok(catalog)) => {
            let redirected = session.mirrors.get(STORE).and_then(Remote::redirected_to);
            return Ok((catalog, redirected.unwrap_or_else(|| store.clone())));
        }
        Some(Err(error)) => failures.push(session.mirrors.source_failure(STORE, error)),
        // An unreachable store has no entry in `catalogs`, only a recorded failure.
        None => failures.extend(session.mirrors.failures()),
    }
    Err(FetchError::Nothing { sources: failures })
}
