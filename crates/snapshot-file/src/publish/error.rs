//! Errors and warnings from writing an output file and giving it its final name. Their messages say
//! what the operator can do.

use std::io;
use std::path::{Path, PathBuf};

use crate::filesystem::parent;
use crate::space::{self, SpaceError};

/// Why an output was not written, or did not get its final name.
///
/// `tmp` is the output's temporary path. `stage` is the staging directory in which a set of files,
/// such as the chunks of a split snapshot, is written. Its subdirectory `old` holds the files that
/// are being replaced.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum PublishError {
    #[error("{path} already exists; choose another path")]
    Exists { path: PathBuf },
    #[error("{path} names a directory; name a file inside it")]
    IsDirectory { path: PathBuf },
    #[error(
        "{path} is an open file descriptor, which cannot be replaced: name the file itself, or \
         redirect standard output"
    )]
    Descriptor { path: PathBuf },
    #[error("{path} is a descriptor that is not open: name a file, or redirect standard output")]
    NotOpen { path: PathBuf },
    #[error("cannot write {path}: there is no directory {dir}; create it first")]
    NoDirectory { path: PathBuf, dir: PathBuf },
    #[error(
        "another run is writing {path} and has locked {tmp}; wait until it is done, or choose \
         another path"
    )]
    Busy { path: PathBuf, tmp: PathBuf },
    #[error("cannot write {path}: {tmp} exists and is not a regular file; move it elsewhere")]
    Occupied { path: PathBuf, tmp: PathBuf },
    #[error(
        "cannot write the chunks of {path}: {stage} exists and was not created by this tool; move \
         it elsewhere"
    )]
    NotStage { path: PathBuf, stage: PathBuf },
    /// There is not enough space. This was found before anything was written.
    #[error(transparent)]
    Space(#[from] SpaceError),
    /// The file system or the user's quota is full.
    #[error(
        "no space left for {path} after {written} bytes, with {free} bytes free on its file \
         system; free some space, or choose a path on another file system"
    )]
    DiskFull {
        path: PathBuf,
        written: u64,
        free: u64,
        source: io::Error,
    },
    #[error(
        "cannot write {path}: it is larger than {limit} bytes, the file size limit of this \
         process; raise the limit (ulimit -f)"
    )]
    FileSizeLimit { path: PathBuf, limit: u64 },
    #[error("no permission to write {path}")]
    Permission { path: PathBuf, source: io::Error },
    #[error("cannot {action} {path}")]
    Io {
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// A sync failed. The output is discarded, because the kernel may have dropped pages that it
    /// could not write, and a second sync could succeed without them.
    #[error("{path} could not be synced and was discarded; check the disk and retry")]
    Sync { path: PathBuf, source: io::Error },
    #[error(
        "{path} was written, but its directory could not be synced; check the disk and write the \
         file again"
    )]
    SyncDirectory { path: PathBuf, source: io::Error },
    #[error("cannot write {path}: another process removed its temporary file {tmp}; run again")]
    Lost { path: PathBuf, tmp: PathBuf },
    #[error(
        "{path} was not written by the interrupted run that left {stage}; move it away and run \
         again, or take the previous files from {stage}/old and remove {stage}"
    )]
    Foreign { path: PathBuf, stage: PathBuf },
    #[error(
        "the previous files could not be put back and are in {stage}/old: run again, which puts \
         them back unless all new files are in place"
    )]
    NotPutBack {
        stage: PathBuf,
        source: Box<PublishError>,
    },
    #[error("{path} is incomplete, because an earlier write to it failed")]
    Incomplete { path: PathBuf },
}

/// A minor problem with an output that is complete and has its final name.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the messages say what variants and fields are")]
pub enum PublishWarning {
    #[error(
        "{path} did not keep the owner, mode, ACL or attributes of the file that it replaced; set \
         them if other programs read it"
    )]
    Owner { path: PathBuf, source: io::Error },
    #[error(
        "the file system of {path} cannot sync directories: the file may be missing after a power \
         failure"
    )]
    Directory { path: PathBuf },
}

impl PublishError {
    /// Chooses the variant for an I/O error on `path` that occurred after `written` bytes. `action`
    /// is the verb in the fallback message, "cannot {action} {path}".
    pub(super) fn classify(
        action: &'static str,
        path: &Path,
        written: u64,
        source: io::Error,
    ) -> Self {
        match source.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::DiskFull {
                path: path.to_path_buf(),
                written,
                // If the free space cannot be determined, report none.
                free: space::available(path).unwrap_or(0),
                source,
            },
            io::ErrorKind::PermissionDenied => {
                let path = path.to_path_buf();
                Self::Permission { path, source }
            }
            io::ErrorKind::NotFound => Self::no_directory(path),
            _ => Self::io(action, path)(source),
        }
    }

    pub(super) fn creating(path: &Path) -> impl Fn(io::Error) -> Self {
        let written = 0;
        move |source| Self::classify("create", path, written, source)
    }

    pub(super) fn no_directory(path: &Path) -> Self {
        Self::NoDirectory {
            path: path.to_path_buf(),
            dir: parent(path).to_path_buf(),
        }
    }

    pub(super) fn busy(path: &Path, tmp: &Path) -> Self {
        Self::Busy {
            path: path.to_path_buf(),
            tmp: tmp.to_path_buf(),
        }
    }

    pub(super) fn occupied(path: &Path, tmp: &Path) -> Self {
        Self::Occupied {
            path: path.to_path_buf(),
            tmp: tmp.to_path_buf(),
        }
    }

    pub(super) fn syncing(path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Sync {
            path: path.to_path_buf(),
            source,
        }
    }

    pub(crate) fn io(action: &'static str, path: &Path) -> impl Fn(io::Error) -> Self {
        move |source| Self::Io {
            action,
            path: path.to_path_buf(),
            source,
        }
    }

    pub(super) fn renaming(path: &Path, source: io::Error) -> Self {
        match source.kind() {
            io::ErrorKind::AlreadyExists => Self::Exists { path: path.into() },
            _ => Self::io("rename the finished file to", path)(source),
        }
    }

    /// The kind to use when an [`io::Write`] implementation wraps this error in an [`io::Error`].
    pub(super) fn kind(&self) -> io::ErrorKind {
        match self {
            Self::DiskFull { source, .. }
            | Self::Permission { source, .. }
            | Self::Io { source, .. } => source.kind(),
            _ => io::ErrorKind::Other,
        }
    }
}
