//! Generates a random test sequence from a seed. Each step is something that an operator, a node or
//! a failing disk does to a database.

use rand::Rng as _;
use rand::seq::IndexedRandom as _;
use rand_chacha::ChaCha8Rng;

use crate::faults::syscalls::Class::{self, Change, Make, Name, Open, Sync, Write};

/// One thing that happens to the database's directory.
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// A repair or, if the directory has no database, a restore.
    Restore(Restore),
    /// The node starts, stores slivers and stops.
    Node {
        flushes: bool,
        mishap: Option<Mishap>,
    },
    /// The directory is replaced by a copy of itself, with other inodes and times.
    Copy,
    /// The node's own backup replaces the database's files.
    Backup { is_read_only: bool },
    /// The disk corrupts a record of the WAL.
    CorruptWal,
    /// The node flushes some column families, which starts a new WAL file, writes more, and stops.
    /// The disk then damages the older WAL file, which the other column families still need.
    CorruptOlderWal {
        /// The actions that flush, as arguments of `fault-injection node`.
        flush: &'static str,
        is_truncated: bool,
    },
    /// The disk loses or truncates an SST file. `choice` selects it.
    DamageTable { choice: usize, is_truncated: bool },
    /// The file `CURRENT` is emptied or deleted.
    LoseCurrent { is_emptied: bool },
    /// The database's files are moved aside, as in "A lost database" in `docs/recovery.md`.
    Lose {
        /// Whether the operator has tried RocksDB's own repair first, which leaves `lost/`.
        tried_rocksdb: bool,
    },
}

impl Step {
    pub(super) const fn corrupts_wal(&self) -> bool {
        matches!(self, Self::CorruptWal | Self::CorruptOlderWal { .. })
    }

    /// Whether the step itself may lose slivers, or keep a node from starting.
    pub(super) const fn is_destructive(&self) -> bool {
        self.corrupts_wal()
            || matches!(
                self,
                Self::Lose { .. } | Self::LoseCurrent { .. } | Self::DamageTable { .. }
            )
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Restore {
    pub(super) snapshot: &'static str,
    pub(super) is_dry_run: bool,
    /// Whether a repair gets `--keep-old`, which saves a copy of the old database.
    pub(super) keeps_old: bool,
    pub(super) mishap: Option<Mishap>,
}

/// A fault, and the moment at which it strikes a program.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mishap {
    pub(super) kind: MishapKind,
    pub(super) phase: Phase,
    /// How much of the phase has passed, in thousandths.
    pub(super) progress: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MishapKind {
    Kill,
    TornWrite,
    Terminate,
    IoError,
    FullDisk,
}

/// A subset of a program's file operations, one of which gets the fault. A uniform choice among all
/// operations would rarely hit the few critical ones around the switch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Phase {
    Anywhere,
    Renaming,
    Syncing,
    Writing,
    /// A repair copies the old database.
    Keeping,
    /// A repair has moved its files into the database, and is about to switch.
    Switching,
}

impl Phase {
    pub(super) const ALL: [Self; 6] = [
        Self::Anywhere,
        Self::Renaming,
        Self::Syncing,
        Self::Writing,
        Self::Keeping,
        Self::Switching,
    ];

    /// Returns the path to watch, and the classes of operations on or below it that belong to this
    /// phase. An empty path stands for the whole working directory.
    pub(super) const fn operations(self) -> (&'static str, &'static [Class]) {
        const CHANGES: &[Class] = &[Write, Change, Sync, Make, Name, Open];
        match self {
            Self::Anywhere => ("", CHANGES),
            Self::Renaming => ("", &[Name]),
            Self::Syncing => ("", &[Sync]),
            Self::Writing => ("", &[Write]),
            Self::Keeping => ("db/.blob-snapshot-restore", &[Make]),
            Self::Switching => ("db/.blob-snapshot-restore/CURRENT", CHANGES),
        }
    }
}

/// The steps of the sequence with this `seed`.
pub(super) fn sequence(seed: u64) -> Vec<Step> {
    let rng = &mut crate::random(seed, 0);
    let length = rng.random_range(3..=5);

    let mut steps = Vec::new();
    while steps.len() < length {
        // The width of each range is the weight of its step.
        match rng.random_range(0..20) {
            0..=1 => steps.push(Step::Restore(Restore {
                is_dry_run: true,
                ..restore_with_risk(rng, 0.2)
            })),
            2..=8 => steps.push(Step::Restore(restore_with_risk(rng, 0.7))),
            9..=14 => steps.push(random_node(rng)),
            15 => steps.push(Step::Copy),
            16 => steps.push(Step::Backup {
                is_read_only: rng.random(),
            }),
            17 => steps.extend([Step::CorruptWal, Step::Restore(restore_with_risk(rng, 0.8))]),
            _ => {
                let tried_rocksdb = rng.random();
                steps.extend([
                    Step::Lose { tried_rocksdb },
                    Step::Restore(restore_with_risk(rng, 0.3)),
                ]);
            }
        }
    }
    steps.extend(random_ending(rng));
    steps
}

/// Chooses the last steps, if any. They cause severe damage, after which the operator depends on
/// the advice in error messages.
fn random_ending(rng: &mut ChaCha8Rng) -> Vec<Step> {
    match rng.random_range(0..8) {
        0 | 3 => {
            let flushes = [
                "flush-primary",
                "flush-primary flush-metadata-flag",
                "flush-metadata-deletion",
            ];
            let damage = Step::CorruptOlderWal {
                flush: choose(rng, &flushes),
                is_truncated: rng.random(),
            };
            let repair = Step::Restore(restore_with_risk(rng, 0.7));
            let retry = Step::Restore(restore_with_risk(rng, 0.0));
            vec![damage, repair, retry]
        }
        1 => vec![Step::LoseCurrent {
            is_emptied: rng.random(),
        }],
        2 => {
            let tried_rocksdb = false;
            vec![Step::Lose { tried_rocksdb }, random_node(rng)]
        }
        4 => vec![Step::DamageTable {
            choice: rng.random_range(0..1000),
            is_truncated: rng.random(),
        }],
        _ => Vec::new(),
    }
}

/// A random restore. `risk` is the probability that it has a mishap.
fn restore_with_risk(rng: &mut ChaCha8Rng, risk: f64) -> Restore {
    use MishapKind::{FullDisk, IoError, Kill, Terminate};

    // `Kill` is repeated to make it more likely.
    let kinds = [Kill, Kill, Kill, Terminate, IoError, FullDisk];
    let has_mishap = rng.random_bool(risk);
    Restore {
        snapshot: choose(rng, &["a.bin", "b.bin"]),
        is_dry_run: false,
        keeps_old: rng.random(),
        mishap: has_mishap.then(|| random_mishap(rng, &kinds, &Phase::ALL)),
    }
}

fn random_node(rng: &mut ChaCha8Rng) -> Step {
    let phases = [Phase::Anywhere, Phase::Renaming, Phase::Syncing];
    let mishap = match rng.random_range(0..4) {
        0 => None,
        1 => Some(random_mishap(
            rng,
            &[MishapKind::TornWrite],
            &[Phase::Writing],
        )),
        _ => Some(random_mishap(rng, &[MishapKind::Kill], &phases)),
    };
    let flushes = rng.random();
    Step::Node { flushes, mishap }
}

fn random_mishap(rng: &mut ChaCha8Rng, kinds: &[MishapKind], phases: &[Phase]) -> Mishap {
    Mishap {
        kind: choose(rng, kinds),
        phase: choose(rng, phases),
        progress: rng.random_range(0..1000),
    }
}

pub(super) fn choose<T: Copy>(rng: &mut ChaCha8Rng, choices: &[T]) -> T {
    *choices.choose(rng).expect("no list of choices is empty")
}
