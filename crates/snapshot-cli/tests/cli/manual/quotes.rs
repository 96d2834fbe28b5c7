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
    let (page, files) = (read("docs/troubleshooting.md"), source::files());
    let first_cells = page
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    let quotes: Vec<&str> = first_cells.flat_map(code_spans).collect();
    assert!(quotes.len() > 50, "{quotes:?}");
    let is_missing = |quote: &&&str| !files.iter().any(|(_, code)| code.contains(**quote));
    let missing: Vec<_> = quotes.iter().filter(is_missing).collect();
    assert!(missing.is_empty(), "no message contains {missing:#?}");
}

#[test]
fn manual_readme_quotes_the_measured_times() {
    let readme = read("README.md");
    let performance = read("docs/performance.md");
    // The first time in the first row that has `label`.
    let time = |label: &str| {
        let mut rows = performance.lines().filter(|line| line.starts_with('|'));
        let row = rows.find(|row| row.contains(label)).expect(label);
        let (before, _) = row.split_once(" s").expect("a time");
        let number = before.rsplit(' ').next().expect("a number");
        format!(" {number} s")
    };

    let create = format!("writes a snapshot in{}", time("| `create`"));
    assert!(readme.contains(&create), "{create}");
    let bootstrap = format!("from local files in{}", time("| `bootstrap`"));
    assert!(readme.contains(&bootstrap), "{bootstrap}");
}

#[test]
fn manual_quotes_the_ratios_beside_walrus() {
    fn bold_numbers(text: &str) -> Vec<&str> {
        let bold = text.split("**").skip(1).step_by(2);
        bold.filter(|text| text.parse::<f64>().is_ok()).collect()
    }
    let performance = read("docs/performance.md");
    let row = performance
        .lines()
        .find(|line| line.starts_with("| the hook"));
    let measured = bold_numbers(row.expect("the hook's row"));
    assert_eq!(measured.len(), 3, "{measured:?}");

    assert_eq!(bold_numbers(&read("README.md")), measured);
    let guide = read("docs/lifecycle.md");
    let (introduction, _) = guide.split_once("\n## ").expect("a section");
    for ratio in measured {
        assert!(introduction.contains(ratio), "{ratio}");
    }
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
