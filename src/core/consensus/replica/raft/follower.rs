//! The follower's side of replication (thesis, 3.5). Learners are followers too.

use alloc::vec::Vec;

use super::Election;
use crate::consensus::raft::RaftMessage;
use crate::consensus::replica::{Backup, Beat, Replica, Status};
use crate::consensus::{Context, Discard};
use crate::types::{Entry, Hash, Op, RaftMark, View};

/// The entry of the leader's log that an append follows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Predecessor {
    pub op: Op,
    pub term: View,
    pub hash: Hash,
}

impl Replica {
    /// Follows `from`, which claims to lead `term`, or tells it that its term is over.
    pub(super) fn hear_leader(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        term: View,
    ) -> Result<(), Discard> {
        if term < self.view {
            ctx.marks.hit_raft(RaftMark::StaleLeaderAnswered);
            let (prev_op, hint_op, hint_term) = Default::default();
            self.answer(
                ctx,
                from,
                RaftMessage::AppendRejected { term: self.view, prev_op, hint_op, hint_term },
            );
        }
        self.observe_term(ctx, term)?;
        if *self.term.leader.get_or_insert(from) != from {
            return Err(Discard::NotFromPrimary);
        }
        let now = ctx.now.monotonic;
        if !self.follows() {
            assert!(!self.is_outside(), "only a replica that takes part follows a leader");
            self.status = Status::Backup(Backup::new(now));
            self.arm_progress_timer(ctx);
        }
        if let Status::Backup(backup) = &mut self.status {
            backup.led = true;
            backup.last_message_at = now;
        }
        Ok(())
    }

    /// Stops following `from`, which has shown that it does not lead.
    pub(in crate::consensus::replica) fn on_not_leading(&mut self, ctx: &mut Context<'_>, from: usize) {
        if self.term.leader == Some(from) && matches!(&self.status, Status::Backup(backup) if backup.led) {
            self.status = Status::Election(Election::Waiting);
            self.hasten_election(ctx);
        }
    }

    pub(in crate::consensus::replica) fn on_raft_heartbeat(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        beat: Beat,
    ) {
        if !beat.leads && beat.view >= self.view {
            self.on_not_leading(ctx, from);
        }
        if !beat.leads {
            self.on_follower_head(ctx, from, beat.head);
        }
        let is_leader = beat.leads && beat.view.epoch() == self.view.epoch() && self.members.is_voter(from);
        if is_leader && self.hear_leader(ctx, from, beat.view).is_ok() {
            // Only the leader makes entries of this term. After a restart, no append may come to
            // show the match again.
            let (last_term, head) = self.log_end();
            if last_term == self.view {
                self.term.matched = head;
            }
            self.hear_commit(ctx, beat.commit.op_or_genesis());
        }
    }

    /// Checks that `entries` are a chain after `prev_op` that a leader of `term` could hold.
    pub(super) fn check_append(
        &self,
        term: View,
        mut prev_op: Op,
        mut prev_hash: Hash,
        entries: &[Entry],
    ) -> Result<(), Discard> {
        for entry in entries {
            self.check_entry(entry)?;
            if entry.op() != prev_op.next()
                || entry.header().parent() != prev_hash
                || entry.header().view() > term
            {
                return Err(Discard::Inconsistent);
            }
            prev_op = entry.op();
            prev_hash = entry.hash();
        }
        let ascends = |a: &Entry, b: &Entry| {
            a.header().view() <= b.header().view() && b.header().may_follow_time(a.header().timestamp())
        };
        if entries.is_sorted_by(ascends) { Ok(()) } else { Err(Discard::Inconsistent) }
    }

    pub(super) fn on_append(
        &mut self,
        ctx: &mut Context<'_>,
        leader: usize,
        previous: Predecessor,
        commit: Op,
        entries: Vec<Entry>,
    ) -> Result<(), Discard> {
        let Predecessor { op: prev_op, term: prev_term, hash: prev_hash } = previous;
        let base = self.log.base_op();
        if prev_op >= base && !self.log.contains(prev_op, prev_hash) {
            ctx.marks.hit_raft(RaftMark::AppendRejected);
            let below = prev_op.previous().unwrap_or_default();
            let hint_op = self.skip_later_terms(prev_term, below, self.commit.min(below));
            let hint_term = self.term_at(hint_op);
            self.answer(
                ctx,
                leader,
                RaftMessage::AppendRejected { term: self.view, prev_op, hint_op, hint_term },
            );
            return Ok(());
        }
        let last = entries.last().map_or(prev_op, Entry::op);
        let staged = ctx.journal.last();
        for entry in entries.into_iter().filter(|entry| entry.op() >= base) {
            self.take_appended(ctx, entry)?;
        }
        // Compacted entries are committed, so every leader that can still commit has them (Raft rule 3).
        self.term.matched = self.term.matched.max(last).max(base);
        self.hear_commit(ctx, commit);
        // New entries are acknowledged when they are durable.
        if ctx.journal.last() == staged {
            if last > prev_op {
                ctx.marks.hit_raft(RaftMark::AppendRepeated);
            }
            self.acknowledge_match(ctx, leader);
        }
        Ok(())
    }

    fn take_appended(&mut self, ctx: &mut Context<'_>, entry: Entry) -> Result<(), Discard> {
        let op = entry.op();
        if op <= self.log.head_op() && !self.log.contains(op, entry.hash()) {
            // Repair brought this commit from a later term, so the sender is deposed.
            if op <= self.commit {
                return Err(Discard::OldView);
            }
            ctx.marks.hit_raft(RaftMark::ConflictTruncated);
            self.truncate_above(ctx, op.previous().unwrap_or_default());
        }
        self.extend_or_fill(ctx, entry)
    }

    fn hear_commit(&mut self, ctx: &mut Context<'_>, commit: Op) {
        if let Status::Backup(backup) = &mut self.status {
            backup.announced_commit = backup.announced_commit.max(commit);
        }
        self.commit_announced(ctx);
    }

    /// Returns the op up to which the leader's log is durable and intact here (Raft rule 9).
    fn durable_match(&self) -> Op {
        self.term.matched.min(self.log.durable_to())
    }

    /// Acknowledges the entries that have become durable since the last acknowledgement.
    pub(super) fn acknowledge_new(&mut self, ctx: &mut Context<'_>) {
        if let (Status::Backup(backup), Some(leader)) = (&self.status, self.term.leader)
            && self.durable_match() > backup.acknowledged
        {
            self.acknowledge_match(ctx, leader);
        }
    }

    fn acknowledge_match(&mut self, ctx: &mut Context<'_>, leader: usize) {
        let op = self.durable_match();
        let (Status::Backup(backup), Some(hash)) = (&mut self.status, self.log.hash(op)) else { return };
        backup.acknowledged = op;
        self.answer(ctx, leader, RaftMessage::AppendAccepted { term: self.view, op, hash });
    }

    /// Starts to fetch the committed entries up to `to` from any member.
    pub(super) fn on_catch_up(&mut self, ctx: &mut Context<'_>, to: Op) {
        let Status::Backup(backup) = &mut self.status else { return };
        let is_fetching = backup.prepared > self.commit;
        backup.prepared = backup.prepared.max(to);
        if is_fetching { self.schedule_resend(ctx) } else { self.request_missing(ctx) }
    }
}
