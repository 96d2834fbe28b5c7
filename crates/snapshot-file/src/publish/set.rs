//! Creates or replaces several files as one set, such as the chunks of a split snapshot.
//!
//! No system call exchanges several files at once, and a reader could take a mixture of old and new
//! files for a complete set. So all old files are moved away before the first new one gets its
//! name:
//!
//! 1. The new files, the set's *members*, are written to `new/` in the *stage*, and synced. The
//!    stage is the directory `.<name of the set>.chunks.tmp` in the output directory.
//! 2. The name, inode number and length of each member are written to the *record*, which is the
//!    file `set` in the stage. The record is synced.
//! 3. The files that the set replaces are moved to `old/` in the stage. The directories are synced.
//! 4. The members are moved to the output directory, which is then synced.
//! 5. The marker `done/` is created in the stage and synced, and the stage is removed.
//!
//! If a run is killed, the next run for the same set finds the stage and recovers:
//!
//! - If the record is incomplete, nothing was moved, so the stage is removed.
//! - If `done/` exists, or all members are in the output directory, the old files are removed.
//! - Otherwise the set is rolled back: members are removed from the output directory, and then the
//!   old files are moved back. A file is removed only if its inode and length match the record, so
//!   other programs' files are safe.
//!
//! If a step fails, the set is rolled back immediately. So old and new files are never side by
//! side, and one complete set always exists, in the output directory or in the stage. A lock on the
//! record excludes other runs.

use std::ffi::{OsStr, OsString};
use std::fs::{self, DirEntry, File, OpenOptions};
use std::io::{self, Read as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;

use super::destination::{Replace, file_name};
use super::error::{PublishError, PublishWarning};
use super::file::{AtomicFile, Target};
use super::moves::PublishStep;
use super::unfinished::{is_name_of, try_lock};
use crate::filesystem::{
    create_dir, if_exists, inherit_owner, is_synced, open_parent, parent, rename_new, sync_dir,
};

// The names of the entries in the stage.
const RECORD: &str = "set";
const NEW: &str = "new";
const OLD: &str = "old";
const DONE: &str = "done";

/// The first line of a record. A line `<inode> <length> <name in hex>` follows for each file, and
/// then [`LAST_LINE`], without which the record is incomplete.
const FIRST_LINE: &str = "files of a set, 1";
const LAST_LINE: &str = "end";

/// Files that are being written, and that appear together when [`publish`](Self::publish) is
/// called. If the set is dropped instead, the files are removed.
#[derive(Debug)]
pub struct FileSet {
    stage: Stage,
    replace: Replace,
    members: Vec<Member>,
    /// The names of old files that are removed although no member has the same name.
    extra_replaced: Vec<OsString>,
    warnings: Vec<PublishWarning>,
}

impl FileSet {
    /// Starts a set of files. If an earlier run for the same set was killed, this first finishes or
    /// rolls back that run's changes.
    ///
    /// `whole` identifies the set, and its parent is the output directory. For chunks, it is the
    /// path that the unsplit snapshot would have.
    ///
    /// # Errors
    ///
    /// If another run is writing the set, the recovery fails, or the directory is not writable.
    pub fn begin(whole: &Path, replace: Replace) -> Result<Self, PublishError> {
        let stage = Stage::acquire(whole)?;
        let new = stage.path.join(NEW);
        create_dir(&new).map_err(PublishError::creating(&new))?;
        Ok(Self {
            stage,
            replace,
            members: Vec::new(),
            extra_replaced: Vec::new(),
            warnings: Vec::new(),
        })
    }

    /// Finishes or rolls back the changes of a killed run for the set `whole`, if there was such a
    /// run. Returns whether old files were moved back.
    ///
    /// # Errors
    ///
    /// If another run is writing the set, the recovery fails, or the directory is not writable.
    pub fn recover(whole: &Path) -> Result<bool, PublishError> {
        let stage = fs::symlink_metadata(stage_path(whole)?);
        if matches!(if_exists(stage), Ok(None)) {
            return Ok(false);
        }
        // Dropping the stage removes it.
        Ok(Stage::acquire(whole)?.restored_old_files)
    }

    /// Creates a new file whose final path is `path`, which must be in the output directory. Write
    /// the file, and then pass it to [`add`](Self::add).
    ///
    /// # Errors
    ///
    /// If the file exists and must not be replaced, or cannot be created.
    pub fn file(&self, path: &Path) -> Result<AtomicFile, PublishError> {
        let io_error = PublishError::creating(path);
        match if_exists(fs::symlink_metadata(path)).map_err(&io_error)? {
            Some(_) if self.replace == Replace::Refuse => {
                return Err(PublishError::Exists { path: path.into() });
            }
            Some(old) if old.is_dir() => {
                return Err(PublishError::IsDirectory { path: path.into() });
            }
            // Only regular files can be replaced. Symlinks are not followed.
            Some(old) if !old.is_file() => {
                return Err(PublishError::occupied(&self.stage.whole, path));
            }
            _ => {}
        }

        let tmp = self.stage.path.join(NEW).join(file_name(path)?);
        let file = File::create_new(tmp).map_err(io_error)?;
        inherit_owner(&file, &self.stage.path);
        Ok(AtomicFile::new(file, path, Target::SetMember, self.replace))
    }

    /// Makes the set remove `path` together with the files that it replaces, although no new file
    /// has that name. `path` must be in the output directory.
    ///
    /// # Errors
    ///
    /// If `path` has no file name.
    pub fn replace_too(&mut self, path: &Path) -> Result<(), PublishError> {
        self.extra_replaced.push(file_name(path)?.to_os_string());
        Ok(())
    }

    /// Syncs a completely written file from [`file`](Self::file), and adds it to the set.
    ///
    /// # Errors
    ///
    /// If writing the file failed before, or it cannot be made durable.
    pub fn add(&mut self, mut file: AtomicFile) -> Result<(), PublishError> {
        let path = file.path().to_path_buf();
        file.sync()?;
        // All files of the set have the same warnings, so keep only one file's warnings.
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

    /// Moves all files to their final paths.
    ///
    /// # Errors
    ///
    /// If anything failed. The old files are then in their place again; if they could not be moved
    /// back, [`PublishError::NotPutBack`] says where they are.
    pub fn publish(self) -> Result<Vec<PublishWarning>, PublishError> {
        self.publish_watched(|_| Ok(()))
    }

    /// Like [`publish`](Self::publish), but calls the callback `before` ahead of each step. If the
    /// callback fails, the step is skipped and fails with that error.
    #[doc(hidden)]
    pub fn publish_watched(
        mut self,
        mut before: impl FnMut(PublishStep) -> io::Result<()>,
    ) -> Result<Vec<PublishWarning>, PublishError> {
        // From here on, the stage may hold the only copy of the old files.
        self.stage.remove_on_drop = false;
        if let Err(source) = self.exchange(&mut before) {
            return Err(match self.stage.roll_back(&self.members) {
                Ok(_) => source,
                Err(_) => PublishError::NotPutBack {
                    stage: self.stage.path.clone(),
                    source: Box::new(source),
                },
            });
        }
        self.stage.remove_on_drop = true;
        Ok(self.warnings)
    }

    /// Replaces the old files with the members, in the steps that the module comment lists.
    fn exchange(
        &mut self,
        before: &mut impl FnMut(PublishStep) -> io::Result<()>,
    ) -> Result<(), PublishError> {
        let stage = &self.stage;
        let whole = &stage.whole;
        let sync_error = PublishError::syncing(whole);

        // Step 2: write the record.
        before(PublishStep::Sync)
            .and_then(|()| sync_dir(&stage.path.join(NEW)))
            .and_then(|()| write_record(&stage.record, &self.members))
            .and_then(|()| stage.sync())
            .map_err(&sync_error)?;

        // Step 3: move the old files into the stage.
        if self.replace == Replace::Allow {
            let old = stage.path.join(OLD);
            create_dir(&old).map_err(PublishError::io("create", &old))?;
            let members = self.members.iter().map(|member| &member.name);
            for name in members.chain(&self.extra_replaced) {
                let path = whole.with_file_name(name);
                let moved =
                    before(PublishStep::Rename).and_then(|()| fs::rename(&path, old.join(name)));
                if_exists(moved).map_err(PublishError::io("move aside", &path))?;
            }
            before(PublishStep::Sync)
                .and_then(|()| sync_dir(&old))
                .and_then(|()| stage.sync())
                .map_err(&sync_error)?;
        }

        // Step 4: move the members to their final paths.
        for member in &self.members {
            let path = stage.final_path(member);
            let tmp = stage.path.join(NEW).join(&member.name);
            before(PublishStep::Rename)
                .and_then(|()| rename_new(&tmp, &path))
                .map_err(|source| PublishError::renaming(&path, source))?;
        }
        let synced = before(PublishStep::SyncDirectory).and_then(|()| stage.output_dir.sync_all());
        if !is_synced(synced).map_err(&sync_error)? {
            let path = whole.clone();
            self.warnings.push(PublishWarning::Directory { path });
        }

        // Step 5: create the marker. The stage is removed when it is dropped.
        before(PublishStep::Sync)
            .and_then(|()| stage.mark_done())
            .map_err(sync_error)
    }
}

/// The locked staging directory of a set.
#[derive(Debug)]
struct Stage {
    path: PathBuf,
    /// The path that identifies the set. Its parent is the output directory.
    whole: PathBuf,
    output_dir: File,
    record: File,
    /// Whether the recovery from a killed run moved old files back.
    restored_old_files: bool,
    remove_on_drop: bool,
}

impl Stage {
    /// Opens or creates the stage of `whole`, locks it, and recovers from a killed run. The
    /// returned stage contains only an empty record.
    fn acquire(whole: &Path) -> Result<Self, PublishError> {
        /// An attempt fails if another run removes its stage at the same moment.
        const MAX_ATTEMPTS: u32 = 8;

        let path = stage_path(whole)?;
        let io_error = PublishError::creating(whole);
        for _ in 0..MAX_ATTEMPTS {
            let output_dir = open_parent(whole).map_err(&io_error)?;
            match create_dir(&path) {
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
                other => other.map_err(&io_error)?,
            }
            require_stage(whole, &path)?;

            let Some(record) = open_record(whole, &path)? else {
                // Another run has just removed the stage.
                continue;
            };
            inherit_owner(&record, &path);
            if !try_lock(&record).map_err(&io_error)? {
                return Err(PublishError::busy(whole, &path));
            }
            if !is_name_of(&path.join(RECORD), &record) {
                // Another run removed the record before this run locked it.
                continue;
            }

            let mut stage = Self {
                path,
                whole: whole.to_path_buf(),
                output_dir,
                record,
                restored_old_files: false,
                remove_on_drop: false,
            };
            if !stage.path.join(DONE).is_dir() {
                stage.finish_or_roll_back()?;
            }
            stage.remove_on_drop = true;
            let cleared = stage.clear();
            cleared.map_err(PublishError::io("clear", &stage.path))?;
            return Ok(stage);
        }
        Err(PublishError::busy(whole, &path))
    }

    /// Recovers from a run that was killed before it created `done/`.
    fn finish_or_roll_back(&mut self) -> Result<(), PublishError> {
        let Some(members) = self.read_record()? else {
            // Files are moved to `old/` only after the record is complete. So if `old/` has any
            // entry, something else put it there.
            let old = if_exists(fs::read_dir(self.path.join(OLD)));
            let old = old.map_err(PublishError::io("read", &self.path))?;
            return match old.and_then(|mut entries| entries.next()) {
                Some(_) => Err(not_stage(&self.whole, &self.path)),
                None => Ok(()),
            };
        };

        let is_published = |member: &Member| member.is_at(&self.final_path(member));
        if members.iter().all(is_published) {
            let synced = self.sync().and_then(|()| self.mark_done());
            return synced.map_err(PublishError::io("finish", &self.path));
        }
        self.restored_old_files = self.roll_back(&members)?;
        Ok(())
    }

    /// Reads the record; `None` if it is incomplete.
    fn read_record(&self) -> Result<Option<Vec<Member>>, PublishError> {
        let io_error = PublishError::io("read", &self.path);
        let mut record = &self.record;
        let mut bytes = Vec::new();

        // Check that the file is a record before reading all of it.
        let beginning = record.take(FIRST_LINE.len() as u64).read_to_end(&mut bytes);
        beginning.map_err(&io_error)?;
        // After a crash of the machine, unsynced bytes may be zeros.
        if bytes.iter().all(|byte| *byte == 0) {
            return Ok(None);
        }
        if !FIRST_LINE.as_bytes().starts_with(&bytes) {
            return Err(not_stage(&self.whole, &self.path));
        }

        record.read_to_end(&mut bytes).map_err(&io_error)?;
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = text.lines();
        let is_complete = text.ends_with('\n') && lines.next_back() == Some(LAST_LINE);
        if !is_complete || lines.next() != Some(FIRST_LINE) {
            return Ok(None);
        }

        let Some(members) = lines.map(Member::parse).collect::<Option<Vec<_>>>() else {
            return Err(not_stage(&self.whole, &self.path));
        };
        Ok(Some(members))
    }

    /// Removes the new files and moves the old ones back. Returns whether there were old ones.
    fn roll_back(&mut self, members: &[Member]) -> Result<bool, PublishError> {
        // A failed `mark_done` may have left `done/`, which tells the next run to delete the old
        // files. So the marker must be durably removed before any new file is.
        let done = self.path.join(DONE);
        let removed = if_exists(fs::remove_dir(&done));
        let removed = removed.map_err(PublishError::io("remove", &done))?;
        if removed.is_some() {
            sync_dir(&self.path).map_err(PublishError::syncing(&self.whole))?;
        }

        for member in members {
            let path = self.final_path(member);
            if member.is_at(&path) {
                fs::remove_file(&path).map_err(PublishError::io("remove", &path))?;
            }
        }
        self.sync().map_err(PublishError::syncing(&self.whole))?;

        let old = self.path.join(OLD);
        let mut restored_old_files = false;
        // List `old/` instead of using the members' names, because `replace_too` adds other files.
        let entries = list_if_exists(&old).map_err(PublishError::io("read", &old))?;
        for entry in entries {
            let from = entry.path();
            let path = self.whole.with_file_name(entry.file_name());
            match rename_new(&from, &path) {
                Ok(()) => restored_old_files = true,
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
        self.remove_on_drop = true;
        Ok(restored_old_files)
    }

    fn final_path(&self, member: &Member) -> PathBuf {
        self.whole.with_file_name(&member.name)
    }

    /// Syncs the stage and the output directory.
    fn sync(&self) -> io::Result<()> {
        sync_dir(&self.path)?;
        is_synced(self.output_dir.sync_all()).map(drop)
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
        if self.remove_on_drop && self.clear().is_ok() {
            let _ =
                fs::remove_file(self.path.join(RECORD)).and_then(|()| fs::remove_dir(&self.path));
        }
        // Unlock explicitly. If another thread is spawning a process, the child shares the
        // descriptor, so closing it would not release the lock.
        let _ = self.record.unlock();
    }
}

fn stage_path(whole: &Path) -> Result<PathBuf, PublishError> {
    let mut name = OsString::from(".");
    name.push(file_name(whole)?);
    name.push(".chunks.tmp");
    Ok(parent(whole).join(name))
}

/// Opens or creates the record in `stage`. Returns `None` if the stage no longer exists.
fn open_record(whole: &Path, stage: &Path) -> Result<Option<File>, PublishError> {
    let path = stage.join(RECORD);
    let opened = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .custom_flags(OFlags::NOFOLLOW.bits().cast_signed())
        .open(&path);

    if_exists(opened).map_err(|source| {
        // Do not leave an empty stage behind. A stage with content is not removed.
        let _ = fs::remove_dir(stage);
        let is_denied = source.kind() == io::ErrorKind::PermissionDenied;
        let reported_path = if is_denied { &path } else { whole };
        PublishError::creating(reported_path)(source)
    })
}

/// Fails if `path` is not a stage, but something else with this name.
fn require_stage(whole: &Path, path: &Path) -> Result<(), PublishError> {
    let is_dir = |path: &Path| fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir());
    let is_file = |path: &Path| fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_file());
    if !is_dir(path) {
        return Err(not_stage(whole, path));
    }

    let io_error = PublishError::io("read", path);
    let Some(entries) = if_exists(fs::read_dir(path)).map_err(&io_error)? else {
        // Another run has just removed the stage.
        return Ok(());
    };
    for entry in entries {
        let entry = entry.map_err(&io_error)?;
        let is_expected = match entry.file_name().to_str() {
            Some(RECORD) => is_file(&entry.path()),
            Some(NEW | OLD | DONE) => is_dir(&entry.path()),
            _ => false,
        };
        // Ignore an entry that another run has removed since it was listed.
        if !is_expected && entry.path().symlink_metadata().is_ok() {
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

fn list_if_exists(dir: &Path) -> io::Result<Vec<DirEntry>> {
    match if_exists(fs::read_dir(dir))? {
        Some(entries) => entries.collect(),
        None => Ok(Vec::new()),
    }
}

fn remove_all(dir: &Path) -> io::Result<()> {
    if_exists(fs::remove_dir_all(dir)).map(drop)
}

/// A new file of the set, as the record describes it.
#[derive(Debug)]
struct Member {
    name: OsString,
    inode: u64,
    length: u64,
}

impl Member {
    /// Whether the file at `path` is this member.
    fn is_at(&self, path: &Path) -> bool {
        fs::symlink_metadata(path).is_ok_and(|metadata| {
            metadata.is_file() && metadata.ino() == self.inode && metadata.len() == self.length
        })
    }

    /// Parses a line of the record: `<inode> <length> <name in hex>`.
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

        // Accept only a plain file name, because a path could lead out of the output directory.
        if Path::new(&name).file_name() != Some(OsStr::new(&name)) {
            return None;
        }
        Some(Self {
            name,
            inode,
            length,
        })
    }
}

fn write_record(file: &File, members: &[Member]) -> io::Result<()> {
    let mut text = format!("{FIRST_LINE}\n");
    for member in members {
        let bytes = member.name.as_bytes().iter();
        let hex_name: String = bytes.map(|byte| format!("{byte:02x}")).collect();
        text += &format!("{} {} {hex_name}\n", member.inode, member.length);
    }
    text += &format!("{LAST_LINE}\n");
    file.set_len(0)?;
    file.write_all_at(text.as_bytes(), 0)?;
    file.sync_all()
}
