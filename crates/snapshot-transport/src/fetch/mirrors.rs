//! Sends requests to the sources of a snapshot download, retries failed requests, and gives up on
//! sources that keep failing.
//!
//! A *source*, or *mirror*, is an untrusted store or aggregator. A store names its files by epoch,
//! and lists them in its *catalog*. An *aggregator* is a Walrus HTTP server that serves blobs by
//! ID, and must rebuild a blob from its slivers unless the blob is cached.
//!
//! A source is identified by its index in [`FetchOptions::sources`]. Once the fetch gives up on a
//! source, that source is *lost*. It gets no requests until it is *readmitted* in one of three
//! ways:
//!
//! - [`Mirrors::retry_bypassing_caches`], if an HTTP cache may have served an outdated file.
//! - [`Mirrors::retry_alone`], if the requests may not have suited the source. The answers of one
//!   source can decide which file name all sources are asked for, and whether in byte ranges.
//! - [`Mirrors::readmit_for_older`], when the fetch falls back to an older snapshot.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::pending;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{Stream, StreamExt as _};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::interface::{Event, FetchOptions, SourceFailure};
use crate::location::Location;
use crate::net;
use crate::remote::{Body, Remote, Role, SourceError, is_aggregator_path};
use crate::secrets::Secrets;

/// The upper limit on the pause that a source can request with `Retry-After`.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

/// The number of retries for a missing file, whose upload may be in progress.
const ABSENT_RETRIES: u32 = 2;

/// The number of retries for an unreachable or silent source, whose server may be starting.
const UNREACHABLE_RETRIES: u32 = 1;

/// The time within which a working source starts to answer. An aggregator that rebuilds a blob may
/// take longer.
pub(super) const MAX_NORMAL_LATENCY: Duration = Duration::from_secs(5);

/// How long to wait for the other sources once one source has given a sufficient answer.
const GRACE_PERIOD: Duration = Duration::from_secs(1);

/// The byte range of a blob that is requested to find out whether a source is an aggregator.
pub(super) const AGGREGATOR_PROBE: Range<u64> = 0..1;

/// All sources of a fetch.
pub(super) struct Mirrors<'a> {
    pub(super) mirrors: Vec<Mirror>,
    pub(super) options: &'a FetchOptions,
    on_event: &'a dyn Fn(Event<'_>),
    /// Suppresses [`Event::Lost`] while sources that were already reported as lost are retried.
    is_retrying: Cell<bool>,
}

/// One source, and what the fetch has learned about it.
#[derive(Default)]
pub(super) struct Mirror {
    name: String,
    /// The client for the source, or `None` if the source could not be opened.
    remote: Option<Remote>,
    is_lost: Cell<bool>,
    /// What the source may still deliver, judging by its last failure.
    next_attempt: Cell<NextAttempt>,
    pub(super) catalog: Cell<CatalogState>,
    /// Whether the source has a catalog that does not list the wanted blob. A later run is then not
    /// expected to get the blob from this source, even if its failure is temporary.
    pub(super) catalog_lacks_blob: Cell<bool>,
    /// Whether the source is an aggregator that took longer than [`MAX_NORMAL_LATENCY`] to answer,
    /// which suggests that it has not cached the blob yet.
    pub(super) is_cold: Cell<bool>,
    /// Whether a download has failed because the source ignored the requested byte range.
    pub(super) ignores_ranges: Cell<bool>,
    /// Whether the source sent an unexpected file, which may be an outdated copy from a cache.
    is_suspected_stale: Cell<bool>,
    /// Why the source was lost. [`Mirrors::failures`] takes the value.
    failure: RefCell<Option<SourceFailure>>,
}

/// The result of requesting a source's catalog.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum CatalogState {
    #[default]
    Unknown,
    Read,
    Absent,
}

/// The next attempt that is worth making with a source after it has failed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum NextAttempt {
    /// Ask for an older snapshot, because the source has no intact copy of this snapshot. This is
    /// also the state of a source that has not failed.
    #[default]
    OlderSnapshot,
    /// Ask for the same snapshot with [`Mirrors::retry_alone`], and then for an older snapshot.
    RetryAlone,
    /// Ask for the same snapshot in a later run, because the failure may be temporary. Do not fall
    /// back to an older snapshot from this source.
    RetryInLaterRun,
}

impl Mirror {
    fn next_attempt_after(&self, reason: &SourceError) -> NextAttempt {
        // Failures of a local directory are not temporary. But a directory without a catalog may
        // have the blob under another name than the one that was requested.
        if matches!(self.remote, Some(Remote::Directory(_))) {
            if self.catalog.get() == CatalogState::Absent {
                return NextAttempt::RetryAlone;
            }
            return NextAttempt::OlderSnapshot;
        }

        let may_be_temporary = reason.may_succeed_in_later_run();
        if may_be_temporary && !self.catalog_lacks_blob.get() {
            return NextAttempt::RetryInLaterRun;
        }

        let lacks_snapshot = match reason {
            // A missing file is conclusive only if the source's catalog was read. Otherwise the
            // file name was a guess.
            SourceError::Absent(_) => self.catalog.get() == CatalogState::Read,
            // The source's file is truncated.
            SourceError::Partial { .. } => true,
            reason => reason.is_wrong(),
        };
        if lacks_snapshot {
            NextAttempt::OlderSnapshot
        } else {
            NextAttempt::RetryAlone
        }
    }

    fn may_deliver_older(&self) -> bool {
        self.remote.is_some() && self.next_attempt.get() != NextAttempt::RetryInLaterRun
    }

    /// Opens a source. If that fails, the source is reported as lost.
    fn open(location: &Location, role: Role, on_event: &dyn Fn(Event<'_>)) -> Self {
        let mut mirror = Self {
            name: location.to_string(),
            ..Self::default()
        };
        match Remote::open(location, role) {
            Ok(remote) => mirror.remote = Some(remote),
            Err(reason) => {
                let source_name = mirror.name.clone();
                let failure = SourceFailure {
                    source_name,
                    reason,
                };
                on_event(Event::Lost(&failure));
                mirror.failure.replace(Some(failure));
            }
        }
        mirror
    }
}

impl<'a> Mirrors<'a> {
    pub(super) fn open(options: &'a FetchOptions, on_event: &'a dyn Fn(Event<'_>)) -> Self {
        let mirrors = options
            .sources
            .iter()
            .map(|location| Mirror::open(location, options.role, on_event));
        Self {
            mirrors: mirrors.collect(),
            options,
            on_event,
            is_retrying: Cell::new(false),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.mirrors.len()
    }

    pub(super) fn name(&self, index: usize) -> &str {
        &self.mirrors[index].name
    }

    /// The client for a source, or `None` if the source is lost.
    pub(super) fn get(&self, index: usize) -> Option<&Remote> {
        let mirror = &self.mirrors[index];
        if mirror.is_lost.get() {
            return None;
        }
        mirror.remote.as_ref()
    }

    /// Marks a source as lost, and reports that to the caller. Does nothing if it is already lost.
    pub(super) fn give_up_on(&self, index: usize, reason: SourceError) {
        if self.get(index).is_none() {
            return;
        }
        if reason.may_be_earlier_file() {
            self.suspect_stale_cache(index);
        }

        let failure = self.record_failure(index, reason);
        if !self.is_retrying.get() {
            (self.on_event)(Event::Lost(&failure));
        }
        let mirror = &self.mirrors[index];
        mirror.is_lost.set(true);
        mirror.failure.replace(Some(failure));
    }

    /// Records what a failure means for later attempts, without giving up on the source. Returns
    /// `reason` with the source's name.
    pub(super) fn record_failure(&self, index: usize, reason: SourceError) -> SourceFailure {
        let mirror = &self.mirrors[index];
        mirror.next_attempt.set(mirror.next_attempt_after(&reason));
        if matches!(reason, SourceError::NoRanges(_)) {
            mirror.ignores_ranges.set(true);
        }
        self.source_failure(index, reason)
    }

    /// Records that a source sent an unexpected file, if an HTTP cache could be the cause.
    pub(super) fn suspect_stale_cache(&self, index: usize) {
        let may_be_stale = self.get(index).is_some_and(Remote::may_be_stale);
        self.mirrors[index].is_suspected_stale.set(may_be_stale);
    }

    /// Readmits the sources that may be behind a stale cache, and calls `retry` while their
    /// requests bypass caches. Returns `None` if there is no such source.
    pub(super) fn retry_bypassing_caches<T>(&self, retry: impl FnOnce() -> T) -> Option<T> {
        let mut suspects = Vec::new();
        for mirror in &self.mirrors {
            if mirror.is_suspected_stale.take() {
                mirror.is_lost.set(false);
                if let Some(remote) = &mirror.remote {
                    suspects.push(remote);
                }
            }
        }
        if suspects.is_empty() {
            return None;
        }

        let bypass_caches = |bypasses| {
            for remote in &suspects {
                remote.bypass_caches(bypasses);
            }
        };
        bypass_caches(true);
        let result = self.without_loss_events(retry);
        bypass_caches(false);
        Some(result)
    }

    /// The sources for which [`Self::retry_alone`] may succeed.
    pub(super) fn worth_asking_alone(&self) -> Vec<usize> {
        // If there is only one source, a retry would repeat the same requests. The exception is a
        // source that turned out to ignore ranges: it would now be asked for the entire file.
        if let [only] = &self.mirrors[..]
            && !only.ignores_ranges.get()
        {
            return Vec::new();
        }
        (0..self.len())
            .filter(|index| self.mirrors[*index].next_attempt.get() == NextAttempt::RetryAlone)
            .collect()
    }

    /// Calls `retry`, whose requests go only to the source `index`.
    pub(super) fn retry_alone<T>(&self, index: usize, retry: impl FnOnce() -> T) -> T {
        for (other, mirror) in self.mirrors.iter().enumerate() {
            mirror.is_lost.set(other != index);
            mirror.is_suspected_stale.set(false);
        }
        self.without_loss_events(retry)
    }

    /// Calls `retry` without reporting lost sources, because they were reported the first time.
    fn without_loss_events<T>(&self, retry: impl FnOnce() -> T) -> T {
        let was_retrying = self.is_retrying.replace(true);
        let result = retry();
        self.is_retrying.set(was_retrying);
        result
    }

    pub(super) fn has_source_for_older(&self) -> bool {
        self.mirrors.iter().any(Mirror::may_deliver_older)
    }

    /// Readmits the sources that may deliver an older snapshot. That includes a source that sent a
    /// corrupt file: its other files may be intact, and every download is verified.
    pub(super) fn readmit_for_older(&self) {
        for mirror in &self.mirrors {
            let is_readmitted = mirror.may_deliver_older();
            mirror.is_lost.set(!is_readmitted);
            mirror.is_suspected_stale.set(false);
            if is_readmitted {
                mirror.next_attempt.set(NextAttempt::default());
            }
        }
    }

    /// Takes the reasons why sources were lost. A later call does not return them again.
    pub(super) fn failures(&self) -> Vec<SourceFailure> {
        self.mirrors
            .iter()
            .filter_map(|mirror| mirror.failure.take())
            .collect()
    }

    /// Asks a source for a snapshot or a part of it, and reports an aggregator that takes long.
    pub(super) async fn request(
        &self,
        index: usize,
        remote: &Remote,
        name: &str,
        range: Option<Range<u64>>,
    ) -> Result<Body, SourceError> {
        let mut answer = pin!(remote.get(name, range));
        if let Ok(answer) = timeout(net::scaled(MAX_NORMAL_LATENCY), &mut answer).await {
            return answer;
        }

        let mirror = &self.mirrors[index];
        let is_aggregator = is_aggregator_path(name);
        if is_aggregator && !mirror.is_cold.get() {
            mirror.is_cold.set(true);
            let source_name = self.name(index);
            (self.on_event)(Event::Waiting { source_name });
        }
        answer.await
    }

    /// Does `work` with a source, and repeats it as often as [`Backoff`] allows.
    pub(super) async fn with_retries<T>(
        &self,
        index: usize,
        work: impl AsyncFn() -> Result<T, SourceError>,
    ) -> Result<T, SourceError> {
        let mut backoff = self.backoff();
        loop {
            match work().await {
                Ok(done) => return Ok(done),
                Err(error) => self.pause(index, &mut backoff, error).await?,
            }
        }
    }

    /// Sleeps before the retry of a request that failed with `reason`, and reports the delay if the
    /// failure is transient. Returns `reason` as the error if `backoff` allows no retry.
    pub(super) async fn pause(
        &self,
        index: usize,
        backoff: &mut Backoff,
        reason: SourceError,
    ) -> Result<(), SourceError> {
        let Some(pause) = backoff.next_pause(&reason) else {
            return Err(reason);
        };
        if reason.is_transient() {
            (self.on_event)(Event::Delayed(&self.source_failure(index, reason)));
        }
        sleep(pause).await;
        Ok(())
    }

    /// Calls `ask` concurrently, and with retries, for all sources that are not lost. Once an
    /// answer satisfies `is_enough`, the other sources have [`GRACE_PERIOD`] left to answer.
    ///
    /// Returns the answers by source index. An unreachable or silent source is marked as lost, and
    /// has no entry.
    pub(super) async fn ask_all<T>(
        &self,
        ask: impl AsyncFn(usize, &Remote) -> Result<T, SourceError>,
        is_enough: impl Fn(&T) -> bool,
    ) -> BTreeMap<usize, Result<T, SourceError>> {
        self.ask_all_until(ask, is_enough, pending()).await
    }

    /// Like [`Self::ask_all`], but when `stop` completes, gives up on the sources that have not
    /// answered yet.
    pub(super) async fn ask_all_until<T>(
        &self,
        ask: impl AsyncFn(usize, &Remote) -> Result<T, SourceError>,
        is_enough: impl Fn(&T) -> bool,
        stop: impl Future<Output = ()>,
    ) -> BTreeMap<usize, Result<T, SourceError>> {
        let ask = &ask;
        let waiting: FuturesUnordered<_> = (0..self.len())
            .filter_map(|index| Some((index, self.get(index)?)))
            .map(|(index, remote)| async move {
                let work = async || ask(index, remote).await;
                (index, self.with_retries(index, work).await)
            })
            .collect();
        // The stream of answers ends early when `stop` does.
        let is_stopped = Cell::new(false);
        let mut waiting = pin!(waiting.take_until(async {
            stop.await;
            is_stopped.set(true);
        }));

        let mut answers = BTreeMap::new();
        let mut deadline = None;
        while let Some((index, answer)) = next_before(deadline, &mut waiting).await {
            if deadline.is_none() && answer.as_ref().is_ok_and(&is_enough) {
                deadline = Some(Instant::now() + GRACE_PERIOD);
            }
            if let Err(error @ (SourceError::Unreachable(_) | SourceError::Silent(_))) = answer {
                // Every other request to this source would fail in the same way.
                self.give_up_on(index, error);
            } else {
                answers.insert(index, answer);
            }
        }

        if is_stopped.get() {
            for index in (0..self.len()).filter(|index| !answers.contains_key(index)) {
                self.give_up_on(index, SourceError::Slow);
            }
        }
        answers
    }

    pub(super) const fn backoff(&self) -> Backoff {
        Backoff {
            retries: self.options.retries,
            failures: 0,
            has_answered: false,
        }
    }

    /// Adds the source's name to `reason`, and hides the secrets of its URL in any text that the
    /// source sent.
    pub(super) fn source_failure(&self, index: usize, mut reason: SourceError) -> SourceFailure {
        let url = match &self.options.sources[index] {
            Location::Http(url) | Location::Walrus(url) | Location::Bucket(url) => Some(url),
            Location::Directory(_) => None,
        };
        let text = match &mut reason {
            SourceError::WebPage { words, .. } => Some(words),
            SourceError::Answer { got, .. } => Some(got),
            SourceError::Status { reason, .. } => reason.as_mut(),
            SourceError::Wrong(message) => Some(message),
            _ => None,
        };
        if let (Some(url), Some(text)) = (url, text) {
            *text = Secrets::of(url).hide(text);
        }

        SourceFailure {
            source_name: self.name(index).to_owned(),
            reason,
        }
    }
}

/// The next item of `stream`; `None` at its end, or once `deadline` has passed.
async fn next_before<T>(
    deadline: Option<Instant>,
    stream: &mut (impl Stream<Item = T> + Unpin),
) -> Option<T> {
    match deadline {
        Some(deadline) => timeout_at(deadline, stream.next()).await.ok()?,
        None => stream.next().await,
    }
}

/// Decides whether and when a failing source is tried again.
#[derive(Debug)]
pub(super) struct Backoff {
    retries: u32,
    failures: u32,
    has_answered: bool,
}

impl Backoff {
    /// Restarts the count of failures. Call this when the source has sent data.
    pub(super) const fn reset(&mut self) {
        self.failures = 0;
        self.has_answered = true;
    }

    /// Counts a failure, and returns the pause before the retry, or `None` if no retry is left.
    fn next_pause(&mut self, error: &SourceError) -> Option<Duration> {
        if self.failures >= self.retries_after(error) {
            return None;
        }
        let pause = net::pause(self.failures);
        self.failures += 1;

        let requested = match error {
            SourceError::Status { retry_after, .. } => retry_after.unwrap_or_default(),
            _ => Duration::ZERO,
        };
        Some(pause.max(requested.min(MAX_RETRY_AFTER)))
    }

    /// How many retries in a row this kind of error is worth.
    fn retries_after(&self, error: &SourceError) -> u32 {
        match error {
            // An aggregator can answer 404 for some seconds after a blob was certified, so it gets
            // all retries. A probe does not, because the source may not be an aggregator at all.
            SourceError::Absent(request)
                if is_aggregator_path(&request.name) && request.bytes != Some(AGGREGATOR_PROBE) =>
            {
                self.retries
            }
            SourceError::Absent(_) => self.retries.min(ABSENT_RETRIES),
            // A source that has answered before may just be restarting.
            SourceError::Unreachable(_) if self.has_answered => self.retries,
            SourceError::Unreachable(_) | SourceError::Silent(_) => {
                self.retries.min(UNREACHABLE_RETRIES)
            }
            error if error.is_transient() => self.retries,
            _ => 0,
        }
    }
}
