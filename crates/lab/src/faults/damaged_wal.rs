//! The input of a repair that must cut a corrupt older log, and keep the log after it.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use node_tables::ColumnFamily;

use super::node_writes::{shrink, store_new_metadata, store_slivers};
use crate::node::families::{Contents, OTHERS, Tuning, contents, of_shard};
use crate::node::tables::Tables;

/// The name of the fixture.
pub(crate) const FIXTURE: &str = "damaged";

/// The expected state of the fixture after a repair.
pub(crate) struct DamagedWal {
    /// The corrupt log, below the directory of a case.
    pub(crate) log: PathBuf,
    /// Its contents up to the corrupt record.
    pub(crate) intact_part: Vec<u8>,
    /// The column families that a repair keeps, as RocksDB reads them from that part and the rest.
    pub(crate) others: Contents,
}

impl DamagedWal {
    /// Builds the fixture in `dir` from the node's database `db` there.
    pub(crate) fn make(dir: &Path) -> Result<Self> {
        let db = dir.join(FIXTURE);
        crate::copy(&dir.join("db"), &db, |_| false)?;
        shrink(&db)?;
        let mut node = Tables::open(&db, Tuning::uncompacted())?;
        let store = |node: &mut Tables| store_new_metadata(node).and_then(|()| store_slivers(node));

        store(&mut node)?;
        let log = newest_log(&db)?;
        let intact_part = fs::read(&log)?;
        store(&mut node)?;
        node.flush([&of_shard(0)[0], ColumnFamily::AggregateBlobInfo.name()])?;
        store(&mut node)?;
        drop(node);
        ensure!(newest_log(&db)? != log, "the flush began no log");

        let complete = fs::read(&log)?;
        fs::write(&log, &intact_part)?;
        let others = contents(&db, &OTHERS)?;

        fs::write(&log, complete)?;
        let checksum_of_next_record = intact_part.len() as u64;
        let file = File::options().write(true).open(&log)?;
        file.write_all_at(b"XXXX", checksum_of_next_record)?;
        ensure!(
            contents(&db, &OTHERS).is_err(),
            "RocksDB accepts the damage"
        );

        Ok(Self {
            log: Path::new("db").join(log.strip_prefix(&db)?),
            intact_part,
            others,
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
