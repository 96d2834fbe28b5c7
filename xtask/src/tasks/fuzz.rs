//! `cargo xtask fuzz`: runs the targets of `fuzz/` on all cores and prints what each did.
//!
//! Corpora stay in the target directory and grow from run to run. So do inputs that fail: the next
//! run begins with them.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use xshell::{Shell, cmd};

use super::setup::{self, CARGO_FUZZ, Install};
use crate::{cargo, print, repo};

/// Targets with more directories of first inputs than their corpus and their own one in
/// `fuzz/seeds`.
const SEEDS: [(&str, &str); 5] = [
    ("decoder", "golden-vectors/v1/accept"),
    ("decoder", "golden-vectors/v1/reject"),
    ("decoder", "golden-vectors/v2/accept"),
    ("decoder", "golden-vectors/v2/reject"),
    ("documents", "golden-vectors/trust"),
];

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// How long to run, all targets together
    #[arg(long, value_name = "N", default_value_t = 10)]
    minutes: u32,
    /// Run only this target (may be given several times)
    #[arg(long, value_name = "TARGET")]
    target: Vec<String>,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    setup::run(Install::Ask, &[CARGO_FUZZ])?;
    let sh = repo::shell()?;
    let mut names = targets(&sh)?;
    if let Some(unknown) = options.target.iter().find(|name| !names.contains(name)) {
        bail!("there is no target {unknown}, only {}", names.join(", "));
    }
    if !options.target.is_empty() {
        names.clone_from(&options.target);
    }
    let time = Duration::from_secs(60) * options.minutes;
    campaign(&sh, &names, time.div_f64(names.len() as f64))
}

/// Runs each target for ten seconds of processor time.
pub(crate) fn run_briefly(sh: &Shell) -> Result<()> {
    let time = Duration::from_secs(10).div_f64(cores()? as f64);
    campaign(sh, &targets(sh)?, time)
}

/// Compiles the targets for a later run.
pub(crate) fn build_only(sh: &Shell) -> Result<()> {
    build(sh, &directory(sh)?).map(drop)
}

/// The directory of the programs and their corpora.
fn directory(sh: &Shell) -> Result<PathBuf> {
    Ok(cargo::metadata(sh)?.target_directory.join("fuzz"))
}

fn targets(sh: &Shell) -> Result<Vec<String>> {
    let listed = cmd!(sh, "cargo fuzz list").read()?;
    Ok(listed.lines().map(str::to_owned).collect())
}

fn cores() -> Result<usize> {
    Ok(thread::available_parallelism()?.get())
}

/// Runs one target after the other, each on all cores for `time`.
fn campaign(sh: &Shell, names: &[String], time: Duration) -> Result<()> {
    let directory = directory(sh)?;
    let (programs, cores) = (build(sh, &directory)?, cores()?);
    let mut failures = Vec::new();
    for name in names {
        let runs = thread::scope(|scope| {
            let fuzz = || fuzz(&programs, &directory, name, time);
            let cores: Vec<_> = (0..cores).map(|_| scope.spawn(fuzz)).collect();
            let runs = cores.into_iter().map(|core| core.join().expect("no panic"));
            runs.collect::<Result<Vec<_>>>()
        })?;
        let inputs = runs.into_iter().flatten();
        let program = programs.join(name);
        failures.extend(inputs.map(|input| format!("{} {input}", program.display())));
    }

    // The processes share a corpus, so each may report the same input.
    failures.sort();
    failures.dedup();
    ensure!(
        failures.is_empty(),
        "to reproduce each failure, run\n\n    {}\n",
        failures.join("\n    ")
    );
    Ok(())
}

/// Builds the targets, and returns the directory they are in.
fn build(sh: &Shell, directory: &Path) -> Result<PathBuf> {
    let host = &cmd!(sh, "rustc --print host-tuple").read()?;
    // Sanitizers find mistakes in `unsafe` code, which this project does not have, and take most of
    // the time. Tracing comparisons takes half of the rest: the targets themselves produce the
    // values that comparisons ask for.
    let options = ["--sanitizer=none", "--no-trace-compares"];
    cmd!(
        sh,
        "cargo fuzz build --release {options...} --target {host} --target-dir {directory}"
    )
    .run()?;
    Ok(directory.join(host).join("release"))
}

/// Runs a target for `time`. Returns the file with an input on which it fails, if it found one.
fn fuzz(programs: &Path, directory: &Path, name: &str, time: Duration) -> Result<Option<String>> {
    let sh = repo::shell()?;
    let program = programs.join(name);
    let corpus = directory.join("corpus").join(name);
    sh.create_dir(&corpus)?;
    let own_seeds = format!("fuzz/seeds/{name}");
    let seeds = SEEDS.iter().filter(|(of, _)| *of == name);
    let seeds = seeds.map(|(_, seeds)| seeds);
    let time = format!("-max_total_time={}", time.as_secs().max(1));
    // Failing inputs become part of the corpus.
    let failures = format!("-artifact_prefix={}/", corpus.display());
    // The timeout counts wall time, and a process on a busy machine can wait for more than a
    // minute.
    let limits = ["-rss_limit_mb=512", "-timeout=300"];
    // These options more than double the number of runs: no time is spent on weighing inputs and
    // looking for shorter ones.
    let speed = ["-entropic=0", "-reduce_inputs=0"];
    let command = cmd!(
        sh,
        "{program} {corpus} {own_seeds} {seeds...} {time} {failures} {limits...} {speed...}"
    );
    let output = command.quiet().ignore_status().output()?;
    let printed = String::from_utf8_lossy(&output.stderr);
    let last_line = printed.lines().last().unwrap_or_default();
    if output.status.success() {
        print::note(&format!("{name}: {last_line}"));
        return Ok(None);
    }
    let mut lines = printed.lines();
    let written = lines.find_map(|line| line.split_once("Test unit written to "));
    let (_, input) = written.with_context(|| format!("{name} did not run:\n{printed}"))?;
    Ok(Some(input.to_owned()))
}
