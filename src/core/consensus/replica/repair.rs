//! Log repair: requests missing or corrupt entries from peers, and serves their requests.
//!
//! Two kinds of entries are safe to accept. The first belong to the log that the replica has
//! adopted: their hash is known, or the sender has the same log view. The second are those that the
//! sender knows to be committed.
//!
//! A replica has one request open at a time. It thus catches up only while its group writes less than one answer in
//! each round trip.
//!
//! A lagging replica fetches committed entries before it adopts a view's log, and its commit stops at the first
//! missing payload. Apart from corruption, missing payloads therefore lie above the commit, where the hard state
//! names them all. A restart never finds less than the replica has reported.

use alloc::vec::Vec;

use super::{Phase, Replica, Status, ViewChange};
use crate::consensus::{Context, Discard, VsrMessage};
use crate::engine::Record;
use crate::types::{CommitIndex, Entry, Mark, NodeId, Op, Ordinal, View, u64_of, usize_of};

impl Replica {
    /// Arms the resend timer unless it is armed. The request is delayed because the missing entries
    /// may still be in flight.
    pub(super) fn schedule_resend(&mut self, ctx: &mut Context<'_>) {
        if self.timers.resend.is_none() {
            let span = ctx.timeouts.resend;
            self.timers.resend = Some(ctx.jittered(span));
        }
    }

    /// Rewrites the entry at `op` from memory after its record was found corrupt. Does nothing if
    /// the payload is missing or a write is already in flight. An evicted payload is lost.
    pub(crate) fn rewrite_entry(&mut self, ctx: &mut Context<'_>, op: Op) {
        self.log.restore(op, None);
        if self.log.is_durable(op)
            && let Some(entry) = self.log.entry(op)
        {
            ctx.marks.hit(Mark::RottenWrittenAgain);
            let ordinal = self.record(ctx, entry);
            self.log.note_recorded(op, ordinal);
        }
    }

    /// Rewrites every entry whose newest record has an ordinal above `above` and at most `to`. Also
    /// rewrites the hard state, which may lie in that range.
    pub(crate) fn rewrite_records(&mut self, ctx: &mut Context<'_>, (above, to): (Ordinal, Ordinal)) {
        let ops = (self.log.base_op().next().get()..=self.log.head_op().get()).map(Op::new);
        let is_one = |op: &Op| self.log.recorded(*op).is_some_and(|ordinal| above < ordinal && ordinal <= to);
        for op in ops.filter(is_one).collect::<Vec<_>>() {
            self.rewrite_entry(ctx, op);
        }
        self.rewrite_hard_state(ctx);
    }

    /// Requests the missing entries and arms the resend timer.
    pub(super) fn request_missing(&mut self, ctx: &mut Context<'_>) {
        let Some((from, to)) = self.wanted(ctx) else { return };
        ctx.marks.hit(Mark::EntriesAskedFor);
        let peer = self.next_peer();
        ctx.send(peer, VsrMessage::RequestEntries { from, to });
        let span = ctx.timeouts.resend;
        self.timers.resend = Some(ctx.jittered(span));
    }

    /// Returns the range of ops to request: missing payloads first, then entries beyond the head.
    fn wanted(&self, ctx: &Context<'_>) -> Option<(Op, Op)> {
        let most = u64::from(ctx.limits.repair_entries_max).max(1) - 1;
        if self.is_behind() {
            let from = self.commit.next();
            return Some((from, from.plus(most)));
        }
        match &self.status {
            Status::ViewChange(ViewChange { phase: Phase::CatchingUp(chosen), .. }) => {
                let from = self.commit.next();
                let to = chosen.anchor()?;
                (from <= to).then(|| (from, to.min(from.plus(most))))
            }
            Status::ViewChange(ViewChange { phase: Phase::Collecting(_), .. }) => {
                let faulty = self.log.first_faulty_above(self.applied)?;
                Some((faulty, self.log.head_op().min(faulty.plus(most))))
            }
            Status::Primary(_) | Status::ViewChange(_) | Status::Election(_) | Status::Outside => {
                self.wanted_payloads(most)
            }
            // A Raft follower's entries above the commit may conflict with those that it must fetch.
            Status::Backup(backup) if self.is_raft() && backup.prepared > self.commit => {
                let from = self.missing().unwrap_or(backup.prepared).min(self.commit.next());
                Some((from, backup.prepared.min(from.plus(most))))
            }
            Status::Backup(backup) => self.wanted_payloads(most).or_else(|| {
                let from = self.log.head_op().next();
                (from <= backup.prepared).then(|| (from, backup.prepared.min(from.plus(most))))
            }),
        }
    }

    fn wanted_payloads(&self, most: u64) -> Option<(Op, Op)> {
        let missing = self.log.first_missing_above(self.applied)?;
        Some((missing, self.log.head_op().min(missing.plus(most))))
    }

    /// Picks the peer for the next repair request.
    ///
    /// The peer that last helped comes first, since each unresponsive peer costs a timeout.
    /// Otherwise requests alternate between the primary and a rotation through the other members. A
    /// replica in an old epoch asks the peer that is ahead instead of the primary. The rotation
    /// includes learners, because only they can help a sole voter.
    pub(super) fn next_peer(&mut self) -> NodeId {
        if let Some(helper) = self.helper.take() {
            return helper;
        }
        self.attempts += 1;
        let me = self.members.me();
        let members = self.members.taking_part();
        let first = match self.ahead {
            Some(ahead) if self.is_behind() => ahead.node,
            Some(_) | None => self.primary(),
        };
        if first != self.members.node(me) && !self.attempts.is_multiple_of(2) {
            return first;
        }
        let peer = self.attempts / 2 % members;
        self.members.node(if peer == me { (peer + 1) % members } else { peer })
    }

    pub(super) fn on_request_entries(&mut self, ctx: &mut Context<'_>, from: usize, first: Op, to: Op) {
        let mut entries = Vec::new();
        let mut bytes = 0_u64;
        let most = usize_of(u64::from(ctx.limits.repair_entries_max));
        let mut op = first.max(self.log.base_op().next());
        let me = self.members.me();
        if op > first && from != me {
            ctx.marks.hit(Mark::AskedForForgotten);
            self.send(ctx, from, VsrMessage::Covered { to: self.log.base_op() });
        } else if self.offers_snapshot_for(first) && from != me {
            ctx.marks.hit(Mark::AskedForRotten);
            self.send(ctx, from, VsrMessage::Covered { to: first });
        }
        while op <= to.min(self.log.head_op()) && entries.len() < most {
            if self.log.is_evicted(op) {
                // The peer asks again.
                self.log.want_above(op.previous().unwrap_or_default());
                break;
            }
            if let Some(entry) = self.log.entry(op) {
                bytes += u64_of(entry.payload().len());
                if !entries.is_empty() && bytes > u64::from(ctx.limits.repair_bytes_max) {
                    ctx.marks.hit(Mark::AnswerBoundByBytes);
                    break;
                }
                entries.push(entry);
            }
            op = op.next();
        }
        if entries.is_empty() || from == me {
            ctx.marks.hit(Mark::NothingToAnswer);
            return;
        }
        // An adopted log does not represent its view until the log view is durable. Until then the
        // receiver may accept only committed entries.
        let (_, durable_log_view) = self.durable;
        if durable_log_view != self.log_view {
            ctx.marks.hit(Mark::AnswerForNoView);
        }
        let log_view = if durable_log_view == self.log_view { self.log_view } else { View::default() };
        // A Raft replica's log need not be its leader's.
        let log_view = if self.is_raft() { View::default() } else { log_view };
        self.send(ctx, from, VsrMessage::Entries { log_view, commit: self.commit(), entries });
    }

    /// Returns true if a request for the corrupt, applied entry at `op` should get a snapshot
    /// offer. The entry may be corrupt on every replica while the resulting state survives here. A
    /// group with an archive and other voters gets no offer: the archive needs the entries
    /// themselves, and installing a snapshot would drop the requester's own.
    fn offers_snapshot_for(&self, op: Op) -> bool {
        let others_count = self.init.archive.is_some() && self.members.voters().len() > 1;
        op <= self.applied && self.log.is_missing(op) && !others_count
    }

    pub(super) fn on_entries(
        &mut self,
        ctx: &mut Context<'_>,
        from: NodeId,
        log_view: View,
        commit: CommitIndex,
        entries: Vec<Entry>,
    ) -> Result<(), Discard> {
        let asked_for = entries.len();
        let entries = self.take_backfill(ctx, from, commit, entries)?;
        if entries.is_empty() && asked_for > 0 {
            return Ok(());
        }
        let is_of_use = |entry: &Entry| entry.op() > self.commit && commit.covers(entry.op());
        let leaves_epoch = self.is_behind() && entries.iter().any(is_of_use);
        if matches!(self.status, Status::Primary(_)) && !leaves_epoch {
            return Err(Discard::OutOfPlace);
        }
        if !entries.is_sorted_by(|a, b| a.op() < b.op()) {
            return Err(Discard::Inconsistent);
        }
        let is_log_frozen = matches!(
            &self.status,
            Status::ViewChange(ViewChange { phase: Phase::Collecting(_) | Phase::Silent, .. })
        ) || self.is_candidate();
        if is_log_frozen && !leaves_epoch {
            return self.take_faulty(ctx, entries).inspect(|()| self.helper = Some(from));
        }
        if is_log_frozen || matches!(self.status, Status::Primary(_)) {
            // The group has moved past this view, so this replica's DoViewChange no longer holds.
            ctx.marks.hit(Mark::SilentToCatchUp);
            self.fall_silent(ctx);
        }
        let same_log = self.follows() && log_view == self.log_view;
        let mut useful = false;
        for entry in entries {
            let op = entry.op();
            self.check_entry(&entry)?;
            if self.pending_membership().is_some_and(|at| op > at) {
                // The remaining entries are requested once this replica has entered their epoch.
                ctx.marks.hit(Mark::EntryOfTheNextEpoch);
                break;
            }
            if commit.covers(op) {
                useful |= self.take_committed(ctx, entry)?;
            } else if self.log.contains(op, entry.hash()) || (same_log && op == self.log.head_op().next()) {
                if op > self.log.head_op() {
                    ctx.marks.hit(Mark::HeadExtendedByRepair);
                }
                useful |= self.log.is_missing(op) || op > self.log.head_op();
                self.extend_or_fill(ctx, entry)?;
            }
        }
        self.commit_announced(ctx);
        if useful {
            self.helper = Some(from);
            self.continue_after_repair(ctx);
        }
        Ok(())
    }

    /// Repairs corrupt payloads during a view change. The log's headers stay as the `DoViewChange`
    /// describes them. A repaired entry counts as present once it is durable again.
    fn take_faulty(&mut self, ctx: &mut Context<'_>, entries: Vec<Entry>) -> Result<(), Discard> {
        let mut useful = false;
        for entry in entries {
            self.check_entry(&entry)?;
            if self.log.wants(&entry) && self.log.was_durable(entry.op(), entry.hash()) {
                ctx.marks.hit(Mark::FaultyRepairedInViewChange);
                self.extend_or_fill(ctx, entry)?;
                useful = true;
            }
        }
        if useful { Ok(()) } else { Err(Discard::OutOfPlace) }
    }

    /// Stores an entry that is known to be committed, and returns true if it was new. It replaces
    /// any conflicting entries, which were never committed and never will be.
    fn take_committed(&mut self, ctx: &mut Context<'_>, entry: Entry) -> Result<bool, Discard> {
        let op = entry.op();
        if op <= self.log.base_op() {
            return Ok(false);
        }
        let news = !self.log.contains(op, entry.hash()) || self.log.is_missing(op);
        if op > self.log.head_op().next() {
            ctx.marks.hit(Mark::CommittedBeyondHead);
            return Ok(false);
        }
        let contradicts = op <= self.log.head_op() && !self.log.contains(op, entry.hash());
        if contradicts {
            assert!(op > self.commit, "two entries are committed at op {op}");
            if !self.is_raft() && self.log_view == self.view && !self.is_behind() {
                // A later view, which this replica does not know of yet, committed the entry.
                ctx.marks.hit(Mark::ContradictionOfLaterView);
                return Ok(false);
            }
            let below = op.previous().unwrap_or(Op::GENESIS);
            if !self.log.contains(below, entry.header().parent()) {
                ctx.marks.hit(Mark::ContradictionWithoutParent);
                return Ok(false);
            }
            assert!(!matches!(self.status, Status::Primary(_)), "a primary never replaces its own entries");
            self.term.unmatch_above(below);
            ctx.marks.hit(Mark::ContradictionReplaced);
            self.log.truncate_above(below);
            ctx.journal.append(Record::Truncation { group: self.init.group, above: below });
        }
        if op == self.log.head_op().next() && !self.log.can_follow(entry.header()) {
            return Ok(false);
        }
        self.extend_or_fill(ctx, entry)?;
        self.commit_up_to(ctx, op);
        Ok(news)
    }

    /// Continues the view change or the repair after missing entries have arrived.
    fn continue_after_repair(&mut self, ctx: &mut Context<'_>) {
        // Under Raft the timer may also serve a pre-vote.
        if !self.is_raft() {
            self.timers.resend = None;
        }
        if self.is_behind() {
            return self.request_missing(ctx);
        }
        match &self.status {
            Status::ViewChange(_) => self.advance_view_change(ctx),
            Status::Backup(_) | Status::Election(_) | Status::Outside => self.request_missing(ctx),
            Status::Primary(_) => {}
        }
    }
}
