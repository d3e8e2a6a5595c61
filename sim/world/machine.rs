//! A simulated machine: a disk and clocks that persist across the restarts of its node process.

use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, FileId, Zeroing};
use chronon_core::kernel::ChrApplication;
use chronon_core::node::{GroupStatus, Node, NodeInput, NodeStatus, PeerMessage, Phase, RepairRequest};
use chronon_core::types::{GroupId, Monotonic, Nanos, NodeId, Now, Op, Wall};

use crate::config::{Build, Setup};
use crate::env::clock::SimClock;
use crate::env::disk::{DiskImage, SimDisk, WriteLimit};
use crate::faults::plan::{Aim, Misread};
use crate::panics::GUARD;
use crate::random::{Purpose, Randomness};
use crate::record::marks::MarkCounts;
use crate::time::{SECOND, WorldTime};

/// One machine.
#[derive(Clone)]
pub(super) struct Machine<A: ChrApplication> {
    pub(super) node: NodeId,
    /// The running process, if any.
    pub(super) process: Option<Process<A>>,
    /// True if it never boots again.
    pub(super) is_destroyed: bool,
    /// The groups that its manifest was last seen to list.
    pub(super) stored: Vec<GroupId>,
    /// Number of boots so far.
    pub(super) boot: u64,
    pub(super) disk: SimDisk,
    write_limit: Option<WriteLimit>,
    pub(super) clock: SimClock,
    /// The span by which a development node has advanced both of its clocks. Its broker adds that by itself.
    pub(super) ahead_ns: u64,
    /// The numbers of the corrupt flushes.
    pub(super) rotted: SortedSet<u64>,
    /// True once a fault has corrupted anything on its disk.
    pub(super) was_corrupted: bool,
    /// The disk image from before each reused segment was reset. A lost write leaves these old
    /// bytes in place.
    pub(super) before_reuse: SortedMap<FileId, DiskImage>,
    /// The deadline that the process reported after its last step.
    due: Option<WorldTime>,
    /// The times of the machine's timeouts on the agenda, earliest last. They survive a crash.
    timeouts: Vec<WorldTime>,
    /// The disk completes no operation before this time.
    pub(super) stalled_until: WorldTime,
    /// The operations that became due during the stall, in order.
    pub(super) stalled: Vec<DiskOpId>,
    /// The time from which the messages of a killed process no longer arrive, until the next boot.
    pub(super) closed_at: Option<WorldTime>,
    paused: bool,
    held: Vec<NodeInput>,
    pub(super) build: Build,
    /// A crash at a future disk operation, with the downtime in nanoseconds.
    dies_in: Option<Armed<u64>>,
    /// A failure of a future disk operation, with the downtime of the node that halts on it.
    fails_in: Option<Armed<u64>>,
    /// A future read that returns wrong data.
    misreads_in: Option<Armed<Misread>>,
    /// The index in the plan of the fault that the last disk operation triggered.
    pub(super) triggered_fault: Option<usize>,
    /// The last boot that got a wrong read during recovery. Recovery survives one wrong read, so a
    /// boot never gets two.
    misread_boot: u64,
    /// The corrupt copies of the manifest, counted from 0.
    pub(super) corrupt_copies: SortedSet<u64>,
    /// The group and last op of each corrupted snapshot.
    pub(super) corrupt_snapshots: SortedSet<(GroupId, Op)>,
    /// The corrupt archive chunks that have not been rewritten.
    pub(super) corrupt_chunks: SortedSet<(GroupId, u64)>,
    /// Tells which allocations a real disk would fill with zeros.
    pub(super) zeroing: Zeroing,
    /// The downtime to apply, once a disk operation other than a read has failed for this process.
    failed: Option<u64>,
    /// The disk image that the next crash leaves. If `None`, the crash draws one at random.
    pub(super) leaves: Option<DiskImage>,
    /// The coverage marks of earlier processes.
    marks: MarkCounts,
}

/// A fault that waits for a future disk operation.
#[derive(Clone, Copy, Debug)]
struct Armed<T> {
    /// The fault's index in the plan, or `None` if it is unplanned.
    fault: Option<usize>,
    /// Number of matching operations until the fault triggers.
    left: u64,
    aim: Aim,
    what: T,
}

impl<T: Copy> Armed<T> {
    /// Counts `op` if it matches. Returns true if it triggers the fault.
    fn is_at(&mut self, op: &DiskOp) -> bool {
        if self.aim.takes(op) {
            self.left = self.left.saturating_sub(1);
            return self.left == 0;
        }
        false
    }
}

/// A running node and its last known status.
#[derive(Clone)]
pub(super) struct Process<A: ChrApplication> {
    pub(super) node: Node<A, MarkCounts>,
    pub(super) status: NodeStatus,
    /// Under placement, the version of the stored assignment and the number of its groups.
    pub(super) assignment: Option<(u64, usize)>,
}

/// The most inputs held for a paused process, which models full socket buffers.
const HELD_MAX: usize = 10_000;

impl<A: ChrApplication> Machine<A> {
    pub(super) fn new(config: &Setup, node: NodeId, randomness: Randomness) -> Self {
        let mut draw = randomness.draw(Purpose::Clock, node.get(), &[]);
        let drift_max = u64::from(config.clocks.drift_ppm);
        let offset_max = config.clocks.offset_ns;
        let drift = draw.between(0, 2 * drift_max) as i64 - drift_max as i64;
        let offset = draw.between(0, 2 * offset_max) as i64 - offset_max as i64;
        let clock = SimClock::new(drift as i32, draw.below(1_000_000 * SECOND), offset);
        Self {
            node,
            process: None,
            is_destroyed: false,
            stored: Vec::new(),
            boot: 0,
            disk: SimDisk::new(node.get(), config.disk, randomness),
            write_limit: config.disk_writes_max.map(WriteLimit::new),
            clock,
            ahead_ns: 0,
            rotted: SortedSet::new(),
            was_corrupted: false,
            before_reuse: SortedMap::new(),
            due: None,
            timeouts: Vec::new(),
            stalled_until: WorldTime::ZERO,
            stalled: Vec::new(),
            closed_at: None,
            paused: false,
            held: Vec::new(),
            build: config.build,
            dies_in: None,
            fails_in: None,
            misreads_in: None,
            triggered_fault: None,
            misread_boot: 0,
            corrupt_copies: SortedSet::new(),
            corrupt_snapshots: SortedSet::new(),
            corrupt_chunks: SortedSet::new(),
            zeroing: Zeroing::default(),
            failed: None,
            leaves: None,
            marks: MarkCounts::default(),
        }
    }

    /// Reads the process's next deadline.
    pub(super) fn ask_when_due(&mut self) {
        let deadline = self.process.as_ref().and_then(|process| process.node.deadline());
        self.due = deadline.map(|deadline| {
            self.clock.when(Monotonic::from_nanos(deadline.as_nanos().saturating_sub(self.ahead_ns)))
        });
    }

    /// Returns the time that the node sees.
    pub(super) fn node_time(&self, now: WorldTime) -> Now {
        let Now { monotonic, wall } = self.clock.now(now);
        Now {
            monotonic: Monotonic::from_nanos(monotonic.as_nanos() + self.ahead_ns),
            wall: Wall::from_nanos(wall.as_nanos() + self.ahead_ns),
        }
    }

    /// Consumes the earliest scheduled timeout. Returns true if the process is due and not paused.
    pub(super) fn takes_timeout(&mut self, now: WorldTime) -> bool {
        self.timeouts.pop();
        !self.paused && self.due.is_some_and(|due| due <= now)
    }

    /// Returns the time for a new timeout, unless one that is already scheduled comes early enough.
    pub(super) fn wants_timeout(&mut self, now: WorldTime) -> Option<WorldTime> {
        let due = self.due.filter(|_| !self.paused)?.max(now);
        if self.timeouts.last().is_some_and(|at| *at <= due) {
            return None;
        }
        self.timeouts.push(due);
        Some(due)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.paused
    }

    pub(super) fn pause(&mut self) {
        self.paused = true;
    }

    /// Ends a pause. Returns the held inputs, which the caller must deliver.
    pub(super) fn resume(&mut self) -> Vec<NodeInput> {
        self.paused = false;
        std::mem::take(&mut self.held)
    }

    /// Holds an input for a paused process.
    pub(super) fn hold(&mut self, input: NodeInput) {
        if self.held.len() < HELD_MAX || matches!(input, NodeInput::Disk(_)) {
            self.held.push(input);
        }
    }

    /// Ends the process, and leaves the disk as it is.
    pub(super) fn stop(&mut self) {
        if let Some(process) = self.process.take() {
            self.marks.merge(process.node.marks());
        }
        self.paused = false;
        self.held.clear();
        self.stalled.clear();
        self.due = None;
        self.dies_in = None;
        self.failed = None;
    }

    /// Ends the process by a power loss. Writes that are not durable may be lost.
    pub(super) fn die(&mut self) {
        self.stop();
        match self.leaves.take() {
            Some(disk) => self.disk.put_back(disk),
            None => self.disk.crash(),
        }
    }

    /// Adds the coverage marks of all this machine's processes to `sum`.
    pub(super) fn add_marks(&self, sum: &mut MarkCounts) {
        sum.merge(&self.marks);
        if let Some(process) = &self.process {
            sum.merge(process.node.marks());
        }
    }

    /// Arms a crash at the `nth` disk operation from now that matches `aim`. `fault` is its index
    /// in the plan.
    pub(super) fn die_at_disk_op(&mut self, fault: usize, nth: u64, aim: Aim, down_ns: u64) {
        self.dies_in = Some(Armed { fault: Some(fault), left: nth, aim, what: down_ns });
    }

    /// Arms a failure of the `nth` disk operation from now that matches `aim`.
    pub(super) fn fail_at_disk_op(&mut self, fault: usize, nth: u64, aim: Aim, down_ns: u64) {
        self.fails_in = Some(Armed { fault: Some(fault), left: nth, aim, what: down_ns });
    }

    /// Arms a wrong result for the `nth` read from now that matches `aim`.
    pub(super) fn misread(&mut self, fault: Option<usize>, nth: u64, aim: Aim, gives: Misread) {
        self.misreads_in = Some(Armed { fault, left: nth, aim, what: gives });
    }

    /// Disarms all faults that wait for a disk operation.
    pub(super) fn disarm_faults(&mut self) {
        self.dies_in = None;
        self.fails_in = None;
        self.misreads_in = None;
    }

    /// Submits a disk operation. Returns the time at which it is due, unless the disk stalls.
    pub(super) fn submit(&mut self, now: WorldTime, op: DiskOp) -> WorldTime {
        self.zeroing.observe(&op);
        let is_write = matches!(op, DiskOp::Write { .. } | DiskOp::Put { .. });
        let start = self.write_limit.as_mut().filter(|_| is_write).map_or(now, |limit| limit.admit(now));
        self.disk.submit(start, op)
    }

    /// Completes a disk operation, applying any fault that it triggers.
    pub(super) fn complete(&mut self, id: DiskOpId) -> Option<DiskDone> {
        let op = self.disk.operation(id)?;
        let is_read = matches!(op, DiskOp::Read { .. });
        if let Some(Armed { fault, what: down_ns, .. }) = self.fails_in.take_if(|armed| armed.is_at(op)) {
            // A node must retry or repair a failed read, never halt on it.
            if !is_read {
                self.failed = Some(down_ns);
            }
            self.triggered_fault = fault;
            return self.disk.fail(id);
        }
        if let Some(Armed { fault, what: gives, .. }) =
            self.misreads_in.take_if(|armed| is_read && armed.is_at(op))
        {
            let process = self.process.as_ref();
            let starts = process.is_some_and(|process| process.status.phase == Phase::Recovering);
            if !(starts && self.misread_boot == self.boot) {
                self.misread_boot = if starts { self.boot } else { self.misread_boot };
                self.triggered_fault = fault;
                return self.disk.misread(id, gives);
            }
        }
        self.disk.complete(id)
    }

    /// Returns the downtime of a node that halts because of an injected disk error.
    pub(super) fn stops_for(&self) -> Option<u64> {
        self.failed
    }

    /// Counts a submitted disk operation. Returns the downtime if it triggers a crash.
    pub(super) fn dies_at_this_disk_op(&mut self, op: &DiskOp) -> Option<u64> {
        let Armed { fault, what: down_ns, .. } = self.dies_in.take_if(|armed| armed.is_at(op))?;
        self.triggered_fault = fault;
        Some(down_ns)
    }
}

/// Returns the group that `input` concerns, if it concerns only one.
pub(super) fn concerned(input: &NodeInput) -> Option<GroupId> {
    match input {
        NodeInput::Message { message: PeerMessage::Group { group, .. }, .. } => Some(*group),
        NodeInput::Client { request, .. } => Some(request.group),
        NodeInput::Query { query, .. } if RepairRequest::from_query(query).is_some() => None,
        NodeInput::Query { query, .. } => Some(query.group),
        NodeInput::Order { order, .. } => Some(order.group),
        NodeInput::Work { work, .. } => Some(work.group),
        NodeInput::SideEffectDone { group, .. } | NodeInput::LookUp { group, .. } => Some(*group),
        NodeInput::Timeout | NodeInput::Leave | NodeInput::Message { .. } | NodeInput::Disk(_) => None,
    }
}

impl<A: ChrApplication> Process<A> {
    pub(super) fn new(config: &Setup, application: A, node: NodeId, entropy: [u8; 32]) -> Self {
        let tuning = config.run_tuning(node);
        let mut node = Node::with_marks(config.node(node), application, entropy, MarkCounts::default());
        node.set_run_tuning(tuning);
        let mut node = node.guarded(GUARD).with_flush_gap_min(Nanos::from_nanos(config.flush_gap_ns));
        // A run that starts on the previous build stands for a cluster that this build did not found.
        node = node.trusting_founders(config.build == Build::Current);
        if let Some(entries) = config.snapshot_threshold {
            node = node.with_snapshot_threshold(entries);
        }
        Self { node, status: NodeStatus::default(), assignment: None }
    }

    /// Returns the last known status of each replica that has since entered another epoch.
    pub(super) fn entered_epochs(&self, concerned: Option<GroupId>) -> Vec<GroupStatus> {
        let is_concerned = |known: &&GroupStatus| concerned.is_none_or(|group| group == known.group);
        let has_entered = |known: &&GroupStatus| {
            let membership = self.node.membership(known.group);
            membership.is_some_and(|membership| membership.epoch != known.view.epoch())
        };
        self.status.groups.iter().filter(is_concerned).filter(has_entered).copied().collect()
    }

    /// Updates the cached status after an input, and appends the replicas that changed to
    /// `changed`. `concerned` is the only group that the input could affect, if known.
    /// `found_no_space` is true if the input was a failed allocation.
    pub(super) fn refresh(
        &mut self,
        concerned: Option<GroupId>,
        found_no_space: bool,
        changed: &mut Vec<GroupStatus>,
    ) {
        self.status.clock_leaps =
            self.node.held_jump().is_some() || self.status.clock_leaps && self.node.status().clock_leaps;
        if let Some(group) = concerned
            && self.status.phase == Phase::Running
        {
            let Some(status) = self.node.group_status(group) else { return };
            let known = self.status.groups.iter_mut().find(|known| known.group == group);
            if let Some(known) = known.filter(|known| **known != status) {
                *known = status;
                changed.push(status);
            }
            return;
        }
        let all_are_known = self.status.phase == Phase::Running
            && !(found_no_space || self.status.full)
            && self.status.waiting.is_empty()
            && self.assignment.is_none_or(|(_, groups)| groups == self.status.groups.len())
            && self.status.amnesia.as_ref() == self.node.amnesia();
        if all_are_known && self.refresh_replicas(changed) {
            return;
        }
        let status = self.node.status();
        changed.extend(status.groups.iter().filter(|group| !self.status.groups.contains(group)));
        self.status = status;
    }

    /// Updates the replica statuses of a running node in place. Returns false if the node may have
    /// stopped running.
    fn refresh_replicas(&mut self, changed: &mut Vec<GroupStatus>) -> bool {
        for known in &mut self.status.groups {
            let Some(status) = self.node.group_status(known.group) else { return false };
            if *known != status {
                *known = status;
                changed.push(status);
            }
        }
        !self.status.groups.is_empty()
    }
}
