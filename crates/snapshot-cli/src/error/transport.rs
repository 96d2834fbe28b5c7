//! Converts the errors of publishing and fetching a snapshot, and adds advice for the operator.
//!
//! A fetch downloads from *mirrors*, which the library calls sources. A mirror is a store, or an
//! *aggregator*: a Walrus server that serves blobs by their IDs.
//!
//! The error of a fetch has one failure for each mirror, but the hint addresses only one cause.
//! [`advice_on_fetching`] looks for a specific mistake first, and then falls back on general
//! advice. An empty string means that there is no advice.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use snapshot_file::ReadError;
use snapshot_file::compression::is_named_compressed;
use snapshot_format::{BlobId, Epoch};
use snapshot_transport::{
    FetchError, Location, PublisherError, Refusal, SourceError, SourceFailure, StoreError,
};
use snapshot_trust::{JudgeError, ShardCount};

use super::{CliError, Exit, FailureKind};
use crate::advice::hint::{
    Advice, advice_on_access, advice_on_committee, advice_on_publishing, advice_on_shards,
};
use crate::advice::peer_location::PEERS_FILE;
use crate::advice::verbatim::suggested;

const WRONG_BYTES: &str = "use other mirrors with --from, and omit those that sent wrong bytes";

const HTTP_UNAUTHORIZED: u16 = 401;
const HTTP_UNAVAILABLE_FOR_LEGAL_REASONS: u16 = 451;
const HTTP_FIRST_SERVER_ERROR: u16 = 500;

/// The proof that a fetch checks its download against.
///
/// It prints as the equivalent options of `verify`, so that a hint can say how to verify a snapshot
/// that was copied manually.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum VerifyOptions {
    /// A blob ID that the operator gave.
    BlobId {
        id: BlobId,
        shards: ShardCount,
        /// The number of shards according to the chain. `None` if the chain was not read.
        chain_shards: Option<ShardCount>,
    },
    /// The blob ID that the majority of the peers have.
    BlobIdOfPeers,
    /// A certificate: a file with signatures of the committee's members.
    Certificate,
    /// The blob ID that is certified on the chain.
    Certified,
}

impl Display for VerifyOptions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::BlobId { id, shards, .. } => {
                write!(f, "--expect-blob-id={id} --n-shards {shards}")
            }
            Self::BlobIdOfPeers => f.write_str("--expect-blob-id=BLOB_ID"),
            Self::Certificate => f.write_str("--certificate CERTIFICATE --committee COMMITTEE"),
            Self::Certified => f.write_str("--certified"),
        }
    }
}

impl CliError {
    /// Converts an error of the store at `location`. Adds the location to the message, because most
    /// of the library's errors omit it.
    pub(crate) fn store(location: &Location, error: StoreError) -> Self {
        let advice = advice_on_store(location, &error);
        let exit = Exit::of_error(error.is_verdict());
        let names_location = error.to_string() == format!("cannot open {location}");
        let error = Self::new(FailureKind::Transport, error)
            .with_exit(exit)
            .advise(advice);
        if names_location {
            return error;
        }
        error.context(location)
    }

    /// Converts the error of a fetch from `mirrors` that required `proof`.
    pub(crate) fn fetch(error: FetchError, mirrors: &[Location], proof: VerifyOptions) -> Self {
        let exit = Exit::of_error(error.is_verdict());
        let advice = match &error {
            FetchError::Publish(error) => advice_on_publishing(error),
            error if is_newer_snapshot(error) => Advice::with(
                "epoch",
                "until you can upgrade, --epoch selects an older snapshot",
            ),
            error => advice_on_fetching(error, mirrors, proof).into(),
        };
        Self::new(FailureKind::Transport, error)
            .with_exit(exit)
            .advise(advice)
    }

    /// Converts an error of a *publisher*, a Walrus server that stores blobs. `shards` is the
    /// number of shards that the expected blob ID was computed for.
    pub(crate) fn publisher(error: PublisherError, shards: ShardCount) -> Self {
        let is_wrong_blob = error.is_verdict();
        let exit = Exit::of_error(is_wrong_blob);
        let advice = if is_wrong_blob {
            advice_on_shards(
                shards,
                "check that the publisher belongs to the snapshot's network",
            )
        } else {
            String::new()
        };
        Self::new(FailureKind::Transport, error)
            .with_exit(exit)
            .advise(advice)
    }
}

/// Whether `error` is about a snapshot that newer software wrote.
pub(crate) fn is_newer_snapshot(error: &FetchError) -> bool {
    let FetchError::Unsound { source, .. } = error else {
        return false;
    };
    matches!(&**source, ReadError::Decode(error) if error.is_newer())
}

fn advice_on_store(location: &Location, error: &StoreError) -> Advice {
    if let StoreError::Write(error) = error {
        return advice_on_publishing(error);
    }

    if let StoreError::Io { name, source, .. } = error
        && let Location::Directory(dir) = location
    {
        // An error without an errno comes from the library, and already explains that the path
        // looks like an address.
        let is_system_error = source.raw_os_error().is_some();
        if is_system_error && matches!(dir.try_exists(), Ok(false)) {
            return "check the path and that its disk is mounted, or create the directory".into();
        }
        return advice_on_access(name.as_ref(), source.kind()).into();
    }

    let conflicts_with_stored_file = error.is_verdict();
    if conflicts_with_stored_file {
        return Advice::with("force", "--force replaces it");
    }
    Advice::default()
}

/// The advice for a failed fetch. If the mirrors failed for different reasons, the first reason
/// that is checked below decides.
fn advice_on_fetching(error: &FetchError, mirrors: &[Location], proof: VerifyOptions) -> String {
    match first_refusal(error) {
        Some(Refusal::EventsGone { .. }) => {
            return "a newer snapshot is needed: check --first-available-event, and use a later \
                    epoch, or wait until one is published"
                .to_owned();
        }
        // The mirrors have the snapshot, and the message says what is wrong with it.
        Some(Refusal::Contradiction(_)) => return String::new(),
        _ => {}
    }
    let Some(failures) = failures_in(error) else {
        return String::new();
    };

    let is_newer = |reason: &SourceError| matches!(reason, SourceError::Newer(_));
    if failures.iter().any(|failure| is_newer(&failure.reason)) {
        return "use a newer version of this program".to_owned();
    }

    for failure in &failures {
        if let SourceError::Judge(JudgeError::Unfit { difference, .. }) = &failure.reason
            && let Some(advice) = advice_on_committee(difference)
        {
            return advice;
        }
    }

    let is_partial = |reason: &SourceError| matches!(reason, SourceError::Partial { .. });
    if failures.iter().any(|failure| is_partial(&failure.reason)) {
        return advice_on_incomplete_copy(error, proof);
    }

    for failure in &failures {
        let advice = match failure.reason {
            SourceError::OtherBlob { .. } => advice_on_other_blob(proof),
            _ => advice_on_address(failure, mirrors, proof),
        };
        if let Some(advice) = advice {
            return advice;
        }
    }

    general_advice(error, &failures, mirrors, proof).to_owned()
}

/// Why the newest snapshot that was tried is unusable. Skips epochs for which no committee was
/// given.
fn first_refusal(error: &FetchError) -> Option<&Refusal> {
    match error {
        FetchError::Unfit(refusal) => Some(refusal),
        FetchError::Refused(refusals) => refusals
            .iter()
            .map(|(_, refusal)| refusal)
            .find(|refusal| !matches!(refusal, Refusal::NoCommittee)),
        _ => None,
    }
}

/// The advice if a download has another blob ID than expected, and a wrong number of shards may be
/// the cause. That can happen only if the operator gave the ID, because all other proofs include
/// the number.
fn advice_on_other_blob(proof: VerifyOptions) -> Option<String> {
    let VerifyOptions::BlobId {
        shards,
        chain_shards,
        ..
    } = proof
    else {
        return None;
    };
    match chain_shards {
        Some(actual) if actual == shards => None,
        Some(actual) => Some(format!(
            "the chain has {actual} shards: omit --n-shards {shards}"
        )),
        None => Some(advice_on_shards(shards, WRONG_BYTES)),
    }
}

/// The advice for a mirror that refused the request or lacks a file, if its address shows why.
fn advice_on_address(
    failure: &SourceFailure,
    mirrors: &[Location],
    proof: VerifyOptions,
) -> Option<String> {
    if !may_be_wrong_address(failure) {
        return None;
    }

    let name = &failure.source_name;
    if let Some(mistake) = mistake_in_address(location_of(failure, mirrors)?, name) {
        return Some(format!(
            "`{name}` {mistake}, or copy the snapshot manually and verify it: {}",
            suggested(&format!("blob-snapshot verify FILE {proof}"))
        ));
    }

    if failure.reason.status() == Some(HTTP_UNAUTHORIZED) {
        let (scheme, address) = name.split_once("://")?;
        // A mirror's name has `***` in place of the credentials in its URL.
        let host = address.split_once("***@").map_or(address, |(_, host)| host);
        return Some(format!(
            "put the correct user name and password in the URL, with %23 for #, %2F for / and %3F \
             for ?: `{scheme}://USER:PASSWORD@{host}`; other users can see a command line, so \
             write a peer's URL in {PEERS_FILE}, next to the node's configuration; token headers \
             are not supported for mirrors"
        ));
    }
    None
}

fn may_be_wrong_address(failure: &SourceFailure) -> bool {
    match failure.reason {
        SourceError::Absent(_) | SourceError::NoStore(_) => true,
        SourceError::Open(_) => Path::new(&failure.source_name).is_file(),
        _ => failure
            .reason
            .status()
            .is_some_and(|status| status < HTTP_FIRST_SERVER_ERROR),
    }
}

/// Why `location`, which prints as `name`, is not a mirror. The text follows the name in a
/// sentence.
fn mistake_in_address(location: &Location, name: &str) -> Option<&'static str> {
    let (path, query) = match location {
        Location::Http(url) | Location::Bucket(url) => (url.path(), url.query()),
        _ => (name, None),
    };
    if query.is_some_and(is_signed_for_one_file) {
        return Some(
            "is signed for one file, but a download needs several files: get a URL that is signed \
             for the whole directory",
        );
    }

    let file_name = path.trim_end_matches('/').rsplit('/').next()?;
    if file_name.ends_with(".bin") || is_named_compressed(file_name.as_ref()) {
        return Some(
            "is one file, but a mirror is a directory with catalog.json: use that directory",
        );
    }
    if file_name == "blob_info_snapshots" {
        return Some(
            "is a node's snapshot directory, but a mirror is a directory that `publish` wrote: use \
             such a directory",
        );
    }
    None
}

/// Whether the `query` of a URL has a signature of S3, Google, CloudFront or Azure that grants
/// access to only one file.
fn is_signed_for_one_file(query: &str) -> bool {
    // With `&` at both ends, the first and last parameters match like the others.
    let query = format!("&{}&", query.to_ascii_lowercase());
    let signatures = ["&x-amz-", "&x-goog-", "&signature=", "&sr=b&"];
    let is_signed = signatures.iter().any(|signature| query.contains(signature));
    // With a policy, a signature can be for several files.
    is_signed && !query.contains("&policy=")
}

/// The advice if no single mirror shows a specific mistake.
fn general_advice(
    error: &FetchError,
    failures: &[&SourceFailure],
    mirrors: &[Location],
    proof: VerifyOptions,
) -> &'static str {
    let reasons = || failures.iter().map(|failure| &failure.reason);
    if reasons().any(SourceError::is_wrong) {
        return WRONG_BYTES;
    }
    if reasons().any(has_advice_in_message) {
        return "";
    }

    let failed_mirrors: Vec<&Location> = failures
        .iter()
        .filter_map(|failure| location_of(failure, mirrors))
        .collect();
    let has_network_error = reasons().any(|reason| matches!(reason, SourceError::Network { .. }));
    if has_network_error && failed_mirrors.iter().copied().any(is_unencrypted) {
        return "retry later, or use other mirrors with --from; a TLS server needs https://";
    }
    if reasons().any(is_busy) {
        return "the failure may be temporary: retry later, or use other mirrors with --from";
    }
    if reasons().any(is_refused_by_policy) {
        return "that mirror will not serve this snapshot: use other mirrors with --from, or ask \
                its operator";
    }
    if reasons().all(is_missing_file) {
        return advice_on_missing_files(error, failures, &failed_mirrors, proof);
    }

    if mirrors.iter().any(has_query) {
        "check the mirror URLs (quote a URL that contains &), or use other mirrors with --from"
    } else {
        "check the mirror URLs, or use other mirrors with --from"
    }
}

/// The failures of the mirrors; `None` if the error is not about the mirrors.
fn failures_in(error: &FetchError) -> Option<Vec<&SourceFailure>> {
    match error {
        FetchError::Nothing { sources } | FetchError::Sources { sources, .. } => {
            Some(sources.iter().collect())
        }
        FetchError::Refused(refusals) => {
            let per_epoch = refusals.iter().filter_map(|(_, refusal)| match refusal {
                Refusal::Certificate(sources) | Refusal::Sources(sources) => Some(sources),
                _ => None,
            });
            Some(per_epoch.flatten().collect())
        }
        _ => None,
    }
}

fn advice_on_incomplete_copy(error: &FetchError, proof: VerifyOptions) -> String {
    let alternative = match error {
        // An older snapshot may be complete, but can be used only with its own committee.
        FetchError::Refused(refusals) if proof == VerifyOptions::Certificate => {
            let oldest_tried = refusals.iter().map(|(epoch, _)| epoch.0).min();
            let older = oldest_tried.unwrap_or_default().saturating_sub(1);
            format!("add the --committee of epoch {older}")
        }
        _ => "use other mirrors with --from".to_owned(),
    };
    format!("the mirror's copy is incomplete: wait until it is complete, or {alternative}")
}

/// The advice if all `failed_mirrors` answer, but do not have the files.
fn advice_on_missing_files(
    error: &FetchError,
    failures: &[&SourceFailure],
    failed_mirrors: &[&Location],
    proof: VerifyOptions,
) -> &'static str {
    if failures
        .iter()
        .any(|failure| ends_in_epoch(&failure.source_name))
    {
        return "a mirror's URL does not include the epoch: remove the last number";
    }

    let has_aggregator = failed_mirrors
        .iter()
        .any(|location| matches!(location, Location::Walrus(_)));
    let needs_certificate = proof == VerifyOptions::Certificate;
    if has_aggregator && matches!(proof, VerifyOptions::BlobId { .. }) {
        return "Walrus does not have this blob, or it has expired: check its ID, or use another \
                mirror with --from";
    }
    let is_named_aggregator = |failure: &&SourceFailure| failure.source_name.contains("aggregator");
    if needs_certificate && (has_aggregator || failures.iter().any(is_named_aggregator)) {
        return "an aggregator serves no certificates: pass the blob ID with --expect-blob-id; if \
                the URL is a store that `publish` wrote, remove walrus+";
    }
    if failures
        .iter()
        .any(|failure| matches!(failure.reason, SourceError::NoStore(_)))
    {
        return "check the mirror URLs: each must be the directory or bucket with catalog.json; \
                prefix an aggregator with walrus+";
    }

    let FetchError::Refused(refusals) = error else {
        return "check the blob ID and the mirror URLs, or add mirrors with --from; prefix an \
                aggregator's URL with walrus+; for a mirror without catalog.json, pass --epoch";
    };
    if !needs_certificate {
        return "no mirror has this snapshot: retry later, or add a mirror with --from";
    }
    if refusals
        .iter()
        .all(|(_, refusal)| matches!(refusal, Refusal::NoCommittee))
    {
        return "pass a --committee for each epoch that may be used";
    }
    "the mirrors have no certificate for these epochs: use other mirrors with --from, or pass \
     --expect-blob-id with a blob ID from operators you trust"
}

fn location_of<'a>(failure: &SourceFailure, mirrors: &'a [Location]) -> Option<&'a Location> {
    mirrors
        .iter()
        .find(|location| location.to_string() == failure.source_name)
}

const fn has_advice_in_message(reason: &SourceError) -> bool {
    matches!(
        reason,
        SourceError::Unreachable(_) | SourceError::Open(_) | SourceError::Denied(_)
    )
}

/// Whether the mirror is overloaded or down. A failed connection does not count, because a wrong
/// address can cause it too.
const fn is_busy(reason: &SourceError) -> bool {
    match reason {
        SourceError::Network { .. } => false,
        SourceError::Slow => true,
        reason => reason.is_transient(),
    }
}

/// Whether the mirror's operator has blocked the blob, or limited the size of blobs.
fn is_refused_by_policy(reason: &SourceError) -> bool {
    match reason {
        SourceError::Answer { got, .. } => got.starts_with("BLOB_TOO_LARGE"),
        reason => reason.status() == Some(HTTP_UNAVAILABLE_FOR_LEGAL_REASONS),
    }
}

const fn is_missing_file(reason: &SourceError) -> bool {
    matches!(
        reason,
        SourceError::Absent(_) | SourceError::NoStore(_) | SourceError::Catalog(_)
    )
}

fn is_unencrypted(location: &Location) -> bool {
    matches!(location, Location::Http(url) | Location::Walrus(url) if url.scheme() == "http")
}

fn has_query(location: &Location) -> bool {
    matches!(location, Location::Http(url) if url.query().is_some())
}

fn ends_in_epoch(address: &str) -> bool {
    let last = address.trim_end_matches('/').rsplit('/').next();
    last.is_some_and(|last| last.parse::<Epoch>().is_ok())
}
