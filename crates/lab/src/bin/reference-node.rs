//! The program `reference-node`: creates sample databases, and runs simulated storage nodes.
//!
//! Only the command line and its output are here. The library does the work, and defines the
//! arguments of each command.

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};
use lab::follow::{Follow, follow};
use lab::node::bench_db::{BenchPlan, make_bench_db};
use lab::node::make_db::{DemoDb, DemoPlan, make_db, take_empty_dir};
use lab::simulation::{self, CRASHES, Cluster, FAULTS, Run};
use serde::Serialize;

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
        /// Directory to make, or an empty one (hidden files aside)
        #[arg(long)]
        dir: PathBuf,
        #[command(flatten)]
        plan: DemoPlan,
    },
    /// Make a large database quickly, in DIR/db: rows without events behind them
    BenchDb {
        /// Directory to make, or an empty one (hidden files aside)
        #[arg(long)]
        dir: PathBuf,
        #[command(flatten)]
        plan: BenchPlan,
    },
    /// Run clusters of nodes with everything going wrong that can, and check that all nodes that
    /// take a snapshot take the same one
    Simulate(Run),
    /// Run one such cluster and show what each node had at each boundary; its files stay
    Cluster {
        /// Directory to make, or an empty one (hidden files aside)
        #[arg(long)]
        dir: PathBuf,
        /// Seed of everything
        #[arg(long, default_value_t = 1)]
        seed: u64,
        /// Nodes
        #[arg(long, default_value_t = 4)]
        nodes: usize,
    },
    /// Run a node, with blob info snapshots on, along a stream of events from where it stands to
    /// the end
    ///
    /// The events are those of the seed, so that the process may end at any moment, be it by
    /// SIGKILL, and the next one goes on.
    Follow(Follow),
}

fn main() -> ExitCode {
    snapshot_file::os::raise_default_file_limit();
    lab::end(run(Cli::parse()).map(|()| true))
}

fn run(Cli { command, json }: Cli) -> Result<()> {
    match command {
        Command::MakeDb { dir, plan } => {
            let made = make_db(&dir, &plan)?;
            print(json, &made, || describe_demo(&made))
        }
        Command::BenchDb { dir, plan } => {
            let made = make_bench_db(&dir, &plan)?;
            print(json, &made, || format!("{}\n", made.database.display()))
        }
        Command::Cluster { dir, seed, nodes } => run_cluster(&dir, seed, nodes, json),
        Command::Simulate(run) => {
            let counts = simulation::run(&run)?;
            print(json, &counts, || format!("no violation: {:#?}\n", counts.0))
        }
        Command::Follow(plan) => follow(&plan),
    }
}

/// Simulates one cluster, and prints each node's digest at each boundary.
fn run_cluster(dir: &Path, seed: u64, nodes: usize, json: bool) -> Result<()> {
    take_empty_dir(dir)?;
    let cluster = Cluster {
        nodes: Some(nodes),
        epochs: Some(5),
        events: Some(2000),
        ..Cluster::new(seed)
    };

    // A table of digests, a line for each boundary and a column for each node.
    let mut lines = vec![vec!["epoch".to_owned()]];
    lines[0].extend((0..nodes).map(|number| format!("node {number}")));
    let counts = simulation::simulate(&cluster, dir, |epoch, digests| {
        let mut line = vec![format!("{:>5}", epoch.0)];
        for digest in digests {
            line.push(digest.as_deref().unwrap_or("skipped or failed").to_owned());
        }
        lines.push(line);
    })?;

    let [compared, crashes, faults] =
        ["artifacts compared", CRASHES, FAULTS].map(|name| counts.sum(name));
    print(json, &lines, || {
        format!(
            "{}checkpoints and snapshots compared byte for byte: {compared}; crashes: \
             {crashes}; other faults: {faults}\n",
            lab::table(&lines)
        )
    })
}

/// Prints `result` as JSON if `json` is set, and otherwise the text that `describe` returns.
fn print(json: bool, result: &impl Serialize, describe: impl FnOnce() -> String) -> Result<()> {
    let text = if json {
        serde_json::to_string_pretty(result)? + "\n"
    } else {
        describe()
    };
    match std::io::stdout().write_all(text.as_bytes()) {
        // The reader closed the pipe, as `head` does: not an error.
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

fn describe_demo(made: &DemoDb) -> String {
    let row_counts: String = made
        .tables
        .iter()
        .map(|(table, rows)| format!("{:<28} {rows:>10} rows\n", table.name()))
        .collect();
    format!(
        "the rows are in compacted files, in level 0 as merge operands, and in the write-ahead \
         log\n\
         {}epoch        {}\n\
         began with   {}:{}\n\
         next event   {}\n\
         database     {}\n\
         checkpoint   {}\n",
        row_counts,
        made.epoch,
        made.event_tx_digest,
        made.event_seq,
        made.next_event_index,
        made.database.display(),
        made.checkpoint.display()
    )
}
