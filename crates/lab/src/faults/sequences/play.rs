//! Carries out the steps of a sequence in a worker's directory.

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
use super::observe::{files_in, is_log, open_copy, status};
use super::rules::State;
use super::step::{Mishap, MishapKind, Phase, Restore, Step};
use crate::faults::node_writes::shrink;
use crate::faults::supervise::{Exit, Fault, ITSELF, Run, TIME_LIMIT};
use crate::faults::worker::Worker;

const REPAIR: &str = "--replace-tables --allow-other-blobs";
const METADATA_CHANGES: &str = "store-metadata delete-metadata";

/// The initial state and the measurements that all sequences share.
pub(super) struct Setting {
    pub(super) first_state: State,
    /// The number of operations in each phase of a typical run.
    restore_operations: BTreeMap<Phase, usize>,
    node_operations: BTreeMap<Phase, usize>,
}

impl Setting {
    pub(super) fn measure(worker: &Worker<'_>) -> Result<Self> {
        let count = |program: &Path, line: &str| -> Result<BTreeMap<Phase, usize>> {
            let mut counts = BTreeMap::new();
            for phase in Phase::ALL {
                reset(worker)?;
                let (place, classes) = phase.operations();
                let ran = worker.supervised(program, line, place, classes, None, TIME_LIMIT)?;
                ensure!(ran.ended == Exit::Code(0), "{line}: {}", ran.last_line());
                counts.insert(phase, ran.operations.len());
            }
            Ok(counts)
        };

        shrink(&worker.fixtures.dir.join("db"))?;
        add_agreeing_snapshot(worker)?;
        reset(worker)?;
        let first_state = State::observe(worker)?;
        ensure!(first_state.status.is_ok(), "{:?}", first_state.status);

        let repair = format!("restore b.bin --db db {REPAIR} --keep-old");
        Ok(Self {
            first_state,
            restore_operations: count(&worker.fixtures.blob_snapshot, &repair)?,
            node_operations: count(ITSELF.as_ref(), "node db store")?,
        })
    }
}

/// Gives the node of the fixtures a snapshot, and a reference with which `status` succeeds.
fn add_agreeing_snapshot(worker: &Worker<'_>) -> Result<()> {
    let fixtures = &worker.fixtures.dir;
    let snapshot = fixtures.join("a.counted");
    let epoch = SnapshotReader::open(&snapshot)?.header().epoch();
    let own = fixtures.join("db").join(node_hook::DIRECTORY);
    fs::create_dir_all(&own)?;
    fs::copy(&snapshot, own.join(format!("snapshot_epoch_{epoch}.bin")))?;

    let mut digest = Command::new(&worker.fixtures.blob_snapshot);
    let output = digest
        .args(["digest", "a.counted"])
        .current_dir(fixtures)
        .output()?;
    Ok(fs::write(fixtures.join("reference"), output.stdout)?)
}

/// Gives the worker a stopped node's database, two snapshots, and the inputs of `status`.
fn reset(worker: &Worker<'_>) -> Result<()> {
    let case = worker.case();
    crate::remove(&case)?;
    fs::create_dir(&case)?;
    for name in ["db", "a.bin", "b.bin", "reference"] {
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
    setting: &'a Setting,
    db: PathBuf,
}

impl<'a> Player<'a> {
    pub(super) fn new(worker: &'a Worker<'a>, setting: &'a Setting) -> Result<Self> {
        reset(worker)?;
        Ok(Self {
            worker,
            setting,
            db: worker.case().join("db"),
        })
    }

    /// Carries out `step` on the directory, which is in the `state`. Returns the run of its
    /// program, if it has one.
    pub(super) fn play(&self, step: &Step, state: &State) -> Result<Option<Run>> {
        match *step {
            Step::Restore(restore) => return self.restore(restore, state).map(Some),
            Step::Node { flushes, mishap } => return self.node(flushes, mishap).map(Some),
            Step::Copy => self.copy()?,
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
                replace_current(&self.db, is_emptied.then_some(""))?;
            }
            Step::Lose { tried_rocksdb } => self.lose(tried_rocksdb)?,
        }
        Ok(None)
    }

    fn restore(&self, restore: Restore, state: &State) -> Result<Run> {
        let mut line = format!("restore {} --db db", restore.snapshot);
        if state.has_database() {
            line += &format!(" {REPAIR}");
            if restore.keeps_old {
                line += " --keep-old";
            }
            if state.has_corrupt_wal {
                line += " --wal-recovery point-in-time";
            }
        }
        if restore.is_dry_run {
            line += " --dry-run";
        }

        let program = &self.worker.fixtures.blob_snapshot;
        let operations = &self.setting.restore_operations;
        self.run(program, &line, restore.mishap, operations)
    }

    fn node(&self, flushes: bool, mishap: Option<Mishap>) -> Result<Run> {
        const PAGE: u64 = 4096;

        let line = if flushes {
            "node db store flush"
        } else {
            "node db store"
        };
        let ran = self.run(ITSELF.as_ref(), line, mishap, &self.setting.node_operations)?;

        // The supervisor tears a write in the middle, but the kernel ends it after a whole page.
        let is_torn = mishap.is_some_and(|mishap| mishap.kind == MishapKind::TornWrite);
        if is_torn && let Some(hit) = ran.hit.as_ref().filter(|hit| is_log(&hit.path)) {
            let log = File::options().write(true).open(&hit.path)?;
            log.set_len(log.metadata()?.len() / PAGE * PAGE)?;
        }
        Ok(ran)
    }

    fn run(
        &self,
        program: &Path,
        line: &str,
        mishap: Option<Mishap>,
        operations: &BTreeMap<Phase, usize>,
    ) -> Result<Run> {
        let Some(mishap) = mishap else {
            return self.worker.run(program, line);
        };
        let fault = match mishap.kind {
            MishapKind::Kill => Fault::Kill,
            MishapKind::TornWrite => Fault::Torn,
            MishapKind::Terminate => Fault::Terminate,
            MishapKind::IoError => Fault::Error(Errno::EIO),
            MishapKind::FullDisk => Fault::Error(Errno::ENOSPC),
        };
        let at = 1 + operations[&mishap.phase] * mishap.progress / 1000;
        let (place, classes) = mishap.phase.operations();
        self.worker
            .supervised(program, line, place, classes, Some((at, fault)), TIME_LIMIT)
    }

    fn copy(&self) -> Result<()> {
        let copy = self.db.with_file_name("copy");
        crate::copy(&self.db, &copy, |_| false)?;
        crate::remove(&self.db)?;
        Ok(fs::rename(copy, &self.db)?)
    }

    /// A backup has the files of a checkpoint. Restoring it leaves the directories in place.
    fn restore_backup(&self, is_read_only: bool, state: &State) -> Result<()> {
        if state.slivers.is_err() {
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
        if state.slivers.is_err() {
            return Ok(());
        }
        // Both logs change slivers and metadata, so that writes after the damage depend on lost
        // ones.
        let line = format!("node db store store-metadata {flush} store {METADATA_CHANGES}");
        self.worker.run(ITSELF.as_ref(), &line)?;
        // A result that `status` has kept from before the damage must not hide it.
        let _ = status(self.worker)?;
        match self.logs_with_records()?.first() {
            Some(oldest) => corrupt_log(oldest, is_truncated),
            None => Ok(()),
        }
    }

    fn corrupt_newest_wal(&self) -> Result<()> {
        match self.logs_with_records()?.last() {
            Some(newest) => corrupt_log(newest, false),
            None => Ok(()),
        }
    }

    fn logs_with_records(&self) -> Result<Vec<PathBuf>> {
        let mut logs = Vec::new();
        for file in files_in(&self.db)? {
            if is_log(&file) && fs::metadata(&file)?.len() > 0 {
                logs.push(file);
            }
        }
        Ok(logs)
    }

    fn damage_table(&self, choice: usize, is_truncated: bool) -> Result<()> {
        let mut tables = files_in(&self.db)?;
        tables.retain(|file| file.extension().is_some_and(|extension| extension == "sst"));
        if tables.is_empty() {
            return Ok(());
        }

        // The file may be read-only, or have a link in `db.old`.
        let table = &tables[choice % tables.len()];
        let bytes = fs::read(table)?;
        fs::remove_file(table)?;
        if is_truncated {
            fs::write(table, &bytes[..bytes.len() / 2])?;
        }
        Ok(())
    }

    /// The files are deleted at once, as by an operator whose disk cannot hold both databases.
    fn lose(&self, tried_rocksdb: bool) -> Result<()> {
        if tried_rocksdb {
            // The database was old, so its manifest had a high number.
            fs::create_dir_all(self.db.join("lost"))?;
            fs::write(self.db.join("lost/MANIFEST-900000"), "corrupt")?;
        }
        for file in files_in(&self.db)? {
            fs::remove_file(file)?;
        }
        Ok(())
    }
}

/// Overwrites some bytes in the middle of a log, or ends it there.
fn corrupt_log(path: &Path, is_truncated: bool) -> Result<()> {
    let log = File::options().write(true).open(path)?;
    let middle = log.metadata()?.len() / 2;
    if is_truncated {
        // The exact middle may be the end of a record.
        return Ok(log.set_len(middle + 100)?);
    }
    Ok(log.write_all_at(b"XXXX", middle)?)
}
