//! The messages, commands and options that the manual mentions exist.

use std::fs;

use super::{PAGES, code_spans, repository, source};

/// Options of other programs: node_exporter and sudo.
const FOREIGN_OPTIONS: [&str; 2] = ["--collector.textfile.directory", "--preserve-env"];

fn read(name: &str) -> String {
    fs::read_to_string(repository().join(name)).expect("a file")
}

#[test]
fn manual_quotes_only_messages_that_exist() {
    let pages = read("docs/troubleshooting.md") + &read("docs/divergence.md");
    let files = source::files();
    let first_cells = pages
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    let quotes: Vec<&str> = first_cells.flat_map(code_spans).collect();
    assert!(quotes.len() > 50, "{quotes:?}");
    let is_missing = |quote: &&&str| !files.iter().any(|(_, code)| code.contains(**quote));
    let missing: Vec<_> = quotes.iter().filter(is_missing).collect();
    assert!(missing.is_empty(), "no message contains {missing:#?}");
}

#[test]
fn manual_mentions_only_options_that_exist() {
    let listing = read("api/blob-snapshot.txt");
    let exists = |command: Option<&str>, option: &str| {
        listing.lines().any(|line| {
            let mut words = line.split(' ');
            let name = words.next();
            let applies = command.is_none() || command == name || name == Some("blob-snapshot");
            applies && words.next() == Some(option)
        })
    };
    let is_command = |word: &str| listing.contains(&format!("\n{word}: exits with 0\n"));
    // The step `demo` runs the commands of the page on checkpoints.
    for name in PAGES.into_iter().chain(["docs/checkpoints.md"]) {
        for span in read(name).lines().flat_map(code_spans) {
            let words: Vec<&str> = span.split([' ', '=']).collect();
            let command = match words[..] {
                ["blob-snapshot", command, ..] => Some(command),
                [first, ..] if first.starts_with("--") => None,
                [first, ..] if is_command(first) => Some(first),
                _ => continue,
            };
            let is_known = command.is_none_or(|it| it == "help" || is_command(it));
            assert!(is_known, "{name}: `{span}`");
            for option in words.iter().filter(|word| word.starts_with("--")) {
                let is_known = FOREIGN_OPTIONS.contains(option) || exists(command, option);
                assert!(is_known, "{name}: `{span}`");
            }
        }
    }
}

/// `cargo test NAME` passes if no test has that name, so a stale name would go unnoticed.
#[test]
fn format_change_recipes_name_only_tests_that_exist() {
    let page = read("docs/format-changes.md");
    let mut filters = Vec::new();
    for introduction in ["Test: `", "test `", "tests `"] {
        for rest in page.split(introduction).skip(1) {
            filters.extend(rest.split('`').next());
        }
    }

    let (_, table) = page.split_once("| step | test |\n").expect("the table");
    for row in table.lines().take_while(|line| line.starts_with('|')) {
        let (_, last_cell) = row.rsplit_once(" | ").expect("two cells");
        filters.extend(code_spans(last_cell));
    }

    for command in page.lines().filter(|line| line.starts_with("INSTA_UPDATE")) {
        let (_, arguments) = command.split_once("cargo test ").expect("a command");
        filters.extend(arguments.split(' ').filter(|word| !word.starts_with('-')));
    }

    assert!(filters.len() >= 15, "{filters:?}");
    let tests = source::test_names();
    for filter in filters {
        assert!(tests.iter().any(|test| test.contains(filter)), "{filter}");
    }
}
