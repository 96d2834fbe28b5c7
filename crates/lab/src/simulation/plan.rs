//! Derives a cluster from a seed: the number of nodes, their settings, and what goes wrong in them.

use std::io;
use std::num::NonZeroU64;

use clap::ValueEnum as _;
use node_hook::{BlobInfoSnapshotConfig, Mode, Step};
use rand::Rng;
use rand_chacha::ChaCha8Rng;
use rocksdb::DBCompressionType;
use snapshot_format::{Epoch, Framing};

use super::mutation::Mutation;
use crate::node::NodeConfig;
use crate::node::families::Tuning;
use crate::node::point::Point;
use crate::workload::FIRST_EPOCH;

#[derive(Clone, Copy, Debug, Default)]
pub struct Cluster {
    pub seed: u64,
    /// Number of nodes; by default the seed decides.
    pub nodes: Option<usize>,
    /// Number of epochs; by default the seed decides.
    pub epochs: Option<usize>,
    /// Events of each epoch; by default the seed decides.
    pub events: Option<usize>,
    /// Whether a node is down for a time, and is restored from a snapshot.
    pub restore: bool,
    /// Replaces the seed's faults: every node except the first crashes when it first reaches this
    /// trigger in an epoch.
    pub crash_at: Option<Trigger>,
    /// A deliberate mistake in every node.
    pub mutation: Option<Mutation>,
}

impl Cluster {
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct ClusterPlan {
    /// The number of events in each epoch, excluding the final `EpochChangeStart`.
    pub(super) epochs: Vec<usize>,
    pub(super) nodes: Vec<NodePlan>,
    /// The first epoch whose snapshot has format version 2. The last boundary always has that
    /// version.
    pub(super) activation_epoch: Epoch,
}

#[derive(Clone, Debug)]
pub(super) struct NodePlan {
    pub(super) config: NodeConfig,
    /// Whether the hook's directory exists before the node first starts.
    pub(super) directory: bool,
    /// Whether clients continuously store metadata. Nodes with faults have no clients, because a
    /// seed could not reproduce which of their writes a power failure loses.
    pub(super) requests: bool,
    /// The shards that it owns in each epoch, as [`Chain::new`] takes them.
    pub(super) shards: Vec<Vec<u16>>,
    pub(super) epochs: Vec<EpochPlan>,
}

/// What happens to a node in an epoch.
#[derive(Clone, Debug, Default)]
pub(super) struct EpochPlan {
    /// Whether the chain is an epoch ahead when the node gets to the boundary that ends the epoch.
    pub(super) lags: bool,
    pub(super) faults: Vec<PlannedFault>,
    /// The number of the step at which background work pauses until the next boundary is over.
    pub(super) hold: Option<u32>,
    /// Maintenance work of the node, each with the number of the epoch's event after which it is
    /// done.
    pub(super) upkeep: Vec<(u64, Upkeep)>,
    /// A step that aborts the process whenever the hook takes it for the boundary that ends the
    /// epoch, as a row does on which the node's merge operator panics.
    pub(super) fatal_step: Option<Step>,
    /// Whether the disk is nearly full at that boundary.
    pub(super) is_disk_scarce: bool,
}

/// An event at which a fault can be injected. The injector counts its occurrences in each epoch,
/// from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Trigger {
    /// A point of the node's own work.
    Point(Point),
    /// Any disk operation of the hook in this phase.
    Work(Work),
    Step(Step),
    /// The hook makes a checkpoint of the node's store, or takes a view of it.
    CreateCheckpoint,
    /// The hook asks the node's store for the latest handled event.
    LatestHandled,
}

/// A phase of the hook's work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    Start,
    /// While event processing waits.
    Boundary,
    /// After a boundary.
    Background,
}

/// A trigger, how many of its occurrences pass before the fault is injected, and the fault.
pub(super) type PlannedFault = (Trigger, u32, Effect);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Effect {
    /// The process ends at once, as with `kill -9`. A checkpoint in progress stays incomplete.
    #[error("crash")]
    Crash,
    /// The machine crashes, so unsynced renames, removals and WAL records may be lost.
    #[error("power loss")]
    PowerLoss,
    #[error("fails: {0}")]
    Fail(io::ErrorKind),
    /// All writes fail until the next boundary or start.
    #[error("the disk is full from here on")]
    DiskFull,
    /// The disk has no room for a checkpoint.
    #[error("the disk is nearly full")]
    DiskScarce,
    #[error("panics")]
    Panic,
    #[error("fails half-way")]
    HalfThenFail,
}

/// Maintenance that a node may do between any two events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Upkeep {
    Flush,
    /// Flushes only some column families, so that RocksDB keeps old WAL files.
    FlushSome,
    Compact,
    /// Shuts down cleanly and starts again.
    Restart,
    /// Lets held background work finish.
    Release,
    /// Nearly fills the disk with the node's own data, for a moment.
    FillDisk,
}

const AN_HOUR: NonZeroU64 = NonZeroU64::new(3600).expect("3600 is not 0");

impl ClusterPlan {
    pub(super) fn new(cluster: &Cluster) -> Self {
        // The events take stream 0 of the random numbers.
        let mut rng = crate::random(cluster.seed, 1);
        let (most_epochs, most_nodes) = if cluster.restore { (6, 2) } else { (4, 4) };
        let mut or_drawn =
            |given: Option<usize>, most| given.unwrap_or_else(|| rng.random_range(2..=most));
        let epoch_count = or_drawn(cluster.epochs, most_epochs);
        let node_count = or_drawn(cluster.nodes, most_nodes);
        let lengths =
            (0..epoch_count).map(|_| cluster.events.unwrap_or(rng.random_range(20..=120)));
        let epochs: Vec<usize> = lengths.collect();
        // The first node has no faults.
        let nodes = (0..node_count).map(|number| NodePlan::new(&mut rng, &epochs, number > 0));
        let mut nodes: Vec<NodePlan> = nodes.collect();
        if let Some(trigger) = cluster.crash_at {
            Self::crash_at(&mut rng, trigger, &mut nodes);
        }
        let boundaries = u32::try_from(epoch_count.max(1)).unwrap_or(u32::MAX);
        let activation_epoch = Epoch(FIRST_EPOCH.0 + rng.random_range(1..=boundaries));
        Self {
            epochs,
            nodes,
            activation_epoch,
        }
    }

    /// Replaces the planned faults with a crash at `trigger`, and assigns the modes to the nodes
    /// round-robin.
    fn crash_at(rng: &mut ChaCha8Rng, trigger: Trigger, nodes: &mut [NodePlan]) {
        let modes = [Mode::Checkpoint, Mode::Snapshot, Mode::Live];
        for (node, mode) in nodes.iter_mut().skip(1).zip(modes.into_iter().cycle()) {
            node.config.blob_info_snapshot.enabled = true;
            node.config.blob_info_snapshot.mode = mode;
            for epoch in &mut node.epochs {
                epoch.faults = vec![(trigger, 0, crash(rng))];
                epoch.lags = false;
                epoch.hold = None;
                epoch.fatal_step = None;
                epoch.is_disk_scarce = false;
            }
        }
    }
}

impl NodePlan {
    fn new(rng: &mut ChaCha8Rng, epochs: &[usize], faults: bool) -> Self {
        let mode = pick(rng, &[Mode::Checkpoint, Mode::Snapshot, Mode::Live]);
        // These are drawn from a copy of the generator, so that older seeds still give the same
        // clusters.
        let mut more = rng.clone();
        let framing = pick(&mut more, &[Framing::Sealed, Framing::Counted]);
        let released_writer = pick(&mut more, &[false, true]);
        let blob_info_snapshot = BlobInfoSnapshotConfig {
            enabled: !faults || rng.random_range(0..20) > 0,
            mode,
            framing,
            // Never reached: a slow machine must not decide what happens.
            checkpoint_timeout_secs: AN_HOUR,
            ..BlobInfoSnapshotConfig::default()
        };
        let compression = [
            DBCompressionType::None,
            DBCompressionType::Snappy,
            DBCompressionType::Lz4,
            DBCompressionType::Zstd,
            DBCompressionType::Zlib,
        ];
        let config = NodeConfig {
            blob_info_snapshot,
            // The cluster sets it.
            activation_epoch: None,
            tuning: Tuning {
                write_buffer_bytes: pick(rng, &[64 << 10, 64 << 20]),
                auto_compaction: rng.random(),
                compression: pick(rng, &compression),
                block_bytes: pick(rng, &[1 << 10, 4 << 10, 64 << 10]),
                archive_logs: true,
                ..Tuning::default()
            },
            // The injector would mistake the thread of `prepare` for the boundary's thread, and a
            // seed cannot reproduce its timing.
            prepare: false,
            // With either setting, a seed cannot reproduce the order of the hook's background
            // steps.
            released_writer: released_writer && !faults,
            votes_in_handler: pick(&mut more.clone(), &[false, true]) && !faults,
            finisher_delay: pick(rng, &[0, 1, 5, 40, 1000]),
            phase_two_delay: pick(rng, &[0, 3, 30, 200]),
            consistency_check_delay: pick(rng, &[0, 10, 100]),
            sync_delay: pick(rng, &[0, 2, 15]),
        };
        let directory = rng.random_range(0..4) > 0;
        let plans = epochs.iter();
        let plans = plans.map(|&events| EpochPlan::new(rng, events, mode, faults));
        let mut plans: Vec<EpochPlan> = plans.collect();
        // The next boundary would cancel a paused view, so resume some views earlier, after half an
        // epoch of events.
        for (number, &events) in epochs.iter().enumerate().skip(1) {
            if faults && mode == Mode::Live && more.random_range(0..4) == 0 {
                plans[number - 1].hold.get_or_insert(0);
                plans[number]
                    .upkeep
                    .push((events as u64 / 2, Upkeep::Release));
            }
        }
        if faults {
            for (plan, &events) in plans.iter_mut().zip(epochs) {
                plan.add_dangers(&mut more, events, mode);
            }
        }
        Self {
            config,
            directory,
            requests: !faults,
            shards: vec![vec![0]],
            epochs: plans,
        }
    }
}

impl EpochPlan {
    fn new(rng: &mut ChaCha8Rng, events: usize, mode: Mode, faults: bool) -> Self {
        let upkeep = (0..rng.random_range(0..3)).map(|_| {
            let at = rng.random_range(0..events.max(1));
            let kinds = [
                Upkeep::Flush,
                Upkeep::FlushSome,
                Upkeep::Compact,
                Upkeep::Restart,
            ];
            (at as u64, pick(rng, &kinds))
        });
        let upkeep = upkeep.collect();
        if !faults {
            return Self {
                upkeep,
                ..Self::default()
            };
        }
        let faults = (0..rng.random_range(0..3)).map(|_| fault(rng, events, mode));
        Self {
            upkeep,
            faults: faults.collect(),
            lags: rng.random_range(0..10) == 0,
            hold: (rng.random_range(0..6) == 0).then(|| rng.random_range(0..12)),
            ..Self::default()
        }
    }

    /// Adds the situations in which the hook could stop its node.
    fn add_dangers(&mut self, rng: &mut ChaCha8Rng, events: usize, mode: Mode) {
        let fatal_steps: &[Step] = match mode {
            Mode::Checkpoint => &[Step::MakeCheckpoint, Step::ReadRows],
            Mode::Snapshot => &[Step::MakeCheckpoint, Step::AppendSnapshot, Step::ReadRows],
            Mode::Live => &[Step::AppendSnapshot, Step::ReadRows],
        };
        match rng.random_range(0..16) {
            0..2 => self.fatal_step = Some(pick(rng, fatal_steps)),
            2..5 => {
                let at = rng.random_range(0..events.max(1));
                self.upkeep.push((at as u64, Upkeep::FillDisk));
            }
            5 => self.is_disk_scarce = true,
            _ => {}
        }
    }
}

/// Draws a fault for an epoch with `events` events.
fn fault(rng: &mut ChaCha8Rng, events: usize, mode: Mode) -> PlannedFault {
    let background_steps = match mode {
        Mode::Checkpoint => 8,
        Mode::Snapshot => 20,
        Mode::Live => 16,
    };
    match rng.random_range(0..100) {
        // A crash of the node itself.
        0..25 => {
            let point = pick(rng, Point::value_variants());
            let after = match point {
                Point::Event | Point::Applied | Point::Handled => {
                    rng.random_range(0..events.max(1) as u32)
                }
                _ => 0,
            };
            (Trigger::Point(point), after, crash(rng))
        }
        // A crash somewhere in the hook's work, or an operation of it that fails.
        25..50 => {
            let after = rng.random_range(0..14);
            (Trigger::Work(Work::Boundary), after, crash_or_failure(rng))
        }
        50..75 => {
            let after = rng.random_range(0..background_steps);
            (
                Trigger::Work(Work::Background),
                after,
                crash_or_failure(rng),
            )
        }
        // A crash or failure at a specific step, so that rare steps are covered too.
        75..85 => {
            let (step, effect) = (pick(rng, &Step::ALL), crash_or_failure(rng));
            (Trigger::Step(step), rng.random_range(0..2), effect)
        }
        85..95 => {
            let effects = [
                Effect::Fail(io::ErrorKind::Other),
                Effect::Panic,
                Effect::HalfThenFail,
                Effect::Crash,
                Effect::PowerLoss,
            ];
            (Trigger::CreateCheckpoint, 0, pick(rng, &effects))
        }
        _ => {
            let effect = Effect::Fail(io::ErrorKind::Other);
            (Trigger::LatestHandled, 0, effect)
        }
    }
}

/// Draws a fault for a start of the node. Most starts have none.
pub(super) fn fault_at_start(rng: &mut impl Rng) -> Option<PlannedFault> {
    let step_of_start = Trigger::Work(Work::Start);
    if rng.random_range(0..4) == 0 {
        let (trigger, after) = match rng.random_range(0..4) {
            0 => (Trigger::Point(Point::Opened), 0),
            _ => (step_of_start, rng.random_range(0..14)),
        };
        Some((trigger, after, crash(rng)))
    } else if rng.random_range(0..8) == 0 {
        let after = rng.random_range(0..10);
        Some((step_of_start, after, failure(rng)))
    } else {
        None
    }
}

fn crash_or_failure(rng: &mut impl Rng) -> Effect {
    if rng.random_range(0..3) > 0 {
        crash(rng)
    } else {
        failure(rng)
    }
}

fn failure(rng: &mut impl Rng) -> Effect {
    let kinds = [
        // These stand for a directory that cannot be read, a failed fsync, and a full disk.
        Effect::Fail(io::ErrorKind::PermissionDenied),
        Effect::Fail(io::ErrorKind::Other),
        Effect::DiskFull,
    ];
    pick(rng, &kinds)
}

fn crash(rng: &mut impl Rng) -> Effect {
    pick(rng, &[Effect::Crash, Effect::PowerLoss])
}

fn pick<T: Copy>(rng: &mut impl Rng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len() as u64) as usize]
}
