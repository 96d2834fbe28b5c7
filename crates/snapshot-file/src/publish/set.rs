//! Makes several files appear together, which may replace others.
//!
//! No system call exchanges several files at once, and a reader could take a mixture of old and new
//! files for a complete set. So all old files are moved away before the first new one gets its
//! name:
//!
//! 1. The new files are written to `new` in the *stage*, the directory `.<name>.chunks.tmp` beside
//!    them, and synced.
//! 2. The record `set` in the stage gets name, inode number and length of each new file, and is
//!    synced.
//! 3. The old files with these names, and others that the set replaces, are moved to `old` in the
//!    stage. Both directories are synced.
//! 4. The new files get their names, and the directory is synced.
//! 5. The directory `done` is created in the stage and synced, and the stage is removed.
//!
//! If a run is killed, the next run with the same name finds its stage and restores order:
//!
//! - Without a complete record, nothing was moved, and the stage is removed.
//! - With `done`, or if all new files have their names, the old files are removed.
//! - Otherwise all new files that have their names are removed, and then the old ones are moved
//!   back. Inode and length in the record tell the new files from those of others, which are never
//!   removed.
//!
//! A failed step is undone in the same way at once. So there are never old and new files side by
//! side, and one set is always complete, in its place or in the stage. A lock on the record keeps
//! other runs away.

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirEntry, File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;

use super::destination::{Replace, file_name};
use super::error::{PublishError, PublishWarning};
use super::file::{AtomicFile, Place};
use super::moves::PublishStep;
use super::unfinished::{is_name_of, try_lock};
use crate::filesystem::{
    create_dir, if_exists, inherit_owner, is_synced, open_parent, parent, rename_new, sync_dir,
};

/// The files and directories in the stage.
const RECORD: &str = "set";
const NEW: &str = "new";
const OLD: &str = "old";
const DONE: &str = "done";

/// Files that are being written, and will appear together by [`publish`](Self::publish). If the set
/// is dropped before, they are removed.
#[derive(Debug)]
pub struct FileSet {
    stage: Stage,
    replace: Replace,
    members: Vec<Member>,
    /// The names of further files that the set replaces.
    others: Vec<OsString>,
    warnings: Vec<PublishWarning>,
}

impl FileSet {
    /// Begins a set of files in the directory of `whole`, whose name identifies the set. If an
    /// earlier run with this name was killed, this first restores order.
    ///
    /// # Errors
    ///
    /// If another run is making the set, order cannot be restored, or the directory is not
    /// writable.
    pub fn begin(whole: &Path, replace: Replace) -> Result<Self, PublishError> {
        let stage = Stage::enter(whole)?;
        let new = stage.path.join(NEW);
        create_dir(&new).map_err(PublishError::creating(&new))?;
        Ok(Self {
            stage,
            replace,
            members: Vec::new(),
            others: Vec::new(),
            warnings: Vec::new(),
        })
    }

    /// Restores order after a killed run, if there was one. Returns whether old files were moved
    /// back.
    ///
    /// # Errors
    ///
    /// As [`begin`](Self::begin).
    pub fn recover(whole: &Path) -> Result<bool, PublishError> {
        let stage = fs::symlink_metadata(stage_path(whole)?);
        if matches!(if_exists(stage), Ok(None)) {
            return Ok(false);
        }
        // Dropping the stage removes it.
        Ok(Stage::enter(whole)?.put_back)
    }

    /// Begins the file of the set with the final path `path`, which must be in the directory of the
    /// set.
    ///
    /// # Errors
    ///
    /// If the file exists and must not be replaced, or cannot be created.
    pub fn file(&self, path: &Path) -> Result<AtomicFile, PublishError> {
        let fail = PublishError::creating(path);
        match if_exists(fs::symlink_metadata(path)).map_err(&fail)? {
            Some(_) if self.replace == Replace::Refuse => {
                return Err(PublishError::Exists { path: path.into() });
            }
            Some(old) if old.is_dir() => {
                return Err(PublishError::IsDirectory { path: path.into() });
            }
            // Only files are moved to the stage, and links are not followed.
            Some(old) if !old.is_file() => {
                return Err(PublishError::occupied(&self.stage.whole, path));
            }
            _ => {}
        }
        let tmp = self.stage.path.join(NEW).join(file_name(path)?);
        let file = File::create_new(tmp).map_err(fail)?;
        inherit_owner(&file, &self.stage.path);
        Ok(AtomicFile::new(file, path, Place::Member, self.replace))
    }

    /// Makes the set also replace `path`, a file in its directory, although no new file gets that
    /// name.
    ///
    /// # Errors
    ///
    /// If `path` has no file name.
    pub fn replace_too(&mut self, path: &Path) -> Result<(), PublishError> {
        self.others.push(file_name(path)?.to_os_string());
        Ok(())
    }

    /// Adds a complete file, which [`file`](Self::file) began, and syncs it.
    ///
    /// # Errors
    ///
    /// If writing the file failed before, or it cannot be made durable.
    pub fn add(&mut self, mut file: AtomicFile) -> Result<(), PublishError> {
        let path = file.path().to_path_buf();
        file.sync()?;
        // All files of the set have the same warnings, so those of one are enough.
        if self.warnings.is_empty() {
            self.warnings.append(&mut file.warnings);
        }
        let metadata = file.file().metadata();
        let metadata = metadata.map_err(PublishError::io("look at", &path))?;
        self.members.push(Member {
            name: file_name(&path)?.to_os_string(),
            inode: metadata.ino(),
            length: metadata.len(),
        });
        Ok(())
    }

    /// Gives all files their names.
    ///
    /// # Errors
    ///
    /// If anything failed. The old files are then in their place again; if they could not be moved
    /// back, [`PublishError::NotPutBack`] says where they are.
    pub fn publish(self) -> Result<Vec<PublishWarning>, PublishError> {
        self.publish_watched(|_| Ok(()))
    }

    /// As [`publish`](Self::publish), but calls `before` before each step. If `before` fails, the
    /// step is not taken and counts as failed.
    #[doc(hidden)]
    pub fn publish_watched(
        mut self,
        mut before: impl FnMut(PublishStep) -> io::Result<()>,
    ) -> Result<Vec<PublishWarning>, PublishError> {
        // Old files may be in the stage from here on.
        self.stage.disposable = false;
        if let Err(source) = self.exchange(&mut before) {
            return Err(match self.stage.take_back(&self.members) {
                Ok(_) => source,
                Err(_) => PublishError::NotPutBack {
                    stage: self.stage.path.clone(),
                    source: Box::new(source),
                },
            });
        }
        self.stage.disposable = true;
        Ok(self.warnings)
    }

    fn exchange(
        &mut self,
        before: &mut impl FnMut(PublishStep) -> io::Result<()>,
    ) -> Result<(), PublishError> {
        let stage = &self.stage;
        let whole = &stage.whole;
        let failed = PublishError::syncing(whole);
        before(PublishStep::Sync)
            .and_then(|()| sync_dir(&stage.path.join(NEW)))
            .and_then(|()| write_record(&stage.record, &self.members))
            .and_then(|()| stage.sync())
            .map_err(&failed)?;

        if self.replace == Replace::Allow {
            let old = stage.path.join(OLD);
            create_dir(&old).map_err(PublishError::io("create", &old))?;
            let members = self.members.iter().map(|member| &member.name);
            for name in members.chain(&self.others) {
                let path = whole.with_file_name(name);
                let moved =
                    before(PublishStep::Rename).and_then(|()| fs::rename(&path, old.join(name)));
                if_exists(moved).map_err(PublishError::io("move aside", &path))?;
            }
            before(PublishStep::Sync)
                .and_then(|()| sync_dir(&old))
                .and_then(|()| stage.sync())
                .map_err(&failed)?;
        }

        for member in &self.members {
            let path = stage.path_of(member);
            let tmp = stage.path.join(NEW).join(&member.name);
            before(PublishStep::Rename)
                .and_then(|()| rename_new(&tmp, &path))
                .map_err(|source| PublishError::renaming(&path, source))?;
        }
        let synced = before(PublishStep::SyncDirectory).and_then(|()| stage.dir.sync_all());
        if !is_synced(synced).map_err(&failed)? {
            let path = whole.clone();
            self.warnings.push(PublishWarning::Directory { path });
        }
        before(PublishStep::Sync)
            .and_then(|()| stage.mark_done())
            .map_err(failed)
    }
}

/// The directory in which a set is made. A lock on the record keeps other runs away.
#[derive(Debug)]
struct Stage {
    path: PathBuf,
    whole: PathBuf,
    /// The directory of the files.
    dir: File,
    record: File,
    /// Whether entering the stage moved old files back.
    put_back: bool,
    /// Whether the stage and its content can be removed.
    disposable: bool,
}

impl Stage {
    /// Enters the stage of `whole`, or makes one, and restores order after a killed run.
    fn enter(whole: &Path) -> Result<Self, PublishError> {
        /// A round fails if another run removes its stage at the same moment.
        const ROUNDS: u32 = 8;

        let path = stage_path(whole)?;
        let fail = PublishError::creating(whole);
        for _ in 0..ROUNDS {
            let dir = open_parent(whole).map_err(&fail)?;
            match create_dir(&path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                other => other.map_err(&fail)?,
            }
            require_stage(whole, &path)?;
            let file = path.join(RECORD);
            let opened = if_exists(open_record(&file)).map_err(|source| {
                // This removes the stage only if it is empty.
                let _ = fs::remove_dir(&path);
                let is_denied = source.kind() == io::ErrorKind::PermissionDenied;
                PublishError::creating(if is_denied { &file } else { whole })(source)
            });
            // Another run has just removed the stage.
            let Some(record) = opened? else { continue };
            inherit_owner(&record, &path);
            if !try_lock(&record).map_err(&fail)? {
                break;
            }
            if !is_name_of(&file, &record) {
                continue;
            }
            let mut stage = Self {
                path,
                whole: whole.to_path_buf(),
                dir,
                record,
                put_back: false,
                disposable: false,
            };
            if !stage.path.join(DONE).is_dir() {
                stage.settle()?;
            }
            stage.disposable = true;
            let cleared = stage.clear();
            cleared.map_err(PublishError::io("clear", &stage.path))?;
            return Ok(stage);
        }
        Err(PublishError::busy(whole, &path))
    }

    /// Restores order after a run that was killed before its set was done.
    fn settle(&mut self) -> Result<(), PublishError> {
        let Some(members) = self.read_record()? else {
            // Old files are moved only after the record is complete, so these are not from a set.
            let old = if_exists(fs::read_dir(self.path.join(OLD)));
            let old = old.map_err(PublishError::io("read", &self.path))?;
            return match old.and_then(|mut old| old.next()) {
                Some(_) => Err(not_stage(&self.whole, &self.path)),
                None => Ok(()),
            };
        };
        let mut all = members.iter();
        if all.all(|member| member.is_at(&self.path_of(member))) {
            let synced = self.sync().and_then(|()| self.mark_done());
            return synced.map_err(PublishError::io("finish", &self.path));
        }
        self.put_back = self.take_back(&members)?;
        Ok(())
    }

    /// Reads the record; `None` if it is incomplete.
    fn read_record(&self) -> Result<Option<Vec<Member>>, PublishError> {
        let fail = PublishError::io("read", &self.path);
        let mut record = &self.record;
        let mut bytes = Vec::new();
        let beginning = record.take(FIRST.len() as u64).read_to_end(&mut bytes);
        beginning.map_err(&fail)?;
        // After a crash of the machine, unsynced bytes may be zeros.
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        if !FIRST.as_bytes().starts_with(&bytes) {
            return Err(not_stage(&self.whole, &self.path));
        }
        record.read_to_end(&mut bytes).map_err(&fail)?;
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.lines();
        let complete = text.ends_with('\n') && lines.next_back() == Some(LAST);
        if !complete || lines.next() != Some(FIRST) {
            return Ok(None);
        }
        let members = lines.map(Member::parse).collect::<Option<_>>();
        members
            .map(Some)
            .ok_or_else(|| not_stage(&self.whole, &self.path))
    }

    /// Removes the new files and moves the old ones back. Returns whether there were old ones.
    fn take_back(&mut self, members: &[Member]) -> Result<bool, PublishError> {
        for member in members {
            let path = self.path_of(member);
            if member.is_at(&path) {
                fs::remove_file(&path).map_err(PublishError::io("remove", &path))?;
            }
        }
        self.sync().map_err(PublishError::syncing(&self.whole))?;
        let old = self.path.join(OLD);
        let mut put_back = false;
        let entries: Vec<DirEntry> = if_exists(fs::read_dir(&old))
            .and_then(|found| found.into_iter().flatten().collect())
            .map_err(PublishError::io("read", &old))?;
        // The set may also have replaced files that are no members.
        for entry in entries {
            let from = entry.path();
            let path = self.whole.with_file_name(entry.file_name());
            match rename_new(&from, &path) {
                Ok(()) => put_back = true,
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
                    return Err(PublishError::Foreign {
                        path,
                        stage: self.path.clone(),
                    });
                }
                Err(source) => return Err(PublishError::io("put back", &path)(source)),
            }
        }
        self.sync().map_err(PublishError::syncing(&self.whole))?;
        self.disposable = true;
        Ok(put_back)
    }

    fn path_of(&self, member: &Member) -> PathBuf {
        self.whole.with_file_name(&member.name)
    }

    fn sync(&self) -> io::Result<()> {
        sync_dir(&self.path)?;
        is_synced(self.dir.sync_all()).map(drop)
    }

    fn mark_done(&self) -> io::Result<()> {
        create_dir(&self.path.join(DONE))?;
        sync_dir(&self.path)
    }

    /// Empties the record, and removes everything else in the stage.
    fn clear(&self) -> io::Result<()> {
        for name in [OLD, NEW] {
            remove_all(&self.path.join(name))?;
        }
        self.record.set_len(0)?;
        self.record.sync_all()?;
        remove_all(&self.path.join(DONE))
    }
}

impl Drop for Stage {
    /// Removes the stage. If this fails, the next run removes it.
    fn drop(&mut self) {
        if self.disposable && self.clear().is_ok() {
            let _ =
                fs::remove_file(self.path.join(RECORD)).and_then(|()| fs::remove_dir(&self.path));
        }
        // Closing is not enough while another thread spawns a process, which shares the descriptor.
        let _ = self.record.unlock();
    }
}

fn stage_path(whole: &Path) -> Result<PathBuf, PublishError> {
    let mut name = OsString::from(".");
    name.push(file_name(whole)?);
    name.push(".chunks.tmp");
    Ok(parent(whole).join(name))
}

fn open_record(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
        .open(path)
}

/// Fails if `path` is not a stage, but something else with this name.
fn require_stage(whole: &Path, path: &Path) -> Result<(), PublishError> {
    let is_dir = |path: &Path| fs::symlink_metadata(path).is_ok_and(|found| found.is_dir());
    let is_file = |path: &Path| fs::symlink_metadata(path).is_ok_and(|found| found.is_file());
    if !is_dir(path) {
        return Err(not_stage(whole, path));
    }
    let fail = PublishError::io("read", path);
    let entries = if_exists(fs::read_dir(path)).map_err(&fail)?;
    // If another run has just removed the stage, there are no entries.
    for entry in entries.into_iter().flatten() {
        let entry = entry.map_err(&fail)?;
        let known = match entry.file_name().to_str() {
            Some(RECORD) => is_file(&entry.path()),
            Some(NEW | OLD | DONE) => is_dir(&entry.path()),
            _ => false,
        };
        // A file that has vanished was a temporary one of another run.
        if !known && entry.path().symlink_metadata().is_ok() {
            return Err(not_stage(whole, path));
        }
    }
    Ok(())
}

fn not_stage(whole: &Path, stage: &Path) -> PublishError {
    PublishError::NotStage {
        path: whole.to_path_buf(),
        stage: stage.to_path_buf(),
    }
}

fn remove_all(dir: &Path) -> io::Result<()> {
    if_exists(fs::remove_dir_all(dir)).map(drop)
}

/// The first line of a record. A line `<inode> <length> <name in hex>` follows for each file, and
/// then [`LAST`], without which the record is incomplete.
const FIRST: &str = "files of a set, 1";
const LAST: &str = "end";

#[derive(Debug)]
struct Member {
    name: OsString,
    inode: u64,
    length: u64,
}

impl Member {
    /// Whether the file at `path` is this one.
    fn is_at(&self, path: &Path) -> bool {
        fs::symlink_metadata(path).is_ok_and(|found| {
            found.is_file() && (found.ino(), found.len()) == (self.inode, self.length)
        })
    }

    /// Reads the line of a file in a record.
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split(' ');
        let inode = fields.next()?.parse().ok()?;
        let length = fields.next()?.parse().ok()?;
        let hex = fields.next()?.as_bytes();
        let bytes = hex.chunks(2).map(|pair| {
            let pair = str::from_utf8(pair).ok()?;
            u8::from_str_radix(pair, 16).ok()
        });
        let name = OsString::from_vec(bytes.collect::<Option<_>>()?);
        // A path could lead to another directory.
        (Path::new(&name).file_name() == Some(OsStr::new(&name))).then_some(Self {
            name,
            inode,
            length,
        })
    }
}

fn write_record(file: &File, members: &[Member]) -> io::Result<()> {
    let mut text = format!("{FIRST}\n");
    for member in members {
        let name = member.name.as_bytes().iter();
        let name: String = name.map(|byte| format!("{byte:02x}")).collect();
        text += &format!("{} {} {name}\n", member.inode, member.length);
    }
    text += &format!("{LAST}\n");
    file.set_len(0)?;
    file.write_all_at(text.as_bytes(), 0)?;
    file.sync_all()
}
