//! Reads from `cargo metadata`: the members of the workspace, their dependencies, and the target
//! directory. Also has the options of cargo that several tasks share.

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use serde::Deserialize;
use xshell::{Shell, cmd};

/// The part of `cargo metadata` that the tasks read.
#[derive(Debug, Deserialize)]
pub(crate) struct Metadata {
    pub(crate) packages: Vec<Package>,
    pub(crate) target_directory: PathBuf,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) license: Option<String>,
    pub(crate) rust_version: Option<String>,
    pub(crate) manifest_path: PathBuf,
    /// `None` for members of the workspace.
    pub(crate) source: Option<String>,
    pub(crate) dependencies: Vec<Dependency>,
}

/// One line of a `[dependencies]` table.
#[derive(Debug, Deserialize)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// `None` is a normal dependency; else `dev` or `build`.
    pub(crate) kind: Option<String>,
    /// `None` unless it is a member of the workspace.
    pub(crate) path: Option<PathBuf>,
}

pub(crate) fn metadata(sh: &Shell) -> Result<Metadata> {
    metadata_with(sh, &["--no-deps"])
}

/// All packages that these options select.
pub(crate) fn metadata_with(sh: &Shell, options: &[&str]) -> Result<Metadata> {
    let metadata = cmd!(sh, "cargo metadata --format-version 1 --locked");
    let printed = metadata.args(options).read()?;
    serde_json::from_str(&printed).context("cannot read what `cargo metadata` printed")
}

/// The option of cargo for programs that should be compiled quickly. Cargo must run at the root of
/// the repository.
pub(crate) const QUICK: &str = "--config=xtask/quick.toml";

/// The options of every command that builds tests or runs them. With other packages, dependencies
/// would have other features, and most of the workspace would be compiled again.
pub(crate) const TESTS: [&str; 4] = [QUICK, "--locked", "--release", "--workspace"];
