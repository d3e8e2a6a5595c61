//! Checks the leader balancer and the removal of a node against the actual state of the cluster.

use chronon_broker::api::{Refused, Request, Response};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::NodeId;

use super::super::tuning;
use super::findings::Findings;
use crate::config::BrokerSetup;
use crate::time::{SECOND, WorldTime};

/// The members and primaries of the brokers' groups.
pub(crate) struct Placement {
    /// The number of groups that each member of any group leads.
    pub led: SortedMap<NodeId, usize>,
    /// False if a node has lost its disk. The balancer then waits for an operator.
    pub is_whole: bool,
}

#[derive(Clone)]
pub(crate) struct Cluster {
    groups: usize,
    /// The time without a transfer that shows the balancer to be at rest, if the run waits for it.
    rest_ns: Option<u64>,
    /// The time of the last transfer or the end of the faults, and the transfers since that end.
    moved: Option<(WorldTime, usize)>,
    /// The number of members that must remain, if the operator removes a node.
    remaining: Option<usize>,
    is_removal_confirmed: bool,
}

impl Cluster {
    pub(super) fn new(setup: &BrokerSetup, machines: usize) -> Self {
        let remaining = setup.removes_one_of(machines).then(|| machines - 1);
        // The shipped balancer needs minutes, and a removed node may keep it from acting.
        let has_fixed_nodes =
            remaining.is_none() && setup.placement.is_none() && setup.node_changes.is_empty();
        let interval = tuning::balance(setup).filter(|_| has_fixed_nodes);
        let rest_ns = interval.map(|interval| 3 * interval.as_nanos() as u64 + SECOND);
        Self { groups: setup.groups.len(), rest_ns, moved: None, remaining, is_removal_confirmed: false }
    }

    pub(super) fn healed(&mut self, now: WorldTime) {
        self.moved = Some((now, 0));
    }

    /// A change of nodes that ends after the faults gives the balancer new work.
    pub(super) fn members_changed(&mut self, now: WorldTime) {
        self.moved = self.moved.map(|_| (now, 0));
    }

    pub(super) fn leader_moved(&mut self, now: WorldTime, findings: &mut Findings) {
        let Some((at, moves)) = &mut self.moved else { return };
        (*at, *moves) = (now, *moves + 1);
        let most = 2 * self.groups;
        findings.check("BalanceRests", *moves <= most, || {
            format!("expected at most {most} leadership transfers after the faults, but there were {moves}")
        });
    }

    pub(crate) fn answered(&mut self, request: &Request, result: &Result<Response, Refused>) {
        // An earlier call may have removed the node although it failed.
        let is_done = matches!(result, Ok(_) | Err(Refused::NotFound(_)));
        self.is_removal_confirmed |= matches!(request, Request::ChangeNodes(_)) && is_done;
    }

    pub(super) fn owed(
        &self,
        now: WorldTime,
        Placement { led, is_whole }: &Placement,
        findings: &mut Findings,
    ) {
        if let (Some(rest_ns), Some((moved_at, _)), true) = (self.rest_ns, self.moved, is_whole) {
            let fewest = led.values().min();
            let most = led.values().max();
            findings.check("BalanceRests", most <= fewest.map(|fewest| fewest + 1).as_ref(), || {
                format!(
                    "expected the nodes to lead equally many groups, give or take one, but they lead {led:?}"
                )
            });
            findings.check("BalanceRests", now.since(moved_at) >= rest_ns, || {
                format!("expected the balancer to come to rest, but it moved a group at {moved_at}")
            });
        }
        if self.rest_ns.is_some() && !is_whole {
            findings.waive("BalanceRests: a disk was lost");
        }
        if let Some(remaining) = self.remaining {
            findings.check("UsersServed", self.is_removal_confirmed, || {
                "expected the operator to remove a node, but the call keeps failing".to_owned()
            });
            findings.check("NodeLeaves", led.len() == remaining, || {
                format!(
                    "expected {remaining} nodes in the groups after a removal, but there are {}",
                    led.len()
                )
            });
        }
    }
}
