//! Writes manifest records, to rename and drop column families, to drop table files, and to change
//! what is recorded about the logs.
//!
//! These functions bypass RocksDB, which cannot rename a column family, and which rewrites the
//! options of all column families each time it drops one. Use them only on a private copy of a
//! database.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Write as _};
use std::path::Path;

use crate::accepted::LogSizes;
use crate::batch::append_varint;
use crate::edit::{Edit, tag};
use crate::manifest::{Manifest, current_manifest};
use crate::physical::{Log, append_record};
use crate::records::{WHOLE_RECORD, read_log};

/// Copies the manifest `from` to the new file `to`, and renames the column families whose IDs are
/// in `names`.
///
/// # Errors
///
/// If `from` is corrupt or cannot be read, or `to` exists or cannot be written.
pub fn copy_manifest_renaming(
    from: &Path,
    to: &Path,
    names: &BTreeMap<u32, String>,
) -> io::Result<()> {
    copy_manifest(from, File::open(from)?, to, |edit, record| {
        let mut record = record.to_vec();
        if edit.adds_column_family.is_some()
            && let Some(name) = names.get(&edit.column_family)
        {
            // Appending the new name is enough: if two fields have the same tag, RocksDB uses the
            // last one (`VersionEdit::DecodeFrom`).
            record.extend(varints(&[tag::COLUMN_FAMILY_ADD, name.len() as u32]));
            record.extend(name.as_bytes());
        }
        Some(record)
    })
}

/// Copies the manifest `from`, which is read from `source`, to the new file `to`. The copy does not
/// track the sizes of logs, so RocksDB accepts shorter, filtered copies of the logs (an extract).
///
/// # Errors
///
/// If `source` is corrupt or cannot be read, or `to` exists or cannot be written.
pub fn copy_manifest_untracked(from: &Path, source: impl Read, to: &Path) -> io::Result<()> {
    copy_manifest(from, source, to, |edit, record| {
        let tracks_logs = !edit.added_logs.is_empty();
        if tracks_logs {
            None
        } else {
            Some(record.to_vec())
        }
    })
}

/// Copies a manifest. `change` returns what replaces a record, or `None` to omit the record.
fn copy_manifest(
    from: &Path,
    source: impl Read,
    to: &Path,
    change: impl Fn(&Edit, &[u8]) -> Option<Vec<u8>>,
) -> io::Result<()> {
    let mut out = BufWriter::new(File::create_new(to)?);
    let mut length = 0;
    // The callback can only return a `WalError`, so the first write error is saved here.
    let mut write_result = Ok(());
    let read_result = read_log(Log::manifest(from), source, WHOLE_RECORD, |_, record| {
        // A record that cannot be decoded is copied as it is, for RocksDB to report.
        let edit = Edit::decode(record).unwrap_or_default();
        if write_result.is_ok()
            && let Some(record) = change(&edit, record)
        {
            write_result = append_record(&mut out, &mut length, &record);
        }
        Ok(())
    });

    read_result.map_err(io::Error::other)?;
    write_result?;
    out.flush()
}

/// Drops the column families with these `ids` from the database in `dir`, which RocksDB has just
/// closed. The manifest is not synced.
///
/// # Errors
///
/// If the manifest cannot be found or written.
pub fn drop_column_families(dir: &Path, ids: impl IntoIterator<Item = u32>) -> io::Result<()> {
    let records = ids
        .into_iter()
        .map(|id| varints(&[tag::COLUMN_FAMILY, id, tag::COLUMN_FAMILY_DROP]));
    append_to_manifest(dir, records)
}

/// Drops table files from the column families called `names`. `is_dropped` selects the files by
/// number. `manifest` must be the manifest of the database in `dir`, and its file is not synced.
///
/// # Errors
///
/// If the manifest cannot be found or written.
pub fn drop_tables(
    dir: &Path,
    manifest: &Manifest,
    names: &[&str],
    is_dropped: impl Fn(u64) -> bool,
) -> io::Result<()> {
    let mut records = Vec::new();
    for (id, family) in &manifest.families {
        if !names.contains(&family.name.as_str()) {
            continue;
        }

        let mut record = varints(&[tag::COLUMN_FAMILY, *id]);
        for (&number, table) in &family.tables {
            if is_dropped(number) {
                record.extend(varints(&[tag::DELETED_FILE, table.level]));
                append_varint(&mut record, number);
            }
        }
        records.push(record);
    }
    append_to_manifest(dir, records)
}

/// Records in the manifest of the database in `dir` that the operator has accepted the loss of
/// writes from its logs. The record applies only while the logs have these `sizes`. The manifest is
/// not synced.
///
/// # Errors
///
/// If the manifest cannot be found or written.
pub fn accept_logs(dir: &Path, sizes: &LogSizes) -> io::Result<()> {
    let field = sizes.encode();
    let mut record = varints(&[tag::ACCEPTED_LOGS]);
    append_varint(&mut record, field.len() as u64);
    record.extend(field);
    append_to_manifest(dir, [record])
}

fn append_to_manifest(dir: &Path, records: impl IntoIterator<Item = Vec<u8>>) -> io::Result<()> {
    let path = current_manifest(dir).map_err(io::Error::other)?;
    let file = File::options().append(true).open(path)?;
    let mut length = file.metadata()?.len();
    let mut out = BufWriter::new(file);
    for record in records {
        append_record(&mut out, &mut length, &record)?;
    }
    out.flush()
}

fn varints(values: &[u32]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for value in values {
        append_varint(&mut bytes, *value);
    }
    bytes
}
