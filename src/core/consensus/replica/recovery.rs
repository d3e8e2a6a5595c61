//! Crash recovery: derives a replica's state from its disk after a restart.
//!
//! The table is for VSR. A silent replica does not participate in its view and asks for the next.
//!
//! | State on disk | Action |
//! |---|---|
//! | no hard state | starts in the first view, as its primary or a backup |
//! | log view = view | a backup resumes; a primary is silent (`docs/internals/consensus.md`, rule 10) |
//! | log view < view | resends its `DoViewChange`, or is silent if its log no longer matches that message |
//! | an epoch has ended, and the next has no hard state | enters the next epoch's first view, and is silent if it would be the primary |

use alloc::collections::VecDeque;
use alloc::vec;

use super::hard_state::{self, HardState};
use super::log::Log;
use super::members::Members;
use super::reads::ReadRequests;
use super::{Backup, Phase, Primary, Replica, Status, Term, Timers, ViewChange, ViewChangeRequest};
use crate::codec::{self, CodecError};
use crate::collections::sorted::{SortedMap, SortedSet};
use crate::consensus::Context;
use crate::engine::{RecoveredEntry, RecoveredLog};
use crate::types::{
    EntryHeader, EntryKind, Epoch, GroupInit, Mark, Marks, Membership, Monotonic, NodeId, Op, Protocol,
};

impl Replica {
    /// Recovers a VSR replica: see [`Replica::recover_under`].
    ///
    /// # Errors
    /// Fails if the hard state in the journal cannot be decoded.
    pub fn recover(
        init: GroupInit,
        me: NodeId,
        snapshot: (EntryHeader, Membership),
        recovered: &RecoveredLog,
        marks: &mut dyn Marks,
    ) -> Result<Self, CodecError> {
        Self::recover_under(Protocol::Vsr, init, me, snapshot, recovered, marks)
    }

    /// Recovers the replica of node `me` from its journal records. `snapshot` is the header of the
    /// snapshot's last entry, or the genesis, and `membership` is the membership at that op.
    ///
    /// # Errors
    /// Fails if the hard state in the journal cannot be decoded.
    pub fn recover_under(
        protocol: Protocol,
        init: GroupInit,
        me: NodeId,
        snapshot: (EntryHeader, Membership),
        recovered: &RecoveredLog,
        marks: &mut dyn Marks,
    ) -> Result<Self, CodecError> {
        Self::recover_from_epoch(protocol, init, (me, Epoch::default()), snapshot, recovered, marks)
    }

    /// Like [`Replica::recover_under`], for a replica that stays outside the group before `from_epoch`.
    /// A node that has dropped a group has lost its votes, and must not vote in those epochs again.
    pub(crate) fn recover_from_epoch(
        protocol: Protocol,
        init: GroupInit,
        (me, from_epoch): (NodeId, Epoch),
        (snapshot, membership): (EntryHeader, Membership),
        recovered: &RecoveredLog,
        marks: &mut dyn Marks,
    ) -> Result<Self, CodecError> {
        let recovered = hard_state::recover(protocol, snapshot, recovered, marks)?;
        let hard_state = recovered.hard_state;
        let stored = hard_state.as_ref().map(|hard_state| hard_state.membership.clone());
        let newest = stored.filter(|stored| stored.epoch > membership.epoch).unwrap_or(membership);
        let (membership, commit) = Self::recovered_membership(&recovered.log, recovered.commit, newest);
        let durable = hard_state
            .as_ref()
            .map_or_else(Default::default, |hard_state| (hard_state.view, hard_state.log_view));
        // The node may have stopped after an epoch ended but before the next epoch's first hard
        // state was durable.
        let first = membership.first_view;
        let is_behind = durable.0.epoch() < membership.epoch;
        let (view, log_view) = if hard_state.is_none() || is_behind { (first, first) } else { durable };
        let hard_state = hard_state.filter(|_| !is_behind);
        let is_fresh = hard_state.is_none() && !is_behind;
        let members = Members::new(membership, me, from_epoch);
        let mut released = vec![Op::GENESIS; members.len()];
        // The extent of the archive is not known here.
        released[members.me()] = if init.archive.is_none() { snapshot.op() } else { Op::GENESIS };
        let complete = vec![Op::GENESIS; members.len()];
        let mut replica = Self {
            protocol,
            term: Term::default(),
            view,
            log_view,
            durable,
            status: Status::Backup(Backup::new(Monotonic::default())),
            released,
            complete,
            gaps: SortedSet::new(),
            left_behind: SortedSet::new(),
            log: recovered.log,
            commit: commit.max(snapshot.op()),
            applied: snapshot.op(),
            view_change_requests: vec![ViewChangeRequest::default(); members.len()],
            last_heartbeat: None,
            writes: VecDeque::new(),
            timers: Timers::default(),
            closed: None,
            attempts: 0,
            helper: None,
            covered_by: None,
            ahead: None,
            later_heartbeats: SortedMap::new(),
            waits_to_vote: false,
            forced: None,
            expected_rebuild: None,
            hard_state_commit: Op::GENESIS,
            backfill_after: None,
            backfill: SortedMap::new(),
            read_requests: ReadRequests::default(),
            members,
            init,
        };
        replica.status = match protocol {
            Protocol::Vsr => replica.status_after_restart(hard_state, is_fresh),
            Protocol::Raft => replica.restart_raft(recovered.vote.filter(|_| !is_behind), is_fresh),
        };
        Ok(replica)
    }

    /// Like [`Replica::last_membership_under`], for a VSR group.
    pub fn last_membership(init: &GroupInit, recovered: &RecoveredLog) -> Membership {
        Self::last_membership_under(Protocol::Vsr, init, recovered)
    }

    /// Returns the latest membership in the journal, committed or not. A node that has lost its
    /// snapshot has no other record of the members.
    pub fn last_membership_under(
        protocol: Protocol,
        init: &GroupInit,
        recovered: &RecoveredLog,
    ) -> Membership {
        let state = recovered
            .hard_state
            .as_ref()
            .and_then(|(_, state)| Some(HardState::from_bytes(protocol, state).ok()?.0));
        let stored = state.map_or_else(|| Membership::founding(init), |state| state.membership);
        let mut behind =
            recovered.entries.range(stored.at.next()..).filter_map(|(_, (_, entry))| match entry {
                RecoveredEntry::Whole(entry) if entry.header().kind() == EntryKind::Membership => {
                    codec::decode(entry.payload()).ok()
                }
                RecoveredEntry::Whole(_) | RecoveredEntry::Faulty(_) => None,
            });
        behind.next_back().unwrap_or(stored)
    }

    /// Returns the membership at `commit` of a recovered log, and the commit index. The commit is
    /// lowered to just before the first corrupt membership entry.
    fn recovered_membership(log: &Log, commit: Op, mut membership: Membership) -> (Membership, Op) {
        let from = membership.at.max(log.base_op()).next();
        let makes_one =
            |op: &Op| log.header(*op).is_some_and(|header| header.kind() == EntryKind::Membership);
        for op in (from.get()..=commit.get()).map(Op::new).filter(makes_one) {
            // A peer must repair the corrupt payload first.
            let Some(entry) = log.entry(op) else { return (membership, op.previous().unwrap_or_default()) };
            if let Ok(next) = codec::decode::<Membership>(entry.payload()) {
                membership = next;
            }
        }
        (membership, commit)
    }

    /// Chooses the status after a restart. A backup resumes its view. A primary never does
    /// (`docs/internals/consensus.md`, rule 10), unless it has no hard state and so never sent a
    /// message.
    fn status_after_restart(&self, hard_state: Option<HardState>, is_fresh: bool) -> Status {
        let leads = self.primary_of(self.view) == self.members.me();
        if !self.members.takes_part(self.members.me()) {
            Status::Outside
        } else if let Some(hard_state) = hard_state.filter(|hard_state| hard_state.log_view < hard_state.view)
        {
            // The log may have grown since, by entries that the new view committed. A view's
            // DoViewChange must be the same before and after a restart, so it is not resent if the
            // log has lost those headers. Nor is it resent if the log starts above all of them: a
            // peer's snapshot may have replaced a different log.
            let message = self.view_change_message(hard_state.commit, &hard_state.suffix);
            let base = self.log.base_op();
            let mut told = hard_state.suffix.iter().filter(|header| header.op() >= base).peekable();
            let whole =
                told.peek().is_some() && told.all(|header| self.log.contains(header.op(), header.hash()));
            let phase = if whole { self.collecting() } else { Phase::Silent };
            Status::ViewChange(ViewChange { message, phase })
        } else if leads && is_fresh {
            let commit = self.commit;
            let head = self.log.head_op();
            Status::Primary(Primary::new(commit, head, self.members.len(), Monotonic::default()))
        } else if leads {
            let message = self.view_change_message(self.commit, &self.suffix_headers());
            Status::ViewChange(ViewChange { message, phase: Phase::Silent })
        } else {
            Status::Backup(Backup::new(Monotonic::default()))
        }
    }

    /// Starts the recovered replica. This must be its first input.
    pub fn start(&mut self, ctx: &mut Context<'_>) {
        let cut = self.drop_stale_noops(ctx);
        if cut.is_some() || self.durable != (self.view, self.log_view) {
            self.write_hard_state(ctx, cut);
        }
        if self.is_raft() {
            self.begin_raft(ctx);
        }
        match &mut self.status {
            Status::Backup(backup) => backup.last_message_at = ctx.now.monotonic,
            Status::Primary(primary) => primary.waiting_since = ctx.now.monotonic,
            Status::ViewChange(_) | Status::Election(_) | Status::Outside => {}
        }
        if self.missing().is_some() {
            self.schedule_resend(ctx);
        }
        if let Status::ViewChange(change) = &self.status {
            ctx.marks.hit(match change.phase {
                Phase::Silent if self.log_view == self.view => Mark::RestartedPrimarySilent,
                Phase::Silent => Mark::RestartedReplicaSilent,
                Phase::Collecting(_) | Phase::CatchingUp(_) | Phase::Repairing => Mark::RestartInViewChange,
            });
        }
        if let Status::ViewChange(ViewChange { phase: Phase::Silent, .. }) = self.status {
            self.start_view_change(ctx);
        }
        self.arm_progress_timer(ctx);
        self.advance_durable(ctx);
    }
}
