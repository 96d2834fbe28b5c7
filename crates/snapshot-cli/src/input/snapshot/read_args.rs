//! The arguments that name a command's inputs, and the options for the databases among them.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Args, ValueEnum as _, ValueHint};
use snapshot_format::{Epoch, FormatVersion, Framing, Header};

use super::opened::{Input, version_of_file};
use crate::args::short_help::ShortHelp as _;
use crate::args::{OpenArgs, WalMode};
use crate::error::Result;
use crate::input::{HeaderArgs, InputPath, Purpose, Request, read_labels};
use crate::output::Output;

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

    /// Opens a command's only input.
    pub(crate) fn open(
        &self,
        source: &InputPath,
        purpose: Purpose,
        out: &mut Output,
    ) -> Result<Input> {
        let request = Request::new(self.header, purpose);
        Input::open(source, &request, &self.open, out)
    }

    /// Opens inputs that are compared with each other, and passes each to `read`. Returns the
    /// results in the order of `sources`.
    ///
    /// Databases come last, because a stream or a document shows its format version only when it
    /// is read. `version` finds that version in a result.
    pub(crate) fn open_each<T>(
        &self,
        sources: &[InputPath],
        purpose: Purpose,
        out: &mut Output,
        mut read: impl FnMut(Result<Input>, InputContext<'_>, &mut Output) -> T,
        version: impl Fn(&T) -> Option<FormatVersion>,
    ) -> Vec<T> {
        let mut versions = BTreeSet::new();
        let mut framings = Framings::default();
        let mut queue = Vec::new();
        for (index, source) in sources.iter().enumerate() {
            let labels = read_labels(source.path(), out);
            versions.extend(match (source, &labels) {
                (InputPath::File(path), _) => version_of_file(path),
                (InputPath::Database(_), Ok(labels)) => {
                    self.header.format_version.or(labels.version)
                }
                _ => None,
            });
            if let (InputPath::Database(_), Ok(labels)) = (source, &labels)
                && labels.record.is_none()
            {
                framings
                    .sealed_epochs
                    .extend(self.header.epoch.or(labels.epoch()));
            }
            queue.push((matches!(source, InputPath::Database(_)), index, labels));
        }
        queue.sort_by_key(|(is_database, ..)| *is_database);

        let mut request = Request::new(self.header, purpose);
        let mut results = BTreeMap::new();
        for (is_database, index, labels) in queue {
            request.others = versions.last().copied();
            let input = labels.and_then(|labels| {
                request.prefers_counted = framings.prefer_counted(labels.epoch());
                Input::open_labeled(&sources[index], labels, &request, &self.open, out)
            });
            if purpose == Purpose::CompareFiles
                && !is_database
                && let Ok(input) = &input
                && let Some(header) = input.header()
            {
                framings.add_file(&header);
            }

            let result = read(
                input,
                InputContext {
                    index,
                    versions: &versions,
                    has_counted_file: framings.has_counted_file,
                },
                out,
            );
            if !is_database {
                versions.extend(version(&result));
            }
            results.insert(index, result);
        }
        results.into_values().collect()
    }
}

/// The framings of the inputs that can have only one.
#[derive(Default)]
struct Framings {
    has_counted_file: bool,
    /// The epochs of sealed files, and of databases that record no event cursor.
    sealed_epochs: BTreeSet<Epoch>,
}

impl Framings {
    fn add_file(&mut self, header: &Header) {
        if header.framing() == Framing::Counted {
            self.has_counted_file = true;
        } else {
            self.sealed_epochs.insert(header.epoch());
        }
    }

    /// Whether a checkpoint of `epoch` should be counted. That must not end its comparison with a
    /// sealed input.
    fn prefer_counted(&self, epoch: Option<Epoch>) -> bool {
        self.has_counted_file && epoch.is_some_and(|epoch| !self.sealed_epochs.contains(&epoch))
    }
}

/// An input's place among the inputs of its command.
#[derive(Clone, Copy)]
pub(crate) struct InputContext<'a> {
    pub(crate) index: usize,
    /// The format versions of all inputs, as far as they are known.
    pub(crate) versions: &'a BTreeSet<FormatVersion>,
    /// Whether file digests are compared, and a file that was opened so far is counted.
    pub(crate) has_counted_file: bool,
}
