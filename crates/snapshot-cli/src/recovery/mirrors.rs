//! The mirrors of one run of `fetch` or `bootstrap`, with the proof that their snapshot must meet
//! and one time limit for all transfers.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Instant;

use rustix::fs::{Access, access};
use rustix::io::Errno;
use snapshot_file::Progress;
use snapshot_format::{BlobId, Epoch, InvalidBlob, InvalidBlobs, InvalidBlobsDigest};
use snapshot_transport::{
    ChainState, Event, FetchError, FetchOptions, Found, Location, fetch_invalid_blobs, find,
    ignored_settings,
};

use super::no_winner;
use super::peer_lists::{self, PeerLists};
use super::proof::{self, Availability};
use super::transfer::{Reported, TransferWarnings};
use super::{Authority, Reporter};
use crate::error::{CliError, Result, VerifyOptions};
use crate::hint::advice_on_access;
use crate::input::Proof;
use crate::interrupt;
use crate::output::{Escaped, Meter, counted, joined};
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

/// The result of looking for a list of invalid blobs.
pub(crate) struct ListSearch {
    /// The list, or why there is none.
    pub(crate) found: Result<FetchedList, String>,
    /// The digests of the peers' lists that would add marks which no majority holds.
    pub(crate) with_more_marks: Vec<InvalidBlobsDigest>,
    /// Whether a peer has a mark that the node neither keeps nor gets.
    pub(crate) lacks_disputed_marks: bool,
}

/// A list of invalid blobs from the mirrors.
pub(crate) struct FetchedList {
    pub(crate) list: InvalidBlobs,
    /// The shards that signed its certificate.
    pub(crate) signed: Option<u16>,
    pub(crate) is_verified: bool,
}

impl Mirrors {
    /// Completes `options` with the proof of `authority`. Their time limit began at `start`.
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

    fn certified_blob_id(&self, epoch: Epoch) -> Option<BlobId> {
        let snapshots = self.chain.as_ref()?.snapshots.as_ref()?;
        Some(snapshots.certified_in(epoch)?.blob_id)
    }

    pub(crate) fn proof_of(&self, found: &Found) -> Proof {
        if found.signed.is_some() {
            Proof::Certificate
        } else if self.options.certified.is_empty() {
            // `proof::choose` lists the snapshots of the chain and of the peers there.
            Proof::ExpectedBlobId
        } else if self.certified_blob_id(found.header.epoch()).is_some() {
            Proof::Chain
        } else {
            Proof::Peers
        }
    }

    /// The peers on whose word `found` is taken; none with another proof.
    pub(crate) fn trusted_peers(&self, found: &Found) -> Vec<String> {
        if self.proof_of(found) != Proof::Peers {
            return Vec::new();
        }
        let count = self.peers.snapshots(found.header.epoch());
        let holders = count.holders(|snapshot| snapshot.blob_id == found.blob_id);
        holders.into_iter().map(str::to_owned).collect()
    }

    /// The words for the peers that list `found`, such as "2 of 3 peers: A, B".
    pub(crate) fn describe_peers(&self, found: &Found) -> String {
        let trusted = self.trusted_peers(found);
        let voters = self.peers.snapshots(found.header.epoch()).votes().len();
        format!(
            "{} of {}: {}",
            trusted.len(),
            counted(voters as u64, "peer"),
            Escaped(joined(&trusted, ", "))
        )
    }

    /// Warns of each source that does not vouch for `found`, and of a proof by a single peer.
    pub(crate) fn warn_of_peers(&self, found: &Found, reporter: Reporter<'_>) {
        let epoch = found.header.epoch();
        for answer in self.peers.answers() {
            let peer = Escaped(&answer.location);
            match answer.catalog.as_ref().map(|catalog| catalog.get(epoch)) {
                Err(cause) => {
                    reporter.warn(format_args!("the peer {peer} cannot be read: {cause}"));
                }
                Ok(Some(entry)) if entry.blob_id != found.blob_id => reporter.warn(format_args!(
                    "the peer {peer} disagrees: it lists blob ID {} for epoch {epoch}",
                    entry.blob_id
                )),
                Ok(_) => {}
            }
        }

        if let Some(certified) = self.certified_blob_id(epoch)
            && certified != found.blob_id
        {
            reporter.warn(format_args!(
                "the chain has certified another snapshot for epoch {epoch}, with blob ID \
                 {certified}: use --certified as the proof"
            ));
        }

        if self.proof_of(found) == Proof::Peers
            && let Some(warning) = no_winner::of_newer_epoch(&self.peers, &self.options, epoch)
        {
            reporter.warn(warning);
        }

        let has_one_peer = self.peers.snapshots(epoch).votes().len() == 1;
        let gives_list = !found.version.has_marks() && self.peers.lists(epoch).winner().is_some();
        if has_one_peer && (gives_list || self.proof_of(found) == Proof::Peers) {
            reporter.warn(
                "this rests on the word of one peer, whose errors the node would inherit: name \
                 more operators with --peer if you can",
            );
        }
    }

    pub(crate) fn find(&self, reporter: Reporter<'_>) -> Result<Found> {
        let progress = &interrupt::cancellable_progress();
        self.run(reporter, progress, |on_event| {
            find(&self.options(), progress, on_event)
        })
    }

    /// Looks for the list of invalid blobs of `epoch`. That is the list with the `expected` digest,
    /// or else the marks that win among the peers, or else a list of another mirror. `kept` returns
    /// the marks that the node keeps in any case.
    pub(crate) fn list(
        &self,
        epoch: Epoch,
        expected: Option<InvalidBlobsDigest>,
        kept: impl FnOnce() -> Vec<InvalidBlob>,
        reporter: Reporter<'_>,
    ) -> Result<ListSearch> {
        let mut options = self.options();
        options.sources.clone_from(&self.others);

        let has_peer_lists = self.peers.lists(epoch).values().next().is_some();
        let mut of_peers = PeerLists::default();
        if expected.is_some() {
            let holders = self
                .peers
                .locations(|catalog| catalog.invalid_blobs(epoch) == expected);
            options.sources.extend(holders);
        } else if has_peer_lists {
            interrupt::clean_up_on_signals();
            let counted = peer_lists::count(&self.peers, epoch, &kept(), &options, reporter);
            // After a signal, the downloads have failed only because they were cancelled.
            interrupt::cancellable_progress().check()?;
            of_peers = counted?;
        }

        let found = match of_peers.list {
            Some(list) => Some(FetchedList {
                list,
                signed: of_peers.signed,
                is_verified: true,
            }),
            None => self.fetch_list(&options, epoch, expected, reporter)?,
        };
        Ok(ListSearch {
            found: found.ok_or_else(|| self.why_no_list(epoch)),
            with_more_marks: of_peers.with_more_marks,
            lacks_disputed_marks: of_peers.lacks_disputed_marks,
        })
    }

    /// Fetches a list from the sources in `options`. If a digest is `expected`, a missing list is
    /// an error.
    fn fetch_list(
        &self,
        options: &FetchOptions,
        epoch: Epoch,
        expected: Option<InvalidBlobsDigest>,
        reporter: Reporter<'_>,
    ) -> Result<Option<FetchedList>> {
        let mut fetched = None;
        if !options.sources.is_empty() {
            // No progress is shown, because the download of the snapshot may be showing its own.
            let progress = &interrupt::cancellable_progress();
            fetched = self.watch(reporter, |on_event| {
                fetch_invalid_blobs(options, epoch, expected, progress, on_event)
            })?;
        }

        if fetched.is_none() && expected.is_some() {
            return Err(CliError::new(
                "transport",
                format!("no mirror has the expected list of invalid blobs for epoch {epoch}"),
            ));
        }
        Ok(fetched.map(|fetched| FetchedList {
            is_verified: expected.is_some() || fetched.signed.is_some(),
            signed: fetched.signed,
            list: fetched.list,
        }))
    }

    fn why_no_list(&self, epoch: Epoch) -> String {
        let list = format!("list of invalid blobs for epoch {epoch}");
        if self.peers.is_empty() {
            return format!("no mirror has the {list}");
        }

        let lists = self.peers.lists(epoch);
        let offering = lists.holders(|_| true);
        if offering.is_empty() {
            return format!("no peer has a {list}");
        }
        let names = Escaped(joined(offering, ", "));
        format!("no majority of the peers has a {list} (only these list one: {names})")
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
        Authority::Given(snapshot_transport::Proof::BlobId { blob_id, shards }) => {
            VerifyOptions::BlobId(*blob_id, *shards)
        }
        Authority::Given(_) => VerifyOptions::Certificate,
        Authority::Chain => VerifyOptions::Certified,
        Authority::Peers => VerifyOptions::BlobIdOfPeers,
    }
}

/// The path of the partial download of `output`.
pub(super) fn partial(output: &Path) -> PathBuf {
    let mut part = output.as_os_str().to_owned();
    part.push(".part");
    part.into()
}

/// Fails if the partial download of `output` exists and this user may not continue it, as after a
/// run with sudo.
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
