//! The steps that measure what an operator waits for, by running `blob-snapshot`: commands on a large node, `bootstrap`,
//! `status` and `publish`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use snapshot_format::BlobId;

use crate::bench::Bench;
use crate::bench::loopback::{self, FullNode};
use crate::bench::measure::{Samples, percentile};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, MIB, Program, Task};
use crate::node::bench_db::{EPOCH, add_shards};

/// The large database has one sliver file for this many of `--rows`: 50,000 files by default.
const ROWS_PER_SLIVER_FILE: u64 = 40;

/// The time that a real aggregator may need to rebuild a range before it responds.
const AGGREGATOR_DELAY: Duration = Duration::from_secs(1);

impl Bench {
    /// The cost of shards for `restore --replace-tables`, and the cost of other families' files for four commands.
    pub(super) fn shards(&self) -> Result<Vec<Row>> {
        let snapshot = self.node_snapshot()?;
        let files = (self.rows / ROWS_PER_SLIVER_FILE).max(1);
        let few = self.node_database(3, 0)?;
        let many = self.node_database(100, 0)?;
        let large = self.node_database(100, files)?;
        let output = self.output();
        let replace = |db: &Path| {
            let mut restore =
                Program::new(&[&"restore", &snapshot, &"--replace-tables", &"--db", &output]);
            restore.clone = Some((db.to_path_buf(), output.clone()));
            restore.expected_output = r#""replace""#.to_owned();
            Task::Program(restore)
        };
        let [on_few, on_many] = self.compare(&snapshot, [replace(&few), replace(&many)])?;
        let what = "restore --replace-tables, 100 shards vs 3";
        let mut table = vec![Row::as_long(what, &on_many, &on_few).targets(1.5, 1.2)];

        let epoch = format!("--epoch={EPOCH}");
        let check = |db| Task::program(&[&"check", &db, &epoch, &"--scratch-dir", &self.dir]);
        let create = |db| self.create_command(db, 2);
        let list = |db| Task::program(&[&"invalid-blobs", &db, &epoch, &"--all", &"-o", &output]);
        let databases = [large.as_path(), &many];
        for (command, input, tasks) in [
            (
                "restore --replace-tables",
                &snapshot,
                databases.map(replace),
            ),
            ("check", &many, databases.map(check)),
            ("create", &many, databases.map(create)),
            ("invalid-blobs", &many, databases.map(list)),
        ] {
            let times = self.compare_briefly(1, input, tasks)?;
            table.push(Row {
                value: (times[0].seconds() - times[1].seconds()) / files as f64 * 1e6,
                unit: Unit::Micros,
                ..Row::as_long(
                    format!("{command}, per file of {files}"),
                    &times[0],
                    &times[1],
                )
            });
        }
        Ok(table)
    }

    /// A clone of the shared database, with shards and sliver files.
    fn node_database(&self, shards: u16, files: u64) -> Result<PathBuf> {
        let path = self.dir.join(format!("node-{shards}-{files}"));
        crate::copy(&self.database()?, &path, crate::is_immutable)?;
        add_shards(&path, shards, files as usize)?;
        Ok(path)
    }

    pub(super) fn bootstrap(&self) -> Result<Vec<Row>> {
        let snapshot = self.node_snapshot()?;
        let (full_node, blob_id) = self.certify(&snapshot)?;
        let aggregator = self.dir.join("aggregator");
        let blobs = aggregator.join("v1/blobs");
        fs::create_dir_all(&blobs)?;
        fs::hard_link(&snapshot, blobs.join(blob_id.to_string()))?;
        // The download is stored next to the database, and removed after a successful run.
        let db = self.output();
        let bootstrap = |delay| -> Result<Task> {
            let address = loopback::serve(aggregator.clone(), delay);
            Ok(Task::program(&[
                &"bootstrap",
                &"--certified",
                &"--network=testnet",
                &format!("--sui-rpc={}", full_node.url),
                &format!("--from=walrus+http://{address}"),
                &"--db",
                &db,
            ]))
        };
        let tasks = [
            bootstrap(Duration::ZERO)?,
            Task::program(&[&"blob-id", &snapshot]),
            Task::program(&[&"restore", &snapshot, &"--db", &db]),
        ];
        let [ours, encode, restore] = self.compare(&snapshot, tasks)?;
        let load = Task::UpstreamLoad(snapshot.clone(), db.clone(), blob_id);
        let [beside, upstream] =
            self.compare_briefly(1, &snapshot, [bootstrap(Duration::ZERO)?, load])?;
        // The delays dominate this time, so one run suffices.
        let delayed = self.measure(&snapshot, &bootstrap(AGGREGATOR_DELAY)?)?;
        let delayed = Samples(vec![delayed; ours.0.len()]);
        let peak = ours.peak_mib().max(delayed.peak_mib());
        let upstream_peak = upstream.peak_mib();
        Ok(vec![
            Row::as_long(
                "bootstrap vs blob-id + restore",
                &ours,
                &encode.plus(1.0, &restore),
            )
            .details(format!("{ours} vs {encode} + {restore}"))
            .targets(1.5, 1.2),
            Row::as_long("bootstrap, 1 s per request vs none", &delayed, &ours).target(1.6),
            Row::new("memory of bootstrap", peak, Unit::Mib).target(96.0),
            Row::as_fast(
                "bootstrap vs upstream's loader (reimplemented)",
                &beside,
                &upstream,
            )
            .targets(5.0, 8.0),
            Row::new(
                "memory of bootstrap vs that loader",
                peak / upstream_peak,
                Unit::Times,
            )
            .details(format!("{peak:.0} MiB vs {upstream_peak:.0} MiB"))
            .target(0.1),
            self.peers()?,
        ])
    }

    /// Compares the peers' word with a blob ID that the operator gives, with the same two stores as mirrors.
    fn peers(&self) -> Result<Row> {
        let (snapshot, db) = (self.node_snapshot()?, self.output());
        let [b, c] = ["peer-b", "peer-c"].map(|name| self.dir.join(name));
        fs::create_dir(&b).and_then(|()| fs::create_dir(&c))?;
        Task::program(&[&"publish", &snapshot, &"--to", &b, &"--to", &c]).run_in_child()?;
        let expected = format!(
            "--expect-blob-id={}",
            tasks::blob_metadata(&snapshot)?.blob_id()
        );
        let tasks = [
            Task::program(&[&"bootstrap", &"--db", &db, &"--peer", &b, &"--peer", &c]),
            Task::program(&[
                &"bootstrap",
                &"--db",
                &db,
                &"--from",
                &b,
                &"--from",
                &c,
                &expected,
            ]),
        ];
        let [by_peers, by_id] = self.compare(&snapshot, tasks)?;
        let what = "bootstrap --peer vs --expect-blob-id";
        Ok(Row::as_long(what, &by_peers, &by_id).target(1.1))
    }

    pub(super) fn status(&self) -> Result<Vec<Row>> {
        let snapshot = self.node_snapshot()?;
        let (full_node, _) = self.certify(&snapshot)?;
        let snapshots = self.dir.join("snapshots");
        fs::create_dir(&snapshots)?;
        fs::hard_link(
            &snapshot,
            snapshots.join(format!("snapshot_epoch_{EPOCH}.bin")),
        )?;
        let status = |state: PathBuf| {
            let mut status = Program::new(&[
                &"status",
                &"--no-diff",
                &"--network=testnet",
                &format!("--sui-rpc={}", full_node.url),
                &"--snapshot-dir",
                &snapshots,
                &"--state",
                &state,
            ]);
            status.expected_output = r#""agrees""#.to_owned();
            Task::Program(status)
        };
        // The output is removed before each run, so a run with its state there is always a first run.
        let first = status(self.output());
        let later = status(self.dir.join("state"));
        let unread = self.later_reads("status, later runs", &later, &snapshot)?;
        let tasks = [first, Task::program(&[&"blob-id", &snapshot])];
        let [first, encode] = self.compare(&snapshot, tasks)?;
        let first = Row::as_long("status, first run vs blob-id", &first, &encode);
        Ok(vec![first.target(1.15), unread])
    }

    /// `publish --config` for format version 1, which also has a list of invalid blobs.
    pub(super) fn publish(&self) -> Result<Vec<Row>> {
        let (snapshot, db) = (self.sealed_snapshot()?, self.node_database(1, 0)?);
        let (config, store) = (self.dir.join("node.yaml"), self.dir.join("store"));
        let own = db.join(format!(
            "{}/snapshot_epoch_{EPOCH}.bin",
            node_hook::DIRECTORY
        ));
        fs::create_dir(db.join(node_hook::DIRECTORY))?;
        fs::create_dir(&store)?;
        fs::hard_link(&snapshot, own)?;
        let keys = json!({ "storage_path": db.canonicalize()? });
        fs::write(&config, keys.to_string())?;
        let task = Task::program(&[&"publish", &"--config", &config, &"--to", &store]);
        Ok(vec![self.later_reads(
            "publish, nothing new",
            &task,
            &snapshot,
        )?])
    }

    /// The share of `snapshot` that `task` reads after its first run, which must read all of it.
    fn later_reads(&self, what: &str, task: &Task, snapshot: &Path) -> Result<Row> {
        let size = fs::metadata(snapshot)?.len() as f64 / MIB;
        ensure!(
            task.run_in_child()?.read_mib >= size,
            "the kernel does not count reads in /proc/self/io"
        );
        let [later] = self.compare(snapshot, [task.clone()])?;
        let read = percentile(later.0.iter().map(|run| run.read_mib), 1.0);
        let what = format!("{what}: bytes read vs snapshot");
        // The limit leaves room for CA certificates and small files, but not for a pass over the snapshot.
        let row = Row::new(what, read / size, Unit::Times).target(0.01);
        Ok(row.details(format!("{read:.2} of {size:.0} MiB, in {later}")))
    }

    /// Starts a full node whose chain has certified `snapshot`.
    fn certify(&self, snapshot: &Path) -> Result<(FullNode, BlobId)> {
        let blob_id = tasks::blob_metadata(snapshot)?.blob_id();
        let certified = json!({ "epoch": EPOCH, "blob_id": blob_id, "end_epoch": EPOCH.0 + 53 });
        let chain = json!({ "epoch": EPOCH, "certified": [certified] });
        let description = self.dir.join("chain.json");
        fs::write(&description, chain.to_string())?;
        Ok((FullNode::start(&description)?, blob_id))
    }
}
