//! Finds the data that RocksDB's own repair (`RepairDB`, which `ldb repair` runs) has dropped from
//! a database. Nothing here writes.
//!
//! `RepairDB` moves the manifest and the logs to the subdirectory `lost`, and writes a new
//! manifest from the SST files alone. The new manifest lacks:
//!
//! - the SST files, if the repair was interrupted, because it adds them last;
//! - all blob files, in which RocksDB stores large values such as slivers;
//! - the column families without an SST file, and their writes in the logs;
//! - the SST files of a restore, which name no column family. It moves them to `lost` too.
//!
//! RocksDB deletes the files that the manifest does not list when a node starts. Until then, the
//! operator can *undo* the repair: move the files in `lost` back, and write the original manifest's
//! name to `CURRENT`. An undo that is only half done is found too.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rocksdb_logs::{Family, Manifest, TableFiles, WalError};
use snapshot_file::RestoreRecord;
use snapshot_file::filesystem::parent;

use crate::files::{exists, if_exists, logs_in, newest_options_file, number, numbered_files};

/// The subdirectory to which the repair moves the files that it does not use.
pub(super) const LOST_DIR: &str = "lost";

/// The files with data that the repair has dropped from `manifest`, the current manifest of the
/// database in `path`, or that an undo has left in `lost`. The files are all of one kind.
pub(super) fn dropped_files(path: &Path, manifest: &Manifest) -> io::Result<Vec<PathBuf>> {
    // Blob files are recognized without `lost`, and even after a restore has replaced the manifest.
    let blob_files = dropped_blob_files(path, manifest)?;
    if !blob_files.is_empty() {
        return Ok(blob_files);
    }
    if !is_from_repair(path, manifest)? {
        return logs_not_moved_back(path, manifest);
    }

    if let TableFiles::Compared { unreferenced, .. } =
        rocksdb_logs::compare_table_files(path).map_err(io::Error::other)?
        && !unreferenced.is_empty()
    {
        return Ok(unreferenced);
    }
    files_of_dropped_families(path, manifest)
}

/// The blob files that `manifest` does not list, if one of its SST files still refers to one. A
/// node that is killed also leaves unlisted blob files, but no listed SST file refers to those.
fn dropped_blob_files(path: &Path, manifest: &Manifest) -> io::Result<Vec<PathBuf>> {
    let families = manifest.families.values();
    let mut is_any_referenced = false;
    for number in families.clone().flat_map(Family::dropped_blob_files) {
        is_any_referenced = is_any_referenced || exists(&path.join(format!("{number:06}.blob")))?;
    }
    if !is_any_referenced {
        return Ok(Vec::new());
    }

    let listed: BTreeSet<u64> = families.flat_map(Family::blob_files).collect();
    let unlisted = numbered_files(path)?.into_iter().filter(|(number, name)| {
        name.as_encoded_bytes().ends_with(b".blob") && !listed.contains(number)
    });
    Ok(unlisted.map(|(_, name)| path.join(name)).collect())
}

/// The files that may have rows of the column families which the original manifest has, and
/// `manifest` lacks: the nonempty logs, or else the SST files of those families. The repair skips a
/// write to such a column family, and the rest of its batch (`Repairer::ConvertLogToTable`).
fn files_of_dropped_families(path: &Path, manifest: &Manifest) -> io::Result<Vec<PathBuf>> {
    let Some(original) = original_manifest(path)? else {
        return Ok(Vec::new());
    };
    let is_dropped = |family: &&Family| manifest.family(&family.name).is_none();
    let dropped: Vec<&Family> = original.families.values().filter(is_dropped).collect();
    if dropped.is_empty() {
        return Ok(Vec::new());
    }

    // Moving only the logs back does not help, because a node skips the same writes.
    let lost = path.join(LOST_DIR);
    let mut logs = Vec::new();
    for log in [logs_in(&lost)?, logs_in(path)?].concat() {
        if fs::metadata(&log)?.len() > 0 {
            logs.push(log);
        }
    }
    if !logs.is_empty() {
        return Ok(logs);
    }

    let mut tables = Vec::new();
    for number in dropped.iter().flat_map(|family| family.tables.keys()) {
        let table = lost.join(table_name(*number));
        if exists(&table)? {
            tables.push(table);
        }
    }
    Ok(tables)
}

/// The logs that are still in `lost`, although an undo has made the original `manifest` current.
fn logs_not_moved_back(path: &Path, manifest: &Manifest) -> io::Result<Vec<PathBuf>> {
    if !exists(&path.join(LOST_DIR))? || !has_unused_manifest_of_repair(path, manifest)? {
        return Ok(Vec::new());
    }

    // A restore that followed RocksDB's repair leaves that manifest too, but has accepted the WAL.
    if manifest.has_accepted_logs() || rocksdb_logs::require_logs(path, manifest).is_ok() {
        return Ok(Vec::new());
    }

    let mut logs = Vec::new();
    for log in logs_in(&path.join(LOST_DIR))? {
        let name = log.file_name().unwrap_or_default();
        let is_needed = number(name) >= Some(manifest.first_log());
        if is_needed && !exists(&path.join(name))? {
            logs.push(log);
        }
    }
    Ok(logs)
}

/// Whether `path` still has the repair's manifest, next to the current `manifest`. A node deletes
/// it at its start, so this shows a recent undo, whereas `lost` may be from an earlier database.
fn has_unused_manifest_of_repair(path: &Path, manifest: &Manifest) -> io::Result<bool> {
    for file in manifests_in(path)? {
        if file != manifest.path
            && let Some(other) = read_if_intact(&file)?
            && has_log_numbers_of_repair(&other)
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// If `error` is about a missing manifest, and an undo has left that manifest in `lost`, returns
/// its path there.
pub(super) fn manifest_not_moved_back(error: &WalError) -> Option<PathBuf> {
    let WalError::Io { path, source } = error else {
        return None;
    };
    let name = path.file_name()?;
    let in_lost = path.with_file_name(LOST_DIR).join(name);
    let is_missing_manifest = is_manifest(name) && source.kind() == io::ErrorKind::NotFound;
    (is_missing_manifest && in_lost.is_file()).then_some(in_lost)
}

/// Whether the repair has written the `manifest` of `path`, and no node has run since. The repair
/// starts its manifest with a low file number.
fn is_from_repair(path: &Path, manifest: &Manifest) -> io::Result<bool> {
    // `lost` may be left over from an earlier database, so check the manifest first.
    if !has_log_numbers_of_repair(manifest) {
        return Ok(false);
    }

    // The original manifest is in `lost`, or an undo has moved it back without changing `CURRENT`,
    // and may have deleted `lost`. A killed restore also leaves a second manifest. But it leaves
    // its working directory too, and a database that it was creating has no shards.
    let is_killed_restore = exists(&path.join(RestoreRecord::WORKING))?;
    if !is_killed_restore && let Some(original) = original_manifest(path)? {
        let mut families = original.families.values();
        let has_shards = families.any(|family| family.name.starts_with("shard-"));
        let is_moved_back = has_shards && parent(&original.path) == path;
        if is_moved_back || rocksdb_logs::has_had_repair(path) {
            return Ok(true);
        }
    }

    // The log numbers are also 0 if a node began to create a database among the files of a killed
    // restore. No node has ever opened such a database successfully, so it has no slivers that a
    // refusal would protect.
    if newest_options_file(path)?.is_none() && rocksdb_logs::has_only_failed_starts(path) {
        return Ok(false);
    }

    // The original manifest may be corrupt.
    let lost = numbered_files(&path.join(LOST_DIR))?;
    Ok(lost
        .iter()
        .any(|(number, name)| is_manifest(name) && *number >= manifest.number))
}

/// The repair gives every column family the log number 0 (`Repairer::AddTables`), unlike a restore
/// or a running node.
pub(super) fn has_log_numbers_of_repair(manifest: &Manifest) -> bool {
    manifest.max_log_number() == 0
}

/// The manifest that the database in `path` had before the repair, if it is intact. It is in
/// `lost`, unless an undo has moved it back.
pub(super) fn original_manifest(path: &Path) -> io::Result<Option<Manifest>> {
    match original_manifest_in(&path.join(LOST_DIR), path)? {
        Some(manifest) => Ok(Some(manifest)),
        None => original_manifest_in(path, path),
    }
}

/// Searches `dir` for the original manifest of the database in `path`. The directory can also have
/// the manifests of a repair, of a restore that followed the repair, and of an earlier database.
fn original_manifest_in(dir: &Path, path: &Path) -> io::Result<Option<Manifest>> {
    for file in manifests_in(dir)?.iter().rev() {
        let Some(manifest) = read_if_intact(file)? else {
            continue;
        };

        let mut families = manifest.families.values();
        let lacks_blob_files = families.any(|family| family.dropped_blob_files().next().is_some());
        let is_after_repair = has_log_numbers_of_repair(&manifest) || lacks_blob_files;
        if !is_after_repair && describes(&manifest, path)? {
            return Ok(Some(manifest));
        }
    }
    Ok(None)
}

/// The manifests in `dir`, oldest first.
fn manifests_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let names = numbered_files(dir)?.into_iter().map(|(_, name)| name);
    let manifests = names.filter(|name| is_manifest(name));
    Ok(manifests.map(|name| dir.join(name)).collect())
}

/// Reads the manifest `file`. `None` if it is corrupt or truncated, or if a node has deleted it.
fn read_if_intact(file: &Path) -> io::Result<Option<Manifest>> {
    let Some(source) = if_exists(File::open(file))? else {
        return Ok(None);
    };
    match rocksdb_logs::read_manifest_log(file, source) {
        Ok(manifest) if !manifest.is_truncated() => Ok(Some(manifest)),
        Err(WalError::Io { source, .. }) => Err(source),
        Ok(_) | Err(_) => Ok(None),
    }
}

/// Whether `path` and its `lost` have most SST files of `manifest`, with their sizes. Some may be
/// missing or corrupt, which is a reason to run the repair.
fn describes(manifest: &Manifest, path: &Path) -> io::Result<bool> {
    let lost = path.join(LOST_DIR);
    let mut listed = 0;
    let mut found = 0;
    for (number, table) in manifest.families.values().flat_map(|family| &family.tables) {
        let is_in = |dir: &Path| -> io::Result<bool> {
            let file = if_exists(fs::metadata(dir.join(table_name(*number))))?;
            Ok(file.is_some_and(|file| file.len() == table.size))
        };
        listed += 1;
        found += usize::from(is_in(path)? || is_in(&lost)?);
    }
    Ok(2 * found >= listed)
}

fn table_name(number: u64) -> String {
    format!("{number:06}.sst")
}

fn is_manifest(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b"MANIFEST-")
}
