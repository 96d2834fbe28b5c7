//! The steps of `cargo xtask test`.
//!
//! The steps use the dev profile, and so share one build with the demo and with plain `cargo test`.

use std::cell::RefCell;

use anyhow::{Result, ensure};
use xshell::{Shell, cmd};

use super::setup::{self, Install};
use super::suite::{self, Suite, Sweeps, Tally};
use super::{api, demo, dist, fuzz, linking, platforms, second_opinion, structure};
use crate::cargo::{self, Profile};
use crate::{golden, print};

/// The settings and results that all steps of a run share.
pub(super) struct Context<'a> {
    pub(super) sh: &'a Shell,
    /// Whether to install missing tools without asking.
    pub(super) yes: bool,
    /// Whether the step `deny` will run, so that the step `setup` must look for `cargo-deny`.
    pub(super) needs_deny: bool,
    /// The results of the tests so far.
    pub(super) tally: RefCell<Tally>,
}

impl Context<'_> {
    fn run_tests(&self, suite: &Suite<'_>) -> Result<()> {
        suite::run(self.sh, suite, &mut self.tally.borrow_mut())
    }
}

pub(super) struct Step {
    pub(super) name: &'static str,
    /// A statement that is true if the step passes, such as "the code is formatted".
    pub(super) description: &'static str,
    /// A slow step needs a separate build or takes minutes, and runs only with `--all` or `--only`.
    pub(super) is_slow: bool,
    /// Whether the step runs concurrently with the others under `--all`. Such a step must not
    /// rebuild the binaries that they run. It needs its own target directory, or they would wait
    /// for cargo's lock.
    pub(super) is_background: bool,
    pub(super) tool: Option<Tool>,
    action: Action,
}

/// A tool that `setup` does not install. Without it the step is skipped, or fails in CI.
#[derive(Clone, Copy)]
pub(super) struct Tool {
    /// A shell command that fails if the tool is missing or too old.
    pub(super) probe: &'static str,
    pub(super) install_hint: &'static str,
}

enum Action {
    Command(&'static str),
    Task(fn(&Context<'_>) -> Result<()>),
}

fn step(name: &'static str, description: &'static str, action: Action) -> Step {
    Step {
        name,
        description,
        is_slow: false,
        is_background: false,
        tool: None,
        action,
    }
}

impl Step {
    fn slow(mut self) -> Self {
        self.is_slow = true;
        self
    }

    fn in_background(mut self) -> Self {
        self.is_background = true;
        self
    }

    fn needs(mut self, probe: &'static str, install_hint: &'static str) -> Self {
        self.tool = Some(Tool {
            probe,
            install_hint,
        });
        self
    }

    pub(super) fn run(&self, context: &Context<'_>) -> Result<()> {
        match self.action {
            Action::Task(task) => task(context),
            Action::Command(command) => {
                print::line(&format!("$ {command}"));
                Ok(cmd!(context.sh, "sh -c {command}").quiet().run()?)
            }
        }
    }
}

const FMT: &str = "cargo fmt --all --check && cargo fmt --manifest-path fuzz/Cargo.toml --check";
const LINKS: &str = "lychee --offline --include-fragments --no-progress $(git ls-files '*.md')";
const PYTHON: &str = "ruff check --no-cache tools && ruff format --no-cache --check tools && \
    ruff check --no-cache --config tools/ruff.toml crates && \
    mypy --strict --cache-dir=/dev/null tools/fleet.py tools/snapshot_decoder.py tools/stand_in.py";
/// Older versions of mypy, such as Debian 12's, report errors in correct code.
const PYTHON_PROBE: &str = "ruff --version && mypy --version | grep -v '^mypy [01]\\.'";
const SCRIPTS: &str = "shellcheck $(git grep -lE '^#!/.*sh')";
const ALERTS: &str = "promtool test rules ops/tests/*.yml";
/// This omits security advisories. CI checks them on a schedule, so that a new advisory does not
/// fail an unrelated change.
const DENY: &str = "cargo deny --locked check --deny unmatched-skip --deny unnecessary-skip \
    bans licenses sources";
/// Clippy checks RocksDB's multi-threaded handles, which nodes use. The tests are built with the
/// single-threaded handles, so both kinds are compiled.
const CLIPPY: &str = "cargo clippy --locked --workspace --all-targets \
    --features rocksdb/multi-threaded-cf -- -D warnings";
const CROSS_PROBE: &str = "test -x \"$CROSS_RUST/bin/cargo\"";
const CROSS_HINT: &str = "set CROSS_RUST to the directory of a toolchain with that target";
const ARM64_PROBE: &str = "test -x \"$CROSS_RUST/bin/cargo\" && qemu-aarch64 --version && \
    aarch64-linux-gnu-gcc --version";
const FLEET_PROBE: &str = "unshare --map-root-user --mount --net --uts strace -o /dev/null true";

/// Part of the name of every test that simulates a cluster.
const CLUSTERS: &str = "cluster::";

/// All steps in order. Quick checks come first, and the results of background steps come late.
#[rustfmt::skip]
pub(super) fn steps() -> Vec<Step> {
    use Action::{Command, Task};
    vec![
        step("setup", "the build tools are installed", Task(set_up)),
        step("fmt", "the code is formatted", Command(FMT)),
        step("structure", "crates and requirements follow the rules",
            Task(|c| structure::run(c.sh))),
        step("links", "documents have no broken links", Command(LINKS))
            .needs("lychee --version", "`lychee` from conda-forge"),
        step("python", "Python code has no lints", Command(PYTHON))
            .needs(PYTHON_PROBE, "ruff, and mypy 2 or later: pip install -r .ci/requirements.txt"),
        step("scripts", "shell scripts have no lints", Command(SCRIPTS))
            .needs("shellcheck --version", "Debian's package `shellcheck`"),
        step("workflows", "GitHub workflows have no lints", Command("actionlint"))
            .needs("actionlint --version", "`actionlint` from conda-forge"),
        step("deny", "licences, sources and versions are allowed", Command(DENY)).slow(),
        step("without-rocksdb", "commands on files need no database", Task(without_rocksdb)).slow(),
        step("golden", "the golden vectors are unchanged", Task(check_golden)),
        step("clippy", "Rust has no lints", Command(CLIPPY)).slow(),
        step("tests", "all crates pass, with a real RocksDB", Task(tests)),
        step("doc-tests", "the examples run", Task(doc_tests)),
        step("node-handles", "the store works with a node's RocksDB handles",
            Task(|c| linking::test_handles(c.sh))).slow(),
        step("portable-os", "files are safe without the calls of Linux", Task(portable_os)).slow(),
        step("demo", "the demo and its tour run", Task(|c| demo::test(c.sh))).slow(),
        step("one-build", "plain cargo shares the demo's build",
            Task(|c| demo::test_shared_build(c.sh))).slow(),
        step("clusters", "simulated nodes agree despite faults", Task(clusters)).slow(),
        step("faults", "a sample of the fault campaign passes", Task(faults)).slow()
            .needs("test \"$(uname -sm)\" = 'Linux x86_64'", "Linux on x86-64"),
        step("fleet", "operators who follow the advice end up right", Task(fleet)).slow()
            .needs(FLEET_PROBE, "user namespaces, and Debian's package `strace`"),
        step("disks", "a recovery works on each kind of file system", Task(disks)).slow()
            .needs("unshare --mount true", "root, and mount namespaces"),
        step("power-loss", "a power failure leaves a complete result", Task(power_loss)).slow()
            .needs("test \"$(uname -m)\" = x86_64 && unshare --mount losetup --find",
                "root, mount namespaces and loop devices, on x86-64"),
        step("api", "rustdoc has no lints, and the API matches api/", Task(check_api)).slow(),
        step("package", "each release file runs the main job", Task(package)).slow(),
        step("old-cpu", "that binary runs on any x86-64 CPU",
            Task(|c| dist::test_on_old_cpu(c.sh, Profile::Dev))).slow()
            .needs("qemu-x86_64 --version", "Debian's package `qemu-user`"),
        step("lintian", "that package follows Debian's policy",
            Task(|c| dist::test_policy(c.sh, Profile::Dev))).slow()
            .needs("lintian --version", "Debian's package `lintian`"),
        step("hosts", "the manual works with that package under systemd", Task(hosts)).slow()
            .needs("xtask/src/tasks/dist_hosts.sh --probe",
                "root, namespaces and cgroups; \
                 `xtask/src/tasks/dist_hosts.sh --probe` says which is missing"),
        step("second-decoder", "the Python decoder agrees", Task(|c| second_opinion::run(c.sh)))
            .in_background(),
        step("alerts", "the alerts in ops/ fire correctly", Command(ALERTS))
            .needs("promtool --version", "Debian's package `prometheus`")
            .in_background(),
        step("minimum-rust", "the declared minimum Rust compiles it", Task(minimum_rust)).slow()
            .needs("test -x \"$MINIMUM_RUST/bin/cargo\"",
                "set MINIMUM_RUST to that toolchain's directory")
            .in_background(),
        step("arm64", "an emulated ARM64 CPU gives the same bytes",
            Task(|c| platforms::test_arm64(c.sh))).slow()
            .needs(ARM64_PROBE, "CROSS_RUST, `qemu-user` and `gcc-aarch64-linux-gnu`")
            .in_background(),
        step("macos", "the workspace and its tests type-check for macOS",
            Task(|c| platforms::check_macos(c.sh))).slow()
            .needs(CROSS_PROBE, CROSS_HINT)
            .in_background(),
        step("windows", "the pure crates type-check for Windows",
            Task(|c| platforms::check_windows(c.sh))).slow()
            .needs(CROSS_PROBE, CROSS_HINT)
            .in_background(),
        step("linking", "a node can link the libraries", Task(|c| linking::run(c.sh))).slow()
            .in_background(),
        step("switch", "one key turns that node's hook on and off",
            Task(|c| linking::test_switch(c.sh))).slow(),
        step("fuzz-build", "the fuzz targets compile", Task(|c| fuzz::build_only(c.sh))).slow()
            .needs("cargo fuzz --version", "cargo install cargo-fuzz")
            .in_background(),
        // Fuzzing runs for a fixed time, so this step comes after the background steps have ended.
        step("fuzz", "no target fails in ten seconds", Task(|c| fuzz::run_briefly(c.sh))).slow()
            .needs("cargo fuzz --version", "cargo install cargo-fuzz"),
    ]
}

fn set_up(context: &Context<'_>) -> Result<()> {
    let mut needs = vec![setup::JQ];
    if context.needs_deny {
        needs.push(setup::CARGO_DENY);
    }
    setup::run(Install::ask_unless(context.yes), &needs)
}

fn check_golden(_: &Context<'_>) -> Result<()> {
    let check = true;
    let allow_break = false;
    golden::run(check, allow_break)
}

fn check_api(_: &Context<'_>) -> Result<()> {
    let check = true;
    api::run(check, "dev")
}

/// Type-checks the workspace with the toolchain in `$MINIMUM_RUST`. `xtask` is excluded, because it
/// declares a newer minimum version.
fn minimum_rust(Context { sh, .. }: &Context<'_>) -> Result<()> {
    let bin = sh.var("MINIMUM_RUST")? + "/bin";
    let metadata = cargo::metadata(sh)?;
    let cli = metadata
        .packages
        .into_iter()
        .find(|package| package.name == "snapshot-cli");
    let declared = cli.and_then(|cli| cli.rust_version).unwrap_or_default();
    let found = cmd!(sh, "{bin}/rustc --version").read()?;
    ensure!(
        found.starts_with(&format!("rustc {declared}.")),
        "MINIMUM_RUST has {found}, but Cargo.toml declares {declared}"
    );

    let target = metadata.target_directory.join("minimum-rust");
    let check = cmd!(
        sh,
        "{bin}/cargo check --locked --workspace --exclude=xtask --target-dir {target}"
    );
    // Nothing is linked, so the build scripts may assume prebuilt libraries, and compile no C++.
    let libraries = ["ROCKSDB_LIB_DIR", "SNAPPY_LIB_DIR"].map(|name| (name, &target));
    // For the same reason, the C libraries need no optimization.
    let check = check.envs(libraries).env("CFLAGS", "-O0");
    Ok(check.env("RUSTC", bin + "/rustc").run()?)
}

/// The packages that build without RocksDB; the CLI does so without its default features.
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

/// Checks that no package in [`WITHOUT_ROCKSDB`] depends on RocksDB, and tests the CLI without its
/// default features. The step `tests` already covers the libraries, and all cases of the sweeps.
fn without_rocksdb(context: &Context<'_>) -> Result<()> {
    let sh = context.sh;
    let packages = WITHOUT_ROCKSDB.iter().flat_map(|name| ["--package", name]);
    let mut selection: Vec<&str> = packages.collect();
    selection.extend([
        "--locked",
        "--no-default-features",
        "--features=xtask/checks",
    ]);
    let tree = cmd!(sh, "cargo tree --prefix none")
        .args(&selection)
        .read()?;
    ensure!(
        !tree.contains("librocksdb-sys"),
        "one of these packages depends on RocksDB; `cargo tree --no-default-features --invert \
         rocksdb` shows which"
    );

    context.run_tests(&Suite {
        sweeps: Sweeps::Sample,
        ..Suite::of(&["--package=snapshot-cli", "--no-default-features"])
    })
}

fn tests(context: &Context<'_>) -> Result<()> {
    context.run_tests(&Suite {
        filter: &["--skip", CLUSTERS],
        repeats_as_root: true,
        ..Suite::of(&["--workspace"])
    })
}

fn doc_tests(context: &Context<'_>) -> Result<()> {
    suite::run_doc_tests(context.sh, &mut context.tally.borrow_mut())
}

fn clusters(context: &Context<'_>) -> Result<()> {
    context.run_tests(&Suite {
        filter: &[CLUSTERS],
        ..Suite::of(&["--workspace"])
    })
}

/// Tests `snapshot-file` with the fallbacks that macOS uses.
fn portable_os(context: &Context<'_>) -> Result<()> {
    let wrapper = context.sh.current_dir().join("xtask/rustc-portable-os");
    let _wrapper = context.sh.push_env("RUSTC_WORKSPACE_WRAPPER", wrapper);
    context.run_tests(&Suite::of(&["--package=snapshot-file"]))
}

/// Builds and tests the release files with the dev binary. `cargo xtask dist --test` repeats this
/// step, `old-cpu`, `lintian` and `hosts` with the optimized binary.
fn package(Context { sh, yes, .. }: &Context<'_>) -> Result<()> {
    setup::run(Install::ask_unless(*yes), &setup::PACKAGING)?;
    cargo::build(sh, Profile::Dev, &["blob-snapshot"])?;
    dist::write_files(sh, Profile::Dev)?;
    dist::test_unpacked(sh, Profile::Dev)
}

fn hosts(Context { sh, yes, .. }: &Context<'_>) -> Result<()> {
    setup::run(Install::ask_unless(*yes), &setup::HOSTS)?;
    dist::test_on_hosts(sh, Profile::Dev)
}

fn disks(Context { sh, .. }: &Context<'_>) -> Result<()> {
    let binary = cargo::build(sh, Profile::Dev, &["blob-snapshot"])?.join("blob-snapshot");
    // The mounts and the FUSE daemon end with these namespaces.
    let isolated = ["--mount", "--pid", "--fork", "--mount-proc"];
    Ok(cmd!(
        sh,
        "unshare {isolated...} xtask/src/tasks/disks.sh {binary}"
    )
    .run()?)
}

/// The programs that the steps `faults`, `power-loss` and `fleet` need.
const PROGRAMS: [&str; 3] = ["blob-snapshot", "fault-injection", "reference-node"];

/// Runs a sample of the cases of `cargo xtask faults`, in about two minutes.
fn faults(Context { sh, .. }: &Context<'_>) -> Result<()> {
    let program = cargo::build(sh, Profile::Dev, &PROGRAMS)?.join("fault-injection");
    let bounds = [
        "--distinct",
        "--count=300",
        "--interleavings=100",
        "--random-kills=12",
    ];
    cmd!(sh, "{program} {bounds...}").run()?;

    // Most nodes run these commands unattended, but the sample has only a few cases of each.
    let unattended = [
        "--only=hook-guide-live",
        "--only=status-agrees",
        "--only=status-differs",
    ];
    Ok(cmd!(sh, "{program} --kinds=eio {unattended...}").run()?)
}

/// Simulates a power failure at a few points during each command, and after it has succeeded.
fn power_loss(Context { sh, .. }: &Context<'_>) -> Result<()> {
    let program = cargo::build(sh, Profile::Dev, &PROGRAMS)?.join("fault-injection");
    // The mounts end with the namespace.
    Ok(cmd!(sh, "unshare --mount {program} power-loss --count=3").run()?)
}

/// Simulates a fleet of operators who use each other as peers while faults occur. It runs the
/// scenarios that exposed bugs in earlier releases, and then a few random ones.
fn fleet(Context { sh, .. }: &Context<'_>) -> Result<()> {
    let binary = cargo::build(sh, Profile::Dev, &PROGRAMS)?.join("blob-snapshot");
    for scenarios in ["--regressions", "--seeds=1-4"] {
        cmd!(sh, "python3 -B tools/fleet.py {binary} {scenarios}").run()?;
    }
    Ok(())
}
