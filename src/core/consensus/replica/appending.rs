//! Extends the log: with the primary's proposals, and with entries from peers.

use bytes::Bytes;

use super::{Replica, Status};
use crate::codec;
use crate::consensus::{ClusterClock, Discard, Limits, StepContext, Timeouts, VsrMessage};
use crate::types::{Entry, EntryKind, Mark, Membership, Now, Op, Timestamp, View};

impl Replica {
    /// Returns true if [`Replica::propose`] may be called. The replica must be the primary of a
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
    /// must come from [`Replica::next_timestamp`].
    ///
    /// # Panics
    /// Panics if [`Replica::can_propose`] is false.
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
}
