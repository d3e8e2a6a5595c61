//! State transfer: a replica catches up from a snapshot when its peers have already dropped the
//! entries it lacks (VRR 5.2, 5.3).
//!
//! A snapshot contains only committed state. Installing one is equivalent to receiving all entries
//! up to its op through [`super::repair`], so the log view does not change.

use super::{Phase, Replica, Status, ViewChange};
use crate::consensus::{Context, Discard};
use crate::types::{CommitIndex, EntryHeader, Mark, Membership, NodeId, Op};

impl Replica {
    /// Notes that `from` has the entries up to `to` only in its snapshot.
    pub(super) fn on_covered(&mut self, from: NodeId, to: Op) -> Result<(), Discard> {
        if self.lacks_nothing() || to <= self.applied {
            return Err(Discard::OutOfPlace);
        }
        self.covered_by = Some((from, to));
        Ok(())
    }

    /// Returns the peer that last reported having needed entries only in its snapshot, and the last
    /// op of those entries.
    pub fn needs_snapshot(&self) -> Option<(NodeId, Op)> {
        self.covered_by.filter(|(_, to)| *to > self.applied)
    }

    /// Installs a snapshot that is already current on this disk. `last` is its last entry and
    /// `membership` the membership at that op. Returns false if the replica does not need it.
    pub fn install_snapshot(
        &mut self,
        ctx: &mut Context<'_>,
        last: EntryHeader,
        membership: &Membership,
    ) -> bool {
        if last.op() <= self.applied || self.lacks_nothing() {
            return false;
        }
        if matches!(self.status, Status::Primary(_)) {
            ctx.marks.hit(Mark::SilentToCatchUp);
            self.fall_silent(ctx);
        }
        let contradicts = self.contradicts_log_of_view(&last);
        let joins = self.log.install(last);
        ctx.marks.hit(if joins { Mark::SnapshotJoinsLog } else { Mark::SnapshotReplacesLog });
        if !joins {
            self.term.unmatch_above(self.commit);
            if self.is_candidate() {
                self.fall_silent(ctx);
            }
        }
        self.applied = last.op();
        if self.init.archive.is_none() {
            self.set_released(last.op(), ctx.marks);
        }
        self.commit = self.commit.max(last.op());
        ctx.journal.note_commit(self.init.group, CommitIndex::At(self.commit));
        if let Status::Backup(backup) = &mut self.status {
            backup.early = backup.early.split_off(&last.op().next());
        }
        if membership.epoch > self.membership().epoch {
            ctx.marks.hit(Mark::EpochBySnapshot);
            self.enter_epoch(ctx, membership.clone());
        } else if contradicts || (!joins && self.has_sent_do_view_change()) {
            ctx.marks.hit(Mark::SilentAfterSnapshot);
            self.set_phase(Phase::Silent);
            self.start_view_change(ctx);
        }
        // The primary may have announced commits beyond the snapshot while an earlier entry was
        // missing here. That heartbeat was acknowledged, so an idle group will not repeat it.
        self.commit_announced(ctx);
        self.advance_durable(ctx);
        self.request_missing(ctx);
        true
    }

    /// Marks all ops up to `op` as applied, because a snapshot covers them, and leaves the log
    /// unchanged. Does nothing and returns false if `op` is not known to be committed.
    pub fn pass_to(&mut self, op: Op) -> bool {
        let is_committed = op <= self.commit;
        if is_committed {
            self.applied = self.applied.max(op);
        }
        is_committed
    }

    /// Returns true for a primary that knows of no later epoch. A primary has every entry and
    /// learns the commit index from its backups, but backups in a later epoch acknowledge nothing.
    /// Stepping down would not help a sole voter, which leads the next view at once.
    fn lacks_nothing(&self) -> bool {
        matches!(self.status, Status::Primary(_)) && !self.is_behind()
    }

    /// Returns true if peers may rely on the `DoViewChange` that this replica sent in this view.
    fn has_sent_do_view_change(&self) -> bool {
        matches!(
            &self.status,
            Status::ViewChange(ViewChange { phase: Phase::Collecting(_) | Phase::Repairing, .. })
        )
    }

    /// Returns true if the log that this replica is about to adopt conflicts with `last`. In that
    /// case a later view committed `last`.
    fn contradicts_log_of_view(&self, last: &EntryHeader) -> bool {
        let Status::ViewChange(ViewChange { phase: Phase::CatchingUp(chosen), .. }) = &self.status else {
            return false;
        };
        let beyond = chosen.headers.last().is_some_and(|head| head.op() < last.op());
        let other =
            chosen.headers.iter().any(|header| header.op() == last.op() && header.hash() != last.hash());
        other || (beyond && self.primary_of(self.view) == self.members.me())
    }
}
