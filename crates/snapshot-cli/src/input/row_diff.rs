//! Compares two inputs row by row, while both are read, and names likely causes. The command
//! decides what to do with the differences.

use std::collections::BTreeMap;
use std::fmt::Display;

use serde::Serialize;
use snapshot_file::{Hashing, Progress};
use snapshot_format::{Epoch, FormatVersion, Framing, Header, Item};
use snapshot_tools::diff::{
    Cause, Collector, DiffError, Difference, VersionedSummary, diff_versioned,
};
use snapshot_tools::rows::{Interrupted, RowSender, passes, side_by_side};
use snapshot_tools::side::{Side, Sides};
use snapshot_tools::statistics::Statistics;

use crate::error::{CliError, Result};
use crate::input::{Input, Source, Summary, known_version};
use crate::interrupt::cancellable_progress;
use crate::output::one_line;

/// An event of the comparison: the headers come first, then each row that differs.
pub(crate) enum DiffEvent<'a> {
    /// Both headers, and the collector, which knows the fields in which they differ.
    Headers(&'a Sides<Header>, &'a Collector),
    Row(&'a Difference),
    /// Neither input can be read. This is the error of the first; [`diff_rows`] returns that of the
    /// second.
    Unreadable(&'a CliError),
}

pub(crate) struct ComparedRows {
    pub(crate) snapshots: Sides<Summary>,
    pub(crate) differences: VersionedSummary,
    /// The last epoch in which a row was registered, for an input whose rows are too old for its
    /// epoch.
    outdated: Sides<Option<Epoch>>,
}

#[derive(Debug, Serialize)]
pub(crate) struct Causes {
    pub(crate) causes: Vec<CauseReport>,
    pub(crate) unexplained: u64,
}

#[derive(Debug, Serialize)]
pub(crate) struct CauseReport {
    #[serde(flatten)]
    pub(crate) cause: Cause,
    pub(crate) text: String,
}

/// What is known about other nodes. It decides the advice if two inputs cannot show which of them
/// is wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Others {
    Unknown,
    /// More than two nodes were compared, and no group has the majority.
    Split,
    Majority(Side),
    /// The format versions differ, so the majority does not decide about the marks.
    MajorityOfTables(Side),
    /// `status` gives its own advice. Side B is correct if it is `certified`.
    Status {
        certified: bool,
    },
}

impl ComparedRows {
    /// Describes the likely causes, with advice.
    pub(crate) fn causes(&self, names: &Sides<&str>, others: Others) -> Causes {
        let reading = self.differences.reading();
        let majority = match others {
            Others::Majority(side) => Some(side),
            Others::Status { certified: true } => Some(Side::B),
            _ => None,
        };
        let advice = match others {
            Others::Unknown => "; compare with a third node to find out which side is correct",
            Others::Split => "; there is no majority, so compare with more nodes",
            Others::Majority(side) => {
                let (right, wrong) = (names[side], names[side.other()]);
                &format!("; the majority agrees with {right}, so replace the tables of {wrong}")
            }
            Others::MajorityOfTables(side) => {
                let right = names[side];
                &format!("; apart from the marks, the majority agrees with {right}")
            }
            Others::Status { .. } => "",
        };
        let describe = |cause: Cause| {
            let cause = majority.into_iter().fold(cause, Cause::with_majority);
            let text = match cause {
                Cause::CollectionDisabled { side, .. } if self.outdated[side].is_some() => {
                    let (name, last) = (names[side], self.outdated[side].unwrap_or_default());
                    let advice = match others {
                        Others::Status { .. } => "its node has missed the events since then",
                        _ => {
                            "compare it with a snapshot of that epoch; for a database, set the \
                             epoch with --epoch"
                        }
                    };
                    format!(
                        "{name} appears to be from epoch {last} or {}: it has no later \
                         registrations, and some of its rows have expired since; {advice}",
                        last.0 + 1
                    )
                }
                Cause::Damaged { .. }
                | Cause::RowsMissing { .. }
                | Cause::MarksOnOneSide { .. }
                | Cause::FirstMarkMissed { side: None, .. } => {
                    format!("{}{advice}", cause.named(names))
                }
                _ => cause.named(names).to_string(),
            };
            CauseReport { cause, text }
        };
        Causes {
            causes: reading.causes.into_iter().map(describe).collect(),
            unexplained: reading.unexplained,
        }
    }
}

/// Calls `open` for inputs that are compared with each other, and returns the results in the order
/// of `sources`.
///
/// Databases come last, and `open` is given the newest version among the other inputs. `version`
/// finds it in a result.
pub(crate) fn open_each<T>(
    sources: &[Source],
    mut open: impl FnMut(&Source, Option<FormatVersion>) -> Result<T>,
    version: impl Fn(&T) -> FormatVersion,
) -> Vec<Result<T>> {
    let mut sorted: Vec<_> = sources.iter().enumerate().collect();
    sorted.sort_by_key(|(_, source)| matches!(source, Source::Database(_)));
    let mut newest = sources.iter().filter_map(known_version).max();
    let mut results = BTreeMap::new();
    for (index, source) in sorted {
        let result = open(source, newest);
        newest = newest.max(result.as_ref().ok().map(&version));
        results.insert(index, result);
    }
    results.into_values().collect()
}

/// The order of tables in which both inputs are read: that of an input that can be read only once.
fn table_order(inputs: &Sides<&mut Input>) -> Result<Framing> {
    let (a, b) = (&inputs.a, &inputs.b);
    match (a.is_stream(), b.is_stream()) {
        (true, true) if a.framing != b.framing => Err(CliError::usage(
            "the inputs have different framings (sealed and counted), so one of them must be read \
             twice: save it to a file first",
        )),
        (false, true) => Ok(b.framing),
        _ => Ok(a.framing),
    }
}

/// Reads each side on a thread of its own, and compares them on this one, until `on_event` fails.
pub(crate) fn diff_rows(
    mut inputs: Sides<&mut Input>,
    progress: &Progress,
    mut on_event: impl FnMut(DiffEvent<'_>) -> Result<()>,
) -> Result<ComparedRows> {
    let order = table_order(&inputs)?;
    let Sides { a, b } = &mut inputs;
    let (a_origin, b_origin) = (a.origin(), b.origin());
    let versions = Sides {
        a: a.version,
        b: b.version,
    };
    // Both sides advance together, so the progress of one is that of the comparison.
    let uncounted = cancellable_progress();
    let (sides, compared) = side_by_side(
        |rows| send_rows(a, order, progress, rows),
        |rows| send_rows(b, order, &uncounted, rows),
        |a, b| -> Result<_, DiffError<Interrupted, CliError>> {
            let failed = |side| move |source| DiffError::Rows { side, source };
            let headers = Sides {
                a: a.header().map_err(failed(Side::A))?,
                b: b.header().map_err(failed(Side::B))?,
            };
            let with_origins = Sides {
                a: (headers.a, a_origin),
                b: (headers.b, b_origin),
            };
            let mut collector = Collector::new(with_origins, order);
            collector.set_versions(versions);
            on_event(DiffEvent::Headers(&headers, &collector)).map_err(DiffError::Consumer)?;
            diff_versioned(a, b, order, &mut collector, |row| {
                on_event(DiffEvent::Row(row))
            })?;
            Ok(collector.finish_versioned())
        },
    )
    .map_err(|error| {
        CliError::new("limit", error).context(
            "cannot spawn 2 threads: raise the limit on processes (`ulimit -u`, TasksMax of a \
             service, or pids.max of a container)",
        )
    })?;
    // An input that cannot be read interrupts the comparison too, so its own error comes first.
    match (sides.a, sides.b, compared) {
        (Ok(a), Ok(b), Ok(differences)) => Ok(ComparedRows {
            outdated: outdated(&mut inputs, &differences, progress)?,
            snapshots: Sides { a, b },
            differences,
        }),
        (Err(a), Err(b), _) => on_event(DiffEvent::Unreadable(&a)).and(Err(b)),
        (Err(error), ..) | (_, Err(error), _) | (.., Err(DiffError::Consumer(error))) => Err(error),
        (.., Err(error)) => Err(not_comparable(one_line(&error))),
    }
}

/// Finds inputs that look as if their node never removed rows, but are only of an earlier epoch
/// than they say. A network registers blobs in every epoch, so the last epoch with a registration,
/// which is returned, is about the real one.
fn outdated(
    inputs: &mut Sides<&mut Input>,
    differences: &VersionedSummary,
    progress: &Progress,
) -> Result<Sides<Option<Epoch>>> {
    let mut outdated = Sides::default();
    for cause in differences.reading().causes {
        if let Cause::CollectionDisabled { side, epoch, .. } = cause
            && !inputs[side].is_stream()
        {
            let mut statistics = Statistics::default();
            inputs[side].read(Hashing::File, progress, |item| statistics.item(&item))?;
            let tables = statistics.finish_versioned();
            let registered = tables.iter().filter_map(|(_, it)| it.registered_epoch);
            let last = registered.map(|epochs| epochs.max).max();
            outdated[side] = last.filter(|last| epoch.is_some_and(|epoch| last.0 + 1 < epoch.0));
        }
    }
    Ok(outdated)
}

/// The error of inputs that are sound, and cannot be compared for another reason.
pub(crate) fn not_comparable(why: impl Display) -> CliError {
    CliError::new("snapshot", format!("cannot compare row by row: {why}"))
}

/// Reads an input as often as it takes to send its tables in the order of the framing `order`.
fn send_rows(
    input: &mut Input,
    order: Framing,
    progress: &Progress,
    mut rows: RowSender,
) -> Result<Summary> {
    let mut first: Option<Summary> = None;
    let passes = passes(input.framing, order);
    for (index, pass) in passes.iter().enumerate() {
        let on_item = |item: Item<'_>| rows.item(&item, pass, index + 1 == passes.len());
        match &first {
            Some(first) => {
                let again = input.read(Hashing::File, progress, on_item)?;
                input.require_same(first, &again)?;
            }
            None => first = Some(input.read(Hashing::FileAndContent, progress, on_item)?),
        }
    }
    let summary = first.ok_or_else(|| not_comparable("a snapshot has no tables"))?;
    rows.finish();
    Ok(summary)
}
