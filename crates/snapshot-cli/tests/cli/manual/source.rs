//! The product's source text, in which the other modules look for messages.

use std::fs;
use std::path::Path;

use super::repository;
use crate::support::names;

/// The name and code of each source file, without comments and unit tests, and with continued
/// strings joined.
pub(super) fn files() -> Vec<(String, String)> {
    let (crates, mut files) = (repository().join("crates"), Vec::new());
    for name in names(&crates).iter().filter(|name| *name != "lab") {
        collect(&crates, &format!("{name}/src"), &mut files);
    }
    files
}

fn collect(crates: &Path, name: &str, files: &mut Vec<(String, String)>) {
    let path = crates.join(name);
    if path.is_dir() {
        for entry in names(&path) {
            collect(crates, &format!("{name}/{entry}"), files);
        }
    } else if name.ends_with(".rs") {
        let text = fs::read_to_string(path).expect("a source file");
        let text = text
            .split("#[cfg(test)]\nmod tests {")
            .next()
            .unwrap_or_default();
        let (mut code, mut continued) = (String::new(), false);
        for line in text
            .lines()
            .filter(|line| !line.trim_start().starts_with("//"))
        {
            let line = if continued { line.trim_start() } else { line };
            continued = line.ends_with('\\');
            code += line.strip_suffix('\\').unwrap_or(line);
            code += if continued { "" } else { "\n" };
        }
        files.push((name.to_owned(), code));
    }
}
