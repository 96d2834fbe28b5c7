//! `verify`: checks that snapshot files are valid, and match the expected digest.
//!
//! A file is a snapshot or a list of invalid blobs. Each is checked in three ways:
//!
//! 1. It must be valid: it follows the format, and matches its checksum.
//! 2. It must match the *requirement*, if there is one: the blob ID that is given by
//!    `--expect-blob-id`, by a certificate that nodes have signed, or by the chain.
//! 3. It must match the other `--expect-*` options.
//!
//! The result names each file's *proof*: the strongest evidence that the file is correct.

use std::fmt::{self, Display, Formatter};

use clap::{Args, ValueHint};
use serde::Serialize;
use serde_json::json;
use snapshot_file::Hashing;
use snapshot_format::{BlobId, Framing, InvalidBlobs};

use crate::args::short_help::ShortHelp as _;
use crate::args::{OpenArgs, framing};
use crate::error::{CliError, Exit, Result, with_exit_codes};
use crate::input::{
    Blob, ExpectArgs, Input, InputPath, ListReport, Proof, Request, RequiredBlob, Summary,
    TrustArgs, mismatch, note_unproven, read_if_list, require_whole,
};
use crate::output::{Escaped, Output, SnapshotReport};

pub(crate) const HELP: &str = with_exit_codes!(
    "A file is valid if all of it follows the format and it matches its built-in checksum. A \
     counted file has no checksum: to detect corrupt values, pass the content digest that other \
     nodes have with --expect-content, or the file digest that the node logged with \
     --expect-digest.\n",
    "\n",
    "A list of invalid blobs has a built-in checksum. To verify its origin, pass \
     --expect-invalid-blobs or a certificate.\n",
    "\n",
    "A file digest detects corruption, not forgery. To verify a file from another operator, pass \
     --certified, which asks the chain. On a network that certifies no snapshots, pass a blob ID \
     or a certificate from sources you trust (docs/trust.md); both work offline.\n",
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
    #[arg(short_help = "Snapshot files or lists of invalid blobs")]
    files: Vec<InputPath>,
    #[command(flatten)]
    expect: ExpectArgs,
    /// Expected framing of each file
    #[arg(long, value_name = "FRAMING", value_parser = framing())]
    #[arg(in_short_help())]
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
    /// Computed only if `--expect-blob-id`, a certificate or the chain says what it must be.
    blob_id: Option<BlobId>,
    #[serde(flatten)]
    snapshot: Option<SnapshotReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    invalid_blobs: Option<ListReport>,
    problems: Vec<String>,
}

/// Formats the line for a file that passed all checks. For other files, errors are printed instead.
impl Display for FileReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let framing = self.snapshot.map(|snapshot| snapshot.framing);
        let remark = match (self.proof, framing) {
            (Some(Proof::ExpectedContent), Some(Framing::Counted)) => " (rows as expected)",
            (Some(Proof::ExpectedBlobId), Some(_)) => " (blob ID as expected)",
            (Some(Proof::Certificate), _) => " (certified)",
            (Some(Proof::Chain), _) => " (certified on chain)",
            // The only evidence is that the file follows the rules of the format.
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
    InputPath::require_distinct(&args.files)?;
    // `--committee` needs a certificate, and this command takes one only with `--certificate`.
    args.trust.reject_unused_committee(None)?;
    let requirement = args.trust.requirement(out)?;

    let mut files = Vec::new();
    for source in &args.files {
        let report = match args.check(source, requirement.as_ref(), out) {
            Ok(report) => report,
            Err(error) => report_failure(source, error, out),
        };
        if report.ok {
            out.line(&report)?;
        }
        files.push(report);
    }

    let ok = out.exit == Exit::Ok;
    out.json_result(&json!({ "ok": ok, "files": files }))
}

/// Prints why a file is invalid or cannot be read, and returns its report.
fn report_failure(source: &InputPath, mut error: CliError, out: &mut Output) -> FileReport {
    let mut sound = None;
    // Other commands treat an invalid file as an unreadable input. For `verify` it is a failed
    // check, which has another exit code.
    if error.is_unsound {
        error.exit = Exit::CheckFailed;
        sound = Some(false);
    }
    FileReport {
        path: source.name(),
        sound,
        problems: vec![out.failed(&error)],
        ..FileReport::default()
    }
}

/// Reads a snapshot file to its end, which validates it.
fn read_snapshot(source: &InputPath, out: &mut Output) -> Result<Summary> {
    let mut input = match source {
        // `verify` accepts no database. Reading the directory as a file fails with a fitting error.
        InputPath::Database(path) => Input::file(path),
        // The request and the options matter only for a database.
        _ => Input::open(source, &Request::default(), &OpenArgs::default(), out)?,
    };
    input.summarize(Hashing::FileAndContent, out)
}

impl VerifyArgs {
    /// Reads a file to its end, and prints how it differs from what was expected.
    fn check(
        &self,
        source: &InputPath,
        requirement: Option<&RequiredBlob>,
        out: &mut Output,
    ) -> Result<FileReport> {
        let mut report = FileReport {
            path: source.name(),
            sound: Some(true),
            ..FileReport::default()
        };
        let differences = match read_if_list(source)? {
            Some(list) => self.check_list(&list, requirement, &mut report),
            None => self.check_snapshot(source, requirement, &mut report, out)?,
        };

        out.unexpected(&differences);
        let problems = differences.iter().map(ToString::to_string);
        report.problems.extend(problems);
        report.ok = report.problems.is_empty();
        Ok(report)
    }

    /// Fills in `report`, and returns how the snapshot differs from the requirement and the
    /// options.
    fn check_snapshot(
        &self,
        source: &InputPath,
        requirement: Option<&RequiredBlob>,
        report: &mut FileReport,
        out: &mut Output,
    ) -> Result<Vec<CliError>> {
        let mut differences = Vec::new();
        // Computing the blob ID is slow, so it is done only for a requirement.
        let summary = if let Some(requirement) = requirement {
            let mut blob = Blob::open(source, requirement.shards, out.meter())?;
            let summary = blob.verify(out.meter())?;
            let metadata = blob.encode(requirement.shards, out.meter())?;
            report.blob_id = Some(metadata.blob_id());
            differences = requirement.differences(&report.path, &summary, &metadata);
            summary
        } else {
            read_snapshot(source, out)?
        };
        report.snapshot = Some((&summary).into());

        let meets_requirement = differences.is_empty();
        report.proof = match self.trust.proof() {
            Some(proof) if meets_requirement => Some(proof),
            _ => self.fallback_proof(source, &summary, out),
        };

        if let InputPath::File(path) = source {
            // This call is made only for its warning, which says that the file would have the
            // expected digest without its event cursor. Such a file still fails the check below.
            let mut input = Input::file(path);
            self.expect
                .match_without_cursor(&mut input, &summary, out)?;
        }

        let accepts_chunk = self.chunk;
        if !accepts_chunk && let Err(error) = require_whole(&summary.header, &report.path) {
            let problem = out.failed(&error.with_exit(Exit::CheckFailed));
            report.problems.push(problem);
        }

        let name = &report.path;
        let framing = summary.header.framing();
        differences.extend(self.expect.differences(name, &summary));
        differences.extend(mismatch(name, "framing", self.expect_framing, framing));
        Ok(differences)
    }

    /// Chooses the proof if there is no requirement, or the snapshot fails it: an expected digest,
    /// or else the file's own checksum, if it has one. Prints a note about what remains unverified.
    fn fallback_proof(&self, source: &InputPath, summary: &Summary, out: &Output) -> Option<Proof> {
        let framing = summary.header.framing();
        let proof = self.expect.proof(summary);
        if proof.is_none() {
            note_unproven(source, framing, out);
            return Proof::of(source, framing);
        }
        if proof == Some(Proof::ExpectedContent) && framing == Framing::Counted {
            out.note(format_args!(
                "{} is a counted file, which has no checksum: its rows have the expected digest, \
                 but corruption of its header cannot be detected",
                Escaped(source.name())
            ));
        }
        proof
    }

    /// Fills in `report`, and returns how the list differs from the options and the requirement.
    fn check_list(
        &self,
        list: &InvalidBlobs,
        requirement: Option<&RequiredBlob>,
        report: &mut FileReport,
    ) -> Vec<CliError> {
        let mut differences = self.expect.list_differences(&report.path, list);
        if let Some(requirement) = requirement {
            differences.extend(requirement.list_difference(&report.path, list));
        }

        // The file contains the digest of the list, so it always has at least a checksum.
        let mut proof = Proof::Checksum;
        if differences.is_empty() {
            if let Some(requirement_proof) = self.trust.proof() {
                proof = requirement_proof;
            } else if self.expect.expect_invalid_blobs.is_some() {
                proof = Proof::ExpectedDigest;
            }
        }

        report.invalid_blobs = Some(list.into());
        report.proof = Some(proof);
        differences
    }
}
