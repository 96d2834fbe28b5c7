//! The commands into which the fault campaign injects faults, and the kinds of those faults.
//!
//! Each command has a *promise*, which it must keep despite any fault. Its input files are
//! *fixtures*, which are created once and copied for each run.

use std::path::{Path, PathBuf};
use std::process::Command as Process;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use nix::errno::Errno;
use serde_json::Value;

use super::damaged_wal::{self, DamagedWal};
use super::supervise::Fault;
use super::syscalls::Class::{self, Change, Make, Name, Open, Read, Sync, Write};
use crate::node::make_db::{DemoDb, DemoPlan, make_db};
use crate::simulation::EventStream;

/// The approximate number of rows in each database. It is small, because every case copies a
/// database.
const ENTRIES: u64 = 300;

/// The number of files, called chunks, into which a snapshot is split.
const CHUNKS: u64 = 3;

const HOOK_MODES: [&str; 2] = ["checkpoint", "snapshot"];

/// The events that a node has processed before the campaign injects faults into its hook.
pub(crate) const STREAM: EventStream = EventStream {
    seed: 1,
    epochs: 2,
    events_per_epoch: 20,
    activation_epoch: None,
};

/// The directory of the hook's *artifacts*: its checkpoints and snapshots.
pub(crate) const HOOK_DIR: &str = "node/blob_info_snapshots";

/// The snapshot directory of the database that is repaired. A snapshot of the old tables in it
/// becomes stale, so the repair must rename that file.
pub(crate) const SNAPSHOT_DIR: &str = "db/blob_info_snapshots";

/// A command with its arguments and input files.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    pub(crate) name: String,
    pub(crate) promise: Promise,
    /// Its arguments, separated by spaces.
    pub(crate) arguments: String,
    /// The fixtures to copy into the working directory, separated by spaces. `FIXTURE=NAME` gives
    /// the copy another name.
    pub(crate) inputs: String,
}

/// The guarantee that a command gives despite any fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Promise {
    /// Each output file is complete or unchanged.
    Files,
    /// No complete set of chunks mixes two snapshots.
    Chunks,
    /// The new database is complete or absent.
    NewDatabase,
    /// The three tables are all old or all new, and the other column families unchanged.
    Repair,
    /// The command only reads a database. Its result matches the rows before or after the writes of
    /// a concurrent node, or it fails with exit code 3.
    ConsistentRead,
    /// The hook never fails the node, and never loses a valid artifact without a newer one.
    /// The string is the hook's mode.
    Hook(&'static str),
}

/// The commands of `blob-snapshot`, grouped by promise. Each line is `name | arguments | inputs`.
///
/// [`Command::inputs`] has the syntax of the inputs, and [`Fixtures`] describes them. Uppercase
/// words are replaced with the values in [`Fixtures::placeholders`].
const COMMANDS: [(Promise, &str); 5] = [
    (
        Promise::Files,
        "
create | create --db db --epoch EPOCH -o out.bin | db
create-force | create --db db --epoch EPOCH -o out.bin --force | db b.bin=out.bin
create-counted | create --db checkpoint --epoch 1 --framing counted --event-tx-digest DIGEST \
    --event-seq 1 --next-event-index 7 -o out.bin | checkpoint
create-v2 | create --db db --epoch EPOCH --format-version 2 -o out.bin | db
create-zst | create --db db --epoch EPOCH -o out.bin.zst | db
join | join in/out.chunk-0-of-3.bin in/out.chunk-1-of-3.bin in/out.chunk-2-of-3.bin -o out.bin \
    | b-set=in
join-force | join in/out.chunk-0-of-3.bin in/out.chunk-1-of-3.bin in/out.chunk-2-of-3.bin \
    -o out.bin --force | b-set=in a.bin=out.bin
convert | convert a.bin --framing counted -o out.bin | a.bin
convert-force | convert b.bin --framing counted -o out.bin --force | b.bin a.counted=out.bin
dump-jsonl | dump b.bin -o out.jsonl | b.bin
dump-csv | dump b.bin -o out.csv | b.bin
dump-csv-tmp-taken | dump b.bin -o out.csv | b.bin a.bin=out.csv.tmp
dump-parquet | dump b.bin -o out.parquet | b.bin
dump-force | dump b.bin -o out.csv --force | b.bin a.bin=out.csv
report | report a.bin a.counted -o out.html --n-shards 4 | a.bin a.counted
report-force | report a.bin -o out.html --n-shards 4 --force | a.bin b.bin=out.html
publish | publish a.bin --to store --n-shards 10 | a.bin b-store=store
fetch | fetch --from store --expect-blob-id BLOB-ID --n-shards 10 -o out.bin | b-store=store
fetch-force | fetch --from store --expect-blob-id BLOB-ID --n-shards 10 -o out.bin --force \
    | b-store=store a.bin=out.bin",
    ),
    (
        Promise::Chunks,
        "
create-chunks | create --db db --epoch EPOCH --max-chunk-size SIZE-A -o out.bin | db
create-chunks-force | create --db db --epoch EPOCH --max-chunk-size SIZE-A -o out.bin --force \
    | db b-set=.
split | split b.bin --max-chunk-size SIZE-B -o out.bin | b.bin
split-force | split b.bin --max-chunk-size SIZE-B -o out.bin --force | b.bin a-set=.",
    ),
    (
        Promise::NewDatabase,
        "
restore | restore b.bin --db db | b.bin
restore-v2 | restore b.v2 --db db | b.v2
bootstrap | bootstrap --from store --expect-blob-id BLOB-ID --n-shards 10 \
    --first-available-event 0 --db db | b-store=store
restore-chunks | restore in/out.chunk-0-of-3.bin in/out.chunk-1-of-3.bin in/out.chunk-2-of-3.bin \
    --db db | b-set=in",
    ),
    (
        Promise::Repair,
        "
restore-replace | restore b.bin --db db --replace-tables --allow-other-blobs --without-cursor \
    | b.bin db
bootstrap-replace | bootstrap --peer store --db db --replace-tables --allow-other-blobs \
    | b-store=store db stale=db
restore-replace-v2 | restore b.v2 --db db --replace-tables --allow-other-blobs --without-cursor \
    | b.v2 db stale=db
restore-backup | restore b.bin --db db --replace-tables --allow-other-blobs --keep-old \
    | b.bin backup=db
restore-older-wal | restore b.bin --db db --replace-tables --allow-other-blobs --keep-old \
    --wal-recovery point-in-time | b.bin damaged=db",
    ),
    (
        Promise::ConsistentRead,
        "
reads-digest | digest db --epoch EPOCH | db b.bin
reads-create | create --db db --epoch EPOCH -o out.bin | db b.bin
reads-inspect | inspect db --epoch EPOCH | db b.bin
reads-check | check --db db | db b.bin
reads-diff | diff db b.bin --epoch EPOCH | db b.bin
reads-invalid-blobs | invalid-blobs db --all --epoch EPOCH -o out.bin | db b.bin
reads-dry-run | restore b.bin --db db --replace-tables --allow-other-blobs --without-cursor \
    --dry-run | db b.bin",
    ),
];

/// The commands in the table above, and a node with its hook in each mode.
pub(crate) fn all(fixtures: &Fixtures) -> Vec<Command> {
    let mut all = Vec::new();
    for (promise, table) in COMMANDS {
        for row in table.lines() {
            let columns: Vec<&str> = row.split(" | ").collect();
            let [name, arguments, inputs] = columns[..] else {
                continue;
            };
            all.push(Command {
                name: name.to_owned(),
                promise,
                arguments: fixtures.fill_placeholders(arguments),
                inputs: inputs.to_owned(),
            });
        }
    }

    all.extend(HOOK_MODES.map(|mode| Command {
        name: format!("hook-{mode}"),
        promise: Promise::Hook(mode),
        arguments: node_arguments(mode, STREAM.epochs + 1, "node"),
        inputs: format!("node-{mode}=node"),
    }));
    all
}

/// The arguments with which `reference-node` processes `epochs` epochs of events in `dir`.
pub(crate) fn node_arguments(mode: &str, epochs: u32, dir: &str) -> String {
    let seed = STREAM.seed;
    let events = STREAM.events_per_epoch;
    format!(
        "follow --mode {mode} --seed {seed} --epochs {epochs} --events-per-epoch {events} --settle \
         --dir {dir}"
    )
}

impl Command {
    /// Whether the command must truncate a corrupt WAL: its input is the [`DamagedWal`] fixture.
    pub(crate) fn truncates_wal(&self) -> bool {
        self.inputs.contains(damaged_wal::FIXTURE)
    }

    /// The path below which file operations can get `fault`, relative to the working directory. A
    /// node can be killed at any operation, but errors are injected only into the hook's directory.
    pub(crate) fn watched_path(&self, fault: Option<&Fault<'_>>) -> &'static str {
        match (self.promise, fault) {
            (Promise::ConsistentRead, _) => "db",
            (Promise::Hook(_), None | Some(Fault::Torn | Fault::Kill)) => "",
            (Promise::Hook(_), _) => HOOK_DIR,
            _ => "",
        }
    }
}

/// The programs that the campaign runs, and the directory with their inputs.
///
/// The inputs come from two nodes with different rows, A and B:
///
/// | fixture | contents |
/// | --- | --- |
/// | `db` | A's database, partly unflushed, with more column families than a snapshot has |
/// | `checkpoint`, `backup` | a checkpoint and a backup of `db` |
/// | `damaged` | `db` with a corrupt WAL |
/// | `a.bin`, `b.bin` | each node's sealed snapshot |
/// | `a.counted`, `b.v2` | A's counted snapshot, and B's snapshot in format version 2 |
/// | `a-set`, `b-set` | directories with the chunks of `a.bin` and `b.bin` |
/// | `b-store` | a store to which `b.bin` is published |
/// | `stale` | a snapshot directory to add to `db`, where A's snapshot is named for B's epoch |
///
/// In addition, `node-MODE` is the directory of a `reference-node` whose hook has run in that mode.
pub(crate) struct Fixtures {
    pub(crate) blob_snapshot: PathBuf,
    pub(crate) reference_node: PathBuf,
    pub(crate) dir: PathBuf,
    /// The epoch of B's snapshot, which the commands restore.
    pub(crate) restored_epoch: String,
    pub(crate) damaged_wal: DamagedWal,
    /// The uppercase placeholders in the arguments of commands, each with its value.
    placeholders: Vec<(&'static str, String)>,
}

impl Fixtures {
    pub(crate) fn make(dir: PathBuf) -> Result<Self> {
        let program = find_binary("BLOB_SNAPSHOT_BIN", "blob-snapshot")?;
        let reference_node = find_binary("REFERENCE_NODE", "reference-node")?;
        fs::create_dir_all(&dir)?;
        let run = |program: &Path, arguments: &str| {
            let mut command = Process::new(program);
            crate::output(command.args(arguments.split(' ')).current_dir(&dir))
        };
        let blob_snapshot = |arguments: &str| run(&program, arguments);

        // Create the databases.
        let make_node = |seed, epochs, checkpoint: &str| -> Result<DemoDb> {
            let plan = DemoPlan {
                entries: ENTRIES,
                seed,
                epochs,
            };
            let node = make_db(&dir.join(format!("made-{seed}")), &plan)?;
            fs::rename(&node.checkpoint, dir.join(checkpoint))?;
            Ok(node)
        };
        let node_a = make_node(1, 5, "checkpoint")?;
        let node_b = make_node(2, 7, "b-checkpoint")?;
        fs::rename(&node_a.database, dir.join("db"))?;
        copy_as_backup(&dir.join("db"), &dir.join("backup"))?;

        // Create their snapshots.
        for (node, checkpoint, format, name) in [
            (&node_a, "checkpoint", "--framing sealed", "a.bin"),
            (&node_b, "b-checkpoint", "--framing sealed", "b.bin"),
            (&node_b, "b-checkpoint", "--format-version 2", "b.v2"),
            (&node_a, "checkpoint", "--framing counted", "a.counted"),
        ] {
            blob_snapshot(&format!(
                "create --db {checkpoint} {format} -o {name} --epoch {} --event-seq {} \
                 --event-tx-digest {} --next-event-index {}",
                node.epoch, node.event_seq, node.event_tx_digest, node.next_event_index
            ))?;
        }
        let stale = dir.join("stale").join(node_hook::DIRECTORY);
        fs::create_dir_all(&stale)?;
        let name = format!("snapshot_epoch_{}.bin", node_b.epoch);
        fs::copy(dir.join("a.counted"), stale.join(name))?;

        let mut placeholders = vec![
            ("EPOCH", node_a.epoch.to_string()),
            ("DIGEST", "1".repeat(32)),
        ];

        // Split the snapshots into chunks.
        for (name, placeholder) in [("a", "SIZE-A"), ("b", "SIZE-B")] {
            // Add 600 bytes for the header of each chunk.
            let size = fs::metadata(dir.join(name).with_extension("bin"))?.len() / CHUNKS + 600;
            let set = dir.join(format!("{name}-set"));
            fs::create_dir(&set)?;
            blob_snapshot(&format!(
                "split {name}.bin --max-chunk-size {size} -o {name}-set/out.bin"
            ))?;
            let count = fs::read_dir(set)?.count() as u64;
            ensure!(count == CHUNKS, "{count} chunks were made of {name}.bin");
            placeholders.push((placeholder, size.to_string()));
        }

        // Publish B's snapshot.
        fs::create_dir(dir.join("b-store"))?;
        blob_snapshot("publish b.bin --n-shards 10 --to b-store")?;
        let catalog: Value = serde_json::from_slice(&fs::read(dir.join("b-store/catalog.json"))?)?;
        let blob_id = catalog["snapshots"][0]["blob_id"].as_str();
        let blob_id = blob_id.context("the catalog names no blob")?;
        placeholders.push(("BLOB-ID", blob_id.to_owned()));

        // Let the hook write its first artifacts.
        for mode in HOOK_MODES {
            let arguments = node_arguments(mode, STREAM.epochs, &format!("node-{mode}"));
            run(&reference_node, &arguments)?;
        }

        Ok(Self {
            blob_snapshot: program,
            reference_node,
            damaged_wal: DamagedWal::make(&dir)?,
            dir,
            restored_epoch: node_b.epoch.to_string(),
            placeholders,
        })
    }

    fn fill_placeholders(&self, template: &str) -> String {
        let mut filled = template.to_owned();
        for (placeholder, value) in &self.placeholders {
            filled = filled.replace(placeholder, value);
        }
        filled
    }
}

/// Imitates a backup that a node takes of `database`. Such a backup has no `LOCK` file.
fn copy_as_backup(database: &Path, backup: &Path) -> Result<()> {
    fs::create_dir(backup)?;
    for entry in fs::read_dir(database)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        let is_left_out = name == "LOCK" || name == "IDENTITY" || name.starts_with("LOG");
        if entry.file_type()?.is_file() && !is_left_out {
            fs::copy(entry.path(), backup.join(name))?;
        }
    }
    Ok(())
}

/// Finds a binary in this binary's directory, unless the environment `variable` has its path.
fn find_binary(variable: &str, name: &str) -> Result<PathBuf> {
    let path = match env::var_os(variable) {
        Some(path) => PathBuf::from(path),
        None => env::current_exe()?.with_file_name(name),
    };
    path.canonicalize()
        .with_context(|| format!("{} is not built", path.display()))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum FaultKind {
    /// An operation that changes something fails with EIO.
    Eio,
    /// An operation that needs space fails with ENOSPC.
    Enospc,
    /// An operation on a name fails with EACCES.
    Eacces,
    /// The disk is full from this operation on.
    Full,
    /// A read, a metadata query or an open for reading fails with EIO.
    Read,
    /// Half of a write, then SIGKILL.
    Torn,
    Kill,
    /// SIGKILL at a random moment.
    Random,
    /// A node starts on the database that is being repaired.
    Node,
}

impl FaultKind {
    /// The classes of operations that can get this fault.
    pub(crate) const fn classes(self) -> &'static [Class] {
        match self {
            Self::Eio | Self::Kill | Self::Node => &[Write, Change, Sync, Make, Name, Open],
            Self::Enospc => &[Write, Change, Make, Sync],
            Self::Eacces => &[Make, Name, Open],
            Self::Full => &[Write, Change, Make],
            Self::Read => &[Read],
            Self::Torn => &[Write],
            // A timer triggers this fault, so no operation is intercepted.
            Self::Random => &[],
        }
    }

    /// The fault to inject at the chosen operation.
    pub(crate) const fn fault(self) -> Fault<'static> {
        match self {
            Self::Eio | Self::Read => Fault::Error(Errno::EIO),
            Self::Enospc => Fault::Error(Errno::ENOSPC),
            Self::Eacces => Fault::Error(Errno::EACCES),
            Self::Full => Fault::DiskFull,
            Self::Torn => Fault::Torn,
            // For `Node`, the module `starting_node` starts a node instead of injecting this fault.
            Self::Kill | Self::Random | Self::Node => Fault::Kill,
        }
    }

    /// Whether this fault kills the program.
    pub(crate) const fn kills(self) -> bool {
        matches!(self, Self::Torn | Self::Kill | Self::Random)
    }
}
