//! Detects an `aggregate_blob_info` that was dropped, and that a start of the node has created
//! again. Such a node serves none of its older blobs, although its snapshots are right.

use rocksdb::IteratorMode;
use snapshot_format::{BlobId, CommonFields, Epoch, Table};

use super::blobs::AGGREGATE;
use crate::database::Database;
use crate::rocks::Db;

/// Keys are hashes, so the first objects are as good as any.
const SAMPLE_SIZE: usize = 100;

/// Whether `aggregate_blob_info` lacks the blobs of most objects that outlive the garbage
/// collection of the epoch `collected`. A node writes an object and its blob's row in one batch.
/// A table or row that cannot be read does not count as missing.
pub(super) fn lacks_aggregate_rows(db: &Db, collected: Option<Epoch>) -> bool {
    let table = Table::PerObjectBlobInfo;
    let (Some(objects), Some(aggregate)) = (db.cf_handle(table.name()), db.cf_handle(AGGREGATE))
    else {
        return false;
    };

    let blob_ids: Vec<_> = db
        .iterator_cf(objects, IteratorMode::Start)
        .map_while(Result::ok)
        .take(SAMPLE_SIZE)
        .filter_map(|(_, row)| CommonFields::read(table.into(), &row).ok())
        .filter(|object| object.deleted != Some(true) && object.end_epoch > collected)
        .filter_map(|object| object.blob_id)
        .collect();

    let lacks_row =
        |blob_id: &&BlobId| matches!(db.get_cf(aggregate, blob_id.as_bytes()), Ok(None));
    2 * blob_ids.iter().filter(lacks_row).count() > blob_ids.len()
}

impl Database {
    /// Whether `aggregate_blob_info` lacks the blobs of most objects. Both tables and the node's
    /// state must be open.
    #[doc(hidden)]
    #[must_use]
    pub fn lacks_aggregate_rows(&self) -> bool {
        let collected = self.node_state().collection_epoch();
        collected.is_ok_and(|collected| lacks_aggregate_rows(&self.db, collected))
    }
}
