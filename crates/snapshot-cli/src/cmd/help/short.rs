//! The text of `-h`: one line for each common option. `--help` has every option, in full.

/// An option as `--name`, or a positional argument as the name of its value, and its line of help.
type Line = (&'static str, &'static str);

/// The line for `argument` in `command`; `None` if `-h` leaves the argument out.
pub(super) fn line(command: &str, argument: &str) -> Option<&'static str> {
    let of_command = BY_COMMAND.iter().filter(|(name, _)| *name == command);
    let mut lines = of_command.flat_map(|(_, lines)| *lines).chain(SHARED);
    let (_, text) = lines.find(|(name, _)| *name == argument)?;
    Some(text)
}

/// The options that several commands have. A command's own line takes precedence.
#[rustfmt::skip]
pub(super) const SHARED: &[Line] = &[
    ("--certificate", "File's certificate from `certify`"),
    ("--certified", "Use the newest snapshot that the chain has certified"),
    ("--committee", "Committee whose signatures count, from a source you trust"),
    ("--config", "The node's walrus-node.yaml"),
    ("--dry-run", "Run the preflight checks"),
    ("--epoch", "Epoch at whose start the snapshot is taken"),
    ("--expect-blob-id", "Walrus blob ID of the snapshot, 43 characters"),
    ("--expect-content", "Expected content digest"),
    ("--expect-digest", "Expected file digest"),
    ("--expect-epoch", "Expected epoch"),
    ("--expect-invalid-blobs", "Expected digest of the list of invalid blobs, 64 hex digits"),
    ("--expiring-after", "Only rows whose end epoch is greater than this"),
    ("--expiring-before", "Only rows whose end epoch is less than this"),
    ("--force", "Overwrite the output if it exists"),
    ("--format-version", "Format version"),
    ("--framing", "Framing of the snapshot"),
    ("--from", "Mirror to fetch from"),
    ("--invalid-blobs", "List of the blobs that were found invalid before the snapshot"),
    ("--json", "Print results as JSON"),
    ("--keep-old", "Keep the previous database as <DIR>.old"),
    ("--network", "Walrus network"),
    ("--output", "Output file, compressed if the name ends in .zst"),
    ("--peer", "Store of another operator"),
    ("--quiet", "Hide progress and notes"),
    ("--replace-tables", "Replace the blob info tables of a stopped node"),
    ("--sui-rpc", "gRPC endpoint of a Sui full node that you trust"),
    ("--table", "Only rows of this table"),
    ("--timeout", "Give up after this time"),
];

#[rustfmt::skip]
pub(super) const BY_COMMAND: &[(&str, &[Line])] = &[
    ("status", &[
        ("--snapshot-dir", "Directory of the node's snapshots or checkpoints"),
        ("--peer", "Store that another operator publishes to"),
        ("--reference", "File with an epoch and other nodes' digests or blob IDs on each line"),
        ("--from", "Mirror to download the other snapshot from"),
        ("--no-diff", "Do not download the other snapshot"),
        ("--state", "Directory for cached results and the downloaded snapshot"),
        ("--textfile", "Write metrics to this file"),
        ("--node-name", "Add the label `node` with this value to the metrics"),
    ]),
    ("bootstrap", &[
        ("--db", "Database to create or repair"),
        ("--if-absent", "Do nothing if a node can start on the database"),
        ("--epoch", "Fetch the snapshot of this epoch only"),
    ]),
    ("publish", &[
        ("FILE", "Snapshot file"),
        ("--config", "The node's walrus-node.yaml, in place of FILE"),
        ("--invalid-blobs", "List of invalid blobs to publish with a version 1 snapshot"),
        ("--to", "Where to publish"),
        ("--epochs", "Number of epochs for which a Walrus publisher stores the snapshot"),
        ("--force", "Replace a different snapshot"),
        ("--dry-run", "Print what would be sent, without sending it"),
        ("--certificate", "Snapshot's certificate from `certify`"),
        ("--committee", "Committee against which the certificates are checked before publishing"),
    ]),
    ("create", &[
        ("DB", "Checkpoint, or database of a stopped node"),
        ("--max-chunk-size", "Split a larger snapshot into chunk files of at most this size"),
    ]),
    ("restore", &[
        ("SNAPSHOT", "Snapshot file, `-` for standard input, or chunk files"),
        ("--db", "Database to create"),
        ("--certified", "Require the blob ID that the chain has certified"),
        ("--expect-blob-id", "Expected Walrus blob ID, 43 characters"),
    ]),
    ("check", &[
        ("DB", "Checkpoint, or database of a stopped node"),
        ("--epoch", "Epoch that has just started"),
        ("--format-version", "Format version of the content digest"),
        ("--files", "Only check that no file is missing and no restore is unfinished"),
        ("--scratch-dir", "Directory for temporary files, 41 bytes for each object"),
    ]),
    ("invalid-blobs", &[
        ("DB", "Checkpoint, or database of a stopped node"),
        ("--all", "List every invalid blob"),
        ("--snapshot", "Snapshot that the list is for"),
        ("--epoch", "Epoch of the list"),
    ]),
    ("verify", &[
        ("FILE", "Snapshot files or lists of invalid blobs"),
        ("--expect-framing", "Expected framing of each file"),
        ("--certified", "Require the blob ID that the chain has certified"),
        ("--expect-blob-id", "Expected Walrus blob ID, 43 characters"),
    ]),
    ("digest", &[
        ("PATH", "Snapshot files, checkpoints, or databases of stopped nodes"),
        ("--files", "Print and compare file digests instead of content digests"),
    ]),
    ("diff", &[
        ("A", "Snapshot file, checkpoint, or database of a stopped node"),
        ("B", "Snapshot file, checkpoint, or database to compare it with"),
        ("--limit", "Maximum number of rows to print, or `all`"),
        ("--table", "Print only rows of this table"),
    ]),
    ("compare", &[
        ("PATH", "Fingerprints, snapshot files, checkpoints or databases"),
    ]),
    ("fingerprint", &[
        ("PATH", "Snapshot file, checkpoint, or database of a stopped node"),
        ("--table", "Break down only this table"),
        ("--prefix", "Break down only keys that start with these hex digits"),
    ]),
    ("inspect", &[
        ("PATH", "Snapshot file, checkpoint, or database of a stopped node"),
        ("--blob-id", "Also compute the file's Walrus blob ID"),
    ]),
    ("report", &[
        ("PATH", "Snapshot files, checkpoints, or databases of stopped nodes"),
        ("--output", "Output HTML file"),
    ]),
    ("get", &[
        ("PATH", "Snapshot file, checkpoint, or database of a stopped node"),
        ("--object-id", "Find the blob object or storage pool with this object ID"),
        ("--blob-id", "Find all objects of this blob"),
        ("--pool-id", "Find this storage pool and the blobs in it"),
        ("--certified", "Only blob objects that are certified, or that are not"),
        ("--format-version", "Format version in which to read a database"),
    ]),
    ("dump", &[
        ("PATH", "Snapshot file, checkpoint, or database of a stopped node"),
        ("--output", "Output file"),
        ("--format", "Output format"),
        ("--pool-id", "Export only this storage pool and the blobs in it"),
        ("--certified", "Only blob objects that are certified, or that are not"),
        ("--format-version", "Format version in which to read a database"),
    ]),
    ("convert", &[
        ("PATH", "Snapshot file, checkpoint, or database of a stopped node"),
    ]),
    ("split", &[
        ("PATH", "Snapshot file, checkpoint, or database of a stopped node"),
        ("--max-chunk-size", "Maximum chunk size before compression"),
        ("--output", "Base output name"),
    ]),
    ("join", &[
        ("CHUNK", "Chunk files"),
    ]),
    ("fetch", &[
        ("--output", "Output file"),
        ("--dry-run", "Find the snapshot and check its proof, but do not download it"),
        ("--epoch", "Fetch the snapshot of this epoch only"),
    ]),
    ("prune", &[
        ("LOCATION", "Directory or bucket to which the snapshots were published"),
        ("--keep", "Number of newest snapshots to keep"),
        ("--dry-run", "Print what would be removed, without removing it"),
    ]),
    ("blob-id", &[
        ("FILE", "Files"),
        ("--as-is", "Do not decompress files"),
        ("--metadata", "Also write the blob's metadata to this file"),
    ]),
    ("attest", &[
        ("FILE", "Snapshot file or list of invalid blobs that your node wrote"),
        ("--key", "File with the node's protocol key"),
        ("--network", "Walrus network of the node"),
        ("--output", "Output file"),
    ]),
    ("certify", &[
        ("FILE", "Attestations"),
        ("--output", "Output file"),
    ]),
    ("bench", &[
        ("DB", "Checkpoint, or database of a stopped node"),
        ("--output", "Keep the snapshot in this file"),
        ("--zstd-levels", "Zstandard compression levels to measure, from 1 to 22, or none"),
        ("--skip-bulk-load", "Skip loading the snapshot into a temporary database"),
        ("--scratch-dir", "Directory for temporary files"),
    ]),
    ("completions", &[
        ("SHELL", "Shell to generate completions for"),
    ]),
    ("man", &[
        ("--out", "Output directory"),
    ]),
];
