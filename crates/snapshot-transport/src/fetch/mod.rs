//! Getting a snapshot and its list of invalid blobs from mirrors that nobody has to trust
//! (`docs/publishing.md`, "How a snapshot is fetched").
//!
//! The proof comes first (`select`), then the first row, and only then everything else: by `rows`
//! where a source has the metadata for that and serves ranges, as a `whole` otherwise.

mod interface;
mod mirrors;
mod part;
mod prefix;
mod rows;
mod select;
mod session;
mod whole;

use std::fs::{self, File};
use std::future::pending;
use std::io;
use std::path::Path;

use snapshot_file::publish::{PublishWarning, Replace};
use snapshot_file::{Hashing, Progress, decode_versioned, with_causes};
use snapshot_format::{BlobId, Epoch, InvalidBlobs, InvalidBlobsDigest};
use snapshot_trust::{
    BlobMetadata, InvalidBlobsCertificate, InvalidBlobsStatement, ShardCount, judge_invalid_blobs,
};

pub use self::interface::{
    Event, FetchError, FetchOptions, Fetched, FetchedInvalidBlobs, Found, Proof, Refusal,
    SourceFailure,
};
use self::part::Part;
pub use self::prefix::{Prefix, PrefixReader};
use self::select::Candidate;
use self::session::{Arrived, Identity, Session};
use crate::catalog::{Catalog, Files, MAX_CERTIFICATE, MAX_LIST};
use crate::location::Location;
use crate::remote::{Remote, Role, SourceError};

/// Fetches the snapshot that `options` ask for to the file at `path`, and returns when it is there,
/// whole and durable.
///
/// Until then it is `<path>.part`, which stays if this fails or is killed: the same call verifies
/// the rows in it again and continues. If `path` already is that snapshot, nothing is fetched. No
/// other run can write to the same path meanwhile.
///
/// `progress` advances in bytes that are verified, and can cancel the fetch. `on_event` is called
/// from the calling thread. [`Event::Found`] comes before the bulk is fetched, with a [`Prefix`] by
/// which the snapshot can be read while it arrives. It comes again if that snapshot is damaged at
/// every source, and an older one is taken, or if the fetch is repeated to bypass a cache. Memory
/// always stays below 64 MiB.
///
/// # Errors
///
/// [`FetchError`]. [`FetchError::is_verdict`] tells wrong data from data that did not arrive.
pub fn fetch(
    options: &FetchOptions,
    path: &Path,
    replace: Replace,
    progress: &Progress,
    on_event: &dyn Fn(Event<'_>),
) -> Result<Fetched, FetchError> {
    let session = Session::new(options, progress, on_event)?;
    let decode = |arrived| session.finish(arrived);
    let (fetched, warnings) = session.with_best(|it| session.deliver(it, path, replace, decode))?;
    Ok(Fetched {
        warnings,
        ..fetched
    })
}

/// As [`fetch`], for a caller that decodes the snapshot itself. Every byte is verified against the
/// blob ID, but only the header is decoded, so the blob may not be a valid snapshot.
///
/// # Errors
///
/// As [`fetch`].
pub fn fetch_undecoded(
    options: &FetchOptions,
    path: &Path,
    replace: Replace,
    progress: &Progress,
    on_event: &dyn Fn(Event<'_>),
) -> Result<Found, FetchError> {
    let session = Session::new(options, progress, on_event)?;
    let found = |arrived: Arrived| Ok(arrived.found);
    let (found, _) = session.with_best(|it| session.deliver(it, path, replace, found))?;
    Ok(found)
}

/// Does what [`fetch`] does before the bulk, without writing: finds a proven snapshot, and verifies
/// its first row.
///
/// # Errors
///
/// As [`fetch`].
pub fn find(
    options: &FetchOptions,
    progress: &Progress,
    on_event: &dyn Fn(Event<'_>),
) -> Result<Found, FetchError> {
    let session = Session::new(options, progress, on_event)?;
    session.with_best(|candidate| {
        let metadata = session.metadata(candidate)?;
        let part = Part::in_memory()?;
        let arrived = session.arrive(candidate, metadata.as_ref(), &part)?;
        Ok(arrived.found)
    })
}

/// Reads the catalog of a store. Nothing verifies its entries, so a redirect from HTTPS to remote
/// HTTP is not followed.
///
/// # Errors
///
/// If the store cannot be reached, or has no valid catalog.
pub fn read_catalog(store: &Location, progress: &Progress) -> Result<Catalog, FetchError> {
    let (catalog, _) = read_catalog_and_location(store, progress)?;
    Ok(catalog)
}

/// As [`read_catalog`], and also returns the store that answered after HTTP redirects. Without a
/// redirect, that is `store`.
///
/// Reading a directory or a web server spawns no thread.
///
/// # Errors
///
/// As [`read_catalog`].
pub fn read_catalog_and_location(
    store: &Location,
    progress: &Progress,
) -> Result<(Catalog, Location), FetchError> {
    // No snapshot is fetched, so the proof is not used.
    let proof = Proof::BlobId {
        blob_id: BlobId::ZERO,
        shards: ShardCount::MAINNET,
    };
    let mut options = FetchOptions::new(vec![store.clone()], proof);
    options.retries = 1;
    options.role = Role::Peer;
    let session = Session::new(&options, progress, &|_| {})?;

    let mut sources = session.mirrors.failures();
    let mut catalogs = session.wait(session.mirrors.catalogs(|_| true, pending()))?;
    match catalogs.remove(&0) {
        Some(Ok(catalog)) => {
            let redirected = session.mirrors.get(0).and_then(Remote::redirected_to);
            return Ok((catalog, redirected.unwrap_or_else(|| store.clone())));
        }
        Some(Err(error)) => sources.push(session.mirrors.named(0, error)),
        // An unreachable store is given up instead of answering.
        None => sources.extend(session.mirrors.failures()),
    }
    Err(FetchError::Nothing { sources })
}

/// Fetches the list of invalid blobs of an epoch, none if no source has it. If a digest is
/// `expected`, only the list with that digest will do. Otherwise a list that a committee of
/// `options` has signed comes first.
///
/// # Errors
///
/// [`FetchError`]. Sources with different lists, none of which is proven, are one.
pub fn fetch_invalid_blobs(
    options: &FetchOptions,
    epoch: Epoch,
    expected: Option<InvalidBlobsDigest>,
    progress: &Progress,
    on_event: &dyn Fn(Event<'_>),
) -> Result<Option<FetchedInvalidBlobs>, FetchError> {
    let options = &FetchOptions {
        // A small file arrives soon or not at all, and the snapshot is of use without it.
        retries: options.retries.min(1),
        ..options.clone()
    };
    let session = Session::new(options, progress, on_event)?;
    let ask = async |_, remote: &Remote| read_list(remote, epoch, options).await;
    let is_proven = |found: &FetchedInvalidBlobs| match expected {
        Some(expected) => found.list.digest() == expected,
        None => found.signed.is_some(),
    };
    let is_enough = |found: &Option<_>| found.as_ref().is_some_and(is_proven);
    let ask_all = || -> Result<Vec<FetchedInvalidBlobs>, FetchError> {
        let mut lists = Vec::new();
        for (index, answer) in session.wait(session.mirrors.ask(&ask, is_enough))? {
            match answer {
                Ok(Some(list)) => {
                    if !is_proven(&list) {
                        session.mirrors.suspect_cache(index);
                    }
                    lists.push(list);
                }
                Ok(None) => {}
                Err(error) => session.mirrors.lose(index, error),
            }
        }
        Ok(lists)
    };

    let mut lists = ask_all()?;
    if expected.is_some()
        && !lists.iter().any(is_proven)
        && let Some(fresh) = session.mirrors.retry_past_caches(ask_all)
    {
        lists = fresh?;
    }
    if expected.is_some() || lists.iter().any(is_proven) {
        lists.retain(is_proven);
    }
    if lists.windows(2).any(|pair| pair[0].list != pair[1].list) {
        return Err(FetchError::InvalidBlobs { epoch });
    }
    Ok(lists.pop())
}

/// Reads the list of invalid blobs of `epoch`, and its certificate, if the source has the list.
async fn read_list(
    remote: &Remote,
    epoch: Epoch,
    options: &FetchOptions,
) -> Result<Option<FetchedInvalidBlobs>, SourceError> {
    if remote.has_only_blobs() {
        return Ok(None);
    }
    let names = Files::of(epoch);
    let Some(bytes) = read(remote, &names.list, MAX_LIST).await? else {
        return Ok(None);
    };

    let list =
        InvalidBlobs::decode(&bytes).map_err(|error| SourceError::Wrong(with_causes(&error)))?;
    if list.epoch() != epoch {
        let error = format!("its list of invalid blobs is for epoch {}", list.epoch());
        return Err(SourceError::Wrong(error));
    }

    let certificate = read(remote, &names.list_certificate, MAX_CERTIFICATE).await?;
    let signed = certificate.and_then(|certificate| signed(options, &list, &certificate));
    Ok(Some(FetchedInvalidBlobs { list, signed }))
}

impl Session<'_> {
    fn arrive(
        &self,
        candidate: &Candidate,
        metadata: Option<&BlobMetadata>,
        part: &Part,
    ) -> Result<Arrived, FetchError> {
        match metadata {
            Some(metadata) if self.serves_ranges(candidate)? => {
                self.arrive_by_rows(candidate, metadata, part)
            }
            _ => self.arrive_as_whole(candidate, metadata.map(BlobMetadata::length), part),
        }
    }

    /// Fetches a blob to the file at `path`, unless it is there already. Calls `finish` before the
    /// file is renamed into place.
    fn deliver<T>(
        &self,
        candidate: &Candidate,
        path: &Path,
        replace: Replace,
        finish: impl FnOnce(Arrived) -> Result<T, FetchError>,
    ) -> Result<(T, Vec<PublishWarning>), FetchError> {
        let metadata = self.metadata(candidate)?;
        if let Some(existing) = self.find_existing(candidate, metadata.as_ref(), path)? {
            return Ok((finish(existing)?, Vec::new()));
        }
        let part = Part::open(path, replace)?;
        let arrived = match self.arrive(candidate, metadata.as_ref(), &part) {
            Ok(arrived) => arrived,
            Err(error) => {
                // The next run continues with the bytes that have arrived.
                if self.progress.done() > 0 {
                    part.keep();
                }
                return Err(error);
            }
        };

        match finish(arrived) {
            Ok(finished) if self.options.keep_partial => {
                part.keep();
                Ok((finished, Vec::new()))
            }
            Ok(finished) => Ok((finished, part.commit()?)),
            // All bytes have arrived. They are of use to the next run, unless they are no snapshot.
            Err(error @ FetchError::Unsound { .. }) => Err(error),
            Err(error) => {
                part.keep();
                Err(error)
            }
        }
    }

    /// Looks whether the file at `path` is the blob already: an earlier run may have been killed
    /// after it had named the file.
    fn find_existing(
        &self,
        candidate: &Candidate,
        metadata: Option<&BlobMetadata>,
        path: &Path,
    ) -> Result<Option<Arrived>, FetchError> {
        let has_its_length = |existing: &fs::Metadata| {
            existing.is_file()
                && metadata.is_none_or(|metadata| metadata.length() == existing.len())
        };
        let Some(existing) = fs::metadata(path).ok().filter(has_its_length) else {
            return Ok(None);
        };
        // Unreadable counts as absent: replacing it will report the missing permission.
        let Ok(file) = File::open(path) else {
            return Ok(None);
        };
        let shards = metadata.map_or(candidate.shards, BlobMetadata::shards);
        let Identity::Expected(prefix) = self.identify(candidate, &file, shards, path)? else {
            return Ok(None);
        };
        let size = existing.len();
        let found = self.announce(candidate, &prefix, size, metadata.is_some())?;
        Ok(Some(Arrived {
            found,
            prefix,
            resumed: size,
            sources: Vec::new(),
        }))
    }

    /// Reads all of a proven blob as a snapshot.
    fn finish(&self, arrived: Arrived) -> Result<Fetched, FetchError> {
        self.enter("verifying", arrived.found.size);
        let reader = arrived.prefix.reader();
        let summary = match decode_versioned(reader, Hashing::FileAndContent, self.progress, |_| {})
        {
            Ok(summary) => summary,
            Err(error) if error.is_verdict() => {
                return Err(FetchError::unsound(arrived.found.blob_id, error));
            }
            Err(error) => return Err(io::Error::other(error).into()),
        };
        Ok(Fetched {
            found: arrived.found,
            summary: summary.base,
            marks: summary.marks,
            resumed: arrived.resumed,
            sources: arrived.sources,
            warnings: Vec::new(),
        })
    }
}

/// Reads a file, if the source has it.
async fn read(remote: &Remote, name: &str, limit: usize) -> Result<Option<Vec<u8>>, SourceError> {
    match remote.read(name, limit).await {
        // Some sites have a page in place of each file that is missing, and a bucket whose files
        // cannot be listed answers 403.
        Err(
            SourceError::Absent(_)
            | SourceError::WebPage { .. }
            | SourceError::Denied(_)
            | SourceError::Status { status: 403, .. },
        ) => Ok(None),
        read => read.map(Some),
    }
}

/// The weight of those who signed for `list`, if that is enough.
fn signed(options: &FetchOptions, list: &InvalidBlobs, certificate: &[u8]) -> Option<u16> {
    let Proof::Certificate {
        committees,
        threshold,
    } = &options.proof
    else {
        return None;
    };
    let mut committees = committees.iter();
    let committee = committees.find(|committee| committee.epoch() == list.epoch())?;
    let certificate = InvalidBlobsCertificate::from_json(certificate).ok()?;
    let tally = judge_invalid_blobs(committee, *threshold, &[certificate]).ok()?;
    let is_for_list = tally.statement == InvalidBlobsStatement::of(committee.network(), list);
    is_for_list.then_some(tally.weight)
}
