//! A planned fault: its kinds, their properties and their text.
//!
//! A *timed* fault takes effect at its start time. A [*staged*](crate::faults::staged) one may unfold
//! later.

use std::fmt;

use chronon_core::collections::sorted::Order as _;
use chronon_core::types::NodeId;

use super::{Aim, Damage, Misread};
use crate::env::net::{DropRule, Endpoint, RaftKind};
use crate::faults::build::Build;
use crate::faults::roles::{end_text, naming_roles, node_at, node_text, nodes_of_rule};
use crate::faults::staged::{Moment, Strike, Target, word_of};
use crate::time::WorldTime;
use crate::units::show_span;

/// One fault.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Fault {
    /// The time at which the fault begins.
    pub(crate) at: WorldTime,
    /// The kind of fault and its parameters.
    pub(crate) what: FaultKind,
}

/// A kind of fault. Durations are in nanoseconds of simulated time.
///
/// A scenario's role, such as `"primary"`, is stored as a node id of 2^62 or more.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub(crate) enum FaultKind {
    /// A process crashes and restarts from what survived on its disk.
    Crash {
        node: NodeId,
        /// The time until the process restarts.
        down_ns: u64,
    },
    /// A process crashes right after it submits a disk operation, before the remaining effects of
    /// that step.
    CrashAtDiskOp {
        node: NodeId,
        /// The triggering operation, counted from 1 at the start of the fault.
        nth: u64,
        /// The operations that are counted.
        aim: Aim,
        /// The time until the process restarts.
        down_ns: u64,
    },
    /// An upgrade or downgrade: the process drains, stops, and restarts as another build.
    Install {
        node: NodeId,
        /// The build that it runs afterwards.
        build: Build,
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
    Pause { node: NodeId, for_ns: u64 },
    /// Links drop every message.
    Cut {
        /// The affected links, as (sender, receiver).
        links: Vec<(Endpoint, Endpoint)>,
        for_ns: u64,
    },
    /// Links lose messages in addition to the network model's loss.
    Lossy {
        /// The affected links, as (sender, receiver).
        links: Vec<(Endpoint, Endpoint)>,
        /// The share of messages lost, in parts per million.
        loss_ppm: u32,
        for_ns: u64,
    },
    /// Links hold all messages back and deliver them afterwards.
    Clog {
        /// The affected links, as (sender, receiver).
        links: Vec<(Endpoint, Endpoint)>,
        for_ns: u64,
    },
    /// Message replay: links also deliver old messages, including ones that were lost.
    Echo {
        /// The affected links, as (sender, receiver).
        links: Vec<(Endpoint, Endpoint)>,
        for_ns: u64,
    },
    /// Messages of one kind are dropped.
    Drop {
        /// The messages to drop.
        rule: DropRule,
        for_ns: u64,
    },
    /// A disk completes no operations.
    DiskStall { node: NodeId, for_ns: u64 },
    /// A disk operation fails. If the node halts as a result, it is restarted.
    DiskError {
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
        node: NodeId,
        /// The kind of damage.
        how: Damage,
        /// The flush, counted from 1 from the newest such flush. Flushes that the fault budget
        /// protects are not counted.
        nth: u64,
    },
    /// A disk is full or nearly full.
    DiskFull {
        node: NodeId,
        /// The free space at the start of the fault, in bytes.
        room: u64,
        for_ns: u64,
    },
    /// One read returns wrong data.
    Misread {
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
        node: NodeId,
        /// The copy, counted from 1 at the start of the file.
        copy: u64,
        /// The kind of damage.
        how: Damage,
    },
    /// Corrupts a current snapshot.
    RotSnapshot {
        node: NodeId,
        /// The kind of damage.
        how: Damage,
        /// The snapshot, counted from 1 in group order among those that the fault budget allows.
        nth: u64,
    },
    /// Corrupts an archive chunk.
    RotArchive {
        node: NodeId,
        /// The kind of damage.
        how: Damage,
        /// The chunk, counted from 1 from the newest among those that another member also holds.
        nth: u64,
    },
    /// A disk is wiped and reformatted, provided that every peer has recorded a boot of its node.
    Wipe {
        node: NodeId,
        /// The time until the process restarts.
        down_ns: u64,
    },
    /// Disk rollback: a disk returns to its state at the start of the fault, provided that every
    /// peer has recorded later progress by then.
    PutBack {
        node: NodeId,
        /// The delay from the start of the fault to the rollback.
        for_ns: u64,
        /// The time from the rollback until the process restarts.
        down_ns: u64,
    },
    /// A wall clock jumps.
    ClockJump {
        node: NodeId,
        /// The size of the jump in nanoseconds. Negative values jump back.
        by_ns: i64,
    },
    /// A wall clock freezes, and later resumes from the frozen value.
    ClockFreeze { node: NodeId, for_ns: u64 },
    /// A process is killed as it submits its next fsync barrier. Its writes stay in the disk's
    /// cache, where the next process reads them. The machine then loses power.
    Kill {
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
        for_ns: u64,
    },
}

/// Sorts a plan by start time. At one instant, timed faults come before staged ones.
pub(crate) fn sort_plan(plan: &mut [Fault]) {
    plan.order_by_key(|fault| (fault.at, fault.what.is_staged()));
}

impl FaultKind {
    /// Returns true for a staged fault, and false for a timed one.
    pub(crate) fn is_staged(&self) -> bool {
        matches!(self, Self::Kill { .. } | Self::Rerun { .. } | Self::Aimed { .. } | Self::DropRaft { .. })
    }

    /// Returns true if the fault wipes a disk or rolls it back.
    pub(crate) fn loses_a_disk(&self) -> bool {
        matches!(self, Self::Wipe { .. } | Self::PutBack { .. })
    }

    /// Returns true if the fault damages a journal, a snapshot or an archive.
    pub(crate) fn corrupts(&self) -> bool {
        matches!(self, Self::Rot { .. } | Self::RotArchive { .. } | Self::RotSnapshot { .. })
    }

    /// Returns true if the fault is a step of an upgrade or a downgrade.
    pub(crate) fn installs(&self) -> bool {
        matches!(self, Self::Install { .. })
    }

    /// Returns true if the fault leaves all stored data as it was written.
    pub(crate) fn keeps_data(&self) -> bool {
        !self.corrupts() && !self.loses_a_disk()
    }

    /// Returns the name used in scenarios and summaries.
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Self::Crash { .. } => "crash",
            Self::CrashAtDiskOp { .. } => "crash_at_disk_op",
            Self::Install { .. } => "install",
            Self::PowerLoss { .. } => "power_loss",
            Self::Pause { .. } => "pause",
            Self::Cut { .. } => "cut",
            Self::Lossy { .. } => "lossy",
            Self::Clog { .. } => "clog",
            Self::Echo { .. } => "echo",
            Self::Drop { .. } | Self::DropRaft { .. } => "drop",
            Self::DiskStall { .. } => "disk_stall",
            Self::DiskError { .. } => "disk_error",
            Self::Rot { .. } => "rot",
            Self::DiskFull { .. } => "disk_full",
            Self::Misread { .. } => "misread",
            Self::RotManifest { .. } => "rot_manifest",
            Self::RotSnapshot { .. } => "rot_snapshot",
            Self::RotArchive { .. } => "rot_archive",
            Self::Wipe { .. } => "wipe",
            Self::PutBack { .. } => "put_back",
            Self::ClockJump { .. } => "clock_jump",
            Self::ClockFreeze { .. } => "clock_freeze",
            Self::Kill { .. } => "kill",
            Self::Rerun { .. } => "message_rerun",
            Self::Aimed { .. } => "aimed",
        }
    }

    /// Returns the fault's duration, or the downtime of the process that it kills. Returns `None`
    /// for an instantaneous fault.
    pub(crate) fn span_mut(&mut self) -> Option<&mut u64> {
        match self {
            Self::Crash { down_ns, .. }
            | Self::CrashAtDiskOp { down_ns, .. }
            | Self::DiskError { down_ns, .. }
            | Self::Wipe { down_ns, .. }
            | Self::Install { down_ns, .. }
            | Self::Kill { down_ns, .. }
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
            | Self::Rerun { for_ns, .. }
            | Self::Aimed { for_ns, .. }
            | Self::DropRaft { for_ns, .. }
            | Self::DiskStall { for_ns, .. } => Some(for_ns),
            Self::Rot { .. }
            | Self::Misread { .. }
            | Self::RotManifest { .. }
            | Self::RotSnapshot { .. }
            | Self::RotArchive { .. }
            | Self::ClockJump { .. } => None,
        }
    }

    /// Returns the links of a network fault.
    pub(crate) fn links_mut(&mut self) -> Option<&mut Vec<(Endpoint, Endpoint)>> {
        match self {
            Self::Cut { links, .. }
            | Self::Lossy { links, .. }
            | Self::Clog { links, .. }
            | Self::Echo { links, .. } => Some(links),
            _ => None,
        }
    }

    /// Returns every mention of a node or a role.
    pub(crate) fn nodes_mut(&mut self) -> Vec<&mut NodeId> {
        match self {
            Self::Crash { node, .. }
            | Self::CrashAtDiskOp { node, .. }
            | Self::Install { node, .. }
            | Self::Pause { node, .. }
            | Self::DiskStall { node, .. }
            | Self::DiskError { node, .. }
            | Self::Rot { node, .. }
            | Self::DiskFull { node, .. }
            | Self::Misread { node, .. }
            | Self::RotManifest { node, .. }
            | Self::RotSnapshot { node, .. }
            | Self::RotArchive { node, .. }
            | Self::Wipe { node, .. }
            | Self::PutBack { node, .. }
            | Self::ClockJump { node, .. }
            | Self::ClockFreeze { node, .. }
            | Self::Kill { node, .. } => vec![node],
            Self::Rerun { node, .. } => node.iter_mut().collect(),
            Self::Cut { links, .. }
            | Self::Lossy { links, .. }
            | Self::Clog { links, .. }
            | Self::Echo { links, .. } => {
                links.iter_mut().flat_map(|(from, to)| [from, to]).filter_map(node_at).collect()
            }
            Self::Drop { rule, .. } | Self::DropRaft { rule, .. } => nodes_of_rule(rule),
            Self::PowerLoss { .. } | Self::Aimed { .. } => Vec::new(),
        }
    }

    /// Returns true if the fault can stop a process.
    pub(crate) fn kills(&self) -> bool {
        matches!(
            self,
            Self::Crash { .. }
                | Self::CrashAtDiskOp { .. }
                | Self::DiskError { .. }
                | Self::Install { .. }
                | Self::PowerLoss { .. }
                | Self::Wipe { .. }
                | Self::PutBack { .. }
                | Self::Kill { .. }
                | Self::Aimed { strike: Strike::Crash | Strike::PowerLoss, .. }
        )
    }
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = self.word();
        let node = self.clone().nodes_mut().first().map_or_else(String::new, |node| node_text(**node));
        match self {
            Self::Crash { down_ns, .. } => write!(f, "{word} {node}, down {}", show_span(*down_ns)),
            Self::CrashAtDiskOp { nth, aim, down_ns, .. } | Self::DiskError { nth, aim, down_ns, .. } => {
                let of = aim.word().map_or_else(String::new, |file| format!(" on a {file}"));
                write!(f, "{word} {node}, at disk operation {nth}{of} from now, down {}", show_span(*down_ns))
            }
            Self::Install { build, down_ns, .. } => {
                write!(
                    f,
                    "{word} {node}, restarts as the {} build, down {}",
                    build.word(),
                    show_span(*down_ns)
                )
            }
            Self::PowerLoss { down_ns, apart_ns } => {
                write!(
                    f,
                    "{word} of all nodes, down {}, restarting {} apart",
                    show_span(*down_ns),
                    show_span(*apart_ns)
                )
            }
            Self::Pause { for_ns, .. }
            | Self::DiskStall { for_ns, .. }
            | Self::ClockFreeze { for_ns, .. } => {
                write!(f, "{word} {node} for {}", show_span(*for_ns))
            }
            Self::Cut { links, for_ns } | Self::Clog { links, for_ns } | Self::Echo { links, for_ns } => {
                write!(f, "{word}{} for {}", Links(links), show_span(*for_ns))
            }
            Self::Lossy { links, loss_ppm, for_ns } => {
                write!(
                    f,
                    "{word} links lose {loss_ppm} ppm of messages{} for {}",
                    Links(links),
                    show_span(*for_ns)
                )
            }
            Self::Drop { rule, for_ns } => {
                write!(f, "{word} {} for {}", naming_roles(rule, rule), show_span(*for_ns))
            }
            Self::Rot { how, nth, .. } => {
                write!(
                    f,
                    "{word} {node}, damage: {}, in durable journal flush {nth} from the newest",
                    how.word()
                )
            }
            Self::DiskFull { room, for_ns, .. } => {
                write!(f, "{word} {node}, its disk has {room} bytes left, for {}", show_span(*for_ns))
            }
            Self::Misread { nth, aim, gives, .. } => {
                let of = aim.word().map_or_else(String::new, |file| format!(" of a {file}"));
                write!(f, "{word} {node}, disk read {nth}{of} from now returns wrong data: {}", gives.word())
            }
            Self::RotManifest { copy, how, .. } => {
                write!(f, "{word} {node}, manifest copy {copy}, damage: {}", how.word())
            }
            Self::RotSnapshot { how, nth, .. } => {
                write!(
                    f,
                    "{word} {node}, damage: {}, in snapshot {nth} of those that may be corrupted",
                    how.word()
                )
            }
            Self::RotArchive { how, nth, .. } => {
                write!(
                    f,
                    "{word} {node}, damage: {}, in archive chunk {nth} from the newest that may \
                     be corrupted",
                    how.word()
                )
            }
            Self::Wipe { down_ns, .. } => write!(f, "{word} {node}, down {}", show_span(*down_ns)),
            Self::PutBack { for_ns, down_ns, .. } => {
                let ago = show_span(*for_ns);
                let down = show_span(*down_ns);
                write!(f, "{word} {node}, its disk is rolled back after {ago}, down {down}")
            }
            Self::ClockJump { by_ns, .. } => write!(
                f,
                "{word} {node} by {}{}",
                if *by_ns < 0 { "-" } else { "" },
                show_span(by_ns.unsigned_abs())
            ),
            Self::Kill { down_ns, nth, .. } => write!(
                f,
                "{word} {node} at its next barrier, power loss at disk operation {nth} of its restart, down {}",
                show_span(*down_ns)
            ),
            Self::Rerun { node, for_ns, after_ns } => {
                let to = node.map_or_else(|| "every node".to_owned(), node_text);
                write!(f, "{word} to {to} of the next {}, {} later", show_span(*for_ns), show_span(*after_ns))
            }
            Self::DropRaft { kind, rule, for_ns } => {
                let conditions = naming_roles(rule, fmt::from_fn(|f| rule.write_conditions(f)));
                write!(f, "{word} {}{conditions} for {}", kind.word(), show_span(*for_ns))
            }
            Self::Aimed { moment, target, strike, for_ns } => write!(
                f,
                "{word} {} of the {} of the next {}, for {}",
                word_of(Strike::WORDS, *strike),
                word_of(Target::WORDS, *target),
                word_of(Moment::WORDS, *moment),
                show_span(*for_ns)
            ),
        }
    }
}

struct Links<'a>(&'a [(Endpoint, Endpoint)]);

impl fmt::Display for Links<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (from, to) in self.0 {
            write!(f, " {}>{}", end_text(*from), end_text(*to))?;
        }
        Ok(())
    }
}

/// The name and description of every kind of timed fault.
pub(crate) const TIMED_WORDS: [(&str, &str); 22] = [
    ("crash", "a process crashes and restarts from what survived on its disk"),
    ("crash_at_disk_op", "a process crashes right after it submits a given disk operation"),
    ("install", "a process shuts down gracefully and restarts as the current or the previous build"),
    ("power_loss", "every process crashes at once"),
    ("pause", "a process is suspended, then receives its inputs late"),
    ("cut", "network links drop every message: symmetric, one-way or partial partitions, clients included"),
    ("lossy", "network links lose a fraction of their messages"),
    ("clog", "network links hold messages back, then deliver them"),
    ("echo", "network links deliver old messages again"),
    ("drop", "network messages of one kind are dropped"),
    ("disk_stall", "a disk completes no operations for a while"),
    ("disk_error", "a disk operation fails: a write, an fsync barrier, a read or a file allocation"),
    (
        "rot",
        "a flush (one write batch) in the journal on disk is corrupted, lost, overwritten by \
         another, or unreadable",
    ),
    ("disk_full", "a disk runs out of space"),
    ("misread", "one disk read returns wrong data"),
    ("rot_manifest", "an on-disk copy of a node's manifest is corrupted or unreadable"),
    ("rot_snapshot", "a snapshot is corrupted, lost, overwritten or unreadable"),
    ("rot_archive", "an archive chunk is corrupted, lost, overwritten or unreadable"),
    ("wipe", "a disk is wiped and reformatted"),
    ("put_back", "a disk is rolled back to an earlier state"),
    ("clock_jump", "a wall clock jumps forward or back"),
    ("clock_freeze", "a wall clock freezes for a while, then resumes from the frozen value"),
];

/// The name and description of every kind of staged fault.
pub(crate) const STAGED_WORDS: &[(&str, &str)] = &[
    ("kill", "a process dies and restarts with its unsynced writes still readable; then the power fails"),
    ("message_rerun", "all messages of a period are delivered again much later, in their order"),
    ("aimed", "a node is hit at the next read, commit, promotion, view change or similar moment"),
];
