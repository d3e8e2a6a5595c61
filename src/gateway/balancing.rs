//! Balances group leadership across nodes. After restarts, one node may lead every group. The
//! gateway on the catalog's primary transfers one group at a time, until the nodes' counts differ
//! by at most one.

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

/// Balances leadership for as long as the gateway runs.
pub async fn run(topics: Arc<Topics>, status: StatusCell) {
    let mut looks = 0;
    loop {
        sleep(POLL_INTERVAL).await;
        if !status.leads(topics.catalog()) {
            looks = 0;
            continue;
        }
        let reports = topics.cluster.statuses().await;
        let Some((group, to)) = led(&reports).and_then(|led| next_move(&led)) else {
            looks = 0;
            continue;
        };
        // Wait for the imbalance to persist, so as not to interfere with a rolling restart.
        looks += 1;
        if looks < CHECKS_MIN {
            continue;
        }
        match topics.cluster.transfer(group, to).await {
            Ok(()) => {
                tracing::info!(%group, node = %to, "transferred leadership of a consensus group, to spread the primaries evenly over the \
                     nodes")
            }
            Err(error) => {
                tracing::debug!(%error, %group, "cannot transfer leadership of a consensus group, so the primaries stay unevenly spread \
                 over the nodes for now")
            }
        }
    }
}

/// Returns the groups that each voter leads, or `None` if a node is unreachable or a voter is not
/// ready.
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

/// Picks a group to move from the node that leads the most to the node that leads the fewest, if
/// their counts differ by two or more.
fn next_move(led: &BTreeMap<NodeId, Vec<Led>>) -> Option<(GroupId, NodeId)> {
    let (fewest, few) = led.iter().min_by_key(|(_, groups)| groups.len())?;
    let (_, most) = led.iter().max_by_key(|(_, groups)| groups.len())?;
    // Search from the end: the catalog comes first, and should stay where it is.
    let moved = most.iter().rev().find(|led| led.voters.contains(fewest))?;
    (most.len() >= few.len() + 2).then_some((moved.group, *fewest))
}

const POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The number of consecutive checks that must find an imbalance.
const CHECKS_MIN: u32 = 3;

#[cfg(test)]
mod tests {
    use chronon_core::types::{GroupId, NodeId};

    use super::{Led, next_move};

    /// Returns the next move if node `i + 1` leads `counts[i]` groups. All nodes except `learners`
    /// vote.
    fn moved(counts: &[u32], learners: &[u64]) -> Option<(u32, u64)> {
        let nodes = || (1..=counts.len() as u64).map(NodeId::new);
        let voters: Vec<NodeId> = nodes().filter(|node| !learners.contains(&node.get())).collect();
        let mut groups = (0..).map(|group| Led { group: GroupId::new(group), voters: voters.clone() });
        let led =
            nodes().zip(counts).map(|(node, count)| (node, groups.by_ref().take(*count as usize).collect()));
        next_move(&led.collect()).map(|(group, node)| (group.get(), node.get()))
    }

    #[test]
    fn a_node_that_leads_two_more_groups_than_another_transfers_its_last() {
        assert_eq!(moved(&[7, 0, 0], &[]), Some((6, 2)));
        assert_eq!(moved(&[2, 4, 1], &[]), Some((5, 3)));
        assert_eq!(moved(&[3, 2, 2], &[]), None);
        assert_eq!(moved(&[7], &[]), None);
        assert_eq!(moved(&[3, 0], &[2]), None);
    }
}
