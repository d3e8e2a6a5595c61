//! Who leads what: after restarts one node may lead every group, and the others none. The gateway beside the catalog's leader has groups
//! handed over, one at a time, until nobody leads two more than another.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronon_core::types::{GroupId, NodeId};
use tokio::time::sleep;

use super::topics::Topics;
use chronon_server::status_cell::StatusCell;
use chronon_wire::status::{GroupReport, StatusReport};

/// A group that a node leads.
struct Led {
    group: GroupId,
    voters: Vec<NodeId>,
}

/// Sees to it, as long as the gateway runs.
pub async fn run(topics: Arc<Topics>, status: StatusCell) {
    let mut looks = 0;
    loop {
        sleep(LOOK_EACH).await;
        if !status.leads(topics.catalog()) {
            looks = 0;
            continue;
        }
        let reports = topics.cluster.statuses().await;
        let Some((group, to)) = led(&reports).and_then(|led| next_move(&led)) else {
            looks = 0;
            continue;
        };
        // A cluster that is being restarted, node after node, is left alone meanwhile.
        looks += 1;
        if looks < LOOKS_ALIKE {
            continue;
        }
        match topics.cluster.transfer(group, to).await {
            Ok(()) => tracing::info!(%group, node = %to, "a group is led by the node that led the fewest"),
            Err(error) => tracing::debug!(%error, %group, "a group stays with the node that leads the most"),
        }
    }
}

/// The groups that each voter leads, with who else could; nothing while one is away.
fn led(reports: &BTreeMap<NodeId, Option<StatusReport>>) -> Option<BTreeMap<NodeId, Vec<Led>>> {
    let mut all = BTreeMap::new();
    for (node, report) in reports {
        let report = report.as_ref()?;
        let is_voter =
            |group: &GroupReport| ["primary", "backup", "view-change"].contains(&group.role.as_str());
        if !report.groups.iter().any(is_voter) {
            continue;
        }
        if !report.ready {
            return None;
        }
        let led = report.groups.iter().filter(|group| group.role == "primary").map(|group| {
            let voters = group.members.iter().filter(|member| member.votes);
            Led {
                group: GroupId::new(group.group),
                voters: voters.map(|voter| NodeId::new(voter.node)).collect(),
            }
        });
        all.insert(*node, led.collect());
    }
    Some(all)
}

/// A group of the node that leads the most, and the node that leads the fewest, if these are two fewer at least.
fn next_move(led: &BTreeMap<NodeId, Vec<Led>>) -> Option<(GroupId, NodeId)> {
    let (fewest, few) = led.iter().min_by_key(|(_, groups)| groups.len())?;
    let (_, most) = led.iter().max_by_key(|(_, groups)| groups.len())?;
    // The catalog is the first, and stays where it is if it can.
    let moved = most.iter().rev().find(|led| led.voters.contains(fewest))?;
    (most.len() >= few.len() + 2).then_some((moved.group, *fewest))
}

const LOOK_EACH: Duration = Duration::from_secs(10);
/// It has to be so at as many looks, one after the other.
const LOOKS_ALIKE: u32 = 3;

#[cfg(test)]
mod tests {
    use chronon_core::types::{GroupId, NodeId};

    use super::{Led, next_move};

    /// The next move where nodes 1, 2 and so on lead so many groups each, of which all are voters but those named.
    fn moved(counts: &[u32], learners: &[u64]) -> Option<(u32, u64)> {
        let nodes = || (1..=counts.len() as u64).map(NodeId::new);
        let voters: Vec<NodeId> = nodes().filter(|node| !learners.contains(&node.get())).collect();
        let mut groups = (0..).map(|group| Led { group: GroupId::new(group), voters: voters.clone() });
        let led =
            nodes().zip(counts).map(|(node, count)| (node, groups.by_ref().take(*count as usize).collect()));
        next_move(&led.collect()).map(|(group, node)| (group.get(), node.get()))
    }

    #[test]
    fn who_leads_two_more_than_another_hands_its_last_group_over() {
        assert_eq!(moved(&[7, 0, 0], &[]), Some((6, 2)));
        assert_eq!(moved(&[2, 4, 1], &[]), Some((5, 3)));
        assert_eq!(moved(&[3, 2, 2], &[]), None);
        assert_eq!(moved(&[7], &[]), None);
        assert_eq!(moved(&[3, 0], &[2]), None);
    }
}
