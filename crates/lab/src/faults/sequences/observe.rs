//! Examines a test database between the steps of a random sequence, without changing it: whether a
//! node starts on it, which slivers it has, and what `blob-snapshot` reports about it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use anyhow::{Context as _, Result, ensure};
use node_tables::NodeStatus;
use rocksdb::IteratorMode;
use snapshot_format::{BlobId, Epoch};
use snapshot_store::Db;

use crate::faults::node_writes::has_metadata_flag;
use crate::faults::worker::Worker;
use crate::node::families::{METADATA, Tuning, db_options};
use crate::node::shards::ShardStatus;
use crate::node::tables::Tables;

/// The result of a node or command under test, or its error message. In `Result<Outcome<T>>`, the
/// outer error means that the test itself could not run.
pub(super) type Outcome<T> = Result<T, String>;

pub(super) fn is_wal_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "log")
}

/// The files in `dir` without its directories, in the order of their names.
pub(super) fn files_in(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            files.push(entry.path());
        }
    }
    files.sort();
    Ok(files)
}

/// Opens the database as a node does. That changes files, so this function opens a copy.
pub(super) fn open_copy(worker: &Worker<'_>) -> Result<Tables> {
    Tables::open(&copy_without(worker, |_| false)?, Tuning::uncompacted())
}

fn copy_without(worker: &Worker<'_>, is_left_out: impl Fn(&Path) -> bool) -> Result<PathBuf> {
    let db = worker.case_dir().join("db");
    ensure!(db.join("CURRENT").exists(), "there is no database");
    // A node must be able to read and write `LOCK`. Check the mode explicitly, because a test that
    // runs as root could open the file regardless.
    if let Ok(lock) = fs::metadata(db.join("LOCK")) {
        let mode = lock.permissions().mode() & 0o777;
        ensure!(mode & 0o600 == 0o600, "LOCK has the mode {mode:o}");
    }

    let copy = worker.case_dir().with_file_name("node");
    crate::remove(&copy)?;
    fs::create_dir(&copy)?;
    for file in files_in(&db)? {
        if !is_left_out(&file) {
            fs::copy(&file, copy.join(file.strip_prefix(&db)?))?;
        }
    }
    Ok(copy)
}

pub(super) fn check_files(worker: &Worker<'_>) -> Result<Outcome<()>> {
    run_blob_snapshot(worker, "check db --files")
}

/// Runs `status`, with one state directory for all steps of the sequence.
pub(super) fn status(worker: &Worker<'_>) -> Result<Outcome<()>> {
    let arguments =
        "status --config ../node.yaml --reference reference --state ../state --n-shards 10";
    run_blob_snapshot(worker, arguments)
}

/// Runs `blob-snapshot`. Spaces separate the `arguments`.
pub(super) fn run_blob_snapshot(worker: &Worker<'_>, arguments: &str) -> Result<Outcome<()>> {
    let mut command = Command::new(&worker.fixtures.blob_snapshot);
    command.args(arguments.split(' '));
    let output = command.current_dir(worker.case_dir()).output()?;
    if output.status.success() {
        return Ok(Ok(()));
    }
    let printed = [output.stdout, output.stderr].concat();
    Ok(Err(String::from_utf8_lossy(&printed).trim().to_owned()))
}

/// Starts a node on a copy of the database. Returns a hash of each of its slivers, and the state of
/// its metadata. Only the latter needs readable blob info tables.
pub(super) fn start_node(worker: &Worker<'_>) -> (Outcome<BTreeSet<u64>>, Outcome<Metadata>) {
    let describe = |error: anyhow::Error| format!("{error:#}");
    match open_copy(worker).map_err(describe) {
        Ok(node) => (
            read_slivers(&node).map_err(describe),
            Metadata::read(worker, &node).map_err(describe),
        ),
        Err(cause) => (Err(cause.clone()), Err(cause)),
    }
}

/// The hashes of the slivers that a repair must keep: all slivers that RocksDB finds without the
/// WAL files for which `is_damaged` holds.
pub(super) fn intact_slivers(
    worker: &Worker<'_>,
    is_damaged: impl Fn(&Path) -> bool,
) -> Result<BTreeSet<u64>> {
    let copy = copy_without(worker, is_damaged)?;

    // Open only the slivers, read-only. Without the damaged log, the blob info tables may lack some
    // merge operands, and RocksDB could not flush those tables.
    let options = db_options();
    let mut names = Db::list_cf(&options, &copy)?;
    names.retain(|name| name.ends_with("-slivers"));
    let db = Db::open_cf_for_read_only(&options, &copy, &names, false)?;

    let mut slivers = BTreeSet::new();
    for name in &names {
        let family = db.cf_handle(name).context("a column family is missing")?;
        for row in db.iterator_cf(family, IteratorMode::Start) {
            slivers.insert(hash_of_sliver(name, &row?));
        }
    }
    Ok(slivers)
}

/// Checks that a node that has lost writes will fetch their data again. The node must be in
/// recovery, treat each shard as new, and flag only existing metadata as stored. Describes the
/// first condition that does not hold.
pub(super) fn find_obstacle_to_recovery(worker: &Worker<'_>) -> Result<Option<String>> {
    let node = open_copy(worker)?;
    let status = node.status()?;
    if status != NodeStatus::RecoveryCatchUp {
        return Ok(Some(format!("the node is {status:?}")));
    }
    for &shard in &node.shards {
        if !node.has_shard_status(shard, ShardStatus::New)? {
            return Ok(Some(format!("shard {shard} counts as filled")));
        }
    }
    Ok(Metadata::read(worker, &node)?.wrong_flag)
}

/// The result of comparing a node's `aggregate_blob_info` with its column family `metadata`.
#[derive(Clone, Default)]
pub(super) struct Metadata {
    /// Describes the first blob whose flag `is_metadata_stored` is wrong.
    pub(super) wrong_flag: Option<String>,
    /// The certified blobs that have no metadata.
    missing: BTreeSet<BlobId>,
}

impl Metadata {
    pub(super) fn read(worker: &Worker<'_>, node: &Tables) -> Result<Self> {
        // This is the latest epoch of the fixtures. Garbage collection has removed the objects
        // that expire at a later boundary, if the node has passed one.
        let epoch = Epoch(worker.fixtures.restored_epoch);

        let mut found = Self::default();
        node.aggregates(|blob_id, row| {
            // The row of an invalid blob has no flag.
            if row.is_invalid() {
                return Ok(());
            }
            let is_stored = node.get(METADATA, blob_id.as_ref())?.is_some();
            if has_metadata_flag(&row) != is_stored && found.wrong_flag.is_none() {
                let claim = if is_stored { "missing" } else { "stored" };
                found.wrong_flag = Some(format!("the metadata of {blob_id} counts as {claim}"));
            }
            if !is_stored && row.is_certified_at(epoch) {
                found.missing.insert(blob_id);
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Describes a certified blob without metadata that is not among the `shown` blobs.
    pub(super) fn find_hidden_loss(&self, shown: &BTreeSet<BlobId>) -> Option<String> {
        let blob_id = self.missing.difference(shown).next()?;
        Some(format!(
            "no command has shown that {blob_id} lacks its metadata"
        ))
    }
}

pub(super) fn read_slivers(node: &Tables) -> Result<BTreeSet<u64>> {
    let mut slivers = BTreeSet::new();
    for name in node.families() {
        if !name.ends_with("-slivers") {
            continue;
        }
        let family = node.family(&name)?;
        for row in node.database().iterator_cf(&family, IteratorMode::Start) {
            slivers.insert(hash_of_sliver(&name, &row?));
        }
    }
    Ok(slivers)
}

fn hash_of_sliver(family: &str, row: &(Box<[u8]>, Box<[u8]>)) -> u64 {
    let mut hasher = DefaultHasher::new();
    (family, row).hash(&mut hasher);
    hasher.finish()
}
