//! `verify`: checks that snapshot files are valid, and match the expected digest.

use std::fmt::{self, Display, Formatter};

use clap::{Args, ValueHint};
use serde::Serialize;
use serde_json::json;
use snapshot_file::Hashing;
use snapshot_format::{BlobId, FormatVersion, Framing, InvalidBlobs};

use crate::args::{OpenArgs, framing};
use crate::error::{CliError, Exit, Result, with_exit_codes};
use crate::input::{
    Blob, Claim, ExpectArgs, Input, ListReport, Proof, Source, Summary, TrustArgs, mismatch,
    note_unproven, read_if_list, require_whole,
};
use crate::output::{Escaped, Output, SnapshotReport};

pub(crate) const HELP: &str = with_exit_codes!(
    "A file is valid if all of it follows the format and it matches its built-in checksum. A \
     counted ",
    "file has no checksum: to detect corrupt values, pass the content digest that other nodes have \
     with ",
    "--expect-content, or the file digest that the node logged with --expect-digest.\n",
    "\n",
    "A list of invalid blobs has a built-in checksum. To verify its origin, pass \
     --expect-invalid-blobs or a certificate.\n",
    "\n",
    "A file digest detects corruption, not forgery. To verify a file from another operator, pass \
     --certified, which ",
    "asks the chain. On a network that certifies no snapshots, pass a blob ID or a certificate \
     from sources you trust ",
    "(docs/trust.md); both work offline.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot verify snapshot_epoch_11.bin\n",
    "  blob-snapshot verify snapshot_epoch_11.bin --certified --network testnet\n",
    "  blob-snapshot verify snapshot_epoch_11.bin --expect-digest 0123456789abcdef\n",
    "  blob-snapshot verify snapshot_epoch_11.bin --expect-epoch 11 \\\n",
    "      --expect-content <64 hex digits>\n",
    "  blob-snapshot verify snapshot_epoch_11.bin --certificate certificate.json \\\n",
    "      --committee committee.json\n",
    "  blob-snapshot verify snapshot_epoch_11.bin.zst"
);

#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// Snapshot files or lists of invalid blobs; use - for standard input
    #[arg(required = true, value_name = "FILE", value_hint = ValueHint::AnyPath)]
    files: Vec<Source>,
    #[command(flatten)]
    expect: ExpectArgs,
    /// Expected framing of each file
    #[arg(long, value_name = "FRAMING", value_parser = framing())]
    expect_framing: Option<Framing>,
    /// Accept a single chunk of a split snapshot
    #[arg(long)]
    chunk: bool,
    #[command(flatten)]
    trust: TrustArgs,
}

#[derive(Debug, Default, Serialize)]
struct FileReport {
    path: String,
    ok: bool,
    /// Whether the file is a valid snapshot or list of invalid blobs; `null` if it could not be
    /// read.
    sound: Option<bool>,
    proof: Option<Proof>,
    /// Computed only if `--expect-blob-id` or a certificate says what it must be.
    blob_id: Option<BlobId>,
    #[serde(flatten)]
    snapshot: Option<SnapshotReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    invalid_blobs: Option<ListReport>,
    problems: Vec<String>,
}

/// The line of a file that is as expected. For other files, errors are printed instead.
impl Display for FileReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let framing = self.snapshot.map(|snapshot| snapshot.framing);
        let remark = match (self.proof, framing) {
            (Some(Proof::ExpectedContent), Some(Framing::Counted)) => " (rows as expected)",
            (Some(Proof::ExpectedBlobId), Some(_)) => " (blob ID as expected)",
            (Some(Proof::Certificate), _) => " (certified)",
            (Some(Proof::Chain), _) => " (certified on chain)",
            (Some(Proof::Rules), _) => " (no checksum)",
            _ => "",
        };
        write!(f, "{}: ok{remark}, ", Escaped(&self.path))?;
        match (&self.snapshot, &self.invalid_blobs) {
            (Some(snapshot), _) => f.write_str(&snapshot.one_line()),
            (None, Some(list)) => list.fmt(f),
            (None, None) => Ok(()),
        }
    }
}

pub(crate) fn run(args: &VerifyArgs, out: &mut Output) -> Result<()> {
    let mut files = Vec::new();
    Source::require_distinct(&args.files)?;
    args.trust.require_certificate(None)?;
    let claim = args.trust.claim(out)?;
    for source in &args.files {
        let checked = args.check(source, claim.as_ref(), out);
        let report = checked.unwrap_or_else(|mut error| {
            if error.is_unsound {
                error.exit = Exit::CheckFailed;
            }
            FileReport {
                path: source.name(),
                sound: error.is_unsound.then_some(false),
                problems: vec![out.failed(&error)],
                ..FileReport::default()
            }
        });
        if report.ok {
            out.line(&report)?;
        }
        files.push(report);
    }
    let ok = out.exit == Exit::Ok;
    out.json_result(&json!({ "ok": ok, "files": files }))
}

impl VerifyArgs {
    /// Reads a file to its end, and prints how it differs from what was expected.
    fn check(
        &self,
        source: &Source,
        claim: Option<&Claim>,
        out: &mut Output,
    ) -> Result<FileReport> {
        let mut report = FileReport {
            path: source.name(),
            sound: Some(true),
            ..FileReport::default()
        };
        let differences = match read_if_list(source)? {
            Some(list) => self.check_list(&list, claim, &mut report),
            None => self.check_snapshot(source, claim, &mut report, out)?,
        };
        out.unexpected(&differences);
        let problems = differences.iter().map(ToString::to_string);
        report.problems.extend(problems);
        report.ok = report.problems.is_empty();
        Ok(report)
    }

    fn check_snapshot(
        &self,
        source: &Source,
        claim: Option<&Claim>,
        report: &mut FileReport,
        out: &mut Output,
    ) -> Result<Vec<CliError>> {
        let (summary, mut differences) = match claim {
            // The metadata of the blob is computed only for a claim, which can be about the blob
            // ID.
            Some(claim) => {
                let mut blob = Blob::open(source, claim.shards, out.meter())?;
                let summary = blob.verify(out.meter())?;
                let metadata = blob.encode(claim.shards, out.meter())?;
                report.blob_id = Some(metadata.blob_id());
                let differences = claim.differences(&report.path, &summary, &metadata);
                (summary, differences)
            }
            None => {
                let mut input = match source {
                    // Reading a directory as a file fails: only files are verified.
                    Source::Database(path) => Input::file(path),
                    _ => Input::open(source, FormatVersion::V1, &OpenArgs::default(), None, out)?,
                };
                (input.summarize(Hashing::FileAndContent, out)?, Vec::new())
            }
        };
        report.snapshot = Some((&summary).into());
        report.proof = match self.trust.proof() {
            Some(proof) if differences.is_empty() => Some(proof),
            _ => self.proof(source, &summary, out),
        };
        if let Source::File(path) = source {
            let mut again = Input::file(path);
            // Only for its warning: the file has another digest all the same.
            self.expect
                .match_without_cursor(&mut again, &summary, out)?;
        }
        if !self.chunk
            && let Err(error) = require_whole(&summary.header, &report.path)
        {
            let problem = out.failed(&error.exiting(Exit::CheckFailed));
            report.problems.push(problem);
        }
        let (name, framing) = (&report.path, summary.header.framing());
        differences.extend(self.expect.differences(name, &summary));
        differences.extend(mismatch(name, "framing", self.expect_framing, framing));
        Ok(differences)
    }

    /// The proof of a snapshot without a certificate or an expected blob ID. A note names what
    /// stays unproven.
    fn proof(&self, source: &Source, summary: &Summary, out: &Output) -> Option<Proof> {
        let framing = summary.header.framing();
        let proof = self.expect.proof(summary);
        if proof.is_none() {
            note_unproven(source, framing, out);
            return Proof::of(source, framing);
        }
        if proof == Some(Proof::ExpectedContent) && framing == Framing::Counted {
            out.note(format_args!(
                "{} is a counted file, which has no checksum: its rows have the expected digest, \
                 but corruption of its epoch or event cursor cannot be detected",
                Escaped(source.name())
            ));
        }
        proof
    }

    fn check_list(
        &self,
        list: &InvalidBlobs,
        claim: Option<&Claim>,
        report: &mut FileReport,
    ) -> Vec<CliError> {
        let mut differences = self.expect.list_differences(&report.path, list);
        differences.extend(claim.and_then(|claim| claim.list_difference(&report.path, list)));
        let is_expected = differences.is_empty();
        report.invalid_blobs = Some(list.into());
        report.proof = Some(match self.trust.proof() {
            Some(proof) if is_expected => proof,
            _ if is_expected && self.expect.expect_invalid_blobs.is_some() => Proof::ExpectedDigest,
            // The file holds the digest of the list, so it is free of corruption even if nothing
            // was expected.
            _ => Proof::Checksum,
        });
        differences
    }
}
