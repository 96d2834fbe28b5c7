//! The checks of the database's directory that depend on the host: its disk, its owner, and whether
//! it is needed at all.

use std::os::unix::fs::MetadataExt as _;
use std::path::{self, Path};
use std::{fs, iter};

use snapshot_file::{filesystem, space};
use snapshot_store::OpenError;
use snapshot_store::restore::{
    self, Action, Destination, Finding, Preflight, RestoreError, RestoreOptions,
};

use super::Reporter;
use super::checks::Warning;
use crate::args::SNAPSHOTS;
use crate::error::{CliError, Result};
use crate::hint::{advice_on_mounting, chown, quoted_path};
use crate::input::{FilesCondition, check_files};
use crate::mount;
use crate::output::{Escaped, one_line};

/// Rejects a directory whose disk is not mounted: the disk would hide the new database from the
/// node.
pub(super) fn require_mounted(db: &Path) -> Result<()> {
    let Some(point) = mount::missing(db) else {
        return Ok(());
    };
    let message = format!(
        "cannot restore to {}, and nothing was touched",
        db.display()
    );
    let cause = format!(
        "{} is listed in /etc/fstab, but is not mounted",
        point.display()
    );
    Err((CliError::new("restore", cause).context(message)).advise(advice_on_mounting(&point)))
}

/// Implements `--if-absent`: whether `db` has a database. A database that no node can resume from
/// is an error, whose advice begins with the command `again`.
#[cfg(feature = "transport")]
pub(crate) fn is_present(
    db: &Path,
    dry_run: bool,
    again: &str,
    reporter: Reporter<'_>,
) -> Result<bool> {
    require_mounted(db)?;
    if !db.join("CURRENT").is_file() {
        return Ok(false);
    }
    if let Some(finding) = restore::unfinished_wipe(db) {
        return Err(RestoreError::from(finding).into());
    }

    let problem = match check_files(db, reporter.meter) {
        Err(error) => match error.cause() {
            // Only a database that works can have a running node.
            Some(RestoreError::Open(OpenError::InUse { .. })) => return Ok(true),
            Some(RestoreError::Open(_)) => one_line(&error),
            _ => return Err(error),
        },
        Ok(files) if files.condition == FilesCondition::Restoring => {
            return Err(CliError::new("restore", files.text).context(db.display()));
        }
        Ok(files) => match files.complete.map(|database| database.next_event_index()) {
            None => files.text,
            Some(Ok(Some(next))) => {
                if !dry_run {
                    super::download::Download::of(db).remove_leftover(db, next, reporter);
                }
                return Ok(true);
            }
            Some(Ok(None)) => "it has no event cursor".to_owned(),
            Some(Err(error)) => one_line(&error),
        },
    };

    let replacing = RestoreOptions {
        replace_tables: true,
        ..RestoreOptions::default()
    };
    let examine =
        |progress: &_| Destination::examine_with(db, &replacing, progress)?.require_clear();
    let advice = match reporter.meter.stages(examine) {
        Ok(()) => format!("replace its tables with `{again} --replace-tables`"),
        Err(_) => format!(
            "its tables cannot be replaced as it is, and `{again} --replace-tables --dry-run` \
             shows why; to begin anew, move its files aside as in \"A lost database\" in \
             docs/recovery.md, and run `{again}`"
        ),
    };
    let context = format!(
        "{} has a database, but a node cannot resume from it",
        db.display()
    );
    Err(CliError::new("database", problem)
        .context(context)
        .advise(advice))
}

/// Fails unless `needed` bytes are free for `db`.
#[cfg(feature = "transport")]
pub(super) fn require_space(db: &Path, needed: u64) -> Result<(), RestoreError> {
    space::require(db, needed).map_err(|error| Finding::Space(error).into())
}

/// Warns if this user cannot rename the node's snapshots. Which of them are stale is known only
/// after the download.
#[cfg(feature = "transport")]
pub(super) fn unwritable_snapshots(preflight: &Preflight) -> Option<Warning> {
    let own = preflight.target.join(SNAPSHOTS);
    (own.is_dir() && filesystem::require_writable_dir(&own).is_err()).then(|| {
        let problem = format!(
            "this user cannot write to {}, so the restore fails if it has to rename a snapshot \
             there",
            Escaped(own.display())
        );
        Warning::needing(problem, format!("run {}", Escaped(chown(&own))))
    })
}

/// Warns if a new database in `db` will belong to root by accident. It gets the owner of its
/// directory, and the root directory of a new file system belongs to root.
pub(super) fn owned_by_root(db: &Path, preflight: &Preflight) -> Option<Warning> {
    let target = &preflight.target;
    let dir = if target.exists() {
        target
    } else {
        filesystem::parent(target)
    };
    let owner = |path: &Path| fs::metadata(path).ok().map(|it| (it.uid(), it.gid()));
    // Root owns `/proc/self` if this process runs as root.
    let is_root = |path: &Path| owner(path).is_some_and(|(uid, _)| uid == 0);
    if preflight.action != Action::Create || !is_root(dir) || !is_root("/proc/self".as_ref()) {
        return None;
    }
    // A volume may give access by group, as Kubernetes does with `fsGroup`.
    let by_group =
        |it: fs::Metadata| it.mode() & 0o070 == 0o070 && (it.gid() != 0 || it.mode() & 0o2000 != 0);
    if fs::metadata(dir).is_ok_and(by_group) {
        return None;
    }
    let given = path::absolute(db).unwrap_or_default();
    let above = given.ancestors().chain(iter::once(filesystem::parent(dir)));
    let user = match above.filter_map(owner).find(|(uid, _)| *uid != 0) {
        Some((uid, gid)) => format!("{uid}:{gid}"),
        None if filesystem::is_mount_point(dir).unwrap_or(false) => "walrus:walrus".to_owned(),
        None => return None,
    };
    Some(Warning::needing(
        format!(
            "the new database will belong to root, like {}, so a node that runs as another user \
             cannot open it",
            Escaped(dir.display())
        ),
        format!(
            "unless the node runs as root, run `sudo chown -R {user} {}`",
            Escaped(quoted_path(target))
        ),
    ))
}
