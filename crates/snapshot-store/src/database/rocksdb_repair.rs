//! Finds the data that RocksDB's own repair (`RepairDB`, which `ldb repair` runs) has dropped from
//! a database. Nothing here writes.
//!
//! `RepairDB` moves the manifest and the logs to the subdirectory `lost`, and writes a new
//! manifest from the SST files alone. The new manifest lacks:
//!
//! - the SST files, if the repair was interrupted, because it adds them last;
//! - all blob files, in which RocksDB stores large values such as slivers;
//! - the column families without an SST file, and their writes in the logs.
//!
//! RocksDB deletes the files that the manifest does not list when a node starts. Until then, moving
//! the files in `lost` back undoes the repair.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use rocksdb_logs::{Family, Manifest, TableFiles, WalError};

use crate::files::{exists, if_exists, logs_in, newest_options_file, numbered_files};

/// The subdirectory to which the repair moves the files that it does not use.
pub(super) const LOST_DIR: &str = "lost";

/// The files with data that the repair has dropped from `manifest`, the current manifest of the
/// database in `path`. They are all SST files, all blob files, or all logs.
pub(super) fn dropped_files(path: &Path, manifest: &Manifest) -> io::Result<Vec<PathBuf>> {
    // Blob files are recognized without `lost`, and even after a restore has replaced the manifest.
    let blob_files = dropped_blob_files(path, manifest)?;
    if !blob_files.is_empty() || !is_from_repair(path, manifest)? {
        return Ok(blob_files);
    }

    if let TableFiles::Compared { unreferenced, .. } =
        rocksdb_logs::compare_table_files(path).map_err(io::Error::other)?
        && !unreferenced.is_empty()
    {
        return Ok(unreferenced);
    }
    logs_of_dropped_families(path, manifest)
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

/// The nonempty logs, if the original manifest has a column family that `manifest` lacks.
/// The repair skips a write to such a column family, and the rest of its batch
/// (`Repairer::ConvertLogToTable`).
fn logs_of_dropped_families(path: &Path, manifest: &Manifest) -> io::Result<Vec<PathBuf>> {
    let Some(original) = original_manifest(path)? else {
        return Ok(Vec::new());
    };
    let is_kept = |family: &Family| manifest.family(&family.name).is_some();
    if original.families.values().all(is_kept) {
        return Ok(Vec::new());
    }

    // Moving only the logs back does not help, because a node skips the same writes.
    let mut logs = Vec::new();
    for log in [logs_in(&path.join(LOST_DIR))?, logs_in(path)?].concat() {
        if fs::metadata(&log)?.len() > 0 {
            logs.push(log);
        }
    }
    Ok(logs)
}

/// Whether the repair has written the `manifest` of `path`, and no node has run since. The repair
/// starts its manifest with a low file number.
fn is_from_repair(path: &Path, manifest: &Manifest) -> io::Result<bool> {
    // `lost` may be left over from an earlier database, so check the manifest first.
    if !has_log_numbers_of_repair(manifest) {
        return Ok(false);
    }

    // The log numbers are also 0 if a node began to create a database among the files of a killed
    // restore. No node has ever opened such a database successfully, so it has no slivers that a
    // refusal would protect.
    if newest_options_file(path)?.is_none() && rocksdb_logs::has_only_failed_starts(path) {
        return Ok(false);
    }

    let lost = numbered_files(&path.join(LOST_DIR))?;
    Ok(lost
        .iter()
        .any(|(number, name)| is_manifest(name) && *number >= manifest.number))
}

/// The repair gives every column family the log number 0 (`Repairer::AddTables`), unlike a restore
/// or a running node.
fn has_log_numbers_of_repair(manifest: &Manifest) -> bool {
    manifest.max_log_number() == 0
}

/// The manifest in `lost` that the database in `path` had before the repair, if it is intact.
///
/// `lost` can also have the manifests of a repair that was repeated, and of an earlier database.
pub(super) fn original_manifest(path: &Path) -> io::Result<Option<Manifest>> {
    let lost = path.join(LOST_DIR);
    for (_, name) in numbered_files(&lost)?.iter().rev() {
        if !is_manifest(name) {
            continue;
        }
        let file = lost.join(name);
        let manifest = match rocksdb_logs::read_manifest_log(&file, File::open(&file)?) {
            Ok(manifest) => manifest,
            Err(WalError::Io { source, .. }) => return Err(source),
            Err(_) => continue,
        };

        let is_usable = !manifest.is_truncated() && !has_log_numbers_of_repair(&manifest);
        if is_usable && describes(&manifest, path)? {
            return Ok(Some(manifest));
        }
    }
    Ok(None)
}

/// Whether `path` has most SST files of `manifest`, with their sizes. Some may be missing or
/// corrupt, which is a reason to run the repair.
fn describes(manifest: &Manifest, path: &Path) -> io::Result<bool> {
    let mut listed = 0;
    let mut found = 0;
    for (number, table) in manifest.families.values().flat_map(|family| &family.tables) {
        let file = if_exists(fs::metadata(path.join(format!("{number:06}.sst"))))?;
        listed += 1;
        found += usize::from(file.is_some_and(|file| file.len() == table.size));
    }
    Ok(2 * found >= listed)
}

fn is_manifest(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b"MANIFEST-")
}
