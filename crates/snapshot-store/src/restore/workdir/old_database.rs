//! Keeps the database whose tables are replaced, so that the operator can go back to it.
//!
//! Its files are linked or copied into the working directory. After the switch, they are renamed to
//! `<name>.old`: next to the database if a directory can be renamed out of it, or else inside.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use rocksdb_logs::Cut;
use snapshot_file::filesystem::{Owner, is_immutable};
use snapshot_file::{Progress, filesystem};

use crate::files::{copy_file, exists, if_exists, number};
use crate::restore::error::{Finding, Obstacle, RestoreError, cannot};
use crate::restore::report::KEEPING;
use crate::restore::target_lock::TargetLock;

/// The name of the directory with which a rename and a hard link are tried.
const TRIAL: &str = ".blob-snapshot-trial";

/// Where [`RestoreOptions::keep_old`](crate::restore::RestoreOptions::keep_old) has put the old
/// database of `target`: beside `target`, or inside it if nothing can be renamed out of `target`.
///
/// This writes nothing, so before a restore it can only guess.
/// [`Preflight::kept`](crate::restore::Preflight::kept) has the result of a trial.
#[must_use]
pub fn kept(target: &Path) -> PathBuf {
    let (beside, inside) = (beside(target), inside(target));
    let is_only_inside = inside.exists() && !beside.exists();
    if is_only_inside || !may_write_beside(target).unwrap_or(false) {
        return inside;
    }
    beside
}

/// Whether `backup` has another manifest than `target`, but every byte that `cuts` would remove.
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

/// Whether the bytes of the file `whole` start with all bytes of the file `start`.
fn starts_with_file(whole: &Path, start: &Path) -> io::Result<bool> {
    const PIECE: usize = 64 << 10;

    let mut whole = File::open(whole)?;
    let mut start = File::open(start)?;
    if whole.metadata()?.len() < start.metadata()?.len() {
        return Ok(false);
    }

    let mut expected = vec![0; PIECE];
    let mut found = vec![0; PIECE];
    loop {
        let length = start.read(&mut expected)?;
        if length == 0 {
            return Ok(true);
        }
        whole.read_exact(&mut found[..length])?;
        if found[..length] != expected[..length] {
            return Ok(false);
        }
    }
}

fn beside(target: &Path) -> PathBuf {
    with_suffix(target, ".old")
}

fn inside(target: &Path) -> PathBuf {
    target.join(beside(target).file_name().unwrap_or_default())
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

/// Finds the path for the old database of `target` by renaming an empty directory. Nothing else
/// shows every boundary: a btrfs subvolume or a project quota is not a mount point.
fn find_place(target: &Path) -> io::Result<PathBuf> {
    if !may_write_beside(target)? {
        return Ok(inside(target));
    }

    // The rename replaces an empty directory that a killed run has left.
    let (trial, renamed) = (new_trial(target)?, with_suffix(target, TRIAL));
    if let Err(error) = fs::rename(&trial, &renamed) {
        fs::remove_dir(&trial)?;
        return match error.kind() {
            io::ErrorKind::CrossesDevices => Ok(inside(target)),
            _ => Err(error),
        };
    }
    fs::remove_dir(&renamed)?;
    Ok(beside(target))
}

/// Creates an empty directory in `target`, whose lock the caller holds.
fn new_trial(target: &Path) -> io::Result<PathBuf> {
    let trial = target.join(TRIAL);
    if_exists(fs::remove_dir_all(&trial))?;
    filesystem::create_dirs(&trial)?;
    Ok(trial)
}

/// How the old database will be kept.
pub(in crate::restore) struct Keeping {
    /// The path that it will have.
    pub(in crate::restore) place: PathBuf,
    pub(in crate::restore) bytes_to_copy: u64,
}

/// Tries what keeping the locked database needs, and adds the obstacles to `findings`.
pub(in crate::restore) fn try_keeping(
    lock: &TargetLock,
    findings: &mut Vec<Finding>,
) -> Result<Keeping, RestoreError> {
    let target = lock.directory()?;
    try_place_and_links(target, findings).map_err(cannot("prepare to keep", target))
}

fn try_place_and_links(target: &Path, findings: &mut Vec<Finding>) -> io::Result<Keeping> {
    let place = find_place(target)?;
    if exists(&place)? {
        findings.push(Obstacle::Kept.at(&place));
    }

    let files = FilesToKeep::list(target)?;
    let (immutable, linkable): (Vec<_>, Vec<_>) =
        files.tables.iter().partition(|file| is_immutable(file));
    findings.extend(immutable.iter().map(|file| Obstacle::Immutable.at(file)));

    let trial = new_trial(target)?;
    if let Some(file) = linkable.first() {
        findings.extend(link(target, file, &same_name_in(&trial, file)).err());
    }
    let to_copy = files.link_others(&trial);
    fs::remove_dir_all(&trial)?;
    Ok(Keeping {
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

/// Renames `old`, the old database of the target, to the path at which it is kept.
pub(super) fn rename(old: &Path, lock: &TargetLock) -> Result<(), RestoreError> {
    let target = lock.directory()?;
    let place = find_place(target).map_err(cannot("rename a directory out of", target))?;
    if exists(&place).map_err(cannot("read", &place))? {
        return Err(cannot("rename", old)(Obstacle::Kept.at(&place)));
    }
    fs::rename(old, &place).map_err(cannot("rename", old))?;
    sync_parent(&place)
}

/// Makes the name of a database beside `target` durable, for a run that was interrupted in
/// [`rename`].
pub(super) fn sync_name(target: &Path) -> Result<(), RestoreError> {
    let place = beside(target);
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
    let read = cannot("read", target);
    let target_metadata = fs::metadata(target).map_err(&read)?;
    let copy = |file: &Path, to: &Path| -> io::Result<()> {
        progress.check()?;
        let bytes = copy_file(file, to)?;
        let copy = File::open(to)?;
        Owner::of(&fs::metadata(file)?).give_if_permitted(&copy)?;
        copy.sync_all()?;
        progress.advance(bytes);
        Ok(())
    };

    let files = FilesToKeep::list(target).map_err(&read)?;
    filesystem::create_dirs(old).map_err(cannot("create", old))?;
    for file in &files.tables {
        link(target, file, &same_name_in(old, file))?;
    }

    let to_copy = files.link_others(old);
    progress.enter(KEEPING, total_size(&to_copy).map_err(&read)?);
    for file in to_copy {
        copy(file, &same_name_in(old, file)).map_err(cannot("copy", file))?;
    }

    let owner = Owner::of(&target_metadata);
    let given = File::open(old).and_then(|dir| owner.give_if_permitted(&dir));
    let synced = given.and_then(|_| filesystem::sync_dir(old));
    synced.map_err(cannot("sync", old))
}

/// The files of a database except its lock and temporary files. Directories in it do not belong to
/// the database.
#[derive(Default)]
struct FilesToKeep {
    /// The SST and blob files. They never change, and are too large to be copied.
    tables: Vec<PathBuf>,
    /// The files that the two databases must not share.
    unshared: Vec<PathBuf>,
    /// For example RocksDB's `LOG`, or a file with which the operator reserves disk space.
    others: Vec<PathBuf>,
}

impl FilesToKeep {
    fn list(target: &Path) -> io::Result<Self> {
        let mut files = Self::default();
        for entry in fs::read_dir(target)? {
            let path = entry?.path();
            let extension = path.extension().and_then(OsStr::to_str);
            let name = path.file_name().unwrap_or_default().as_encoded_bytes();
            // The prefix includes the download of `bootstrap`.
            let is_temporary = name.starts_with(b".blob-snapshot-")
                || matches!(extension, Some("trash" | "dbtmp"));
            if is_temporary || path.ends_with("LOCK") {
                continue;
            }
            // A symlink such as `events` may lead to a disk that is not mounted.
            if !if_exists(fs::metadata(&path))?.is_some_and(|metadata| metadata.is_file()) {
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
    const SMALL: u64 = 4096;

    // RocksDB appends to its write-ahead logs and its manifest, and truncates the last log.
    let name = file.file_name().unwrap_or_default();
    let is_wal = number(name).is_some() && file.extension() == Some(OsStr::new("log"));
    let is_manifest = name.as_encoded_bytes().starts_with(b"MANIFEST-");

    let metadata = fs::symlink_metadata(file)?;
    Ok(is_wal || is_manifest || metadata.is_symlink() || metadata.len() <= SMALL)
}
