//! The tasks that build the workspace's programs and run one of them: `simulate`, `faults`,
//! `bench`.
//!
//! The programs define and describe their own arguments.

use std::ffi::OsString;
use std::path::PathBuf;

use anyhow::Result;
use xshell::{Shell, cmd};

use super::setup::{self, Install};
use crate::rocksdb::OPTIMIZED;
use crate::{cargo, print, repo};

/// Optimizes the baseline of the benchmark as much as the code that is compared with it.
const FAIR: &str = "--config=profile.release.package.lab.opt-level=3";

#[derive(Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Passed to the program as they are; `-- --help` lists what it takes
    #[arg(
        trailing_var_arg = true,
        allow_hyphen_values = true,
        value_name = "ARGUMENT"
    )]
    rest: Vec<OsString>,
}

pub(crate) fn simulate(arguments: &Arguments) -> Result<()> {
    let arguments = [&["simulate".into()], &arguments.rest[..]].concat();
    run("reference-node", &[], &arguments)
}

pub(crate) fn faults(arguments: &Arguments) -> Result<()> {
    run("fault-injection", &[], &arguments.rest)
}

pub(crate) fn bench(arguments: &Arguments) -> Result<()> {
    run("snapshot-bench", &[OPTIMIZED, FAIR], &arguments.rest)
}

fn run(program: &str, options: &[&str], arguments: &[OsString]) -> Result<()> {
    setup::run(Install::Ask, &[])?;
    print::heading("build");
    // The whole workspace is always selected: with a smaller selection, cargo may compile RocksDB
    // again.
    let selection = [&["--workspace", "--bins"], options].concat();
    let program = build(&repo::shell()?, &selection)?.join(program);
    // The program runs in the user's directory, as its arguments may have relative paths.
    let here = Shell::new()?;
    Ok(cmd!(here, "{program} {arguments...}").run()?)
}

/// Builds programs of the workspace and returns the directory they are in.
pub(crate) fn build(sh: &Shell, selection: &[&str]) -> Result<PathBuf> {
    cmd!(sh, "cargo build --locked --release {selection...}").run()?;
    Ok(cargo::metadata(sh)?.target_directory.join("release"))
}
