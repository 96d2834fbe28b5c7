//! Runs the command blocks of a manual page, and compares their output with the page.

use std::fs;
use std::ops::Range;

use super::host::{Host, Layout};
use super::repository;

/// Fenced blocks in these languages contain no commands.
const NOT_COMMANDS: [&str; 7] = ["text", "yaml", "json", "mermaid", "nginx", "rust", "toml"];

/// A line of console output that stands for any number of lines.
const OMITTED: &str = "...";

/// A fenced code block that contains commands.
struct Block {
    heading: String,
    /// The commands, without a prompt. A `console` block has exactly one.
    script: String,
    /// The lines of the page with a `console` block's output.
    output: Option<Range<usize>>,
    /// Whether a test has run the block, or explicitly skipped it.
    is_covered: bool,
}

/// Output on the page that differs from the command's actual output.
struct OutdatedOutput {
    lines: Range<usize>,
    actual: String,
}

pub(super) struct Page {
    name: &'static str,
    lines: Vec<String>,
    blocks: Vec<Block>,
    outdated: Vec<OutdatedOutput>,
}

impl Page {
    pub(super) fn read(name: &'static str) -> Self {
        let text = fs::read_to_string(repository().join(name)).expect("a page");
        let lines: Vec<String> = text.lines().map(str::to_owned).collect();

        let mut blocks = Vec::new();
        let mut heading = "";
        let mut numbered = lines.iter().enumerate();
        while let Some((start, line)) = numbered.next() {
            if line.starts_with('#') {
                heading = line.trim_start_matches(['#', ' ']);
            }
            let Some(language) = line.trim_start().strip_prefix("```") else {
                continue;
            };
            let fence = numbered.find(|(_, line)| line.trim() == "```");
            let (end, _) = fence.expect("a closing fence");
            let (script, output) = match language {
                "console" => {
                    let command = lines[start + 1].trim_start().strip_prefix("$ ");
                    let command = command.expect("a prompt");
                    (command.to_owned(), Some(start + 2..end))
                }
                _ if NOT_COMMANDS.contains(&language) => continue,
                _ => (lines[start + 1..end].join("\n"), None),
            };
            blocks.push(Block {
                heading: heading.to_owned(),
                script,
                output,
                is_covered: false,
            });
        }
        Self {
            name,
            lines,
            blocks,
            outdated: Vec::new(),
        }
    }

    /// Marks the `index`th block under `heading` as covered.
    #[track_caller]
    fn cover(&mut self, heading: &str, index: usize) -> &Block {
        let mut blocks = self
            .blocks
            .iter_mut()
            .filter(|block| block.heading == heading);
        let block = blocks.nth(index).expect("the page has this block");
        block.is_covered = true;
        block
    }

    /// Exempts a block from running. It must contain `command`, which cannot run in a test for the
    /// given reason.
    #[track_caller]
    pub(super) fn skip(&mut self, heading: &str, index: usize, command: &str, reason: &str) {
        let script = &self.cover(heading, index).script;
        assert!(script.contains(command), "{script}");
        assert!(!script.contains("blob-snapshot "), "{script}");
        println!("not run: `{command}` {reason}");
    }

    /// Exempts a block that the step `demo` of `cargo xtask test --all` runs.
    #[track_caller]
    pub(super) fn leave_to_demo(&mut self, heading: &str, index: usize) {
        let source = fs::read_to_string(repository().join("xtask/src/tasks/demo.rs"));
        assert!(source.expect("a file").contains(&format!("## {heading}")));
        self.cover(heading, index);
    }

    /// Runs a block that must succeed, and returns its output.
    #[track_caller]
    pub(super) fn run(&mut self, host: &Host, heading: &str, index: usize) -> String {
        self.exits(0, host, heading, index)
    }

    /// Like [`Self::run`], but appends `option` to the block's last command.
    #[track_caller]
    pub(super) fn run_with_option(
        &mut self,
        host: &Host,
        heading: &str,
        index: usize,
        option: &str,
    ) -> String {
        let script = format!("{} {option}", self.cover(heading, index).script);
        host.exits(0, &as_in_home_of_root(&script))
    }

    /// Returns a block's commands, for a test that runs several blocks in one shell.
    #[track_caller]
    pub(super) fn script(&mut self, heading: &str, index: usize) -> String {
        as_in_home_of_root(&self.cover(heading, index).script)
    }

    /// Runs a block that must exit with `code`, and returns its output.
    #[track_caller]
    pub(super) fn exits(&mut self, code: i32, host: &Host, heading: &str, index: usize) -> String {
        let block = self.cover(heading, index);
        let output = host.exits(code, &as_in_home_of_root(&block.script));

        // The page shows the output for a database in a plain directory.
        if host.layout == Layout::Directory
            && let Some(range) = block.output.clone()
        {
            let shown = self.lines[range.clone()]
                .iter()
                .map(|line| mask_measurements(line));
            let printed: Vec<String> = output.lines().map(mask_measurements).collect();
            if !matches(&shown.collect::<Vec<_>>(), &printed) {
                self.outdated.push(OutdatedOutput {
                    lines: range,
                    actual: output.clone(),
                });
            }
        }
        output
    }

    /// Fails if a block was neither run nor skipped, or if its output is outdated. If
    /// `REWRITE_DOCS` is set, outdated output is rewritten instead.
    pub(super) fn finish(mut self) {
        let name = self.name;
        if let Some(block) = self.blocks.iter().find(|block| !block.is_covered) {
            panic!("{name}: no test runs this block:\n{}", block.script);
        }
        if std::env::var_os("REWRITE_DOCS").is_none() {
            if let Some(OutdatedOutput { lines, actual }) = self.outdated.first() {
                let line = lines.start;
                panic!("{name}:{line} is outdated; REWRITE_DOCS=1 writes this output:\n{actual}");
            }
        } else if !self.outdated.is_empty() {
            self.outdated.sort_by_key(|outdated| outdated.lines.start);
            self.outdated.dedup_by_key(|outdated| outdated.lines.start);
            // Start at the end, so that the remaining line numbers stay valid.
            for outdated in self.outdated.into_iter().rev() {
                let lines = outdated
                    .actual
                    .lines()
                    .map(|line| line.trim_end().to_owned());
                self.lines.splice(outdated.lines, lines);
            }
            fs::write(repository().join(name), self.lines.join("\n") + "\n").expect("written");
        }
    }
}

/// Makes `script` fail if it would fail in root's home directory. The installation's files are not
/// there, and the user `walrus` can neither read nor write there.
#[track_caller]
fn as_in_home_of_root(script: &str) -> String {
    for word in script.split([' ', '\n', '(', '=']) {
        let is_relative = matches!(word.split('/').next(), Some("bin" | "config" | "db"));
        assert!(!is_relative, "{word} needs its full path: {script}");
    }
    // The mock `sudo -u walrus` changes to this directory, where no file can be created.
    format!("WALRUS_DIRECTORY=/proc\n{script}")
}

/// Whether `shown` is `printed`, apart from omitted lines.
fn matches(shown: &[String], printed: &[String]) -> bool {
    match shown.split_first() {
        None => printed.is_empty(),
        Some((first, rest)) if first == OMITTED => {
            (0..=printed.len()).any(|skipped| matches(rest, &printed[skipped..]))
        }
        Some((first, rest)) => printed.first() == Some(first) && matches(rest, &printed[1..]),
    }
}

/// Collapses padding, and replaces times, rates and free space with `#`, as they vary between runs.
fn mask_measurements(line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let word = |index: usize| {
        words
            .get(index)
            .map_or("", |word| word.trim_end_matches([';', ',', ':']))
    };
    let is_rate = |index: usize| word(index).ends_with("B/s");
    let varies = |index: usize| {
        let is_seconds = word(index + 1) == "s";
        let is_near_rate = (index.saturating_sub(1)..=index + 1).any(is_rate);
        let is_free_space = (index + 1..=index + 2).any(|next| word(next) == "free");
        is_seconds || is_near_rate || is_free_space
    };
    let masked = (0..words.len()).map(|index| if varies(index) { "#" } else { words[index] });
    masked.collect::<Vec<_>>().join(" ")
}
