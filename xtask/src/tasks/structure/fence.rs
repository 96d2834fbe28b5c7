//! Checks that an auditor of `snapshot-format` can skip `auxiliary/`. All other modules of that
//! crate are *audited*, and three rules form a fence around them:
//!
//! - Audited modules import nothing from `auxiliary/`.
//! - The *front page*, the crate's documentation in `lib.rs`, lists the audited files.
//! - The ID of each requirement in `docs/format.md` appears in the code that implements it.

use std::collections::BTreeSet;

use anyhow::Result;
use xshell::Shell;

use super::imports::{Crate, Module};
use super::requirements::{DOCUMENT, ids};

const SOURCE: &str = "crates/snapshot-format/src";
const FRONT_PAGE: &str = "crates/snapshot-format/src/lib.rs";
const AUXILIARY: &str = "auxiliary";

/// The headings on the front page before and after the list of audited files.
const AUDIT: &str = "//! # Audit\n";
const OUTSIDE: &str = "//! ## Outside the audit\n";

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    let source = Crate::read(sh, FRONT_PAGE.as_ref())?;
    let mut mistakes = Vec::new();
    let mut audited = BTreeSet::new();
    for (path, module) in &source.modules {
        // Skip the crate root, whose path is empty: it only declares and re-exports modules.
        if path.first().is_some_and(|name| name != AUXILIARY) {
            mistakes.extend(check_imports(&source, path, module));
            audited.insert(module.file.display().to_string());
        }
    }
    mistakes.extend(check_front_page(sh, &audited)?);
    mistakes.extend(check_requirements(sh, &audited)?);
    Ok(mistakes)
}

/// Finds the names from `auxiliary/` that the audited module at `path` uses or re-exports.
fn check_imports(source: &Crate, path: &[String], module: &Module) -> Vec<String> {
    let mut mistakes = Vec::new();
    for name in module.imports_and_re_exports() {
        if is_auxiliary(source, path, name) {
            mistakes.push(format!(
                "{} uses {}: audited code must import only audited modules; move one of the two",
                module.file.display(),
                name.join("::")
            ));
        }
    }
    mistakes
}

/// Whether `name`, as written in the module `from`, brings in anything from `auxiliary/`.
fn is_auxiliary(source: &Crate, from: &[String], name: &[String]) -> bool {
    let Some(defining_module) = source.definition(from, name) else {
        // The name is a whole module, or is not an item of this crate.
        return name.iter().any(|segment| segment == AUXILIARY);
    };
    match defining_module.first() {
        Some(top_level_module) => top_level_module == AUXILIARY,
        // `use crate::*` resolves to the crate root, which also re-exports auxiliary names.
        None => true,
    }
}

/// Checks that the front page lists exactly the `audited` files, and that its other paths exist.
fn check_front_page(sh: &Shell, audited: &BTreeSet<String>) -> Result<Vec<String>> {
    let page = sh.read_file(FRONT_PAGE)?;
    let (_, audit) = page.split_once(AUDIT).unwrap_or_default();
    let (inside, outside) = audit.split_once(OUTSIDE).unwrap_or((audit, ""));
    let listed: BTreeSet<String> = quoted(inside)
        .filter(|name| name.ends_with(".rs"))
        .map(|name| format!("{SOURCE}/{name}"))
        .collect();

    let mut mistakes = Vec::new();
    for file in audited.difference(&listed) {
        mistakes.push(format!(
            "{file} is not listed under \"Audit\" in {FRONT_PAGE}; add it there, or move it to \
             {AUXILIARY}/"
        ));
    }
    for file in listed.difference(audited) {
        mistakes.push(format!("{FRONT_PAGE} lists {file}, which is not audited"));
    }
    for name in quoted(outside).filter(|name| name.contains('/')) {
        let exists = |directory| sh.path_exists(format!("{directory}/{name}"));
        if !exists(SOURCE) && !exists("crates") {
            mistakes.push(format!("{FRONT_PAGE} names {name}, which does not exist"));
        }
    }
    Ok(mistakes)
}

/// The words between backticks.
fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// Checks that each requirement is named in an `audited` file, or else both in `auxiliary/` and on
/// the front page.
fn check_requirements(sh: &Shell, audited: &BTreeSet<String>) -> Result<Vec<String>> {
    let audited: Vec<&str> = audited.iter().map(String::as_str).collect();
    let in_audited_code = ids(sh, &audited)?;
    let in_auxiliary_code = ids(sh, &[&format!("{SOURCE}/{AUXILIARY}")])?;
    let on_front_page = ids(sh, &[FRONT_PAGE])?;

    let mut mistakes = Vec::new();
    for id in ids(sh, &[DOCUMENT])?.difference(&in_audited_code) {
        if !in_auxiliary_code.contains(id) {
            mistakes.push(format!(
                "{id} of {DOCUMENT} is in no module of {SOURCE}; name it above its code"
            ));
        } else if !on_front_page.contains(id) {
            mistakes.push(format!(
                "{id} is only in {AUXILIARY}/; say so in {FRONT_PAGE}, or name it in audited code"
            ));
        }
    }
    Ok(mistakes)
}

#[cfg(test)]
mod tests {
    use super::super::tests::mistakes;
    use super::*;

    const LIST: &str = "//! # Audit\n//! `a.rs`, `b.rs`\n//! ## Outside the audit\n";

    /// The mistakes in a crate with the audited modules `a` and `b`, and `auxiliary::text`. Each
    /// argument is the content of a file; `document` is `docs/format.md`.
    fn found(front_page: &str, a: &str, text: &str, document: &str) -> Vec<String> {
        let modules = "mod a; mod auxiliary; mod b; pub use {auxiliary::text::Text, b::B};";
        let root = format!("{front_page}\n{modules}");
        let [a_file, b_file, auxiliary, text_file] =
            ["a.rs", "b.rs", "auxiliary/mod.rs", "auxiliary/text.rs"]
                .map(|name| format!("{SOURCE}/{name}"));
        let files = [
            (FRONT_PAGE, root.as_str()),
            (&a_file, a),
            (&b_file, "pub struct B;"),
            (&auxiliary, "pub(crate) mod text;"),
            (&text_file, text),
            (DOCUMENT, document),
        ];
        mistakes(check, &files)
    }

    #[track_caller]
    fn assert_one(found: &[String], expected: &str) {
        assert!(
            matches!(found, [mistake] if mistake.contains(expected)),
            "{found:?}"
        );
    }

    #[test]
    fn format_crate_lint_rejects_imports_of_unaudited_code_into_audited_modules() {
        for a in [
            "use crate::auxiliary::text::Text;",
            "use crate::auxiliary::text;",
            "use crate::auxiliary as other;",
            "use crate::Text;",
            "use super::{B, Text as Other};",
            "use crate::*;",
            "pub use crate::Text;",
            "fn f() { crate::Text::new(); }",
            "fn f() { assert!(crate::auxiliary::text::g()); }",
            "crate::auxiliary::text::declare!();",
        ] {
            assert_one(&found(LIST, a, "", ""), "src/a.rs uses ");
        }
    }

    #[test]
    fn source_check_allows_imports_among_the_modules_that_define_the_snapshot_bytes() {
        let a = "/// [`crate::Text`]\nuse crate::B; use crate::b::B as C; use core::fmt;";
        assert_eq!(found(LIST, a, "use crate::a::A;", ""), [""; 0]);
    }

    #[test]
    fn format_crate_lint_requires_the_crate_docs_to_list_exactly_the_audited_files() {
        for (old, new, expected) in [
            (", `b.rs`", "", "src/b.rs is not listed"),
            ("`b.rs`", "`b.rs` `c.rs`", "c.rs, which is not audited"),
            ("audit\n", "audit\n//! `x/y.rs`", "x/y.rs, which does not"),
        ] {
            assert_one(&found(&LIST.replace(old, new), "", "", ""), expected);
        }
    }

    #[test]
    fn format_crate_lint_requires_the_code_to_cite_each_specification_requirement() {
        let id = "// SF-001";
        let page = format!("{LIST}//! SF-001");
        assert_eq!(found(LIST, id, "", id), [""; 0]);
        assert_eq!(found(&page, "", id, id), [""; 0]);
        assert_one(&found(&page, "", "", id), "is in no module");
        assert_one(&found(LIST, "", id, id), "is only in auxiliary/");
    }

    #[test]
    fn format_crate_lint_rejects_a_glob_re_export_of_unaudited_code() {
        let a = "pub use crate::auxiliary::text::*; pub use crate::b::*;";
        assert_one(&found(LIST, a, "", ""), "uses crate::auxiliary::text::*");
    }
}
