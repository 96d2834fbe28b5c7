//! Locks the database's directory, and checks what depends on the host: its disk and its owner.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path, PathBuf};
use std::{fs, iter};

use snapshot_file::{filesystem, space};
use snapshot_store::restore::{self, Action, Finding, Preflight, RestoreError, RestoreOptions};

use super::Reporter;
use super::warning::Warning;
use crate::advice::hint::{advice_on_mounting, chown, quoted_path};
use crate::advice::mount;
use crate::advice::procedure::WHEN_TO_DELETE;
use crate::advice::verbatim::suggested;
use crate::args::SNAPSHOTS;
use crate::error::{CliError, FailureKind, Result};
use crate::output::{Escaped, one_line};

const ROOT_ID: u32 = 0;

/// Locks `db`, so that the node cannot start while the caller looks for a snapshot.
pub(crate) fn reserve(
    db: &Path,
    options: &RestoreOptions,
    reporter: Reporter<'_>,
) -> Result<restore::Reservation> {
    prepare(db, &[], options, reporter)?;
    Ok(restore::Reservation::new(db, options)?)
}

/// Finishes an interrupted restore of `db`, and warns if an earlier repair has left a backup of the
/// database. `files` are the files of the snapshot that is about to be restored.
pub(super) fn prepare(
    db: &Path,
    files: &[PathBuf],
    options: &RestoreOptions,
    reporter: Reporter<'_>,
) -> Result<()> {
    require_mounted(db)?;
    let had_backup = find_backup(db).is_some();
    let recovered = restore::recover(files, db, options);

    // With `--keep-old`, the restore itself reports a backup that already existed. A backup that
    // `recover` has just created is always reported here.
    let is_reported_later = had_backup && options.keep_old;
    if !is_reported_later && let Some(backup) = find_backup(db) {
        reporter.warn(format_args!(
            "an earlier repair has kept the previous database as {}; it holds disk space, so \
             delete it {WHEN_TO_DELETE}",
            Escaped(backup.display())
        ));
    }
    Ok(recovered?)
}

/// Finds the backup of `db` that `--keep-old` has created, if there is one.
fn find_backup(db: &Path) -> Option<PathBuf> {
    let backup = restore::kept(&db.canonicalize().ok()?);
    backup.is_dir().then_some(backup)
}

/// Rejects a directory whose disk is not mounted. Mounting the disk later would hide the new
/// database from the node.
pub(super) fn require_mounted(db: &Path) -> Result<()> {
    let Some(mount_point) = mount::missing(db) else {
        return Ok(());
    };
    let message = format!(
        "cannot restore to {}, and nothing was touched",
        db.display()
    );
    let cause = format!(
        "{} is listed in /etc/fstab, but is not mounted",
        mount_point.display()
    );
    Err(CliError::new(FailureKind::Restore, cause)
        .context(message)
        .advise(advice_on_mounting(&mount_point)))
}

/// Fails unless `needed` bytes are free for `db`.
pub(super) fn require_space(db: &Path, needed: u64) -> Result<(), RestoreError> {
    space::require(db, needed).map_err(|error| Finding::Space(error).into())
}

/// Warns if this user cannot rename the node's snapshots, as a restore does with stale ones. This
/// is not an error, because only the downloaded snapshot shows whether any are stale.
pub(super) fn unwritable_snapshots(preflight: &Preflight) -> Option<Warning> {
    let snapshots_dir = preflight.target.join(SNAPSHOTS);
    let error = filesystem::require_writable_dir(&snapshots_dir).err()?;
    // The restore itself reports an I/O error, if it needs the directory.
    if !snapshots_dir.is_dir() || filesystem::is_io_failure(&error) {
        return None;
    }

    let problem = format!(
        "this user cannot write to {}, so the restore fails if it has to rename a snapshot there",
        Escaped(snapshots_dir.display())
    );
    let action = format!("run {}", Escaped(chown(&snapshots_dir)));
    Some(Warning::with_action(problem, action))
}

/// Warns of each obstacle that stops a repair only if it has work to do. These are not errors,
/// because only the download shows whether the database already has the snapshot's tables.
pub(super) fn possible_obstacles(preflight: &Preflight) -> Vec<Warning> {
    // The installation and the backup may both have found the same unreadable file.
    let findings = preflight.work_findings().iter();
    let obstacles: BTreeSet<String> = findings.map(|finding| one_line(finding)).collect();
    obstacles
        .iter()
        .map(|obstacle| format!("the repair fails if it has anything to change: {obstacle}").into())
        .collect()
}

/// Warns if a new database in `db` will belong to root by accident. A database gets the owner of
/// its directory, and the top directory of a new file system belongs to root.
pub(super) fn owned_by_root(db: &Path, preflight: &Preflight) -> Option<Warning> {
    let target = &preflight.target;
    let dir = if target.exists() {
        target
    } else {
        filesystem::parent(target)
    };

    // Root owns `/proc/self` if this process runs as root.
    let will_belong_to_root = preflight.action == Action::Create
        && is_owned_by_root(dir)
        && is_owned_by_root(Path::new("/proc/self"));
    if !will_belong_to_root || is_shared_by_group(dir) {
        return None;
    }

    let user = likely_node_user(db, dir)?;
    let problem = format!(
        "the new database will belong to root, like {}, so a node that runs as another user cannot \
         open it",
        Escaped(dir.display())
    );
    let action = format!(
        "unless the node runs as root, run {}",
        suggested(&format!("sudo chown -R {user} {}", quoted_path(target)))
    );
    Some(Warning::with_action(problem, action))
}

fn is_owned_by_root(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|metadata| metadata.uid() == ROOT_ID)
}

/// Whether `dir` gives the node access through its group, as a Kubernetes volume with `fsGroup`
/// does.
fn is_shared_by_group(dir: &Path) -> bool {
    const GROUP_ACCESS: u32 = 0o070;
    const SET_GROUP_ID: u32 = 0o2000;

    let Ok(metadata) = fs::metadata(dir) else {
        return false;
    };
    let group_has_full_access = metadata.mode() & GROUP_ACCESS == GROUP_ACCESS;
    let group_was_chosen = metadata.gid() != ROOT_ID || metadata.mode() & SET_GROUP_ID != 0;
    group_has_full_access && group_was_chosen
}

/// The user and group that the node probably runs as, for `chown`. Returns `None` if nothing
/// suggests another user than root.
///
/// `db` is the path that the operator gave, and `dir` is the real directory behind it.
fn likely_node_user(db: &Path, dir: &Path) -> Option<String> {
    let given = path::absolute(db).unwrap_or_default();
    for ancestor in given.ancestors().chain(iter::once(filesystem::parent(dir))) {
        if let Ok(metadata) = fs::metadata(ancestor)
            && metadata.uid() != ROOT_ID
        {
            return Some(format!("{}:{}", metadata.uid(), metadata.gid()));
        }
    }

    // A new disk belongs to root whoever runs the node, so assume the default installation's user.
    if filesystem::is_mount_point(dir).unwrap_or(false) {
        return Some("walrus:walrus".to_owned());
    }
    None
}
