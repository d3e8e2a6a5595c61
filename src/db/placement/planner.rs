//! Plans the moves that balance a map: repairs first, then drains, zones and load.
//!
//! The plan starts from the current placement. One computed from scratch would move several times
//! as many replicas when a node is added.
//!
//! A move takes the group that best evens out the two nodes' partitions. Groups are founded only after the moves,
//! or a new node would fill up with empty groups.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::layout::{Layout, rank};
use super::map::{Map, Move, NodeState, Reason};
use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{GroupId, NodeId};

/// The facts outside the map that a plan depends on.
#[derive(Clone, Debug, Default)]
pub struct Conditions {
    /// The nodes that answer and run.
    pub alive: BTreeSet<NodeId>,
    /// The nodes whose disks are full.
    pub full: BTreeSet<NodeId>,
    /// The number of partitions in each group that has some.
    pub partitions: BTreeMap<GroupId, u32>,
}

struct Planner<'a> {
    map: &'a Map,
    conditions: &'a Conditions,
    layout: Layout<'a>,
    /// The nodes that can take replicas.
    targets: Vec<NodeId>,
    moves: Vec<(GroupId, Move)>,
}

/// Returns the moves to make after those in progress, most urgent first.
pub fn plan(map: &Map, conditions: &Conditions) -> Vec<(GroupId, Move)> {
    // A move without a quorum cannot end, and its target takes no other replica meanwhile.
    let stuck: Vec<_> = map
        .moves()
        .filter(|(id, _)| !conditions.is_majority(&map.groups[id].members.voters))
        .filter_map(|(_, step)| step.to)
        .collect();
    let targets =
        map.active_nodes().filter(|node| conditions.can_take(*node) && !stuck.contains(node)).collect();
    let mut planner = Planner { map, conditions, layout: Layout::of(map), targets, moves: Vec::new() };
    for (id, group) in &map.groups {
        let stays = |node: &&NodeId| group.moving.is_none_or(|step| step.from != Some(**node));
        for learner in group.members.learners.iter().filter(stays) {
            planner.push(*id, Move { from: Some(*learner), to: None, reason: Reason::Surplus });
        }
    }
    for rule in [Planner::surplus, Planner::repair, Planner::drain, Planner::spread] {
        for group in map.groups.keys() {
            while let Some(step) = planner.has_majority(*group).then(|| rule(&planner, *group)).flatten() {
                planner.push(*group, step);
            }
        }
    }
    while let Some((group, step)) = planner.level() {
        planner.push(group, step);
    }
    planner.moves
}

impl Conditions {
    fn is_majority(&self, voters: &[NodeId]) -> bool {
        2 * voters.iter().filter(|voter| self.alive.contains(voter)).count() > voters.len()
    }

    pub(super) fn can_take(&self, node: NodeId) -> bool {
        self.alive.contains(&node) && !self.full.contains(&node)
    }
}

impl Planner<'_> {
    fn push(&mut self, group: GroupId, step: Move) {
        self.layout.apply(group, step);
        self.moves.push((group, step));
    }

    /// Removes a voter beyond the replication factor. That copies nothing, so it comes first.
    fn surplus(&self, group: GroupId) -> Option<Move> {
        let voters = Some(self.layout.voters(group)).filter(|voters| voters.len() > self.map.replicas())?;
        let from = voters.iter().copied().max_by_key(|node| {
            let state = (!self.is_alive(*node), !self.map.is_active(*node));
            (state, self.layout.in_zone(group, *node, None), self.layout.load(*node), rank(group, *node))
        });
        Some(Move { from, to: None, reason: Reason::Surplus })
    }

    fn repair(&self, group: GroupId) -> Option<Move> {
        let voters = self.layout.voters(group);
        let is_dead = |node: &NodeId| {
            let state = self.map.nodes.get(node).map(|entry| entry.state);
            state == Some(NodeState::Dead) || state != Some(NodeState::Active) && !self.is_alive(*node)
        };
        let from = voters.iter().copied().find(is_dead);
        (from.is_some() || voters.len() < self.map.replicas())
            .then(|| self.replace(group, from, Reason::Repair))?
    }

    fn drain(&self, group: GroupId) -> Option<Move> {
        let from = self.layout.voters(group).iter().copied().find(|node| !self.map.is_active(*node))?;
        self.replace(group, Some(from), Reason::Drain)
    }

    fn spread(&self, group: GroupId) -> Option<Move> {
        let crowding = |node: NodeId| self.layout.in_zone(group, node, Some(node));
        let voters = self.layout.voters(group).iter().copied().filter(|node| crowding(*node) > 0);
        let from =
            voters.max_by_key(|node| (crowding(*node), self.layout.load(*node), rank(group, *node)))?;
        let step = self.replace(group, Some(from), Reason::Zones).filter(|_| self.is_whole(group))?;
        (self.layout.in_zone(group, step.to?, Some(from)) < crowding(from)).then_some(step)
    }

    /// Moves a replica from a full node to an empty one, if their counts differ by two or more.
    fn level(&self) -> Option<(GroupId, Move)> {
        let nodes = self.map.active_nodes().filter(|node| self.is_alive(*node));
        let mut nodes: Vec<_> =
            nodes.map(|node| (self.layout.load(node), self.partitions_on(node), node)).collect();
        nodes.order();
        for &(load, has, to) in nodes.iter().filter(|(.., node)| self.targets.contains(node)) {
            for &(_, source_has, from) in nodes.iter().rev().take_while(|(fuller, ..)| *fuller >= load + 2) {
                let may_move = |group: &GroupId| {
                    let in_zone = |node| self.layout.in_zone(*group, node, Some(from));
                    self.layout.may_take(to, *group) && in_zone(to) <= in_zone(from) && self.is_whole(*group)
                };
                // Counting replicas alone could give a new node only the empty groups.
                let gap = |group| source_has.abs_diff(has + 2 * self.partitions_in(group));
                let groups = self.layout.groups_of(from).filter(may_move);
                if let Some(group) = groups.min_by_key(|group| (gap(*group), rank(*group, to))) {
                    return Some((group, Move { from: Some(from), to: Some(to), reason: Reason::Load }));
                }
            }
        }
        None
    }

    fn replace(&self, group: GroupId, from: Option<NodeId>, reason: Reason) -> Option<Move> {
        Some(Move { from, to: Some(self.layout.best_target(group, from, &self.targets)?), reason })
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.conditions.alive.contains(&node)
    }

    fn has_majority(&self, group: GroupId) -> bool {
        self.conditions.is_majority(self.layout.voters(group))
    }

    /// Returns true if all voters are alive. Only then is a group moved without need.
    fn is_whole(&self, group: GroupId) -> bool {
        self.layout.voters(group).iter().all(|voter| self.is_alive(*voter))
    }

    fn partitions_in(&self, group: GroupId) -> u64 {
        self.conditions.partitions.get(&group).copied().unwrap_or_default().into()
    }

    fn partitions_on(&self, node: NodeId) -> u64 {
        self.layout.groups_of(node).map(|group| self.partitions_in(group)).sum()
    }
}
