//! The placement map: the cluster's nodes, its groups, and the holders of each group.
//!
//! Invariants:
//! * A group's holders are its recorded members, and the target of its move.
//! * A group has at most one move, and a group id is never reused.
//!
//! Turning placement on *adopts* the groups from formatting. Those are never retired, because older topics are
//! routed by them. A founded group is retired only while it has no partition.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use crate::model::Feature;
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};
use chronon_core::types::{
    AssignedGroup, Assignment, Epoch, GroupId, GroupInit, Nanos, NodeId, Protocol, usize_of,
};

/// The placement of all groups. It is empty until an operator turns placement on.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Map {
    /// The number of changes so far.
    pub version: u64,
    /// `Some` once an operator has turned placement on.
    pub settings: Option<Settings>,
    /// The nodes.
    pub nodes: BTreeMap<NodeId, NodeEntry>,
    /// The groups. There are none until the controller has adopted those from formatting.
    pub groups: BTreeMap<GroupId, GroupEntry>,
    /// The id of the next group.
    pub next_group: u32,
    /// True once access control may be on. Brokers then serve only while they can read the catalog.
    pub guards_access: bool,
}

/// The operator's settings.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Settings {
    /// The number of voters of each group.
    pub replicas: u32,
    /// Groups are founded until a node holds this many replicas on average.
    pub replicas_per_node: u32,
    /// The time after which a silent node's replicas are replaced.
    pub replace_after: Nanos,
    /// Bytes a second at which a new replica copies an archive, or 0 for any rate.
    pub move_rate: u64,
}

/// A node.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct NodeEntry {
    /// Its peer address. It is empty until another node reports it.
    pub address: String,
    /// Its zone. All nodes without one count as one zone.
    pub zone: String,
    /// Its state.
    pub state: NodeState,
    /// The version of its latest assignment.
    pub assigned: u64,
    /// The version that it has reported as durable.
    pub confirmed: u64,
    /// True while its broker reads logs, as for a backup. All nodes then keep their archives.
    pub reads_logs: bool,
    /// True if its disk lacks an assignment that it had confirmed.
    pub has_lost_disk: bool,
}

/// The state of a node. Only an active one keeps or gets replicas.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum NodeState {
    /// It holds its share.
    #[default]
    Active,
    /// An operator has drained it. It still serves clients.
    Draining,
    /// It was silent for too long, and becomes active if it returns.
    Dead,
    /// An operator has decommissioned it. It leaves the map once it holds nothing.
    Leaving,
}

/// A consensus group.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct GroupEntry {
    /// Its bootstrap parameters.
    pub init: GroupInit,
    /// Its consensus protocol.
    pub protocol: Protocol,
    /// Its origin and use.
    pub usage: Usage,
    /// Its members before the current move.
    pub members: Members,
    /// The nodes that are to hold a replica, each with [`AssignedGroup::from_epoch`].
    pub holders: BTreeMap<NodeId, Epoch>,
    /// The move in progress.
    pub moving: Option<Move>,
}

/// The origin and use of a group.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Usage {
    /// Formatting created it. It is never retired, because older topics are routed by these groups.
    Original,
    /// It was founded for partitions of any topic.
    Shared,
    /// It was founded for one partition.
    Dedicated,
}

/// The members of a group in one epoch.
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Members {
    /// The epoch.
    pub epoch: Epoch,
    /// The voters, ascending.
    pub voters: Vec<NodeId>,
    /// The learners, ascending.
    pub learners: Vec<NodeId>,
}

/// The move of one replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct Move {
    /// The member that leaves, unless the group gains a replica.
    pub from: Option<NodeId>,
    /// The node that becomes a voter, unless the group loses a replica.
    pub to: Option<NodeId>,
    /// The cause.
    pub reason: Reason,
}

/// The cause of a move, most urgent first.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum Reason {
    /// A voter is dead, or the group has too few.
    Repair,
    /// A voter is draining or leaving.
    Drain,
    /// The group has too many members.
    Surplus,
    /// Its voters can be spread over more zones.
    Zones,
    /// One node holds at least two replicas more than another.
    Load,
}

/// A query for the map.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub enum MapQuery {
    /// The map, if its version is above this one.
    After(u64),
    /// The map and the partition counts.
    Full,
}

/// The answer to a [`MapQuery`].
#[derive(Clone, Debug, Default, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct MapView {
    /// The map, or an empty one of version 0 if it is not newer.
    pub map: Map,
    /// The number of partitions in each group that has some.
    pub partitions: BTreeMap<GroupId, u32>,
}

impl Map {
    /// Returns true once the map determines the groups that each node holds.
    pub fn is_enabled(&self) -> bool {
        !self.groups.is_empty()
    }

    /// Returns all groups of kind `events`, ascending.
    pub fn event_groups(&self) -> impl Iterator<Item = GroupId> {
        self.groups.iter().filter(|(_, group)| group.init.kind == EVENTS).map(|(id, _)| *id)
    }

    /// Returns the groups that take partitions of any topic, ascending.
    pub fn shared_groups(&self) -> impl Iterator<Item = GroupId> {
        self.event_groups().filter(|id| self.groups[id].usage != Usage::Dedicated)
    }

    /// Returns the groups of kind `events` that formatting created, ascending.
    pub fn original_event_groups(&self) -> impl Iterator<Item = GroupId> {
        self.event_groups().filter(|id| self.groups[id].usage == Usage::Original)
    }

    /// Returns the groups that `node` is to hold.
    pub fn held_by(&self, node: NodeId) -> impl Iterator<Item = &GroupEntry> {
        self.groups.values().filter(move |group| group.holders.contains_key(&node))
    }

    /// Returns the moves in progress.
    pub fn moves(&self) -> impl Iterator<Item = (GroupId, Move)> {
        self.groups.iter().filter_map(|(id, group)| Some((*id, group.moving?)))
    }

    /// Returns the assignment of a node that is in the map, once placement is enabled.
    pub fn assignment(&self, node: NodeId) -> Option<Assignment> {
        let version = self.nodes.get(&node).filter(|_| self.is_enabled())?.assigned;
        let assigned = |group: &GroupEntry| AssignedGroup {
            init: group.init.clone(),
            protocol: group.protocol,
            from_epoch: group.holders[&node],
        };
        let peers: BTreeSet<&NodeId> = self.held_by(node).flat_map(|group| group.holders.keys()).collect();
        let adopted = self.groups.values().filter(|group| group.usage == Usage::Original);
        Some(Assignment {
            version,
            groups: self.held_by(node).map(assigned).collect(),
            adopted: adopted.map(|group| group.init.group).collect(),
            peers: peers.into_iter().copied().filter(|peer| *peer != node).collect(),
            copy_rate: self.settings?.move_rate,
            schema: Feature::Placement.first_schema().0,
        })
    }

    /// Returns the number of groups at which the active nodes hold `replicas_per_node` on average.
    pub fn groups_wanted(&self) -> usize {
        let per_node = self.settings.map_or(0, |settings| usize_of(settings.replicas_per_node.into()));
        (self.active_nodes().count() * per_node / self.replicas()).min(GROUPS_MAX)
    }

    /// Returns the nodes in the state [`NodeState::Active`].
    pub fn active_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied().filter(|node| self.is_active(*node))
    }

    pub(super) fn is_active(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|entry| entry.state == NodeState::Active)
    }

    pub(super) fn replicas(&self) -> usize {
        usize_of(self.settings.unwrap_or_default().replicas.into())
    }
}

impl Default for Settings {
    fn default() -> Self {
        Self { replicas: 3, replicas_per_node: 16, replace_after: Nanos::from_secs(600), move_rate: 64 << 20 }
    }
}

impl NodeEntry {
    /// Returns true if the node's disk has its latest assignment.
    pub fn is_current(&self) -> bool {
        self.confirmed >= self.assigned
    }
}

impl NodeState {
    /// Returns the name used in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Draining => "draining",
            Self::Dead => "dead",
            Self::Leaving => "leaving",
        }
    }
}

impl Reason {
    /// Returns the name used in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Repair => "repair",
            Self::Drain => "drain",
            Self::Surplus => "surplus",
            Self::Zones => "zones",
            Self::Load => "load",
        }
    }
}

impl Members {
    /// Returns the voters, then the learners.
    pub fn all(&self) -> impl Iterator<Item = NodeId> {
        self.voters.iter().chain(&self.learners).copied()
    }
}

/// Maximum number of groups. The whole map must fit one answer.
pub(super) const GROUPS_MAX: usize = 2000;
const EVENTS: &str = "events";
