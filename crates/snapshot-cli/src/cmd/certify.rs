//! `certify`: merges the statements of several nodes into a certificate, if enough nodes signed the
//! same.

use std::path::PathBuf;
use std::slice;

use clap::{Args, ValueHint};
use serde_json::json;
use snapshot_trust::{JudgeError, Member};

use crate::error::{Result, with_exit_codes};
use crate::input::{
    Source, is_about_list, judge_list, judge_snapshot, unknown_keys, warn_of_low_threshold,
};
use crate::output::{DocumentArgs, DocumentReport, Escaped, Output, joined};

pub(crate) const HELP: &str = with_exit_codes!(
    "A certificate shows that storage nodes with more than two thirds of all shards wrote the same \
     file. If too few nodes signed, ",
    "a signature is invalid, or the statements conflict, nothing is written and the exit code is \
     1.\n",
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
    files: Vec<PathBuf>,
    /// Committee whose signatures count, from a source you trust
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    committee: PathBuf,
    /// Number of shards that must have signed [default: more than two thirds]
    #[arg(long, value_name = "K")]
    threshold: Option<u16>,
    #[command(flatten)]
    output: DocumentArgs,
}

fn certified(what: &str, weight: u16, signed: &[Member]) -> String {
    let signer = |member: &Member| format!("{} ({})", Escaped(&member.name), member.weight);
    let signers = joined(signed.iter().map(signer), ", ");
    format!("certified: {what}\nsigned by {weight} shards: {signers}")
}

fn certify_list(args: &CertifyArgs, out: &mut Output) -> Result<()> {
    let tally = judge_list(&args.files, &args.committee, args.threshold)?;
    out.warn_all(unknown_keys(&tally.unknown));
    warn_of_low_threshold(tally.needed, tally.total, out);
    let certificate = tally.certificate().expect("it was judged to be proven");
    let (epoch, digest) = (tally.statement.epoch, tally.statement.invalid_blobs);
    let what = format!("the invalid blobs of epoch {epoch}, digest {digest}");
    let text = certified(&what, tally.weight, &tally.signed);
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

pub(crate) fn run(args: &CertifyArgs, out: &mut Output) -> Result<()> {
    let paths = args.files.iter().chain([&args.committee]);
    let inputs: Vec<Source> = paths.cloned().map(Source::of).collect();
    args.output.prepare(&inputs, out)?;
    if args.files.first().is_some_and(|path| is_about_list(path)) {
        return certify_list(args, out);
    }
    let judged = judge_snapshot(&args.files, &args.committee, args.threshold);
    let (sides, missing) = match &judged {
        Ok(tally) => (slice::from_ref(&tally.support), tally.missing.as_slice()),
        Err(error) => match error.cause() {
            Some(JudgeError::NoQuorum(tally) | JudgeError::BadSignatures(tally)) => {
                (slice::from_ref(&tally.support), tally.missing.as_slice())
            }
            Some(JudgeError::Alarm(alarm)) => (alarm.sides.as_slice(), [].as_slice()),
            _ => ([].as_slice(), [].as_slice()),
        },
    };
    for side in sides {
        out.warn_all(unknown_keys(&side.unknown));
    }
    // There is a single statement, unless nodes signed contradicting ones.
    let statements = Vec::from_iter(sides.iter().map(|support| {
        json!({
            "statement": support.statement,
            "weight": support.weight,
            "signed": support.signed,
            "wrong": Vec::from_iter(support.bad.iter().map(|bad| &bad.member)),
            "unknown": support.unknown,
        })
    }));
    let report =
        json!({ "certified": judged.is_ok(), "statements": statements, "missing": missing });
    let tally = match judged {
        Ok(tally) => tally,
        Err(error) if statements.is_empty() => return Err(error),
        Err(error) => {
            out.failed(&error);
            return out.json_result(&DocumentReport {
                content: &report,
                output: None,
            });
        }
    };
    warn_of_low_threshold(tally.needed, tally.total, out);
    let certificate = tally.certificate().expect("it was judged to be proven");
    let (support, statement) = (&tally.support, &tally.support.statement);
    let (framing, epoch, blob_id) = (statement.framing, statement.epoch, statement.blob_id());
    let what = format!("the {framing} snapshot of epoch {epoch}, blob ID {blob_id}");
    let text = certified(&what, support.weight, &support.signed);
    args.output
        .write_and_print(&certificate.to_json(), &report, text, out)
}
