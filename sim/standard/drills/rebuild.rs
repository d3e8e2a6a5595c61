//! A group loses its majority in the middle of faults, and an operator rebuilds it (`RebuildKeeps`).

use std::collections::BTreeMap;

use chronon_broker::membership::{GroupRebuild, plan_rebuild};
use chronon_core::node::{
    AdminOp, AdminRequest, Digests, NodeFacts, NodeInput, PeerMessage, RepairRequest, Route,
};
use chronon_core::types::{EntryHeader, Epoch, GroupId, MembershipChange, NodeId, Op};
use chronon_db::placement::Members;

use super::cluster::{Cluster, RECOVERY_NS};
use crate::time::MILLISECOND;

/// A try is cheap, and its races are rare.
pub(super) fn run(seed: u64) -> Result<(), String> {
    (0..TRIES).try_for_each(|index| try_once(seed.wrapping_mul(TRIES).wrapping_add(index)))
}

fn try_once(seed: u64) -> Result<(), String> {
    let cluster = &mut Cluster::new(seed, &[3, 3, 4, 5]);
    cluster.write(RECOVERY_NS).ok_or("a new group to commit")?;
    let has_learner = cluster.init.voters.len() > 3 && seed % 2 == 1;
    let learner = has_learner.then(|| demote_a_voter(cluster)).transpose()?;
    let loss_percent = *cluster.draw.pick(&[0, 5, 20]);
    cluster.set_loss_percent(loss_percent);
    let mut acknowledged: Vec<EntryHeader> =
        (0..cluster.draw.between(1, 12)).filter_map(|_| write_under_a_fault(cluster)).collect();

    let mut survivors = Vec::from_iter(cluster.nodes().into_iter().filter(|node| Some(*node) != learner));
    let voters = survivors.clone();
    let size = survivors.len() as u64;
    let mut lost = Vec::new();
    for _ in 0..cluster.draw.between(size.div_ceil(2), size - 1) {
        lost.push(survivors.remove(cluster.draw.below(survivors.len() as u64) as usize));
    }
    if cluster.draw.coin() {
        acknowledged.extend(write_without(cluster, &survivors));
    }
    let placed = Members { epoch: last_epoch(cluster), voters, learners: Vec::from_iter(learner) };
    lost.iter().for_each(|node| cluster.world.destroy(*node));
    cluster.reconnect_all();
    let mut owed: Vec<EntryHeader> = survivors.iter().flat_map(|node| cluster.committed(*node)).collect();
    // Every majority of an even number of voters includes one of the other half.
    if 2 * lost.len() as u64 == size {
        owed.extend(acknowledged);
    }

    let is_placed = learner.is_none() || cluster.draw.coin();
    // Without a placement map, nobody knows the epochs that only the lost nodes have entered.
    let epoch = if is_placed { placed.epoch } else { last_epoch(cluster) };
    rebuild(cluster, &lost, is_placed.then_some(&placed))?;
    cluster.set_loss_percent(0);
    let restarted = cluster.any_node();
    cluster.restart(restarted);
    owed.push(cluster.write(RECOVERY_NS).ok_or("the rebuilt group to commit, but it does not")?);
    // The replicas compare their digests meanwhile.
    cluster.run_for(2500 * MILLISECOND);
    for &node in &survivors {
        let log = cluster.committed(node);
        if let Some(missing) = owed.iter().find(|header| !log.contains(header)) {
            return Err(format!("node {node} to keep the committed op {}, but it lacks it", missing.op()));
        }
        let membership = cluster.node(node).membership(cluster.init.group);
        if membership.is_none_or(|members| members.epoch <= epoch || !members.members().eq(survivors.clone()))
        {
            return Err(format!(
                "the survivors alone in an epoch after {epoch}, but node {node} has {membership:?}"
            ));
        }
    }
    Ok(())
}

/// Lets the others get ahead of the survivors, who still hear their heartbeats and digests.
fn write_without(cluster: &mut Cluster, survivors: &[NodeId]) -> Vec<EntryHeader> {
    cluster.reconnect_all();
    let mut acknowledged = Vec::new();
    for node in survivors {
        // Each one stops at another op.
        cluster.world.manual().isolated.insert((*node, cluster.init.group));
        for _ in 0..cluster.draw.between(1, 3) {
            acknowledged.extend(cluster.write(1500 * MILLISECOND));
            let pause_ms = *cluster.draw.pick(&[0, 1100]);
            cluster.run_for(pause_ms * MILLISECOND);
        }
    }
    cluster.world.manual().isolated.clear();
    acknowledged
}

fn last_epoch(cluster: &Cluster) -> Epoch {
    let memberships = cluster.running().filter_map(|node| node.membership(cluster.init.group));
    memberships.map(|membership| membership.epoch).max().unwrap_or_default()
}

/// Turns a voter into a learner. That one can get ahead of all survivors, and must neither halt nor mislead them.
fn demote_a_voter(cluster: &mut Cluster) -> Result<NodeId, String> {
    let node = cluster.any_node();
    let group = cluster.init.group;
    for _ in 0..ROUNDS_MAX {
        if cluster
            .running()
            .all(|other| other.membership(group).is_some_and(|known| known.learners.contains(&node)))
        {
            return Ok(node);
        }
        let is_voter = cluster
            .running()
            .filter_map(|other| other.membership(group))
            .all(|known| known.voters.contains(&node));
        let change = if is_voter {
            MembershipChange::Remove { node }
        } else {
            MembershipChange::AddLearner { node, address: String::new() }
        };
        order(cluster, change);
        cluster.run_for(100 * MILLISECOND);
    }
    Err(format!("node {node} to become a learner"))
}

fn order(cluster: &mut Cluster, change: MembershipChange) {
    let order = AdminRequest { group: cluster.init.group, deed: AdminOp::Change(change) };
    cluster.send_to_all(&NodeInput::Order { route: Route(0), order });
}

fn write_under_a_fault(cluster: &mut Cluster) -> Option<EntryHeader> {
    let node = cluster.any_node();
    match cluster.draw.below(6) {
        0 => cluster.restart(node),
        1 | 2 => cluster.set_cut_off(node, !cluster.is_cut_off(node)),
        3 => {
            // This learner never runs. Its entry ends an epoch.
            let learner = NodeId::new(cluster.draw.between(10, 13));
            order(cluster, MembershipChange::AddLearner { node: learner, address: String::new() });
        }
        _ => {}
    }
    let timeout_ms = *cluster.draw.pick(&[4, 8, 12, 300, 1500]);
    cluster.write(timeout_ms * MILLISECOND)
}

/// Acts as `chronon cluster rebuild`. In the first rounds, survivors restart.
fn rebuild(cluster: &mut Cluster, lost: &[NodeId], placed: Option<&Members>) -> Result<(), String> {
    let mut refusal = None;
    for round in 0..ROUNDS_MAX {
        if round < 20 && cluster.draw.below(6) == 0 {
            let node = cluster.any_node();
            cluster.restart(node);
        }
        let Some(plan) = plan(cluster, cluster.init.group, lost, placed)? else {
            cluster.run_for(100 * MILLISECOND);
            return Ok(());
        };
        refusal = plan.voters.iter().find_map(|voter| cluster.repair(*voter, &plan.request).err());
        let pause_ms = *cluster.draw.pick(&[10, 30, 200]);
        compare_digests_for(cluster, pause_ms * MILLISECOND);
    }
    Err(format!("the rebuild to end, but it does not; the last refusal is {refusal:?}"))
}

/// Lets the survivors compare their digests so often that a comparison meets every stage of the rebuild.
fn compare_digests_for(cluster: &mut Cluster, span_ns: u64) {
    let question =
        PeerMessage::Digests(Digests { group: cluster.init.group, asks: true, checkpoints: Vec::new() });
    let nodes = cluster.nodes();
    for _ in 0..span_ns / COMPARE_EVERY_NS {
        for (&from, &to) in nodes.iter().zip(&nodes[1..]) {
            cluster.step(to, NodeInput::Message { from, message: question.clone() });
        }
        cluster.run_for(COMPARE_EVERY_NS);
    }
}

pub(super) fn plan(
    cluster: &mut Cluster,
    group: GroupId,
    lost: &[NodeId],
    placed: Option<&Members>,
) -> Result<Option<GroupRebuild>, String> {
    let facts =
        cluster.nodes().into_iter().map(|node| Ok((node, cluster.repair(node, &RepairRequest::Inspect)?)));
    let mut facts: BTreeMap<_, _> = facts.collect::<Result<_, String>>()?;
    let judged = |facts: &BTreeMap<NodeId, NodeFacts>| {
        let plan =
            plan_rebuild(group, lost, facts, placed).map_err(|error| format!("a plan, but {error}"))?;
        plan.iter().try_for_each(|plan| check_survivor(group, plan, facts)).map(|()| plan)
    };
    let Some(plan) = judged(&facts)? else { return Ok(None) };
    // It must fall on any other survivor that had begun.
    for rival in plan.voters.iter().filter(|voter| **voter != plan.survivor && !plan.log.is_rebuilding) {
        let mut changed = facts.clone();
        let logs = changed.get_mut(rival).into_iter().flat_map(|facts| &mut facts.replicas);
        logs.filter(|log| log.membership == plan.log.membership).for_each(|log| log.is_rebuilding = true);
        judged(&changed)?;
    }
    // The choice must also hold if that survivor had only headers, as a new primary may.
    let logs = facts.get_mut(&plan.survivor).into_iter().flat_map(|facts| &mut facts.replicas);
    logs.for_each(|log| log.held_to = Op::GENESIS);
    judged(&facts)?;
    Ok(Some(plan))
}

/// Judges the choice itself, because a wrong one loses a commit only in a rare race.
fn check_survivor(
    group: GroupId,
    plan: &GroupRebuild,
    facts: &BTreeMap<NodeId, NodeFacts>,
) -> Result<(), String> {
    let GroupRebuild { survivor, log: chosen, .. } = plan;
    for (node, facts) in facts.iter().filter(|(node, _)| plan.voters.contains(node) && !chosen.is_rebuilding)
    {
        let Some(log) = facts.replicas.iter().find(|log| log.group == group) else { continue };
        if log.is_rebuilding {
            return Err(format!("node {node} to stay the survivor, but the plan has node {survivor}"));
        }
        if log.membership.epoch == chosen.membership.epoch && log.commit.min(log.held_to) > chosen.held_to {
            return Err(format!(
                "the survivor to hold the commits of node {node}, {log:?}, but it has {chosen:?}"
            ));
        }
    }
    Ok(())
}

/// Less than a message takes.
const COMPARE_EVERY_NS: u64 = 2 * MILLISECOND;
const TRIES: u64 = 20;
const ROUNDS_MAX: usize = 400;
