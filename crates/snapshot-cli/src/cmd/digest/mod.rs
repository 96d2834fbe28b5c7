//! `digest`: prints the digests of snapshots and checkpoints, and compares them.
//!
//! The *content digest* covers only the rows; the *file digest* covers every byte. An input is a
//! snapshot, a database or a list of invalid blobs.
//!
//! 1. Each input is read, and its line is printed. An unreadable input does not stop the others.
//! 2. `comparison` compares the inputs with each other, or `files` does with `--files`.
//! 3. The differences are printed: first those from the `--expect-*` options, then those between
//!    the inputs.

mod comparison;
mod files;
mod report;

use std::collections::BTreeMap;

use clap::Args;
use serde_json::json;
use snapshot_file::Hashing;
use snapshot_format::{ContentDigest, ContentHasher, EventCursor, FormatVersion, Framing};
use snapshot_tools::groups::by_key;
use snapshot_tools::header::{Origin, reframed};

use self::comparison::{Snapshots, compare_lists};
use self::files::compare_files;
use self::report::InputReport;
use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, Exit, Result, with_exit_codes};
use crate::input::{
    ExpectArgs, Input, InputContext, InputPath, InputsArgs, Participant, Purpose, Summary,
    distinct_nodes, read_if_list, require_whole,
};
use crate::output::{Escaped, Output};

pub(crate) const HELP: &str = with_exit_codes!(
    "Each line is the content digest, the file digest, the epoch and the path, separated by two \
     spaces; \"-\" ",
    "means that the value is unknown for a database. The content digest covers only the rows: it \
     is the same for a checkpoint ",
    "and for files of either framing, with or without an event cursor. Exit code 1 means that rows \
     or epochs ",
    "differ. Equal rows with different headers cause a warning.\n",
    "\n",
    "The content digest also depends on the format version. A database that records none gets the \
     version of the inputs that it is ",
    "compared with. Inputs of different versions never agree, but their common tables are \
     compared.\n",
    "\n",
    "With --files, each line is a file digest and the path, and only files of the same \
     epoch are ",
    "compared. For a database, that is the file that `create` would write with the same options. \
     Next to counted files, which nodes write, a checkpoint that records its event cursor is \
     counted too, unless --framing is given. Next to files of both framings, it is compared with \
     both. If the framings differ, or a checkpoint records no event cursor, the rows are compared \
     instead of the bytes.\n",
    "\n",
    "For a list of invalid blobs, the digest of the list is printed in place of the content \
     digest.\n",
    "\n",
    "The content digest of a chunk covers only the rows in that chunk. For the complete snapshot, \
     join the chunks.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot digest snapshot_epoch_11.bin\n",
    "  blob-snapshot digest node-a/checkpoint_epoch_11 node-b/snapshot_epoch_11.bin\n",
    "  blob-snapshot digest --files checkpoint_epoch_11 snapshot_epoch_11.bin\n",
    "  blob-snapshot digest --files epoch_11.bin --expect-digest 0123456789abcdef\n",
    "  blob-snapshot join epoch_11.chunk-*.bin --output - | blob-snapshot digest -"
);

#[derive(Debug, Args)]
pub(crate) struct DigestArgs {
    /// Print and compare file digests instead of content digests
    #[arg(long, conflicts_with = "expect_content", in_short_help())]
    files: bool,
    #[command(flatten)]
    expect: ExpectArgs,
    /// Accept a single chunk of a split snapshot
    #[arg(long)]
    chunk: bool,
    #[command(flatten)]
    inputs: InputsArgs,
}

pub(crate) fn run(args: &DigestArgs, out: &mut Output) -> Result<()> {
    let sources = &args.inputs.sources;
    args.inputs.read.check(sources, out)?;

    let mut differences = Vec::new();
    let inputs = read_all(args, &mut differences, out)?;

    let nodes = one_per_node(sources, &inputs, out);
    differences.extend(compare_lists(&nodes));
    let snapshots = Snapshots::among(&nodes);
    if args.files {
        differences.extend(compare_files(&snapshots, out));
    } else {
        differences.extend(snapshots.compare_rows(out));
    }

    snapshots.note_agreement_without_rows(out);

    out.unexpected(&differences);
    let agree = out.exit == Exit::Ok;
    out.json_result(&json!({ "agree": agree, "inputs": inputs }))
}

/// Reads all inputs and prints their lines. Lines and reports are in the order of the arguments.
///
/// Mismatches with the `--expect-*` options are added to `differences`.
fn read_all(
    args: &DigestArgs,
    differences: &mut Vec<CliError>,
    out: &mut Output,
) -> Result<Vec<InputReport>> {
    let sources = &args.inputs.sources;
    let expect = &args.expect;
    let purpose = if args.files {
        Purpose::CompareFiles
    } else if expect.expect_digest.is_some() || expect.expect_epoch.is_some() {
        Purpose::DescribeFile
    } else {
        Purpose::CompareRows
    };
    let hashing = needed_digests(args);
    let mut reports = Vec::new();
    // The reports that wait for an earlier argument to be read, by their position.
    let mut waiting = BTreeMap::new();

    let read = |input: Result<Input>, among: InputContext<'_>, out: &mut Output| -> Result<_> {
        let report = input
            .and_then(|input| read_input(args, input, among, hashing, differences, out))
            .unwrap_or_else(|error| InputReport::failed(&sources[among.index], out.failed(&error)));
        let version = report.version();
        waiting.insert(among.index, report);

        while let Some(next) = waiting.remove(&reports.len()) {
            if next.error.is_none() {
                out.line(next.line(args.files))?;
            }
            reports.push(next);
        }
        Ok(version)
    };
    let options = &args.inputs.read;
    for printed in options.open_each(sources, purpose, out, read, |read| *read.as_ref().ok()?) {
        printed?;
    }
    Ok(reports)
}

/// The content digest takes time, so `--files` omits it if the bytes are certain to decide. That
/// must be known in advance, because a stream cannot be read again.
fn needed_digests(args: &DigestArgs) -> Hashing {
    if !args.files || args.expect.expect_content.is_some() {
        return Hashing::FileAndContent;
    }

    let sources = &args.inputs.sources;
    let are_files = sources
        .iter()
        .all(|source| matches!(source, InputPath::File(_)));
    let have_one_framing =
        are_files && by_key(sources, |file| Input::file(file.path()).framing).len() == 1;
    if sources.len() == 1 || have_one_framing {
        Hashing::File
    } else {
        Hashing::FileAndContent
    }
}

/// Reads one input to its end. Mismatches with the `--expect-*` options are added to `differences`.
fn read_input(
    args: &DigestArgs,
    mut input: Input,
    among: InputContext<'_>,
    hashing: Hashing,
    differences: &mut Vec<CliError>,
    out: &mut Output,
) -> Result<InputReport> {
    let source = &args.inputs.sources[among.index];
    let name = source.name();
    if let Some(list) = read_if_list(source)? {
        differences.extend(args.expect.list_differences(&name, &list));
        return Ok(InputReport::of_list(source, &list));
    }

    let hashed = hash(args, &mut input, among, hashing, out)?;
    let mut summary = hashed.summary;
    if !args.chunk {
        require_whole(&summary.header, &name)?;
    }
    warn_of_ignored_options(args, &name, &summary, out);

    let options = &args.inputs.read.header;
    let is_database = input.origin() == Origin::Assumed;
    let is_cursor_unknown = is_database
        && !options.cursor.is_given()
        && summary.header.event_cursor() == EventCursor::default();

    // A database has no file digest. The expected digest may belong to any file created from it,
    // including a file without the event cursor. For a file, the call only prints a warning.
    let without_cursor = args
        .expect
        .match_without_cursor(&mut input, &summary, out)?;
    if let Some(without_cursor) = without_cursor
        && is_database
    {
        summary = without_cursor;
    }
    differences.extend(args.expect.input_differences(&mut input, &summary, out)?);

    if args.files {
        // The result must not depend on whether the other inputs made this digest necessary.
        summary.base.content = None;
    }
    let digest = match summary.content {
        Some(content) => content.to_string(),
        None => summary.digest.to_string(),
    };
    let mut as_counted = None;
    if is_database
        && among.has_counted_file
        && options.framing.is_none()
        && !options.cursor.is_given()
    {
        as_counted = report_as_counted(&mut input, &summary, out)?;
    }

    let mut participant = Participant::new(source, summary.header, input.moment());
    if !is_database {
        // A file's line shows the epoch in its header, even if that is the placeholder. Such a file
        // may be from any event, so it is not compared with the files of a real epoch.
        participant.epoch = Some(summary.header.epoch());
    }
    Ok(InputReport {
        as_counted,
        is_cursor_unknown,
        snapshot: Some((&summary).into()),
        digest,
        epoch: participant.epoch,
        participant: Some(participant),
        contents: hashed.contents,
        ..InputReport::new(source)
    })
}

/// Reads a checkpoint with a sealed `summary` again, as its node's file. `None` if the summary is
/// counted already, or has no event cursor.
fn report_as_counted(
    input: &mut Input,
    summary: &Summary,
    out: &Output,
) -> Result<Option<Box<InputReport>>> {
    let header = reframed(&summary.header).filter(|header| header.framing() == Framing::Counted);
    let counted = out.meter().stage(input.stage(), |progress| {
        input.summarize_as(header, summary, progress)
    })?;
    let Some(counted) = counted else {
        return Ok(None);
    };

    Ok(Some(Box::new(InputReport {
        snapshot: Some((&counted).into()),
        digest: counted.digest.to_string(),
        ..InputReport::new(&input.source)
    })))
}

/// The digests of one snapshot or database.
struct Hashed {
    summary: Summary,
    /// See [`InputReport::contents`].
    contents: BTreeMap<FormatVersion, ContentDigest>,
}

/// Reads `input` to its end, and computes only the digests that are needed.
fn hash(
    args: &DigestArgs,
    input: &mut Input,
    among: InputContext<'_>,
    hashing: Hashing,
    out: &Output,
) -> Result<Hashed> {
    // Different versions are compared in the oldest one, which takes another digest.
    let version = input.version;
    let later_sources = &args.inputs.sources[among.index + 1..];
    let may_meet_older = among.versions.iter().any(|other| *other < version)
        || later_sources.iter().any(InputPath::is_stream);
    if version > FormatVersion::V1 && may_meet_older {
        let mut hasher = ContentHasher::new();
        let summary = input.scan(hashing, out, |item| hasher.item(&item))?;
        let contents = FormatVersion::ALL
            .iter()
            .filter(|older| **older <= version)
            .map(|older| (*older, hasher.digest_in(*older)))
            .collect();
        return Ok(Hashed { summary, contents });
    }

    let summary = input.summarize(hashing, out)?;
    let contents = BTreeMap::from_iter(summary.content.map(|content| (version, content)));
    Ok(Hashed { summary, contents })
}

/// Warns if a file does not have the framing or the version that the options request.
fn warn_of_ignored_options(args: &DigestArgs, name: &str, summary: &Summary, out: &mut Output) {
    let options = &args.inputs.read.header;

    let framing = summary.header.framing();
    if options
        .framing
        .is_some_and(|requested| requested != framing)
    {
        out.warn(format_args!(
            "{} is a {framing} file: --framing only applies to databases",
            Escaped(name)
        ));
    }

    let version = summary.version;
    if options
        .format_version
        .is_some_and(|requested| requested != version)
    {
        out.warn(format_args!(
            "{} has format version {version}: --format-version only applies to databases",
            Escaped(name)
        ));
    }
}

/// The reports to compare: a file that was given under several names counts once, with a warning.
fn one_per_node<'a>(
    sources: &[InputPath],
    reports: &'a [InputReport],
    out: &mut Output,
) -> Vec<&'a InputReport> {
    // The distinct sources keep their order, so one pass finds their reports.
    let mut distinct = distinct_nodes(sources, out).into_iter().peekable();
    let mut nodes = Vec::new();
    for (source, report) in sources.iter().zip(reports) {
        if distinct.next_if_eq(source).is_some() {
            nodes.push(report);
        }
    }
    nodes
}
