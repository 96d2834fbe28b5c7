//! Calls cargo to build the workspace's programs, and to read its metadata: the packages, their
//! dependencies, and the target directory.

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
    /// `dev`, `build`, or `None` for a normal dependency.
    pub(crate) kind: Option<String>,
    /// `None` unless it is a member of the workspace.
    pub(crate) path: Option<PathBuf>,
}

/// Reads the metadata of the workspace's own packages.
pub(crate) fn metadata(sh: &Shell) -> Result<Metadata> {
    metadata_with(sh, &["--no-deps"])
}

/// Runs `cargo metadata` with additional `options`, which select the packages.
pub(crate) fn metadata_with(sh: &Shell, options: &[&str]) -> Result<Metadata> {
    let metadata = cmd!(sh, "cargo metadata --format-version 1 --locked");
    let printed = metadata.args(options).read()?;
    serde_json::from_str(&printed).context("cannot read what `cargo metadata` printed")
}

/// One of cargo's two profiles.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The build that the demo and all tests share.
    Dev,
    Release,
}

impl Profile {
    pub(crate) const fn option(self) -> &'static str {
        match self {
            Self::Dev => "--profile=dev",
            Self::Release => "--profile=release",
        }
    }

    /// The directory in which cargo puts the programs.
    pub(crate) fn directory(self, sh: &Shell) -> Result<PathBuf> {
        let name = match self {
            Self::Dev => "debug",
            Self::Release => "release",
        };
        Ok(metadata(sh)?.target_directory.join(name))
    }
}

/// Builds these programs of the workspace, or all if none is named. Returns their directory.
pub(crate) fn build(sh: &Shell, profile: Profile, programs: &[&str]) -> Result<PathBuf> {
    let option = profile.option();
    let programs = programs.iter().map(|name| format!("--bin={name}"));
    cmd!(sh, "cargo build --locked {option} {programs...}").run()?;
    profile.directory(sh)
}
