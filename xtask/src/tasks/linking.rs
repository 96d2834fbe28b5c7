//! Tests that a storage node can link the libraries, with RocksDB's handles for many threads, as
//! nodes have them, and with each release of `prometheus` that the hook permits. `examples/node` is
//! such a node. `examples/released` has programs that were written against released commits, and
//! are never changed.
//!
//! RocksDB's C++ does not depend on any of this, and is not compiled again.

use std::env;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;
use xshell::{Shell, cmd};

use crate::{cargo, print};

/// A feature of the crate `rocksdb`, which every node turns on. It does not change the C++ code.
const MANY_THREADS: &str = "rocksdb/multi-threaded-cf";

/// The latest release of each `prometheus` that the hook allows.
const PROMETHEUS: [&str; 2] = ["0.13.4", "0.14.0"];

const EXAMPLE: &str = "examples/node";

const RELEASED: &str = "examples/released";

/// Each program has the name of the commit that it was written against.
const RELEASED_PROGRAMS: [&str; 2] = ["bcd5af7", "c21cae8"];

/// Runs the tests that use a node's own database with [`MANY_THREADS`].
pub(crate) fn test_handles(sh: &Shell) -> Result<()> {
    let tests = ["--package", "snapshot-store", "--test", "it"];
    let only = ["--", "node::", "view::"];
    Ok(cmd!(
        sh,
        "cargo test --locked --features={MANY_THREADS} {tests...} {only...}"
    )
    .run()?)
}

/// Builds and runs the examples.
pub(crate) fn run(sh: &Shell) -> Result<()> {
    // This only finds RocksDB, unless nothing has been built yet.
    let format = "--message-format=json-render-diagnostics";
    let messages = cmd!(sh, "cargo build --locked --workspace --lib {format}").read()?;

    // In the workspace's own target directory, a new `ROCKSDB_LIB_DIR` would make cargo compile
    // RocksDB again.
    let target = cargo::metadata(sh)?.target_directory.join("example-node");
    let _target = sh.push_env("CARGO_TARGET_DIR", target);
    // With one profile, both packages share their dependencies. With a named target, build scripts
    // are not compiled again for other `RUSTFLAGS`.
    let host = cmd!(sh, "rustc --print host-tuple").read()?;
    let _settings = [
        sh.push_env("CARGO_PROFILE_DEV_DEBUG", "false"),
        sh.push_env("CARGO_PROFILE_DEV_PANIC", "abort"),
        sh.push_env("CARGO_BUILD_TARGET", host),
    ];
    let _library = match env::var_os("ROCKSDB_LIB_DIR") {
        Some(_) => None,
        None => Some([
            sh.push_env("ROCKSDB_LIB_DIR", library(&messages)?),
            sh.push_env("ROCKSDB_STATIC", "1"),
        ]),
    };
    for version in PROMETHEUS {
        print::note(&format!("the example, with prometheus {version}"));
        run_package(sh, EXAMPLE, version, &["example-node"])?;
    }
    print::note("the example, as a node's simulation tests build it");
    let manifest = format!("--manifest-path={EXAMPLE}/Cargo.toml");
    cmd!(sh, "cargo check --quiet --locked {manifest}")
        .env("RUSTFLAGS", "--cfg msim")
        .run()?;
    let [.., newest] = PROMETHEUS;
    print::note("programs written against released commits");
    run_package(sh, RELEASED, newest, &RELEASED_PROGRAMS)?;
    let linked = cmd!(
        sh,
        "cargo tree --locked --edges normal --prefix none {manifest}"
    );
    ensure!(
        !linked.read()?.contains("snapshot-trust"),
        "a node that does not ask for blob IDs links what computes them: it belongs behind a \
         feature"
    );
    require_plain_blst(sh)
}

/// A feature of `blst` would apply to the node's own signatures, and can conflict with its choice.
fn require_plain_blst(sh: &Shell) -> Result<()> {
    let format = "{f}";
    let features = cmd!(
        sh,
        "cargo tree --locked --workspace --exclude=snapshot-cli --all-features --edges=normal
            --invert=blst --depth=0 --format={format}"
    )
    .read()?;
    ensure!(
        features.trim().is_empty(),
        "a library enables features of blst ({features}): only snapshot-cli may"
    );
    Ok(())
}

/// Builds the package in `directory` with this version of `prometheus`, and runs its programs.
fn run_package(sh: &Shell, directory: &str, prometheus: &str, programs: &[&str]) -> Result<()> {
    let manifest = ["--manifest-path", &format!("{directory}/Cargo.toml")];
    cmd!(sh, "cargo fmt {manifest...} --check").run()?;
    // The lock file gives the example the versions with which everything else is tested.
    sh.copy_file("Cargo.lock", directory)?;
    let update = ["prometheus", "--precise", prometheus, "--quiet"];
    let offline = cmd!(sh, "cargo update --offline {manifest...} {update...}");
    if offline.ignore_stderr().run().is_err() {
        cmd!(sh, "cargo update {manifest...} {update...}").run()?;
    }
    for program in programs {
        let run = cmd!(sh, "cargo run --quiet --locked {manifest...}");
        run.args(["--bin", program]).run()?;
    }
    Ok(())
}

/// Finds the directory of the `librocksdb.a` that the workspace links, in cargo's messages from
/// building it.
fn library(messages: &str) -> Result<PathBuf> {
    #[derive(Deserialize)]
    struct Executed {
        package_id: String,
        out_dir: PathBuf,
    }

    let mut executed = messages
        .lines()
        .filter_map(|line| serde_json::from_str::<Executed>(line).ok());
    let rocksdb = executed.find(|script| script.package_id.contains("librocksdb-sys"));
    let rocksdb = rocksdb.context("cargo did not say where it built RocksDB")?;
    let dir = rocksdb.out_dir;
    let is_built = dir.join("librocksdb.a").is_file();
    ensure!(is_built, "there is no librocksdb.a in {}", dir.display());
    Ok(dir)
}
