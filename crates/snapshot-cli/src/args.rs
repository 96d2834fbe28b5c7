//! Options that several commands share. The options of a single command are in its file.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ColorChoice, ValueEnum};
use snapshot_format::{Epoch, FormatVersion, Framing, ObjectId, ParseIdError, Table};
use snapshot_tools::filter::Filter;

#[derive(Debug, Args)]
#[command(next_help_heading = "Output options")]
pub(crate) struct GlobalArgs {
    /// Print results as JSON, and warnings and errors as JSON lines on standard error
    #[arg(long, global = true)]
    pub(crate) json: bool,
    /// Hide progress and notes; results, warnings and errors are still printed
    #[arg(long, short, global = true)]
    pub(crate) quiet: bool,
    /// When to use colors (NO_COLOR is respected)
    #[arg(long, global = true, value_name = "WHEN", default_value = "auto")]
    pub(crate) color: ColorChoice,
}

/// Parses a number of threads. A number above 256 is a typo, and the system may refuse to start so many.
pub(crate) fn threads() -> impl TypedValueParser<Value = NonZeroUsize> {
    let number = clap::value_parser!(u16).range(1..=256);
    number.try_map(|threads| NonZeroUsize::try_from(usize::from(threads)))
}

/// The database of a command, named like every input.
#[derive(Clone, Debug, Args)]
pub(crate) struct DatabaseArg {
    /// Checkpoint, or database of a stopped node
    #[arg(value_name = "DB", required = true)]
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
        let units = [("KiB", 10), ("MiB", 20), ("GiB", 30), ("", 0)];
        let parsed = units.into_iter().find_map(|(unit, shift)| {
            let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
            number.checked_mul(1 << shift)
        });
        parsed.map(Self).ok_or_else(|| ParseIdError {
            input: text.chars().take(100).collect(),
            expected: "a number of bytes: expected for example 4096, 64KiB, 100MiB or 1GiB",
        })
    }
}

pub(crate) fn table() -> impl TypedValueParser<Value = Table> {
    let value = |table: Table| {
        PossibleValue::new(table.name()).help(match table {
            Table::PerObjectBlobInfo => "Blob objects with their own storage",
            Table::PerObjectPooledBlobInfo => "Blob objects in a storage pool",
            Table::StoragePoolInfo => "Storage pools",
        })
    };
    let named = |name: String| Table::ALL.into_iter().find(|table| table.name() == name);
    PossibleValuesParser::new(Table::ALL.map(value))
        .map(move |name| named(name).expect("clap accepts only these names"))
}

pub(crate) fn framing() -> impl TypedValueParser<Value = Framing> {
    let value = |framing: Framing| {
        PossibleValue::new(framing.name()).help(match framing {
            Framing::Sealed => "Canonical format, with a built-in checksum",
            Framing::Counted => "Format that nodes write since v1.51; requires the event cursor",
        })
    };
    PossibleValuesParser::new([Framing::Sealed, Framing::Counted].map(value))
        .try_map(|name| name.parse::<Framing>())
}

pub(crate) fn format_version() -> impl TypedValueParser<Value = FormatVersion> {
    PossibleValuesParser::new([
        PossibleValue::new("1").help("The three tables"),
        PossibleValue::new("2").help("The three tables, and the marks of invalid blobs"),
    ])
    .try_map(|number| number.parse::<FormatVersion>())
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum WalMode {
    /// Fail; never silently drop rows
    #[default]
    Absolute,
    /// Drop an incomplete last record, with a warning
    TolerateTornTail,
    /// Drop everything from the first corrupt record on, with a warning
    PointInTime,
}

#[derive(Clone, Debug, Default, Args)]
#[command(next_help_heading = "Row filters (combined with AND)")]
pub(crate) struct FilterArgs {
    /// Only rows of this table; can be repeated
    #[arg(long = "table", value_name = "TABLE", value_parser = table())]
    tables: Vec<Table>,
    /// Only rows with an (exclusive) end epoch below this; leaves out pooled blobs, which have none
    #[arg(long, value_name = "EPOCH")]
    expiring_before: Option<Epoch>,
    /// Only rows with an (exclusive) end epoch above this; leaves out pooled blobs, which have none
    #[arg(long, value_name = "EPOCH")]
    expiring_after: Option<Epoch>,
    /// Only blob objects that are certified, or that are not; leaves out storage pools
    #[arg(long, value_name = "YES|NO", value_parser = PossibleValuesParser::new(["yes", "no"]).map(|it| it == "yes"))]
    certified: Option<bool>,
}

impl FilterArgs {
    /// The filter of the library, with the pools that rows must belong to.
    pub(crate) fn filter(&self, pools: &[ObjectId]) -> Filter {
        Filter {
            tables: self.tables.clone(),
            pools: pools.to_vec(),
            expiring_before: self.expiring_before,
            expiring_after: self.expiring_after,
            certified: self.certified,
        }
    }
}
