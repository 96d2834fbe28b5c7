//! Builds a temporary database that has only some SST files of the target, so that RocksDB reads no
//! others. It consists of a changed copy of the manifest, and of symlinks.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::Path;

use rocksdb_logs::Manifest;
use tempfile::TempDir;

use crate::database::{OpenError, temporary_dir};

/// The database in `path`, with only those SST files that `is_kept` selects by their number. It has
/// no logs, and only the column `families` and the default one can be opened.
pub(super) fn subset(
    path: &Path,
    manifest: &Manifest,
    families: &[&str],
    is_kept: impl Fn(u64) -> bool,
) -> Result<TempDir, OpenError> {
    // RocksDB always opens the default column family.
    let families = [families, &["default"]].concat();
    let fill = |dir: &Path| -> io::Result<()> {
        let name = manifest.path.file_name().unwrap_or_default();
        let source = File::open(&manifest.path)?;
        rocksdb_logs::copy_manifest_untracked(&manifest.path, source, &dir.join(name))?;
        fs::write(dir.join("CURRENT"), format!("{}\n", name.display()))?;
        rocksdb_logs::drop_tables(dir, manifest, &families, |number| !is_kept(number))?;

        let real = fs::canonicalize(path)?;
        let link = |name: String| symlink(real.join(&name), dir.join(&name));
        for family in manifest.families.values() {
            if !families.contains(&family.name.as_str()) {
                continue;
            }
            for &number in family.tables.keys().filter(|&&number| is_kept(number)) {
                link(format!("{number:06}.sst"))?;
            }
            for number in family.blob_files() {
                link(format!("{number:06}.blob"))?;
            }
        }
        Ok(())
    };

    let (dir, ()) = temporary_dir(path, Some(path), fill)?;
    Ok(dir)
}
