//! Determines the blob ID of the snapshot to download, and the blob's name at each source.
//!
//! A *source*, or mirror, is an untrusted store or aggregator. A store names its files by epoch,
//! and lists them in its *catalog*. It may also have a *certificate*, in which the committee has
//! signed a snapshot's blob ID. An *aggregator* is a Walrus HTTP server that serves only blobs, by
//! their ID.
//!
//! The result is a [`Candidate`]. There are two ways to get one:
//!
//! - If the blob ID is known, `locate` looks up its epoch in the catalogs. If that yields no name
//!   to request, it checks whether a source serves the blob as an aggregator.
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
use super::mirrors::{AGGREGATOR_PROBE, CatalogState, MAX_NORMAL_LATENCY, Mirrors};
use crate::catalog::{CATALOG, Catalog, CatalogEntry, Files, MAX_CATALOG, MAX_CERTIFICATE};
use crate::remote::{Asked, Remote, SourceError, blob_name};

/// How many epochs without a committee are reported to the operator.
const MAX_EPOCHS_WITHOUT_COMMITTEE: u32 = 10;

/// A blob that may be fetched, and where each source has it.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) blob_id: BlobId,
    pub(super) shards: ShardCount,
    /// The epoch for which the chain or a certificate names this blob. `None` if the caller gave
    /// only a blob ID.
    pub(super) certified_epoch: Option<Epoch>,
    /// Details from the certificate, if a certificate is the proof.
    signed: Option<CertificateDetails>,
    /// The blob's size according to the certificate or, without a certificate, the catalogs.
    pub(super) size: Option<u64>,
    /// The names to try at each source; `None` for a source that is not worth asking.
    files_by_source: Vec<Option<Files>>,
}

#[derive(Clone, Copy, Debug)]
struct CertificateDetails {
    /// The number of shards that signed the certificate.
    weight: u16,
    framing: Framing,
}

/// An aggregator finds a blob by its ID, so the epoch in the names of its files does not matter.
const ANY_EPOCH: Epoch = Epoch(0);

/// An acceptable epoch, and the committee whose signatures prove its snapshot, if one was given.
type Choice<'a> = (Epoch, Option<&'a Committee>);

impl Mirrors<'_> {
    /// Reads the catalogs of all sources that answer before `stop` completes, and returns them by
    /// source index. Once a catalog satisfies `is_enough`, the other sources get only a short time
    /// to answer.
    pub(super) async fn catalogs(
        &self,
        is_enough: impl Fn(&Catalog) -> bool,
        stop: impl Future<Output = ()>,
    ) -> BTreeMap<usize, Result<Catalog, SourceError>> {
        let ask = async |_, remote: &Remote| {
            if remote.has_only_blobs() {
                return Ok(Catalog::default());
            }
            let document = remote.read(CATALOG, MAX_CATALOG).await?;
            Ok(Catalog::from_mirror(&document)?)
        };
        let catalogs = self.ask_all_until(ask, is_enough, stop).await;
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
            let is_store = self
                .get(index)
                .is_some_and(|remote| !remote.has_only_blobs());
            let has_catalog = is_store && matches!(catalogs.get(&index), Some(Ok(_)));
            mirror
                .catalog_lacks_blob
                .set(has_catalog && entries[index].is_none());
        }

        let mut files_by_source = self.files_from_catalogs(&entries);
        if files_by_source.iter().all(Option::is_none) {
            // No epoch is known, so no store can be asked. But a source may be an aggregator.
            files_by_source = self.probe_aggregators(blob_id, |_| true).await;
        }
        if files_by_source.iter().all(Option::is_none) {
            return Err(self.not_found_error(blob_id, catalogs));
        }

        // If a store cannot be asked because its catalog is unreadable, report the catalog's error.
        // Otherwise the store would later be reported as lacking the blob.
        for (index, catalog) in catalogs {
            if files_by_source[index].is_none()
                && let Err(error) = catalog
                && !matches!(error, SourceError::Absent(_))
            {
                self.give_up_on(index, error);
            }
        }

        Ok(Candidate {
            blob_id,
            shards,
            certified_epoch: None,
            signed: None,
            size,
            files_by_source,
        })
    }

    /// The error for a blob that no source is known to have, with each source's reason.
    fn not_found_error(
        &self,
        blob_id: BlobId,
        catalogs: BTreeMap<usize, Result<Catalog, SourceError>>,
    ) -> FetchError {
        let mut failures = self.failures();
        for (index, catalog) in catalogs {
            let has_failed_already = self.get(index).is_none();
            if has_failed_already {
                continue;
            }
            let reason = match catalog {
                Ok(_) => absent(blob_id),
                Err(error) => error,
            };
            failures.push(self.record_failure(index, reason));
        }
        FetchError::Nothing { sources: failures }
    }

    /// Gives the stores time to answer, and then completes if an aggregator has the blob. Otherwise
    /// it never completes. This keeps a silent store from delaying a download from an aggregator.
    async fn until_aggregator_has(&self, blob_id: BlobId) {
        sleep(MAX_NORMAL_LATENCY).await;
        let files_by_source = self
            .probe_aggregators(blob_id, Remote::has_only_blobs)
            .await;
        if files_by_source.iter().all(Option::is_none) {
            pending::<()>().await;
        }
    }

    /// The names of a blob's files at each source, from the blob's entry in each catalog.
    fn files_from_catalogs(&self, entries: &[Option<&CatalogEntry>]) -> Vec<Option<Files>> {
        // A source whose catalog lacks the blob may still have it under the name that it has
        // elsewhere.
        let newest = entries.iter().flatten().map(|entry| entry.epoch).max();
        let likely_epoch = self.options.epoch.or(newest);

        let mut files_by_source = Vec::new();
        for (index, entry) in entries.iter().enumerate() {
            let epoch = entry.map(|entry| entry.epoch).or(likely_epoch);
            let is_aggregator = self.get(index).is_some_and(Remote::has_only_blobs);
            files_by_source.push(match epoch {
                Some(epoch) => Some(Files::of(epoch)),
                None if is_aggregator => Some(Files::of(ANY_EPOCH)),
                None => None,
            });
        }
        files_by_source
    }

    /// Requests the blob by its ID from each source that `should_probe` selects. Returns the blob's
    /// names for each source that has it.
    ///
    /// This also finds aggregators whose URL lacks the prefix `walrus+`, which normally identifies
    /// an aggregator.
    async fn probe_aggregators(
        &self,
        blob_id: BlobId,
        should_probe: fn(&Remote) -> bool,
    ) -> Vec<Option<Files>> {
        let files = Files {
            snapshot: blob_name(blob_id),
            ..Files::of(ANY_EPOCH)
        };
        let ask = async |index, remote: &Remote| {
            if !should_probe(remote) {
                return Ok(false);
            }
            self.request(index, remote, &files.snapshot, Some(AGGREGATOR_PROBE))
                .await?;
            Ok(true)
        };
        let answers = self.ask_all(ask, |has_blob| *has_blob).await;

        let mut files_by_source = vec![None; self.len()];
        for (index, answer) in answers {
            let has_no_catalog = self.mirrors[index].catalog.get() == CatalogState::Absent;
            match answer {
                Ok(true) => files_by_source[index] = Some(files.clone()),
                // A source without a catalog may be an aggregator. Report this error, which is more
                // useful than the missing catalog.
                Err(error @ (SourceError::Status { .. } | SourceError::Answer { .. }))
                    if has_no_catalog =>
                {
                    self.give_up_on(index, error);
                }
                _ => {}
            }
        }
        files_by_source
    }

    /// The acceptable epochs, newest first.
    pub(super) async fn choices<'c>(&self, committees: &'c [Committee]) -> Vec<Choice<'c>> {
        let mut epochs: BTreeMap<Epoch, Option<&Committee>> = BTreeMap::new();
        for committee in committees {
            epochs.entry(committee.epoch()).or_insert(Some(committee));
        }

        // Add the epochs that the catalogs list after the oldest committee's epoch. If the caller
        // gave no committee for such an epoch, `prove` refuses it, so the operator learns of it.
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

        // A catalog may list any number of epochs, so limit the epochs without a committee.
        let mut choices = Vec::new();
        let mut without_committee = 0;
        for (epoch, committee) in epochs.into_iter().rev() {
            if committee.is_none() {
                without_committee += 1;
                if without_committee > MAX_EPOCHS_WITHOUT_COMMITTEE {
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

        // Sources that have already failed are not asked again, so start with their failures.
        let mut failures = self.failures();
        let mut valid = Vec::new();
        for (index, answer) in self.ask_all(ask, |_| true).await {
            match answer {
                Ok(certificate_and_weight) => valid.push(certificate_and_weight),
                Err(SourceError::Absent(request))
                    if self.mirrors[index].catalog.get() == CatalogState::Absent =>
                {
                    failures.push(self.source_failure(index, SourceError::NoStore(request)));
                }
                Err(error) => failures.push(self.source_failure(index, error)),
            }
        }

        let Some((first, weight)) = valid.first() else {
            // An unreachable or silent source has no answer, only a recorded failure.
            failures.extend(self.failures());
            return Err(Refusal::Certificate(failures));
        };
        let statement = *first.statement();
        let signed = CertificateDetails {
            weight: *weight,
            framing: statement.framing,
        };

        // `judge` fails if the certificates contradict each other. Leave out certificates for the
        // other framing, because the same rows have a different blob ID in each framing.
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
            files_by_source: vec![Some(files); self.len()],
        })
    }
}

/// The catalog entry of `blob_id`. If there are several, prefers entries in a format that this
/// release can read, and among those the newest.
fn newest_entry(catalog: &Catalog, blob_id: BlobId) -> Option<&CatalogEntry> {
    catalog
        .entries()
        .filter(|entry| entry.blob_id == blob_id)
        .max_by_key(|entry| {
            let is_readable = catalog.newer_version(entry.epoch).is_none();
            (is_readable, entry.epoch)
        })
}

/// Reads and verifies the certificate `name`, and returns it with the number of shards that signed
/// it. Fails if that number is below `threshold`.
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
    /// The names of the blob's files at a source. Fails if no names are known for that source.
    pub(super) fn files(&self, source: usize) -> Result<&Files, SourceError> {
        let files = self.files_by_source.get(source).and_then(Option::as_ref);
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

    /// Describes the blob to the caller. `by_rows` says whether the blob can be verified piece by
    /// piece during its download.
    pub(super) fn found(
        &self,
        size: u64,
        (header, version): (Header, FormatVersion),
        by_rows: bool,
    ) -> Found {
        Found {
            blob_id: self.blob_id,
            size,
            header,
            version,
            rows: by_rows,
            signed: self.signed.map(|signed| signed.weight),
        }
    }

    /// Fails if the snapshot's header contradicts the proof, or does not satisfy `options`.
    pub(super) fn check_header(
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

        // A restored node replays the event that began the epoch, which is the event before the
        // cursor. That event must still be available.
        let next = header.event_cursor().element_index.saturating_sub(1);
        if let Some(first) = options.first_available_event
            && first > next
        {
            return Err(FetchError::Unfit(Refusal::EventsGone { first, next }));
        }
        Ok(())
    }
}
