//! `compare`: shows which snapshots, checkpoints and fingerprints agree, and where the others
//! differ.
//!
//! `snapshot_tools::compare` finds the differences. This file prints them, with the commands that
//! locate them closer.

use std::fmt::{self, Display, Formatter};
use std::path::Path;

use clap::{Args, ValueHint};
use serde::Serialize;
use snapshot_file::filesystem::is_same_file;
use snapshot_format::{ContentDigest, FormatVersion};
use snapshot_tools::compare::{
    Located, Unsaid, VersionedDifference, VersionedEpoch, Vote, compare_versioned,
};
use snapshot_tools::diff::Cause;
use snapshot_tools::fingerprint::{
    AnyFocus, InputKind, MAX_DOCUMENT, Prefix, VersionedFingerprint,
};
use snapshot_tools::header::HeaderDifference;
use snapshot_tools::side::{Side, Sides};
use snapshot_tools::table::AnyTable;

use crate::cmd::fingerprint::fingerprint_of;
use crate::error::{CliError, Exit, Result, with_exit_codes};
use crate::file_kind::FileKind;
use crate::input::{
    Input, ReadArgs, Source, distinct_nodes, note_not_compared, open_each, require_whole,
};
use crate::output::{Escaped, Output, UnreadableInput, counted, joined, quoted};

pub(crate) const HELP: &str = with_exit_codes!(
    "Inputs can be any mix of fingerprints, snapshot files and checkpoints. All rows are compared, \
     and ",
    "so are the header fields that both sides have. A file that is named twice, through a link, or \
     with its own fingerprint counts as one node. ",
    "If fingerprints cover only a range of keys, other inputs are ",
    "compared in that range. Run the suggested commands and repeat until one key remains; if you \
     have both ",
    "snapshots, `diff` shows all differing rows at once.\n",
    "\n",
    "Format version 2 adds the table invalid_blobs. Databases are read in the newest version among \
     the ",
    "inputs. If the versions differ, invalid_blobs is not compared, and the exit code is 1.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot compare node-a.json node-b.json node-c.json\n",
    "  blob-snapshot compare snapshot_epoch_11.bin checkpoint_epoch_11 node-b.json\n",
    "  blob-snapshot compare node-*.json --json | jq .next"
);

#[derive(Debug, Args)]
pub(crate) struct CompareArgs {
    /// Fingerprints, snapshot files, checkpoints, or databases of stopped nodes; use - for standard
    /// input
    #[arg(required = true, num_args = 2.., value_name = "PATH", value_hint = ValueHint::AnyPath)]
    sources: Vec<Source>,
    /// Accept a single chunk of a split snapshot
    #[arg(long)]
    chunk: bool,
    #[command(flatten)]
    read: ReadArgs,
}

#[derive(Debug, Serialize)]
struct CompareReport {
    agree: bool,
    inputs: Vec<InputReport>,
    unusable: Vec<UnreadableInput>,
    epochs: Vec<VersionedEpoch>,
    #[serde(flatten)]
    commands: NextCommands,
}

#[derive(Debug, Serialize)]
struct InputReport {
    path: String,
    /// The name of the snapshot or database that the fingerprint was taken of.
    of: String,
    kind: InputKind,
    rows: u64,
    content: ContentDigest,
    #[serde(skip_serializing_if = "is_version_1")]
    version: FormatVersion,
    /// Whether the input was given as a fingerprint, so that its snapshot may be on another
    /// machine.
    #[serde(skip)]
    is_document: bool,
}

impl InputReport {
    fn is_fingerprint_of(&self, other: &Self) -> bool {
        // A relative path may start in this directory, or in the fingerprint's.
        let paths = [
            self.of.clone().into(),
            Path::new(&self.path).with_file_name(&self.of),
        ];
        let is_named = paths.iter().any(|it| is_same_file(it, other.path.as_ref()));
        self.is_document && !other.is_document && self.content == other.content && is_named
    }
}

fn is_version_1(version: &FormatVersion) -> bool {
    *version == FormatVersion::V1
}

/// The commands to run next, ready to be pasted into a shell. They locate the differences.
#[derive(Debug, Default, Serialize)]
struct NextCommands {
    /// All commands that read a snapshot.
    next: Vec<String>,
    /// If both snapshots are here: commands that list all rows that differ.
    #[serde(skip)]
    diffs: Vec<String>,
    /// Otherwise: commands that take a fingerprint of the first range that differs, each on the
    /// node with the snapshot.
    #[serde(skip)]
    fingerprints: Vec<String>,
    #[serde(skip)]
    compares: Vec<String>,
}

enum OpenedInput {
    Fingerprint(Box<VersionedFingerprint>),
    Snapshot(Input),
}

pub(crate) fn run(args: &CompareArgs, out: &mut Output) -> Result<()> {
    args.read.check(&args.sources, out)?;
    let sources = distinct_nodes(&args.sources, out);
    let version = |opened: &OpenedInput| match opened {
        OpenedInput::Fingerprint(fingerprint) => fingerprint.version(),
        OpenedInput::Snapshot(input) => input.version,
    };
    let open = |source: &Source, like| open(args.read.open_like(source, like, out)?);
    let opened = open_each(&sources, open, version);
    let focus = common_focus(&opened);
    let (mut inputs, mut fingerprints, mut unusable) = (Vec::new(), Vec::new(), Vec::new());
    for (source, opened) in sources.iter().zip(opened) {
        let is_document = matches!(opened, Ok(OpenedInput::Fingerprint(_)));
        let fingerprint = opened.and_then(|opened| match opened {
            OpenedInput::Fingerprint(fingerprint) => Ok(*fingerprint),
            OpenedInput::Snapshot(mut input) => {
                let (fingerprint, summary) = fingerprint_of(&mut input, focus, out)?;
                if !args.chunk {
                    require_whole(&summary.header, &source.name())?;
                }
                Ok(fingerprint)
            }
        });
        match fingerprint {
            Ok(fingerprint) => {
                inputs.push(InputReport {
                    path: source.name(),
                    of: fingerprint.input.clone(),
                    kind: fingerprint.kind,
                    rows: fingerprint.rows(),
                    content: fingerprint.content,
                    version: fingerprint.version(),
                    is_document,
                });
                fingerprints.push(fingerprint);
            }
            Err(error) => unusable.push(UnreadableInput {
                path: source.name(),
                error: out.failed(&error),
            }),
        }
    }
    for index in (0..inputs.len()).rev() {
        if let Some(own) = inputs.iter().find(|it| inputs[index].is_fingerprint_of(it)) {
            out.warn(format_args!(
                "{} has the path and rows of {}, so both count as one node; if it is from another \
                 node, pass a copy of your snapshot with another name",
                Escaped(&inputs[index].path),
                Escaped(&own.path)
            ));
            inputs.remove(index);
            fingerprints.remove(index);
        }
    }
    let epochs = compare_versioned(&fingerprints);
    for Unsaid { input, fields } in epochs.iter().flat_map(|of| &of.unsaid) {
        note_not_compared(&inputs[*input].path, fields, out);
    }
    out.check(epochs.len() <= 1 && epochs.iter().all(VersionedEpoch::agree));
    out.result(&CompareReport {
        agree: out.exit == Exit::Ok,
        commands: NextCommands::new(&epochs, &inputs),
        inputs,
        unusable,
        epochs,
    })
}

fn open(input: Input) -> Result<OpenedInput> {
    if !input.is_json {
        return Ok(OpenedInput::Snapshot(input));
    }
    let (name, path) = (input.source.name(), input.source.path().to_path_buf());
    let unusable = |error: crate::error::Cause| {
        (CliError::new("fingerprint", error).context(&name)).expecting(&path, FileKind::Fingerprint)
    };
    let text = input.text(MAX_DOCUMENT, FileKind::Fingerprint);
    let text = text.map_err(|error| unusable(error.into()))?;
    let fingerprint = VersionedFingerprint::parse(&text).map_err(|error| unusable(error.into()))?;
    Ok(OpenedInput::Fingerprint(Box::new(fingerprint)))
}

/// The range of keys to take fingerprints of: that of the given ones, if these are all of one
/// range.
fn common_focus(opened: &[Result<OpenedInput>]) -> AnyFocus {
    let mut ranges = opened.iter().filter_map(|opened| match opened {
        Ok(OpenedInput::Fingerprint(print)) => print.focus(),
        _ => None,
    });
    ranges
        .next()
        .filter(|first| ranges.all(|range| range == *first))
}

/// The name of the file for the closer fingerprint of an input that the `n`th suggested `compare`
/// reads: `a.json` is followed by `a.2.json`, for the second `compare` by `a.3.json`, and
/// `a.2.json` by `a.3.json`.
fn next_document(inputs: &[InputReport], index: usize, n: usize) -> String {
    let file_name = |index: usize| {
        let mut parts = inputs[index].path.rsplit('/');
        let name = parts.find(|part| !part.is_empty());
        name.filter(|name| *name != "-").unwrap_or("stdin")
    };
    let name = file_name(index);
    let without_extension = name.strip_suffix(".json").or(name.strip_suffix(".bin"));
    let stem = without_extension.unwrap_or(name);
    let parts = stem.rsplit_once('.');
    let numbered = parts.and_then(|(stem, number)| Some((stem, number.parse().ok()?)));
    let (stem, number): (&str, usize) = numbered.unwrap_or((stem, 1));
    let number = number.saturating_add(n);
    // Inputs in different directories can have the same file name; their fingerprints must not
    // overwrite each other.
    if (0..index).any(|other| file_name(other) == name) {
        return format!("{stem}-{}.{number}.json", index + 1);
    }
    format!("{stem}.{number}.json")
}

impl NextCommands {
    fn new(epochs: &[VersionedEpoch], inputs: &[InputReport]) -> Self {
        let mut commands = Self::default();
        let votes = epochs
            .iter()
            .flat_map(|of| [&of.vote].into_iter().chain(&of.marks));
        let groups = votes.flat_map(|vote| &vote.groups);
        // A database does not record its version.
        let option = |index: usize| match (inputs[index].kind, inputs[index].version) {
            (InputKind::Database, FormatVersion::V2) => " --format-version 2",
            _ => "",
        };
        for table in groups.flat_map(|group| &group.tables) {
            let pair = [table.inputs.a, table.inputs.b];
            let snapshots = pair.map(|input| quoted(&inputs[input].of));
            if pair.iter().all(|input| !inputs[*input].is_document) {
                let (paths, option) = (snapshots.join(" "), option(pair[0]).max(option(pair[1])));
                let command = format!("blob-snapshot diff {paths}{option}");
                push_new(&mut commands.next, &command);
                push_new(&mut commands.diffs, &command);
            } else if let Some(prefix) = table.located.next() {
                let mut range = format!("--table {}", table.table);
                match prefix.as_key() {
                    Some(key) if table.table == AnyTable::Marks => {
                        range.push_str(&format!(" --prefix={}", table.table.id(key)));
                    }
                    _ if prefix == Prefix::EMPTY => {}
                    _ => range.push_str(&format!(" --prefix {prefix}")),
                }
                let n = commands.compares.len() + 1;
                let files = pair.map(|input| quoted(&next_document(inputs, input, n)));
                for ((snapshot, file), option) in snapshots.iter().zip(&files).zip(pair.map(option))
                {
                    let command = format!("blob-snapshot fingerprint {snapshot}{option} {range}");
                    push_new(&mut commands.next, &command);
                    push_new(&mut commands.fingerprints, &format!("{command} > {file}"));
                }
                let command = format!("blob-snapshot compare {}", files.join(" "));
                commands.compares.push(command);
            }
        }
        commands
    }
}

fn push_new(commands: &mut Vec<String>, command: &str) {
    if !commands.iter().any(|other| other == command) {
        commands.push(command.to_owned());
    }
}

impl Display for CompareReport {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.epochs.len() > 1 {
            writeln!(
                f,
                "the inputs are from different epochs, so their rows are expected to differ; only \
                 inputs of the same epoch are compared"
            )?;
        }
        for of_epoch in &self.epochs {
            self.write_epoch(of_epoch, f)?;
        }
        let lists = [
            ("next:", &self.commands.diffs),
            (
                "next, run each command on the node that has the snapshot:",
                &self.commands.fingerprints,
            ),
            (
                "then collect the files in one directory and run:",
                &self.commands.compares,
            ),
        ];
        for (head, commands) in lists.iter().filter(|(_, commands)| !commands.is_empty()) {
            writeln!(f, "{head}\n  {}", commands.join("\n  "))?;
        }
        Ok(())
    }
}

impl CompareReport {
    fn name(&self, index: usize) -> Escaped<&str> {
        Escaped(&self.inputs[index].path)
    }

    fn write_epoch(&self, of_epoch: &VersionedEpoch, f: &mut Formatter<'_>) -> fmt::Result {
        let epoch = of_epoch.epoch.map(|epoch| epoch.to_string());
        write!(f, "epoch {}: ", epoch.as_deref().unwrap_or("unknown"))?;
        let members = of_epoch.vote.groups.iter().flat_map(|group| &group.members);
        if of_epoch.versions_differ {
            let of = |version| {
                let has_it = |input: &&usize| self.inputs[**input].version == version;
                let inputs = members.clone().filter(has_it);
                joined(inputs.map(|input| self.name(*input)), ", ")
            };
            let (a, b) = (&*of(FormatVersion::V1), &*of(FormatVersion::V2));
            let cause = Cause::DifferentVersions { side: Side::A };
            writeln!(f, "{}", cause.named(&Sides { a, b }))?;
            f.write_str("without the invalid blobs: ")?;
            self.write_vote(&of_epoch.vote, "tables", f)?;
        } else {
            self.write_vote(&of_epoch.vote, "rows", f)?;
        }
        if let Some(marks) = &of_epoch.marks {
            f.write_str("version 2 inputs of the largest group: ")?;
            self.write_vote(marks, "marks", f)?;
        }
        let reference = self.name(of_epoch.vote.groups[0].members[0]);
        for outlier in &of_epoch.headers {
            let name = self.name(outlier.input);
            for HeaderDifference { field, a, b } in &outlier.fields {
                writeln!(f, "  header: {field} is {a} in {reference}, {b} in {name}")?;
            }
        }
        Ok(())
    }

    fn write_vote(&self, vote: &Vote, what: &str, f: &mut Formatter<'_>) -> fmt::Result {
        let groups = &vote.groups;
        let members: usize = groups.iter().map(|group| group.members.len()).sum();
        let Some((first, others)) = groups.split_first() else {
            return Ok(());
        };
        let agree = first.members.len();
        match (others, vote.has_majority) {
            ([], _) if members == 1 => writeln!(f, "one input, nothing to compare it with")?,
            ([], _) => writeln!(f, "all {members} inputs have the same {what}")?,
            (_, true) => writeln!(
                f,
                "{agree} of {members} inputs have the same {what}, the others differ"
            )?,
            (_, false) => writeln!(f, "{members} inputs differ, with no majority")?,
        }
        for (index, group) in groups.iter().enumerate() {
            let role = match (index, vote.has_majority, others.is_empty()) {
                (0, _, true) | (0, true, _) => "agree",
                (0, ..) => "first",
                _ => "differ",
            };
            let names = joined(group.members.iter().map(|it| self.name(*it)), ", ");
            writeln!(f, "  {role:6}  content {}  {names}", group.content)?;
        }
        let reference = self.name(first.members[0]);
        for group in others {
            let name = self.name(group.members[0]);
            writeln!(f, "{name} compared with {reference}:")?;
            for table in &group.tables {
                write_table(table, f)?;
                let (a, b) = (&*reference.to_string(), &*name.to_string());
                for cause in causes_of_marks(table).filter(|_| vote.has_majority) {
                    writeln!(f, "  likely cause: {}", cause.named(&Sides { a, b }))?;
                }
            }
        }
        Ok(())
    }
}

/// Why a group's marks differ from the majority's. Where keys are not listed, only the difference
/// in numbers is known.
fn causes_of_marks(table: &VersionedDifference) -> impl Iterator<Item = Cause> {
    let (rows, extra) = match (&table.located, table.rows) {
        (Located::Keys { only, .. }, _) => (only.a.len() as u64, only.b.len() as u64),
        (_, Sides { a, b }) => (a.saturating_sub(b), b.saturating_sub(a)),
    };
    let (side, epoch) = (Side::B, None);
    let wrong = Cause::WrongMarks { side, rows: extra };
    let missing = Cause::MarksMissing { side, rows, epoch };
    let causes = [wrong, missing].into_iter();
    causes.filter(|cause| table.table == AnyTable::Marks && cause.rows() > 0)
}

/// Writes where a table differs between two groups, and the keys or fields if they are known.
fn write_table(table: &VersionedDifference, f: &mut Formatter<'_>) -> fmt::Result {
    let rows = match table.rows {
        Sides { a, b } if a == b => format!("{} each", counted(a, "row")),
        Sides { a, b } => format!("{} instead of {a}", counted(b, "row")),
    };
    writeln!(f, "  {} differs ({rows}){}", table.table, place(table))?;
    match &table.located {
        Located::Keys { only, differ } => {
            let kinds = [
                ("only in the first", &only.a),
                ("only in the other", &only.b),
                ("differs", differ),
            ];
            for (what, keys) in kinds {
                for key in keys {
                    writeln!(f, "    {}  {what}", table.table.id(*key))?;
                }
            }
        }
        Located::Row { key, fields } => {
            writeln!(f, "    {}  {}", table.table.id(*key), joined(fields, ", "))?;
        }
        _ => {}
    }
    Ok(())
}

const MAX_RANGES: usize = 8;

fn place(table: &VersionedDifference) -> String {
    let keys = match table.table {
        AnyTable::Marks => "blob IDs that, in hex,",
        _ => "keys that",
    };
    match &table.located {
        Located::Ranges { differing, .. } if differing.is_empty() => {
            ", but the fingerprints cannot locate the difference (a hash collision or a forged \
             fingerprint): use `diff`"
                .to_owned()
        }
        Located::Ranges { differing, .. } => {
            let listed = differing.iter().take(MAX_RANGES);
            let ranges = listed.map(|range| match range.rows {
                Sides { a, b } if a == b => format!("{} ({})", range.prefix, counted(a, "row")),
                Sides { a, b } => {
                    format!("{} ({} instead of {a})", range.prefix, counted(b, "row"))
                }
            });
            let ranges = joined(ranges, ", ");
            let more = match differing.len().saturating_sub(MAX_RANGES) {
                0 => String::new(),
                more => format!(" and {}", counted(more as u64, "more range")),
            };
            format!(", in {keys} begin with {ranges}{more}")
        }
        Located::Keys { .. } => ", in these rows:".to_owned(),
        Located::Row { .. } => ", in this row:".to_owned(),
        Located::Elsewhere { prefix } => format!(", but not in {keys} begin with {prefix}"),
        Located::Unknown => ", but these fingerprints cover different keys".to_owned(),
    }
}
