//! Plans the rebuild of a consensus group that has lost its majority for good.

use std::collections::BTreeMap;

use chronon_core::node::internal::{NodeFacts, RepairRequest, ReplicaFacts};
use chronon_core::placement::Members;
use chronon_core::types::{Epoch, GroupId, NodeId};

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
    // The order of an election, so the chosen log has every commit that another survivor has.
    let candidates =
        facts.keys().filter_map(replica_of).filter(|(node, log)| log.membership.voters.contains(node));
    // A survivor that has begun stays the choice, even if another has caught up. Two would each commit alone.
    let best = candidates
        .max_by_key(|(node, log)| (log.is_rebuilding, log.membership.epoch, log.log_view, log.head, *node));
    let (survivor, log) = best.ok_or(PlanError::NoLog(group))?;

    let epoch = log.membership.epoch;
    let others = log.membership.voters.iter().filter(|voter| !lost.contains(voter) && **voter != survivor);
    let stuck_epoch: Option<Epoch> = match placed {
        Some(members) if members.epoch >= epoch && lacks_majority(&members.voters) => Some(members.epoch),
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
