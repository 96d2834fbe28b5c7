//! Finds the repository, lists and searches its files, and starts this program in the right
//! environment.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use xshell::{Shell, cmd};

/// The second decoder, from the root of the repository.
pub(crate) const DECODER: &str = "tools/snapshot_decoder.py";

/// The variable that holds the [`root`] once [`prepare_environment`] has run.
const ROOT: &str = "XTASK_ROOT";

/// Starts this program again without the variables in which cargo described its package.
///
/// Some build scripts read these variables, and cargo would build all that depends on them again
/// for each other checkout, and after each direct call of cargo.
pub(crate) fn prepare_environment() -> Result<()> {
    let mut of_package: Vec<_> = env::vars_os().map(|(name, _)| name).collect();
    of_package.retain(|name| {
        let name = name.to_string_lossy();
        name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")
    });
    if of_package.is_empty() {
        return Ok(());
    }
    let mut again = Command::new(env::current_exe()?);
    again.args(env::args_os().skip(1)).env(ROOT, root()?);
    for name in of_package {
        again.env_remove(name);
    }
    Err(again.exec()).context("cannot start this program again")
}

/// Has cargo build this program with the feature `checks`, and start it with the same arguments.
#[cfg(not(feature = "checks"))]
pub(crate) fn start_with_checks() -> Result<()> {
    // Without `--package`, dependencies get the features of the whole workspace. So this build
    // shares them with the demo and the tests.
    let mut cargo = Command::new("cargo");
    cargo.current_dir(root()?);
    cargo.args(["run", "--bin=xtask", "--"]);
    Err(cargo.args(env::args_os().skip(1)).exec()).context("cannot start cargo")
}

/// The root of the checkout that this command was started in.
///
/// The path is found at run time: a shared target directory may have this program from another
/// checkout.
pub(crate) fn root() -> Result<PathBuf> {
    let of_package = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from);
    let root = of_package.and_then(|package| Some(package.parent()?.to_owned()));
    root.or_else(|| env::var_os(ROOT).map(PathBuf::from))
        .context("cannot find the repository: start this as `cargo xtask`")
}

/// Runs commands at the [`root`].
pub(crate) fn shell() -> Result<Shell> {
    let sh = Shell::new()?;
    sh.change_dir(root()?);
    Ok(sh)
}

/// Returns what `git grep` prints for `pattern`, which may have options, in files that git would
/// commit.
pub(crate) fn search(sh: &Shell, pattern: &[&str], files: &[&str]) -> Result<String> {
    let found = cmd!(sh, "git grep --untracked {pattern...} -- {files...}");
    let found = found.env("LC_ALL", "C").ignore_status().quiet().output()?;
    // Exit code 1 says that no line matches.
    let searched = found.status.code().is_some_and(|code| code <= 1);
    ensure!(searched, "{}", String::from_utf8_lossy(&found.stderr));
    Ok(String::from_utf8_lossy(&found.stdout).into_owned())
}
