//! What the manifest of a database says of its files: which tables, blob files and write-ahead logs
//! there have to be.
//!
//! A manifest that was cut between two records is a valid manifest of an earlier moment. Only the
//! table files that were added later give it away: it does not know them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::accepted::LogSizes;
use crate::edit::{Edit, EditError, LiveFile};
use crate::error::{Fault, WalError, io_error};
use crate::files::{number, numbered_files};
use crate::physical::Log;
use crate::records::read_log;

/// The column family that every database has, and its ID.
const DEFAULT_NAME: &str = "default";
const DEFAULT_FAMILY: u32 = 0;

/// Bytes of a blob file before its first blob and behind its last (`BlobLogHeader`,
/// `BlobLogFooter`).
const BLOB_FRAME: u64 = 30 + 32;

/// What the manifest of a database says of its files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Manifest {
    /// The file that `CURRENT` names.
    pub path: PathBuf,
    /// Its number. Files with a higher one were made after it was begun.
    pub number: u64,
    /// The column families by their ID.
    pub families: BTreeMap<u32, Family>,
    /// Logs below this number are no longer needed.
    pub min_log_number: u64,
    /// The logs that must be there and their synced sizes, if the database keeps track of them.
    pub tracked_logs: BTreeMap<u64, Option<u64>>,
    has_next_file_number: bool,
    /// The first logs that column families needed before their last flush.
    former_logs: BTreeSet<u64>,
    /// The largest sequence number that a flush wrote into a table file. The logs had it before.
    pub(crate) flushed: Flushed,
    /// The largest sequence number in any table file at the last flush.
    pub(crate) last_in_tables: Option<u64>,
    /// The table files of all column families, also those that were deleted or whose family was
    /// dropped.
    known_tables: BTreeSet<u64>,
    /// The sequence numbers of table files that held a single one when they were added, as ingested
    /// files do.
    pub(crate) lone_operations: BTreeSet<u64>,
    /// The logs that the repair which wrote this manifest has left, if they may have gaps.
    pub(crate) accepted_logs: Option<LogSizes>,
}

/// A sequence number in a table file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Flushed {
    pub(crate) sequence: u64,
    /// Where the manifest says so, in bytes from its start.
    pub(crate) offset: u64,
}

/// What the manifest says of a column family.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Family {
    /// Its name.
    pub name: String,
    /// The name of its comparator.
    pub comparator: String,
    /// The first log with rows of the column family that may be in no table file.
    pub log_number: u64,
    /// Its table files, by number.
    pub tables: BTreeMap<u64, LiveFile>,
    /// Whether `log_number` is still the one from the creation of the column family.
    is_new: bool,
    blobs: BTreeMap<u64, BlobFile>,
}

/// What the manifest says of a blob file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct BlobFile {
    /// Bytes of all blobs, with their headers and keys.
    bytes: u64,
    /// Bytes of the blobs that are garbage.
    garbage: u64,
}

impl Manifest {
    /// The column family called `name`.
    #[must_use]
    pub fn family(&self, name: &str) -> Option<&Family> {
        self.families.values().find(|family| family.name == name)
    }

    /// The largest log number of a column family.
    #[must_use]
    pub fn max_log_number(&self) -> u64 {
        let numbers = self.families.values().map(|family| family.log_number);
        numbers.max().unwrap_or(0)
    }

    /// Whether the manifest ends within the list of files with which it starts. RocksDB writes the
    /// next file number after that list, and requires it (`VersionEditHandler`).
    #[doc(hidden)]
    #[must_use]
    pub const fn is_truncated(&self) -> bool {
        !self.has_next_file_number
    }

    /// Whether a repair of a damaged WAL wrote this manifest, and no node has started since.
    #[doc(hidden)]
    #[must_use]
    pub const fn has_accepted_logs(&self) -> bool {
        self.accepted_logs.is_some()
    }

    /// The first log that RocksDB replays (`DBImpl::RecoverLogFiles`).
    pub(crate) fn first_log(&self) -> u64 {
        let numbers = self.families.values().map(|family| family.log_number);
        self.min_log_number.max(numbers.min().unwrap_or(0))
    }

    /// The numbers of logs that must be there if the newest one is `newest`.
    ///
    /// A number above the manifest's own is that of a log made while the manifest was in use. A
    /// lower one may stand for a later log: the first after a recovery gets the next free number,
    /// and then the new manifest gets its own (`DBImpl::Open`). RocksDB removes a log once the
    /// manifest has a higher [`Self::min_log_number`], and not before
    /// (`DBImpl::FindObsoleteFiles`), so former numbers count, too.
    pub(crate) fn needed_logs(&self, newest: u64) -> BTreeSet<u64> {
        // A restore creates column families in a working copy, with numbers above those of the
        // database's own logs.
        let has_log = |it: &&Family| !it.is_new || it.log_number <= newest;
        let families = self.families.values().filter(has_log);
        let numbers = families.map(|family| family.log_number);
        let numbers = numbers.chain(self.former_logs.range(..=newest).copied());
        let mut numbers: BTreeSet<u64> = numbers.chain([self.min_log_number]).collect();
        // A database that was never written to has the log number 0, and no such log.
        numbers.split_off(&self.first_log().max(1))
    }

    /// Whether one process began both the log `number` and a later one. The log then has a record,
    /// because RocksDB begins no other before that (`DBImpl::SwitchMemtable`).
    ///
    /// Only the first log of a process can be older than the manifest. RocksDB needs such a log
    /// only if it has a record, unless there are older logs (`avoid_flush_during_recovery`):
    /// `is_first` says that there are none.
    pub(crate) fn is_followed(&self, number: u64, is_first: bool) -> bool {
        let later = self.max_log_number();
        later > self.number && number < later && (number > self.number || is_first)
    }

    fn apply(&mut self, edit: Edit, offset: u64) {
        self.has_next_file_number |= edit.next_file_number.is_some();
        self.min_log_number = self.min_log_number.max(edit.min_log_number.unwrap_or(0));
        for (number, synced) in edit.added_logs {
            let known = self.tracked_logs.entry(number).or_default();
            *known = synced.max(*known);
        }
        if let Some(number) = edit.deleted_logs {
            self.tracked_logs = self.tracked_logs.split_off(&number);
        }
        if edit.accepted_logs.is_some() {
            self.accepted_logs = edit.accepted_logs;
        }
        if edit.drops_column_family {
            self.families.remove(&edit.column_family);
            return;
        }
        self.lone_operations.extend(edit.lone_operations);
        let added = edit.added.iter().map(|(number, _)| number);
        self.known_tables.extend(added);
        let family = self.families.entry(edit.column_family).or_default();
        // Only flushes change the log number. An ingested file has a sequence number that is in no
        // log.
        let flushed = edit.log_number.and(edit.last_in_tables);
        self.last_in_tables = self.last_in_tables.max(flushed);
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        if edit.column_family == DEFAULT_FAMILY {
            DEFAULT_NAME.clone_into(&mut family.name);
        }
        if let Some(number) = edit.log_number {
            // The flush added tables with the rows of all logs before this one.
            if family.log_number > 0 {
                self.former_logs.insert(family.log_number);
                let sequence = edit.last_sequence;
                self.flushed = self.flushed.max(Flushed { sequence, offset });
            }
            family.log_number = family.log_number.max(number);
            family.is_new = edit.adds_column_family.is_some();
        }
        if let Some(name) = edit.adds_column_family {
            family.name = text(name);
        }
        if let Some(comparator) = edit.comparator {
            family.comparator = text(comparator);
        }
        // In this order: a file that moves to another level is deleted and added in one edit.
        for number in &edit.deleted {
            family.tables.remove(number);
        }
        family.tables.extend(edit.added);
        for (number, bytes) in edit.added_blobs {
            family.blobs.insert(number, BlobFile { bytes, garbage: 0 });
        }
        for (number, more) in edit.garbage {
            if let Some(file) = family.blobs.get_mut(&number) {
                file.garbage = file.garbage.saturating_add(more);
            }
        }
    }
}

impl Family {
    /// The numbers of its blob files that hold a value.
    pub fn blob_files(&self) -> impl Iterator<Item = u64> + '_ {
        self.blob_sizes().map(|(number, _)| number)
    }

    /// The numbers and lengths in bytes of its blob files that hold a value.
    pub fn blob_sizes(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        let tables = self.tables.values();
        let oldest = tables.filter_map(|table| table.oldest_blob_file).min();
        let oldest = oldest.unwrap_or(u64::MAX);
        self.blobs
            .iter()
            .filter(move |(number, file)| **number >= oldest && file.garbage < file.bytes)
            .map(|(number, file)| (*number, file.bytes.saturating_add(BLOB_FRAME)))
    }
}

/// Reads the manifest that `CURRENT` names in the database directory `dir`.
///
/// # Errors
///
/// [`WalError`] if it is damaged, cannot be read, or has a field of a newer RocksDB
/// ([`WalError::UnknownField`]).
pub fn read_manifest(dir: &Path) -> Result<Manifest, WalError> {
    let path = current_manifest(dir)?;
    let source = File::open(&path).map_err(io_error(&path))?;
    read_manifest_log(&path, source)
}

/// Reads a manifest from `source`; `path` gives its number, and is named in errors.
///
/// # Errors
///
/// As [`read_manifest`].
pub fn read_manifest_log<R: Read>(path: &Path, source: R) -> Result<Manifest, WalError> {
    let log = Log::manifest(path);
    let name = path.file_name().and_then(|name| name.to_str());
    let number = name.and_then(|name| name.strip_prefix("MANIFEST-")?.parse().ok());
    let mut manifest = Manifest {
        path: path.to_path_buf(),
        number: number.unwrap_or(0),
        ..Manifest::default()
    };
    // The edits of an atomic group until its last one is read. RocksDB drops an incomplete group.
    let mut group = Vec::new();
    read_log(log, source, usize::MAX, |record, bytes| {
        let edit = Edit::decode(bytes).map_err(|error| match error {
            EditError::UnknownTag(tag) => WalError::UnknownField {
                path: path.to_path_buf(),
                tag,
            },
            EditError::Malformed(tag) => log.damaged(record.offset, Fault::VersionEdit { tag }),
        })?;
        match edit.remaining {
            None => manifest.apply(edit, record.offset),
            Some(remaining) => {
                group.push(edit);
                if remaining == 0 {
                    for edit in group.drain(..) {
                        manifest.apply(edit, record.offset);
                    }
                }
            }
        }
        Ok(())
    })?;
    Ok(manifest)
}

/// The manifest that `CURRENT` names, with its length in bytes and in records.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say what the fields are")]
pub struct ManifestSummary {
    pub path: PathBuf,
    pub bytes: u64,
    pub records: u64,
}

/// Verifies the manifest that `CURRENT` names in the database directory `dir`.
///
/// # Errors
///
/// [`WalError`] if `CURRENT` does not name a manifest, if the manifest is not whole or holds no
/// record, or if either cannot be read.
pub fn verify_manifest(dir: &Path) -> Result<ManifestSummary, WalError> {
    let path = current_manifest(dir)?;
    let source = File::open(&path).map_err(io_error(&path))?;
    verify_manifest_log(&path, source)
}

/// Verifies a manifest read from `source`; `path` is only named in errors and in the summary.
///
/// # Errors
///
/// [`WalError`] if the manifest is not whole, holds no record, or cannot be read.
pub fn verify_manifest_log<R: Read>(path: &Path, source: R) -> Result<ManifestSummary, WalError> {
    let contents = read_log(Log::manifest(path), source, 0, |_, _| Ok(()))?;
    let (path, bytes, records) = (path.to_path_buf(), contents.bytes, contents.records);
    if records == 0 {
        return Err(WalError::EmptyManifest { path });
    }
    Ok(ManifestSummary {
        path,
        bytes,
        records,
    })
}

/// The manifest that `CURRENT` names.
pub(crate) fn current_manifest(dir: &Path) -> Result<PathBuf, WalError> {
    /// More than the longest valid content, `MANIFEST-`, 20 digits and a line feed.
    const LIMIT: u64 = 64;

    let path = dir.join("CURRENT");
    let mut bytes = Vec::new();
    File::open(&path)
        .and_then(|file| file.take(LIMIT).read_to_end(&mut bytes))
        .map_err(io_error(&path))?;
    let text = String::from_utf8_lossy(&bytes);
    let name = text.strip_suffix('\n');
    let name = name.filter(|name| name.strip_prefix("MANIFEST-").and_then(number).is_some());
    match name {
        Some(name) => Ok(dir.join(name)),
        None => Err(WalError::Current {
            path,
            got: text.into_owned(),
        }),
    }
}

/// How the table files of a directory compare with its manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say what the other fields are")]
pub enum TableFiles {
    Compared {
        manifest: PathBuf,
        /// The `NNNNNN.sst` files that no column family has or had, by number.
        unreferenced: Vec<PathBuf>,
    },
    /// The manifest has a field of a newer RocksDB, so the files that it knows cannot be
    /// determined.
    NotCompared { manifest: PathBuf, tag: u32 },
}

/// Finds the table files in the database directory `dir` that its manifest does not know.
///
/// Files that are missing are not reported here: RocksDB fails when it opens them.
///
/// # Errors
///
/// [`WalError`] if the manifest is damaged, or it or the directory cannot be read.
pub fn compare_table_files(dir: &Path) -> Result<TableFiles, WalError> {
    // The files are listed before the manifest is read: one that a running node adds in between
    // must not seem unknown.
    let files = numbered_files(dir, ".sst")?.into_iter();
    let files = files.filter_map(|(digits, path)| Some((number(&digits)?, path)));
    let mut files: BTreeMap<u64, PathBuf> = files.collect();
    match read_manifest(dir) {
        Ok(manifest) => {
            files.retain(|number, _| !manifest.known_tables.contains(number));
            Ok(TableFiles::Compared {
                manifest: manifest.path,
                unreferenced: files.into_values().collect(),
            })
        }
        Err(WalError::UnknownField { path, tag }) => Ok(TableFiles::NotCompared {
            manifest: path,
            tag,
        }),
        Err(error) => Err(error),
    }
}
