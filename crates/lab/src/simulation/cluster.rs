//! Runs one cluster from its first event to its last. In each epoch, the nodes run one after the other.

use std::path::Path;

use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;
use snapshot_format::Epoch;
use tokio::runtime;

use super::member::Member;
use super::oracle::{MIX, Oracle};
use super::plan::{Cluster, ClusterPlan};
use super::report::{BoundaryReport, Failure, Finding, Statistics};
use super::restoring::{self, RestorePlan};
use crate::node::{NodeConfig, ReferenceNode};
use crate::workload::{FIRST_EPOCH, Workload};

/// Runs a cluster in the directory `dir`, and calls `on_boundary` after each boundary.
pub fn simulate(
    cluster: &Cluster,
    dir: &Path,
    on_boundary: impl FnMut(&BoundaryReport),
) -> Result<Statistics, Box<Failure>> {
    let mut position = (0, FIRST_EPOCH);
    run(cluster, dir, on_boundary, &mut position)
        .map_err(|finding| Failure::new(cluster.seed, position, finding))
}

/// Runs the cluster. The last argument tracks the current node and epoch, for the error message.
fn run(
    cluster: &Cluster,
    dir: &Path,
    mut on_boundary: impl FnMut(&BoundaryReport),
    (current_node, current_epoch): &mut (usize, Epoch),
) -> Result<Statistics, Finding> {
    let (seed, mutation) = (cluster.seed, cluster.mutation);
    let runtime = runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    let plan = ClusterPlan::new(cluster);
    let restore = RestorePlan::new(seed, plan.nodes.len(), plan.epochs.len());
    let restore = restore.filter(|_| cluster.restore);
    let blank = dir.join("new");
    drop(ReferenceNode::open(&blank, NodeConfig::default())?);
    let mut members = Vec::new();
    for (number, mut node) in plan.nodes.into_iter().enumerate() {
        *current_node = number;
        node.config.activation_epoch = Some(plan.activation_epoch);
        if let Some(plan) = restore.as_ref().filter(|plan| plan.victim == number) {
            node.shards.clone_from(&plan.shards);
            // The restore decides how far this node is behind.
            node.epochs.iter_mut().for_each(|epoch| epoch.lags = false);
        }
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        // The events take stream 0 of the random numbers, and the plan stream 1.
        rng.set_stream(2 + number as u64);
        let dir = dir.join(format!("node-{number}"));
        members.push(Member::new(dir, &blank, node, rng, &runtime, mutation)?);
    }
    let mut workload = Workload::new(seed, MIX);
    let mut oracle = Oracle::empty(Some(plan.activation_epoch));
    let mut total = Statistics {
        seeds: 1,
        ..Statistics::default()
    };
    for (number, &length) in plan.epochs.iter().enumerate() {
        for _ in 0..length {
            oracle.follow(workload.next_event())?;
        }
        oracle.follow(workload.begin_epoch())?;
        let epoch = workload.epoch();
        *current_epoch = epoch;
        for (node, member) in members.iter_mut().enumerate() {
            *current_node = node;
            let plan = restore.as_ref();
            if !plan.is_some_and(|plan| plan.is_down(node, number)) {
                let before = member.injector.lock().stats.clone();
                member.run_epoch(number, &oracle)?;
                member.check_votes(&oracle, &before)?;
            }
        }
        let report = report(&oracle, &members);
        let compared = report.digests.iter().flatten();
        total.boundaries_compared += u64::from(compared.count() >= 2);
        on_boundary(&report);
        if let Some(plan) = restore.as_ref().filter(|plan| plan.starts <= number)
            && let [first, others @ ..] = members.as_mut_slice()
            && let Some(victim) = others.get_mut(plan.victim - 1)
        {
            *current_node = plan.victim;
            if plan.starts == number {
                plan.carry_out(victim, &oracle, mutation)?;
            }
            total.aggregate_rows_compared += restoring::compare(first, victim, epoch)?;
        }
    }
    for (node, member) in members.iter_mut().enumerate() {
        *current_node = node;
        member.end(&oracle)?;
        total += &member.injector.lock().stats;
        total.artifacts_compared += member.compared.len() as u64;
    }
    Ok(total)
}

/// Reports what each node had at the last boundary.
fn report(oracle: &Oracle, members: &[Member<'_>]) -> BoundaryReport {
    let last = oracle.boundaries.last();
    let epoch = last.map_or(FIRST_EPOCH, |boundary| boundary.epoch);
    let digests = members.iter().map(|member| {
        let was_compared = member.compared.iter().any(|(name, _)| name.epoch == epoch);
        let compared = last.filter(|_| was_compared);
        compared.map(|boundary| boundary.snapshots[0].encoded.digest.to_string())
    });
    BoundaryReport {
        epoch,
        digests: digests.collect(),
    }
}
