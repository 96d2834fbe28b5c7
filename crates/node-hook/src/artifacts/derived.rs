//! Computes the content digest of a finished artifact. Nodes can compare it whatever kind of
//! artifact each of them keeps.

use std::fs::File;
use std::{io, thread};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::{Hashing, Progress, os};
use snapshot_format::{ContentDigest, Header, SealedHeader};
use snapshot_store::{CreateOptions, create_versioned};

use super::Artifacts;
use super::snapshot::{OPTIONS, read};
use crate::error::{HookError, Result};
use crate::panics;
use crate::probe::Step;

impl Artifacts {
    /// Computes the content digest of a finished artifact from all its rows.
    pub(crate) fn content_digest(
        &self,
        name: ArtifactName,
        progress: &Progress,
    ) -> Result<ContentDigest> {
        let path = self.path_of(name);
        self.step(Step::ReadRows, "read", &path)?;
        progress.check().map_err(HookError::io("read", &path))?;
        let summary = if name.kind == ArtifactKind::Checkpoint {
            let (_, version) = self.record(name.epoch)?;
            // The database is opened on this thread and not on the one with the lowest priority.
            // RocksDB begins threads for it, which inherit the priority, and which the node's own
            // database uses, too.
            let database = self.open_checkpoint(name.epoch, version)?;
            // The digest does not cover the header.
            let header = Header::Sealed(SealedHeader::offline(name.epoch));
            let options = CreateOptions {
                content: true,
                ..OPTIONS
            };
            at_lowest_priority(|| {
                let out = io::sink();
                let summary =
                    create_versioned(&database, &header, version, out, None, &options, progress);
                Ok(summary.map_err(Box::new)?)
            })
        } else {
            let file = File::open(&path).map_err(HookError::io("open", &path))?;
            at_lowest_priority(|| read(&path, file, Hashing::FileAndContent, progress))
        };
        Ok(summary?.content.expect("it is asked for"))
    }
}

/// Runs `work` on a new thread with the lowest priority, because a thread cannot raise its priority
/// again. Threads that it begins inherit the priority.
pub(crate) fn at_lowest_priority<T: Send>(work: impl FnOnce() -> Result<T> + Send) -> Result<T> {
    thread::scope(|scope| {
        let worker = thread::Builder::new().spawn_scoped(scope, || {
            os::lower_thread_priority();
            panics::caught(work)
        });
        let worker = worker.map_err(HookError::NoThread)?;
        worker.join().expect("panics are caught")
    })
}

#[cfg(test)]
mod tests {
    use rustix::process::getpriority_process;

    use super::*;

    #[test]
    fn only_the_thread_that_works_and_those_it_begins_have_the_lowest_priority() {
        let before = getpriority_process(None);
        let inside = at_lowest_priority(|| {
            let inherited = thread::spawn(|| getpriority_process(None));
            Ok([
                getpriority_process(None),
                inherited.join().expect("no panic"),
            ])
        });
        let has_thread_priorities = cfg!(all(target_os = "linux", not(portable_os)));
        let expected = if has_thread_priorities {
            Ok(19)
        } else {
            before
        };
        assert_eq!(inside.expect("done"), [expected; 2]);
        assert_eq!(getpriority_process(None), before);
    }

    #[test]
    fn a_panic_of_the_thread_is_an_error() {
        let panicked = at_lowest_priority::<()>(|| panic!("the reader panics"));
        assert!(matches!(panicked, Err(HookError::Panicked(_))));
    }
}
