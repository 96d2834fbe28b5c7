//! `snapshot-bench`: prints the benchmark's table, and writes it as JSON.
//!
//! It fails if something cannot be measured, never because of a missed target.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;
use std::{env, fs};

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use lab::bench::{Bench, machine};

/// Measures the commands and the hook, and compares them with their targets (docs/performance.md)
#[derive(Debug, Parser)]
#[command(name = "snapshot-bench", version)]
struct Args {
    #[command(flatten)]
    bench: Bench,
    /// Directory on a disk for databases and snapshots [default: the directory of this binary]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Also write the table as JSON to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Run one task in this process, and print its time and memory as JSON
    #[arg(long, hide = true)]
    child: Option<String>,
}

fn main() -> ExitCode {
    lab::end(run(Args::parse()).map(|()| true))
}

fn run(args: Args) -> Result<()> {
    ensure!(cfg!(target_os = "linux"), "the benchmark needs Linux");
    let mut out = std::io::stdout().lock();
    if let Some(task) = args.child {
        let usage = lab::bench::tasks::run(&task)?;
        return Ok(serde_json::to_writer(out, &usage)?);
    }

    let program = env::current_exe()?;
    let parent = args.dir.unwrap_or_else(|| program.with_file_name(""));
    machine::require_disk(&parent)?;
    let dir = tempfile::Builder::new()
        .prefix("snapshot-bench-")
        .tempdir_in(&parent)
        .with_context(|| format!("cannot create a directory in {}", parent.display()))?;
    // Resolve this path before the current directory changes.
    let json_path = args.json.map(std::path::absolute).transpose()?;
    env::set_current_dir(dir.path())?;

    let report = args.bench.run()?;
    write!(out, "{report}")?;
    if let Some(path) = json_path {
        fs::write(&path, serde_json::to_string_pretty(&report)? + "\n")
            .with_context(|| format!("cannot write {}", path.display()))?;
    }
    dir.close().context("cannot remove the scratch directory")
}
