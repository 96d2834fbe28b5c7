//! `join`: joins the chunk files that `split` wrote into one snapshot file.

use clap::builder::{PathBufValueParser, TypedValueParser as _};
use clap::{Args, ValueHint};
use snapshot_file::chunks::join_versioned;
use snapshot_file::{Hashing, decode_file_versioned};

use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::InputPath;
use crate::output::{Output, OutputArgs};

pub(crate) const HELP: &str = with_exit_codes!(
    "Pass all chunks of one snapshot, in any order. They are verified, and nothing is written if a \
     chunk is missing or belongs to another snapshot. The result is identical to a snapshot that \
     was never split, and has the same digest.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot join snapshot_epoch_11.chunk-*.bin -o snapshot_epoch_11.bin\n",
    "  blob-snapshot join snapshot_epoch_11.chunk-*.bin.zst -o - | sha256sum"
);

#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Chunk files
    #[arg(required = true, value_name = "CHUNK", value_hint = ValueHint::AnyPath)]
    // The default parser is for arguments that accept standard input.
    #[arg(value_parser = PathBufValueParser::new().map(InputPath::of), in_short_help())]
    chunks: Vec<InputPath>,
    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) fn run(args: &JoinArgs, out: &mut Output) -> Result<()> {
    InputPath::require_distinct(&args.chunks)?;
    if let Some(stream) = args.chunks.iter().find(|chunk| chunk.is_stream()) {
        return Err(CliError::not_a_file(stream.name()));
    }
    args.output.prepare(&args.chunks, out)?;

    let paths: Vec<_> = args
        .chunks
        .iter()
        .map(|chunk| chunk.path().to_path_buf())
        .collect();
    args.output.write_and_print(out, |sink, progress| {
        Ok(join_versioned(&paths, sink, |path, on_item| {
            decode_file_versioned(path, Hashing::File, progress, on_item)
        })?)
    })
}
