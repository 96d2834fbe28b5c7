//! Renames and drops column families by writing manifest records. RocksDB cannot rename a column family, and rewrites
//! the options of all column families each time it drops one. Use these functions only on a private copy of a database.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::Path;

use crate::edit::{Edit, tag};
use crate::manifest::current_manifest;
use crate::physical::{Log, append_record};
use crate::records::read_log;

/// Copies the manifest `from` to the new file `to`, and renames the column families whose IDs are in `names`.
///
/// # Errors
///
/// If `from` is corrupt or cannot be read, or `to` exists or cannot be written.
pub fn copy_manifest_renaming(
    from: &Path,
    to: &Path,
    names: &BTreeMap<u32, String>,
) -> io::Result<()> {
    let mut out = BufWriter::new(File::create_new(to)?);
    let (mut length, mut written) = (0, Ok(()));
    let read = read_log(
        Log::manifest(from),
        File::open(from)?,
        usize::MAX,
        |_, record| {
            let added = Edit::decode(record)
                .ok()
                .filter(|edit| edit.adds_column_family.is_some());
            let mut record = record.to_vec();
            if let Some(name) = added.and_then(|edit| names.get(&edit.column_family)) {
                // Of two fields with the same tag, the last one counts (`VersionEdit::DecodeFrom`).
                record.extend(varints(&[tag::COLUMN_FAMILY_ADD, name.len() as u32]));
                record.extend(name.as_bytes());
            }
            if written.is_ok() {
                written = append_record(&mut out, &mut length, &record);
            }
            Ok(())
        },
    );
    read.map_err(io::Error::other)?;
    written.and_then(|()| out.flush())
}

/// Drops the column families with these `ids` from the database in `dir`, which RocksDB has just closed. The manifest
/// is not synced.
///
/// # Errors
///
/// If the manifest cannot be found or written.
pub fn drop_column_families(dir: &Path, ids: impl IntoIterator<Item = u32>) -> io::Result<()> {
    let path = current_manifest(dir).map_err(io::Error::other)?;
    let file = File::options().append(true).open(path)?;
    let mut length = file.metadata()?.len();
    let mut out = BufWriter::new(file);
    for id in ids {
        let record = varints(&[tag::COLUMN_FAMILY, id, tag::COLUMN_FAMILY_DROP]);
        append_record(&mut out, &mut length, &record)?;
    }
    out.flush()
}

fn varints(values: &[u32]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for mut value in values.iter().copied() {
        while value >= 0x80 {
            bytes.push(value as u8 | 0x80);
            value >>= 7;
        }
        bytes.push(value as u8);
    }
    bytes
}
