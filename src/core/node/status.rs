//! The status that a node reports to operators and to the simulator's oracles.

use alloc::vec::Vec;
use core::fmt;

use crate::engine::{Amnesia, Overlong};
use crate::kernel::Schema;
use crate::kernel::{EventPlace, Halt};
use crate::types::{CommitIndex, GroupId, Hash, Incarnation, Nanos, NodeId, Op, View};

/// The status of a node.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct NodeStatus {
    /// The node's lifecycle phase.
    pub phase: Phase,
    /// Number of times the node has booted. 0 until its manifest has been read.
    pub incarnation: Incarnation,
    /// True if the disk is full. The node's primaries then reject new commands.
    pub full: bool,
    /// True if the wall clock has jumped and the node has not accepted the jump yet.
    pub clock_leaps: bool,
    /// The node's replicas, ascending by group. Empty until the node is running.
    pub groups: Vec<GroupStatus>,
    /// Groups that wait for a peer's snapshot because their own is lost, each with the op that it
    /// must cover.
    pub waiting: Vec<(GroupId, Op)>,
    /// Members that are believed to lack entries which this node has dropped. They must fetch a
    /// snapshot.
    pub left_behind: Vec<(GroupId, NodeId)>,
    /// The groups that are halted on this node, with the reasons.
    pub halted: Vec<(GroupId, Halt)>,
    /// Evidence of a disk rollback: the disk lacks state that a peer knows it had. The node is
    /// mute, and must rejoin under a new id.
    pub amnesia: Option<Amnesia>,
}

/// A corrupt part of an archive.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ArchiveRot {
    /// The chunk with this number.
    Chunk(u64),
    /// An entry that has not been sealed into a chunk yet.
    Entry(Op),
}

impl fmt::Display for ArchiveRot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Chunk(number) => write!(f, "chunk {number}"),
            Self::Entry(op) => write!(f, "op {op}"),
        }
    }
}

/// The lifecycle phase of a node.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Phase {
    /// The node is reading its disk.
    #[default]
    Recovering,
    /// The node has recovered and is running.
    Running,
    /// The node has stopped and sends nothing more.
    Halted,
}

/// The role of a replica in its view.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Role {
    /// Leads the view.
    Primary,
    /// Follows the primary and votes.
    Backup,
    /// Replicates the log but does not vote.
    Learner,
    /// Not a member: the node has not been added yet, or was removed.
    Outside,
    /// The view has not started on this replica.
    ViewChange,
}

/// The status of one replica.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct GroupStatus {
    /// The group.
    pub group: GroupId,
    /// The replica's role.
    pub role: Role,
    /// The current view.
    pub view: View,
    /// The view whose log the replica holds.
    pub log_view: View,
    /// The commit index.
    pub commit: CommitIndex,
    /// The highest op in the log.
    pub head: Op,
    /// The highest applied op.
    pub applied: Op,
    /// The op up to which the snapshot on disk covers the log.
    pub saved: Op,
    /// The last op in the archive on disk.
    pub archived: Op,
    /// The part of the archive beyond its configured length, retained because the application
    /// references it.
    pub overlong: Option<Overlong>,
    /// True if the group has reached its journal limit. It rejects new commands until its share
    /// shrinks.
    pub keeps_too_much: bool,
    /// An op at or before which some voter's outcomes diverged from this replica's.
    pub differs_at: Option<Op>,
    /// True if the replica finds no majority of the voters' clocks in agreement. As primary it
    /// could prepare no entry.
    pub lacks_clock: bool,
    /// True if a majority of the voters' clocks agrees on a time that excludes this node's clock.
    pub is_outvoted: bool,
    /// Lead of the log's time over the voters' clocks. The log's time stalls until they catch up.
    pub ahead: Nanos,
    /// The lowest op above `applied` whose payload is missing and must come from a peer.
    pub missing: Option<Op>,
    /// The first corrupt part of the archive. If no peer has an intact copy, no learner can be
    /// promoted.
    pub archive_rot: Option<ArchiveRot>,
    /// The event that the application could not execute, if the replica is halted.
    pub halted: Option<EventPlace>,
    /// The op of the local snapshot, if the replica is halted and that snapshot is corrupt. Even
    /// after a skip, the replica needs a peer's snapshot to resume.
    pub lost_snapshot: Option<Op>,
    /// The application's active schema.
    pub schema: Schema,
    /// Number of unfinished side effects.
    pub side_effects: u64,
    /// The op that emitted the oldest unfinished side effect.
    pub oldest_side_effect: Option<Op>,
    /// Number of dead-lettered side effects, which wait for an operator.
    pub dead: u64,
    /// Chained hash of (op, outcomes) over all applied entries.
    pub applied_digest: Hash,
}
