//! Finds advice to discard a database, and asks RocksDB whether it still reads slivers there.

use std::fs;
use std::path::Path;

use anyhow::Result;
use rocksdb::IteratorMode;
use snapshot_store::Db;

use super::observe::{ask, files_in, is_log};
use crate::faults::worker::Worker;
use crate::node::families::db_options;

const WORDS_THAT_DISCARD: [&str; 4] = [
    "A lost database",
    "files aside",
    "files elsewhere",
    "to a new directory",
];

/// What an operator tries after an alarm. These commands lock the directory, so they get a copy.
const QUESTIONS: [&str; 3] = [
    "bootstrap --db ../asked --peer no-store --if-absent --dry-run",
    "restore a.bin --db ../asked --dry-run",
    "restore a.bin --db ../asked --replace-tables --allow-other-blobs --dry-run",
];

/// A message that would cost slivers for nothing: one of the `alarms`, or the answer to a question.
pub(super) fn find_wasteful(worker: &Worker<'_>, alarms: &[&String]) -> Result<Option<String>> {
    let db = worker.case().join("db");
    if alarms.is_empty() || files_in(&db)?.is_empty() {
        return Ok(None);
    }
    let copy = worker.case().with_file_name("asked");
    crate::remove(&copy)?;
    crate::copy(&db, &copy, |_| false)?;

    let mut messages: Vec<String> = alarms.iter().copied().cloned().collect();
    for question in QUESTIONS {
        messages.extend(ask(worker, question)?.err());
    }
    messages.retain(|text| WORDS_THAT_DISCARD.iter().any(|words| text.contains(words)));
    if messages.is_empty() || !has_readable_slivers(&copy)? {
        return Ok(None);
    }
    Ok(Some(messages.join("\n")))
}

fn has_readable_slivers(db: &Path) -> Result<bool> {
    // The manual's remedy for a lost `CURRENT` changes nothing if that file is intact.
    let mut manifests = files_in(db)?;
    manifests.retain(|file| file.to_string_lossy().contains("/MANIFEST-"));
    if let [manifest] = &manifests[..] {
        let name = manifest.strip_prefix(db)?.display();
        replace_current(db, Some(&format!("{name}\n")))?;
    }

    // Each column family is opened alone and without the WAL, so other damage does not count.
    for log in files_in(db)?.iter().filter(|file| is_log(file)) {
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
