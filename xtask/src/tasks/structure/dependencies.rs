//! Checks that crates depend on each other as ARCHITECTURE.md permits, and that costly dependencies
//! stay in few crates.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use xshell::Shell;

use crate::cargo::{self, Dependency, Package};

const DOCUMENT: &str = "ARCHITECTURE.md";

/// The diagram in [`DOCUMENT`]: for each crate, the crates to which its arrow points.
type CrateMap<'a> = BTreeMap<&'a str, Vec<&'a str>>;

/// External packages, each with the only crates that may use it outside of tests.
///
/// A crate without RocksDB builds in a minute. A crate without tokio lets its caller choose the
/// thread that blocks. The last two entries keep all sockets in one crate.
const RESTRICTED: [(&str, &[&str]); 4] = [
    ("rocksdb", &["lab", "snapshot-store"]),
    ("tokio", &["lab", "node-hook", "snapshot-transport"]),
    ("object_store", &["snapshot-transport"]),
    ("reqwest", &["snapshot-transport"]),
];

/// The dependencies of snapshot-format, all of them pure computation. `no_std` keeps files, clocks
/// and threads out of the crate itself, and this list keeps them out of its dependencies.
const PURE: [&str; 8] = [
    "base64",
    "bcs",
    "blake3",
    "bs58",
    "hex",
    "serde",
    "thiserror",
    "twox-hash",
];

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    let document = sh.read_file(DOCUMENT)?;
    let map = map(&document);
    ensure!(
        !map.is_empty(),
        "there is no map of the crates in {DOCUMENT}"
    );
    let packages = cargo::metadata(sh)?.packages;
    let mistakes = packages
        .iter()
        .flat_map(|package| check_package(&map, package));
    Ok(mistakes.collect())
}

/// Parses the first code block of `document`. Each line has an optional label, a crate, and
/// optionally a row of dots and an arrow to the crates that it may use:
///
/// ```text
/// the node    node-hook ..... > snapshot-store, snapshot-format
/// ```
fn map(document: &str) -> CrateMap<'_> {
    let block = document.split("```").nth(1).unwrap_or_default();
    // The first line names the block's language.
    let arrows = block.lines().skip(1).filter_map(|line| {
        let (left, right) = line.split_once('>').unwrap_or((line, ""));
        let mut words = left.split_whitespace();
        let name = words.rfind(|word| !word.starts_with('.'))?;
        let used = right.split([' ', ',']).filter(|name| !name.is_empty());
        Some((name, used.collect()))
    });
    arrows.collect()
}

/// Whether arrows lead from one crate to another. A crate may use itself: tests do so to turn
/// features on.
fn reaches(map: &CrateMap<'_>, from: &str, to: &str) -> bool {
    let mut seen = BTreeSet::new();
    let mut next = vec![from];
    while let Some(name) = next.pop() {
        if seen.insert(name)
            && let Some(used) = map.get(name)
        {
            next.extend(used);
        }
    }
    seen.contains(to)
}

fn check_package(map: &CrateMap<'_>, package: &Package) -> Vec<String> {
    let name = package.name.as_str();
    let mut mistakes = Vec::new();
    if !map.contains_key(name) {
        mistakes.push(format!("{name}: not on the map in {DOCUMENT}"));
    }
    for dependency in &package.dependencies {
        if !may_depend_on(map, name, dependency) {
            let used = &dependency.name;
            mistakes.push(format!(
                "{name} must not depend on {used}: see {DOCUMENT} and {}",
                file!()
            ));
        }
    }
    mistakes
}

fn may_depend_on(map: &CrateMap<'_>, crate_name: &str, dependency: &Dependency) -> bool {
    let used = dependency.name.as_str();
    let is_dev = dependency.kind.as_deref() == Some("dev");
    let is_in_workspace = dependency.path.is_some();

    if is_in_workspace {
        return reaches(map, crate_name, used) || (is_dev && used == "test-support");
    }
    if is_dev {
        return true;
    }
    if crate_name == "snapshot-format" {
        return PURE.contains(&used);
    }
    for (package, permitted_crates) in RESTRICTED {
        if package == used && !permitted_crates.contains(&crate_name) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const MAP: &str = "# Map\n```text
on top         snapshot-cli ... > snapshot-store
               lab ............ > snapshot-store
libraries      snapshot-store . > snapshot-format
the bytes      snapshot-format
```\n> a > b\n";

    fn is_permitted(from: &str, to: &str, kind: Option<&str>) -> bool {
        let is_in_workspace = to.starts_with("snapshot") || to == "lab";
        let path = if is_in_workspace { Some("") } else { None };
        let dependency = json!({ "name": to, "kind": kind, "path": path });
        let package = json!({
            "name": from, "version": "", "manifest_path": "", "dependencies": [dependency]
        });
        check_package(&map(MAP), &serde_json::from_value(package).unwrap()).is_empty()
    }

    #[test]
    fn crate_dependency_check_allows_only_what_the_architecture_rules_permit() {
        let normal = None;
        let dev = Some("dev");
        for (from, to, kind, expected) in [
            ("snapshot-cli", "snapshot-store", normal, true),
            ("snapshot-cli", "snapshot-format", normal, true),
            ("snapshot-cli", "snapshot-cli", dev, true),
            ("snapshot-cli", "lab", normal, false),
            ("snapshot-format", "snapshot-store", dev, false),
            ("snapshot-store", "lab", normal, false),
            ("newcomer", "snapshot-format", normal, false),
            ("snapshot-store", "rocksdb", normal, true),
            ("snapshot-cli", "rocksdb", normal, false),
            ("snapshot-cli", "rocksdb", dev, true),
            ("snapshot-store", "tokio", normal, false),
            ("snapshot-format", "serde", normal, true),
            ("snapshot-format", "rand", normal, false),
            ("snapshot-format", "proptest", dev, true),
        ] {
            assert_eq!(is_permitted(from, to, kind), expected, "{from} to {to}");
        }
        assert!(map("no map").is_empty());
    }
}
