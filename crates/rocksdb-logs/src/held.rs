//! Holds the files of a running node's database open, so that they can be read as of one moment.
//!
//! The node archives logs and deletes SST files all the time, but an open file stays readable.
//! RocksDB's manifest lists the files of the database and only grows, so its length identifies a
//! moment. The steps are:
//!
//! 1. List the directory, and open the files.
//! 2. Open the manifest, and note its length.
//! 3. List the directory again, and open the new files.
//!
//! The node creates a file before adding it to the manifest, and deletes a file only after removing
//! it from the manifest. So a needed file is missed only if it was created during step 1 and
//! deleted during step 3.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use crate::error::{WalError, io_error};
use crate::files::{OpenFile, parse_file_number, reported_logs, wal_files};
use crate::manifest::{Family, Manifest, current_manifest, read_manifest, read_manifest_log};
use crate::rewrite::copy_manifest_untracked;
use crate::wal::Wal;

/// The manifest, the WAL, and the files of some column families, as of one moment.
///
/// The files have every write that the node had completed before they were opened.
#[derive(Debug)]
pub struct HeldFiles {
    manifest: Manifest,
    manifest_file: OpenFile,
    wal: Wal,
    /// The SST and blob files, by their original path.
    tables: BTreeMap<PathBuf, File>,
}

impl HeldFiles {
    /// Opens the files of the database in `dir` that are needed to read the column `families`.
    ///
    /// # Errors
    ///
    /// If a log is missing, the manifest is corrupt, or a file cannot be opened. If the cause is a
    /// race with the node, the next call does not return the same error.
    pub fn open(dir: &Path, families: &[&str]) -> Result<Self, WalError> {
        let is_wanted = |family: &&Family| families.contains(&family.name.as_str());
        // Read RocksDB's info log first. Otherwise it could mention a log that was created after
        // the listings, and that log would seem to be missing.
        let mentioned_logs = reported_logs(dir);
        // This rejects a log with an invalid name, which the listings would skip.
        wal_files(dir)?;

        // A node has too many files of slivers to open them all.
        let earlier_manifest = read_manifest(dir)?;
        let unwanted_families = earlier_manifest
            .families
            .values()
            .filter(|family| !is_wanted(family));
        let mut opened = OpenedFiles {
            skipped: unwanted_families.flat_map(file_numbers).collect(),
            ..OpenedFiles::default()
        };

        opened.open_new_files(dir)?;
        let active_log = opened.logs.keys().next_back().copied().unwrap_or(0);
        let manifest_path = current_manifest(dir)?;
        let manifest_file = OpenFile::open(&manifest_path)?;
        opened.open_new_files(dir)?;

        // This notes the logs' lengths. It comes after the manifest's length, so that the logs
        // include every write that the manifest records as flushed.
        let mut wal = Wal::of_open_logs(dir, opened.logs)?;
        let source = manifest_file.reader();
        let manifest = read_manifest_log(&manifest_path, source)?;
        wal.require_complete(&manifest, &mentioned_logs)?;

        // A listing can miss a log that is created while it runs, so there may be a gap among the
        // newest logs. Ignore the logs that are not needed.
        let last_needed_log = active_log.max(manifest.max_log_number());
        wal.drop_logs_after(last_needed_log);

        let wanted = manifest.families.values().filter(is_wanted);
        let needed: BTreeSet<u64> = wanted.flat_map(file_numbers).collect();
        opened.tables.retain(|number, _| needed.contains(number));
        Ok(Self {
            manifest,
            manifest_file,
            wal,
            tables: opened.tables.into_values().collect(),
        })
    }

    /// The manifest.
    #[must_use]
    pub const fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// The logs.
    #[must_use]
    pub const fn wal(&self) -> &Wal {
        &self.wal
    }

    /// Whether the node has moved or deleted one of the files.
    #[must_use]
    pub fn has_moved_files(&self) -> bool {
        self.files().any(|(path, _)| !path.exists())
    }

    /// Builds a database from these files in the empty directory `dir`. It consists of a copy of
    /// the manifest and of symlinks, which are valid in this process until `self` is dropped.
    ///
    /// # Errors
    ///
    /// If a file cannot be created.
    pub fn link_into(&self, dir: &Path) -> io::Result<()> {
        let name = self.manifest.path.file_name().unwrap_or_default();
        let source = self.manifest_file.reader();
        copy_manifest_untracked(&self.manifest.path, source, &dir.join(name))?;
        fs::write(dir.join("CURRENT"), format!("{}\n", name.display()))?;

        for (path, file) in self.files() {
            let mut target = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
            if !target.exists() {
                // Without `/proc`, the link is valid only until the node moves the file.
                target = std::path::absolute(path)?;
            }
            symlink(target, dir.join(path.file_name().unwrap_or_default()))?;
        }
        Ok(())
    }

    fn files(&self) -> impl Iterator<Item = (&PathBuf, &File)> {
        self.tables.iter().chain(self.wal.open_logs())
    }
}

/// The numbers of a column family's SST and blob files.
fn file_numbers(family: &Family) -> impl Iterator<Item = u64> {
    family.tables.keys().copied().chain(family.blob_files())
}

/// The files that were opened so far, by number.
#[derive(Default)]
struct OpenedFiles {
    logs: BTreeMap<u64, (PathBuf, File)>,
    tables: BTreeMap<u64, (PathBuf, File)>,
    /// The files of other column families.
    skipped: BTreeSet<u64>,
}

impl OpenedFiles {
    /// Lists `dir`, and opens each log, SST file and blob file that is not open or skipped.
    fn open_new_files(&mut self, dir: &Path) -> Result<(), WalError> {
        for entry in fs::read_dir(dir).map_err(io_error(dir))? {
            let name = entry.map_err(io_error(dir))?.file_name();
            let Some((digits, extension)) = name.to_str().and_then(|name| name.split_once('.'))
            else {
                continue;
            };
            let Some(number) = parse_file_number(digits) else {
                continue;
            };
            let files = match extension {
                "log" => &mut self.logs,
                "sst" | "blob" if !self.skipped.contains(&number) => &mut self.tables,
                _ => continue,
            };
            let Entry::Vacant(slot) = files.entry(number) else {
                continue;
            };

            let path = dir.join(name);
            match File::open(&path) {
                Ok(file) => {
                    slot.insert((path, file));
                }
                // The manifest decides later whether the file was needed.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(source) => return Err(WalError::Io { path, source }),
            }
        }
        Ok(())
    }
}
