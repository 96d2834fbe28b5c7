//! Rejects a wrong output path before anything is read: an input of the command, a path inside a
//! database, or a name with the extension of another format.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

use snapshot_file::compression::{Foreign, is_named_compressed};
use snapshot_file::filesystem::{is_same_file, real_directory};
use snapshot_file::publish::{Destination, PublishError};

use crate::advice::storage_dir::has_database;
use crate::error::{CliError, Result};
use crate::source::InputPath;

/// The content of an output, with which its extension must agree.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// A snapshot or chunks of one.
    Snapshot,
    /// Rows in a text format, such as CSV. `dump` itself checks that the extension matches the
    /// format.
    Text,
    Parquet,
    /// An HTML page.
    Page,
    /// A JSON document.
    Document,
    /// The metadata of a blob, as storage nodes serve it.
    Metadata,
    InvalidBlobs,
}

const ROW_EXTENSIONS: [&str; 6] = ["csv", "json", "jsonl", "ndjson", "parquet", "tsv"];
const PAGE_EXTENSIONS: [&str; 2] = ["htm", "html"];
/// Extensions of archives and compression formats that this program cannot write.
const ARCHIVE_EXTENSIONS: [&str; 12] = [
    "tar", "tbz2", "txz", "7z", "rar", "br", "zstd", "lzma", "lzo", "lz", "sz", "z",
];

impl Content {
    const fn description(self) -> &'static str {
        match self {
            Self::Snapshot => "a snapshot",
            Self::Text | Self::Parquet => "an export of rows",
            Self::Page => "an HTML page",
            Self::Document => "a JSON document",
            Self::Metadata => "the metadata of a blob",
            Self::InvalidBlobs => "a list of invalid blobs",
        }
    }

    /// Rejects a path whose extension suggests different content. Unknown extensions are allowed.
    fn check_extension(self, path: &Path) -> Result<()> {
        let extension = extension(path);
        let is_in = |extensions: &[&str]| extensions.contains(&extension.as_str());
        let is_rows = is_in(&ROW_EXTENSIONS);
        let is_page = is_in(&PAGE_EXTENSIONS);
        let is_of_other_content = match self {
            Self::Snapshot | Self::Metadata | Self::InvalidBlobs => is_rows || is_page,
            Self::Document => is_page || (is_rows && extension != "json"),
            Self::Text | Self::Parquet => is_page,
            Self::Page => is_rows,
        };
        if !is_of_other_content && !is_in(&ARCHIVE_EXTENSIONS) {
            return Ok(());
        }

        Err(CliError::usage(format!(
            "{} has the extension {extension}, but the output is {}: choose another name",
            path.display(),
            self.description()
        )))
    }
}

/// The extension of `path` in lower case, or an empty string. A final `.zst` is skipped, so
/// `rows.csv.zst` has the extension `csv`.
pub(crate) fn extension(path: &Path) -> String {
    let without_zst = if is_named_compressed(path) {
        Path::new(path.file_stem().unwrap_or_default())
    } else {
        path
    };
    let extension = without_zst.extension().and_then(OsStr::to_str);
    extension.unwrap_or_default().to_ascii_lowercase()
}

/// Rejects an output that would overwrite one of `inputs` or a database, or whose extension is
/// wrong.
pub(crate) fn check_output(
    output: &Path,
    content: Content,
    inputs: &[InputPath],
) -> Result<Destination> {
    let shown = output.display();
    if let Some(compression) = Foreign::of_name(output) {
        return Err(CliError::usage(format!(
            "{shown} has the extension of {}, which is not supported: use .zst for Zstandard, or \
             compress the file afterwards",
            compression.name()
        )));
    }
    content.check_extension(output)?;

    let destination = Destination::of(output).map_err(|error| match error {
        // Both errors end with "redirect standard output", so the added words complete that advice.
        PublishError::Descriptor { .. } | PublishError::NotOpen { .. } => {
            CliError::usage(format!("{error} and use --output -"))
        }
        error => error.into(),
    })?;
    let to_stdout = destination == Destination::Stdout;
    if to_stdout && is_named_compressed(output) {
        return Err(CliError::usage(format!(
            "{shown} is standard output, which is never compressed: use --output - and pipe it to \
             `zstd`"
        )));
    }

    // Standard output may be redirected to an input, too.
    let file = if to_stdout {
        Path::new("/dev/stdout")
    } else {
        output
    };
    if let Some(input) = inputs.iter().find(|input| is_overwritten(input, file)) {
        return Err(would_overwrite(&input.name()));
    }
    if !to_stdout && let Ok(dir) = real_directory(output) {
        require_outside(output, &dir, "--output")?;
    }
    Ok(destination)
}

pub(crate) fn would_overwrite(name: &str) -> CliError {
    CliError::usage(format!(
        "the output would overwrite the input {name}: name another file with --output"
    ))
}

/// Fails if `dir`, the directory that would be written to, is a database directory or is inside
/// one. The error quotes the `path` that the user gave with `option`.
///
/// A database is recognized by its files, so that neither symlinks nor mounts hide it.
pub(crate) fn require_outside(path: &Path, dir: &Path, option: &'static str) -> Result<()> {
    let Ok(dir) = dir.canonicalize() else {
        // If the directory does not exist, creating the file will fail and report the cause.
        return Ok(());
    };
    match enclosing_database(&dir) {
        Some(database) => Err(CliError::usage(format!(
            "{} is inside the database directory {}, which must not be modified: choose another \
             path with {option}",
            path.display(),
            database.display()
        ))),
        None => Ok(()),
    }
}

/// Like [`require_outside`], but checks the nearest existing directory at or above `path`.
pub(crate) fn require_outside_database(path: &Path, option: &'static str) -> Result<()> {
    // The last ancestor of a relative path is empty. Appending `.` turns it into the working
    // directory.
    let nearest_existing = path
        .ancestors()
        .map(|ancestor| ancestor.join("."))
        .find(|ancestor| ancestor.is_dir());
    match nearest_existing {
        Some(dir) => require_outside(path, &dir, option),
        None => Ok(()),
    }
}

/// The outermost database whose directory is, or contains, the canonical path `dir`. Databases can
/// be nested, because the hook keeps its checkpoints inside the node's database directory.
pub(crate) fn enclosing_database(dir: &Path) -> Option<&Path> {
    dir.ancestors().filter(|dir| is_database(dir)).last()
}

/// Whether `dir` has both RocksDB's `CURRENT` file and a manifest.
fn is_database(dir: &Path) -> bool {
    let is_manifest = |entry: fs::DirEntry| {
        let name = entry.file_name();
        name.as_encoded_bytes().starts_with(b"MANIFEST-")
    };
    let has_current = has_database(dir);
    has_current && fs::read_dir(dir).is_ok_and(|entries| entries.flatten().any(is_manifest))
}

/// Whether writing to `output` overwrites `input`. A terminal or socket stores no content, so it
/// can safely be both the input and the output.
pub(crate) fn is_overwritten(input: &InputPath, output: &Path) -> bool {
    let has_content = fs::metadata(input.path())
        .is_ok_and(|metadata| metadata.is_file() || metadata.file_type().is_fifo());
    has_content && is_same_file(input.path(), output)
}
