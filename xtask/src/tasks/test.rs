//! `cargo xtask test`: chooses among the [`steps`], runs them, and prints a summary.

use std::collections::BTreeMap;
use std::io;
use std::time::Instant;

use anyhow::{Result, anyhow, ensure};
use clap::builder::PossibleValuesParser;
use xshell::{Shell, cmd};

use super::background::Background;
use super::steps::{Context, Step, Tool, steps};
use crate::{print, repo};

#[derive(Debug, Default, clap::Args)]
pub(crate) struct Options {
    /// Run every step, as CI does: also clippy, rustdoc, other feature sets, the simulation, the
    /// fault campaign, and every case of the tests that otherwise run a sample
    #[arg(long)]
    all: bool,
    /// Run only this step (may be given several times)
    #[arg(long, value_name = "STEP", value_parser = names())]
    only: Vec<String>,
    /// Skip this step (may be given several times)
    #[arg(long, value_name = "STEP", value_parser = names())]
    skip: Vec<String>,
    /// Continue after a step fails
    #[arg(long)]
    keep_going: bool,
    /// Install what is missing without asking
    #[arg(long)]
    yes: bool,
    /// Print the steps and stop
    #[arg(long)]
    list: bool,
    /// Run this step without a heading or summary, for another process of this task
    #[arg(long, hide = true, value_parser = names())]
    background_step: Option<String>,
}

fn names() -> PossibleValuesParser {
    steps().into_iter().map(|step| step.name).into()
}

/// Runs the chosen steps and prints a summary.
pub(crate) fn run(options: &Options) -> Result<()> {
    let steps = steps();
    if options.list {
        for step in &steps {
            let when = if step.is_slow { " (with --all)" } else { "" };
            print::line(&format!("{:<15} {}{when}", step.name, step.claim));
        }
        return Ok(());
    }
    let sh = repo::shell()?;
    if options.all {
        sh.set_var(test_support::sweep::FULL, "1");
    }
    let is_chosen = |step: &&Step| left_out(options, step).is_none();
    let count = steps.iter().filter(is_chosen).count();
    let needs_deny = steps.iter().filter(is_chosen).any(|s| s.name == "deny");
    let context = Context {
        sh: &sh,
        yes: options.yes,
        needs_deny,
    };
    let is_delegated = |step: &&Step| options.background_step.as_deref() == Some(step.name);
    if let Some(step) = steps.iter().find(is_delegated) {
        return step.run(&context);
    }

    let mut background = BTreeMap::new();
    let (mut number, mut outcomes, mut again) = (0, Vec::new(), Vec::new());
    for step in &steps {
        let outcome = match left_out(options, step) {
            Some(why) => StepOutcome::Skipped(why.to_owned()),
            None if !again.is_empty() && !options.keep_going => {
                StepOutcome::Skipped("an earlier step failed".to_owned())
            }
            None => {
                number += 1;
                let Step { name, claim, .. } = step;
                print::heading(&format!("step {number} of {count}, {name}: {claim}"));
                attempt(&context, step, background.remove(step.name))
            }
        };
        // Background steps need the tools that `setup` installs.
        if options.all && step.name == "setup" && matches!(outcome, StepOutcome::Passed(_)) {
            for later in steps.iter().filter(is_chosen).filter(|s| s.is_background) {
                background.insert(later.name, Background::start_step(&sh, later.name)?);
            }
        }
        if matches!(outcome, StepOutcome::Failed(_)) {
            again.push(format!("--only {}", step.name));
        }
        outcomes.push((step.name, outcome));
    }
    print::heading("summary");
    summary(&outcomes).iter().for_each(|line| print::note(line));
    if steps.iter().filter(is_chosen).any(|s| s.name == "tests")
        && let Some(line) = missing_programs(&sh)
    {
        print::note(&line);
    }
    // Without it, a sweep would run only its sample.
    let all = if options.all { "--all " } else { "" };
    ensure!(
        again.is_empty(),
        "to repeat the failed steps, run `cargo xtask test {all}{}`",
        again.join(" ")
    );
    Ok(())
}

/// How a step ended: after how many seconds, or why it did not run.
enum StepOutcome {
    Passed(u64),
    Failed(u64),
    Skipped(String),
}

/// Runs `step`, or waits for it if it was `started` in the background.
fn attempt(context: &Context<'_>, step: &Step, started: Option<Background>) -> StepOutcome {
    let start = Instant::now();
    let result = match step.tool.filter(|tool| !succeeds(context.sh, tool.probe)) {
        Some(Tool { source, .. }) if context.sh.var_os("CI").is_none() => {
            let why = format!("its tool is missing: {source}");
            print::note(&format!("skipped, because {why}"));
            return StepOutcome::Skipped(why);
        }
        Some(Tool { source, .. }) => Err(anyhow!("its tool is required in CI: {source}")),
        None => match started {
            Some(started) => started.finish(&mut io::stdout()),
            None => step.run(context),
        },
    };
    match result {
        Ok(()) => StepOutcome::Passed(start.elapsed().as_secs()),
        Err(error) => {
            eprintln!("error: {} failed: {error:#}", step.name);
            StepOutcome::Failed(start.elapsed().as_secs())
        }
    }
}

/// A line for each step, and one that counts them.
fn summary(outcomes: &[(&str, StepOutcome)]) -> Vec<String> {
    let (mut lines, mut passed, mut failed, mut skipped) = (Vec::new(), 0, 0, 0);
    for (name, outcome) in outcomes {
        let (count, text) = match outcome {
            StepOutcome::Passed(seconds) => (&mut passed, format!("ok       {seconds} s")),
            StepOutcome::Failed(seconds) => (&mut failed, format!("FAILED   {seconds} s")),
            StepOutcome::Skipped(why) => (&mut skipped, format!("skipped  {why}")),
        };
        *count += 1;
        lines.push(format!("{name:<15} {text}"));
    }
    lines.push(format!(
        "{passed} passed, {failed} failed, {skipped} skipped"
    ));
    lines
}

/// Why the options leave out a step; `None` if it runs.
fn left_out(options: &Options, step: &Step) -> Option<&'static str> {
    let is_in = |names: &[String]| names.iter().any(|name| name == step.name);
    let builds_for_skipped = step.name == "fuzz-build" && options.skip.iter().any(|s| s == "fuzz");
    if is_in(&options.skip) || builds_for_skipped {
        Some("by --skip")
    } else if !options.only.is_empty() {
        (!is_in(&options.only)).then_some("by --only")
    } else {
        (step.is_slow && !options.all).then_some("runs with --all")
    }
}

fn succeeds(sh: &Shell, probe: &str) -> bool {
    let probe = cmd!(sh, "/bin/sh -c {probe}");
    probe.ignore_stderr().read().is_ok()
}

/// Names the programs whose tests did not run. Outside CI, the test runner counts such a test as
/// passed.
fn missing_programs(sh: &Shell) -> Option<String> {
    let mut missing = vec![
        "nginx",
        "rclone",
        "moto_server",
        "chromium",
        "fish",
        "zsh",
        "fincore",
        "azurite-blob",
    ];
    missing.retain(|program| !succeeds(sh, &format!("command -v {program}")));
    let names = missing.join(", ");
    (!missing.is_empty()).then(|| {
        format!("Not installed, so their tests did not run: {names}. `.ci/run` installs them.")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_are_chosen_by_name() {
        let chosen = |all, only: &[&str], skip: &[&str]| {
            let own = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
            let options = Options {
                all,
                only: own(only),
                skip: own(skip),
                ..Options::default()
            };
            let chosen = steps().into_iter();
            let chosen = chosen.filter(|step| left_out(&options, step).is_none());
            chosen.map(|step| step.name).collect::<Vec<_>>()
        };
        assert_eq!(chosen(true, &[], &[]).len(), steps().len());
        assert_eq!(chosen(false, &["fmt", "clippy"], &["fmt"]), ["clippy"]);
        assert_eq!(chosen(true, &[], &["fmt"]).len(), steps().len() - 1);
        assert!(!chosen(true, &[], &["fuzz"]).contains(&"fuzz-build"));
        let by_default = chosen(false, &[], &[]);
        assert_eq!(by_default.len(), steps().len() - 18);
        assert!(by_default.contains(&"tests") && !by_default.contains(&"clippy"));
    }

    #[test]
    fn summary_names_missing_programs() {
        let sh = Shell::new().unwrap();
        let dir = sh.create_temp_dir().unwrap();
        let install = |name| std::os::unix::fs::symlink("/bin/sh", dir.path().join(name)).unwrap();
        sh.set_var("PATH", dir.path());
        install("rclone");
        let line = missing_programs(&sh).unwrap();
        assert!(
            line.contains(": nginx, moto_server, chromium, fish, zsh, fincore, azurite-blob."),
            "{line}"
        );
        for program in [
            "nginx",
            "moto_server",
            "chromium",
            "fish",
            "zsh",
            "fincore",
            "azurite-blob",
        ] {
            install(program);
        }
        assert_eq!(missing_programs(&sh), None);
    }

    #[test]
    fn missing_tool_fails_in_ci() {
        let sh = Shell::new().unwrap();
        sh.set_var("PATH", "/nonexistent");
        sh.set_var("CI", "true");
        let context = Context {
            sh: &sh,
            yes: false,
            needs_deny: false,
        };
        let step = steps().into_iter().find(|step| step.name == "links");
        let outcome = attempt(&context, &step.unwrap(), None);
        assert!(matches!(outcome, StepOutcome::Failed(_)));
    }

    #[test]
    fn a_step_that_did_not_run_counts_as_skipped() {
        let outcomes = [
            ("fmt", StepOutcome::Passed(2)),
            (
                "fuzz",
                StepOutcome::Skipped("its tool is missing".to_owned()),
            ),
        ];
        let expected = [
            "fmt             ok       2 s",
            "fuzz            skipped  its tool is missing",
            "1 passed, 0 failed, 1 skipped",
        ];
        assert_eq!(summary(&outcomes), expected);
    }
}
