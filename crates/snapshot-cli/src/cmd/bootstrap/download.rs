//! Where `bootstrap` keeps the snapshot until the database is installed.

use std::fs;
use std::path::{self, Path, PathBuf};

use snapshot_file::{SnapshotReader, filesystem};
use snapshot_store::next_event_index;
use snapshot_transport::Found;

use crate::error::{CliError, Result};
use crate::output::{Escaped, Output};

/// The name of the download inside a database directory.
const HIDDEN: &str = ".blob-snapshot-bootstrap";

/// The path of the download for the database `db`. It is on the same disk as `target`, which is `db` without symlinks.
pub(super) fn path(db: &Path, target: &Path) -> PathBuf {
    let next_to = |db: &Path| {
        let mut name = db.file_name().unwrap_or("db".as_ref()).to_owned();
        name.push(".snapshot");
        db.with_file_name(name)
    };
    // A download that an earlier release started next to a symlink or mount point continues there.
    let former = next_to(&path::absolute(db).unwrap_or_else(|_| db.to_path_buf()));
    let is_snapshot = former.is_file() && SnapshotReader::open(&former).is_ok();
    if is_snapshot || former.with_extension("snapshot.part").exists() {
        return former;
    }
    let parent_is_usable = !filesystem::is_mount_point(target).unwrap_or(false)
        && filesystem::require_writable_dir(filesystem::parent(target)).is_ok();
    if parent_is_usable || !target.exists() {
        next_to(target)
    } else {
        target.join(HIDDEN)
    }
}

/// Renames a file at `download` that is not the snapshot `found`, because it may be the operator's own.
pub(super) fn make_room(
    download: &Path,
    found: &Found,
    dry_run: bool,
    out: &mut Output,
) -> Result<()> {
    let Ok(file) = fs::symlink_metadata(download) else {
        return Ok(());
    };
    let has_header = || SnapshotReader::open(download).is_ok_and(|it| *it.header() == found.header);
    if download.ends_with(HIDDEN) || file.is_file() && file.len() == found.size && has_header() {
        return Ok(());
    }
    let mut names = (1_u32..)
        .map(|number| download.with_extension(format!("snapshot.before-bootstrap-{number}")));
    let unused = names
        .find(|it| fs::symlink_metadata(it).is_err())
        .unwrap_or_default();
    let (from, to) = (Escaped(download.display()), Escaped(unused.display()));
    if !dry_run {
        fs::rename(download, &unused).map_err(|error| {
            let context = format!("cannot rename {from}, which has the name of the download");
            CliError::new("output", error)
                .context(context)
                .advise("move it aside")
        })?;
    }
    let verb = if dry_run { "would be" } else { "was" };
    out.warn(format_args!(
        "{from} is not this snapshot, but has the name of the download, so it {verb} renamed to {to}; delete it if an earlier \
         run left it"
    ));
    Ok(())
}

/// Removes the download of a run that was killed after it had installed the database `db`.
pub(super) fn remove_leftover(db: &Path, out: &mut Output) {
    let target = db.canonicalize().unwrap_or_else(|_| db.to_path_buf());
    let download = path(db, &target);
    remove(&target.join(HIDDEN), out);
    // A restored database resumes with the last event before the snapshot's cursor.
    let is_restored = |index| {
        next_event_index(db).is_ok_and(|next| next.map(|it| it.saturating_add(1)) == Some(index))
    };
    if download.is_file()
        && SnapshotReader::open(&download)
            .is_ok_and(|it| is_restored(it.header().event_cursor().element_index))
    {
        out.warn(format_args!(
            "removing {}, the download of an earlier run",
            Escaped(download.display())
        ));
        remove(&download, out);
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
