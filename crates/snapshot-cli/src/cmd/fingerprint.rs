//! `fingerprint`: prints a compact summary to locate differences between nodes.

use std::slice;

use clap::Args;
use snapshot_file::{Hashing, Unit};
use snapshot_format::{BlobId, Framing};
use snapshot_tools::fingerprint::{
    AnyFocus, Digests, InputKind, ParsePrefixError, Prefix, VersionedFingerprint,
    VersionedFingerprinter,
};
use snapshot_tools::header::reframed;
use snapshot_tools::table::AnyTable;

use crate::args::short_help::ShortHelp as _;
use crate::error::{Result, with_exit_codes};
use crate::input::select::{require_tables, table, version_for};
use crate::input::{
    Input, InputArgs, InputPath, Moment, Purpose, Request, Summary, note_unproven,
    parse_pasted_blob_id, require_whole,
};
use crate::output::Output;

pub(crate) const HELP: &str = with_exit_codes!(
    "Prints one line of JSON, at most 18 KiB: the header, digests, row counts, and a digest for \
     each range of keys. All ",
    "nodes use the same ranges, so `compare` can find the range that differs and print the next \
     command to run. --prefix ",
    "breaks one range down into smaller ranges, then keys, then the fields of one row. Format \
     version 2 adds the table ",
    "invalid_blobs.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot fingerprint snapshot_epoch_11.bin > node-a.json\n",
    "  blob-snapshot compare node-a.json node-b.json node-c.json\n",
    "  blob-snapshot fingerprint a.bin --table per_object_blob_info --prefix ab\n",
    "  blob-snapshot fingerprint checkpoint_epoch_11 | jq .content"
);

#[derive(Debug, Args)]
pub(crate) struct FingerprintArgs {
    /// Break down only this table [default: all tables]
    #[arg(long, value_name = "TABLE", value_parser = table())]
    #[arg(short_help = "Break down only this table")]
    table: Option<AnyTable>,
    /// Break down only keys that start with these hex digits; 64 digits, or a blob ID in
    /// invalid_blobs, select one row
    // URL-safe base64 may begin with a hyphen.
    #[arg(
        long,
        value_name = "HEX",
        requires = "table",
        allow_hyphen_values = true,
        value_parser = prefix
    )]
    #[arg(short_help = "Break down only keys that start with these hex digits")]
    prefix: Option<Prefix>,
    /// Accept a single chunk of a split snapshot
    #[arg(long)]
    chunk: bool,
    #[command(flatten)]
    input: InputArgs,
}

fn prefix(text: &str) -> Result<Prefix, ParsePrefixError> {
    // Decimal digits are hex digits too. A decimal blob ID has more of them than a key.
    let is_short = text.trim_start_matches('0').len() <= 2 * BlobId::LEN;
    let is_hex = is_short && text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_hex
        && let Ok(blob_id) = parse_pasted_blob_id(text)
        && let Some(key) = Prefix::new(blob_id.as_bytes())
    {
        return Ok(key);
    }
    text.parse()
}

pub(crate) fn run(args: &FingerprintArgs, out: &mut Output) -> Result<()> {
    let InputArgs { source, read } = &args.input;
    read.check(slice::from_ref(source), out)?;
    let prefix = args.prefix.unwrap_or(Prefix::EMPTY);
    let focus = args.table.map(|table| (table, prefix));

    let mut request = Request::new(read.header, Purpose::DescribeFile);
    request.selected = version_for(args.table.as_slice());
    let mut input = Input::open(source, &request, &read.open, out)?;
    note_unproven(source, input.framing, out);
    // The document has no field for this, so `compare` cannot check it.
    if let Moment::Database(position) = input.moment() {
        out.note(format_args!(
            "the database is {position}: fingerprints from different events can differ without a \
             fault"
        ));
    }
    let (mut fingerprint, summary) = fingerprint_of(&mut input, focus, out)?;
    require_tables(args.table.as_slice(), summary.version, source)?;
    if !args.chunk {
        require_whole(&summary.header, &source.name())?;
    }

    fingerprint.digests = file_digests(&mut input, &summary, out)?;
    out.document(&fingerprint)
}

/// The file digest in each framing. The input is read again to compute it for the other framing.
fn file_digests(input: &mut Input, summary: &Summary, out: &Output) -> Result<Digests> {
    let mut other_header = None;
    if summary.map(|summary| summary.header).can_be_counted() {
        other_header = reframed(&summary.header);
    }
    let converted = out.meter().during("reframing", Unit::Bytes, |progress| {
        input.summarize_as(other_header, summary, progress)
    })?;
    if input.is_stream() {
        out.note(
            "the file digest of the other framing is omitted, because a stream cannot be read \
             twice; use a file to include it",
        );
    }

    let own = Some(summary.digest);
    let other = converted.map(|converted| converted.digest);
    Ok(match summary.header.framing() {
        Framing::Sealed => Digests {
            sealed: own,
            counted: other,
        },
        Framing::Counted => Digests {
            sealed: other,
            counted: own,
        },
    })
}

/// Takes the fingerprint of `input`. It lacks the file digests, which `compare` does not use.
pub(crate) fn fingerprint_of(
    input: &mut Input,
    focus: AnyFocus,
    out: &Output,
) -> Result<(VersionedFingerprint, Summary)> {
    let mut fingerprinter = VersionedFingerprinter::new(focus);
    let summary = input.scan(Hashing::FileAndContent, out, |item| {
        fingerprinter.item(&item);
    })?;
    let kind = match input.source {
        InputPath::Stdin => InputKind::Stdin,
        InputPath::File(_) | InputPath::Special(_) => InputKind::File,
        InputPath::Database(_) => InputKind::Database,
    };
    let rows = fingerprinter.finish();
    let header = summary.map(|summary| summary.header);
    let fingerprint = VersionedFingerprint::of(input.source.name(), kind, header, rows);

    // `compare` calls inputs the same if their fingerprints have the same content digest.
    if Some(fingerprint.content) != summary.content {
        return Err(input.source.rows_overlooked("fingerprinted"));
    }
    Ok((fingerprint, summary))
}
