//! Checks that `cargo test -p CRATE` reuses the RocksDB that was compiled for the whole workspace.
//!
//! Cargo enables only the features that the selected packages need. If that changes a feature of
//! any dependency of `librocksdb-sys`, cargo compiles RocksDB's C++ again.

use std::collections::BTreeSet;

use anyhow::Result;
use xshell::{Shell, cmd};

const CRATES_WITH_ROCKSDB: [&str; 4] = ["lab", "node-hook", "snapshot-cli", "snapshot-store"];

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    // RocksDB's build script depends on the `-sys` packages of the compression libraries, and on
    // `bindgen` and `cc` with all their dependencies.
    let mut in_workspace = packages_with_features(sh, "librocksdb-sys")?;
    in_workspace.retain(|package| package.contains("-sys v"));
    for tool in ["bindgen", "cc"] {
        in_workspace.extend(packages_with_features(sh, tool)?);
    }

    let mut mistakes = Vec::new();
    for name in CRATES_WITH_ROCKSDB {
        let in_crate_alone = packages_with_features(sh, name)?;
        for package in in_workspace.difference(&in_crate_alone) {
            mistakes.push(format!(
                "`cargo test -p {name}` would compile RocksDB again, because only the whole \
                 workspace has {package}: see docs/adr/0004-one-profile.md"
            ));
        }
    }
    Ok(mistakes)
}

/// Returns a line `NAME vVERSION with [FEATURES]` for `package` and each transitive dependency.
///
/// If `package` is a member of the workspace, cargo chooses the features for that member alone.
/// Otherwise, it chooses them for the whole workspace.
fn packages_with_features(sh: &Shell, package: &str) -> Result<BTreeSet<String>> {
    let format = "--format={p} with [{f}]";
    let tree = cmd!(
        sh,
        "cargo tree --locked --prefix=none {format} -p {package}"
    )
    .read()?;
    // Cargo appends `(*)` to a package that it has already listed.
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    Ok(lines.map(str::to_owned).collect())
}
