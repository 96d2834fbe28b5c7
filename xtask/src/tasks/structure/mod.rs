//! Checks the repository for boundaries that ARCHITECTURE.md draws and that no compiler or lint
//! knows.
//!
//! Each check gets a shell at the root of a git repository, so that its tests can run it in a
//! repository with mistakes. [`FORBIDDEN`] lists what is found by a search.

mod cycles;
mod dependencies;
mod fence;
mod imports;
mod interface;
mod node_code;
mod one_rocksdb;
mod requirements;

use anyhow::{Result, ensure};
use xshell::Shell;

use crate::repo::search;

/// What no line may hold: a regular expression of Perl, the files that it is about, and what to
/// write instead.
const FORBIDDEN: &[(&str, &str, &str)] = &[
    (
        r"[^\x00-\x7F]",
        "*.rs *.py *.toml *.md *.sh .ci/run",
        "write it in ASCII or as an escape, so that a reviewer sees what the compiler reads",
    ),
    (
        r"^.{101}",
        "*.rs :!examples/released",
        "wrap it at 100 columns; rustfmt leaves comments and strings alone, and skips their code",
    ),
    (
        r"^\s*#\[(ignore|should_panic)",
        "*.rs",
        "a test that does not run proves nothing, and one that panics may do so for another reason",
    ),
    (
        r"\bsleep\(",
        "crates/*/tests/*.rs",
        "wait for the event, not for a time",
    ),
    (
        r"\.\./golden-vectors",
        "crates/*/tests/*.rs",
        "use `test_support::golden`, so that a failure says that the bytes are released",
    ),
    (
        r"^\s*matches!\(.*\);$",
        "*.rs",
        "asserts nothing; write `assert!(matches!(..))`",
    ),
    (
        r#"^(?!\s*//|.*\baws )(.*[ "`'(])?--[a-z]"#,
        "crates/*/src/*.rs :!crates/snapshot-cli :!crates/lab :!crates/test-support",
        "a library's user has no options; advise in snapshot-cli/src/advice/hint.rs instead",
    ),
    (
        r"^(?!\s*//).*\b(PerObject\w*|StoragePool)Info(V1|::V1|::decode)\b",
        "crates/*/src/*.rs :!crates/snapshot-format/src/record :!crates/snapshot-format/src/lib.rs \
         :!crates/snapshot-format/src/auxiliary/typed.rs \
         :!crates/node-tables/src/merge :!crates/node-tables/src/tally.rs \
         :!crates/snapshot-tools/src/closed.rs :!crates/lab :!crates/test-support",
        "this knows only the first variant of a value; use `CommonFields` or `AnyRow`",
    ),
    (
        r"^use snapshot_(tools|format).*\b(Record|Row|Field(Name|Change)|(Header)?Difference)\b",
        "crates/snapshot-cli/src/*.rs",
        "this type is closed, and would hide a new field; use its counterpart with `Any`",
    ),
    (
        r"^(?!\s*//).*(\b(fs|net|process)::|\bstd::.*\b(fs|net|process)\b|extern crate std)",
        "crates/snapshot-format/src crates/node-tables/src crates/snapshot-trust/src \
         crates/snapshot-tools/src",
        "docs/security.md promises that this crate opens no files or sockets; let its caller do so",
    ),
    (
        r"\b(TcpListener|TcpSocket|UdpSocket)\b",
        "crates/*/src/*.rs :!crates/lab :!crates/test-support",
        "docs/security.md promises that nothing listens on a port",
    ),
];

/// As [`FORBIDDEN`], for a line that each of the files must have.
const REQUIRED: &[(&str, &str, &str)] = &[
    (
        "^//!",
        "*.rs",
        "does not open with `//!`: what lives here, and what must not",
    ),
    (
        r"^#!\[no_std\]",
        "crates/snapshot-format/src/lib.rs",
        "must be `no_std`, so that no file, clock or thread can change the bytes",
    ),
    (
        r#"^unsafe_code = "forbid""#,
        "Cargo.toml",
        "must forbid `unsafe`, as docs/security.md promises",
    ),
    (
        "^workspace = true",
        "crates/*/Cargo.toml xtask/Cargo.toml",
        "needs `workspace = true` under `[lints]`, which forbids `unsafe`",
    ),
    // No test can make these checks fail, because only a bug elsewhere does.
    (
        r"\.rows_overlooked\(",
        "crates/snapshot-cli/src/cmd/fingerprint.rs crates/snapshot-cli/src/cmd/split.rs \
         crates/snapshot-cli/src/input/comparison/row_diff.rs \
         crates/snapshot-cli/src/input/snapshot/reencode.rs",
        "must check its result against the decoder's content digest, as ARCHITECTURE.md says",
    ),
];

/// Runs every check. Each returns one line for each mistake, which says what to change.
pub(crate) fn run(sh: &Shell) -> Result<()> {
    let mut mistakes = dependencies::check(sh)?;
    mistakes.extend(requirements::check(sh)?);
    mistakes.extend(interface::check(sh)?);
    mistakes.extend(one_rocksdb::check(sh)?);
    mistakes.extend(cycles::check(sh)?);
    mistakes.extend(fence::check(sh)?);
    mistakes.extend(node_code::check(sh)?);
    mistakes.extend(forbidden(sh)?);
    ensure!(mistakes.is_empty(), "\n{}", mistakes.join("\n"));
    Ok(())
}

/// Finds the lines that match a pattern of [`FORBIDDEN`], and files that lack a [`REQUIRED`] line.
fn forbidden(sh: &Shell) -> Result<Vec<String>> {
    let mut mistakes = Vec::new();
    for (pattern, files, advice) in REQUIRED {
        let files: Vec<&str> = files.split(' ').collect();
        let lacking = search(sh, &["-LP", pattern], &files)?;
        mistakes.extend(lacking.lines().map(|path| format!("{path}: {advice}")));
    }
    for (pattern, files, advice) in FORBIDDEN {
        let files: Vec<&str> = files.split(' ').collect();
        let found = search(sh, &["-nIP", pattern], &files)?;
        mistakes.extend(found.lines().map(|line| format!("{line}: {advice}")));
    }
    Ok(mistakes)
}

#[cfg(test)]
mod tests {
    use xshell::{TempDir, cmd};

    use super::*;

    type Check = fn(&Shell) -> Result<Vec<String>>;

    /// What `check` finds in a repository with these files.
    pub(super) fn mistakes(check: Check, files: &[(&str, &str)]) -> Vec<String> {
        let sh = Shell::new().unwrap();
        let directory: TempDir = sh.create_temp_dir().unwrap();
        sh.change_dir(directory.path());
        cmd!(sh, "git init --quiet").quiet().run().unwrap();
        for (path, text) in files {
            sh.write_file(path, text).unwrap();
        }
        check(&sh).unwrap()
    }

    #[test]
    fn line_of_more_than_100_columns_is_found() {
        let text = format!("//! {}\n//! {}\n", "a".repeat(96), "b".repeat(97));
        let found = mistakes(forbidden, &[("a.rs", &text)]);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("a.rs:2:"), "{found:?}");
    }

    #[test]
    fn security_promise_about_the_code_is_enforced() {
        for (path, text) in [
            ("Cargo.toml", "unsafe_code = \"warn\""),
            ("crates/node-hook/Cargo.toml", "edition.workspace = true"),
            ("crates/snapshot-format/src/lib.rs", "//! Not #![no_std]."),
            ("crates/snapshot-format/src/a.rs", "//!\nextern crate std;"),
            ("crates/snapshot-trust/src/a.rs", "//!\nuse std::{fmt, fs};"),
            ("crates/node-tables/src/a/b.rs", "//!\nfs::read(path)"),
            ("crates/snapshot-cli/src/a.rs", "//!\nTcpListener::bind(a)"),
        ] {
            let found = mistakes(forbidden, &[(path, text)]);
            assert_eq!(found.len(), 1, "{path}: {found:?}");
        }
    }

    #[test]
    fn each_forbidden_line_is_found_with_its_place() {
        let wrong = "//! a \u{2013} b\n#[ignore]\n    #[should_panic(expected = \"x\")]\n \
            matches!(x, Some(_));\n\
            let a = \"use --force\";\n --db is\n";
        let right = "// #[ignore]\nlet a = \"#[should_panic]\";\nmatches!(x, Some(_))\n\
            assert!(matches!(x, _));\n\
            // use --force\n\"a--b\" - -c -- \n";
        let files = [
            ("crates/node-hook/src/a.rs", wrong),
            ("crates/snapshot-cli/src/a.rs", wrong),
            ("crates/node-hook/src/b.rs", right),
        ];
        let mut found = mistakes(forbidden, &files);
        let undocumented = found.remove(0);
        assert!(undocumented.starts_with("crates/node-hook/src/b.rs: does not open"));
        let lines = found.iter().map(|line| line.split(':').nth(1).unwrap());
        let lines: Vec<&str> = lines.collect();
        assert_eq!(
            lines,
            ["1", "1", "2", "3", "2", "3", "4", "4", "5", "6"],
            "{found:?}"
        );
    }
}
