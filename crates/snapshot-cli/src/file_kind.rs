//! Recognizes the kind of a file, so that an error can say what an input is and what the command
//! needs.
//!
//! The kind is a guess from the first bytes. It only explains why an input was rejected, and never
//! makes one acceptable.

use std::error::Error;
use std::fmt::{self, Display, Formatter};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use snapshot_file::compression::{self, Foreign};
use snapshot_file::{ReadError, VerifyError};
use snapshot_format::limits::MAGIC;
use snapshot_format::{DecodeError, InvalidBlobs};
use snapshot_trust::plain_text;
use zeroize::Zeroizing;

use crate::hint::{Advice, decompress, quoted_path};

/// The number of bytes that are examined. A node's configuration has about 10 KiB.
const PREFIX_LEN: usize = 64 << 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileKind {
    Snapshot,
    InvalidBlobs,
    Fingerprint,
    Attestation,
    Certificate,
    ListCertificate,
    Committee,
    Catalog,
    NodeConfig,
    Key,
    /// The reference file of `status`. It has no fixed syntax, so it is recognized as `Text`.
    Reference,
    Metadata,
    Database,
    DatabaseFile,
    Directory,
    Archive,
    Compressed(Foreign),
    Parquet,
    Spreadsheet,
    WebPage,
    Json,
    Text,
    /// Binary data that a Windows shell has saved as UTF-16.
    Reencoded,
    Zeros,
    Empty,
}

impl FileKind {
    /// The kind of a directory or regular file. Pipes and devices are not read, because that could
    /// block.
    pub(crate) fn of(path: &Path) -> Option<Self> {
        if path.join("CURRENT").is_file() {
            return Some(Self::Database);
        } else if !path.is_file() {
            return path.is_dir().then_some(Self::Directory);
        }
        // The file may be a secret key.
        let mut prefix = Zeroizing::new(Vec::with_capacity(PREFIX_LEN));
        let mut reader = compression::open(path).ok()?.take(PREFIX_LEN as u64);
        reader.read_to_end(&mut prefix).ok()?;
        let name = path.file_name()?.to_string_lossy();
        match Self::of_bytes(&prefix) {
            Some(Self::Compressed(_)) if name.contains(".tar.") || name.ends_with(".tgz") => {
                Some(Self::Archive)
            }
            None => match name.rsplit_once('.') {
                Some((_, "meta")) => Some(Self::Metadata),
                Some((_, "sst" | "log")) => Some(Self::DatabaseFile),
                _ => name.starts_with("MANIFEST-").then_some(Self::DatabaseFile),
            },
            kind => kind,
        }
    }

    /// The kind of a file that starts with `bytes`.
    pub(crate) fn of_bytes(bytes: &[u8]) -> Option<Self> {
        let magic = bytes.first_chunk().copied().unwrap_or_default();
        let has = |part: &[u8]| bytes.windows(part.len()).any(|it| it == part);
        match u32::from_be_bytes(magic) {
            _ if bytes.is_empty() => Some(Self::Empty),
            MAGIC => Some(Self::Snapshot),
            InvalidBlobs::MAGIC => Some(Self::InvalidBlobs),
            _ if magic == *b"PAR1" => Some(Self::Parquet),
            _ if magic == *b"PK\x03\x04" && (has(b"xl/work") || has(b".spreadsheet")) => {
                Some(Self::Spreadsheet)
            }
            _ if bytes.get(257..262) == Some(b"ustar") => Some(Self::Archive),
            _ if bytes.len() > magic.len() && bytes.iter().all(|byte| *byte == 0) => {
                Some(Self::Zeros)
            }
            _ => Foreign::of_magic(magic)
                .map(Self::Compressed)
                .or_else(|| Self::of_text(&plain_text(bytes)))
                .or_else(|| bytes.starts_with(b"\xff\xfe").then_some(Self::Reencoded)),
        }
    }

    fn of_text(bytes: &[u8]) -> Option<Self> {
        // The last character may be truncated.
        let text = bytes.utf8_chunks().next()?.valid();
        let is_binary = |c: char| c.is_control() && !c.is_whitespace();
        if text.is_empty() || text.len() + 3 < bytes.len() || text.contains(is_binary) {
            return None;
        }
        let text = text.trim();
        let has = |field: &str| text.starts_with('{') && text.contains(&format!("\"{field}\":"));
        let has_key = |key| text.lines().any(|line| line.starts_with(key));
        let is_base64 = |c: char| c.is_ascii_alphanumeric() || "+/".contains(c);
        Some(match text.chars().next() {
            None => Self::Empty,
            Some('<') => Self::WebPage,
            _ if has("fingerprint") => Self::Fingerprint,
            _ if has("format") && has("snapshots") => Self::Catalog,
            _ if has("statement") && has("invalid_blobs") => Self::ListCertificate,
            _ if has("statement") && has("signatures") => Self::Certificate,
            _ if has("statement") => Self::Attestation,
            _ if has("members") && has("n_shards") => Self::Committee,
            Some('{') => Self::Json,
            _ if has_key("storage_path:") || has_key("sui:") => Self::NodeConfig,
            _ if text.len() == 44 && text.chars().all(is_base64) => Self::Key,
            _ => Self::Text,
        })
    }

    /// How to get an input of this kind.
    const fn origin(self) -> &'static str {
        match self {
            Self::Snapshot => "a node's snapshots are named snapshot_epoch_<N>.bin",
            Self::InvalidBlobs => "`blob-snapshot invalid-blobs` writes the list",
            Self::Fingerprint => "`blob-snapshot fingerprint` prints one",
            Self::Certificate | Self::ListCertificate => {
                "`blob-snapshot attest` and `certify` write these files"
            }
            Self::Committee => "docs/certificates.md, \"The committee\", shows how to get one",
            Self::NodeConfig => "pass the node's walrus-node.yaml with --config",
            Self::Key => "pass the file that protocol_key_pair names in the node's configuration",
            Self::Reference => "a reference file has an epoch and a digest or blob ID on each line",
            Self::Directory => "pass the directory blob_info_snapshots in the node's storage path",
            Self::Database => "pass the directory of a checkpoint, or of a node's database",
            _ => "",
        }
    }
}

impl Display for FileKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Snapshot => "a snapshot file",
            Self::InvalidBlobs => "a list of invalid blobs",
            Self::Fingerprint => "a fingerprint",
            Self::Attestation => "an attestation",
            Self::Certificate => "a certificate of a snapshot",
            Self::ListCertificate => "a certificate of a list of invalid blobs",
            Self::Committee => "a committee",
            Self::Catalog => "the catalog of a store",
            Self::NodeConfig => "a node's configuration",
            Self::Key => "a secret key",
            Self::Reference => "a reference file",
            Self::Database => "a database directory",
            Self::Metadata => "the metadata of a blob",
            Self::DatabaseFile => "one file of a RocksDB database",
            Self::Reencoded => "binary data that was converted to UTF-16",
            Self::Zeros => "a file that starts with zero bytes",
            Self::Directory => "a directory",
            Self::Archive => "a tar archive",
            Self::Compressed(foreign) => return write!(f, "compressed with {}", foreign.name()),
            Self::Parquet => "a Parquet file",
            Self::Spreadsheet => "a spreadsheet",
            Self::WebPage => "a web page",
            Self::Json => "a JSON document",
            Self::Text => "a text file",
            Self::Empty => "empty",
        })
    }
}

/// The error of an input that is not the kind of file that the command needs.
#[derive(Debug)]
pub(crate) struct WrongKind {
    path: PathBuf,
    found: FileKind,
    needed: FileKind,
}

impl WrongKind {
    /// `None` if the input may be a `needed` file with a mistake in it, which its parser describes
    /// better.
    pub(crate) fn new(path: &Path, found: Option<FileKind>, needed: FileKind) -> Option<Self> {
        use FileKind::{
            Attestation, Certificate, Database, Directory, Empty, InvalidBlobs, Json, Reencoded,
            Reference, Snapshot, Text,
        };
        let is_wrong = |found: &FileKind| match (found, needed) {
            (Attestation, Certificate) => false,
            (Json | Text | Reencoded, _) => {
                matches!(needed, Snapshot | InvalidBlobs | Database | Directory)
            }
            (Database, Directory) | (Empty, Reference) => false,
            _ => *found != needed,
        };
        Some(Self {
            found: found.filter(is_wrong)?,
            path: path.to_path_buf(),
            needed,
        })
    }

    /// Explains why a file could not be read as a snapshot.
    pub(crate) fn of_snapshot(error: &VerifyError) -> Option<Self> {
        match error {
            VerifyError::Read { path, source } => Self::of_read(path, source),
            VerifyError::Directory { path } => {
                Self::new(path, FileKind::of(path), FileKind::Snapshot)
            }
            _ => None,
        }
    }

    /// As [`Self::of_snapshot`]. For a stream, only the four bytes in `error` are known.
    pub(crate) fn of_read(path: &Path, error: &ReadError) -> Option<Self> {
        let found = match error {
            ReadError::Io { .. } | ReadError::Zstd(_) => None,
            _ if path.is_file() => FileKind::of(path),
            ReadError::Foreign(foreign) => Some(FileKind::Compressed(*foreign)),
            ReadError::Decode(DecodeError::UnexpectedEnd { at }) if at.offset == 0 => {
                Some(FileKind::Empty)
            }
            // An archive starts with text too: the name of its first file.
            ReadError::Decode(DecodeError::WrongMagic { got, .. }) => {
                FileKind::of_bytes(&got.to_be_bytes()).filter(|kind| *kind != FileKind::Text)
            }
            _ => None,
        };
        Self::new(path, found, FileKind::Snapshot)
    }

    /// What to do with the input, and how to get the right one.
    pub(crate) fn advice(&self) -> Advice {
        let pass_with = |option| Advice::with(option, format!("pass it with --{option}"));
        let path = quoted_path(&self.path);
        let usage = match self.found {
            FileKind::Compressed(foreign) => {
                return decompress(foreign.decompressor(), &self.path).into();
            }
            FileKind::Archive => {
                return format!("unpack it with `tar -xf {path}`, and pass the unpacked path")
                    .into();
            }
            FileKind::Database if self.needed == FileKind::Snapshot => {
                return format!(
                    "`blob-snapshot create {path}` writes its snapshot, and \
                     `blob-snapshot digest {path}` prints its digest"
                )
                .into();
            }
            FileKind::WebPage => {
                "if it was downloaded, the server sent a page instead of the file: check the URL"
                    .into()
            }
            FileKind::Spreadsheet if self.needed == FileKind::Reference => "save it as CSV".into(),
            FileKind::Empty | FileKind::Zeros => {
                "the download or command that wrote it may have failed".into()
            }
            FileKind::Reencoded => {
                "`>` in Windows PowerShell corrupts binary data: copy or download the file again"
                    .into()
            }
            FileKind::Fingerprint => "only `blob-snapshot compare` reads fingerprints".into(),
            FileKind::InvalidBlobs => pass_with("invalid-blobs")
                .and("`digest`, `verify`, `inspect` and `attest` read lists"),
            FileKind::Certificate => pass_with("certificate"),
            FileKind::ListCertificate => pass_with("invalid-blobs-certificate"),
            FileKind::Committee => pass_with("committee"),
            FileKind::NodeConfig => pass_with("config"),
            _ => Advice::default(),
        };
        usage.and(self.needed.origin())
    }
}

impl Display for WrongKind {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (path, found, needed) = (self.path.display(), self.found, self.needed);
        write!(f, "{path} is {found}, not {needed}")
    }
}

impl Error for WrongKind {}

/// Reads all of an input of `kind`. Fails as soon as it exceeds `limit` bytes, which is a multiple
/// of 1 KiB.
pub(crate) fn read_limited(reader: impl Read, limit: usize, kind: FileKind) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    if reader.take(limit as u64 + 1).read_to_end(&mut bytes)? <= limit {
        return Ok(bytes);
    }
    let limit = match limit >> 20 {
        0 => format!("{} KiB", limit >> 10),
        mebibytes => format!("{mebibytes} MiB"),
    };
    let message = format!("it is larger than {limit}, the limit for {kind}");
    Err(io::Error::new(io::ErrorKind::FileTooLarge, message))
}
