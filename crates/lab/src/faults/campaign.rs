//! The fault campaign: runs commands on several threads with a fault in each, judges the results,
//! and prints them as a table.
//!
//! A *case* is one run of a command that is disturbed at one of its file operations, by a fault or
//! by a concurrent node. A *violation* is a guarantee that the command then breaks. `commands` and
//! `interleave` define the possible cases, this file selects among them, and `judge` finds
//! violations.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result};
use clap::{Args, ValueEnum as _};
use rand::Rng as _;
use twox_hash::XxHash64;

use super::commands::{self, Command, FaultKind, Promise};
use super::fixtures::Fixtures;
use super::interleave::{self, Answers, SCENARIOS, Scenario};
use super::judge::{self, Baseline, Trial, Violations};
use super::starting_node;
use super::supervise::{Operation, Run};
use super::worker::Worker;
use crate::simulation;

/// The number of cases between two progress reports.
const PROGRESS_EVERY: usize = 500;

/// The options that choose the cases of a campaign.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Try one case alone, and keep its directory
    #[arg(long, value_name = "COMMAND/KIND/N")]
    case: Option<String>,
    /// Only this command (may be given several times; an unknown one lists them)
    #[arg(long, value_name = "COMMAND")]
    only: Vec<String>,
    /// Only these kinds of faults
    #[arg(long, value_name = "KIND", value_delimiter = ',')]
    kinds: Vec<FaultKind>,
    /// At most this many faults, chosen by the seed; 0 prints how many each command has
    #[arg(long, value_name = "N")]
    count: Option<usize>,
    /// Only one of the operations that differ in nothing but the numbers in their paths, chosen by
    /// the seed
    #[arg(long)]
    distinct: bool,
    /// At most this many interleavings of readers with a node, chosen by the seed
    #[arg(long, value_name = "N", default_value_t = 1000)]
    interleavings: usize,
    /// Kills of each repair at random moments
    #[arg(long, value_name = "N", default_value_t = 1000)]
    random_kills: usize,
    /// Seed that selects the cases
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Directory to work in [default: in memory, if there is room]
    #[arg(long)]
    dir: Option<PathBuf>,
}

/// A fault or a concurrent node. Each variant also has the command's undisturbed results, with
/// which a case is compared.
#[derive(Clone)]
enum Disturbance {
    Fault(Arc<Baseline>, FaultKind),
    /// A node writes to the database between two operations of the command.
    Node(Arc<Answers>, Scenario),
}

#[derive(Clone)]
struct Case<'a> {
    command: &'a Command,
    disturbance: Disturbance,
    /// The number of the disturbed operation in an undisturbed run, from 1. For a random kill, it
    /// seeds the delay.
    at: usize,
}

impl Disturbance {
    fn name(&self) -> String {
        match self {
            Self::Fault(_, kind) => format!("{kind:?}").to_lowercase(),
            Self::Node(_, scenario) => scenario.name.to_owned(),
        }
    }
}

impl Case<'_> {
    fn name(&self) -> String {
        format!(
            "{}/{}/{}",
            self.command.name,
            self.disturbance.name(),
            self.at
        )
    }
}

/// The table of results. Its keys are the names of a command and of a disturbance.
type Tally<'a> = BTreeMap<(&'a str, String), Counts>;

/// A row of the table of results.
#[derive(Default)]
struct Counts {
    /// The operations at which the disturbance can take place.
    operations: usize,
    tried_cases: usize,
    failed_cases: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CaseResult {
    /// The program ended before the operation that was to be disturbed.
    NotReached,
    Passed,
    Failed,
}

impl Counts {
    fn new(operations: usize) -> Self {
        Self {
            operations,
            ..Self::default()
        }
    }

    fn record(&mut self, result: CaseResult) {
        if result != CaseResult::NotReached {
            self.tried_cases += 1;
        }
        if result == CaseResult::Failed {
            self.failed_cases += 1;
        }
    }

    fn print_row(&self, command: &str, disturbance: &str) {
        println!(
            "{command:<22} {disturbance:<26} {:>10} {:>8} {:>10}",
            self.operations, self.tried_cases, self.failed_cases
        );
    }
}

/// Runs the campaign. Returns `true` if it found no violation.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let root = options.dir.clone().unwrap_or_else(simulation::default_root);
    let dir = tempfile::TempDir::with_prefix_in("faults-", root)?;
    let mut commands = select_commands(options)?;
    let fixtures = Fixtures::make(dir.path().join("fixtures"), &mut commands)?;
    let new_worker = |name: &str| Worker::new(&fixtures, &dir.path().join(name));

    let mut tally = Tally::new();
    let cases = select_cases(options, &commands, &new_worker("alone")?, &mut tally)?;
    if options.case.is_some()
        && let [case] = cases.as_slice()
    {
        let has_passed = run_single_case(&new_worker("alone")?, case, options.seed)?;
        let dir = dir.keep().join("alone/case");
        println!("its directory is {}", dir.display());
        return Ok(has_passed);
    }

    let start = Instant::now();
    let threads = thread::available_parallelism()?.get();
    let results = crate::in_parallel(threads, cases.len(), |thread, number| {
        let worker = new_worker(&format!("worker-{thread}"))?;
        let case = &cases[number];
        let name = case.name();
        let outcome =
            run_case(&worker, case, options.seed).with_context(|| format!("case {name}"))?;
        if (number + 1).is_multiple_of(PROGRESS_EVERY) {
            let seconds = start.elapsed().as_secs_f64();
            eprintln!("{} of {} cases in {seconds:.0} s", number + 1, cases.len());
        }

        let Some((_, violations)) = outcome else {
            return Ok(CaseResult::NotReached);
        };
        let rerun_hint = format!("; again: {}", rerun_command(&name, options));
        anyhow::Ok(report_violations(&name, &violations, &rerun_hint))
    })?;

    for (case, result) in cases.iter().zip(results) {
        let key = (case.command.name.as_str(), case.disturbance.name());
        tally.entry(key).or_default().record(result);
    }
    tally.retain(|_, counts| counts.tried_cases > 0);
    print_table(&tally);
    println!("in {:.0} s", start.elapsed().as_secs_f64());
    Ok(tally.values().all(|counts| counts.failed_cases == 0))
}

/// The command that runs only the case with this `name`.
fn rerun_command(name: &str, options: &Options) -> String {
    let command = format!("cargo xtask faults --case '{name}'");
    if !name.contains("/random/") {
        return command;
    }
    // `--seed` determines the delay of a random kill, and `--random-kills` which cases exist.
    format!(
        "{command} --seed {} --random-kills {}",
        options.seed, options.random_kills
    )
}

fn print_case_counts(commands: &[Command], faults: &[Case<'_>]) {
    for Command { name, .. } in commands {
        let count = faults
            .iter()
            .filter(|case| case.command.name == *name)
            .count();
        println!("{name}: {count} faults");
    }
}

fn print_table(tally: &Tally<'_>) {
    println!(
        "\n{:<22} {:<26} operations    tried violations",
        "command", "kind"
    );
    let mut total = Counts::default();
    for ((command, disturbance), counts) in tally {
        counts.print_row(command, disturbance);
        total.operations += counts.operations;
        total.tried_cases += counts.tried_cases;
        total.failed_cases += counts.failed_cases;
    }
    total.print_row("total", "");
}

/// Prints the violations of a case, if it has any, followed by `rerun_hint`.
fn report_violations(case: &str, violations: &Violations, rerun_hint: &str) -> CaseResult {
    if violations.is_empty() {
        return CaseResult::Passed;
    }
    println!("violation: {case}: {}{rerun_hint}", violations.join("; "));
    CaseResult::Failed
}

/// The commands that `--only` and `--case` name, or all commands by default.
fn select_commands(options: &Options) -> Result<Vec<Command>> {
    let mut only: Vec<&str> = options.only.iter().map(String::as_str).collect();
    if let Some(case) = &options.case
        && let Some(command) = case.split('/').next()
    {
        only.push(command);
    }

    let mut commands = commands::select(&only)?;
    if options.interleavings == 0 && options.case.is_none() {
        commands.retain(|command| command.promise != Promise::ConsistentRead);
    }
    Ok(commands)
}

/// Runs each command without a disturbance to count its operations, and selects among the possible
/// cases. Adds a row to `tally` for each command and disturbance.
fn select_cases<'a>(
    options: &Options,
    commands: &'a [Command],
    worker: &Worker<'_>,
    tally: &mut Tally<'a>,
) -> Result<Vec<Case<'a>>> {
    let mut faults = Vec::new();
    // For each of the `faults`: its command, its kind, and the signature of its operation.
    let mut signatures = Vec::new();
    let mut random_kills = Vec::new();
    let mut interleavings = Vec::new();
    let is_wanted = |kind: &&FaultKind| options.kinds.is_empty() || options.kinds.contains(kind);
    for command in commands {
        let mut add_cases = |group: &mut Vec<_>, disturbance: Disturbance, operations| {
            tally.insert((&command.name, disturbance.name()), Counts::new(operations));
            for at in 1..=operations {
                group.push(Case {
                    command,
                    disturbance: disturbance.clone(),
                    at,
                });
            }
        };

        if command.promise == Promise::ConsistentRead {
            let answers = Arc::new(Answers::new(worker, command)?);
            for scenario in SCENARIOS {
                let node = Disturbance::Node(Arc::clone(&answers), scenario);
                add_cases(&mut interleavings, node, answers.operations);
            }
            continue;
        }

        let (baseline, violations) = judge::run_baseline(worker, command)?;
        let baseline = Arc::new(baseline);
        let is_repair = command.promise == Promise::Repair;
        for &kind in FaultKind::value_variants().iter().filter(is_wanted) {
            let fault = Disturbance::Fault(Arc::clone(&baseline), kind);
            match kind {
                FaultKind::Random if is_repair => {
                    add_cases(&mut random_kills, fault, options.random_kills);
                }
                FaultKind::Node if !is_repair => {}
                _ => {
                    let operations = baseline.operations(command, kind);
                    add_cases(&mut faults, fault, operations.len());
                    for Operation { signature, .. } in operations {
                        signatures.push(format!("{} {kind:?} {signature}", command.name));
                    }
                }
            }
        }

        // The undisturbed run has its own row, with a single case.
        let result = report_violations(&format!("{}/none", command.name), &violations, "");
        let mut counts = Counts::new(1);
        counts.record(result);
        tally.insert((&command.name, "none".into()), counts);
    }

    if let Some(name) = &options.case {
        let mut all = [faults, random_kills, interleavings].into_iter().flatten();
        let case = all.find(|case| case.name() == *name);
        return Ok(vec![case.with_context(|| format!("no case {name}"))?]);
    }

    let order = sampling_order(&signatures, options.seed, options.distinct);
    let mut faults: Vec<_> = order.iter().map(|&index| faults[index].clone()).collect();
    if options.count == Some(0) {
        print_case_counts(commands, &faults);
    }
    interleavings.sort_by_cached_key(|case| rank(&case.name(), options.seed));
    faults.truncate(options.count.unwrap_or(usize::MAX));
    interleavings.truncate(options.interleavings);
    Ok([faults, random_kills, interleavings].concat())
}

/// The indices of `signatures` in a random order, with only one index for each signature if
/// `is_distinct` is set.
///
/// The number of a program's operations varies between runs. So a case's rank depends only on its
/// signature, and on how often that signature has occurred before.
fn sampling_order(signatures: &[String], seed: u64, is_distinct: bool) -> Vec<usize> {
    let mut occurrences: HashMap<&str, usize> = HashMap::new();
    let mut ranks = Vec::new();
    for signature in signatures {
        let occurrence = occurrences.entry(signature).or_default();
        *occurrence += 1;
        ranks.push(rank(&format!("{signature} {occurrence}"), seed));
    }

    let mut order: Vec<usize> = (0..signatures.len()).collect();
    order.sort_by_key(|&index| ranks[index]);
    if is_distinct {
        let mut seen = HashSet::new();
        order.retain(|&index| seen.insert(&signatures[index]));
        // Frequent operations are now at the front, where `--count` would prefer them.
        order.sort_by_cached_key(|&index| rank(&signatures[index], seed));
    }
    order
}

/// A random number that depends only on `description` and `seed`.
fn rank(description: &str, seed: u64) -> u64 {
    XxHash64::oneshot(seed, description.as_bytes())
}

/// Runs and judges a case. Returns `None` if the program ended before operation number `case.at`.
fn run_case(worker: &Worker<'_>, case: &Case<'_>, seed: u64) -> Result<Option<(Run, Violations)>> {
    let Case { command, at, .. } = *case;
    let (baseline, kind) = match &case.disturbance {
        Disturbance::Fault(baseline, kind) => (baseline, *kind),
        Disturbance::Node(answers, scenario) => {
            return interleave::run_case(worker, command, answers, *scenario, at);
        }
    };
    if kind == FaultKind::Node {
        return starting_node::run_case(worker, command, baseline, at);
    }

    worker.prepare_case(command)?;
    let run = if kind == FaultKind::Random {
        // The kill comes after up to 110% of the duration of an undisturbed run.
        let share = crate::random(seed, at as u64).random_range(0.0..1.1);
        worker.run_with_time_limit(command, baseline.duration.mul_f64(share))?
    } else {
        let (signature, occurrence) = baseline.identify(command, kind, at);
        let fault = Some((occurrence, kind.fault()));
        let run = worker
            .aiming_at(signature)
            .run_command(command, kind.classes(), fault)?;
        if run.faulted_operation.is_none() {
            return Ok(None);
        }
        run
    };

    let trial = Trial {
        worker,
        baseline,
        command,
        kind,
        run: &run,
        violations: Violations::new(),
    };
    let violations = trial.judge()?;
    Ok(Some((run, violations)))
}

/// Runs a case, and prints the command's output and the violations. Returns `true` if there is no
/// violation.
fn run_single_case(worker: &Worker<'_>, case: &Case<'_>, seed: u64) -> Result<bool> {
    let Some((run, violations)) = run_case(worker, case, seed)? else {
        println!("the program did not come so far");
        return Ok(true);
    };
    if let Some(operation) = &run.faulted_operation {
        println!("at {} of {}", operation.name, operation.path.display());
    }
    println!("{:?}\n{}{}", run.exit, run.stdout, run.stderr);
    for violation in &violations {
        println!("violation: {violation}");
    }
    Ok(violations.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fault_sample_stays_the_same_if_a_run_has_more_operations() {
        let sample = |writes_to_log: usize, seed: u64, is_distinct: bool| {
            let mut signatures = vec!["write LOG".to_owned(); writes_to_log];
            signatures.extend(('a'..='z').map(|name| format!("fsync {name}")));
            let order = sampling_order(&signatures, seed, is_distinct).into_iter();
            let mut sample: Vec<_> = order.map(|index| signatures[index].clone()).collect();
            sample.retain(|signature| is_distinct || signature != "write LOG");
            sample
        };
        for is_distinct in [true, false] {
            assert_eq!(sample(3, 1, is_distinct), sample(4, 1, is_distinct));
            assert_ne!(sample(3, 1, is_distinct), sample(3, 2, is_distinct));
        }
    }

    #[test]
    fn command_to_reproduce_a_random_kill_includes_the_seed_and_the_number_of_kills() {
        let options = Options {
            case: None,
            only: Vec::new(),
            kinds: Vec::new(),
            count: None,
            distinct: false,
            interleavings: 0,
            random_kills: 2000,
            seed: 7,
            dir: None,
        };
        assert_eq!(
            rerun_command("restore-replace/random/1500", &options),
            "cargo xtask faults --case 'restore-replace/random/1500' --seed 7 --random-kills 2000"
        );
        assert_eq!(
            rerun_command("restore-replace/kill/137", &options),
            "cargo xtask faults --case 'restore-replace/kill/137'"
        );
    }
}
