//! Moves finished files and directories to their final paths, durably.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::error::PublishError;
use crate::filesystem::{Owner, if_exists, parent, rename_new, sync_dir};
use crate::progress::Progress;

/// A step that makes an output durable or visible. For a file or directory the steps have this
/// order; a set of files takes some of them several times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PublishStep {
    /// The written bytes are synced.
    Sync,
    /// The output gets its final name.
    Rename,
    /// The directory of the output is synced.
    SyncDirectory,
}

/// Renames the complete directory `tmp` to `path`, and makes the name durable. The content of its
/// files must be durable already.
///
/// # Errors
///
/// If `path` exists, or `tmp` cannot be synced or renamed. The caller must then remove `tmp`, or
/// `path` after [`PublishError::SyncDirectory`].
pub fn publish_dir(tmp: &Path, path: &Path) -> Result<(), PublishError> {
    publish_dir_watched(tmp, path, |_| Ok(()))
}

/// As [`publish_dir`], but calls `before` before each step. If `before` fails, the step is not
/// taken and counts as failed.
#[expect(clippy::missing_errors_doc, reason = "they are those of `publish_dir`")]
pub fn publish_dir_watched(
    tmp: &Path,
    path: &Path,
    mut before: impl FnMut(PublishStep) -> io::Result<()>,
) -> Result<(), PublishError> {
    before(PublishStep::Sync)
        .and_then(|()| sync_dir(tmp))
        .map_err(PublishError::syncing(path))?;
    before(PublishStep::Rename)
        .and_then(|()| rename_new(tmp, path))
        .map_err(|source| PublishError::renaming(path, source))?;
    before(PublishStep::SyncDirectory)
        .and_then(|()| sync_dir(parent(path)))
        .map_err(|source| PublishError::SyncDirectory {
            path: path.to_path_buf(),
            source,
        })
}

/// The number of files whose owner is changed before the first of them is synced. One sync then
/// writes all these changes. They are all open at the same time.
const SYNCED_AT_ONCE: usize = 16;

/// Moves the files `names` durably from the directory `from` to the directory `to`, which must be
/// on the same file system. The files get `owner`; returns `false` if this user may not change
/// that.
///
/// # Errors
///
/// If a file cannot be moved, or its name is taken. The error names it, and the files before it
/// have moved.
pub fn move_files(
    from: &Path,
    to: &Path,
    names: &[String],
    owner: Owner,
    progress: &Progress,
) -> io::Result<bool> {
    let mut is_given = true;
    for names in names.chunks(SYNCED_AT_ONCE) {
        let mut files = Vec::new();
        for name in names {
            progress.check()?;
            let mut open = || -> io::Result<File> {
                let file = File::open(from.join(name))?;
                is_given &= owner.give_if_permitted(&file)?;
                Ok(file)
            };
            files.push(open().map_err(add_name(name))?);
        }
        for (name, file) in names.iter().zip(files) {
            let path = to.join(name);
            let sync_and_move = || -> io::Result<()> {
                file.sync_all()?;
                match if_exists(fs::symlink_metadata(&path))? {
                    Some(_) => Err(io::ErrorKind::AlreadyExists.into()),
                    None => fs::rename(from.join(name), &path),
                }
            };
            sync_and_move().map_err(add_name(name))?;
        }
    }
    sync_dir(to).map(|()| is_given)
}

/// Adds the name of the file to the message of an error.
fn add_name(name: &str) -> impl Fn(io::Error) -> io::Error + '_ {
    move |error| io::Error::new(error.kind(), format!("{name}: {error}"))
}
