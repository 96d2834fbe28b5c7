//! What fetching by rows and fetching as a whole share: waiting with a time limit, asking sources
//! for a blob, and reading what arrived.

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
    BlobId, Epoch, Event as Element, FormatVersion, Header, Item, VersionedDecoder,
};
use snapshot_trust::{BlobMetadata, Committee, ShardCount};
use tokio::runtime::Runtime;
use tokio::task::yield_now;

use super::interface::{Event, FetchError, FetchOptions, Found, Proof, Refusal, are_permanent};
use super::mirrors::Mirrors;
use super::part::Part;
use super::prefix::Prefix;
use super::select::Candidate;
use crate::catalog::MAX_METADATA;
use crate::net;
use crate::remote::{Body, Remote, SourceError};

/// Bytes at the beginning of a snapshot that contain its header.
pub(super) const HEADER_LENGTH: u64 = 4096;

/// The number of certified snapshots that are tried. The chain keeps a year of them.
const MAX_CERTIFIED: usize = 10;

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
            let is_other = body.part.length.is_some_and(|length| length != size);
            if is_other || body.part.range.end <= position.get() {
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

    /// Begins a stage that counts bytes.
    pub(super) fn enter(&self, name: &'static str, total: u64) {
        net::enter(self.progress, name, total);
    }

    /// Calls `deliver` with one snapshot after another, the newest first, until one is delivered.
    /// [`FetchError::Unfit`] says that this snapshot will not do, but another one may.
    pub(super) fn with_best<T>(
        &self,
        deliver: impl Fn(&Candidate) -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        self.enter("asking", 0);
        self.require_source()?;
        let (options, mirrors) = (self.options, &self.mirrors);
        let deliver = |candidate: &Candidate| self.despite_caches(|| deliver(candidate));
        match &options.proof {
            Proof::BlobId { blob_id, shards } if options.certified.is_empty() => {
                deliver(&self.wait(mirrors.locate(*blob_id, *shards))??)
            }
            Proof::BlobId { shards, .. } => {
                let newest_first = options.certified.iter().copied().rev();
                let accepted = newest_first.filter(|(epoch, _)| options.accepts(*epoch));
                self.first_delivered(accepted.take(MAX_CERTIFIED), |epoch, blob_id| {
                    deliver(&self.wait(mirrors.locate_certified(epoch, blob_id, *shards))??)
                })
            }
            Proof::Certificate {
                committees,
                threshold,
            } => {
                let choices = self.wait(mirrors.choices(committees))?;
                self.require_source()?;
                if choices.is_empty() {
                    return Err(self.nothing_to_choose(committees));
                }
                self.first_delivered(choices.into_iter(), |epoch, committee| {
                    let proven = self.wait(mirrors.prove(epoch, committee, *threshold))?;
                    deliver(&proven.map_err(FetchError::Unfit)?)
                })
            }
        }
    }

    /// Calls `deliver`, and calls it again if it may have failed because of a cache: after a
    /// repair, a store has another snapshot under the same name.
    fn despite_caches<T>(
        &self,
        deliver: impl Fn() -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let blames_sources = |result: &Result<T, FetchError>| {
            matches!(
                result,
                Err(FetchError::Sources { .. } | FetchError::Unfit(Refusal::Sources(_)))
            )
        };
        let first = deliver();
        if !blames_sources(&first) {
            return first;
        }
        match self.mirrors.retry_past_caches(deliver) {
            Some(second) if !blames_sources(&second) => second,
            // Only the first error has the failures of all sources.
            _ => first,
        }
    }

    /// Tries `choices` in order, and reports each epoch whose snapshot is unusable.
    fn first_delivered<C, T>(
        &self,
        choices: impl Iterator<Item = (Epoch, C)>,
        deliver: impl Fn(Epoch, C) -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let mut refused = Vec::new();
        for (epoch, choice) in choices {
            let delivered = deliver(epoch, choice);
            let Err(FetchError::Unfit(reason)) = delivered else {
                return delivered;
            };
            (self.on_event)(Event::Refused {
                epoch,
                reason: &reason,
            });
            refused.push((epoch, reason));
            if !self.options.fallback {
                break;
            }
            self.mirrors.readmit_all();
        }
        Err(if refused.is_empty() {
            FetchError::NotCertified
        } else {
            FetchError::Refused(refused)
        })
    }

    /// Says why there is no snapshot to choose: no committee is of the wanted epoch, or no source
    /// has a wanted one.
    fn nothing_to_choose(&self, committees: &[Committee]) -> FetchError {
        let options = self.options;
        let wanted = options.epoch.or(options.min_epoch).or(options.max_epoch);
        let given = committees.iter().map(Committee::epoch).max();
        match (given, wanted) {
            (Some(given), Some(wanted)) if committees.iter().all(|it| it.epoch() != wanted) => {
                FetchError::OtherCommittee { given, wanted }
            }
            _ => self.nothing(),
        }
    }

    fn nothing(&self) -> FetchError {
        let sources = self.mirrors.failures();
        FetchError::Nothing { sources }
    }

    /// Fails if every source was given up: nobody can say then whether there is a certificate.
    fn require_source(&self) -> Result<(), FetchError> {
        let all_are_lost = (0..self.mirrors.len()).all(|index| self.mirrors.get(index).is_none());
        if all_are_lost {
            return Err(self.nothing());
        }
        Ok(())
    }

    /// Whether any source may send a range of the blob.
    pub(super) fn serves_ranges(&self, candidate: &Candidate) -> Result<bool, FetchError> {
        let ask = async |index: usize, _: &Remote| {
            let answer = self.place(candidate, index)?.get(Some(1..2)).await;
            // Other errors show again when the blob is fetched.
            Ok(!matches!(answer, Err(SourceError::NoRanges(_))))
        };
        let answers = self.wait(self.mirrors.ask(ask, |serves| *serves))?;
        let answers: Vec<bool> = answers.into_values().flatten().collect();
        Ok(answers.is_empty() || answers.contains(&true))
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
            let metadata = BlobMetadata::from_bytes(&bytes, candidate.blob_id).map(Some);
            metadata.map_err(|error| SourceError::Wrong(error.to_string()))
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
    /// snapshot is unusable.
    pub(super) fn describe(
        &self,
        candidate: &Candidate,
        prefix: &Prefix,
        size: u64,
        rows: bool,
    ) -> Result<Found, FetchError> {
        let mut beginning = Vec::new();
        (prefix.reader().take(HEADER_LENGTH)).read_to_end(&mut beginning)?;
        let header = header_in(&beginning);
        let header = header.map_err(|error| FetchError::unsound(candidate.blob_id, error))?;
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

/// Decides what follows when no source delivered a snapshot. A certified one that is damaged at
/// every source is refused, so that an older one is tried. If a source was only out of reach, the
/// fetch fails, and can be continued later.
pub(super) fn refuse_if_damaged(candidate: &Candidate, error: FetchError) -> FetchError {
    match error {
        FetchError::Sources { sources, .. }
            if candidate.is_certified() && are_permanent(&sources) =>
        {
            FetchError::Unfit(Refusal::Sources(sources))
        }
        error => error,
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
    if let Some(header) = header {
        return Ok((header, version));
    }
    pushed?;
    // Without a header, `end` fails and says what is wrong.
    Ok((decoder.end()?.header, version))
}
