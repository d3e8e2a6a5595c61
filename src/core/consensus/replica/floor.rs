//! Log truncation: tracks the floor, the op up to which every member has released its journal.
//!
//! A member releases an op once its snapshot covers it, and its archive too if it has one. Journals
//! and in-memory logs retain the entries above the floor unless they grow too long.

use alloc::vec::Vec;

use super::{Beat, Replica};
use crate::consensus::Context;
use crate::engine::Record;
use crate::types::{Entry, EntryHeader, Mark, Marks, NodeId, Op, Ordinal};

impl Replica {
    /// Returns the op up to which every member has released its journal. No member will request
    /// earlier entries, even if its journal becomes corrupt.
    pub fn floor(&self) -> Op {
        let members = self.members_released().iter().copied().min().unwrap_or_default();
        members.min(self.released())
    }

    /// Returns true if this replica holds the floor back while another member has released more.
    pub fn holds_floor_down(&self) -> bool {
        let own = self.released();
        own == self.floor() && self.members_released().iter().any(|released| *released > own)
    }

    /// Returns the op up to which a majority of the voters has released its journal, without this replica.
    pub(crate) fn released_elsewhere(&self) -> Op {
        let others = self.members.others().filter(|member| self.members.is_voter(*member));
        let released = || others.clone().map(|voter| self.released[voter]);
        let has_majority =
            |op: &Op| 2 * released().filter(|other| other >= op).count() > self.members.voters().len();
        released().filter(has_majority).max().unwrap_or_default()
    }

    /// Returns the released op of each voter and learner.
    fn members_released(&self) -> &[Op] {
        &self.released[..self.members.taking_part()]
    }

    /// Returns the op up to which this disk holds the group's entire retained history: in the
    /// snapshot, the archive and the log that follows them. Anything missing above it must come
    /// from peers.
    pub fn complete_to(&self) -> Op {
        let released = self.released();
        if released < self.log.base_op() { released } else { self.log.recorded_to(released) }
    }

    /// Returns true if the archive still needs entries from peers that the local snapshot already
    /// covers.
    pub fn has_gap(&self) -> bool {
        self.complete_to() < self.log.durable_to()
    }

    /// Returns the op up to which the log is durable or covered by a snapshot.
    pub fn durable_to(&self) -> Op {
        self.log.durable_to()
    }

    /// Records that the snapshot and archive on this disk cover the log up to `op`.
    pub fn set_released(&mut self, op: Op, marks: &mut dyn Marks) {
        self.note_released(self.members.me(), op, marks);
    }

    /// Returns the op up to which the snapshot and archive on this disk cover the log.
    pub fn released(&self) -> Op {
        self.released[self.members.me()]
    }

    pub(super) fn note_released(&mut self, member: usize, op: Op, marks: &mut dyn Marks) {
        let before = self.floor();
        self.released[member] = self.released[member].max(op);
        if self.floor() > before {
            marks.hit(Mark::FloorRaised);
        }
    }

    /// Records how much of the retained history a member reports in its heartbeat.
    pub(super) fn note_complete(&mut self, member: usize, beat: &Beat) {
        self.complete[member] = self.complete[member].max(beat.complete_to);
        // A primary always has some prepared entries that are not yet durable. That is not a gap.
        if !beat.leads && beat.complete_to < beat.head {
            self.gaps.insert(member);
        } else if !beat.leads {
            self.gaps.remove(&member);
        }
    }

    /// Drops the log up to `op`, which this replica has released. Requests for those entries get a
    /// `Covered` response.
    pub fn forget_to(&mut self, op: Op) {
        assert!(op <= self.applied, "op {op} is in a snapshot, and was not applied");
        self.log.forget_to(op);
        let lags = |member: &usize| self.released[*member] < op;
        let lagging: Vec<usize> = (0..self.members.taking_part()).filter(lags).collect();
        self.left_behind.extend(lagging);
    }

    /// Returns true if no entry up to `to` whose newest record is at or before `through` is
    /// corrupt.
    pub fn is_whole(&self, to: Op, through: Ordinal) -> bool {
        self.live_ops(to, through).all(|op| !self.log.is_missing(op))
    }

    /// Returns true if [`Self::copy_entries`] would need an evicted payload.
    pub(crate) fn has_evicted(&self, to: Op, through: Ordinal) -> bool {
        self.live_ops(to, through).any(|op| self.log.is_evicted(op))
    }

    /// Drops from memory the payloads up to `archived` that every member holds, except for the last `kept_bytes`.
    pub(crate) fn evict_payloads(
        &mut self,
        archived: Op,
        kept_bytes: u64,
        is_readable: impl Fn(&EntryHeader) -> bool,
    ) {
        let peers = (0..self.members.taking_part()).filter(|member| *member != self.members.me());
        // A primary sends its last entry again at times.
        let own = archived.min(self.applied.previous().unwrap_or_default()).min(self.log.durable_to());
        self.log.evict(peers.map(|peer| self.complete[peer]).fold(own, Op::min), kept_bytes, is_readable);
    }

    pub(crate) fn want_payloads_above(&mut self, op: Op) {
        self.log.want_above(op);
    }

    /// Returns the next evicted entry whose payload the node must pass to [`Self::restore_payload`].
    pub(crate) fn next_wanted_payload(&mut self) -> Option<EntryHeader> {
        self.log.next_wanted()
    }

    /// Takes the result of reading an evicted entry, which is `None` if its record is corrupt.
    pub(crate) fn restore_payload(&mut self, op: Op, entry: Option<Entry>) {
        self.log.restore(op, entry.map(Entry::into_payload));
    }

    /// Returns the highest op whose evicted payload has proved corrupt. A snapshot must cover it.
    pub(crate) fn lost_payload(&self) -> Op {
        self.log.lost_payload()
    }

    /// Returns the size in bytes of the entries that the journal must retain for this group.
    pub fn live_bytes(&self) -> u64 {
        self.log.bytes()
    }

    /// Appends new records for the entries up to `to` whose newest record is at or before
    /// `through`. For a corrupt entry it writes the header, so that the replica still knows that it
    /// once held the entry.
    pub(crate) fn copy_entries(&mut self, ctx: &mut Context<'_>, to: Op, through: Ordinal) {
        for op in self.live_ops(to, through).collect::<Vec<_>>() {
            assert!(!self.log.is_evicted(op), "a copy of op {op} needs its payload");
            let ordinal = match (self.log.entry(op), self.log.header(op)) {
                (Some(entry), _) => self.record(ctx, entry),
                (None, Some(header)) => {
                    ctx.marks.hit(Mark::FaultyCopiedForward);
                    ctx.journal.append(Record::FaultyEntry(*header))
                }
                (None, None) => continue,
            };
            self.log.note_recorded(op, ordinal);
        }
    }

    fn live_ops(&self, to: Op, through: Ordinal) -> impl Iterator<Item = Op> {
        let ops = self.log.base_op().next().get()..=to.min(self.log.head_op()).get();
        let is_behind = move |op: &Op| self.log.recorded(*op).is_some_and(|ordinal| ordinal <= through);
        ops.map(Op::new).filter(is_behind)
    }

    /// Returns the members that may still need entries which this replica has dropped.
    pub fn left_behind(&self) -> impl Iterator<Item = NodeId> {
        let base = self.log.base_op();
        // A member that holds the log up to the base needs no snapshot.
        let lacks = move |voter: usize| self.released[voter].max(self.complete[voter]) < base;
        let lagging = self.left_behind.iter().filter(move |voter| lacks(**voter));
        lagging.map(|voter| self.members.node(*voter))
    }
}
