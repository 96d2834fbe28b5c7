//! The snapshots and checkpoints in a node's directory, and the values that identify them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufWriter, ErrorKind, Write as _};
use std::os::fd::AsRawFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{fs, panic, thread};

use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_file::{Hashing, Progress, RestoreRecord, decode_file_versioned};
use snapshot_format::{
    BlobId, ContentDigest, ContentHasher, Digest, Epoch, FormatVersion, Header, Item,
};
use snapshot_trust::ShardCount;

use crate::args::{OpenArgs, SNAPSHOTS, WalMode};
use crate::error::{CliError, Result};
use crate::input::{
    Blob, HeaderArgs, Input, ReadArgs, Source, Summary, recorded_version, require_whole,
    temporary_file,
};
use crate::output::Output;

/// The finished artifacts in `dir`. A snapshot replaces the checkpoint of its epoch.
pub(crate) fn list(dir: &Path) -> io::Result<BTreeMap<Epoch, PathBuf>> {
    // The node creates the directory at its first boundary.
    let may_be_new = dir.ends_with(SNAPSHOTS) && dir.with_file_name("CURRENT").exists();
    let (mut found, mut is_too_high) = (BTreeMap::new(), dir.join("CURRENT").exists());
    let entries = match fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound && may_be_new => return Ok(found),
        entries => entries?,
    };
    for entry in entries {
        let path = entry?.path();
        is_too_high |= path.ends_with(SNAPSHOTS) || path.join(SNAPSHOTS).exists();
        let name = (path.file_name()).and_then(|name| ArtifactName::parse(name.to_str()?));
        match name.map(|name| (name.kind, name.epoch, name.unfinished)) {
            Some((ArtifactKind::Snapshot, epoch, false)) => _ = found.insert(epoch, path),
            Some((ArtifactKind::Checkpoint, epoch, false)) => {
                found.entry(epoch).or_insert(path);
            }
            _ => {}
        }
    }
    if found.is_empty() && is_too_high {
        return Err(io::Error::other("the snapshots are in a subdirectory"));
    }
    Ok(found)
}

/// The record of the last restore of the database `db`.
pub(crate) fn restore_record(db: &Path) -> Result<Option<RestoreRecord>> {
    let path = db.join(RestoreRecord::FILE);
    RestoreRecord::read(db).map_err(|error| CliError::scratch("read", &path, error))
}

/// Where a restore of `db` keeps its snapshot. A node would vote for a file with the usual name.
pub(crate) fn restored_snapshot(db: &Path) -> PathBuf {
    db.join(SNAPSHOTS).join("RESTORED_SNAPSHOT")
}

pub(crate) fn stamp_of(path: &Path) -> Result<String> {
    let failed = |error| CliError::new("snapshot", error).context(path.display());
    let it = fs::metadata(path).map_err(failed)?;
    let times = [it.mtime(), it.mtime_nsec(), it.ctime(), it.ctime_nsec()];
    Ok(format!("{} {} {times:?}", it.ino(), it.size()))
}

/// The time of a file's last change, which a rename sets too.
pub(crate) fn changed(path: &Path) -> Option<SystemTime> {
    let it = fs::metadata(path).ok()?;
    let (seconds, nanos) = (it.ctime().try_into(), it.ctime_nsec().try_into());
    Some(UNIX_EPOCH + Duration::new(seconds.ok()?, nanos.ok()?))
}

/// Opens a snapshot or a checkpoint of the node. A checkpoint is read in the version that it
/// records, or else in `like`.
pub(crate) fn open(path: &Path, like: Option<FormatVersion>, out: &mut Output) -> Result<Input> {
    let (header, mut open) = (HeaderArgs::default(), OpenArgs::default());
    // The checkpoint of a busy node may end in a truncated record, which holds no row
    // (`docs/lifecycle.md`, "Modes").
    open.wal_recovery = WalMode::TolerateTornTail;
    let like = like.filter(|_| recorded_version(path).is_none());
    ReadArgs { header, open }.open_like(&Source::of(path.into()), like, out)
}

pub(crate) struct Digests {
    pub(crate) summary: Summary,
    pub(crate) content: ContentDigest,
    /// The content digest in version 1.
    pub(crate) tables: ContentDigest,
    /// The file digest; for the sealed framing, also the digest without the event cursor.
    pub(crate) files: Vec<Digest>,
    /// By number of shards: the ID of the counted framing, and then the ID of a sealed file.
    pub(crate) blob_ids: BTreeMap<u16, Vec<BlobId>>,
}

impl Digests {
    pub(crate) fn read(
        path: &Path,
        epoch: Epoch,
        shards: &BTreeSet<ShardCount>,
        out: &mut Output,
    ) -> Result<Self> {
        let mut input = open(path, None, out)?;
        let (name, stage, meter) = (input.source.name(), input.stage(), out.meter());
        let encode = |source: &Source| -> Result<Vec<BlobId>> {
            let Some(first) = shards.first() else {
                return Ok(Vec::new());
            };
            let blob = Blob::open(source, *first, meter)?;
            let id = |shards: &ShardCount| Ok(blob.encode(*shards, meter)?.blob_id());
            shards.iter().map(id).collect()
        };
        // The marks follow the tables, so each row is hashed once for the content digests of both
        // format versions.
        let (mut tables, mut with_marks) = (ContentHasher::new(), None);
        let on_item = |item: Item<'_>| match item {
            Item::Mark(_) => with_marks.get_or_insert_with(|| tables.clone()).item(&item),
            _ => item.event().iter().for_each(|event| tables.event(event)),
        };
        // For each framing, the blob ID for each of `shards`.
        let mut encodings = Vec::new();
        let mut summary = if let Source::File(file) = &input.source {
            // Decoding uses only one core, so the file is encoded concurrently.
            let decode = || decode_file_versioned(file, Hashing::File, &Progress::new(), on_item);
            let (decoded, ids) = thread::scope(|scope| {
                let decoder = scope.spawn(decode);
                let ids = encode(&input.source);
                (decoder.join(), ids)
            });
            let summary = decoded.unwrap_or_else(|it| panic::resume_unwind(it))?;
            encodings.push(ids?);
            summary
        } else {
            input.scan(Hashing::File, out, on_item)?
        };
        let mut all = with_marks.unwrap_or_else(|| tables.clone());
        all.item(&Item::Version(summary.version));
        let content = all.finish();
        summary.base.content = Some(content);
        require_whole(&summary.header, &name)?;
        let (found, version) = (summary.header.epoch(), summary.version);
        if found != epoch {
            let message = format!("{name} has epoch {found} in its header, expected {epoch}");
            return Err(CliError::unexpected(message));
        }
        let mut files = vec![summary.digest];
        if let Header::Sealed(header) = summary.header
            && header.event_cursor.event_id.is_some()
        {
            let other = input.summarize_without_cursor(header, &summary, out)?;
            files.extend(other.map(|other| other.digest));
            if !shards.is_empty() {
                let counted = HeaderArgs::default().converted(&summary.header)?;
                let (file, _) = temporary_file()?;
                meter.stage(stage, |progress| -> Result<()> {
                    let mut writer = BufWriter::new(&file);
                    input.write_as(&counted, version, &summary, &mut writer, progress)?;
                    Ok(writer.flush()?)
                })?;
                let copy = Source::File(format!("/proc/self/fd/{}", file.as_raw_fd()).into());
                encodings.insert(0, encode(&copy)?);
            }
        }
        let ids = |index: usize| encodings.iter().map(|ids| ids[index]).collect();
        let blob_ids = (shards.iter().zip(0..)).map(|(shards, index)| (shards.get(), ids(index)));
        Ok(Self {
            summary,
            content,
            tables: tables.finish(),
            files,
            blob_ids: blob_ids.collect(),
        })
    }
}
