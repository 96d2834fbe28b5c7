//! The benchmark steps that run `blob-snapshot` as an operator would: the main commands, commands
//! on a large node, `bootstrap`, the first run of `status`, and `publish`.
//!
//! Each step returns rows of the table of results. A row can have a `target`, and a harder,
//! optional `stretch` target.

use std::fs;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde_json::json;
use snapshot_format::BlobId;

use crate::bench::loopback::{self, FullNode};
use crate::bench::measure::{Samples, maximum};
use crate::bench::report::{Row, Unit};
use crate::bench::tasks::{self, MIB, OUTPUT, Task};
use crate::bench::{Bench, FEW_ROUNDS, List, ONE_ROUND, measure};
use crate::node::bench_db::{EPOCH, add_shards};

/// `--rows` divided by this is the number of SST files with slivers in the large database: 50,000
/// by default.
const ROWS_PER_SLIVER_FILE: u64 = 40;

/// The time that a real aggregator, Walrus's HTTP server for blobs, may need to rebuild a range of
/// a blob from slivers before it responds.
const AGGREGATOR_DELAY: Duration = Duration::from_secs(1);

/// The number of epochs for which the public networks store a certified snapshot.
const STORAGE_EPOCHS: u32 = 53;

impl Bench {
    /// Measures the time and memory of the main commands, with the files of released nodes.
    pub(super) fn commands(&self) -> Result<Vec<Row>> {
        let db = self.database()?;
        let snapshot = &self.node_snapshot()?;
        let list = self.node_list()?;
        let list_options = list.options();
        publish_to_peers(snapshot, &list)?;
        let cursor = format!(
            "--event-tx-digest={} --event-seq=0 --next-event-index=1",
            tasks::EVENT.tx_digest
        );
        let format = "--format-version=1 --framing=counted";

        let mut table = Vec::new();
        for (name, input, arguments) in [
            (
                "create",
                db,
                format!("{db} --epoch={EPOCH} {cursor} {format} -o {OUTPUT}"),
            ),
            (
                "invalid-blobs",
                db,
                format!("{db} --epoch={EPOCH} -o {OUTPUT}"),
            ),
            ("verify", snapshot, snapshot.clone()),
            ("diff", snapshot, format!("{snapshot} {snapshot}")),
            (
                "restore",
                snapshot,
                format!("{snapshot} {list_options} --db {OUTPUT}"),
            ),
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

    /// Measures how the number of shards affects `restore --replace-tables`, and how much time each
    /// sliver file adds to four commands.
    pub(super) fn shards(&self) -> Result<Vec<Row>> {
        let snapshot = &self.node_snapshot()?;
        let files = (self.rows / ROWS_PER_SLIVER_FILE).max(1);
        let few_shards = &self.node_database(3, 0)?;
        let many_shards = &self.node_database(100, 0)?;
        let many_files = &self.node_database(100, files)?;

        let inputs = self.node_list()?.repair_inputs(snapshot)?;
        let replace = |db: &String| Task::Replace(db.into(), inputs.clone());
        let [on_few, on_many] = self.compare(snapshot, &[few_shards, many_shards].map(replace))?;
        let what = "restore --replace-tables, 100 shards vs 3";
        let mut table = vec![
            Row::as_long(what, &on_many, &on_few)
                .target(1.5)
                .stretch(1.2),
        ];

        let databases = [many_files, many_shards];
        let on_both = |name, options| {
            databases.map(|db| Task::Program(format!("{name} {db} --epoch={EPOCH} {options}")))
        };
        let list_options = format!("-o {OUTPUT}");
        for (command, input, tasks) in [
            ("restore --replace-tables", snapshot, databases.map(replace)),
            ("check", many_shards, on_both("check", "--scratch-dir .")),
            (
                "create",
                many_shards,
                databases.map(|db| Task::create_command(db, 1)),
            ),
            (
                "invalid-blobs",
                many_shards,
                on_both("invalid-blobs", &list_options),
            ),
        ] {
            let [with_files, without_files] = self.compare_briefly(ONE_ROUND, input, &tasks)?;
            let added_seconds = with_files.seconds() - without_files.seconds();
            let what = format!("{command}, per file of {files}");
            table.push(Row {
                value: added_seconds / files as f64 * 1e6,
                unit: Unit::Micros,
                ..Row::as_long(what, &with_files, &without_files)
            });
        }
        Ok(table)
    }

    /// A clone of the shared database, with shards and sliver files.
    fn node_database(&self, shards: u16, files: u64) -> Result<String> {
        let path = format!("./node-{shards}-{files}");
        let shared = self.database()?;
        crate::copy(shared.as_ref(), path.as_ref(), crate::is_immutable)?;
        add_shards(path.as_ref(), shards, files as usize)?;
        Ok(path)
    }

    /// Measures `bootstrap` of a certified snapshot from a local aggregator.
    pub(super) fn bootstrap(&self) -> Result<Vec<Row>> {
        let snapshot = &self.node_snapshot()?;
        // An aggregator serves no list of invalid blobs, so the list is a local file.
        let list_options = self.node_list()?.options();
        let (full_node, blob_id) = start_certifying_chain(snapshot)?;
        fs::create_dir_all("aggregator/v1/blobs")?;
        fs::hard_link(snapshot, format!("aggregator/v1/blobs/{blob_id}"))?;
        // Each run downloads the file again, because a successful run removes its download.
        let bootstrap = |delay| {
            let rpc = &full_node.url;
            let address = loopback::serve("aggregator".into(), delay);
            Task::Program(format!(
                "bootstrap --certified --network=testnet --sui-rpc={rpc} \
                 --from=walrus+http://{address} {list_options} --db {OUTPUT}"
            ))
        };

        // Compare it with its two main parts: computing the blob ID, and restoring.
        let tasks = [
            bootstrap(Duration::ZERO),
            Task::Program(format!("blob-id {snapshot}")),
            Task::Program(format!("restore {snapshot} {list_options} --db {OUTPUT}")),
        ];
        let [ours, encode, restore] = self.compare(snapshot, &tasks)?;
        let parts = encode.plus(1.0, &restore);

        // Compare it with our reimplementation of Walrus's loader, in separate rounds.
        let load = Task::UpstreamLoad(snapshot.into(), blob_id);
        let [ours_beside_upstream, upstream] =
            self.compare_briefly(FEW_ROUNDS, snapshot, &[bootstrap(Duration::ZERO), load])?;

        // With a slow aggregator, the delays dominate the time. So one run stands for all rounds.
        let delayed_run = measure(snapshot, &bootstrap(AGGREGATOR_DELAY))?;
        let delayed = Samples(vec![delayed_run; ours.0.len()]);

        let peak = ours.peak_mib().max(delayed.peak_mib());
        let upstream_peak = upstream.peak_mib();
        let peak_ratio = peak / upstream_peak;
        let against_loader = "bootstrap vs upstream's loader (reimplemented)";
        Ok(vec![
            Row::as_long("bootstrap vs blob-id + restore", &ours, &parts)
                .details(format!("{ours} vs {encode} + {restore}"))
                .target(1.5)
                .stretch(1.2),
            Row::as_long("bootstrap, 1 s per request vs none", &delayed, &ours).target(1.6),
            Row::new("memory of bootstrap", peak, Unit::Mib).target(96.0),
            Row::as_fast(against_loader, &ours_beside_upstream, &upstream)
                .target(5.0)
                .stretch(8.0),
            Row::new(
                "memory of bootstrap vs that loader",
                peak_ratio,
                Unit::Times,
            )
            .details(format!("{peak:.0} MiB vs {upstream_peak:.0} MiB"))
            .target(0.1),
            self.bootstrap_from_peers(snapshot, blob_id)?,
        ])
    }

    /// Compares two ways to give `bootstrap` its blob ID: from the majority of the peers, or on the
    /// command line. Both download from the same two stores.
    fn bootstrap_from_peers(&self, snapshot: &str, blob_id: BlobId) -> Result<Row> {
        let list = self.node_list()?;
        publish_to_peers(snapshot, &list)?;
        let lines = [
            format!("bootstrap --db {OUTPUT} --peer peer-b --peer peer-c"),
            format!(
                "bootstrap --db {OUTPUT} --from peer-b --from peer-c --expect-blob-id={blob_id} \
                 --expect-invalid-blobs={}",
                list.digest
            ),
        ];
        let [by_peers, by_id] = self.compare(snapshot, &lines.map(Task::Program))?;
        let what = "bootstrap --peer vs --expect-blob-id";
        Ok(Row::as_long(what, &by_peers, &by_id).target(1.1))
    }

    /// Measures the first run of `status`, which computes the snapshot's blob ID.
    pub(super) fn status(&self) -> Result<Vec<Row>> {
        let snapshot = &self.node_snapshot()?;
        let (full_node, _) = start_certifying_chain(snapshot)?;
        fs::create_dir("snapshots")?;
        fs::hard_link(snapshot, format!("snapshots/snapshot_epoch_{EPOCH}.bin"))?;

        // `OUTPUT` is removed before each run, so every run starts without a state.
        let status = Task::Status(format!(
            "--no-diff --network=testnet --sui-rpc={} --snapshot-dir snapshots --state {OUTPUT}",
            full_node.url
        ));
        let tasks = [status, Task::Program(format!("blob-id {snapshot}"))];
        let [first, encode] = self.compare(snapshot, &tasks)?;
        let row = Row::as_long("status, first run vs blob-id", &first, &encode);
        Ok(vec![row.target(1.15)])
    }

    /// Measures `publish --config` when the store is up to date. The snapshot has format version 1,
    /// so the command also handles a list of invalid blobs.
    pub(super) fn publish(&self) -> Result<Vec<Row>> {
        let snapshot = self.sealed_snapshot()?;
        let db = self.node_database(1, 0)?;
        let snapshot_dir = format!("{db}/{}", node_hook::DIRECTORY);
        fs::create_dir(&snapshot_dir)?;
        fs::create_dir("store")?;
        fs::hard_link(
            &snapshot,
            format!("{snapshot_dir}/snapshot_epoch_{EPOCH}.bin"),
        )?;
        let config = json!({ "storage_path": fs::canonicalize(db)? });
        fs::write("node.yaml", config.to_string())?;

        let task = Task::Program("publish --config node.yaml --to store".to_owned());
        let row = self.reads_of_later_runs("publish, nothing new", task, &snapshot)?;
        Ok(vec![row])
    }

    /// Runs `task` once, which must read all of `snapshot`. Then measures how much later runs read,
    /// as a fraction of the snapshot's size.
    fn reads_of_later_runs(&self, what: &str, task: Task, snapshot: &str) -> Result<Row> {
        let size = fs::metadata(snapshot)?.len() as f64 / MIB;
        ensure!(
            task.run_in_child()?.read_mib >= size,
            "the kernel does not count reads in /proc/self/io"
        );

        let [later] = self.compare(snapshot, &[task])?;
        let read = maximum(later.0.iter().map(|run| run.read_mib));
        let what = format!("{what}: bytes read vs snapshot");
        // The limit leaves room for CA certificates and small files, but not for a pass over the
        // snapshot.
        let row = Row::new(what, read / size, Unit::Times).target(0.01);
        Ok(row.details(format!("{read:.2} of {size:.0} MiB, in {later}")))
    }
}

/// Publishes `snapshot` and its list to the stores `peer-b` and `peer-c`, unless they have both.
pub(super) fn publish_to_peers(snapshot: &str, list: &List) -> Result<()> {
    fs::create_dir_all("peer-b")?;
    fs::create_dir_all("peer-c")?;
    let files = format!("{snapshot} --invalid-blobs={}", list.path);
    Task::Program(format!("publish {files} --to peer-b --to peer-c")).run_in_child()?;
    Ok(())
}

/// Starts a simulated Sui full node whose chain has certified `snapshot`. Also returns the
/// snapshot's blob ID.
fn start_certifying_chain(snapshot: &str) -> Result<(FullNode, BlobId)> {
    let blob_id = tasks::blob_id(snapshot)?;
    let certified =
        json!({ "epoch": EPOCH, "blob_id": blob_id, "end_epoch": EPOCH.0 + STORAGE_EPOCHS });
    let chain = json!({ "epoch": EPOCH, "certified": [certified] });
    fs::write("chain.json", chain.to_string())?;
    Ok((FullNode::start("chain.json")?, blob_id))
}
