//! The steps that measure one operation on a snapshot: creating, verifying, encoding, restoring and fetching it.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use snapshot_format::Framing;

use crate::bench::measure::Samples;
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, MIB, Program, Task};
use crate::bench::{Bench, loopback};
use crate::node::bench_db::EPOCH;

impl Bench {
    /// The databases on which `create` is measured, each with a suffix for the names of its rows.
    fn layouts(&self) -> Result<Vec<(PathBuf, &'static str)>> {
        let mut layouts = vec![(self.database()?, "")];
        if self.is_thorough() {
            let unmerged = self.new_database("scratch", self.rows, 0.25)?;
            layouts.push((unmerged, ", 25% unmerged"));
        }
        Ok(layouts)
    }

    pub(super) fn create(&self) -> Result<Vec<Row>> {
        let mut table = Vec::new();
        for (db, layout) in self.layouts()? {
            let create = |framing| Task::Create(db.clone(), self.output(), framing);
            let baseline = Task::BaselineCreate(db.clone(), self.output());
            let [ours, baseline] =
                self.compare_briefly(3, &db, [create(Framing::Sealed), baseline])?;
            let what = format!("create vs baseline{layout}");
            table.push(Row::as_fast(what, &ours, &baseline).targets(5.0, 7.0));
            if self.is_thorough() {
                let write = Task::Write(self.sealed_snapshot()?, self.output());
                let tasks = [create(Framing::Sealed), create(Framing::Counted), write];
                let [sealed, counted, write] = self.compare(&db, tasks)?;
                table.extend([
                    Row::as_long(format!("create vs write + fsync{layout}"), &sealed, &write)
                        .targets(1.3, 1.15),
                    Row::as_long(
                        format!("create counted vs sealed{layout}"),
                        &counted,
                        &sealed,
                    )
                    .targets(1.15, 1.05),
                ]);
            }
        }
        let db = self.database()?;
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

    pub(super) fn null(&self) -> Result<Vec<Row>> {
        let mut table = Vec::new();
        for (db, layout) in self.layouts()? {
            let create = Task::Create(db.clone(), "/dev/null".into(), Framing::Sealed);
            let [ours, scan] = self.compare(&db, [create, Task::ScanTables(db.clone())])?;
            let what = format!("create to /dev/null vs bare scan{layout}");
            table.push(Row::as_long(what, &ours, &scan).targets(1.5, 1.15));
        }
        Ok(table)
    }

    pub(super) fn verify(&self) -> Result<Vec<Row>> {
        let file = self.sealed_snapshot()?;
        let tasks = [Task::Verify, Task::VerifyContent].map(|task| task(file.clone()));
        let [plain, content] = self.compare(&file, tasks)?;
        let mut table =
            vec![throughput_row("verify, one core", &file, &plain)?.targets(2048.0, 3072.0)];
        if self.is_thorough() {
            let tasks = [Task::Verify, Task::BaselineVerify].map(|task| task(file.clone()));
            let [ours, baseline] = self.compare(&file, tasks)?;
            table.extend([
                Row::as_long("verify with content digest vs without", &content, &plain)
                    .targets(1.5, 1.2),
                Row::as_fast("verify vs baseline", &ours, &baseline),
            ]);
        }
        Ok(table)
    }

    pub(super) fn blob_id(&self) -> Result<Vec<Row>> {
        let file = self.node_snapshot()?;
        let tasks = [
            Task::program(&[&"blob-id", &file]),
            Task::PlainBlobId(file.clone()),
        ];
        let [ours, plain] = self.compare_briefly(1, &file, tasks)?;
        let mut table = vec![
            Row::as_fast("blob-id vs a plain program", &ours, &plain).targets(2.0, 4.0),
            memory_row("blob-id", ours.peak_mib()),
        ];
        if self.is_thorough() {
            let [rows] = self.compare(&file, [Task::VerifyRows(file.clone())])?;
            let row = throughput_row("verify the rows of a blob, one core", &file, &rows)?;
            table.push(row.targets(300.0, 600.0));
        }
        Ok(table)
    }

    pub(super) fn restore(&self) -> Result<Vec<Row>> {
        let file = self.sealed_snapshot()?;
        let db = self.output();
        let tasks = [Task::Load, Task::BaselineLoad].map(|task| task(file.clone(), db.clone()));
        let [ours, baseline] = self.compare_briefly(3, &file, tasks)?;
        let mut table = vec![
            Row::as_fast("restore three tables vs baseline", &ours, &baseline).targets(5.0, 6.0),
        ];
        if self.is_thorough() {
            let mut piped = Program::new(&[&"restore", &"-", &"--db", &db]);
            piped.stdin = Some(file.clone());
            let tasks = [
                Task::program(&[&"restore", &file, &"--db", &db]),
                Task::Program(piped),
                Task::BaselineRestore(file.clone(), db),
            ];
            let [ours, piped, baseline] = self.compare(&file, tasks)?;
            table.extend([
                Row::as_fast("restore all tables vs baseline", &ours, &baseline).targets(6.0, 8.0),
                Row::as_long("restore from a pipe vs a file", &piped, &ours).target(1.1),
            ]);
        }
        Ok(table)
    }

    pub(super) fn fetch(&self) -> Result<Vec<Row>> {
        let file = self.node_snapshot()?;
        let mirror = self.dir.join("mirror");
        fs::create_dir(&mirror)?;
        Task::program(&[&"publish", &file, &"--to", &mirror]).run_in_child()?;
        let from = format!(
            "--from=http://{}",
            loopback::serve(mirror.clone(), Duration::ZERO)?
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

    /// The peak memory of three operations at three sizes, beyond that of a process that only opens the database.
    pub(super) fn memory(&self) -> Result<Vec<Row>> {
        let file = self.dir.join("memory.bin");
        let restored = self.dir.join("restored");
        let mut table = Vec::new();
        for rows in [self.rows / 4, self.rows, self.rows * 4] {
            let db = self.new_database("scratch", rows, 0.25)?;
            let create = Task::Create(db.clone(), file.clone(), Framing::Sealed);
            let restore = Task::Restore(file.clone(), restored.clone());
            for (what, work, idle) in [
                ("create", create, Task::Open(db)),
                ("verify", Task::Verify(file.clone()), Task::Nothing),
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

pub(super) fn memory_row(of: &str, mib: f64) -> Row {
    Row::new(format!("memory of {of}"), mib, Unit::Mib).targets(64.0, 32.0)
}

fn throughput_row(what: &str, file: &Path, samples: &Samples) -> Result<Row> {
    let mib = fs::metadata(file)?.len() as f64 / MIB;
    let row = Row::new(what, mib / samples.seconds(), Unit::MibPerSecond);
    Ok(row.details(format!("{mib:.0} MiB in {samples}")))
}
