//! The operator who turns placement on, and then adds, drains and removes nodes, one call at a time.

use std::collections::VecDeque;

use chronon_broker::api::{ChangePlacement, Refused, Response};
use chronon_core::types::{Nanos, NodeId};
use chronon_db::placement::Change;

use super::super::history::is_definite;
use super::super::names;
use super::calls::{Caller, Turn};
use crate::config::{PlacementSetup, PlacementStep};
use crate::time::{MILLISECOND, WorldTime};

#[derive(Clone, Default)]
pub(super) struct Placer {
    /// The changes that have had no definite answer, each with the time of its next call.
    changes: VecDeque<(WorldTime, Change)>,
    is_waiting: bool,
    has_turned_on: bool,
    /// The time at which the other users start.
    pub users_at: WorldTime,
}

impl Placer {
    pub(super) fn new(setup: &PlacementSetup, founders: &[NodeId]) -> Self {
        let zone = |node| names::zone(setup, node);
        let configure = |replicas, nodes: &[NodeId]| Change::Configure {
            replicas: Some(replicas),
            replicas_per_node: Some(setup.replicas_per_node),
            replace_after: Some(Nanos::from_nanos(setup.replace_after_ns)),
            move_rate: Some(setup.move_rate),
            zones: nodes.iter().map(|node| (*node, zone(*node))).collect(),
        };
        let mut changes = VecDeque::from([(setup.at, configure(setup.replicas, founders))]);
        for &(at, step) in &setup.steps {
            let change = match step {
                PlacementStep::Add(node) => {
                    Change::Add { node, address: names::address(node), zone: Some(zone(node)) }
                }
                PlacementStep::Enrol(node) => {
                    let replaces = setup.replaced_by(node);
                    let address = names::address(replaces.unwrap_or(node));
                    Change::Enrol { node, address, zone: Some(zone(node)), replaces }
                }
                PlacementStep::Readdress(node) => {
                    Change::Readdress { node, address: names::later_address(node) }
                }
                PlacementStep::Drain(node) => Change::Drain(node),
                PlacementStep::Resume(node) => Change::Resume(node),
                PlacementStep::Decommission(node) => Change::Decommission(node),
                PlacementStep::Replicas(replicas) => configure(replicas, &[]),
                PlacementStep::Destroy(_) => continue,
            };
            changes.push_back((at, change));
        }
        Self { changes, users_at: setup.users_at, ..Self::default() }
    }

    pub(super) fn pending(&self) -> Option<&Change> {
        self.changes.front().map(|(_, change)| change)
    }

    /// Returns true while it is undecided whether nodes join the groups or the map.
    pub(super) fn is_turning_on(&self) -> bool {
        !self.has_turned_on && !self.changes.is_empty()
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if let Some((_, change)) = self.changes.front().filter(|(at, _)| *at <= turn.now && !self.is_waiting)
        {
            self.is_waiting = true;
            turn.call(Caller::Placer, ChangePlacement { change: change.clone() });
        }
    }

    /// A change may be impossible at its time, because other nodes are dead. The operator then skips it.
    pub(super) fn ended(&mut self, result: &Result<Response, Refused>, turn: &mut Turn<'_>) {
        self.is_waiting = false;
        self.has_turned_on |= result.is_ok();
        if self.has_turned_on && is_definite(result) {
            self.changes.pop_front();
            self.tick(turn);
        } else if let Some((at, _)) = self.changes.front_mut() {
            *at = turn.in_about(200 * MILLISECOND);
        }
    }
}
