//! Reads the rows that a restore has written, without the program that is being tested.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, ensure};
use node_tables::{BlobInfo, ColumnFamily};
use rocksdb::IteratorMode;
use snapshot_store::Db;

use crate::faults::node_writes::has_metadata_flag;
use crate::faults::worker::Worker;
use crate::node::families::{METADATA, OTHERS, db_options};

/// The rows of the tables and of the node's state, by column family and key. Unlike a snapshot's
/// digest, they include `aggregate_blob_info`, the event cursor and the node's status.
#[derive(Default, PartialEq, Eq)]
pub(super) struct ReplacedRows(BTreeMap<(String, Vec<u8>), Vec<u8>>);

impl ReplacedRows {
    /// Reads the database `db`. Fails if a flag `is_metadata_stored` claims missing metadata.
    pub(super) fn read(worker: &Worker<'_>) -> Result<Self> {
        let path = worker.case_dir().join("db");
        let names = Db::list_cf(&db_options(), &path)?;
        let fail_if_wal_exists = false;
        let db = Db::open_cf_for_read_only(&db_options(), &path, &names, fail_if_wal_exists)?;
        let family = |name: &str| db.cf_handle(name).context("a column family is missing");

        let mut rows = BTreeMap::new();
        for name in names.iter().filter(|name| !OTHERS.contains(&name.as_str())) {
            let is_aggregate = name == ColumnFamily::AggregateBlobInfo.name();
            for row in db.iterator_cf(family(name)?, IteratorMode::Start) {
                let (key, value) = row?;
                if is_aggregate && has_metadata_flag(&BlobInfo::decode(&value)?) {
                    let metadata = db.get_cf(family(METADATA)?, &key)?;
                    ensure!(metadata.is_some(), "the node claims metadata that it lacks");
                }
                rows.insert((name.clone(), key.into_vec()), value.into_vec());
            }
        }
        Ok(Self(rows))
    }
}
