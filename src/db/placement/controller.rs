//! The placement controller: derives the next actions from the map and the nodes' reports.
//!
//! A move is in the map before it begins, and each step follows from the group's epoch, so any
//! controller can continue it. With E as the epoch in the map:
//!
//! | Epoch | Step |
//! |---|---|
//! | E | Add the target as a learner, once it holds the group; without a target, remove the source |
//! | E + 1 | Make the target a voter in place of the source, or remove it again if it has failed |
//! | later | Record the members in the map, after which the node that left drops its replica |
//!
//! Every change names its epoch. A cancelled move passes through both epochs too, so that no late
//! request of a deposed controller can take effect after the move has ended.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::commands::{NodeReport, PlacementCommand};
use super::layout::Layout;
use super::map::{GroupEntry, Map, Members, Move, NodeState};
use super::planner::{Conditions, plan};
use chronon_core::types::{Epoch, GroupId, MembershipChange, Monotonic, Nanos, NodeId};

/// The controller's memory. A successor starts without it, and so only waits longer.
#[derive(Clone, Debug, Default)]
pub struct Controller {
    silent_since: BTreeMap<NodeId, Monotonic>,
    /// The last time at which each node's disk was full.
    full_at: BTreeMap<NodeId, Monotonic>,
    /// The time since which no node has failed or returned, and no replica or leader has moved.
    calm_since: Option<Monotonic>,
}

/// The state of the cluster, as its nodes report it.
#[derive(Clone, Debug, Default)]
pub struct Observation {
    /// The state of the nodes.
    pub conditions: Conditions,
    /// The primary of each group that has one, and the members that it reports.
    pub primaries: BTreeMap<GroupId, (NodeId, Members)>,
}

/// A request that the controller's driver makes once. It may fail.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Action {
    /// Execute a command in the catalog.
    Execute(PlacementCommand),
    /// Ask the group's primary for a membership change, unless the group has left this epoch.
    Change(GroupId, Epoch, MembershipChange),
    /// Make a linearizable read at the group's primary, and then execute [`PlacementCommand::Finish`].
    /// The read shows that a majority of the new voters is durably in the new epoch.
    Finish(GroupId, Members),
    /// Transfer the group's leadership to this voter.
    Lead(GroupId, NodeId),
}

impl Controller {
    /// Returns the next actions. Leaders are spread once the cluster has been calm for `calm`.
    pub fn step(&mut self, now: Monotonic, map: &Map, seen: &Observation, calm: Nanos) -> Vec<Action> {
        let silent = map.nodes.keys().filter(|node| !seen.conditions.alive.contains(node));
        let since = silent.map(|node| (*node, self.silent_since.get(node).copied().unwrap_or(now))).collect();
        if core::mem::replace(&mut self.silent_since, since) != self.silent_since {
            self.calm_since = None;
        }
        let seen = &self.with_recently_full(now, map, seen);
        let mut commands = self.node_changes(now, map);
        if commands.is_empty() {
            commands.extend(next_work(map, seen));
        }
        let steps = map.groups.values().filter_map(|group| self.advance(now, map, group, seen));
        let actions: Vec<Action> = commands.into_iter().map(Action::Execute).chain(steps).collect();
        if !actions.is_empty() {
            self.calm_since = None;
        } else if now.since(*self.calm_since.get_or_insert(now)) >= calm {
            self.calm_since = None;
            return spread_leaders(map, seen);
        }
        actions
    }

    /// Returns true if a silent node is not replaced, because a third of the active nodes or its
    /// whole zone is silent. Such an outage usually ends, and copying would overload the rest.
    pub fn is_mass_outage(map: &Map, node: NodeId, is_silent: impl Fn(NodeId) -> bool) -> bool {
        let silent = map.active_nodes().filter(|other| is_silent(*other)).count();
        let zone = |node| map.nodes.get(&node).map(|entry| &entry.zone);
        let mates: Vec<NodeId> = map.active_nodes().filter(|other| zone(*other) == zone(node)).collect();
        3 * silent >= map.active_nodes().count() || mates.len() > 1 && mates.into_iter().all(is_silent)
    }

    /// Counts a disk as full for `replace_after` longer. Cancelling the move that filled it frees the
    /// space, and the same move would start again at once.
    fn with_recently_full(&mut self, now: Monotonic, map: &Map, seen: &Observation) -> Observation {
        self.full_at.extend(seen.conditions.full.iter().map(|node| (*node, now)));
        self.full_at.retain(|_, at| now.since(*at) < map.settings.unwrap_or_default().replace_after);
        let mut seen = seen.clone();
        seen.conditions.full.extend(self.full_at.keys());
        seen
    }

    fn node_changes(&self, now: Monotonic, map: &Map) -> Vec<PlacementCommand> {
        let is_silent = |node| self.silent_since.contains_key(&node);
        let replace_after = map.settings.unwrap_or_default().replace_after;
        let changes = map.nodes.iter().filter_map(|(&node, entry)| match entry.state {
            // All nodes would keep their archives for a backup that died with its node.
            _ if entry.reads_logs && self.is_silent_for(now, node, replace_after) => {
                Some(PlacementCommand::Report(NodeReport {
                    node,
                    version: 0,
                    reads_logs: false,
                    has_lost_disk: false,
                    addresses: Vec::new(),
                }))
            }
            NodeState::Active if self.is_silent_for(now, node, replace_after) => {
                (!Self::is_mass_outage(map, node, is_silent)).then_some(PlacementCommand::Fail(node))
            }
            NodeState::Dead if !is_silent(node) => Some(PlacementCommand::Revive(node)),
            NodeState::Leaving if map.held_by(node).next().is_none() => {
                (entry.is_current() || is_silent(node)).then_some(PlacementCommand::Forget(node))
            }
            NodeState::Active | NodeState::Draining | NodeState::Dead | NodeState::Leaving => None,
        });
        changes.collect()
    }

    /// Returns the next step of a group's move.
    fn advance(&self, now: Monotonic, map: &Map, group: &GroupEntry, seen: &Observation) -> Option<Action> {
        let id = group.init.group;
        let begun_in = group.members.epoch;
        let (_, members) = seen.primaries.get(&id).filter(|(_, members)| members.epoch >= begun_in)?;
        let timeout = map.settings?.replace_after.min(TARGET_SILENCE_MAX);
        let has_failed = |to| {
            !map.is_active(to) || self.is_silent_for(now, to, timeout) || seen.conditions.full.contains(&to)
        };
        // Until then the node may still apply an older assignment, and drop the replica.
        let holds_it = |to| map.nodes.get(&to).is_some_and(|entry| entry.is_current());
        let change = match group.moving {
            Some(Move { to: Some(to), .. }) if members.epoch == begun_in => {
                let address = map.nodes.get(&to)?.address.clone();
                (holds_it(to) || has_failed(to))
                    .then_some(MembershipChange::AddLearner { node: to, address })?
            }
            Some(Move { from, to: Some(to), .. })
                if members.epoch == begun_in.next() && members.learners.contains(&to) =>
            {
                match from {
                    _ if has_failed(to) => MembershipChange::Remove { node: to },
                    _ if !holds_it(to) => return None,
                    Some(node) => MembershipChange::Replace { node, by: to },
                    None => MembershipChange::Promote { node: to },
                }
            }
            _ if members.epoch > begun_in => return Some(Action::Finish(id, members.clone())),
            Some(Move { from, .. }) => {
                // Removing a live voter beside a dead one could cost the majority. Any change ends
                // the move, and the planner then looks at the group again.
                let is_lost = |node: &NodeId| !map.is_active(*node) && self.silent_since.contains_key(node);
                let lost = members.voters.iter().copied().find(is_lost);
                MembershipChange::Remove {
                    node: lost.filter(|_| members.voters.len() > map.replicas()).or(from)?,
                }
            }
            None => return None,
        };
        Some(Action::Change(id, members.epoch, change))
    }

    fn is_silent_for(&self, now: Monotonic, node: NodeId, span: Nanos) -> bool {
        self.silent_since.get(&node).is_some_and(|since| now.since(*since) >= span)
    }
}

impl Map {
    /// Returns true if the cluster wants more groups, and has room for one.
    pub fn can_grow(&self) -> bool {
        let next = core::iter::once(GroupId::new(self.next_group));
        self.groups.len() < self.groups_wanted() && !Layout::founders(self, next).is_empty()
    }
}

/// Retires spare groups, or else begins moves, or else founds groups. Founding comes last, or a new
/// node would fill up with empty groups and take no data.
fn next_work(map: &Map, seen: &Observation) -> Option<PlacementCommand> {
    let Observation { conditions, primaries } = seen;
    if !map.spare_groups(&conditions.partitions).is_empty() {
        return Some(PlacementCommand::Shrink);
    }
    let mut begun = Vec::<(GroupId, Epoch, Move)>::new();
    let mut planned = BTreeSet::new();
    for (id, step) in plan(map, conditions) {
        let group = &map.groups[&id];
        let is_free = planned.insert(id) && group.moving.is_none();
        let is_led = primaries.get(&id).is_some_and(|(_, members)| *members == group.members);
        // A target that is current has dropped any earlier replica of the group.
        let is_ready = step.to.is_none_or(|to| map.nodes[&to].is_current());
        if is_free && is_led && is_ready && map.admits(step, begun.iter().map(|(.., step)| *step)) {
            begun.push((id, group.members.epoch, step));
        }
    }
    if !begun.is_empty() {
        return Some(PlacementCommand::Begin(begun));
    }
    let is_ready = |node| conditions.can_take(node) && map.nodes[&node].is_current();
    let is_settled = planned.is_empty() && map.moves().next().is_none() && map.active_nodes().all(is_ready);
    (is_settled && map.can_grow()).then_some(PlacementCommand::Grow)
}

/// Transfers each group whose primary leads at least two groups more than another of its voters.
fn spread_leaders(map: &Map, seen: &Observation) -> Vec<Action> {
    let mut led: BTreeMap<NodeId, usize> = BTreeMap::new();
    seen.primaries.values().for_each(|(primary, _)| *led.entry(*primary).or_default() += 1);
    let mut actions = Vec::new();
    // The catalog has a low id, and should stay where it is.
    for (group, (primary, members)) in seen.primaries.iter().rev() {
        let voters =
            members.voters.iter().filter(|node| map.is_active(**node) && seen.conditions.can_take(**node));
        let least = voters.map(|node| (led.get(node).copied().unwrap_or_default(), *node)).min();
        if let Some((count, to)) = least.filter(|(count, _)| count + 2 <= led[primary]) {
            led.extend([(*primary, led[primary] - 1), (to, count + 1)]);
            actions.push(Action::Lead(*group, to));
        }
    }
    actions
}

/// The time after which a move to a silent node is cancelled. A restart takes less.
const TARGET_SILENCE_MAX: Nanos = Nanos::from_secs(30);
