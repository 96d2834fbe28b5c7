//! `certify`: merges signatures into a certificate, if enough nodes signed the same statement.
//!
//! The inputs come from `attest`, or are earlier certificates. The first file determines whether
//! they are about a snapshot or about a list of invalid blobs.
//!
//! `judge_snapshot` and `judge_list` verify and count the signatures, and fail if there are too
//! few. Each signer counts with its *weight*, which is its number of shards. A statement together
//! with its signers is a [`Support`].

use std::path::PathBuf;
use std::slice;

use clap::{Args, ValueHint};
use serde_json::{Value, json};
use snapshot_trust::{JudgeError, Member, Support};

use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{
    InputPath, is_about_list, judge_list, judge_snapshot, unknown_keys, warn_of_low_threshold,
};
use crate::output::{DocumentArgs, DocumentReport, Escaped, Output, joined};

pub(crate) const HELP: &str = with_exit_codes!(
    "A certificate shows that storage nodes with more than two thirds of all shards wrote the same \
     file. If too few nodes signed, a signature is invalid, or the statements conflict, nothing is \
     written and the exit code is 1.\n",
    "\n",
    "Create the committee file yourself (docs/certificates.md). Never take it from the source of \
     the snapshot or certificate.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot certify node-a.json node-b.json node-c.json \\\n",
    "      --committee committee.json -o certificate.json\n",
    "  blob-snapshot certify a.json b.json c.json --committee operators.json \\\n",
    "      --threshold 3 -o certificate.json"
);

#[derive(Debug, Args)]
pub(crate) struct CertifyArgs {
    /// Attestations, and certificates to merge with them
    #[arg(required = true, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(short_help = "Attestations")]
    files: Vec<PathBuf>,
    /// Committee whose signatures count, from a source you trust
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(in_short_help())]
    committee: PathBuf,
    /// Number of shards that must have signed [default: more than two thirds]
    #[arg(long, value_name = "K")]
    threshold: Option<u16>,
    #[command(flatten)]
    output: DocumentArgs,
}

pub(crate) fn run(args: &CertifyArgs, out: &mut Output) -> Result<()> {
    let paths = args.files.iter().chain([&args.committee]);
    let inputs: Vec<InputPath> = paths.cloned().map(InputPath::of).collect();
    args.output.prepare(&inputs, out)?;

    if args.files.first().is_some_and(|path| is_about_list(path)) {
        certify_list(args, out)
    } else {
        certify_snapshot(args, out)
    }
}

fn certify_list(args: &CertifyArgs, out: &mut Output) -> Result<()> {
    let tally = judge_list(&args.files, &args.committee, args.threshold)?;
    out.warn_all(unknown_keys(&tally.unknown));
    warn_of_low_threshold(tally.needed, tally.total, out);
    let certificate = tally.certificate().expect("it was judged to be proven");

    let subject = format!(
        "the invalid blobs of epoch {}, digest {}",
        tally.statement.epoch, tally.statement.invalid_blobs
    );
    let text = success_text(&subject, tally.weight, &tally.signed);
    let report = json!({
        "type": "invalid-blobs",
        "certified": true,
        "statement": tally.statement,
        "weight": tally.weight,
        "signed": tally.signed,
        "missing": tally.missing,
    });
    args.output
        .write_and_print(&certificate.to_json(), &report, text, out)
}

fn certify_snapshot(args: &CertifyArgs, out: &mut Output) -> Result<()> {
    let tally = match judge_snapshot(&args.files, &args.committee, args.threshold) {
        Ok(tally) => tally,
        Err(error) => return report_failure(error, out),
    };
    let support = &tally.support;
    out.warn_all(unknown_keys(&support.unknown));
    warn_of_low_threshold(tally.needed, tally.total, out);
    let certificate = tally.certificate().expect("it was judged to be proven");

    let statement = &support.statement;
    let subject = format!(
        "the {} snapshot of epoch {}, blob ID {}",
        statement.framing,
        statement.epoch,
        statement.blob_id()
    );
    let text = success_text(&subject, support.weight, &support.signed);
    let report = json!({
        "certified": true,
        "statements": [statement_report(support)],
        "missing": tally.missing,
    });
    args.output
        .write_and_print(&certificate.to_json(), &report, text, out)
}

/// Reports why a snapshot is not certified. If the signatures were counted, the JSON result still
/// shows who signed what.
fn report_failure(error: CliError, out: &mut Output) -> Result<()> {
    let (supports, missing_signers): (&[Support], &[Member]) = match error.cause() {
        Some(JudgeError::NoQuorum(tally) | JudgeError::BadSignatures(tally)) => {
            (slice::from_ref(&tally.support), &tally.missing)
        }
        // The nodes signed statements that contradict each other.
        Some(JudgeError::Alarm(alarm)) => (&alarm.sides, &[]),
        _ => (&[], &[]),
    };
    if supports.is_empty() {
        return Err(error);
    }

    for support in supports {
        out.warn_all(unknown_keys(&support.unknown));
    }
    // This prints the error and sets the exit code.
    out.failed(&error);

    let statements: Vec<Value> = supports.iter().map(statement_report).collect();
    let report = json!({
        "certified": false,
        "statements": statements,
        "missing": missing_signers,
    });
    out.json_result(&DocumentReport {
        content: &report,
        output: None,
    })
}

/// One statement and its signers, as JSON.
fn statement_report(support: &Support) -> Value {
    let invalid_signers: Vec<_> = support.bad.iter().map(|bad| &bad.member).collect();
    json!({
        "statement": support.statement,
        "weight": support.weight,
        "signed": support.signed,
        "wrong": invalid_signers,
        "unknown": support.unknown,
    })
}

fn success_text(subject: &str, weight: u16, signed: &[Member]) -> String {
    let describe = |member: &Member| format!("{} ({})", Escaped(&member.name), member.weight);
    let signers = joined(signed.iter().map(describe), ", ");
    format!("certified: {subject}\nsigned by {weight} shards: {signers}")
}
