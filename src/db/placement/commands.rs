//! The commands that change the placement map. Each is checked against the current map, because it
//! may come from a deposed controller.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use super::error::{PlacementError, ZONE_BYTES_MAX};
use super::layout::Layout;
use super::map::{GROUPS_MAX, GroupEntry, Map, Members, Move, NodeEntry, NodeState, Settings, Usage};
use crate::model::Feature;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::collections::sorted::Order as _;
use chronon_core::types::{
    ADDRESS_BYTES_MAX, Epoch, GroupId, GroupInit, LEARNERS_MAX, NODE_REPLICAS_MAX, Nanos, NodeId,
    PLACED_NODES_MAX, Protocol, VOTERS_MAX, u64_of, usize_of,
};

/// An operator's change. Repeating one has no further effect.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Change {
    /// Turns placement on, or changes the [`Settings`] that are given.
    Configure {
        /// See [`Settings::replicas`].
        replicas: Option<u32>,
        /// See [`Settings::replicas_per_node`].
        replicas_per_node: Option<u32>,
        /// See [`Settings::replace_after`].
        replace_after: Option<Nanos>,
        /// See [`Settings::move_rate`].
        move_rate: Option<u64>,
        /// New zones of nodes.
        zones: Vec<(NodeId, String)>,
    },
    /// Adds a node, or makes a known one active.
    Add {
        /// The node.
        node: NodeId,
        /// Its peer address.
        address: String,
        /// Its zone. `None` keeps that of a known node.
        zone: Option<String>,
    },
    /// Moves all replicas off a node.
    Drain(NodeId),
    /// Makes a draining or leaving node active again.
    Resume(NodeId),
    /// Drains a node, and then removes it from the cluster.
    Decommission(NodeId),
    /// Adds a node under an id that no node has had. While every node holds every group, it also raises the
    /// replication factor, up to three.
    Enrol {
        /// The node.
        node: NodeId,
        /// Its peer address.
        address: String,
        /// Its zone. `None` takes that of the node that it replaces.
        zone: Option<String>,
        /// A node that leaves in the same step, and whose address the new one may have.
        replaces: Option<NodeId>,
    },
    /// Gives a node another peer address.
    Readdress {
        /// The node.
        node: NodeId,
        /// Its new address.
        address: String,
    },
}

impl Change {
    /// Returns the feature that the catalog needs for the change.
    pub fn feature(&self) -> Feature {
        match self {
            Self::Configure { .. }
            | Self::Add { .. }
            | Self::Drain(_)
            | Self::Resume(_)
            | Self::Decommission(_) => Feature::Placement,
            Self::Enrol { .. } | Self::Readdress { .. } => Feature::Enrolment,
        }
    }
}

/// A broker's report about its node.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct NodeReport {
    /// The node.
    pub node: NodeId,
    /// The version of the assignment on its disk.
    pub version: u64,
    /// See [`NodeEntry::reads_logs`].
    pub reads_logs: bool,
    /// See [`NodeEntry::has_lost_disk`].
    pub has_lost_disk: bool,
    /// The peer addresses that it knows and the map lacks.
    pub addresses: Vec<(NodeId, String)>,
}

/// A command to the map. Its answer is an encoded `Result<(), PlacementError>`.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum PlacementCommand {
    /// An operator's change.
    Change {
        /// The change.
        change: Change,
        /// The members of all groups. Used only when placement is turned on.
        nodes: Vec<NodeId>,
        /// The number of those groups, likewise.
        groups: u64,
    },
    /// A broker's report.
    Report(NodeReport),
    /// Sets [`Map::guards_access`], which every node then has to confirm.
    GuardAccess,
    /// Enters the groups that formatting created.
    Adopt(Vec<(GroupInit, Protocol, Members)>),
    /// Founds shared groups, up to [`Map::groups_wanted`].
    Grow,
    /// Retires empty shared groups, down to [`Map::groups_wanted`].
    Shrink,
    /// Begins moves, each of a group in the given epoch.
    Begin(Vec<(GroupId, Epoch, Move)>),
    /// Records later members of groups, and ends their moves. Other nodes then drop their replicas.
    Finish(Vec<(GroupId, Members)>),
    /// Declares an active node dead.
    Fail(NodeId),
    /// Makes a dead node active.
    Revive(NodeId),
    /// Removes a leaving node that holds nothing.
    Forget(NodeId),
}

type Done = Result<(), PlacementError>;

impl Map {
    /// Applies a command completely, or not at all. `partitions` counts those of each group.
    ///
    /// # Errors
    /// [`PlacementError`].
    pub fn execute(
        &mut self,
        command: PlacementCommand,
        partitions: &BTreeMap<GroupId, u32>,
    ) -> Result<(), PlacementError> {
        self.transact(|map| match command {
            PlacementCommand::Change { change, nodes, groups } => {
                if map.settings.is_none() {
                    ensure(matches!(change, Change::Configure { .. }), PlacementError::Off)?;
                    ensure(groups <= u64_of(NODE_REPLICAS_MAX), PlacementError::TooManyOriginals)?;
                    nodes.into_iter().try_for_each(|node| map.enter(node).map(drop))?;
                }
                map.change(change, partitions)
            }
            PlacementCommand::Report(report) => map.take_report(report),
            PlacementCommand::GuardAccess => {
                if !core::mem::replace(&mut map.guards_access, true) {
                    map.reassign_all();
                }
                Ok(())
            }
            PlacementCommand::Adopt(groups) => map.adopt(groups),
            PlacementCommand::Grow => {
                let count = map.groups_wanted().saturating_sub(map.groups.len());
                map.found(count, Usage::Shared, None).map(drop)
            }
            PlacementCommand::Shrink => {
                map.spare_groups(partitions).into_iter().for_each(|group| map.remove_group(group));
                Ok(())
            }
            PlacementCommand::Begin(moves) => {
                moves.into_iter().try_for_each(|(group, epoch, step)| map.begin(group, epoch, step))
            }
            PlacementCommand::Finish(all) => {
                all.into_iter().try_for_each(|(id, members)| map.finish(id, members))
            }
            PlacementCommand::Fail(node) => map.change_state(node, NodeState::Active, NodeState::Dead),
            PlacementCommand::Revive(node) => map.change_state(node, NodeState::Dead, NodeState::Active),
            PlacementCommand::Forget(node) => {
                let was_leaving = map.nodes.remove(&node).is_some_and(|of| of.state == NodeState::Leaving);
                ensure(was_leaving && map.held_by(node).next().is_none(), PlacementError::Outdated)
            }
        })
    }

    /// Founds a group for each of `count` partitions. `None` selects the cluster's protocol.
    ///
    /// # Errors
    /// [`PlacementError`] if placement is off or the nodes have no room.
    pub fn found_dedicated(
        &mut self,
        count: u32,
        protocol: impl Into<Option<Protocol>>,
    ) -> Result<Vec<GroupId>, PlacementError> {
        self.transact(|map| {
            let before = map.groups.len();
            let count = usize_of(count.into());
            let founded = map.found(count, Usage::Dedicated, protocol.into())?;
            ensure(founded.len() == count, map.no_room(before + count)).map(|()| founded)
        })
    }

    /// Retires a dedicated group whose partition is gone. Does nothing for any other group.
    pub fn retire(&mut self, group: GroupId) {
        if self.groups.get(&group).is_some_and(|entry| entry.usage == Usage::Dedicated) {
            self.remove_group(group);
            self.version += 1;
        }
    }

    /// Returns the empty shared groups beyond [`Map::groups_wanted`].
    pub fn spare_groups(&self, partitions: &BTreeMap<GroupId, u32>) -> Vec<GroupId> {
        let excess = self.groups.len().saturating_sub(self.groups_wanted());
        let mut empty = self.empty_groups(partitions);
        // Retiring a group on an inactive node saves a move.
        empty.order_by_key(|id| self.groups[id].holders.keys().all(|node| self.is_active(*node)));
        empty.truncate(excess);
        empty
    }

    /// Returns true if a move stays within the limits of concurrent moves into and out of a node.
    pub(super) fn admits(&self, step: Move, beside: impl Iterator<Item = Move>) -> bool {
        let mut into = 0;
        let mut out = 0;
        for other in self.moves().map(|(_, other)| other).chain(beside) {
            into += usize::from(step.to.is_some() && other.to == step.to);
            out += usize::from(step.from.is_some() && other.from == step.from);
        }
        // A dead node sends no data, so its replicas are rebuilt on many nodes at once.
        let is_dead = |node| self.nodes.get(&node).is_some_and(|entry| entry.state == NodeState::Dead);
        let has_room = step.to.is_none_or(|to| self.held_by(to).count() < NODE_REPLICAS_MAX);
        into < MOVES_IN_MAX && (out < MOVES_OUT_MAX || step.from.is_some_and(is_dead)) && has_room
    }

    fn transact<T>(
        &mut self,
        edit: impl FnOnce(&mut Self) -> Result<T, PlacementError>,
    ) -> Result<T, PlacementError> {
        let mut next = self.clone();
        let result = edit(&mut next)?;
        if next != *self {
            *self = Self { version: self.version + 1, ..next };
        }
        Ok(result)
    }

    fn change(&mut self, change: Change, partitions: &BTreeMap<GroupId, u32>) -> Done {
        match change {
            Change::Configure { replicas, replicas_per_node, replace_after, move_rate, zones } => {
                let before = self.settings;
                let base = self.settings.unwrap_or_default();
                let settings = Settings {
                    replicas: replicas.unwrap_or(base.replicas),
                    replicas_per_node: replicas_per_node.unwrap_or(base.replicas_per_node),
                    replace_after: replace_after.unwrap_or(base.replace_after),
                    move_rate: move_rate.unwrap_or(base.move_rate),
                };
                self.settings = Some(checked(settings)?);
                zones.into_iter().try_for_each(|(node, zone)| self.set_zone(node, &zone))?;
                let is_same = before.is_some_and(|before| before.replicas == settings.replicas);
                if is_same { Ok(()) } else { self.check_room(partitions) }
            }
            Change::Add { node, address, zone } => {
                self.check_free(&address, node)?;
                // A mistyped id would otherwise cut a working node off from its peers.
                let entry = self.enter(node)?;
                let is_in_use =
                    entry.confirmed > 0 && entry.state != NodeState::Dead && !entry.address.is_empty();
                ensure(!is_in_use || entry.address == address, PlacementError::OtherAddress(node))?;
                entry.address = address;
                zone.map_or(Ok(()), |zone| self.set_zone(node, &zone))?;
                self.activate(node)
            }
            Change::Resume(node) => self.activate(node),
            Change::Drain(node) => self.deactivate(node, NodeState::Draining, partitions),
            Change::Decommission(node) => self.deactivate(node, NodeState::Leaving, partitions),
            Change::Enrol { node, address, zone, replaces } => self.enrol(node, address, zone, replaces),
            Change::Readdress { node, address } => {
                // The address need not be free, because two nodes may swap theirs.
                check_address(&address)?;
                self.node(node)?.address = address;
                Ok(())
            }
        }
    }

    fn enrol(
        &mut self,
        node: NodeId,
        address: String,
        zone: Option<String>,
        replaces: Option<NodeId>,
    ) -> Done {
        if let Some(known) = self.nodes.get(&node) {
            // A late repetition must not undo a drain, or a later change of the replication factor.
            return ensure(known.address == address, PlacementError::IdUsed { last: node });
        }
        let active_before = self.active_nodes().count();
        let mut inherited_zone = String::new();
        if let Some(former) = replaces {
            let entry = self.node(former)?;
            entry.state = NodeState::Leaving;
            inherited_zone.clone_from(&entry.zone);
        }
        self.check_free(&address, node)?;
        self.enter(node)?.address = address;
        self.set_zone(node, &zone.unwrap_or(inherited_zone))?;
        let is_on_all_nodes = replaces.is_none() && self.replicas() == active_before;
        if let Some(settings) = &mut self.settings
            && is_on_all_nodes
            && settings.replicas < Settings::default().replicas
        {
            settings.replicas += 1;
        }
        Ok(())
    }

    /// Checks that an address is valid, and that no active node but `node` has it.
    fn check_free(&self, address: &str, node: NodeId) -> Done {
        check_address(address)?;
        let has_it = |other: &NodeId| *other != node && self.nodes[other].address == address;
        match self.active_nodes().find(has_it).filter(|_| !address.is_empty()) {
            Some(other) => Err(PlacementError::AddressInUse(other)),
            None => Ok(()),
        }
    }

    fn activate(&mut self, node: NodeId) -> Done {
        let entry = self.node(node)?;
        entry.state = NodeState::Active;
        ensure(!entry.has_lost_disk, PlacementError::LostDisk(node))
    }

    fn deactivate(&mut self, node: NodeId, state: NodeState, partitions: &BTreeMap<GroupId, u32>) -> Done {
        self.node(node)?.state = state;
        ensure(self.active_nodes().next().is_some(), PlacementError::LastHolder(node))?;
        let is_empty = self.is_enabled() && self.held_by(node).next().is_none();
        if is_empty { Ok(()) } else { self.check_room(partitions) }
    }

    /// Checks that the active nodes can hold every group that cannot be retired.
    fn check_room(&self, partitions: &BTreeMap<GroupId, u32>) -> Done {
        let nodes = self.active_nodes().count();
        let replicas = self.settings.unwrap_or_default().replicas;
        ensure(nodes >= self.replicas(), PlacementError::TooFewNodes { replicas, nodes: u64_of(nodes) })?;
        let groups = self.groups.len() - self.empty_groups(partitions).len();
        ensure(groups * self.replicas() <= nodes * NODE_REPLICAS_MAX, self.no_room(groups))
    }

    fn no_room(&self, groups: usize) -> PlacementError {
        let replicas = self.settings.unwrap_or_default().replicas;
        let nodes = self.active_nodes().count();
        PlacementError::NoRoom { groups: u64_of(groups), replicas, nodes: u64_of(nodes) }
    }

    /// Returns the founded shared groups without partitions, newest first.
    fn empty_groups(&self, partitions: &BTreeMap<GroupId, u32>) -> Vec<GroupId> {
        let shared = self.groups.iter().rev().filter(|(_, group)| group.usage == Usage::Shared);
        shared.map(|(id, _)| *id).filter(|id| partitions.get(id).is_none_or(|count| *count == 0)).collect()
    }

    fn take_report(&mut self, report: NodeReport) -> Done {
        let entry = self.node(report.node)?;
        entry.confirmed = entry.confirmed.max(report.version);
        entry.reads_logs = report.reads_logs;
        entry.has_lost_disk |= report.has_lost_disk;
        for (node, address) in report.addresses {
            check_address(&address)?;
            if let Some(entry) = self.nodes.get_mut(&node).filter(|entry| entry.address.is_empty()) {
                entry.address = address;
            }
        }
        Ok(())
    }

    fn adopt(&mut self, groups: Vec<(GroupInit, Protocol, Members)>) -> Done {
        ensure(self.settings.is_some() && !self.is_enabled(), PlacementError::Outdated)?;
        ensure(groups.len() <= NODE_REPLICAS_MAX, PlacementError::TooManyOriginals)?;
        for (init, protocol, members) in groups {
            ensure(init.validate().is_ok() && is_valid(&members), PlacementError::Outdated)?;
            members.all().try_for_each(|node| self.enter(node).map(drop))?;
            self.next_group = self.next_group.max(FIRST_FOUNDED).max(init.group.get().saturating_add(1));
            self.add_group(init, protocol, Usage::Original, members);
        }
        self.reassign_all();
        Ok(())
    }

    /// Founds up to `count` groups like the first events group, while the nodes have room.
    fn found(
        &mut self,
        count: usize,
        usage: Usage,
        protocol: Option<Protocol>,
    ) -> Result<Vec<GroupId>, PlacementError> {
        let model = self.groups[&self.original_event_groups().next().ok_or(PlacementError::Off)?].clone();
        ensure(self.groups.len() + count <= GROUPS_MAX, PlacementError::TooManyGroups)?;
        let founders = Layout::founders(self, (self.next_group..u32::MAX).take(count).map(GroupId::new));
        for (group, voters) in &founders {
            let init = GroupInit { group: *group, voters: voters.clone(), ..model.init.clone() };
            let members = Members { voters: voters.clone(), ..Members::default() };
            self.add_group(init, protocol.unwrap_or(model.protocol), usage, members);
            self.next_group += 1;
        }
        Ok(founders.into_iter().map(|(group, _)| group).collect())
    }

    fn add_group(&mut self, init: GroupInit, protocol: Protocol, usage: Usage, members: Members) {
        members.all().for_each(|node| self.reassign(node));
        let holders = members.all().map(|node| (node, Epoch::default())).collect();
        self.groups.insert(init.group, GroupEntry { init, protocol, usage, members, holders, moving: None });
    }

    fn remove_group(&mut self, group: GroupId) {
        let holders = self.groups.remove(&group).map(|entry| entry.holders).unwrap_or_default();
        holders.into_keys().for_each(|node| self.reassign(node));
    }

    fn begin(&mut self, id: GroupId, epoch: Epoch, step: Move) -> Done {
        let is_allowed =
            self.admits(step, core::iter::empty()) && step.to.is_none_or(|to| self.is_active(to));
        let replicas = self.replicas();
        let group = self.groups.get_mut(&id).ok_or(PlacementError::Outdated)?;
        let Members { voters, learners, .. } = &group.members;
        let fits = match (step.from, step.to) {
            (_, Some(to)) if group.holders.contains_key(&to) => false,
            (Some(from), Some(_)) => voters.contains(&from),
            (Some(from), None) => {
                learners.contains(&from) || voters.contains(&from) && voters.len() > replicas
            }
            (None, Some(_)) => voters.len() < replicas,
            (None, None) => false,
        };
        let is_free = group.moving.is_none() && group.members.epoch == epoch;
        ensure(is_allowed && fits && is_free, PlacementError::Outdated)?;
        group.moving = Some(step);
        if let Some(to) = step.to {
            group.holders.insert(to, epoch.next());
            self.reassign(to);
        }
        Ok(())
    }

    fn finish(&mut self, id: GroupId, members: Members) -> Done {
        let group = self.groups.get_mut(&id).ok_or(PlacementError::Outdated)?;
        ensure(members.epoch > group.members.epoch && is_valid(&members), PlacementError::Outdated)?;
        let left = group.holders.extract_if(.., |holder, _| members.all().all(|node| node != *holder));
        let mut changed: Vec<NodeId> = left.map(|(node, _)| node).collect();
        // An operator may have added a member while placement was being turned on.
        let joined: Vec<NodeId> = members.all().filter(|node| !group.holders.contains_key(node)).collect();
        group.holders.extend(joined.iter().map(|node| (*node, group.members.epoch.next())));
        (group.members, group.moving) = (members, None);
        changed.extend(joined);
        for node in changed {
            self.enter(node)?;
            self.reassign(node);
        }
        Ok(())
    }

    fn change_state(&mut self, node: NodeId, from: NodeState, to: NodeState) -> Done {
        ensure(core::mem::replace(&mut self.node(node)?.state, to) == from, PlacementError::Outdated)
    }

    fn set_zone(&mut self, node: NodeId, zone: &str) -> Done {
        let zone = zone.trim();
        let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        ensure(zone.len() <= ZONE_BYTES_MAX && zone.chars().all(is_allowed), PlacementError::BadZone)?;
        self.node(node)?.zone = zone.to_ascii_lowercase();
        Ok(())
    }

    fn node(&mut self, node: NodeId) -> Result<&mut NodeEntry, PlacementError> {
        self.nodes.get_mut(&node).ok_or(PlacementError::UnknownNode(node))
    }

    fn enter(&mut self, node: NodeId) -> Result<&mut NodeEntry, PlacementError> {
        ensure(
            self.nodes.contains_key(&node) || self.nodes.len() < PLACED_NODES_MAX,
            PlacementError::TooManyNodes,
        )?;
        Ok(self.nodes.entry(node).or_insert(NodeEntry { assigned: self.version + 1, ..NodeEntry::default() }))
    }

    /// Notes that the change in progress alters the node's assignment.
    fn reassign(&mut self, node: NodeId) {
        self.nodes.entry(node).and_modify(|entry| entry.assigned = self.version + 1);
    }

    fn reassign_all(&mut self) {
        self.nodes.values_mut().for_each(|entry| entry.assigned = self.version + 1);
    }
}

fn checked(settings: Settings) -> Result<Settings, PlacementError> {
    let Settings { replicas, replicas_per_node, replace_after, move_rate } = settings;
    let is_within = |count: u32, max| (1..=max).contains(&usize_of(count.into()));
    ensure(is_within(replicas, VOTERS_MAX), PlacementError::BadReplicas(replicas))?;
    ensure(
        is_within(replicas_per_node, NODE_REPLICAS_MAX),
        PlacementError::BadReplicasPerNode(replicas_per_node),
    )?;
    ensure(replace_after >= Nanos::from_secs(1), PlacementError::BadReplaceAfter)?;
    ensure(move_rate == 0 || move_rate >= 1 << 10, PlacementError::BadMoveRate).map(|()| settings)
}

fn check_address(address: &str) -> Done {
    let is_valid = address.len() <= ADDRESS_BYTES_MAX && address.bytes().all(|byte| byte.is_ascii_graphic());
    ensure(is_valid, PlacementError::BadAddress)
}

fn is_valid(Members { epoch, voters, learners }: &Members) -> bool {
    (1..=VOTERS_MAX).contains(&voters.len()) && learners.len() <= LEARNERS_MAX && epoch.get() < u32::MAX
}

fn ensure(condition: bool, error: PlacementError) -> Done {
    if condition { Ok(()) } else { Err(error) }
}

/// A node fetches one snapshot and one archive chunk at a time, so a second move would only wait.
const MOVES_IN_MAX: usize = 1;
const MOVES_OUT_MAX: usize = 2;
/// The lowest id of a founded group, which sets these apart from the groups of formatting.
const FIRST_FOUNDED: u32 = 100;
