//! Simulates what a node loses in a power failure: unsynced changes of names, and the end of the database's newest log.
//!
//! The content of files is kept, as the hook syncs it before it gives a file its name. Changes of names are undone: each
//! change since the last sync may be lost, independently of the others.

use std::fs::{self, DirEntry, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use std::thread::{self, ThreadId};

use crate::remove;
use node_hook::Step;
use rand::Rng;

/// The changes of names in a node's directory of checkpoints and snapshots that no sync has made durable yet.
#[derive(Debug, Default)]
pub(super) struct UnsyncedNames {
    changes: Vec<Change>,
    /// The directory itself, if its own name is not synced.
    made: Option<PathBuf>,
    /// Which thread is taking a step that syncs: the step is done when that thread goes on.
    syncing: Option<(ThreadId, Step)>,
    /// The directory for links to removed files, on the same file system.
    aside: PathBuf,
    /// How many files and directories were removed so far.
    removed: u64,
}

#[derive(Debug)]
struct Change {
    /// The path of the file or directory before the change.
    before: PathBuf,
    /// Its path now; of something removed, that of the link to it.
    now: PathBuf,
}

impl UnsyncedNames {
    pub(super) fn new(aside: PathBuf) -> Self {
        Self {
            aside,
            ..Self::default()
        }
    }

    /// Notes that this thread has gone on, so that its last step is complete.
    pub(super) fn complete_step(&mut self) {
        let this = thread::current().id();
        if self.syncing.is_some_and(|(thread, _)| thread == this) {
            self.complete_all_steps();
        }
    }

    /// Notes that all threads have gone on, so that their last steps are complete.
    pub(super) fn complete_all_steps(&mut self) {
        match self.syncing.take() {
            Some((_, Step::SyncStorage)) => self.made = None,
            Some(_) => self.changes.clear(),
            None => {}
        }
    }

    /// Notes that the process ended during its last step: a sync under way made nothing durable.
    pub(super) const fn interrupted(&mut self) {
        self.syncing = None;
    }

    /// Records the change of names that this thread is about to make.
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
                link(&path, &now)?;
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
            // An unfinished artifact of a later try gives way to the one that comes back.
            if is_unfinished(&before) && exists(&now) {
                remove(&before)?;
            }
            // Another change that was undone may have moved either of them.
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

/// The path of an artifact until it gets its final name. A snapshot and its list of invalid blobs share one.
pub(super) fn unfinished(path: &Path) -> PathBuf {
    match path.extension().and_then(|extension| extension.to_str()) {
        Some("bin" | "invalid-blobs") => path.with_extension("bin.unfinished"),
        _ => path.with_extension("tmp"),
    }
}

/// Whether an artifact with this name is still being made, or was when its process ended.
fn is_unfinished(path: &Path) -> bool {
    let extension = path.extension().and_then(|extension| extension.to_str());
    matches!(extension, Some("tmp" | "unfinished"))
}

fn exists(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok()
}

/// Links a file, or all files of a directory, to `to`: the same content under another name.
fn link(from: &Path, to: &Path) -> io::Result<()> {
    if !fs::symlink_metadata(from)?.is_dir() {
        return fs::hard_link(from, to);
    }
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        link(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

/// Cuts a random number of bytes off the newest log of the database in `directory`, if it has one.
///
/// A node does not sync its write-ahead log with each event. RocksDB syncs a log when it begins the
/// next one, so only the newest can lose anything.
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

    /// What is there after a power failure, over many draws, for a new name that was or was not synced
    /// before an older one was removed.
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
