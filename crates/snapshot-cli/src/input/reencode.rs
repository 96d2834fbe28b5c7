//! Writes the rows of an [`Input`] with another header, framing or format version.
//!
//! The two framings have their tables in different orders, and rows are never buffered. So a file
//! is read in several *passes*, each of which encodes the tables that come next in the output.
//! A database is simply serialized again.

use std::io::{self, Write};

use snapshot_file::{ContentWriter, Hashing, Progress, SnapshotSummary, WriteSink};
use snapshot_format::{
    EncodeError, Encoder, Event, EventCursor, FallibleCallback, FormatVersion, Framing, Header,
    Item, PerTable, SealedHeader, Table, Versioned,
};
use snapshot_tools::rows::passes;

use super::opened::{Input, Medium};
use crate::error::{CliError, Result};
use crate::output::Output;
use crate::source::Summary;

/// The parts of the input that one reading encodes.
struct Pass {
    tables: Vec<Table>,
    takes_marks: bool,
}

impl Input {
    /// Writes the same rows with `header`, of either framing, to `out`. `summary` comes from an
    /// earlier reading.
    ///
    /// `version` must be the input's version, or 1 to drop the marks of a file. If `summary` has a
    /// content digest, the result has the content digest of the bytes that were written.
    pub(crate) fn write_as(
        &mut self,
        header: &Header,
        version: FormatVersion,
        summary: &Summary,
        out: &mut dyn Write,
        progress: &Progress,
    ) -> Result<Summary> {
        let written = self.encode(header, version, summary, out, progress)?;
        // The content digest depends on the version, but not on the header or the framing.
        if version == summary.version && written.content != summary.content {
            return Err(self.source.rows_overlooked("written"));
        }
        Ok(written)
    }

    fn encode(
        &mut self,
        header: &Header,
        version: FormatVersion,
        summary: &Summary,
        out: &mut dyn Write,
        progress: &Progress,
    ) -> Result<Summary> {
        let hashes_content = summary.content.is_some();

        #[cfg(feature = "database")]
        if let Medium::Database(database, _) = &self.medium {
            let hashing = if hashes_content {
                Hashing::FileAndContent
            } else {
                Hashing::File
            };
            return database.write(header, out, None, hashing, progress);
        }

        let marks = if version.has_marks() {
            summary.marks
        } else {
            0
        };
        let counts = Versioned::new(summary.counts, version, marks);

        let sink = WriteSink(ContentWriter::new(out, hashes_content));
        let encoder = match header {
            Header::Sealed(header) => Encoder::sealed_versioned(sink, header, version),
            Header::Counted(header) => Encoder::counted_versioned(sink, header, counts),
        };
        let mut encoder = encoder.map_err(|error| self.not_encoded(error))?;

        for pass in plan_passes(self.framing, header.framing(), &counts) {
            let again = self.encode_pass(&pass, &mut encoder, progress)?;
            self.require_same(summary, &again)?;
        }

        let encoded = encoder
            .finish_versioned()
            .map_err(|error| self.not_encoded(error))?;
        Ok(encoded.map(|encoded| {
            let mut written = SnapshotSummary::encoded(*header, None, &encoded);
            let WriteSink(writer) = encoded.sink;
            (_, written.content) = writer.finish();
            written
        }))
    }

    /// Reads the input once, and gives the rows of `pass` to `encoder`. Returns the summary of the
    /// input.
    fn encode_pass(
        &mut self,
        pass: &Pass,
        encoder: &mut Encoder<WriteSink<impl Write>>,
        progress: &Progress,
    ) -> Result<Summary> {
        let mut encoding = FallibleCallback::of_items(|item| match item {
            Item::Event(Event::Entry(entry)) if pass.tables.contains(&entry.table) => {
                encoder.entry(entry.table, entry.key.as_bytes(), entry.value)
            }
            Item::Mark(mark) if pass.takes_marks => encoder.mark(&mark),
            _ => Ok(()),
        });
        let summary = self.read(Hashing::File, progress, |item| encoding.item(item))?;
        encoding.finish().map_err(|error| self.not_encoded(error))?;
        Ok(summary)
    }

    /// The summary that the same rows would have with `header`. `None` if there is no `header`, or
    /// if the input cannot be read again.
    pub(crate) fn summarize_as(
        &mut self,
        header: Option<Header>,
        summary: &Summary,
        progress: &Progress,
    ) -> Result<Option<Summary>> {
        let Some(header) = header else {
            return Ok(None);
        };
        if self.is_stream() {
            return Ok(None);
        }
        let written =
            self.write_as(&header, summary.version, summary, &mut io::sink(), progress)?;
        Ok(Some(written))
    }

    /// As [`Self::summarize_as`], under `header` without its event cursor. Shows the progress.
    pub(crate) fn summarize_without_cursor(
        &mut self,
        mut header: SealedHeader,
        summary: &Summary,
        out: &Output,
    ) -> Result<Option<Summary>> {
        header.event_cursor = EventCursor::default();
        let header = Some(Header::Sealed(header));
        out.meter().stage(self.stage(), |progress| {
            self.summarize_as(header, summary, progress)
        })
    }

    /// The error of encoding an input that was valid before: either the output has failed, or the
    /// input has changed.
    fn not_encoded(&self, error: EncodeError<io::Error>) -> CliError {
        match error {
            EncodeError::Sink(error) => error.into(),
            error => self.source.changed(error),
        }
    }
}

/// The passes that turn a file in the framing `from` into an output with `counts` in the framing
/// `to`. Passes that would encode nothing are left out.
fn plan_passes(from: Framing, to: Framing, counts: &Versioned<PerTable<u64>>) -> Vec<Pass> {
    let mut plan: Vec<Pass> = passes(from, to)
        .into_iter()
        .filter(|tables| tables.iter().any(|table| counts[*table] > 0))
        .map(|tables| Pass {
            tables,
            takes_marks: false,
        })
        .collect();

    // The marks follow the tables in both framings.
    if counts.marks > 0 {
        match plan.last_mut() {
            Some(last) => last.takes_marks = true,
            None => plan.push(Pass {
                tables: Vec::new(),
                takes_marks: true,
            }),
        }
    }
    plan
}
