//! Lets RocksDB open the SST files that a node opens when it starts on the repaired database.
//!
//! With Walrus's `max_open_files`, RocksDB opens only the first 16 files, in the order of column
//! families and levels (`VersionBuilder::LoadTableHandlers`). It reads their footers and
//! properties, and fails if one is corrupt. The new tables come last in that order, so the files
//! that matter are in the first column families that a repair keeps.

use std::collections::BTreeSet;
use std::path::Path;

use rocksdb::{ColumnFamilyDescriptor, ErrorKind};
use rocksdb_logs::{Extract, Family, Manifest};
use snapshot_file::with_causes;

use super::subset::subset;
use crate::database::{self, Damage, Logs, OpenError, ReadOnlyDb, explain};
use crate::restore::family_options::{existing_family_options, placeholder_options};
use crate::restore::options::RestoreOptions;
use crate::restore::report::RestoreWarning;
use crate::restore::state;
use crate::rocks::Db;

/// The number of SST files that RocksDB opens at startup.
const OPENED_AT_STARTUP: usize = 16;

/// The value of `max_open_files` that a node has by default.
const AS_NODE: i32 = 512_000;

/// The value of `max_open_files` with which RocksDB opens all files at once.
const ALL_FILES: i32 = -1;

/// The number of files up to which all files of the first column families are opened. On Mainnet,
/// that is `metadata`, whose 100 GB would be 200 files.
const MAX_CANDIDATES: usize = 500;

/// Fails if RocksDB would not open the database in `path` after a repair, because a file that stays
/// is corrupt. The WAL is not read.
///
/// RocksDB takes the files of one level in no fixed order, so the next start may open others. A
/// corrupt file among those is returned as a warning.
pub(super) fn check(
    path: &Path,
    manifest: &Manifest,
    options: &RestoreOptions,
) -> Result<Option<RestoreWarning>, OpenError> {
    let stays = |family: &Family| !state::is_replaced(&family.name);
    let Some(trial) = Trial::new(path, manifest, options, stays)? else {
        return Ok(None);
    };
    let candidates: usize = trial
        .families
        .iter()
        .map(|family| family.tables.len())
        .sum();

    let mut warning = None;
    if candidates > OPENED_AT_STARTUP && can_open_all(path, candidates) {
        match trial.open(path, ALL_FILES) {
            Ok(()) => return Ok(None),
            Err(error) if is_corruption(&error) => {
                let cause = with_causes(&trial.name_file(error));
                warning = Some(RestoreWarning::CorruptFile { cause });
            }
            // The attempt below reports this error if it matters.
            Err(_) => {}
        }
    }

    // An I/O error may be transient.
    let opened = trial.open(path, AS_NODE);
    match opened.or_else(|_| trial.open(path, AS_NODE)) {
        // The node's RocksDB may have a compression method that this build lacks.
        Ok(()) | Err(OpenError::Compression { .. }) => Ok(warning),
        Err(error) if is_corruption(&error) => Err(trial.name_file(error)),
        Err(error) => Err(error),
    }
}

/// Whether a corrupt SST file keeps RocksDB from opening the database in `path` as it is. Before a
/// repair, a node opens other files at startup, because the old tables come first.
pub(super) fn fails_before_repair(path: &Path, manifest: &Manifest) -> bool {
    let options = RestoreOptions::default();
    let Ok(Some(trial)) = Trial::new(path, manifest, &options, |_| true) else {
        return false;
    };
    trial
        .open(path, AS_NODE)
        .is_err_and(|error| is_corruption(&error))
}

/// The included column families that have files, up to the one with which RocksDB has enough.
fn first_families(manifest: &Manifest, is_included: fn(&Family) -> bool) -> Vec<&Family> {
    let mut families = Vec::new();
    let mut files = 0;
    for family in manifest.families.values() {
        if files >= OPENED_AT_STARTUP {
            break;
        }
        // RocksDB always opens the default column family.
        let is_needed = !family.tables.is_empty() || family.name == "default";
        if is_needed && is_included(family) {
            files += family.tables.len();
            families.push(family);
        }
    }
    families
}

fn can_open_all(path: &Path, files: usize) -> bool {
    let needed = database::OTHER_FILES + files as u64;
    files <= MAX_CANDIDATES && database::require_open_files(path, needed).is_ok()
}

fn is_corruption(error: &OpenError) -> bool {
    matches!(error, OpenError::RocksDb { source, .. } if source.kind() == ErrorKind::Corruption)
}

/// Opens some column families of the database in `path`, without its WAL.
struct Trial<'a> {
    path: &'a Path,
    manifest: &'a Manifest,
    families: Vec<&'a Family>,
    no_logs: Logs<'a>,
    options: &'a RestoreOptions,
}

/// An SST file, by its column family and number.
type Table<'a> = (&'a Family, u64);

impl<'a> Trial<'a> {
    /// Prepares to open the database as if it had only the included column families. `None` if
    /// there is nothing to try.
    fn new(
        path: &'a Path,
        manifest: &'a Manifest,
        options: &'a RestoreOptions,
        is_included: fn(&Family) -> bool,
    ) -> Result<Option<Self>, OpenError> {
        let families = first_families(manifest, is_included);
        let has_no_files = families.iter().all(|family| family.tables.is_empty());
        // RocksDB ends the process if a file is in another directory. That is an obstacle anyway.
        let mut tables = families.iter().flat_map(|family| family.tables.values());
        if has_no_files || tables.any(|table| table.path_id > 0) {
            return Ok(None);
        }

        Ok(Some(Self {
            path,
            manifest,
            families,
            no_logs: Logs::only_extract(path, Some(path), &Extract::default())?,
            options,
        }))
    }

    /// Opens the directory `dir`, which is the database or a subset of it.
    fn open(&self, dir: &Path, max_open_files: i32) -> Result<(), OpenError> {
        let descriptors = self.families.iter().map(|family| {
            // RocksDB needs the caller's options only to compare keys in another order.
            let options = if state::has_built_in_comparator(family) {
                placeholder_options(family)
            } else {
                existing_family_options(family, self.options)
            };
            ColumnFamilyDescriptor::new(&family.name, options)
        });
        ReadOnlyDb::open(dir, &self.no_logs, Some(self.path), |dir, mut options| {
            options.set_max_open_files(max_open_files);
            // RocksDB would read more files for its statistics, but it ignores their errors.
            options.set_skip_stats_update_on_db_open(true);
            Db::open_cf_descriptors_read_only(&options, dir, descriptors, false)
                .map_err(|source| explain(self.path, Damage::NONE, source))
        })?;
        Ok(())
    }

    /// Adds the file to RocksDB's `error`. Many of its messages blame the manifest instead.
    fn name_file(&self, error: OpenError) -> OpenError {
        let mut tables: Vec<Table<'a>> = Vec::new();
        for &family in &self.families {
            let mut numbers: Vec<u64> = family.tables.keys().copied().collect();
            numbers.sort_by_key(|number| family.tables[number].level);
            tables.extend(numbers.into_iter().map(|number| (family, number)));
        }

        let group_size = if can_open_all(self.path, MAX_CANDIDATES) {
            MAX_CANDIDATES
        } else {
            OPENED_AT_STARTUP
        };
        let mut groups = tables.chunks(group_size);
        let found = groups.find_map(|group| self.find_unopenable(group));
        found.unwrap_or(error)
    }

    /// Finds a file among `tables` that RocksDB cannot open, by bisection.
    fn find_unopenable(&self, tables: &[Table<'a>]) -> Option<OpenError> {
        let names: Vec<&str> = self.families.iter().map(|family| &*family.name).collect();
        let numbers: BTreeSet<u64> = tables.iter().map(|(_, number)| *number).collect();
        let is_kept = |number| numbers.contains(&number);
        let dir = subset(self.path, self.manifest, &names, is_kept).ok()?;
        let source = match self.open(dir.path(), ALL_FILES) {
            Err(OpenError::RocksDb { source, .. }) if source.kind() == ErrorKind::Corruption => {
                source
            }
            _ => return None,
        };

        let [(family, number)] = tables else {
            let mut halves = tables.chunks(tables.len().div_ceil(2));
            return halves.find_map(|half| self.find_unopenable(half));
        };
        Some(OpenError::UnopenableTable {
            file: self.path.join(format!("{number:06}.sst")),
            family: family.name.clone(),
            cause: describe(&source, dir.path(), self.path),
        })
    }
}

/// RocksDB's `error` about the `subset` of the database in `path`, without its guess that the
/// manifest is corrupt.
fn describe(error: &rocksdb::Error, subset: &Path, path: &Path) -> String {
    let message = error.as_ref();
    let (cause, _guess) = message.split_once("The file ").unwrap_or((message, ""));
    cause
        .trim_end()
        .replace(&*subset.to_string_lossy(), &path.to_string_lossy())
}
