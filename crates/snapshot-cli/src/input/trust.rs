//! Why a file is believed: the options for it, and what certificates and committees prove of a
//! file.
//!
//! `snapshot-trust` decides what signatures prove. Only committees that the command line names are
//! trusted.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::slice;

use clap::{Args, ValueHint};
use snapshot_file::statement_versioned;
use snapshot_format::{BlobId, Epoch, Framing, InvalidBlobs, ParseIdError};
use snapshot_trust::chain::SnapshotState;
use snapshot_trust::{
    Alarm, Attestation, BlobMetadata, Certificate, CertificateError, Committee,
    InvalidBlobsCertificate, InvalidBlobsStatement, InvalidBlobsTally, JudgeError, KeyedSignature,
    MAX_DOCUMENT, Network, PublicKey, ShardCount, Statement, Tally, Threshold, judge,
    judge_invalid_blobs, plain_text,
};

use crate::decimal;
use crate::error::{Cause, CliError, Exit, Result};
use crate::file_kind::{FileKind, read_limited};
use crate::hint::{advice_on_committee, advice_on_shards};
use crate::input::{
    LIST_DIGEST, Proof, Summary, list_for_snapshot, mismatch, shards, snapshot_for_list,
};
use crate::output::{Escaped, Output, counted, joined};

/// Options that prove that a file is the right one. Flatten them last: clap puts the options that
/// follow under this heading.
#[derive(Debug, Args)]
#[command(next_help_heading = "Proof of origin")]
pub(crate) struct TrustArgs {
    /// Require the blob ID that the chain has certified, for the snapshot's epoch
    #[cfg(feature = "transport")]
    #[arg(
        long,
        conflicts_with_all = ["expect_blob_id", "expect_blob_id_decimal", "n_shards", "certificate"]
    )]
    certified: bool,
    /// Expected Walrus blob ID, 43 characters
    #[arg(
        long,
        value_name = "BLOB_ID",
        allow_hyphen_values = true,
        value_parser = parse_expected_blob_id
    )]
    expect_blob_id: Option<BlobId>,
    /// Expected Walrus blob ID as a decimal number, as chain explorers show it
    #[arg(
        long,
        value_name = "NUMBER",
        conflicts_with = "expect_blob_id",
        value_parser = decimal::parse
    )]
    expect_blob_id_decimal: Option<BlobId>,
    /// Number of shards that the expected blob ID is for
    #[arg(
        long,
        value_name = "N",
        default_value = "1000",
        value_parser = shards(),
        conflicts_with = "certificate"
    )]
    n_shards: ShardCount,
    /// File's certificate from `certify`
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "committee")]
    certificate: Option<PathBuf>,
    /// Committee whose signatures count, from a source you trust
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    committee: Option<PathBuf>,
    /// Number of shards that must have signed [default: more than two thirds]
    #[arg(long, value_name = "K", requires = "committee")]
    threshold: Option<u16>,
    #[cfg(feature = "transport")]
    #[command(flatten)]
    chain: crate::input::ChainArgs,
}

/// Parses the value of `option`, a blob ID as people copy it: with quotes and spaces, with the
/// apostrophe by which a spreadsheet keeps a cell as text that begins with a hyphen, with the
/// padding of base64, or with the dashes that editors make of hyphens.
pub(crate) fn parse_blob_id(option: &str, text: &str) -> Result<BlobId, String> {
    let is_around = |c: char| c.is_whitespace() || ['"', '\'', '='].contains(&c);
    let is_dash = |c: char| {
        matches!(
            c,
            '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe63}' | '\u{ff0d}'
        )
    };
    let text = text.trim_matches(is_around).replace(is_dash, "-");
    let blob_id: Result<BlobId, ParseIdError> = text.parse();
    blob_id.map_err(|error| match format!("-{text}").parse::<BlobId>() {
        Ok(blob_id) => format!("{error}; a leading - may be missing: {option}={blob_id}"),
        Err(_) => error.to_string(),
    })
}

pub(crate) fn parse_expected_blob_id(text: &str) -> Result<BlobId, String> {
    parse_blob_id("--expect-blob-id", text).map_err(|error| match decimal::parse(text) {
        Ok(_) => "this is a decimal number: pass it with --expect-blob-id-decimal".to_owned(),
        Err(_) => error,
    })
}

impl TrustArgs {
    /// Refuses a committee if there is no certificate that it could have signed: neither of the
    /// file nor `other`.
    pub(crate) fn require_certificate(&self, other: Option<&Path>) -> Result<()> {
        match (&self.committee, self.certificate.as_deref().or(other)) {
            (Some(_), None) => Err(CliError::usage(
                "--committee has no effect without a certificate: pass --certificate",
            )),
            _ => Ok(()),
        }
    }

    pub(crate) const fn signers(&self) -> Signers<'_> {
        Signers {
            committees: self.committee.as_slice(),
            threshold: self.threshold,
        }
    }

    /// What proves a file that is as claimed.
    pub(crate) const fn proof(&self) -> Option<Proof> {
        #[cfg(feature = "transport")]
        if self.certified {
            return Some(Proof::Chain);
        }
        if self.expect_blob_id.is_some() || self.expect_blob_id_decimal.is_some() {
            Some(Proof::ExpectedBlobId)
        } else if self.certificate.is_some() {
            Some(Proof::Certificate)
        } else {
            None
        }
    }

    /// The claim that files must fulfil, if the options make one. A certificate that proves nothing
    /// is an error.
    pub(crate) fn claim(&self, out: &mut Output) -> Result<Option<Claim>> {
        let mut claim = Claim {
            blob_id: self.expect_blob_id.or(self.expect_blob_id_decimal),
            certified: None,
            certified_list: None,
            chain: None,
            shards: self.n_shards,
        };
        #[cfg(feature = "transport")]
        if self.certified {
            let (state, snapshots) = self.chain.certified(None, out)?;
            claim.chain = Some((snapshots, state.epoch, self.chain.as_options()));
            claim.shards = state.shards;
            return Ok(Some(claim));
        } else if self.chain.is_given() {
            return Err(CliError::usage(
                "the chain options have no effect without --certified: add it",
            ));
        }
        let (Some(path), Some(committee)) = (&self.certificate, &self.committee) else {
            return Ok(claim.blob_id.map(|_| claim));
        };
        let paths = slice::from_ref(path);
        if is_about_list(path) {
            let tally = judge_list(paths, committee, self.threshold)?;
            out.warn_all(unknown_keys(&tally.unknown));
            warn_of_low_threshold(tally.needed, tally.total, out);
            claim.certified_list = Some(tally.statement);
        } else {
            let tally = judge_snapshot(paths, committee, self.threshold)?;
            let support = &tally.support;
            out.warn_all(unknown_keys(&support.unknown));
            warn_of_low_threshold(tally.needed, tally.total, out);
            out.note(format_args!(
                "{} is signed by {} of {} shards ({} required)",
                Escaped(path.display()),
                support.weight,
                tally.total,
                tally.needed
            ));
            claim.shards = shards_of(&support.statement, path)?;
            claim.certified = Some(support.statement);
        }
        Ok(Some(claim))
    }
}

/// Certificates that are published with a snapshot. Flatten these options last, as [`TrustArgs`].
#[derive(Debug, Args)]
#[command(next_help_heading = "Proof of origin")]
pub(crate) struct CertificateArgs {
    /// Snapshot's certificate from `certify`; merged with the certificate in the store
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    certificate: Option<PathBuf>,
    /// Certificate of the list of invalid blobs, from `certify`
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    invalid_blobs_certificate: Option<PathBuf>,
    /// Committee against which the certificates are checked before publishing
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "certificate")]
    committee: Option<PathBuf>,
    /// Number of shards that must have signed [default: more than two thirds]
    #[arg(long, value_name = "K", requires = "committee")]
    threshold: Option<u16>,
}

impl CertificateArgs {
    /// Reads the certificate of `list`. One that proves nothing to the committee, or is without a
    /// list, is an error.
    pub(crate) fn read_for_list(
        &self,
        name: &str,
        list: Option<&InvalidBlobs>,
        out: &mut Output,
    ) -> Result<Option<InvalidBlobsCertificate>> {
        let Some(path) = &self.invalid_blobs_certificate else {
            return Ok(None);
        };
        let certificate = read_certificate(path, OF_LIST)?;
        let list = list.ok_or_else(|| {
            CliError::usage(
                "--invalid-blobs-certificate needs a list of invalid blobs, and there is none next \
                 to the snapshot: pass --invalid-blobs",
            )
        })?;
        if let Some(committee) = &self.committee {
            judge_list(slice::from_ref(path), committee, self.threshold)?;
        } else {
            let statement = certificate.statement().to_bytes();
            check_signatures(path, &statement, certificate.signatures(), out)?;
        }
        uncertified(name, certificate.statement(), list).map_or(Ok(Some(certificate)), Err)
    }

    /// Reads the certificate of the snapshot, and its claim. One that proves nothing to the
    /// committee is an error.
    pub(crate) fn read(&self, out: &mut Output) -> Result<Option<(Certificate, Claim)>> {
        let Some(path) = &self.certificate else {
            return Ok(None);
        };
        if let Some(committee) = &self.committee {
            let tally = judge_snapshot(slice::from_ref(path), committee, self.threshold)?;
            out.warn_all(unknown_keys(&tally.support.unknown));
            warn_of_low_threshold(tally.needed, tally.total, out);
        }
        let certificate = read_certificate(path, OF_SNAPSHOT)?;
        if self.committee.is_none() {
            let document = read_document(path, FileKind::Certificate)?;
            if serde_json::from_slice::<Attestation>(&plain_text(&document)).is_ok() {
                return Err(
                    unusable(path, "it is the attestation of one node, not a certificate")
                        .exiting(Exit::CheckFailed)
                        .advise(
                            "merge the attestations of enough nodes with `blob-snapshot certify`, \
                             or omit --certificate",
                        ),
                );
            }
            let statement = certificate.statement().to_bytes();
            check_signatures(path, &statement, certificate.signatures(), out)?;
        }
        let claim = Claim {
            blob_id: None,
            certified: Some(*certificate.statement()),
            certified_list: None,
            chain: None,
            shards: shards_of(certificate.statement(), path)?,
        };
        Ok(Some((certificate, claim)))
    }
}

/// Checks the certificate at `path` as far as that is possible without a committee.
fn check_signatures(
    path: &Path,
    statement: &[u8],
    signatures: &[KeyedSignature],
    out: &mut Output,
) -> Result<()> {
    let is_wrong = |it: &&KeyedSignature| it.public_key.verify(statement, &it.signature).is_err();
    let cause = match signatures.iter().find(is_wrong) {
        Some(wrong) => format!("the signature of {} is invalid", wrong.public_key),
        None if signatures.is_empty() => "it has no signatures".to_owned(),
        None => {
            if signatures.len() == 1 {
                out.warn(format_args!(
                    "{} has only one signature: pass --committee to check for a quorum",
                    path.display()
                ));
            }
            return Ok(());
        }
    };
    Err(unusable(path, cause).exiting(Exit::CheckFailed))
}

/// The properties that an expected blob ID, a certificate or the chain requires. Only the right
/// file has them.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    blob_id: Option<BlobId>,
    certified: Option<Statement>,
    certified_list: Option<InvalidBlobsStatement>,
    /// With the current epoch, and the options that name the chain.
    chain: Option<(SnapshotState, Epoch, String)>,
    /// The number of shards that blob IDs are for.
    pub(crate) shards: ShardCount,
}

impl Claim {
    /// The chain's current epoch and certified snapshots, if the chain makes the claim.
    pub(crate) fn chain(&self) -> Option<(Epoch, &SnapshotState)> {
        (self.chain.as_ref()).map(|(snapshots, epoch, _)| (*epoch, snapshots))
    }

    pub(crate) fn differences(
        &self,
        name: &str,
        summary: &Summary,
        metadata: &BlobMetadata,
    ) -> Vec<CliError> {
        let list = self.certified_list.map(|_| snapshot_for_list(name));
        let blob_id = mismatch(name, "blob ID", self.blob_id, metadata.blob_id());
        let advice = advice_on_shards(self.shards);
        let usual = "check the blob ID and its epoch, or get the file again";
        let blob_id = blob_id.map(|it| it.advise(advice.as_deref().unwrap_or(usual)));
        let uncertified = self.certified.and_then(|certified| {
            let got = statement_versioned(certified.network, summary, metadata);
            let fields = joined(certified.differences(&got), "; ");
            (!fields.is_empty()).then(|| {
                CliError::unexpected(format!("{name} is not the certified file: {fields}"))
            })
        });
        let chain = self.chain.as_ref();
        let chain = chain.and_then(|it| not_on_chain(name, it, summary, metadata.blob_id()));
        let differences = [list, blob_id, uncertified, chain];
        differences.into_iter().flatten().collect()
    }

    pub(crate) fn list_difference(&self, name: &str, list: &InvalidBlobs) -> Option<CliError> {
        match &self.certified_list {
            Some(certified) => uncertified(name, certified, list),
            None => Some(list_for_snapshot(name)),
        }
    }
}

/// The error if `blob_id` is not the certified blob ID of the snapshot's epoch.
fn not_on_chain(
    name: &str,
    (chain, _, options): &(SnapshotState, Epoch, String),
    summary: &Summary,
    blob_id: BlobId,
) -> Option<CliError> {
    let epoch = summary.header.epoch();
    let cause = match chain.certified_in(epoch) {
        Some(certified) if certified.blob_id == blob_id => return None,
        Some(certified) => format!(
            "its blob ID is {blob_id}, but the chain has {} for epoch {epoch}",
            certified.blob_id
        ),
        None => format!(
            "the chain has no snapshot of epoch {epoch}; its newest epoch is {}",
            chain.certified.last()?.epoch
        ),
    };
    let advice = match summary.header.framing() {
        Framing::Sealed => "nodes certify the counted file: convert this file first, see \
            `blob-snapshot convert --help`"
            .to_owned(),
        Framing::Counted => format!(
            "`blob-snapshot fetch --certified{options} -o certified.bin` downloads the newest \
             certified snapshot"
        ),
    };
    Some(CliError::unexpected(format!("{name} is not certified: {cause}")).advise(advice))
}

fn shards_of(statement: &Statement, path: &Path) -> Result<ShardCount> {
    ShardCount::new(statement.n_shards).map_err(|error| unusable(path, error))
}

fn uncertified(
    name: &str,
    certified: &InvalidBlobsStatement,
    list: &InvalidBlobs,
) -> Option<CliError> {
    let (epoch, digest) = (Some(certified.epoch), Some(certified.invalid_blobs));
    mismatch(name, "epoch", epoch, list.epoch())
        .or_else(|| mismatch(name, LIST_DIGEST, digest, list.digest()))
}

/// Counts who of the `committee` signed the certificates of a snapshot at `paths`. Attestations are
/// certificates with one signature. A `threshold` replaces the quorum.
pub(crate) fn judge_snapshot(
    paths: &[PathBuf],
    committee: &Path,
    threshold: Option<u16>,
) -> Result<Tally> {
    judge_files(paths, committee, threshold, OF_SNAPSHOT, judge)
}

/// As [`judge_snapshot`], for certificates of a list of invalid blobs.
pub(crate) fn judge_list(
    paths: &[PathBuf],
    committee: &Path,
    threshold: Option<u16>,
) -> Result<InvalidBlobsTally> {
    judge_files(paths, committee, threshold, OF_LIST, judge_invalid_blobs)
}

fn judge_files<C, T>(
    paths: &[PathBuf],
    committee: &Path,
    threshold: Option<u16>,
    kind: Kind<C>,
    judge: fn(&Committee, Threshold, &[C]) -> Result<T, JudgeError>,
) -> Result<T> {
    let committee = read_committee(committee)?;
    let documents = paths.iter().map(|path| read_certificate(path, kind));
    let certificates: Vec<C> = documents.collect::<Result<_, _>>()?;
    let threshold = threshold.map_or(Threshold::Quorum, Threshold::AtLeast);
    judge(&committee, threshold, &certificates).map_err(|error| {
        let input = match &error {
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
        let error = CliError::new("trust", error).exiting(exit).advise(advice);
        match input.and_then(|input| paths.get(input)) {
            Some(path) => error.context(path.display()),
            None => error.context("verification failed"),
        }
    })
}

fn advice_on_signatures(error: &JudgeError) -> String {
    let advice = match error {
        JudgeError::Alarm(alarm) if differ_only_in_shards(alarm) => {
            "the files seem identical, but were attested for different numbers of shards: attest \
             again with the network's number"
        }
        JudgeError::Alarm(_) => {
            "do not restore any of them; each signer runs `blob-snapshot fingerprint FILE > \
             NAME.fingerprint.json`, and `blob-snapshot compare \
             *.fingerprint.json` shows who differs and where; then certify without the wrong \
             statement, or, if all rows agree, attest the nodes' own files again"
        }
        JudgeError::Unfit { difference, .. } => {
            return advice_on_committee(difference).unwrap_or_default();
        }
        _ => "",
    };
    advice.to_owned()
}

/// Whether the statements differ in their number of shards, and the files have the same size and
/// digest.
fn differ_only_in_shards(alarm: &Alarm) -> bool {
    let statements = || alarm.sides.iter().map(|side| side.statement);
    let files: BTreeSet<_> = statements().map(|it| (it.size, it.digest.0)).collect();
    let shards: BTreeSet<_> = statements().map(|it| it.n_shards).collect();
    files.len() == 1 && shards.len() == alarm.sides.len()
}

/// The committees whose signatures count, and how many shards must have signed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signers<'a> {
    /// The documents of committees, each of another epoch.
    pub(crate) committees: &'a [PathBuf],
    pub(crate) threshold: Option<u16>,
}

impl Signers<'_> {
    /// Fails unless the file `certificate` proves `list`.
    pub(crate) fn require_certified(
        &self,
        certificate: &Path,
        name: &str,
        list: &InvalidBlobs,
        warn: impl FnMut(String),
    ) -> Result<()> {
        let is_of_epoch = |path: &&PathBuf| {
            read_committee(path).is_ok_and(|committee| committee.epoch() == list.epoch())
        };
        let of_epoch = self.committees.iter().find(is_of_epoch);
        // The committee of another epoch leads to an error that names both epochs.
        let committee = (of_epoch.or(self.committees.first()))
            .expect("clap requires a committee with a certificate");
        let tally = judge_list(&[certificate.to_path_buf()], committee, self.threshold)?;
        unknown_keys(&tally.unknown).into_iter().for_each(warn);
        uncertified(name, &tally.statement, list).map_or(Ok(()), Err)
    }
}

pub(crate) fn read_committee(path: &Path) -> Result<Committee> {
    let document = read_document(path, FileKind::Committee)?;
    Committee::from_json(&document).map_err(|error| {
        // The network and epoch do not matter here: the question is whether Walrus's client printed
        // the document.
        match Committee::from_walrus_info(&document, Network::MAINNET, Epoch(0)) {
            Ok(_) => unusable(
                path,
                "`walrus info committee --json` does not print the network and epoch: add them as \
                 shown in docs/certificates.md",
            ),
            Err(_) => unusable(path, error).expecting(path, FileKind::Committee),
        }
    })
}

/// The warning about signers that are not in the committee, if there are any.
pub(crate) fn unknown_keys(unknown: &[PublicKey]) -> Option<String> {
    Some(format!(
        "ignoring {} not in the committee: {}{}",
        counted(unknown.len() as u64, "signing key"),
        unknown.first()?,
        if unknown.len() > 1 { ", ..." } else { "" }
    ))
}

/// Warns of a threshold that two groups of the committee can reach, each for a snapshot of its own.
pub(crate) fn warn_of_low_threshold(threshold: u16, total: u16, out: &mut Output) {
    if threshold <= total / 2 {
        out.warn(format_args!(
            "a threshold of {threshold} is not more than half of {total}: two groups could certify \
             two different snapshots; pass --threshold {} or more",
            total / 2 + 1
        ));
    }
}

/// Whether the certificate at `path` is about a list of invalid blobs, not about a snapshot.
pub(crate) fn is_about_list(path: &Path) -> bool {
    read_certificate(path, OF_LIST).is_ok()
}

/// A kind of certificate file, and its parser.
type Kind<C> = (FileKind, fn(&[u8]) -> Result<C, CertificateError>);

const OF_SNAPSHOT: Kind<Certificate> = (FileKind::Certificate, Certificate::from_json);
const OF_LIST: Kind<InvalidBlobsCertificate> = (
    FileKind::ListCertificate,
    InvalidBlobsCertificate::from_json,
);

fn read_certificate<C>(path: &Path, (kind, parse): Kind<C>) -> Result<C> {
    parse(&read_document(path, kind)?).map_err(|error| unusable(path, error).expecting(path, kind))
}

fn read_document(path: &Path, kind: FileKind) -> Result<Vec<u8>> {
    File::open(path)
        .and_then(|file| read_limited(file, MAX_DOCUMENT, kind))
        .map_err(|error| unusable(path, error).expecting(path, kind))
}

pub(crate) fn unusable(path: &Path, cause: impl Into<Cause>) -> CliError {
    CliError::new("trust", cause).context(format_args!("cannot use {}", path.display()))
}
