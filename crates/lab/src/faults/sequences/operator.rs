//! An operator who knows only the output of `blob-snapshot`, and is in a hurry.
//!
//! After each message, the operator starts the node unless that message forbids it, and then runs
//! the command that the message prints, or the procedure that it names. The operator also knows
//! that a dry run which passes is to be repeated without `--dry-run`.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use anyhow::{Context as _, Result};
use snapshot_format::BlobId;
use snapshot_store::restore::last_restore;

use crate::faults::fixtures::Fixtures;
use crate::faults::supervise::THIS_BINARY;
use crate::faults::worker::Worker;

/// The operator's configuration, peers and state, relative to the directory of the case.
const HOME: &str = "../operator";
const CONFIG: &str = "../operator/node.yaml";

/// The operator gives up after this many messages, because the advice goes in circles.
const MAX_MESSAGES: usize = 8;

/// A message with one of these phrases shows damage, whether or not it gives the right advice.
const DAMAGE_PHRASES: [&str; 7] = [
    ".log is corrupt",
    "has a corrupt record",
    ".log file",
    "writes are missing",
    "cannot merge",
    "lost writes",
    " violation",
];

/// The procedures of `docs/recovery.md`, each with the options of its first command.
const PROCEDURES: [(&str, &str); 2] = [
    (
        "A damaged WAL",
        "--replace-tables --keep-old --wal-recovery point-in-time --dry-run",
    ),
    ("Wrong tables", "--replace-tables --keep-old --dry-run"),
];

/// A command with which the operator examines the node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Look {
    Status,
    CheckFiles,
    Check,
}

/// The output of one command.
pub(super) struct Message {
    /// The command's arguments.
    arguments: Vec<String>,
    has_passed: bool,
    text: String,
}

/// Adds the stores `a-peer` and `b-peer` to the fixtures, with the snapshots of nodes A and B.
pub(super) fn publish_snapshots(fixtures: &Fixtures) -> Result<()> {
    for store in ["a-peer", "b-peer"] {
        fs::create_dir(fixtures.dir.join(store))?;
    }
    for arguments in [
        "invalid-blobs checkpoint --all -o a.list",
        "publish a.counted --invalid-blobs a.list --n-shards 10 --to a-peer",
        "publish b.v2 --n-shards 10 --to b-peer",
    ] {
        let mut command = Command::new(&fixtures.blob_snapshot);
        command.args(arguments.split(' '));
        crate::output(command.current_dir(&fixtures.dir))?;
    }
    Ok(())
}

pub(super) struct Operator<'a> {
    worker: &'a Worker<'a>,
    is_verbose: bool,
    /// The commands and their output so far.
    pub(super) transcript: String,
    /// The blob IDs that a command has listed.
    pub(super) listed_blobs: BTreeSet<BlobId>,
}

impl<'a> Operator<'a> {
    /// Configures the node, with a peer from the network that its tables are from.
    pub(super) fn new(worker: &'a Worker<'a>, is_verbose: bool) -> Result<Self> {
        let case = worker.case_dir();
        let db = case.join("db");
        let restored = last_restore(&db)?;
        let has_tables_of_b =
            restored.is_some_and(|record| record.epoch.0 == worker.fixtures.restored_epoch);
        let store = if has_tables_of_b { "b-peer" } else { "a-peer" };
        let store = worker.fixtures.dir.join(store).canonicalize()?;

        let home = case.join(HOME);
        crate::remove(&home)?;
        fs::create_dir(&home)?;
        let config = format!("storage_path: {}\n", db.display());
        fs::write(case.join(CONFIG), config)?;
        let peers = home.join("blob-snapshot-peers");
        fs::write(&peers, format!("{}\n", store.display()))?;
        // The umask must not matter: a peers file that everyone may write to is refused.
        fs::set_permissions(peers, Permissions::from_mode(0o644))?;

        Ok(Self {
            worker,
            is_verbose,
            transcript: String::new(),
            listed_blobs: BTreeSet::new(),
        })
    }

    /// Runs the command `look`, and returns its output if that shows damage.
    pub(super) fn look(&mut self, look: Look) -> Result<Option<Message>> {
        let message = self.run_look(look)?;
        let shows_damage = DAMAGE_PHRASES
            .iter()
            .any(|phrase| message.text.contains(phrase));
        Ok(shows_damage.then_some(message))
    }

    pub(super) fn does_status_pass(&mut self) -> Result<bool> {
        Ok(self.run_look(Look::Status)?.has_passed)
    }

    /// Does what `message` says, and what the messages after it say.
    pub(super) fn follow(&mut self, mut message: Message) -> Result<()> {
        for _ in 0..MAX_MESSAGES {
            if !message.text.contains("do not start the node") {
                self.start_node()?;
            }
            if let Some(backup) = message.backup_in_the_way() {
                crate::remove(&self.worker.case_dir().join(backup))?;
                message = self.run(message.arguments)?;
                continue;
            }

            let Some(arguments) = message.next_command()? else {
                break;
            };
            message = self.run(arguments)?;
        }
        Ok(())
    }

    /// Runs the node until it has replayed the events that it lacks. The start may fail.
    pub(super) fn start_node(&mut self) -> Result<()> {
        let arguments = "node db register certify activate";
        let run = self.worker.run(THIS_BINARY.as_ref(), arguments)?;
        self.record(&format!("$ start the node\n{}\n", run.exit_summary()));
        Ok(())
    }

    fn run_look(&mut self, look: Look) -> Result<Message> {
        let arguments = match look {
            Look::Status => &format!("status --config {CONFIG} --state {HOME}/state --n-shards 10"),
            Look::CheckFiles => "check db --files",
            Look::Check => "check db",
        };
        self.run(words(arguments)?)
    }

    fn run(&mut self, arguments: Vec<String>) -> Result<Message> {
        let output = Command::new(&self.worker.fixtures.blob_snapshot)
            .args(&arguments)
            .current_dir(self.worker.case_dir())
            .output()?;

        let mut text = String::from_utf8_lossy(&output.stderr).into_owned();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            if let Ok(blob_id) = line.parse() {
                self.listed_blobs.insert(blob_id);
            } else {
                text += line;
                text += "\n";
            }
        }
        self.record(&format!("$ {}\n{text}", arguments.join(" ")));
        Ok(Message {
            arguments,
            has_passed: output.status.success(),
            text,
        })
    }

    fn record(&mut self, text: &str) {
        if self.is_verbose {
            print!("{text}");
        }
        self.transcript += text;
    }
}

impl Message {
    /// The path of an earlier backup that the message asks to move aside.
    fn backup_in_the_way(&self) -> Option<&str> {
        let (before, _) = self
            .text
            .split_once(" already exists, so the previous database cannot be kept")?;
        let (_, path) = before.rsplit_once("  - ")?;
        Some(path)
    }

    /// The arguments of the command that the operator runs after this message, if there is any.
    fn next_command(&self) -> Result<Option<Vec<String>>> {
        if let Some(printed) = self.last_printed_command() {
            return words(&printed.replace("CONFIG", CONFIG)).map(Some);
        }

        if self.text.contains("preflight passed") {
            let mut arguments = self.arguments.clone();
            arguments.retain(|argument| argument != "--dry-run");
            return Ok(Some(arguments));
        }

        for (name, options) in PROCEDURES {
            if !self.has_passed && self.text.contains(name) {
                return words(&format!("bootstrap --config {CONFIG} {options}")).map(Some);
            }
        }
        Ok(None)
    }

    /// The arguments of the last command in the text, whether it is in backticks or on its own
    /// line. `status` is skipped, because it changes nothing.
    fn last_printed_command(&self) -> Option<&str> {
        let mut commands = self.text.split(['`', '\n']).filter_map(|part| {
            let (_, arguments) = part.split_once("blob-snapshot ")?;
            Some(arguments)
        });
        commands.rfind(|arguments| {
            arguments.starts_with("bootstrap ") || arguments.starts_with("check ")
        })
    }
}

fn words(arguments: &str) -> Result<Vec<String>> {
    shlex::split(arguments).with_context(|| format!("no shell accepts `{arguments}`"))
}
