//! The manual's lists of commands and of pages are complete.

use std::{env, fs};

use super::repository;
use crate::help::COMMANDS;
use crate::support::{blob_snapshot, run};

const START: &str =
    "<!-- Generated from the help: REWRITE_DOCS=1 cargo test --test cli manual_lists -->\n";
const END: &str = "<!-- End of the generated part. -->\n";

/// Turns each group of commands in the program's `help`, and its exit codes, into a table.
fn tables_from(help: &str) -> String {
    let mut markdown = String::new();
    for paragraph in help.split("\n\n") {
        let Some((title, entries)) = paragraph.split_once(":\n") else {
            continue;
        };
        let columns = match title {
            "Options" | "Examples" => continue,
            "Exit codes" => "| code | meaning |",
            _ => "| command | purpose |",
        };

        markdown += &format!("\n### {title}\n\n{columns}\n| --- | --- |\n");
        for entry in entries.lines() {
            let (name, description) = entry.trim().split_once(' ').expect("two columns");
            markdown += &format!("| `{name}` | {} |\n", description.trim());
        }
    }
    markdown + "\n"
}

#[test]
fn manual_lists_the_same_commands_as_the_help_text() {
    let help = run(blob_snapshot().arg("--help")).exits(0).text();
    let tables = tables_from(&help);
    for command in COMMANDS {
        assert!(tables.contains(&format!("| `{command}` |")), "{command}");
    }

    let path = repository().join("docs/commands.md");
    let page = fs::read_to_string(&path).expect("a page");
    let (before, rest) = page.split_once(START).expect("the start marker");
    let (listed, after) = rest.split_once(END).expect("the end marker");
    if env::var_os("REWRITE_DOCS").is_some() {
        fs::write(path, [before, START, &tables, END, after].concat()).expect("written");
        return;
    }
    assert_eq!(listed, tables, "REWRITE_DOCS=1 updates docs/commands.md");
}

#[test]
fn manual_lists_every_page_with_its_title() {
    let docs = repository().join("docs");
    let index = fs::read_to_string(docs.join("README.md")).expect("the index");

    for entry in fs::read_dir(&docs).expect("a directory") {
        let name = entry.expect("an entry").file_name();
        let name = name.to_string_lossy();
        if !name.ends_with(".md") || name == "README.md" {
            continue;
        }

        let page = fs::read_to_string(docs.join(&*name)).expect("a page");
        let heading = page.lines().next().expect("a title");
        let link = format!("[{}]({name})", heading.trim_start_matches("# "));
        assert!(index.contains(&link), "add {link} to docs/README.md");
    }
}
