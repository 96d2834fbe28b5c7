//! Tests short random sequences of steps on one database, such as a repair, a node's crash, or disk
//! corruption. The module `campaign` injects one fault per run, so it cannot find a bug that needs
//! two such steps.
//!
//! - `step` derives the steps from a seed, and `play` carries them out.
//! - `observe` examines the database after each step, with RocksDB and `blob-snapshot`.
//! - `advice` finds error messages that tell the operator to discard a usable database.
//! - `incident` ends a sequence with lost writes, and `operator` follows the messages about them.
//! - `peers` publishes the snapshots of healthy nodes, with which that operator compares the node.
//! - `rules` decides whether a step has broken a rule, such as "no sliver is lost".

mod advice;
mod incident;
mod observe;
mod operator;
mod peers;
mod play;
mod rules;
mod step;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::path::PathBuf;
use std::thread;
use std::time::Instant;

use anyhow::{Context as _, Result};
use clap::Args;

use self::incident::{Ending, Incident, Reason};
use self::play::{Player, Setup};
use self::rules::Rule;
use super::fixtures::Fixtures;
use super::worker::Worker;
use crate::simulation;

/// The options that choose the sequences.
#[derive(Debug, Args)]
pub(crate) struct Options {
    /// Number of sequences
    #[arg(long, value_name = "N", default_value_t = 40)]
    count: usize,
    /// Seed of the first sequence; the others follow
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Print each step with its output, and keep the directory
    #[arg(long)]
    verbose: bool,
    /// Directory to work in [default: in memory, if there is room]
    #[arg(long)]
    dir: Option<PathBuf>,
}

/// How a sequence has ended.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Played {
    Broke(Rule),
    /// The steps have left no node that starts, so there was no incident.
    WithoutIncident,
    Repaired(Reason),
}

impl Played {
    fn describe(self) -> String {
        match self {
            Self::Broke(rule) => format!("broke the rule {rule:?}"),
            Self::WithoutIncident => "ended without a node that could lose writes".to_owned(),
            Self::Repaired(reason) => {
                let cause = match reason {
                    Reason::Alarm => "a message about damage",
                    Reason::Differs => "the verdict `differs`",
                    Reason::Unrelated => "no command saw that, but the manual",
                };
                format!("lost writes, and {cause} led to a complete repair")
            }
        }
    }
}

/// Plays the sequences. Returns `true` if none broke a rule.
pub(crate) fn run(options: &Options) -> Result<bool> {
    let start = Instant::now();
    let root = options.dir.clone().unwrap_or_else(simulation::default_root);
    let dir = tempfile::TempDir::with_prefix_in("sequences-", root)?;
    let fixtures = Fixtures::make(dir.path().join("fixtures"), &mut [])?;
    let worker = |thread: usize| Worker::new(&fixtures, &dir.path().join(thread.to_string()));
    let setup = Setup::measure(&worker(0)?)?;

    let threads = if options.verbose {
        1
    } else {
        thread::available_parallelism()?.get()
    };
    let results = crate::in_parallel(threads, options.count, |thread, number| {
        let seed = options.seed.wrapping_add(number as u64);
        let played = play_seed(&worker(thread)?, &setup, seed, options.verbose);
        played.with_context(|| format!("seed {seed}"))
    })?;

    let mut counts = BTreeMap::new();
    for &result in &results {
        *counts.entry(result).or_insert(0) += 1;
    }
    for (result, count) in counts {
        println!("{count} {}", result.describe());
    }
    let seconds = start.elapsed().as_secs_f64();
    println!("{} sequences in {seconds:.0} s", options.count);
    if options.verbose {
        println!("the directory is {}", dir.keep().join("0/case").display());
    }
    let has_violation = |result: &Played| matches!(result, Played::Broke(_));
    Ok(!results.iter().any(has_violation))
}

/// Plays the sequence of `seed` up to the first step that breaks a rule.
fn play_seed(worker: &Worker<'_>, setup: &Setup, seed: u64, is_verbose: bool) -> Result<Played> {
    let steps = step::sequence(seed);
    let player = Player::new(worker, setup)?;
    let mut before = setup.first_state.clone();

    for (number, step) in steps.iter().enumerate() {
        let run = player.play(step, &before)?;
        let after = before.observe_after(worker, step)?;
        if is_verbose {
            println!("{step:?}");
            if let Some(run) = &run {
                println!(
                    "{:?} {:?}\n{}{}",
                    run.exit, run.faulted_operation, run.stdout, run.stderr
                );
            }
        }

        if let Some((rule, details)) = rules::judge(step, run.as_ref(), &before, &after) {
            return Ok(violation(rule, &details, &&steps[..=number], seed));
        }
        if let Some(details) = rules::judge_metadata(worker, step, run.as_ref(), &before, &after)? {
            let rule = Rule::RepairShowsLostMetadata;
            return Ok(violation(rule, &details, &&steps[..=number], seed));
        }
        before = after;
    }

    if !before.node_starts() {
        return Ok(Played::WithoutIncident);
    }
    let incident = Incident::of_seed(seed);
    Ok(match incident.play(worker, &setup.networks, is_verbose)? {
        Ending::Repaired(reason) => Played::Repaired(reason),
        Ending::Misled(details) => violation(
            Rule::AdviceLeadsToRepair,
            &details,
            &(steps, incident),
            seed,
        ),
    })
}

/// Prints that the `steps` of `seed` have broken a `rule`.
fn violation(rule: Rule, details: &str, steps: &impl Debug, seed: u64) -> Played {
    println!(
        "violation: {rule:?}: {details}\n  after {steps:?}\n  again: cargo xtask faults sequences \
         --seed {seed} --count 1 --verbose"
    );
    Played::Broke(rule)
}
