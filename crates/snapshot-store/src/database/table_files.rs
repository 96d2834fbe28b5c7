//! Checks the SST and blob files that the manifest lists: they must exist, be complete, and have a
//! format that the linked RocksDB reads. Nothing here writes.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use node_tables::ColumnFamily;
use rocksdb::{BlockBasedOptions, Env, Options};
use rocksdb_logs::{Family, Manifest};

use super::error::{OpenError, unreadable};
use crate::rocks::Db;

/// Refuses a database if a file of any column family is missing, has another length, or is in
/// another directory. RocksDB checks only the column families that it opens.
pub(crate) fn require_all_files(path: &Path) -> Result<(), OpenError> {
    let manifest = rocksdb_logs::read_manifest(path)?;
    let mut families = manifest.families.values();
    families.try_for_each(|family| require_family_files(path, family).map(drop))
}

/// As [`require_all_files`], for the column families that are opened. They must exist, too.
pub(crate) fn require_files(
    path: &Path,
    column_families: &[ColumnFamily],
) -> Result<(), OpenError> {
    let manifest = rocksdb_logs::read_manifest(path)?;
    require_families(path, &manifest, column_families)?;
    let names = column_families.iter().map(|family| family.name());
    let opened = names.chain(["default"]);
    let mut families = opened.filter_map(|name| manifest.family(name));
    families.try_for_each(|family| require_family_files(path, family).map(drop))
}

pub(super) fn require_families(
    path: &Path,
    manifest: &Manifest,
    column_families: &[ColumnFamily],
) -> Result<(), OpenError> {
    /// How many column families an error lists.
    const LISTED: usize = 12;

    let names = column_families.iter().map(|family| family.name());
    let is_missing = |name: &&str| manifest.family(name).is_none();
    let missing: Vec<_> = names.filter(is_missing).collect();
    if missing.is_empty() {
        return Ok(());
    }
    let present = manifest.families.values().map(|family| family.name.clone());
    Err(OpenError::MissingColumnFamily {
        path: path.to_path_buf(),
        missing,
        present: present.take(LISTED).collect(),
    })
}

/// As [`require_all_files`], for a single column family. Returns the newest format of its table
/// files.
pub(crate) fn require_family_files(path: &Path, family: &Family) -> Result<u32, OpenError> {
    require_family_files_in(path, path, family)
}

/// As [`require_family_files`], but reads the files from `dir`. Errors name the files in `path`.
pub(super) fn require_family_files_in(
    path: &Path,
    dir: &Path,
    family: &Family,
) -> Result<u32, OpenError> {
    let path_ids = family.tables.values().map(|file| file.path_id);
    if let Some(path_id) = path_ids.max().filter(|path_id| *path_id > 0) {
        return Err(OpenError::OtherPath {
            path: path.to_path_buf(),
            family: family.name.clone(),
            path_id,
        });
    }
    let tables = family.tables.iter();
    let tables = tables.map(|(number, table)| (format!("{number:06}.sst"), table.size));
    let blobs = family.blob_sizes();
    let blobs = blobs.map(|(number, size)| (format!("{number:06}.blob"), size));
    let mut newest = 0;
    for (name, expected) in tables.chain(blobs) {
        let file = path.join(&name);
        let source = dir.join(&name);
        let family = family.name.clone();
        let got = match fs::metadata(&source) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(OpenError::MissingFile { file, family });
            }
            metadata => metadata.map_err(unreadable(&file))?.len(),
        };
        if got != expected {
            return Err(OpenError::WrongSize {
                file,
                family,
                expected,
                got,
            });
        }
        if name.ends_with(".sst") {
            // A file system that lost a page in a power failure has zeroes in its place.
            let Some(format) = format_of(&source, got).map_err(unreadable(&file))? else {
                return Err(OpenError::CutTable { file, family });
            };
            newest = newest.max(format);
        }
    }
    Ok(newest)
}

/// The newest table format of RocksDB 8.10 (`kLatestFormatVersion`). This program's RocksDB, which
/// may be newer, reads it.
const NEWEST_FORMAT: u32 = 6;

/// The last bytes of each table file. The number of its format is in front of them
/// (`Footer::EncodeTo`).
const MAGIC: [u8; 8] = 0x88e2_41b7_85f4_cff7_u64.to_le_bytes();

/// Rejects the database in `path` if the linked RocksDB cannot read table files of `format`.
pub(crate) fn require_known_format(path: &Path, format: u32) -> Result<(), OpenError> {
    if format <= NEWEST_FORMAT || is_known(format) {
        return Ok(());
    }
    let path = path.to_path_buf();
    Err(OpenError::NewerTables { path, format })
}

/// The format of a table file of `length` bytes; `None` if it has no valid footer.
fn format_of(file: &Path, length: u64) -> io::Result<Option<u32>> {
    /// A larger number is corruption. RocksDB gets a new format about every two years.
    const PLAUSIBLE: u32 = 15;

    let mut end = [0; 12];
    File::open(file)?.read_exact_at(&mut end, length.saturating_sub(12))?;
    let [f0, f1, f2, f3, magic @ ..] = end;
    let format = u32::from_le_bytes([f0, f1, f2, f3]);
    Ok((magic == MAGIC && (1..=PLAUSIBLE).contains(&format)).then_some(format))
}

/// Whether this program's RocksDB knows a format. It has no function for that, but refuses options
/// with an unknown format (`BlockBasedTableFactory::ValidateOptions`).
fn is_known(format: u32) -> bool {
    let mut table = BlockBasedOptions::default();
    table.set_format_version(i32::try_from(format).unwrap_or(i32::MAX));
    let mut options = Options::default();
    options.create_if_missing(true);
    options.set_block_based_table_factory(&table);
    Env::mem_env().is_ok_and(|memory| {
        options.set_env(&memory);
        Db::open(&options, "/format").is_ok()
    })
}
