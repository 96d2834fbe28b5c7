//! `cargo xtask demo`: compares checkpoints, repairs a wrong node, and shows every command.
//! `--tour` runs a longer demo, which also creates, verifies and inspects snapshot files.
//!
//! `demo.sh` has the commands, and fails if one has the wrong result.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use xshell::{Shell, cmd};

use super::setup::{self, Install};
use crate::cargo::{self, Profile};
use crate::repo::DECODER;
use crate::{print, repo};

const SCRIPT: &str = "xtask/src/tasks/demo.sh";

/// A file that marks a directory as made by this task, which may therefore delete it.
const MARKER: &str = ".made-by-xtask-demo";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Show the longer tour: framings, corruption, a cluster, format version 2 and the chain
    #[arg(long)]
    tour: bool,
    /// Rows of the three tables, about
    #[arg(long, default_value_t = 20_000)]
    entries: u64,
    /// Seed of the made-up events; the same seed gives the same digests
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Where to put everything [default: demo/ in cargo's target directory]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Install what is missing without asking
    #[arg(long)]
    yes: bool,
}

pub(crate) fn run(options: &Options) -> Result<()> {
    setup::run(Install::ask_unless(options.yes), &[])?;
    let sh = repo::shell()?;
    let root = sh.current_dir();
    let script = root.join(SCRIPT);
    let decoder = root.join(DECODER);
    let dir = prepare_directory(&sh, options.dir.as_deref())?;
    // The demo needs only two programs, but the user's next `cargo build` would compile the others.
    let all_programs = &[];
    let programs = cargo::build(&sh, Profile::Dev, all_programs)?;

    let path = format!("{}:{}", programs.display(), sh.var("PATH")?);
    print::line(&format!(
        "$ cd '{}'; export PATH='{}':\"$PATH\"",
        dir.display(),
        programs.display()
    ));
    sh.change_dir(dir);

    let entries = options.entries.to_string();
    let seed = options.seed.to_string();
    let part = if options.tour { "tour" } else { "story" };
    let demo = cmd!(sh, "sh {script} {part} {entries} {seed} {decoder}");
    Ok(demo.env("PATH", &path).quiet().run()?)
}

/// Runs the demo and the tour on a small node, in a temporary directory.
pub(super) fn test(sh: &Shell) -> Result<()> {
    let checkout = sh.create_temp_dir()?;
    let mut options = Options {
        tour: false,
        entries: 2000,
        seed: 1,
        dir: Some(checkout.path().join("target/demo")),
        yes: false,
    };
    run(&options)?;
    run_manual(sh, checkout.path())?;

    options.tour = true;
    run(&options)
}

/// Requires that after the demo, plain cargo and then the demo compile nothing.
pub(super) fn test_shared_build(sh: &Shell) -> Result<()> {
    let dir = sh.create_temp_dir()?;
    let dir = dir.path();
    let demo = || cmd!(sh, "cargo xtask demo --entries=2000 --dir {dir}");
    demo().ignore_stdout().run()?;

    // A user's shell has no `OUT_DIR`, even if this program has failed to remove its own.
    let plain_build = cmd!(sh, "cargo build").env_remove("OUT_DIR");
    for command in [plain_build, demo()] {
        let name = command.to_string();
        let log = command
            .env("CARGO_TERM_COLOR", "never")
            .env("CARGO_TERM_QUIET", "false")
            .read_stderr()?;
        ensure!(
            log.contains("Finished") && !log.contains("Compiling"),
            "`{name}` must reuse the demo's build (docs/adr/0004-one-profile.md):\n{log}"
        );
    }
    Ok(())
}

/// Runs the manual's examples that use the demo's nodes. `checkout` stands in for a reader's clone
/// of the repository, in which the demo has filled `target/demo`.
fn run_manual(sh: &Shell, checkout: &Path) -> Result<()> {
    let readme = sh.read_file("README.md")?;
    let mut sections = String::new();
    for heading in ["## Compare checkpoints", "## Find the wrong row"] {
        let (_, rest) = readme
            .split_once(heading)
            .with_context(|| format!("the README has no section `{heading}`"))?;
        sections += rest.split("\n## ").next().unwrap_or(rest);
    }
    let page = sh.read_file("docs/checkpoints.md")?;

    let programs = Profile::Dev.directory(sh)?;
    std::os::unix::fs::symlink(programs, checkout.join("target/debug"))?;
    let _here = sh.push_dir(checkout);
    run_blocks(sh, "README.md", &sections)?;
    run_blocks(sh, "docs/checkpoints.md", &page)
}

/// Runs the code blocks of `text`, which is Markdown from the file `name`.
///
/// The first block sets up the shell, so it runs again before each other block. An `sh` block must
/// succeed. A `console` block has a command and its output: the command must print that output. A
/// comparison must exit with code 1, because the nodes differ.
fn run_blocks(sh: &Shell, name: &str, text: &str) -> Result<()> {
    let fenced = text.split("```").skip(1).step_by(2);
    let mut blocks = fenced.filter(|block| !block.starts_with("yaml"));
    let preparation = blocks
        .next()
        .and_then(|block| block.strip_prefix("sh"))
        .with_context(|| format!("the commands of {name} must start with an `sh` block"))?;

    for block in blocks {
        if let Some(commands) = block.strip_prefix("sh") {
            let script = format!("{preparation}{commands}");
            cmd!(sh, "sh -ec {script}").run()?;
            continue;
        }

        let (command, shown) = block
            .strip_prefix("console\n$ ")
            .and_then(|block| block.split_once('\n'))
            .with_context(|| format!("{name} has a block without a command: {block}"))?;
        let script = format!("{preparation}{command} 2>&1");
        let output = cmd!(sh, "sh -ec {script}").ignore_status().output()?;
        let printed = String::from_utf8(output.stdout)?;
        let is_comparison = !command.starts_with("blob-snapshot digest ");
        let exit_code = i32::from(is_comparison);
        ensure!(
            output.status.code() == Some(exit_code) && is_excerpt(shown, &printed),
            "{name} is outdated: `{command}` ends with {}, and prints:\n{printed}",
            output.status
        );
    }
    Ok(())
}

/// Whether `shown` has the lines of `printed`, where `...` stands for any number of lines.
fn is_excerpt(shown: &str, printed: &str) -> bool {
    let Some((shown_line, shown_rest)) = shown.split_once('\n') else {
        return printed.is_empty();
    };
    let is_wildcard = shown_line == "...";
    if is_wildcard && is_excerpt(shown_rest, printed) {
        return true;
    }

    let Some((printed_line, printed_rest)) = printed.split_once('\n') else {
        return false;
    };
    if is_wildcard {
        // The wildcard covers this line, and possibly more.
        return is_excerpt(shown, printed_rest);
    }
    shown_line == printed_line && is_excerpt(shown_rest, printed_rest)
}

/// Makes an empty directory to work in. An existing one is deleted only if this task made it.
fn prepare_directory(sh: &Shell, requested: Option<&Path>) -> Result<PathBuf> {
    let dir = match requested {
        Some(dir) => std::path::absolute(dir)?,
        None => cargo::metadata(sh)?.target_directory.join("demo"),
    };
    if dir.join(MARKER).is_file() {
        sh.remove_path(&dir)?;
    } else if dir.exists() && !sh.read_dir(&dir)?.is_empty() {
        bail!(
            "{} is not empty and not from an earlier demo; name another --dir",
            dir.display()
        );
    }
    sh.write_file(dir.join(MARKER), "")?;
    Ok(dir)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn demo_output_in_the_docs_must_mark_omitted_lines_with_an_ellipsis() {
        let printed = "one\ntwo\nthree\n";
        for shown in [printed, "one\n...\n", "...\ntwo\n...\nthree\n"] {
            assert!(is_excerpt(shown, printed), "{shown}");
        }
        for shown in ["one\nthree\n", "one\ntwo\n", "...\ntw\n...\n"] {
            assert!(!is_excerpt(shown, printed), "{shown}");
        }
    }

    #[test]
    fn demo_clears_only_a_directory_that_it_created() {
        let sh = Shell::new().unwrap();
        let parent = sh.create_temp_dir().unwrap();
        let dir = parent.path().join("demo");
        sh.create_dir(dir.join("precious")).unwrap();
        assert!(prepare_directory(&sh, Some(&dir)).is_err());
        assert!(dir.join("precious").is_dir());
        sh.remove_path(&dir).unwrap();

        assert_eq!(prepare_directory(&sh, Some(&dir)).unwrap(), dir);
        sh.write_file(dir.join("old"), "").unwrap();
        prepare_directory(&sh, Some(&dir)).unwrap();
        assert!(!dir.join("old").exists() && dir.join(MARKER).is_file());
    }
}
