//! Why a snapshot cannot be published or fetched, and what the operator can do.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use snapshot_file::compression::is_named_compressed;
use snapshot_format::{BlobId, Epoch};
use snapshot_transport::{
    FetchError, Location, PublisherError, Refusal, SourceError, SourceFailure, StoreError,
};
use snapshot_trust::{JudgeError, ShardCount};

use super::{CliError, Exit};
use crate::hint::{
    Advice, advice_on_access, advice_on_committee, advice_on_publishing, advice_on_shards,
};

/// The options with which `verify` checks the proof of a fetch.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum VerifyOptions {
    BlobId(BlobId, ShardCount),
    BlobIdOfPeers,
    Certificate,
    Certified,
}

impl VerifyOptions {
    const fn is_blob_id(self) -> bool {
        matches!(self, Self::BlobId(..) | Self::BlobIdOfPeers)
    }
}

impl Display for VerifyOptions {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::BlobId(id, shards) => write!(f, "--expect-blob-id={id} --n-shards {shards}"),
            Self::BlobIdOfPeers => f.write_str("--expect-blob-id=BLOB_ID"),
            Self::Certificate => f.write_str("--certificate CERTIFICATE --committee COMMITTEE"),
            Self::Certified => f.write_str("--certified"),
        }
    }
}

impl CliError {
    /// The error of the store at `location`, which the library does not name.
    pub(crate) fn store(location: &Location, error: StoreError) -> Self {
        let advice = match (&error, location) {
            (StoreError::Write(error), _) => advice_on_publishing(error),
            // The library explains a path that looks like a URL with an error of its own.
            (StoreError::Io { source, .. }, Location::Directory(dir))
                if source.raw_os_error().is_some() && matches!(dir.try_exists(), Ok(false)) =>
            {
                "check the path and that its disk is mounted, or create the directory".into()
            }
            (StoreError::Io { name, source, .. }, Location::Directory(_)) => {
                advice_on_access(name.as_ref(), source.kind()).into()
            }
            _ if error.is_verdict() => Advice::with("force", "--force replaces it"),
            _ => Advice::default(),
        };
        let exit = Exit::of_error(error.is_verdict());
        Self::new("transport", error)
            .context(location)
            .exiting(exit)
            .advise(advice)
    }

    /// The error of a fetch from the mirrors `from`. With the options `proof`, `verify` checks a
    /// file that was to be fetched.
    pub(crate) fn fetch(error: FetchError, from: &[Location], proof: VerifyOptions) -> Self {
        let exit = Exit::of_error(error.is_verdict());
        let advice = match &error {
            FetchError::Publish(error) => advice_on_publishing(error),
            error => advice_on_fetching(error, from, proof).into(),
        };
        Self::new("transport", error).exiting(exit).advise(advice)
    }
}

impl From<PublisherError> for CliError {
    fn from(error: PublisherError) -> Self {
        let exit = Exit::of_error(error.is_verdict());
        Self::new("transport", error).exiting(exit)
    }
}

/// The advice about a mirror whose address shows why it refuses or lacks what every store has.
fn advice_on_address(
    failure: &SourceFailure,
    from: &[Location],
    proof: VerifyOptions,
) -> Option<String> {
    let name = &failure.source_name;
    let is_unauthorized = match failure.reason {
        SourceError::Status { status, .. } if status < 500 => status == 401,
        SourceError::Absent(_) | SourceError::NoStore(_) => false,
        SourceError::Open(_) if Path::new(name).is_file() => false,
        _ => return None,
    };
    let (path, query) = match location_of(failure, from)? {
        Location::Http(url) | Location::Bucket(url) => (url.path(), url.query()),
        _ => (name.as_str(), None),
    };
    let last = path.trim_end_matches('/').rsplit('/').next()?;
    let query = format!("&{}&", query.unwrap_or_default().to_ascii_lowercase());
    // As S3, Google, CloudFront and Azure sign. With a policy, a signature can be for several
    // files.
    let signatures = ["&x-amz-", "&x-goog-", "&signature=", "&sr=b&"];
    let is_signed = signatures.iter().any(|it| query.contains(it)) && !query.contains("&policy=");
    let problem = if is_signed {
        "is signed for one file, but a download needs several files: get a URL that is signed for \
         the whole directory"
    } else if last.ends_with(".bin") || is_named_compressed(last.as_ref()) {
        "is one file, but a mirror is a directory with catalog.json: use that directory"
    } else if last == "blob_info_snapshots" {
        "is a node's snapshot directory, but a mirror is a directory that `publish` wrote: use \
         such a directory"
    } else if is_unauthorized {
        let (scheme, address) = name.split_once("://")?;
        let host = address.split_once("***@").map_or(address, |(_, host)| host);
        return Some(format!(
            "put the correct user name and password in the URL, with %23 for #, %2F for / and %3F \
             for ?: `{scheme}://USER:PASSWORD@{host}`; token headers are not supported for mirrors"
        ));
    } else {
        return None;
    };
    Some(format!(
        "`{name}` {problem}, or copy the snapshot manually and verify it: \
         `blob-snapshot verify FILE {proof}`"
    ))
}

/// What to do when nothing was fetched. Of several mirrors, the one with the clearest mistake
/// decides.
fn advice_on_fetching(error: &FetchError, from: &[Location], proof: VerifyOptions) -> String {
    let Some(failures) = failures_in(error) else {
        return String::new();
    };
    let has_reason =
        |is: fn(&SourceError) -> bool| failures.iter().any(|failure| is(&failure.reason));

    let other_committee = failures.iter().find_map(|failure| match &failure.reason {
        SourceError::Judge(JudgeError::Unfit { difference, .. }) => advice_on_committee(difference),
        _ => None,
    });
    if let Some(advice) = other_committee {
        return advice;
    }
    if has_reason(|reason| matches!(reason, SourceError::Partial { .. })) {
        return advice_on_incomplete_copy(error);
    }
    let own_advice = failures.iter().find_map(|failure| match failure.reason {
        // A certificate says the number of shards, and an expected blob ID does not.
        SourceError::OtherBlob { shards, .. } if matches!(error, FetchError::Sources { .. }) => {
            advice_on_shards(shards)
        }
        _ => advice_on_address(failure, from, proof),
    });
    if let Some(advice) = own_advice {
        return advice;
    }

    let failed: Vec<&Location> = failures
        .iter()
        .filter_map(|failure| location_of(failure, from))
        .collect();
    let advice = if has_reason(SourceError::is_wrong) {
        "use other mirrors with --from, and omit those that sent wrong bytes"
    } else if has_reason(has_advice_in_message) {
        ""
    } else if has_reason(|reason| matches!(reason, SourceError::Network { .. }))
        && failed.iter().copied().any(is_unencrypted)
    {
        "retry later, or use other mirrors with --from; a TLS server needs https://"
    } else if failures
        .iter()
        .all(|failure| is_missing_file(&failure.reason))
    {
        advice_on_missing_files(error, &failures, &failed, proof)
    } else if from.iter().any(has_query) {
        "check the mirror URLs (quote a URL that contains &), or use other mirrors with --from"
    } else {
        "check the mirror URLs, or use other mirrors with --from"
    };
    advice.to_owned()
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

fn advice_on_incomplete_copy(error: &FetchError) -> String {
    let alternative = match error {
        FetchError::Refused(refusals) => {
            let oldest = refusals.iter().map(|(epoch, _)| epoch.0).min();
            let older = oldest.unwrap_or_default().saturating_sub(1);
            format!("add the --committee of epoch {older}")
        }
        _ => "use other mirrors with --from".to_owned(),
    };
    format!("the mirror's copy is incomplete: wait until it is complete, or {alternative}")
}

/// What to do when every mirror in `failed` answers, but does not have the files.
fn advice_on_missing_files(
    error: &FetchError,
    failures: &[&SourceFailure],
    failed: &[&Location],
    proof: VerifyOptions,
) -> &'static str {
    if failures
        .iter()
        .any(|failure| ends_in_epoch(&failure.source_name))
    {
        return "a mirror's URL does not include the epoch: remove the last number";
    }

    let has_aggregator = failed
        .iter()
        .any(|location| matches!(location, Location::Walrus(_)));
    if has_aggregator && proof.is_blob_id() {
        return "Walrus does not have this blob, or it has expired: check its ID, or use another \
                mirror with --from";
    }
    // The operator may have left out `walrus+`.
    if has_aggregator
        || failures
            .iter()
            .any(|failure| failure.source_name.contains("aggregator"))
    {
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
    if proof != VerifyOptions::Certificate {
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

fn location_of<'a>(failure: &SourceFailure, from: &'a [Location]) -> Option<&'a Location> {
    from.iter()
        .find(|location| location.to_string() == failure.source_name)
}

const fn has_advice_in_message(reason: &SourceError) -> bool {
    matches!(
        reason,
        SourceError::Unreachable(_) | SourceError::Open(_) | SourceError::Denied(_)
    )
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
