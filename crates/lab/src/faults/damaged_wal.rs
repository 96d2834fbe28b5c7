//! Builds a test database whose WAL consists of two log files, with a corrupt record in the older
//! log. A repair must truncate that log at the corrupt record, and keep the newer log.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use node_tables::ColumnFamily;

use super::node_writes::{shrink, store_new_metadata, store_slivers};
use crate::node::families::{Contents, OTHERS, Tuning, contents, of_shard};
use crate::node::tables::Tables;

/// The name of the database's directory among the fixtures.
pub(crate) const FIXTURE: &str = "damaged";

/// The expected state of the fixture after a repair.
pub(crate) struct DamagedWal {
    /// The path of the corrupt log, relative to the directory in which the repair runs.
    pub(crate) log: PathBuf,
    /// Its contents up to the corrupt record.
    pub(crate) intact_part: Vec<u8>,
    /// The column families that a repair does not replace, as RocksDB reads them once the log is
    /// truncated.
    pub(crate) other_families: Contents,
}

impl DamagedWal {
    /// Builds the fixture in `dir` from a copy of the database `dir/db`.
    pub(crate) fn make(dir: &Path) -> Result<Self> {
        let db = dir.join(FIXTURE);
        crate::copy(&dir.join("db"), &db, |_| false)?;
        shrink(&db)?;
        let mut node = Tables::open(&db, Tuning::uncompacted())?;
        let store = |node: &mut Tables| store_new_metadata(node).and_then(|()| store_slivers(node));

        // Write twice to the older log, and once to the newer log. The flush starts the newer log,
        // but the column families that it omits still need the older log.
        store(&mut node)?;
        let log = newest_log(&db)?;
        let intact_part = fs::read(&log)?;
        store(&mut node)?;
        let [primary_slivers, ..] = of_shard(0);
        node.flush([&primary_slivers, ColumnFamily::AggregateBlobInfo.name()])?;
        store(&mut node)?;
        drop(node);
        ensure!(newest_log(&db)? != log, "the flush began no log");

        // Truncate the log temporarily, to read the rows that a repair must leave.
        let complete = fs::read(&log)?;
        fs::write(&log, &intact_part)?;
        let other_families = contents(&db, &OTHERS)?;

        // Corrupt the first record after the intact part. A record starts with its checksum.
        fs::write(&log, complete)?;
        let checksum_offset = intact_part.len() as u64;
        let file = File::options().write(true).open(&log)?;
        file.write_all_at(b"XXXX", checksum_offset)?;
        ensure!(
            contents(&db, &OTHERS).is_err(),
            "RocksDB accepts the damage"
        );

        Ok(Self {
            log: Path::new("db").join(log.strip_prefix(&db)?),
            intact_part,
            other_families,
        })
    }
}

fn newest_log(db: &Path) -> Result<PathBuf> {
    let mut logs = Vec::new();
    for entry in fs::read_dir(db)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            logs.push(path);
        }
    }
    logs.into_iter().max().context("the node has no log")
}
