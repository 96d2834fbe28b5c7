//! Runs test binaries, counts their results, and stops a binary in which a test hangs.
//!
//! Rust's test harness has no timeout, and counts a test that skipped itself as passed. So a test
//! that cannot run, for example without root, records that in a file, the *skip log*. Each line has
//! the test's name, a tab and the reason.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io::{BufRead as _, BufReader};
use std::num::NonZeroUsize;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rustix::process::{Resource, getrlimit, setrlimit};
use serde_json::Value;
use xshell::{Shell, cmd};

use super::ram_disk;
use crate::print;

/// How long a binary may run without finishing a test.
const TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// The environment variable that names a wrapper program, which runs its arguments as an ordinary
/// user. If it is set, all tests run through the wrapper. Tests that skip themselves there then run
/// again as the current user. See also [`Suite::repeats_as_root`].
const AS_USER: &str = "XTASK_AS_USER";

/// The combined results of all test binaries.
#[derive(Debug, Default)]
pub(super) struct Tally {
    passed: usize,
    failed: Vec<String>,
    /// The number of tests that skipped all or some of their checks, for each reason.
    skipped: BTreeMap<String, usize>,
}

impl Tally {
    /// The failed tests, the reasons for skipping, and the totals. Empty if no test ran.
    pub(super) fn summary(&self) -> Vec<String> {
        let passed = self.passed;
        let failed = self.failed.len();
        let skipped: usize = self.skipped.values().sum();
        let total = passed + failed + skipped;
        if total == 0 {
            return Vec::new();
        }

        let mut lines = Vec::new();
        for (reason, count) in &self.skipped {
            lines.push(format!("{count:>4} skipped: {reason}"));
        }
        for test in &self.failed {
            lines.push(format!("FAILED: {test}"));
        }
        lines.push(format!(
            "{total} tests: {passed} passed, {failed} failed, {skipped} skipped themselves"
        ));
        lines
    }

    fn add(&mut self, run: Run) {
        self.passed += run.passed.len();
        self.failed.extend(run.failed);
        for reason in run.skipped.into_values() {
            *self.skipped.entry(reason).or_default() += 1;
        }
    }
}

/// The tests of a step.
pub(super) struct Suite<'a> {
    /// The arguments for cargo that choose packages.
    pub(super) selection: &'a [&'a str],
    /// The arguments for the test harness that choose tests.
    pub(super) filter: &'a [&'a str],
    pub(super) sweeps: Sweeps,
    /// Whether root repeats the tests that an ordinary user has run, as in a fresh container.
    pub(super) repeats_as_root: bool,
}

impl<'a> Suite<'a> {
    /// All tests of the packages in `selection`, each run once.
    pub(super) fn of(selection: &'a [&'a str]) -> Self {
        Self {
            selection,
            filter: &[],
            sweeps: Sweeps::AsConfigured,
            repeats_as_root: false,
        }
    }
}

/// Runs the tests of `suite`, and adds their results to `tally`.
pub(super) fn run(sh: &Shell, suite: &Suite<'_>, tally: &mut Tally) -> Result<()> {
    let wrapper = sh.var_os(AS_USER).map(PathBuf::from);
    let is_ci = sh.var_os("CI").is_some();
    let failed_before = tally.failed.len();
    raise_file_limit()?;

    // A RAM disk is faster, but a full run must also try each test on a real disk, which root's
    // repetition does.
    let is_repeated = wrapper.is_some() && suite.repeats_as_root;
    let needs_real_disk = suite.sweeps.are_full(sh) && !is_repeated;
    let has_own_directory = sh.var_os("TMPDIR").is_some();
    let in_memory = ram_disk::temporary_directory();
    let first_run_shell = &sh.clone();
    if let Some(dir) = &in_memory
        && !needs_real_disk
        && !has_own_directory
    {
        first_run_shell.set_var("TMPDIR", dir.path());
    }

    for binary in build(sh, suite.selection)? {
        print::note(&format!("running {}", binary.name));
        let mut run = binary.run(
            first_run_shell,
            wrapper.as_deref(),
            suite.filter,
            suite.sweeps,
        )?;

        // Only failures count here, because the first run has counted each test.
        if is_repeated && !run.passed.is_empty() {
            print::note("running as root the tests that an ordinary user has passed");
            for test in binary.repeat(sh, &run.passed, Sweeps::Sample)?.failed {
                run.passed.remove(&test);
                run.failed.insert(format!("{test}, as root"));
            }
        }

        if wrapper.is_some() && !run.skipped.is_empty() {
            let skipped = std::mem::take(&mut run.skipped).into_keys().collect();
            tally.add(run);
            print::note("running the tests that an ordinary user has skipped");
            run = binary.repeat(sh, &skipped, suite.sweeps)?;
        }

        if is_ci {
            for (test, reason) in std::mem::take(&mut run.skipped) {
                run.failed
                    .insert(format!("{test} must run in CI, but {reason}"));
            }
        }
        tally.add(run);
    }
    ensure!(tally.failed.len() == failed_before, "some tests failed");
    Ok(())
}

/// Raises the limit on open files, which the tests inherit. A server keeps its port until its test
/// ends, and concurrent sweeps can start more servers than the usual limit of 1,024 allows.
fn raise_file_limit() -> Result<()> {
    /// macOS rejects a higher soft limit.
    const WANTED: u64 = 10_240;

    let mut limit = getrlimit(Resource::Nofile);
    let wanted = limit.maximum.unwrap_or(WANTED).min(WANTED);
    if limit.current.is_some_and(|current| current < wanted) {
        limit.current = Some(wanted);
        setrlimit(Resource::Nofile, limit).context("cannot raise the limit on open files")?;
    }
    Ok(())
}

pub(super) fn run_doc_tests(sh: &Shell, tally: &mut Tally) -> Result<()> {
    // Compile the libraries first, so that this does not count against the timeout.
    cmd!(sh, "cargo test --locked --workspace --no-run --quiet").run()?;
    let command = cmd!(sh, "cargo test --locked --workspace --doc");
    let run = run_harness("the examples", command.into(), TIMEOUT)?;
    let has_passed = run.failed.is_empty();
    tally.add(run);
    ensure!(has_passed, "some examples failed");
    Ok(())
}

/// How many cases the tests with many cases run.
#[derive(Clone, Copy)]
pub(super) enum Sweeps {
    /// All cases with `--all`, and otherwise a sample.
    AsConfigured,
    Sample,
}

impl Sweeps {
    fn are_full(self, sh: &Shell) -> bool {
        matches!(self, Self::AsConfigured) && sh.var_os(test_support::sweep::FULL).is_some()
    }
}

struct TestBinary {
    /// The package's directory name and the cargo target, such as `snapshot-store (it)`.
    name: String,
    path: PathBuf,
    package_dir: PathBuf,
}

fn build(sh: &Shell, selection: &[&str]) -> Result<Vec<TestBinary>> {
    let format = "--message-format=json-render-diagnostics";
    let mut cargo = cmd!(sh, "cargo test --locked --no-run {format} {selection...}");
    // Unless the sweeps are full, optimizing the tests takes longer than running them.
    let has_own_wrapper = sh.var_os("RUSTC_WRAPPER").is_some();
    if sh.var_os(test_support::sweep::FULL).is_none() && !has_own_wrapper {
        let wrapper = sh.current_dir().join("xtask/rustc-unoptimized-tests");
        cargo = cargo.env("RUSTC_WRAPPER", wrapper);
    }
    let messages = cargo.read()?;

    let mut binaries = Vec::new();
    for line in messages.lines() {
        let message: Value = serde_json::from_str(line)?;
        if message["profile"]["test"] == true
            && let Some(path) = message["executable"].as_str()
            && let Some(target) = message["target"]["name"].as_str()
            && let Some(manifest) = message["manifest_path"].as_str()
            && let Some(package) = Path::new(manifest).parent()
        {
            let directory = package.file_name().unwrap_or_default().display();
            binaries.push(TestBinary {
                name: format!("{directory} ({target})"),
                path: path.into(),
                package_dir: package.into(),
            });
        }
    }
    ensure!(!binaries.is_empty(), "cargo has built no tests");
    binaries.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(binaries)
}

impl TestBinary {
    /// Runs the binary as `cargo test` does, through the program `wrapper` if there is one.
    fn run(
        &self,
        sh: &Shell,
        wrapper: Option<&Path>,
        filter: &[&str],
        sweeps: Sweeps,
    ) -> Result<Run> {
        let dir = sh.create_temp_dir()?;
        let skip_log = dir.path().join("skipped");
        fs::write(&skip_log, "")?;
        let command = match wrapper {
            Some(wrapper) => {
                fs::set_permissions(&skip_log, Permissions::from_mode(0o666))?;
                sh.cmd(wrapper).arg(&self.path)
            }
            None => sh.cmd(&self.path),
        };

        // Many tests wait for a disk, a server or a process.
        let threads = 2 * thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let mut command = Command::from(command);
        command
            .arg(format!("--test-threads={threads}"))
            .args(filter)
            .current_dir(&self.package_dir)
            .env("CARGO_MANIFEST_DIR", &self.package_dir)
            .env("INSTA_WORKSPACE_ROOT", sh.current_dir())
            .env(test_support::SKIP_LOG, &skip_log);
        if matches!(sweeps, Sweeps::Sample) {
            command.env_remove(test_support::sweep::FULL);
        }

        let mut run = run_harness(&self.name, command, TIMEOUT)?;
        run.read_skip_log(&fs::read_to_string(skip_log)?)?;
        Ok(run)
    }

    /// Runs exactly these `tests` again, as the current user.
    fn repeat(&self, sh: &Shell, tests: &BTreeSet<String>, sweeps: Sweeps) -> Result<Run> {
        let mut filter = vec!["--exact"];
        filter.extend(tests.iter().map(String::as_str));
        let run = self.run(sh, None, &filter, sweeps)?;

        let repeated = run.passed.len() + run.skipped.len();
        ensure!(
            repeated == tests.len() || !run.failed.is_empty(),
            "only {repeated} of {} tests of {} were repeated",
            tests.len(),
            self.name
        );
        Ok(run)
    }
}

/// The results of one binary.
#[derive(Debug, Default)]
struct Run {
    passed: BTreeSet<String>,
    failed: BTreeSet<String>,
    /// Maps the name of each skipped test to the reason.
    skipped: BTreeMap<String, String>,
    /// The tests that are running, and that the harness has reported as slow.
    slow: BTreeSet<String>,
    /// Whether the harness is printing the output of failed tests, which may contain lines that
    /// look like results.
    is_in_failure_output: bool,
}

impl Run {
    fn read_line(&mut self, line: &str) {
        self.is_in_failure_output |= line == "failures:";
        let Some(report) = line.strip_prefix("test ") else {
            return;
        };
        if self.is_in_failure_output {
            return;
        }

        if let Some((test, _)) = report.split_once(" has been running for over ") {
            self.slow.insert(test.to_owned());
        } else if let Some(test) = report.strip_suffix(" ... ok") {
            let test = test.trim_end_matches(" - should panic");
            self.slow.remove(test);
            self.passed.insert(test.to_owned());
        } else if let Some(test) = report.strip_suffix(" ... FAILED") {
            self.slow.remove(test);
            self.failed.insert(test.to_owned());
        }
    }

    /// Counts the tests in `log` as skipped instead of passed.
    fn read_skip_log(&mut self, log: &str) -> Result<()> {
        for line in log.lines() {
            let Some((test, reason)) = line.split_once('\t') else {
                bail!("the log of skipped tests has an invalid line: {line}");
            };
            if !self.failed.contains(test) {
                self.passed.remove(test);
                self.skipped.insert(test.to_owned(), reason.to_owned());
            }
        }
        Ok(())
    }
}

/// Runs a test harness, and passes its output on. Kills it if it prints nothing for `timeout`.
fn run_harness(name: &str, mut command: Command, timeout: Duration) -> Result<Run> {
    let spawned = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn();
    let mut process = spawned.with_context(|| format!("cannot run {name}"))?;
    let output = BufReader::new(process.stdout.take().expect("the output is piped"));
    let (sender, lines) = mpsc::channel();
    thread::spawn(move || output.split(b'\n').try_for_each(|line| sender.send(line)));

    let mut run = Run::default();
    loop {
        match lines.recv_timeout(timeout) {
            Ok(line) => {
                let line = String::from_utf8_lossy(&line?).into_owned();
                print::line(&line);
                run.read_line(&line);
            }
            Err(RecvTimeoutError::Disconnected) => break,
            Err(RecvTimeoutError::Timeout) => {
                process.kill()?;
                let hanging = run.slow.iter().map(|test| format!("{test} timed out"));
                run.failed.extend(hanging);
                break;
            }
        }
    }

    let status = process.wait()?;
    if !status.success() && run.failed.is_empty() {
        run.failed.insert(format!("{name} ended with {status}"));
    }
    Ok(run)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(run: Run) -> Vec<String> {
        let mut tally = Tally::default();
        tally.add(run);
        tally.summary()
    }

    fn run_script(script: &str, timeout: Duration) -> Run {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        run_harness("script", command, timeout).unwrap()
    }

    #[test]
    fn test_runner_summary_counts_skipped_tests_separately_from_passed_tests() {
        let mut run = Run::default();
        let output = "test a ... ok\ntest b ... ok\ntest c ... FAILED\nfailures:\ntest d ... ok";
        output.lines().for_each(|line| run.read_line(line));
        run.read_skip_log("b\tno root\nb\tno root\nc\tno zsh\n")
            .unwrap();

        let expected = [
            "   1 skipped: no root",
            "FAILED: c",
            "3 tests: 1 passed, 1 failed, 1 skipped themselves",
        ];
        assert_eq!(summary(run), expected);
    }

    #[test]
    fn test_runner_stops_listing_a_slow_test_as_hanging_once_it_finishes() {
        let mut run = Run::default();
        run.read_line("test a has been running for over 60 seconds");
        run.read_line("test b has been running for over 60 seconds");
        run.read_line("test a ... ok");
        assert_eq!(run.slow, ["b".to_owned()].into());
    }

    #[test]
    fn test_runner_kills_a_hanging_test_binary_after_the_timeout() {
        let run = run_script("exec sleep 1000", Duration::from_millis(50));
        assert!(summary(run)[0].contains("SIGKILL"));
    }

    #[test]
    fn test_runner_reports_a_crashed_test_binary_as_failed_even_if_no_test_failed() {
        let run = run_script("exit 7", TIMEOUT);
        assert_eq!(summary(run)[0], "FAILED: script ended with exit status: 7");
    }
}
