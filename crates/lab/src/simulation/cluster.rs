//! Runs one cluster from its first event to its last. In each epoch, the nodes run one after the
//! other.

use std::path::Path;

use snapshot_format::Epoch;

use super::member::Member;
use super::oracle::{Expected, MIX, Oracle};
use super::plan::{Cluster, ClusterPlan};
use super::report::{Failure, Finding, Statistics};
use super::restoring::{self, RestorePlan};
use crate::node::{NodeConfig, ReferenceNode};
use crate::workload::{FIRST_EPOCH, Workload};

/// Runs a cluster in the directory `dir`.
///
/// After each boundary, `on_boundary` gets one entry per node: the digest of its sealed snapshot,
/// or `None` if the node had no checkpoint or snapshot of that boundary.
pub fn simulate(
    cluster: &Cluster,
    dir: &Path,
    on_boundary: impl FnMut(Epoch, &[Option<String>]),
) -> Result<Statistics, Failure> {
    let mut position = Position {
        node: 0,
        epoch: FIRST_EPOCH,
    };
    run(cluster, dir, on_boundary, &mut position).map_err(|finding| Failure {
        seed: cluster.seed,
        node: position.node,
        epoch: position.epoch,
        finding,
    })
}

/// The node and epoch that are being simulated, for the error message.
struct Position {
    node: usize,
    epoch: Epoch,
}

/// Runs the cluster, and keeps `position` up to date.
fn run(
    cluster: &Cluster,
    dir: &Path,
    mut on_boundary: impl FnMut(Epoch, &[Option<String>]),
    position: &mut Position,
) -> Result<Statistics, Finding> {
    let plan = ClusterPlan::new(cluster);
    let restore = if cluster.restore {
        RestorePlan::new(cluster.seed, plan.nodes.len(), plan.epoch_lengths.len())
    } else {
        None
    };
    let restore = restore.as_ref();
    let mut members = create_members(cluster, &plan, restore, dir, position)?;
    let mut workload = Workload::new(cluster.seed, MIX);
    let mut oracle = Oracle::empty(Some(plan.activation_epoch));
    let mut total = Statistics::default();
    total.add("seeds", 1);

    for (boundary, &length) in plan.epoch_lengths.iter().enumerate() {
        // The oracle, an in-memory model of the tables, gets the epoch's events first. The nodes
        // then read the events from it, and are checked against it.
        for _ in 0..length {
            oracle.follow(workload.next_event())?;
        }
        oracle.follow(workload.begin_epoch())?;
        let epoch = workload.epoch();
        position.epoch = epoch;

        for (node, member) in members.iter_mut().enumerate() {
            position.node = node;
            if restore.is_some_and(|restore| restore.is_down(node, boundary)) {
                continue;
            }
            let stats_before = member.injector.lock().stats.clone();
            member.run_epoch(boundary, &oracle)?;
            member.check_votes(&oracle, &stats_before)?;
        }

        let expected = &oracle.boundaries[boundary];
        let digests: Vec<_> = members
            .iter()
            .map(|member| verified_digest(member, expected))
            .collect();
        let verified_nodes = digests.iter().filter(|digest| digest.is_some()).count();
        total.add("boundaries compared", usize::from(verified_nodes >= 2));
        on_boundary(epoch, &digests);

        // From its restore on, the restored node must match the first node, which has no faults.
        if let Some(restore) = restore
            && boundary >= restore.restarts_at
        {
            position.node = restore.victim;
            if boundary == restore.restarts_at {
                restore.carry_out(&mut members[restore.victim], &oracle, cluster.mutation)?;
            }
            let rows = restoring::compare_aggregates(&members[0], &members[restore.victim], epoch)?;
            total.add("aggregate rows compared", rows);
        }
    }

    for (node, member) in members.iter_mut().enumerate() {
        position.node = node;
        member.run_final_checks(&oracle)?;
        total.add_all(&member.injector.lock().stats);
        total.add("artifacts compared", member.compared.len());
    }
    Ok(total)
}

/// Creates each node of the plan in a subdirectory of `dir`.
fn create_members(
    cluster: &Cluster,
    plan: &ClusterPlan,
    restore: Option<&RestorePlan>,
    dir: &Path,
    position: &mut Position,
) -> Result<Vec<Member>, Finding> {
    // Opening a node creates an empty database, which the members copy.
    let template = dir.join("new");
    drop(ReferenceNode::open(&template, NodeConfig::default())?);

    let mut members = Vec::new();
    for (node, mut node_plan) in plan.nodes.iter().cloned().enumerate() {
        position.node = node;
        node_plan.config.activation_epoch = Some(plan.activation_epoch);
        if let Some(restore) = restore
            && restore.victim == node
        {
            node_plan.shards.clone_from(&restore.shards);
            // The restore decides how far this node is behind.
            for epoch in &mut node_plan.epochs {
                epoch.lags = false;
            }
        }

        // A seed has independent streams of random numbers. The events use 0, and the plan uses 1.
        let rng = crate::random(cluster.seed, 2 + node as u64);
        let dir = dir.join(format!("node-{node}"));
        let member = Member::new(dir, &template, node_plan, rng, cluster.mutation)?;
        members.push(member);
    }
    Ok(members)
}

/// The digest of the expected sealed snapshot, if a checkpoint or snapshot of `member` matched it.
fn verified_digest(member: &Member, expected: &Expected) -> Option<String> {
    let was_compared = member
        .compared
        .iter()
        .any(|(name, _)| name.epoch == expected.epoch);
    if !was_compared {
        return None;
    }
    let [sealed, _counted] = &expected.snapshots;
    Some(sealed.encoded.digest.to_string())
}
