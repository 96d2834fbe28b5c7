//! The mirrors of one run of `fetch` or `bootstrap`, with the proof that their snapshot must meet
//! and one time limit for all transfers.
//!
//! A mirror is any location that bytes are downloaded from, and is never trusted. A peer is a
//! mirror whose catalog is also a vote. `vouching` says whose word a snapshot was taken on, and
//! `list` finds the list of invalid blobs for it.

pub(super) mod list;
mod vouching;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::time::Instant;

use snapshot_file::Progress;
use snapshot_transport::{
    ChainState, Event, FetchError, FetchOptions, Found, Location, Proof, find, ignored_settings,
};

use super::proof::{self, Availability};
use super::transfer::{Reported, TransferWarnings};
use super::{Authority, Reporter};
use crate::error::{CliError, Result, VerifyOptions};
use crate::interrupt;
use crate::output::Meter;
use crate::peers::Peers;

pub(crate) struct Mirrors {
    options: FetchOptions,
    /// When the time limit of `options` began.
    start: Instant,
    /// The mirrors that are not peers.
    others: Vec<Location>,
    chain: Option<ChainState>,
    peers: Peers,
    /// How the progress of transfers is shown.
    meter: Meter,
    verify_options: VerifyOptions,
    reported: Reported,
}

/// What is known of the network.
pub(crate) struct ChainSource {
    /// `None` if the chain was not read.
    pub(crate) state: Option<ChainState>,
    pub(crate) aggregator: Option<Location>,
}

impl Mirrors {
    /// `options` has the mirrors from `--from`, and a time limit that began at `start`. This adds
    /// the snapshots that `authority` vouches for, and the other mirrors that may have them.
    pub(crate) fn new(
        mut options: FetchOptions,
        start: Instant,
        authority: Authority,
        chain: ChainSource,
        peers: Peers,
        reporter: Reporter<'_>,
    ) -> Result<Self> {
        let verify_options = verify_options(&authority);
        let mut others = options.sources.clone();
        let state = chain.state.as_ref();
        let availability = proof::choose(&mut options, authority, state, &peers, reporter)?;

        // The network's aggregator is the default mirror, unless only peers can have the snapshot.
        let aggregator_can_help =
            availability == Availability::OnWalrus || options.sources.is_empty();
        if let Some(aggregator) = chain.aggregator
            && others.is_empty()
            && aggregator_can_help
        {
            options.sources.insert(0, aggregator.clone());
            others.push(aggregator);
        }
        if options.sources.is_empty() {
            return Err(CliError::usage(
                "no mirror was given: pass --from; only Mainnet and Testnet have a public \
                 aggregator",
            ));
        }

        let ignored: BTreeSet<_> = options.sources.iter().flat_map(ignored_settings).collect();
        for warning in ignored {
            reporter.warn(warning);
        }
        Ok(Self {
            options,
            start,
            others,
            chain: chain.state,
            peers,
            meter: reporter.meter,
            verify_options,
            reported: Reported::default(),
        })
    }

    /// The options of the next transfer, with the time that is left.
    pub(crate) fn options(&self) -> FetchOptions {
        let mut options = self.options.clone();
        if let Some(timeout) = &mut options.timeout {
            *timeout = timeout.saturating_sub(self.start.elapsed());
        }
        options
    }

    pub(super) const fn peers(&self) -> &Peers {
        &self.peers
    }

    pub(crate) const fn chain(&self) -> Option<&ChainState> {
        self.chain.as_ref()
    }

    /// Finds the newest snapshot that meets the proof, and reads only its header.
    pub(crate) fn find(&self, reporter: Reporter<'_>) -> Result<Found> {
        let progress = &interrupt::cancellable_progress();
        self.run(reporter, progress, |on_event| {
            find(&self.options(), progress, on_event)
        })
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

    /// Runs a job that fetches, and shows its warnings.
    fn watch<T>(
        &self,
        reporter: Reporter<'_>,
        job: impl FnOnce(&dyn Fn(Event<'_>)) -> Result<T, FetchError>,
    ) -> Result<T> {
        interrupt::clean_up_on_signals();
        let mirrors = self.options.sources.len();
        let warnings = RefCell::new(TransferWarnings::new(reporter, &self.reported, mirrors));
        let mut result = job(&|event| warnings.borrow_mut().on_event(&event));

        // The job had only the rest of the time, but the operator knows the whole limit.
        if let Err(FetchError::Timeout { after, .. }) = &mut result
            && let Some(limit) = self.options.timeout
        {
            *after = limit;
        }
        warnings.into_inner().finish(result.as_ref().err());
        result.map_err(|error| CliError::fetch(error, &self.options.sources, self.verify_options))
    }
}

/// The options with which `verify` checks the proof of `authority`.
const fn verify_options(authority: &Authority) -> VerifyOptions {
    match authority {
        Authority::Given(Proof::BlobId { blob_id, shards }) => {
            VerifyOptions::BlobId(*blob_id, *shards)
        }
        Authority::Given(_) => VerifyOptions::Certificate,
        Authority::Chain => VerifyOptions::Certified,
        Authority::Peers => VerifyOptions::BlobIdOfPeers,
    }
}
