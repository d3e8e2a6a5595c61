//! Oracles: checkers that observe a simulated run and report violated invariants.
//!
//! An oracle sees every input, effect, disk operation, crash, client request and reply, in the
//! order in which they happen. Oracles are part of the world and are cloned with it.
//!
//! To stay independent of the code under test, oracles use only its I/O and message types and read
//! disks with their own decoders. The exception is [`EventFates`], which re-executes the log to
//! query the application's state.
//!
//! # Numbers
//!
//! Comments cite invariants by these numbers, so the numbers never change.
//!
//! 1 `StateSafety`, 2 `CommittedImmutable`, 3 `CommittedOnQuorum`, 4 `AckedSurvives`, 5 `OnePrimary`,
//! 6 `LeaderComplete`, 7 `ChainMatch`, 8 `DurableMonotone`, 9 `SendImpliesDurable`, 10 `Intersect`,
//! 11 `Linearizable`, 12 `Heals`, 13 `Bounded`, 14 `Replayable`, 15 `LogView`, 16 `ViewChangeStable`,
//! 17 `NoStraddle`, 18 `NackSound`, 19 `FaultySilent`, 21 `AmnesiacMute`, 22 `LearnerNeverCounts`,
//! 23 `AbdicateQuiet`, 24 `SnapshotAgree`, 25 `VoteOnce`, 26 `VoteDurable`, 27 `ElectedByQuorum`,
//! 28 `NoCommittedTruncate`, 29 `OwnTermCommit`, 30 `CutOnlyAtConflict`, 31 `PreVoteChangesNothing`,
//! 33 `ConfigEqualsLog`, 35 `ReadFresh`, 35a `FlushPrefix`, 35b `OrdinalWins`, 36 `RotNotTruncated`,
//! 38 `ManifestFresh`, 39 `FailStop`, 41 `FullDiskPrefix`, 43 `SnapshotAtomic`, 44 `NoGap`, 46 `ApplyOnce`,
//! 47 `SameReply`, 48 `EvictDeterministic`, 49 `ReplyOnlyCommitted`, 50 `EffectFromCommit`, 51 `FenceMonotone`,
//! 52 `NoStartAfterAck`, 53 `KeyStable`, 54 `EffectEventually`, 55 `EffectOnce`, 56 `FireOnce`, 57 `NeverEarly`,
//! 58 `CancelWins`, 59 `TimeMonotone`, 60 `TimeBounded`, 61 `ApplyPure`, 62 `NeverSilent`, 63 `OwnerOnly`,
//! 64 `TerminalStays`, 65 `DedupHolds`, 66 `CreditRespected`, 67 `FloorContiguous`, 68 `RetainedReadable`,
//! 69 `KeyOrder`, 70 `FireBounded`.
//!
//! Invariant 4 holds within the fault budget. Invariants 8, 18, 36 and 38 do not apply to a copy that the budget
//! counts as lost, such as a wiped disk. Invariant 14 is reported as `not deterministic`.
//!
//! The remaining numbers have no oracle. A bug that breaks one of them also breaks a checked invariant, as the
//! named scenario or mutant shows.
//!
//! * 20 `HeadUncertainMute`: a node that cannot identify the end of its log sends nothing
//!   (`storage/uncertain-log-head`).
//! * 32 `OneChange`: at most one membership change is uncommitted (`entries-after-uncommitted-membership`).
//! * 34 `JointBoth`: a membership entry needs majorities of the old and the new voters. `CommittedOnQuorum` checks
//!   both.
//! * 37 `NoResurrection`: truncated or recycled bytes never return as records (`generation-reused`).
//! * 40 `VerifiedReads`: data is used only if its checksum, position and generation are right
//!   (`misdirected-flush-accepted`).
//! * 42 `SnapshotEqualsReplay`: restoring a snapshot gives the same state as replaying the log
//!   (`sessions-missing-from-the-snapshot`).
//! * 45 `PurgeOrder`: nothing is freed before the snapshot that covers it is durable
//!   (`segment-freed-without-a-snapshot`).

mod consensus;
pub(crate) mod coordinator;
pub(crate) mod decode;
mod descriptions;
pub(crate) mod event_fates;
mod kernel;
mod linearizability;
pub(crate) mod placement_mix;
pub(crate) mod prose;
pub(crate) mod replay;
mod simple;
pub(crate) mod slices;
mod small_map;
mod storage;
pub(crate) mod summary;
#[cfg(test)]
mod tests;
mod time_step;
pub(crate) mod with_runs;
mod world_invariants;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::panic::Location;

use bytes::Bytes;
use chronon_core::engine::{DiskDone, DiskOp, FileId};
use chronon_core::kernel::{Attempt, AttemptResult, Command, DeadPage};
use chronon_core::node::{
    Answer, Freshness, GroupStatus, Limits, NodeEffect, NodeInput, NodeStatus, Timeouts,
};
use chronon_core::types::{
    Blob, Entry, GroupId, GroupInit, Membership, Monotonic, NodeId, Now, Op, Protocols, View,
};
use serde::{Deserialize, Serialize};

pub use consensus::abdication::AbdicateQuiet;
pub use consensus::cluster_time::ClusterTime;
pub use consensus::disk_rollback::AmnesiacMute;
pub use consensus::read_fresh::ReadFresh;
pub use consensus::replication::Replication;
pub use descriptions::promise_of;
pub use event_fates::{EventFate, EventFates};
pub use kernel::side_effects::SideEffects;
pub use simple::{AckedSurvives, Bounded, FailStop, OnePrimary};
pub use storage::archive_durable::ArchiveDurable;
pub use storage::archives::Archives;
pub(crate) use storage::inspection::{check_inspection, find_damage};
pub use storage::manifests::ManifestFresh;
pub use storage::scrub::RotRepaired;
pub use storage::snapshots::SnapshotAtomic;
pub(crate) use world_invariants::OF_THE_WORLD;

use crate::env::disk::DiskImage;
use crate::env::sink::Verdict;
use crate::record::tally::Tally;
use crate::record::usage::Usage;
use crate::time::WorldTime;

/// An event in the simulated world, as passed to oracles.
#[derive(Debug)]
pub enum Observed<'a> {
    /// The first observation of a run. Under placement it is repeated with just the new groups, whenever
    /// some are founded.
    Begin {
        /// Every node, ascending.
        nodes: &'a [NodeId],
        /// Every group, ascending.
        groups: &'a [GroupInit],
        /// The limits that all nodes use.
        limits: &'a Limits,
        /// The timeouts that all nodes use.
        timeouts: &'a Timeouts,
    },
    /// A process boots on the disk that the node's previous process left. Precedes its first step.
    Start {
        /// The node.
        node: NodeId,
        /// The node's boot number, from 1.
        boot: u64,
    },
    /// A node is about to take an input. What comes of it is shown next, as an [`Observed::Step`].
    Input {
        /// The node.
        node: NodeId,
        /// The boot number of its process.
        boot: u64,
        /// The node's clock readings.
        now: Now,
        /// The input.
        input: &'a NodeInput,
    },
    /// A node has processed an input, and none of the effects has happened yet. Each disk operation
    /// among them is then also observed as [`Observed::DiskSubmitted`].
    Step {
        /// The node.
        node: NodeId,
        /// The effects of the step, in order.
        effects: &'a [NodeEffect],
        /// The node's full status after the step.
        status: &'a NodeStatus,
        /// The new status of each replica whose status changed in this step.
        changed: &'a [GroupStatus],
    },
    /// The first replica enters a new epoch, because a membership entry was committed. Precedes the
    /// [`Observed::Step`] in which it does so.
    Epoch {
        /// The node.
        node: NodeId,
        /// The group.
        group: GroupId,
        /// The new membership and the op of its entry.
        membership: &'a Membership,
        /// The view that the replica led until then, if any. In that case it committed the entry as
        /// primary.
        led: Option<View>,
    },
    /// A disk operation is submitted, by a node or by the formatting of its data directory.
    DiskSubmitted {
        /// The node.
        node: NodeId,
        /// The operation.
        op: &'a DiskOp,
    },
    /// A disk operation completes. The writes before a completed barrier now survive any crash. The
    /// node learns of the completion in a later [`Observed::Step`], unless it crashes first.
    DiskCompleted {
        /// The node.
        node: NodeId,
        /// The operation's id and outcome.
        done: &'a DiskDone,
    },
    /// A process crashes. Its pending disk operations never complete.
    Crash {
        /// The node.
        node: NodeId,
        /// The boot number of the process.
        boot: u64,
        /// The disk's contents after the crash: all writes that a barrier covered, and any others
        /// that survived. Cheap to clone.
        disk: &'a DiskImage,
    },
    /// A fault corrupts durable data.
    Rot {
        /// The node.
        node: NodeId,
        /// A readable description of the corrupted data.
        what: &'a str,
        /// The file.
        file: FileId,
        /// The offset of the flush in the file.
        offset: u64,
        /// The flush before the corruption.
        flush: &'a Bytes,
        /// The corrupted byte range within the flush.
        harmed: std::ops::Range<usize>,
    },
    /// A disk is wiped or rolled back, so its node must stop participating. Only oracles that want
    /// [`Kind::Lost`] observe the node from now on.
    DiskLost {
        /// The node.
        node: NodeId,
    },
    /// A client starts an operation. Observed once per operation, however often it is retried.
    Invoke {
        /// The operation's number among those of all clients, from 1.
        operation: u64,
        /// The client process. It has one pending operation at a time, and starts none after it
        /// abandons one.
        process: u64,
        /// The target group.
        group: GroupId,
        /// The command.
        command: &'a Command,
    },
    /// A client receives the first final reply to an operation.
    Return {
        /// The operation.
        operation: u64,
        /// The client process.
        process: u64,
        /// The target group.
        group: GroupId,
        /// The command.
        command: &'a Command,
        /// Always [`Answer::Committed`].
        answer: &'a Answer,
    },
    /// A client resent a completed request and got another reply. It must equal the first byte for
    /// byte, unless the session was evicted in between.
    Repeated {
        /// The operation.
        operation: u64,
        /// The client process.
        process: u64,
        /// The target group.
        group: GroupId,
        /// The command.
        command: &'a Command,
        /// The first reply.
        first: &'a Answer,
        /// The new reply. Always [`Answer::Committed`].
        answer: &'a Answer,
    },
    /// A client abandons an operation, which may take effect earlier, later or never.
    Abandoned {
        /// The operation.
        operation: u64,
        /// The client process.
        process: u64,
    },
    /// A reader sends a query to a replica.
    Asked {
        /// The replica's node.
        node: NodeId,
        /// The query's number, unique within the run.
        read: u64,
        /// The group.
        group: GroupId,
        /// The encoded query.
        body: &'a Blob,
        /// The required freshness of the state.
        freshness: Freshness,
    },
    /// A reader receives the result of a query.
    Told {
        /// The replica's node.
        node: NodeId,
        /// The query's number.
        read: u64,
        /// The group.
        group: GroupId,
        /// The op that the result claims to reflect.
        op: Op,
        /// The encoded result.
        body: &'a Blob,
    },
    /// The next entry of a group's committed log. Observed once, before the first
    /// [`Observed::Step`] in which a replica applies it. Omitted if no node still held the entry by
    /// then.
    Applied {
        /// The group.
        group: GroupId,
        /// The entry.
        entry: &'a Entry,
    },
    /// A replica answers a query for its group's dead-lettered side effects.
    ToldOfTheDead {
        /// The replica's node.
        node: NodeId,
        /// The group.
        group: GroupId,
        /// The op that the result claims to reflect.
        op: Op,
        /// The first page of dead letters.
        page: &'a DeadPage,
    },
    /// A node confirms to a worker that the result of an attempt is recorded.
    Recorded {
        /// The confirming node.
        node: NodeId,
        /// The group whose side effect it is.
        group: GroupId,
        /// The last op that the node has applied.
        op: Op,
        /// The attempt.
        attempt: &'a Attempt,
        /// The attempt's result.
        result: &'a AttemptResult,
    },
    /// An attempt at a side effect reached its sink.
    Executed {
        /// The node that started the attempt.
        node: NodeId,
        /// The group whose side effect it is.
        group: GroupId,
        /// The attempt.
        attempt: &'a Attempt,
        /// The sink's response.
        verdict: Verdict,
    },
    /// All faults have ended: every node is up or booting, and every link works.
    Healed,
    /// The run ends because corruption exceeded the fault budget. The listed groups are stalled on
    /// a missing entry. Others may lack a quorum of nodes that have not halted.
    Stalled {
        /// At most one per group.
        stalls: &'a [Stall],
        /// Nodes that have halted, or whose disks were lost.
        absent: &'a [NodeId],
    },
    /// The run ends with all replicas converged. Checks of the whole history run now.
    End,
}

/// A group that cannot make progress because it needs an entry that no replica has.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Stall {
    /// The group.
    pub group: GroupId,
    /// The entry's op.
    pub op: Op,
    /// True if a snapshot cannot replace the entry, because an archive needs its payload: a
    /// returning voter may still supply it, or a learner is to receive it.
    pub wants_payload: bool,
}

/// A category of observations. Each oracle chooses the categories that it receives.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Kind {
    /// [`Observed::Input`].
    Input,
    /// An [`Observed::Step`] that changed no replica's status.
    Step,
    /// An [`Observed::Step`] that changed some replica's status.
    Change,
    /// [`Observed::DiskSubmitted`] and [`Observed::DiskCompleted`].
    Disk,
    /// Any observation of a node whose disk was wiped or rolled back.
    Lost,
    /// All other observations, which are comparatively rare.
    Rest,
}

impl Observed<'_> {
    /// Returns the node that the observation concerns, if any.
    fn node(&self) -> Option<NodeId> {
        match self {
            Self::Start { node, .. }
            | Self::Input { node, .. }
            | Self::Step { node, .. }
            | Self::Epoch { node, .. }
            | Self::DiskSubmitted { node, .. }
            | Self::DiskCompleted { node, .. }
            | Self::Crash { node, .. }
            | Self::Rot { node, .. }
            | Self::Asked { node, .. }
            | Self::Told { node, .. }
            | Self::ToldOfTheDead { node, .. }
            | Self::Recorded { node, .. }
            | Self::DiskLost { node } => Some(*node),
            Self::Begin { .. }
            | Self::Invoke { .. }
            | Self::Return { .. }
            | Self::Repeated { .. }
            | Self::Abandoned { .. }
            | Self::Applied { .. }
            // An attempt in flight takes effect even if its sender has lost its disk.
            | Self::Executed { .. }
            | Self::Healed
            | Self::Stalled { .. }
            | Self::End => None,
        }
    }
}

impl Kind {
    const ALL: [Self; 6] = [Self::Input, Self::Step, Self::Change, Self::Disk, Self::Lost, Self::Rest];

    fn of(seen: &Observed<'_>, lost: &[NodeId]) -> Self {
        match seen {
            _ if !lost.is_empty() && seen.node().is_some_and(|node| lost.contains(&node)) => Self::Lost,
            Observed::Input { .. } => Self::Input,
            Observed::Step { changed: [], .. } => Self::Step,
            Observed::Step { .. } => Self::Change,
            Observed::DiskSubmitted { .. } | Observed::DiskCompleted { .. } => Self::Disk,
            _ => Self::Rest,
        }
    }
}

/// A violated invariant.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Violation {
    /// The invariant's name, such as `AckedSurvives`.
    pub invariant: &'static str,
    /// The node that violated it, if there is one.
    pub node: Option<NodeId>,
    /// The group in which it was violated, if there is one.
    pub group: Option<GroupId>,
    /// A sentence that says what was expected and what happened.
    pub what: String,
    /// The source line that reported it. Violations from the same line are grouped as one bug.
    pub site: &'static Location<'static>,
}

impl Violation {
    /// Creates a violation without a node or group.
    #[track_caller]
    pub fn new(invariant: &'static str, what: String) -> Self {
        Self { invariant, node: None, group: None, what, site: Location::caller() }
    }

    /// Attributes the violation to `node`.
    #[must_use]
    pub fn at(mut self, node: NodeId) -> Self {
        self.node = Some(node);
        self
    }

    /// Attributes the violation to `group`.
    #[must_use]
    pub fn of(mut self, group: GroupId) -> Self {
        self.group = Some(group);
        self
    }
}

/// Number of checks made for each invariant, by name. A run that checked nothing fails.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Counts {
    checks: BTreeMap<Cow<'static, str>, u64>,
    /// A results file has this beside the counts.
    #[serde(skip)]
    pub(crate) usage: Usage,
}

impl Counts {
    /// Adds `count` comparisons under `invariant`.
    pub fn add(&mut self, invariant: &'static str, count: u64) {
        *self.checks.entry(Cow::Borrowed(invariant)).or_default() += count;
    }

    /// Records `count` times that a check was switched off or excused. `waiver` names the check and the
    /// reason, as in `FateTrue: the event was replaced`.
    pub(crate) fn waive(&mut self, waiver: &'static str, count: u64) {
        if count > 0 {
            *self.usage.waivers.entry(Cow::Borrowed(waiver)).or_default() += count;
        }
    }

    /// Adds all of `other`.
    pub fn merge(&mut self, other: &Self) {
        self.usage.merge(&other.usage);
        for (invariant, count) in &other.checks {
            *self.checks.entry(invariant.clone()).or_default() += count;
        }
    }

    /// Returns each reported invariant's name and number of checks, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, u64)> {
        self.checks.iter().map(|(invariant, count)| (invariant.as_ref(), *count))
    }

    /// Returns the total number of checks.
    pub fn total(&self) -> u64 {
        self.checks.values().sum::<u64>() - self.given_up()
    }

    /// Returns the number of object histories whose linearizability search ended without a verdict.
    pub fn given_up(&self) -> u64 {
        self.checks.get(GIVEN_UP).copied().unwrap_or_default()
    }
}

/// The key under which [`Counts`] records linearizability searches without a verdict.
pub(crate) const GIVEN_UP: &str = "Linearizable (given up)";

/// A checker of invariants.
///
/// `observe` runs at every step of every world, so it must not allocate or hash for observations
/// that do not concern it.
pub trait Oracle: Send {
    /// Processes `seen` and appends any violations to `found`. The run ends at the first violation.
    fn observe(&mut self, at: WorldTime, seen: &Observed<'_>, found: &mut Vec<Violation>);

    /// Records the consensus protocol of each group. Called before each [`Observed::Begin`].
    fn observe_protocols(&mut self, protocols: &Protocols) {
        let _ = protocols;
    }

    /// Records that the committed log of `group`, executed up to `op`, needs no entry below
    /// `needed`. Called only for applications that keep no history.
    fn observe_references(&mut self, group: GroupId, op: Op, needed: Op) {
        let _ = (group, op, needed);
    }

    /// Records that the manifest of `node` has gained an empty replica of `group`, or lost its replica.
    fn observe_holding(&mut self, node: NodeId, group: GroupId, is_held: bool) {
        let _ = (node, group, is_held);
    }

    /// Records that the next [`Observed::Crash`] of `node` ends only its process. The disk that it
    /// shows is then readable, but becomes durable only with the next barrier.
    fn observe_kill(&mut self, node: NodeId) {
        let _ = node;
    }

    /// Records that a backup starts or stops keeping `node` from deleting archive chunks. The hold also
    /// ends with the process.
    fn observe_archive_hold(&mut self, node: NodeId, is_held: bool) {
        let _ = (node, is_held);
    }

    /// Records that `node` is told, at `now` on its own clock, that its connection to `peer` has closed.
    fn observe_close(&mut self, node: NodeId, peer: NodeId, now: Monotonic) {
        let _ = (node, peer, now);
    }

    /// Returns true if the oracle receives observations of this kind. The default is all but
    /// [`Kind::Lost`].
    fn wants(&self, kind: Kind) -> bool {
        kind != Kind::Lost
    }

    /// Returns the names of the invariants that the oracle checks.
    fn invariants(&self) -> &'static [&'static str];

    /// Adds the number of checks made so far to `counts`.
    fn count(&self, counts: &mut Counts);

    /// Adds the oracle's statistics to `tally`.
    fn tally(&self, tally: &mut Tally) {
        let _ = tally;
    }

    /// Returns a copy for a clone of the world, usually `Box::new(self.clone())`.
    fn fork(&self) -> Box<dyn Oracle>;
}

/// Returns all built-in oracles.
pub fn all() -> Vec<Box<dyn Oracle>> {
    vec![
        Box::<OnePrimary>::default(),
        Box::<AckedSurvives>::default(),
        Box::<Bounded>::default(),
        Box::<ClusterTime>::default(),
        Box::<ReadFresh>::default(),
        Box::<FailStop>::default(),
        Box::<RotRepaired>::default(),
        Box::<SnapshotAtomic>::default(),
        Box::<ManifestFresh>::default(),
        Box::<AbdicateQuiet>::default(),
        Box::<AmnesiacMute>::default(),
        Box::<Archives>::default(),
        Box::<ArchiveDurable>::default(),
        Box::<storage::space::SpaceReturned>::default(),
        Box::<SideEffects>::default(),
        Box::<EventFates>::default(),
        Box::<Replication>::default(),
        Box::<consensus::read_quorum::ReadConfirmed>::default(),
        Box::<consensus::suspicion::Suspicion>::default(),
        Box::<kernel::admission::Admission>::default(),
        Box::<kernel::attempts::Attempts>::default(),
    ]
}

/// The oracles of one run, and the violations that they found.
pub(crate) struct OracleSet {
    oracles: Vec<Box<dyn Oracle>>,
    /// The indexes of the oracles that want each [`Kind`].
    wanted: [Vec<usize>; Kind::ALL.len()],
    /// Nodes whose disks were lost.
    lost: Vec<NodeId>,
    found: Vec<Violation>,
}

impl Clone for OracleSet {
    fn clone(&self) -> Self {
        let oracles = self.oracles.iter().map(|oracle| oracle.fork()).collect();
        let wanted = self.wanted.clone();
        let lost = self.lost.clone();
        Self { oracles, wanted, lost, found: self.found.clone() }
    }
}

impl OracleSet {
    pub(crate) fn new(oracles: Vec<Box<dyn Oracle>>) -> Self {
        let by_kind = |kind| (0..oracles.len()).filter(|place| oracles[*place].wants(kind)).collect();
        let wanted = Kind::ALL.map(by_kind);
        Self { oracles, wanted, lost: Vec::new(), found: Vec::new() }
    }

    pub(crate) fn see(&mut self, at: WorldTime, seen: &Observed<'_>) {
        for place in &self.wanted[Kind::of(seen, &self.lost) as usize] {
            self.oracles[*place].observe(at, seen, &mut self.found);
        }
        if let Observed::DiskLost { node } = seen {
            self.lost.push(*node);
        }
    }

    pub(crate) fn see_protocols(&mut self, protocols: &Protocols) {
        self.oracles.iter_mut().for_each(|oracle| oracle.observe_protocols(protocols));
    }

    pub(crate) fn see_references(&mut self, group: GroupId, op: Op, needed: Op) {
        self.oracles.iter_mut().for_each(|oracle| oracle.observe_references(group, op, needed));
    }

    pub(crate) fn see_archive_hold(&mut self, node: NodeId, is_held: bool) {
        self.oracles.iter_mut().for_each(|oracle| oracle.observe_archive_hold(node, is_held));
    }

    pub(crate) fn see_close(&mut self, node: NodeId, peer: NodeId, now: Monotonic) {
        self.oracles.iter_mut().for_each(|oracle| oracle.observe_close(node, peer, now));
    }

    pub(crate) fn see_holding(&mut self, node: NodeId, group: GroupId, is_held: bool) {
        self.oracles.iter_mut().for_each(|oracle| oracle.observe_holding(node, group, is_held));
    }

    pub(crate) fn see_kill(&mut self, node: NodeId) {
        self.oracles.iter_mut().for_each(|oracle| oracle.observe_kill(node));
    }

    /// Records a violation that the world itself found.
    pub(crate) fn report(&mut self, violation: Violation) {
        self.found.push(violation);
    }

    pub(crate) fn first_found(&self) -> Option<Violation> {
        self.found.first().cloned()
    }

    pub(crate) fn count(&self, counts: &mut Counts) {
        for oracle in &self.oracles {
            oracle.count(counts);
        }
    }

    pub(crate) fn tally(&self, tally: &mut Tally) {
        self.oracles.iter().for_each(|oracle| oracle.tally(tally));
    }
}
