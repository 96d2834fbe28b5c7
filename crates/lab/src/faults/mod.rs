//! Injects an error or a kill at each file operation of a program, and checks the files that
//! remain.
//!
//! A *campaign* does that for many commands. `cargo xtask faults` runs it, and `docs/testing.md`
//! lists the requirements that it checks. This file has the command line of `fault-injection`.

mod campaign;
mod commands;
mod fixtures;
mod interleave;
mod judge;
#[cfg(test)]
mod manual;
mod node_writes;
mod power_loss;
mod sequences;
mod starting_node;
mod supervise;
mod syscalls;
mod worker;

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use crate::faults::commands::FaultKind;
use crate::faults::syscalls::Class;

/// Fails or kills every command at each of its file operations, and checks what it leaves
#[derive(Debug, Parser)]
#[command(
    name = "fault-injection",
    version,
    args_conflicts_with_subcommands = true,
    subcommand_negates_reqs = true
)]
struct Cli {
    #[command(subcommand)]
    command: Option<Part>,
    #[command(flatten)]
    campaign: campaign::Options,
}

/// Parts of the campaign that run as separate processes.
#[derive(Debug, Subcommand)]
enum Part {
    /// Cut the power during commands and after them, on a mounted image; needs root
    PowerLoss(power_loss::Options),
    /// Play random sequences of repairs, crashes, copies and backups on one directory
    Sequences(sequences::Options),
    /// Run any program, list its file operations below a directory, and inject a fault into one of
    /// them
    Watch {
        /// The directory to watch
        #[arg(long, value_name = "DIR")]
        below: PathBuf,
        /// Number of the operation that gets the fault, from 1
        #[arg(long, value_name = "N", requires = "kind")]
        at: Option<usize>,
        /// The kind of fault
        #[arg(long)]
        kind: Option<FaultKind>,
        #[arg(last = true, required = true)]
        program: Vec<OsString>,
    },
    /// Set up tracing, then execute the program
    #[command(hide = true)]
    Launch {
        /// Numbers of the system calls at which it stops
        calls: Vec<i64>,
        #[arg(last = true)]
        program: Vec<OsString>,
    },
    /// Open a database as a node does, perform the actions, and exit
    #[command(hide = true)]
    Node {
        database: PathBuf,
        actions: Vec<interleave::Action>,
        #[command(flatten)]
        boundary: interleave::BoundaryOptions,
    },
}

pub fn main() -> ExitCode {
    crate::end(run(Cli::parse()))
}

/// Runs the subcommand, or else the campaign. Returns `false` if a requirement was violated.
fn run(cli: Cli) -> Result<bool> {
    match cli.command {
        None => return campaign::run(&cli.campaign),
        Some(Part::PowerLoss(options)) => return power_loss::run(&options),
        Some(Part::Sequences(options)) => return sequences::run(&options),
        Some(Part::Watch {
            below,
            at,
            kind,
            program,
        }) => watch(&below, kind, at, &program)?,
        Some(Part::Launch { calls, program }) => supervise::launch(&calls, &program)?,
        Some(Part::Node {
            database,
            actions,
            boundary,
        }) => interleave::run_node(&database, &actions, boundary)?,
    }
    Ok(true)
}

/// Runs a program, and prints its file operations below the directory `below`.
///
/// If a `kind` of fault is given, only the operations to which it applies are numbered and printed,
/// and operation number `at` gets the fault.
fn watch(
    below: &Path,
    kind: Option<FaultKind>,
    at: Option<usize>,
    program: &[OsString],
) -> Result<()> {
    let output = tempfile::tempdir()?;
    let fault = kind.map(FaultKind::fault);
    let plan = supervise::Plan {
        program,
        dir: &std::env::current_dir()?,
        environment: &[],
        watched: &below.canonicalize()?,
        classes: kind.map_or(Class::ALL, FaultKind::classes),
        aim: None,
        output: output.path(),
        limit: supervise::TIME_LIMIT,
    };
    let run = supervise::run(&plan, at.zip(fault))?;

    for (number, operation) in run.operations.iter().enumerate() {
        println!(
            "{} {} {}",
            number + 1,
            operation.name,
            operation.path.display()
        );
    }
    println!("{:?}\n{}{}", run.exit, run.stdout, run.stderr);
    Ok(())
}
