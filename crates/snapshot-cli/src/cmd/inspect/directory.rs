//! `inspect DIRECTORY`: lists a node's `blob_info_snapshots`, without opening any database.
//!
//! The node writes *artifacts* there: snapshots, checkpoints, and attestations (its signatures of
//! snapshots). An artifact's name shows its kind and epoch.

use std::fmt::{self, Display, Formatter};
use std::fs::{self, DirEntry};
use std::io;
use std::path::Path;

use serde::Serialize;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::{BoundaryRecord, RestoreRecord, SnapshotReader};
use snapshot_format::{Epoch, FormatVersion};

use crate::advice::file_kind::FileKind;
use crate::advice::hint::advice_on_access;
use crate::args::SNAPSHOTS;
use crate::error::{CliError, FailureKind, Result};
use crate::output::{Column, Escaped, Output, TextTable, or_dash};

#[derive(Serialize)]
#[serde(tag = "type", rename = "directory")]
struct DirectoryListing {
    path: String,
    /// Always false: only names and headers are read.
    verified: bool,
    entries: Vec<ListedEntry>,
}

#[derive(Serialize)]
struct ListedEntry {
    name: String,
    kind: &'static str,
    epoch: Option<Epoch>,
    version: Option<FormatVersion>,
    /// The size in bytes. `None` for a checkpoint, which shares its files with the database.
    size: Option<u64>,
    error: Option<String>,
}

/// Whether `dir` is a node's directory of snapshots, or a copy of it under another name.
pub(super) fn has_snapshots(dir: &Path) -> bool {
    // Databases and stores are directories too, but have their own `FileKind`.
    if !dir.is_dir() || FileKind::of(dir) != Some(FileKind::Directory) {
        return false;
    }
    if dir.ends_with(SNAPSHOTS) {
        return true;
    }

    let Ok(entries) = fs::read_dir(dir) else {
        return false;
    };
    let is_artifact =
        |entry: DirEntry| ArtifactName::parse(&entry.file_name().to_string_lossy()).is_some();
    entries.filter_map(Result::ok).any(is_artifact)
}

pub(super) fn list(dir: &Path, out: &mut Output) -> Result<()> {
    let mut entries = Vec::new();
    for entry in fs::read_dir(dir).map_err(|error| unreadable(dir, error))? {
        let path = entry.map_err(|error| unreadable(dir, error))?.path();
        let mut listed = ListedEntry::from_name(&path);
        if let Err(error) = listed.read_details(&path) {
            // A running node may have deleted an old artifact since the directory was read. A
            // dangling symlink also appears not to exist, but is reported.
            let was_deleted = matches!(path.try_exists(), Ok(false)) && !path.is_symlink();
            if was_deleted {
                continue;
            }
            listed.error = Some(out.failed(&error));
        }
        entries.push(listed);
    }

    entries.sort_by(|a, b| (a.epoch, &a.name).cmp(&(b.epoch, &b.name)));
    out.result(&DirectoryListing {
        path: dir.display().to_string(),
        verified: false,
        entries,
    })
}

fn unreadable(path: &Path, error: io::Error) -> CliError {
    let advice = advice_on_access(path, error.kind());
    CliError::new(FailureKind::Snapshot, error)
        .context(format_args!("cannot read {}", path.display()))
        .advise(advice)
}

impl ListedEntry {
    /// Creates an entry from the file name of `path`, without reading the file.
    fn from_name(path: &Path) -> Self {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let artifact = ArtifactName::parse(&name);
        let kind = match artifact {
            Some(artifact) if artifact.unfinished => "temporary",
            Some(artifact) => match artifact.kind {
                ArtifactKind::Snapshot => "snapshot",
                ArtifactKind::Checkpoint => "checkpoint",
                ArtifactKind::Attestation => "attestation",
            },
            // A restore saves the snapshot that it used under this name.
            None if name == RestoreRecord::SNAPSHOT => "snapshot",
            None => "other",
        };
        Self {
            name: name.into_owned(),
            kind,
            epoch: artifact.map(|artifact| artifact.epoch),
            version: None,
            size: None,
            error: None,
        }
    }

    /// Fills in the size and the format version. A snapshot has the version and the epoch in its
    /// header. A checkpoint has the version in its `BOUNDARY` file, which the hook writes.
    fn read_details(&mut self, path: &Path) -> Result<()> {
        let metadata = fs::metadata(path).map_err(|error| unreadable(path, error))?;
        if metadata.is_file() {
            self.size = Some(metadata.len());
        }

        if self.kind == "snapshot" && metadata.is_file() {
            let reader = SnapshotReader::open(path)?;
            self.epoch = Some(reader.header().epoch());
            self.version = Some(reader.version());
        } else if self.kind == "checkpoint" {
            let record = BoundaryRecord::read_versioned(path)
                .map_err(|error| unreadable(&path.join(BoundaryRecord::FILE), error))?;
            self.version = record.map(|(_, version)| version);
        }
        Ok(())
    }
}

impl Display for DirectoryListing {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.entries.is_empty() {
            return writeln!(f, "{} is empty", Escaped(&self.path));
        }

        writeln!(f, "only names and headers were read: nothing is verified\n")?;
        let mut text = TextTable::new(
            "  ",
            &[
                Column::Right("epoch", 5),
                Column::Right("version", 7),
                Column::Right("bytes", 12),
                Column::Left("kind", 11),
                Column::Left("name", 0),
            ],
        );
        for entry in &self.entries {
            text.push(&[
                &or_dash(entry.epoch),
                &or_dash(entry.version),
                &or_dash(entry.size),
                &entry.kind,
                &Escaped(&entry.name),
            ]);
        }
        text.fmt(f)
    }
}
