//! Databases that are open for reading.

use std::fs::File;
use std::io::Write;
use std::num::NonZeroUsize;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use node_tables::ColumnFamily;
use rustix::process::{Resource, getrlimit, setrlimit};
use snapshot_file::lock::{self, LockState};
use snapshot_file::{Hashing, Progress};
use snapshot_format::{FormatVersion, Header, Table};
use snapshot_store::{
    CreateOptions, OpenError, OpenOptions, Opener, Replay, WalRecovery, create_versioned,
};

use super::checkpoint::{Labels, can_be_in};
use super::header::{HeaderArgs, epoch_of_checkpoint};
use super::moment::Moment;
use super::position::{Boundary, Position};
use crate::args::{OpenArgs, WalMode};
use crate::error::{CliError, FailureKind, Result};
use crate::input::Summary;
use crate::interrupt::clean_up_on_signals;
use crate::output::{OUTPUT_DISK, Output};

pub(crate) struct Database {
    pub(crate) opened: snapshot_store::Database,
    /// The format version that the database is serialized in.
    pub(crate) version: FormatVersion,
    threads: Option<NonZeroUsize>,
    pub(super) moment: Moment,
    /// `None` if it cannot be read.
    position: Option<Position>,
    is_mislabeled: bool,
}

/// Opens the tables of a database that a snapshot of `version` needs, and prints its warnings.
pub(crate) fn open_database(
    path: &Path,
    version: FormatVersion,
    args: &OpenArgs,
    out: &mut Output,
) -> Result<Database> {
    let mut families = Table::ALL.map(ColumnFamily::from).to_vec();
    if version.has_marks() {
        // The marks of invalid blobs are read from this table.
        families.push(ColumnFamily::AggregateBlobInfo);
    }
    let labels = Labels::read(path, out)?;

    let mut state_error = None;
    let opened = open_with(path, &families, out, |opener| {
        let open = |with_node_state| {
            let opener = Opener {
                with_node_state,
                ..opener
            };
            opener.open(&options(args), Replay::Wal, |_| {})
        };
        // A snapshot does not need the node's state, so corruption there must not prevent one.
        open(true).or_else(|error| {
            state_error = Some(error);
            open(false)
        })
    })?;

    let position = match state_error {
        Some(error) => Err(error.into()),
        None => Position::read(&opened),
    };
    labels.warn_unless_true(path, &position, out);
    let position = position.ok();
    Ok(Database {
        opened,
        version,
        threads: args.threads,
        moment: position.map_or(Moment::Unknown, |position| labels.moment(&position)),
        position,
        is_mislabeled: position.is_some_and(|position| labels.are_false(&position)),
    })
}

/// Opens the column families given and the state of the node, and prints the database's warnings.
/// A caller that uses the directory's [`Labels`] must check them.
pub(crate) fn open_families(
    path: &Path,
    families: &[ColumnFamily],
    replay: Replay,
    args: &OpenArgs,
    out: &mut Output,
) -> Result<snapshot_store::Database> {
    open_with(path, families, out, |mut opener| {
        opener.with_node_state = true;
        opener.open(&options(args), replay, |_| {})
    })
}

/// As [`open_families`], for a node that may be running. The WAL is read once.
pub(crate) fn open_running(
    path: &Path,
    families: &[ColumnFamily],
    args: &OpenArgs,
    out: &mut Output,
) -> Result<snapshot_store::Database> {
    // All logs are open at once, and a busy node can have more than the usual soft limit of 1,024.
    // If the limit cannot be raised and is too low, opening reports that.
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    let _ = setrlimit(Resource::Nofile, limit);

    let mut opened = open_with(path, families, out, |mut opener| {
        opener.with_node_state = true;
        opener.open_running(args.wal_recovery.into(), |_| {})
    });

    // A running node is always read in the same way, whatever these options say.
    if let Err(error) = &mut opened
        && let Ok(LockState::Held { .. }) = lock::holder(path)
    {
        error.advice.omit("wal-recovery");
        error.advice.omit("allow-live");
    }
    opened
}

/// Calls `open`, shows its progress, and prints the database's warnings.
fn open_with(
    path: &Path,
    column_families: &[ColumnFamily],
    out: &mut Output,
    open: impl FnOnce(Opener<'_>) -> Result<snapshot_store::Database, OpenError>,
) -> Result<snapshot_store::Database> {
    // Opening may create temporary directories.
    clean_up_on_signals();
    let opened = out.meter().stages(|progress| {
        open(Opener {
            path,
            column_families,
            with_node_state: false,
            spare: OUTPUT_DISK.get().map(PathBuf::as_path),
            progress,
        })
    })?;

    for warning in opened.warnings() {
        out.warn(format_args!("{}: {warning}", path.display()));
    }
    Ok(opened)
}

fn options(args: &OpenArgs) -> OpenOptions {
    OpenOptions {
        wal_recovery: args.wal_recovery.into(),
        allow_live: args.allow_live,
    }
}

impl Database {
    /// Warns if the epoch in `header` is only a placeholder, or if the database contradicts a value
    /// from `options`. Those values are the user's decision, so the header stays as it is.
    pub(crate) fn warn_of_doubtful_header(
        &self,
        header: &Header,
        options: &HeaderArgs,
        out: &mut Output,
    ) {
        let path = self.opened.path();
        let shown = path.display();
        if options.epoch.is_none() && epoch_of_checkpoint(path).is_none() {
            let advice = match self.position.and_then(|position| position.epoch()) {
                Some(epoch) => {
                    format!("the database records epoch {epoch}, so pass --epoch {epoch}")
                }
                None => "set --epoch".to_owned(),
            };
            out.warn(format_args!(
                "cannot infer the epoch from the directory name {shown} (expected \
                 checkpoint_epoch_<N>): using epoch 0; {advice} to compare it with other nodes"
            ));
        }

        let Some(position) = self.position else {
            return;
        };
        if let Some(epoch) = options.epoch
            && !can_be_in(&position, epoch)
        {
            out.warn(format_args!(
                "{shown}: the database is {position}, but --epoch gives epoch {epoch}: check the \
                 option and the path"
            ));
        }

        let claimed = Boundary::from(header);
        if options.cursor.is_given()
            && let Some(next_event) = claimed.next_event
            && self.contradicts_cursor(&position, claimed)
        {
            out.warn(format_args!(
                "{shown}: the database is {position}, but --next-event-index is {next_event}, so a \
                 node that is restored from these rows would skip or repeat events: check the \
                 event cursor, or use a checkpoint"
            ));
        }
    }

    fn contradicts_cursor(&self, position: &Position, claimed: Boundary) -> bool {
        match self.moment {
            // A true `BOUNDARY` file is more exact than the position.
            Moment::Boundary(recorded) => recorded.next_event != claimed.next_event,
            _ => Moment::Database(*position).is_apart_from(Moment::Boundary(claimed)),
        }
    }

    /// Refuses to keep a snapshot whose `header` has a value from a wrong label. A node that
    /// started from it would skip or repeat events. Values from `options` are the user's decision.
    pub(crate) fn require_true_header(&self, header: &Header, options: &HeaderArgs) -> Result<()> {
        let has_boundary_cursor =
            header.event_cursor().event_id.is_some() && !options.cursor.is_given();
        let uses_label = options.epoch.is_none() || has_boundary_cursor;
        if !self.is_mislabeled || !uses_label {
            return Ok(());
        }

        let message = format!(
            "{} is not at the start of epoch {}, so its snapshot would have a false header",
            self.opened.path().display(),
            header.epoch()
        );
        Err(CliError::new(FailureKind::Database, message).advise(
            "use an untouched checkpoint; to write these rows for a comparison, pass --epoch and \
             --next-event-index 0",
        ))
    }

    /// Writes a snapshot to `sink`. `file` is the file that has exactly the bytes written to
    /// `sink`, if there is one.
    pub(crate) fn write(
        &self,
        header: &Header,
        sink: impl Write,
        file: Option<&File>,
        hashing: Hashing,
        progress: &Progress,
    ) -> Result<Summary> {
        let options = CreateOptions {
            threads: self.threads,
            content: hashing == Hashing::FileAndContent,
            ..CreateOptions::default()
        };
        let file = file.map(|file| file as &dyn FileExt);
        let summary = create_versioned(
            &self.opened,
            header,
            self.version,
            sink,
            file,
            &options,
            progress,
        )?;
        Ok(summary)
    }
}

impl From<WalMode> for WalRecovery {
    fn from(mode: WalMode) -> Self {
        match mode {
            WalMode::Absolute => Self::Absolute,
            WalMode::TolerateTornTail => Self::TolerateTornTail,
            WalMode::PointInTime => Self::PointInTime,
        }
    }
}
