//! A replica of one consensus group, under either protocol.
//!
//! This module and its siblings hold what the protocols share: the log, repair, snapshots, reads and
//! membership. Each protocol has a submodule for its elections, appends, commit rule and hard state.
//!
//! Invariants:
//! * The log is a gapless hash chain.
//! * applied <= commit <= head. Applied and commit never decrease.
//! * A replica sends nothing that it authored in a view until that view is durable.
//! * A corrupt entry keeps its header, and is not acknowledged until it is durable again.
//! * A primary that restarts or steps down never leads the same view again.

mod appending;
mod applying;
mod backfill;
mod catch_up;
mod closed_connection;
mod epochs;
mod floor;
mod forced_reconfiguration;
mod gray_failure;
mod hard_state;
mod invariants;
mod leadership_transfer;
mod log;
mod members;
mod progress_timer;
mod raft;
mod reads;
mod recovery;
mod repair;
#[cfg(test)]
mod tests;
mod vsr;

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use closed_connection::Closed;
pub use epochs::NotNow;
use epochs::PeerAhead;
pub use forced_reconfiguration::NoOutliving;
pub(crate) use forced_reconfiguration::Rebuild;
use hard_state::HardState;
use leadership_transfer::LeadershipTransfer;
pub use leadership_transfer::NoHandOver;
use log::Log;
use members::Members;
use raft::{Election, Term};
pub use reads::ReadTicket;
use reads::{ReadRequests, ReadRounds};
use vsr::choose::ChosenLog;
pub use vsr::quorum_tracker::QuorumTracker;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::consensus::raft::RaftMessage;
use crate::consensus::{Context, Discard, DoViewChange, GroupMessage, VsrMessage};
use crate::engine::Record;
use crate::types::{
    CommitIndex, Entry, EntryHeader, GroupId, GroupInit, Mark, Monotonic, NodeId, Op, Ordinal, Protocol,
    View, u64_of,
};

/// A replica of one group.
#[derive(Clone, Debug)]
pub struct Replica {
    init: GroupInit,
    protocol: Protocol,
    /// Raft's state for the current view. VSR does not use it.
    term: Term,
    members: Members,
    view: View,
    log_view: View,
    /// The durable view and log view, which a restart would recover.
    durable: (View, View),
    status: Status,
    log: Log,
    commit: Op,
    applied: Op,
    /// For each member, the op up to which it is known to have released its journal.
    released: Vec<Op>,
    /// For each member, the op up to which it reported holding the entire retained history.
    complete: Vec<Op>,
    /// Members whose last heartbeat reported a gap in their archive.
    gaps: SortedSet<usize>,
    /// Members that had not yet released the entries that this replica dropped.
    left_behind: SortedSet<usize>,
    /// The latest `StartViewChange` from each replica.
    view_change_requests: Vec<ViewChangeRequest>,
    /// The latest heartbeat from a primary. Heartbeats do not repeat their contents, so it is kept
    /// in case its view starts here later.
    last_heartbeat: Option<(NodeId, Beat)>,
    /// Staged records that are not durable yet, in order.
    writes: VecDeque<Write>,
    timers: Timers,
    closed: Option<Closed>,
    /// Number of repair requests, used to rotate through the peers.
    attempts: usize,
    /// The peer that last supplied missing entries. It gets the next repair request.
    helper: Option<NodeId>,
    /// The peer that last responded with `Covered`, and the op that it named.
    covered_by: Option<(NodeId, Op)>,
    /// A peer that is known to be in a later epoch.
    ahead: Option<PeerAhead>,
    /// The latest heartbeats from peers in a later epoch. Those peers will not repeat what they
    /// reported about their disks.
    later_heartbeats: SortedMap<NodeId, Beat>,
    /// True if this replica has become a voter but does not participate yet.
    waits_to_vote: bool,
    /// The operator's order, during a forced reconfiguration.
    forced: Option<forced_reconfiguration::Forced>,
    /// The order to rebuild the group, from this replica's log or from another's, until that is done.
    expected_rebuild: Option<Rebuild>,
    /// The commit index in the last hard state written.
    hard_state_commit: Op,
    /// The end of the archive, if the archive needs backfill from there up to the log.
    backfill_after: Option<Op>,
    /// Backfilled entries that do not connect to the log's base yet.
    backfill: SortedMap<Op, Entry>,
    read_requests: ReadRequests,
}

/// The replica's role in its view.
#[derive(Clone, Debug)]
enum Status {
    Primary(Primary),
    /// Follows the view's primary. Learners have this status too.
    Backup(Backup),
    /// VSR only.
    ViewChange(ViewChange),
    /// Raft only.
    Election(Election),
    /// Not a member as far as it knows, or a new voter that is waiting: see
    /// [`Replica::waits_to_vote`].
    Outside,
}

#[derive(Clone, Debug)]
struct Primary {
    /// VSR only. Raft counts `acknowledged`, which is cumulative there.
    tracker: QuorumTracker,
    /// For each member, the highest op that it acknowledged in this view.
    acknowledged: Vec<Op>,
    /// Time at which the oldest uncommitted entry began to wait.
    waiting_since: Monotonic,
    /// Time since which the primary has had no clock quorum.
    no_clock_quorum_since: Option<Monotonic>,
    /// Time since which the primary has waited for a peer's snapshot.
    awaiting_state_since: Option<Monotonic>,
    read_rounds: ReadRounds,
    /// The running or last aborted leadership transfer.
    transfer: Option<LeadershipTransfer>,
}

#[derive(Clone, Debug)]
struct Backup {
    /// Prepares that arrived before their predecessors.
    early: SortedMap<Op, Entry>,
    /// The highest op acknowledged in this view.
    acknowledged: Op,
    /// The highest op that the primary is known to have prepared. Under Raft, the op up to which the
    /// leader asked this replica to fetch entries.
    prepared: Op,
    /// True if the primary reported that it leads and has not withdrawn that.
    led: bool,
    /// The highest commit index that the primary announced in this view. It may exceed the head.
    announced_commit: Op,
    /// Time of the primary's last message about this particular group.
    last_message_at: Monotonic,
}

#[derive(Clone, Debug)]
struct ViewChange {
    /// The `DoViewChange` for this view. It is built on entering the view, so that every
    /// retransmission carries the same headers.
    message: DoViewChange,
    phase: Phase,
}

#[derive(Clone, Debug)]
enum Phase {
    /// The view is not durable yet, or its log is not chosen. Has one slot per voter, which only
    /// the new primary fills.
    Collecting(Vec<Option<DoViewChange>>),
    /// The view's log is known, but committed entries before it are still missing here.
    CatchingUp(ChosenLog),
    /// New primary only: the log is adopted, but payloads are missing or the log view is not
    /// durable yet.
    Repairing,
    /// The replica no longer participates in this view and asks for the next. Either it was the
    /// view's primary and restarted or stepped down, or its log no longer matches its
    /// `DoViewChange`.
    Silent,
}

/// A `StartViewChange` that a replica sent. It expires unless it is repeated.
#[derive(Clone, Copy, Debug, Default)]
struct ViewChangeRequest {
    view: View,
    at: Monotonic,
}

#[derive(Clone, Debug)]
enum Write {
    Entry(Ordinal, Op),
    HardState(Ordinal, View, View),
}

#[derive(Clone, Copy, Debug, Default)]
struct Timers {
    /// Progress deadline. It detects a silent primary on a backup, a stuck view change, or an entry
    /// that stays uncommitted on a primary.
    progress: Option<Monotonic>,
    /// Deadline for retransmitting unanswered requests.
    resend: Option<Monotonic>,
    /// Deadline for hearing the primary after its connection has closed.
    closed: Option<Monotonic>,
}

impl Replica {
    /// Handles a message from `from`.
    pub fn receive(
        &mut self,
        ctx: &mut Context<'_>,
        from: NodeId,
        message: GroupMessage,
    ) -> Result<(), Discard> {
        let result = match message {
            _ if self.ignores(ctx, from) => Err(Discard::Stranger),
            GroupMessage::Raft(message) if self.is_raft() => self.on_raft_message(ctx, from, message),
            GroupMessage::Vsr(message) if !self.is_raft() || message.is_shared() => {
                self.handle_message(ctx, from, message)
            }
            GroupMessage::Raft(_) | GroupMessage::Vsr(_) => Err(Discard::Inconsistent),
        };
        self.settle(ctx);
        result
    }

    fn handle_message(
        &mut self,
        ctx: &mut Context<'_>,
        node: NodeId,
        message: VsrMessage,
    ) -> Result<(), Discard> {
        if let Some(view) = message.view().filter(|view| view.epoch() > self.view.epoch()) {
            self.on_later_epoch(ctx, node, view, None);
            return Ok(());
        }
        let Some(from) = self.members.index(node) else {
            return self.handle_non_member_message(ctx, node, message);
        };
        // A non-member ignores messages that belong to a view. It only receives committed entries.
        if matches!(self.status, Status::Outside) && message.view().is_some() {
            return Err(Discard::OutOfPlace);
        }
        match message {
            VsrMessage::Prepare { view, commit, entry } => self.on_prepare(ctx, from, view, commit, entry),
            VsrMessage::PrepareOk { view, from: first, to, hash } => {
                self.on_prepare_ok(ctx, from, view, (first, to, hash))
            }
            VsrMessage::StartViewChange { view } => self.on_start_view_change(ctx, from, view),
            VsrMessage::DoViewChange(message) => self.on_do_view_change(ctx, from, message),
            VsrMessage::HandOver { view } => self.on_hand_over(ctx, from, view),
            VsrMessage::StartView { view, commit, headers } => {
                self.on_start_view(ctx, from, view, ChosenLog { commit, headers, source: from })
            }
            VsrMessage::RequestEntries { from: first, to } => {
                self.on_request_entries(ctx, from, first, to);
                Ok(())
            }
            VsrMessage::Covered { to } => self.on_covered(node, to),
            VsrMessage::RequestReadIndex { token } => self.on_request_read_index(ctx, from, token),
            VsrMessage::ConfirmView { view, round } => self.on_confirm_view(ctx, from, (view, round)),
            VsrMessage::ViewConfirmed { view, round } => self.on_view_confirmed(ctx, from, (view, round)),
            VsrMessage::ReadIndex { token, index } => self.on_read_index(ctx, token, index),
            VsrMessage::Entries { log_view, commit, entries }
                if entries.is_empty() && self.is_backup_of(node, log_view) =>
            {
                self.on_commit(ctx, commit.op_or_genesis());
                Ok(())
            }
            VsrMessage::Entries { log_view, commit, entries } => {
                self.on_entries(ctx, node, log_view, commit, entries)
            }
        }
    }

    /// Handles a message from a non-member. The sender may be a member in a later epoch, so a
    /// replica that is behind accepts committed entries from it.
    fn handle_non_member_message(
        &mut self,
        ctx: &mut Context<'_>,
        node: NodeId,
        message: VsrMessage,
    ) -> Result<(), Discard> {
        match message {
            VsrMessage::Covered { to } if self.is_behind() => self.on_covered(node, to),
            VsrMessage::Entries { commit, entries, .. } if self.is_behind() => {
                self.on_entries(ctx, node, View::default(), commit, entries)
            }
            _ => Err(Discard::Stranger),
        }
    }

    /// Returns this group's part of the node's next heartbeat.
    pub fn beat(&self) -> Beat {
        let leads = self.leads();
        let commit = if leads { self.commit() } else { CommitIndex::None };
        let head = if leads { self.head() } else { self.durable_to() };
        Beat {
            view: self.view,
            leads,
            commit,
            head,
            released: self.released(),
            complete_to: self.complete_to(),
        }
    }

    /// Handles this group's part of a heartbeat from `from`.
    pub fn receive_beat(&mut self, ctx: &mut Context<'_>, from: NodeId, beat: Beat) {
        if self.ignores(ctx, from) {
            return;
        }
        if beat.view.epoch() > self.view.epoch() {
            self.later_heartbeats.insert(from, beat);
            self.on_later_epoch(ctx, from, beat.view, Some(beat));
        } else {
            self.handle_heartbeat(ctx, from, beat);
        }
        self.settle(ctx);
    }

    fn handle_heartbeat(&mut self, ctx: &mut Context<'_>, from: NodeId, beat: Beat) {
        let Some(from) = self.members.index(from) else { return };
        // A learner's report of an earlier epoch may be a late one, from a replica that it has dropped.
        if self.members.is_voter(from) || beat.view.epoch() >= self.membership().epoch {
            self.note_released(from, beat.released, ctx.marks);
            self.note_complete(from, &beat);
        }
        if beat.leads && self.last_heartbeat.is_none_or(|(_, last)| last.view <= beat.view) {
            self.last_heartbeat = Some((self.members.node(from), beat));
        }
        if matches!(self.status, Status::Outside) {
            return;
        }
        if self.is_raft() {
            return self.on_raft_heartbeat(ctx, from, beat);
        }
        if beat.leads && beat.view > self.view {
            ctx.marks.hit(Mark::EnteredByBeat);
            self.enter(ctx, beat.view);
        } else if beat.leads && beat.view == self.view && self.primary_of(self.view) == from {
            self.on_primary_heartbeat(ctx, beat);
        } else if !beat.leads && self.primary_of(self.view) == from {
            self.on_primary_lost(ctx);
        }
    }

    /// Notes that the node `from` has restarted, and so no longer leads any view that it led.
    pub(crate) fn note_peer_restart(&mut self, ctx: &mut Context<'_>, from: NodeId) {
        match self.protocol {
            _ if self.primary() != from => {}
            Protocol::Vsr => self.on_primary_lost(ctx),
            Protocol::Raft => self.on_not_leading(ctx, self.primary_index()),
        }
    }

    /// Handles journal records that have become durable.
    pub fn advance_durable(&mut self, ctx: &mut Context<'_>) {
        self.note_durable(ctx);
        self.settle(ctx);
    }

    /// Advances pending epoch changes and leadership transfers. Runs at the end of every input.
    fn settle(&mut self, ctx: &mut Context<'_>) {
        self.advance_epoch(ctx);
        if self.is_raft() {
            self.settle_raft(ctx);
        }
        self.advance_forced_reconfiguration(ctx);
        self.advance_leadership_transfer(ctx);
        self.confine_rebuild(ctx);
        self.check_invariants();
    }

    fn note_durable(&mut self, ctx: &mut Context<'_>) {
        let durable = ctx.journal.durable();
        self.log.advance_recorded(self.released(), durable);
        while let Some(write) = self.writes.front() {
            match *write {
                Write::Entry(ordinal, op) if ordinal <= durable => self.log.mark_durable(op, ordinal),
                Write::HardState(ordinal, view, log_view) if ordinal <= durable => {
                    self.durable = (view, log_view)
                }
                Write::Entry(..) | Write::HardState(..) => break,
            }
            self.writes.pop_front();
        }
        if self.is_raft() {
            return self.on_raft_durable(ctx);
        }
        // A later view may have been staged while these records were in flight. Nothing is sent before it is durable.
        if self.durable != (self.view, self.log_view) {
            return;
        }
        match &self.status {
            Status::Primary(_) => self.acknowledge_own(ctx),
            Status::Backup(_) => self.acknowledge(ctx),
            Status::ViewChange(_) => self.advance_view_change(ctx),
            Status::Election(_) | Status::Outside => {}
        }
    }

    /// Fires the timers that are due.
    pub fn fire_timers(&mut self, ctx: &mut Context<'_>) {
        let now = ctx.now.monotonic;
        if self.timers.progress.is_some_and(|at| at <= now) {
            self.timers.progress = None;
            self.on_progress_timeout(ctx);
        }
        if self.timers.closed.take_if(|at| *at <= now).is_some() {
            self.on_close_timeout(ctx);
        }
        if self.timers.resend.is_some_and(|at| at <= now) {
            self.timers.resend = None;
            match self.protocol {
                Protocol::Vsr => self.resend(ctx),
                Protocol::Raft => self.resend_raft(ctx),
            }
        }
        self.resend_read_request(ctx);
        self.settle(ctx);
    }

    /// Returns the time at which [`Replica::fire_timers`] is due.
    pub fn deadline(&self) -> Option<Monotonic> {
        let timers = Monotonic::sooner(self.timers.progress, self.timers.resend);
        let timers = Monotonic::sooner(timers, self.timers.closed);
        Monotonic::sooner(timers, Monotonic::sooner(self.read_deadline(), self.hand_over_deadline()))
    }

    /// Returns the group's id.
    pub fn group(&self) -> GroupId {
        self.init.group
    }

    /// Returns the group's bootstrap parameters.
    pub fn init(&self) -> &GroupInit {
        &self.init
    }

    /// Returns the view and the log view, which is the view whose log the replica holds.
    pub fn views(&self) -> (View, View) {
        (self.view, self.log_view)
    }

    /// Returns true if the replica is the primary and its view is durable.
    pub fn leads(&self) -> bool {
        matches!(self.status, Status::Primary(_)) && self.durable == (self.view, self.log_view)
    }

    /// Returns true if the replica is a backup or learner in a view that has started.
    pub fn follows(&self) -> bool {
        matches!(self.status, Status::Backup(_))
    }

    /// Returns the primary of the current view. During a Raft election it is a guess.
    pub fn primary(&self) -> NodeId {
        self.members.node(self.primary_index())
    }

    /// Returns the primary of the current view, or `None` if a Raft replica knows of no leader.
    pub fn leader(&self) -> Option<NodeId> {
        (!self.is_raft() || self.leads() || self.follows()).then(|| self.primary())
    }

    /// Returns the group's consensus protocol.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns true for a Raft replica that has voted for itself, and has neither lost nor begun to
    /// lead.
    pub fn is_candidate(&self) -> bool {
        matches!(self.status, Status::Election(Election::Candidate { .. } | Election::Winner { .. }))
    }

    /// Returns the commit index.
    pub fn commit(&self) -> CommitIndex {
        CommitIndex::At(self.commit)
    }

    /// Returns the highest op in the log.
    pub fn head(&self) -> Op {
        self.log.head_op()
    }

    /// Returns the highest applied op.
    pub fn applied(&self) -> Op {
        self.applied
    }

    /// Returns the lowest unapplied op whose payload is missing.
    pub fn missing(&self) -> Option<Op> {
        self.log.first_missing_above(self.applied)
    }

    /// Rewrites the hard state so that the journal can free its old record.
    ///
    /// Does nothing while a hard state write is in flight, or during a view change. The headers
    /// sent in a view change must stay the same, and the log may no longer match them.
    pub(crate) fn rewrite_hard_state(&mut self, ctx: &mut Context<'_>) {
        if matches!(self.status, Status::ViewChange(_)) {
            return;
        }
        if self.durable == (self.view, self.log_view) && !self.writes.iter().any(Write::is_hard_state) {
            ctx.marks.hit(Mark::PinnedByPromise);
            self.write_hard_state(ctx, None);
        }
    }

    fn is_raft(&self) -> bool {
        self.protocol == Protocol::Raft
    }

    fn primary_index(&self) -> usize {
        let elected = if self.is_raft() { self.likely_leader() } else { None };
        let index = elected.unwrap_or_else(|| self.primary_of(self.view));
        // A replica that is cut off from its group must not send clients back to itself.
        let is_stranded = index == self.members.me() && matches!(self.status, Status::Election(_));
        if is_stranded { (index + 1) % self.members.voters().len() } else { index }
    }

    /// Returns the primary of a VSR view, or of an epoch's first view.
    fn primary_of(&self, view: View) -> usize {
        self.members.primary_of(view)
    }

    fn collecting(&self) -> Phase {
        Phase::Collecting(vec![None; self.members.voters().len()])
    }

    /// Stages the hard state, atomically with the truncation above `cut_above` if there is one.
    fn write_hard_state(&mut self, ctx: &mut Context<'_>, cut_above: Option<Op>) {
        assert!(cut_above.is_none_or(|above| above <= self.head()), "a truncation leaves no gap in the log");
        let state = if self.is_raft() { self.raft_hard_state() } else { self.vsr_hard_state() };
        let group = self.init.group;
        let mut records = Vec::with_capacity(2);
        records.extend(cut_above.map(|above| Record::Truncation { group, above }));
        records.push(Record::HardState { group, state });
        let ordinal = ctx.journal.append_together(records);
        self.writes.push_back(Write::HardState(ordinal, self.view, self.log_view));
        self.hard_state_commit = self.commit;
    }

    fn vsr_hard_state(&self) -> Bytes {
        let suffix = self.suffix_headers();
        let membership = self.membership().clone();
        let state =
            HardState { view: self.view, log_view: self.log_view, commit: self.commit, suffix, membership };
        state.to_bytes()
    }

    /// Stages an entry in the journal and returns its record's ordinal.
    fn record(&mut self, ctx: &mut Context<'_>, entry: Entry) -> Ordinal {
        let op = entry.op();
        let ordinal = ctx.journal.append(Record::Entry(entry));
        self.writes.push_back(Write::Entry(ordinal, op));
        ordinal
    }

    /// Returns the header at the commit and all later headers.
    fn suffix_headers(&self) -> Vec<EntryHeader> {
        let ops = self.commit.get()..=self.log.head_op().get();
        ops.filter_map(|op| self.log.header(Op::new(op)).copied()).collect()
    }

    /// Raises the commit index toward `op`, stopping before the first missing payload.
    ///
    /// The hard state's headers start at the commit, so they include every header that has no
    /// record. A restart therefore recovers the complete log of its log view. The commit also stops
    /// at the end of the epoch: see [`Replica::advance_epoch`].
    fn commit_up_to(&mut self, ctx: &mut Context<'_>, op: Op) {
        let op = self.end_of_epoch(self.log.held_to(self.commit, op));
        if op > self.commit {
            assert!(op <= self.log.head_op(), "the commit advances only within the log");
            self.commit = op;
            ctx.journal.note_commit(self.init.group, CommitIndex::At(op));
        }
    }

    fn send(&self, ctx: &mut Context<'_>, to: usize, message: VsrMessage) {
        ctx.send(self.members.node(to), message);
    }

    fn send_raft(&self, ctx: &mut Context<'_>, to: usize, message: RaftMessage) {
        ctx.out.push((self.members.node(to), GroupMessage::Raft(message)));
    }

    fn send_to_others(&self, ctx: &mut Context<'_>, message: &VsrMessage) {
        for index in self.members.others() {
            ctx.send(self.members.node(index), message.clone());
        }
    }

    fn waiting(&self) -> u64 {
        match &self.status {
            Status::Primary(_) if self.is_raft() => self.log.head_op().above(self.commit),
            Status::Primary(primary) => u64_of(primary.tracker.waiting()),
            Status::Backup(_) | Status::ViewChange(_) | Status::Election(_) | Status::Outside => 0,
        }
    }
}

impl Write {
    fn is_hard_state(&self) -> bool {
        matches!(self, Self::HardState(..))
    }
}

impl Primary {
    /// Creates the state for a view that starts with this commit, head and number of members.
    fn new(commit: Op, head: Op, members: usize, now: Monotonic) -> Self {
        Self {
            tracker: QuorumTracker::new(commit, head),
            acknowledged: vec![Op::GENESIS; members],
            waiting_since: now,
            no_clock_quorum_since: None,
            awaiting_state_since: None,
            read_rounds: ReadRounds::new(head),
            transfer: None,
        }
    }
}

/// One group's part of a heartbeat.
#[derive(Clone, Copy, Debug)]
pub struct Beat {
    /// The sender's view.
    pub view: View,
    /// True if the sender is the view's primary.
    pub leads: bool,
    /// The sender's commit index.
    pub commit: CommitIndex,
    /// The sender's highest op if it is the primary, otherwise its highest durable op.
    pub head: Op,
    /// The op up to which the sender's snapshot and archive cover the log.
    pub released: Op,
    /// The op up to which the sender holds the group's entire retained history.
    pub complete_to: Op,
}

impl Backup {
    fn new(now: Monotonic) -> Self {
        Self {
            early: SortedMap::new(),
            acknowledged: Op::GENESIS,
            prepared: Op::GENESIS,
            announced_commit: Op::GENESIS,
            led: false,
            last_message_at: now,
        }
    }
}
