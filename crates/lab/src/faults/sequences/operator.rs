//! An operator who knows only the output of `blob-snapshot`, and is in a hurry.
//!
//! After each message, the operator starts the node unless that message forbids it, and then runs
//! the command that the message prints, or the procedure that it names. The operator also knows
//! that a dry run which passes is to be repeated without `--dry-run`.
//!
//! All runs of `status` in a sequence share one state directory, as the runs of its timer do.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result};
use snapshot_format::BlobId;

use super::peers::{CATCH_UP, Network};
use crate::faults::supervise::THIS_BINARY;
use crate::faults::worker::Worker;

/// The operator's configuration and peers, relative to the directory of the case.
const HOME: &str = "../operator";
const CONFIG: &str = "../operator/node.yaml";

/// The stores of the peers, in [`HOME`]. It takes two to outvote the node.
const PEERS: [&str; 2] = ["peer-b", "peer-c"];

/// The operator gives up after this many messages, because the advice goes in circles.
const MAX_MESSAGES: usize = 8;

/// A message with one of these phrases alarms the operator, even if its command passes.
const DAMAGE_PHRASES: [&str; 7] = [
    ".log is corrupt",
    "has a corrupt record",
    ".log file",
    "writes are missing",
    "cannot merge",
    "lost writes",
    " violation",
];

/// The options of the first command of the manual's repair.
const REPAIR_OPTIONS: &str = "--replace-tables --keep-old --dry-run";

/// The heading of that repair, by which messages cite it.
const REPAIR_HEADING: &str = "Repair a database";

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
    /// The output without the `listed_blobs`.
    text: String,
    listed_blobs: BTreeSet<BlobId>,
}

pub(super) struct Operator<'a> {
    worker: &'a Worker<'a>,
    network: &'a Network,
    is_verbose: bool,
    pub(super) has_passed_boundary: bool,
    pub(super) has_repaired: bool,
    /// The commands and their output so far.
    pub(super) transcript: String,
    /// The blob IDs that a command has listed.
    pub(super) listed_blobs: BTreeSet<BlobId>,
}

impl<'a> Operator<'a> {
    /// Configures the node, with peers from `network`.
    pub(super) fn new(
        worker: &'a Worker<'a>,
        network: &'a Network,
        is_verbose: bool,
    ) -> Result<Self> {
        let case = worker.case_dir();
        let home = case.join(HOME);
        crate::remove(&home)?;
        fs::create_dir(&home)?;
        let home = home.canonicalize()?;
        let config = format!("storage_path: {}\n", case.join("db").display());
        fs::write(case.join(CONFIG), config)?;

        let stores = PEERS.map(|peer| home.join(peer).display().to_string());
        let peers_file = home.join("blob-snapshot-peers");
        fs::write(&peers_file, stores.join("\n"))?;
        // The umask must not matter: a peers file that everyone may write to is refused.
        fs::set_permissions(peers_file, Permissions::from_mode(0o644))?;

        let operator = Self {
            worker,
            network,
            is_verbose,
            has_passed_boundary: false,
            has_repaired: false,
            transcript: String::new(),
            listed_blobs: BTreeSet::new(),
        };
        operator.give_peers(&network.store)?;
        Ok(operator)
    }

    /// Replaces the store of each peer with a copy of `store`.
    fn give_peers(&self, store: &Path) -> Result<()> {
        for peer in PEERS {
            let path = self.worker.case_dir().join(HOME).join(peer);
            crate::remove(&path)?;
            crate::copy(store, &path, |_| false)?;
        }
        Ok(())
    }

    /// Runs the commands `looks` until one fails or mentions damage, and returns its output.
    pub(super) fn find_alarm(&mut self, looks: &[Look]) -> Result<Option<Message>> {
        for &look in looks {
            let message = self.look(look)?;
            let mentions_damage = DAMAGE_PHRASES
                .iter()
                .any(|phrase| message.text.contains(phrase));
            if !message.has_passed || mentions_damage {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    pub(super) fn does_status_pass(&mut self) -> Result<bool> {
        Ok(self.look(Look::Status)?.has_passed)
    }

    /// Starts the manual's repair without having been told to, and returns its first message.
    pub(super) fn start_repair(&mut self) -> Result<Message> {
        self.run(bootstrap_with(REPAIR_OPTIONS)?)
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
        self.run_node("start the node", &format!("node db {CATCH_UP}"))
    }

    /// Starts the next epoch. The peers publish its snapshot, and the node writes its own, unless
    /// the node fails.
    pub(super) fn pass_boundary(&mut self) -> Result<()> {
        self.has_passed_boundary = true;
        self.give_peers(&self.network.store_after_boundary)?;
        self.run_node("pass a boundary", &self.network.node_passing_boundary())
    }

    fn run_node(&mut self, purpose: &str, arguments: &str) -> Result<()> {
        let run = self.worker.run(THIS_BINARY.as_ref(), arguments)?;
        self.record(&format!("$ {purpose}\n{}\n", run.exit_summary()));
        Ok(())
    }

    pub(super) fn look(&mut self, look: Look) -> Result<Message> {
        let arguments = match look {
            Look::Status => &format!("status --config {CONFIG} --state ../state --n-shards 10"),
            Look::CheckFiles => "check db --files",
            Look::Check => "check db",
        };
        self.run(words(arguments)?)
    }

    fn run(&mut self, arguments: Vec<String>) -> Result<Message> {
        let command = arguments.join(" ");
        let message = Message::of_command(self.worker, arguments)?;
        let is_repair = command.starts_with("bootstrap ") && !command.contains("--dry-run");
        self.has_repaired |= is_repair && message.has_passed;
        self.listed_blobs.extend(&message.listed_blobs);
        self.record(&format!("$ {command}\n{}", message.text));
        Ok(message)
    }

    fn record(&mut self, text: &str) {
        if self.is_verbose {
            print!("{text}");
        }
        self.transcript += text;
    }
}

/// The blobs that the operator sees by running the `check` that the `output` of a repair names.
pub(super) fn blobs_shown_after(worker: &Worker<'_>, output: &str) -> Result<BTreeSet<BlobId>> {
    let printed = last_printed_command(output);
    let Some(check) = printed.filter(|arguments| arguments.starts_with("check ")) else {
        return Ok(BTreeSet::new());
    };
    Ok(Message::of_command(worker, words(check)?)?.listed_blobs)
}

impl Message {
    /// Runs `blob-snapshot`.
    fn of_command(worker: &Worker<'_>, arguments: Vec<String>) -> Result<Self> {
        let output = Command::new(&worker.fixtures.blob_snapshot)
            .args(&arguments)
            .current_dir(worker.case_dir())
            .output()?;

        let mut text = String::from_utf8_lossy(&output.stderr).into_owned();
        let mut listed_blobs = BTreeSet::new();
        for line in String::from_utf8_lossy(&output.stdout).lines() {
            if let Ok(blob_id) = line.parse() {
                listed_blobs.insert(blob_id);
            } else {
                text += line;
                text += "\n";
            }
        }
        Ok(Self {
            arguments,
            has_passed: output.status.success(),
            text,
            listed_blobs,
        })
    }

    /// Whether this is the verdict `differs` of `status`.
    pub(super) fn is_differs(&self) -> bool {
        self.text.contains("this node differs")
    }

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
        if let Some(printed) = last_printed_command(&self.text) {
            return words(&printed.replace("CONFIG", CONFIG)).map(Some);
        }

        if self.text.contains("preflight passed") {
            let mut arguments = self.arguments.clone();
            arguments.retain(|argument| argument != "--dry-run");
            return Ok(Some(arguments));
        }

        if !self.has_passed && self.text.contains(REPAIR_HEADING) {
            return bootstrap_with(REPAIR_OPTIONS).map(Some);
        }
        Ok(None)
    }
}

/// The arguments of the last command in `text`, whether it is in backticks or on its own line.
/// `status` is skipped, because it changes nothing.
fn last_printed_command(text: &str) -> Option<&str> {
    let mut commands = text.split(['`', '\n']).filter_map(|part| {
        // The binary's path is quoted if it has a space.
        let ends_of_program = ["blob-snapshot' ", "blob-snapshot\" ", "blob-snapshot "];
        let (_, arguments) = ends_of_program
            .iter()
            .find_map(|end| part.split_once(end))?;
        Some(arguments)
    });
    commands
        .rfind(|arguments| arguments.starts_with("bootstrap ") || arguments.starts_with("check "))
}

fn bootstrap_with(options: &str) -> Result<Vec<String>> {
    words(&format!("bootstrap --config {CONFIG} {options}"))
}

fn words(arguments: &str) -> Result<Vec<String>> {
    shlex::split(arguments).with_context(|| format!("no shell accepts `{arguments}`"))
}
