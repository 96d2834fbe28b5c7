//! `cargo xtask test`: the tests, and with `--all` everything that has to hold before a change lands, in steps.
//!
//! The steps that run by default share one build, so that a first run ends soon.
//!
//! Everything that links RocksDB is built in the release profile and for the whole workspace: another
//! profile, or another selection of packages with other features, would compile its C++ again.

use std::num::NonZeroUsize;
use std::thread;
use std::time::Instant;

use anyhow::{Result, bail, ensure};
use clap::builder::PossibleValuesParser;
use xshell::{Shell, cmd};

use super::setup::{self, Install};
use super::{api, dist, fuzz, linking, second_opinion, structure};
use crate::{cargo, golden, print, repo};

#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Run every step, as CI does: also clippy, documentation, other selections of features, and the long campaigns
    #[arg(long)]
    all: bool,
    /// Run only this step (may be given several times)
    #[arg(long, value_name = "STEP", value_parser = names())]
    only: Vec<String>,
    /// Leave this step out (may be given several times)
    #[arg(long, value_name = "STEP", value_parser = names())]
    skip: Vec<String>,
    /// Go on after a step that failed
    #[arg(long)]
    keep_going: bool,
    /// Install what is missing without asking
    #[arg(long)]
    yes: bool,
    /// Print the steps and stop
    #[arg(long)]
    list: bool,
}

/// The steps, each with the columns of [`Step`]. Those that need RocksDB come last.
///
/// `deny` leaves out advisories: a new one must not fail a change that has nothing to do with it. `clippy` checks the code
/// with RocksDB's handles for many threads, as nodes have them; the tests are built with the others.
const STEPS: &str = "\
setup | what a build needs is there
fmt | the code is formatted | cargo fmt --all --check && cargo fmt --manifest-path fuzz/Cargo.toml --check
structure | boundaries, requirements
links | documents link to what is there | lychee --offline --include-fragments --no-progress $(git ls-files '*.md')
python | no lints in tools/ | ruff check --no-cache tools && ruff format --no-cache --check tools && \
    mypy --strict --cache-dir=/dev/null tools/snapshot_decoder.py tools/stand_in.py
scripts | no lints in scripts for a shell | shellcheck $(git grep -lE '^#!/.*sh')
deny | licences, sources, versions | cargo deny --locked check --deny unmatched-skip --deny unnecessary-skip \
    bans licenses sources
without-rocksdb | files need no database
golden | the golden vectors stay
second-decoder | Python agrees
fuzz | no input fails in ten seconds
alerts | those in ops/ fire as they should | promtool test rules ops/tests/*.yml
clippy | no lints | cargo clippy --locked --release --workspace --all-targets \
    --features rocksdb/multi-threaded-cf -- -D warnings
tests | those of all crates, with a real RocksDB
doc-tests | examples run
clusters | simulated ones agree, whatever goes wrong
faults | some of the fault campaign
linking | a node can link the libraries
rustdoc | the documentation builds | \
    RUSTDOCFLAGS='-D warnings' cargo doc --locked --release --workspace --no-deps
api | what libraries offer is as listed in api/
package | it builds, and runs the main job when unpacked";

/// The steps that run only with `--all` or `--only`: each needs a build of its own, or is a campaign of minutes.
const ONLY_WITH_ALL: [&str; 10] = [
    "deny",
    "without-rocksdb",
    "fuzz",
    "clippy",
    "clusters",
    "faults",
    "linking",
    "rustdoc",
    "api",
    "package",
];

/// A part of the names of the tests that simulate clusters.
const CLUSTERS: &str = "cluster::";

/// Runs a step that is more than a command.
fn run_task(sh: &Shell, options: &Options, name: &str) -> Result<()> {
    match name {
        "setup" => {
            let deny = left_out(options, "deny")
                .is_none()
                .then_some(setup::CARGO_DENY);
            setup::run(Install::ask_unless(options.yes), deny.as_slice())
        }
        "structure" => structure::run(sh),
        "without-rocksdb" => without_rocksdb(sh),
        "golden" => golden::run(true, false),
        "second-decoder" => second_opinion::run(sh),
        "fuzz" => fuzz::run_briefly(sh),
        "tests" => run_tests(sh, &cargo::TESTS, &["--skip", CLUSTERS]),
        "clusters" => run_tests(sh, &cargo::TESTS, &[CLUSTERS]),
        "doc-tests" => Ok(cmd!(sh, "cargo test --doc").args(cargo::TESTS).run()?),
        "faults" => faults(sh),
        "linking" => linking::run(sh),
        "api" => api::run(true, "release"),
        "package" => dist::run_unpacked(sh, options.yes),
        _ => bail!("there is no such step"),
    }
}

/// Steps that need a tool of their own: the step's name, a command that fails without the tool, and where to get it. Without
/// its tool a step is skipped.
const TOOLS: &str = "\
links | lychee --version | cargo install lychee
python | ruff --version && mypy --version | pip install ruff mypy
scripts | shellcheck --version | Debian's package `shellcheck`
fuzz | cargo fuzz --version | cargo install cargo-fuzz
alerts | promtool --version | Debian's package `prometheus`";

/// The servers that some tests start. The test runner counts a test whose server is missing as passed.
const SERVERS: [&str; 3] = ["nginx", "rclone", "moto_server"];

struct Step {
    name: &'static str,
    /// What holds when the step passes.
    claim: &'static str,
    /// A command for the shell. It is empty for the steps of [`run_task`].
    command: &'static str,
}

impl Step {
    fn run(&self, sh: &Shell, options: &Options) -> Result<()> {
        let command = self.command;
        if command.is_empty() {
            return run_task(sh, options, self.name);
        }
        print::line(&format!("$ {command}"));
        Ok(cmd!(sh, "sh -c {command}").quiet().run()?)
    }
}

fn steps() -> impl Iterator<Item = Step> {
    STEPS.lines().map(|line| {
        let mut columns = line.splitn(3, " | ");
        let mut next = || columns.next().unwrap_or_default();
        Step {
            name: next(),
            claim: next(),
            command: next(),
        }
    })
}

fn names() -> PossibleValuesParser {
    steps().map(|step| step.name).into()
}

/// Runs the chosen steps and closes with one line for each.
pub(crate) fn run(options: &Options) -> Result<()> {
    if options.list {
        for Step { name, claim, .. } in steps() {
            let when = if ONLY_WITH_ALL.contains(&name) {
                " (with --all)"
            } else {
                ""
            };
            print::line(&format!("{name:<15} {claim}{when}"));
        }
        return Ok(());
    }
    let sh = repo::shell()?;
    let chosen = steps().filter(|step| left_out(options, step.name).is_none());
    let (count, mut number, mut outcomes) = (chosen.count(), 0, Vec::new());
    for step in steps() {
        let has_failed = outcomes
            .iter()
            .any(|(_, outcome)| matches!(outcome, Outcome::Failed(_)));
        let outcome = match left_out(options, step.name) {
            Some(why) => Outcome::Skipped(why.to_owned()),
            None if has_failed && !options.keep_going => {
                Outcome::Skipped("an earlier step failed".to_owned())
            }
            None => {
                number += 1;
                let Step { name, claim, .. } = step;
                print::heading(&format!("step {number} of {count}, {name}: {claim}"));
                attempt(&sh, &step, options)
            }
        };
        outcomes.push((step.name, outcome));
    }
    print::heading("summary");
    summary(&outcomes).iter().for_each(|line| print::note(line));
    if left_out(options, "tests").is_none()
        && let Some(line) = missing_servers(&sh)
    {
        print::note(&line);
    }
    let failed = outcomes
        .iter()
        .filter(|(_, outcome)| matches!(outcome, Outcome::Failed(_)));
    let again: Vec<String> = failed.map(|(name, _)| format!("--only {name}")).collect();
    ensure!(
        again.is_empty(),
        "run what failed again with `cargo xtask test {}`",
        again.join(" ")
    );
    Ok(())
}

/// How a step ended: after how many seconds, or why it did not run.
enum Outcome {
    Passed(u64),
    Failed(u64),
    Skipped(String),
}

fn attempt(sh: &Shell, step: &Step, options: &Options) -> Outcome {
    let name = step.name;
    if let Some(remedy) = missing_tool(sh, name) {
        let why = format!("its tool is missing: {remedy}");
        print::note(&format!("skipped, as {why}"));
        return Outcome::Skipped(why);
    }
    let start = Instant::now();
    match step.run(sh, options) {
        Ok(()) => Outcome::Passed(start.elapsed().as_secs()),
        Err(error) => {
            eprintln!("error: {name} failed: {error:#}");
            Outcome::Failed(start.elapsed().as_secs())
        }
    }
}

/// A line for each step, and one that counts them.
fn summary(outcomes: &[(&str, Outcome)]) -> Vec<String> {
    let (mut lines, mut passed, mut failed, mut skipped) = (Vec::new(), 0, 0, 0);
    for (name, outcome) in outcomes {
        let (count, text) = match outcome {
            Outcome::Passed(seconds) => (&mut passed, format!("ok       {seconds} s")),
            Outcome::Failed(seconds) => (&mut failed, format!("FAILED   {seconds} s")),
            Outcome::Skipped(why) => (&mut skipped, format!("skipped  {why}")),
        };
        *count += 1;
        lines.push(format!("{name:<15} {text}"));
    }
    lines.push(format!(
        "{passed} passed, {failed} failed, {skipped} skipped"
    ));
    lines
}

/// Why the options leave out a step; `None` if it is to run.
fn left_out(options: &Options, name: &str) -> Option<&'static str> {
    let is_in = |names: &[String]| names.iter().any(|named| named == name);
    if is_in(&options.skip) {
        Some("by --skip")
    } else if !options.only.is_empty() {
        (!is_in(&options.only)).then_some("by --only")
    } else {
        (ONLY_WITH_ALL.contains(&name) && !options.all).then_some("runs with --all")
    }
}

fn missing_tool(sh: &Shell, step: &str) -> Option<&'static str> {
    let mut tools = TOOLS.lines().filter_map(|line| line.split_once(" | "));
    let (_, tool) = tools.find(|(name, _)| *name == step)?;
    let (probe, remedy) = tool.split_once(" | ")?;
    let probe = cmd!(sh, "sh -c {probe}").ignore_stderr().read();
    probe.is_err().then_some(remedy)
}

/// A line that names the [`SERVERS`] whose tests did not run; `None` if all are installed.
fn missing_servers(sh: &Shell) -> Option<String> {
    let is_missing = |server: &&str| {
        let probe = format!("command -v {server}");
        cmd!(sh, "/bin/sh -c {probe}").read().is_err()
    };
    let missing: Vec<&str> = SERVERS.into_iter().filter(is_missing).collect();
    let names = missing.join(", ");
    (!missing.is_empty()).then(|| {
        format!(
            "Not installed, so the tests with them did not run: {names}. `.ci/run` fetches them."
        )
    })
}

/// The packages that build without RocksDB, the command line without its default features.
const WITHOUT_ROCKSDB: [&str; 9] = [
    "node-tables",
    "rocksdb-logs",
    "snapshot-cli",
    "snapshot-file",
    "snapshot-format",
    "snapshot-tools",
    "snapshot-transport",
    "snapshot-trust",
    "xtask",
];

/// Tests all that needs no RocksDB, in the profile with debug assertions.
fn without_rocksdb(sh: &Shell) -> Result<()> {
    let packages = WITHOUT_ROCKSDB.iter().flat_map(|name| ["--package", name]);
    let selection: Vec<&str> = packages
        .chain([
            "--locked",
            "--no-default-features",
            "--features=xtask/checks",
        ])
        .collect();
    let tree = cmd!(sh, "cargo tree --prefix none")
        .args(&selection)
        .read()?;
    ensure!(
        !tree.contains("librocksdb-sys"),
        "one of these packages depends on RocksDB; `cargo tree --no-default-features --invert rocksdb` says which"
    );
    run_tests(sh, &selection, &[])
}

/// Runs the tests of the selected packages whose names pass `filter`.
fn run_tests(sh: &Shell, selection: &[&str], filter: &[&str]) -> Result<()> {
    // Many tests wait for a disk, a server or a process.
    let threads = 2 * thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let threads = format!("--test-threads={threads}");
    let has_nextest = cmd!(sh, "cargo nextest --version")
        .ignore_stderr()
        .read()
        .is_ok();
    let runner: &[&str] = if has_nextest {
        &["nextest", "run", &threads]
    } else {
        // Doc tests are a step of their own, as nextest cannot run them.
        &["test", "--lib", "--bins", "--tests"]
    };
    Ok(cmd!(
        sh,
        "cargo {runner...} --no-fail-fast {selection...} -- {filter...}"
    )
    .run()?)
}

/// Runs a sample of the fault campaign, in about a minute.
fn faults(sh: &Shell) -> Result<()> {
    // The programs are built with the tests: alone they have other features, for which most of the workspace compiles again.
    cmd!(sh, "cargo test --no-run").args(cargo::TESTS).run()?;
    let program = cargo::metadata(sh)?
        .target_directory
        .join("release/fault-injection");
    let bounds = ["--count=400", "--interleavings=100", "--random-kills=20"];
    Ok(cmd!(sh, "{program} {bounds...}").run()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_chosen_by_name() {
        let chosen = |all, only: &[&str], skip: &[&str]| {
            let own = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
            let options = Options {
                all,
                only: own(only),
                skip: own(skip),
                ..Options::default()
            };
            let names = steps().map(|step| step.name);
            names
                .filter(|name| left_out(&options, name).is_none())
                .collect::<Vec<_>>()
        };
        assert_eq!(chosen(true, &[], &[]).len(), steps().count());
        assert_eq!(chosen(false, &["fmt", "clippy"], &["fmt"]), ["clippy"]);
        assert_eq!(chosen(true, &[], &["fmt"]).len(), steps().count() - 1);
        let by_default = chosen(false, &[], &[]);
        assert_eq!(by_default.len(), steps().count() - ONLY_WITH_ALL.len());
        assert!(by_default.contains(&"tests") && !by_default.contains(&"clippy"));
    }

    #[test]
    fn servers_that_are_not_installed_are_named() {
        let sh = Shell::new().unwrap();
        let dir = sh.create_temp_dir().unwrap();
        let install = |name| std::os::unix::fs::symlink("/bin/sh", dir.path().join(name)).unwrap();
        sh.set_var("PATH", dir.path());
        install("rclone");
        let line = missing_servers(&sh).unwrap();
        assert!(line.contains(": nginx, moto_server."), "{line}");
        install("nginx");
        install("moto_server");
        assert_eq!(missing_servers(&sh), None);
    }

    #[test]
    fn a_step_that_did_not_run_counts_as_skipped() {
        let outcomes = [
            ("fmt", Outcome::Passed(2)),
            ("fuzz", Outcome::Skipped("its tool is missing".to_owned())),
        ];
        let expected = [
            "fmt             ok       2 s",
            "fuzz            skipped  its tool is missing",
            "1 passed, 0 failed, 1 skipped",
        ];
        assert_eq!(summary(&outcomes), expected);
    }
}
