//! Chooses which snapshot a fetch downloads, and falls back to older snapshots if that fails.
//!
//! The snapshots to try depend on the proof. They are the caller's single blob ID, the blob IDs in
//! `FetchOptions::certified`, or the epochs for which a source has a certificate, which is a
//! statement signed by the committee. The sources, also called mirrors, are not trusted.
//!
//! If a snapshot is unusable or no source delivers it, the next older snapshot is tried, provided
//! that the options allow this. A source that failed only temporarily is not asked for the older
//! snapshot, because it may still have the newer one. The other sources are asked regardless.

use snapshot_format::{BlobId, Epoch};
use snapshot_trust::{Committee, ShardCount, Threshold};

use super::interface::{Event, FetchError, Proof, Refusal, are_permanent};
use super::select::Candidate;
use super::session::Session;

/// The maximum number of certified snapshots to try. The chain lists a year's worth.
#[doc(hidden)]
pub const MAX_CERTIFIED: usize = 10;

impl Session<'_> {
    /// Calls `deliver`, which downloads a snapshot, for each acceptable snapshot until it succeeds.
    /// The newest snapshot comes first.
    ///
    /// A failed snapshot gets two kinds of retry: `despite_caches` bypasses HTTP caches that may be
    /// stale, and `despite_other_sources` asks the sources one at a time.
    pub(super) fn with_best<T>(
        &self,
        deliver: impl Fn(&Candidate) -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        // Start a stage of the progress display that has no bytes to count.
        self.begin_stage("asking", 0);
        self.require_source()?;

        let deliver = |candidate: &Candidate| self.despite_caches(|| deliver(candidate));
        match &self.options.proof {
            Proof::BlobId { blob_id, shards } if self.options.certified.is_empty() => {
                self.try_blob_id(*blob_id, *shards, deliver)
            }
            Proof::BlobId { shards, .. } => self.try_certified_blob_ids(*shards, deliver),
            Proof::Certificate {
                committees,
                threshold,
            } => self.try_certificates(committees, *threshold, deliver),
        }
    }

    /// Tries the single blob ID that the caller gave.
    fn try_blob_id<T>(
        &self,
        blob_id: BlobId,
        shards: ShardCount,
        deliver: impl Fn(&Candidate) -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        self.despite_other_sources(|| {
            let candidate = self.wait_for_result(self.mirrors.locate(blob_id, shards))?;
            deliver(&candidate)
        })
    }

    /// Tries the blob IDs in `FetchOptions::certified`, which come from the chain or from peers.
    fn try_certified_blob_ids<T>(
        &self,
        shards: ShardCount,
        deliver: impl Fn(&Candidate) -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let newest_first = self.options.certified.iter().copied().rev();
        let choices = newest_first
            .filter(|(epoch, _)| self.options.accepts(*epoch))
            .take(MAX_CERTIFIED);

        self.first_delivered(choices, |epoch, blob_id| {
            self.despite_other_sources(|| {
                let mut candidate = self.wait_for_result(self.mirrors.locate(blob_id, shards))?;
                candidate.certified_epoch = Some(epoch);
                deliver(&candidate)
            })
        })
    }

    /// Tries the epochs for which the mirrors may have a certificate.
    fn try_certificates<T>(
        &self,
        committees: &[Committee],
        threshold: Threshold,
        deliver: impl Fn(&Candidate) -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let choices = self.wait(self.mirrors.choices(committees))?;
        self.require_source()?;
        if choices.is_empty() {
            return Err(self.no_choice_error(committees));
        }

        self.first_delivered(choices.into_iter(), |epoch, committee| {
            let proven = self.wait(self.mirrors.prove(epoch, committee, threshold))?;
            let candidate = proven.map_err(FetchError::Unfit)?;
            self.despite_other_sources(|| deliver(&candidate))
        })
    }

    /// Calls `deliver` for each of `choices` until it succeeds, and reports each epoch that is
    /// skipped. A choice is an epoch with its blob ID or its committee.
    fn first_delivered<C, T>(
        &self,
        choices: impl Iterator<Item = (Epoch, C)>,
        deliver: impl Fn(Epoch, C) -> Result<T, FetchError>,
    ) -> Result<T, FetchError> {
        let mut refused = Vec::new();
        for (epoch, choice) in choices {
            let reason = match deliver(epoch, choice) {
                Err(FetchError::Unfit(reason)) => reason,
                // No source delivered the snapshot. If a failure is temporary and no fallback is
                // possible, the next arm returns the error unchanged.
                Err(FetchError::Sources { sources, .. } | FetchError::Nothing { sources })
                    if are_permanent(&sources) || self.can_fall_back() =>
                {
                    Refusal::Sources(sources)
                }
                result => return result,
            };

            (self.on_event)(Event::Refused {
                epoch,
                reason: &reason,
            });
            refused.push((epoch, reason));
            if !self.can_fall_back() {
                break;
            }
            self.mirrors.readmit_for_older();
        }

        // `choices` was empty, which happens only if no certified blob ID has an accepted epoch.
        if refused.is_empty() {
            return Err(FetchError::NotCertified);
        }
        Err(FetchError::Refused(refused))
    }

    fn can_fall_back(&self) -> bool {
        self.options.fallback && self.mirrors.has_source_for_older()
    }

    /// Explains why there is no epoch to try: either the caller gave no committee for the wanted
    /// epoch, or no source has an acceptable snapshot.
    fn no_choice_error(&self, committees: &[Committee]) -> FetchError {
        let options = self.options;
        let wanted = options.epoch.or(options.min_epoch).or(options.max_epoch);
        let newest_given = committees.iter().map(Committee::epoch).max();
        let has_committee = |epoch| {
            committees
                .iter()
                .any(|committee| committee.epoch() == epoch)
        };
        if let Some(given) = newest_given
            && let Some(wanted) = wanted
            && !has_committee(wanted)
        {
            return FetchError::OtherCommittee { given, wanted };
        }
        self.no_snapshot_error()
    }

    fn no_snapshot_error(&self) -> FetchError {
        let sources = self.mirrors.failures();
        FetchError::Nothing { sources }
    }

    /// Fails with the sources' errors if all sources have failed. It is then unknown whether a
    /// certificate exists, so the error must not blame a missing certificate.
    fn require_source(&self) -> Result<(), FetchError> {
        let all_have_failed =
            (0..self.mirrors.len()).all(|index| self.mirrors.get(index).is_none());
        if all_have_failed {
            return Err(self.no_snapshot_error());
        }
        Ok(())
    }
}
