//! The fault campaign: runs commands on several threads with a fault in each, judges the results,
//! and prints them as a table.
//!
//! `commands` and `interleave` define the possible cases, this file selects among them, and `judge`
//! finds violations.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, bail};
use clap::{Args, ValueEnum as _};
use rand::Rng as _;
use rand::seq::SliceRandom as _;

use super::commands::{self, Command, Fixtures, Kind, Promise};
use super::interleave::{self, Answers, SCENARIOS, Scenario};
use super::judge::{Reference, Trial, Violations};
use super::starting_node;
use super::supervise::Run;
use super::worker::Worker;
use crate::simulation;

/// Cases after which the campaign reports its progress.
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
    kinds: Vec<Kind>,
    /// At most this many faults, chosen by the seed
    #[arg(long, value_name = "N")]
    count: Option<usize>,
    /// At most this many interleavings of readers with a node, chosen by the seed
    #[arg(long, value_name = "N", default_value_t = 1000)]
    interleavings: usize,
    /// Kills of `restore --replace-tables` at random moments
    #[arg(long, value_name = "N", default_value_t = 1000)]
    random_kills: usize,
    /// Seed that selects the cases
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Directory to work in [default: in memory, if there is room]
    #[arg(long)]
    dir: Option<PathBuf>,
}

/// The fault or concurrent node in a case, with the result of the command's run without it.
#[derive(Clone)]
enum Disturbance {
    Fault(Arc<Reference>, Kind),
    /// A node writes to the database between two operations of the command.
    Node(Arc<Answers>, Scenario),
}

/// A case: a command, its disturbance, and the number of the operation at which that takes place.
#[derive(Clone)]
struct Case<'a> {
    command: &'a Command,
    what: Disturbance,
    at: usize,
}

impl Disturbance {
    fn name(&self) -> String {
        match self {
            Self::Fault(_, kind) => format!("{kind:?}").to_lowercase(),
            Self::Node(_, (name, ..)) => (*name).to_owned(),
        }
    }
}

impl Case<'_> {
    fn name(&self) -> String {
        format!("{}/{}/{}", self.command.name, self.what.name(), self.at)
    }
}

/// The results by command and disturbance: the operations at which it can take place, the cases
/// tried, and the violations.
type Tally<'a> = BTreeMap<(&'a str, String), [usize; 3]>;

/// Runs the campaign. Returns `true` if it found no violation.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let root = options.dir.clone().unwrap_or_else(simulation::default_root);
    let dir = tempfile::TempDir::with_prefix_in("faults-", root)?;
    let fixtures = Fixtures::make(dir.path().join("fixtures"))?;
    let worker = |name: &str| Worker::new(&fixtures, dir.path().join(name));
    let (commands, mut tally) = (selected(options, &fixtures)?, Tally::new());
    let cases = cases(options, &commands, &worker("alone")?, &mut tally)?;
    if let (Some(_), [case]) = (&options.case, &*cases) {
        let kept = alone(&worker("alone")?, case, options.seed)?;
        let dir = dir.keep().join("alone/case");
        println!("its directory is {}", dir.display());
        return Ok(kept);
    }
    let (start, threads) = (Instant::now(), thread::available_parallelism()?.get());
    let verdicts = crate::in_parallel(threads, cases.len(), |thread, number| {
        let (worker, case) = (worker(&format!("worker-{thread}"))?, &cases[number]);
        let (name, tried) = (case.name(), attempt(&worker, case, options.seed));
        let tried = tried.with_context(|| format!("case {name}"))?;
        if (number + 1).is_multiple_of(PROGRESS_EVERY) {
            let seconds = start.elapsed().as_secs_f64();
            eprintln!("{} of {} cases in {seconds:.0} s", number + 1, cases.len());
        }
        let again = format!("; again: cargo xtask faults --case '{name}'");
        anyhow::Ok(tried.map(|(_, broken)| report(&name, &broken, &again)))
    })?;
    for (case, is_violated) in cases.iter().zip(verdicts) {
        let key = (&*case.command.name, case.what.name());
        let [_, tried, violations] = tally.entry(key).or_default();
        *tried += usize::from(is_violated.is_some());
        *violations += usize::from(is_violated == Some(true));
    }
    tally.retain(|_, [_, tried, _]| *tried > 0);
    let total = [0, 1, 2].map(|column| tally.values().map(|row| row[column]).sum());
    println!(
        "\n{:<22} {:<26} operations    tried violations",
        "command", "kind"
    );
    for ((command, what), row) in tally.into_iter().chain([(("total", String::new()), total)]) {
        let [operations, tried, violations] = row;
        println!("{command:<22} {what:<26} {operations:>10} {tried:>8} {violations:>10}");
    }
    println!("in {:.0} s", start.elapsed().as_secs_f64());
    Ok(total[2] == 0)
}

/// Prints violations with `again`, the command that reproduces them. Returns whether there are any.
fn report(case: &str, broken: &Violations, again: &str) -> bool {
    if !broken.is_empty() {
        println!("violation: {case}: {}{again}", broken.join("; "));
    }
    !broken.is_empty()
}

fn selected(options: &Options, fixtures: &Fixtures) -> Result<Vec<Command>> {
    let mut commands = commands::all(fixtures);
    let case = options.case.iter();
    let case = case.filter_map(|case| case.split('/').next());
    let only = options.only.iter().map(String::as_str);
    let only: Vec<&str> = only.chain(case).collect();
    let known: Vec<&str> = commands.iter().map(|command| &*command.name).collect();
    if let Some(name) = only.iter().find(|name| !known.contains(*name)) {
        bail!("no command `{name}`; there are: {}", known.join(", "));
    }
    commands.retain(|command| only.is_empty() || only.contains(&&*command.name));
    if options.interleavings == 0 && options.case.is_none() {
        commands.retain(|command| command.promise != Promise::Answer);
    }
    Ok(commands)
}

/// Runs each command once without a disturbance, and chooses among the cases that its operations
/// allow.
fn cases<'a>(
    options: &Options,
    commands: &'a [Command],
    worker: &Worker<'_>,
    tally: &mut Tally<'a>,
) -> Result<Vec<Case<'a>>> {
    let (mut faults, mut random, mut nodes) = (Vec::new(), Vec::new(), Vec::new());
    let is_wanted = |kind: &&Kind| options.kinds.is_empty() || options.kinds.contains(kind);
    for command in commands {
        let mut add = |group: &mut Vec<_>, what: Disturbance, operations| {
            tally.insert((&command.name, what.name()), [operations, 0, 0]);
            let places = (1..=operations).zip(std::iter::repeat(what));
            group.extend(places.map(|(at, what)| Case { command, what, at }));
        };
        if command.promise == Promise::Answer {
            let answers = Arc::new(Answers::new(worker, command)?);
            for scenario in SCENARIOS {
                let what = Disturbance::Node(Arc::clone(&answers), scenario);
                add(&mut nodes, what, answers.operations);
            }
            continue;
        }
        let (reference, broken) = Reference::new(worker, command)?;
        let reference = Arc::new(reference);
        for &kind in Kind::value_variants().iter().filter(is_wanted) {
            let what = Disturbance::Fault(Arc::clone(&reference), kind);
            match (kind, command.promise) {
                (Kind::Random, Promise::Replaced) => add(&mut random, what, options.random_kills),
                (Kind::Node, promise) if promise != Promise::Replaced => {}
                _ => add(&mut faults, what, reference.operations(command, kind)),
            }
        }
        let is_violated = report(&format!("{}/none", command.name), &broken, "");
        tally.insert((&command.name, "none".into()), [1, 1, is_violated.into()]);
    }
    if let Some(name) = &options.case {
        let mut all = [faults, random, nodes].into_iter().flatten();
        let case = all.find(|case| case.name() == *name);
        return Ok(vec![case.with_context(|| format!("no case {name}"))?]);
    }
    let mut rng = crate::random(options.seed, 0);
    faults.shuffle(&mut rng);
    nodes.shuffle(&mut rng);
    faults.truncate(options.count.unwrap_or(usize::MAX));
    nodes.truncate(options.interleavings);
    Ok([faults, random, nodes].concat())
}

/// Tries a case. Returns `None` if the program ended before the operation of the fault.
fn attempt(worker: &Worker<'_>, case: &Case<'_>, seed: u64) -> Result<Option<(Run, Violations)>> {
    let (command, at) = (case.command, case.at);
    let (reference, kind) = match &case.what {
        Disturbance::Fault(reference, kind) => (reference, *kind),
        Disturbance::Node(answers, scenario) => {
            return interleave::case(worker, command, answers, *scenario, at);
        }
    };
    if kind == Kind::Node {
        return starting_node::case(worker, command, reference, at);
    }
    worker.begin(command)?;
    let ran = if kind == Kind::Random {
        let share = crate::random(seed, at as u64).random_range(0.0..1.1);
        worker.killed(command, reference.duration.mul_f64(share))?
    } else {
        let (classes, fault) = kind.parts();
        let ran = worker.command(command, classes, Some((at, fault)))?;
        if ran.hit.is_none() {
            return Ok(None);
        }
        ran
    };
    let trial = Trial {
        worker,
        reference,
        command,
        kind,
        ran: &ran,
        broken: Violations::new(),
    };
    let broken = trial.judge()?;
    Ok(Some((ran, broken)))
}

/// Tries one case, and prints the output of the command with the verdict.
fn alone(worker: &Worker<'_>, case: &Case<'_>, seed: u64) -> Result<bool> {
    let Some((ran, broken)) = attempt(worker, case, seed)? else {
        println!("the program did not come so far");
        return Ok(true);
    };
    if let Some(hit) = &ran.hit {
        println!("at {} of {}", hit.name, hit.path.display());
    }
    println!("{:?}\n{}{}", ran.ended, ran.stdout, ran.stderr);
    for words in &broken {
        println!("violation: {words}");
    }
    Ok(broken.is_empty())
}
