//! `split`: splits a snapshot into chunk files of limited size.

use std::path::{Path, PathBuf};
use std::slice;

use clap::Args;
use serde::Serialize;
use snapshot_file::Hashing;
use snapshot_file::chunks::{ChunkOptions, ChunkWriter, chunks_beside};
use snapshot_file::filesystem::is_same_file;
use snapshot_file::naming::chunk_path;
use snapshot_file::publish::{Destination as Kind, FileSet, Replace};
use snapshot_format::{
    ChunkError, ChunkPlan, ChunkPosition, Event, FallibleCallback, Header, InvalidBlob, Item,
    SealedHeader,
};

use crate::args::ByteSize;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{Input, InputArgs, Source, Summary, require_whole};
use crate::interrupt;
use crate::output::{
    Content, Destination, Escaped, Output, SnapshotReport, WriteArgs, check_output, counted,
    is_overwritten, warn_of, would_overwrite, written_size,
};

pub(crate) const HELP: &str = with_exit_codes!(
    "For --output NAME.bin, the chunks are named NAME.chunk-0-of-3.bin and so on. Each chunk is a \
     valid ",
    "sealed file, and the same input and size always give the same chunks. A snapshot that fits in \
     one chunk ",
    "is written as NAME.bin.\n",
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
    max_chunk_size: ByteSize,
    /// Base output name; chunks are compressed if it ends in .zst
    #[arg(long, short, value_name = "FILE")]
    output: Destination,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    input: InputArgs,
}

pub(crate) struct ChunkOutput<'a> {
    pub(crate) limit: ByteSize,
    /// The name for a snapshot that fits in one file; chunk names are derived from it.
    pub(crate) output: &'a Path,
    pub(crate) write: WriteArgs,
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
    let mut input = read.open_like(source, None, out)?;
    chunks.write(&mut input, out)
}

pub(crate) fn warn_of_chunks(output: &Path, others: &[PathBuf], out: &mut Output) {
    if let Some(first) = others.first() {
        out.warn(format_args!(
            "keeping {} of {} (first: {}): delete any that belong to another snapshot",
            counted(others.len() as u64, "existing chunk"),
            output.display(),
            first.display()
        ));
    }
}

impl ChunkOutput<'_> {
    /// Rejects invalid outputs before anything is opened, and restores chunks that a killed run had
    /// moved aside. They stay restored even if this run fails later.
    pub(crate) fn prepare(&self, source: &Source, out: &Output) -> Result<()> {
        // Whether a chunk would overwrite the input is checked when the number of chunks is known.
        let inputs = match source {
            Source::Database(_) => slice::from_ref(source),
            _ => &[],
        };
        match check_output(self.output, Content::Snapshot, inputs)? {
            Kind::Stdout => Err(CliError::usage(
                "chunks cannot be written to standard output: pass a file name to --output",
            )),
            Kind::Special => Err(CliError::usage(format!(
                "chunks cannot be written to {}, a device or pipe: pass a file name to --output",
                self.output.display()
            ))),
            _ => Ok(()),
        }?;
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
        let (summary, header, count) = self.plan(input, out)?;
        self.check_files(&input.source, count, out)?;
        let verified = !self.write.no_verify;
        let options = ChunkOptions {
            limit: self.limit.0,
            replace: self.write.force.replace,
            read_back: verified,
        };
        interrupt::clean_up_on_signals();
        let unit = input.stage().unit;
        let (written, warnings) = out.meter().during("writing", unit, |progress| {
            let mut writer =
                ChunkWriter::new_versioned(&header, summary.version, count, self.output, options)?;
            let mut writing = FallibleCallback::of_items(|item| match item {
                Item::Event(Event::Entry(entry)) => Ok(writer.entry(&entry)?),
                Item::Mark(mark) => Ok(writer.mark(&mark)?),
                _ => Ok::<_, CliError>(()),
            });
            let again = input.read(Hashing::File, progress, |item| writing.item(item))?;
            writing.finish()?;
            input.require_same(&summary, &again)?;
            Ok::<_, CliError>(writer.finish_versioned()?)
        })?;
        warn_of(&warnings, out);
        let snapshot = SnapshotReport::from(&summary);
        out.line(snapshot)?;
        let mut chunks = Vec::new();
        for chunk in &written {
            let output = chunk.path.display().to_string();
            let snapshot =
                SnapshotReport::from(&Summary::new(chunk.summary, chunk.version, chunk.marks));
            let size = written_size(chunk.written, snapshot.size);
            let (rows, digest) = (counted(snapshot.rows, "row"), snapshot.digest);
            let name = Escaped(&output);
            out.line(format_args!(
                "wrote {name}: {size}, {rows}, file digest {digest}"
            ))?;
            chunks.push(ChunkReport {
                output,
                written_bytes: chunk.written,
                snapshot,
            });
        }
        let proof = if verified {
            "all chunks were read back and verified"
        } else {
            "the chunks were not read back"
        };
        out.line(format_args!(
            "compare the content digest with other nodes: it covers the complete snapshot; {proof}"
        ))?;
        out.json_result(&SplitReport {
            snapshot,
            chunks,
            verified,
        })
    }

    /// Rejects outputs that would overwrite the input, and warns of files that stay: only chunks
    /// replace other chunks.
    fn check_files(&self, source: &Source, count: u32, out: &mut Output) -> Result<()> {
        let others = chunks_beside(self.output, count);
        let chunk = |index| chunk_path(self.output, ChunkPosition { index, count });
        let mut files = (0..count).map(chunk).chain(others.iter().cloned());
        if files.any(|file| is_overwritten(source, &file)) {
            return Err(would_overwrite(&source.name()));
        }
        if self.write.force.replace == Replace::Refuse || count == 1 {
            warn_of_chunks(self.output, &others, out);
        }
        let whole = self.output;
        if count > 1 && whole.exists() && !is_same_file(whole, source.path()) {
            out.warn(format_args!(
                "keeping {} next to the chunks: it may belong to another snapshot",
                whole.display()
            ));
        }
        Ok(())
    }

    /// Reads the input once, to verify it and to count the chunks.
    fn plan(&self, input: &mut Input, out: &Output) -> Result<(Summary, SealedHeader, u32)> {
        let mut plan: Option<ChunkPlan> = None;
        let version = input.version;
        let mut planning = FallibleCallback::of_items(|item| {
            match (item, &mut plan) {
                (Item::Event(Event::Header(Header::Sealed(header))), None) => {
                    plan = Some(ChunkPlan::new_versioned(header, version, self.limit.0)?);
                }
                (Item::Mark(_), Some(plan)) => _ = plan.admit(InvalidBlob::VALUE_LEN)?,
                (Item::Event(Event::Entry(it)), Some(plan)) => _ = plan.admit(it.value.len())?,
                _ => {}
            }
            Ok(())
        });
        let summary = input.read_keeping_copy(out, |item| planning.item(item))?;
        let name = input.source.name();
        require_whole(&summary.header, &name)?;
        (planning.finish())
            .map_err(|error: ChunkError| CliError::usage(error).context("--max-chunk-size"))?;
        match (summary.header, plan) {
            (Header::Sealed(header), Some(plan)) => Ok((summary, header, plan.chunks())),
            _ => Err(not_sealed(&name)),
        }
    }
}

pub(crate) fn not_sealed(name: &str) -> CliError {
    CliError::usage(format!(
        "cannot split {name}: it is a counted file, and only sealed snapshots can be split; \
         convert it first with `blob-snapshot convert`"
    ))
}
