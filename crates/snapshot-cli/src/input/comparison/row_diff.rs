//! Compares two inputs row by row. The command decides what to do with the differences.
//!
//! Each input is read on its own thread, and sends its rows to the calling thread, which compares
//! them. Both must send their tables in the same order. So an input in the other framing is read in
//! several passes, and must not be a stream.

use std::fmt::Display;
use std::mem;

use snapshot_file::{Hashing, Progress};
use snapshot_format::{Epoch, EventCursor, Framing, Header, Item, SealedHeader, Versioned};
use snapshot_tools::diff::{
    AnyDifference, Cause, Collector, DiffError, VersionedSummary, diff_any,
};
use snapshot_tools::header::{HeaderFacts, Origin};
use snapshot_tools::rows::{Interrupted, RowReceiver, RowSender, passes, side_by_side};
use snapshot_tools::side::{Side, Sides};
use snapshot_tools::statistics::Statistics;

use crate::error::{CliError, FailureKind, Result};
use crate::input::{Input, Moment, Summary};
use crate::interrupt::cancellable_progress;
use crate::output::one_line;

/// An event of the comparison: the headers come first, then each row that differs.
pub(crate) enum DiffEvent<'a> {
    /// Both headers, and the collector, which knows the fields in which they differ.
    Headers(&'a Sides<Header>, &'a Collector),
    Row(&'a AnyDifference),
    /// Neither input can be read. This is the first input's error; [`diff_rows`] returns the second
    /// input's error.
    Unreadable(&'a CliError),
}

pub(crate) struct ComparedRows {
    pub(crate) snapshots: Sides<Summary>,
    pub(crate) differences: VersionedSummary,
    /// The last epoch in which a row was registered, for an input whose rows are too old for its
    /// epoch.
    pub(super) outdated: Sides<Option<Epoch>>,
    pub(super) moments: Sides<Moment>,
    /// Whether an input is a node's database, which may be at any event without a fault.
    pub(super) is_node_database: Sides<bool>,
    pub(super) is_checkpoint: Sides<bool>,
    /// A file with the placeholder epoch 0, unless both inputs are known to be at one event.
    pub(super) undated_file: Option<Side>,
}

/// The framing in whose order both inputs send their tables. A stream decides it, because a stream
/// can be read only once.
fn table_order(inputs: &Sides<&mut Input>) -> Result<Framing> {
    let Sides { a, b } = inputs;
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
    let moments = Sides {
        a: a.moment(),
        b: b.moment(),
    };
    let mut collecting = None;
    if !moments.a.is_apart_from(moments.b) {
        collecting = moments.a.collecting().or(moments.b.collecting());
    }
    let comparison = Comparison {
        order,
        collecting,
        origins: Sides {
            a: a.origin(),
            b: b.origin(),
        },
        headers: Sides {
            a: a.header(),
            b: b.header(),
        },
    };

    // Both sides advance together, so only the progress of side A is shown.
    let hidden_progress = cancellable_progress();
    let mut statistics: Sides<Statistics> = Sides::default();
    let (read, compared) = side_by_side(
        |rows| send_rows(a, order, progress, rows, &mut statistics.a),
        |rows| send_rows(b, order, &hidden_progress, rows, &mut statistics.b),
        |rows_a, rows_b| comparison.run(rows_a, rows_b, &mut on_event),
    )
    .map_err(|error| {
        CliError::new(FailureKind::Limit, error).context(
            "cannot spawn 2 threads: raise the limit on processes (`ulimit -u`, TasksMax of a \
             service, or pids.max of a container)",
        )
    })?;

    // An input that cannot be read interrupts the comparison too, so its own error comes first.
    let snapshots = match (read.a, read.b) {
        (Ok(a), Ok(b)) => Sides { a, b },
        (Err(error), Ok(_)) | (Ok(_), Err(error)) => return Err(error),
        (Err(error_a), Err(error_b)) => {
            on_event(DiffEvent::Unreadable(&error_a))?;
            return Err(error_b);
        }
    };
    let differences = match compared {
        Ok(differences) => differences,
        Err(DiffError::Consumer(error)) => return Err(error),
        Err(error) => return Err(not_comparable(one_line(&error))),
    };

    // The headers were read in a pass of their own.
    for (side, summary) in snapshots.iter() {
        let first = comparison.headers[side].map(|header| header.fields());
        if first != Some(summary.map(|summary| summary.header).fields()) {
            return Err(inputs[side].source.changed("its header changed"));
        }
    }
    // The decoders have hashed every row, so their digests expose a row that was not compared.
    if differences.is_same() && snapshots.a.content != snapshots.b.content {
        return Err(inputs.a.source.rows_overlooked("compared"));
    }

    Ok(ComparedRows {
        moments,
        undated_file: undated_file(&snapshots, comparison.origins),
        is_node_database: Sides {
            a: inputs.a.is_node_database(),
            b: inputs.b.is_node_database(),
        },
        is_checkpoint: Sides {
            a: inputs.a.is_checkpoint(),
            b: inputs.b.is_checkpoint(),
        },
        outdated: outdated(&mut inputs, statistics, &differences, progress)?,
        snapshots,
        differences,
    })
}

fn undated_file(snapshots: &Sides<Summary>, origins: Sides<Origin>) -> Option<Side> {
    let cursor = snapshots.a.header.event_cursor();
    if cursor != EventCursor::default() && cursor == snapshots.b.header.event_cursor() {
        return None;
    }
    Side::ALL.into_iter().find(|&side| {
        let facts = HeaderFacts::new(&snapshots[side].header, origins[side]);
        origins[side] == Origin::Found && facts.epoch().is_none()
    })
}

/// What the comparing thread must know about the inputs, which the reading threads have borrowed.
struct Comparison {
    order: Framing,
    /// The epoch of a garbage collection that one side has not completed.
    collecting: Option<Epoch>,
    origins: Sides<Origin>,
    /// A header is `None` if it is unreadable.
    headers: Sides<Option<Versioned<Header>>>,
}

impl Comparison {
    /// Compares the headers and then the rows that the two sides send.
    fn run(
        &self,
        a: &mut RowReceiver,
        b: &mut RowReceiver,
        mut on_event: impl FnMut(DiffEvent<'_>) -> Result<()>,
    ) -> Result<VersionedSummary, DiffError<Interrupted, CliError>> {
        let header = |side| {
            let source = Interrupted;
            self.headers[side].ok_or(DiffError::Rows { side, source })
        };
        let (header_a, header_b) = (header(Side::A)?, header(Side::B)?);

        let mut facts = Sides {
            a: HeaderFacts::of(header_a, self.origins.a),
            b: HeaderFacts::of(header_b, self.origins.b),
        };
        // Without an epoch, the rows that are yet to be collected would look like the other side's
        // loss.
        if let Some(epoch) = self.collecting
            && facts.a.epoch().or(facts.b.epoch()).is_none()
        {
            let in_epoch = |_| Header::Sealed(SealedHeader::offline(epoch));
            facts.a = HeaderFacts::of(header_a.map(in_epoch), Origin::Assumed);
            facts.b = HeaderFacts::of(header_b.map(in_epoch), Origin::Assumed);
        }
        let headers = Sides {
            a: header_a.base,
            b: header_b.base,
        };
        let mut collector = Collector::of(facts, self.order);
        on_event(DiffEvent::Headers(&headers, &collector)).map_err(DiffError::Consumer)?;

        diff_any(a, b, self.order, &mut collector, |row| {
            on_event(DiffEvent::Row(row))
        })?;
        Ok(collector.finish_versioned())
    }
}

/// Finds inputs that are from an earlier epoch than their header says, and returns the last epoch
/// in which they have a registration.
///
/// Such an input has expired rows, as if its node never removed any. But a network registers blobs
/// in every epoch, so the last registration shows the input's real age.
fn outdated(
    inputs: &mut Sides<&mut Input>,
    mut stream_statistics: Sides<Statistics>,
    differences: &VersionedSummary,
    progress: &Progress,
) -> Result<Sides<Option<Epoch>>> {
    let mut outdated = Sides::default();
    for cause in differences.reading().causes {
        let Cause::CollectionDisabled { side, epoch, .. } = cause else {
            continue;
        };
        let mut statistics = mem::take(&mut stream_statistics[side]);
        if !inputs[side].is_stream() {
            inputs[side].read(Hashing::File, progress, |item| statistics.item(&item))?;
        }

        // A snapshot is taken at the start of its epoch, so its last registration is normally from
        // the epoch before.
        let is_too_old =
            |last: &Epoch| epoch.is_some_and(|epoch| last.0.saturating_add(1) < epoch.0);
        outdated[side] = last_registration(statistics).filter(is_too_old);
    }
    Ok(outdated)
}

/// The last epoch in which a row was registered.
fn last_registration(statistics: Statistics) -> Option<Epoch> {
    let tables = statistics.finish_versioned();
    tables
        .iter()
        .filter_map(|(_, table)| table.registered_epoch)
        .map(|epochs| epochs.max)
        .max()
}

/// The error of inputs that are sound, and cannot be compared for another reason.
pub(crate) fn not_comparable(why: impl Display) -> CliError {
    CliError::new(
        FailureKind::Snapshot,
        format!("cannot compare row by row: {why}"),
    )
}

/// Reads an input as often as it takes to send its tables in the order of the framing `order`.
///
/// Few comparisons need statistics, but a stream cannot be read again for them. So only a stream
/// fills `stream_statistics`.
fn send_rows(
    input: &mut Input,
    order: Framing,
    progress: &Progress,
    mut rows: RowSender,
    stream_statistics: &mut Statistics,
) -> Result<Summary> {
    let is_stream = input.is_stream();
    let passes = passes(input.framing, order);
    let mut first_reading: Option<Summary> = None;
    for (index, tables) in passes.iter().enumerate() {
        let is_last_pass = index + 1 == passes.len();
        let on_item = |item: Item<'_>| {
            if is_stream {
                stream_statistics.item(&item);
            }
            rows.item(&item, tables, is_last_pass);
        };
        match &first_reading {
            None => first_reading = Some(input.read(Hashing::FileAndContent, progress, on_item)?),
            Some(first) => {
                let again = input.read(Hashing::File, progress, on_item)?;
                input.require_same(first, &again)?;
            }
        }
    }

    let summary = first_reading.ok_or_else(|| not_comparable("a snapshot has no tables"))?;
    rows.finish();
    Ok(summary)
}
