//! Where a command reads a snapshot from, as the command line names it: a file, standard input, or
//! a database. `Input` reads all of them in the same way.

use std::fmt::Display;
use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use clap::builder::{
    MapValueParser, PathBufValueParser, TypedValueParser as _, ValueParserFactory,
};
use serde::Serialize;
use snapshot_file::filesystem::is_same_file;
use snapshot_file::{ReadError, SnapshotSummary, VerifyError};
use snapshot_format::{Framing, Versioned};

use crate::advice::file_kind::WrongKind;
use crate::advice::hint::advice_on_reading;
use crate::error::{CliError, FailureKind, Result};

/// The properties of a snapshot that was read or written to its end.
pub(crate) type Summary = Versioned<SnapshotSummary>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum InputPath {
    Stdin,
    File(PathBuf),
    /// A named pipe or device, which can be read once.
    Special(PathBuf),
    Database(PathBuf),
}

impl InputPath {
    /// The source at `path`. `-` is standard input, and so is another name of its pipe; a directory
    /// is a database.
    pub(crate) fn of(path: PathBuf) -> Self {
        if path.as_os_str() == "-" {
            return Self::Stdin;
        }
        let Ok(metadata) = fs::metadata(&path) else {
            // Opening the file will fail, and report the cause.
            return Self::File(path);
        };

        let kind = metadata.file_type();
        if kind.is_dir() {
            Self::Database(path)
        } else if kind.is_file() {
            Self::File(path)
        } else if kind.is_char_device() {
            // A device such as /dev/null keeps its name, even if it is standard input too.
            Self::Special(path)
        } else if is_same_file(&path, Path::new("/dev/stdin")) {
            Self::Stdin
        } else {
            Self::Special(path)
        }
    }

    /// Rejects standard input or a pipe that is given twice, because it can be read only once.
    pub(crate) fn require_distinct(sources: &[Self]) -> Result<()> {
        for (index, source) in sources.iter().enumerate() {
            let earlier = &sources[..index];
            if earlier.iter().any(|other| source.is_same_stream(other)) {
                return Err(CliError::usage(format!(
                    "{} is standard input or a pipe, and can be given only once",
                    source.name()
                )));
            }
        }
        Ok(())
    }

    /// Whether both sources are standard input, or the same named pipe.
    fn is_same_stream(&self, other: &Self) -> bool {
        match self {
            Self::Stdin => *other == Self::Stdin,
            Self::Special(path) => is_pipe(path) && is_same_file(path, other.path()),
            Self::File(_) | Self::Database(_) => false,
        }
    }

    /// Whether the source can be read only once.
    pub(crate) const fn is_stream(&self) -> bool {
        matches!(self, Self::Stdin | Self::Special(_))
    }

    pub(crate) fn path(&self) -> &Path {
        match self {
            Self::Stdin => Path::new("/dev/stdin"),
            Self::File(path) | Self::Special(path) | Self::Database(path) => path,
        }
    }

    /// The name that was given on the command line.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::Stdin => "-".to_owned(),
            _ => self.path().display().to_string(),
        }
    }

    /// The kind of source, as `--json` prints it.
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::Stdin => "stdin",
            Self::File(_) | Self::Special(_) => "file",
            Self::Database(_) => "database",
        }
    }

    /// The error of bytes that cannot be read, or are not a valid snapshot.
    pub(crate) fn unreadable(&self, source: ReadError) -> CliError {
        if *self != Self::Stdin {
            return VerifyError::reading(self.path())(source).into();
        }

        let name = Path::new("standard input");
        let wrong_kind = WrongKind::of_read(name, &source);
        let advice = advice_on_reading(name, &source);
        let error = CliError {
            is_unsound: source.is_verdict(),
            ..CliError::new(FailureKind::Snapshot, source)
        };
        error
            .context(name.display())
            .advise(advice)
            .or_wrong_kind(wrong_kind)
    }

    /// The error of an input that is read twice, and was not the same each time.
    pub(crate) fn changed(&self, what: impl Display) -> CliError {
        let name = self.name();
        let remedy = "run again when no process is writing to it";
        let message = format!("{name} changed while it was read ({what}): {remedy}");
        CliError::new(FailureKind::Snapshot, message)
    }

    /// The error of a command that has `handled` other rows than the decoder has read. Only code
    /// that overlooks a section causes it.
    pub(crate) fn rows_overlooked(&self, handled: &str) -> CliError {
        let name = self.name();
        let message =
            format!("not all rows of {name} were {handled}; this is a bug, please report it");
        CliError::new(FailureKind::Snapshot, message)
    }
}

impl ValueParserFactory for InputPath {
    type Parser = MapValueParser<PathBufValueParser, fn(PathBuf) -> Self>;

    fn value_parser() -> Self::Parser {
        PathBufValueParser::new().map(Self::of)
    }
}

fn is_pipe(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.file_type().is_fifo())
}

/// What proves a snapshot, besides that it follows the rules of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Proof {
    Checksum,
    ExpectedDigest,
    /// The rows have the expected content digest. A counted file has no checksum, so its header is
    /// not verified.
    ExpectedContent,
    ExpectedBlobId,
    Certificate,
    /// The chain has certified the file's blob ID for its epoch.
    Chain,
    /// More than half of the named peers list the file's blob ID for its epoch.
    Peers,
    /// The file was just written, and has the digest of what was written.
    WrittenDigest,
    /// Nothing: the file has no checksum, and no digest was expected.
    Rules,
}

impl Proof {
    /// What a snapshot in `framing` proves by itself. The rows of a database are not proven.
    pub(crate) const fn of(source: &InputPath, framing: Framing) -> Option<Self> {
        match (source, framing) {
            (InputPath::Database(_), _) => None,
            (_, Framing::Sealed) => Some(Self::Checksum),
            (_, Framing::Counted) => Some(Self::Rules),
        }
    }
}
