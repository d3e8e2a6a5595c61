//! Balances group leadership across nodes. After restarts, one node may lead every group. The broker
//! on the catalog's primary transfers one group at a time, until the nodes' counts differ by at most
//! one. Under placement, the placement controller does this instead.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Role;
use chronon_core::types::{GroupId, NodeId};
use chronon_status::{GroupReport, StatusReport};

use crate::cluster;
use crate::report::Report;
use crate::task::{Context, Next, Step};

/// A group that a node leads.
struct Led {
    group: GroupId,
    voters: Vec<NodeId>,
}

/// Balances leadership for as long as the broker runs.
pub(super) fn run(cx: &mut Context<'_>) -> Step<()> {
    cx.repeat(0, |cx, imbalanced_checks| {
        cx.sleep(cx.config().timeouts.balance)?;
        let is_in_charge = cx.leads(cx.placement().catalog)? && !cx.once(|shared| shared.is_placed())?;
        let next = if is_in_charge { led(&*cx.statuses()?).and_then(|led| next_move(&led)) } else { None };
        // Wait for the imbalance to persist, so as not to interfere with a rolling restart.
        *imbalanced_checks = if next.is_some() { *imbalanced_checks + 1 } else { 0 };
        if let Some((group, to)) = next.filter(|_| *imbalanced_checks >= CHECKS_MIN) {
            cx.attempt("transfer leadership to spread the primaries", |cx| {
                cluster::transfer(cx, group, to)?;
                cx.report(Report::LeaderMoved { group, to })
            })?;
        }
        Ok(Next::Again)
    })?;
    Ok(())
}

/// Returns the groups that each voter leads, or `None` if a node is unreachable or a voter is not
/// ready.
fn led(reports: &SortedMap<NodeId, Option<StatusReport>>) -> Option<SortedMap<NodeId, Vec<Led>>> {
    let mut all = SortedMap::new();
    for (node, report) in reports {
        let report = report.as_ref()?;
        let is_voter = |group: &GroupReport| {
            group.is(Role::Primary) || group.is(Role::Backup) || group.is(Role::ViewChange)
        };
        if !report.groups.iter().any(is_voter) {
            continue;
        }
        if !report.ready {
            return None;
        }
        let led = report.groups.iter().filter(|group| group.is(Role::Primary)).map(|group| {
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
fn next_move(led: &SortedMap<NodeId, Vec<Led>>) -> Option<(GroupId, NodeId)> {
    let (fewest, few) = led.iter().min_by_key(|(_, groups)| groups.len())?;
    let (_, most) = led.iter().max_by_key(|(_, groups)| groups.len())?;
    // Search from the end: the catalog comes first, and should stay where it is.
    let moved = most.iter().rev().find(|led| led.voters.contains(fewest))?;
    (most.len() >= few.len() + 2).then_some((moved.group, *fewest))
}

/// The number of consecutive checks that must find an imbalance.
const CHECKS_MIN: u32 = 3;

#[cfg(test)]
mod tests {
    use chronon_core::types::{GroupId, NodeId};

    use super::{Led, next_move};
    use crate::units::{u64_of, usize_of};

    /// Returns the next move if node `i + 1` leads `counts[i]` groups. All nodes except `learners`
    /// vote.
    fn moved(counts: &[u32], learners: &[u64]) -> Option<(u32, u64)> {
        let nodes = || (1..=u64_of(counts.len())).map(NodeId::new);
        let voters: Vec<NodeId> = nodes().filter(|node| !learners.contains(&node.get())).collect();
        let mut groups = (0..).map(|group| Led { group: GroupId::new(group), voters: voters.clone() });
        let led =
            nodes().zip(counts).map(|(node, count)| (node, groups.by_ref().take(usize_of(*count)).collect()));
        next_move(&led.collect()).map(|(group, node)| (group.get(), node.get()))
    }

    #[test]
    fn a_node_that_leads_two_more_groups_than_another_transfers_its_last() {
        assert_eq!(moved(&[7, 0, 0], &[]), Some((6, 2)));
        assert_eq!(moved(&[2, 4, 1], &[]), Some((5, 3)));
        assert_eq!(moved(&[3, 1, 2], &[]), Some((2, 2)));
        assert_eq!(moved(&[3, 2, 2], &[]), None);
        assert_eq!(moved(&[7], &[]), None);
        assert_eq!(moved(&[3, 0], &[2]), None);
    }
}
