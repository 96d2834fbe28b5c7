//! The steps that measure what an operator waits for, by running `blob-snapshot`: commands on a
//! large node, `bootstrap`, `status` and `publish`.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use snapshot_format::BlobId;

use crate::bench::loopback::{self, FullNode};
use crate::bench::measure::{Samples, percentile};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, MIB, OUTPUT, Task};
use crate::bench::{Bench, measure};
use crate::node::bench_db::{EPOCH, add_shards};

/// The large database has one sliver file for this many of `--rows`: 50,000 files by default.
const ROWS_PER_SLIVER_FILE: u64 = 40;

/// The time that a real aggregator may need to rebuild a range before it responds.
const AGGREGATOR_DELAY: Duration = Duration::from_secs(1);

impl Bench {
    /// Measures the time and memory of the main commands, with a snapshot in the nodes' format.
    pub(super) fn commands(&self) -> Result<Vec<Row>> {
        let (db, snapshot) = (self.database()?, &self.node_snapshot()?);
        publish_to_peers(snapshot)?;
        let cursor = format!(
            "--event-tx-digest={} --event-seq=0 --next-event-index=1",
            tasks::EVENT.tx_digest
        );
        let format = "--format-version=2 --framing=counted";

        let mut table = Vec::new();
        for (name, input, arguments) in [
            (
                "create",
                db,
                format!("{db} --epoch={EPOCH} {cursor} {format} -o {OUTPUT}"),
            ),
            ("verify", snapshot, snapshot.clone()),
            ("diff", snapshot, format!("{snapshot} {snapshot}")),
            ("restore", snapshot, format!("{snapshot} --db {OUTPUT}")),
            (
                "bootstrap",
                "peer-b",
                format!("--db {OUTPUT} --peer peer-b --peer peer-c"),
            ),
        ] {
            let [runs] = self.compare(input, &[Task::Program(format!("{name} {arguments}"))])?;
            table.push(Row::cost(name, runs));
        }
        Ok(table)
    }

    /// The cost of shards for `restore --replace-tables`, and the cost of other families' files for
    /// four commands.
    pub(super) fn shards(&self) -> Result<Vec<Row>> {
        let snapshot = &self.node_snapshot()?;
        let files = (self.rows / ROWS_PER_SLIVER_FILE).max(1);
        let few = &self.node_database(3, 0)?;
        let many = &self.node_database(100, 0)?;
        let large = &self.node_database(100, files)?;
        let replace = |db: &String| Task::Replace(db.into(), snapshot.clone());
        let [on_few, on_many] = self.compare(snapshot, &[few, many].map(replace))?;
        let what = "restore --replace-tables, 100 shards vs 3";
        let mut table = vec![
            Row::as_long(what, &on_many, &on_few)
                .target(1.5)
                .stretch(1.2),
        ];

        let both = [large, many];
        let run = |name, rest| {
            both.map(|db| Task::Program(format!("{name} {db} --epoch={EPOCH} {rest}")))
        };
        let list = format!("--all -o {OUTPUT}");
        for (command, input, tasks) in [
            ("restore --replace-tables", snapshot, both.map(replace)),
            ("check", many, run("check", "--scratch-dir .")),
            ("create", many, both.map(|db| Task::create_command(db, 2))),
            ("invalid-blobs", many, run("invalid-blobs", &list)),
        ] {
            let [with, without] = self.compare_briefly(1, input, &tasks)?;
            table.push(Row {
                value: (with.seconds() - without.seconds()) / files as f64 * 1e6,
                unit: Unit::Micros,
                ..Row::as_long(format!("{command}, per file of {files}"), &with, &without)
            });
        }
        Ok(table)
    }

    /// A clone of the shared database, with shards and sliver files.
    fn node_database(&self, shards: u16, files: u64) -> Result<String> {
        let (path, shared) = (format!("./node-{shards}-{files}"), self.database()?);
        crate::copy(shared.as_ref(), path.as_ref(), crate::is_immutable)?;
        add_shards(path.as_ref(), shards, files as usize)?;
        Ok(path)
    }

    pub(super) fn bootstrap(&self) -> Result<Vec<Row>> {
        let snapshot = &self.node_snapshot()?;
        let (full_node, blob_id) = certify(snapshot)?;
        fs::create_dir_all("aggregator/v1/blobs")?;
        fs::hard_link(snapshot, format!("aggregator/v1/blobs/{blob_id}"))?;
        // The download is stored next to the database, and removed after a successful run.
        let bootstrap = |delay| {
            let (rpc, address) = (&full_node.url, loopback::serve("aggregator".into(), delay));
            Task::Program(format!(
                "bootstrap --certified --network=testnet --sui-rpc={rpc} \
                 --from=walrus+http://{address} --db {OUTPUT}"
            ))
        };
        let tasks = [
            bootstrap(Duration::ZERO),
            Task::Program(format!("blob-id {snapshot}")),
            Task::Program(format!("restore {snapshot} --db {OUTPUT}")),
        ];
        let [ours, encode, restore] = self.compare(snapshot, &tasks)?;
        let load = Task::UpstreamLoad(snapshot.into(), blob_id);
        let [beside, upstream] =
            self.compare_briefly(3, snapshot, &[bootstrap(Duration::ZERO), load])?;
        // The delays dominate this time, so one run suffices.
        let delayed = measure(snapshot, &bootstrap(AGGREGATOR_DELAY))?;
        let delayed = Samples(vec![delayed; ours.0.len()]);
        let peak = ours.peak_mib().max(delayed.peak_mib());
        let (parts, upstream_peak) = (encode.plus(1.0, &restore), upstream.peak_mib());
        let share = peak / upstream_peak;
        let against_loader = "bootstrap vs upstream's loader (reimplemented)";
        Ok(vec![
            Row::as_long("bootstrap vs blob-id + restore", &ours, &parts)
                .details(format!("{ours} vs {encode} + {restore}"))
                .target(1.5)
                .stretch(1.2),
            Row::as_long("bootstrap, 1 s per request vs none", &delayed, &ours).target(1.6),
            Row::new("memory of bootstrap", peak, Unit::Mib).target(96.0),
            Row::as_fast(against_loader, &beside, &upstream)
                .target(5.0)
                .stretch(8.0),
            Row::new("memory of bootstrap vs that loader", share, Unit::Times)
                .details(format!("{peak:.0} MiB vs {upstream_peak:.0} MiB"))
                .target(0.1),
            self.peers(snapshot, blob_id)?,
        ])
    }

    /// Compares the peers' word with a blob ID that the operator gives, with the same two stores as
    /// mirrors.
    fn peers(&self, snapshot: &str, blob_id: BlobId) -> Result<Row> {
        publish_to_peers(snapshot)?;
        let lines = [
            format!("bootstrap --db {OUTPUT} --peer peer-b --peer peer-c"),
            format!(
                "bootstrap --db {OUTPUT} --from peer-b --from peer-c --expect-blob-id={blob_id}"
            ),
        ];
        let [by_peers, by_id] = self.compare(snapshot, &lines.map(Task::Program))?;
        let what = "bootstrap --peer vs --expect-blob-id";
        Ok(Row::as_long(what, &by_peers, &by_id).target(1.1))
    }

    pub(super) fn status(&self) -> Result<Vec<Row>> {
        let snapshot = &self.node_snapshot()?;
        let (full_node, _) = certify(snapshot)?;
        fs::create_dir("snapshots")?;
        fs::hard_link(snapshot, format!("snapshots/snapshot_epoch_{EPOCH}.bin"))?;
        // The output is removed before each run, so a run with its state there is always a first
        // run.
        let [first, later] = [OUTPUT, "./state"].map(|state| {
            Task::Status(format!(
                "--no-diff --network=testnet --sui-rpc={} --snapshot-dir snapshots --state {state}",
                full_node.url
            ))
        });
        let unread = self.later_reads("status, later runs", later, snapshot)?;
        let tasks = [first, Task::Program(format!("blob-id {snapshot}"))];
        let [first, encode] = self.compare(snapshot, &tasks)?;
        let first = Row::as_long("status, first run vs blob-id", &first, &encode);
        Ok(vec![first.target(1.15), unread])
    }

    /// `publish --config` for format version 1, which also has a list of invalid blobs.
    pub(super) fn publish(&self) -> Result<Vec<Row>> {
        let (snapshot, db) = (self.sealed_snapshot()?, self.node_database(1, 0)?);
        let own = format!("{db}/{}", node_hook::DIRECTORY);
        fs::create_dir(&own)?;
        fs::create_dir("store")?;
        fs::hard_link(&snapshot, format!("{own}/snapshot_epoch_{EPOCH}.bin"))?;
        let keys = json!({ "storage_path": fs::canonicalize(db)? });
        fs::write("node.yaml", keys.to_string())?;
        let task = Task::Program("publish --config node.yaml --to store".to_owned());
        let row = self.later_reads("publish, nothing new", task, &snapshot)?;
        Ok(vec![row])
    }

    /// The share of `snapshot` that `task` reads after its first run, which must read all of it.
    fn later_reads(&self, what: &str, task: Task, snapshot: &str) -> Result<Row> {
        let size = fs::metadata(snapshot)?.len() as f64 / MIB;
        ensure!(
            task.run_in_child()?.read_mib >= size,
            "the kernel does not count reads in /proc/self/io"
        );
        let [later] = self.compare(snapshot, &[task])?;
        let read = percentile(later.0.iter().map(|run| run.read_mib), 1.0);
        let what = format!("{what}: bytes read vs snapshot");
        // The limit leaves room for CA certificates and small files, but not for a pass over the
        // snapshot.
        let row = Row::new(what, read / size, Unit::Times).target(0.01);
        Ok(row.details(format!("{read:.2} of {size:.0} MiB, in {later}")))
    }
}

/// Publishes `snapshot` to the stores `peer-b` and `peer-c`, unless they have it already.
fn publish_to_peers(snapshot: &str) -> Result<()> {
    fs::create_dir_all("peer-b")?;
    fs::create_dir_all("peer-c")?;
    Task::Program(format!("publish {snapshot} --to peer-b --to peer-c")).run_in_child()?;
    Ok(())
}

/// Starts a full node whose chain has certified `snapshot`.
fn certify(snapshot: &str) -> Result<(FullNode, BlobId)> {
    let blob_id = tasks::blob_id(snapshot)?;
    let certified = json!({ "epoch": EPOCH, "blob_id": blob_id, "end_epoch": EPOCH.0 + 53 });
    let chain = json!({ "epoch": EPOCH, "certified": [certified] });
    fs::write("chain.json", chain.to_string())?;
    Ok((FullNode::start("chain.json")?, blob_id))
}
