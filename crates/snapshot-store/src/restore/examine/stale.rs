//! Finds the node's own snapshots that a restore makes stale (`docs/bootstrap.md`, "The files of a
//! restore").
//!
//! A restored node replays every boundary from the snapshot's epoch on, and writes no snapshot
//! while it catches up. A file from the old tables would stay, and could be published. After a
//! restart at the end of the catch-up, the node would even vote for it without checking it. So
//! [`renames`](crate::restore::workdir::renames) moves these files aside.

use std::fs;
use std::path::Path;

use node_tables::StoredEventCursor;
use snapshot_file::naming::{ArtifactKind, ArtifactName, invalid_blobs_path};
use snapshot_file::{
    Hashing, Progress, RestoreRecord, SnapshotSummary, decode_file_versioned, filesystem,
};
use snapshot_format::{Epoch, InvalidBlobs, Versioned};

use super::preflight::Preflight;
use super::target::Target;
use crate::files::{if_exists, name_before_restore};
use crate::origin::{DIRECTORY, last_restore};
use crate::restore::error::{Obstacle, RestoreError, cannot};
use crate::restore::report::{COMPARING_FILE, RestoreWarning};

/// Adds a [`RestoreWarning::StaleArtifact`] to `preflight` for each file that a restore of
/// `snapshot` renames.
pub(in crate::restore) fn find(
    target: &Target,
    snapshot: &Versioned<SnapshotSummary>,
    list: Option<&InvalidBlobs>,
    preflight: &mut Preflight,
    progress: &Progress,
) -> Result<(), RestoreError> {
    let dir = target.path.join(DIRECTORY);
    let unreadable = cannot("read", &dir);
    let epoch = snapshot.header.epoch();
    let own = dir.join(ArtifactName::finished(ArtifactKind::Snapshot, epoch).to_string());
    let own_is_correct = is_same_snapshot(&own, snapshot, target, preflight.resume, progress);

    let Some(entries) = if_exists(fs::read_dir(&dir)).map_err(&unreadable)? else {
        return Ok(());
    };
    let mut stale = Vec::new();
    for entry in entries {
        let path = entry.map_err(&unreadable)?.path();
        let Some((kind, boundary)) = artifact(&path) else {
            continue;
        };

        let is_replayed = boundary >= epoch;
        // Nothing shows which tables a checkpoint has. The small files belong to their snapshot.
        let is_correct = boundary == epoch && own_is_correct && kind != ArtifactKind::Checkpoint;
        if is_replayed && !is_correct && !is_given_list(&path, &own, list) {
            stale.push(path);
        }
    }

    if !stale.is_empty() && filesystem::require_writable_dir(&dir).is_err() {
        preflight.findings.push(Obstacle::NoPermission.at(&dir));
    }
    stale.sort();
    for path in stale {
        let renamed = name_before_restore(&path).map_err(&unreadable)?;
        preflight
            .warnings
            .push(RestoreWarning::StaleArtifact { path, renamed });
    }
    Ok(())
}

/// Whether the node's `own` file has the header and the rows of the restored `snapshot`, in either
/// framing, and leads to the same position `resume`.
fn is_same_snapshot(
    own: &Path,
    snapshot: &Versioned<SnapshotSummary>,
    target: &Target,
    resume: Option<StoredEventCursor>,
    progress: &Progress,
) -> bool {
    let Ok(metadata) = fs::metadata(own) else {
        return false;
    };
    progress.enter(COMPARING_FILE, metadata.len());
    if !metadata.is_file() {
        return false;
    }
    let Ok(found) = decode_file_versioned(own, Hashing::FileAndContent, progress, |_| {}) else {
        return false;
    };

    let is_uncompressed = found.size == metadata.len();
    is_uncompressed
        && do_headers_agree(&found, snapshot)
        && found.content == snapshot.content
        && target.options.cursor.resume(&found.header) == Ok(resume)
}

/// Whether the target, which has the rows of `snapshot`, was restored from a file with another
/// header. The node would publish that file, so its tables must be restored again.
pub(in crate::restore) fn was_restored_with_other_header(
    target: &Target,
    snapshot: &Versioned<SnapshotSummary>,
    progress: &Progress,
) -> bool {
    // `publish` reports a record that cannot be read.
    let Ok(Some(record)) = last_restore(&target.path) else {
        return false;
    };
    let is_other_file = record
        .digest
        .is_some_and(|digest| digest != snapshot.digest);
    let has_same_content = Some(record.content) == snapshot.content;
    let may_be_same_boundary = has_same_content || record.epoch == snapshot.header.epoch();
    if !is_other_file || !may_be_same_boundary {
        return false;
    }

    // Unless the headers are known to contradict each other, only a repair writes the tables again.
    let is_repair = target.options.replace_tables;
    let path = target.path.join(DIRECTORY).join(RestoreRecord::SNAPSHOT);
    progress.enter(COMPARING_FILE, snapshot.size);
    let Ok(kept) = decode_file_versioned(&path, Hashing::File, progress, |_| {}) else {
        return is_repair && has_same_content;
    };
    if kept.version != snapshot.version {
        // A newer version holds everything that an older one does.
        return is_repair && kept.version < snapshot.version;
    }

    // An earlier boundary can have the same rows, and contradicts nothing.
    kept.header.event_cursor() == snapshot.header.event_cursor()
        && !do_headers_agree(&kept, snapshot)
}

/// Whether the versions are equal, and so is each header field that both snapshots have.
fn do_headers_agree(a: &Versioned<SnapshotSummary>, b: &Versioned<SnapshotSummary>) -> bool {
    let [fields_a, fields_b] = [a, b].map(|summary| summary.map(|summary| summary.header).fields());
    let mut pairs = fields_a.iter().zip(&fields_b);
    a.version == b.version && pairs.all(|((_, a), (_, b))| a.is_none() || b.is_none() || a == b)
}

/// Whether `path` is the list of invalid blobs for the node's `own` snapshot, and equals `list`.
fn is_given_list(path: &Path, own: &Path, list: Option<&InvalidBlobs>) -> bool {
    if *path != invalid_blobs_path(own) || !path.is_file() {
        return false;
    }
    list.is_some_and(|list| fs::read(path).is_ok_and(|bytes| bytes == list.encode()))
}

/// The kind and epoch of a finished artifact. A list of invalid blobs counts as its snapshot.
fn artifact(path: &Path) -> Option<(ArtifactKind, Epoch)> {
    let name = path
        .file_name()?
        .to_str()?
        .replace(".invalid-blobs", ".bin");
    let name = ArtifactName::parse(&name).filter(|name| !name.unfinished)?;
    Some((name.kind, name.epoch))
}
