//! Fetches an epoch's list of invalid blobs, which is small, from all mirrors at once.
//!
//! A *mirror*, or *source*, is an untrusted store. A list is *proven* if it has the digest that the
//! caller expects or, if the caller expects no digest, if a committee has signed it. An unproven
//! list is returned only if no digest is expected, no list is proven, and all mirrors that have a
//! list agree.

use snapshot_file::Progress;
use snapshot_format::{Epoch, InvalidBlobs, InvalidBlobsDigest};
use snapshot_trust::{InvalidBlobsCertificate, InvalidBlobsStatement, judge_invalid_blobs};

use super::interface::{Event, FetchError, FetchOptions, FetchedInvalidBlobs, Proof};
use super::session::Session;
use crate::catalog::{Files, MAX_CERTIFICATE, MAX_LIST};
use crate::remote::{Remote, SourceError};

/// Fetches the list of invalid blobs of an epoch. Returns `None` if no source has it.
///
/// If a digest is `expected`, only the list with that digest is accepted. Otherwise a list is
/// preferred if a committee in `options` has signed it.
///
/// # Errors
///
/// [`FetchError::InvalidBlobs`] if sources have different lists, and no proof decides between them.
/// The other errors are the same as for [`fetch`](crate::fetch()).
pub fn fetch_invalid_blobs(
    options: &FetchOptions,
    epoch: Epoch,
    expected: Option<InvalidBlobsDigest>,
    progress: &Progress,
    on_event: &dyn Fn(Event<'_>),
) -> Result<Option<FetchedInvalidBlobs>, FetchError> {
    let options = &FetchOptions {
        // Retry at most once: a working source sends this small file quickly, and the snapshot is
        // useful without it.
        retries: options.retries.min(1),
        ..options.clone()
    };
    let session = Session::new(options, progress, on_event)?;
    let is_proven = |found: &FetchedInvalidBlobs| match expected {
        Some(expected) => found.list.digest() == expected,
        None => found.signed.is_some(),
    };
    let ask_all = || ask_for_lists(&session, epoch, expected, is_proven);

    let mut lists = ask_all()?;
    // A node may publish a new list after a repair, while an HTTP cache still serves the old list.
    let lacks_expected = expected.is_some() && !lists.iter().any(is_proven);
    if lacks_expected && let Some(fresh) = session.mirrors.retry_bypassing_caches(ask_all) {
        lists = fresh?;
    }

    let needs_proof = expected.is_some() || lists.iter().any(is_proven);
    if needs_proof {
        lists.retain(is_proven);
    }
    let lists_differ = lists.windows(2).any(|pair| pair[0].list != pair[1].list);
    if lists_differ {
        return Err(FetchError::InvalidBlobs { epoch });
    }
    Ok(lists.pop())
}

/// Asks all sources for their list, and stops waiting soon after one has sent a proven list.
fn ask_for_lists(
    session: &Session<'_>,
    epoch: Epoch,
    expected: Option<InvalidBlobsDigest>,
    is_proven: impl Fn(&FetchedInvalidBlobs) -> bool,
) -> Result<Vec<FetchedInvalidBlobs>, FetchError> {
    let ask = async |_, remote: &Remote| read_list(remote, epoch, expected, session.options).await;
    let is_enough = |found: &Option<_>| found.as_ref().is_some_and(&is_proven);
    let answers = session.wait(session.mirrors.ask_all(ask, is_enough))?;

    let mut lists = Vec::new();
    for (index, answer) in answers {
        match answer {
            Ok(Some(list)) => {
                if !is_proven(&list) {
                    session.mirrors.suspect_stale_cache(index);
                }
                lists.push(list);
            }
            Ok(None) => {}
            Err(error) => session.mirrors.give_up_on(index, error),
        }
    }
    Ok(lists)
}

/// Reads the list of invalid blobs of `epoch`, and its certificate, if the source has the list.
async fn read_list(
    remote: &Remote,
    epoch: Epoch,
    expected: Option<InvalidBlobsDigest>,
    options: &FetchOptions,
) -> Result<Option<FetchedInvalidBlobs>, SourceError> {
    if remote.has_only_blobs() {
        return Ok(None);
    }
    let names = Files::of(epoch);
    let Some(bytes) = read_if_present(remote, &names.list, MAX_LIST).await? else {
        return Ok(None);
    };

    let list = InvalidBlobs::decode(&bytes)
        .map_err(|error| SourceError::undecodable(&error, error.is_newer()))?;
    if list.epoch() != epoch {
        let error = format!("its list of invalid blobs is for epoch {}", list.epoch());
        return Err(SourceError::Wrong(error));
    }

    // The expected digest proves the list, and a certificate adds nothing without a committee.
    let has_committees = matches!(options.proof, Proof::Certificate { .. });
    if !has_committees && expected == Some(list.digest()) {
        return Ok(Some(FetchedInvalidBlobs { list, signed: None }));
    }

    let certificate = read_if_present(remote, &names.list_certificate, MAX_CERTIFICATE).await?;
    let signed = certificate.and_then(|certificate| signed_shards(options, &list, &certificate));
    Ok(Some(FetchedInvalidBlobs { list, signed }))
}

/// Reads a file, if the source has it.
async fn read_if_present(
    remote: &Remote,
    name: &str,
    limit: usize,
) -> Result<Option<Vec<u8>>, SourceError> {
    match remote.read(name, limit).await {
        // Some web servers answer a request for a missing file with an HTML page. A bucket that
        // does not allow listing answers with status 403.
        Err(SourceError::Absent(_) | SourceError::WebPage { .. } | SourceError::Denied(_)) => {
            Ok(None)
        }
        Err(error) if error.status() == Some(403) => Ok(None),
        read => read.map(Some),
    }
}

/// The number of shards that signed `certificate`. Returns `None` unless the certificate is for
/// `list`, and is valid for a committee and the threshold in `options`.
fn signed_shards(options: &FetchOptions, list: &InvalidBlobs, certificate: &[u8]) -> Option<u16> {
    let Proof::Certificate {
        committees,
        threshold,
    } = &options.proof
    else {
        return None;
    };
    let committee = committees
        .iter()
        .find(|committee| committee.epoch() == list.epoch())?;

    let certificate = InvalidBlobsCertificate::from_json(certificate).ok()?;
    let tally = judge_invalid_blobs(committee, *threshold, &[certificate]).ok()?;
    let is_for_list = tally.statement == InvalidBlobsStatement::of(committee.network(), list);
    is_for_list.then_some(tally.weight)
}
