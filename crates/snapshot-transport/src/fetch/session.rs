//! The state and the operations that all steps of a fetch share.
//!
//! [`Session`] runs the requests under the fetch's time limit, asks the sources about a blob, and
//! identifies the bytes that were received. A [`Place`] is one blob at one source, from which
//! ranges are received.

use std::cell::Cell;
use std::fs::File;
use std::future::Future;
use std::io::{self, Read as _};
use std::num::NonZeroUsize;
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::Instant;

use snapshot_file::publish::PublishError;
use snapshot_file::{Progress, ReadError, encode_blob, filesystem};
use snapshot_format::{BlobId, Event as Element, FormatVersion, Header, Item, VersionedDecoder};
use snapshot_trust::{BlobMetadata, ShardCount};
use tokio::runtime::Runtime;
use tokio::task::yield_now;

use super::interface::{Event, FetchError, FetchOptions, Found};
use super::mirrors::Mirrors;
use super::part::Part;
use super::prefix::Prefix;
use super::select::Candidate;
use crate::catalog::MAX_METADATA;
use crate::net;
use crate::remote::{Asked, Body, Remote, SourceError};

/// Bytes at the beginning of a snapshot that contain its header.
pub(super) const HEADER_LENGTH: u64 = 4096;

/// The state that all steps of a fetch share. They wait through it, and so can be cancelled and
/// have a time limit.
pub(super) struct Session<'a> {
    pub(super) options: &'a FetchOptions,
    pub(super) progress: &'a Progress,
    pub(super) on_event: &'a dyn Fn(Event<'_>),
    pub(super) mirrors: Mirrors<'a>,
    runtime: Runtime,
    start: Instant,
}

/// A blob that was fetched and proven, or its beginning.
pub(super) struct Arrived {
    pub(super) found: Found,
    pub(super) prefix: Prefix,
    /// Bytes that an earlier run had fetched.
    pub(super) resumed: u64,
    /// The names of the sources, and how many bytes each sent.
    pub(super) sources: Vec<(String, u64)>,
}

/// Which blob a file is.
pub(super) enum Identity {
    /// The candidate, whose bytes can now be read.
    Expected(Prefix),
    Other(BlobId),
}

/// Why bytes did not get from a source into the unfinished file.
pub(super) enum TransferError {
    /// The source failed. A retry, or another source, may succeed.
    Source(SourceError),
    /// This machine failed, or the caller has ended the fetch.
    Local(FetchError),
}

impl From<SourceError> for TransferError {
    fn from(error: SourceError) -> Self {
        Self::Source(error)
    }
}

impl From<FetchError> for TransferError {
    fn from(error: FetchError) -> Self {
        Self::Local(error)
    }
}

impl From<PublishError> for TransferError {
    fn from(error: PublishError) -> Self {
        Self::Local(error.into())
    }
}

impl From<io::Error> for TransferError {
    fn from(error: io::Error) -> Self {
        Self::Local(error.into())
    }
}

/// Where a source has a blob.
pub(super) struct Place<'a> {
    mirrors: &'a Mirrors<'a>,
    pub(super) source: usize,
    remote: &'a Remote,
    pub(super) name: String,
}

impl Place<'_> {
    /// Asks for the blob, or a part of it.
    pub(super) async fn get(&self, range: Option<Range<u64>>) -> Result<Body, SourceError> {
        self.mirrors
            .request(self.source, self.remote, &self.name, range)
            .await
    }

    /// Fetches the bytes from `position` to `end` of a blob of `size` bytes into the unfinished
    /// file. `position` moves on as they arrive, and `count` is told how many.
    pub(super) async fn receive(
        &self,
        part: &Part,
        position: &Cell<u64>,
        end: u64,
        size: u64,
        count: impl Fn(u64),
    ) -> Result<(), TransferError> {
        // A cache may end its answer before `end`, where its own block ends. The loop then asks for
        // the rest.
        while position.get() < end {
            let mut body = self.get(Some(position.get()..end)).await?;
            let has_other_size = body.part.length.is_some_and(|length| length != size);
            let has_no_new_bytes = body.part.range.end <= position.get();
            if has_other_size || has_no_new_bytes {
                return Err(body.wrong_length(size).into());
            }

            while let Some(bytes) = body.next().await? {
                part.write(&bytes, position.get())?;
                position.update(|position| position + bytes.len() as u64);
                count(bytes.len() as u64);
                // Reading a local source never waits, so other sources would get no turn.
                yield_now().await;
            }
        }
        Ok(())
    }
}

impl<'a> Session<'a> {
    pub(super) fn new(
        options: &'a FetchOptions,
        progress: &'a Progress,
        on_event: &'a dyn Fn(Event<'_>),
    ) -> Result<Self, FetchError> {
        if options.sources.is_empty() {
            return Err(FetchError::NoSource);
        }
        let runtime = net::runtime()?;
        // Clients belong to the runtime that they are made in.
        let entered = runtime.enter();
        let mirrors = Mirrors::open(options, on_event);
        drop(entered);
        Ok(Self {
            options,
            progress,
            on_event,
            mirrors,
            runtime,
            start: Instant::now(),
        })
    }

    /// Waits for `work`, until the time is up or the caller cancels.
    pub(super) fn wait<T>(&self, work: impl Future<Output = T>) -> Result<T, FetchError> {
        let check = || {
            self.progress.check()?;
            match self.options.timeout {
                Some(after) if self.start.elapsed() >= after => Err(FetchError::Timeout {
                    after,
                    verified: self.progress.done(),
                    size: self.progress.total(),
                }),
                _ => Ok(()),
            }
        };
        self.runtime.block_on(net::wait(work, check))
    }

    /// As [`Self::wait`], for work that can fail too.
    pub(super) fn wait_for_result<T, E: From<FetchError>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.wait(work)?
    }

    /// Begins a stage that counts bytes.
    pub(super) fn enter(&self, name: &'static str, total: u64) {
        net::enter(self.progress, name, total);
    }

    /// Whether any source may send a range of the blob.
    pub(super) fn serves_ranges(&self, candidate: &Candidate) -> Result<bool, FetchError> {
        let ask = async |index: usize, _: &Remote| {
            let place = self.place(candidate, index)?;
            if self.mirrors.mirrors[index].ignores_ranges.get() {
                return Ok(Err(SourceError::NoRanges(Asked::file(place.name))));
            }
            // The range must not start at 0, which a server can answer with the entire file.
            let answer = place.get(Some(1..2)).await;
            // Any error is an answer, so that only the download retries it. If the source then
            // ignores ranges, it gets a second try.
            Ok(answer.map(drop))
        };
        let answers = self.wait(self.mirrors.ask(ask, |_| true))?;

        // Sources that failed say nothing about ranges.
        let answers: Vec<_> = answers.into_values().filter_map(Result::ok).collect();
        let ignores_ranges = |answer| matches!(answer, &Err(SourceError::NoRanges(_)));
        Ok(answers.iter().any(Result::is_ok) || !answers.iter().any(ignores_ranges))
    }

    /// The metadata of a blob, if a source has it.
    pub(super) fn metadata(
        &self,
        candidate: &Candidate,
    ) -> Result<Option<BlobMetadata>, FetchError> {
        let ask = async |index: usize, remote: &Remote| {
            if remote.has_only_blobs() {
                // An error would be retried, after a pause.
                return Ok(None);
            }
            let name = &candidate.files(index)?.metadata;
            let bytes = remote.read(name, MAX_METADATA).await?;
            // The blob can be verified without metadata that this release cannot read.
            if BlobMetadata::newer_version(&bytes, candidate.blob_id).is_some() {
                return Ok(None);
            }
            match BlobMetadata::from_bytes(&bytes, candidate.blob_id) {
                Ok(metadata) => Ok(Some(metadata)),
                Err(error) => Err(SourceError::Wrong(error.to_string())),
            }
        };

        let mut metadata = None;
        for (index, answer) in self.wait(self.mirrors.ask(ask, Option::is_some))? {
            match answer {
                Ok(Some(answer)) => metadata = Some(answer),
                Err(error) if error.is_wrong() => self.mirrors.lose(index, error),
                // Other sources may have the metadata, and the blob can be fetched without it.
                _ => {}
            }
        }
        Ok(metadata)
    }

    /// Where a source has a blob. Fails if it was given up, or does not have the blob.
    pub(super) fn place(
        &self,
        candidate: &Candidate,
        source: usize,
    ) -> Result<Place<'_>, SourceError> {
        let remote = self.mirrors.get(source);
        let remote = remote.ok_or_else(|| candidate.absent())?;
        let name = remote.name_of(&candidate.files(source)?.snapshot, candidate.blob_id);
        Ok(Place {
            mirrors: &self.mirrors,
            source,
            remote,
            name,
        })
    }

    /// Describes a snapshot of `size` bytes by the verified header in `prefix`. Fails if the
    /// snapshot is unusable. `rows` becomes [`Found::rows`].
    pub(super) fn describe(
        &self,
        candidate: &Candidate,
        prefix: &Prefix,
        size: u64,
        rows: bool,
    ) -> Result<Found, FetchError> {
        let mut beginning = Vec::new();
        prefix
            .reader()
            .take(HEADER_LENGTH)
            .read_to_end(&mut beginning)?;
        let header =
            header_in(&beginning).map_err(|error| FetchError::unsound(candidate.blob_id, error))?;
        candidate.check(&header, self.options)?;
        Ok(candidate.found(size, header, rows))
    }

    /// As [`Self::describe`], and reports the snapshot to the caller.
    pub(super) fn announce(
        &self,
        candidate: &Candidate,
        prefix: &Prefix,
        size: u64,
        rows: bool,
    ) -> Result<Found, FetchError> {
        let found = &self.describe(candidate, prefix, size, rows)?;
        (self.on_event)(Event::Found { found, prefix });
        Ok(*found)
    }

    /// Computes the blob ID of `file`, with temporary files next to `path`.
    pub(super) fn identify(
        &self,
        candidate: &Candidate,
        file: &File,
        shards: ShardCount,
        path: &Path,
    ) -> Result<Identity, FetchError> {
        self.enter("verifying", 0);
        // The checksums are taken first, so that they notice any change after the verification.
        let prefix = Prefix::of_whole(file)?;

        let threads = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        let scratch = filesystem::parent(path);
        let metadata = encode_blob(file, shards, scratch, threads, self.progress);
        let got = metadata.map_err(io::Error::other)?.blob_id();
        if got != candidate.blob_id {
            return Ok(Identity::Other(got));
        }
        Ok(Identity::Expected(prefix))
    }
}

/// Reads the header and the format version at the beginning of a snapshot.
pub(super) fn header_in(beginning: &[u8]) -> Result<(Header, FormatVersion), ReadError> {
    let mut header = None;
    let mut decoder = VersionedDecoder::new();
    let mut version = FormatVersion::V1;
    let pushed = decoder.push(beginning, |item| match item {
        Item::Version(found) => version = found,
        Item::Event(Element::Header(found)) => header = Some(*found),
        _ => {}
    });
    // An error after the header does not matter here.
    if let Some(header) = header {
        return Ok((header, version));
    }

    pushed?;
    // Without a header, `end` fails and says what is wrong.
    Ok((decoder.end()?.header, version))
}
