//! The program `reference-node`: makes databases to look at and to measure with, and runs nodes.
//!
//! Only the command line and its output are here. The library does the work, and defines the arguments of each command.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use lab::node::bench_db::{BenchPlan, make_bench_db};
use lab::node::follow::{Follow, Message, follow};
use lab::node::make_db::{DemoDb, DemoPlan, make_db, take_empty_dir};
use lab::simulation::{self, BoundaryReport, Cluster, Run, Statistics};
use node_hook::{DIRECTORY, Mode};
use serde::Serialize;

/// Seeds after which a simulation says how far it is.
const PROGRESS_EVERY: u64 = 500;

/// Makes databases like those of a storage node
#[derive(Debug, Parser)]
#[command(name = "reference-node", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// Print what was made or found as JSON
    #[arg(long, global = true)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make a realistic database and a checkpoint of it at an epoch boundary
    ///
    /// DIR/db is the database, closed with part of its rows only in the write-ahead log;
    /// DIR/checkpoint_epoch_N is a checkpoint with the same rows. Both are the same for the same
    /// arguments, as far as rows go.
    MakeDb {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        plan: DemoPlan,
    },
    /// Make a large database quickly, in DIR/db: rows without events behind them
    BenchDb {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        plan: BenchPlan,
    },
    /// Run clusters of nodes with everything going wrong that can, and check that all nodes that take
    /// a snapshot take the same one
    Simulate(Run),
    /// Run one such cluster and show what each node had at each boundary; its files stay
    Cluster {
        #[command(flatten)]
        target: Target,
        /// Seed of everything
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Nodes
        #[arg(long, default_value_t = 4)]
        nodes: usize,
        /// Epochs to live through
        #[arg(long, default_value_t = 5)]
        epochs: usize,
        /// Events in each epoch
        #[arg(long, default_value_t = 2000)]
        events: usize,
    },
    /// Run a node, with blob info snapshots on, along a stream of events from where it stands to the end
    ///
    /// The events are those of the seed, so that the process may end at any moment, be it by SIGKILL,
    /// and the next one goes on.
    Follow(Follow),
}

#[derive(Debug, Args)]
struct Target {
    /// Directory to make, or an empty one (hidden files aside)
    #[arg(long)]
    dir: PathBuf,
}

fn main() -> ExitCode {
    lab::end(run(Cli::parse()).map(|()| true))
}

fn run(Cli { command, json }: Cli) -> Result<()> {
    match command {
        Command::MakeDb { target, plan } => {
            let made = make_db(&target.dir, &plan)?;
            print(json, &made, || describe_demo(&made))
        }
        Command::BenchDb { target, plan } => {
            let made = make_bench_db(&target.dir, &plan)?;
            print(json, &made, || format!("{}\n", made.database.display()))
        }
        Command::Cluster {
            target: Target { dir },
            seed,
            nodes,
            epochs,
            events,
        } => {
            take_empty_dir(&dir)?;
            let cluster = Cluster {
                nodes: Some(nodes),
                epochs: Some(epochs),
                events: Some(events),
                ..Cluster::new(seed)
            };
            let mut boundaries = Vec::new();
            let counts = simulation::simulate(&cluster, &dir, |boundary| {
                boundaries.push(boundary.clone());
            })?;
            print(json, &boundaries, || {
                describe_cluster(&dir, &boundaries, &counts)
            })
        }
        Command::Simulate(run) => {
            let counts = simulation::run(&run, |done| {
                if done % PROGRESS_EVERY == 0 {
                    eprintln!("{done} of {} seeds", run.count);
                }
            })?;
            print(json, &counts, || describe_simulation(&run, &counts))
        }
        Command::Follow(plan) => follow(&plan, move |message| print_at_once(json, message)),
    }
}

/// Prints one line and flushes it, as the process may be killed right after.
fn print_at_once(json: bool, message: &Message) {
    let line = match json {
        true => serde_json::to_string(message).unwrap_or_else(|error| error.to_string()),
        false => message.to_string(),
    };
    let mut out = std::io::stdout().lock();
    // A reader that has closed the pipe does not keep a node from its work.
    let _ = writeln!(out, "{line}").and_then(|()| out.flush());
}

fn print(json: bool, made: &impl Serialize, describe: impl FnOnce() -> String) -> Result<()> {
    let text = match json {
        true => serde_json::to_string_pretty(made)? + "\n",
        false => describe(),
    };
    match std::io::stdout().write_all(text.as_bytes()) {
        // The reader closed the pipe, as `head` does: not an error.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

fn describe_demo(made: &DemoDb) -> String {
    let rows = made.tables.iter();
    let rows = rows.map(|(table, rows)| format!("{:<28} {rows:>10} rows\n", table.name()));
    format!(
        "the rows are in compacted files, in level 0 as merge operands, and in the write-ahead log\n\
         {}epoch        {}\nbegan with   {}:{}\nnext event   {}\ndatabase     {}\ncheckpoint   {}\n",
        rows.collect::<String>(),
        made.epoch,
        made.event_tx_digest,
        made.event_seq,
        made.next_event_index,
        made.database.display(),
        made.checkpoint.display()
    )
}

/// Describes the runs of a simulation, and the faults in them.
fn describe_simulation(run: &Run, counts: &Statistics) -> String {
    let last = run.first.saturating_add(run.count.saturating_sub(1));
    let mut text = format!(
        "seeds {} to {last}: {} clusters, {} nodes, {} starts, {} events\n\
         {} boundaries compared between nodes; {} checkpoints and snapshots compared byte for byte, \
         in both framings: all the same\n",
        run.first,
        counts.seeds,
        counts.nodes,
        counts.starts,
        counts.events,
        counts.boundaries_compared,
        counts.artifacts_compared
    );
    let (before, after) = (counts.restores_before_switch, counts.restores_after_switch);
    if before + after > 0 {
        text += &format!(
            "{before} nodes restored before the switch (version 1 and a list), {after} after it (version 2); \
             their invalid blobs: {} with an object, {} without\n\
             {} rows of aggregate_blob_info compared with a node that saw all events\n",
            counts.marks_with_object, counts.marks_without_object, counts.aggregate_rows_compared
        );
    }
    for (what, by_kind) in [
        ("answers of the hook:".to_owned(), &counts.outcomes),
        ("correct votes:".to_owned(), &counts.votes),
        (
            format!("crashes: {}", counts.crash_count()),
            &counts.crashes,
        ),
        (
            format!("other faults: {}", counts.fault_count()),
            &counts.faults,
        ),
    ] {
        let kinds = by_kind.iter();
        let kinds = kinds.map(|(kind, count)| format!("{count:>9}  {kind}\n"));
        text += &format!("{what}\n{}", kinds.collect::<String>());
    }
    text
}

/// A table of digests, a line for each boundary and a column for each node.
fn describe_cluster(dir: &Path, boundaries: &[BoundaryReport], counts: &Statistics) -> String {
    let Some(last) = boundaries.last() else {
        return String::new();
    };
    let numbers = 0..last.nodes.len();
    let line = |first: String, cells: Vec<String>| [vec![first], cells].concat();
    let modes = last.nodes.iter().map(|node| match node.mode {
        Mode::Checkpoint => "keeps checkpoints".to_owned(),
        Mode::Snapshot => "keeps snapshots".to_owned(),
        Mode::Live => "snapshots live".to_owned(),
    });
    let names = numbers.clone().map(|number| format!("node {number}"));
    let mut lines = vec![
        line("epoch".to_owned(), names.collect()),
        line(String::new(), modes.collect()),
    ];
    let mut remarks = String::new();
    for BoundaryReport { epoch, nodes } in boundaries {
        for (number, node) in nodes.iter().enumerate() {
            if let Some(remark) = &node.remark {
                remarks += &format!("node {number} at the boundary to epoch {epoch}: {remark}\n");
            }
        }
        let digests = nodes.iter().map(|node| node.digest.as_deref());
        let digests = digests.map(|digest| digest.unwrap_or("none").to_owned());
        lines.push(line(format!("{:>5}", epoch.0), digests.collect()));
    }
    let crashes = last.nodes.iter();
    let crashes = crashes.map(|node| count(node.crashes, "crash", "crashes"));
    lines.push(line(String::new(), crashes.collect()));
    let kept = numbers.map(|number| {
        let directory = dir.join(format!("node-{number}")).join(DIRECTORY);
        format!("node {number} keeps them in {}\n", directory.display())
    });
    format!(
        "{}{remarks}{} checkpoints and snapshots compared byte for byte, in both framings, with {} and {} on the way\n{}",
        lab::table(&lines),
        counts.artifacts_compared,
        count(counts.crash_count(), "crash", "crashes"),
        count(counts.fault_count(), "other fault", "other faults"),
        kept.collect::<String>()
    )
}

fn count(number: u64, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}
