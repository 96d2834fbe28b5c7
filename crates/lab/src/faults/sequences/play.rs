//! Carries out the steps of a random test sequence: runs restores and nodes on a database, and
//! damages its files.
//!
//! A step that runs a program can have a *mishap*, which is an injected fault. The mishap strikes
//! in a *phase*: a subset of the program's file operations, such as its syncs.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{FileExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use nix::errno::Errno;
use rocksdb::checkpoint::Checkpoint;
use snapshot_file::SnapshotReader;

use super::advice::replace_current;
use super::observe::{files_in, is_wal_file, open_copy, status};
use super::peers::Networks;
use super::rules::State;
use super::step::{Mishap, MishapKind, Phase, Restore, Step};
use crate::faults::node_writes::shrink;
use crate::faults::supervise::{Exit, Fault, Run, THIS_BINARY, TIME_LIMIT};
use crate::faults::worker::Worker;

const REPAIR_FLAGS: &str = "--replace-tables --allow-other-blobs";
const METADATA_CHANGES: &str = "store-metadata delete-metadata";

/// The initial state and the measurements that all sequences share.
pub(super) struct Setup {
    pub(super) first_state: State,
    pub(super) networks: Networks,
    /// The number of operations in each phase of a typical run.
    restore_operations: BTreeMap<Phase, usize>,
    node_operations: BTreeMap<Phase, usize>,
}

impl Setup {
    /// Prepares the input files, and counts the operations of a repair and of a node.
    pub(super) fn measure(worker: &Worker<'_>) -> Result<Self> {
        let count_operations =
            |program: &Path, arguments: &str| -> Result<BTreeMap<Phase, usize>> {
                let mut counts = BTreeMap::new();
                for phase in Phase::ALL {
                    reset(worker)?;
                    let (watched_path, classes) = phase.operations();
                    let run = worker.run_supervised(
                        program,
                        arguments,
                        watched_path,
                        classes,
                        None,
                        TIME_LIMIT,
                    )?;
                    ensure!(
                        run.exit == Exit::Code(0),
                        "{arguments}: {}",
                        run.exit_summary()
                    );
                    counts.insert(phase, run.operations.len());
                }
                Ok(counts)
            };

        shrink(&worker.fixtures.dir.join("db"))?;
        add_agreeing_snapshot(worker)?;
        add_lists(worker)?;
        let networks = Networks::publish(worker.fixtures)?;
        reset(worker)?;
        let first_state = State::observe(worker)?;
        ensure!(first_state.status.is_ok(), "{:?}", first_state.status);

        let repair = format!("{} {REPAIR_FLAGS} --keep-old", restore_command("b.bin"));
        Ok(Self {
            first_state,
            networks,
            restore_operations: count_operations(&worker.fixtures.blob_snapshot, &repair)?,
            node_operations: count_operations(THIS_BINARY.as_ref(), "node db store")?,
        })
    }
}

/// Adds a snapshot to the input database, and writes a reference file with its digest, so that
/// `status` succeeds.
fn add_agreeing_snapshot(worker: &Worker<'_>) -> Result<()> {
    let fixtures = &worker.fixtures.dir;
    let snapshot = fixtures.join("a.counted");
    let epoch = SnapshotReader::open(&snapshot)?.header().epoch();
    let snapshot_dir = fixtures.join("db").join(node_hook::DIRECTORY);
    fs::create_dir_all(&snapshot_dir)?;
    fs::copy(
        &snapshot,
        snapshot_dir.join(format!("snapshot_epoch_{epoch}.bin")),
    )?;

    let mut digest = Command::new(&worker.fixtures.blob_snapshot);
    let output = digest
        .args(["digest", "a.counted"])
        .current_dir(fixtures)
        .output()?;
    Ok(fs::write(fixtures.join("reference"), output.stdout)?)
}

/// Writes the list of invalid blobs for each snapshot. After a restore without its list, `status`
/// always fails, and so could not show whether it notices other faults.
fn add_lists(worker: &Worker<'_>) -> Result<()> {
    for (db, snapshot) in [("db", "a.bin"), ("b-db", "b.bin")] {
        let arguments = format!("invalid-blobs {db} --snapshot {snapshot} -o {snapshot}.list");
        let mut command = Command::new(&worker.fixtures.blob_snapshot);
        command.args(arguments.split(' '));
        crate::output(command.current_dir(&worker.fixtures.dir))?;
    }
    Ok(())
}

fn restore_command(snapshot: &str) -> String {
    format!("restore {snapshot} --invalid-blobs {snapshot}.list --db db")
}

/// Gives the worker a stopped node's database, two snapshots, and the inputs of `status`.
fn reset(worker: &Worker<'_>) -> Result<()> {
    let case = worker.case_dir();
    crate::remove(&case)?;
    fs::create_dir(&case)?;
    for name in [
        "db",
        "a.bin",
        "a.bin.list",
        "b.bin",
        "b.bin.list",
        "reference",
    ] {
        crate::copy(&worker.fixtures.dir.join(name), &case.join(name), |_| false)?;
    }

    crate::remove(&case.with_file_name("state"))?;
    let config = format!(
        "storage_path: {}\n",
        case.canonicalize()?.join("db").display()
    );
    Ok(fs::write(case.with_file_name("node.yaml"), config)?)
}

pub(super) struct Player<'a> {
    worker: &'a Worker<'a>,
    setup: &'a Setup,
    db: PathBuf,
}

impl<'a> Player<'a> {
    pub(super) fn new(worker: &'a Worker<'a>, setup: &'a Setup) -> Result<Self> {
        reset(worker)?;
        Ok(Self {
            worker,
            setup,
            db: worker.case_dir().join("db"),
        })
    }

    /// Carries out `step`. `state` describes the database before the step. Returns the result of
    /// the program if the step is a restore or a run of the node.
    pub(super) fn play(&self, step: &Step, state: &State) -> Result<Option<Run>> {
        match *step {
            Step::Restore(restore) => return self.restore(restore, state).map(Some),
            Step::Node { flushes, mishap } => return self.run_node(flushes, mishap).map(Some),
            Step::Copy => self.replace_with_copy()?,
            Step::Backup { is_read_only } => self.restore_backup(is_read_only, state)?,
            Step::CorruptWal => self.corrupt_newest_wal()?,
            Step::CorruptOlderWal {
                flush,
                is_truncated,
            } => {
                self.corrupt_older_wal(flush, is_truncated, state)?;
            }
            Step::DamageTable {
                choice,
                is_truncated,
            } => self.damage_table(choice, is_truncated)?,
            Step::LoseCurrent { is_emptied } => {
                let new_text = if is_emptied { Some("") } else { None };
                replace_current(&self.db, new_text)?;
            }
            Step::Lose { tried_rocksdb } => self.lose_database(tried_rocksdb)?,
        }
        Ok(None)
    }

    fn restore(&self, restore: Restore, state: &State) -> Result<Run> {
        let mut arguments = restore_command(restore.snapshot);
        if state.has_database() {
            arguments += &format!(" {REPAIR_FLAGS}");
            if restore.keeps_old {
                arguments += " --keep-old";
            }
            if state.has_corrupt_wal {
                arguments += " --wal-recovery point-in-time";
            }
        }
        if restore.is_dry_run {
            arguments += " --dry-run";
        }

        let program = &self.worker.fixtures.blob_snapshot;
        let operations = &self.setup.restore_operations;
        self.run_with_mishap(program, &arguments, restore.mishap, operations)
    }

    fn run_node(&self, flushes: bool, mishap: Option<Mishap>) -> Result<Run> {
        const PAGE: u64 = 4096;

        let arguments = if flushes {
            "node db store flush"
        } else {
            "node db store"
        };
        let run = self.run_with_mishap(
            THIS_BINARY.as_ref(),
            arguments,
            mishap,
            &self.setup.node_operations,
        )?;

        // The injected fault stops a write at half of its bytes. A real kill stops it at the end of
        // a page, so round the log's length down.
        let is_torn = mishap.is_some_and(|mishap| mishap.kind == MishapKind::TornWrite);
        if is_torn
            && let Some(write) = &run.faulted_operation
            && is_wal_file(&write.path)
        {
            let log = File::options().write(true).open(&write.path)?;
            log.set_len(log.metadata()?.len() / PAGE * PAGE)?;
        }
        Ok(run)
    }

    fn run_with_mishap(
        &self,
        program: &Path,
        arguments: &str,
        mishap: Option<Mishap>,
        operations: &BTreeMap<Phase, usize>,
    ) -> Result<Run> {
        let Some(mishap) = mishap else {
            return self.worker.run(program, arguments);
        };
        let fault = match mishap.kind {
            MishapKind::Kill => Fault::Kill,
            MishapKind::TornWrite => Fault::Torn,
            MishapKind::Terminate => Fault::Terminate,
            MishapKind::IoError => Fault::Error(Errno::EIO),
            MishapKind::FullDisk => Fault::Error(Errno::ENOSPC),
        };
        // Operations are numbered from 1, and `progress` is in thousandths of the phase.
        let at = 1 + operations[&mishap.phase] * mishap.progress / 1000;
        let (watched_path, classes) = mishap.phase.operations();
        self.worker.run_supervised(
            program,
            arguments,
            watched_path,
            classes,
            Some((at, fault)),
            TIME_LIMIT,
        )
    }

    fn replace_with_copy(&self) -> Result<()> {
        let copy = self.db.with_file_name("copy");
        crate::copy(&self.db, &copy, |_| false)?;
        crate::remove(&self.db)?;
        Ok(fs::rename(copy, &self.db)?)
    }

    /// Replaces the database's files with a backup, for which a checkpoint stands in. The
    /// subdirectories of the database stay.
    fn restore_backup(&self, is_read_only: bool, state: &State) -> Result<()> {
        if !state.node_starts() {
            return Ok(());
        }
        let backup = self.db.with_file_name("backup");
        let node = open_copy(self.worker)?;
        Checkpoint::new(&**node.database())?.create_checkpoint(&backup)?;
        drop(node);

        for file in files_in(&self.db)? {
            fs::remove_file(file)?;
        }
        for file in files_in(&backup)? {
            let restored = self.db.join(file.strip_prefix(&backup)?);
            fs::copy(&file, &restored)?;
            if is_read_only {
                fs::set_permissions(restored, Permissions::from_mode(0o444))?;
            }
        }
        Ok(crate::remove(&backup)?)
    }

    fn corrupt_older_wal(&self, flush: &str, is_truncated: bool, state: &State) -> Result<()> {
        if !state.node_starts() {
            return Ok(());
        }

        // The flush starts a second log. The node changes slivers and metadata in both logs, so
        // that writes in the newer log depend on writes that the damage destroys.
        let arguments = format!("node db store store-metadata {flush} store {METADATA_CHANGES}");
        self.worker.run(THIS_BINARY.as_ref(), &arguments)?;

        // Let `status` save its state now, to test that the state does not hide the damage.
        let _ = status(self.worker)?;
        match logs_with_records(&self.db)?.first() {
            Some(oldest) if is_truncated => truncate_log(oldest),
            Some(oldest) => corrupt_log(oldest),
            None => Ok(()),
        }
    }

    fn corrupt_newest_wal(&self) -> Result<()> {
        match logs_with_records(&self.db)?.last() {
            Some(newest) => corrupt_log(newest),
            None => Ok(()),
        }
    }

    fn damage_table(&self, choice: usize, is_truncated: bool) -> Result<()> {
        let mut tables = files_in(&self.db)?;
        tables.retain(|file| file.extension().is_some_and(|extension| extension == "sst"));
        if tables.is_empty() {
            return Ok(());
        }

        // Do not truncate the file in place: it may be read-only, or have a hard link in `db.old`,
        // the copy that `--keep-old` saves.
        let table = &tables[choice % tables.len()];
        let bytes = fs::read(table)?;
        fs::remove_file(table)?;
        if is_truncated {
            fs::write(table, &bytes[..bytes.len() / 2])?;
        }
        Ok(())
    }

    /// Deletes the database's files, like an operator who has no room to move them aside.
    /// `tried_rocksdb` adds the directory `lost`, which RocksDB's own repair leaves behind.
    fn lose_database(&self, tried_rocksdb: bool) -> Result<()> {
        if tried_rocksdb {
            // The high number imitates the manifest of a database that has run for a long time.
            fs::create_dir_all(self.db.join("lost"))?;
            fs::write(self.db.join("lost/MANIFEST-900000"), "corrupt")?;
        }
        for file in files_in(&self.db)? {
            fs::remove_file(file)?;
        }
        Ok(())
    }
}

/// The WAL files of `db` that are not empty, oldest first.
pub(super) fn logs_with_records(db: &Path) -> Result<Vec<PathBuf>> {
    let mut logs = Vec::new();
    for file in files_in(db)? {
        if is_wal_file(&file) && fs::metadata(&file)?.len() > 0 {
            logs.push(file);
        }
    }
    Ok(logs)
}

/// Overwrites some bytes in the middle of a log.
pub(super) fn corrupt_log(path: &Path) -> Result<()> {
    let log = File::options().write(true).open(path)?;
    let middle = log.metadata()?.len() / 2;
    Ok(log.write_all_at(b"XXXX", middle)?)
}

/// Truncates a log inside a record near its middle.
fn truncate_log(path: &Path) -> Result<()> {
    let log = File::options().write(true).open(path)?;
    let middle = log.metadata()?.len() / 2;
    // The exact middle may be the end of a record.
    Ok(log.set_len(middle + 100)?)
}
