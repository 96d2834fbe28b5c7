//! `blob-id`: prints the ID that files have as blobs on Walrus.

#[cfg(feature = "database")]
mod checkpoint;

use std::io::Read as _;

use clap::{Args, ValueHint};
use num_bigint::BigUint;
use serde::Serialize;
use serde_json::json;
use snapshot_file::compression::Transport;
use snapshot_format::{BlobId, Framing};
use snapshot_trust::{BlobMetadata, RootHash, ShardCount};

use crate::advice::file_kind::FileKind;
use crate::args::short_help::ShortHelp as _;
use crate::error::{CliError, Result, with_exit_codes};
use crate::input::{Blob, Bytes, InputPath, shards};
use crate::output::{Content, Escaped, ForceArg, Output, OutputPath};

pub(crate) const HELP: &str = with_exit_codes!(
    "Each line is the blob ID and the path, separated by two spaces. The ID commits to every byte \
     of the file, and Walrus uses it as the file's address; nodes log the blob ID of each \
     snapshot. Files can be of any kind. A file that is compressed with Zstandard is decompressed \
     first, because nodes store snapshots uncompressed.\n",
    "\n",
    "For a checkpoint that the hook took, the ID is the one that its node logs and votes for. \
     Equal IDs mean equal bytes, so this is the line to compare between machines.\n",
    "\n",
    "Temporary files take up to 1.5 times the size of the file, or 2.5 times the size of a \
     checkpoint's snapshot, in TMPDIR or /tmp.\n",
    "\n",
    "Examples:\n",
    "  blob-snapshot blob-id snapshot_epoch_11.bin\n",
    "  blob-snapshot blob-id snapshot_epoch_11.chunk-*.bin\n",
    "  blob-snapshot blob-id checkpoint_epoch_11"
);

/// The number of bytes that are read to detect a file's kind. A tar archive needs the most: this is
/// the size of its header.
const PREFIX_LEN: u64 = 512;

#[derive(Debug, Args)]
pub(crate) struct BlobIdArgs {
    /// Files or checkpoints; use - for standard input
    #[arg(required = true, value_name = "FILE", value_hint = ValueHint::AnyPath)]
    #[arg(short_help = "Files or checkpoints")]
    files: Vec<InputPath>,
    /// Number of shards of the Walrus network, on which blob IDs depend
    #[arg(long, value_name = "N", default_value = "1000", value_parser = shards())]
    n_shards: ShardCount,
    /// Do not decompress files: compute the ID of the compressed bytes
    #[arg(long, short_help = "Do not decompress files")]
    as_is: bool,
    /// Also write the blob's metadata to this file, as storage nodes serve it
    #[arg(long, value_name = "OUT")]
    #[arg(short_help = "Also write the blob's metadata to this file")]
    metadata: Option<OutputPath>,
    #[command(flatten)]
    force: ForceArg,
}

#[derive(Debug, Default, Serialize)]
struct FileReport {
    path: String,
    blob_id: Option<BlobId>,
    /// The blob ID as a decimal number.
    decimal: Option<String>,
    root_hash: Option<RootHash>,
    /// Size in bytes of the blob. This is the decompressed size, unless `--as-is` is given.
    size: Option<u64>,
    error: Option<String>,
}

pub(crate) fn run(args: &BlobIdArgs, out: &mut Output) -> Result<()> {
    InputPath::require_distinct(&args.files)?;
    if let Some(output) = &args.metadata {
        if args.files.len() > 1 {
            return Err(CliError::usage(
                "--metadata requires exactly one input file",
            ));
        }
        output.prepare(Content::Metadata, args.force, &args.files, out)?;
    }

    let mut files = Vec::new();
    for source in &args.files {
        let path = source.name();
        let report = match encode(args, source, out) {
            Ok(metadata) => {
                let blob_id = metadata.blob_id();
                out.line(format_args!("{blob_id}  {}", Escaped(&path)))?;
                FileReport {
                    path,
                    blob_id: Some(blob_id),
                    decimal: Some(BigUint::from_bytes_le(blob_id.as_bytes()).to_string()),
                    root_hash: Some(*metadata.root_hash()),
                    size: Some(metadata.length()),
                    error: None,
                }
            }
            Err(error) => FileReport {
                path,
                error: Some(out.failed(&error)),
                ..FileReport::default()
            },
        };
        files.push(report);
    }

    let n_shards = args.n_shards.get();
    out.json_result(&json!({ "n_shards": n_shards, "files": files }))
}

/// Erasure-codes `source`, and returns its metadata, which has the blob ID. Also writes the
/// `--metadata` file.
fn encode(args: &BlobIdArgs, source: &InputPath, out: &mut Output) -> Result<BlobMetadata> {
    let metadata = open(args, source, out)?.encode(args.n_shards, out.meter())?;
    if let Some(output) = &args.metadata {
        output.write_whole(&metadata.to_bytes(), args.force, out)?;
    }
    Ok(metadata)
}

/// Opens the bytes to encode: a file's content, or a checkpoint's snapshot.
fn open(args: &BlobIdArgs, source: &InputPath, out: &mut Output) -> Result<Blob> {
    if let InputPath::Database(path) = source
        && FileKind::of(path) == Some(FileKind::Database)
    {
        #[cfg(feature = "database")]
        return checkpoint::snapshot_of(source, args.n_shards, out);
        #[cfg(not(feature = "database"))]
        return Err(CliError::database_not_built(path));
    }

    let bytes = if args.as_is {
        Bytes::AsIs
    } else {
        Bytes::Decompressed
    };
    let blob = Blob::open_as(source, bytes, args.n_shards, out.meter())?;
    if blob.is_decompressed {
        out.note(format_args!(
            "{} is compressed: this is the ID of its content, because nodes store snapshots \
             uncompressed; for the ID of the compressed file, add --as-is",
            Escaped(source.name())
        ));
    }
    if let Some(description) = why_id_is_not_comparable(&blob) {
        out.note(format_args!("{} is {description}", Escaped(source.name())));
    }
    Ok(blob)
}

/// Detects an archive, a compressed file or a sealed snapshot. The ID of such a file differs from
/// every node's ID, even if the rows are the same. Returns the end of the sentence "FILE is ...".
fn why_id_is_not_comparable(blob: &Blob) -> Option<String> {
    // Read errors are ignored here, because encoding the file reports them. `Transport`
    // decompresses Zstandard.
    let content = Transport::new(blob.rewound().ok()?).ok()?;
    let mut prefix = Vec::new();
    content.take(PREFIX_LEN).read_to_end(&mut prefix).ok()?;

    let framing_byte = *prefix.get(Framing::DETECTION_LEN - 1)?;
    let framing = Framing::from_byte_8(framing_byte);
    match FileKind::of_bytes(&prefix)? {
        kind @ (FileKind::Archive(_) | FileKind::Compressed(_)) => Some(format!(
            "{kind}, not a snapshot, so no node votes for this ID; for a node's ID, unpack it first"
        )),
        FileKind::Snapshot if framing == Framing::Sealed => Some(
            "a sealed snapshot, and nodes vote only for the ID of a counted file; \
             `blob-snapshot compare` compares the rows of both framings"
                .to_owned(),
        ),
        _ => None,
    }
}
