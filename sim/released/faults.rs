//! The released fault types, which divide [`kind::FaultKind`] into timed and staged faults.

use std::fmt;

use chronon_core::codec::frame::ProtocolVersion;
use chronon_core::types::NodeId;

use crate::env::net::{DropRule, Endpoint, RaftKind};
use crate::faults::message_replay::Echoes;
use crate::faults::plan::{Aim, Damage, Misread, PlanShape, draw, kind};
use crate::faults::staged::{Moment, Strike, Target};
use crate::random::Randomness;
use crate::time::WorldTime;

/// One fault.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Fault {
    /// The time at which the fault begins.
    pub at: WorldTime,
    /// The kind of fault and its parameters.
    pub what: FaultKind,
}

/// A kind of fault. Durations are in nanoseconds of simulated time.
///
/// A scenario's role, such as `"primary"`, is stored as a node id of 2^62 or more.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum FaultKind {
    /// A process crashes and restarts from what survived on its disk.
    Crash {
        /// The affected node.
        node: NodeId,
        /// The time until the process restarts.
        down_ns: u64,
    },
    /// A process crashes right after it submits a disk operation, before the remaining effects of
    /// that step.
    CrashAtDiskOp {
        /// The affected node.
        node: NodeId,
        /// The triggering operation, counted from 1 at the start of the fault.
        nth: u64,
        /// The operations that are counted.
        aim: Aim,
        /// The time until the process restarts.
        down_ns: u64,
    },
    /// An upgrade or downgrade: the process drains, stops, and restarts as a build with another
    /// protocol version.
    Install {
        /// The affected node.
        node: NodeId,
        /// The latest protocol version that the new build supports.
        protocol: ProtocolVersion,
        /// The time until the process restarts.
        down_ns: u64,
    },
    /// Every process crashes at once.
    PowerLoss {
        /// The downtime of node 1.
        down_ns: u64,
        /// The delay between the restarts of consecutive nodes.
        apart_ns: u64,
    },
    /// A process is suspended. Its inputs are held and delivered when it resumes.
    Pause {
        /// The affected node.
        node: NodeId,
        /// The duration.
        for_ns: u64,
    },
    /// Links drop every message.
    Cut {
        /// The affected links, as (sender, receiver).
        links: Vec<(Endpoint, Endpoint)>,
        /// The duration.
        for_ns: u64,
    },
    /// Links lose messages in addition to the network model's loss.
    Lossy {
        /// The affected links, as (sender, receiver).
        links: Vec<(Endpoint, Endpoint)>,
        /// The share of messages lost, in parts per million.
        loss_ppm: u32,
        /// The duration.
        for_ns: u64,
    },
    /// Links hold all messages back and deliver them afterwards.
    Clog {
        /// The affected links, as (sender, receiver).
        links: Vec<(Endpoint, Endpoint)>,
        /// The duration.
        for_ns: u64,
    },
    /// Message replay: links also deliver old messages, including ones that were lost.
    Echo {
        /// The affected links, as (sender, receiver).
        links: Vec<(Endpoint, Endpoint)>,
        /// The duration.
        for_ns: u64,
    },
    /// Messages of one kind are dropped.
    Drop {
        /// The messages to drop.
        rule: DropRule,
        /// The duration.
        for_ns: u64,
    },
    /// A disk completes no operations.
    DiskStall {
        /// The affected node.
        node: NodeId,
        /// The duration.
        for_ns: u64,
    },
    /// A disk operation fails. If the node halts as a result, it is restarted.
    DiskError {
        /// The affected node.
        node: NodeId,
        /// The failing operation, counted by completion from 1 at the start of the fault.
        nth: u64,
        /// The operations that are counted.
        aim: Aim,
        /// The time until the process restarts.
        down_ns: u64,
    },
    /// Journal corruption: damages a flush that a later flush records as durable.
    Rot {
        /// The affected node.
        node: NodeId,
        /// The kind of damage.
        how: Damage,
        /// The flush, counted from 1 from the newest such flush. Flushes that the fault budget
        /// protects are not counted.
        nth: u64,
    },
    /// A disk is full or nearly full.
    DiskFull {
        /// The affected node.
        node: NodeId,
        /// The free space at the start of the fault, in bytes.
        room: u64,
        /// The duration.
        for_ns: u64,
    },
    /// One read returns wrong data.
    Misread {
        /// The affected node.
        node: NodeId,
        /// The affected read, counted by completion from 1 at the start of the fault.
        nth: u64,
        /// The reads that are counted.
        aim: Aim,
        /// The way in which the data is wrong.
        gives: Misread,
    },
    /// Corrupts one copy of the manifest.
    RotManifest {
        /// The affected node.
        node: NodeId,
        /// The copy, counted from 1 at the start of the file.
        copy: u64,
        /// The kind of damage.
        how: Damage,
    },
    /// Corrupts a current snapshot.
    RotSnapshot {
        /// The affected node.
        node: NodeId,
        /// The kind of damage.
        how: Damage,
        /// The snapshot, counted from 1 in group order among those that the fault budget allows.
        nth: u64,
    },
    /// Corrupts an archive chunk.
    RotArchive {
        /// The affected node.
        node: NodeId,
        /// The kind of damage.
        how: Damage,
        /// The chunk, counted from 1 from the newest among those that another member also holds.
        nth: u64,
    },
    /// A disk is wiped and reformatted, provided that every peer has recorded a boot of its node.
    Wipe {
        /// The affected node.
        node: NodeId,
        /// The time until the process restarts.
        down_ns: u64,
    },
    /// Disk rollback: a disk returns to its state at the start of the fault, provided that every
    /// peer has recorded later progress by then.
    PutBack {
        /// The affected node.
        node: NodeId,
        /// The delay from the start of the fault to the rollback.
        for_ns: u64,
        /// The time from the rollback until the process restarts.
        down_ns: u64,
    },
    /// A wall clock jumps.
    ClockJump {
        /// The affected node.
        node: NodeId,
        /// The size of the jump in nanoseconds. Negative values jump back.
        by_ns: i64,
    },
    /// A wall clock freezes, and later resumes from the frozen value.
    ClockFreeze {
        /// The affected node.
        node: NodeId,
        /// The duration.
        for_ns: u64,
    },
}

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

impl FaultKind {
    /// The name and description of every kind of fault.
    pub const WORDS: [(&'static str, &'static str); 22] = kind::TIMED_WORDS;

    /// Returns true if the fault wipes a disk or rolls it back.
    pub fn loses_a_disk(&self) -> bool {
        self.kind().loses_a_disk()
    }

    /// Returns true if the fault can stop a process.
    pub fn kills(&self) -> bool {
        self.kind().kills()
    }

    /// Returns the name used in scenarios and summaries.
    pub fn word(&self) -> &'static str {
        self.kind().word()
    }

    /// Returns the fault's duration, or the downtime of the process that it kills. Returns `None`
    /// for an instantaneous fault.
    pub fn span_mut(&mut self) -> Option<&mut u64> {
        match self {
            Self::Crash { down_ns, .. }
            | Self::CrashAtDiskOp { down_ns, .. }
            | Self::DiskError { down_ns, .. }
            | Self::Wipe { down_ns, .. }
            | Self::Install { down_ns, .. }
            | Self::PowerLoss { down_ns, .. } => Some(down_ns),
            Self::Pause { for_ns, .. }
            | Self::Cut { for_ns, .. }
            | Self::Lossy { for_ns, .. }
            | Self::Clog { for_ns, .. }
            | Self::Echo { for_ns, .. }
            | Self::Drop { for_ns, .. }
            | Self::DiskFull { for_ns, .. }
            | Self::PutBack { for_ns, .. }
            | Self::ClockFreeze { for_ns, .. }
            | Self::DiskStall { for_ns, .. } => Some(for_ns),
            Self::Rot { .. }
            | Self::Misread { .. }
            | Self::RotManifest { .. }
            | Self::RotSnapshot { .. }
            | Self::RotArchive { .. }
            | Self::ClockJump { .. } => None,
        }
    }
}

impl Staged {
    /// The name and description of every kind of staged fault.
    pub const WORDS: &[(&'static str, &'static str)] = kind::STAGED_WORDS;

    /// Returns the name used in scenarios and summaries.
    pub fn word(&self) -> &'static str {
        self.kind().word()
    }

    /// Returns the node that the fault names, if any.
    pub fn node(&self) -> Option<NodeId> {
        match *self {
            Self::Kill { node, .. } => Some(node),
            Self::Rerun { node, .. } => node,
            Self::Aimed { .. } | Self::DropRaft { .. } => None,
        }
    }

    /// Returns the fault's duration, or the downtime of the process that it kills.
    pub fn span_mut(&mut self) -> &mut u64 {
        match self {
            Self::Kill { down_ns, .. } => down_ns,
            Self::Rerun { for_ns, .. } | Self::Aimed { for_ns, .. } | Self::DropRaft { for_ns, .. } => for_ns,
        }
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind().fmt(f)
    }
}

impl fmt::Display for Staged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.kind().fmt(f)
    }
}

/// Draws the fault plan of a seed. Each kind of fault occurs in about half of all seeds, at a rate
/// that the seed draws.
pub fn draw_plan(randomness: &Randomness, shape: PlanShape) -> Vec<Fault> {
    timed_of(&draw::draw_plan(randomness, shape))
}

/// Draws one or two failures beyond the fault budget. Each corrupts one kind of data on most or all
/// disks, then cuts the power so that no copy remains in memory.
pub fn draw_excess(randomness: &Randomness, shape: PlanShape) -> Vec<Fault> {
    timed_of(&draw::draw_excess(randomness, shape))
}

impl<T: Clone> Echoes<T> {
    /// Replaces the future faults with `faults`, and takes all further draws from `randomness`.
    /// Active faults continue.
    pub fn expect<'a>(&mut self, faults: impl IntoIterator<Item = &'a Fault>, randomness: Randomness) {
        let faults: Vec<_> = faults.into_iter().map(Fault::planned).collect();
        self.prepare(&faults, randomness);
    }
}

/// Defines the conversions of a released fault and its kinds, whose variants have the same names and
/// fields as those of [`kind::FaultKind`].
macro_rules! conversions {
    ($fault:ident, $kinds:ident { $($variant:ident { $($field:ident),* })* }) => {
        impl $kinds {
            fn kind(&self) -> kind::FaultKind {
                match self.to_owned() {
                    $(Self::$variant { $($field),* } => kind::FaultKind::$variant { $($field),* },)*
                }
            }
        }

        impl $fault {
            pub(super) fn planned(&self) -> kind::Fault {
                kind::Fault { at: self.at, what: self.what.kind() }
            }

            /// Returns `None` for a kind of fault that this type cannot hold.
            pub(crate) fn of(fault: &kind::Fault) -> Option<Self> {
                let what = match fault.what.clone() {
                    $(kind::FaultKind::$variant { $($field),* } => $kinds::$variant { $($field),* },)*
                    _ => return None,
                };
                Some(Self { at: fault.at, what })
            }
        }
    };
}

conversions! {
    Fault, FaultKind {
        Crash { node, down_ns }
        CrashAtDiskOp { node, nth, aim, down_ns }
        Install { node, protocol, down_ns }
        PowerLoss { down_ns, apart_ns }
        Pause { node, for_ns }
        Cut { links, for_ns }
        Lossy { links, loss_ppm, for_ns }
        Clog { links, for_ns }
        Echo { links, for_ns }
        Drop { rule, for_ns }
        DiskStall { node, for_ns }
        DiskError { node, nth, aim, down_ns }
        Rot { node, how, nth }
        DiskFull { node, room, for_ns }
        Misread { node, nth, aim, gives }
        RotManifest { node, copy, how }
        RotSnapshot { node, how, nth }
        RotArchive { node, how, nth }
        Wipe { node, down_ns }
        PutBack { node, for_ns, down_ns }
        ClockJump { node, by_ns }
        ClockFreeze { node, for_ns }
    }
}

conversions! {
    StagedFault, Staged {
        Kill { node, down_ns, nth }
        Rerun { node, for_ns, after_ns }
        Aimed { moment, target, strike, for_ns }
        DropRaft { kind, rule, for_ns }
    }
}

pub(super) fn timed_of(plan: &[kind::Fault]) -> Vec<Fault> {
    plan.iter().filter_map(Fault::of).collect()
}

/// Merges two lists by start time. Each keeps its own order, even if a program has not sorted it,
/// because that order numbers the faults in traces and reports.
pub(super) fn merge(timed: &[Fault], staged: Vec<kind::Fault>) -> Vec<kind::Fault> {
    let mut plan = Vec::new();
    let mut staged = staged.into_iter().peekable();
    for fault in timed {
        while let Some(earlier) = staged.next_if(|next| next.at < fault.at) {
            plan.push(earlier);
        }
        plan.push(fault.planned());
    }
    plan.extend(staged);
    plan
}
