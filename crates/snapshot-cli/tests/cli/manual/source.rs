//! The source text, in which the other modules look for messages and tests.

use std::fs;
use std::path::Path;

use super::repository;
use crate::support::names;

/// The name and code of each source file, without comments and unit tests, and with continued
/// strings joined.
pub(super) fn files() -> Vec<(String, String)> {
    let crates = repository().join("crates");
    let mut files = Vec::new();
    for name in names(&crates).iter().filter(|name| *name != "lab") {
        collect(&crates, &format!("{name}/src"), &mut files);
    }
    for (_, text) in &mut files {
        *text = searchable_code(text);
    }
    files
}

/// The name of each test, after the path of its file, such as `lab::tests::it::cli::NAME`.
pub(super) fn test_names() -> Vec<String> {
    let mut files = Vec::new();
    collect(&repository().join("crates"), ".", &mut files);

    let mut tests = Vec::new();
    for (path, text) in files {
        let module = path.trim_end_matches(".rs").replace('/', "::");
        // This matches both `#[test]` and `#[tokio::test]`.
        for after_attribute in text.split("test]\n").skip(1) {
            let (_, signature) = after_attribute.split_once("fn ").unwrap_or_default();
            let (name, _) = signature.split_once('(').unwrap_or_default();
            tests.push(format!("{module}::{name}"));
        }
    }
    tests
}

/// Adds the Rust files at or below `name`, a path relative to `crates`, to `files`.
fn collect(crates: &Path, name: &str, files: &mut Vec<(String, String)>) {
    let path = crates.join(name);
    if path.is_dir() {
        for entry in names(&path) {
            collect(crates, &format!("{name}/{entry}"), files);
        }
    } else if name.ends_with(".rs") {
        let text = fs::read_to_string(path).expect("a source file");
        files.push((name.to_owned(), text));
    }
}

/// Removes unit tests and comment lines, and joins lines that a backslash continues.
fn searchable_code(text: &str) -> String {
    let before_tests = text
        .split("#[cfg(test)]\nmod tests {")
        .next()
        .unwrap_or_default();

    let mut code = String::new();
    let mut continued = false;
    for line in before_tests.lines() {
        if line.trim_start().starts_with("//") {
            continue;
        }
        let line = if continued { line.trim_start() } else { line };
        continued = line.ends_with('\\');
        code += line.strip_suffix('\\').unwrap_or(line);
        if !continued {
            code += "\n";
        }
    }
    code
}
