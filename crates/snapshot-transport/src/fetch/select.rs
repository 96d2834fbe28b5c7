//! Selects the snapshot to fetch, by what catalogs list and certificates prove.
//!
//! The result is a [`Candidate`]. There are two ways to get one:
//!
//! - If the blob ID is known, `locate` looks it up in the sources' catalogs, because a store names
//!   its files by epoch. If that gives no place to fetch from, the sources are asked as
//!   aggregators.
//! - If a certificate is the proof, `choices` lists the epochs to try, and `prove` takes the blob
//!   ID from an epoch's certificate.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::pending;
use std::slice;

use snapshot_format::{BlobId, Epoch, FormatVersion, Framing, Header};
use snapshot_trust::{Certificate, Committee, ShardCount, Threshold, judge};
use tokio::time::sleep;

use super::interface::{FetchError, FetchOptions, Found, Refusal};
use super::mirrors::{CatalogState, Mirrors, PATIENCE};
use crate::catalog::{CATALOG, Catalog, CatalogEntry, Files, MAX_CATALOG, MAX_CERTIFICATE};
use crate::remote::{Asked, Remote, SourceError, blob_name};

/// How many epochs without a committee are reported to the operator.
const MAX_UNKNOWN: u32 = 10;

/// A blob that may be fetched, and where each source has it.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) blob_id: BlobId,
    pub(super) shards: ShardCount,
    /// The epoch for which the chain or a certificate names this blob; `None` if the caller did.
    pub(super) certified_epoch: Option<Epoch>,
    /// What a certificate adds, if one is the proof.
    signed: Option<Signed>,
    /// The size that the certificate states, or else a catalog.
    pub(super) size: Option<u64>,
    /// The names to try at each source; `None` for a source that is not worth asking.
    places: Vec<Option<Files>>,
}

#[derive(Clone, Copy, Debug)]
struct Signed {
    /// The weight of the signers.
    weight: u16,
    framing: Framing,
}

/// An aggregator finds a blob by its ID, so the epoch in the names of its files does not matter.
const ANY_EPOCH: Epoch = Epoch(0);

/// An acceptable epoch, and the committee whose signatures prove its snapshot, if one was given.
type Choice<'a> = (Epoch, Option<&'a Committee>);

impl Mirrors<'_> {
    /// The catalogs of all sources that answer before `stop` ends. Once a catalog is `enough`, the
    /// other sources get only a short time to answer.
    pub(super) async fn catalogs(
        &self,
        enough: impl Fn(&Catalog) -> bool,
        stop: impl Future<Output = ()>,
    ) -> BTreeMap<usize, Result<Catalog, SourceError>> {
        let ask = async |_, remote: &Remote| {
            if remote.has_only_blobs() {
                return Ok(Catalog::default());
            }
            let document = remote.read(CATALOG, MAX_CATALOG).await?;
            Ok(Catalog::from_mirror(&document)?)
        };
        let catalogs = self.ask_until(ask, enough, stop).await;
        for (index, catalog) in &catalogs {
            self.mirrors[*index].catalog.set(match catalog {
                Ok(_) => CatalogState::Read,
                Err(SourceError::Absent(_)) => CatalogState::Absent,
                Err(_) => CatalogState::Unknown,
            });
        }
        catalogs
    }

    /// Finds where sources have a blob.
    pub(super) async fn locate(
        &self,
        blob_id: BlobId,
        shards: ShardCount,
    ) -> Result<Candidate, FetchError> {
        let lists_blob = |catalog: &Catalog| newest_entry(catalog, blob_id).is_some();
        let stop = self.until_aggregator_has(blob_id);
        let catalogs = self.catalogs(lists_blob, stop).await;
        let entries: Vec<Option<&CatalogEntry>> = (0..self.len())
            .map(|index| match catalogs.get(&index) {
                Some(Ok(catalog)) => newest_entry(catalog, blob_id),
                _ => None,
            })
            .collect();
        let size = entries.iter().flatten().map(|entry| entry.size).min();
        for (index, mirror) in self.mirrors.iter().enumerate() {
            let is_store = self.get(index).is_some_and(|it| !it.has_only_blobs());
            let has_catalog = is_store && matches!(catalogs.get(&index), Some(Ok(_)));
            mirror
                .omits_blob
                .set(has_catalog && entries[index].is_none());
        }

        let mut places = self.places_by_catalogs(&entries);
        if places.iter().all(Option::is_none) {
            // No epoch is known, so no store can be asked. But a source may be an aggregator.
            places = self.aggregators(blob_id, |_| true).await;
        }
        if places.iter().all(Option::is_none) {
            let mut sources = self.failures();
            for (index, catalog) in catalogs {
                if self.get(index).is_none() {
                    continue;
                }
                let reason = catalog.err().unwrap_or_else(|| absent(blob_id));
                sources.push(self.note_failure(index, reason));
            }
            return Err(FetchError::Nothing { sources });
        }

        // A store whose catalog is unreadable must not be said to lack the blob.
        for (index, catalog) in catalogs {
            if places[index].is_none()
                && let Err(error) = catalog
                && !matches!(error, SourceError::Absent(_))
            {
                self.lose(index, error);
            }
        }

        Ok(Candidate {
            blob_id,
            shards,
            certified_epoch: None,
            signed: None,
            size,
            places,
        })
    }

    /// Ends if the stores take long and an aggregator has the blob, which a silent store must not
    /// hold up. Otherwise it never ends.
    async fn until_aggregator_has(&self, blob_id: BlobId) {
        sleep(PATIENCE).await;
        let places = self.aggregators(blob_id, Remote::has_only_blobs).await;
        if places.iter().all(Option::is_none) {
            pending::<()>().await;
        }
    }

    /// The names of a blob's files at each source, from the blob's entry in each catalog.
    fn places_by_catalogs(&self, entries: &[Option<&CatalogEntry>]) -> Vec<Option<Files>> {
        // A source whose catalog lacks the blob may still have it under the name that it has
        // elsewhere.
        let newest = entries.iter().flatten().map(|entry| entry.epoch).max();
        let likely_epoch = self.options.epoch.or(newest);

        let mut places = Vec::new();
        for (index, entry) in entries.iter().enumerate() {
            let epoch = entry.map(|entry| entry.epoch).or(likely_epoch);
            let is_aggregator = self.get(index).is_some_and(Remote::has_only_blobs);
            places.push(match epoch {
                Some(epoch) => Some(Files::of(epoch)),
                None if is_aggregator => Some(Files::of(ANY_EPOCH)),
                None => None,
            });
        }
        places
    }

    /// Asks the sources that `is_asked` selects for a blob as if they were aggregators, because an
    /// aggregator's URL need not start with `walrus+`. Returns the blob's names at each source.
    async fn aggregators(
        &self,
        blob_id: BlobId,
        is_asked: fn(&Remote) -> bool,
    ) -> Vec<Option<Files>> {
        let files = Files {
            snapshot: blob_name(blob_id),
            ..Files::of(ANY_EPOCH)
        };
        let ask = async |index, remote: &Remote| {
            if !is_asked(remote) {
                return Ok(false);
            }
            self.request(index, remote, &files.snapshot, Some(0..1))
                .await?;
            Ok(true)
        };
        let answers = self.ask(ask, |has_blob| *has_blob).await;

        let mut places = vec![None; self.len()];
        for (index, answer) in answers {
            let is_no_store = self.mirrors[index].catalog.get() == CatalogState::Absent;
            match answer {
                Ok(true) => places[index] = Some(files.clone()),
                // This says more about an aggregator than its missing catalog does.
                Err(
                    error @ (SourceError::Status { .. }
                    | SourceError::Declined { .. }
                    | SourceError::Answer { .. }),
                ) if is_no_store => self.lose(index, error),
                _ => {}
            }
        }
        places
    }

    /// The acceptable epochs, newest first.
    pub(super) async fn choices<'c>(&self, committees: &'c [Committee]) -> Vec<Choice<'c>> {
        let mut epochs: BTreeMap<Epoch, Option<&Committee>> = BTreeMap::new();
        for committee in committees {
            epochs.entry(committee.epoch()).or_insert(Some(committee));
        }

        // Newer epochs without a committee are included, to be refused with a message to the
        // operator.
        let oldest = epochs.keys().next().copied();
        let catalogs = self.catalogs(|_| true, pending()).await;
        for catalog in catalogs.into_values().filter_map(Result::ok) {
            for entry in catalog.entries() {
                if oldest.is_none_or(|oldest| entry.epoch > oldest) {
                    epochs.entry(entry.epoch).or_insert(None);
                }
            }
        }
        epochs.retain(|epoch, _| self.options.accepts(*epoch));

        // A catalog may list any number of epochs, so only the newest without a committee stay.
        let mut choices = Vec::new();
        let mut unknown = 0;
        for (epoch, committee) in epochs.into_iter().rev() {
            if committee.is_none() {
                unknown += 1;
                if unknown > MAX_UNKNOWN {
                    continue;
                }
            }
            choices.push((epoch, committee));
        }
        choices
    }

    /// Finds a valid certificate of an epoch's snapshot. Valid certificates that contradict each
    /// other are refused.
    pub(super) async fn prove(
        &self,
        epoch: Epoch,
        committee: Option<&Committee>,
        threshold: Threshold,
    ) -> Result<Candidate, Refusal> {
        let committee = committee.ok_or(Refusal::NoCommittee)?;
        let files = Files::of(epoch);
        let ask = async |_, remote: &Remote| {
            read_certificate(remote, &files.certificate, committee, threshold).await
        };

        // Sources that were given up are not asked again, so their failures are listed with the new
        // ones.
        let mut failures = self.failures();
        let mut valid = Vec::new();
        for (index, answer) in self.ask(ask, |_| true).await {
            match answer {
                Ok(certificate_and_weight) => valid.push(certificate_and_weight),
                Err(SourceError::Absent(asked))
                    if self.mirrors[index].catalog.get() == CatalogState::Absent =>
                {
                    failures.push(self.named(index, SourceError::NoStore(asked)));
                }
                Err(error) => failures.push(self.named(index, error)),
            }
        }
        let Some((first, weight)) = valid.first() else {
            return Err(Refusal::Certificate(failures));
        };
        let statement = *first.statement();
        let signed = Signed {
            weight: *weight,
            framing: statement.framing,
        };

        // Judging the certificates together detects a contradiction. A certificate in the other
        // framing is left out, because it may be for the same rows.
        let comparable: Vec<Certificate> = valid
            .into_iter()
            .map(|(certificate, _)| certificate)
            .filter(|certificate| certificate.statement().framing == statement.framing)
            .collect();
        judge(committee, threshold, &comparable).map_err(contradiction)?;

        Ok(Candidate {
            blob_id: statement.blob_id(),
            shards: ShardCount::new(statement.n_shards).map_err(contradiction)?,
            certified_epoch: Some(epoch),
            signed: Some(signed),
            size: Some(statement.size),
            places: vec![Some(files); self.len()],
        })
    }
}

/// The entry of `blob_id`. Of several, this is the latest that this release can read.
fn newest_entry(catalog: &Catalog, blob_id: BlobId) -> Option<&CatalogEntry> {
    catalog
        .entries()
        .filter(|entry| entry.blob_id == blob_id)
        .max_by_key(|entry| (catalog.newer_version(entry.epoch).is_none(), entry.epoch))
}

/// Reads the certificate `name`, and returns it with the weight of its signers if that is enough.
async fn read_certificate(
    remote: &Remote,
    name: &str,
    committee: &Committee,
    threshold: Threshold,
) -> Result<(Certificate, u16), SourceError> {
    let document = remote.read(name, MAX_CERTIFICATE).await?;
    let certificate = Certificate::from_json(&document)
        .map_err(|error| SourceError::undecodable(&error, error.is_newer()))?;
    let tally = judge(committee, threshold, slice::from_ref(&certificate))?;
    Ok((certificate, tally.support.weight))
}

fn contradiction(reason: impl Display) -> Refusal {
    Refusal::Contradiction(reason.to_string())
}

fn absent(blob_id: BlobId) -> SourceError {
    SourceError::Absent(Asked::file(format!("blob {blob_id}")))
}

impl Candidate {
    /// The names of the blob's files at a source, if that has them.
    pub(super) fn files(&self, source: usize) -> Result<&Files, SourceError> {
        let files = self.places.get(source).and_then(Option::as_ref);
        files.ok_or_else(|| self.absent())
    }

    /// The size of the blob, if a certificate proves it.
    pub(super) fn signed_size(&self) -> Option<u64> {
        if self.signed.is_some() {
            self.size
        } else {
            None
        }
    }

    /// The error of a source that does not have the blob.
    pub(super) fn absent(&self) -> SourceError {
        absent(self.blob_id)
    }

    /// Describes the blob to the caller, with what its header says.
    pub(super) fn found(
        &self,
        size: u64,
        (header, version): (Header, FormatVersion),
        rows: bool,
    ) -> Found {
        Found {
            blob_id: self.blob_id,
            size,
            header,
            version,
            rows,
            signed: self.signed.map(|signed| signed.weight),
        }
    }

    /// Fails if a snapshot with this header will not do.
    pub(super) fn check(
        &self,
        (header, _): &(Header, FormatVersion),
        options: &FetchOptions,
    ) -> Result<(), FetchError> {
        let epoch = header.epoch();
        let required_epoch = self.certified_epoch.or(options.epoch);
        let is_other_epoch = required_epoch.is_some_and(|required| required != epoch);
        let is_too_old = options.min_epoch.is_some_and(|oldest| epoch < oldest);
        if is_other_epoch || is_too_old {
            let reason = format!("its header has epoch {epoch}");
            return Err(FetchError::Unfit(contradiction(reason)));
        }

        let framing = header.framing();
        if self.signed.is_some_and(|signed| signed.framing != framing) {
            let reason = format!("its framing is {framing}, which does not match its certificate");
            return Err(FetchError::Unfit(contradiction(reason)));
        }

        // A node replays the event that began the epoch.
        let next = header.event_cursor().element_index.saturating_sub(1);
        if let Some(first) = options.first_available_event
            && first > next
        {
            return Err(FetchError::Unfit(Refusal::EventsGone { first, next }));
        }
        Ok(())
    }
}
