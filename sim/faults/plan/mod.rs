//! The fault plan: the kind, target, time and duration of each fault, fixed as plain data before
//! the run.

mod draw;

use std::fmt;

use chronon_core::codec::frame::ProtocolVersion;
use chronon_core::engine::{BLOCK_BYTES, DiskOp, FileId};
use chronon_core::types::NodeId;

pub use draw::{PlanShape, draw_excess, draw_plan};

pub use crate::env::disk::Misread;
use crate::env::net::{DropRule, Endpoint};
use crate::faults::roles::{end_text, naming_roles, node_at, node_text, nodes_of_rule};
use crate::time::WorldTime;
use crate::units::show_span;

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

/// The way in which stored data is corrupted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Damage {
    /// One bit is flipped.
    Bit,
    /// A 512-byte sector is overwritten.
    Sector,
    /// A 4096-byte block is overwritten.
    Block,
    /// A lost write: the disk acknowledged the data but never stored it.
    Lost,
    /// A misdirected write: other data of the same kind replaces it.
    Stray,
    /// One block is unreadable.
    Unreadable,
}

impl Damage {
    /// Every variant with its name in scenarios.
    pub const WORDS: [(Self, &'static str); 6] = [
        (Self::Bit, "bit"),
        (Self::Sector, "sector"),
        (Self::Block, "block"),
        (Self::Lost, "lost"),
        (Self::Stray, "stray"),
        (Self::Unreadable, "unreadable"),
    ];

    /// Returns true if the damage is confined to one block.
    pub fn leaves_a_block(self) -> bool {
        !matches!(self, Self::Lost | Self::Stray)
    }

    /// Returns the size in bytes of the unit that the damage affects.
    pub fn piece_bytes(self) -> usize {
        match self {
            Self::Bit => 1,
            Self::Sector => 512,
            Self::Block | Self::Unreadable | Self::Lost | Self::Stray => BLOCK_BYTES,
        }
    }

    /// Returns the name used in scenarios.
    pub fn word(self) -> &'static str {
        let known = Self::WORDS.into_iter().find(|(damage, _)| *damage == self);
        known.expect("every variant of this enum must be listed in its table of names").1
    }
}

/// A filter for the disk operations that a fault counts. Most operations are on the journal, so a
/// fault must target other files to hit them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Aim {
    /// All operations.
    Any,
    /// Operations on the manifest.
    Manifest,
    /// Operations on snapshot files.
    Snapshot,
    /// Operations on journal segments.
    Segment,
    /// Operations on archive chunks.
    Archive,
}

impl Aim {
    /// Every variant except `Any`, with its name in scenarios.
    pub const WORDS: [(Self, &'static str); 4] = [
        (Self::Manifest, "manifest"),
        (Self::Snapshot, "snapshot"),
        (Self::Segment, "segment"),
        (Self::Archive, "archive"),
    ];

    /// Returns true if `op` matches the filter.
    pub fn takes(self, op: &DiskOp) -> bool {
        let file = match op {
            DiskOp::Allocate { file, .. }
            | DiskOp::Put { file, .. }
            | DiskOp::Write { file, .. }
            | DiskOp::Read { file, .. } => Some(file),
            DiskOp::Barrier { .. } => None,
        };
        match self {
            Self::Any => true,
            Self::Manifest => matches!(file, Some(FileId::Manifest)),
            Self::Snapshot => matches!(file, Some(FileId::Snapshot(_))),
            Self::Segment => matches!(file, Some(FileId::Segment(_))),
            Self::Archive => matches!(file, Some(FileId::Archive { .. })),
        }
    }

    /// Returns the name used in scenarios, or `None` for `Any`.
    pub fn word(self) -> Option<&'static str> {
        Self::WORDS.into_iter().find(|(aim, _)| *aim == self).map(|(_, word)| word)
    }
}

impl FaultKind {
    /// Returns true if the fault wipes a disk or rolls it back.
    pub fn loses_a_disk(&self) -> bool {
        matches!(self, Self::Wipe { .. } | Self::PutBack { .. })
    }

    /// Returns the name used in scenarios and summaries.
    pub fn word(&self) -> &'static str {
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
            Self::Drop { .. } => "drop",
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
        }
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
            | Self::ClockFreeze { node, .. } => vec![node],
            Self::Cut { links, .. }
            | Self::Lossy { links, .. }
            | Self::Clog { links, .. }
            | Self::Echo { links, .. } => {
                links.iter_mut().flat_map(|(from, to)| [from, to]).filter_map(node_at).collect()
            }
            Self::Drop { rule, .. } => nodes_of_rule(rule),
            Self::PowerLoss { .. } => Vec::new(),
        }
    }

    /// Returns true if the fault can stop a process.
    pub fn kills(&self) -> bool {
        matches!(
            self,
            Self::Crash { .. }
                | Self::CrashAtDiskOp { .. }
                | Self::DiskError { .. }
                | Self::Install { .. }
                | Self::PowerLoss { .. }
                | Self::Wipe { .. }
                | Self::PutBack { .. }
        )
    }

    /// The name and description of every kind of fault.
    pub const WORDS: [(&'static str, &'static str); 22] = [
        ("crash", "a process crashes and restarts from what survived on its disk"),
        ("crash_at_disk_op", "a process crashes right after it submits a given disk operation"),
        ("install", "a process shuts down gracefully and restarts as a build with another protocol version"),
        ("power_loss", "every process crashes at once"),
        ("pause", "a process is suspended, then receives its inputs late"),
        (
            "cut",
            "network links drop every message: symmetric, one-way or partial partitions, clients included",
        ),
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
            Self::Install { protocol, down_ns, .. } => {
                write!(
                    f,
                    "{word} {node}, restarts with protocol version {}, down {}",
                    protocol.number(),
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
                let (ago, down) = (show_span(*for_ns), show_span(*down_ns));
                write!(f, "{word} {node}, its disk is rolled back after {ago}, down {down}")
            }
            Self::ClockJump { by_ns, .. } => write!(
                f,
                "{word} {node} by {}{}",
                if *by_ns < 0 { "-" } else { "" },
                show_span(by_ns.unsigned_abs())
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

#[cfg(test)]
mod tests {
    use chronon_core::engine::{DiskOp, DiskOpId, FileId};
    use chronon_core::types::GroupId;

    use super::Aim;

    #[test]
    fn a_fault_target_matches_the_operations_on_its_file() {
        let id = DiskOpId(1);
        let chunk = FileId::Archive { group: GroupId::new(1), number: 3 };
        let ops = [FileId::Manifest, FileId::Snapshot(3), FileId::Segment(3), chunk].map(|file| {
            let data = Vec::new().into();
            DiskOp::Write { id, file, offset: 0, data }
        });
        let taken = |aim: Aim| ops.each_ref().map(|op| aim.takes(op));
        assert_eq!(taken(Aim::Any), [true, true, true, true]);
        assert_eq!(taken(Aim::Manifest), [true, false, false, false]);
        assert_eq!(taken(Aim::Snapshot), [false, true, false, false]);
        assert_eq!(taken(Aim::Segment), [false, false, true, false]);
        assert_eq!(taken(Aim::Archive), [false, false, false, true]);
        assert!(Aim::Any.takes(&DiskOp::Barrier { id }) && !Aim::Manifest.takes(&DiskOp::Barrier { id }));
    }
}
