//! Asks RocksDB and the program about a database, without changing it.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

use anyhow::{Context as _, Result, ensure};
use node_tables::NodeStatus;
use rocksdb::IteratorMode;
use snapshot_store::Db;

use crate::faults::interleave::claims_metadata;
use crate::faults::worker::Worker;
use crate::node::families::{METADATA, Tuning, db_options};
use crate::node::shards::ShardStatus;
use crate::node::tables::Tables;

/// The result of running a program on the directory, or its error message.
pub(super) type Outcome<T> = Result<T, String>;

pub(super) fn is_log(path: &Path) -> bool {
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

/// Starts a node on a copy of the database, because a start changes the files.
pub(super) fn open_copy(worker: &Worker<'_>) -> Result<Tables> {
    Tables::open(&copy_without(worker, |_| false)?, Tuning::uncompacted())
}

fn copy_without(worker: &Worker<'_>, is_left_out: impl Fn(&Path) -> bool) -> Result<PathBuf> {
    let db = worker.case().join("db");
    ensure!(db.join("CURRENT").exists(), "there is no database");
    // Root could open the file anyway.
    if let Ok(lock) = fs::metadata(db.join("LOCK")) {
        let mode = lock.permissions().mode() & 0o777;
        ensure!(mode & 0o600 == 0o600, "LOCK has the mode {mode:o}");
    }

    let copy = worker.case().with_file_name("node");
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
    ask(worker, "check db --files")
}

/// Runs `status`, whose state lasts for the whole sequence.
pub(super) fn status(worker: &Worker<'_>) -> Result<Outcome<()>> {
    let line = "status --config ../node.yaml --reference reference --state ../state --n-shards 10";
    ask(worker, line)
}

/// Runs the program with the arguments in `line`.
pub(super) fn ask(worker: &Worker<'_>, line: &str) -> Result<Outcome<()>> {
    let mut command = Command::new(&worker.fixtures.blob_snapshot);
    command.args(line.split(' '));
    let output = command.current_dir(worker.case()).output()?;
    if output.status.success() {
        return Ok(Ok(()));
    }
    let printed = [output.stdout, output.stderr].concat();
    Ok(Err(String::from_utf8_lossy(&printed).trim().to_owned()))
}

pub(super) fn start_node(worker: &Worker<'_>) -> Outcome<BTreeSet<u64>> {
    open_copy(worker)
        .and_then(|node| read_slivers(&node))
        .map_err(|error| format!("{error:#}"))
}

/// The slivers that a repair must keep. RocksDB opens a copy without the logs for which
/// `is_damaged` holds, and so finds the slivers in the SST and blob files, and in the intact logs.
pub(super) fn intact_slivers(
    worker: &Worker<'_>,
    is_damaged: impl Fn(&Path) -> bool,
) -> Result<BTreeSet<u64>> {
    // RocksDB cannot flush the tables that a repair replaces if their operands have a gap.
    let copy = copy_without(worker, is_damaged)?;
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

/// Describes what would keep a node that has lost writes from fetching their data again.
pub(super) fn find_false_claim(worker: &Worker<'_>) -> Result<Option<String>> {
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
    for blob_id in node.blobs(claims_metadata)? {
        if node.get(METADATA, blob_id.as_ref())?.is_none() {
            return Ok(Some(format!("the metadata of {blob_id} counts as stored")));
        }
    }
    Ok(None)
}

fn read_slivers(node: &Tables) -> Result<BTreeSet<u64>> {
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
