//! The mirrors of one run of `fetch` or `bootstrap`, with the proof that their snapshot must meet, one time limit for all
//! transfers, and the warnings about them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use snapshot_file::{Progress, with_causes};
use snapshot_format::{Epoch, InvalidBlobs, InvalidBlobsDigest};
use snapshot_transport::{
    Catalog, ChainState, Event, FetchError, FetchOptions, Found, Location, SourceFailure,
    fetch_invalid_blobs, find, ignored_settings,
};

use super::{Authority, Peers, Reporter, proof};
use crate::error::{CliError, Result};
use crate::hint::advice_on_access;
use crate::input::Proof;
use crate::interrupt;
use crate::output::{Escaped, Meter, counted, joined};

pub(crate) struct Mirrors {
    options: FetchOptions,
    /// When the time limit of `options` began.
    start: Instant,
    /// The number of mirrors at the start of `options.sources` that are not peers.
    others: usize,
    chain: Option<ChainState>,
    peers: Peers,
    /// How the progress of transfers is shown.
    meter: Meter,
    /// The options with which `verify` checks the same proof.
    verify_options: String,
    /// The kinds of warnings that were printed, each with its mirror.
    warned: RefCell<BTreeSet<String>>,
}

/// A list of invalid blobs from a mirror.
pub(crate) struct FetchedList {
    pub(crate) list: InvalidBlobs,
    /// The shards that signed its certificate.
    pub(crate) signed: Option<u16>,
    pub(crate) is_verified: bool,
}

impl Mirrors {
    /// Completes `options` with the proof of `authority`. The network's `aggregator` is the default mirror, unless only the
    /// peers can have the snapshot.
    pub(crate) fn new(
        (mut options, start): (FetchOptions, Instant),
        authority: Authority,
        (chain, aggregator): (Option<ChainState>, Option<Location>),
        peers: Peers,
        reporter: Reporter<'_>,
    ) -> Result<Self> {
        let verify_options = match &authority {
            Authority::Given(snapshot_transport::Proof::BlobId { blob_id, shards }) => {
                format!("--expect-blob-id={blob_id} --n-shards {shards}")
            }
            Authority::Given(_) => "--certificate CERTIFICATE --committee COMMITTEE".to_owned(),
            Authority::Chain => "--certified".to_owned(),
            Authority::Peers => "--expect-blob-id=BLOB_ID".to_owned(),
        };
        let mut others = options.sources.len();
        let is_on_walrus =
            proof::choose(&mut options, authority, chain.as_ref(), &peers, reporter)?;
        if let Some(aggregator) =
            aggregator.filter(|_| others == 0 && (is_on_walrus || options.sources.is_empty()))
        {
            options.sources.insert(0, aggregator);
            others = 1;
        }
        if options.sources.is_empty() {
            return Err(CliError::usage(
                "no mirror was given: pass --from; only Mainnet and Testnet have a public aggregator",
            ));
        }
        let ignored: BTreeSet<_> = options.sources.iter().flat_map(ignored_settings).collect();
        ignored.into_iter().for_each(|it| reporter.warn(it));
        Ok(Self {
            options,
            start,
            others,
            chain,
            peers,
            meter: reporter.meter,
            verify_options,
            warned: RefCell::default(),
        })
    }

    /// The options of the next transfer, with the time that is left.
    pub(crate) fn options(&self) -> FetchOptions {
        let mut options = self.options.clone();
        options.timeout = options
            .timeout
            .map(|it| it.saturating_sub(self.start.elapsed()));
        options
    }

    pub(super) const fn has_peers(&self) -> bool {
        self.peers.count() > 0
    }

    pub(crate) const fn chain(&self) -> Option<&ChainState> {
        self.chain.as_ref()
    }

    pub(crate) fn proof_of(&self, found: &Found) -> Proof {
        let snapshots = self.chain.as_ref().and_then(|it| it.snapshots.as_ref());
        match found.signed {
            Some(_) => Proof::Certificate,
            None if self.options.certified.is_empty() => Proof::ExpectedBlobId,
            None if snapshots.is_some_and(|it| it.certified_in(found.header.epoch()).is_some()) => {
                Proof::Chain
            }
            None => Proof::Peers,
        }
    }

    /// The peers on whose word `found` is taken; none with another proof.
    pub(crate) fn trusted_peers(&self, found: &Found) -> Vec<String> {
        let lists = |it: &Catalog| {
            it.get(found.header.epoch())
                .is_some_and(|it| it.blob_id == found.blob_id)
        };
        let peers = self
            .peers
            .listing(|it| self.proof_of(found) == Proof::Peers && lists(it));
        peers.iter().map(Location::to_string).collect()
    }

    /// The words for the peers that list `found`, such as "2 of 3 peers: A, B".
    pub(crate) fn describe_peers(&self, found: &Found) -> String {
        let (trusted, named) = (self.trusted_peers(found), self.peers.count() as u64);
        format!(
            "{} of {}: {}",
            trusted.len(),
            counted(named, "peer"),
            Escaped(joined(&trusted, ", "))
        )
    }

    pub(crate) fn warn_of_peers(&self, found: &Found, reporter: Reporter<'_>) {
        let epoch = found.header.epoch();
        self.peers.warn_of_dissent(epoch, found.blob_id, reporter);
        let snapshots = self.chain.as_ref().and_then(|it| it.snapshots.as_ref());
        let certified = snapshots.and_then(|it| Some(it.certified_in(epoch)?.blob_id));
        if let Some(certified) = certified.filter(|it| *it != found.blob_id) {
            reporter.warn(format_args!(
                "the chain has certified another snapshot for epoch {epoch}, with blob ID {certified}: use --certified as the proof"
            ));
        }
        let gives_list = !found.version.has_marks() && self.agreed_list(epoch).is_some();
        if self.peers.count() == 1 && (gives_list || self.proof_of(found) == Proof::Peers) {
            reporter.warn(
                "this rests on the word of one peer, whose errors the node would inherit: name more operators with --peer if you can",
            );
        }
    }

    /// The digest of the list of invalid blobs that more than half of the peers have.
    pub(super) fn agreed_list(&self, epoch: Epoch) -> Option<InvalidBlobsDigest> {
        self.peers.list(epoch)
    }

    pub(crate) fn find(&self, reporter: Reporter<'_>) -> Result<Found> {
        let progress = &interrupt::cancellable_progress();
        self.run(reporter, progress, |on_event| {
            find(&self.options(), progress, on_event)
        })
    }

    /// Fetches the list of invalid blobs of `epoch`, or returns why there is none. If a digest is `expected`, or the peers
    /// agree on one, a missing list is an error.
    pub(crate) fn list(
        &self,
        epoch: Epoch,
        expected: Option<InvalidBlobsDigest>,
        reporter: Reporter<'_>,
    ) -> Result<Result<FetchedList, String>> {
        let (mut options, expected) = (self.options(), expected.or(self.agreed_list(epoch)));
        options.sources.truncate(self.others);
        options.sources.extend(
            self.peers
                .listing(|it| expected.is_some() && it.invalid_blobs(epoch) == expected),
        );
        let progress = &interrupt::cancellable_progress();
        let fetch = |on_event: &dyn Fn(Event<'_>)| match options.sources.is_empty() {
            true => Ok(None),
            false => fetch_invalid_blobs(&options, epoch, expected, progress, on_event),
        };
        // No progress is shown, because the download of the snapshot may be showing its own.
        let list = format!("list of invalid blobs for epoch {epoch}");
        match self.watch(reporter, fetch)? {
            Some(fetched) => Ok(Ok(FetchedList {
                is_verified: expected.is_some() || fetched.signed.is_some(),
                signed: fetched.signed,
                list: fetched.list,
            })),
            None if expected.is_some() => Err(CliError::new(
                "transport",
                format!("no mirror has the expected {list}"),
            )),
            None if self.has_peers() => {
                let offering = self.peers.listing(|it| it.invalid_blobs(epoch).is_some());
                Ok(Err(match Escaped(joined(&offering, ", ")) {
                    _ if offering.is_empty() => format!("no peer has a {list}"),
                    some => format!(
                        "no majority of the peers has the same {list} (only these have one: {some})"
                    ),
                }))
            }
            None => Ok(Err(format!("no mirror has the {list}"))),
        }
    }

    /// Runs a job that fetches, and shows its `progress` and warnings.
    pub(crate) fn run<T>(
        &self,
        reporter: Reporter<'_>,
        progress: &Progress,
        job: impl FnOnce(&dyn Fn(Event<'_>)) -> Result<T, FetchError>,
    ) -> Result<T> {
        self.meter.show(progress, || self.watch(reporter, job))
    }

    fn watch<T>(
        &self,
        reporter: Reporter<'_>,
        job: impl FnOnce(&dyn Fn(Event<'_>)) -> Result<T, FetchError>,
    ) -> Result<T> {
        interrupt::clean_up_on_signals();
        // A warning that the error would list again waits until the job continues.
        let (refused, lost) = (RefCell::new(Vec::new()), RefCell::new(Vec::new()));
        let warn_of_waiting = || {
            let lost = lost.take().into_iter().map(|it| format!("gave up on {it}"));
            (refused.take().into_iter().chain(lost))
                .for_each(|it: String| reporter.warn(Escaped(it)));
        };
        let has_found = Cell::new(false);
        let on_event = |event: Event<'_>| match event {
            Event::Refused { epoch, reason } => refused.borrow_mut().push(format!(
                "the snapshot of epoch {epoch} is unusable: {}",
                with_causes(reason)
            )),
            Event::Lost(failure) => {
                if self.is_new("lost", failure) {
                    lost.borrow_mut().push(with_causes(failure));
                }
                if has_found.get() && self.options.sources.len() > 1 {
                    warn_of_waiting();
                }
            }
            Event::Delayed(failure) if self.is_new("delayed", failure) => {
                reporter.warn(format_args!(
                    "trying again: {}",
                    Escaped(with_causes(failure))
                ));
            }
            Event::Waiting { source_name } => reporter.note(format_args!(
                "waiting for {}: an aggregator can take minutes to start sending a large blob",
                Escaped(source_name)
            )),
            Event::Found { .. } => {
                has_found.set(true);
                warn_of_waiting();
            }
            _ => {}
        };
        let mut done = job(&on_event);
        if let Err(error) = &mut done {
            match error {
                FetchError::Refused(_) => refused.borrow_mut().clear(),
                FetchError::Timeout { after, .. } => {
                    *after = self.options.timeout.unwrap_or(*after);
                }
                _ => {}
            }
            let listed = with_causes(error);
            lost.borrow_mut().retain(|reason| !listed.contains(reason));
        }
        warn_of_waiting();
        done.map_err(|error| CliError::fetch(error, &self.options.sources, &self.verify_options))
    }

    /// Whether no such warning was given about the mirror. Each time that a mirror sends wrong bytes is worth a warning.
    fn is_new(&self, kind: &str, failure: &SourceFailure) -> bool {
        let warning = format!("{kind} {}", failure.source_name);
        self.warned.borrow_mut().insert(warning) || failure.reason.is_wrong()
    }
}

/// The path of the partial download of `output`.
pub(super) fn partial(output: &Path) -> PathBuf {
    let mut part = output.as_os_str().to_owned();
    part.push(".part");
    part.into()
}

/// Fails if the partial download of `output` exists and this user may not continue it, as after a run with sudo.
pub(crate) fn require_resumable(output: &Path) -> Result<()> {
    let part = partial(output);
    let Err(errno @ (Errno::ACCESS | Errno::ROFS)) =
        access(&part, Access::READ_OK | Access::WRITE_OK)
    else {
        return Ok(());
    };
    let error = CliError::new("transport", io::Error::from(errno));
    let error = error.context(format_args!("cannot resume {}", part.display()));
    Err(error.advise(advice_on_access(&part, errno.kind())))
}
