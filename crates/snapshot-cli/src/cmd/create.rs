//! `create`: writes a snapshot of a database to a file, and reads the file back to verify it.
//!
//! With `--max-chunk-size`, the module `split` writes the chunk files and prints the result.

use std::fs::File;
use std::io::Write;
use std::slice;
use std::time::{Duration, Instant};

use clap::Args;
use serde::Serialize;
use snapshot_file::chunks::chunks_beside;
use snapshot_file::filesystem::parent;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::{BoundaryRecord, Hashing, Progress, Unit};
use snapshot_format::{Epoch, Framing};

use crate::args::short_help::ShortHelp as _;
use crate::args::{ByteSize, DatabaseArg, OpenArgs};
use crate::cmd::split::{ChunkOutput, warn_of_chunks};
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{
    Basis, Database, HeaderArgs, Input, InputPath, Purpose, Request, read_labels, resolve,
};
use crate::output::{
    Content, Escaped, FALLBACK_TEMP_DIR, Output, OutputPath, WriteArgs, WrittenReport, seconds,
};

pub(crate) const HELP: &str = with_exit_codes!(
    "The file is read back and verified before it is renamed into place, so an interrupted run \
     leaves no partial file. If the database is at an epoch boundary, as a checkpoint is, compare \
     the printed content digest with other nodes. A stopped node is usually past its boundary: \
     compare the snapshot in its blob_info_snapshots directory instead.\n",
    "\n",
    "A checkpoint taken by the snapshot hook records the event cursor and format version in its \
     BOUNDARY file. With --framing counted, the result is then identical to the node's own \
     snapshot. Options override BOUNDARY. Any other checkpoint or database has no event cursor: \
     unless you pass the cursor options, a node cannot resume from the snapshot.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot create /data/blob_info_snapshots/checkpoint_epoch_11\n",
    "      writes snapshot_epoch_11.bin to the current directory\n",
    "  blob-snapshot create checkpoint_epoch_11 --output snapshot_epoch_11.bin.zst\n",
    "  blob-snapshot create checkpoint_epoch_11 --framing counted\n",
    "      writes the same framing as nodes; needs BOUNDARY or the cursor options\n",
    "  blob-snapshot create checkpoint_epoch_11 --format-version 2\n",
    "      includes the marks of invalid blobs, so a restore needs no separate list\n",
    "  blob-snapshot create db --epoch 11 --event-tx-digest <BASE58> --event-seq 1 \\\n",
    "      --next-event-index 35939\n",
    "      sets the cursor for a database without a BOUNDARY file"
);

#[derive(Debug, Args)]
pub(crate) struct CreateArgs {
    #[command(flatten)]
    db: DatabaseArg,
    /// Output file, compressed if the name ends in .zst; use - for standard output [default:
    /// snapshot_epoch_<N>.bin]
    #[arg(long, short, value_name = "FILE")]
    #[arg(short_help = "Output file, compressed if the name ends in .zst")]
    output: Option<OutputPath>,
    /// Split a larger snapshot into chunk files of at most this size, for example 100MiB
    #[arg(long, value_name = "SIZE")]
    #[arg(short_help = "Split a larger snapshot into chunk files of at most this size")]
    max_chunk_size: Option<ByteSize>,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    header: HeaderArgs,
    #[command(flatten)]
    open: OpenArgs,
}

#[derive(Debug, Serialize)]
struct CreateReport {
    #[serde(flatten)]
    written: WrittenReport,
    /// Seconds from opening the database until the file is on disk, excluding `verify_seconds`.
    create_seconds: f64,
    /// Seconds to read the file back; `null` if it was not read back.
    verify_seconds: Option<f64>,
}

pub(crate) fn run(args: &CreateArgs, out: &mut Output) -> Result<()> {
    let db = args.db.path();
    args.header.check()?;

    // The header is built from the options and the *labels* of the database: the name of its
    // directory, and the `BOUNDARY` file that the hook adds to a checkpoint.
    let request = Request::new(args.header, Purpose::WriteFile);
    let resolved = resolve(read_labels(db, out)?, &request)?;
    let header = resolved.header;

    let output = args
        .output
        .clone()
        .unwrap_or_else(|| default_output(header.epoch()));
    // The output's directory is the last resort for temporary files.
    FALLBACK_TEMP_DIR.get_or_init(|| parent(&output.path).to_path_buf());

    let source = InputPath::Database(db.to_path_buf());
    let chunks = args.max_chunk_size.map(|limit| ChunkOutput {
        limit,
        output: &output.path,
        write: args.write,
    });
    if let Some(chunks) = &chunks {
        if header.framing() == Framing::Counted {
            return Err(CliError::usage(
                "only sealed snapshots can be split, not counted files: pass --framing sealed, or \
                 omit --max-chunk-size",
            ));
        }
        chunks.prepare(&source, out)?;
    } else {
        output.prepare(
            Content::Snapshot,
            args.write.force,
            slice::from_ref(&source),
            out,
        )?;
    }

    let start = Instant::now();
    let database = Database::open(db, resolved, &args.open, out)?;
    note_event_cursor(args, &database, out);
    if let Some(chunks) = chunks {
        let mut input = Input::database(source, database);
        return chunks.write(&mut input, out);
    }

    let write = |sink: &mut dyn Write, file: Option<&File>, progress: &Progress| {
        // Moving the database into the closure closes it before the file is read back.
        let database = database;
        database.write(&header, sink, file, Hashing::FileAndContent, progress)
    };
    let written = output.write(args.write, Unit::Rows, out, write)?;
    if let Some(path) = output.file() {
        // An earlier run may have split a snapshot of the same name, and left its chunks here.
        let files_written = 1;
        let leftover_chunks = chunks_beside(path, files_written);
        warn_of_chunks(path, &leftover_chunks, out);
    }
    print_result(written, start.elapsed(), out)
}

/// `snapshot_epoch_N.bin` in the current directory.
fn default_output(epoch: Epoch) -> OutputPath {
    let name = ArtifactName::finished(ArtifactKind::Snapshot, epoch);
    OutputPath::of(name.to_string().into())
}

/// Prints a note if the event cursor is unknown, or if it comes from the `BOUNDARY` file.
fn note_event_cursor(args: &CreateArgs, database: &Database, out: &Output) {
    let resolved = &database.resolved;
    let lacks_cursor = resolved.header.event_cursor().event_id.is_none();
    if lacks_cursor && database.is_past_boundary {
        out.note("a node cannot resume from this snapshot, because its event cursor is unknown");
    } else if lacks_cursor {
        out.note(
            "a node cannot resume from this snapshot, because its event cursor is unknown; you can \
             still compare it, and add the cursor with `convert`",
        );
    } else if resolved.cursor_basis == Basis::Recorded {
        out.note(format_args!(
            "using the event cursor that the node recorded in {}",
            Escaped(args.db.path().join(BoundaryRecord::FILE).display())
        ));
    }
}

/// Prints the result. `elapsed` includes the time to read the file back.
fn print_result(written: WrittenReport, elapsed: Duration, out: &mut Output) -> Result<()> {
    let verify_time = written.read_back;
    let create_time = elapsed.saturating_sub(verify_time.unwrap_or_default());
    let create_seconds = create_time.as_secs_f64();
    let verify_seconds = verify_time.map(|time| time.as_secs_f64());

    let snapshot = &written.snapshot;
    let tables = snapshot.rows_by_table();
    let wrote = format!("{} in {}", written.output(), seconds(create_seconds));
    let verified = match verify_seconds {
        Some(time) => format!("{} in {}", written.verification_text(), seconds(time)),
        None => written.verification_text().to_owned(),
    };
    out.line(format_args!("{snapshot}\n{tables}"))?;
    out.sentence(format_args!("{wrote}; {verified}"))?;

    out.json_result(&CreateReport {
        written,
        create_seconds,
        verify_seconds,
    })
}
