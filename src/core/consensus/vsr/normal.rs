//! Normal operation (VRR 4.1): the primary prepares entries, backups store and acknowledge them,
//! and an entry commits once a quorum holds it durably.

use bytes::Bytes;

use super::{Backup, Beat, Status, ViewChangeRequest, VsrNode};
use crate::codec;
use crate::consensus::{ClusterClock, Discard, Limits, StepContext, Timeouts, VsrMessage};
use crate::types::{CommitIndex, Entry, EntryKind, Hash, Mark, Membership, Now, Op, Timestamp, View};

impl VsrNode {
    /// Returns true if [`VsrNode::propose`] may be called. The replica must be the primary of a
    /// durable view, with room in its pipeline and no membership change or leadership transfer in
    /// progress.
    pub fn can_propose(&self, limits: &Limits) -> bool {
        self.leads()
            && self.waiting() < u64::from(limits.pipeline_entries_max)
            && !self.ends_epoch()
            && !self.is_transferring_leadership()
    }

    /// Returns the cluster time: this node's wall time, unless a majority of clocks outvotes it.
    /// Returns `None` while no majority agrees.
    pub fn time(&self, now: Now, clock: &ClusterClock, timeouts: &Timeouts) -> Option<Timestamp> {
        let voters = (self.members.node(self.members.me()), self.members.voters());
        let quorum = self.members.quorums().replication();
        let agreed = clock.interval(now, voters, quorum, timeouts.trust())?;
        Some(agreed.time(now.wall))
    }

    /// Returns the timestamp for the next entry: the cluster time, or one nanosecond after the
    /// head's timestamp if that is later.
    pub fn next_timestamp(&self, now: Now, clock: &ClusterClock, timeouts: &Timeouts) -> Option<Timestamp> {
        let time = self.time(now, clock, timeouts)?;
        Some(time.max(self.log.head_timestamp().next()))
    }

    /// Appends `payload` as the next entry, sends it to the backups and returns its op. `timestamp`
    /// must come from [`VsrNode::next_timestamp`].
    ///
    /// # Panics
    /// Panics if [`VsrNode::can_propose`] is false.
    pub fn propose(
        &mut self,
        ctx: &mut StepContext<'_>,
        timestamp: Timestamp,
        kind: EntryKind,
        payload: Bytes,
    ) -> Op {
        assert!(self.can_propose(ctx.limits), "propose requires can_propose to be true");
        let Some(head) = self.log.header(self.log.head_op()) else {
            panic!("a primary knows the header of its head");
        };
        let entry = Entry::next(head, kind, self.view, timestamp, payload);
        let ordinal = self.record(ctx, entry.clone());
        let (view, commit) = (self.view, self.commit());
        for to in self.members.others() {
            self.send(ctx, to, VsrMessage::Prepare { view, commit, entry: entry.clone() });
        }
        self.log.append(entry, ordinal);
        if let Status::Primary(primary) = &mut self.status {
            if primary.tracker.waiting() == 0 {
                primary.waiting_since = ctx.now.monotonic;
                self.timers.progress = Some(ctx.now.monotonic.after(ctx.timeouts.abdicate));
            }
            primary.tracker.push();
        }
        self.log.head_op()
    }

    pub(super) fn on_prepare(
        &mut self,
        ctx: &mut StepContext<'_>,
        from: usize,
        view: View,
        commit: CommitIndex,
        entry: Entry,
    ) -> Result<(), Discard> {
        self.check_from_primary(from, view)?;
        if view > self.view {
            ctx.marks.hit(Mark::EnteredByPrepare);
            self.enter(ctx, view);
            return Ok(());
        }
        let head = self.log.head_op();
        self.check_entry(&entry)?;
        let Status::Backup(backup) = &mut self.status else { return Err(Discard::OutOfPlace) };
        backup.hear(ctx, entry.op(), commit);
        let (op, acknowledged) = (entry.op(), backup.acknowledged);
        self.commit_announced(ctx);
        let Status::Backup(backup) = &mut self.status else { return Ok(()) };
        if entry.op() > head.next() {
            let bound = 2 * u64::from(ctx.limits.pipeline_entries_max);
            if entry.op().above(head) <= bound {
                backup.early.insert(entry.op(), entry);
                ctx.marks.hit(Mark::EarlyPrepare);
            } else {
                ctx.marks.hit(Mark::PrepareTooEarly);
            }
            self.schedule_resend(ctx);
        } else {
            self.take_prepared(ctx, entry)?;
            if op <= acknowledged {
                // Either the primary missed the acknowledgement (VRR 4.1, step 4) or the network
                // duplicated the prepare.
                ctx.marks.hit(Mark::PrepareAnsweredAgain);
                self.send_prepare_ok(ctx, op, acknowledged);
            }
        }
        self.commit_announced(ctx);
        Ok(())
    }

    /// Commits up to the primary's announced commit index, as far as the log allows, and schedules
    /// a request for any missing entries.
    pub(super) fn commit_announced(&mut self, ctx: &mut StepContext<'_>) {
        let Status::Backup(backup) = &self.status else { return };
        let announced_commit = backup.announced_commit;
        self.commit_up_to(ctx, announced_commit);
        if announced_commit > self.commit {
            ctx.marks.hit(Mark::CommitHeldBack);
            self.schedule_resend(ctx);
        }
    }

    /// Checks that `from` is the primary of `view` and that this replica has not left that view.
    pub(super) fn check_from_primary(&self, from: usize, view: View) -> Result<(), Discard> {
        if view < self.view {
            Err(Discard::OldView)
        } else if self.primary_of(view) != from {
            Err(Discard::NotFromPrimary)
        } else {
            Ok(())
        }
    }

    /// Checks that this replica currently leads `view`.
    pub(super) fn check_led_here(&self, view: View) -> Result<(), Discard> {
        if view < self.view {
            Err(Discard::OldView)
        } else if view > self.view || !self.leads() {
            Err(Discard::OutOfPlace)
        } else {
            Ok(())
        }
    }

    /// Checks that `entry` is valid for this group's log.
    pub(super) fn check_entry(&self, entry: &Entry) -> Result<(), Discard> {
        let header = entry.header();
        let genesis = header.kind() == EntryKind::Genesis;
        let is_sound = |payload: &[u8]| {
            codec::decode::<Membership>(payload).is_ok_and(|membership| membership.is_sound(entry.op()))
        };
        let is_sound = header.kind() != EntryKind::Membership || is_sound(entry.payload());
        if header.group() != self.init.group || genesis || !is_sound {
            Err(Discard::Inconsistent)
        } else {
            Ok(())
        }
    }

    /// Stores a prepared entry at or directly after the head, then any buffered prepares that
    /// follow it.
    fn take_prepared(&mut self, ctx: &mut StepContext<'_>, entry: Entry) -> Result<(), Discard> {
        self.extend_or_fill(ctx, entry)?;
        loop {
            let next = self.log.head_op().next();
            let Status::Backup(backup) = &mut self.status else { return Ok(()) };
            if backup.early.is_empty() {
                return Ok(());
            }
            backup.early = backup.early.split_off(&next);
            let Some(entry) = backup.early.remove(&next) else { return Ok(()) };
            ctx.marks.hit(Mark::EarlyPrepareTaken);
            self.extend_or_fill(ctx, entry)?;
        }
    }

    /// Appends an entry that follows the head, or fills in a missing payload.
    pub(super) fn extend_or_fill(&mut self, ctx: &mut StepContext<'_>, entry: Entry) -> Result<(), Discard> {
        if entry.op() == self.log.head_op().next() {
            if !self.log.can_follow(entry.header()) {
                return Err(Discard::Inconsistent);
            }
            // No primary prepares an entry after the end of its epoch.
            if self.ends_epoch() {
                return Err(Discard::OutOfPlace);
            }
            // The hard state must hold every header above the commit. A missing payload therefore
            // stops the log from growing past this bound.
            if self.log.head_op().above(self.commit) >= 2 * u64::from(ctx.limits.pipeline_entries_max) {
                ctx.marks.hit(Mark::LogStopped);
                self.schedule_resend(ctx);
                return Err(Discard::OutOfPlace);
            }
            let ordinal = self.record(ctx, entry.clone());
            self.log.append(entry, ordinal);
        } else if self.log.wants(&entry) {
            let ordinal = self.record(ctx, entry.clone());
            self.log.fill(&entry, ordinal);
            ctx.marks.hit(Mark::PayloadFilled);
        } else if !self.log.contains(entry.op(), entry.hash()) {
            return Err(Discard::Inconsistent);
        }
        Ok(())
    }

    pub(super) fn on_prepare_ok(
        &mut self,
        ctx: &mut StepContext<'_>,
        from: usize,
        view: View,
        (first, to, hash): (Op, Op, Hash),
    ) -> Result<(), Discard> {
        self.check_led_here(view)?;
        if !self.members.takes_part(from) {
            return Err(Discard::Stranger);
        }
        // Hashes are chained, so a match at `to` also verifies every earlier op.
        if first > to || !(self.log.contains(to, hash) || to < self.commit) {
            return Err(Discard::Inconsistent);
        }
        if let Status::Primary(primary) = &mut self.status {
            primary.tracker.acknowledge(from, first, to);
            primary.acknowledged[from] = primary.acknowledged[from].max(to);
        }
        self.advance_commit(ctx);
        Ok(())
    }

    /// Counts the primary's own durable records as acknowledgements.
    pub(super) fn acknowledge_own(&mut self, ctx: &mut StepContext<'_>) {
        let (me, first, to) = (self.members.me(), self.commit.next(), self.log.durable_to());
        if let Status::Primary(primary) = &mut self.status {
            primary.tracker.acknowledge(me, first, to);
        }
        self.advance_commit(ctx);
    }

    fn advance_commit(&mut self, ctx: &mut StepContext<'_>) {
        let (majority, next) = (self.members.majority(), self.next_majority());
        let Status::Primary(primary) = &mut self.status else { return };
        let commit = primary.tracker.advance(majority, next);
        if commit > self.commit {
            primary.waiting_since = ctx.now.monotonic;
            self.commit_up_to(ctx, commit);
        }
    }

    /// On a backup, acknowledges the ops that have become durable since the last acknowledgement.
    pub(super) fn acknowledge(&mut self, ctx: &mut StepContext<'_>) {
        let to = self.log.durable_to();
        let Status::Backup(backup) = &mut self.status else { return };
        let first = backup.acknowledged.next();
        if to >= first {
            backup.acknowledged = to;
            self.send_prepare_ok(ctx, first, to);
        }
    }

    fn send_prepare_ok(&self, ctx: &mut StepContext<'_>, from: Op, to: Op) {
        let Some(hash) = self.log.header(to).map(|header| header.hash()) else { return };
        let message = VsrMessage::PrepareOk { view: self.view, from, to, hash };
        self.send(ctx, self.primary_of(self.view), message);
    }

    /// Handles the primary's heartbeat: repeats acknowledgements that may have been lost, and
    /// schedules a request for missing entries.
    pub(super) fn on_primary_heartbeat(&mut self, ctx: &mut StepContext<'_>, beat: Beat) {
        let Status::Backup(backup) = &mut self.status else { return };
        backup.hear(ctx, beat.head, beat.commit);
        self.view_change_requests.fill(ViewChangeRequest::default());
        let acknowledged = backup.acknowledged;
        self.commit_announced(ctx);
        let unheard = beat.commit.op_or_genesis().min(self.commit).next();
        if self.durable == (self.view, self.log_view) && acknowledged >= unheard {
            ctx.marks.hit(Mark::AckRepeated);
            self.send_prepare_ok(ctx, unheard, acknowledged);
        }
        if beat.head > self.log.head_op() {
            ctx.marks.hit(Mark::BeatShowsGap);
            self.schedule_resend(ctx);
        }
    }

    /// Shortens the view change timeout after the primary reports that it no longer leads.
    pub(super) fn on_primary_lost(&mut self, ctx: &mut StepContext<'_>) {
        let Status::Backup(backup) = &mut self.status else { return };
        if core::mem::take(&mut backup.led) {
            ctx.marks.hit(Mark::PrimaryLost);
            let span = ctx.timeouts.resend;
            self.timers.progress = self.votes().then(|| ctx.jittered(span));
        }
    }
}

impl Backup {
    fn hear(&mut self, ctx: &StepContext<'_>, prepared: Op, commit: CommitIndex) {
        self.announced_commit = self.announced_commit.max(commit.op_or_genesis());
        self.prepared = self.prepared.max(prepared);
        self.led = true;
        self.last_message_at = ctx.now.monotonic;
    }
}
