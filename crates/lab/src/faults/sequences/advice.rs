//! Finds wasteful advice: error messages of `blob-snapshot` that tell the operator to discard a
//! database, although RocksDB can still read slivers from it.

use std::fs;
use std::path::Path;

use anyhow::Result;
use rocksdb::IteratorMode;
use snapshot_store::Db;

use super::observe::{files_in, is_wal_file, run_blob_snapshot};
use crate::faults::worker::Worker;
use crate::node::families::db_options;

/// A message with one of these phrases advises discarding the database.
const DISCARD_PHRASES: [&str; 4] = [
    "A lost database",
    "files aside",
    "files elsewhere",
    "to a new directory",
];

/// The commands that an operator tries after an error. They lock the database, so they run on a
/// copy of it, `../asked`.
const FOLLOW_UP_COMMANDS: [&str; 3] = [
    "bootstrap --db ../asked --peer no-store --if-absent --dry-run",
    "restore a.bin --db ../asked --dry-run",
    "restore a.bin --db ../asked --replace-tables --allow-other-blobs --dry-run",
];

/// Returns the messages with wasteful advice, if there are any. Searches `errors`, which `check`
/// and `status` have printed, and the errors of the [`FOLLOW_UP_COMMANDS`].
pub(super) fn find_wasteful(worker: &Worker<'_>, errors: &[String]) -> Result<Option<String>> {
    let db = worker.case_dir().join("db");
    if errors.is_empty() || files_in(&db)?.is_empty() {
        return Ok(None);
    }
    let copy = worker.case_dir().with_file_name("asked");
    crate::remove(&copy)?;
    crate::copy(&db, &copy, |_| false)?;

    let mut messages = errors.to_vec();
    for command in FOLLOW_UP_COMMANDS {
        if let Err(message) = run_blob_snapshot(worker, command)? {
            messages.push(message);
        }
    }
    messages.retain(|text| DISCARD_PHRASES.iter().any(|phrase| text.contains(phrase)));
    if messages.is_empty() || !has_readable_slivers(&copy)? {
        return Ok(None);
    }
    Ok(Some(messages.join("\n")))
}

/// Whether RocksDB can read any sliver from `db`. This changes files, so `db` must be a copy.
fn has_readable_slivers(db: &Path) -> Result<bool> {
    // Point `CURRENT` at the only manifest, as the manual advises if `CURRENT` is lost. An intact
    // `CURRENT` has that content already.
    let mut manifests = files_in(db)?;
    manifests.retain(|file| file.to_string_lossy().contains("/MANIFEST-"));
    if let [manifest] = &manifests[..] {
        let name = manifest.strip_prefix(db)?.display();
        replace_current(db, Some(&format!("{name}\n")))?;
    }

    // Each column family is opened alone and without the WAL, so other damage does not count.
    for log in files_in(db)?.iter().filter(|file| is_wal_file(file)) {
        fs::remove_file(log)?;
    }
    let options = db_options();
    for name in Db::list_cf(&options, db).unwrap_or_default() {
        if name.ends_with("-slivers")
            && let Ok(opened) = Db::open_cf_for_read_only(&options, db, [&name], false)
            && let Some(family) = opened.cf_handle(&name)
            && let Some(Ok(_)) = opened.iterator_cf(family, IteratorMode::Start).next()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Deletes `CURRENT`, which may be read-only, and writes a new one if there is a `text`.
pub(super) fn replace_current(db: &Path, text: Option<&str>) -> Result<()> {
    let current = db.join("CURRENT");
    if current.exists() {
        fs::remove_file(&current)?;
    }
    if let Some(text) = text {
        fs::write(current, text)?;
    }
    Ok(())
}
