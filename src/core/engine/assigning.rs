//! The engine's methods for changing the set of groups that it stores.

use alloc::vec::Vec;

use super::{Engine, EnginePhase};
use crate::types::AssignedGroup;

impl Engine {
    /// Returns the replicas that the current manifest lists, ascending by group.
    pub(crate) fn held(&self) -> Vec<AssignedGroup> {
        self.running().map(|running| running.manifest.body().held()).unwrap_or_default()
    }

    /// Returns the groups that formatting created.
    pub(crate) fn formatted(&self) -> Vec<AssignedGroup> {
        self.running().map(|running| running.manifest.body().formatted()).unwrap_or_default()
    }

    /// Returns the version of the assignment in the current manifest, or 0 if there is none.
    pub(crate) fn assignment_version(&self) -> u64 {
        self.running().map_or(0, |running| running.manifest.body().holdings.version)
    }

    /// Returns true if the last assignment is durable and the files that it dropped are gone.
    pub(crate) fn can_assign(&self) -> bool {
        self.running().is_some_and(|running| running.can_assign())
    }

    /// Starts to change the stored groups, which [`Engine::can_assign`] must allow. The caller uses
    /// the dropped groups no more, and the new ones only once the manifest has this version.
    pub(crate) fn assign(&mut self, version: u64, groups: Vec<AssignedGroup>) {
        if let EnginePhase::Running(running) = &mut self.phase {
            running.assign(version, groups);
        }
    }
}
