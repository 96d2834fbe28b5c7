//! Checks that `cargo test -p CRATE` shares the workspace's RocksDB.
//!
//! Cargo chooses the features of dependencies for the selected packages only. If one feature of a
//! package below `librocksdb-sys` differs, it compiles the C++ again.

use std::collections::BTreeSet;

use anyhow::Result;
use xshell::{Shell, cmd};

const LINK_ROCKSDB: [&str; 4] = ["lab", "node-hook", "snapshot-cli", "snapshot-store"];

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    // The build script depends on the compression libraries, and on all that its two tools use.
    let mut in_workspace = packages_with_features(sh, "librocksdb-sys")?;
    in_workspace.retain(|package| package.contains("-sys v"));
    for tool in ["bindgen", "cc"] {
        in_workspace.extend(packages_with_features(sh, tool)?);
    }

    let mut mistakes = Vec::new();
    for name in LINK_ROCKSDB {
        for package in in_workspace.difference(&packages_with_features(sh, name)?) {
            mistakes.push(format!(
                "`cargo test -p {name}` would compile RocksDB again, because only the whole \
                 workspace has {package}: see docs/adr/0004-one-profile.md"
            ));
        }
    }
    Ok(mistakes)
}

/// A line for `package` and for each package below it. A package that is not a member has the
/// features that the whole workspace gives it.
fn packages_with_features(sh: &Shell, package: &str) -> Result<BTreeSet<String>> {
    let format = "--format={p} with [{f}]";
    let tree = cmd!(
        sh,
        "cargo tree --locked --prefix=none {format} -p {package}"
    )
    .read()?;
    let lines = tree.lines().map(|line| line.trim_end_matches(" (*)"));
    Ok(lines.map(str::to_owned).collect())
}
