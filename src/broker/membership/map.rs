//! Plans the changes of the placement map. The placement controller then moves the replicas.

use chronon_core::collections::sorted::SortedSet;
use chronon_core::types::GroupId;
use chronon_db::placement::{Change, Map, NodeState, PlacementCommand, PlacementError};
use chronon_status::StatusReport;
use chronon_status::placement::extent;

use super::PlanError;
use crate::api::NodeChange;
use crate::units::u64_of;

/// Plans a change in a cluster with placement. A joining node gets `zone`, and a replacement inherits one.
pub fn plan_map(change: &NodeChange, zone: Option<String>, map: &Map) -> Result<Vec<Change>, PlanError> {
    match change.clone() {
        NodeChange::Join { votes: false, .. } => Err(PlanError::LastingLearner),
        NodeChange::Join { node, address, .. } => Ok(vec![Change::Add { node, address, zone }]),
        NodeChange::Leave { node } => Ok(vec![Change::Decommission(node)]),
        NodeChange::Replace { node, by, .. } if node == by => Err(PlanError::ReplacesItself),
        NodeChange::Replace { node, by, address } => {
            let zone = map.nodes.get(&node).map(|entry| entry.zone.clone());
            // An earlier run may have removed the old node, but only after it had added the new one.
            if zone.is_none() && !map.nodes.contains_key(&by) {
                return Err(PlacementError::UnknownNode(node).into());
            }
            let is_taken = map
                .nodes
                .get(&node)
                .is_some_and(|entry| entry.address == address && entry.state == NodeState::Active);
            if is_taken && !map.nodes.contains_key(&by) {
                // The address is not free before the old node leaves, which it may not do without a successor.
                return Ok(vec![Change::Enrol { node: by, address, zone, replaces: Some(node) }]);
            }
            let mut changes = vec![Change::Add { node: by, address, zone }];
            if map.nodes.contains_key(&node) {
                changes.push(Change::Decommission(node));
            }
            Ok(changes)
        }
    }
}

/// Checks that the node to replace is in the map. The API answers "not found" otherwise, so it must not
/// first add the new node, which would cancel a drain of that node.
pub(crate) fn check_known(change: &NodeChange, map: &Map) -> Result<(), PlanError> {
    match change {
        NodeChange::Replace { node, .. } if !map.nodes.contains_key(node) => {
            Err(PlacementError::UnknownNode(*node).into())
        }
        _ => Ok(()),
    }
}

/// Returns true once the new node has confirmed an assignment, and the old node has left the map.
pub(crate) fn has_taken_effect(change: &NodeChange, map: &Map) -> bool {
    let has_joined = |node| map.nodes.get(node).is_some_and(|entry| entry.confirmed > 0);
    match change {
        NodeChange::Join { node, .. } => has_joined(node),
        NodeChange::Leave { node } => !map.nodes.contains_key(node),
        NodeChange::Replace { node, by, .. } => has_joined(by) && !map.nodes.contains_key(node),
    }
}

/// Checks that a change may turn placement on. That cannot be undone, so no change does it in passing.
pub fn check_activation(change: &Change, reports: &[&StatusReport]) -> Result<(), PlanError> {
    if !matches!(change, Change::Configure { replicas: Some(_), .. }) {
        return Err(PlacementError::Off.into());
    }
    let replicas = reports.iter().flat_map(|report| &report.groups);
    let groups: SortedSet<GroupId> = replicas.map(|replica| GroupId::new(replica.group)).collect();
    let (_, primaries) = extent(reports);
    if primaries == u64_of(groups.len()) { Ok(()) } else { Err(PlanError::SilentPrimary) }
}

/// Returns the command that records a change. Only the change that turns placement on needs `reports`.
pub fn map_command(change: &Change, reports: &[&StatusReport]) -> PlacementCommand {
    let (nodes, groups) = extent(reports);
    PlacementCommand::Change { change: change.clone(), nodes, groups }
}
