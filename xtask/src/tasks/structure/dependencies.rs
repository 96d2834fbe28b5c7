//! Checks that crates depend on each other as ARCHITECTURE.md permits, and that costly dependencies
//! stay in few crates.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use xshell::Shell;

use crate::cargo::{self, Package};

const DOCUMENT: &str = "ARCHITECTURE.md";

/// Packages from outside the workspace that only some crates may use, tests aside. Crates without
/// RocksDB build in a minute, crates without tokio leave it to their caller where they block, and
/// only one crate opens sockets.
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
    let mistakes = packages.iter().flat_map(|package| judge(&map, package));
    Ok(mistakes.collect())
}

/// Reads which crates each crate may use, from lines such as
/// `the node    node-hook ..... > snapshot-store, snapshot-format` in the first code block.
fn map(document: &str) -> BTreeMap<&str, Vec<&str>> {
    let block = document.split("```").nth(1).unwrap_or_default();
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
fn reaches(map: &BTreeMap<&str, Vec<&str>>, from: &str, to: &str) -> bool {
    let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
    while let Some(name) = next.pop() {
        if seen.insert(name) {
            next.extend(map.get(name).into_iter().flatten());
        }
    }
    seen.contains(to)
}

fn judge(map: &BTreeMap<&str, Vec<&str>>, package: &Package) -> Vec<String> {
    let name = package.name.as_str();
    let mut mistakes = Vec::new();
    if !map.contains_key(name) {
        mistakes.push(format!("{name}: not on the map in {DOCUMENT}"));
    }
    for dependency in &package.dependencies {
        let used = dependency.name.as_str();
        let is_dev = dependency.kind.as_deref() == Some("dev");
        let is_permitted = if dependency.path.is_some() {
            reaches(map, name, used) || is_dev && used == "test-support"
        } else if is_dev {
            true
        } else if name == "snapshot-format" {
            PURE.contains(&used)
        } else {
            let mut restricted = RESTRICTED.iter();
            restricted.all(|(what, users)| *what != used || users.contains(&name))
        };
        if !is_permitted {
            mistakes.push(format!(
                "{name} must not depend on {used}: see {DOCUMENT} and {}",
                file!()
            ));
        }
    }
    mistakes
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
        let path = (to.starts_with("snapshot") || to == "lab").then_some("");
        let dependency = json!({ "name": to, "kind": kind, "path": path });
        let package = json!({
            "name": from, "version": "", "manifest_path": "", "dependencies": [dependency]
        });
        judge(&map(MAP), &serde_json::from_value(package).unwrap()).is_empty()
    }

    #[test]
    fn arrows_are_followed_and_costly_dependencies_stay_where_they_are() {
        let of_tests = Some("dev");
        for (from, to, kind, expected) in [
            ("snapshot-cli", "snapshot-store", None, true),
            ("snapshot-cli", "snapshot-format", None, true),
            ("snapshot-cli", "snapshot-cli", of_tests, true),
            ("snapshot-cli", "lab", None, false),
            ("snapshot-format", "snapshot-store", of_tests, false),
            ("snapshot-store", "lab", None, false),
            ("newcomer", "snapshot-format", None, false),
            ("snapshot-store", "rocksdb", None, true),
            ("snapshot-cli", "rocksdb", None, false),
            ("snapshot-cli", "rocksdb", of_tests, true),
            ("snapshot-store", "tokio", None, false),
            ("snapshot-format", "serde", None, true),
            ("snapshot-format", "rand", None, false),
            ("snapshot-format", "proptest", of_tests, true),
        ] {
            assert_eq!(is_permitted(from, to, kind), expected, "{from} to {to}");
        }
        assert!(map("no map").is_empty());
    }
}
