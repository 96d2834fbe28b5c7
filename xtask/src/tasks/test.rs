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
    #[arg(long, value_name = "STEP", value_parser = step_names())]
    only: Vec<String>,
    /// Skip this step (may be given several times)
    #[arg(long, value_name = "STEP", value_parser = step_names())]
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
    #[arg(long, hide = true, value_parser = step_names())]
    background_step: Option<String>,
}

fn step_names() -> PossibleValuesParser {
    steps().into_iter().map(|step| step.name).into()
}

/// Runs the chosen steps and prints a summary.
pub(crate) fn run(options: &Options) -> Result<()> {
    let steps = steps();
    if options.list {
        for step in &steps {
            let when = if step.is_slow { " (with --all)" } else { "" };
            print::line(&format!("{:<15} {}{when}", step.name, step.description));
        }
        return Ok(());
    }

    let sh = repo::shell()?;
    if options.all {
        sh.set_var(test_support::sweep::FULL, "1");
    }
    bypass_python_shim(&sh)?;
    let chosen: Vec<&Step> = steps.iter().filter(|step| options.includes(step)).collect();
    let needs_deny = chosen.iter().any(|step| step.name == "deny");
    let context = Context {
        sh: &sh,
        yes: options.yes,
        needs_deny,
        tally: RefCell::default(),
    };

    // With `--background-step`, this is a child process that runs one step for its parent.
    if let Some(name) = &options.background_step
        && let Some(step) = steps.iter().find(|step| step.name == name)
    {
        return step.run(&context);
    }
    run_steps(&context, &chosen, options)
}

/// Adds the directory of Python's interpreter to `PATH`, unless it is there already. A version
/// manager such as pyenv has only a script on `PATH`, which takes ten times as long to start.
fn bypass_python_shim(sh: &Shell) -> Result<()> {
    let script = "import os, sys; print(os.path.dirname(sys.executable))";
    // The step `setup` reports a missing Python.
    let Ok(directory) = cmd!(sh, "python3 -c {script}").read() else {
        return Ok(());
    };

    let path = sh.var("PATH")?;
    if !path.split(':').any(|listed| listed == directory) {
        sh.set_var("PATH", format!("{directory}:{path}"));
    }
    Ok(())
}

fn run_steps(context: &Context<'_>, steps: &[&Step], options: &Options) -> Result<()> {
    let count = steps.len();
    let mut background = BTreeMap::new();
    let mut outcomes = Vec::new();
    let mut retry_options = Vec::new();
    for (number, step) in (1..).zip(steps) {
        let Step {
            name, description, ..
        } = step;
        print::heading(&format!("step {number} of {count}, {name}: {description}"));
        let outcome = run_step(context, step, background.remove(step.name));

        // Background steps start after `setup`, because they need the tools that it installs.
        let has_set_up = step.name == "setup" && matches!(outcome, StepOutcome::Passed(_));
        if options.all && has_set_up {
            for later in steps.iter().filter(|step| step.is_background) {
                background.insert(later.name, Background::start_step(context.sh, later.name)?);
            }
        }

        let has_failed = matches!(outcome, StepOutcome::Failed(_));
        outcomes.push((step.name, outcome));
        if has_failed {
            retry_options.push(format!("--only {}", step.name));
            if !options.keep_going {
                break;
            }
        }
    }

    print::heading("summary");
    summary(&outcomes).iter().for_each(|line| print::note(line));
    if outcomes.len() < count {
        print::note("the later steps did not run: --keep-going runs them");
    }
    for line in context.tally.borrow().summary() {
        print::note(&line);
    }

    // Without `--all`, some tests run only a sample of their cases, and might miss the failure.
    let all = if options.all { "--all " } else { "" };
    ensure!(
        retry_options.is_empty(),
        "to repeat the failed steps, run `cargo xtask test {all}{}`",
        retry_options.join(" ")
    );
    Ok(())
}

/// How a step ended. The numbers are its duration in seconds.
enum StepOutcome {
    Passed(u64),
    Failed(u64),
    ToolMissing,
}

/// Runs `step`, or waits for it if it was `started` in the background.
fn run_step(context: &Context<'_>, step: &Step, started: Option<Background>) -> StepOutcome {
    let start = Instant::now();
    let result = if let Some(Tool {
        probe,
        install_hint,
    }) = step.tool
        && !succeeds(context.sh, probe)
    {
        if context.sh.var_os("CI").is_none() {
            print::note(&format!(
                "skipped, because its tool is missing or too old: {install_hint}"
            ));
            return StepOutcome::ToolMissing;
        }
        Err(anyhow!("its tool is required in CI: {install_hint}"))
    } else if let Some(started) = started {
        started.finish(&mut io::stdout())
    } else {
        step.run(context)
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
            "not run, because their tools are missing or too old: {}",
            skipped.join(", ")
        ));
    }
    lines
}

impl Options {
    fn includes(&self, step: &Step) -> bool {
        let is_in = |names: &[String]| names.iter().any(|name| name == step.name);
        let skips_fuzzing = self.skip.iter().any(|name| name == "fuzz");
        let is_unneeded_build = step.name == "fuzz-build" && skips_fuzzing;
        if is_in(&self.skip) || is_unneeded_build {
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
    fn test_runner_lets_the_user_select_or_skip_steps_by_name() {
        let chosen = |all, only: &[&str], skip: &[&str]| {
            let to_strings = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
            let options = Options {
                all,
                only: to_strings(only),
                skip: to_strings(skip),
                ..Options::default()
            };
            steps()
                .into_iter()
                .filter(|step| options.includes(step))
                .map(|step| step.name)
                .collect::<Vec<_>>()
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
    fn test_runner_step_fails_in_ci_if_its_tool_is_not_installed() {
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
        let outcome = run_step(&context, &step.unwrap(), None);
        assert!(matches!(outcome, StepOutcome::Failed(_)));
    }

    #[test]
    fn test_runner_summary_lists_steps_with_missing_tools_as_not_run() {
        let outcomes = [
            ("fmt", StepOutcome::Passed(2)),
            ("fuzz", StepOutcome::ToolMissing),
        ];
        let expected = [
            "fmt             ok       2 s",
            "not run, because their tools are missing or too old: fuzz",
        ];
        assert_eq!(summary(&outcomes), expected);
    }
}
