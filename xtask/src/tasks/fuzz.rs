//! `cargo xtask fuzz`: runs the targets of `fuzz/` on all cores and prints what each did.
//!
//! Each fuzz target has a corpus of inputs, which stays in cargo's target directory and grows from
//! run to run. Failing inputs are added to the corpus, so the next run tries them again.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use xshell::{Shell, cmd};

use super::setup::{self, CARGO_FUZZ, Install};
use crate::{cargo, print, repo};

/// Pairs of a fuzz target and a directory of seed inputs, which the target uses in addition to
/// `fuzz/seeds/<target>`.
const EXTRA_SEEDS: [(&str, &str); 5] = [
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

    let total_time = Duration::from_secs(60) * options.minutes;
    run_targets(&sh, &names, total_time.div_f64(names.len() as f64))
}

/// Runs each target for ten seconds of processor time.
pub(crate) fn run_briefly(sh: &Shell) -> Result<()> {
    let time = Duration::from_secs(10).div_f64(cores()? as f64);
    run_targets(sh, &targets(sh)?, time)
}

/// Compiles the targets for a later run.
pub(crate) fn build_only(sh: &Shell) -> Result<()> {
    build(sh, &fuzz_directory(sh)?).map(drop)
}

/// The directory of the programs and their corpora.
fn fuzz_directory(sh: &Shell) -> Result<PathBuf> {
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
fn run_targets(sh: &Shell, names: &[String], time: Duration) -> Result<()> {
    let directory = fuzz_directory(sh)?;
    let programs = build(sh, &directory)?;
    let cores = cores()?;

    let mut failures = Vec::new();
    for name in names {
        let failing_inputs = thread::scope(|scope| {
            let run_fuzzer = || fuzz(&programs, &directory, name, time);
            let threads: Vec<_> = (0..cores).map(|_| scope.spawn(run_fuzzer)).collect();
            let mut inputs = Vec::new();
            for thread in threads {
                if let Some(input) = thread.join().expect("no panic")? {
                    inputs.push(input);
                }
            }
            anyhow::Ok(inputs)
        })?;
        let program = programs.join(name);
        for input in failing_inputs {
            failures.push(format!("{} {input}", program.display()));
        }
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
    // Sanitizers would take most of the run time, and look for bugs in `unsafe` code, which this
    // project does not have. Tracing comparisons would take half of the remaining time. It helps
    // the fuzzer guess the values that the code expects, but the targets produce those themselves.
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
    let seeds = format!("fuzz/seeds/{name}");
    let extra_seeds = EXTRA_SEEDS
        .iter()
        .filter(|(target, _)| *target == name)
        .map(|(_, seeds)| seeds);

    let time = format!("-max_total_time={}", time.as_secs().max(1));
    // Failing inputs become part of the corpus.
    let artifacts = format!("-artifact_prefix={}/", corpus.display());
    // The timeout for one input is long because it counts wall time, and a process on a busy
    // machine can wait for more than a minute.
    let limits = ["-rss_limit_mb=512", "-timeout=300"];
    // These options more than double the number of runs: no time is spent on weighing inputs and
    // looking for shorter ones.
    let speed = ["-entropic=0", "-reduce_inputs=0"];
    let command = cmd!(
        sh,
        "{program} {corpus} {seeds} {extra_seeds...} {time} {artifacts} {limits...} {speed...}"
    );

    let output = command.quiet().ignore_status().output()?;
    let printed = String::from_utf8_lossy(&output.stderr);
    let last_line = printed.lines().last().unwrap_or_default();
    if output.status.success() {
        print::note(&format!("{name}: {last_line}"));
        return Ok(None);
    }

    let (_, input) = printed
        .lines()
        .find_map(|line| line.split_once("Test unit written to "))
        .with_context(|| format!("{name} did not run:\n{printed}"))?;
    Ok(Some(input.to_owned()))
}
