//! Checks that the modules of a crate do not import each other, directly or through others.
//!
//! An import counts for the file that defines the name, even if another file re-exports it. So a
//! module may define what its children use, or use its children, but not both. Seen from outside, a
//! directory is one module: if `a::x` uses `b::y`, nothing in `b` may use anything in `a`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use xshell::Shell;

use super::imports::{Crate, ModulePath};
use crate::repo::search;

/// The edges `(importer, imported)` between modules, each with one of its imports as an example for
/// the error message. An edge joins two siblings, or a parent and its child.
type ImportGraph = BTreeMap<(ModulePath, ModulePath), String>;

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    // An empty pattern matches every line, so this search lists the files.
    let roots = search(sh, &["-l", ""], &["*/src/lib.rs", "*/src/main.rs"])?;
    let mut mistakes = Vec::new();
    for root in roots.lines() {
        let graph = import_graph(&Crate::read(sh, root.as_ref())?);
        for ((from, to), example) in &graph {
            if reaches(&graph, to, from) {
                mistakes.push(format!(
                    "{example}: part of an import cycle; move what both need into a third module"
                ));
            }
        }
    }
    Ok(mistakes)
}

fn import_graph(source: &Crate) -> ImportGraph {
    let mut graph = ImportGraph::new();
    for (importer, module) in &source.modules {
        for path in &module.imports {
            let Some(imported) = source.definition(importer, path) else {
                continue;
            };
            if imported == *importer {
                continue;
            }

            // Cut both paths after the first name in which they differ. If `a::x` imports `b::y`,
            // the edge leads from `a` to `b`.
            let shared = importer
                .iter()
                .zip(&imported)
                .take_while(|(a, b)| a == b)
                .count();
            let cut = |module: &ModulePath| module.iter().take(shared + 1).cloned().collect();
            let example = format!(
                "{} uses {} from {}",
                module.file.display(),
                path.join("::"),
                source.modules[&imported].file.display()
            );
            graph
                .entry((cut(importer), cut(&imported)))
                .or_insert(example);
        }
    }
    graph
}

fn reaches(graph: &ImportGraph, start: &ModulePath, goal: &ModulePath) -> bool {
    let mut seen = BTreeSet::new();
    let mut next = vec![start];
    while let Some(module) = next.pop() {
        if seen.insert(module) {
            let outgoing = graph.keys().filter(|(from, _)| from == module);
            next.extend(outgoing.map(|(_, to)| to));
        }
    }
    seen.contains(goal)
}

#[cfg(test)]
mod tests {
    use super::super::tests::mistakes;
    use super::*;

    /// Returns the files on a cycle, given the code of a crate's root, `a`, `a::b` and `c`.
    fn files_on_cycle(root: &str, a: &str, b: &str, c: &str) -> Vec<String> {
        let root = format!("mod a; mod c; {root}");
        let a = format!("mod b; {a}");
        let files = [
            ("x/src/lib.rs", root.as_str()),
            ("x/src/a/mod.rs", &a),
            ("x/src/a/b.rs", b),
            ("x/src/c.rs", c),
        ];
        let found = mistakes(check, &files);
        let file = |line: &String| line["x/src/".len()..line.find(' ').unwrap()].to_owned();
        found.iter().map(file).collect()
    }

    #[test]
    fn import_lint_detects_a_cycle_between_a_module_and_its_submodule() {
        for (a, b) in [
            ("use b::B;", "use super::A;"),
            ("fn f() { b::g() }", "use crate::{a::A as Other};"),
            ("pub use b::B; struct A(B);", "fn g(_: super::A) {}"),
            ("fn f() { assert!(self::b::g()) }", "use super::*;"),
            ("use b::B;", "mod inline { use super::super::A; }"),
        ] {
            let found = files_on_cycle("", a, b, "");
            assert_eq!(found, ["a/mod.rs", "a/b.rs"], "{a} {b}");
        }
    }

    #[test]
    fn import_lint_detects_a_cycle_that_passes_through_a_submodule() {
        let found = files_on_cycle("", "", "use crate::c::C;", "use crate::a::A;");
        assert_eq!(found, ["a/b.rs", "c.rs"]);
    }

    #[test]
    fn import_lint_detects_a_cycle_that_passes_through_a_re_export() {
        let found = files_on_cycle(
            "pub use c::C as D;",
            "use crate::D;",
            "",
            "use crate::a::A;",
        );
        assert_eq!(found, ["a/mod.rs", "c.rs"]);
    }

    #[test]
    fn import_cycle_check_does_not_count_re_exports_tests_or_comments_as_imports() {
        let root = "pub use a::{A, B};";
        assert!(files_on_cycle(root, "pub use b::B;", "use crate::A;", "").is_empty());

        let b = "/// [`super::A`]\npub(super) fn g() {}\n#[cfg(test)] mod t { use crate::a::A; }";
        assert!(files_on_cycle("", "use b::g;", b, "").is_empty());
    }

    #[test]
    fn import_cycle_check_does_not_count_a_visibility_as_an_import() {
        // `crate::a` names both the module and the re-exported function.
        let root = "pub use a::a;";
        let a = "use b::g; pub fn a() {}";
        assert!(files_on_cycle(root, a, "pub(in crate::a) fn g() {}", "").is_empty());
    }
}
