//! Development tasks, run as `cargo xtask <task>` (the alias is in `.cargo/config.toml`).
//!
//! This crate never depends on RocksDB, so that it compiles quickly on a clean machine and can say
//! which build tools are missing. For the same reason, the alias builds it without the feature
//! `checks`, which leaves only the tasks that a new user needs first. For any other task, the
//! program rebuilds itself with that feature and starts again.
//!
//! The tasks are in `tasks/` and `golden/`. This file only dispatches.

#![cfg_attr(
    not(feature = "checks"),
    allow(dead_code, reason = "the other tasks use it")
)]

mod cargo;
#[cfg(feature = "checks")]
mod golden;
mod print;
#[cfg(all(test, feature = "checks"))]
mod regen_golden_tests;
mod repo;
mod rocksdb;
mod tasks;

use std::process::ExitCode;

use anyhow::Result;
use clap::{Parser, Subcommand};

use self::tasks::setup::{CARGO_DENY, Install, JQ};

/// The tasks that work without the feature `checks`.
#[cfg(not(feature = "checks"))]
const WITHOUT_CHECKS: [&str; 5] = ["setup", "demo", "simulate", "faults", "bench"];

#[derive(Parser)]
#[command(
    name = "cargo xtask",
    about = "Development tasks of this workspace",
    version
)]
struct Args {
    #[command(subcommand)]
    task: Task,
}

#[derive(Subcommand)]
enum Task {
    /// Check the build tools, and print the command that installs missing ones
    Setup {
        /// Run that command
        #[arg(long)]
        install: bool,
    },
    /// Compare the checkpoints of three nodes, then find and repair a wrong node
    Demo(tasks::demo::Options),
    /// Simulate clusters with seeded faults, and compare the snapshots of their nodes
    ///
    /// `--seeds N` runs N clusters, starting at `--seed S`. With `--restore`, nodes lose their
    /// databases. `--mutate MISTAKE` injects a bug that the simulation must detect.
    Simulate(tasks::programs::Arguments),
    /// Fail or kill every command at each of its file operations, and check what it leaves
    ///
    /// `--only COMMAND` runs one command, and `--case COMMAND/KIND/N` one case.
    Faults(tasks::programs::Arguments),
    /// Measure the whole job against the baseline and print one table
    ///
    /// `-- --help` lists the options.
    Bench(tasks::programs::Arguments),
    #[cfg(feature = "checks")]
    #[command(flatten)]
    Check(Check),
}

// The tasks that need the feature `checks`.
#[cfg(feature = "checks")]
#[derive(Subcommand)]
enum Check {
    /// Run the tests; with `--all`, everything that has to hold before a change lands
    Test(tasks::test::Options),
    /// Build the release files: a Debian package, an archive, the binary and their SHA-256 sums
    Dist(tasks::dist::Options),
    /// Run the libFuzzer targets in `fuzz/` on all cores
    Fuzz(tasks::fuzz::Options),
    /// Write the public API of the libraries to `api/*.txt`
    Api {
        /// Write nothing; fail if a listing would change
        #[arg(long)]
        check: bool,
        /// The profile in which the dependencies are compiled already
        #[arg(long, default_value = "dev")]
        profile: String,
    },
    /// Check the IDs of random blobs against Walrus's released encoder (needs Node.js)
    CompareWalrus(tasks::walrus_encoder::Options),
    /// Write the golden vectors of all format versions
    RegenGolden {
        /// Write nothing; fail if a vector would change
        #[arg(long)]
        check: bool,
        /// Rewrite vectors although their version is released
        #[arg(long, conflicts_with = "check")]
        allow_break: bool,
    },
}

fn main() -> ExitCode {
    match repo::prepare_environment().and_then(|()| start()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn start() -> Result<()> {
    #[cfg(not(feature = "checks"))]
    {
        let task = std::env::args().nth(1).unwrap_or_default();
        if !WITHOUT_CHECKS.contains(&task.as_str()) {
            return repo::start_with_checks();
        }
    }
    rocksdb::report_progress();
    run(Args::parse().task)
}

fn run(task: Task) -> Result<()> {
    match task {
        Task::Setup { install: true } => tasks::setup::run(Install::Yes, &[JQ, CARGO_DENY]),
        Task::Setup { install: false } => tasks::setup::run(Install::No, &[JQ, CARGO_DENY]),
        Task::Demo(options) => tasks::demo::run(&options),
        Task::Simulate(arguments) => tasks::programs::simulate(&arguments),
        Task::Faults(arguments) => tasks::programs::faults(&arguments),
        Task::Bench(arguments) => tasks::programs::bench(&arguments),
        #[cfg(feature = "checks")]
        Task::Check(check) => match check {
            Check::Test(options) => tasks::test::run(&options),
            Check::Dist(options) => tasks::dist::run(&options),
            Check::Fuzz(options) => tasks::fuzz::run(&options),
            Check::Api { check, profile } => tasks::api::run(check, &profile),
            Check::CompareWalrus(options) => tasks::walrus_encoder::run(&options),
            Check::RegenGolden { check, allow_break } => golden::run(check, allow_break),
        },
    }
}
