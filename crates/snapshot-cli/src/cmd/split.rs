//! `split`: splits a snapshot into chunk files of limited size.
//!
//! Each chunk's name and header contain the number of chunks, so the input is read twice: first to
//! verify it and count the chunks, then to write them. `create --max-chunk-size` also uses
//! [`ChunkOutput`].

use std::path::{Path, PathBuf};
use std::slice;

use clap::Args;
use serde::Serialize;
use snapshot_file::Hashing;
use snapshot_file::chunks::{ChunkFile, ChunkOptions, ChunkWriter, chunks_beside};
use snapshot_file::filesystem::is_same_file;
use snapshot_file::naming::chunk_path;
use snapshot_file::publish::{Destination, FileSet, Replace};
use snapshot_format::{
    ChunkError, ChunkPlan, ChunkPosition, Event, FallibleCallback, Header, Item, SealedHeader,
    Versioned,
};

use crate::args::ByteSize;
use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{Input, InputArgs, InputPath, Purpose, Summary, require_whole};
use crate::interrupt;
use crate::output::{
    Content, Escaped, Output, OutputPath, SnapshotReport, WriteArgs, check_output, counted,
    is_overwritten, warn_of, would_overwrite, written_size,
};

pub(crate) const HELP: &str = with_exit_codes!(
    "For --output NAME.bin, the chunks are named NAME.chunk-0-of-3.bin and so on. Each chunk is a \
     valid sealed file, and the same input and size always give the same chunks. A snapshot that \
     fits in one chunk is written as NAME.bin.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot split epoch_11.bin --max-chunk-size 100MiB -o parts/epoch_11.bin\n",
    "  blob-snapshot split epoch_11.bin --max-chunk-size 1GiB --output parts.bin.zst\n",
    "  blob-snapshot join parts/epoch_11.chunk-*.bin --output epoch_11.bin"
);

#[derive(Debug, Args)]
pub(crate) struct SplitArgs {
    /// Maximum chunk size before compression, for example 4096, 64KiB, 100MiB or 1GiB
    #[arg(long, value_name = "SIZE")]
    #[arg(short_help = "Maximum chunk size before compression")]
    max_chunk_size: ByteSize,
    /// Base output name; chunks are compressed if it ends in .zst
    #[arg(long, short, value_name = "FILE", short_help = "Base output name")]
    output: OutputPath,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    input: InputArgs,
}

/// Where and how chunks are written.
pub(crate) struct ChunkOutput<'a> {
    /// The maximum size of a chunk before compression.
    pub(crate) limit: ByteSize,
    /// The name for a snapshot that fits in one file; chunk names are derived from it.
    pub(crate) output: &'a Path,
    pub(crate) write: WriteArgs,
}

/// The result of the first pass over the input.
struct SplitPlan {
    summary: Summary,
    header: SealedHeader,
    /// The number of chunks.
    count: u32,
}

#[derive(Debug, Serialize)]
struct SplitReport {
    #[serde(flatten)]
    snapshot: SnapshotReport,
    chunks: Vec<ChunkReport>,
    verified: bool,
}

#[derive(Debug, Serialize)]
struct ChunkReport {
    output: String,
    written_bytes: u64,
    #[serde(flatten)]
    snapshot: SnapshotReport,
}

pub(crate) fn run(args: &SplitArgs, out: &mut Output) -> Result<()> {
    let InputArgs { source, read } = &args.input;
    read.check(slice::from_ref(source), out)?;
    let chunks = ChunkOutput {
        limit: args.max_chunk_size,
        output: &args.output.path,
        write: args.write,
    };
    chunks.prepare(source, out)?;
    let mut input = read.open(source, Purpose::WriteFile, out)?;
    chunks.write(&mut input, out)
}

/// Warns that `old_chunks`, which an earlier run wrote, remain next to `output`.
pub(crate) fn warn_of_chunks(output: &Path, old_chunks: &[PathBuf], out: &mut Output) {
    if let Some(first) = old_chunks.first() {
        out.warn(format_args!(
            "keeping {} of {} (first: {}): delete any that belong to another snapshot",
            counted(old_chunks.len() as u64, "existing chunk"),
            output.display(),
            first.display()
        ));
    }
}

impl ChunkOutput<'_> {
    /// Rejects invalid outputs before anything is opened.
    ///
    /// A run moves existing chunks aside while it replaces them. If an earlier run was killed at
    /// that point, this moves the chunks back, and they stay even if this run fails later.
    pub(crate) fn prepare(&self, source: &InputPath, out: &Output) -> Result<()> {
        // An input file is not checked here, because the chunks' names depend on their number.
        // `check_files` later makes sure that no chunk overwrites it.
        let inputs = match source {
            InputPath::Database(_) => slice::from_ref(source),
            _ => &[],
        };
        let destination = check_output(self.output, Content::Snapshot, inputs)?;
        if destination == Destination::Stdout {
            return Err(CliError::usage(
                "chunks cannot be written to standard output: pass a file name to --output",
            ));
        }
        if destination == Destination::Special {
            return Err(CliError::usage(format!(
                "chunks cannot be written to {}, a device or pipe: pass a file name to --output",
                self.output.display()
            )));
        }

        // Until the chunks are counted, their names are unknown, so only the directory is tested.
        // For a symlink even that is unknown: a single file goes to its target, but chunks do not.
        if !self.output.is_symlink() {
            OutputPath::of(self.output.to_path_buf()).require_creatable(Replace::Allow)?;
        }

        if FileSet::recover(self.output)? {
            out.note(format_args!(
                "restored the chunks of {} that an interrupted run had moved aside",
                Escaped(self.output.display())
            ));
        }
        Ok(())
    }

    /// Splits `input`: writes the chunks, reads them back, and prints the result.
    pub(crate) fn write(&self, input: &mut Input, out: &mut Output) -> Result<()> {
        let plan = self.plan(input, out)?;
        self.check_files(&input.source, plan.count, out)?;
        let written = self.write_chunks(input, &plan, out)?;
        print_result(&plan.summary, &written, !self.write.no_verify, out)
    }

    /// The first pass: verifies the input, and counts the chunks.
    fn plan(&self, input: &mut Input, out: &Output) -> Result<SplitPlan> {
        let version = input.version;
        let name = input.source.name();
        let limit_error = |error: ChunkError| CliError::usage(error).context("--max-chunk-size");
        // Fail before the rows are read if the header already rules out the split.
        match input.header().map(|header| header.base) {
            Some(Header::Counted(_)) => return Err(not_sealed(&name)),
            Some(Header::Sealed(header)) if header.chunk.is_whole() => {
                ChunkPlan::new_versioned(&header, version, self.limit.0).map_err(limit_error)?;
            }
            _ => {}
        }

        // The planner decides where each chunk ends. It is created from the header, and stays
        // `None` unless the input has the sealed framing.
        let mut planner: Option<ChunkPlan> = None;
        // The reader's callback cannot fail, so this wrapper holds the first error until `finish`.
        let mut planning = FallibleCallback::of_items(|item| -> Result<(), ChunkError> {
            if let Item::Event(Event::Header(Header::Sealed(header))) = item {
                planner = Some(ChunkPlan::new_versioned(header, version, self.limit.0)?);
            }
            if let (Some(row), Some(planner)) = (item.row(), &mut planner) {
                planner.admit(row.value().len())?;
            }
            Ok(())
        });
        let summary = input.read_keeping_copy(out, |item| planning.item(item))?;

        require_whole(&summary.header, &name)?;
        planning.finish().map_err(limit_error)?;
        let (Header::Sealed(header), Some(planner)) = (summary.header, planner) else {
            return Err(not_sealed(&name));
        };
        Ok(SplitPlan {
            summary,
            header,
            count: planner.chunks(),
        })
    }

    /// Rejects outputs that would overwrite the input, and warns of existing files that stay.
    fn check_files(&self, source: &InputPath, count: u32, out: &mut Output) -> Result<()> {
        let new_chunks =
            (0..count).map(|index| chunk_path(self.output, ChunkPosition { index, count }));
        let old_chunks = chunks_beside(self.output, count);
        let mut files = new_chunks.chain(old_chunks.iter().cloned());
        if files.any(|file| is_overwritten(source, &file)) {
            return Err(would_overwrite(&source.name()));
        }

        // Old chunks are replaced only with --force, and only by chunks, not by a single file.
        let old_chunks_remain = self.write.force.replace == Replace::Refuse || count == 1;
        if old_chunks_remain {
            warn_of_chunks(self.output, &old_chunks, out);
        }

        // Chunks never replace a snapshot that is a single file.
        let single_file = self.output;
        if count > 1 && single_file.exists() && !is_same_file(single_file, source.path()) {
            out.warn(format_args!(
                "keeping {} next to the chunks: it may belong to another snapshot",
                single_file.display()
            ));
        }
        Ok(())
    }

    /// The second pass: writes the chunks, and renames them into place if the input is unchanged.
    fn write_chunks(
        &self,
        input: &mut Input,
        plan: &SplitPlan,
        out: &mut Output,
    ) -> Result<Vec<Versioned<ChunkFile>>> {
        let options = ChunkOptions {
            limit: self.limit.0,
            replace: self.write.force.replace,
            read_back: !self.write.no_verify,
        };
        interrupt::clean_up_on_signals();

        let unit = input.stage().unit;
        let (written, warnings) = out
            .meter()
            .during("writing", unit, |progress| -> Result<_> {
                let version = plan.summary.version;
                let mut writer = ChunkWriter::new_versioned(
                    &plan.header,
                    version,
                    plan.count,
                    self.output,
                    options,
                )?;

                let mut rows_written = 0;
                let mut writing = FallibleCallback::of_items(|item| -> Result<()> {
                    if let Some(row) = item.row() {
                        writer.row(&row)?;
                        rows_written += 1;
                    }
                    Ok(())
                });
                let second_pass = input.read(Hashing::File, progress, |item| writing.item(item))?;
                writing.finish()?;

                input.require_same(&plan.summary, &second_pass)?;

                // The command prints the input's content digest, so the chunks must have the same
                // digest. With --no-verify they are not read back, and only the row count is known.
                let read_back_digest = writer.end_rows()?;
                let digest_differs =
                    read_back_digest.is_some() && read_back_digest != plan.summary.content;
                if digest_differs || rows_written != SnapshotReport::from(&second_pass).rows {
                    return Err(input.source.rows_overlooked("written"));
                }
                Ok(writer.finish_versioned()?)
            })?;
        warn_of(&warnings, out);
        Ok(written)
    }
}

/// Prints a summary of the complete snapshot, and a line for each chunk.
fn print_result(
    summary: &Summary,
    written: &[Versioned<ChunkFile>],
    verified: bool,
    out: &mut Output,
) -> Result<()> {
    let snapshot = SnapshotReport::from(summary);
    out.line(snapshot)?;

    let chunks: Vec<ChunkReport> = written.iter().map(ChunkReport::new).collect();
    for chunk in &chunks {
        out.line(chunk.line())?;
    }

    let verification = if verified {
        "all chunks were read back and verified"
    } else {
        "the chunks were not read back"
    };
    out.sentence(format_args!(
        "compare the content digest with other nodes: it covers the complete snapshot; \
         {verification}"
    ))?;
    out.json_result(&SplitReport {
        snapshot,
        chunks,
        verified,
    })
}

impl ChunkReport {
    fn new(chunk: &Versioned<ChunkFile>) -> Self {
        let summary = chunk.borrowed().map(|chunk| chunk.summary);
        Self {
            output: chunk.path.display().to_string(),
            written_bytes: chunk.written,
            snapshot: SnapshotReport::from(&summary),
        }
    }

    fn line(&self) -> String {
        let name = Escaped(&self.output);
        let size = written_size(self.written_bytes, self.snapshot.size);
        let rows = counted(self.snapshot.rows, "row");
        let digest = self.snapshot.digest;
        format!("wrote {name}: {size}, {rows}, file digest {digest}")
    }
}

fn not_sealed(name: &str) -> CliError {
    CliError::usage(format!(
        "cannot split {name}: it is a counted file, and only sealed snapshots can be split; \
         convert it first with `blob-snapshot convert`"
    ))
}
