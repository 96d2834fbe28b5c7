//! The program `reference-node`: makes databases to look at and to measure with, and runs nodes.
//!
//! Only the command line and its output are here. The library does the work, and defines the arguments of each command.

use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::Result;
use clap::{Args, Parser, Subcommand};
use lab::node::bench_db::{BenchPlan, make_bench_db};
use lab::node::follow::{Follow, Message, follow};
use lab::node::make_db::{DemoDb, DemoPlan, make_db, take_empty_dir};
use lab::simulation::{self, BoundaryReport, Cluster, Run, Statistics};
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
        } => {
            take_empty_dir(&dir)?;
            let cluster = Cluster {
                nodes: Some(nodes),
                epochs: Some(5),
                events: Some(2000),
                ..Cluster::new(seed)
            };
            let mut boundaries = Vec::new();
            let counts = simulation::simulate(&cluster, &dir, |boundary| {
                boundaries.push(boundary.clone());
            })?;
            print(json, &boundaries, || {
                describe_cluster(nodes, &boundaries, &counts)
            })
        }
        Command::Simulate(run) => {
            let counts = simulation::run(&run, |done| {
                if done % PROGRESS_EVERY == 0 {
                    eprintln!("{done} of {} seeds", run.count);
                }
            })?;
            print(json, &counts, || format!("no violation: {counts:#?}\n"))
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

/// A table of digests, a line for each boundary and a column for each node.
fn describe_cluster(nodes: usize, boundaries: &[BoundaryReport], counts: &Statistics) -> String {
    let mut heading = vec!["epoch".to_owned()];
    heading.extend((0..nodes).map(|number| format!("node {number}")));
    let mut lines = vec![heading];
    for BoundaryReport { epoch, digests } in boundaries {
        let mut line = vec![format!("{:>5}", epoch.0)];
        for digest in digests {
            line.push(digest.as_deref().unwrap_or("skipped or failed").to_owned());
        }
        lines.push(line);
    }
    format!(
        "{}checkpoints and snapshots compared byte for byte: {}; crashes: {}; other faults: {}\n",
        lab::table(&lines),
        counts.artifacts_compared,
        counts.crash_count(),
        counts.fault_count()
    )
}
