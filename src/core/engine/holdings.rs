//! The groups that a data directory holds once placement has assigned some.
//!
//! The records of a dropped group stay in the shared journal until their segments are freed, and the
//! node may get the group again before that. Each replica therefore has the journal's last ordinal
//! from when it was created, and owns only later records.

use alloc::vec::Vec;

use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use crate::types::{AssignedGroup, GroupId, Ordinal};

/// The manifest's record of an assignment.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub(in crate::engine) struct Holdings {
    /// The assignment's version, or 0 while the directory holds the groups of its identity.
    pub version: u64,
    /// The replicas, ascending, each with the ordinal after which its records start.
    pub groups: Vec<(AssignedGroup, Ordinal)>,
    /// Dropped groups whose archives may still have files.
    pub removing: Vec<GroupId>,
    /// The journal's last ordinal at the time of the assignment. New records exceed it, even if a crash
    /// has lost the records up to it, or a node without groups has freed them all.
    pub last_ordinal: Ordinal,
}

impl Holdings {
    pub(in crate::engine) fn is_assigned(&self) -> bool {
        self.version > 0
    }

    pub(in crate::engine) fn get(&self, group: GroupId) -> Option<&(AssignedGroup, Ordinal)> {
        self.groups.iter().find(|(held, _)| held.init.group == group)
    }

    /// Returns true if a record belongs to a replica that the directory holds.
    pub(in crate::engine) fn owns(&self, group: GroupId, ordinal: Ordinal) -> bool {
        !self.is_assigned() || self.get(group).is_some_and(|(_, after)| ordinal > *after)
    }
}
