//! `cargo xtask test`: chooses among the [`steps`], runs them, and prints a summary.

use std::cell::RefCell;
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
    let is_chosen = |step: &&Step| options.includes(step);
    let count = steps.iter().filter(is_chosen).count();
    let needs_deny = steps.iter().filter(is_chosen).any(|s| s.name == "deny");
    let context = Context {
        sh: &sh,
        yes: options.yes,
        needs_deny,
        tally: RefCell::default(),
    };
    let is_delegated = |step: &&Step| options.background_step.as_deref() == Some(step.name);
    if let Some(step) = steps.iter().find(is_delegated) {
        return step.run(&context);
    }

    let mut background = BTreeMap::new();
    let (mut number, mut outcomes, mut again) = (0, Vec::new(), Vec::new());
    for step in steps.iter().filter(is_chosen) {
        if !again.is_empty() && !options.keep_going {
            break;
        }
        number += 1;
        let Step { name, claim, .. } = step;
        print::heading(&format!("step {number} of {count}, {name}: {claim}"));
        let outcome = attempt(&context, step, background.remove(step.name));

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
    if number < count {
        print::note("the later steps did not run: --keep-going runs them");
    }
    for line in context.tally.borrow().summary() {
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
    ToolMissing,
}

/// Runs `step`, or waits for it if it was `started` in the background.
fn attempt(context: &Context<'_>, step: &Step, started: Option<Background>) -> StepOutcome {
    let start = Instant::now();
    let result = match step.tool.filter(|tool| !succeeds(context.sh, tool.probe)) {
        Some(Tool { source, .. }) if context.sh.var_os("CI").is_none() => {
            print::note(&format!("skipped, because its tool is missing: {source}"));
            return StepOutcome::ToolMissing;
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

/// A line for each step that ran, and one line for all steps whose tool is missing.
fn summary(outcomes: &[(&str, StepOutcome)]) -> Vec<String> {
    let mut lines = Vec::new();
    let mut skipped = Vec::new();
    for (name, outcome) in outcomes {
        match outcome {
            StepOutcome::Passed(seconds) => lines.push(format!("{name:<15} ok       {seconds} s")),
            StepOutcome::Failed(seconds) => lines.push(format!("{name:<15} FAILED   {seconds} s")),
            StepOutcome::ToolMissing => skipped.push(*name),
        }
    }
    if !skipped.is_empty() {
        lines.push(format!(
            "not run, because their tools are not installed: {}",
            skipped.join(", ")
        ));
    }
    lines
}

impl Options {
    fn includes(&self, step: &Step) -> bool {
        let is_in = |names: &[String]| names.iter().any(|name| name == step.name);
        let builds_for_skipped = step.name == "fuzz-build" && self.skip.iter().any(|s| s == "fuzz");
        if is_in(&self.skip) || builds_for_skipped {
            return false;
        }
        if !self.only.is_empty() {
            return is_in(&self.only);
        }
        self.all || !step.is_slow
    }
}

fn succeeds(sh: &Shell, probe: &str) -> bool {
    let probe = cmd!(sh, "/bin/sh -c {probe}");
    probe.ignore_stderr().read().is_ok()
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
            let chosen = chosen.filter(|step| options.includes(step));
            chosen.map(|step| step.name).collect::<Vec<_>>()
        };
        assert_eq!(chosen(true, &[], &[]).len(), steps().len());
        assert_eq!(chosen(false, &["fmt", "clippy"], &["fmt"]), ["clippy"]);
        assert_eq!(chosen(true, &[], &["fmt"]).len(), steps().len() - 1);
        assert!(!chosen(true, &[], &["fuzz"]).contains(&"fuzz-build"));
        let by_default = chosen(false, &[], &[]);
        assert_eq!(by_default.len(), 12);
        assert!(by_default.contains(&"tests") && !by_default.contains(&"clippy"));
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
            tally: RefCell::default(),
        };
        let step = steps().into_iter().find(|step| step.name == "links");
        let outcome = attempt(&context, &step.unwrap(), None);
        assert!(matches!(outcome, StepOutcome::Failed(_)));
    }

    #[test]
    fn a_step_that_did_not_run_counts_as_skipped() {
        let outcomes = [
            ("fmt", StepOutcome::Passed(2)),
            ("fuzz", StepOutcome::ToolMissing),
        ];
        let expected = [
            "fmt             ok       2 s",
            "not run, because their tools are not installed: fuzz",
        ];
        assert_eq!(summary(&outcomes), expected);
    }
}
