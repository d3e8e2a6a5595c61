//! Staged faults, which unfold in several steps or wait for a moment of the protocol.
//!
//! A fault at a random time rarely lands in a window of a few milliseconds, such as the round trip
//! of a read or of a promotion. These faults are armed at their start time and strike when the
//! window opens.

use std::fmt;

use chronon_core::types::NodeId;

use crate::env::net::{DropRule, Endpoint, RaftKind};
use crate::faults::roles::{naming_roles, node_text, nodes_of_rule};
use crate::time::WorldTime;
use crate::units::show_span;

/// One staged fault.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct StagedFault {
    /// The time at which the fault is armed.
    pub at: WorldTime,
    /// The kind of fault and its parameters.
    pub what: Staged,
}

/// A kind of staged fault. Durations are in nanoseconds of simulated time.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Staged {
    /// A process is killed as it submits its next fsync barrier. Its writes stay in the disk's
    /// cache, where the next process reads them. The machine then loses power.
    Kill {
        /// The affected node.
        node: NodeId,
        /// The time until the process restarts, after the kill and after the power loss.
        down_ns: u64,
        /// The power fails as the next process submits this disk operation, counted from 1 without
        /// reads.
        nth: u64,
    },
    /// The messages and requests of a period are all delivered again later, in their order.
    Rerun {
        /// The receiver, or `None` for every node.
        node: Option<NodeId>,
        /// The length of the period.
        for_ns: u64,
        /// The delay of the second delivery.
        after_ns: u64,
    },
    /// A node is hit at the next occurrence of a moment, in any group.
    Aimed {
        /// The moment.
        moment: Moment,
        /// The node that is hit.
        target: Target,
        /// The way in which it is hit.
        strike: Strike,
        /// The duration, or the downtime.
        for_ns: u64,
    },
    /// A `drop` fault for one kind of Raft's messages, which a [`DropRule`] cannot name.
    DropRaft {
        /// The kind to drop.
        kind: RaftKind,
        /// The further conditions.
        rule: DropRule,
        /// The duration.
        for_ns: u64,
    },
}

/// A moment of the protocol, at which one node, the actor, addresses another, its peer.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Moment {
    /// A primary asks a replica to confirm its view for a linearizable read.
    Read,
    /// A primary acknowledges a command to a client. The peer is the primary too.
    Commit,
    /// A primary prepares the entry that makes a learner a voter.
    Promotion,
    /// A primary prepares any other entry that adds or removes a node.
    Reconfiguration,
    /// A replica sends its log to the primary of the next view, or grants a candidate its vote.
    ViewChange,
    /// A new primary announces its view to a replica, or sends it the no-op of its term.
    ViewStart,
    /// A node sends a chunk of a snapshot to a replica that installs it.
    Snapshot,
    /// A primary transfers leadership to another voter.
    Transfer,
    /// A primary starts an attempt at a side effect. The peer is the primary too.
    SideEffect,
}

/// One of the two nodes of a [`Moment`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Target {
    /// The node that acts.
    Actor,
    /// The node that it addresses.
    Peer,
}

/// The way in which an aimed fault hits its target.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Strike {
    /// The process crashes.
    Crash,
    /// Every process crashes.
    PowerLoss,
    /// The process is suspended.
    Pause,
    /// The node is cut off from the group's other voters. Learners and clients still reach it.
    Isolate,
    /// The node's later messages to and from other nodes are held back, and delivered afterwards.
    Clog,
    /// The node's disk completes no operations.
    DiskStall,
}

impl Moment {
    /// Every variant with its name in scenarios.
    pub const WORDS: &[(Self, &'static str)] = &[
        (Self::Read, "read"),
        (Self::Commit, "commit"),
        (Self::Promotion, "promotion"),
        (Self::Reconfiguration, "reconfiguration"),
        (Self::ViewChange, "view_change"),
        (Self::ViewStart, "view_start"),
        (Self::Snapshot, "snapshot"),
        (Self::Transfer, "transfer"),
        (Self::SideEffect, "side_effect"),
    ];
}

impl Target {
    /// Every variant with its name in scenarios.
    pub const WORDS: &[(Self, &'static str)] = &[(Self::Actor, "actor"), (Self::Peer, "peer")];
}

impl Strike {
    /// Every variant with its name in scenarios.
    pub const WORDS: &[(Self, &'static str)] = &[
        (Self::Crash, "crash"),
        (Self::PowerLoss, "power_loss"),
        (Self::Pause, "pause"),
        (Self::Isolate, "isolate"),
        (Self::Clog, "clog"),
        (Self::DiskStall, "disk_stall"),
    ];
}

/// Returns the name of `value` in its table of names.
pub(crate) fn word_of<T: PartialEq>(words: &[(T, &'static str)], value: T) -> &'static str {
    let known = words.iter().find(|(other, _)| *other == value);
    known.expect("every variant of this enum must be listed in its table of names").1
}

impl Staged {
    /// The name and description of every kind of staged fault.
    pub const WORDS: &[(&'static str, &'static str)] = &[
        ("kill", "a process dies and restarts with its unsynced writes still readable; then the power fails"),
        ("message_rerun", "all messages of a period are delivered again much later, in their order"),
        ("aimed", "a node is hit at the next read, commit, promotion, view change or similar moment"),
    ];

    /// Returns the name used in scenarios and summaries.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Kill { .. } => "kill",
            Self::Rerun { .. } => "message_rerun",
            Self::Aimed { .. } => "aimed",
            Self::DropRaft { .. } => "drop",
        }
    }

    /// Returns the node that the fault names, if any.
    pub fn node(&self) -> Option<NodeId> {
        match *self {
            Self::Kill { node, .. } => Some(node),
            Self::Rerun { node, .. } => node,
            Self::Aimed { .. } | Self::DropRaft { .. } => None,
        }
    }

    /// Returns every mention of a node or a role.
    pub(crate) fn nodes_mut(&mut self) -> Vec<&mut NodeId> {
        match self {
            Self::Kill { node, .. } => vec![node],
            Self::Rerun { node, .. } => node.iter_mut().collect(),
            Self::DropRaft { rule, .. } => nodes_of_rule(rule),
            Self::Aimed { .. } => Vec::new(),
        }
    }

    /// Returns true if the fault names no endpoint other than the nodes that `exists` accepts.
    pub(crate) fn is_among(&self, exists: impl Fn(NodeId) -> bool) -> bool {
        let ends = match self {
            Self::DropRaft { rule, .. } => [rule.from, rule.to],
            _ => [self.node().map(Endpoint::Node), None],
        };
        ends.iter().flatten().all(|end| matches!(end, Endpoint::Node(node) if exists(*node)))
    }

    /// Returns the fault's duration, or the downtime of the process that it kills.
    pub fn span_mut(&mut self) -> &mut u64 {
        match self {
            Self::Kill { down_ns, .. } => down_ns,
            Self::Rerun { for_ns, .. } | Self::Aimed { for_ns, .. } | Self::DropRaft { for_ns, .. } => for_ns,
        }
    }
}

impl fmt::Display for Staged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = self.word();
        match *self {
            Self::Kill { node, down_ns, nth } => write!(
                f,
                "{word} {} at its next barrier, power loss at disk operation {nth} of its restart, down {}",
                node_text(node),
                show_span(down_ns)
            ),
            Self::Rerun { node, for_ns, after_ns } => {
                let to = node.map_or_else(|| "every node".to_owned(), node_text);
                write!(f, "{word} to {to} of the next {}, {} later", show_span(for_ns), show_span(after_ns))
            }
            Self::DropRaft { kind, rule, for_ns } => {
                let conditions = naming_roles(&rule, fmt::from_fn(|f| rule.write_conditions(f)));
                write!(f, "{word} {}{conditions} for {}", kind.word(), show_span(for_ns))
            }
            Self::Aimed { moment, target, strike, for_ns } => write!(
                f,
                "{word} {} of the {} of the next {}, for {}",
                word_of(Strike::WORDS, strike),
                word_of(Target::WORDS, target),
                word_of(Moment::WORDS, moment),
                show_span(for_ns)
            ),
        }
    }
}
