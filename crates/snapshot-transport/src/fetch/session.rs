//! The state and the operations that all steps of a snapshot download share.
//!
//! A fetch downloads a [`Candidate`], the blob that a proof names, from untrusted stores and
//! servers, which are called *sources* or *mirrors*. [`Session`] runs the requests under the
//! fetch's time limit, asks the sources about the blob, and checks the received bytes. A
//! [`RemoteBlob`] is the blob at one source, from which byte ranges are downloaded into the partial
//! file ([`Part`]).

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
use snapshot_format::{
    BlobId, Event as DecoderEvent, FormatVersion, Header, Item, VersionedDecoder,
};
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
use crate::remote::{Body, Remote, SourceError};

/// The number of bytes to read from a snapshot's start to be sure to get its header.
pub(super) const HEADER_LENGTH: u64 = 4096;

/// The state that all steps of a fetch share. The steps run their futures with [`Self::wait`],
/// which handles cancellation and the time limit.
pub(super) struct Session<'a> {
    pub(super) options: &'a FetchOptions,
    pub(super) progress: &'a Progress,
    pub(super) on_event: &'a dyn Fn(Event<'_>),
    pub(super) mirrors: Mirrors<'a>,
    runtime: Runtime,
    start: Instant,
}

/// The result of a download: a verified blob, or only its start if the caller wants just the
/// header.
pub(super) struct Arrived {
    pub(super) found: Found,
    /// Gives access to the verified bytes.
    pub(super) prefix: Prefix,
    /// Bytes that an earlier run had fetched.
    pub(super) resumed: u64,
    /// The names of the sources, and how many bytes each sent.
    pub(super) sources: Vec<(String, u64)>,
}

/// The result of comparing a file's blob ID with the expected blob ID.
pub(super) enum Identity {
    /// The IDs match. The verified file can be read through the [`Prefix`].
    Expected(Prefix),
    /// The file has this other blob ID.
    Other(BlobId),
}

/// How a source answered a request for a byte range.
#[derive(PartialEq, Eq)]
enum RangeSupport {
    Served,
    Ignored,
    /// The request failed for another reason.
    Unknown,
}

/// Why bytes did not get from a source into the partial file.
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

/// A blob at one source.
pub(super) struct RemoteBlob<'a> {
    mirrors: &'a Mirrors<'a>,
    /// The index of the source in `mirrors`.
    pub(super) source: usize,
    remote: &'a Remote,
    pub(super) name: String,
}

impl RemoteBlob<'_> {
    /// Asks for the blob, or a part of it.
    pub(super) async fn get(&self, range: Option<Range<u64>>) -> Result<Body, SourceError> {
        self.mirrors
            .request(self.source, self.remote, &self.name, range)
            .await
    }

    /// Downloads the bytes from `position` to `end` of a blob of `size` bytes into `part`. After
    /// each chunk, advances `position` and calls `on_bytes` with the length of the chunk.
    pub(super) async fn receive(
        &self,
        part: &Part,
        position: &Cell<u64>,
        end: u64,
        size: u64,
        on_bytes: impl Fn(u64),
    ) -> Result<(), TransferError> {
        // A cache may end its answer before `end`, where its own block ends. The loop then asks for
        // the rest.
        while position.get() < end {
            let mut body = self.get(Some(position.get()..end)).await?;
            let stated_size = body.part.file_length;
            let has_other_size = stated_size.is_some_and(|length| length != size);
            let has_no_new_bytes = body.part.range.end <= position.get();
            if has_other_size || has_no_new_bytes {
                return Err(body.wrong_length(size).into());
            }

            while let Some(bytes) = body.next().await? {
                part.write(&bytes, position.get())?;
                position.update(|position| position + bytes.len() as u64);
                on_bytes(bytes.len() as u64);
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
        // Enter the runtime, because network clients are bound to the runtime that creates them.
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

    /// Like [`Self::wait`], but for `work` that returns a `Result`, which is flattened.
    pub(super) fn wait_for_result<T, E: From<FetchError>>(
        &self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        self.wait(work)?
    }

    /// Begins the stage `name` of the progress display, with `total` bytes to process.
    pub(super) fn begin_stage(&self, name: &'static str, total: u64) {
        net::begin_stage(self.progress, name, total);
    }

    /// Whether to download the blob in byte ranges. This is false only if no source serves a test
    /// range, and at least one source is known to ignore ranges.
    pub(super) fn serves_ranges(&self, candidate: &Candidate) -> Result<bool, FetchError> {
        let ask = async |index: usize, _: &Remote| {
            let blob = self.remote_blob(candidate, index)?;
            if self.mirrors.mirrors[index].ignores_ranges.get() {
                return Ok(RangeSupport::Ignored);
            }
            // The range must not start at 0, which a server can answer with the entire file.
            match blob.get(Some(1..2)).await {
                Ok(_) => Ok(RangeSupport::Served),
                Err(SourceError::NoRanges(_)) => Ok(RangeSupport::Ignored),
                // Returning the error would retry this probe. Leave retries to the download, which
                // starts again without ranges if the source turns out to ignore them.
                Err(_) => Ok(RangeSupport::Unknown),
            }
        };
        let answers = self.wait(self.mirrors.ask_all(ask, |_| true))?;

        let answers: Vec<_> = answers.into_values().filter_map(Result::ok).collect();
        Ok(answers.contains(&RangeSupport::Served) || !answers.contains(&RangeSupport::Ignored))
    }

    /// The metadata of a blob, if a source has it.
    pub(super) fn metadata(
        &self,
        candidate: &Candidate,
    ) -> Result<Option<BlobMetadata>, FetchError> {
        let ask = async |index: usize, remote: &Remote| {
            if remote.has_only_blobs() {
                // Such a source has no metadata. Returning an error would cause useless retries.
                return Ok(None);
            }
            let name = &candidate.files(index)?.metadata;
            let bytes = remote.read(name, MAX_METADATA).await?;
            // Ignore metadata in a newer format. The blob can still be verified as a whole.
            if BlobMetadata::newer_version(&bytes, candidate.blob_id).is_some() {
                return Ok(None);
            }
            match BlobMetadata::from_bytes(&bytes, candidate.blob_id) {
                Ok(metadata) => Ok(Some(metadata)),
                Err(error) => Err(SourceError::Wrong(error.to_string())),
            }
        };

        let mut metadata = None;
        for (index, answer) in self.wait(self.mirrors.ask_all(ask, Option::is_some))? {
            match answer {
                Ok(Some(answer)) => metadata = Some(answer),
                Err(error) if error.is_wrong() => self.mirrors.give_up_on(index, error),
                // Other sources may have the metadata, and the blob can be fetched without it.
                _ => {}
            }
        }
        Ok(metadata)
    }

    /// The blob of `candidate` at one source. Fails if the fetch has given up on the source, or if
    /// the source does not have the blob.
    pub(super) fn remote_blob(
        &self,
        candidate: &Candidate,
        source: usize,
    ) -> Result<RemoteBlob<'_>, SourceError> {
        let remote = self.mirrors.get(source);
        let remote = remote.ok_or_else(|| candidate.absent())?;
        let name = remote.name_of(&candidate.files(source)?.snapshot, candidate.blob_id);
        Ok(RemoteBlob {
            mirrors: &self.mirrors,
            source,
            remote,
            name,
        })
    }

    /// Describes a snapshot of `size` bytes by the verified header in `prefix`. Fails if the
    /// snapshot is unusable. `by_rows` says whether the blob can be verified piece by piece during
    /// its download.
    pub(super) fn describe(
        &self,
        candidate: &Candidate,
        prefix: &Prefix,
        size: u64,
        by_rows: bool,
    ) -> Result<Found, FetchError> {
        let mut beginning = Vec::new();
        prefix
            .reader()
            .take(HEADER_LENGTH)
            .read_to_end(&mut beginning)?;
        let header = decode_header(&beginning)
            .map_err(|error| FetchError::unsound(candidate.blob_id, error))?;
        candidate.check_header(&header, self.options)?;
        Ok(candidate.found(size, header, by_rows))
    }

    /// Like [`Self::describe`], but also reports the snapshot to the caller with [`Event::Found`].
    pub(super) fn announce(
        &self,
        candidate: &Candidate,
        prefix: &Prefix,
        size: u64,
        by_rows: bool,
    ) -> Result<Found, FetchError> {
        let found = &self.describe(candidate, prefix, size, by_rows)?;
        (self.on_event)(Event::Found { found, prefix });
        Ok(*found)
    }

    /// Computes the blob ID of `file`, and compares it with the candidate's ID. Temporary files are
    /// created next to `path`.
    pub(super) fn identify(
        &self,
        candidate: &Candidate,
        file: &File,
        shards: ShardCount,
        path: &Path,
    ) -> Result<Identity, FetchError> {
        self.begin_stage("verifying", 0);
        // The prefix records checksums of the file. Create it before the verification, so that its
        // readers detect any later change to the file.
        let prefix = Prefix::of_whole(file)?;

        let threads = thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        let scratch = filesystem::parent(path);
        let metadata = encode_blob(file, shards, scratch, threads, self.progress);
        let actual_id = metadata.map_err(io::Error::other)?.blob_id();
        if actual_id != candidate.blob_id {
            return Ok(Identity::Other(actual_id));
        }
        Ok(Identity::Expected(prefix))
    }
}

/// Reads the header and the format version at the beginning of a snapshot.
pub(super) fn decode_header(beginning: &[u8]) -> Result<(Header, FormatVersion), ReadError> {
    let mut header = None;
    let mut decoder = VersionedDecoder::new();
    let mut version = FormatVersion::V1;
    let pushed = decoder.push(beginning, |item| match item {
        Item::Version(found) => version = found,
        Item::Event(DecoderEvent::Header(found)) => header = Some(*found),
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
