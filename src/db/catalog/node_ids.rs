//! Keeps the id of a node that has left from being enrolled or added again.
//!
//! The old machine may still start with its disk and its certificate, and two nodes would then share one id.

use super::CatalogState;
use crate::model::Feature;
use crate::placement::{Change, PlacementCommand, PlacementError};
use chronon_core::types::NodeId;

impl CatalogState {
    /// Executes a command on the placement map.
    pub(super) fn place(&mut self, command: PlacementCommand) -> Result<(), PlacementError> {
        if let PlacementCommand::Change { change, .. } = &command {
            self.check_unused_id(change)?;
        }
        let leaving = match command {
            PlacementCommand::Forget(node) if self.schema.has(Feature::Enrolment) => Some(node),
            _ => None,
        };
        self.placement.execute(command, &self.partitions_by_group())?;
        if let Some(node) = leaving {
            self.note_departure(node);
        }
        Ok(())
    }

    fn check_unused_id(&self, change: &Change) -> Result<(), PlacementError> {
        let Some(last) = self.last_left else { return Ok(()) };
        let (node, is_used) = match change {
            Change::Enrol { node, .. } => (node, *node <= last),
            // An operator chooses this id, and may fill a gap below one that has left.
            Change::Add { node, .. } if self.schema.has(Feature::SafeDefaults) => {
                (node, *node == last || self.departed.contains(node))
            }
            _ => return Ok(()),
        };
        if is_used && !self.placement.nodes.contains_key(node) {
            return Err(PlacementError::IdUsed { last });
        }
        Ok(())
    }

    fn note_departure(&mut self, node: NodeId) {
        self.last_left = self.last_left.max(Some(node));
        if self.schema.has(Feature::SafeDefaults) && !self.departed.contains(&node) {
            if self.departed.len() == DEPARTED_MAX {
                self.departed.remove(0);
            }
            self.departed.push(node);
        }
    }
}

const DEPARTED_MAX: usize = 4096;
