//! The steps that measure one operation on a snapshot: creating, verifying, encoding, restoring and fetching it.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;

use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, MIB, Task};
use crate::bench::{Bench, loopback};
use crate::node::bench_db::EPOCH;

impl Bench {
    pub(super) fn create(&self) -> Result<Vec<Row>> {
        let db = self.database()?;
        let create = Task::Create(db.clone(), self.output());
        let baseline = Task::BaselineCreate(db.clone(), self.output());
        let [ours, baseline] = self.compare_briefly(3, &db, [create.clone(), baseline])?;
        let mut table =
            vec![Row::as_fast("create vs baseline", &ours, &baseline).targets(5.0, 7.0)];
        if self.is_thorough() {
            let write = Task::Write(self.sealed_snapshot()?, self.output());
            let [ours, write] = self.compare(&db, [create, write])?;
            table.push(Row::as_long("create vs write + fsync", &ours, &write).targets(1.3, 1.15));
        }
        let scan = Task::ScanAggregate(db.clone());
        let tasks = [
            self.create_command(&db, 1),
            self.create_command(&db, 2),
            scan,
        ];
        let [one, two, scan] = self.compare(&db, tasks)?;
        let what = "create version 2 vs version 1 + 1.1 aggregate scans";
        table.push(Row::as_long(what, &two, &one.plus(1.1, &scan)).target(1.0));
        Ok(table)
    }

    /// The command `create`, which unlike [`Task::Create`] also opens the database and reads the file back.
    pub(super) fn create_command(&self, db: &Path, version: u8) -> Task {
        let epoch = format!("--epoch={EPOCH}");
        let version = format!("--format-version={version}");
        Task::program(&[&"create", &db, &epoch, &version, &"-o", &self.output()])
    }

    pub(super) fn verify(&self) -> Result<Vec<Row>> {
        let file = self.sealed_snapshot()?;
        let [ours] = self.compare(&file, [Task::Verify(file.clone())])?;
        let mib = fs::metadata(file)?.len() as f64 / MIB;
        let row = Row::new("verify, one core", mib / ours.seconds(), Unit::MibPerSecond);
        let row = row.details(format!("{mib:.0} MiB in {ours}"));
        Ok(vec![row.targets(2048.0, 3072.0)])
    }

    pub(super) fn blob_id(&self) -> Result<Vec<Row>> {
        let file = self.node_snapshot()?;
        let tasks = [
            Task::program(&[&"blob-id", &file]),
            Task::PlainBlobId(file.clone()),
        ];
        let [ours, plain] = self.compare_briefly(1, &file, tasks)?;
        Ok(vec![
            Row::as_fast("blob-id vs a plain program", &ours, &plain).targets(2.0, 4.0),
            memory_row("blob-id", ours.peak_mib()),
        ])
    }

    pub(super) fn restore(&self) -> Result<Vec<Row>> {
        let file = self.sealed_snapshot()?;
        let db = self.output();
        let tasks = [Task::Load, Task::BaselineLoad].map(|task| task(file.clone(), db.clone()));
        let [ours, baseline] = self.compare_briefly(3, &file, tasks)?;
        let row = Row::as_fast("restore three tables vs baseline", &ours, &baseline);
        Ok(vec![row.targets(5.0, 6.0)])
    }

    pub(super) fn fetch(&self) -> Result<Vec<Row>> {
        let file = self.node_snapshot()?;
        let mirror = self.dir.join("mirror");
        fs::create_dir(&mirror)?;
        Task::program(&[&"publish", &file, &"--to", &mirror]).run_in_child()?;
        let from = format!(
            "--from=http://{}",
            loopback::serve(mirror.clone(), Duration::ZERO)
        );
        let proof = format!(
            "--expect-blob-id={}",
            tasks::blob_metadata(&file)?.blob_id()
        );
        let fetch = Task::program(&[&"fetch", &from, &proof, &"-o", &self.output()]);
        let [ours, write] = self.compare(&mirror, [fetch, Task::Write(file, self.output())])?;
        Ok(vec![
            Row::as_long("fetch vs write + fsync", &ours, &write).targets(2.0, 1.3),
            memory_row("fetch", ours.peak_mib()),
        ])
    }

    /// The peak memory of four operations at three sizes, beyond that of a process that only opens the database.
    pub(super) fn memory(&self) -> Result<Vec<Row>> {
        let file = self.dir.join("memory.bin");
        let restored = self.dir.join("restored");
        let mut table = Vec::new();
        for rows in [self.rows / 4, self.rows, self.rows * 4] {
            let db = self.new_database("scratch", rows)?;
            let create = Task::Create(db.clone(), file.clone());
            let restore = Task::Restore(file.clone(), restored.clone());
            for (what, work, idle) in [
                ("create", create, Task::Open(db)),
                ("verify", Task::Verify(file.clone()), Task::Nothing),
                (
                    "diff",
                    Task::program(&[&"diff", &file, &file]),
                    Task::Nothing,
                ),
                ("restore", restore, Task::Open(restored.clone())),
            ] {
                let peak = work.run_in_child()?.peak_mib;
                let idle = idle.run_in_child()?.peak_mib;
                let row = memory_row(&format!("{what}, {rows} rows"), peak - idle);
                table.push(row.details(format!("{peak:.0} MiB, {idle:.0} MiB when idle")));
            }
            fs::remove_dir_all(&restored)?;
        }
        Ok(table)
    }
}

fn memory_row(of: &str, mib: f64) -> Row {
    Row::new(format!("memory of {of}"), mib, Unit::Mib).targets(64.0, 32.0)
}
