//! `snapshot-bench`: prints the table of the whole job, and writes it as JSON.
//!
//! It fails when something cannot be measured, never because of a figure.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::{env, fs};

use anyhow::{Context as _, Result};
use clap::{Parser, Subcommand};
use lab::bench::{Bench, machine};

/// Measures the whole job against the way the released node does it, in one run.
#[derive(Debug, Parser)]
#[command(
    name = "snapshot-bench",
    version,
    args_conflicts_with_subcommands = true
)]
struct Args {
    #[command(flatten)]
    bench: Bench,
    /// Where databases and snapshots are made, on a disk; by default beside this program
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Also write the table as JSON to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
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
    let report = args.bench.run(dir.path())?;
    out.write_all(report.text().as_bytes())?;
    if let Some(path) = args.json {
        fs::write(&path, serde_json::to_string_pretty(&report)? + "\n")
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    dir.close().context("cannot remove the scratch directory")
}
