//! Simulates a power failure, which loses unsynced renames and removals, and the end of the
//! database's newest WAL.
//!
//! File contents survive, because the hook syncs a file before it renames it. Each rename or
//! removal since the last directory sync may be undone, independently of the others.

use std::fs::{self, DirEntry, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::thread::{self, ThreadId};

use crate::remove;
use node_hook::Step;
use rand::Rng;

/// The renames and removals in the hook's directory that have not been synced yet.
#[derive(Debug, Default)]
pub(super) struct UnsyncedNames {
    changes: Vec<Change>,
    /// The hook's directory, if it is new and its parent has not been synced.
    made: Option<PathBuf>,
    /// The sync in progress and its thread. The sync counts as complete when that thread reaches
    /// its next step.
    syncing: Option<(ThreadId, Step)>,
    /// The directory that holds hard links to removed files, so that a removal can be undone.
    aside: PathBuf,
    /// How many files and directories were removed so far.
    removed: u64,
}

#[derive(Debug)]
struct Change {
    /// The path of the file or directory before the change.
    before: PathBuf,
    /// Its current path. For a removed file, this is its hard link in `aside`.
    now: PathBuf,
}

impl UnsyncedNames {
    pub(super) fn new(aside: PathBuf) -> Self {
        Self {
            aside,
            ..Self::default()
        }
    }

    /// Marks the sync in progress as complete, if the calling thread started it.
    pub(super) fn complete_step(&mut self) {
        let this = thread::current().id();
        if self.syncing.is_some_and(|(thread, _)| thread == this) {
            self.complete_all_steps();
        }
    }

    /// Marks the sync in progress as complete, whichever thread started it.
    pub(super) fn complete_all_steps(&mut self) {
        match self.syncing.take() {
            Some((_, Step::SyncStorage)) => self.made = None,
            Some(_) => self.changes.clear(),
            None => {}
        }
    }

    /// Records a crash. The sync in progress, if any, has no effect.
    pub(super) const fn interrupted(&mut self) {
        self.syncing = None;
    }

    /// Records the rename, removal or sync that the calling thread is about to perform.
    pub(super) fn step(&mut self, step: Step, path: &Path) -> io::Result<()> {
        let path = path.to_path_buf();
        match step {
            Step::RenameCheckpoint | Step::RenameSnapshot => self.changes.push(Change {
                before: unfinished(&path),
                now: path,
            }),
            Step::RenameOld => self.changes.push(Change {
                now: unfinished(&path),
                before: path,
            }),
            Step::Remove => {
                self.removed += 1;
                let now = self.aside.join(self.removed.to_string());
                crate::copy(&path, &now, |_| true)?;
                self.changes.push(Change { before: path, now });
            }
            Step::MakeDirectory if !exists(&path) => self.made = Some(path),
            Step::SyncCheckpointName
            | Step::SyncSnapshotName
            | Step::SyncOldName
            | Step::SyncStorage => self.syncing = Some((thread::current().id(), step)),
            _ => {}
        }
        Ok(())
    }

    /// Simulates a power failure: undoes each unsynced change with a probability of one half.
    pub(super) fn power_failure(&mut self, rng: &mut impl Rng) -> io::Result<()> {
        for Change { before, now } in self.changes.drain(..).rev() {
            if rng.random_range(0..2) == 0 {
                continue;
            }
            // A later attempt may have reused the temporary name. The reverted file replaces that
            // attempt's file.
            if is_unfinished(&before) && exists(&now) {
                remove(&before)?;
            }
            // Undoing another change may have moved either path.
            if exists(&now) && !exists(&before) {
                fs::rename(now, before)?;
            }
        }
        if let Some(made) = self.made.take()
            && rng.random_range(0..2) == 1
        {
            remove(&made)?;
        }
        remove(&self.aside)?;
        fs::create_dir_all(&self.aside)
    }
}

/// The temporary path of an artifact. A snapshot and its list of invalid blobs use the same
/// temporary path.
pub(super) fn unfinished(path: &Path) -> PathBuf {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("bin" | "invalid-blobs") => path.with_extension("bin.unfinished"),
        _ => path.with_extension("tmp"),
    }
}

/// Whether this is the temporary path of an artifact.
fn is_unfinished(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("tmp" | "unfinished"))
}

fn exists(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}

/// Truncates the newest WAL of the database in `directory` to a random length.
///
/// A node does not sync its WAL after each event. RocksDB syncs a WAL when it starts the next one,
/// so only the newest WAL can lose records.
pub(super) fn cut_newest_log(directory: &Path, rng: &mut impl Rng) -> io::Result<()> {
    let entries: Vec<DirEntry> = fs::read_dir(directory)?.collect::<io::Result<_>>()?;
    let logs = entries.iter().map(DirEntry::path);
    let logs = logs.filter(|path| path.extension().is_some_and(|extension| extension == "log"));
    let Some(newest) = logs.max() else {
        return Ok(());
    };
    let file = OpenOptions::new().write(true).open(newest)?;
    let length = file.metadata()?.len();
    file.set_len(rng.random_range(0..=length))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::SeedableRng as _;
    use rand_chacha::ChaCha8Rng;

    /// The possible directory contents after a rename, an optional sync, the removal of an older
    /// file, and a power failure.
    fn survivors(sync: bool) -> Vec<Vec<String>> {
        let survivors = (0..32).map(|seed| {
            let dir = tempfile::tempdir().unwrap();
            let (aside, at) = (dir.path().join("aside"), dir.path().join("at"));
            fs::create_dir(&aside).unwrap();
            fs::create_dir(&at).unwrap();
            let (old, new) = (at.join("old"), at.join("new"));
            fs::write(&old, "").unwrap();
            fs::write(at.join("new.tmp"), "").unwrap();
            let mut names = UnsyncedNames::new(aside);
            names.step(Step::RenameCheckpoint, &new).unwrap();
            fs::rename(at.join("new.tmp"), &new).unwrap();
            if sync {
                names.step(Step::SyncSnapshotName, &new).unwrap();
                names.complete_step();
            }
            names.step(Step::Remove, &old).unwrap();
            fs::remove_file(&old).unwrap();
            let mut rng = ChaCha8Rng::seed_from_u64(seed);
            names.power_failure(&mut rng).unwrap();
            let left = fs::read_dir(&at).unwrap().map(|entry| entry.unwrap());
            let left = left.map(|entry| entry.file_name().into_string().unwrap());
            let mut left: Vec<String> = left.collect();
            left.sort();
            left
        });
        let mut survivors: Vec<_> = survivors.collect();
        survivors.sort();
        survivors.dedup();
        survivors
    }

    #[test]
    fn what_was_synced_stays_and_the_rest_may_be_undone() {
        let always: [&[&str]; 2] = [&["new"], &["new", "old"]];
        assert_eq!(survivors(true), always);
        let any: [&[&str]; 4] = [&["new"], &["new", "old"], &["new.tmp"], &["new.tmp", "old"]];
        assert_eq!(survivors(false), any);
    }
}
