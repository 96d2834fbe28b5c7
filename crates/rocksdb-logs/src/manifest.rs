//! Reads RocksDB's manifest, to learn which table files, blob files and write-ahead logs a database
//! must have.
//!
//! The manifest is a log of *edits*, each of which adds or removes files. RocksDB numbers all its
//! files, including the manifest, from one counter, so a higher number means a newer file.
//!
//! A manifest that was truncated between two records is a valid manifest of an earlier moment. The
//! only sign of the truncation is that the directory has table files which the manifest does not
//! list.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use crate::accepted::LogSizes;
use crate::edit::{Edit, EditError, LiveFile};
use crate::error::{Fault, WalError, io_error};
use crate::files::{numbered_files, parse_file_number};
use crate::physical::Log;
use crate::records::{Contents, WHOLE_RECORD, read_log};

/// The column family that every database has, and its ID.
const DEFAULT_NAME: &str = "default";
const DEFAULT_FAMILY: u32 = 0;

/// The length of a blob file's header and footer (`BlobLogHeader`, `BlobLogFooter`).
const BLOB_FILE_OVERHEAD: u64 = 30 + 32;

/// What the manifest of a database says of its files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Manifest {
    /// The file that `CURRENT` names.
    pub path: PathBuf,
    /// The manifest's file number. Files with a higher number were created after the manifest.
    pub number: u64,
    /// The column families by their ID.
    pub families: BTreeMap<u32, Family>,
    /// Logs below this number are no longer needed.
    pub min_log_number: u64,
    /// The logs that must be there and their synced sizes, if the database keeps track of them.
    pub tracked_logs: BTreeMap<u64, Option<u64>>,
    has_next_file_number: bool,
    /// The earlier values of each [`Family::log_number`], which flushes have replaced.
    past_log_numbers: BTreeSet<u64>,
    /// The largest sequence number that a flush wrote into a table file. The logs must reach this
    /// number, because a write is logged before it is flushed.
    pub(crate) flushed: Flushed,
    /// The largest sequence number in any table file, flushed or ingested, at the last flush.
    pub(crate) max_table_sequence: Option<u64>,
    /// The table files of all column families, also those that were deleted or whose family was
    /// dropped.
    known_tables: BTreeSet<u64>,
    /// The sequence number of each table file whose entries all share one sequence number. Such a
    /// file may have been ingested, which bypasses the WAL.
    pub(crate) ingested_sequences: BTreeSet<u64>,
    /// The sizes of the logs after a repair that gave up some of their writes. Gaps are accepted
    /// while the logs have these sizes.
    pub(crate) accepted_logs: Option<LogSizes>,
}

/// A sequence number in a table file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Flushed {
    pub(crate) sequence: u64,
    /// The offset of the manifest record that adds the table file.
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
    #[doc(hidden)]
    #[must_use]
    pub fn first_log(&self) -> u64 {
        let numbers = self.families.values().map(|family| family.log_number);
        self.min_log_number.max(numbers.min().unwrap_or(0))
    }

    /// The numbers of the logs that must exist, if `newest_log` is the newest log in the directory.
    ///
    /// A number above [`Self::number`] is exact: that log was created while this manifest was in
    /// use. A lower number is only a lower bound, and any log from there up to [`Self::number`]
    /// satisfies it. That is because after a recovery, RocksDB gives its new log the next free
    /// number, and then numbers the new manifest (`DBImpl::Open`).
    pub(crate) fn needed_logs(&self, newest_log: u64) -> BTreeSet<u64> {
        let mut numbers = BTreeSet::from([self.min_log_number]);
        for family in self.families.values() {
            // A restore creates column families in a working copy of the database. They refer to a
            // log of that copy, whose number is above all logs of the database itself.
            let is_from_restore = family.is_new && family.log_number > newest_log;
            if !is_from_restore {
                numbers.insert(family.log_number);
            }
        }
        // A log outlives a flush: RocksDB removes it only once `min_log_number` is higher
        // (`DBImpl::FindObsoleteFiles`).
        numbers.extend(self.past_log_numbers.range(..=newest_log));

        // A database that was never written to has the log number 0, and no such log.
        let first_needed = self.first_log().max(1);
        numbers.retain(|number| *number >= first_needed);
        numbers
    }

    /// Whether the manifest shows that the log `number` had a record. `is_first` says that it is
    /// the first log that RocksDB replays.
    pub(crate) fn log_must_have_record(&self, number: u64, is_first: bool) -> bool {
        // A process switches to a new log only if its current log has a record
        // (`DBImpl::SwitchMemtable`). A log that is newer than the manifest shows such a switch.
        let max_log = self.max_log_number();
        let has_switched_to_later_log = max_log > self.number && max_log > number;

        // The first log of a process is older than the manifest. RocksDB may still need that log
        // although it is empty, but only if it needs older logs too
        // (`avoid_flush_during_recovery`).
        let may_be_unused = number <= self.number && !is_first;
        has_switched_to_later_log && !may_be_unused
    }

    /// Applies the `edit`, which takes effect at `offset` in the manifest.
    fn apply(&mut self, mut edit: Edit, offset: u64) {
        self.has_next_file_number |= edit.next_file_number.is_some();
        self.min_log_number = self.min_log_number.max(edit.min_log_number.unwrap_or(0));
        for &(number, synced_size) in &edit.added_logs {
            let tracked_size = self.tracked_logs.entry(number).or_default();
            *tracked_size = synced_size.max(*tracked_size);
        }
        if let Some(number) = edit.deleted_logs_below {
            self.tracked_logs = self.tracked_logs.split_off(&number);
        }
        if let Some(sizes) = edit.accepted_logs.take() {
            self.accepted_logs = Some(sizes);
        }

        if edit.drops_column_family {
            self.families.remove(&edit.column_family);
            return;
        }
        self.ingested_sequences.extend(&edit.ingested_sequences);
        let added_numbers = edit.added_tables.iter().map(|(number, _)| number);
        self.known_tables.extend(added_numbers);

        // Take sequence numbers only from flushes, which are the edits that change a log number.
        // Another edit may add an ingested file, whose sequence number is in no log.
        let family = self.families.entry(edit.column_family).or_default();
        if edit.log_number.is_some() {
            self.max_table_sequence = self.max_table_sequence.max(edit.max_table_sequence);
            let replaces_log_number = family.log_number > 0;
            if replaces_log_number {
                self.past_log_numbers.insert(family.log_number);
                let sequence = edit.max_added_sequence;
                self.flushed = self.flushed.max(Flushed { sequence, offset });
            }
        }
        family.apply(edit);
    }
}

impl Family {
    /// The numbers of its blob files that still hold a live value.
    pub fn blob_files(&self) -> impl Iterator<Item = u64> + '_ {
        self.blob_sizes().map(|(number, _)| number)
    }

    /// The numbers and lengths in bytes of its blob files that still hold a live value.
    pub fn blob_sizes(&self) -> impl Iterator<Item = (u64, u64)> + '_ {
        let oldest_referenced = self
            .tables
            .values()
            .filter_map(|table| table.oldest_blob_file)
            .min()
            .unwrap_or(u64::MAX);
        self.blobs
            .iter()
            .filter(move |(number, _)| **number >= oldest_referenced)
            .filter(|(_, file)| file.garbage < file.bytes)
            .map(|(number, file)| (*number, file.bytes.saturating_add(BLOB_FILE_OVERHEAD)))
    }

    /// The numbers of the blob files that its table files refer to, but that the manifest does not
    /// list. RocksDB lists a blob file as long as a table file names it as its oldest
    /// (`VersionBuilder::AddBlobFileIfNeeded`), so an intact database has none.
    #[doc(hidden)]
    pub fn dropped_blob_files(&self) -> impl Iterator<Item = u64> + '_ {
        let tables = self.tables.values();
        tables
            .filter_map(|table| table.oldest_blob_file)
            .filter(|number| !self.blobs.contains_key(number))
    }

    /// Applies an `edit` of this column family.
    fn apply(&mut self, edit: Edit) {
        if edit.column_family == DEFAULT_FAMILY {
            DEFAULT_NAME.clone_into(&mut self.name);
        }
        if let Some(number) = edit.log_number {
            self.log_number = self.log_number.max(number);
            self.is_new = edit.adds_column_family.is_some();
        }
        if let Some(name) = edit.adds_column_family {
            self.name = String::from_utf8_lossy(&name).into_owned();
        }
        if let Some(comparator) = edit.comparator {
            self.comparator = String::from_utf8_lossy(&comparator).into_owned();
        }

        // Delete first: a file that moves to another level is deleted and added in one edit.
        for number in &edit.deleted_tables {
            self.tables.remove(number);
        }
        self.tables.extend(edit.added_tables);

        for (number, bytes) in edit.added_blobs {
            self.blobs.insert(number, BlobFile { bytes, garbage: 0 });
        }
        for (number, bytes) in edit.blob_garbage {
            if let Some(file) = self.blobs.get_mut(&number) {
                file.garbage = file.garbage.saturating_add(bytes);
            }
        }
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
/// If the manifest is corrupt, cannot be read, or has a field of a newer RocksDB.
pub fn read_manifest_log<R: Read>(path: &Path, source: R) -> Result<Manifest, WalError> {
    let log = Log::manifest(path);
    let name = path.file_name().and_then(|name| name.to_str());
    let number = name.and_then(|name| name.strip_prefix("MANIFEST-")?.parse().ok());
    let mut manifest = Manifest {
        path: path.to_path_buf(),
        number: number.unwrap_or(0),
        ..Manifest::default()
    };

    // The edits of an atomic group wait here for its last edit: RocksDB drops an incomplete group.
    let mut group = Vec::new();
    read_log(log, source, WHOLE_RECORD, |record, bytes| {
        let edit = Edit::decode(bytes).map_err(|error| match error {
            EditError::UnknownTag(tag) => WalError::UnknownField {
                path: path.to_path_buf(),
                tag,
            },
            EditError::Malformed(tag) => log.damaged(record.offset, Fault::VersionEdit { tag }),
        })?;
        match edit.remaining_in_group {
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
/// [`WalError`] if `CURRENT` does not name a manifest, if the manifest is corrupt or holds no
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
/// [`WalError`] if the manifest is corrupt, holds no record, or cannot be read.
pub fn verify_manifest_log<R: Read>(path: &Path, source: R) -> Result<ManifestSummary, WalError> {
    // The records are only checked and counted, so none of their bytes are collected.
    let Contents { bytes, records, .. } = read_log(Log::manifest(path), source, 0, |_, _| Ok(()))?;
    let path = path.to_path_buf();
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
    if let Some(name) = text.strip_suffix('\n')
        && let Some(digits) = name.strip_prefix("MANIFEST-")
        && parse_file_number(digits).is_some()
    {
        return Ok(dir.join(name));
    }
    Err(WalError::Current {
        path,
        got: text.into_owned(),
    })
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
    let mut files = BTreeMap::new();
    for (digits, path) in numbered_files(dir, ".sst")? {
        if let Some(number) = parse_file_number(&digits) {
            files.insert(number, path);
        }
    }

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
