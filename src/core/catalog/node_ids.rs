//! Keeps the id of a node that has left from being enrolled again.
//!
//! The old machine may still start with its disk and its certificate, and two nodes would then share one id.

use super::CatalogState;
use crate::model::Feature;
use crate::placement::{Change, PlacementCommand, PlacementError};

impl CatalogState {
    /// Executes a command on the placement map.
    pub(super) fn place(&mut self, command: PlacementCommand) -> Result<(), PlacementError> {
        if let PlacementCommand::Change { change: Change::Enrol { node, .. }, .. } = &command
            && !self.placement.nodes.contains_key(node)
            && let Some(last) = self.last_left.filter(|last| node <= last)
        {
            return Err(PlacementError::IdUsed { last });
        }
        let leaving = match command {
            PlacementCommand::Forget(node) if self.schema.has(Feature::Enrolment) => Some(node),
            _ => None,
        };
        self.placement.execute(command, &self.partitions_by_group())?;
        self.last_left = self.last_left.max(leaving);
        Ok(())
    }
}
