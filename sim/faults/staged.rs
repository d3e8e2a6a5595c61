//! Staged faults, which unfold in several steps or wait for a moment of the protocol.
//!
//! A fault at a random time rarely lands in a window of a few milliseconds, such as the round trip
//! of a read or of a promotion. These faults are armed at their start time and strike when the
//! window opens.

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
