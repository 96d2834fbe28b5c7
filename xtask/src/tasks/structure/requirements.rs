//! Checks the IDs of the requirements in `docs/format.md`, such as SF-010. A test must mention each
//! ID that the document defines, and no file may mention an undefined ID.

use std::collections::BTreeSet;

use anyhow::Result;
use xshell::Shell;

use crate::repo::search;

/// Matches an ID, also in the form `sf_010` within a function's name.
const ID: &str = r"(?<![A-Za-z0-9])(SF-|sf_)\d{3}(?!\d)";

pub(super) const DOCUMENT: &str = "docs/format.md";

/// The files in which naming a requirement counts as testing it. A `MANIFEST` lists the
/// requirements that each golden vector covers.
const TESTS: [&str; 3] = [
    "crates/*/tests/*.rs",
    "fuzz/*.rs",
    "golden-vectors/*/MANIFEST",
];

/// The IDs that `files` name.
pub(super) fn ids(sh: &Shell, files: &[&str]) -> Result<BTreeSet<String>> {
    let found = search(sh, &["-ohP", ID], files)?;
    Ok(found
        .lines()
        .map(|id| id.to_uppercase().replace('_', "-"))
        .collect())
}

pub(super) fn check(sh: &Shell) -> Result<Vec<String>> {
    let defined = ids(sh, &[DOCUMENT])?;
    let tested = ids(sh, &TESTS)?;
    let named = ids(sh, &["*.rs", "*.py", "*.md", "*.txt", "MANIFEST"])?;
    let mut mistakes = Vec::new();
    if defined.is_empty() {
        mistakes.push(format!("{DOCUMENT} defines no requirement"));
    }
    for id in defined.difference(&tested) {
        mistakes.push(format!(
            "{id} of {DOCUMENT} is named by no test and no golden vector"
        ));
    }
    for id in named.difference(&defined) {
        mistakes.push(format!(
            "{id} is not in {DOCUMENT}; `git grep -i {id}` says who names it"
        ));
    }
    Ok(mistakes)
}

#[cfg(test)]
mod tests {
    use super::super::tests::mistakes;
    use super::*;

    #[test]
    fn format_specification_lint_finds_untested_and_undefined_requirement_ids() {
        // The IDs are assembled, since the check would otherwise find them in this file.
        let text = |text: &str| text.replace("ID-", "SF-").replace("id_", "sf_");
        let document = text("ID-001, ID-002, (ID-003), ID-004, ID-0012, XID-005");
        let files: [(&str, &str); 5] = [
            (DOCUMENT, &document),
            ("crates/a/src/x.rs", &text("// ID-004")),
            (
                "crates/a/tests/x.rs",
                &text("// ID-001\nfn rejects_id_002() {}"),
            ),
            ("golden-vectors/v1/MANIFEST", &text("reject/x.bin ID-003")),
            ("tools/d.py", &text("# ID-405")),
        ];
        let found = mistakes(check, &files);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with(&text("ID-004 of docs/format.md is named by no test")));
        assert!(found[1].starts_with(&text("ID-405 is not in docs/format.md")));
        assert_eq!(mistakes(check, &[(DOCUMENT, "nothing")]).len(), 1);
    }
}
