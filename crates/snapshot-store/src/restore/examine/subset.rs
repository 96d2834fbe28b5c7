//! Builds a temporary database with only some of another database's SST files. Opening such subsets
//! shows which file is corrupt. A subset consists of an edited copy of the manifest, and symlinks
//! to the original files.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

use rocksdb_logs::Manifest;
use tempfile::TempDir;

use crate::database::{OpenError, temporary_dir};

/// Builds a subset of the database in `path`, with the SST files whose number `is_selected`
/// accepts. The subset has no WAL, and only `families` and the default column family can be opened.
pub(super) fn subset(
    path: &Path,
    manifest: &Manifest,
    families: &[&str],
    is_selected: impl Fn(u64) -> bool,
) -> Result<TempDir, OpenError> {
    // RocksDB always opens the default column family.
    let families = [families, &["default"]].concat();
    let fill = |dir: &Path| -> io::Result<()> {
        // The copy of the manifest tracks no WAL files, and omits the unselected SST files.
        let name = manifest.path.file_name().unwrap_or_default();
        let source = File::open(&manifest.path)?;
        rocksdb_logs::copy_manifest_untracked(&manifest.path, source, &dir.join(name))?;
        fs::write(dir.join("CURRENT"), format!("{}\n", name.display()))?;
        rocksdb_logs::drop_tables(dir, manifest, &families, |number| !is_selected(number))?;

        let original_dir = fs::canonicalize(path)?;
        let link = |name: String| symlink(original_dir.join(&name), dir.join(&name));
        for family in manifest.families.values() {
            if !families.contains(&family.name.as_str()) {
                continue;
            }
            for &number in family.tables.keys().filter(|&&number| is_selected(number)) {
                link(format!("{number:06}.sst"))?;
            }
            for number in family.blob_files() {
                link(format!("{number:06}.blob"))?;
            }
        }
        Ok(())
    };

    // The subset goes inside the database if the system's temporary directory is unusable.
    let fallback_dir = Some(path);
    let (dir, ()) = temporary_dir(path, fallback_dir, fill)?;
    Ok(dir)
}
