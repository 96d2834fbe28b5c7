//! Finds the list of invalid blobs that a snapshot of format version 1 needs.
//!
//! 1. If the operator expects a digest, only the list with that digest is taken, from any mirror.
//! 2. Otherwise the peers' lists are counted mark by mark, and the marks that win form the list.
//! 3. If too few peers have a list, another mirror's list is fetched. It is unverified, unless it
//!    has a certificate, which consists of the committee's signatures.

use snapshot_format::{Epoch, InvalidBlobs, InvalidBlobsDigest};
use snapshot_transport::{FetchOptions, fetch_invalid_blobs};

use super::Mirrors;
use crate::error::{CliError, FailureKind, Result};
use crate::interrupt;
use crate::output::{Escaped, Reporter, joined};
use crate::peers::{Dispute, Lists, PeerLists, ask, describe_disputes};
use crate::recovery::peer_lists::{CandidateList, ExistingMarks, ListPlan, plan_list};

/// The result of looking for a list of invalid blobs.
pub(crate) struct ListSearch {
    /// The list, or why there is none.
    pub(crate) found: Result<FetchedList, String>,
    /// The marks that too few peers have for a majority.
    pub(crate) disputed: Vec<Dispute>,
    /// The peers' lists that the operator can add with a second command.
    pub(in crate::recovery) candidates: Vec<CandidateList>,
}

/// A list of invalid blobs from the mirrors.
pub(crate) struct FetchedList {
    pub(crate) list: InvalidBlobs,
    /// The number of shards that signed the list's certificate, if it has one.
    pub(crate) signed: Option<u16>,
    pub(crate) is_verified: bool,
}

impl Mirrors {
    /// Looks for the list of `epoch`. `read_existing_marks` reads the node's marks from its
    /// database, and is called only if the peers' lists are counted.
    pub(crate) fn list(
        &self,
        epoch: Epoch,
        expected: Option<InvalidBlobsDigest>,
        read_existing_marks: impl FnOnce() -> ExistingMarks,
        reporter: Reporter<'_>,
    ) -> Result<ListSearch> {
        // Start with the mirrors that are not peers. A peer is asked only for a list that its
        // catalog (the index of its store) names.
        let mut options = self.options();
        options.sources.clone_from(&self.plan.mirrors);

        let has_peer_lists = self.peers.lists(epoch).values().next().is_some();
        let mut lists = Lists::default();
        let mut list_plan = ListPlan::default();
        if expected.is_some() {
            let holders = self
                .peers
                .mirrors(|catalog| catalog.invalid_blobs(epoch) == expected);
            options.sources.extend(holders);
        } else if has_peer_lists {
            interrupt::clean_up_on_signals();
            lists = ask::lists(&self.peers, epoch, &options);
            // A signal cancels the downloads. Stop here, so that the peers are not blamed for that.
            interrupt::cancellable_progress().check()?;

            let votes = PeerLists {
                peers: &self.peers,
                epoch,
                lists: &lists,
            };
            list_plan = plan_list(votes, &read_existing_marks())?;
            let mut warnings = votes.describe_failures();
            warnings.extend(describe_disputes(&list_plan.disputed));
            for warning in warnings {
                reporter.warn(warning);
            }
        }

        let found = match list_plan.list {
            Some(list) => Some(FetchedList {
                // A certificate applies only if the winners are exactly one peer's list.
                signed: lists.signed.get(&list.digest()).copied(),
                list,
                is_verified: true,
            }),
            None => self.fetch_list(&options, epoch, expected, reporter)?,
        };
        Ok(ListSearch {
            found: found.ok_or_else(|| self.why_no_list(epoch)),
            disputed: list_plan.disputed,
            candidates: list_plan.candidates,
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
            fetched = self.run_with_warnings(reporter, |on_event| {
                fetch_invalid_blobs(options, epoch, expected, progress, on_event)
            })?;
        }

        if fetched.is_none() && expected.is_some() {
            return Err(CliError::new(
                FailureKind::Transport,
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
        let peers_with_list = lists.holders(|_| true);
        if peers_with_list.is_empty() {
            return format!("no peer has a {list}");
        }
        if lists.has_majority(|_| true) {
            return format!("too few peers have delivered their {list}");
        }
        let names = Escaped(joined(peers_with_list, ", "));
        format!("no majority of the peers has a {list} (only these list one: {names})")
    }
}
