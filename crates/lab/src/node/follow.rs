//! Runs a node as a process that follows a seeded stream of events, and can kill itself with SIGKILL at a chosen place.
//!
//! The caller gets a message for each step and prints it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::{fmt, fs, io};

use anyhow::{Context as _, Result, bail};
use node_hook::{BlobInfoSnapshotConfig, Mode, Outcome, Probe, Step};
use rustix::process::{Signal, getpid, kill_process};
use serde::{Deserialize, Serialize};
use snapshot_format::Epoch;
use tokio::runtime;
use tokio::task::yield_now;

use crate::node::error::NodeError;
use crate::node::point::{Point, Watch};
use crate::node::{Handled, Instruments, NodeConfig, ReferenceNode};
use crate::simulation::EventStream;

#[derive(Clone, Debug, clap::Args)]
pub struct Follow {
    /// The node's directory, which is that of its database; made if missing
    #[arg(long)]
    pub dir: PathBuf,
    #[command(flatten)]
    pub stream: EventStream,
    /// The hook's mode: `checkpoint` keeps a checkpoint of each boundary, `snapshot` and `live` write a snapshot file
    #[arg(long, default_value = "checkpoint", value_parser = mode)]
    pub mode: Mode,
    /// Write snapshots as released nodes do, without the hook
    #[arg(long, conflicts_with = "mode")]
    pub released_writer: bool,
    /// Wait for background work at the start and after each boundary, not only at the end
    ///
    /// This makes the order of steps reproducible.
    #[arg(long)]
    pub settle: bool,
    /// Die by SIGKILL before the K-th step of the hook's work on disk, from 0
    #[arg(long, value_name = "K", conflicts_with = "kill_at_point")]
    pub kill_at_step: Option<u64>,
    /// Die by SIGKILL at this point of the node's own work
    #[arg(long, value_name = "NAME", value_enum)]
    pub kill_at_point: Option<Point>,
    /// How often the node passes that point before it dies there
    #[arg(
        long,
        value_name = "N",
        default_value_t = 0,
        requires = "kill_at_point"
    )]
    pub passes: u64,
}

fn mode(name: &str) -> Result<Mode, serde_json::Error> {
    serde_json::from_value(name.into())
}

/// A progress message. `next_event_index` is the next event to handle, and `event_index` is the boundary's event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum Message {
    Started {
        next_event_index: u64,
    },
    Boundary {
        epoch: u32,
        event_index: u64,
        outcome: String,
    },
    Dying {
        /// The step or point at which the node kills itself.
        at: String,
        path: PathBuf,
    },
    /// The stream is at its end, and background work is done.
    Ended {
        next_event_index: u64,
        /// Steps of the hook's work on disk in this process.
        steps: u64,
    },
}

/// Follows the stream from the node's next event to the end. `report` may be called from any thread.
pub fn follow(plan: &Follow, report: impl Fn(&Message) + Send + Sync + 'static) -> Result<()> {
    fs::create_dir_all(&plan.dir).with_context(|| format!("cannot make {}", plan.dir.display()))?;
    let killer = Arc::new(Killer {
        plan: plan.clone(),
        steps: AtomicU64::new(0),
        points: AtomicU64::new(0),
        report: Box::new(report),
    });
    let instruments = Instruments {
        watch: Some(Arc::clone(&killer) as Arc<dyn Watch>),
        probe: Some(Arc::clone(&killer) as Arc<dyn Probe>),
        ..Instruments::default()
    };
    // Short delays, so that all deferred work is due within an epoch of some dozens of events.
    let config = NodeConfig {
        blob_info_snapshot: BlobInfoSnapshotConfig {
            enabled: !plan.released_writer,
            mode: plan.mode,
            ..BlobInfoSnapshotConfig::default()
        },
        activation_epoch: plan.stream.activation_epoch.map(Epoch),
        released_writer: plan.released_writer,
        finisher_delay: 5,
        phase_two_delay: 11,
        consistency_check_delay: 17,
        sync_delay: 3,
        ..NodeConfig::default()
    };
    let mut node = ReferenceNode::open_with(&plan.dir, config, instruments)?;
    let runtime = runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    runtime.block_on(run(plan, &mut node, &killer))
}

async fn run(plan: &Follow, node: &mut ReferenceNode, killer: &Killer) -> Result<()> {
    node.start();
    (killer.report)(&Message::Started {
        next_event_index: node.next_event_index(),
    });
    if plan.settle {
        node.snapshots().idle().await;
    }
    if let Some(cursor) = node.tables().event_cursor()? {
        let next = cursor.next_event_index();
        // The cursor has the ID of the last handled event or, after a restore, of the next event.
        let later = plan.stream.events().skip_while(|at| at.index + 1 < next);
        let near: Vec<_> = later.take(2).map(|event| event.id).collect();
        if !near.is_empty() && !near.contains(&cursor.event_id()) {
            bail!(
                "the event {} at which the database in {} stands is not in this stream; give the --seed it was made with, \
                 or another --dir",
                cursor.event_id(),
                plan.dir.display()
            );
        }
    }
    for event in plan.stream.events() {
        if let Handled::Boundary(boundary, outcome) = node.handle(&event).await? {
            (killer.report)(&Message::Boundary {
                epoch: boundary.epoch.0,
                event_index: boundary.event_index,
                outcome: match outcome {
                    Outcome::Taken => "taken".to_owned(),
                    Outcome::Skipped(reason) => format!("skipped: {reason}"),
                    Outcome::Failed(stage) => format!("failed: {}", stage.name()),
                },
            });
            if plan.settle {
                node.snapshots().idle().await;
            }
        }
        // Yield as a real node's handlers do, so that the hook's background tasks can start.
        yield_now().await;
    }
    node.snapshots().idle().await;
    (killer.report)(&Message::Ended {
        next_event_index: node.next_event_index(),
        steps: killer.steps.load(Ordering::Acquire),
    });
    Ok(())
}

/// Kills the process at the chosen step or point.
struct Killer {
    plan: Follow,
    steps: AtomicU64,
    /// How often the node has passed the chosen point.
    points: AtomicU64,
    report: Box<dyn Fn(&Message) + Send + Sync>,
}

impl Killer {
    /// Kills this process. Returns only if the system refuses.
    fn kill(&self, at: String, path: &Path) -> io::Error {
        let path = path.to_owned();
        (self.report)(&Message::Dying { at, path });
        match kill_process(getpid(), Signal::KILL) {
            Ok(()) => io::Error::other("the process is alive after SIGKILL"),
            Err(error) => error.into(),
        }
    }
}

impl Probe for Killer {
    fn step(&self, step: Step, path: &Path) -> io::Result<()> {
        let number = self.steps.fetch_add(1, Ordering::AcqRel);
        if self.plan.kill_at_step == Some(number) {
            return Err(self.kill(format!("{step:?}"), path));
        }
        Ok(())
    }
}

impl Watch for Killer {
    fn at(&self, at: Point) -> Result<(), NodeError> {
        if self.plan.kill_at_point == Some(at)
            && self.points.fetch_add(1, Ordering::AcqRel) == self.plan.passes
        {
            let refused = self.kill(format!("{at:?}"), Path::new(""));
            return Err(anyhow::Error::from(refused).into());
        }
        Ok(())
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started { next_event_index } => {
                write!(f, "started, event {next_event_index} is next")
            }
            Self::Boundary {
                epoch,
                event_index,
                outcome,
            } => write!(f, "epoch {epoch} began with event {event_index}: {outcome}"),
            Self::Dying { at, path } => write!(f, "SIGKILL at {at} {}", path.display()),
            Self::Ended {
                next_event_index,
                steps,
            } => write!(
                f,
                "ended before event {next_event_index}, after {steps} steps of the hook"
            ),
        }
    }
}
