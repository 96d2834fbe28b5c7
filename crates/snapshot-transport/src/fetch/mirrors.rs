//! The sources of a fetch: asks them all at the same time, tries again after failures, and gives up
//! those that keep failing.
//!
//! A source is identified by its index in [`FetchOptions::sources`]. One that was given up is
//! *lost*: it gets no requests until it is *readmitted*, either for another snapshot, or for a
//! second try (see `second_try`).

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
use crate::remote::{Body, Remote, Role, SourceError, is_blob};
use crate::secrets::Secrets;

/// The longest pause that a source can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60);

/// How often a missing file is requested again: it may be being published.
const ABSENT_RETRIES: u32 = 2;

/// How often an unreachable or silent source is asked again: its server may be starting.
const UNREACHABLE_RETRIES: u32 = 1;

/// How long a working source takes at most to start an answer, unless it is an aggregator that
/// rebuilds a blob.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// How long others may take once one source has answered.
const GRACE: Duration = Duration::from_secs(1);

/// The sources of a fetch, by their number.
pub(super) struct Mirrors<'a> {
    pub(super) mirrors: Vec<Mirror>,
    pub(super) options: &'a FetchOptions,
    on_event: &'a dyn Fn(Event<'_>),
    /// Whether mirrors that were reported as lost are being asked again.
    is_retrying: Cell<bool>,
}

#[derive(Default)]
pub(super) struct Mirror {
    name: String,
    /// `None` if it could not be opened.
    remote: Option<Remote>,
    is_lost: Cell<bool>,
    /// The effect of this source's last failure on further requests.
    prospect: Cell<Prospect>,
    pub(super) catalog: Cell<CatalogState>,
    /// Whether it has a catalog without the blob that was located last. Its failure to send that
    /// blob is then no reason to wait for it.
    pub(super) omits_blob: Cell<bool>,
    /// Whether it is an aggregator that took longer than [`PATIENCE`], so that its cache may still
    /// be filling.
    pub(super) is_cold: Cell<bool>,
    /// Whether a download has failed because it ignored a range.
    pub(super) ignores_ranges: Cell<bool>,
    /// Whether it sent another file than expected, which may be a cache's old copy.
    is_suspected_stale: Cell<bool>,
    /// Why it was given up, until [`Mirrors::failures`] takes this.
    failure: RefCell<Option<SourceFailure>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum CatalogState {
    #[default]
    Unknown,
    Read,
    Absent,
}

/// The snapshot that a source may still deliver after a failure.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Prospect {
    #[default]
    OlderSnapshot,
    /// The same snapshot if it is asked in its own way, and otherwise an older one.
    SameIfAlone,
    /// The same snapshot in a later run.
    SameLater,
}

impl Mirror {
    fn prospect_after(&self, reason: &SourceError) -> Prospect {
        // A directory has no outages. Without a catalog, it may have the blob under another name.
        if matches!(self.remote, Some(Remote::Directory(_))) {
            if self.catalog.get() == CatalogState::Absent {
                return Prospect::SameIfAlone;
            }
            return Prospect::OlderSnapshot;
        }
        if reason.may_pass() && !self.omits_blob.get() {
            return Prospect::SameLater;
        }

        let lacks_snapshot = match reason {
            // Without its catalog, the name of the file was a guess.
            SourceError::Absent(_) => self.catalog.get() == CatalogState::Read,
            SourceError::Partial { .. } => true,
            reason => reason.is_wrong(),
        };
        if lacks_snapshot {
            Prospect::OlderSnapshot
        } else {
            Prospect::SameIfAlone
        }
    }

    fn is_asked_for_older(&self) -> bool {
        self.remote.is_some() && self.prospect.get() != Prospect::SameLater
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

    /// A source that was not given up.
    pub(super) fn get(&self, index: usize) -> Option<&Remote> {
        let mirror = &self.mirrors[index];
        if mirror.is_lost.get() {
            return None;
        }
        mirror.remote.as_ref()
    }

    /// Gives a source up, and reports that. Does nothing if it was given up already.
    pub(super) fn lose(&self, index: usize, reason: SourceError) {
        if self.get(index).is_none() {
            return;
        }
        if reason.may_be_earlier_file() {
            self.suspect_cache(index);
        }

        let failure = self.note_failure(index, reason);
        if !self.is_retrying.get() {
            (self.on_event)(Event::Lost(&failure));
        }
        let mirror = &self.mirrors[index];
        mirror.is_lost.set(true);
        mirror.failure.replace(Some(failure));
    }

    /// Notes why a source does not deliver a snapshot, and returns that with the source's name.
    pub(super) fn note_failure(&self, index: usize, reason: SourceError) -> SourceFailure {
        let mirror = &self.mirrors[index];
        mirror.prospect.set(mirror.prospect_after(&reason));
        if matches!(reason, SourceError::NoRanges(_)) {
            mirror.ignores_ranges.set(true);
        }
        self.named(index, reason)
    }

    /// Notes that a source sent another file than expected.
    pub(super) fn suspect_cache(&self, index: usize) {
        let may_be_stale = self.get(index).is_some_and(Remote::may_be_stale);
        self.mirrors[index].is_suspected_stale.set(may_be_stale);
    }

    /// Readmits the sources whose cache is suspected, and calls `retry`, whose requests bypass
    /// their caches. Returns `None` if no cache is suspected.
    pub(super) fn retry_past_caches<T>(&self, retry: impl FnOnce() -> T) -> Option<T> {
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
        let result = self.without_reports(retry);
        bypass_caches(false);
        Some(result)
    }

    /// The sources that may have failed only because of how they were asked.
    pub(super) fn worth_asking_alone(&self) -> Vec<usize> {
        // A lone source was asked in its own way, unless the probe for ranges was misleading.
        if let [only] = &self.mirrors[..]
            && !only.ignores_ranges.get()
        {
            return Vec::new();
        }
        (0..self.len())
            .filter(|index| self.mirrors[*index].prospect.get() == Prospect::SameIfAlone)
            .collect()
    }

    /// Calls `retry`, whose requests go only to the source `index`.
    pub(super) fn retry_alone<T>(&self, index: usize, retry: impl FnOnce() -> T) -> T {
        for (other, mirror) in self.mirrors.iter().enumerate() {
            mirror.is_lost.set(other != index);
            mirror.is_suspected_stale.set(false);
        }
        self.without_reports(retry)
    }

    /// Calls `retry` with sources whose loss was reported already.
    fn without_reports<T>(&self, retry: impl FnOnce() -> T) -> T {
        let was_retrying = self.is_retrying.replace(true);
        let result = retry();
        self.is_retrying.set(was_retrying);
        result
    }

    pub(super) fn has_source_for_older(&self) -> bool {
        self.mirrors.iter().any(Mirror::is_asked_for_older)
    }

    /// Lets sources be asked for an older snapshot. One whose file of this snapshot is corrupt may
    /// have others that are intact, and nothing that it sends is believed without proof.
    pub(super) fn readmit_for_older(&self) {
        for mirror in &self.mirrors {
            let is_asked = mirror.is_asked_for_older();
            mirror.is_lost.set(!is_asked);
            mirror.is_suspected_stale.set(false);
            if is_asked {
                mirror.prospect.take();
            }
        }
    }

    /// Takes the reasons why sources were given up. A later call does not return them again.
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
        if let Ok(answer) = timeout(net::scaled(PATIENCE), &mut answer).await {
            return answer;
        }

        let mirror = &self.mirrors[index];
        if is_blob(name) && !mirror.is_cold.get() {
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

    /// Waits until a source may be asked again after `reason`, and reports that if the failure may
    /// pass. Fails if the source is not to be asked again.
    pub(super) async fn pause(
        &self,
        index: usize,
        backoff: &mut Backoff,
        reason: SourceError,
    ) -> Result<(), SourceError> {
        let Some(pause) = backoff.next(&reason) else {
            return Err(reason);
        };
        if reason.is_transient() {
            (self.on_event)(Event::Delayed(&self.named(index, reason)));
        }
        sleep(pause).await;
        Ok(())
    }

    /// Asks all sources at the same time. After the first answer that is `enough`, the others have
    /// [`GRACE`] left. Returns the answers by the number of their source.
    pub(super) async fn ask<T>(
        &self,
        ask: impl AsyncFn(usize, &Remote) -> Result<T, SourceError>,
        enough: impl Fn(&T) -> bool,
    ) -> BTreeMap<usize, Result<T, SourceError>> {
        self.ask_until(ask, enough, pending()).await
    }

    /// As [`Self::ask`], and gives up the sources that have not answered when `stop` ends.
    pub(super) async fn ask_until<T>(
        &self,
        ask: impl AsyncFn(usize, &Remote) -> Result<T, SourceError>,
        enough: impl Fn(&T) -> bool,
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
            if deadline.is_none() && answer.as_ref().is_ok_and(&enough) {
                deadline = Some(Instant::now() + GRACE);
            }
            if let Err(error @ (SourceError::Unreachable(_) | SourceError::Silent(_))) = answer {
                // Every other request to this source would fail in the same way.
                self.lose(index, error);
            } else {
                answers.insert(index, answer);
            }
        }

        if is_stopped.get() {
            for index in (0..self.len()).filter(|index| !answers.contains_key(index)) {
                self.lose(index, SourceError::Slow);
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
    pub(super) fn named(&self, index: usize, mut reason: SourceError) -> SourceFailure {
        let url = match &self.options.sources[index] {
            Location::Http(url) | Location::Walrus(url) | Location::Bucket(url) => Some(url),
            Location::Directory(_) => None,
        };
        let text = match &mut reason {
            SourceError::WebPage { words, .. } => Some(words),
            SourceError::Answer { got, .. } => Some(got),
            SourceError::Declined { reason, .. } => Some(reason),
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
        Some(deadline) => timeout_at(deadline, stream.next()).await.ok().flatten(),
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
    /// Begins anew, as the source has sent something.
    pub(super) const fn reset(&mut self) {
        self.failures = 0;
        self.has_answered = true;
    }

    /// The pause after `error`, or none if the source is to be given up.
    fn next(&mut self, error: &SourceError) -> Option<Duration> {
        if self.failures >= self.retries_after(error) {
            return None;
        }
        let pause = net::pause(self.failures);
        self.failures += 1;

        let requested = match error {
            SourceError::Status { retry_after, .. } | SourceError::Declined { retry_after, .. } => {
                retry_after.unwrap_or_default()
            }
            _ => Duration::ZERO,
        };
        Some(pause.max(requested.min(MAX_RETRY_AFTER)))
    }

    /// How many retries in a row this kind of error is worth.
    fn retries_after(&self, error: &SourceError) -> u32 {
        match error {
            // An aggregator can answer 404 for some seconds after a blob was certified. A request
            // for byte 0 alone only probes whether a source is an aggregator.
            SourceError::Absent(asked) if is_blob(&asked.name) && asked.bytes != Some(0..1) => {
                self.retries
            }
            SourceError::Absent(_) => self.retries.min(ABSENT_RETRIES),
            // A source that has answered before may just be starting again.
            SourceError::Unreachable(_) if self.has_answered => self.retries,
            SourceError::Unreachable(_) | SourceError::Silent(_) => {
                self.retries.min(UNREACHABLE_RETRIES)
            }
            error if error.is_transient() => self.retries,
            _ => 0,
        }
    }
}
