//! Defines the `--output` and `--force` options, and writes to the file or stream that they select.
//!
//! A command calls [`OutputPath::prepare`] before it reads anything, and one of the `write` methods
//! afterwards. Files are written atomically: they get their final name only when they are complete.
//! A snapshot is read back and verified before that. The `out` parameters are only for printing
//! messages and results.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write};
use std::os::fd::AsFd as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::builder::{
    BoolValueParser, MapValueParser, PathBufValueParser, TypedValueParser as _, ValueParserFactory,
};
use clap::{ArgAction, Args};
use rustix::fs::{OFlags, fcntl_getfl};
use serde::Serialize;
use snapshot_file::compression::OutputFile;
use snapshot_file::filesystem::is_same_file;
use snapshot_file::publish::{AtomicFile, Destination, PublishWarning, Replace};
use snapshot_file::{Progress, Unit, read_back};

use super::checks::{Content, check_output};
use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, FailureKind, Result};
use crate::interrupt;
use crate::output::{Escaped, Output, WrittenReport, one_line};
use crate::source::{InputPath, Summary};

/// The value of `--output`.
#[derive(Clone, Debug)]
pub(crate) struct OutputPath {
    pub(crate) path: PathBuf,
    /// `None` if the path cannot be an output: `prepare` returns the error.
    pub(crate) kind: Option<Destination>,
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
    #[arg(in_short_help())]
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
    #[arg(short_help = "Output file, compressed if the name ends in .zst")]
    output: OutputPath,
    #[command(flatten)]
    write: WriteArgs,
}

impl OutputArgs {
    pub(crate) fn prepare(&self, inputs: &[InputPath], out: &mut Output) -> Result<()> {
        self.output
            .prepare(Content::Snapshot, self.write.force, inputs, out)
    }

    /// Writes the snapshot that `encode` produces, reads it back, and prints its summary.
    pub(crate) fn write_and_print(
        &self,
        out: &mut Output,
        encode: impl FnOnce(&mut dyn Write, &Progress) -> Result<Summary>,
    ) -> Result<()> {
        let written =
            self.output
                .write(self.write, Unit::Bytes, out, |sink, _file, progress| {
                    encode(sink, progress)
                })?;

        let snapshot = &written.snapshot;
        let output = written.output();
        let verification = written.verification_text();
        out.line(format_args!("{snapshot}\n{output}; {verification}"))?;
        out.json_result(&written)
    }
}

// The output of a command that writes one small JSON document, such as a certificate.
#[derive(Clone, Debug, Args)]
pub(crate) struct DocumentArgs {
    /// Output file; use - for standard output
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    #[arg(short_help = "Output file")]
    output: OutputPath,
    #[command(flatten)]
    force: ForceArg,
}

impl DocumentArgs {
    pub(crate) fn prepare(&self, inputs: &[InputPath], out: &mut Output) -> Result<()> {
        self.output
            .prepare(Content::Document, self.force, inputs, out)
    }

    /// Writes `document` to the output. Then prints the command's result, which is `text`, or
    /// `content` with `--json`, followed by the path of the file.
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

/// The JSON result of a command that writes a document.
#[derive(Serialize)]
pub(crate) struct DocumentReport<'a, T> {
    #[serde(flatten)]
    pub(crate) content: &'a T,
    /// `null` for standard output, or if nothing was written.
    pub(crate) output: Option<String>,
}

impl ValueParserFactory for OutputPath {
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

impl OutputPath {
    pub(crate) fn of(path: PathBuf) -> Self {
        let kind = Destination::of(&path).ok();
        Self { path, kind }
    }

    /// The path, or `None` if it names standard output, as `-` and `/dev/stdout` do.
    pub(crate) fn file(&self) -> Option<&Path> {
        match self.kind {
            Some(Destination::Stdout) => None,
            _ => Some(&self.path),
        }
    }

    /// Checks that the output is suitable for `content`, would not overwrite one of `inputs`, and
    /// can be created. If it is standard output, results are printed to standard error from now on.
    pub(crate) fn prepare(
        &self,
        content: Content,
        force: ForceArg,
        inputs: &[InputPath],
        out: &mut Output,
    ) -> Result<()> {
        check_output(&self.path, content, inputs)?;
        if self.file().is_none() {
            require_no_terminal(content)?;
            out.results_to_stderr = true;
        }
        self.require_creatable(force.replace)
    }

    /// Fails if the file exists and must not be replaced, or if its directory accepts no new file.
    pub(crate) fn require_creatable(&self, replace: Replace) -> Result<()> {
        // A pipe is not opened, because closing it again would end its reader's input.
        if matches!(self.kind, Some(Destination::File | Destination::New)) {
            // Dropping the unfinished file removes it.
            AtomicFile::create(&self.path, replace)?;
        }
        Ok(())
    }

    /// Starts to write a file. From now on, the command removes the unfinished file before a signal
    /// ends it.
    pub(crate) fn begin(&self, force: ForceArg) -> Result<OutputFile> {
        let file = OutputFile::create(&self.path, force.replace)?;
        // A device or pipe leaves no file to remove, and a write to it may block. So a signal
        // should still end the command at once.
        if self.kind != Some(Destination::Special) {
            interrupt::clean_up_on_signals();
        }
        Ok(file)
    }

    /// Writes a small output that is not a snapshot.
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
        // Do not commit the file after a signal: `bytes` may be the result of a cancelled job.
        interrupt::cancellable_progress().check()?;
        warn_of(&file.commit()?, out);
        Ok(())
    }

    /// Writes the snapshot that `encode` produces. A file is read back before it gets its final
    /// name.
    ///
    /// `encode` writes to its first argument, and counts its progress in `unit`. If the output is
    /// an uncompressed regular file, `encode` also gets that file, so that it can read what it
    /// wrote.
    pub(crate) fn write(
        &self,
        args: WriteArgs,
        unit: Unit,
        out: &mut Output,
        encode: impl FnOnce(&mut dyn Write, Option<&File>, &Progress) -> Result<Summary>,
    ) -> Result<WrittenReport> {
        let meter = out.meter();
        let Some(path) = self.file() else {
            let mut stdout = open_stdout()?;
            let summary = meter.during("writing", unit, |progress| {
                encode(&mut stdout, None, progress)
            })?;
            // Standard output is neither compressed nor read back.
            let written_bytes = summary.size;
            let read_back_time = None;
            return Ok(WrittenReport::new(
                &summary,
                None,
                written_bytes,
                read_back_time,
            ));
        };

        let mut file = self.begin(args.force)?;
        let uncompressed = file.uncompressed()?;
        let summary = meter.during("writing", unit, |progress| {
            encode(&mut file, uncompressed.as_ref(), progress)
        })?;
        let mut file = file.finish()?;
        let written_bytes = file.written();

        // A pipe or device cannot be read back.
        let mut read_back_time = None;
        if !args.no_verify && file.is_file() {
            file.sync()?;
            let start = Instant::now();
            let verified = meter.during("verifying", Unit::Bytes, |progress| {
                read_back(&mut file, &summary, progress)
            });
            verified.map_err(|source| CliError::read_back(path, source))?;
            read_back_time = Some(start.elapsed());
        }

        let warnings = file.commit()?;
        // This text is shown only if printing the result fails later.
        out.completed(format_args!(
            "{} is complete; only its summary could not be printed",
            path.display()
        ));
        warn_of(&warnings, out);
        Ok(WrittenReport::new(
            &summary,
            Some(path),
            written_bytes,
            read_back_time,
        ))
    }
}

/// Rejects a terminal as standard output, unless people can read `content`.
fn require_no_terminal(content: Content) -> Result<()> {
    let what = match content {
        Content::Text | Content::Document => return Ok(()),
        Content::Page => "HTML",
        _ => "binary data",
    };
    if io::stdout().is_terminal() {
        return Err(CliError::usage(format!(
            "refusing to write {what} to a terminal: redirect standard output, or name a file with \
             --output"
        )));
    }
    Ok(())
}

/// Opens standard output as a `File`. That bypasses the line buffering of `io::stdout()`, which
/// searches every write for newlines.
pub(crate) fn open_stdout() -> Result<File> {
    let descriptor = io::stdout().as_fd().try_clone_to_owned();
    let stdout = File::from(descriptor.map_err(CliError::stdout)?);

    // If standard output is closed at startup, Rust opens /dev/null in its place, and the output
    // would be lost. Unlike a shell's `> /dev/null`, Rust opens it for reading too.
    let is_readable = fcntl_getfl(&stdout).is_ok_and(|flags| flags.contains(OFlags::RDWR));
    if is_readable && is_same_file(Path::new("/dev/stdout"), Path::new("/dev/null")) {
        return Err(CliError::new(
            FailureKind::Output,
            "standard output is closed: redirect it, or name a file with --output; /dev/null \
             discards the output",
        ));
    }
    Ok(stdout)
}

/// Prints the warnings from committing a file, for example that its directory could not be synced.
pub(crate) fn warn_of(warnings: &[PublishWarning], out: &mut Output) {
    out.warn_all(warnings.iter().map(|warning| one_line(warning)));
}
