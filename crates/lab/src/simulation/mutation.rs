//! Plausible bugs in a node, a hook or a restore, which tests inject to show that the simulation
//! detects them.
//!
//! The descriptions use three terms of the node. The *finisher* is a deferred job that marks a
//! boundary's event as complete. A *view* shows the database at one point in time, and the hook
//! reads it in mode `live`. *Phase 2* of garbage collection runs after the boundary, and deletes
//! the data of expired blobs.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use node_hook::{DIRECTORY, EpochBoundary, Mode, NodeStore, NodeView, StoreError};
use node_tables::{
    BlobInfo, BlobInfoV1, BlobInfoV2, COLLECTION_COMPLETED_KEY, ColumnFamily,
    GARBAGE_COLLECTOR_FAMILY, LATEST_HANDLED_EVENT_INDEX_KEY, NODE_STATUS_FAMILY, NODE_STATUS_KEY,
};
use rocksdb::WriteBatch;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::{Epoch, PerObjectBlobInfo, SectionId};
use snapshot_store::{Extent, KeyRange, Row, RowCursor, ScanError, TableView};

use super::oracle::Expected;
use crate::event::Event;
use crate::node::tables::Tables;
use crate::node::{Handled, ReferenceNode, gc, vote};

/// The ID of a blob that no event names. Before a restore of version 2, the old database gets a
/// mark for it, which a correct restore removes.
pub(super) const STRAY_BLOB: [u8; 32] = [0xee; 32];

/// A deliberate mistake in every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, clap::ValueEnum)]
pub enum Mutation {
    /// The check for a replayed boundary runs after the finisher has marked the event complete.
    GuardAfterFinisher,
    /// The checkpoint is taken before garbage collection.
    CheckpointBeforeGc,
    /// In mode `live`, the view is taken before garbage collection.
    ViewBeforeGc,
    /// In mode `live`, the view includes the changes of later events.
    ViewAfterNextEvent,
    /// The rows of a table are written in the order of a hash map.
    HashOrder,
    /// The directory is not synced after an artifact is renamed.
    NoDirectorySync,
    /// Phase 2 of garbage collection deletes rows of a snapshot table as well.
    PhaseTwoTouchesObjects,
    /// The old checkpoint is removed before the new one is durable.
    OlderRemovedEarly,
    /// The node looks for its file right after the epoch change, without waiting for the hook.
    VoteWithoutWaiting,
    /// The node votes for the file of the previous epoch.
    VoteForPreviousFile,
    /// The hook forgets its crashes at each start.
    CrashesForgotten,
    /// The hook takes and keeps checkpoints however full the disk is.
    FreeSpaceIgnored,

    // The remaining bugs affect only a restore. `affects_restore` relies on this order.
    /// A restore counts the deletable objects of a blob wrongly.
    WrongAggregateRule,
    /// A restore leaves the node's status as it was.
    OldStatus,
    /// A restore sets the cursor past `EpochChangeStart`, so the node does not replay that event.
    LateCursor,
    /// A restore leaves the latest handled event as it was.
    OldLatestHandled,
    /// A restore leaves the old database's garbage collection marked as in progress.
    OldCollection,
    /// A restore of version 1 is not given the list of invalid blobs.
    NoInvalidBlobs,
    /// A restore leaves no aggregate rows for expired blobs, so the node never deletes their data.
    NoRowsOfGoneBlobs,
    /// A restore of version 2 drops the mark of one invalid blob that has no object.
    DroppedMark,
    /// A restore of version 2 keeps a mark of the old database that is not in the snapshot.
    ExtraMark,
}

impl Mutation {
    pub(super) fn affects_restore(self) -> bool {
        self >= Self::WrongAggregateRule
    }

    /// Whether this mistake is injected only into the set-up "Wait in a task".
    pub(super) const fn needs_task(self) -> bool {
        matches!(
            self,
            Self::GuardAfterFinisher
                | Self::CheckpointBeforeGc
                | Self::ViewBeforeGc
                | Self::ViewAfterNextEvent
                | Self::VoteWithoutWaiting
                | Self::VoteForPreviousFile
        )
    }

    /// Handles `EpochChangeStart`, in the wrong order if that is the mistake.
    pub(super) async fn handle_boundary(
        self,
        node: &mut ReferenceNode,
        event: &Event,
        epoch: Epoch,
    ) -> Result<Handled> {
        let is_live = node.config.blob_info_snapshot.mode == Mode::Live;
        let previous_name = ArtifactName::finished(ArtifactKind::Snapshot, Epoch(epoch.0 - 1));
        let previous_file = node
            .tables()
            .path()
            .join(format!("{DIRECTORY}/{previous_name}"));

        match self {
            Self::GuardAfterFinisher => {
                let boundary = node.reach_boundary(event)?;
                node.finish_boundary(event, boundary.at)?;
                // This runs the finisher that the previous line has scheduled.
                node.finish_earlier_boundary()?;
                let outcome = node.take_snapshot(boundary.at).await;
                Ok(Handled::Boundary(boundary, outcome))
            }
            Self::VoteWithoutWaiting => {
                let handled = node.handle(event).await?;
                node.vote(Duration::ZERO).await?;
                Ok(handled)
            }
            Self::VoteForPreviousFile if previous_file.exists() => {
                vote::cast(&node.chain, epoch, &previous_file)?;
                node.handle(event).await
            }
            Self::CheckpointBeforeGc => Self::call_hook_before_gc(node, event, epoch).await,
            Self::ViewBeforeGc if is_live => Self::call_hook_before_gc(node, event, epoch).await,
            _ => node.handle(event).await,
        }
    }

    /// Handles `EpochChangeStart`, but calls the hook before `reach_boundary` collects garbage.
    async fn call_hook_before_gc(
        node: &mut ReferenceNode,
        event: &Event,
        epoch: Epoch,
    ) -> Result<Handled> {
        let early = EpochBoundary {
            epoch,
            event_id: event.id,
            event_index: event.index,
            catching_up: node.is_catching_up()?,
        };
        let outcome = node.take_snapshot(early).await;
        let mut boundary = node.reach_boundary(event)?;
        boundary.at = early;
        node.finish_boundary(event, early)?;
        Ok(Handled::Boundary(boundary, outcome))
    }

    /// The column family and key of the row that a restore with this bug fails to update.
    pub(super) const fn stale_row(self) -> Option<(&'static str, &'static [u8])> {
        match self {
            Self::OldStatus => Some((NODE_STATUS_FAMILY, NODE_STATUS_KEY)),
            Self::OldLatestHandled => Some((
                ColumnFamily::LatestHandledEventIndex.name(),
                LATEST_HANDLED_EVENT_INDEX_KEY,
            )),
            Self::OldCollection => Some((GARBAGE_COLLECTOR_FAMILY, COLLECTION_COMPLETED_KEY)),
            Self::ExtraMark => Some((ColumnFamily::AggregateBlobInfo.name(), &STRAY_BLOB)),
            _ => None,
        }
    }

    /// Applies this bug to correctly restored tables. `expected` describes the snapshot, and `old`
    /// is the previous value of the row from [`stale_row`](Self::stale_row).
    pub(super) fn damage(
        self,
        tables: &Tables,
        expected: &Expected,
        old: Option<Vec<u8>>,
    ) -> Result<()> {
        let mut batch = WriteBatch::default();
        if let Some((family, key)) = self.stale_row() {
            let family = tables.family(family)?;
            match old {
                Some(value) => batch.put_cf(&family, key, value),
                None => batch.delete_cf(&family, key),
            }
        } else if self == Self::LateCursor {
            tables.advance_cursor(expected.event.id, 1)?;
        } else {
            let family = tables.family(ColumnFamily::AggregateBlobInfo.name())?;
            let drops_mark = self == Self::DroppedMark && expected.version.has_marks();
            tables.aggregates(|blob_id, mut info| {
                let is_dropped_expired_blob =
                    self == Self::NoRowsOfGoneBlobs && gc::counts_nothing(&info);
                let is_dropped_mark =
                    drops_mark && expected.without_object.first() == Some(&blob_id);
                if is_dropped_expired_blob || is_dropped_mark {
                    batch.delete_cf(&family, blob_id);
                }

                let count = match &mut info {
                    BlobInfo::V1(BlobInfoV1::Valid(row)) => &mut row.count_deletable_total,
                    BlobInfo::V2(BlobInfoV2::Valid(row)) => &mut row.count_deletable_total,
                    _ => return Ok(()),
                };
                if self == Self::WrongAggregateRule && *count > 0 {
                    *count += 1;
                    batch.put_cf(&family, blob_id, info.encode());
                }
                Ok(())
            })?;
        }
        tables.write(batch)
    }
}

/// Deletes the object rows of invalid blobs, which a correct phase 2 keeps.
pub(super) fn delete_invalid_objects(tables: &Tables) -> Result<()> {
    let invalid = tables.blobs(BlobInfo::is_invalid)?;
    let table = ColumnFamily::PerObjectBlobInfo;
    let mut batch = WriteBatch::default();
    tables.scan(table, |key, value| {
        let PerObjectBlobInfo::V1(object) = PerObjectBlobInfo::decode(value)?;
        if invalid.contains(&object.blob_id) {
            batch.delete_cf(&tables.family(table.name())?, key);
        }
        Ok(())
    })?;
    tables.write(batch)
}

/// A faulty view, which returns the rows at the time of reading instead of at the time of its
/// creation.
pub(super) struct UnpinnedView<'a> {
    pub(super) original: &'a dyn NodeView,
    pub(super) store: &'a dyn NodeStore,
}

impl TableView for UnpinnedView<'_> {
    fn path(&self) -> &Path {
        self.original.path()
    }

    fn scan<'a>(
        &'a self,
        section: SectionId,
        range: &KeyRange,
    ) -> Result<Box<dyn RowCursor + 'a>, ScanError> {
        if section == SectionId::Marks {
            return self.original.scan(section, range);
        }

        let copy_rows = |view: &dyn NodeView| {
            let mut rows = Vec::new();
            let mut cursor = view.scan(section, range)?;
            while let Some((key, value)) = cursor.next()? {
                rows.push((key.to_vec(), value.to_vec()));
            }
            Ok(rows)
        };

        // A new view lives only during the callback, so its rows must be copied.
        let mut rows: Result<_, ScanError> = Ok(Vec::new());
        let viewed = self.store.with_view(&mut |view| rows = copy_rows(view));
        viewed.expect("it gave a view just now");
        Ok(Box::new(MemoryCursor {
            rows: rows?,
            next: 0,
        }))
    }

    fn extents(&self, sections: &[SectionId]) -> Result<Vec<Vec<Extent>>, ScanError> {
        self.original.extents(sections)
    }

    fn estimated_rows(&self, section: SectionId) -> u64 {
        self.original.estimated_rows(section)
    }
}

impl NodeView for UnpinnedView<'_> {
    fn latest_handled_event_index(&self) -> Result<Option<u64>, StoreError> {
        self.original.latest_handled_event_index()
    }
}

/// A cursor over rows in memory. `next` is the index of the next one.
struct MemoryCursor {
    rows: Vec<(Vec<u8>, Vec<u8>)>,
    next: usize,
}

impl RowCursor for MemoryCursor {
    fn next(&mut self) -> Result<Option<Row<'_>>, ScanError> {
        self.next += 1;
        let row = self.rows.get(self.next - 1);
        Ok(row.map(|(key, value)| (key.as_slice(), value.as_slice())))
    }
}
