//! Selects the snapshot to fetch, by what catalogs list and certificates prove.

use std::collections::BTreeMap;
use std::error::Error;
use std::future::pending;

use snapshot_file::with_causes;
use snapshot_format::{BlobId, Epoch, FormatVersion, Framing, Header};
use snapshot_trust::{Certificate, Committee, ShardCount, Threshold, judge};
use tokio::time::sleep;

use super::interface::{FetchError, FetchOptions, Found, Refusal, are_permanent};
use super::mirrors::{Mirrors, PATIENCE};
use crate::catalog::{CATALOG, Catalog, Files, MAX_CATALOG, MAX_CERTIFICATE};
use crate::remote::{Asked, Remote, SourceError, blob_name};

/// How many epochs without a committee are reported to the operator.
const MAX_UNKNOWN: u32 = 10;

/// A blob that may be fetched, and where each source has it.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) blob_id: BlobId,
    pub(super) shards: ShardCount,
    /// The certified epoch, and the framing if a certificate states it; `None` if the caller named this one blob.
    pub(super) certified: Option<(Epoch, Option<Framing>)>,
    /// The weight of those who signed the certificate.
    signed: Option<u16>,
    /// The size that the certificate states, or else a catalog.
    pub(super) size: Option<u64>,
    /// The names of its files at each source, none for a source that does not have it.
    places: Vec<Option<Files>>,
}

/// An epoch whose snapshot may do, and the committee whose signatures prove it.
type Choice<'a> = (Epoch, Option<&'a Committee>);

impl Mirrors<'_> {
    /// The catalogs of all sources that answer before `stop` ends. After one that is `enough`, the others have little left.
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
            Ok(Catalog::from_json(&document)?)
        };
        let catalogs = self.ask_until(ask, enough, stop).await;
        for (index, catalog) in &catalogs {
            if matches!(catalog, Err(SourceError::Absent(_))) {
                self.mirrors[*index].lacks_catalog.set(true);
            }
        }
        catalogs
    }

    /// Finds where sources have a blob.
    pub(super) async fn locate(
        &self,
        blob_id: BlobId,
        shards: ShardCount,
    ) -> Result<Candidate, FetchError> {
        let entry_in = |catalog: &Catalog| {
            let entry = catalog.entries().rev().find(|it| it.blob_id == blob_id)?;
            Some((entry.epoch, entry.size))
        };
        // A silent store must not hold up an aggregator that has the blob.
        let stop = async {
            sleep(PATIENCE).await;
            let places = self.aggregators(blob_id, Remote::has_only_blobs).await;
            if places.iter().all(Option::is_none) {
                pending::<()>().await;
            }
        };
        let catalogs = self.catalogs(|it| entry_in(it).is_some(), stop).await;
        let entry_of = |index| entry_in(catalogs.get(&index)?.as_ref().ok()?);
        let size = (0..self.len()).filter_map(|it| Some(entry_of(it)?.1)).min();
        let epoch_of = |index| Some(entry_of(index)?.0);
        let epochs: Vec<Option<Epoch>> = (0..self.len()).map(epoch_of).collect();
        // A source whose catalog lacks the blob may still have it under the name that it has elsewhere.
        let newest = epochs.iter().copied().flatten().max();
        let elsewhere = self.options.epoch.or(newest);
        let places = epochs.iter().enumerate().map(|(index, epoch)| {
            let finds_by_id = self.get(index).is_some_and(Remote::has_only_blobs);
            let epoch = epoch.or(elsewhere).or(finds_by_id.then_some(Epoch(0)));
            epoch.map(Files::of)
        });
        let mut places: Vec<_> = places.collect();
        if places.iter().all(Option::is_none) {
            places = self.aggregators(blob_id, |_| true).await;
        }
        if places.iter().all(Option::is_none) {
            let mut sources = self.failures();
            for (index, catalog) in catalogs {
                let reason = catalog.err().unwrap_or_else(|| absent(blob_id));
                sources.push(self.named(index, reason));
            }
            return Err(FetchError::Nothing { sources });
        }
        Ok(Candidate {
            blob_id,
            shards,
            certified: None,
            signed: None,
            size,
            places,
        })
    }

    /// Finds where sources have the blob that the chain has certified for `epoch`.
    pub(super) async fn locate_certified(
        &self,
        epoch: Epoch,
        blob_id: BlobId,
        shards: ShardCount,
    ) -> Result<Candidate, FetchError> {
        match self.locate(blob_id, shards).await {
            Ok(mut candidate) => {
                candidate.certified = Some((epoch, None));
                Ok(candidate)
            }
            Err(FetchError::Nothing { sources }) if are_permanent(&sources) => {
                Err(FetchError::Unfit(Refusal::Sources(sources)))
            }
            Err(error) => Err(error),
        }
    }

    /// Asks the sources that `is_asked` selects for a blob as if they were aggregators: an address need not show that.
    async fn aggregators(
        &self,
        blob_id: BlobId,
        is_asked: fn(&Remote) -> bool,
    ) -> Vec<Option<Files>> {
        let files = Files {
            snapshot: blob_name(blob_id),
            ..Files::of(Epoch(0))
        };
        let name = &files.snapshot;
        let ask = async |index, remote: &Remote| match is_asked(remote) {
            true => (self.request(index, remote, name, Some(0..1)).await).map(|_| true),
            false => Ok(false),
        };
        let answers = self.ask(ask, |has_blob| *has_blob).await;
        let has_blob = |index| matches!(answers.get(&index), Some(Ok(true)));
        let places = (0..self.len()).map(|index| has_blob(index).then(|| files.clone()));
        places.collect()
    }

    /// The epochs that may do, newest first.
    pub(super) async fn choices<'c>(&self, committees: &'c [Committee]) -> Vec<Choice<'c>> {
        let of_committees = committees.iter().rev().map(|it| (it.epoch(), Some(it)));
        let mut epochs: BTreeMap<Epoch, Option<&Committee>> = of_committees.collect();
        let oldest = epochs.keys().next().copied();
        // Newer epochs without a committee are included, to be refused with a message to the operator.
        let catalogs = self.catalogs(|_| true, pending()).await;
        for catalog in catalogs.into_values().flatten() {
            let listed = catalog.entries().map(|entry| entry.epoch);
            for epoch in listed.filter(|epoch| Some(*epoch) > oldest) {
                epochs.entry(epoch).or_default();
            }
        }
        epochs.retain(|epoch, _| self.options.accepts(*epoch));
        // A catalog may list any number of epochs.
        let mut unknown = 0;
        let is_reported = |(_, committee): &Choice<'_>| {
            unknown += u32::from(committee.is_none());
            committee.is_some() || unknown <= MAX_UNKNOWN
        };
        epochs.into_iter().rev().filter(is_reported).collect()
    }

    /// Finds a valid certificate of an epoch's snapshot. Valid certificates that contradict each other are refused.
    pub(super) async fn prove(
        &self,
        epoch: Epoch,
        committee: Option<&Committee>,
        threshold: Threshold,
    ) -> Result<Candidate, Refusal> {
        let committee = committee.ok_or(Refusal::NoCommittee)?;
        let files = Files::of(epoch);
        let ask = async |_, remote: &Remote| {
            let document = remote.read(&files.certificate, MAX_CERTIFICATE).await?;
            let certificate = Certificate::from_json(&document);
            let certificate =
                certificate.map_err(|error| SourceError::Wrong(with_causes(&error)))?;
            let tally = judge(committee, threshold, std::slice::from_ref(&certificate))?;
            Ok((certificate, tally.support.weight))
        };
        let mut valid = Vec::new();
        // Sources that were given up are not asked again, so their failures are listed with the new ones.
        let mut failures = self.failures();
        let mut signed = None;
        for (index, answer) in self.ask(ask, |_| true).await {
            match answer {
                Ok((certificate, weight)) => {
                    signed = signed.or(Some(weight));
                    valid.push(certificate);
                }
                Err(SourceError::Absent(asked)) if self.mirrors[index].lacks_catalog.get() => {
                    failures.push(self.named(index, SourceError::NoStore(asked)));
                }
                Err(error) => failures.push(self.named(index, error)),
            }
        }
        let Some(first) = valid.first() else {
            return Err(Refusal::Certificate(failures));
        };
        let statement = *first.statement();
        // A mirror may have the certificate of the same rows in the other framing.
        valid.retain(|other| other.statement().framing == statement.framing);
        let contradiction = |error: &dyn Error| Refusal::Contradiction(error.to_string());
        judge(committee, threshold, &valid).map_err(|error| contradiction(&error))?;
        let shards = ShardCount::new(statement.n_shards);
        Ok(Candidate {
            blob_id: statement.blob_id(),
            shards: shards.map_err(|error| contradiction(&error))?,
            certified: Some((epoch, Some(statement.framing))),
            signed,
            size: Some(statement.size),
            places: vec![Some(files); self.len()],
        })
    }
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
        self.signed.and(self.size)
    }

    /// The error of a source that does not have the blob.
    pub(super) fn absent(&self) -> SourceError {
        absent(self.blob_id)
    }

    /// Describes the blob to the caller, with what its header says.
    pub(super) const fn found(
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
            signed: self.signed,
        }
    }

    /// Fails if a snapshot with this header will not do.
    pub(super) fn check(
        &self,
        (header, _): &(Header, FormatVersion),
        options: &FetchOptions,
    ) -> Result<(), FetchError> {
        let refuse = |refusal| Err(FetchError::Unfit(refusal));
        let got = header.epoch();
        let (certified, framing) = self.certified.unzip();
        let is_wanted = certified.or(options.epoch).is_none_or(|epoch| epoch == got)
            && options.min_epoch.is_none_or(|least| least <= got);
        if !is_wanted {
            let reason = format!("its header has epoch {got}");
            return refuse(Refusal::Contradiction(reason));
        }
        let got = header.framing();
        if framing.flatten().is_some_and(|framing| framing != got) {
            let reason = format!("its framing is {got}, which does not match its certificate");
            return refuse(Refusal::Contradiction(reason));
        }
        // A node replays the event that began the epoch.
        let next = header.event_cursor().element_index.saturating_sub(1);
        match options.first_available_event {
            Some(first) if first > next => refuse(Refusal::EventsGone { first, next }),
            _ => Ok(()),
        }
    }
}
