//! `dump`: exports rows as JSON Lines, CSV or Parquet.

use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::slice;

use clap::{Args, ValueEnum, ValueHint};
use serde_json::json;
use snapshot_file::Hashing;
use snapshot_file::compression::{OutputFile, is_named_compressed};
use snapshot_file::publish::PublishError;
use snapshot_format::{FallibleCallback, ObjectId};
use snapshot_tools::columns::NAMES;
use snapshot_tools::row::Row;

use crate::args::OpenArgs;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::select::{FilterArgs, require_tables};
use crate::input::{Input, Source, warn_of_chunk};
#[cfg(feature = "parquet")]
use crate::output::ParquetWriter;
use crate::output::{
    Content, Destination, Escaped, ForceArg, Output, counted, extension, open_stdout,
};

pub(crate) const HELP: &str = with_exit_codes!(
    "All tables share one set of columns: table, key, blob_id, registered_epoch, certified_epoch, ",
    "start_epoch, end_epoch, deletable, deleted, storage_pool_id, event_tx_digest, event_seq. \
     Columns that a ",
    "table does not have are empty or null. In invalid_blobs (format version 2), key and blob_id \
     are the blob ID, and ",
    "start_epoch is the epoch in which the blob was declared invalid.\n",
    "\n",
    "The format comes from --format or the file extension: .jsonl, .csv, .parquet, or .jsonl.zst \
     and .csv.zst for ",
    "compressed output. In CSV, a blob ID that starts with - is prefixed with an apostrophe, so \
     that spreadsheets treat ",
    "it as text. Rows are printed before the input is fully verified: discard them if the exit \
     code is 3. An output file ",
    "is created only on success.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot dump snapshot_epoch_11.bin --certified no | jq .blob_id\n",
    "  blob-snapshot dump checkpoint_epoch_11 --expiring-before 20 -o expiring.csv\n",
    "  blob-snapshot dump snapshot_epoch_11.bin.zst --output rows.parquet\n",
    "  duckdb -c 'select \"table\", count(*) from \"rows.parquet\" group by all'"
);

#[derive(Debug, Args)]
pub(crate) struct DumpArgs {
    /// Snapshot file, checkpoint, or database of a stopped node; use - for standard input
    #[arg(value_name = "PATH", value_hint = ValueHint::AnyPath)]
    source: Source,
    /// Output file; use - for standard output
    #[arg(long, short, value_name = "FILE", default_value = "-")]
    output: Destination,
    /// Output format [default: from the file extension, else jsonl]
    #[arg(long, value_name = "FORMAT")]
    format: Option<Format>,
    #[command(flatten)]
    force: ForceArg,
    /// Export only this storage pool and the blobs in it; can be repeated
    #[arg(long = "pool-id", alias = "pool", value_name = "0xHEX")]
    pools: Vec<ObjectId>,
    /// Do not warn that the input is a single chunk of a split snapshot
    #[arg(long)]
    chunk: bool,
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    open: OpenArgs,
}

pub(crate) fn run(args: &DumpArgs, out: &mut Output) -> Result<()> {
    let source = &args.source;
    let format = Format::of(&args.output.path, args.format)?;
    let content = match format {
        Format::Parquet => Content::Parquet,
        Format::Jsonl | Format::Csv => Content::Text,
    };
    args.output.prepare(content, slice::from_ref(source), out)?;
    let mut input = args.filter.open(source, &args.open, out)?;
    if args.output.file().is_none() {
        let is_broken_pipe = |error: &CliError| {
            error.cause().map(io::Error::kind) == Some(io::ErrorKind::BrokenPipe)
        };
        return match write(args, &mut input, format, open_stdout()?, out) {
            // The reader of text may close the pipe early, as `head` does: not an error.
            Err(error) if content == Content::Text && is_broken_pipe(&error) => Ok(()),
            written => written.map(drop),
        };
    }
    let file = if input.is_stream() {
        // Reading a stream may block, so signals keep their default action.
        OutputFile::create(&args.output.path, args.force.replace)?
    } else {
        args.output.begin(args.force)?
    };
    let (file, rows) = write(args, &mut input, format, file, out)?;
    file.commit()?;
    let output = args.output.path.display().to_string();
    let written = counted(rows, "row");
    out.line(format_args!("wrote {}: {written}", Escaped(&output)))?;
    out.json_result(&json!({ "output": output, "format": format.name(), "rows": rows }))
}

const BUFFER: usize = 64 * 1024;

/// Writes the selected rows, and returns the sink and the number of rows.
fn write<W: Write + Send>(
    args: &DumpArgs,
    input: &mut Input,
    format: Format,
    sink: W,
    out: &mut Output,
) -> Result<(W, u64)> {
    let admits = args.filter.filter(&args.pools);
    let failed = |error: io::Error| match error.get_ref() {
        // The error of an output file names the file already.
        Some(cause) if cause.is::<PublishError>() => error.into(),
        _ => {
            let output = args.output.path.display();
            CliError::new("output", error).context(format_args!("cannot write rows to {output}"))
        }
    };
    // One row is written at a time, so that memory does not grow with rows.
    let mut export = |write_row: &mut dyn FnMut(&Row) -> io::Result<()>| -> Result<u64> {
        let mut written = 0;
        let mut rows = FallibleCallback::of_items(|item| match Row::of(&item) {
            Some(row) if admits(&row) => {
                written += 1;
                write_row(&row)
            }
            _ => Ok(()),
        });
        // The input is read to its end even if the output fails: an invalid input is the more
        // important error.
        let summary = input.scan(Hashing::File, out, |item| rows.item(item))?;
        require_tables(&args.filter.tables, summary.version, &args.source)?;
        rows.finish().map_err(failed)?;
        if !args.chunk {
            warn_of_chunk(&summary.header, &args.source.name(), out);
        }
        Ok(written)
    };
    match format {
        Format::Jsonl | Format::Csv => {
            let mut sink = BufWriter::with_capacity(BUFFER, sink);
            if format == Format::Csv {
                writeln!(sink, "{}", NAMES.map(|(name, _)| name).join(",")).map_err(failed)?;
            }
            let written = export(&mut |row| write_line(&mut sink, format, row))?;
            let sink = sink.into_inner().map_err(|it| failed(it.into_error()))?;
            Ok((sink, written))
        }
        #[cfg(feature = "parquet")]
        Format::Parquet => {
            let mut writer = ParquetWriter::new(sink).map_err(failed)?;
            let written = export(&mut |row| writer.row(row))?;
            Ok((writer.finish().map_err(failed)?, written))
        }
        #[cfg(not(feature = "parquet"))]
        Format::Parquet => Err(failed(io::Error::other(
            "this build of blob-snapshot does not support Parquet; install a complete build with \
             `cargo install --path crates/snapshot-cli`",
        ))),
    }
}

fn write_line(sink: &mut impl Write, format: Format, row: &Row) -> io::Result<()> {
    if format == Format::Csv {
        // No value needs quotes: names, hex, base64, base58, numbers. A blob ID that begins with a
        // hyphen would be a formula in a spreadsheet; an apostrophe has it stay text.
        sink.write_all(row.table().name().as_bytes())?;
        for cell in row.cells() {
            let cell = cell.to_string();
            let mark = if cell.starts_with('-') { "'" } else { "" };
            write!(sink, ",{mark}{cell}")?;
        }
    } else {
        serde_json::to_writer(&mut *sink, row)?;
    }
    sink.write_all(b"\n")
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// One JSON object per line, with all columns
    Jsonl,
    /// Comma-separated values with a header line (RFC 4180, with LF line ends)
    Csv,
    /// Apache Parquet, compressed with Snappy
    Parquet,
}

/// Extensions of formats that are not written.
const FOREIGN: [&str; 10] = [
    "arrow", "avro", "db", "duckdb", "feather", "orc", "sqlite", "tsv", "xlsx", "xml",
];

impl Format {
    /// The format of the extension, which the option `asked` must not contradict, or else of the
    /// option, or JSON Lines.
    fn of(path: &Path, asked: Option<Self>) -> Result<Self> {
        let is_compressed = is_named_compressed(path);
        let end = extension(path);
        let named = match end.as_str() {
            "csv" => Some(Self::Csv),
            "parquet" => Some(Self::Parquet),
            "jsonl" | "ndjson" | "json" => Some(Self::Jsonl),
            _ => None,
        };
        let path = path.display();
        let message = match (named.or(asked), asked) {
            (Some(named), Some(asked)) if named != asked => format!(
                "the extension of {path} implies {}, but --format is {}: change the name or the \
                 option",
                named.name(),
                asked.name()
            ),
            (Some(Self::Parquet), _) if is_compressed => format!(
                "cannot write {path}: Parquet has built-in compression, and its readers do not \
                 support .zst; use the extension .parquet"
            ),
            (Some(format), _) => return Ok(format),
            (None, _) if FOREIGN.contains(&end.as_str()) => format!(
                "cannot write {path}: unsupported format {end}; use .jsonl, .csv or .parquet, or \
                 set --format"
            ),
            (None, _) => return Ok(Self::Jsonl),
        };
        Err(CliError::usage(message))
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Jsonl => "jsonl",
            Self::Csv => "csv",
            Self::Parquet => "parquet",
        }
    }
}
