//! Splits a snapshot into chunk files, which appear all together or not at all, and joins them
//! again.
//!
//! [`snapshot_format`] decides where a snapshot is split, and whether files are chunks of the same
//! one.

#![expect(missing_docs, reason = "names and messages say what most fields are")]

use std::fs::{self, Metadata};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use snapshot_format::{
    ChunkError, ChunkPlan, ChunkPosition, ChunkSet, ContentDigest, ContentHasher, EncodeError,
    Encoder, Entry, FallibleCallback, FormatVersion, Header, InvalidBlob, Item, RawRow,
    SealedHeader, Versioned,
};

use crate::causes::with_causes;
#[doc(hidden)]
#[expect(deprecated, reason = "earlier programs use these names")]
pub use crate::compat::{WrittenChunks, join, join_with};
use crate::compression::{OutputFile, is_named_compressed};
use crate::filesystem::{file_id, parent};
use crate::naming::{chunk_of, chunk_path};
use crate::progress::Progress;
use crate::publish::{AtomicFile, FileSet, PublishError, PublishWarning, Replace};
use crate::sink::{ContentWriter, OutputError, WriteSink};
use crate::summary::SnapshotSummary;
use crate::verify::{ReadBackError, SnapshotReader, VerifyError, read_back_folding};

/// Why chunks could not be written or joined.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChunkFileError {
    #[error(transparent)]
    Read(#[from] VerifyError),
    /// A file is not one of the expected chunks, or a chunk cannot be made.
    #[error("cannot use {}", path.display())]
    Chunk { path: PathBuf, source: ChunkError },
    #[error(transparent)]
    Write(#[from] OutputError),
    #[error("{} was written, but could not be verified", path.display())]
    ReadBack {
        path: PathBuf,
        source: ReadBackError,
    },
    /// A file was replaced while the chunks were read, which may now be those of two snapshots.
    #[error("{} was replaced while the chunks were read; run again", path.display())]
    Replaced { path: PathBuf },
    #[error("no chunk is given")]
    NoChunk,
}

impl ChunkFileError {
    /// Whether the files could be read, and are invalid or not the expected chunks.
    #[must_use]
    pub const fn is_verdict(&self) -> bool {
        match self {
            Self::Read(error) => error.is_verdict(),
            Self::Chunk { .. } => true,
            _ => false,
        }
    }
}

/// A chunk that was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkFile {
    pub path: PathBuf,
    pub summary: SnapshotSummary,
    /// The size of the file in bytes, after compression.
    pub written: u64,
}

/// How chunks are written.
#[derive(Clone, Copy, Debug)]
pub struct ChunkOptions {
    /// The maximum size of a chunk in bytes, before compression.
    pub limit: u64,
    pub replace: Replace,
    /// Whether to read each chunk back before it appears.
    pub read_back: bool,
}

/// Writes the entries of a snapshot to chunk files, which appear together when this is
/// [finished](Self::finish_versioned). If it is dropped before, no chunk appears, and existing
/// ones stay.
pub struct ChunkWriter {
    header: SealedHeader,
    version: FormatVersion,
    options: ChunkOptions,
    plan: ChunkPlan,
    count: u32,
    whole: PathBuf,
    /// Publishes the chunks, if there are several.
    set: Option<FileSet>,
    /// The only chunk, once it is complete.
    only: Option<AtomicFile>,
    /// The chunk that entries go to.
    encoder: Option<ChunkEncoder<OutputFile>>,
    written: Vec<Versioned<ChunkFile>>,
    /// Hashes the rows of all chunks as they are read back.
    read_rows: ContentHasher,
}

type ChunkEncoder<W> = Encoder<WriteSink<ContentWriter<W>>>;

/// The existing chunks of a snapshot at `whole`, except those of a set of `count` chunks. Empty if
/// the directory cannot be read.
#[must_use]
pub fn chunks_beside(whole: &Path, count: u32) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(parent(whole)) else {
        return Vec::new();
    };
    let mut found: Vec<PathBuf> = entries
        .flatten()
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()))
        .filter_map(|entry| entry.file_name().into_string().ok())
        .filter(|name| chunk_of(whole, name).is_some_and(|chunk| chunk.count != count))
        .map(|name| whole.with_file_name(name))
        .collect();
    found.sort();
    found
}

impl ChunkWriter {
    /// Begins a snapshot of `version` in `count` chunks, a number that a [`ChunkPlan`] computes.
    /// The names of the chunks derive from `whole`, the path of a snapshot in one file.
    ///
    /// # Errors
    ///
    /// If the limit is too small, a chunk exists and must not be replaced, or the first file cannot
    /// be created.
    pub fn new_versioned(
        header: &SealedHeader,
        version: FormatVersion,
        count: u32,
        whole: &Path,
        options: ChunkOptions,
    ) -> Result<Self, ChunkFileError> {
        let plan =
            ChunkPlan::new_versioned(header, version, options.limit).map_err(chunk_error(whole))?;
        let set = (count > 1).then(|| begin_set(whole, count, options.replace));
        let mut writer = Self {
            header: *header,
            version,
            options,
            plan,
            count,
            whole: whole.to_path_buf(),
            set: set.transpose().map_err(OutputError::from)?,
            only: None,
            encoder: None,
            written: Vec::new(),
            read_rows: ContentHasher::new(),
        };
        writer.begin()?;
        Ok(writer)
    }

    /// Writes the next entry.
    ///
    /// # Errors
    ///
    /// If the entry does not fit into a chunk, or a file cannot be written.
    pub fn entry(&mut self, entry: &Entry<'_>) -> Result<(), ChunkFileError> {
        self.row(&RawRow::from(entry))
    }

    /// Writes the next mark of an invalid blob.
    ///
    /// # Errors
    ///
    /// As [`Self::entry`], or if the version is 1.
    pub fn mark(&mut self, mark: &InvalidBlob) -> Result<(), ChunkFileError> {
        self.row(&RawRow::from(mark))
    }

    /// Writes the next row of any section.
    ///
    /// # Errors
    ///
    /// As [`Self::entry`], or if the version does not have the row's section.
    pub fn row(&mut self, row: &RawRow<'_>) -> Result<(), ChunkFileError> {
        let begins_chunk = self.plan.admit(row.value().len());
        if begins_chunk.map_err(chunk_error(&self.whole))? {
            self.end()?;
            self.begin()?;
        }
        if let Some(encoder) = &mut self.encoder {
            encoder.row(row).map_err(encode_error)?;
        }
        Ok(())
    }

    /// Ends the last chunk, and returns the content digest of the rows that were read back from all
    /// chunks; `None` if they are not read back. No chunk has appeared yet.
    #[doc(hidden)]
    pub fn end_rows(&mut self) -> Result<Option<ContentDigest>, ChunkFileError> {
        self.end()?;
        let content = self.read_rows.digest_in(self.version);
        Ok(self.options.read_back.then_some(content))
    }

    /// Ends the last chunk, and renames all of them into place. Also returns the number of marks in
    /// each chunk.
    ///
    /// # Errors
    ///
    /// If a file cannot be written, or there are not `count` chunks.
    pub fn finish_versioned(
        mut self,
    ) -> Result<(Vec<Versioned<ChunkFile>>, Vec<PublishWarning>), ChunkFileError> {
        self.end()?;
        if self.plan.chunks() != self.count {
            let (expected, got) = (self.count, self.plan.chunks());
            let missing = ChunkError::Missing { expected, got };
            return Err(chunk_error(&self.whole)(missing));
        }
        let warnings = match (self.set, self.only) {
            (Some(set), _) => set.publish(),
            (None, Some(file)) => file.commit(),
            (None, None) => Ok(Vec::new()),
        };
        Ok((self.written, warnings.map_err(OutputError::from)?))
    }

    /// The header of the chunk after the written ones.
    fn next_header(&self) -> SealedHeader {
        let (index, count) = (self.written.len() as u32, self.count);
        let chunk = ChunkPosition { index, count };
        SealedHeader {
            chunk,
            ..self.header
        }
    }

    fn begin(&mut self) -> Result<(), OutputError> {
        let header = self.next_header();
        let path = chunk_path(&self.whole, header.chunk);
        let file = match &self.set {
            None => AtomicFile::create(&path, self.options.replace)?,
            Some(set) => set.file(&path)?,
        };
        let file = OutputFile::over(file, is_named_compressed(&path))?;
        let sink = WriteSink(ContentWriter::new(file, true));
        self.encoder =
            Some(Encoder::sealed_versioned(sink, &header, self.version).map_err(encode_error)?);
        Ok(())
    }

    fn end(&mut self) -> Result<(), ChunkFileError> {
        let Some(encoder) = self.encoder.take() else {
            return Ok(());
        };
        let header = self.next_header();
        let (file, summary) = finish(encoder, header)?;
        let mut file = file.finish().map_err(OutputError::from)?;
        let written = file.written();
        let path = chunk_path(&self.whole, header.chunk);
        if self.options.read_back && file.is_file() {
            let (progress, rows) = (&Progress::new(), &self.read_rows);
            let read = read_back_folding(&mut file, &summary, progress, rows, ContentHasher::item);
            self.read_rows = read.map_err(|source| {
                let path = path.clone();
                ChunkFileError::ReadBack { path, source }
            })?;
        }
        match &mut self.set {
            None => self.only = Some(file),
            Some(set) => set.add(file).map_err(OutputError::from)?,
        }
        self.written.push(summary.map(|summary| ChunkFile {
            path,
            summary,
            written,
        }));
        Ok(())
    }
}

/// Begins a set of `count` chunk files. If files may be replaced, the set replaces all existing
/// chunks of the snapshot, even if these were more.
fn begin_set(whole: &Path, count: u32, replace: Replace) -> Result<FileSet, PublishError> {
    if replace == Replace::Refuse {
        let mut paths = (0..count).map(|index| chunk_path(whole, ChunkPosition { index, count }));
        if let Some(path) = paths.find(|path| path.symlink_metadata().is_ok()) {
            return Err(PublishError::Exists { path });
        }
    }
    let mut set = FileSet::begin(whole, replace)?;
    if replace == Replace::Allow {
        for path in chunks_beside(whole, count) {
            set.replace_too(&path)?;
        }
    }
    Ok(set)
}

/// Joins the chunks in `files`, given in any order, and writes the snapshot to `out`. After an
/// error, `out` has no valid snapshot.
///
/// `decode` reads and verifies each file. It is usually
/// [`decode_file_versioned`](crate::decode_file_versioned).
///
/// # Errors
///
/// If a file cannot be read or is invalid, the files are not all chunks of one snapshot, or `out`
/// fails.
pub fn join_versioned(
    files: &[PathBuf],
    out: impl Write,
    mut decode: impl FnMut(
        &Path,
        &mut dyn FnMut(Item<'_>),
    ) -> Result<Versioned<SnapshotSummary>, VerifyError>,
) -> Result<Versioned<SnapshotSummary>, ChunkFileError> {
    // A set of chunks may be replaced while it is read. If each path leads to the same file before
    // the first is opened and after the last is read, all chunks are of one set.
    let before: Vec<_> = files.iter().map(|path| identity(path)).collect();
    let chunks = sorted_chunks(files)?;
    let (Some(first), Some(last)) = (chunks.first(), chunks.last()) else {
        return Err(ChunkFileError::NoChunk);
    };
    let Header::Sealed(header) = first.header_of_whole() else {
        return Err(chunk_error(first.path)(ChunkError::Counted));
    };
    let sink = WriteSink(ContentWriter::new(out, true));
    let mut encoder =
        Encoder::sealed_versioned(sink, &header, first.version).map_err(encode_error)?;
    let mut set = ChunkSet::new();
    for SortedChunk { path, .. } in &chunks {
        let mut joining = FallibleCallback::of_items(|item: Item<'_>| {
            set.admit_item(&item).map_err(chunk_error(path))?;
            if let Some(row) = item.row() {
                encoder.row(&row).map_err(encode_error)?;
            }
            Ok::<_, ChunkFileError>(())
        });
        let got = decode(path, &mut |item| joining.item(item))?.version;
        joining.finish()?;
        // A `decode` that passes on no version must not turn version 2 into a snapshot without
        // marks.
        if got != first.version {
            let expected = first.version;
            return Err(chunk_error(path)(ChunkError::Version { expected, got }));
        }
    }
    let header = set.end().map_err(chunk_error(last.path))?;
    let (mut out, summary) = finish(encoder, header)?;
    for (path, before) in files.iter().zip(before) {
        if identity(path) != before {
            return Err(ChunkFileError::Replaced { path: path.clone() });
        }
    }
    out.flush().map_err(OutputError::from)?;
    Ok(summary)
}

/// The file that a path leads to; `None` if it does not exist or is not a file.
fn identity(path: &Path) -> Option<(u64, u64)> {
    let found = fs::metadata(path).ok().filter(Metadata::is_file);
    found.as_ref().map(file_id)
}

/// Ends a snapshot with this header. Returns the writer below, and the summary.
fn finish<W: Write>(
    encoder: ChunkEncoder<W>,
    header: SealedHeader,
) -> Result<(W, Versioned<SnapshotSummary>), OutputError> {
    let encoded = encoder.finish_versioned().map_err(encode_error)?;
    let mut summary = encoded
        .borrowed()
        .map(|encoded| SnapshotSummary::encoded(Header::Sealed(header), None, encoded));
    let (out, content) = encoded.base.sink.0.finish();
    summary.base.content = content;
    Ok((out, summary))
}

/// The header of the snapshot whose chunks are in `files`, taken from the first chunk. Only headers
/// are read.
///
/// # Errors
///
/// If a file cannot be read or has no valid header, or `files` is empty.
pub fn header(files: &[PathBuf]) -> Result<Header, ChunkFileError> {
    let chunks = sorted_chunks(files)?;
    let first = chunks.first().ok_or(ChunkFileError::NoChunk)?;
    Ok(first.header_of_whole())
}

/// A chunk file and its header.
struct SortedChunk<'a> {
    path: &'a Path,
    header: Header,
    version: FormatVersion,
}

impl SortedChunk<'_> {
    /// The header of the whole snapshot.
    fn header_of_whole(&self) -> Header {
        match self.header {
            Header::Sealed(header) => Header::Sealed(SealedHeader {
                chunk: ChunkPosition::WHOLE,
                ..header
            }),
            counted => counted,
        }
    }
}

fn sorted_chunks(files: &[PathBuf]) -> Result<Vec<SortedChunk<'_>>, VerifyError> {
    let mut chunks = Vec::new();
    for path in files {
        let reader = SnapshotReader::open(path)?;
        chunks.push(SortedChunk {
            path,
            header: *reader.header(),
            version: reader.version(),
        });
    }
    chunks.sort_by_key(|chunk| chunk.header.chunk().index);
    Ok(chunks)
}

fn chunk_error(path: &Path) -> impl Fn(ChunkError) -> ChunkFileError {
    move |source| ChunkFileError::Chunk {
        path: path.to_path_buf(),
        source,
    }
}

fn encode_error(error: EncodeError<io::Error>) -> OutputError {
    match error {
        EncodeError::Sink(error) => error.into(),
        error => OutputError::Encode(with_causes(&error)),
    }
}
