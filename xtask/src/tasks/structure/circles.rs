//! Checks that no two files of a crate import each other, directly or through other files.
//!
//! An import counts for the file that defines the name, even if another file re-exports it. So a module may define what its
//! children use, or use its children, but not both. Tests do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;

use anyhow::Result;
use xshell::Shell;

use crate::repo::read;

/// The names in a path, such as those of a module from the root of its crate.
type Names<'a> = Vec<&'a str>;

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    let sources = read(sh, "*/src/*.rs")?;
    let mut crates: BTreeMap<&str, BTreeMap<Names<'_>, File<'_>>> = BTreeMap::new();
    for (path, text) in &sources {
        if let Some((name, file)) = path.split_once("/src/")
            && !path.ends_with("/tests.rs")
        {
            // Modules with tests are always at the end of a file.
            let code = text.split("\n#[cfg(test)]").next().unwrap_or(text);
            let file = file.strip_suffix(".rs").unwrap_or(file);
            let names = file.strip_suffix("/mod").unwrap_or(file).split('/');
            let module = names.filter(|name| !["lib", "main"].contains(name));
            let entry = crates.entry(name).or_default().entry(module.collect());
            // `lib.rs` comes before `main.rs`, which imports it as another crate and is left out.
            entry.or_insert_with(|| File::read(path, code));
        }
    }
    Ok(crates.values().flat_map(circles).collect())
}

struct File<'a> {
    path: &'a str,
    imports: Vec<Names<'a>>,
    /// The names that it re-exports.
    exports: Vec<Names<'a>>,
}

impl<'a> File<'a> {
    /// Collects all paths in the code. A path within braces is completed by what comes before them.
    fn read(path: &'a str, code: &'a str) -> Self {
        let lines = code.lines().map(str::trim_start);
        let code = lines.filter(|line| !line.starts_with("//"));
        let tokens: Vec<&str> = code.flat_map(tokens).collect();
        let (mut imports, mut exports) = (Vec::new(), Vec::new());
        let (mut braces, mut names) = (Vec::new(), Names::new());
        let (mut before, mut is_export) = ("", false);
        for (index, &token) in tokens.iter().enumerate() {
            match token {
                "use" => is_export = ["pub", ")"].contains(&before),
                ";" => is_export = false,
                "{" => braces.push(mem::take(&mut names)),
                "}" => _ = braces.pop(),
                name if name.starts_with(is_name) && before != "as" => {
                    if before != "::" {
                        names = braces.last().cloned().unwrap_or_default();
                    }
                    names.push(name);
                    match tokens.get(index + 1) {
                        Some(&"::") => {}
                        _ if is_export => exports.push(mem::take(&mut names)),
                        _ => imports.push(mem::take(&mut names)),
                    }
                }
                _ => {}
            }
            before = token;
        }
        // A name that the file re-exports and also uses is an import, too.
        let is_used =
            |export: &&Names<'a>| imports.iter().any(|used| used.first() == export.last());
        let used: Vec<_> = exports.iter().filter(is_used).cloned().collect();
        imports.extend(used);
        Self {
            path,
            imports,
            exports,
        }
    }
}

/// Splits a line into names, `::`, and single other characters.
fn tokens(mut line: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        line = line.trim_start();
        let len = match line.find(|c| !is_name(c)).unwrap_or(line.len()) {
            0 if line.starts_with("::") => 2,
            0 => line.chars().next()?.len_utf8(),
            name => name,
        };
        let (token, rest) = line.split_at(len);
        line = rest;
        Some(token)
    })
}

fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

/// Finds the module whose file defines what `names` stands for in the module `from`, unless it is in another crate.
fn find<'a>(
    files: &BTreeMap<Names<'a>, File<'a>>,
    from: &[&'a str],
    names: &[&'a str],
) -> Option<Names<'a>> {
    let mut module = from.to_vec();
    for (index, name) in names.iter().enumerate() {
        match *name {
            "crate" => module.clear(),
            "super" => _ = module.pop(),
            "self" => {}
            name => {
                module.push(name);
                if files.contains_key(&module) {
                    continue;
                }
                module.pop();
                let exports = &files.get(&module)?.exports;
                let export = exports.iter().find(|export| export.last() == Some(&name));
                return match export {
                    Some(export) if index > 0 => find(files, &module, export),
                    _ => (index > 0).then_some(module),
                };
            }
        }
    }
    Some(module)
}

/// Returns the imports that are part of a circle, or lead from one circle to another.
fn circles(files: &BTreeMap<Names<'_>, File<'_>>) -> Vec<String> {
    let mut arrows = BTreeSet::new();
    for (module, file) in files {
        let paths = file.imports.iter().filter(|names| names.len() > 1);
        let found = paths.filter_map(|names| files.get(&find(files, module, names)?));
        let arrow = found.map(|found| (file.path, found.path));
        arrows.extend(arrow.filter(|(from, to)| from != to));
    }
    // An arrow from a file without importers, or to one without imports, is in no circle. Removing it can free others.
    loop {
        let (from, to): (BTreeSet<&str>, BTreeSet<&str>) = arrows.iter().copied().unzip();
        let count = arrows.len();
        arrows.retain(|arrow| to.contains(arrow.0) && from.contains(arrow.1));
        if arrows.len() == count {
            let mistake = |(from, to)| format!("{from} -> {to}: part of a circle");
            return arrows.into_iter().map(mistake).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::mistakes;
    use super::*;

    /// The circles of a crate whose `a` has a child `b`.
    fn errors(root: &str, a: &str, b: &str) -> Vec<String> {
        let files = [
            ("x/src/lib.rs", root),
            ("x/src/a/mod.rs", a),
            ("x/src/a/b.rs", b),
        ];
        mistakes(check, &files)
    }

    #[test]
    fn a_parent_that_uses_its_child_is_not_used_by_it() {
        for (a, b) in [
            ("mod b;\nuse b::B;", "use super::A;"),
            ("mod b;\nfn f() { b::g() }", "use crate::{a::A};"),
            (
                "mod b;\npub use b::B;\nstruct A(B);",
                "fn g(_: super::A) {}",
            ),
        ] {
            let found = errors("mod a;\nfn f() { a::f() }", a, b);
            assert_eq!(found.len(), 2, "{found:?}");
            assert!(found[0].starts_with("x/src/a/b.rs -> x/src/a/mod.rs"));
        }
    }

    #[test]
    fn names_that_are_handed_on_make_no_circle() {
        let face = "mod b;\npub use b::{B, C as D};\npub struct A;";
        assert!(errors("pub mod a;\npub use a::{A, B};", face, "use crate::A;").is_empty());
        let tests = "use b::B;\n#[cfg(test)]\nmod tests { use crate::f; }";
        assert!(errors("fn f() { a::g() }\nmod a;", tests, "// super::A").is_empty());
    }
}
