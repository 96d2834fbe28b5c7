//! Finds the repository, lists and searches its files, and starts this program in the right
//! environment.

use std::env;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};
use xshell::{Shell, cmd};

/// The path of the independent snapshot decoder in Python, relative to the [`root`].
pub(crate) const DECODER: &str = "tools/snapshot_decoder.py";

/// The environment variable that holds the [`root`] once [`prepare_environment`] has run.
const ROOT: &str = "XTASK_ROOT";

/// Restarts this program without the environment variables in which `cargo run` describes the
/// package `xtask`. Does nothing if none of them is set.
///
/// The builds that a task starts would inherit these variables, and some build scripts read them.
/// Cargo would then rebuild all that depends on those scripts whenever the values change: in
/// another checkout, and after each direct call of cargo.
pub(crate) fn prepare_environment() -> Result<()> {
    let mut package_variables: Vec<_> = env::vars_os().map(|(name, _)| name).collect();
    package_variables.retain(|name| {
        let name = name.to_string_lossy();
        name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") || name == "OUT_DIR"
    });
    if package_variables.is_empty() {
        return Ok(());
    }

    let mut restart = Command::new(env::current_exe()?);
    restart.args(env::args_os().skip(1)).env(ROOT, root()?);
    for name in package_variables {
        restart.env_remove(name);
    }
    Err(restart.exec()).context("cannot start this program again")
}

/// Rebuilds this program with its default feature `checks`, and runs it with the same arguments.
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
    if let Some(xtask_dir) = env::var_os("CARGO_MANIFEST_DIR").map(PathBuf::from)
        && let Some(root) = xtask_dir.parent()
    {
        return Ok(root.to_owned());
    }
    env::var_os(ROOT)
        .map(PathBuf::from)
        .context("cannot find the repository: start this as `cargo xtask`")
}

/// Returns a shell whose working directory is the [`root`].
pub(crate) fn shell() -> Result<Shell> {
    let sh = Shell::new()?;
    sh.change_dir(root()?);
    Ok(sh)
}

/// Runs `git grep`, and returns its output. `pattern` has any options followed by the pattern, and
/// `files` has pathspecs. Untracked files are searched too, unless git ignores them.
pub(crate) fn search(sh: &Shell, pattern: &[&str], files: &[&str]) -> Result<String> {
    let grep = cmd!(sh, "git grep --untracked {pattern...} -- {files...}");
    let output = grep.env("LC_ALL", "C").ignore_status().quiet().output()?;
    // Exit code 1 says that no line matches.
    let succeeded = output.status.code().is_some_and(|code| code <= 1);
    ensure!(succeeded, "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
