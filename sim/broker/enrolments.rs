//! The oracle for nodes that enrol, take the place of others and change their addresses.

use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::NodeId;
use chronon_db::placement::{Map, NodeState};

use super::history::Findings;
use super::names;
use crate::config::{PlacementSetup, PlacementStep};

#[derive(Clone)]
pub(super) struct Enrolments {
    setup: PlacementSetup,
    /// The nodes that have left the map.
    departed: SortedSet<NodeId>,
}

impl Enrolments {
    pub(super) fn new(setup: &PlacementSetup) -> Self {
        Self { setup: setup.clone(), departed: SortedSet::new() }
    }

    /// Checks the map after an entry of the catalog.
    pub(super) fn mapped(&mut self, last: &Map, next: &Map, findings: &mut Findings) {
        self.departed.extend(last.nodes.keys().filter(|node| !next.nodes.contains_key(node)).copied());
        // Turning placement on enters the founders.
        let Some((before, after)) = last.settings.zip(next.settings) else { return };
        for &node in next.nodes.keys().filter(|node| !last.nodes.contains_key(node)) {
            if !self.has_step(PlacementStep::Enrol(node)) || self.has_step(PlacementStep::Add(node)) {
                continue;
            }
            findings.check(INVARIANT, !self.departed.contains(&node), || {
                format!("expected the id of node {node} to stay unused after it had left, but it was enrolled again")
            });
            // Another command of the same entry may have changed the rest.
            if next.version != last.version + 1 {
                continue;
            }
            let former = self.setup.replaced_by(node);
            let state = former.and_then(|former| next.nodes.get(&former)).map(|entry| entry.state);
            findings.check(INVARIANT, state.is_none_or(|state| state == NodeState::Leaving), || {
                format!("expected node {node} to make node {former:?} leave, but that is {state:?}")
            });
            let expected = match (former, before.replicas, last.active_nodes().count()) {
                (None, 1, 1) => 2,
                (None, 2, 2) => 3,
                (_, replicas, _) => replicas,
            };
            findings.check(INVARIANT, after.replicas == expected, || {
                format!(
                    "expected {expected} replicas once node {node} had enrolled, but there are {}",
                    after.replicas
                )
            });
        }
    }

    /// Checks the map after the operator's last step.
    pub(super) fn owed(&self, map: &Map, findings: &mut Findings) {
        let mut enrolled = SortedSet::new();
        for (_, step) in self.setup.steps.iter().rev() {
            match *step {
                // A node with a higher id may have left first.
                PlacementStep::Enrol(node) => {
                    enrolled.insert(node);
                    let is_excused = self.departed.iter().any(|departed| *departed >= node);
                    let is_possible =
                        self.setup.replaced_by(node).is_none_or(|former| self.departed.contains(&former));
                    findings.check(
                        INVARIANT,
                        map.nodes.contains_key(&node) || is_excused || !is_possible,
                        || format!("expected node {node} in the map, but it was never enrolled"),
                    );
                }
                PlacementStep::Readdress(node)
                    if !enrolled.contains(&node) && !self.has_step(PlacementStep::Add(node)) =>
                {
                    let address = map.nodes.get(&node).map(|entry| &entry.address);
                    findings.check(
                        INVARIANT,
                        address.is_none_or(|address| *address == names::later_address(node)),
                        || format!("expected node {node} at its new address, but it has {address:?}"),
                    );
                }
                _ => {}
            }
        }
    }

    fn has_step(&self, step: PlacementStep) -> bool {
        self.setup.steps.iter().any(|(_, planned)| *planned == step)
    }
}

const INVARIANT: &str = "EnrolmentHolds";
