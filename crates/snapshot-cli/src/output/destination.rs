//! Outputs: the options that name them, and writing them. A snapshot is read back before it appears
//! under its name.
//!
//! Outputs are refused before anything is read: an input of the command, a path inside a database,
//! or the extension of another format.

use std::fs::{self, File};
use std::io::{self, IsTerminal as _, Write};
use std::os::fd::AsFd as _;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::builder::{
    BoolValueParser, MapValueParser, PathBufValueParser, TypedValueParser as _, ValueParserFactory,
};
use clap::{ArgAction, Args};
use rustix::fs::{OFlags, fcntl_getfl};
use serde::Serialize;
use snapshot_file::compression::{Foreign, OutputFile, is_named_compressed};
use snapshot_file::filesystem::{is_same_file, real_directory};
use snapshot_file::publish::{Destination as Kind, PublishError, PublishWarning, Replace};
use snapshot_file::{Progress, Unit, read_back};

use crate::error::{CliError, Result};
use crate::interrupt;
use crate::output::{Escaped, Output, WrittenReport, one_line};
use crate::source::{Source, Summary};

#[derive(Clone, Debug)]
pub(crate) struct Destination {
    pub(crate) path: PathBuf,
    /// `None` if the path cannot be an output: `prepare` returns the error.
    pub(crate) kind: Option<Kind>,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct ForceArg {
    /// Overwrite the output if it exists
    #[arg(
        long = "force",
        short = 'f',
        action = ArgAction::SetTrue,
        value_parser = BoolValueParser::new().map(replace_if)
    )]
    pub(crate) replace: Replace,
}

#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct WriteArgs {
    #[command(flatten)]
    pub(crate) force: ForceArg,
    /// Skip reading the output back to verify it
    #[arg(long)]
    pub(crate) no_verify: bool,
}

/// The output of a command that writes one snapshot.
#[derive(Clone, Debug, Args)]
pub(crate) struct OutputArgs {
    /// Output file, compressed if the name ends in .zst; use - for standard output
    #[arg(long, short, value_name = "FILE")]
    pub(crate) output: Destination,
    #[command(flatten)]
    write: WriteArgs,
}

impl OutputArgs {
    /// Writes the snapshot that `write` makes, reads it back, and prints what it is.
    pub(crate) fn write_and_print(
        &self,
        out: &mut Output,
        write: impl FnOnce(&mut dyn Write, &Progress) -> Result<Summary>,
    ) -> Result<()> {
        let written = (self.output).write(self.write, Unit::Bytes, out, |sink, _, progress| {
            write(sink, progress)
        })?;
        let (snapshot, output, proof) = (&written.snapshot, written.output(), written.proof());
        out.line(format_args!("{snapshot}\n{output}; {proof}"))?;
        out.json_result(&written)
    }
}

#[derive(Clone, Debug, Args)]
pub(crate) struct DocumentArgs {
    /// Output file; use - for standard output
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    output: Destination,
    #[command(flatten)]
    force: ForceArg,
}

impl DocumentArgs {
    pub(crate) fn prepare(&self, inputs: &[Source], out: &mut Output) -> Result<()> {
        self.output.prepare(Content::Document, inputs, out)
    }

    /// Writes a document, and prints `content` as JSON or `text`, with the path of the file.
    pub(crate) fn write_and_print(
        &self,
        document: &[u8],
        content: &impl Serialize,
        text: String,
        out: &mut Output,
    ) -> Result<()> {
        self.output.write_whole(document, self.force, out)?;
        let output = self.output.file().map(|path| path.display().to_string());
        out.line(text)?;
        if let Some(output) = &output {
            out.line(format_args!("wrote {}", Escaped(output)))?;
        }
        out.json_result(&DocumentReport { content, output })
    }
}

#[derive(Serialize)]
pub(crate) struct DocumentReport<'a, T> {
    #[serde(flatten)]
    pub(crate) content: &'a T,
    /// `null` for standard output, or if nothing was written.
    pub(crate) output: Option<String>,
}

impl ValueParserFactory for Destination {
    type Parser = MapValueParser<PathBufValueParser, fn(PathBuf) -> Self>;

    fn value_parser() -> Self::Parser {
        PathBufValueParser::new().map(Self::of)
    }
}

pub(crate) const fn replace_if(force: bool) -> Replace {
    if force {
        Replace::Allow
    } else {
        Replace::Refuse
    }
}

impl Destination {
    pub(crate) fn of(path: PathBuf) -> Self {
        let kind = Kind::of(&path).ok();
        Self { path, kind }
    }

    /// The path; `None` for standard output, by whatever name.
    pub(crate) fn file(&self) -> Option<&Path> {
        (self.kind != Some(Kind::Stdout)).then_some(&self.path)
    }

    /// Rejects a terminal, and outputs that would overwrite one of `inputs`, before anything is
    /// read. If the output is standard output, results are printed to standard error from now on.
    pub(crate) fn prepare(
        &self,
        content: Content,
        inputs: &[Source],
        out: &mut Output,
    ) -> Result<()> {
        check_output(&self.path, content, inputs)?;
        if self.file().is_none() {
            let unfit = match content {
                Content::Text | Content::Document => None,
                Content::Page => Some("HTML"),
                _ => Some("binary data"),
            };
            if let Some(what) = unfit.filter(|_| io::stdout().is_terminal()) {
                return Err(CliError::usage(format!(
                    "refusing to write {what} to a terminal: redirect standard output, or name a \
                     file with --output"
                )));
            }
            out.results_to_stderr = true;
        }
        Ok(())
    }

    /// Starts to write a file. From now on, signals remove what is unfinished before they end the
    /// command.
    pub(crate) fn begin(&self, force: ForceArg) -> Result<OutputFile> {
        let file = OutputFile::create(&self.path, force.replace)?;
        // A device or pipe leaves no file to remove, and may block the command: signals end that at
        // once.
        if self.kind != Some(Kind::Special) {
            interrupt::clean_up_on_signals();
        }
        Ok(file)
    }

    /// Writes a small output that is no snapshot.
    pub(crate) fn write_whole(
        &self,
        bytes: &[u8],
        force: ForceArg,
        out: &mut Output,
    ) -> Result<()> {
        if self.file().is_none() {
            return open_stdout()?.write_all(bytes).map_err(CliError::stdout);
        }
        let mut file = self.begin(force)?;
        file.write_all(bytes)?;
        // After a signal, the document may describe a cancelled job.
        interrupt::cancellable_progress().check()?;
        warn_of(&file.commit()?, out);
        Ok(())
    }

    /// Writes the snapshot that `write` makes. A file is read back before it appears under its
    /// name. `write` also gets the file that the bytes end in as they are, if there is one.
    pub(crate) fn write(
        &self,
        args: WriteArgs,
        unit: Unit,
        out: &mut Output,
        write: impl FnOnce(&mut dyn Write, Option<&File>, &Progress) -> Result<Summary>,
    ) -> Result<WrittenReport> {
        let meter = out.meter();
        let Some(path) = self.file() else {
            let mut stdout = open_stdout()?;
            let summary = meter.during("writing", unit, |it| write(&mut stdout, None, it))?;
            // Standard output is neither compressed nor read back.
            return Ok(WrittenReport::new(&summary, None, summary.size, None));
        };
        let mut file = self.begin(args.force)?;
        let uncompressed = file.uncompressed()?;
        let summary = meter.during("writing", unit, |progress| {
            write(&mut file, uncompressed.as_ref(), progress)
        })?;
        let mut file = file.finish()?;
        let bytes = file.written();
        let mut time = None;
        if !args.no_verify && file.is_file() {
            file.sync()?;
            let start = Instant::now();
            let read = |progress: &Progress| read_back(&mut file, &summary, progress);
            let verified = meter.during("verifying", Unit::Bytes, read);
            verified.map_err(|source| CliError::read_back(path, source))?;
            time = Some(start.elapsed());
        }
        let warnings = file.commit()?;
        out.completed(format_args!(
            "{} is complete; only its summary could not be printed",
            path.display()
        ));
        warn_of(&warnings, out);
        Ok(WrittenReport::new(&summary, Some(path), bytes, time))
    }
}

/// Standard output, not through `io::stdout()`, which looks for line ends in every write.
pub(crate) fn open_stdout() -> Result<File> {
    let descriptor = io::stdout().as_fd().try_clone_to_owned();
    let stdout = File::from(descriptor.map_err(CliError::stdout)?);
    // If standard output is closed at the start, Rust opens /dev/null in its place, for reading
    // too: all would be lost.
    let is_readable = fcntl_getfl(&stdout).is_ok_and(|flags| flags.contains(OFlags::RDWR));
    if is_readable && is_same_file(Path::new("/dev/stdout"), Path::new("/dev/null")) {
        return Err(CliError::new(
            "output",
            "standard output is closed: redirect it, or name a file with --output; /dev/null \
             discards the output",
        ));
    }
    Ok(stdout)
}

/// Prints the warnings about outputs that are in place, such as that a directory could not be
/// synced.
pub(crate) fn warn_of(warnings: &[PublishWarning], out: &mut Output) {
    out.warn_all(warnings.iter().map(|it| one_line(it)));
}

/// The content of an output, with which its extension must agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// A snapshot or chunks of one.
    Snapshot,
    /// Rows as text; `dump` checks that the extension is that of their format.
    Text,
    Parquet,
    Page,
    Document,
    /// The metadata of a blob, as storage nodes serve it.
    Metadata,
    InvalidBlobs,
}

const ROW_EXTENSIONS: [&str; 6] = ["csv", "json", "jsonl", "ndjson", "parquet", "tsv"];
const PAGE_EXTENSIONS: [&str; 2] = ["htm", "html"];
/// Extensions of archives, and of compressions that are not written.
const ARCHIVE_EXTENSIONS: [&str; 12] = [
    "tar", "tbz2", "txz", "7z", "rar", "br", "zstd", "lzma", "lzo", "lz", "sz", "z",
];

impl Content {
    const fn what(self) -> &'static str {
        match self {
            Self::Snapshot => "a snapshot",
            Self::Text | Self::Parquet => "an export of rows",
            Self::Page => "an HTML page",
            Self::Document => "a JSON document",
            Self::Metadata => "the metadata of a blob",
            Self::InvalidBlobs => "a list of invalid blobs",
        }
    }

    /// Refuses a path with the extension of other content.
    fn require_extension(self, path: &Path) -> Result<()> {
        let extension = extension(path);
        let is_in = |extensions: &[&str]| extensions.contains(&extension.as_str());
        let (is_rows, is_page) = (is_in(&ROW_EXTENSIONS), is_in(&PAGE_EXTENSIONS));
        let is_other = match self {
            Self::Snapshot | Self::Metadata | Self::InvalidBlobs => is_rows || is_page,
            Self::Document => is_page || is_rows && extension != "json",
            Self::Text | Self::Parquet => is_page,
            Self::Page => is_rows,
        };
        if !is_other && !is_in(&ARCHIVE_EXTENSIONS) {
            return Ok(());
        }
        Err(CliError::usage(format!(
            "{} has the extension {extension}, but the output is {}: choose another name",
            path.display(),
            self.what()
        )))
    }
}

/// The extension of `path` in lower case, or nothing. `.zst` does not count, as it only says that
/// the output is compressed.
pub(crate) fn extension(path: &Path) -> String {
    let inner = if is_named_compressed(path) {
        Path::new(path.file_stem().unwrap_or_default())
    } else {
        path
    };
    let end = inner.extension().and_then(|end| end.to_str());
    end.unwrap_or_default().to_ascii_lowercase()
}

/// Rejects an output that would overwrite one of `inputs` or a database, or whose extension is
/// wrong.
pub(crate) fn check_output(output: &Path, content: Content, inputs: &[Source]) -> Result<Kind> {
    let shown = output.display();
    if let Some(foreign) = Foreign::of_name(output) {
        return Err(CliError::usage(format!(
            "{shown} has the extension of {}, which is not supported: use .zst for Zstandard, or \
             compress the file afterwards",
            foreign.name()
        )));
    }
    content.require_extension(output)?;
    let kind = Kind::of(output).map_err(|error| match error {
        PublishError::Descriptor { .. } | PublishError::NotOpen { .. } => {
            CliError::usage(format!("{error} and use --output -"))
        }
        error => error.into(),
    })?;
    let to_stdout = kind == Kind::Stdout;
    if to_stdout && is_named_compressed(output) {
        return Err(CliError::usage(format!(
            "{shown} is standard output, which is never compressed: use --output - and pipe it to \
             `zstd`"
        )));
    }
    // Standard output may be redirected to an input, too.
    let file = if to_stdout {
        Path::new("/dev/stdout")
    } else {
        output
    };
    if let Some(input) = inputs.iter().find(|input| is_overwritten(input, file)) {
        return Err(would_overwrite(&input.name()));
    }
    if !to_stdout && let Ok(dir) = real_directory(output) {
        require_outside(output, &dir, "--output")?;
    }
    Ok(kind)
}

pub(crate) fn would_overwrite(name: &str) -> CliError {
    CliError::usage(format!(
        "the output would overwrite the input {name}: name another file with --output"
    ))
}

/// Rejects `path`, which was given with `option`, if `dir` is, or is inside, the directory of a
/// database. It is detected by its files, so that neither links nor mounts hide it.
pub(crate) fn require_outside(path: &Path, dir: &Path, option: &'static str) -> Result<()> {
    let Ok(dir) = dir.canonicalize() else {
        // Creating a file in a directory that does not exist fails, and says so.
        return Ok(());
    };
    match dir.ancestors().find(|dir| is_database(dir)) {
        Some(database) => Err(CliError::usage(format!(
            "{} is inside the database directory {}, which must not be modified: choose another \
             path with {option}",
            path.display(),
            database.display()
        ))),
        None => Ok(()),
    }
}

/// As [`require_outside`], for a `path` whose directory need not exist.
pub(crate) fn require_outside_database(path: &Path, option: &'static str) -> Result<()> {
    let mut dirs = path.ancestors().map(|dir| dir.join("."));
    let dir = dirs.find(|it| it.is_dir());
    dir.map_or(Ok(()), |dir| require_outside(path, &dir, option))
}

fn is_database(dir: &Path) -> bool {
    let is_manifest = |entry: fs::DirEntry| {
        let name = entry.file_name();
        name.as_encoded_bytes().starts_with(b"MANIFEST-")
    };
    dir.join("CURRENT").is_file()
        && fs::read_dir(dir).is_ok_and(|entries| entries.flatten().any(is_manifest))
}

/// Whether writing to `output` overwrites `input`. Terminals and sockets can be both, as they keep
/// no content.
pub(crate) fn is_overwritten(input: &Source, output: &Path) -> bool {
    let has_content = fs::metadata(input.path())
        .is_ok_and(|metadata| metadata.is_file() || metadata.file_type().is_fifo());
    has_content && is_same_file(input.path(), output)
}
