//! Options that several commands share. The options of a single command are in its file.

pub(crate) mod short_help;

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ColorChoice, ValueEnum};
use snapshot_format::{FormatVersion, Framing, ParseIdError};

use crate::args::short_help::ShortHelp as _;

#[derive(Debug, Args)]
#[command(next_help_heading = "Output options", next_display_order = 900)]
pub(crate) struct GlobalArgs {
    /// Print results as JSON, and warnings and errors as JSON lines on standard error
    #[arg(long, global = true, short_help = "Print results as JSON")]
    pub(crate) json: bool,
    /// Hide progress and notes; results, warnings and errors are still printed
    #[arg(long, short, global = true, short_help = "Hide progress and notes")]
    pub(crate) quiet: bool,
    /// When to use colors (NO_COLOR is respected)
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    pub(crate) color: ColorChoice,
}

/// Parses a number of threads. A number above 256 is a typo, and the system may refuse to start so
/// many.
pub(crate) fn threads() -> impl TypedValueParser<Value = NonZeroUsize> {
    let number = clap::value_parser!(u16).range(1..=256);
    number.try_map(|threads| NonZeroUsize::try_from(usize::from(threads)))
}

/// Parses a `T` that rejects 0, such as `NonZeroUsize`. This replaces the standard library's error
/// message, which would speak of a Rust type.
pub(crate) fn positive<T: FromStr>(text: &str) -> Result<T, &'static str> {
    text.parse()
        .or(Err("expected a whole number of at least 1"))
}

/// The database of a command, named like every input.
// Inputs are positional arguments. The hidden `--db` is also accepted, because `restore` takes its
// database with that option.
#[derive(Clone, Debug, Args)]
pub(crate) struct DatabaseArg {
    /// Checkpoint, or database of a stopped node
    #[arg(value_name = "DB", required = true, in_short_help())]
    path: Option<PathBuf>,
    /// The same, as `restore` names its database.
    #[arg(
        long,
        alias = "db-path",
        value_name = "DB",
        hide = true,
        conflicts_with = "path"
    )]
    db: Option<PathBuf>,
}

impl DatabaseArg {
    pub(crate) fn path(&self) -> &Path {
        let path = self.path.as_deref().or(self.db.as_deref());
        path.expect("clap requires one of them")
    }
}

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Database options")]
pub(crate) struct OpenArgs {
    /// How to handle a write-ahead log that is incomplete or corrupt
    #[arg(long, value_name = "MODE", default_value = "absolute")]
    pub(crate) wal_recovery: WalMode,
    /// Open a database that a running process is using; results may be inconsistent
    #[arg(long)]
    pub(crate) allow_live: bool,
    /// Number of reader threads; does not affect the output [default: one per CPU, at most 4]
    #[arg(long, value_name = "N", value_parser = threads())]
    pub(crate) threads: Option<NonZeroUsize>,
}

/// A number of bytes, as `4096`, `64KiB`, `100MiB` or `1GiB`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ByteSize(pub(crate) u64);

impl FromStr for ByteSize {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let units = [
            ("KiB", 1 << 10),
            ("MiB", 1 << 20),
            ("GiB", 1 << 30),
            ("", 1),
        ];
        let parsed = units.into_iter().find_map(|(unit, unit_size)| {
            let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
            number.checked_mul(unit_size)
        });
        parsed.map(Self).ok_or_else(|| ParseIdError {
            input: text.chars().take(100).collect(),
            expected: "a number of bytes: expected for example 4096, 64KiB, 100MiB or 1GiB",
        })
    }
}

/// Parses the name of a framing, and describes each choice in the help.
pub(crate) fn framing() -> impl TypedValueParser<Value = Framing> {
    let value = |framing: Framing| {
        PossibleValue::new(framing.name()).help(match framing {
            Framing::Sealed => "This tool's framing, with a built-in checksum",
            Framing::Counted => "Format that nodes write since v1.51; requires the event cursor",
        })
    };
    PossibleValuesParser::new([Framing::Sealed, Framing::Counted].map(value))
        .try_map(|name| name.parse::<Framing>())
}

/// Parses the number of a format version, and describes each choice in the help.
pub(crate) fn format_version() -> impl TypedValueParser<Value = FormatVersion> {
    let value = |version: &FormatVersion| {
        // The text is leaked because clap needs a `&'static str` without its `string` feature.
        let number: &str = version.to_string().leak();
        PossibleValue::new(number).help(version.description())
    };
    PossibleValuesParser::new(FormatVersion::ALL.iter().map(value))
        .try_map(|number| number.parse::<FormatVersion>())
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum WalMode {
    /// Fail; never silently drop rows
    #[default]
    Absolute,
    /// Drop an incomplete last record, with a warning
    TolerateTornTail,
    /// Drop the writes from the first corrupt record on, with a warning; a repair usually keeps the
    /// later logs
    PointInTime,
}

/// The directory in which a node keeps its snapshots, below its database.
pub(crate) const SNAPSHOTS: &str = "blob_info_snapshots";
