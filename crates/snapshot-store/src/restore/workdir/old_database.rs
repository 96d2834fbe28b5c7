//! Makes a backup of the database whose tables are replaced, so that the operator can go back to
//! it. `target` is the directory of that database.
//!
//! 1. [`plan_backup`] checks in advance that a backup is possible.
//! 2. [`keep`] links or copies the database's files into the working directory of the restore,
//!    which is inside `target`.
//! 3. After the switch, [`rename`] moves the backup to `<name>.old`, where `<name>` is the last
//!    component of `target`. The backup goes beside `target` if possible, and otherwise inside it.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rocksdb_logs::Cut;
use snapshot_file::filesystem::{Owner, is_immutable};
use snapshot_file::{Progress, filesystem};

use crate::files::{copy_file, exists, if_exists, number};
use crate::restore::error::{Finding, PathProblem, RestoreError, cannot};
use crate::restore::report::KEEPING;
use crate::restore::target_lock::TargetLock;

/// The name of a temporary directory that is used to test whether renames and hard links work.
const TRIAL: &str = ".blob-snapshot-trial";

/// Where [`RestoreOptions::keep_old`](crate::restore::RestoreOptions::keep_old) has put the old
/// database of `target`: beside `target`, or inside it if nothing can be renamed out of `target`.
///
/// This function does not test the rename, so before a restore it can only guess.
/// [`Preflight::kept`](crate::restore::Preflight::kept) returns a path that has been tested.
#[must_use]
pub fn kept(target: &Path) -> PathBuf {
    let beside = path_beside(target);
    let inside = path_inside(target);
    let is_only_inside = inside.exists() && !beside.exists();
    if is_only_inside || !may_write_beside(target).unwrap_or(false) {
        return inside;
    }
    beside
}

/// Whether `backup` comes from a repair that switched `target`, but was interrupted before it
/// truncated the write-ahead logs as `cuts` describes. Such a backup has a different manifest than
/// `target`, and contains every byte of those logs.
pub(in crate::restore) fn is_from_before_switch(
    backup: &Path,
    target: &Path,
    cuts: &[Cut],
) -> io::Result<bool> {
    if fs::read(backup.join("CURRENT"))? == fs::read(target.join("CURRENT"))? {
        return Ok(false);
    }
    for cut in cuts {
        // The switch itself adds an empty log.
        if fs::metadata(&cut.path)?.len() == 0 {
            continue;
        }
        let copy = same_name_in(backup, &cut.path);
        if !starts_with_file(&copy, &cut.path)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether the file `whole` starts with the contents of the file `prefix`.
fn starts_with_file(whole: &Path, prefix: &Path) -> io::Result<bool> {
    const CHUNK_BYTES: usize = 64 << 10;

    let mut whole = File::open(whole)?;
    let mut prefix = File::open(prefix)?;
    if whole.metadata()?.len() < prefix.metadata()?.len() {
        return Ok(false);
    }

    let mut expected = vec![0; CHUNK_BYTES];
    let mut found = vec![0; CHUNK_BYTES];
    loop {
        let length = prefix.read(&mut expected)?;
        if length == 0 {
            return Ok(true);
        }
        whole.read_exact(&mut found[..length])?;
        if found[..length] != expected[..length] {
            return Ok(false);
        }
    }
}

fn path_beside(target: &Path) -> PathBuf {
    with_suffix(target, ".old")
}

fn path_inside(target: &Path) -> PathBuf {
    target.join(path_beside(target).file_name().unwrap_or_default())
}

fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.file_name().unwrap_or_default().to_owned();
    name.push(suffix);
    path.with_file_name(name)
}

fn may_write_beside(target: &Path) -> io::Result<bool> {
    let parent = filesystem::parent(target);
    if filesystem::is_mount_point(target)? || is_immutable(parent) {
        return Ok(false);
    }

    let Err(error) = filesystem::require_writable_dir(parent) else {
        return Ok(true);
    };
    match error.kind() {
        io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => Ok(false),
        _ => Err(error),
    }
}

/// Chooses the path of the backup by trying to rename an empty directory out of `target`. Checking
/// for a mount point is not enough: a rename also cannot leave a btrfs subvolume or a directory
/// with a project quota.
fn choose_backup_path(target: &Path) -> io::Result<PathBuf> {
    if !may_write_beside(target)? {
        return Ok(path_inside(target));
    }

    let trial = create_trial_dir(target)?;
    let renamed = with_suffix(target, TRIAL);
    // If a killed run has left an empty directory at `renamed`, the rename replaces it.
    if let Err(error) = fs::rename(&trial, &renamed) {
        fs::remove_dir(&trial)?;
        return match error.kind() {
            io::ErrorKind::CrossesDevices => Ok(path_inside(target)),
            _ => Err(error),
        };
    }
    fs::remove_dir(&renamed)?;
    Ok(path_beside(target))
}

/// Creates an empty directory in `target`, whose lock the caller holds.
fn create_trial_dir(target: &Path) -> io::Result<PathBuf> {
    let trial = target.join(TRIAL);
    if_exists(fs::remove_dir_all(&trial))?;
    filesystem::create_dirs(&trial)?;
    Ok(trial)
}

/// The plan for a backup.
pub(in crate::restore) struct BackupPlan {
    /// The final path of the backup.
    pub(in crate::restore) place: PathBuf,
    /// The total size of the files that must be copied instead of linked.
    pub(in crate::restore) bytes_to_copy: u64,
}

/// Tests the rename, the hard links and the reads that a backup of the locked database needs. Adds
/// anything that would prevent the backup to `findings`.
pub(in crate::restore) fn plan_backup(
    lock: &TargetLock,
    findings: &mut Vec<Finding>,
) -> Result<BackupPlan, RestoreError> {
    let target = lock.directory()?;
    try_place_and_links(target, findings).map_err(cannot("prepare to keep", target))
}

fn try_place_and_links(target: &Path, findings: &mut Vec<Finding>) -> io::Result<BackupPlan> {
    let place = choose_backup_path(target)?;
    if exists(&place)? {
        findings.push(PathProblem::Kept.at(&place));
    }

    let files = FilesToKeep::list(target)?;
    // A file with the immutable attribute (`chattr +i`) cannot be hard-linked.
    let (immutable, linkable): (Vec<_>, Vec<_>) =
        files.tables.iter().partition(|file| is_immutable(file));
    findings.extend(immutable.iter().map(|file| PathProblem::Immutable.at(file)));

    // The permission to link a file depends on its owner and mode, so try one file of each kind.
    let mut samples = BTreeMap::new();
    for file in linkable {
        let metadata = fs::symlink_metadata(file)?;
        samples.insert((metadata.uid(), metadata.gid(), metadata.mode()), file);
    }

    let trial = create_trial_dir(target)?;
    let try_link = |file: &&PathBuf| link(target, file, &same_name_in(&trial, file)).err();
    findings.extend(samples.values().find_map(try_link));
    let to_copy = files.link_others(&trial);
    fs::remove_dir_all(&trial)?;

    findings.extend(to_copy.iter().copied().filter_map(Finding::if_unreadable));
    Ok(BackupPlan {
        place,
        bytes_to_copy: total_size(&to_copy)?,
    })
}

fn same_name_in(dir: &Path, file: &Path) -> PathBuf {
    dir.join(file.file_name().unwrap_or_default())
}

fn link(target: &Path, file: &Path, to: &Path) -> Result<(), Finding> {
    fs::hard_link(file, to).map_err(|source| {
        let path = target.to_path_buf();
        Finding::CannotLink { path, source }
    })
}

/// Moves the backup `old` to its final path, durably.
pub(super) fn rename(old: &Path, lock: &TargetLock) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let place = choose_backup_path(target).map_err(cannot("rename a directory out of", target))?;
    if exists(&place).map_err(cannot("read", &place))? {
        return Err(cannot("rename", old)(PathProblem::Kept.at(&place)));
    }
    fs::rename(old, &place).map_err(cannot("rename", old))?;
    sync_parent(&place)
}

/// Syncs the parent of `target` if it contains a backup. An earlier run may have been interrupted
/// in [`rename`], between the rename and the sync.
pub(super) fn sync_earlier_rename(target: &Path) -> Result<(), RestoreError> {
    let place = path_beside(target);
    if !exists(&place).map_err(cannot("read", &place))? {
        return Ok(());
    }
    sync_parent(&place)
}

fn sync_parent(place: &Path) -> Result<(), RestoreError> {
    let parent = filesystem::parent(place);
    filesystem::sync_dir(parent).map_err(cannot("sync", parent))
}

fn total_size(files: &[&Path]) -> io::Result<u64> {
    let mut bytes = 0;
    for file in files {
        bytes += fs::metadata(file)?.len();
    }
    Ok(bytes)
}

/// Links or copies the files of the locked database into the new directory `old`, which appears
/// complete or not at all. The caller syncs its parent.
pub(in crate::restore) fn keep(
    lock: &TargetLock,
    old: &Path,
    progress: &Progress,
) -> Result<(), RestoreError> {
    let unfinished = with_suffix(old, ".unfinished");
    link_or_copy(lock, &unfinished, progress)?;
    fs::rename(&unfinished, old).map_err(cannot("rename", &unfinished))
}

fn link_or_copy(lock: &TargetLock, old: &Path, progress: &Progress) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let unreadable = cannot("read", target);
    let target_metadata = fs::metadata(target).map_err(&unreadable)?;
    let copy_durably = |file: &Path, to: &Path| -> io::Result<()> {
        progress.check()?;
        let bytes = copy_file(file, to)?;
        let copy = File::open(to)?;
        Owner::of(&fs::metadata(file)?).give_if_permitted(&copy)?;
        copy.sync_all()?;
        progress.advance(bytes);
        Ok(())
    };

    let files = FilesToKeep::list(target).map_err(&unreadable)?;
    filesystem::create_dirs(old).map_err(cannot("create", old))?;
    for file in &files.tables {
        link(target, file, &same_name_in(old, file))?;
    }

    let to_copy = files.link_others(old);
    progress.enter(KEEPING, total_size(&to_copy).map_err(&unreadable)?);
    for file in to_copy {
        copy_durably(file, &same_name_in(old, file)).map_err(cannot("copy", file))?;
    }

    let owner = Owner::of(&target_metadata);
    File::open(old)
        .and_then(|dir| owner.give_if_permitted(&dir))
        .and_then(|_| filesystem::sync_dir(old))
        .map_err(cannot("sync", old))
}

/// The files of a database except its lock and temporary files. Directories in it do not belong to
/// the database.
#[derive(Default)]
struct FilesToKeep {
    /// The SST and blob files. They never change, and are too large to be copied.
    tables: Vec<PathBuf>,
    /// The files that must be copied, because they may be modified in place.
    unshared: Vec<PathBuf>,
    /// The remaining files, which are linked if possible. Examples are RocksDB's `LOG`, and a file
    /// with which the operator reserves disk space.
    others: Vec<PathBuf>,
}

impl FilesToKeep {
    fn list(target: &Path) -> io::Result<Self> {
        let mut files = Self::default();
        for entry in fs::read_dir(target)? {
            let path = entry?.path();
            let extension = path.extension().and_then(OsStr::to_str);
            let name = path.file_name().unwrap_or_default().as_encoded_bytes();
            // The snapshot that `bootstrap` downloads also has this prefix.
            let is_temporary = name.starts_with(b".blob-snapshot-")
                || matches!(extension, Some("trash" | "dbtmp"));
            if is_temporary || path.ends_with("LOCK") {
                continue;
            }
            // A symlink such as `events` may lead to a disk that is not mounted.
            let metadata = if_exists(fs::metadata(&path))?;
            if !metadata.is_some_and(|metadata| metadata.is_file()) {
                continue;
            }

            if matches!(extension, Some("sst" | "blob")) {
                files.tables.push(path);
            } else if must_be_copied(&path)? {
                files.unshared.push(path);
            } else {
                files.others.push(path);
            }
        }
        Ok(files)
    }

    /// Links the `others` into `dir`, and returns all files that remain to be copied.
    fn link_others(&self, dir: &Path) -> Vec<&Path> {
        let mut to_copy: Vec<&Path> = self.unshared.iter().map(PathBuf::as_path).collect();
        for file in &self.others {
            // Linux usually does not let a user link another user's file.
            if fs::hard_link(file, same_name_in(dir, file)).is_err() {
                to_copy.push(file);
            }
        }
        to_copy
    }
}

/// Whether a hard link would not preserve the present contents of `file`.
fn must_be_copied(file: &Path) -> io::Result<bool> {
    /// Operators overwrite small files such as `CURRENT` by hand, and their copies cost nothing.
    const SMALL_FILE_BYTES: u64 = 4096;

    // RocksDB appends to its write-ahead logs and its manifest, and truncates the last log.
    let name = file.file_name().unwrap_or_default();
    let is_wal = number(name).is_some() && file.extension() == Some(OsStr::new("log"));
    let is_manifest = name.as_encoded_bytes().starts_with(b"MANIFEST-");

    let metadata = fs::symlink_metadata(file)?;
    Ok(is_wal || is_manifest || metadata.is_symlink() || metadata.len() <= SMALL_FILE_BYTES)
}
