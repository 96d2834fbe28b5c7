//! Tests `kill -9` of a real node at every step of the hook's work on disk, at every point of the
//! node's own work, and while it handles events. The next process must lose nothing and leave
//! nothing unfinished.
//!
//! In modes `live` and `checkpoint`, the node has the guide's set-up, with its own writer behind
//! the hook. In mode `snapshot`, it waits in a task.

use std::collections::BTreeSet;
use std::fs;
use std::io::{BufRead as _, BufReader, ErrorKind};
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use clap::ValueEnum as _;
use lab::follow::Message;
use lab::node::point::Point;
use lab::simulation::{self, EventStream, Oracle};
use node_hook::{Mode, Step};
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use snapshot_file::Progress;
use snapshot_file::naming::{ArtifactKind, ArtifactName};
use snapshot_format::Epoch;
use snapshot_store::{RestoreOptions, restore};
use tempfile::TempDir;
use test_support::sweep;

const SIGKILL: i32 = 9;

/// Events of each epoch: enough for all work that a boundary defers to be done within it.
const EVENTS_PER_EPOCH: u64 = 40;

/// The first epoch whose snapshot has version 2. The two boundaries before it have version 1.
const ACTIVATION_EPOCH: u32 = 4;

/// A number of epochs that no process reaches.
const ENDLESS: u32 = u32::MAX;

/// The number of steps in which every kind of step occurs: up to the end of the second boundary,
/// whose artifact replaces the first. In mode `snapshot`, the first boundary removes a checkpoint.
const fn steps(mode: Mode) -> u64 {
    match mode {
        Mode::Live => 48,
        Mode::Checkpoint => 29,
        Mode::Snapshot => 41,
    }
}

/// The number of kinds of steps in each mode of the guide's set-up.
const STEPS_OF_LIVE: usize = 13;
const STEPS_OF_CHECKPOINT: usize = 15;

/// A node over several processes, and what these reported.
struct KilledNode {
    dir: TempDir,
    mode: Mode,
    seed: u64,
    rng: ChaCha8Rng,
    kills: usize,
    /// Whether the running process may leave a file to its own writer. In mode `live`, a busy
    /// machine can delay a worker until the next boundary gives up on it.
    may_fall_back: bool,
    /// The newest epoch of which a process reported an artifact, and the newest that began.
    taken: Epoch,
    begun: Epoch,
}

impl KilledNode {
    fn new(mode: Mode, seed: u64) -> Self {
        Self {
            dir: tempfile::tempdir_in(simulation::default_root()).expect("a directory"),
            mode,
            seed,
            rng: ChaCha8Rng::seed_from_u64(seed),
            kills: 0,
            may_fall_back: false,
            taken: Epoch(0),
            begun: Epoch(1),
        }
    }

    fn follows_guide(&self) -> bool {
        self.mode != Mode::Snapshot
    }

    /// The kinds of artifacts that each boundary leaves.
    const fn kinds(&self) -> &'static [ArtifactKind] {
        match self.mode {
            Mode::Checkpoint => &[ArtifactKind::Checkpoint, ArtifactKind::Snapshot],
            Mode::Live | Mode::Snapshot => &[ArtifactKind::Snapshot],
        }
    }

    fn storage(&self) -> PathBuf {
        self.dir.path().join("node")
    }

    fn spawn(&mut self, storage: &Path, epochs: u32, args: &[&str]) -> Child {
        self.may_fall_back = self.mode == Mode::Live && !args.contains(&"--settle");
        let mode = self.mode.to_string();
        Command::new(env!("CARGO_BIN_EXE_reference-node"))
            .args(["follow", "--json", "--mode", &mode, "--dir"])
            .arg(storage)
            .args(["--seed", &self.seed.to_string()])
            .args(["--epochs", &epochs.to_string()])
            .args(["--events-per-epoch", &EVENTS_PER_EPOCH.to_string()])
            .args(["--activation-epoch", &ACTIVATION_EPOCH.to_string()])
            .args(self.follows_guide().then_some("--guide"))
            .args(args)
            .stdout(Stdio::piped())
            .spawn()
            .expect("the program runs")
    }

    /// Reads the messages of a process until it ends, and kills it after `lines` lines.
    fn read_messages(&mut self, child: &mut Child, lines: Option<usize>) -> Vec<Message> {
        let out = BufReader::new(child.stdout.take().expect("a pipe"));
        let mut messages = Vec::new();
        for line in out.lines() {
            let line = line.expect("text");
            let line: Message = serde_json::from_str(&line).unwrap_or_else(|error| {
                panic!("{error} in {line}");
            });
            if let Message::Boundary { epoch, outcome, .. } = &line {
                let has_failed = outcome.starts_with("failed");
                assert!(!has_failed || self.may_fall_back, "{line:?}");
                self.begun = Epoch(*epoch);
                if outcome == "taken" || has_failed {
                    self.taken = Epoch(*epoch);
                }
            }
            messages.push(line);
            if Some(messages.len()) == lines {
                child.kill().expect("it is there until it is waited for");
            }
        }
        messages
    }

    /// Runs a process that dies by SIGKILL. Returns the step or point before which it killed
    /// itself, if it did.
    fn run_killed(&mut self, args: &[&str], lines: Option<usize>) -> Option<String> {
        let mut child = self.spawn(&self.storage(), ENDLESS, args);
        let messages = self.read_messages(&mut child, lines);
        let status = child.wait().expect("it ends");
        assert_eq!(
            status.signal(),
            Some(SIGKILL),
            "{args:?}: {status}, {messages:?}"
        );
        self.kills += 1;
        // Otherwise the hook would leave an epoch alone after two kills, and later kills would not
        // test its recovery.
        let directory = self.storage().join(node_hook::DIRECTORY);
        simulation::remove_markers(&directory).expect("removed");
        self.check_restart();
        messages.into_iter().find_map(|message| match message {
            Message::Dying { at, .. } => Some(at),
            _ => None,
        })
    }

    /// Runs a process that kills itself before this step. Returns the kind of step.
    fn run_killed_at_step(&mut self, step: u64, args: &[&str]) -> String {
        let number = step.to_string();
        let at = self.run_killed(&[args, &["--kill-at-step", &number]].concat(), None);
        at.expect("it killed itself")
    }

    /// Replaces this node by a new one.
    fn replace(&mut self) {
        match fs::remove_dir_all(self.storage()) {
            Err(error) if error.kind() != ErrorKind::NotFound => panic!("{error}"),
            _ => (self.taken, self.begun) = (Epoch(0), Epoch(1)),
        }
    }

    /// Starts a node on a copy of the files that a killed process left. The next process finds the
    /// originals unchanged, and can be killed there, too.
    fn check_restart(&mut self) {
        let copy = self.dir.path().join("copy");
        copy_tree(&self.storage(), &copy);
        let present = self.run_to_end(&copy, 0);
        for &kind in self.kinds() {
            let of_kind = present.iter().filter(|name| name.kind == kind);
            let newest = of_kind.map(|name| name.epoch).max();
            assert!(
                newest.unwrap_or(Epoch(0)) >= self.taken,
                "epoch {} was taken, but there is only {present:?}",
                self.taken
            );
        }
        fs::remove_dir_all(&copy).expect("removed");
    }

    /// Runs a process to its end, and returns the artifacts, which must all be as expected.
    fn run_to_end(&mut self, storage: &Path, epochs: u32) -> Vec<ArtifactName> {
        // After a fallback, the hook would not clean up before the process ends.
        let args: &[&str] = match self.mode {
            Mode::Live => &["--settle"],
            Mode::Checkpoint | Mode::Snapshot => &[],
        };
        let mut child = self.spawn(storage, epochs, args);
        let messages = self.read_messages(&mut child, None);
        let status = child.wait().expect("it ends");
        assert!(status.success(), "{status}: {messages:?}");
        assert!(
            matches!(messages.last(), Some(Message::Ended { .. })),
            "{messages:?}"
        );
        // A process may have been killed after an epoch had begun, and before it reported that.
        let known = EventStream {
            epochs: epochs.max(self.begun.0),
            ..self.stream()
        };
        let oracle = Oracle::new(known).expect("the rows are sound");
        let checked = oracle.check(storage);
        checked.unwrap_or_else(|finding| panic!("{finding}; the node reported {messages:?}"))
    }

    /// Runs the last process, which processes two more epochs without being killed, and checks its
    /// artifacts.
    fn end(mut self) -> usize {
        let epochs = self.begun.0 + 1;
        let present = self.run_to_end(&self.storage(), epochs);
        let last = Oracle::new(EventStream {
            epochs,
            ..self.stream()
        });
        let last = last.expect("the rows are sound").last_epoch();
        assert_eq!(Some(self.taken), last);
        let name = |&kind| ArtifactName::finished(kind, self.taken);
        assert_eq!(present, self.kinds().iter().map(name).collect::<Vec<_>>());
        self.kills
    }

    fn stream(&self) -> EventStream {
        EventStream {
            seed: self.seed,
            epochs: 0,
            events_per_epoch: EVENTS_PER_EPOCH,
            activation_epoch: Some(ACTIVATION_EPOCH),
        }
    }
}

fn random_kills() -> usize {
    sweep::size(1, 4)
}

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir(to).expect("made");
    for entry in fs::read_dir(from).expect("listed") {
        let entry = entry.expect("an entry");
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if entry.file_type().expect("known").is_dir() {
            copy_tree(&from, &to);
        } else {
            fs::copy(&from, &to).expect("copied");
        }
    }
}

/// Kills a new node before each step; then kills processes one after the other, each on the files
/// of the previous one; and then kills processes that handle events beside the hook's work.
///
/// The first part runs only if `kinds_of_steps` says how many kinds it must hit.
fn killed_at_steps(mode: Mode, seed: u64, kinds_of_steps: Option<usize>) {
    let kinds_of_steps = kinds_of_steps.filter(|_| sweep::is_full());
    let mut node = KilledNode::new(mode, seed);
    let (mut hit, mut step, mut processes) = (BTreeSet::new(), 0, 0);
    // Only the full sweep kills a new node at every step. The rest kills one node repeatedly.
    while kinds_of_steps.is_some() && step < steps(mode) {
        node.replace();
        hit.insert(node.run_killed_at_step(step, &["--settle"]));
        step += 1;
        processes += 1;
    }
    let hit_in_new_nodes = hit.len();
    node.replace();
    step = 0;
    while step < steps(mode) {
        hit.insert(node.run_killed_at_step(step, &["--settle"]));
        step += node.rng.random_range(1..=10);
        processes += 1;
    }
    for _ in 0..random_kills() {
        // These kills are not counted as kinds, because timing decides which step they hit.
        let step = node.rng.random_range(0..steps(mode));
        node.run_killed_at_step(step, &[]);
        processes += 1;
    }
    if let Some(expected) = kinds_of_steps {
        assert_eq!(
            [hit_in_new_nodes, hit.len()],
            [expected; 2],
            "{hit:?} of {:?}",
            Step::ALL
        );
    }
    assert_eq!(node.end(), processes);
}

/// Kills nodes at each point of their own work, and after each number of lines that they print.
fn killed_at_points_and_lines(mode: Mode, seed: u64) {
    let mut node = KilledNode::new(mode, seed);
    let mut points = Point::value_variants().to_vec();
    if mode == Mode::Live {
        // The hook does not fail here, so the node's writer and encoder never run.
        let fallbacks = [Point::FileStaged, Point::FileWritten, Point::OwnEncoder];
        points.retain(|point| !fallbacks.contains(point));
    }
    for point in &points {
        let passes = match point {
            Point::Opened => 0,
            Point::Event | Point::Applied | Point::Handled => node.rng.random_range(0..90),
            _ => node.rng.random_range(0..2),
        };
        let (passes, value) = (passes.to_string(), point.to_possible_value());
        let name = value.as_ref().expect("none is hidden").get_name();
        let at = node.run_killed(&["--kill-at-point", name, "--passes", &passes], None);
        assert_eq!(at, Some(format!("{point:?}")));
    }
    for _ in 0..random_kills() {
        let lines = node.rng.random_range(1..=4);
        assert_eq!(node.run_killed(&[], Some(lines)), None);
    }
    assert_eq!(node.end(), points.len() + random_kills());
}

#[test]
fn node_loses_no_checkpoint_when_killed_at_each_disk_operation_of_the_hook() {
    killed_at_steps(Mode::Checkpoint, 1, Some(STEPS_OF_CHECKPOINT));
}

#[test]
fn node_loses_no_snapshot_when_killed_repeatedly_in_mode_snapshot() {
    killed_at_steps(Mode::Snapshot, 2, None);
}

#[test]
fn node_loses_no_snapshot_when_killed_at_each_disk_operation_of_the_hook() {
    killed_at_steps(Mode::Live, 8, Some(STEPS_OF_LIVE));
}

#[test]
fn node_loses_no_checkpoint_when_killed_while_handling_events() {
    killed_at_points_and_lines(Mode::Checkpoint, 3);
}

#[test]
fn node_loses_no_snapshot_when_killed_while_handling_events() {
    killed_at_points_and_lines(Mode::Live, 4);
}

#[test]
fn simulated_node_rejects_a_database_that_was_not_built_from_its_event_stream() {
    let mut node = KilledNode::new(Mode::Checkpoint, 5);
    node.run_to_end(&node.storage(), 1);
    node.seed = 6;
    let mut child = node.spawn(&node.storage(), 2, &[]);
    let messages = node.read_messages(&mut child, None);
    let status = child.wait().expect("it ends");
    assert_eq!(status.code(), Some(1), "{messages:?}");
    assert_eq!(messages.len(), 1, "{messages:?}");
}

#[test]
fn simulated_node_continues_to_handle_events_on_a_restored_database() {
    let mut node = KilledNode::new(Mode::Snapshot, 7);
    let present = node.run_to_end(&node.storage(), 3);
    let snapshot = node.storage().join(node_hook::DIRECTORY);
    let snapshot = snapshot.join(present[0].to_string());
    let restored = node.dir.path().join("restored");
    let options = RestoreOptions::default();
    restore(&[snapshot], &restored, &options, &Progress::new()).expect("a sound snapshot");
    let later = node.run_to_end(&restored, 5);
    assert_eq!(later.last().map(|name| name.epoch), Some(node.taken));
    assert!(later.last() > present.last(), "{later:?}");
}
