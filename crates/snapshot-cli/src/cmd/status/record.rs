//! The digests and blob IDs of one of the node's snapshots or checkpoints.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufWriter, Write as _};
use std::os::fd::AsRawFd as _;
use std::panic::resume_unwind;
use std::path::Path;
use std::thread;

use serde::{Deserialize, Serialize};
use snapshot_file::{Hashing, Progress, decode_file_versioned};
use snapshot_format::{
    BlobId, ContentDigest, Digest, Epoch, Event, EventCursor, FormatVersion, Header, Item,
    PerTable, RangeHasher, SealedHeader,
};
use snapshot_trust::ShardCount;

use super::facts::{Id, Rows};
use crate::args::{OpenArgs, WalMode};
use crate::error::{CliError, Result};
use crate::input::{
    Blob, HeaderArgs, Input, ReadArgs, Source, recorded_version, require_whole, temporary_file,
};
use crate::output::{Output, SnapshotReport};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct DigestRecord {
    pub(super) content: ContentDigest,
    /// The content digest that the same tables have in version 1.
    pub(super) tables: ContentDigest,
    pub(super) version: FormatVersion,
    pub(super) rows: u64,
    /// The file digest; for the sealed framing, also the digest without the event cursor.
    digests: Vec<Digest>,
    /// By number of shards: the ID of the counted framing, which nodes vote for, and then the ID of a sealed file.
    pub(super) blob_ids: BTreeMap<u16, Vec<BlobId>>,
    /// Whether the event cursor is known, without which there is no counted framing.
    has_cursor: bool,
    pub(super) diffs: Vec<Diff>,
    /// What the headers of other snapshots allow to conclude from their blob IDs.
    #[serde(default)]
    pub(super) others: BTreeMap<BlobId, Rows>,
}

/// The result of comparing the node's snapshot, A, with a download, B.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Diff {
    pub(super) blob_id: BlobId,
    /// Whether only the framing differs.
    pub(super) same: bool,
    pub(super) version: FormatVersion,
    pub(super) differences: u64,
    /// The first rows, the summary by table and the likely causes.
    pub(super) lines: Vec<String>,
}

/// Opens a snapshot or a checkpoint of the node. A checkpoint is read in the version that it records, or else in `like`.
pub(super) fn open(path: &Path, like: Option<FormatVersion>, out: &mut Output) -> Result<Input> {
    let (header, mut open) = (HeaderArgs::default(), OpenArgs::default());
    // The checkpoint of a busy node may end in a truncated record, which holds no row (`docs/lifecycle.md`, "Modes").
    open.wal_recovery = WalMode::TolerateTornTail;
    let like = like.filter(|_| recorded_version(path).is_none());
    ReadArgs { header, open }.open_like(&Source::of(path.into()), like, out)
}

impl DigestRecord {
    /// Reads the artifact of `epoch` at `path`, and computes its blob IDs for each of `shards`.
    pub(super) fn derive(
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
            let blob = Blob::open(source, *first, out.meter())?;
            let id = |shards: &ShardCount| Ok(blob.encode(*shards, out.meter())?.blob_id());
            shards.iter().map(id).collect()
        };
        let mut rows = RowHasher::new();
        let on_item = |item: Item<'_>| rows.item(&item);
        // For each framing, the blob ID for each of `shards`.
        let mut encodings = Vec::new();
        let mut summary = if let Source::File(file) = &input.source {
            // Decoding uses only one core, so the file is encoded concurrently.
            let (decoded, ids) = thread::scope(|scope| {
                let decoder = scope.spawn(|| {
                    decode_file_versioned(file, Hashing::File, &Progress::new(), on_item)
                });
                let ids = encode(&input.source);
                (decoder.join(), ids)
            });
            let summary = decoded.unwrap_or_else(|panic| resume_unwind(panic))?;
            encodings.push(ids?);
            summary
        } else {
            meter.stage(stage, |it| input.read(Hashing::File, it, on_item))?
        };
        let content = rows.digest(summary.version);
        summary.base.content = Some(content);
        require_whole(&summary.header, &name)?;
        let (found, version) = (summary.header.epoch(), summary.version);
        if found != epoch {
            let message = format!("{name} has epoch {found} in its header, expected {epoch}");
            return Err(CliError::unexpected(message));
        }
        let has_cursor = summary.header.event_cursor().event_id.is_some();
        let mut digests = vec![summary.digest];
        if let (Header::Sealed(header), true) = (summary.header, has_cursor) {
            let event_cursor = EventCursor::default();
            let header = Some(Header::Sealed(SealedHeader {
                event_cursor,
                ..header
            }));
            let other = meter.stage(stage, |it| input.summarize_as(header, &summary, it))?;
            digests.extend(other.map(|other| other.digest));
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
        let blob_ids = (shards.iter().enumerate())
            .map(|(index, shards)| (shards.get(), ids(index)))
            .collect();
        Ok(Self {
            content,
            tables: rows.digest(FormatVersion::V1),
            version,
            rows: SnapshotReport::from(&summary).rows,
            digests,
            blob_ids,
            has_cursor,
            diffs: Vec::new(),
            others: BTreeMap::new(),
        })
    }

    /// The node's value of the same kind as `id`, if it is known.
    pub(super) fn own(&self, id: Id) -> Option<String> {
        match id {
            Id::Blob(_, shards) => self.blob_id(shards).map(|id| id.to_string()),
            Id::Content(_) => Some(self.content.to_string()),
            Id::File(_) => self.digests.first().map(Digest::to_string),
        }
    }

    pub(super) fn blob_id(&self, shards: u16) -> Option<BlobId> {
        self.blob_ids.get(&shards)?.first().copied()
    }

    pub(super) fn diff(&self, id: Id) -> Option<&Diff> {
        (self.diffs.iter()).find(|diff| matches!(id, Id::Blob(other, _) if other == diff.blob_id))
    }

    pub(super) fn rows_of(&self, id: Id) -> Rows {
        let is_equal = match (id, self.diff(id)) {
            (Id::Content(content), _) => content == self.content,
            (Id::File(digest), _) => self.digests.contains(&digest),
            (_, Some(diff)) => diff.same || diff.differences == 0 && diff.version != self.version,
            (Id::Blob(id, shards), None) => {
                match (self.blob_ids.get(&shards), self.others.get(&id)) {
                    (Some(own), _) if own.contains(&id) => true,
                    (Some(_), None | Some(Rows::Different)) if self.has_cursor => false,
                    _ => return Rows::Unknown,
                }
            }
        };
        if is_equal {
            Rows::Equal
        } else {
            Rows::Different
        }
    }
}

/// Hashes each row once, for the content digests of both format versions. Each section has a row count and a hasher.
struct RowHasher {
    tables: PerTable<(u64, RangeHasher)>,
    marks: (u64, RangeHasher),
}

impl RowHasher {
    fn new() -> Self {
        Self {
            tables: PerTable::from_fn(|table| (0, RangeHasher::new(table, &[]))),
            marks: (0, RangeHasher::of_marks(&[])),
        }
    }

    fn item(&mut self, item: &Item<'_>) {
        if let Item::Event(Event::Entry(entry)) = item {
            let (count, hasher) = &mut self.tables[entry.table];
            *count += 1;
            hasher.row(&entry.key, entry.value);
        } else if let Item::Mark(mark) = item {
            self.marks.0 += 1;
            self.marks.1.row(&mark.key(), &mark.value());
        }
    }

    fn digest(&self, version: FormatVersion) -> ContentDigest {
        let finish = |(count, hasher): &(u64, RangeHasher)| (*count, hasher.finalize());
        let tables = PerTable::from_fn(|table| finish(&self.tables[table]));
        ContentDigest::of_tables_and_marks(
            &tables,
            version.has_marks().then(|| finish(&self.marks)),
        )
    }
}
