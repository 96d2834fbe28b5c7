//! The arguments that name a command's inputs, and the options for the databases among them.

use clap::{Args, ValueEnum as _, ValueHint};
use snapshot_format::FormatVersion;

use crate::args::{OpenArgs, WalMode};
use crate::error::Result;
use crate::input::{ASSUMED_VERSION, HeaderArgs, Input, InputPath, epoch_of_checkpoint};
use crate::output::Output;
use crate::short_help::ShortHelp as _;

/// One input. Flatten this last: clap puts the options that follow under the headings of these.
#[derive(Debug, Args)]
pub(crate) struct InputArgs {
    /// Snapshot file, checkpoint, or database of a stopped node; use - for standard input
    #[arg(value_name = "PATH", value_hint = ValueHint::AnyPath)]
    #[arg(short_help = "Snapshot file, checkpoint, or database of a stopped node")]
    pub(crate) source: InputPath,
    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

/// Several inputs. Flatten this last, as [`InputArgs`].
#[derive(Debug, Args)]
pub(crate) struct InputsArgs {
    /// Snapshot files, checkpoints, or databases of stopped nodes; use - for standard input
    #[arg(required = true, value_name = "PATH", value_hint = ValueHint::AnyPath)]
    #[arg(short_help = "Snapshot files, checkpoints, or databases of stopped nodes")]
    pub(crate) sources: Vec<InputPath>,
    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

/// Options for databases among the inputs.
#[derive(Debug, Default, Args)]
pub(crate) struct ReadArgs {
    #[command(flatten)]
    pub(crate) header: HeaderArgs,
    #[command(flatten)]
    pub(crate) open: OpenArgs,
}

impl ReadArgs {
    /// Rejects inputs and options that contradict each other, and warns of options that have no
    /// effect.
    pub(crate) fn check(&self, sources: &[InputPath], out: &mut Output) -> Result<()> {
        self.header.check()?;
        InputPath::require_distinct(sources)?;

        // A path that does not exist may be a mistyped database.
        let may_be_database = |source: &InputPath| {
            matches!(source, InputPath::Database(_)) || !source.path().exists()
        };
        if self.header.is_given() && !sources.iter().any(may_be_database) {
            out.warn(
                "header options only apply to databases; a snapshot file keeps its own header",
            );
        }
        Ok(())
    }

    /// The options with which a suggested command reads the same rows from a database that was
    /// read in `version`. Each starts with a space.
    pub(crate) fn database_options(&self, version: FormatVersion) -> String {
        let mut options = String::new();
        if version != FormatVersion::default() || self.header.format_version.is_some() {
            options += &format!(" --format-version {version}");
        }
        if let Some(epoch) = self.header.epoch {
            options += &format!(" --epoch {epoch}");
        }
        if self.open.wal_recovery != WalMode::default()
            && let Some(mode) = self.open.wal_recovery.to_possible_value()
        {
            options += &format!(" --wal-recovery {}", mode.get_name());
        }
        if self.open.allow_live {
            options += " --allow-live";
        }
        options
    }

    /// Opens `source`. Without `--format-version`, a database gets the later of two versions:
    /// `like`, and the version that its checkpoint records.
    pub(crate) fn open_like(
        &self,
        source: &InputPath,
        like: Option<FormatVersion>,
        out: &mut Output,
    ) -> Result<Input> {
        let version = self.header.version(source.path(), like);
        let input = Input::open(source, version, &self.open, Some(&self.header), out)?;

        // A checkpoint without a recorded version is most likely from a node that writes version 1.
        if self.assumes_version(source, like) && epoch_of_checkpoint(source.path()).is_none() {
            out.note(ASSUMED_VERSION);
        }
        Ok(input)
    }

    /// Whether `source` is a database, and neither an option nor another input gives its version.
    pub(crate) const fn assumes_version(
        &self,
        source: &InputPath,
        like: Option<FormatVersion>,
    ) -> bool {
        matches!(source, InputPath::Database(_))
            && like.is_none()
            && self.header.format_version.is_none()
    }
}
