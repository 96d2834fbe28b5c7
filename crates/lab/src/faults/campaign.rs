//! The fault campaign: runs commands on several threads with a fault in each, judges the results, and prints them as a table.
//!
//! `commands` and `interleave` define the possible cases, this file selects among them, and `judge` finds violations.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, bail};
use clap::{Args, ValueEnum as _};
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

use super::commands::{self, Command, Fixtures, Kind, Promise};
use super::interleave::{self, Answers, SCENARIOS, Scenario};
use super::judge::{Reference, Trial, Violations};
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

/// A command, and the result of its run without a disturbance.
struct Subject {
    command: Command,
    alone: Undisturbed,
}

/// The reference result of a command that writes files, or of a command that only reads a database.
enum Undisturbed {
    Writes(Reference),
    Answers(Answers),
}

/// The fault or concurrent node in a case, with the command's reference result.
#[derive(Clone, Copy)]
enum Disturbance<'a> {
    Fault(&'a Reference, Kind),
    /// A node writes to the database between two operations of the command.
    Node(&'a Answers, &'static Scenario),
}

/// A case: a command, its disturbance, and the number of the operation at which that takes place.
#[derive(Clone, Copy)]
struct Case<'a> {
    command: &'a Command,
    what: Disturbance<'a>,
    at: usize,
}

impl fmt::Display for Disturbance<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Fault(_, kind) => f.write_str(&format!("{kind:?}").to_lowercase()),
            Self::Node(_, scenario) => f.write_str(scenario.name),
        }
    }
}

impl fmt::Display for Case<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.command.name, self.what, self.at)
    }
}

/// Runs the campaign. Returns `true` if it found no violation.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let root = options.dir.clone().unwrap_or_else(simulation::default_root);
    let dir = tempfile::Builder::new()
        .prefix("faults-")
        .tempdir_in(root)?;
    let fixtures = Fixtures::make(dir.path().join("fixtures"))?;
    let worker = |name: &str| Worker::new(&fixtures, dir.path().join(name));
    let mut tally = Tally::default();
    let subjects = subjects(options, &worker("alone")?, &mut tally)?;
    let cases = cases(options, &subjects, &mut tally)?;
    if let (Some(_), [case]) = (&options.case, &*cases) {
        let kept = alone(&worker("alone")?, case, options.seed)?;
        let dir = dir.keep().join("alone/case");
        println!("its directory is {}", dir.display());
        return Ok(kept);
    }
    let (start, next, tally) = (Instant::now(), AtomicUsize::new(0), Mutex::new(tally));
    let work = |number: usize| -> Result<()> {
        let worker = worker(&format!("worker-{number}"))?;
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some(case) = cases.get(number) else {
                return Ok(());
            };
            let tried = attempt(&worker, case, options.seed);
            if let Some((_, broken)) = tried.with_context(|| format!("case {case}"))? {
                let again = format!("; again: cargo xtask faults --case '{case}'");
                let tally = tally.lock();
                let mut tally = tally.map_err(|_| anyhow!("another worker panicked"))?;
                tally.add(case.command, &case.what, &broken, &again);
            }
            if (number + 1).is_multiple_of(PROGRESS_EVERY) {
                let seconds = start.elapsed().as_secs_f64();
                eprintln!("{} of {} cases in {seconds:.0} s", number + 1, cases.len());
            }
        }
    };
    let jobs = thread::available_parallelism()?.get();
    thread::scope(|scope| {
        let start = |number| scope.spawn(move || work(number));
        let threads: Vec<_> = (0..jobs).map(start).collect();
        let mut results = threads.into_iter().map(thread::ScopedJoinHandle::join);
        results.try_for_each(|result| result.map_err(|_| anyhow!("a worker panicked"))?)
    })?;
    let kept = tally.into_inner()?.print();
    println!("in {:.0} s", start.elapsed().as_secs_f64());
    Ok(kept)
}

/// Runs each selected command once without a disturbance.
fn subjects(options: &Options, worker: &Worker<'_>, tally: &mut Tally) -> Result<Vec<Subject>> {
    let commands = commands::all(worker.fixtures);
    let case = options.case.iter();
    let case = case.filter_map(|case| case.split('/').next());
    let only = options.only.iter().map(String::as_str);
    let only: Vec<&str> = only.chain(case).collect();
    let known: Vec<&str> = commands.iter().map(|command| &*command.name).collect();
    if let Some(name) = only.iter().find(|name| !known.contains(*name)) {
        bail!("no command `{name}`; there are: {}", known.join(", "));
    }
    let mut subjects = Vec::new();
    for command in commands {
        let is_asked_for = only.is_empty() || only.contains(&&*command.name);
        let is_reader = command.promise == Promise::Answer;
        if !is_asked_for || is_reader && options.interleavings == 0 && options.case.is_none() {
            continue;
        }
        let alone = if is_reader {
            Undisturbed::Answers(Answers::new(worker, &command)?)
        } else {
            let (reference, broken) = Reference::new(worker, &command)?;
            tally.row(&command, &"none").operations += 1;
            tally.add(&command, &"none", &broken, "");
            Undisturbed::Writes(reference)
        };
        subjects.push(Subject { command, alone });
    }
    Ok(subjects)
}

impl Undisturbed {
    /// The possible disturbances of the command, each with the number of operations at which it can take place.
    fn disturbances(
        &self,
        command: &Command,
        random_kills: usize,
    ) -> Vec<(Disturbance<'_>, usize)> {
        match self {
            Self::Writes(reference) => {
                let fault = |&kind: &Kind| {
                    let count = match (kind, command.promise) {
                        (Kind::Random, Promise::Replaced) => random_kills,
                        _ => reference.operations(command, kind),
                    };
                    (Disturbance::Fault(reference, kind), count)
                };
                Kind::value_variants().iter().map(fault).collect()
            }
            Self::Answers(answers) => {
                let node = |scenario| (Disturbance::Node(answers, scenario), answers.operations);
                SCENARIOS.iter().map(node).collect()
            }
        }
    }
}

fn cases<'a>(
    options: &Options,
    subjects: &'a [Subject],
    tally: &mut Tally,
) -> Result<Vec<Case<'a>>> {
    let (mut faults, mut random, mut nodes) = (Vec::new(), Vec::new(), Vec::new());
    for Subject { command, alone } in subjects {
        for (what, operations) in alone.disturbances(command, options.random_kills) {
            tally.row(command, &what).operations += operations;
            let kinds = &options.kinds;
            let group = match what {
                Disturbance::Fault(_, kind) if !(kinds.is_empty() || kinds.contains(&kind)) => {
                    continue;
                }
                Disturbance::Fault(_, Kind::Random) => &mut random,
                Disturbance::Fault(..) => &mut faults,
                Disturbance::Node(..) => &mut nodes,
            };
            group.extend((1..=operations).map(|at| Case { command, what, at }));
        }
    }
    if let Some(name) = &options.case {
        let mut all = [faults, random, nodes].into_iter().flatten();
        let case = all.find(|case| case.to_string() == *name);
        return Ok(vec![case.with_context(|| format!("no case {name}"))?]);
    }
    let mut rng = ChaCha8Rng::seed_from_u64(options.seed);
    faults.shuffle(&mut rng);
    nodes.shuffle(&mut rng);
    faults.truncate(options.count.unwrap_or(usize::MAX));
    nodes.truncate(options.interleavings);
    Ok([faults, random, nodes].concat())
}

/// Tries a case. Returns `None` if the program ended before the operation of the fault.
fn attempt(worker: &Worker<'_>, case: &Case<'_>, seed: u64) -> Result<Option<(Run, Violations)>> {
    let Case { command, what, at } = *case;
    let (reference, kind) = match what {
        Disturbance::Fault(reference, kind) => (reference, kind),
        Disturbance::Node(answers, scenario) => {
            return interleave::case(worker, command, answers, scenario, at);
        }
    };
    worker.begin(command)?;
    let ran = if kind == Kind::Random {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        rng.set_stream(at as u64);
        worker.killed(
            command,
            reference.duration.mul_f64(rng.random_range(0.0..1.1)),
        )?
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
        println!("{case}: the program did not come so far");
        return Ok(true);
    };
    if let Some(hit) = &ran.hit {
        println!("{case}: at {} of {}", hit.name, hit.path.display());
    }
    println!(
        "it ended with {:?}\n{}{}",
        ran.ended, ran.stdout, ran.stderr
    );
    for words in &broken {
        println!("violation: {words}");
    }
    Ok(broken.is_empty())
}

/// The final table of results, by command and disturbance.
#[derive(Default)]
struct Tally(BTreeMap<(String, String), TallyRow>);

#[derive(Clone, Copy, Default)]
struct TallyRow {
    /// Operations at which the disturbance can take place.
    operations: usize,
    tried: usize,
    violations: usize,
}

impl Tally {
    fn row(&mut self, command: &Command, what: &dyn fmt::Display) -> &mut TallyRow {
        let key = (command.name.clone(), what.to_string());
        self.0.entry(key).or_default()
    }

    /// Counts a case, and prints its violations with `again`, the command that reproduces them.
    fn add(
        &mut self,
        command: &Command,
        what: &dyn fmt::Display,
        broken: &Violations,
        again: &str,
    ) {
        if !broken.is_empty() {
            let (name, words) = (&command.name, broken.join("; "));
            println!("violation: {name}/{what}: {words}{again}");
        }
        let row = self.row(command, what);
        row.tried += 1;
        row.violations += usize::from(!broken.is_empty());
    }

    /// Prints the table. Returns `true` if it has no violation.
    fn print(&self) -> bool {
        println!(
            "\n{:<22} {:<26} operations    tried violations",
            "command", "kind"
        );
        let mut total = TallyRow::default();
        let tried = self.0.iter().filter(|(_, row)| row.tried > 0);
        for ((command, what), row) in tried {
            row.print(command, what);
            total.operations += row.operations;
            total.tried += row.tried;
            total.violations += row.violations;
        }
        total.print("total", "");
        total.violations == 0
    }
}

impl TallyRow {
    fn print(&self, command: &str, what: &str) {
        let Self {
            operations,
            tried,
            violations,
        } = self;
        println!("{command:<22} {what:<26} {operations:>10} {tried:>8} {violations:>10}");
    }
}
