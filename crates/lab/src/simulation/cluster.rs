//! Runs one cluster from its first event to its last. In each epoch, the nodes run one after the
//! other.

use std::path::Path;

use snapshot_format::Epoch;
use tokio::runtime;

use super::member::Member;
use super::oracle::{MIX, Oracle};
use super::plan::{Cluster, ClusterPlan};
use super::report::{Failure, Finding, Statistics};
use super::restoring::{self, RestorePlan};
use crate::node::{NodeConfig, ReferenceNode};
use crate::workload::{FIRST_EPOCH, Workload};

/// Runs a cluster in the directory `dir`, and calls `on_boundary` after each boundary, with the
/// digest of each node's sealed snapshot if the node had an artifact for that boundary.
pub fn simulate(
    cluster: &Cluster,
    dir: &Path,
    on_boundary: impl FnMut(Epoch, &[Option<String>]),
) -> Result<Statistics, Failure> {
    let mut position = (0, FIRST_EPOCH);
    run(cluster, dir, on_boundary, &mut position).map_err(|finding| Failure {
        seed: cluster.seed,
        node: position.0,
        epoch: position.1,
        finding,
    })
}

/// Runs the cluster. The last argument tracks the current node and epoch, for the error message.
fn run(
    cluster: &Cluster,
    dir: &Path,
    mut on_boundary: impl FnMut(Epoch, &[Option<String>]),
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
        // The events take stream 0 of the random numbers, and the plan stream 1.
        let rng = crate::random(seed, 2 + number as u64);
        let dir = dir.join(format!("node-{number}"));
        members.push(Member::new(dir, &blank, node, rng, &runtime, mutation)?);
    }
    let mut workload = Workload::new(seed, MIX);
    let mut oracle = Oracle::empty(Some(plan.activation_epoch));
    let mut total = Statistics::default();
    total.add("seeds", 1);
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
        let digest = |member: &Member<'_>| {
            let was_compared = member.compared.iter().any(|(name, _)| name.epoch == epoch);
            was_compared.then(|| {
                oracle.boundaries[number].snapshots[0]
                    .encoded
                    .digest
                    .to_string()
            })
        };
        let digests: Vec<_> = members.iter().map(digest).collect();
        let is_compared = digests.iter().flatten().count() >= 2;
        total.add("boundaries compared", is_compared.into());
        on_boundary(epoch, &digests);
        if let Some(plan) = restore.as_ref().filter(|plan| plan.starts <= number)
            && let [first, others @ ..] = members.as_mut_slice()
            && let Some(victim) = others.get_mut(plan.victim - 1)
        {
            *current_node = plan.victim;
            if plan.starts == number {
                plan.carry_out(victim, &oracle, mutation)?;
            }
            let rows = restoring::compare(first, victim, epoch)?;
            total.add("aggregate rows compared", rows);
        }
    }
    for (node, member) in members.iter_mut().enumerate() {
        *current_node = node;
        member.end(&oracle)?;
        total.add_all(&member.injector.lock().stats);
        total.add("artifacts compared", member.compared.len());
    }
    Ok(total)
}
