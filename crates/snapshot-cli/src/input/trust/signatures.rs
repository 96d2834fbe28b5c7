//! Checks that enough of a committee has signed a certificate, and explains any failure.
//!
//! A *certificate* is a statement that identifies a file, with the signatures of nodes. An
//! *attestation* is the same with one signature. Each signer's weight is its number of shards.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use snapshot_format::{Epoch, InvalidBlobs};
use snapshot_trust::{
    Alarm, Committee, InvalidBlobsTally, JudgeError, PublicKey, Tally, Threshold, judge,
    judge_invalid_blobs,
};

use super::documents::{CertificateKind, LIST_CERTIFICATE, SNAPSHOT_CERTIFICATE, read_committee};
use super::requirement::list_mismatch;
use crate::advice::hint::advice_on_committee;
use crate::advice::verbatim::suggested;
use crate::error::{CliError, Exit, FailureKind, Result};
use crate::output::{Output, counted};

/// Counts the signatures in the snapshot certificates or attestations at `paths`. Fails unless the
/// signers hold `threshold` shards of the `committee`, or by default more than two thirds.
pub(crate) fn judge_snapshot(
    paths: &[PathBuf],
    committee: &Path,
    threshold: Option<u16>,
) -> Result<Tally> {
    judge_files(paths, committee, threshold, &SNAPSHOT_CERTIFICATE, judge)
}

/// Like [`judge_snapshot`], but for certificates of a list of invalid blobs.
pub(crate) fn judge_list(
    paths: &[PathBuf],
    committee: &Path,
    threshold: Option<u16>,
) -> Result<InvalidBlobsTally> {
    judge_files(
        paths,
        committee,
        threshold,
        &LIST_CERTIFICATE,
        judge_invalid_blobs,
    )
}

fn judge_files<C, T>(
    paths: &[PathBuf],
    committee: &Path,
    threshold: Option<u16>,
    kind: &CertificateKind<C>,
    judge: fn(&Committee, Threshold, &[C]) -> Result<T, JudgeError>,
) -> Result<T> {
    let committee = read_committee(committee)?;
    let mut certificates = Vec::new();
    for path in paths {
        certificates.push(kind.read(path)?);
    }

    let threshold = threshold.map_or(Threshold::Quorum, Threshold::AtLeast);
    judge(&committee, threshold, &certificates).map_err(|error| rejection(error, paths))
}

/// Builds the error for the rejected certificates at `paths`. If one file is at fault, the error
/// names it.
fn rejection(error: JudgeError, paths: &[PathBuf]) -> CliError {
    let faulty_index = match &error {
        JudgeError::Unfit { input, .. } => Some(*input),
        JudgeError::BadSignatures(tally) => tally.support.bad.first().map(|bad| bad.input),
        JudgeError::InvalidBlobsUnproven(tally) => tally.bad.first().map(|bad| bad.input),
        _ => None,
    };
    let exit = match error {
        JudgeError::Threshold(_) => Exit::Usage,
        _ => Exit::CheckFailed,
    };
    let advice = advice_on_signatures(&error);

    let error = CliError::new(FailureKind::Trust, error)
        .with_exit(exit)
        .advise(advice);
    match faulty_index.and_then(|index| paths.get(index)) {
        Some(path) => error.context(path.display()),
        None => error.context("verification failed"),
    }
}

fn advice_on_signatures(error: &JudgeError) -> String {
    // An `Alarm` means that nodes have signed conflicting statements about the same snapshot.
    let advice = match error {
        JudgeError::Alarm(alarm) if differ_only_in_shards(alarm) => {
            "the files seem identical, but were attested for different numbers of shards: attest \
             again with the network's number"
        }
        JudgeError::Alarm(_) => {
            return format!(
                "do not restore any of them; each signer runs {}, and you see who differs and \
                 where with {}; then certify without the wrong statement, or, if all rows agree, \
                 attest the nodes' own files again",
                suggested("blob-snapshot fingerprint FILE > NAME.fingerprint.json"),
                suggested("blob-snapshot compare *.fingerprint.json")
            );
        }
        JudgeError::Unfit { difference, .. } => {
            return advice_on_committee(difference).unwrap_or_default();
        }
        _ => "",
    };
    advice.to_owned()
}

/// Whether the conflicting statements agree on the file's size and digest, but each has a different
/// number of shards.
fn differ_only_in_shards(alarm: &Alarm) -> bool {
    let mut files = BTreeSet::new();
    let mut shards = BTreeSet::new();
    for side in &alarm.sides {
        files.insert((side.statement.size, side.statement.digest.0));
        shards.insert(side.statement.n_shards);
    }
    files.len() == 1 && shards.len() == alarm.sides.len()
}

/// The committees whose signatures count, and how many shards must have signed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signers<'a> {
    /// The committee files, each for a different epoch.
    pub(crate) committees: &'a [PathBuf],
    pub(crate) threshold: Option<u16>,
}

impl Signers<'_> {
    /// Fails unless `certificate` has enough signatures and is for `list`, which messages call
    /// `name`.
    pub(crate) fn require_certified(
        &self,
        certificate: &Path,
        name: &str,
        list: &InvalidBlobs,
        mut warn: impl FnMut(String),
    ) -> Result<()> {
        let committee = self.committee_for(list.epoch());
        let tally = judge_list(&[certificate.to_path_buf()], committee, self.threshold)?;
        if let Some(warning) = unknown_keys(&tally.unknown) {
            warn(warning);
        }

        if let Some(error) = list_mismatch(name, &tally.statement, list) {
            return Err(error);
        }
        Ok(())
    }

    /// The committee file for `epoch`. If there is none, returns the first file, so that checking
    /// the certificate fails with an error that names both epochs.
    fn committee_for(&self, epoch: Epoch) -> &Path {
        for path in self.committees {
            if read_committee(path).is_ok_and(|committee| committee.epoch() == epoch) {
                return path;
            }
        }
        self.committees
            .first()
            .expect("clap requires a committee with a certificate")
    }
}

/// The warning about signers that are not in the committee, if there are any.
pub(crate) fn unknown_keys(unknown: &[PublicKey]) -> Option<String> {
    let first = unknown.first()?;
    let others = if unknown.len() > 1 { ", ..." } else { "" };
    Some(format!(
        "ignoring {} not in the committee: {first}{others}",
        counted(unknown.len() as u64, "signing key")
    ))
}

/// Warns if `threshold` is so low that two disjoint groups could certify different snapshots.
/// `total` is the committee's number of shards.
pub(crate) fn warn_of_low_threshold(threshold: u16, total: u16, out: &mut Output) {
    if threshold <= total / 2 {
        out.warn(format_args!(
            "a threshold of {threshold} is not more than half of {total}: two groups could certify \
             two different snapshots; pass --threshold {} or more",
            total / 2 + 1
        ));
    }
}
