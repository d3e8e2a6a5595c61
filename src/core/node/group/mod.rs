//! One consensus group on a node: its replica, its application state, and the client requests that
//! wait for it.

mod admin;
pub(super) mod chunk_cursor;
mod halted;
mod queue;
mod runs;
pub(super) mod state_reads;
mod time;
mod work;

use alloc::boxed::Box;
use alloc::vec::Vec;

use queue::Queue;
use runs::GroupRuns;

use crate::codec;
use crate::collections::sorted::SortedMap;
use crate::consensus::{Beat, Context, Discard, Limits, Replica};
use crate::engine::Engine;
use crate::kernel::{
    Applied, Applier, Attempt, Authority, ChrApplication, Command, Executed, Executor, FreezeRequest, Halt,
    Pace, SideEffectManager,
};
use crate::node::digests::{Checkpoint, Comparison};
use crate::node::group::chunk_cursor::ChunkCursor;
use crate::node::group::state_reads::StateReads;
use crate::node::heartbeat::GroupBeat;
use crate::node::io::{Answer, NodeEffect, NodeEffects, Reply, Request, Route};
use crate::node::queries::Queries;
use crate::node::status::{ArchiveRot, GroupStatus, Role};
use crate::types::slices::Slicer;
use crate::types::{
    ClientId, EntryHeader, EntryKind, Epoch, GroupId, Hash, Mark, Marks, Monotonic, Nanos, NodeId, Op,
    Quorums, RequestNumber, Timestamp, View, u64_of, usize_of,
};

/// Time for which a replica may hold the floor back before it takes a snapshot that its own journal
/// does not need.
const SNAPSHOT_FOLLOWS_AFTER: Nanos = Nanos::from_secs(10);

/// A replica together with the node's other per-group state.
#[derive(Clone)]
pub(in crate::node) struct Group<A: ChrApplication> {
    pub replica: Replica,
    /// `Some` until a quorum has recorded this node's boot. It buffers the peers' heartbeats for
    /// this group, because they are not repeated.
    buffered_heartbeats: Option<SortedMap<NodeId, Beat>>,
    executor: Executor<A>,
    /// Requests that are not in an entry yet.
    queue: Queue,
    /// The number and reply route of each client's queued or prepared request.
    waiting: SortedMap<ClientId, (RequestNumber, Route)>,
    /// The op of the wake-up entry that is prepared but not yet applied.
    waking: Option<Op>,
    /// The last view in which this replica has prepared the activation of the least schema.
    activated_in: Option<View>,
    led: bool,
    /// Time since which this replica has kept other members from freeing journal segments.
    holds_floor_since: Option<Monotonic>,
    /// An applied op, and the result of [`Self::releases_below`] there. Computing it visits every partition.
    known_release: Option<(Op, Option<Op>)>,
    /// True if the journal is too long and this group's share is too large to copy forward.
    pub keeps_too_much: bool,
    /// True if a snapshot was wanted while an applied entry was not durable here yet.
    pub is_snapshot_deferred: bool,
    /// Number of consecutive heartbeats without a clock quorum.
    heartbeats_without_clock: u32,
    /// True if a majority of clocks agrees on a time that excludes this node's clock.
    is_outvoted: bool,
    /// Lead of the log's time over the cluster clock, as last measured.
    ahead: Nanos,
    /// A head of the log, and the latest cluster time while it was the head. An idle log does not record that time.
    idle_time: Option<(Op, Timestamp)>,
    pub chunk: ChunkCursor,
    pub comparison: Comparison,
    /// The first corrupt part of the archive, as of the last heartbeat.
    pub archive_rot: Option<ArchiveRot>,
    pub queries: Queries<A>,
    pub side_effects: SideEffectManager,
    /// Reusable buffer for the side effect attempts to start.
    attempts: Vec<Attempt>,
    discards: SortedMap<Discard, u64>,
    executed: Vec<Executed>,
    /// The reason the group is halted, if it is.
    halted: Option<Halt>,
    /// Progress of reading the snapshot again, to rebuild the state after a panic.
    pub state_reads: Option<StateReads>,
    /// The op of the local snapshot, if the group is halted and that snapshot is corrupt. Only a
    /// peer can then supply the state.
    pub lost_snapshot: Option<Op>,
    /// The op up to which the log was scanned for skip entries.
    looked_to: Op,
    /// Admin requests that wait for their entry to be applied: its op, its hash and the reply
    /// route.
    pending_admin: Vec<(Op, Hash, Route)>,
    /// The latest epoch whose members were added as peers.
    pub peers_epoch: Epoch,
    pub runs: GroupRuns,
    replay: Option<Box<Replay<A>>>,
}

/// The state of a halted group that is being rebuilt.
#[derive(Clone)]
struct Replay<A: ChrApplication> {
    executor: Executor<A>,
    applier: Applier,
}

impl<A: ChrApplication> Group<A> {
    /// Creates a group that does not participate yet, with the peers' heartbeats received so far.
    pub(in crate::node) fn new(
        replica: Replica,
        executor: Executor<A>,
        heartbeats: SortedMap<NodeId, Beat>,
    ) -> Self {
        let mut group = Self {
            replica,
            buffered_heartbeats: Some(heartbeats),
            comparison: Comparison::new(checkpoint(&executor)),
            executor,
            queue: Queue::default(),
            waiting: SortedMap::new(),
            waking: None,
            activated_in: None,
            led: false,
            holds_floor_since: None,
            known_release: None,
            keeps_too_much: false,
            is_snapshot_deferred: false,
            heartbeats_without_clock: 0,
            is_outvoted: false,
            ahead: Nanos::default(),
            idle_time: None,
            chunk: ChunkCursor::default(),
            archive_rot: None,
            queries: Queries::default(),
            side_effects: SideEffectManager::default(),
            attempts: Vec::new(),
            discards: SortedMap::new(),
            executed: Vec::new(),
            halted: None,
            state_reads: None,
            lost_snapshot: None,
            looked_to: Op::GENESIS,
            pending_admin: Vec::new(),
            peers_epoch: Epoch::default(),
            runs: GroupRuns::default(),
            replay: None,
        };
        group.note_snapshot_state();
        group
    }

    /// Returns the reason the group is halted, if it is.
    pub(in crate::node) fn halted(&self) -> Option<&Halt> {
        self.halted.as_ref()
    }

    pub(in crate::node) fn id(&self) -> GroupId {
        self.replica.group()
    }

    /// Returns true while the group waits for the boot handshake and does not participate.
    pub(in crate::node) fn awaits_handshake(&self) -> bool {
        self.buffered_heartbeats.is_some()
    }

    /// Returns true if this replica compares digests with the voters. A halted replica does not,
    /// since it already reports a fault.
    pub(in crate::node) fn compares_digests(&self) -> bool {
        self.halted.is_none() && !self.awaits_handshake() && !self.replica.is_outside()
    }

    /// Starts the replica and passes it the buffered heartbeats.
    pub(in crate::node) fn start(&mut self, ctx: &mut Context<'_>) {
        let Some(heartbeats) = self.buffered_heartbeats.take() else { return };
        self.replica.start(ctx);
        heartbeats.into_iter().for_each(|(from, beat)| self.replica.receive_beat(ctx, from, beat));
    }

    /// Handles this group's part of a heartbeat from `from`.
    pub(in crate::node) fn on_beat(&mut self, ctx: &mut Context<'_>, from: NodeId, beat: Beat) {
        match &mut self.buffered_heartbeats {
            Some(heartbeats) => {
                heartbeats.insert(from, beat);
            }
            None => self.replica.receive_beat(ctx, from, beat),
        }
    }

    /// Updates the clock status and runs gray-failure detection, which may make a primary step
    /// down.
    pub(in crate::node) fn judge_own_use(
        &mut self,
        ctx: &mut Context<'_>,
        disk_owes_since: Option<Monotonic>,
    ) {
        let time = self.replica.time(ctx.now, ctx.clock, ctx.timeouts);
        let lacks_clock = time.is_none() && self.replica.votes();
        self.heartbeats_without_clock =
            if lacks_clock { self.heartbeats_without_clock.saturating_add(1) } else { 0 };
        self.is_outvoted = time.is_some_and(|time| time.as_nanos() != ctx.now.wall.as_nanos());
        if self.is_outvoted {
            ctx.marks.hit(Mark::ClockOutvoted);
        }
        if let Some(time) = time {
            self.note_time(time);
        }
        // Before the boot handshake completes, the node has too few clock samples.
        if !self.awaits_handshake() {
            self.replica.check_health(ctx, !lacks_clock, disk_owes_since);
            let lacks_snapshot = self.lost_snapshot.is_some() && self.may_resume();
            self.replica.check_state(ctx, lacks_snapshot || self.lacks_rows());
        }
    }

    /// Tells the replica that more journal records are durable.
    pub(in crate::node) fn on_durable(&mut self, ctx: &mut Context<'_>) {
        if !self.awaits_handshake() {
            self.replica.advance_durable(ctx);
        }
    }

    /// Discards what `peer` reported before its restart.
    pub(in crate::node) fn on_peer_restarted(&mut self, ctx: &mut Context<'_>, peer: NodeId) {
        match &mut self.buffered_heartbeats {
            Some(heartbeats) => {
                heartbeats.remove(&peer);
            }
            None => self.replica.note_peer_restart(ctx, peer),
        }
    }

    /// Returns true if the voters that satisfy `among` form a quorum.
    pub(in crate::node) fn is_quorum(&self, among: impl Fn(NodeId) -> bool) -> bool {
        let voters = &self.replica.membership().voters;
        let count = voters.iter().filter(|voter| among(**voter)).count();
        count >= usize_of(u64::from(Quorums::of(voters.len()).replication()))
    }

    /// Returns true if this replica has held the floor back for too long. Its own journal may be
    /// short, but a snapshot here would let other members free theirs.
    pub(in crate::node) fn is_snapshot_overdue(&mut self, now: Monotonic) -> bool {
        if !self.replica.holds_floor_down() {
            self.holds_floor_since = None;
            return false;
        }
        now.since(*self.holds_floor_since.get_or_insert(now)) >= SNAPSHOT_FOLLOWS_AFTER
    }

    /// Tells the archive which part of the log the application references. A halted group has no
    /// valid state and reports nothing.
    pub(in crate::node) fn report_references(&self, engine: &mut Engine) {
        if self.halted.is_none() {
            let current = self.releases_below().or_else(|| self.executor.oldest_referenced_op());
            // A full disk comes first. The reader of a frozen state may then miss an entry, and fail.
            let frozen = self.queries.freezes.oldest_referenced_op().filter(|_| !engine.is_full());
            engine.need_log(self.id(), current.into_iter().chain(frozen).chain(self.runs.hold()).min());
        }
    }

    /// The op below which the archive may drop chunks whatever its length. Returns `None` if the
    /// application keeps its history, or the group is halted.
    pub(in crate::node) fn releases_below(&self) -> Option<Op> {
        let needed = self.releases_payloads_below()?;
        Some(self.runs.hold().map_or(needed, |hold| hold.min(needed)))
    }

    /// Like [`Self::releases_below`], without regard to runs.
    pub(in crate::node) fn releases_payloads_below(&self) -> Option<Op> {
        match self.known_release {
            _ if self.halted.is_some() => None,
            Some((applied, release)) if applied == self.executor.applied() => release,
            _ => self.executor.releases_below(),
        }
    }

    /// Spares [`Self::releases_below`] its work until the next entry.
    pub(in crate::node) fn remember_release(&mut self) {
        self.known_release =
            self.halted.is_none().then(|| (self.executor.applied(), self.releases_payloads_below()));
    }

    pub(in crate::node) fn slicer(&self) -> Option<Slicer> {
        let own = self.executor.application().slicer(self.executor.state());
        own.or_else(|| self.may_have_runs().then_some(Slicer::WITHOUT_ITEMS))
    }

    pub(in crate::node) fn executor(&self) -> &Executor<A> {
        &self.executor
    }

    pub(in crate::node) fn queries_and_state(&mut self) -> (&mut Queries<A>, &Replica, &Executor<A>) {
        (&mut self.queries, &self.replica, &self.executor)
    }

    /// Makes the changes that a request for a frozen state asks for. `time` is the consensus time.
    pub(in crate::node) fn receive_freeze(
        &mut self,
        request: &FreezeRequest,
        now: Monotonic,
        time: Option<Timestamp>,
    ) {
        self.queries.freezes.receive(request, &self.replica, now, time);
        self.queries.freezes.follow(&self.executor);
    }

    /// Returns true while the queued commands and a due wake-up wait for the freezing of other groups.
    fn is_paused(&self) -> bool {
        self.queries.freezes.pauses_until().is_some()
    }

    pub(in crate::node) fn discard(&mut self, discard: Discard, marks: &mut dyn Marks) {
        match discard {
            // A correct peer does not normally send these, so they have no coverage mark.
            Discard::Stranger | Discard::NotFromPrimary => {}
            Discard::OldView => marks.hit(Mark::OldViewDropped),
            Discard::OutOfPlace => marks.hit(Mark::OutOfPlaceDropped),
            Discard::Inconsistent => marks.hit(Mark::InconsistentDropped),
        }
        *self.discards.entry(discard).or_default() += 1;
    }

    /// Queues a client's request, or returns an immediate reply.
    pub(in crate::node) fn request(
        &mut self,
        route: Route,
        request: Request,
        is_full: bool,
        limits: &Limits,
        marks: &mut dyn Marks,
    ) -> Option<Reply> {
        let command = request.command;
        if let Some(answer) = self.answer_at_once(&command, is_full, limits, marks) {
            return Some(self.reply(command.client, command.number, answer));
        }
        let before = self.waiting.insert(command.client, (command.number, route));
        let in_flight = before.is_some_and(|(number, _)| number == command.number);
        if in_flight {
            marks.hit(Mark::RetryUnderWay);
        } else {
            self.queue.push(command);
        }
        None
    }

    /// Returns the answer that can be given without an entry, or `None` if the command must be
    /// queued.
    fn answer_at_once(
        &self,
        command: &Command,
        is_full: bool,
        limits: &Limits,
        marks: &mut dyn Marks,
    ) -> Option<Answer> {
        if u64_of(command.body.as_slice().len()) > u64::from(limits.command_bytes_max) {
            return Some(Answer::TooLong { max: limits.command_bytes_max });
        }
        if self.awaits_handshake() {
            marks.hit(Mark::BusyArriving);
            return Some(Answer::Busy);
        }
        if !self.replica.leads() {
            marks.hit(Mark::NotPrimary);
            return Some(self.not_primary());
        }
        if let Some(halt) = &self.halted {
            marks.hit(Mark::RefusedHalted);
            return Some(Answer::Halted(halt.clone()));
        }
        if let Some((op, outcome)) = self.executor.answered(command) {
            marks.hit(Mark::RetryAnswered);
            return Some(Answer::Committed { op, outcome });
        }
        let is_waited_for =
            || self.waiting.get(&command.client).is_some_and(|(number, _)| *number == command.number);
        if is_full && !is_waited_for() && !self.executor.allowed_when_disk_full(command) {
            marks.hit(Mark::RefusedFull);
            return Some(Answer::Full);
        }
        // At a node's first heartbeat the peers' clock samples have not arrived yet. Requests wait
        // for them.
        if (self.heartbeats_without_clock > 1 || self.is_too_far(self.ahead)) && !is_waited_for() {
            marks.hit(Mark::RefusedWithoutClock);
            return Some(Answer::NoTime);
        }
        // On a full disk the journal may only shrink after the commands that free space.
        if self.keeps_too_much && !is_full && !is_waited_for() {
            marks.hit(Mark::RefusedOverQuota);
            return Some(Answer::Busy);
        }
        let is_full = self.executor.outbox().is_full(limits.outbox_max, limits.outbox_bytes_max);
        if is_full && !is_waited_for() {
            marks.hit(Mark::OutboxFull);
            return Some(Answer::Busy);
        }
        if u64_of(self.queue.len()) >= u64::from(limits.queue_requests_max) {
            marks.hit(Mark::QueueFull);
            return Some(Answer::Busy);
        }
        None
    }

    /// Returns true if the voters that still have disk space do not form a quorum.
    pub(in crate::node) fn lacks_space(&self, is_full: impl Fn(NodeId) -> bool) -> bool {
        !self.is_quorum(|voter| !is_full(voter))
    }

    fn not_primary(&self) -> Answer {
        let (view, _) = self.replica.views();
        Answer::NotPrimary { view, primary: self.replica.primary() }
    }

    fn reply(&self, client: ClientId, number: RequestNumber, answer: Answer) -> Reply {
        Reply { group: self.id(), client, number, answer }
    }

    /// Returns true if [`Group::propose`] would prepare an entry.
    pub(in crate::node) fn wants_to_propose(
        &self,
        limits: &Limits,
        time: impl FnOnce(&Self) -> Option<Timestamp>,
    ) -> bool {
        if self.halted.is_some() || self.is_paused() {
            return false;
        }
        let has_work = self.has_work();
        let wakeup = self.wakeup();
        if !(has_work || wakeup.is_some()) || !self.replica.can_propose(limits) {
            return false;
        }
        time(self).is_some_and(|time| has_work || wakeup.is_some_and(|at| at <= time))
    }

    fn has_work(&self) -> bool {
        self.side_effects.wants_to_report()
            || self.may_take_batch()
            || self.runs.has_work()
            || self.owes_activation()
    }

    /// Returns true if the next entry of this primary must activate the application's least schema.
    ///
    /// An earlier activation may be in the log and not yet applied. A second one changes nothing.
    fn owes_activation(&self) -> bool {
        self.executor.lacks_least_schema() && self.activated_in != Some(self.replica.views().0)
    }

    fn may_take_batch(&self) -> bool {
        !self.queue.is_empty() && !self.runs.holds_commands()
    }

    /// Returns the consensus time at which this primary must prepare a wake-up entry.
    pub(in crate::node) fn wakeup(&self) -> Option<Timestamp> {
        let is_idle = self.waking.is_none() && self.halted.is_none() && !self.runs.holds_timers();
        let may_wake = is_idle && self.replica.leads() && !self.awaits_handshake();
        if may_wake { self.executor.next_wakeup() } else { None }
    }

    /// Prepares at most one entry. In order of priority: the least schema, a due wake-up, side effect
    /// outcomes, a change of a run, or a batch of queued commands.
    pub(in crate::node) fn propose(&mut self, ctx: &mut Context<'_>, pace: Pace) {
        if self.halted.is_some() || self.is_paused() {
            return;
        }
        if !self.replica.can_propose(ctx.limits) {
            if self.replica.leads() && !self.queue.is_empty() {
                ctx.marks.hit(Mark::PipelineFull);
            }
            return;
        }
        if !self.has_work() && self.wakeup().is_none() {
            return;
        }
        let Some(time) = self.next_timestamp(ctx.now, ctx.clock, ctx.timeouts) else {
            ctx.marks.hit(Mark::ClockHeldBack);
            return;
        };
        if self.owes_activation() {
            // Every peer supports this schema, so no member has to report it.
            let payload = codec::encode(&self.executor.least_schema()).into();
            self.replica.propose_entry(ctx, time, EntryKind::Activation, payload);
            self.activated_in = Some(self.replica.views().0);
            return;
        }
        if self.wakeup().is_some_and(|at| at <= time) {
            self.waking = Some(self.replica.propose_entry(ctx, time, EntryKind::Wakeup, bytes::Bytes::new()));
            self.note_wakeup(ctx.now.monotonic, time);
            return;
        }
        if self.side_effects.wants_to_report() {
            let payload = self.side_effects.report(pace);
            self.replica.propose_entry(ctx, time, EntryKind::SideEffects, payload);
            return;
        }
        if self.propose_run_change(ctx, time) || !self.may_take_batch() {
            return;
        }
        let Some(batch) = self.queue.take_batch(ctx.limits) else { return };
        if !self.queue.is_empty() {
            ctx.marks.hit(Mark::BatchFull);
        }
        self.replica.propose_entry(ctx, time, EntryKind::Commands, batch);
        self.runs.note_commands();
    }

    /// Returns the size of the queued commands in bytes.
    pub(in crate::node) fn queued_bytes(&self) -> usize {
        self.queue.bytes()
    }

    /// Applies committed entries and answers the clients that wait for them. Redirects waiting
    /// clients if this replica is no longer the primary.
    pub(in crate::node) fn settle(&mut self, effects: &mut NodeEffects, marks: &mut dyn Marks) {
        self.look_ahead();
        if let Err(halt) = self.continue_replay(marks) {
            self.enter_halt(halt, effects, marks);
        }
        while self.halted.is_none()
            && let Some(entry) = self.replica.next_to_apply()
        {
            match self.apply(&entry, marks) {
                Ok(Applied::Now) => {}
                Ok(Applied::AfterReads) => break,
                Err(halt) => {
                    self.enter_halt(halt, effects, marks);
                    break;
                }
            }
            self.replica.mark_applied();
            self.comparison.applied(entry.header().timestamp(), checkpoint(&self.executor));
            let mut executed = core::mem::take(&mut self.executed);
            for done in executed.drain(..) {
                self.answer(done, effects);
            }
            self.executed = executed;
        }
        if self.waking.is_some_and(|op| op <= self.replica.applied()) {
            self.waking = None;
        }
        self.answer_operators(effects);
        if self.halted.is_none() {
            self.queries.settle(&self.replica, &self.executor, effects, marks);
            self.queries.advance_reads(&self.replica, &self.executor, &mut self.runs.cache, effects);
        }
        let leads = self.replica.leads();
        if self.led && !leads {
            self.redirect_clients(effects, marks);
            self.runs.stop_building();
        }
        self.led = leads;
        self.follow_builder();
    }

    /// Starts the side effects that are due, if this replica has the authority to run them.
    pub(in crate::node) fn start_due_side_effects(
        &mut self,
        when: (Monotonic, Pace),
        is_mute: bool,
        effects: &mut NodeEffects,
        marks: &mut dyn Marks,
    ) {
        let may_act = !is_mute && !self.awaits_handshake();
        let mut token = Authority::token(&self.replica).filter(|_| may_act);
        if self.halted.is_some() {
            // The group will resume under the same token. A lease forgotten now would be granted a
            // second time.
            if token == self.side_effects.token() {
                return;
            }
            token = None;
        }
        let of = (self.executor.init(), self.executor.outbox());
        self.side_effects.attend(when, token, of, &mut self.attempts, marks);
        let group = self.id();
        effects.extend(self.attempts.drain(..).map(|attempt| NodeEffect::Execute { group, attempt }));
        self.answer_workers(effects);
    }

    /// Installs a peer's snapshot, which is already current on this disk and ends with the entry
    /// `last`.
    pub(in crate::node) fn install(
        &mut self,
        ctx: &mut Context<'_>,
        executor: Executor<A>,
        last: EntryHeader,
    ) {
        if self.replica.install_snapshot(ctx, last, executor.membership()) {
            self.take_executor(executor);
        }
    }

    /// Replaces the executor with one that is at the replica's applied op, and clears any halt.
    pub(in crate::node) fn take_executor(&mut self, mut executor: Executor<A>) {
        self.executor.skips().iter().for_each(|place| executor.expect_skip(*place));
        self.comparison = Comparison::new(checkpoint(&executor));
        (self.executor, self.halted, self.state_reads) = (executor, None, None);
        self.replay = None;
        self.runs.forget_state();
        self.note_snapshot_state();
    }

    fn answer(&mut self, done: Executed, effects: &mut NodeEffects) {
        let Executed { client, number, op, outcome } = done;
        if self.waiting.get(&client).is_some_and(|(awaited, _)| *awaited == number)
            && let Some((_, route)) = self.waiting.remove(&client)
        {
            let reply = self.reply(client, number, Answer::Committed { op, outcome });
            effects.push(NodeEffect::Reply { route, reply });
        }
    }

    /// Releases the clients after this replica has stopped leading. Queued commands were never
    /// prepared, so their clients are redirected at once. Prepared commands may still commit, so
    /// their clients get no reply and must retry.
    fn redirect_clients(&mut self, effects: &mut NodeEffects, marks: &mut dyn Marks) {
        let answer = self.not_primary();
        if !self.queue.is_empty() {
            marks.hit(Mark::QueueTurnedAway);
        }
        for command in self.queue.take_all() {
            if let Some((number, route)) = self.waiting.remove(&command.client) {
                let reply = self.reply(command.client, number, answer.clone());
                effects.push(NodeEffect::Reply { route, reply });
            }
        }
        if !self.waiting.is_empty() {
            marks.hit(Mark::PreparedForsaken);
        }
        self.waiting.clear();
        self.pending_admin.clear();
        self.waking = None;
    }

    pub(in crate::node) fn beat(&self) -> GroupBeat {
        let Beat { view, leads, commit, head, released, complete_to } = self.replica.beat();
        let complete_to = self.last_with_rows().map_or(complete_to, |op| complete_to.min(op));
        GroupBeat { group: self.id(), view, leads, commit, head, released, complete_to }
    }

    /// Returns the group's status, including its storage figures from `engine`.
    pub(in crate::node) fn status(&self, engine: &Engine) -> GroupStatus {
        let (view, log_view) = self.replica.views();
        let role = if self.awaits_handshake() {
            Role::ViewChange
        } else if self.replica.leads() {
            Role::Primary
        } else if self.replica.is_outside() {
            Role::Outside
        } else if self.replica.follows() {
            if self.replica.votes() { Role::Backup } else { Role::Learner }
        } else {
            Role::ViewChange
        };
        GroupStatus {
            group: self.id(),
            role,
            view,
            log_view,
            commit: self.replica.commit(),
            head: self.replica.head(),
            applied: self.replica.applied(),
            saved: engine.saved(self.id()).min(self.replica.applied()),
            archived: engine.archived(self.id()),
            overlong: engine.overlong(self.id()),
            keeps_too_much: self.keeps_too_much,
            lacks_clock: self.heartbeats_without_clock > 0,
            is_outvoted: self.is_outvoted,
            ahead: self.ahead,
            missing: self.replica.missing(),
            archive_rot: self.archive_rot,
            lost_snapshot: self.lost_snapshot,
            halted: self.halted.as_ref().map(|halt| halt.place),
            schema: self.executor.schema(),
            side_effects: u64_of(self.executor.outbox().len()),
            oldest_side_effect: self.executor.outbox().oldest(),
            dead: u64_of(self.executor.outbox().dead().len()),
            differs_at: self.comparison.differs_at(),
            applied_digest: self.executor.digest(),
        }
    }

    /// Returns the number of dropped messages by reason.
    pub(in crate::node) fn discards(&self) -> &SortedMap<Discard, u64> {
        &self.discards
    }
}

fn checkpoint<A: ChrApplication>(executor: &Executor<A>) -> Checkpoint {
    Checkpoint { op: executor.applied(), digest: executor.digest() }
}
