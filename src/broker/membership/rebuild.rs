//! Plans the rebuild of a consensus group that has lost its majority for good.

use std::collections::BTreeMap;

use chronon_core::node::{NodeFacts, RepairRequest, ReplicaFacts};
use chronon_core::types::{Epoch, GroupId, NodeId, Op};
use chronon_db::placement::Members;

use super::PlanError;

/// The way in which one group goes on.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupRebuild {
    pub survivor: NodeId,
    /// The survivor's log. Whatever the group has committed after its end is lost.
    pub log: ReplicaFacts,
    /// The nodes that must get the request, in this order. The survivor is last.
    pub voters: Vec<NodeId>,
    pub request: RepairRequest,
}

/// Returns `None` if the group needs no rebuild. `facts` has the nodes that answer, and `placed` the group's members
/// in the placement map. Plan and send again until this returns `None`.
///
/// # Errors
/// A voter that is not lost does not answer, or none has a log.
pub fn plan_rebuild(
    group: GroupId,
    lost: &[NodeId],
    facts: &BTreeMap<NodeId, NodeFacts>,
    placed: Option<&Members>,
) -> Result<Option<GroupRebuild>, PlanError> {
    let replica_of =
        |node: &NodeId| Some((*node, facts.get(node)?.replicas.iter().find(|log| log.group == group)?));
    let lacks_majority =
        |voters: &[NodeId]| 2 * voters.iter().filter(|voter| lost.contains(voter)).count() >= voters.len();
    let is_stuck = |log: &ReplicaFacts| {
        lacks_majority(&log.membership.voters)
            || log.next_membership.iter().any(|next| lacks_majority(&next.voters))
    };
    // The order of an election, so the newest log has every commit that another survivor has.
    let candidates =
        facts.keys().filter_map(replica_of).filter(|(node, log)| log.membership.voters.contains(node));
    // A survivor that has begun stays the choice, even if another has caught up. Two would each commit alone.
    let newest = candidates
        .clone()
        .max_by_key(|(node, log)| (log.is_rebuilding, log.membership.epoch, log.log_view, log.head, *node));
    let newest = newest.ok_or(PlanError::NoLog(group))?;
    let (survivor, log) = fullest(newest, candidates);

    let epoch = log.membership.epoch;
    let others = log.membership.voters.iter().filter(|voter| !lost.contains(voter) && **voter != survivor);
    // The map or a learner may know epochs that the survivor has missed. The new epoch must come after those.
    let held =
        facts.keys().filter_map(replica_of).map(|(_, log)| (log.membership.epoch, &log.membership.voters));
    let known = held.chain(placed.map(|members| (members.epoch, &members.voters)));
    let last_stuck = known.filter(|(_, voters)| lacks_majority(voters)).map(|(epoch, _)| epoch).max();
    let stuck_epoch: Option<Epoch> = match last_stuck {
        Some(stuck) if stuck >= epoch => Some(stuck),
        _ if is_stuck(log) => Some(epoch),
        _ if log.membership.voters.iter().any(|voter| lost.contains(voter)) => None,
        // Another survivor may have restarted before it entered the new epoch.
        _ => {
            let behind = others.clone().filter_map(replica_of).filter(|(_, other)| is_stuck(other));
            behind.map(|(_, other)| other.membership.epoch).filter(|other| *other < epoch).max()
        }
    };
    let Some(epoch) = stuck_epoch else { return Ok(None) };
    if let Some(&node) = others.clone().find(|voter| !facts.contains_key(voter)) {
        return Err(PlanError::SilentVoter { node, group });
    }
    let voters = others.filter_map(replica_of).map(|(node, _)| node).chain([survivor]).collect();
    let request = RepairRequest::Rebuild { group, survivor, lost: lost.to_vec(), epoch };
    Ok(Some(GroupRebuild { survivor, log: log.clone(), voters, request }))
}

/// Returns the survivor with the most payloads of the newest log. One that goes on alone drops the entries from its
/// first missing payload on, and another survivor may have committed those.
fn fullest<'a>(
    newest: (NodeId, &'a ReplicaFacts),
    candidates: impl Iterator<Item = (NodeId, &'a ReplicaFacts)>,
) -> (NodeId, &'a ReplicaFacts) {
    let (_, wanted) = newest;
    if wanted.is_rebuilding {
        return newest;
    }
    let held_of_wanted = |log: &ReplicaFacts| shared_to(log, wanted).min(log.held_to);
    let peers = candidates.filter(|(_, log)| log.membership.epoch == wanted.membership.epoch);
    let fuller = peers.filter(|(_, log)| held_of_wanted(log) > wanted.held_to);
    fuller.max_by_key(|(node, log)| (held_of_wanted(log), *node)).unwrap_or(newest)
}

/// Returns an op up to which `log` agrees with the newest one. Two logs agree up to any entry of the same view and op.
fn shared_to(log: &ReplicaFacts, newest: &ReplicaFacts) -> Op {
    let shared_ends = log.view_ends.iter().filter_map(|(view, end)| {
        let (_, other_end) = newest.view_ends.iter().find(|(other, _)| other == view)?;
        Some(*end.min(other_end))
    });
    shared_ends.fold(log.commit.min(newest.head), Op::max)
}
