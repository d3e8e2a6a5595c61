//! Queries and validation for the membership changes of a configuration.

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{GroupId, GroupInit, Membership, MembershipChange, NodeId};

use super::Setup;
use crate::faults::changes::{Change, Wanted};

impl Setup {
    /// Returns the nodes that host a replica of the group, ascending: its initial voters and all
    /// nodes that join later.
    pub(crate) fn hosts(&self, init: &GroupInit) -> Vec<NodeId> {
        if self.has_node_changes_in(init.group) {
            return self.nodes.clone();
        }
        let joining = self.changes_of(init.group).filter_map(|change| match change.what {
            Wanted::Members(MembershipChange::AddLearner { node, .. }) => Some(node),
            _ => None,
        });
        let mut hosts: Vec<NodeId> = init.voters.iter().copied().chain(joining).collect();
        hosts.order();
        hosts.dedup();
        hosts
    }

    /// Returns the groups that `node` hosts a replica of.
    pub(crate) fn hosted_by(&self, node: NodeId) -> impl Iterator<Item = &GroupInit> {
        self.groups.iter().filter(move |init| self.hosts(init).contains(&node))
    }

    /// Returns the changes planned for `group`, in order.
    pub(crate) fn changes_of(&self, group: GroupId) -> impl Iterator<Item = &Change> {
        self.changes.iter().filter(move |change| change.group == group)
    }

    /// Returns true if the membership of `group` changes during the run.
    pub(crate) fn changes_members_of(&self, group: GroupId) -> bool {
        self.changes_of(group).any(|change| matches!(change.what, Wanted::Members(_)))
    }

    /// Checks that each change is valid after the changes before it.
    ///
    /// # Errors
    /// The index of the first invalid change, and the reason.
    pub(crate) fn check_changes(&self) -> Result<(), (usize, String)> {
        for init in &self.groups {
            let mut membership = Membership::founding(init);
            for (place, change) in self.changes.iter().enumerate() {
                if change.group == init.group {
                    membership = change.what.after(&membership, init).map_err(|what| (place, what))?;
                }
            }
        }
        Ok(())
    }
}
