//! Extends the log: with the primary's proposals, and with entries from peers.

use bytes::Bytes;

use super::{Replica, Status};
use crate::codec;
use crate::consensus::{ClusterClock, Context, Discard, Limits, Timeouts};
use crate::types::{Entry, EntryKind, Mark, Membership, Now, Op, Protocol, StoredKind, Timestamp, View};

impl Replica {
    /// Returns true if [`Replica::propose_entry`] may be called. The replica must be the primary of a
    /// durable view, with room in its pipeline and no membership change or leadership transfer in
    /// progress.
    pub fn can_propose(&self, limits: &Limits) -> bool {
        // Before the entry of a rebuild, the application would give out the numbers of lost entries again.
        self.can_append(limits) && !self.is_rebuilding()
    }

    pub(super) fn can_append(&self, limits: &Limits) -> bool {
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
    pub fn propose_entry(
        &mut self,
        ctx: &mut Context<'_>,
        timestamp: Timestamp,
        kind: EntryKind,
        payload: Bytes,
    ) -> Op {
        assert!(self.can_append(ctx.limits), "propose requires can_propose to be true");
        self.append_own(ctx, timestamp, kind.into(), payload)
    }

    /// Returns the timestamp of the last entry.
    pub(crate) fn head_timestamp(&self) -> Timestamp {
        self.log.head_timestamp()
    }

    /// Appends an entry that sets the log's time back to `time`.
    pub(crate) fn propose_time_reset(&mut self, ctx: &mut Context<'_>, time: Timestamp) {
        let from = self.log.head_timestamp();
        assert!(time < from, "a reset sets the time back");
        self.propose_entry(ctx, time, EntryKind::Wakeup, codec::encode(&from).into());
    }

    /// Like [`Self::propose_entry`], for a change of a run.
    pub(crate) fn propose_run_change(
        &mut self,
        ctx: &mut Context<'_>,
        timestamp: Timestamp,
        payload: Bytes,
    ) -> Op {
        assert!(self.can_append(ctx.limits), "propose requires can_propose to be true");
        self.append_own(ctx, timestamp, StoredKind::Run, payload)
    }

    pub(super) fn append_own(
        &mut self,
        ctx: &mut Context<'_>,
        timestamp: Timestamp,
        kind: StoredKind,
        payload: Bytes,
    ) -> Op {
        let Some(head) = self.log.header(self.log.head_op()) else {
            panic!("a primary knows the header of its head");
        };
        let entry = Entry::next_of_kind(head, kind, self.view, timestamp, payload);
        let ordinal = self.record(ctx, entry.clone());
        let was_idle = self.waiting() == 0;
        if let Status::Primary(primary) = &mut self.status
            && was_idle
        {
            primary.waiting_since = ctx.now.monotonic;
            self.timers.progress = Some(ctx.now.monotonic.after(ctx.timeouts.abdicate));
        }
        self.log.append(entry.clone(), ordinal);
        match self.protocol {
            Protocol::Vsr => self.prepare(ctx, &entry),
            Protocol::Raft => self.replicate(ctx),
        }
        self.log.head_op()
    }

    /// Commits up to the primary's announced commit index, as far as the log allows, and schedules
    /// a request for any missing entries.
    pub(super) fn commit_announced(&mut self, ctx: &mut Context<'_>) {
        let Status::Backup(backup) = &self.status else { return };
        let announced_commit = match self.protocol {
            Protocol::Vsr => backup.announced_commit,
            // Above the match, this log may still hold another leader's entries.
            Protocol::Raft => backup.announced_commit.min(self.term.matched()),
        };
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
        } else if !self.may_lead(from, view) {
            Err(Discard::NotFromPrimary)
        } else {
            Ok(())
        }
    }

    fn may_lead(&self, member: usize, view: View) -> bool {
        match self.protocol {
            Protocol::Vsr => self.primary_of(view) == member,
            Protocol::Raft => self.members.is_voter(member),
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
        let lacks_time = header.resets_time() && codec::decode::<Timestamp>(entry.payload()).is_err();
        if header.group() != self.init.group || genesis || !is_sound || lacks_time {
            Err(Discard::Inconsistent)
        } else {
            Ok(())
        }
    }

    /// Appends an entry that follows the head, or fills in a missing payload.
    pub(super) fn extend_or_fill(&mut self, ctx: &mut Context<'_>, entry: Entry) -> Result<(), Discard> {
        if entry.op() == self.log.head_op().next() {
            if !self.log.can_follow(entry.header()) {
                return Err(Discard::Inconsistent);
            }
            // No primary prepares an entry after the end of its epoch, except Raft's no-op.
            if self.ends_epoch() && !(self.is_raft() && entry.header().is_noop()) {
                return Err(Discard::OutOfPlace);
            }
            // VSR's hard state must hold every header above the commit. A missing payload therefore
            // stops the log from growing past this bound.
            let bound = 2 * u64::from(ctx.limits.pipeline_entries_max);
            if !self.is_raft() && self.log.head_op().above(self.commit) >= bound {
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
