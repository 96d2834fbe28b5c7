//! The journal of the files that a restore moves into a database before the switch.
//!
//! After an interrupted restore, a node may have created files with the same names. So the journal
//! also has the size and the modification time of each file, and the cleanup removes a file only if
//! both still match.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, File, Metadata};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use snapshot_file::filesystem;

use super::legacy;
use crate::database::WORKING;
use crate::files::{if_exists, numbered_files};

/// The name of the journal in the working directory.
const JOURNAL: &str = "added";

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
        text += &line(name, &fs::metadata(from.join(name))?);
        text.push('\n');
    }

    let mut journal = File::options().append(true).open(working.join(JOURNAL))?;
    journal.write_all(text.as_bytes())?;
    journal.sync_all()
}

/// The names of the files in `target` that an interrupted restore has added. `first` is the number
/// in its marker.
pub(super) fn find(target: &Path, first: u64) -> io::Result<BTreeSet<OsString>> {
    let path = target.join(WORKING).join(JOURNAL);
    let Some(journal) = if_exists(fs::read(path))? else {
        return legacy::added_files(target, first);
    };
    let journal = String::from_utf8_lossy(&journal);
    let lines: BTreeSet<&str> = journal.lines().collect();

    let mut added = BTreeSet::new();
    for (number, name) in numbered_files(target)? {
        if number >= first
            && let Some(metadata) = if_exists(fs::symlink_metadata(target.join(&name)))?
            && lines.contains(line(&name.to_string_lossy(), &metadata).as_str())
        {
            added.insert(name);
        }
    }
    Ok(added)
}

fn line(name: &str, file: &Metadata) -> String {
    let modified = format!("{}.{:09}", file.mtime(), file.mtime_nsec());
    format!("{name} {} {modified}", file.len())
}
