//! `digest`: prints the digests of snapshots and checkpoints, and compares them.

use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use serde::Serialize;
use serde_json::json;
use snapshot_file::Hashing;
use snapshot_format::{ContentDigest, ContentHasher, Epoch, FormatVersion};
use snapshot_tools::groups::{by_epoch, by_key, largest_first};
use snapshot_tools::header::{HeaderFacts, Origin};

use crate::error::{CliError, Exit, Result, with_exit_codes};
use crate::input::{
    ASSUMED_VERSION, ExpectArgs, InputsArgs, ListReport, Source, distinct_nodes,
    epoch_of_checkpoint, known_version, read_if_list, require_whole,
};
use crate::output::{Escaped, Output, SnapshotReport, joined};

pub(crate) const HELP: &str = with_exit_codes!(
    "Each line is the content digest, the file digest, the epoch and the path, separated by two \
     spaces; \"-\" ",
    "means that the value is unknown for a database. The content digest covers only the rows: it \
     is the same for a checkpoint ",
    "and for files of either framing, with or without an event cursor. Exit code 1 means that rows \
     or epochs ",
    "differ.\n",
    "\n",
    "The content digest also depends on the format version. A database gets the version of the \
     files that it is ",
    "compared with. Inputs of different versions never agree, but their three common tables are \
     compared.\n",
    "\n",
    "With --files, each line is a file digest and the path, and only files of the same framing and \
     epoch are ",
    "compared. For a database, that is the file that `create` would write with the same options.\n",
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
    "  blob-snapshot digest --files epoch_11.bin --expect-digest 0123456789abcdef\n",
    "  blob-snapshot join epoch_11.chunk-*.bin --output - | blob-snapshot digest -"
);

#[derive(Debug, Args)]
pub(crate) struct DigestArgs {
    /// Print and compare file digests instead of content digests
    #[arg(long, conflicts_with = "expect_content")]
    files: bool,
    #[command(flatten)]
    expect: ExpectArgs,
    /// Accept a single chunk of a split snapshot
    #[arg(long)]
    chunk: bool,
    #[command(flatten)]
    inputs: InputsArgs,
}

#[derive(Debug, Default, Serialize)]
struct InputReport {
    path: String,
    kind: &'static str,
    #[serde(skip)]
    is_database: bool,
    /// `null` if the input is a list of invalid blobs, or cannot be used.
    #[serde(flatten)]
    snapshot: Option<SnapshotReport>,
    #[serde(skip_serializing_if = "Option::is_none")]
    invalid_blobs: Option<ListReport>,
    error: Option<String>,
    /// The digest that is printed first, and compared.
    #[serde(skip)]
    digest: String,
    /// `None` for a database if neither its name nor an option has the epoch.
    #[serde(skip)]
    epoch: Option<Epoch>,
    /// The content digest in version 1, which covers the three tables; `None` if all inputs have
    /// version 2.
    #[serde(skip)]
    tables: Option<ContentDigest>,
}

pub(crate) fn run(args: &DigestArgs, out: &mut Output) -> Result<()> {
    let sources = &args.inputs.sources;
    args.inputs.read.check(sources, out)?;
    let mut like = sources.iter().filter_map(known_version).max();
    // A stream shows its version only when it is read, so databases wait for streams.
    let has_stream = sources.iter().any(Source::is_stream);
    let mut sorted: Vec<_> = sources.iter().enumerate().collect();
    sorted.sort_by_key(|(_, source)| has_stream && matches!(source, Source::Database(_)));
    let (mut waiting, mut inputs, mut differences) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (index, source) in sorted {
        let mut input = InputReport {
            path: source.name(),
            kind: source.kind(),
            is_database: matches!(source, Source::Database(_)),
            ..InputReport::default()
        };
        match args.read(source, like, &mut input, out) {
            Ok(from_expected) => differences.extend(from_expected),
            Err(error) => input.error = Some(out.failed(&error)),
        }
        like = like.max(input.version());
        waiting.insert(index, input);
        // Lines are printed in the order of the arguments.
        while let Some(input) = waiting.remove(&inputs.len()) {
            if input.error.is_none() {
                out.line(args.line(&input))?;
            }
            inputs.push(input);
        }
    }
    let mut nodes = distinct_nodes(sources, out).into_iter().peekable();
    let mut distinct = Vec::new();
    for (source, input) in sources.iter().zip(&inputs) {
        distinct.extend(nodes.next_if_eq(source).map(|_| input));
    }
    differences.extend(args.compare(&distinct, out));
    out.unexpected(&differences);
    let agree = out.exit == Exit::Ok;
    out.json_result(&json!({ "agree": agree, "inputs": inputs }))
}

impl InputReport {
    fn version(&self) -> Option<FormatVersion> {
        self.snapshot.map(|snapshot| snapshot.version)
    }
}

impl DigestArgs {
    /// Whether an input other than `source` may have version 1.
    fn may_mix_versions(&self, source: &Source) -> bool {
        let mut others = self.inputs.sources.iter().filter(|other| *other != source);
        others.any(|other| match other {
            Source::Database(_) => {
                self.inputs.read.header.format_version == Some(FormatVersion::V1)
            }
            _ => known_version(other) != Some(FormatVersion::V2),
        })
    }

    /// Reads `source` to its end, and adds what it is to `input`. Returns how it differs from what
    /// is expected.
    fn read(
        &self,
        source: &Source,
        like: Option<FormatVersion>,
        input: &mut InputReport,
        out: &mut Output,
    ) -> Result<Vec<CliError>> {
        if let Some(list) = read_if_list(source)? {
            input.digest = list.digest().to_string();
            input.epoch = Some(list.epoch());
            input.invalid_blobs = Some((&list).into());
            return Ok(self.expect.list_differences(&input.path, &list));
        }
        let read = &self.inputs.read;
        let mut opened = read.open_like(source, like, out)?;
        let hashing = if self.files && self.expect.expect_content.is_none() {
            Hashing::File
        } else {
            Hashing::FileAndContent
        };
        let mut summary = if opened.version.has_marks() && self.may_mix_versions(source) {
            let mut tables = ContentHasher::new();
            let summary = opened.scan(hashing, out, |item| {
                item.event().iter().for_each(|event| tables.event(event));
            })?;
            input.tables = Some(tables.finish());
            summary
        } else {
            let summary = opened.summarize(hashing, out)?;
            input.tables = summary.content.filter(|_| !summary.version.has_marks());
            summary
        };
        if !self.chunk {
            require_whole(&summary.header, &input.path)?;
        }
        let framing = summary.header.framing();
        if (read.header.framing).is_some_and(|requested| requested != framing) {
            out.warn(format_args!(
                "{} is a {framing} file: --framing only applies to databases",
                Escaped(&input.path)
            ));
        }
        let requested = read.header.format_version;
        if requested.is_some_and(|it| it != summary.version) {
            out.warn(format_args!(
                "{} has format version {}: --format-version only applies to databases",
                Escaped(&input.path),
                summary.version
            ));
        }
        // A database has no file digest of its own: the expected one can be that of any file made
        // from it.
        let without_cursor = (self.expect).match_without_cursor(&mut opened, &summary, out)?;
        let origin = opened.origin();
        if let (Origin::Assumed, Some(without_cursor)) = (origin, without_cursor) {
            summary = without_cursor;
        }
        input.digest = match summary.content {
            Some(content) if !self.files => content.to_string(),
            _ => summary.digest.to_string(),
        };
        input.epoch = HeaderFacts::new(&summary.header, origin).epoch();
        input.snapshot = Some((&summary).into());
        let differences = self.expect.differences(&input.path, &summary);
        if let (Source::Database(path), None) = (source, like.or(requested))
            && (epoch_of_checkpoint(path).is_none() || !differences.is_empty())
        {
            out.note(ASSUMED_VERSION);
        }
        Ok(differences)
    }

    fn line(&self, input: &InputReport) -> String {
        let (digest, name) = (&input.digest, Escaped(&input.path));
        if self.files {
            return format!("{digest}  {name}");
        }
        let file = match &input.snapshot {
            Some(snapshot) if !input.is_database => snapshot.digest.to_string(),
            _ => "-".to_owned(),
        };
        let epoch = input.epoch.map_or("-".to_owned(), |it| it.to_string());
        format!("{digest}  {file}  {epoch}  {name}")
    }

    fn compare(&self, inputs: &[&InputReport], out: &mut Output) -> Vec<CliError> {
        let inputs = inputs.iter().copied();
        let lists = inputs.clone().filter(|it| it.invalid_blobs.is_some());
        let epochs = by_epoch(lists, |list| list.epoch).into_iter();
        let lists_differ = epochs.filter_map(|epoch| {
            let what = format!("the lists of invalid blobs{} differ", of_epoch(epoch.key));
            disagreement(epoch.members, |list| list.digest.clone(), &what)
        });
        let snapshots = Vec::from_iter(inputs.filter(|it| it.snapshot.is_some()));
        let rows_differ = if self.files {
            compare_files(&snapshots, out)
        } else {
            compare_rows(&snapshots, out)
        };
        lists_differ.chain(rows_differ).collect()
    }
}

fn of_epoch(epoch: Option<Epoch>) -> String {
    epoch.map_or_else(String::new, |epoch| format!(" of epoch {epoch}"))
}

fn compare_rows(snapshots: &[&InputReport], out: &mut Output) -> Vec<CliError> {
    let known = snapshots.iter().filter(|snapshot| snapshot.epoch.is_some());
    let epochs = disagreement(
        known.copied(),
        |snapshot| format!("epoch {}", snapshot.epoch.unwrap_or_default()),
        "the epochs differ, and rows are compared only within an epoch",
    );
    let mut reasons = Vec::from_iter(epochs);
    for epoch in by_epoch(snapshots.iter().copied(), |it| it.epoch) {
        let chunks = by_key(epoch.members, |it| it.snapshot.map(|it| it.header.chunk()));
        if chunks.len() > 1 {
            out.warn(
                "a chunk is compared only with the same chunk of other nodes; to compare complete \
                 snapshots, run `blob-snapshot join` first",
            );
        }
        for chunk in chunks {
            let epoch = of_epoch(epoch.key);
            reasons.extend(compare_versions(&chunk.members, &epoch));
            for version in by_key(chunk.members, |it| it.version()) {
                let counts = differing_counts(&version.members)
                    .unwrap_or_else(|| "the same number in each table".to_owned());
                let what =
                    format!("the rows{epoch} differ ({counts}); `blob-snapshot diff` shows which");
                reasons.extend(disagreement(version.members, |it| it.digest.clone(), &what));
            }
        }
    }
    reasons
}

/// Reports snapshots of one epoch that have different format versions, and whether their three
/// tables are equal.
fn compare_versions(snapshots: &[&InputReport], epoch: &str) -> Option<CliError> {
    let tables = if by_key(snapshots, |it| it.tables).len() == 1 {
        "the three tables that both versions have are equal; upgrade the older node, or check the \
         nodes' activation epochs"
    } else {
        "the three tables that both versions have are not equal either; `blob-snapshot diff` shows \
         where"
    };
    disagreement(
        snapshots.iter().copied(),
        |it| format!("version {}", it.version().unwrap_or_default()),
        &format!("the format versions{epoch} differ, and {tables}"),
    )
}

fn compare_files(snapshots: &[&InputReport], out: &mut Output) -> Vec<CliError> {
    let kinds = by_key(snapshots.iter().copied(), |file| {
        file.snapshot
            .map(|it| (it.framing, it.epoch, it.header.chunk()))
    });
    if kinds.len() > 1 {
        out.warn("only files of the same framing and epoch are compared");
    }
    let differ = kinds.into_iter().filter_map(|kind| {
        let (framing, epoch, _) = kind.key?;
        let versions = by_key(&kind.members, |file| file.version());
        let headers = by_key(&kind.members, |file| file.snapshot.map(|it| it.header));
        let how: &str = match differing_counts(&kind.members) {
            _ if versions.len() > 1 => {
                "in their format versions: omit --files to compare the three tables"
            }
            Some(counts) => &format!("in the number of rows ({counts})"),
            None if headers.len() > 1 => {
                "in their headers (event cursor or previous blob ID), and possibly in their rows: \
                 omit --files to compare rows"
            }
            None => "in the values of their rows",
        };
        let what = format!("{framing} snapshots of epoch {epoch} differ {how}");
        disagreement(kind.members, |it| it.digest.clone(), &what)
    });
    differ.collect()
}

/// Checks that all inputs have the same `value`. If they differ, the result is `what`, and a line
/// for each value with the inputs that have it, the most frequent value first.
fn disagreement<'a>(
    inputs: impl IntoIterator<Item = &'a InputReport>,
    value: impl Fn(&InputReport) -> String,
    what: &str,
) -> Option<CliError> {
    let mut groups = by_key(inputs, |input| value(input));
    if groups.len() < 2 {
        return None;
    }
    largest_first(&mut groups);
    let mut message = what.to_owned();
    for group in groups {
        let names = joined(group.members.iter().map(|it| Escaped(&it.path)), ", ");
        message.push_str(&format!("\n  {}: {names}", group.key));
    }
    Some(CliError::unexpected(message))
}

fn differing_counts(snapshots: &[&InputReport]) -> Option<String> {
    let snapshots = snapshots.iter().filter_map(|it| it.snapshot.as_ref());
    let counts = snapshots.flat_map(|it| it.counts.named());
    let mut tables = Vec::new();
    for table in by_key(counts, |(table, _)| *table) {
        let seen = BTreeSet::from_iter(table.members.iter().map(|(_, rows)| rows));
        if seen.len() > 1 {
            tables.push(format!("{}: {}", table.key, joined(seen, " or ")));
        }
    }
    (!tables.is_empty()).then(|| tables.join("; "))
}
