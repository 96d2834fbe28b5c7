//! The tasks that build the workspace's programs and run one of them: `simulate`, `faults`,
//! `bench`.
//!
//! The programs define and describe their own arguments.

use std::ffi::OsString;

use anyhow::Result;
use xshell::{Shell, cmd};

use super::setup::{self, Install};
use crate::cargo::{self, Profile};
use crate::{print, repo};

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
    run("reference-node", &arguments)
}

pub(crate) fn faults(arguments: &Arguments) -> Result<()> {
    run("fault-injection", &arguments.rest)
}

pub(crate) fn bench(arguments: &Arguments) -> Result<()> {
    run("snapshot-bench", &arguments.rest)
}

fn run(program: &str, arguments: &[OsString]) -> Result<()> {
    setup::run(Install::Ask, &[])?;
    print::heading("build");
    // `program` starts the other two programs. It runs for minutes, so the build is optimized.
    let programs = [program, "blob-snapshot", "reference-node"];
    let program = cargo::build(&repo::shell()?, Profile::Release, &programs)?.join(program);
    // The program runs in the user's directory, as its arguments may have relative paths.
    let here = Shell::new()?;
    Ok(cmd!(here, "{program} {arguments...}").run()?)
}
