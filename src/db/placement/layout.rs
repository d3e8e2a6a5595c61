//! The voters of every group as they will be after the moves in progress, and the choice of nodes
//! for new replicas.

use alloc::vec::Vec;

use super::map::{Map, Move};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::{GroupId, NODE_REPLICAS_MAX, NodeId};

/// A projection of the map on which further moves are tried.
pub(super) struct Layout<'a> {
    map: &'a Map,
    voters: SortedMap<GroupId, Vec<NodeId>>,
    held: SortedMap<NodeId, SortedSet<GroupId>>,
}

impl<'a> Layout<'a> {
    pub(super) fn of(map: &'a Map) -> Self {
        let mut layout = Self { map, voters: SortedMap::new(), held: SortedMap::new() };
        for (id, group) in &map.groups {
            group.members.voters.iter().for_each(|voter| layout.add(*id, *voter));
        }
        map.moves().for_each(|(group, step)| layout.apply(group, step));
        layout
    }

    /// Chooses the voters of new groups, as long as each zone that they need has room.
    pub(super) fn founders(
        map: &'a Map,
        groups: impl Iterator<Item = GroupId>,
    ) -> Vec<(GroupId, Vec<NodeId>)> {
        let mut layout = Self::of(map);
        // The source of a move holds its replica until the end.
        map.groups.iter().for_each(|(id, of)| of.holders.keys().for_each(|node| layout.add(*id, *node)));
        // A node that has never confirmed an assignment may not exist yet.
        let is_usable = |node: &NodeId| map.nodes[node].confirmed > 0 && !map.nodes[node].has_lost_disk;
        let nodes: Vec<NodeId> = map.active_nodes().filter(is_usable).collect();
        let choose = |group| {
            for _ in 0..map.replicas() {
                let node = layout.best_target(group, None, &nodes)?;
                if layout.in_zone(group, node, None) > 0
                    && nodes.iter().any(|other| layout.in_zone(group, *other, None) == 0)
                {
                    return None;
                }
                layout.add(group, node);
            }
            Some((group, layout.voters(group).to_vec()))
        };
        groups.map_while(choose).collect()
    }

    pub(super) fn apply(&mut self, group: GroupId, step: Move) {
        if let Some(from) = step.from {
            self.voters.entry(group).or_default().retain(|voter| *voter != from);
            self.held.entry(from).or_default().remove(&group);
        }
        if let Some(to) = step.to {
            self.add(group, to);
        }
    }

    /// Returns the voters of a group, ascending.
    pub(super) fn voters(&self, group: GroupId) -> &[NodeId] {
        self.voters.get(&group).map_or(&[], Vec::as_slice)
    }

    pub(super) fn groups_of(&self, node: NodeId) -> impl Iterator<Item = GroupId> {
        self.held.get(&node).into_iter().flatten().copied()
    }

    pub(super) fn load(&self, node: NodeId) -> usize {
        self.held.get(&node).map_or(0, SortedSet::len)
    }

    /// Counts the voters of `group` in the zone of `node`, other than `without`.
    pub(super) fn in_zone(&self, group: GroupId, node: NodeId, without: Option<NodeId>) -> usize {
        let zone = |node: &NodeId| self.map.nodes.get(node).map(|entry| &entry.zone);
        self.voters(group)
            .iter()
            .filter(|voter| Some(**voter) != without && zone(voter) == zone(&node))
            .count()
    }

    pub(super) fn may_take(&self, node: NodeId, group: GroupId) -> bool {
        self.load(node) < NODE_REPLICAS_MAX && !self.voters(group).contains(&node)
    }

    /// Chooses a voter to add, or to replace `from`: by zone, then by load, then by rendezvous hash.
    pub(super) fn best_target(
        &self,
        group: GroupId,
        from: Option<NodeId>,
        nodes: &[NodeId],
    ) -> Option<NodeId> {
        let candidates = nodes.iter().copied().filter(|node| self.may_take(*node, group));
        candidates.min_by_key(|node| (self.in_zone(group, *node, from), self.load(*node), rank(group, *node)))
    }

    fn add(&mut self, group: GroupId, node: NodeId) {
        let voters = self.voters.entry(group).or_default();
        if let Err(index) = voters.binary_search(&node) {
            voters.insert(index, node);
        }
        self.held.entry(node).or_default().insert(group);
    }
}

/// Returns the rendezvous hash of a group and a node, by the SplitMix64 finalizer. The lowest wins.
/// The catalog chooses founders with it, so it must never change.
pub(super) fn rank(group: GroupId, node: NodeId) -> u64 {
    let seed = node.get().wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ u64::from(group.get());
    let mixed = (seed ^ seed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}
