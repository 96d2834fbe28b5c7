//! Tests the rows that each kind of event leaves, which are written out by hand.

use lab::event::{BlobObject, Event, EventKind, Storage};
use lab::node::gc;
use lab::node::tables::Tables;
use node_tables::merge::ChangeType::{Certify, Delete, Extend, Register};
use node_tables::merge::StoragePoolOperand;
use node_tables::{BlobInfo, BlobInfoV1, BlobInfoV2, ColumnFamily};
use snapshot_format::{
    BlobId, Epoch, EventId, ObjectId, PerObjectBlobInfo, PerObjectBlobInfoV1,
    PerObjectPooledBlobInfo, PerObjectPooledBlobInfoV1, StoragePoolInfo, StoragePoolInfoV1,
    TransactionDigest, ValueError,
};

use crate::support::{dir, dump, tables};

const OBJECT: ObjectId = ObjectId::new([1; 32]);
const OTHER_OBJECT: ObjectId = ObjectId::new([2; 32]);
const POOL: ObjectId = ObjectId::new([3; 32]);
const BLOB: BlobId = BlobId::new([4; 32]);

/// Applies events one after the other.
struct Replay {
    tables: Tables,
    next_index: u64,
    _dir: tempfile::TempDir,
}

impl Replay {
    fn new() -> Self {
        let dir = dir();
        Self {
            tables: tables(dir.path()),
            next_index: 0,
            _dir: dir,
        }
    }

    /// Applies the next event and returns its ID.
    fn apply_next(&mut self, kind: EventKind) -> EventId {
        let index = self.next_index;
        self.next_index += 1;
        let id = event_id(index);
        let applied = self
            .tables
            .apply(&Event { index, id, kind })
            .expect("the event applies");
        assert!(applied);
        id
    }

    /// The row of a table, read by `decode`.
    fn row<T>(
        &self,
        table: ColumnFamily,
        key: impl AsRef<[u8]>,
        decode: impl FnOnce(&[u8]) -> Result<T, ValueError>,
    ) -> Option<T> {
        let value = self
            .tables
            .get(table.name(), key.as_ref())
            .expect("readable");
        value.map(|value| decode(&value).expect("BCS"))
    }

    fn object(&self) -> Option<PerObjectBlobInfoV1> {
        let table = ColumnFamily::PerObjectBlobInfo;
        let row = self.row(table, OBJECT, PerObjectBlobInfo::decode);
        row.map(|PerObjectBlobInfo::V1(row)| row)
    }

    fn pooled(&self) -> Option<PerObjectPooledBlobInfoV1> {
        let table = ColumnFamily::PerObjectPooledBlobInfo;
        let row = self.row(table, OTHER_OBJECT, PerObjectPooledBlobInfo::decode);
        row.map(|PerObjectPooledBlobInfo::V1(row)| row)
    }

    fn pool(&self) -> Option<StoragePoolInfoV1> {
        let row = self.row(ColumnFamily::StoragePoolInfo, POOL, StoragePoolInfo::decode);
        row.map(|StoragePoolInfo::V1(row)| row)
    }

    fn aggregate(&self) -> Option<BlobInfo> {
        self.row(ColumnFamily::AggregateBlobInfo, BLOB, BlobInfo::decode)
    }
}

fn event_id(index: u64) -> EventId {
    EventId {
        tx_digest: TransactionDigest::new([9; 32]),
        event_seq: index,
    }
}

fn blob(epoch: u32, end_epoch: u32, deletable: bool) -> BlobObject {
    BlobObject {
        object_id: OBJECT,
        blob_id: BLOB,
        epoch: Epoch(epoch),
        storage: Storage::Own {
            end_epoch: Epoch(end_epoch),
            deletable,
        },
    }
}

fn pooled(epoch: u32) -> BlobObject {
    BlobObject {
        object_id: OTHER_OBJECT,
        blob_id: BLOB,
        epoch: Epoch(epoch),
        storage: Storage::Pool(POOL),
    }
}

#[test]
fn blob_object_row_reflects_its_registration_certification_extension_and_deletion() {
    let mut replay = Replay::new();
    let event = replay.apply_next(EventKind::Object(Register, blob(1, 5, true)));
    let registered = PerObjectBlobInfoV1 {
        blob_id: BLOB,
        registered_epoch: Epoch(1),
        certified_epoch: None,
        end_epoch: Epoch(5),
        deletable: true,
        event,
        deleted: false,
    };
    assert_eq!(replay.object(), Some(registered));
    assert_eq!(replay.tables.latest_handled_event_index(), Some(0));

    let event = replay.apply_next(EventKind::Object(Certify, blob(2, 5, true)));
    let certified = PerObjectBlobInfoV1 {
        certified_epoch: Some(Epoch(2)),
        event,
        ..registered
    };
    assert_eq!(replay.object(), Some(certified));

    let event = replay.apply_next(EventKind::Object(Extend, blob(3, 9, true)));
    assert_eq!(
        replay.object(),
        Some(PerObjectBlobInfoV1 {
            end_epoch: Epoch(9),
            event,
            ..certified
        })
    );
    let Some(BlobInfo::V1(BlobInfoV1::Valid(row))) = replay.aggregate() else {
        panic!("a valid row of version 1, not {:?}", replay.aggregate());
    };
    assert_eq!(
        (row.count_deletable_total, row.count_deletable_certified),
        (1, 1)
    );
    assert_eq!(row.initial_certified_epoch, Some(Epoch(2)));

    replay.apply_next(EventKind::Object(
        Delete {
            was_certified: true,
        },
        blob(3, 9, true),
    ));
    assert_eq!(replay.object(), None);
    let Some(BlobInfo::V1(BlobInfoV1::Valid(row))) = replay.aggregate() else {
        panic!("a valid row of version 1, not {:?}", replay.aggregate());
    };
    assert_eq!(
        (row.count_deletable_total, row.count_deletable_certified),
        (0, 0)
    );
    assert_eq!(replay.tables.latest_handled_event_index(), Some(3));
}

#[test]
fn pooled_object_expires_with_its_pool() {
    let mut replay = Replay::new();
    replay.apply_next(EventKind::Pool(
        POOL,
        StoragePoolOperand::Create {
            start_epoch: Epoch(1),
            end_epoch: Epoch(3),
        },
    ));
    replay.apply_next(EventKind::Pool(
        POOL,
        StoragePoolOperand::Extend {
            end_epoch: Epoch(4),
        },
    ));
    let pool = StoragePoolInfoV1 {
        start_epoch: Epoch(1),
        end_epoch: Epoch(4),
    };
    assert_eq!(replay.pool(), Some(pool));

    replay.apply_next(EventKind::Object(Register, pooled(1)));
    let event = replay.apply_next(EventKind::Object(Certify, pooled(2)));
    let certified = PerObjectPooledBlobInfoV1 {
        blob_id: BLOB,
        registered_epoch: Epoch(1),
        certified_epoch: Some(Epoch(2)),
        storage_pool_id: POOL,
        event,
    };
    assert_eq!(replay.pooled(), Some(certified));

    let nothing = gc::phase_one(&replay.tables, Epoch(3), &|_| Ok(())).expect("garbage collection");
    assert_eq!(nothing, gc::Collected::default());
    let all = gc::phase_one(&replay.tables, Epoch(4), &|_| Ok(())).expect("garbage collection");
    let expected = gc::Collected {
        per_object_pooled_blob_info: 1,
        storage_pool_info: 1,
        ..gc::Collected::default()
    };
    assert_eq!(all, expected);
    assert_eq!((replay.pool(), replay.pooled()), (None, None));
    let Some(BlobInfo::V2(BlobInfoV2::Valid(row))) = replay.aggregate() else {
        panic!("a valid row of version 2, not {:?}", replay.aggregate());
    };
    assert_eq!(
        (row.count_pooled_refs_total, row.initial_certified_epoch),
        (0, None)
    );

    assert_eq!(gc::phase_two(&replay.tables).expect("phase 2"), 1);
    assert_eq!(replay.aggregate(), None);
}

#[test]
fn pooled_object_deletion_removes_its_row_and_keeps_the_pool() {
    let mut replay = Replay::new();
    replay.apply_next(EventKind::Pool(
        POOL,
        StoragePoolOperand::Create {
            start_epoch: Epoch(1),
            end_epoch: Epoch(3),
        },
    ));
    replay.apply_next(EventKind::Object(Register, pooled(1)));
    replay.apply_next(EventKind::Object(
        Delete {
            was_certified: false,
        },
        pooled(1),
    ));
    assert_eq!(replay.pooled(), None);
    assert!(replay.pool().is_some());
    let Some(BlobInfo::V2(BlobInfoV2::Valid(row))) = replay.aggregate() else {
        panic!("a valid row of version 2, not {:?}", replay.aggregate());
    };
    assert_eq!(row.count_pooled_refs_total, 0);
}

#[test]
fn garbage_collection_keeps_the_mark_of_an_expired_invalid_blob() {
    let mut replay = Replay::new();
    replay.apply_next(EventKind::Object(Register, blob(1, 2, false)));
    let object = replay.object();
    let event = replay.apply_next(EventKind::InvalidBlobId(BLOB, Epoch(1)));
    assert_eq!(replay.object(), object);
    let invalid = BlobInfo::V1(BlobInfoV1::Invalid {
        epoch: Epoch(1),
        event,
    });
    assert_eq!(replay.aggregate(), Some(invalid));

    let collected =
        gc::phase_one(&replay.tables, Epoch(2), &|_| Ok(())).expect("garbage collection");
    assert_eq!(collected.per_object_blob_info, 1);
    // The blob's data is deleted, and its row stays so that the blob is not fetched again.
    assert_eq!(gc::phase_two(&replay.tables).expect("phase 2"), 1);
    assert_eq!(replay.aggregate(), Some(invalid));
}

#[test]
fn epoch_change_event_is_not_recorded_as_the_latest_handled_event() {
    let mut replay = Replay::new();
    replay.apply_next(EventKind::EpochChangeStart(Epoch(2)));
    assert_eq!(replay.tables.latest_handled_event_index(), None);
    assert_eq!(
        dump(&replay.tables, ColumnFamily::LatestHandledEventIndex).len(),
        0
    );
}

#[test]
fn table_scan_error_names_the_row_whose_merge_operand_cannot_be_applied() {
    let mut replay = Replay::new();
    replay.apply_next(EventKind::Object(Certify, blob(1, 5, false)));
    let error = replay
        .tables
        .scan(ColumnFamily::PerObjectBlobInfo, |_, _| Ok(()));
    let failure = replay.tables.merge_failures().last().expect("a failure");
    let error = error.expect_err("a merge failure");
    assert_eq!(error.to_string(), format!("cannot merge row {failure}"));
    assert_eq!(failure.column_family, ColumnFamily::PerObjectBlobInfo);
    assert_eq!(failure.key, OBJECT.as_ref());
}
