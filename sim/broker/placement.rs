//! The oracles for placement. They read the catalog to learn the groups and the operator's
//! settings, and judge the controller by the memberships that replicas enter and the replicas on disks.

use std::sync::Arc;

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::node::{GroupStatus, Role};
use chronon_core::types::{Epoch, GroupId, GroupInit, Membership, NODE_REPLICAS_MAX, NodeId, Protocol};
use chronon_db::builtin::BuiltinState;
use chronon_db::placement::{Map, MapQuery, MapView, NodeState, Usage};

use super::enrolments::Enrolments;
use super::history::Findings;
use super::names;
use crate::config::{NodeStep, PlacementSetup};
use crate::time::WorldTime;

/// The history of the brokers' groups and their replicas.
#[derive(Clone)]
pub(crate) struct PlacementHistory {
    map: Arc<Map>,
    /// The most active nodes that any map has had.
    active_max: usize,
    /// The memberships of each group that is not retired, by epoch.
    groups: SortedMap<GroupId, Vec<Membership>>,
    retired: SortedSet<GroupId>,
    enrolments: Enrolments,
    replicas: SortedMap<(NodeId, GroupId), Replicas>,
    /// The new groups, until the world takes them.
    pub founded: Vec<(GroupInit, Protocol)>,
}

/// All replicas that one node has had of one group.
#[derive(Clone, Copy, Default)]
struct Replicas {
    /// The highest epoch that any of them has entered.
    entered: Epoch,
    /// The last epoch in which any of them voted.
    voted: Option<Epoch>,
    /// The same, of those that were dropped.
    forgotten: Option<Epoch>,
}

/// The contents of a running node's disk.
pub(crate) struct Stored {
    /// The groups that its manifest lists.
    pub listed: Vec<GroupId>,
    /// The groups that have archive files.
    pub archived: SortedSet<GroupId>,
}

impl PlacementHistory {
    pub(crate) fn new<'a>(setup: &PlacementSetup, groups: impl Iterator<Item = &'a GroupInit>) -> Self {
        Self {
            map: Arc::default(),
            active_max: 0,
            groups: groups.map(|init| (init.group, vec![Membership::founding(init)])).collect(),
            retired: SortedSet::new(),
            enrolments: Enrolments::new(setup),
            replicas: SortedMap::new(),
            founded: Vec::new(),
        }
    }

    pub(crate) fn map(&self) -> &Arc<Map> {
        &self.map
    }

    pub(crate) fn is_enabled(&self) -> bool {
        self.map.is_enabled()
    }

    pub(crate) fn is_retired(&self, group: GroupId) -> bool {
        self.retired.contains(&group)
    }

    /// Records the state after an entry of the catalog.
    pub(crate) fn logged(&mut self, state: &BuiltinState, findings: &mut Findings) {
        let BuiltinState::Catalog(state) = state else { unreachable!("the group is the catalog") };
        let MapView { map, partitions, .. } = state.map_view(MapQuery::Full);
        for (id, group) in map.groups.iter().filter(|(_, group)| group.usage != Usage::Original) {
            let before = self.map.groups.get(id);
            if before.is_none_or(|before| (&before.init, before.protocol) != (&group.init, group.protocol)) {
                let is_new = before.is_none() && !self.retired.contains(id);
                findings.check("FoundedOnce", is_new, || {
                    format!("expected a new id for a new group, but group {id} was founded again")
                });
                self.groups.insert(*id, vec![Membership::founding(&group.init)]);
                self.founded.extend(is_new.then(|| (group.init.clone(), group.protocol)));
            }
        }
        for id in self.map.groups.keys().filter(|id| !map.groups.contains_key(id)) {
            self.groups.remove(id);
            self.retired.insert(*id);
        }
        for id in &self.retired {
            findings.check("RetiredEmpty", !partitions.contains_key(id), || {
                format!("expected a retired group to have no partition, but group {id} has some")
            });
        }
        self.check_deaths(&map, findings);
        self.enrolments.mapped(&self.map, &map, findings);
        self.map = Arc::new(map);
    }

    /// Checks the membership of a new epoch.
    pub(crate) fn entered(&mut self, group: GroupId, next: &Membership, findings: &mut Findings) {
        let Some(memberships) = self.groups.get_mut(&group) else { return };
        memberships.push(next.clone());
        findings.check("OneMoveAGroup", next.learners.len() <= 1, || {
            format!("expected one move at a time, but group {group} has {} learners", next.learners.len())
        });
        for node in &next.learners {
            let moves = self.latest().filter(|(_, of)| of.learners.contains(node)).count();
            findings.check("OneMoveAGroup", moves == 1, || {
                format!(
                    "expected one move into a node at a time, but node {node} is a learner of {moves} groups"
                )
            });
        }
    }

    /// Checks a replica's new status.
    pub(crate) fn shown(&mut self, node: NodeId, status: &GroupStatus, findings: &mut Findings) {
        let replicas = self.replicas.entry((node, status.group)).or_default();
        let epoch = status.view.epoch();
        replicas.entered = replicas.entered.max(epoch);
        if matches!(status.role, Role::Learner | Role::Outside) {
            return;
        }
        replicas.voted = replicas.voted.max(Some(epoch));
        if let Some(forgotten) = replicas.forgotten {
            findings.check("DroppedNeverVotes", epoch > forgotten, || {
                format!("expected node {node} to vote in group {} only after epoch {forgotten}, whose votes it has \
                 deleted, but it votes in epoch {epoch}", status.group)
            });
        }
    }

    /// Checks that a node may delete its replica: a majority of its successors has taken over.
    pub(crate) fn dropped(&mut self, node: NodeId, group: GroupId, findings: &mut Findings) {
        let replicas = self.replicas.entry((node, group)).or_default();
        replicas.forgotten = replicas.voted;
        let Some(memberships) = self.groups.get(&group) else { return };
        let Some(last) = memberships.iter().rposition(|of| of.voters.contains(&node)) else { return };
        let is_replaced = memberships.get(last + 1).is_some_and(|next| {
            let has_entered = |voter: &&NodeId| {
                self.replicas.get(&(**voter, group)).is_some_and(|of| of.entered >= next.epoch)
            };
            2 * next.voters.iter().filter(has_entered).count() > next.voters.len()
        });
        findings.check("DropOnlyWhenReplaced", is_replaced, || {
            format!("expected node {node} to keep group {group} until a majority is past epoch {last}, but it dropped it")
        });
    }

    /// Checks the state that the cluster must reach after the faults. `disks` lacks destroyed nodes.
    pub(crate) fn owed(
        &self,
        setup: &PlacementSetup,
        node_changes: &[(WorldTime, NodeStep)],
        disks: &SortedMap<NodeId, Stored>,
        findings: &mut Findings,
    ) {
        let map = &self.map;
        self.enrolments.owed(map, findings);
        findings.check("PlacementSettles", map.is_enabled() && map.moves().next().is_none(), || {
            format!(
                "expected placement to be on and without moves, but the moves are {:?}",
                map.moves().collect::<Vec<_>>()
            )
        });
        for (node, entry) in &map.nodes {
            let is_final = entry.state == NodeState::Draining
                || entry.state == if disks.contains_key(node) { NodeState::Active } else { NodeState::Dead };
            findings.check("PlacementSettles", is_final, || {
                format!("expected node {node} to reach its final state, but it is {}", entry.state.name())
            });
        }
        let load = |node| self.latest().filter(|(_, of)| of.is_member(node)).count();
        let loads: SortedMap<NodeId, usize> = map.active_nodes().map(|node| (node, load(node))).collect();
        // A node change names no zone. `NodeChangeHolds` checks the one that a replacement inherits.
        let zone_of = |node: NodeId| match map.nodes.get(&node) {
            Some(entry) if node_changes.iter().any(|(_, step)| step.joining() == Some(node)) => {
                entry.zone.clone()
            }
            _ => names::zone(setup, node),
        };
        self.check_groups(setup, &loads, &zone_of, findings);
        for (node, load) in &loads {
            let mut mates = loads.iter().filter(|(other, _)| zone_of(**other) == zone_of(*node));
            findings.check("PlacementSettles", mates.all(|(_, other)| *load <= other + 1), || {
                format!(
                    "expected the nodes of a zone to differ by one replica at most, but they hold {loads:?}"
                )
            });
        }
        for (node, Stored { listed, archived }) in
            disks.iter().filter(|(node, _)| map.nodes.contains_key(node))
        {
            let has_left = |group: &&GroupId| {
                self.is_retired(**group)
                    || self
                        .groups
                        .get(group)
                        .and_then(|all| all.last())
                        .is_some_and(|of| !of.is_member(*node))
            };
            let kept = listed.iter().chain(archived).find(has_left);
            findings.check("SpaceReturns", kept.is_none(), || {
                format!("expected node {node} to delete the groups that it has left, but it stores {kept:?}")
            });
            let lacked = self
                .latest()
                .find(|(group, of)| of.is_member(*node) && !listed.contains(group))
                .map(|(group, _)| group);
            findings.check("PlacementSettles", lacked.is_none(), || {
                format!("expected node {node} to store its groups, but it lacks {lacked:?}")
            });
        }
    }

    /// Checks that no node is declared dead that is by itself a third of the cluster. The controller may have
    /// decided by an earlier map, so the largest one counts.
    fn check_deaths(&mut self, next: &Map, findings: &mut Findings) {
        self.active_max = self.active_max.max(self.map.active_nodes().count());
        let is_dead =
            |node: &NodeId| next.nodes.get(node).is_some_and(|entry| entry.state == NodeState::Dead);
        for node in self.map.active_nodes().filter(is_dead) {
            findings.check("DeathCaused", self.active_max > 3, || {
                format!("expected no replacement while a third of the nodes is silent, but node {node} counts as dead")
            });
        }
    }

    /// Checks the number of groups and the voters of each. `loads` counts the replicas of active nodes.
    fn check_groups(
        &self,
        setup: &PlacementSetup,
        loads: &SortedMap<NodeId, usize>,
        zone_of: &dyn Fn(NodeId) -> String,
        findings: &mut Findings,
    ) {
        let replicas = self.map.settings.unwrap_or_default().replicas as usize;
        let with_room: Vec<_> =
            loads.iter().filter(|(_, load)| **load < NODE_REPLICAS_MAX).map(|(node, _)| *node).collect();
        let count = self.groups.len();
        let wanted = loads.len() * setup.replicas_per_node as usize / replicas;
        findings.check("PlacementSettles", count >= wanted || with_room.len() < loads.len(), || {
            format!("expected at least {wanted} groups, but there are {count}")
        });
        let zones =
            |nodes: &[NodeId]| nodes.iter().map(|node| zone_of(*node)).collect::<SortedSet<_>>().len();
        let least = replicas.min(zones(&with_room));
        for (group, Membership { voters, learners, .. }) in self.latest() {
            let is_placed = voters.len() == replicas && voters.iter().all(|voter| loads.contains_key(voter));
            findings.check("PlacementSettles", is_placed && learners.is_empty(), || {
                format!("expected group {group} on {replicas} active nodes, but it has voters {voters:?} and learners {learners:?}")
            });
            findings.check("ZonesApart", zones(voters) >= least, || {
                format!("expected group {group} in {least} zones, but its voters are {voters:?}")
            });
        }
    }

    fn latest(&self) -> impl Iterator<Item = (GroupId, &Membership)> {
        self.groups.iter().filter_map(|(group, all)| Some((*group, all.last()?)))
    }
}
