//! The options that name certificates to publish, and the checks before they are published.
//!
//! A *certificate* is a statement that identifies a file, with the signatures of nodes. If a
//! committee is given, the signers must hold enough of its shards. Otherwise, only the validity of
//! each signature can be checked.

use std::path::{Path, PathBuf};
use std::slice;

use clap::{Args, ValueHint};
use encoding_rs::UTF_8;
use snapshot_format::InvalidBlobs;
use snapshot_trust::{Attestation, Certificate, InvalidBlobsCertificate, KeyedSignature};

use super::documents::{LIST_CERTIFICATE, SNAPSHOT_CERTIFICATE, read_document, unusable};
use super::requirement::{RequiredBlob, list_mismatch, shards_of};
use super::signatures::{judge_list, judge_snapshot, unknown_keys, warn_of_low_threshold};
use crate::advice::file_kind::FileKind;
use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, Exit, Result};
use crate::output::Output;

/// Certificates that are published with a snapshot. Flatten these options last, as [`TrustArgs`].
#[derive(Debug, Args)]
#[command(next_help_heading = "Proof of origin")]
pub(crate) struct CertificateArgs {
    /// Snapshot's certificate from `certify`; merged with the certificate in the store
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(short_help = "Snapshot's certificate from `certify`")]
    certificate: Option<PathBuf>,
    /// Certificate of the list of invalid blobs, from `certify`
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    invalid_blobs_certificate: Option<PathBuf>,
    /// Committee against which the certificates are checked before publishing
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, requires = "certificate")]
    #[arg(in_short_help())]
    committee: Option<PathBuf>,
    /// Number of shards that must have signed [default: more than two thirds]
    #[arg(long, value_name = "K", requires = "committee")]
    threshold: Option<u16>,
}

impl CertificateArgs {
    /// Reads and checks the certificate of the snapshot. The caller compares the snapshot with the
    /// returned requirement.
    pub(crate) fn read(&self, out: &mut Output) -> Result<Option<(Certificate, RequiredBlob)>> {
        let Some(path) = &self.certificate else {
            return Ok(None);
        };
        if let Some(committee) = &self.committee {
            let tally = judge_snapshot(slice::from_ref(path), committee, self.threshold)?;
            out.warn_all(unknown_keys(&tally.support.unknown));
            warn_of_low_threshold(tally.needed, tally.total, out);
        }

        let certificate = SNAPSHOT_CERTIFICATE.read(path)?;
        let statement = *certificate.statement();
        if self.committee.is_none() {
            reject_attestation(path)?;
            check_signatures(path, &statement.to_bytes(), certificate.signatures(), out)?;
        }

        let mut requirement = RequiredBlob::empty(shards_of(&statement, path)?);
        requirement.certified = Some(statement);
        Ok(Some((certificate, requirement)))
    }

    /// Reads and checks the certificate of the list of invalid blobs. Fails unless it is for
    /// `list`, which messages call `name`.
    pub(crate) fn read_for_list(
        &self,
        name: &str,
        list: Option<&InvalidBlobs>,
        out: &mut Output,
    ) -> Result<Option<InvalidBlobsCertificate>> {
        let Some(path) = &self.invalid_blobs_certificate else {
            return Ok(None);
        };
        let certificate = LIST_CERTIFICATE.read(path)?;
        let Some(list) = list else {
            return Err(CliError::usage(
                "--invalid-blobs-certificate needs a list of invalid blobs, and there is none next \
                 to the snapshot: pass --invalid-blobs",
            ));
        };

        if let Some(committee) = &self.committee {
            judge_list(slice::from_ref(path), committee, self.threshold)?;
        } else {
            let statement = certificate.statement().to_bytes();
            check_signatures(path, &statement, certificate.signatures(), out)?;
        }

        if let Some(error) = list_mismatch(name, certificate.statement(), list) {
            return Err(error);
        }
        Ok(Some(certificate))
    }
}

/// Rejects an *attestation*: the signed statement of one node, which also parses as a certificate.
fn reject_attestation(path: &Path) -> Result<()> {
    let document = read_document(path, FileKind::Certificate)?;
    let (text, ..) = UTF_8.decode(&document);
    if serde_json::from_str::<Attestation>(&text).is_err() {
        return Ok(());
    }

    let error = unusable(path, "it is the attestation of one node, not a certificate");
    Err(error.with_exit(Exit::CheckFailed).advise(
        "merge the attestations of enough nodes with `blob-snapshot certify`, or omit \
         --certificate",
    ))
}

/// Checks the certificate at `path` as far as that is possible without a committee.
fn check_signatures(
    path: &Path,
    statement: &[u8],
    signatures: &[KeyedSignature],
    out: &mut Output,
) -> Result<()> {
    let failed = |cause: &str| Err(unusable(path, cause).with_exit(Exit::CheckFailed));
    if signatures.is_empty() {
        return failed("it has no signatures");
    }
    for signed in signatures {
        let key = &signed.public_key;
        if key.verify(statement, &signed.signature).is_err() {
            return failed(&format!("the signature of {key} is invalid"));
        }
    }

    if signatures.len() == 1 {
        out.warn(format_args!(
            "{} has only one signature: pass --committee to check for a quorum",
            path.display()
        ));
    }
    Ok(())
}
