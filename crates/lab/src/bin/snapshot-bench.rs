//! `snapshot-bench`: prints the table of the whole job, and writes it as JSON.
//!
//! It fails when something cannot be measured, never because of a figure.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::{env, fs};

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};
use lab::bench::machine::{self, Machine, Watch};
use lab::bench::report::Report;
use lab::bench::scope::Scope;
use lab::bench::{Bench, Step};

/// Measures the whole job against the way the released node does it, in one run.
#[derive(Debug, Parser)]
#[command(
    name = "snapshot-bench",
    version,
    args_conflicts_with_subcommands = true
)]
struct Args {
    /// Rows of per_object_blob_info in the databases that are measured
    #[arg(long, default_value_t = 2_000_000)]
    rows: u64,
    /// Runs of each side; at least 5 for figures that are to be quoted
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Where databases and snapshots are made, on a disk; by default beside this program
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Also write the table as JSON to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Only this step (may be given several times)
    #[arg(long, value_enum, value_name = "NAME")]
    only: Vec<Step>,
    /// Also measure the cost for each row at 1/2, 1, 5/2, 5 and 10 times as many rows
    #[arg(long)]
    growth: bool,
    #[command(flatten)]
    scope: Scope,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// One task in this process; prints what it took as JSON
    #[command(hide = true)]
    Child { task: Vec<String> },
}

fn main() -> ExitCode {
    lab::end(run(Args::parse()).map(|()| true))
}

fn run(args: Args) -> Result<()> {
    let mut out = std::io::stdout().lock();
    if let Some(Command::Child { task }) = args.command {
        let took = lab::bench::tasks::run(&task)?;
        return Ok(serde_json::to_writer(out, &took)?);
    }
    let program = env::current_exe()?;
    let parent = args.dir.unwrap_or_else(|| program.with_file_name(""));
    machine::require_disk(&parent)?;
    let dir = tempfile::Builder::new()
        .prefix("snapshot-bench-")
        .tempdir_in(&parent)
        .with_context(|| format!("cannot make a directory in {}", parent.display()))?;
    let mut only = args.only;
    if args.scope.is_given() && !args.growth {
        only.push(Step::Growth);
    }
    let bench = Bench {
        dir: dir.path().to_path_buf(),
        rows: args.rows,
        runs: args.runs.into(),
        growth: args.scope,
        program,
    };
    let watch = Watch::start();
    let table = bench.run(|step| match step {
        Step::Growth => args.growth || only.contains(&step),
        Step::FullRate => only.contains(&step),
        _ => only.is_empty() || only.contains(&step),
    })?;
    let report = Report {
        machine: Machine::detect(),
        noise: watch.noise(),
        rows: bench.rows,
        runs: bench.runs,
        table,
    };
    out.write_all(report.text().as_bytes())?;
    if let Some(path) = args.json {
        fs::write(&path, serde_json::to_string_pretty(&report)? + "\n")
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    dir.close().context("cannot remove the scratch directory")
}
