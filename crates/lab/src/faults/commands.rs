//! The commands of the campaign with their promises and inputs, and the kinds of faults.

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

const CHUNKS: u64 = 3;

const MODES: [&str; 2] = ["checkpoint", "snapshot"];

/// The events that a node has processed before the campaign tries the hook in it.
pub(crate) const STREAM: EventStream = EventStream {
    seed: 1,
    epochs: 2,
    events_per_epoch: 20,
    activation_epoch: None,
};

/// The directory of the hook's checkpoints and snapshots.
pub(crate) const ARTIFACTS: &str = "node/blob_info_snapshots";

/// The snapshot directory of the old database. A restore must rename the stale snapshot in it.
pub(crate) const STALE: &str = "db/blob_info_snapshots";

/// A command with its arguments and input files.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    pub(crate) name: String,
    pub(crate) promise: Promise,
    /// Its arguments, separated by spaces.
    pub(crate) line: String,
    /// The fixtures to copy into the working directory, each as `FIXTURE` or `FIXTURE=NAME`.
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
    Replaced,
    /// The result matches the rows before or after a node's writes, or the command exits with
    /// code 3.
    Answer,
    /// The hook never fails the node, and never loses a valid artifact without a newer one.
    Hook(&'static str),
}

/// The commands by their promise, one on a line: name, arguments, and input fixtures as in
/// [`Command::inputs`]. Words in capitals stand for the values in [`Fixtures::words`].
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
join | join in/out.chunk-0-of-3.bin in/out.chunk-1-of-3.bin in/out.chunk-2-of-3.bin -o out.bin | \
b-set=in
join-force | join in/out.chunk-0-of-3.bin in/out.chunk-1-of-3.bin in/out.chunk-2-of-3.bin -o \
out.bin --force | b-set=in a.bin=out.bin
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
fetch-force | fetch --from store --expect-blob-id BLOB-ID --n-shards 10 -o out.bin --force | \
b-store=store a.bin=out.bin",
    ),
    (
        Promise::Chunks,
        "
create-chunks | create --db db --epoch EPOCH --max-chunk-size SIZE-A -o out.bin | db
create-chunks-force | create --db db --epoch EPOCH --max-chunk-size SIZE-A -o out.bin --force | db \
b-set=.
split | split b.bin --max-chunk-size SIZE-B -o out.bin | b.bin
split-force | split b.bin --max-chunk-size SIZE-B -o out.bin --force | b.bin a-set=.",
    ),
    (
        Promise::NewDatabase,
        "
restore | restore b.bin --db db | b.bin
restore-v2 | restore b.v2 --db db | b.v2
bootstrap | bootstrap --from store --expect-blob-id BLOB-ID --n-shards 10 --first-available-event \
0 --db db | b-store=store
restore-chunks | restore in/out.chunk-0-of-3.bin in/out.chunk-1-of-3.bin in/out.chunk-2-of-3.bin \
--db db | b-set=in",
    ),
    (
        Promise::Replaced,
        "
restore-replace | restore b.bin --db db --replace-tables --allow-other-blobs --without-cursor | \
b.bin db
bootstrap-replace | bootstrap --peer store --db db --replace-tables --allow-other-blobs | \
b-store=store db stale=db
restore-replace-v2 | restore b.v2 --db db --replace-tables --allow-other-blobs --without-cursor | \
b.v2 db stale=db
restore-backup | restore b.bin --db db --replace-tables --allow-other-blobs --keep-old | b.bin \
backup=db
restore-older-wal | restore b.bin --db db --replace-tables --allow-other-blobs --keep-old \
--wal-recovery point-in-time | b.bin damaged=db",
    ),
    (
        Promise::Answer,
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
    for (promise, lines) in COMMANDS {
        for line in lines.lines() {
            if let [name, line, inputs] = line.split(" | ").collect::<Vec<_>>()[..] {
                let words = fixtures.words.iter();
                all.push(Command {
                    name: name.to_owned(),
                    promise,
                    line: words.fold(line.to_owned(), |line, (word, value)| {
                        line.replace(word, value)
                    }),
                    inputs: inputs.to_owned(),
                });
            }
        }
    }
    all.extend(MODES.map(|mode| Command {
        name: format!("hook-{mode}"),
        promise: Promise::Hook(mode),
        line: follow(mode, STREAM.epochs + 1, "node"),
        inputs: format!("node-{mode}=node"),
    }));
    all
}

/// The arguments of a node that follows its stream up to that epoch, in a directory.
pub(crate) fn follow(mode: &str, epochs: u32, dir: &str) -> String {
    let (seed, events) = (STREAM.seed, STREAM.events_per_epoch);
    format!(
        "follow --mode {mode} --seed {seed} --epochs {epochs} --events-per-epoch {events} --settle \
         --dir {dir}"
    )
}

impl Command {
    /// Whether the command repairs the database of [`DamagedWal`].
    pub(crate) fn cuts_wal(&self) -> bool {
        self.inputs.contains(damaged_wal::FIXTURE)
    }

    /// The path below which operations can get this fault. A node can be killed at any operation,
    /// but errors are injected only into the hook's directory.
    pub(crate) fn place(&self, fault: Option<&Fault<'_>>) -> &'static str {
        match (self.promise, fault) {
            (Promise::Answer, _) => "db",
            (Promise::Hook(_), None | Some(Fault::Torn | Fault::Kill)) => "",
            (Promise::Hook(_), _) => ARTIFACTS,
            _ => "",
        }
    }
}

/// The programs that the campaign runs, and the inputs of their commands, made once in one
/// directory: a node's database, which is partly unflushed and has more than a snapshot's tables;
/// the snapshots of two nodes; and nodes with artifacts.
pub(crate) struct Fixtures {
    pub(crate) blob_snapshot: PathBuf,
    pub(crate) reference_node: PathBuf,
    pub(crate) dir: PathBuf,
    /// Epoch of the other node's snapshot.
    pub(crate) other_epoch: String,
    pub(crate) damaged_wal: DamagedWal,
    /// The uppercase placeholders in the arguments of commands, each with its value.
    words: Vec<(&'static str, String)>,
}

impl Fixtures {
    pub(crate) fn make(dir: PathBuf) -> Result<Self> {
        let program = find("BLOB_SNAPSHOT_BIN", "blob-snapshot")?;
        let reference_node = find("REFERENCE_NODE", "reference-node")?;
        fs::create_dir_all(&dir)?;
        let run = |program: &Path, line: &str| {
            let mut command = Process::new(program);
            crate::output(command.args(line.split(' ')).current_dir(&dir))
        };
        let blob_snapshot = |line: &str| run(&program, line);
        let made = |seed, epochs, name: &str| -> Result<DemoDb> {
            let plan = DemoPlan {
                entries: ENTRIES,
                seed,
                epochs,
            };
            let made = make_db(&dir.join(format!("made-{seed}")), &plan)?;
            fs::rename(&made.checkpoint, dir.join(name))?;
            Ok(made)
        };
        let (ours, theirs) = (made(1, 5, "checkpoint")?, made(2, 7, "b-checkpoint")?);
        fs::rename(&ours.database, dir.join("db"))?;
        copy_as_backup(&dir.join("db"), &dir.join("backup"))?;
        for (made, checkpoint, format, name) in [
            (&ours, "checkpoint", "--framing sealed", "a.bin"),
            (&theirs, "b-checkpoint", "--framing sealed", "b.bin"),
            (&theirs, "b-checkpoint", "--format-version 2", "b.v2"),
            (&ours, "checkpoint", "--framing counted", "a.counted"),
        ] {
            blob_snapshot(&format!(
                "create --db {checkpoint} {format} -o {name} --epoch {} --event-seq {} \
                 --event-tx-digest {} --next-event-index {}",
                made.epoch, made.event_seq, made.event_tx_digest, made.next_event_index
            ))?;
        }
        let stale = dir.join("stale").join(node_hook::DIRECTORY);
        fs::create_dir_all(&stale)?;
        let name = format!("snapshot_epoch_{}.bin", theirs.epoch);
        fs::copy(dir.join("a.counted"), stale.join(name))?;
        let mut words = vec![
            ("EPOCH", ours.epoch.to_string()),
            ("DIGEST", "1".repeat(32)),
        ];
        for (name, word) in [("a", "SIZE-A"), ("b", "SIZE-B")] {
            // Add 600 bytes for the header of each chunk.
            let size = fs::metadata(dir.join(name).with_extension("bin"))?.len() / CHUNKS + 600;
            let set = dir.join(format!("{name}-set"));
            fs::create_dir(&set)?;
            blob_snapshot(&format!(
                "split {name}.bin --max-chunk-size {size} -o {name}-set/out.bin"
            ))?;
            let count = fs::read_dir(set)?.count() as u64;
            ensure!(count == CHUNKS, "{count} chunks were made of {name}.bin");
            words.push((word, size.to_string()));
        }
        fs::create_dir(dir.join("b-store"))?;
        blob_snapshot("publish b.bin --n-shards 10 --to b-store")?;
        let catalog: Value = serde_json::from_slice(&fs::read(dir.join("b-store/catalog.json"))?)?;
        let blob_id = catalog["snapshots"][0]["blob_id"].as_str();
        let blob_id = blob_id.context("the catalog names no blob")?;
        words.push(("BLOB-ID", blob_id.to_owned()));
        for mode in MODES {
            let line = follow(mode, STREAM.epochs, &format!("node-{mode}"));
            run(&reference_node, &line)?;
        }
        Ok(Self {
            blob_snapshot: program,
            reference_node,
            damaged_wal: DamagedWal::make(&dir)?,
            dir,
            other_epoch: theirs.epoch.to_string(),
            words,
        })
    }
}

/// Copies the files of `database` that the node's own backup has. `LOCK` is not among them.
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
fn find(variable: &str, name: &str) -> Result<PathBuf> {
    let path = match env::var_os(variable) {
        Some(path) => PathBuf::from(path),
        None => env::current_exe()?.with_file_name(name),
    };
    path.canonicalize()
        .with_context(|| format!("{} is not built", path.display()))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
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

impl Kind {
    /// The classes of operations at which the fault can strike, and what the supervisor does.
    pub(crate) const fn parts(self) -> (&'static [Class], Fault<'static>) {
        const CHANGES: &[Class] = &[Write, Change, Sync, Make, Name, Open];
        match self {
            Self::Eio => (CHANGES, Fault::Error(Errno::EIO)),
            Self::Enospc => (&[Write, Change, Make, Sync], Fault::Error(Errno::ENOSPC)),
            Self::Eacces => (&[Make, Name, Open], Fault::Error(Errno::EACCES)),
            Self::Full => (&[Write, Change, Make], Fault::DiskFull),
            Self::Read => (&[Read], Fault::Error(Errno::EIO)),
            Self::Torn => (&[Write], Fault::Torn),
            // `starting_node` puts its own callback in the place of this fault.
            Self::Kill | Self::Node => (CHANGES, Fault::Kill),
            // A timer triggers this fault, so no operation is intercepted.
            Self::Random => (&[], Fault::Kill),
        }
    }

    /// Whether this fault kills the program.
    pub(crate) const fn kills(self) -> bool {
        matches!(self, Self::Torn | Self::Kill | Self::Random)
    }
}
