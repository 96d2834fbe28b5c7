//! The benchmark steps that measure one operation on a snapshot: creating, verifying, encoding,
//! restoring or fetching it.
//!
//! Each step returns rows of the table of results. A row can have a `target`, and a harder,
//! optional `stretch` target. The *baseline* is our reimplementation of Walrus's code.

use std::fs;
use std::time::Duration;

use anyhow::Result;

use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, MIB, OUTPUT, RESTORED, Task};
use crate::bench::{Bench, FEW_ROUNDS, ONE_ROUND, loopback, new_database};

impl Bench {
    pub(super) fn create(&self) -> Result<Vec<Row>> {
        let db = self.database()?;
        let tasks = [Task::Create(db.into()), Task::BaselineCreate(db.into())];
        let [ours, baseline] = self.compare_briefly(FEW_ROUNDS, db, &tasks)?;
        let mut table = vec![
            Row::as_fast("create vs baseline (one thread)", &ours, &baseline)
                .target(5.0)
                .stretch(7.0),
        ];

        if self.is_thorough() {
            let write = Task::Write(self.sealed_snapshot()?.into());
            let [ours, write] = self.compare(db, &[Task::Create(db.into()), write])?;
            table.push(
                Row::as_long("create vs write + fsync", &ours, &write)
                    .target(1.3)
                    .stretch(1.15),
            );
        }

        // Format version 2 also scans `aggregate_blob_info`, to find the marks. It should add at
        // most 1.1 times the time of a bare scan.
        let [v1, v2] = [1, 2].map(|version| Task::create_command(db, version));
        let [v1, v2, scan] = self.compare(db, &[v1, v2, Task::ScanAggregate(db.into())])?;
        let what = "create version 2 vs version 1 + 1.1 aggregate scans";
        table.push(Row::as_long(what, &v2, &v1.plus(1.1, &scan)).target(1.0));
        Ok(table)
    }

    pub(super) fn verify(&self) -> Result<Vec<Row>> {
        let file = &self.sealed_snapshot()?;
        let [ours] = self.compare(file, &[Task::Verify(file.into())])?;
        let mib = fs::metadata(file)?.len() as f64 / MIB;
        let row = Row::new("verify, one core", mib / ours.seconds(), Unit::MibPerSecond);
        let row = row.details(format!("{mib:.0} MiB in {ours}"));
        Ok(vec![row.target(2048.0).stretch(3072.0)])
    }

    /// Compares the command `blob-id` with a simple encoder that holds everything in memory.
    pub(super) fn blob_id(&self) -> Result<Vec<Row>> {
        let file = &self.node_snapshot()?;
        let ours = Task::Program(format!("blob-id {file}"));
        let [ours, plain] =
            self.compare_briefly(ONE_ROUND, file, &[ours, Task::PlainBlobId(file.into())])?;
        Ok(vec![
            Row::as_fast("blob-id vs a plain program", &ours, &plain)
                .target(2.0)
                .stretch(4.0),
            memory_row("blob-id", ours.peak_mib()),
        ])
    }

    pub(super) fn restore(&self) -> Result<Vec<Row>> {
        let file = &self.sealed_snapshot()?;
        let tasks = [Task::Load(file.into()), Task::BaselineLoad(file.into())];
        let [ours, baseline] = self.compare_briefly(FEW_ROUNDS, file, &tasks)?;
        let row = Row::as_fast("bulk load vs baseline (one thread)", &ours, &baseline);
        Ok(vec![row.target(5.0).stretch(6.0)])
    }

    pub(super) fn fetch(&self) -> Result<Vec<Row>> {
        let file = self.node_snapshot()?;
        fs::create_dir("mirror")?;
        Task::Program(format!("publish {file} --to mirror")).run_in_child()?;
        let address = loopback::serve("mirror".into(), Duration::ZERO);

        let proof = format!("--expect-blob-id={}", tasks::blob_id(&file)?);
        let fetch = Task::Program(format!("fetch --from=http://{address} {proof} -o {OUTPUT}"));
        let [ours, write] = self.compare("mirror", &[fetch, Task::Write(file.into())])?;
        Ok(vec![
            Row::as_long("fetch vs write + fsync", &ours, &write)
                .target(2.0)
                .stretch(1.3),
            memory_row("fetch", ours.peak_mib()),
        ])
    }

    /// Measures the peak memory of four operations at three sizes. It subtracts the memory of an
    /// idle process, which only opens the database, if the operation uses one.
    pub(super) fn memory(&self) -> Result<Vec<Row>> {
        crate::remove(OUTPUT.as_ref())?;
        let mut table = Vec::new();
        for rows in [self.rows / 4, self.rows, self.rows * 4] {
            let db = &new_database("./scratch", rows)?;
            let diff = Task::Program(format!("diff {OUTPUT} {OUTPUT}"));
            let restore = Task::Restore(OUTPUT.into());
            // The first task writes the snapshot `OUTPUT`, which the other tasks read.
            for (what, task, idle_task) in [
                ("create", Task::Create(db.into()), Task::Open(db.into())),
                ("verify", Task::Verify(OUTPUT.into()), Task::Nothing),
                ("diff", diff, Task::Nothing),
                ("restore", restore, Task::Open(RESTORED.into())),
            ] {
                let peak = task.run_in_child()?.peak_mib;
                let idle = idle_task.run_in_child()?.peak_mib;
                let row = memory_row(&format!("{what}, {rows} rows"), peak - idle);
                table.push(row.details(format!("{peak:.0} MiB, {idle:.0} MiB when idle")));
            }
            fs::remove_dir_all(RESTORED)?;
        }
        Ok(table)
    }
}

fn memory_row(operation: &str, mib: f64) -> Row {
    Row::new(format!("memory of {operation}"), mib, Unit::Mib)
        .target(64.0)
        .stretch(32.0)
}
