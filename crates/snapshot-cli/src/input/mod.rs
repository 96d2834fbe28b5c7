//! What commands read: snapshots, databases and documents, wherever they are, and what is expected
//! of them.
//!
//! An [`Input`] is open: it can be read, often more than once, and on any thread.

pub(crate) mod artifacts;
mod blob;
#[cfg(feature = "transport")]
mod chain;
#[cfg(feature = "database")]
mod database;
mod expect;
#[cfg(feature = "database")]
mod files;
mod header;
#[cfg(feature = "transport")]
mod host_id;
mod invalid_blobs;
#[cfg(feature = "transport")]
mod node_config;
#[cfg(feature = "database")]
pub(crate) mod node_marks;
mod notes;
mod row_diff;
pub(crate) mod select;
#[cfg(feature = "transport")]
mod transport;
mod trust;

use std::fs::File;
use std::io::{self, Cursor, Read, Seek as _, Write};
use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use snapshot_file::compression::{Foreign, Transport};
use snapshot_file::filesystem::in_temporary_dir;
use snapshot_file::{
    ContentWriter, Hashing, Progress, ReadError, SnapshotSummary, Stage, Unit, VerifyError,
    WriteSink, compression, decode_file_versioned, decode_versioned,
};
use snapshot_format::{
    BlobId, EncodeError, Encoder, Epoch, Event, EventCursor, FallibleCallback, FormatVersion,
    Framing, Header, InvalidBlob, Item, ObjectId, Record, SealedHeader, Table, Versioned,
    VersionedDecoder,
};
use snapshot_tools::header::Origin;
use snapshot_tools::rows::passes;
use snapshot_trust::plain_text;

pub(crate) use self::blob::{Blob, Bytes, blob_id, shards};
#[cfg(feature = "transport")]
pub(crate) use self::chain::{ChainArgs, HEADER_VARIABLE, read_chain};
#[cfg(feature = "database")]
pub(crate) use self::database::{Database, open_database, open_families};
pub(crate) use self::expect::{
    ExpectArgs, LIST_DIGEST, list_for_snapshot, mismatch, snapshot_for_list,
};
#[cfg(feature = "database")]
pub(crate) use self::files::{FilesCondition, check_files};
pub(crate) use self::header::{
    ASSUMED_VERSION, CursorArgs, HeaderArgs, epoch_of_checkpoint, recorded_version,
};
#[cfg(feature = "transport")]
pub(crate) use self::host_id::host_id;
pub(crate) use self::invalid_blobs::{
    ListReport, read_if_list, read_list, writing_command, writing_command_of,
};
#[cfg(feature = "transport")]
pub(crate) use self::node_config::NodeNames;
pub(crate) use self::notes::{
    distinct_nodes, note_not_compared, note_unproven, require_whole, warn_of_chunk,
};
pub(crate) use self::row_diff::{
    CauseReport, Causes, DiffEvent, Others, diff_rows, not_comparable, open_each,
};
#[cfg(feature = "transport")]
pub(crate) use self::transport::{location, location_options, note_delay, with_store};
pub(crate) use self::trust::{
    CertificateArgs, Claim, Signers, TrustArgs, is_about_list, judge_list, judge_snapshot,
    parse_blob_id, parse_expected_blob_id, read_committee, unknown_keys, unusable,
    warn_of_low_threshold,
};
use crate::args::OpenArgs;
use crate::error::{CliError, Result};
use crate::file_kind::{FileKind, read_limited};
use crate::output::{OUTPUT_DISK, Output};
pub(crate) use crate::source::{Proof, Source, Summary};

/// One input. Flatten this last: clap puts the options that follow under the headings of these.
#[derive(Debug, Args)]
pub(crate) struct InputArgs {
    /// Snapshot file, checkpoint, or database of a stopped node; use - for standard input
    #[arg(value_name = "PATH", value_hint = ValueHint::AnyPath)]
    pub(crate) source: Source,
    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

/// Several inputs. Flatten this last, as [`InputArgs`].
#[derive(Debug, Args)]
pub(crate) struct InputsArgs {
    /// Snapshot files, checkpoints, or databases of stopped nodes; use - for standard input
    #[arg(required = true, value_name = "PATH", value_hint = ValueHint::AnyPath)]
    pub(crate) sources: Vec<Source>,
    #[command(flatten)]
    pub(crate) read: ReadArgs,
}

/// Options for databases among the inputs.
#[derive(Debug, Args)]
pub(crate) struct ReadArgs {
    #[command(flatten)]
    pub(crate) header: HeaderArgs,
    #[command(flatten)]
    pub(crate) open: OpenArgs,
}

impl ReadArgs {
    /// Rejects inputs and options that contradict each other, and warns of options that have no
    /// effect.
    pub(crate) fn check(&self, sources: &[Source], out: &mut Output) -> Result<()> {
        self.header.check()?;
        Source::require_distinct(sources)?;
        // A path that does not exist may be a mistyped database.
        let database =
            |source: &Source| matches!(source, Source::Database(_)) || !source.path().exists();
        if self.header.is_given() && !sources.iter().any(database) {
            out.warn(
                "header options only apply to databases; a snapshot file keeps its own header",
            );
        }
        Ok(())
    }

    /// Opens `source`. A database gets the version `like`, unless an option or its checkpoint names
    /// another one.
    pub(crate) fn open_like(
        &self,
        source: &Source,
        like: Option<FormatVersion>,
        out: &mut Output,
    ) -> Result<Input> {
        let version = self.header.version(source.path(), like);
        Input::open(source, version, &self.open, Some(&self.header), out)
    }
}

/// The format version of a file, or the version in a checkpoint's `BOUNDARY`. Streams are not read.
pub(crate) fn known_version(source: &Source) -> Option<FormatVersion> {
    match source {
        Source::File(path) => version_of(&first_bytes(compression::open(path).ok()?)),
        Source::Database(path) => recorded_version(path),
        Source::Stdin | Source::Special(_) => None,
    }
}

/// A snapshot, a database or a document that was opened to be read.
pub(crate) struct Input {
    pub(crate) source: Source,
    medium: Medium,
    pub(crate) framing: Framing,
    /// The format version; 1 if the input does not begin as a snapshot.
    pub(crate) version: FormatVersion,
    /// Whether the input begins as a JSON object does, which no snapshot does.
    pub(crate) is_json: bool,
}

enum Medium {
    File,
    /// The bytes of a pipe or device that are yet to be read.
    Stream(Box<dyn Read + Send>),
    /// The copy of a stream, in a temporary file without a name, which the system removes when the
    /// process ends.
    Copied(File),
    /// A database, and the header with which it is serialized.
    #[cfg(feature = "database")]
    Database(Box<Database>, Header),
}

impl Input {
    /// Opens `source`, and prints all warnings. A database is serialized in `version`; without
    /// options for its `header`, only the rows are of use.
    pub(crate) fn open(
        source: &Source,
        version: FormatVersion,
        args: &OpenArgs,
        header: Option<&HeaderArgs>,
        out: &mut Output,
    ) -> Result<Self> {
        let mut reader: Box<dyn Read + Send> = match source {
            Source::File(path) => return Ok(Self::file(path)),
            #[cfg(not(feature = "database"))]
            Source::Database(path) => {
                let path = crate::output::Escaped(path.display());
                let error = CliError::not_built("database", "support databases");
                return Err(error.context(format_args!("cannot read {path}")));
            }
            #[cfg(feature = "database")]
            Source::Database(path) => {
                let database = open_database(path, version, args, out)?;
                let header = match header {
                    Some(header) => header.resolve(path, out)?,
                    None => Header::Sealed(SealedHeader::offline(Epoch(0))),
                };
                return Ok(Self::database(source.clone(), database, header));
            }
            Source::Special(path) => Box::new(open(path)?),
            Source::Stdin => {
                let stdin = Transport::new(io::stdin());
                Box::new(stdin.map_err(|error| source.unreadable(ReadError::new(0, error)))?)
            }
        };
        let begin = first_bytes(&mut reader);
        let reader = Cursor::new(begin.clone()).chain(reader);
        let medium = Medium::Stream(Box::new(reader));
        Ok(Self::new(source.clone(), medium, &begin))
    }

    /// The file at `path`. If it cannot be opened, reading it fails.
    pub(crate) fn file(path: &Path) -> Self {
        let begin = compression::open(path).map(first_bytes).unwrap_or_default();
        Self::new(Source::File(path.to_path_buf()), Medium::File, &begin)
    }

    /// A database, which is serialized with `header` when it is read.
    #[cfg(feature = "database")]
    pub(crate) fn database(source: Source, database: Database, header: Header) -> Self {
        Self {
            source,
            framing: header.framing(),
            version: database.version,
            medium: Medium::Database(Box::new(database), header),
            is_json: false,
        }
    }

    fn new(source: Source, medium: Medium, begin: &[u8]) -> Self {
        Self {
            source,
            medium,
            framing: framing_of(begin),
            version: version_of(begin).unwrap_or_default(),
            // An even number of bytes, as the text may be UTF-16.
            is_json: FileKind::of_bytes(begin.get(..8).unwrap_or(begin)) == Some(FileKind::Json),
        }
    }

    pub(crate) const fn is_stream(&self) -> bool {
        matches!(self.medium, Medium::Stream(..))
    }

    /// Whether the header was found in a file, or made of options for a database.
    pub(crate) const fn origin(&self) -> Origin {
        match self.source {
            Source::Database(_) => Origin::Assumed,
            _ => Origin::Found,
        }
    }

    pub(crate) const fn stage(&self) -> Stage {
        let (name, unit) = match self.source {
            Source::Database(_) => ("serializing", Unit::Rows),
            _ => ("reading", Unit::Bytes),
        };
        Stage { name, unit }
    }

    /// Reads the input to its end, and hands each item to `on_item`.
    pub(crate) fn read(
        &mut self,
        hashing: Hashing,
        progress: &Progress,
        on_item: impl FnMut(Item<'_>),
    ) -> Result<Summary> {
        let (path, unreadable) = (self.source.path(), |error| self.source.unreadable(error));
        match &mut self.medium {
            Medium::File => Ok(decode_file_versioned(path, hashing, progress, on_item)?),
            Medium::Stream(reader) => {
                decode_versioned(reader, hashing, progress, on_item).map_err(unreadable)
            }
            Medium::Copied(file) => (file.rewind())
                .map_err(|source| ReadError::new(0, source))
                .and_then(|()| decode_versioned(file, hashing, progress, on_item))
                .map_err(unreadable),
            #[cfg(feature = "database")]
            Medium::Database(database, header) => {
                let sink = DecodingWriter(VersionedDecoder::new(), on_item);
                database.write(header, sink, None, hashing, progress)
            }
        }
    }

    /// As [`Self::read`], and shows the progress.
    pub(crate) fn scan(
        &mut self,
        hashing: Hashing,
        out: &Output,
        on_item: impl FnMut(Item<'_>),
    ) -> Result<Summary> {
        (out.meter()).stage(self.stage(), |it| self.read(hashing, it, on_item))
    }

    /// As [`Self::read`], for the summary alone: the rows of a database are not decoded. Shows the
    /// progress.
    pub(crate) fn summarize(&mut self, hashing: Hashing, out: &Output) -> Result<Summary> {
        out.meter().stage(self.stage(), |progress| {
            #[cfg(feature = "database")]
            if let Medium::Database(database, header) = &self.medium {
                return database.write(header, io::sink(), None, hashing, progress);
            }
            self.read(hashing, progress, |_| {})
        })
    }

    /// As [`Self::read`] with both digests, and shows the progress. A stream is copied, so that it
    /// can be read again.
    pub(crate) fn read_keeping_copy(
        &mut self,
        out: &Output,
        on_item: impl FnMut(Item<'_>),
    ) -> Result<Summary> {
        out.meter().stage(self.stage(), |progress| {
            let Medium::Stream(reader) = &mut self.medium else {
                return self.read(Hashing::FileAndContent, progress, on_item);
            };
            let (mut file, _) = temporary_file()?;
            let copied = Tee(reader, &mut file);
            let summary = decode_versioned(copied, Hashing::FileAndContent, progress, on_item)
                .map_err(|error| self.source.unreadable(error))?;
            self.medium = Medium::Copied(file);
            Ok(summary)
        })
    }

    pub(crate) const fn stream_copy(&self) -> Option<&File> {
        match &self.medium {
            Medium::Copied(file) => Some(file),
            _ => None,
        }
    }

    /// Writes the same rows with `header`, of either framing, to `out`. `summary` comes from an
    /// earlier reading.
    ///
    /// `version` must be the input's version, or 1 to drop the marks of a file.
    pub(crate) fn write_as(
        &mut self,
        header: &Header,
        version: FormatVersion,
        summary: &Summary,
        out: &mut dyn Write,
        progress: &Progress,
    ) -> Result<Summary> {
        #[cfg(feature = "database")]
        if let Medium::Database(database, _) = &self.medium {
            let mut written = database.write(header, out, None, Hashing::File, progress)?;
            written.base.content = summary.content;
            return Ok(written);
        }
        // The content digest depends on the version.
        let sink = WriteSink(ContentWriter::new(out, version != summary.version));
        let marks = if version.has_marks() {
            summary.marks
        } else {
            0
        };
        let counts = Versioned::new(summary.counts, version, marks);
        let mut encoder = match header {
            Header::Sealed(header) => Encoder::sealed_versioned(sink, header, version),
            Header::Counted(header) => Encoder::counted_versioned(sink, header, counts),
        }
        .map_err(|error| self.not_encoded(error))?;
        // The other framing has its tables in another order, so that the input is read several
        // times.
        let mut passes = passes(self.framing, header.framing());
        passes.retain(|pass| pass.iter().any(|table| counts[*table] > 0));
        if passes.is_empty() && marks > 0 {
            passes.push(Vec::new());
        }
        for (index, pass) in passes.iter().enumerate() {
            // The marks follow the tables in both framings.
            let takes_marks = marks > 0 && index + 1 == passes.len();
            let mut encoding = FallibleCallback::of_items(|item| match item {
                Item::Event(Event::Entry(entry)) if pass.contains(&entry.table) => {
                    encoder.entry(entry.table, entry.key.as_bytes(), entry.value)
                }
                Item::Mark(mark) if takes_marks => encoder.mark(&mark),
                _ => Ok(()),
            });
            let again = self.read(Hashing::File, progress, |item| encoding.item(item))?;
            encoding.finish().map_err(|error| self.not_encoded(error))?;
            self.require_same(summary, &again)?;
        }
        let encoded = (encoder.finish_versioned()).map_err(|error| self.not_encoded(error))?;
        Ok(encoded.map(|encoded| {
            let written = SnapshotSummary::encoded(*header, None, &encoded);
            let content = encoded.sink.0.finish().1.or(summary.content);
            SnapshotSummary { content, ..written }
        }))
    }

    /// The summary of the same rows under `header`, if there is one. `None` if the input cannot be
    /// read again.
    pub(crate) fn summarize_as(
        &mut self,
        header: Option<Header>,
        summary: &Summary,
        progress: &Progress,
    ) -> Result<Option<Summary>> {
        let header = header.filter(|_| !self.is_stream());
        let written = header
            .map(|it| self.write_as(&it, summary.version, summary, &mut io::sink(), progress));
        written.transpose()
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
        (out.meter()).stage(self.stage(), |it| self.summarize_as(header, summary, it))
    }

    /// The row with this key, if the input is a database that has it. Other inputs have to be read.
    pub(crate) fn row(&self, table: Table, key: &ObjectId) -> Result<Option<Record>> {
        #[cfg(feature = "database")]
        if let Medium::Database(database, _) = &self.medium {
            return Ok(snapshot_store::row(&database.opened, table, key)?);
        }
        Ok(None)
    }

    /// As [`Self::row`], for the mark of an invalid blob. A database has marks only in version 2.
    pub(crate) fn mark(&self, id: &BlobId) -> Result<Option<InvalidBlob>> {
        #[cfg(feature = "database")]
        if let Medium::Database(database, _) = &self.medium
            && self.version.has_marks()
        {
            return Ok(snapshot_store::mark(&database.opened, id)?);
        }
        Ok(None)
    }

    /// The text of a document of `kind`, which may have `limit` bytes.
    pub(crate) fn text(self, limit: usize, kind: FileKind) -> io::Result<Vec<u8>> {
        let bytes = match self.medium {
            Medium::Stream(reader) => read_limited(reader, limit, kind),
            _ => read_limited(compression::open(self.source.path())?, limit, kind),
        }?;
        Ok(plain_text(&bytes).into_owned())
    }

    /// The error of an input that was sound and cannot be encoded: either the output fails, or the
    /// input has changed.
    fn not_encoded(&self, error: EncodeError<io::Error>) -> CliError {
        match error {
            EncodeError::Sink(error) => error.into(),
            error => self.source.changed(error),
        }
    }

    pub(crate) fn require_same(&self, before: &Summary, again: &Summary) -> Result<()> {
        if before.is_same(again) {
            return Ok(());
        }
        Err(self.source.changed("its digest changed"))
    }
}

fn open(path: &Path) -> Result<Transport<File>> {
    compression::open(path).map_err(|error| cannot_open(path, error))
}

fn cannot_open(path: &Path, source: io::Error) -> CliError {
    let path = path.to_path_buf();
    VerifyError::Open { path, source }.into()
}

/// The first bytes, which tell the framing. There may be fewer: errors are reported when the input
/// is read to its end.
fn first_bytes(reader: impl Read) -> Vec<u8> {
    let (mut begin, limit) = (Vec::new(), Framing::DETECTION_LEN as u64);
    // The vector has the bytes that were read before an error.
    let _ = reader.take(limit).read_to_end(&mut begin);
    begin
}

fn framing_of(begin: &[u8]) -> Framing {
    // A file with a foreign compression has no framing, and is refused when it is read.
    let foreign = begin.first_chunk().copied().and_then(Foreign::of_magic);
    match begin.last() {
        Some(byte) if begin.len() == Framing::DETECTION_LEN && foreign.is_none() => {
            Framing::from_byte_8(*byte)
        }
        _ => Framing::Sealed,
    }
}

fn version_of(begin: &[u8]) -> Option<FormatVersion> {
    let mut version = None;
    // An error is reported when the input is read to its end.
    let _ = VersionedDecoder::new().push(begin, |item| {
        if let Item::Version(found) = item {
            version = Some(found);
        }
    });
    version
}

/// A temporary file without a name, which the system removes when the process ends, and the
/// directory that took it.
pub(crate) fn temporary_file() -> Result<(File, PathBuf)> {
    let made = in_temporary_dir(OUTPUT_DISK.get().cloned(), |dir| tempfile::tempfile_in(dir));
    let context = "cannot create a temporary file: set TMPDIR to a writable directory";
    made.map_err(|error| CliError::new("scratch", error).context(context))
}

/// A reader that writes all that is read to a temporary copy.
pub(crate) struct Tee<R, W>(pub(crate) R, pub(crate) W);

impl<R: Read, W: Write> Read for Tee<R, W> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.0.read(buffer)?;
        let bytes = buffer.get(..read).unwrap_or_default();
        self.1.write_all(bytes).map_err(|error| {
            io::Error::other(format!(
                "cannot write a temporary copy: {error}; set TMPDIR to a directory with more space"
            ))
        })?;
        Ok(read)
    }
}

/// Decodes what is written, and hands each item to a callback.
struct DecodingWriter<F>(VersionedDecoder, F);

impl<F: FnMut(Item<'_>)> Write for DecodingWriter<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let Self(decoder, on_item) = self;
        decoder.push(bytes, on_item).map_err(io::Error::other)?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
