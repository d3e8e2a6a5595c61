//! Normal operation (VRR 4.1): the primary prepares entries, backups store and acknowledge them,
//! and an entry commits once a quorum holds it durably.

use alloc::vec::Vec;

use crate::consensus::replica::{Backup, Beat, Replica, Status, ViewChangeRequest};
use crate::consensus::{Context, Discard, VsrMessage};
use crate::types::{CommitIndex, Entry, Hash, Mark, NodeId, Op, View};

impl Replica {
    /// Sends the primary's new entry to the backups, and starts to count acknowledgements for it.
    pub(in crate::consensus::replica) fn prepare(&mut self, ctx: &mut Context<'_>, entry: &Entry) {
        let view = self.view;
        let commit = self.commit();
        for to in self.members.others() {
            self.send(ctx, to, VsrMessage::Prepare { view, commit, entry: entry.clone() });
        }
        if let Status::Primary(primary) = &mut self.status {
            primary.tracker.push();
        }
    }

    pub(in crate::consensus::replica) fn on_prepare(
        &mut self,
        ctx: &mut Context<'_>,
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
        let op = entry.op();
        let acknowledged = backup.acknowledged;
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

    /// Stores a prepared entry at or directly after the head, then any buffered prepares that
    /// follow it.
    fn take_prepared(&mut self, ctx: &mut Context<'_>, entry: Entry) -> Result<(), Discard> {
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

    pub(in crate::consensus::replica) fn on_prepare_ok(
        &mut self,
        ctx: &mut Context<'_>,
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
    pub(in crate::consensus::replica) fn acknowledge_own(&mut self, ctx: &mut Context<'_>) {
        let me = self.members.me();
        let first = self.commit.next();
        let to = self.log.durable_to();
        if let Status::Primary(primary) = &mut self.status {
            primary.tracker.acknowledge(me, first, to);
        }
        self.advance_commit(ctx);
    }

    fn advance_commit(&mut self, ctx: &mut Context<'_>) {
        let majority = self.members.majority();
        let next = self.next_majority();
        let Status::Primary(primary) = &mut self.status else { return };
        let commit = primary.tracker.advance(majority, next);
        if commit > self.commit {
            primary.waiting_since = ctx.now.monotonic;
            self.commit_up_to(ctx, commit);
            self.announce_commit(ctx);
        }
    }

    /// Tells the backups of a commit that no further prepare would. Their readers would otherwise wait for a heartbeat.
    fn announce_commit(&mut self, ctx: &mut Context<'_>) {
        if self.commit == self.log.head_op() {
            let news =
                VsrMessage::Entries { log_view: self.log_view, commit: self.commit(), entries: Vec::new() };
            self.send_to_others(ctx, &news);
        }
    }

    pub(in crate::consensus::replica) fn is_backup_of(&self, primary: NodeId, view: View) -> bool {
        let is_backup = !self.is_raft() && matches!(self.status, Status::Backup(_));
        is_backup && view == self.view && primary == self.primary()
    }

    /// Handles what [`Self::announce_commit`] has sent.
    pub(in crate::consensus::replica) fn on_commit(&mut self, ctx: &mut Context<'_>, commit: Op) {
        let Status::Backup(backup) = &mut self.status else { return };
        backup.announced_commit = backup.announced_commit.max(commit);
        backup.prepared = backup.prepared.max(commit);
        self.commit_announced(ctx);
    }

    /// On a backup, acknowledges the ops that have become durable since the last acknowledgement.
    pub(in crate::consensus::replica) fn acknowledge(&mut self, ctx: &mut Context<'_>) {
        let to = self.log.durable_to();
        let Status::Backup(backup) = &mut self.status else { return };
        let first = backup.acknowledged.next();
        if to >= first {
            backup.acknowledged = to;
            self.send_prepare_ok(ctx, first, to);
        }
    }

    fn send_prepare_ok(&self, ctx: &mut Context<'_>, from: Op, to: Op) {
        let Some(hash) = self.log.header(to).map(|header| header.hash()) else { return };
        let message = VsrMessage::PrepareOk { view: self.view, from, to, hash };
        self.send(ctx, self.primary_of(self.view), message);
    }

    /// Handles the primary's heartbeat: repeats acknowledgements that may have been lost, and
    /// schedules a request for missing entries.
    pub(in crate::consensus::replica) fn on_primary_heartbeat(&mut self, ctx: &mut Context<'_>, beat: Beat) {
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
    pub(in crate::consensus::replica) fn on_primary_lost(&mut self, ctx: &mut Context<'_>) {
        let Status::Backup(backup) = &mut self.status else { return };
        if core::mem::take(&mut backup.led) {
            ctx.marks.hit(Mark::PrimaryLost);
            let span = ctx.timeouts.resend;
            self.timers.progress = self.votes().then(|| ctx.jittered(span));
        }
    }
}

impl Backup {
    fn hear(&mut self, ctx: &Context<'_>, prepared: Op, commit: CommitIndex) {
        self.announced_commit = self.announced_commit.max(commit.op_or_genesis());
        self.prepared = self.prepared.max(prepared);
        self.led = true;
        self.last_message_at = ctx.now.monotonic;
    }
}
