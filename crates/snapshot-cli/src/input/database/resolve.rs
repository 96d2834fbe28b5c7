//! Decides which header and format version a database gets. Nothing here reads or prints.
//!
//! [`resolve`] comes before the database is opened, because the version decides which tables to
//! open. The database's position changes no value: it can only [contradict](Resolved::doubts) one.

use std::path::Path;

use snapshot_file::BoundaryRecord;
use snapshot_file::labels::Labels;
use snapshot_file::position::{Boundary, Position};
use snapshot_format::{Epoch, FormatVersion, Framing, Header, SectionId};

use super::header::{CursorArgs, HeaderArgs};
use super::moment::Moment;
use crate::advice::hint::Advice;
use crate::error::{CliError, FailureKind, Result};
use crate::output::{Escaped, added_sections, joined};

/// The source of an epoch, an event cursor or a format version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Basis {
    /// An option, which always wins.
    Given,
    /// The checkpoint's labels. No other input changes such a value.
    Recorded,
    /// The other inputs.
    Assumed,
    /// Nothing, so the value is a default.
    Unknown,
}

/// The use that a command makes of a database. A note names only defaults that affect this use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Purpose {
    #[default]
    CompareRows,
    PrintRows,
    /// The result has a file digest, which covers the header.
    DescribeFile,
    /// As `DescribeFile`, and that digest is compared with the digests of the other inputs.
    CompareFiles,
    WriteFile,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Request {
    pub(crate) options: HeaderArgs,
    pub(crate) purpose: Purpose,
    /// The oldest version that has the tables which the user has selected.
    pub(crate) selected: Option<FormatVersion>,
    /// The newest version that the other inputs have or record.
    pub(crate) others: Option<FormatVersion>,
    /// Whether a checkpoint stands for the counted file that its node writes. That needs a recorded
    /// event cursor, and no option that asks for another header.
    pub(crate) prefers_counted: bool,
}

impl Request {
    pub(crate) fn new(options: HeaderArgs, purpose: Purpose) -> Self {
        Self {
            options,
            purpose,
            ..Self::default()
        }
    }
}

pub(crate) struct Resolved {
    pub(crate) header: Header,
    pub(crate) version: FormatVersion,
    pub(crate) labels: Labels,
    pub(crate) cursor_basis: Basis,
    epoch_basis: Basis,
    version_basis: Basis,
    purpose: Purpose,
}

/// Combines the `labels` of a database with the `request`. Fails if the framing needs a value that
/// neither has.
pub(crate) fn resolve(labels: Labels, request: &Request) -> Result<Resolved> {
    let mut options = request.options;
    let (epoch, epoch_basis) = choose(options.epoch, labels.epoch(), None);

    let record = labels.record.filter(|record| record.epoch == epoch);
    let recorded_cursor = record.map(|record| {
        let cursor = record.event_cursor();
        CursorArgs::new(cursor.event_id, Some(cursor.element_index))
    });
    let given_cursor = Some(options.cursor).filter(CursorArgs::is_given);
    let (cursor, cursor_basis) = choose(given_cursor, recorded_cursor, None);
    options.cursor = cursor;

    let has_nodes_header =
        cursor_basis == Basis::Recorded && options.prev_snapshot_blob_id.is_none();
    if request.prefers_counted && has_nodes_header {
        options.framing.get_or_insert(Framing::Counted);
    }

    // Selecting a table gives its version, but never lowers a recorded one.
    let selected = request.selected.and(request.selected.max(labels.version));
    let given_version = options.format_version.or(selected);
    let (version, version_basis) = choose(given_version, labels.version, request.others);

    Ok(Resolved {
        header: options.header(epoch)?,
        version,
        labels,
        cursor_basis,
        epoch_basis,
        version_basis,
        purpose: request.purpose,
    })
}

fn choose<T: Default>(given: Option<T>, recorded: Option<T>, assumed: Option<T>) -> (T, Basis) {
    match (given, recorded, assumed) {
        (Some(value), _, _) => (value, Basis::Given),
        (_, Some(value), _) => (value, Basis::Recorded),
        (_, _, Some(value)) => (value, Basis::Assumed),
        _ => (T::default(), Basis::Unknown),
    }
}

impl Resolved {
    /// The defaults that affect the result. The texts name no input, so that each is printed once.
    /// `newest` is the newest version in which the database can be read.
    pub(crate) fn notes(&self, newest: FormatVersion) -> Vec<String> {
        let mut notes = Vec::new();
        // A checkpoint has the rows of newer sections too, even if its node's snapshot omits them.
        let prints_all_rows =
            self.purpose == Purpose::PrintRows && self.version_basis != Basis::Given;
        if self.version_basis == Basis::Unknown || prints_all_rows {
            notes.extend(describe_omitted_sections(self.version, newest));
        }
        let prints_file_digest =
            [Purpose::DescribeFile, Purpose::CompareFiles].contains(&self.purpose);
        if self.epoch_basis == Basis::Unknown && prints_file_digest {
            let note = "without --epoch, a database that is not a checkpoint gets the \
                placeholder epoch 0, which does not affect its content digest";
            notes.push(note.to_owned());
        }
        notes
    }

    /// Describes each label of the checkpoint in `path` that is not followed.
    pub(super) fn overrides(&self, path: &Path) -> Vec<String> {
        let boundary_path = path.join(BoundaryRecord::FILE);
        let file = Escaped(boundary_path.display());
        let name = Escaped(path.display());
        let epoch = self.header.epoch();
        let version = self.version;

        let mut warnings = Vec::new();
        if let Some(recorded) = self.labels.epoch().filter(|recorded| *recorded != epoch) {
            warnings.push(format!(
                "--epoch {epoch} overrides epoch {recorded} of {name}"
            ));
        }
        if let Some(recorded) = self.labels.version.filter(|recorded| *recorded > version) {
            warnings.push(format!(
                "{name} is a checkpoint for format version {recorded}: dropping everything that \
                 version {version} cannot hold"
            ));
        }

        let Some(record) = self.labels.record else {
            return warnings;
        };
        let event = record.event_id;
        if self.cursor_basis == Basis::Unknown {
            warnings.push(format!(
                "{file} is for epoch {}, so its event cursor is not used for epoch {epoch}",
                record.epoch
            ));
        } else if record.epoch == epoch && self.header.event_cursor().event_id != Some(event) {
            warnings.push(format!(
                "the event cursor options override the event {event} in {file}"
            ));
        }
        warnings
    }

    pub(super) fn writes_file(&self) -> bool {
        self.purpose == Purpose::WriteFile
    }

    /// The epoch whose snapshot the result may be taken for, unless the database's `position`
    /// already confirms or contradicts that.
    pub(super) fn unconfirmed_boundary(&self, position: &Position) -> Option<Epoch> {
        let compares_given_epoch =
            self.epoch_basis == Basis::Given && self.purpose != Purpose::PrintRows;
        let is_confirmed = matches!(
            Moment::of_database(&self.labels, position),
            Moment::Boundary(_)
        );
        if is_confirmed || !(self.writes_file() || compares_given_epoch) {
            return None;
        }

        match self.header.epoch() {
            // This is the placeholder for an unknown epoch.
            Epoch(0) => position.epoch(),
            epoch if position.can_be_in(epoch) => Some(epoch),
            _ => None,
        }
    }

    /// Describes each given value that the `position` of the database in `path` contradicts, and a
    /// placeholder that goes into a file.
    ///
    /// Fails if a file would get a value from a false label. A node that started from that file
    /// would skip or repeat events.
    pub(super) fn doubts(
        &self,
        path: &Path,
        position: &Position,
        is_past_boundary: bool,
    ) -> Result<Vec<String>> {
        let name = Escaped(path.display());
        let claimed = Boundary::from(&self.header);
        let epoch = claimed.epoch;
        let writes_file = self.writes_file();

        let uses_label = [self.epoch_basis, self.cursor_basis].contains(&Basis::Recorded);
        if writes_file && uses_label && self.labels.refutation(position).is_some() {
            let message = format!(
                "{name} is not at the start of epoch {epoch}, so its snapshot would have a false \
                 header"
            );
            let advice = Advice::from("use an untouched checkpoint").and(Advice::with(
                "next-event-index",
                "to write these rows anyway, pass --epoch and --next-event-index 0",
            ));
            return Err(CliError::new(FailureKind::Database, message).advise(advice));
        }

        let mut warnings = Vec::new();
        if writes_file && self.epoch_basis == Basis::Unknown {
            let mut warning = format!(
                "cannot infer the epoch from the directory name {name} (expected \
                 checkpoint_epoch_<N>): using epoch 0"
            );
            if !is_past_boundary {
                warning += &format!("; {}", advice_on_epoch(position));
            }
            warnings.push(warning);
        }
        if self.epoch_basis == Basis::Given && !position.can_be_in(epoch) {
            warnings.push(format!(
                "{name}: the database is {position}, but --epoch gives epoch {epoch}: check the \
                 option and the path"
            ));
        }

        let has_other_cursor = match Moment::of_database(&self.labels, position) {
            Moment::Boundary(recorded) => recorded.next_event != claimed.next_event,
            _ => position.is_at_other_event(claimed),
        };
        if let Some(next_event) = claimed.next_event
            && self.cursor_basis == Basis::Given
            && has_other_cursor
        {
            warnings.push(format!(
                "{name}: the database is {position}, but --next-event-index is {next_event}, so a \
                 node that is restored from these rows would skip or repeat events: check the \
                 event cursor, or use a checkpoint"
            ));
        }
        Ok(warnings)
    }
}

/// How to set the epoch of a database that may be at its boundary.
fn advice_on_epoch(position: &Position) -> String {
    let option = match position.epoch() {
        Some(epoch) => format!("the database records epoch {epoch}, so pass --epoch {epoch}"),
        None => "set --epoch".to_owned(),
    };
    format!("{option} if the node stopped exactly where it takes its snapshot")
}

/// Names the sections of `newest` that `version` lacks, and the version that has all of them.
fn describe_omitted_sections(version: FormatVersion, newest: FormatVersion) -> Option<String> {
    let omitted = || added_sections(version, newest);
    let complete = omitted().map(SectionId::since).max()?;
    Some(format!(
        "databases are read as format version {version}, which omits the rows of {}; \
         --format-version {complete} includes them",
        joined(omitted(), " and ")
    ))
}
