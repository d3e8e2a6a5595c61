//! The leader: pipelined replication, the commit rule (thesis, 3.6) and check-quorum (6.2).
//!
//! * The no-op ignores the pipeline limit. Without a clock quorum, it is stamped one nanosecond after the head.
//! * A live follower that stays silent for `resend` gets an empty append. Entries are sent again only after a
//!   rejection, so a slow disk causes no second copy.
//! * A rejection carries a hint. Both sides skip the terms that cannot match, so finding the conflict costs a round
//!   trip for each term, and not for each entry.
//! * If the entries are compacted or corrupt here, the follower gets `CatchUp`, and fetches them or a snapshot as
//!   under VSR.
//! * Heartbeats between nodes replace periodic appends, so an idle group sends nothing.

use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Progress;
use crate::consensus::raft::{RaftMessage, Tally, quorum_index};
use crate::consensus::replica::{Primary, Replica, Status};
use crate::consensus::{Context, Discard, Limits};
use crate::types::{Entry, EntryKind, Hash, Op, RaftMark, View, u64_of, usize_of};

impl Replica {
    /// Starts to lead after an election, with a no-op (Raft rule 2).
    pub(super) fn lead(&mut self, ctx: &mut Context<'_>) {
        assert!(self.term.vote == Some(self.members.node(self.members.me())), "a winner voted for itself");
        assert!(self.term.leader.is_none(), "a term has one leader");
        assert!(self.missing().is_none(), "a leader has every payload that it has yet to apply");
        if self.ends_epoch() {
            ctx.marks.hit_raft(RaftMark::MembershipInherited);
        }
        let noop = self.log.head_op().next();
        let now = ctx.now.monotonic;
        self.status = Status::Primary(Primary::new(self.commit, noop, self.members.len(), now));
        self.term.leader = Some(self.members.me());
        self.term.pre_votes = None;
        self.track_followers(ctx);
        let time = self.next_timestamp(ctx.now, ctx.clock, ctx.timeouts);
        let time = time.unwrap_or(self.log.head_timestamp().next());
        self.append_own(ctx, time, EntryKind::Commands.into(), Bytes::new());
        self.arm_progress_timer(ctx);
    }

    fn track_followers(&mut self, ctx: &Context<'_>) {
        self.term.progress = vec![Progress::new(self.log.head_op(), ctx.now.monotonic); self.members.len()];
    }

    pub(super) fn on_leader_durable(&mut self, ctx: &mut Context<'_>) {
        // The named leader of an epoch's first term starts here.
        if self.term.progress.is_empty() {
            self.track_followers(ctx);
            self.schedule_resend(ctx);
        }
        self.commit_by_counting(ctx);
    }

    /// Sends every follower the entries that fit its window.
    pub(in crate::consensus::replica) fn replicate(&mut self, ctx: &mut Context<'_>) {
        for to in self.members.others() {
            self.replicate_to(ctx, to);
        }
    }

    fn replicate_to(&mut self, ctx: &mut Context<'_>, to: usize) {
        let head = self.log.head_op();
        let now = ctx.now.monotonic;
        let pipeline = 2 * usize_of(ctx.limits.pipeline_entries_max.into());
        while self.term.progress[to].sent < head {
            self.schedule_resend(ctx);
            let sent = self.term.progress[to].sent;
            let window = if sent.next() == head { pipeline } else { pipeline.min(CATCH_UP_BATCHES_MAX) };
            if !self.term.progress[to].has_room(window) {
                return ctx.marks.hit_raft(RaftMark::WindowFull);
            }
            let entries = self.batch_after(sent, ctx.limits);
            let Some(last) = entries.last().map(Entry::op) else {
                if self.log.is_evicted(sent.next()) {
                    self.log.want_above(sent);
                }
                return self.request_catch_up(ctx, to, sent.next().max(self.log.base_op()));
            };
            self.send_append(ctx, to, sent, entries);
            self.term.progress[to].on_sent(last, now);
        }
    }

    /// Returns the entries for one append. It stops before an entry that is compacted or corrupt.
    fn batch_after(&self, prev: Op, limits: &Limits) -> Vec<Entry> {
        let ops = (1..=u64::from(limits.repair_entries_max)).map(|count| prev.plus(count));
        let mut bytes = 0;
        let fits = |entry: &Entry| {
            bytes += u64_of(entry.payload().len());
            entry.op() == prev.next() || bytes <= u64::from(limits.repair_bytes_max)
        };
        ops.map_while(|op| self.log.entry(op)).take_while(fits).collect()
    }

    fn send_append(&self, ctx: &mut Context<'_>, to: usize, prev_op: Op, entries: Vec<Entry>) {
        let Some(prev_hash) = self.log.hash(prev_op) else {
            panic!("op {prev_op} is not in the leader's log")
        };
        let term = self.view;
        let prev_term = self.term_at(prev_op);
        let commit = self.commit;
        let append = RaftMessage::AppendEntries { term, prev_op, prev_term, prev_hash, commit, entries };
        self.send_raft(ctx, to, append);
    }

    fn request_catch_up(&mut self, ctx: &mut Context<'_>, follower: usize, to: Op) {
        assert!(to <= self.commit, "a leader lacks only committed entries, not op {to}");
        ctx.marks.hit_raft(RaftMark::CatchUpRequested);
        self.send_raft(ctx, follower, RaftMessage::CatchUp { term: self.view, to });
        self.term.progress[follower].await_catch_up(to, ctx.now.monotonic);
    }

    /// Sends an empty append. The follower repeats its acknowledgement, or rejects the append if
    /// earlier ones were lost.
    pub(in crate::consensus::replica) fn probe(&mut self, ctx: &mut Context<'_>, to: usize) {
        assert!(matches!(self.status, Status::Primary(_)), "only a leader sends appends");
        let base = self.log.base_op();
        let now = ctx.now.monotonic;
        let Some(progress) = self.term.progress.get_mut(to) else { return };
        if progress.sent < base {
            progress.await_catch_up(base, now);
        }
        progress.on_probe(now);
        let sent = progress.sent;
        self.send_append(ctx, to, sent, Vec::new());
    }

    pub(super) fn probe_silent_followers(&mut self, ctx: &mut Context<'_>) {
        if !self.leads() {
            return;
        }
        let lagging = self.members.others().filter(|to| self.match_index(*to) < self.log.head_op());
        for to in lagging.collect::<Vec<_>>() {
            self.schedule_resend(ctx);
            let waited = ctx.now.monotonic.since(self.term.progress[to].waiting_since);
            if waited >= ctx.timeouts.resend && ctx.is_alive(self.members.node(to)) {
                self.probe(ctx, to);
            }
        }
    }

    pub(super) fn on_accepted(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        op: Op,
        hash: Hash,
    ) -> Result<(), Discard> {
        if op >= self.log.base_op() && !self.log.contains(op, hash) {
            return Err(Discard::Inconsistent);
        }
        if let Status::Primary(primary) = &mut self.status {
            primary.acknowledged[from] = primary.acknowledged[from].max(op);
        }
        self.term.progress[from].on_accepted(op, ctx.now.monotonic);
        self.commit_by_counting(ctx);
        self.replicate_to(ctx, from);
        Ok(())
    }

    pub(super) fn on_rejected(
        &mut self,
        ctx: &mut Context<'_>,
        from: usize,
        prev_op: Op,
        hint_term: View,
        hint_op: Op,
    ) -> Result<(), Discard> {
        // The follower rejects the very op that the leader went back to.
        if self.term.progress[from].guesses(prev_op) {
            self.lower_match(from, hint_op);
        }
        let matched = self.match_index(from);
        // An acceptance has overtaken this rejection, but the follower has still dropped the append after it.
        if prev_op == matched && self.term.progress[from].streams_after(matched) {
            self.probe(ctx, from);
            return Ok(());
        }
        if prev_op <= matched || !self.term.progress[from].expects_rejection_at(prev_op) {
            return Err(Discard::OutOfPlace);
        }
        if hint_op >= prev_op {
            return Err(Discard::Inconsistent);
        }
        let guess = self.skip_later_terms(hint_term, hint_op, matched);
        self.term.progress[from].rewind(guess);
        self.replicate_to(ctx, from);
        Ok(())
    }

    /// Probes a follower whose heartbeat reports less than it has acknowledged.
    pub(super) fn on_follower_head(&mut self, ctx: &mut Context<'_>, from: usize, head: Op) {
        if head < self.match_index(from) {
            self.lower_match(from, head);
            self.probe(ctx, from);
            self.schedule_resend(ctx);
        }
    }

    /// Forgets acknowledgements above `op`, which is always safe. A follower loses entries if its
    /// last flush is corrupt and recovery takes it for a torn one.
    fn lower_match(&mut self, member: usize, op: Op) {
        if let Status::Primary(primary) = &mut self.status {
            primary.acknowledged[member] = primary.acknowledged[member].min(op);
        }
    }

    /// Returns the op up to which a member is known to hold the leader's log durably.
    fn match_index(&self, member: usize) -> Op {
        match &self.status {
            Status::Primary(_) if member == self.members.me() => self.log.durable_to(),
            Status::Primary(primary) => primary.acknowledged[member],
            _ => Op::GENESIS,
        }
    }

    /// Returns the highest op that a quorum holds. From a pending membership on, that takes a
    /// majority of the next voters too (Raft rule 4).
    fn replicated_to(&self) -> Op {
        let matched = |voter| self.members.index(voter).map_or(Op::GENESIS, |index| self.match_index(index));
        let voters = self.members.quorum_voters();
        let held = quorum_index(&[voters], matched).unwrap_or_default();
        match self
            .next_membership()
            .filter(|next| next.voters != self.members.voters() && !self.is_rebuilding())
        {
            Some(next) => {
                let jointly = quorum_index(&[voters, &next.voters], matched).unwrap_or_default();
                jointly.max(held.min(next.at.previous().unwrap_or_default()))
            }
            None => held,
        }
    }

    fn commit_by_counting(&mut self, ctx: &mut Context<'_>) {
        let op = self.replicated_to();
        if op <= self.commit {
            return;
        }
        // A later leader could still replace an entry of an earlier term (figure 8 of the paper).
        if self.term_at(op) != self.view {
            return ctx.marks.hit_raft(RaftMark::OldTermNotCounted);
        }
        if let Status::Primary(primary) = &mut self.status {
            primary.waiting_since = ctx.now.monotonic;
        }
        self.commit_up_to(ctx, op);
        self.announce_raft_commit(ctx);
        self.resume_reads(ctx);
    }

    /// Tells the followers of a commit that no further append would. Their readers would otherwise wait for a heartbeat.
    fn announce_raft_commit(&self, ctx: &mut Context<'_>) {
        let head = self.log.head_op();
        if self.commit < head {
            return;
        }
        for to in self.members.others().filter(|to| self.term.progress[*to].sent == head) {
            self.send_append(ctx, to, head, Vec::new());
        }
    }

    /// Steps down if no quorum of the voters has been alive for an election timeout (Raft rule 7).
    pub(in crate::consensus::replica) fn check_quorum(&mut self, ctx: &mut Context<'_>) {
        let is_alive = |voter| Some(voter == self.members.me() || ctx.is_alive(self.members.node(voter)));
        if !self.leads() || self.count(is_alive) == Tally::Won {
            self.term.no_quorum_since = None;
            return;
        }
        let now = ctx.now.monotonic;
        if now.since(*self.term.no_quorum_since.get_or_insert(now)) >= ctx.timeouts.primary_silence {
            ctx.marks.hit_raft(RaftMark::QuorumLost);
            self.fall_silent(ctx);
        }
    }
}

/// Maximum number of appends in flight to a follower that lacks more than the newest entry.
const CATCH_UP_BATCHES_MAX: usize = 4;
