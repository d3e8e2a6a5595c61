//! Chooses the nodes to ask about a group. Without placement, every node holds every group, except while
//! it joins or leaves.

use std::sync::Arc;
use std::time::Duration;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::Role;
use chronon_core::types::{GroupId, NodeId, Op};
use chronon_db::placement::Map;
use chronon_status::GroupReport;

use super::Router;
use crate::io::LocalStatus;

/// The router's knowledge of a cluster with placement.
#[derive(Clone, Debug, Default)]
pub(super) struct Holders {
    map: Arc<Map>,
    /// The groups whose local replica votes and reaches its primary and a majority.
    local: SortedSet<GroupId>,
    /// The nodes whose peer links are down.
    unlinked: SortedSet<NodeId>,
    /// The highest op in any answer to a query, by group, with the last node that gave it.
    pub seen: SortedMap<GroupId, (Op, NodeId)>,
}

impl Router {
    /// Routes by the map from now on. It may be empty, if the broker has yet to read it.
    pub(crate) fn set_placement(&mut self, map: &Arc<Map>, status: &LocalStatus) {
        let holders = self.holders.get_or_insert_default();
        let report = &status.report;
        let is_current = |group: &&GroupReport| {
            let voters = || group.members.iter().filter(|member| member.votes);
            let has_majority =
                2 * voters().filter(|voter| report.reaches(voter.node)).count() > voters().count();
            let is_led = group.primary.is_some_and(|primary| report.reaches(primary));
            is_led && has_majority && !group.is(Role::Learner)
        };
        holders.local =
            report.groups.iter().filter(is_current).map(|group| GroupId::new(group.group)).collect();
        holders.unlinked =
            report.peers.iter().filter(|peer| !peer.linked).map(|peer| NodeId::new(peer.node)).collect();
        if map.is_enabled() {
            self.nodes.retain(|node| map.nodes.contains_key(node) || *node == self.config.node);
        }
        if holders.map.version != map.version {
            holders.map = Arc::clone(map);
            // A group that was rebuilt without a node may lack ops that the node has shown.
            let is_lost = |node: &NodeId| map.is_enabled() && !map.nodes.contains_key(node);
            holders.seen.retain(|group, (_, node)| !is_retired(map, *group) && !is_lost(node));
            self.pools.retain(|group, pool| !is_retired(map, *group) || !pool.is_idle());
        }
    }

    /// Follows the local roles of a cluster without placement.
    pub(crate) fn set_left_groups(&mut self, status: &LocalStatus) {
        let left =
            status.report.groups.iter().filter(|group| group.is(Role::Outside) && !status.is_outside());
        self.left_groups = left.map(|group| GroupId::new(group.group)).collect();
    }

    pub(crate) fn has_left(&self, group: GroupId) -> bool {
        self.holders.is_none() && self.left_groups.contains(&group)
    }

    /// Returns the node to read a group from: the local one if its replica is current, and else the
    /// last known primary.
    pub(crate) fn reader(&mut self, group: GroupId) -> NodeId {
        if self.has_left(group) {
            self.try_next_node(group, self.config.node);
            return self.likely_primary(group);
        }
        let is_local = self.holders.as_ref().is_none_or(|holders| holders.local.contains(&group));
        if is_local { self.config.node } else { self.likely_primary(group) }
    }

    /// Returns the last known primary, or another holder if that has lost the group or its link.
    pub(crate) fn likely_primary(&mut self, group: GroupId) -> NodeId {
        let primary = self.pool(group).primary;
        if self.is_ruled_out(group, primary) {
            self.try_next_node(group, primary);
        }
        self.pool(group).primary
    }

    /// Returns true if placement is on, and `node` has lost the group or its link.
    pub(super) fn is_ruled_out(&self, group: GroupId, node: NodeId) -> bool {
        self.holders.is_some() && !self.reachable_holders(group).contains(&node)
    }

    /// Gives up on `node` as the group's primary, unless another request has already done so.
    pub(super) fn try_next_node(&mut self, group: GroupId, node: NodeId) {
        let nodes = self.reachable_holders(group);
        let next = nodes.iter().find(|next| **next > node).or(nodes.first()).copied();
        let pool = self.pool(group);
        if pool.primary == node {
            pool.primary = next.unwrap_or(node);
        }
    }

    /// Returns true if placement is on, and the group has been silent for long or most of its voters are unlinked.
    pub(crate) fn seems_down(&self, now: Duration, group: GroupId) -> bool {
        let Some(holders) = &self.holders else { return false };
        holders.map.groups.get(&group).is_some_and(|entry| {
            let voters = &entry.members.voters;
            let unlinked = voters.iter().filter(|voter| holders.unlinked.contains(voter));
            2 * unlinked.count() >= voters.len() || self.stalls.is_down(now, group)
        })
    }

    /// Returns the nodes that may hold a group, ascending.
    pub(crate) fn holders_of(&self, group: GroupId) -> Vec<NodeId> {
        match self.holders.as_ref().and_then(|holders| holders.map.groups.get(&group)) {
            Some(entry) => entry.holders.keys().copied().collect(),
            None => self.nodes.clone(),
        }
    }

    /// Returns the reason why no node holds the group, if it was retired.
    pub(super) fn retirement(&self, group: GroupId) -> Option<String> {
        is_retired(&self.holders.as_ref()?.map, group)
            .then(|| format!("group {group} was retired, because its topics were deleted"))
    }

    /// Like [`Self::holders_of`], without the unlinked nodes unless all are.
    fn reachable_holders(&self, group: GroupId) -> Vec<NodeId> {
        let mut nodes = self.holders_of(group);
        let is_linked = |node: &NodeId| self.holders.as_ref().is_none_or(|of| !of.unlinked.contains(node));
        if nodes.iter().any(is_linked) {
            nodes.retain(is_linked);
        }
        nodes
    }
}

fn is_retired(map: &Map, group: GroupId) -> bool {
    group.get() < map.next_group && !map.groups.contains_key(&group)
}
