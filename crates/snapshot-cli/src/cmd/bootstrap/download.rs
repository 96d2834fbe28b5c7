//! Where `bootstrap` keeps the snapshot until the database is installed.

use std::fs;
use std::path::{self, Path, PathBuf};

use snapshot_file::{SnapshotReader, filesystem};
use snapshot_transport::Found;

use crate::output::{Escaped, Output};

/// The name of the download inside a database directory, and next to it if `<db>.snapshot` is taken.
const HIDDEN: &str = ".blob-snapshot-bootstrap";

/// The path to download `found` to. It is on the same disk as `target`, which is `db` without symlinks.
pub(super) fn path(db: &Path, target: &Path, found: &Found, out: &mut Output) -> PathBuf {
    let is_ours = |path: &Path| {
        let has_size =
            fs::symlink_metadata(path).is_ok_and(|it| it.is_file() && it.len() == found.size);
        has_size && SnapshotReader::open(path).is_ok_and(|it| *it.header() == found.header)
    };
    let (former, usual) = (former(db), usual(target));
    // A download that an earlier release started next to a symlink or mount point continues there.
    if is_ours(&former) || is_free(&former) && former.with_extension("snapshot.part").exists() {
        return former;
    }
    if is_free(&usual) || is_ours(&usual) || usual.ends_with(HIDDEN) {
        return usual;
    }
    out.note(format_args!(
        "{} is not this snapshot, so it is not used; delete it if an earlier run left it",
        Escaped(usual.display())
    ));
    usual.with_file_name(HIDDEN)
}

fn is_free(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err()
}

fn next_to(db: &Path) -> PathBuf {
    let mut name = db.file_name().unwrap_or("db".as_ref()).to_owned();
    name.push(".snapshot");
    db.with_file_name(name)
}

fn former(db: &Path) -> PathBuf {
    next_to(&path::absolute(db).unwrap_or_else(|_| db.to_path_buf()))
}

fn usual(target: &Path) -> PathBuf {
    let parent_is_usable = !filesystem::is_mount_point(target).unwrap_or(false)
        && filesystem::require_writable_dir(filesystem::parent(target)).is_ok();
    if parent_is_usable || !target.exists() {
        next_to(target)
    } else {
        target.join(HIDDEN)
    }
}

/// Removes the download of a run that was killed after it had installed the database `db`.
pub(super) fn remove_leftovers(db: &Path, out: &mut Output) {
    let target = db.canonicalize().unwrap_or_else(|_| db.to_path_buf());
    remove(&target.join(HIDDEN), out);
    remove(&target.with_file_name(HIDDEN), out);
    for download in [former(db), usual(&target)] {
        if download.is_file() && SnapshotReader::open(&download).is_ok() {
            out.warn(format_args!(
                "removing {}, the download of an earlier run",
                Escaped(download.display())
            ));
            remove(&download, out);
        }
    }
}

pub(super) fn remove(download: &Path, out: &mut Output) {
    if download.exists()
        && let Err(error) = fs::remove_file(download)
    {
        out.warn(format_args!(
            "cannot remove {}: {error}",
            Escaped(download.display())
        ));
    }
}
