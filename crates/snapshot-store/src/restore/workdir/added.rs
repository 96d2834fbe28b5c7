//! The journal of the files that a restore moves into a database before the switch. If the restore
//! is interrupted, the cleanup uses the journal to remove those files.
//!
//! After an interrupted restore, a node may have created files with the same names. So the journal
//! also has the size of each file and a hash of its end, and the cleanup removes a file only if
//! both still match. Unlike a modification time, both survive a copy of the database.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use snapshot_file::filesystem;
use twox_hash::XxHash3_64;

use super::legacy;
use crate::database::WORKING_DIR;
use crate::files::{if_exists, numbered_files};

/// The name of the journal in the working directory.
const JOURNAL: &str = "added";

/// How many bytes at the end of a file are hashed. An SST file ends with its properties, which
/// include a random ID of the session that wrote it.
const HASHED_BYTES: u64 = 16 << 10;

/// Creates the empty journal in the `working` directory. The caller syncs that directory.
pub(super) fn start(working: &Path) -> io::Result<()> {
    let journal = File::create_new(working.join(JOURNAL))?;
    filesystem::inherit_owner(&journal, working);
    Ok(())
}

/// Records durably that the files `names` in `from` are about to move into the database.
pub(super) fn record(working: &Path, from: &Path, names: &[String]) -> io::Result<()> {
    let mut text = String::new();
    for name in names {
        text += &journal_line(from, name)?;
        text.push('\n');
    }

    let mut journal = File::options().append(true).open(working.join(JOURNAL))?;
    journal.write_all(text.as_bytes())?;
    journal.sync_all()
}

/// Returns the names of the files that an interrupted restore has added to the database in
/// `target`. RocksDB numbers its files, and that restore used the numbers from `first_file_number`
/// on.
pub(super) fn find(target: &Path, first_file_number: u64) -> io::Result<BTreeSet<OsString>> {
    let path = target.join(WORKING_DIR).join(JOURNAL);
    let Some(journal) = if_exists(fs::read(path))? else {
        return legacy::added_files(target, first_file_number);
    };
    let journal = String::from_utf8_lossy(&journal);
    let mut lines_by_name = BTreeMap::new();
    for line in journal.lines() {
        if let Some((name, _)) = line.split_once(' ') {
            lines_by_name.insert(name, line);
        }
    }

    let mut added = BTreeSet::new();
    for (number, file) in numbered_files(target)? {
        let name = file.to_string_lossy();
        if number >= first_file_number
            && let Some(recorded) = lines_by_name.get(&*name)
            && if_exists(is_unchanged(target, &name, recorded))? == Some(true)
        {
            added.insert(file);
        }
    }
    Ok(added)
}

/// Whether `name` in `target` is still the file that the `recorded` line describes. The line may
/// have the [`legacy`] format.
fn is_unchanged(target: &Path, name: &str, recorded: &str) -> io::Result<bool> {
    let metadata = fs::symlink_metadata(target.join(name))?;
    if !metadata.is_file() {
        return Ok(false);
    }
    Ok(recorded == legacy::journal_line_with_mtime(name, &metadata)
        || recorded == journal_line(target, name)?)
}

/// The line of the journal for the file `name` in `dir`.
fn journal_line(dir: &Path, name: &str) -> io::Result<String> {
    let file = File::open(dir.join(name))?;
    let size = file.metadata()?.len();

    let length = size.min(HASHED_BYTES);
    let mut end = vec![0; length as usize];
    file.read_exact_at(&mut end, size - length)?;

    Ok(format!("{name} {size} {:016x}", XxHash3_64::oneshot(&end)))
}
