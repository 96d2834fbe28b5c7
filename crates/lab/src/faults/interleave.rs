//! Runs commands that read a database while a small node starts, writes, flushes or stops between
//! two of their operations. The result must match the rows before or after the node's writes, or
//! the command must exit with code 3.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{self, Child, ChildStdout, Stdio};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum;
use node_tables::merge::ChangeType;
use node_tables::{BlobInfo, ColumnFamily};
use rocksdb::WriteBatch;
use snapshot_format::{BlobId, Epoch, EventId, ObjectId, TransactionDigest};

use self::Action::{Flush, Wait, Write};
use super::commands::Command;
use super::judge::Violations;
use super::node_writes::{store_new_metadata, store_slivers};
use super::supervise::{Exit, Fault, ITSELF, Run};
use super::syscalls::Class;
use super::worker::Worker;
use crate::event::{BlobObject, Event, EventKind, Storage};
use crate::node::families::{METADATA, Tuning, of_shard};
use crate::node::tables::Tables;

/// The command whose output is not compared, because it includes the free space.
const DRY_RUN: &str = "reads-dry-run";

/// Objects that are registered by one [`Write`].
const OBJECTS: u8 = 40;

/// An action of the node that runs concurrently with a reading command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Action {
    /// Registers some objects, and marks a blob as invalid.
    Write,
    /// Stores some new slivers.
    Store,
    /// Stores the metadata of a new blob.
    StoreMetadata,
    /// Deletes a blob's metadata.
    DeleteMetadata,
    /// Flushes all memtables.
    Flush,
    /// Flushes only the primary slivers, so that the present log is still needed.
    FlushPrimary,
    /// Stores a blob's metadata, and flushes only the table that records this.
    FlushMetadataFlag,
    /// Deletes a blob's metadata, and flushes that, but not the table that records it.
    FlushMetadataDeletion,
    /// Prints `ready`, and waits for a line or the end of standard input.
    Wait,
}

/// A name, whether the node is first, and its actions. A node that is first starts before the
/// reader and runs up to its first [`Wait`]. All other actions run between two of the reader's
/// operations.
pub(crate) type Scenario = (&'static str, bool, &'static [Action]);

/// A node whose last action is [`Wait`] keeps running until the reader has exited.
pub(crate) const SCENARIOS: [Scenario; 9] = [
    ("starts-and-stops", false, &[]),
    ("starts-writes-and-stops", false, &[Write]),
    ("starts-flushes-and-stops", false, &[Write, Flush]),
    ("starts", false, &[Wait]),
    ("starts-and-writes", false, &[Write, Wait]),
    ("starts-and-flushes", false, &[Write, Flush, Wait]),
    ("stops", true, &[Wait]),
    ("writes-and-stops", true, &[Wait, Write]),
    ("flushes", true, &[Wait, Write, Flush, Wait]),
];

/// The result of a reader: its exit code, its standard output and its output file.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Answer {
    code: i32,
    text: String,
    file: Option<Vec<u8>>,
}

/// The results of a reader before and after the node's writes.
pub(crate) struct Answers {
    answers: [Answer; 2],
    /// Operations of the reader on the database.
    pub(crate) operations: usize,
}

impl Answers {
    /// Runs the command while no node uses the database.
    pub(crate) fn new(worker: &Worker<'_>, reader: &Command) -> Result<Self> {
        let ask = || {
            let ran = worker.command(reader, Class::ALL, None)?;
            let answer = answer(worker, reader, &ran)?;
            let answer = answer.with_context(|| format!("{}: {}", reader.name, ran.last_line()))?;
            anyhow::Ok((answer, ran.operations.len()))
        };
        worker.begin(reader)?;
        let (before, operations) = ask()?;
        worker.begin(reader)?;
        Node::start(worker, &[Write])?.finish()?;
        let (after, _) = ask()?;
        ensure!(
            before != after || reader.name == DRY_RUN,
            "{}: the node's rows do not show: {before:?}",
            reader.name
        );
        Ok(Self {
            answers: [before, after],
            operations,
        })
    }
}

/// Runs a reader, and lets the node act before operation number `at`. Returns the violations, or
/// `None` if the reader exited before that operation.
pub(crate) fn case(
    worker: &Worker<'_>,
    reader: &Command,
    answers: &Answers,
    (_, is_first, actions): Scenario,
    at: usize,
) -> Result<Option<(Run, Violations)>> {
    worker.begin(reader)?;
    let start = || Node::start(worker, actions);
    let mut running = is_first.then(start).transpose()?;
    let mut meanwhile = || {
        match &mut running {
            Some(node) => node.go_on()?,
            none => *none = Some(start()?),
        }
        Ok(())
    };
    let fault = (at, Fault::Meanwhile(&mut meanwhile));
    let ran = worker.command(reader, Class::ALL, Some(fault))?;
    if let Some(node) = running {
        node.finish()?;
    }
    let is_refused = ran.ended == Exit::Code(3);
    if ran.hit.is_none() && !(is_first && is_refused) {
        return Ok(None);
    }
    let mut broken = Violations::new();
    match answer(worker, reader, &ran)? {
        Some(_) if reader.name == DRY_RUN => {}
        Some(answer) if answers.answers.contains(&answer) => {}
        Some(Answer { code, text, .. }) => broken.push(format!(
            "exit code {code}, and an answer that is true neither before nor after: {}",
            text.lines().next().unwrap_or("")
        )),
        None if is_refused => {}
        None => broken.push(ran.last_line()),
    }
    if ran.stderr.contains("panicked at") {
        broken.push(format!("panic: {}", ran.last_line()));
    }
    Ok(Some((ran, broken)))
}

/// The answer of a reader, if it gave one.
fn answer(worker: &Worker<'_>, reader: &Command, ran: &Run) -> Result<Option<Answer>> {
    let Exit::Code(code @ (0 | 1)) = ran.ended else {
        return Ok(None);
    };
    let file = fs::read(worker.case().join("out.bin")).ok();
    // The output of these commands includes their duration or the free space, so it differs between
    // runs.
    let text = if [DRY_RUN, "reads-create"].contains(&&*reader.name) {
        String::new()
    } else {
        let lines = ran.stdout.lines().filter(|line| !line.contains(" in "));
        lines.collect::<Vec<_>>().join("\n")
    };
    Ok(Some(Answer { code, text, file }))
}

pub(crate) struct Node {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Node {
    /// Starts a node, and returns when it has ended or waits.
    pub(crate) fn start(worker: &Worker<'_>, actions: &[Action]) -> Result<Self> {
        let actions = actions.iter().map(|action| format!("{action:?}"));
        let mut child = process::Command::new(ITSELF)
            .args(["node", "db"])
            .args(actions.map(|action| action.to_lowercase()))
            .current_dir(worker.case())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        let output = BufReader::new(child.stdout.take().context("no pipe")?);
        let mut node = Self { child, output };
        node.wait_until_ready()?;
        Ok(node)
    }

    /// Returns when the node prints a line or ends. A node that has ended is reaped, so that no
    /// zombie is left.
    fn wait_until_ready(&mut self) -> Result<()> {
        if self.output.read_line(&mut String::new())? == 0 {
            self.child.wait()?;
        }
        Ok(())
    }

    pub(crate) fn is_running(&mut self) -> Result<bool> {
        Ok(self.child.try_wait()?.is_none())
    }

    /// Resumes a waiting node, and returns when it exits or waits again.
    fn go_on(&mut self) -> Result<()> {
        if let Some(stdin) = &mut self.child.stdin {
            // The write fails if the node could not open the database and has exited.
            let _ = stdin.write_all(b"\n");
        }
        self.wait_until_ready()
    }

    pub(crate) fn finish(mut self) -> Result<()> {
        drop(self.child.stdin.take());
        self.child.wait().context("cannot wait for a node")?;
        Ok(())
    }
}

/// Runs a node in this process: opens the database, does `actions` in this order, and closes it.
pub(crate) fn run_node(database: &Path, actions: &[Action]) -> Result<()> {
    let mut tables = Tables::open(database, Tuning::default())?;
    for action in actions {
        match action {
            Write => {
                register_objects(&mut tables)?;
                mark_invalid_blob(&mut tables)?;
            }
            Action::Store => store_slivers(&mut tables)?,
            Action::StoreMetadata => store_new_metadata(&tables)?,
            Action::DeleteMetadata => delete_some_metadata(&tables)?,
            Flush => tables.flush(tables.families())?,
            Action::FlushPrimary => tables.flush(&of_shard(0)[..1])?,
            Action::FlushMetadataFlag => {
                store_new_metadata(&tables)?;
                tables.flush([ColumnFamily::AggregateBlobInfo.name()])?;
            }
            Action::FlushMetadataDeletion => {
                delete_some_metadata(&tables)?;
                tables.flush([METADATA])?;
            }
            Wait => {
                println!("ready");
                std::io::stdout().flush()?;
                std::io::stdin().read_line(&mut String::new())?;
            }
        }
    }
    Ok(())
}

/// Deletes a blob's metadata together with its aggregate row, as garbage collection does.
fn delete_some_metadata(tables: &Tables) -> Result<()> {
    let mut batch = WriteBatch::default();
    if let Some(blob_id) = tables.blobs(claims_metadata)?.first() {
        for name in [METADATA, ColumnFamily::AggregateBlobInfo.name()] {
            batch.delete_cf(&tables.family(name)?, blob_id);
        }
    }
    tables.write(batch)
}

/// Whether a node with this aggregate `row` takes the blob's metadata for stored.
pub(crate) fn claims_metadata(row: &BlobInfo) -> bool {
    let mut cleared = *row;
    cleared.set_metadata_stored(false);
    cleared != *row
}

/// Registers objects that depend only on the database, so that runs are comparable.
fn register_objects(tables: &mut Tables) -> Result<()> {
    let latest = tables.latest_handled_event_index();
    let next = latest.map_or(0, |index| index + 1);
    for (index, number) in (next..).zip(0..OBJECTS) {
        let blob = BlobObject {
            object_id: ObjectId::new([number.wrapping_mul(6) | 1; 32]),
            blob_id: BlobId::new([number; 32]),
            epoch: Epoch(1),
            storage: Storage::Own {
                end_epoch: Epoch(100),
                deletable: number % 2 == 0,
            },
        };
        let kind = EventKind::Object(ChangeType::Register, blob);
        let id = EventId {
            tx_digest: TransactionDigest::new([number; 32]),
            event_seq: 0,
        };
        tables.apply(&Event { index, id, kind })?;
    }
    Ok(())
}

fn mark_invalid_blob(tables: &mut Tables) -> Result<()> {
    let latest = tables.latest_handled_event_index();
    let event = Event {
        index: latest.map_or(0, |index| index + 1),
        id: EventId {
            tx_digest: TransactionDigest::new([OBJECTS; 32]),
            event_seq: 0,
        },
        kind: EventKind::InvalidBlobId(BlobId::new([OBJECTS; 32]), Epoch(1)),
    };
    tables.apply(&event)?;
    Ok(())
}
