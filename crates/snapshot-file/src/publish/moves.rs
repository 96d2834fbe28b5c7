//! Moves finished files and directories to their final paths, durably.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use super::error::PublishError;
use crate::filesystem::{Owner, if_exists, parent, rename_new, sync_dir};
use crate::progress::Progress;

/// A step that makes an output durable or visible. A single file or directory goes through the
/// steps in this order. A set of files repeats some of them.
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

/// Like [`publish_dir`], but calls the callback `before` ahead of each step. If the callback fails,
/// the step is skipped and fails with that error.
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

/// The number of files that [`move_files`] has open at once. It changes the owner of a whole batch
/// before syncing any file, so that the first sync writes all these changes.
const FILES_PER_BATCH: usize = 16;

/// Moves the files `names` durably from the directory `from` to the directory `to`, which must be
/// on the same file system, and sets their owner to `owner`.
///
/// Returns `false` if this user was not permitted to set the owner. The files are moved anyway.
///
/// # Errors
///
/// If a file cannot be moved, or already exists in `to`. The error names that file. Files that were
/// already moved stay in `to`.
pub fn move_files(
    from: &Path,
    to: &Path,
    names: &[String],
    owner: Owner,
    progress: &Progress,
) -> io::Result<bool> {
    let mut all_owners_set = true;
    for batch in names.chunks(FILES_PER_BATCH) {
        let mut files = Vec::new();
        for name in batch {
            progress.check()?;
            let mut open_and_set_owner = || -> io::Result<File> {
                let file = File::open(from.join(name))?;
                all_owners_set &= owner.give_if_permitted(&file)?;
                Ok(file)
            };
            files.push(open_and_set_owner().map_err(add_name(name))?);
        }

        for (name, file) in batch.iter().zip(files) {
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

    sync_dir(to)?;
    Ok(all_owners_set)
}

/// Adds the name of the file to the message of an error.
fn add_name(name: &str) -> impl Fn(io::Error) -> io::Error + '_ {
    move |error| io::Error::new(error.kind(), format!("{name}: {error}"))
}
