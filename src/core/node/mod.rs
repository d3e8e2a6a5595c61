//! A complete node as a pure state machine. [`Node::handle`] takes a [`NodeInput`], routes it to the
//! storage engine or a consensus group, and returns [`NodeEffect`]s for the driver to perform.
//!
//! A step does all the work that its input causes, with two exceptions that are batched: preparing
//! entries and flushing the journal. For these the node sets its deadline to the current time, and
//! does both at the next [`NodeInput::Timeout`]. A driver that delivers all pending inputs before a due
//! timeout gets one flush for all of them. Any other order gives the same answers, only later.
//! On a disk that limits operations a second, the pacer postpones that deadline.

mod admin;
mod assignment;
mod boot_handshake;
mod clocks;
mod cold_queries;
mod config;
mod digests;
mod divergence;
mod format;
mod freezes;
mod group;
mod halts;
mod heartbeat;
mod inspection;
mod io;
mod long_polls;
mod options;
mod queries;
mod repairs;
mod status;
mod storage;
#[cfg(test)]
mod tests;
mod transfer;
mod work;

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::num::NonZeroU64;

pub use config::{NodeConfig, NodeConfigError, flush_bytes_least};
pub use digests::{Checkpoint, Digests};
pub use format::{
    LoneEntry, PeerProtocol, decode_frame, decode_packet, decode_single, encode_packet, encode_single,
    for_frame,
};
use group::Group;
use heartbeat::Heartbeats;
pub use heartbeat::{ClockBeat, GroupBeat, Heartbeat};
pub use io::{
    About, AdminOp, AdminRequest, Answer, Freshness, HaltReason, NodeEffect, NodeEffects, NodeFacts,
    NodeInput, PeerMessage, Query, QueryAnswer, RepairAnswer, RepairRequest, ReplicaFacts, Reply, Request,
    Route, Work, WorkAnswer, WorkerRequest,
};
pub use status::{ArchiveRot, GroupStatus, NodeStatus, Phase, Role};
use storage::block_reads::BlockReads;
use storage::eviction::Eviction;
use storage::excerpts::ExcerptQueries;
use storage::pacer::Pacer;
pub use storage::reclaiming::PinnedArchive;
use storage::restoring::Restoring;
pub use storage::writing_snapshot::SNAPSHOT_PIECE_BYTES_MAX;
use storage::writing_snapshot::WritingSnapshot;
use transfer::chunk::ChunkFetch;
pub use transfer::chunk::{ChunkGone, RequestChunk};
pub use transfer::snapshot::RequestSnapshot;
use transfer::snapshot::Transfer;

use crate::collections::sorted::{SortedMap, SortedSet};
use crate::consensus::Beat;
use crate::consensus::{Context, GroupMessage, SteadyClock};
pub use crate::consensus::{Discard, Limits, Timeouts};
use crate::engine::{
    Amnesia, DiskDone, DiskOp, DiskOut, Engine, EngineError, EngineEvent, RecordName, RecoveredLog,
};
use crate::kernel::runs::Tuning;
use crate::kernel::{ChrApplication, Guard, Pace};
use crate::types::{
    Assignment, CLOCK_JUMP_MAX, GroupId, GroupInit, Incarnation, Mark, Marks, Monotonic, Nanos, NoMarks,
    NodeId, Now, Op, Prng, Timestamp,
};

/// A node that hosts replicas of application `A`. `M` records coverage marks.
#[derive(Clone)]
pub struct Node<A: ChrApplication, M = NoMarks> {
    config: NodeConfig,
    application: A,
    engine: Engine,
    pacer: Pacer,
    eviction: Eviction,
    excerpt_queries: ExcerptQueries,
    block_reads: BlockReads,
    run_tuning: Tuning,
    prng: Prng,
    guard: Guard,
    lifecycle: Lifecycle<A>,
    clock: SteadyClock,
    now: Now,
    disk_ops: Vec<DiskOp>,
    outgoing: Vec<(NodeId, GroupMessage)>,
    /// True while a long read, such as a backup, needs unreferenced archive chunks retained.
    holds_archives: bool,
    /// Number of applied entries after which a Raft group takes a snapshot.
    snapshot_threshold: Option<NonZeroU64>,
    /// True if a founding member that has never been heard counts as running this build.
    trusts_founders: bool,
    broker_resets: u64,
    marks: M,
}

#[derive(Clone)]
enum Lifecycle<A: ChrApplication> {
    /// No disk operation has been issued yet.
    NotStarted,
    /// The disk is being read.
    Recovering,
    Running(Box<Running<A>>),
    Halted(Incarnation),
}

#[derive(Clone)]
struct Running<A: ChrApplication> {
    /// The groups, ascending by id.
    groups: Vec<Group<A>>,
    /// Groups whose snapshot is lost. They do not participate until a peer has supplied one.
    waiting: SortedMap<GroupId, Waiting>,
    /// The snapshot that is being written.
    writing: Option<WritingSnapshot<A>>,
    /// The snapshot that is being fetched.
    transfer: Option<Transfer>,
    restoring: Option<Restoring<A>>,
    /// The group whose snapshot transfer started last, while groups take turns after one transfer
    /// yielded.
    last_in_round: Option<GroupId>,
    /// The position in `groups` of the first that may seal an archive chunk.
    next_to_seal: usize,
    /// The archive chunk being fetched. `fetches` counts the fetches started.
    fetch: Option<ChunkFetch>,
    fetches: usize,
    /// For each group, the peer that sent the last chunk. It is asked first for the next, since
    /// each unresponsive peer costs a timeout.
    chunk_senders: SortedMap<GroupId, NodeId>,
    /// Chunks that no peer could supply, each with the end of its backoff.
    chunk_backoffs: SortedMap<(GroupId, u64), Monotonic>,
    /// True while a fetched chunk is being written alone. The next fetch waits for that write.
    is_storing_fetched: bool,
    /// The last corrupt chunk that was requested.
    last_corrupt_chunk: (GroupId, u64),
    heartbeats: Heartbeats,
    next_heartbeat: Monotonic,
    /// Set once a peer has shown that this disk was wiped or rolled back. The node is mute from
    /// then on.
    amnesia: Option<Amnesia>,
    /// The latest assignment since boot.
    assignment: Option<Assignment>,
    /// The version of an assignment whose new groups have yet to start.
    storing: Option<u64>,
    /// The time before which a replica that does not vote fetches no further archive chunk.
    copies_from: Monotonic,
}

/// A group that lacks its snapshot.
#[derive(Clone)]
struct Waiting {
    init: GroupInit,
    /// The nodes that may have the snapshot: the bootstrap voters and the members found in the
    /// journal.
    members: SortedSet<NodeId>,
    log: RecoveredLog,
    /// The op that the lost snapshot covered.
    at_least: Op,
    /// The peers' latest heartbeats for this group, kept because they are not repeated.
    heartbeats: SortedMap<NodeId, Beat>,
}

impl<A: ChrApplication> Node<A> {
    /// Creates a node that has not read its disk yet. Its first deadline is immediate. `entropy`
    /// must be fresh for each boot.
    pub fn new(config: NodeConfig, application: A, entropy: [u8; 32]) -> Self {
        Self::with_marks(config, application, entropy, NoMarks)
    }
}

impl<A: ChrApplication, M: Marks> Node<A, M> {
    /// Like [`Node::new`], with a recorder for coverage marks.
    pub fn with_marks(config: NodeConfig, application: A, entropy: [u8; 32], marks: M) -> Self {
        let engine = Engine::new(config.engine);
        Self {
            config,
            application,
            engine,
            pacer: Pacer::default(),
            eviction: Eviction::default(),
            excerpt_queries: ExcerptQueries::default(),
            block_reads: BlockReads::default(),
            run_tuning: Tuning::default(),
            prng: Prng::from_key(entropy),
            guard: Guard::NONE,
            lifecycle: Lifecycle::NotStarted,
            clock: SteadyClock::default(),
            now: Now::default(),
            disk_ops: Vec::new(),
            outgoing: Vec::new(),
            holds_archives: false,
            snapshot_threshold: None,
            trusts_founders: false,
            broker_resets: 0,
            marks,
        }
    }

    /// Processes `input` at time `now` and appends the resulting effects to `effects`.
    pub fn handle(&mut self, now: Now, input: NodeInput, effects: &mut NodeEffects) {
        self.now = self.clock.read_within(
            now,
            self.config.timeouts.patience(),
            A::TIME_RESET.and(Some(CLOCK_JUMP_MAX)),
        );
        if self.clock.leaps() {
            self.marks.hit(Mark::LeapHeldBack);
        }
        match input {
            NodeInput::Timeout => self.on_timeout(effects),
            NodeInput::Message { from, message } => {
                let staged_before = self.engine.staged_bytes();
                self.on_message(from, message, effects);
                if self.engine.staged_bytes() > staged_before {
                    self.pacer.note_write();
                }
            }
            NodeInput::Disk(done) => {
                self.on_disk(done, effects);
                self.hurry_snapshots();
            }
            NodeInput::Client { route, request } => self.on_request(route, request, effects),
            NodeInput::Query { route, query } => match RepairRequest::from_query(&query) {
                Some(request) => self.on_repair_request(route, query.number, request, effects),
                None => self.on_query(route, &query, effects),
            },
            NodeInput::SideEffectDone { group, done } => {
                let pace = pace(&self.config);
                self.with_group(group, effects, |group, ctx| {
                    group.side_effects.ended(done, pace, ctx.marks);
                });
            }
            NodeInput::LookUp { route, group, sought } => self.look_up(route, group, sought, effects),
            NodeInput::Order { route, order } => self.on_admin_request(route, order, effects),
            NodeInput::Work { route, work } => self.on_work(route, work, effects),
            NodeInput::Leave => {
                // Each group tries a different voter first, which spreads the primaries over the
                // remaining nodes.
                self.for_each_group(effects, |group, ctx| {
                    group.replica.transfer_to_any(ctx, group.id().get())
                });
            }
        }
        self.start_block_reads(effects);
        self.release_idle_brake();
    }

    /// Reports that the other side has closed or reset the connection to `peer`. If that node is a
    /// primary and is not heard again within two heartbeat intervals, this node asks for an election.
    ///
    /// Call it after delivering the connection's messages. It has no effects, but may bring
    /// [`Node::deadline`] forward. A driver need not report closes, and may report false ones.
    pub fn connection_closed(&mut self, now: Monotonic, peer: NodeId) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        for group in &mut running.groups {
            group.replica.on_connection_closed(now, peer, &self.config.timeouts);
        }
    }

    /// Returns the time at which [`NodeInput::Timeout`] is due. The driver must not deliver it
    /// early, but may be arbitrarily late.
    pub fn deadline(&self) -> Option<Monotonic> {
        match &self.lifecycle {
            Lifecycle::NotStarted => Some(Monotonic::default()),
            Lifecycle::Recovering | Lifecycle::Halted(_) => None,
            Lifecycle::Running(running) if self.wants_to_pump(running) => Some(self.now.monotonic),
            Lifecycle::Running(running) => {
                let writing = running.writing.as_ref().map(WritingSnapshot::due);
                let mut due = Monotonic::sooner(self.flush_deadline(running), writing);
                for group in &running.groups {
                    due = Monotonic::sooner(due, group.replica.deadline());
                    due = Monotonic::sooner(due, self.wakeup_deadline(running, group));
                    due = Monotonic::sooner(due, group.queries.freezes.pauses_until());
                    if group.halted().is_none() {
                        due = Monotonic::sooner(due, group.side_effects.deadline(pace(&self.config)));
                    }
                }
                Monotonic::sooner(due, Some(running.next_heartbeat))
            }
        }
    }

    /// Returns the least time between the starts of small flushes, as of the last step. It is zero
    /// unless the disk appears to limit operations a second.
    pub fn flush_gap(&self) -> Nanos {
        self.pacer.gap(self.now.monotonic)
    }

    /// Returns the recorder of coverage marks.
    pub fn marks(&self) -> &M {
        &self.marks
    }

    fn groups(&self) -> &[Group<A>] {
        match &self.lifecycle {
            Lifecycle::Running(running) => &running.groups,
            Lifecycle::NotStarted | Lifecycle::Recovering | Lifecycle::Halted(_) => &[],
        }
    }

    fn group(&self, id: GroupId) -> Option<&Group<A>> {
        let groups = self.groups();
        groups.binary_search_by_key(&id, Group::id).ok().map(|index| &groups[index])
    }

    fn group_mut(&mut self, id: GroupId) -> Option<&mut Group<A>> {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return None };
        let index = running.groups.binary_search_by_key(&id, Group::id).ok()?;
        Some(&mut running.groups[index])
    }

    fn on_message(&mut self, from: NodeId, message: PeerMessage, effects: &mut NodeEffects) {
        match message {
            PeerMessage::Heartbeat(beat) => self.on_heartbeat(from, &beat, effects),
            PeerMessage::RequestSnapshot(request) => self.on_request_snapshot(from, request, effects),
            PeerMessage::SnapshotChunk(chunk) => self.on_chunk(from, chunk, effects),
            PeerMessage::RequestChunk(request) => self.on_request_chunk(from, request, effects),
            PeerMessage::ChunkPiece(piece) => self.on_piece(from, &piece, effects),
            PeerMessage::ChunkGone(gone) => self.on_chunk_gone(from, gone, effects),
            PeerMessage::Digests(digests) => self.on_digests(from, digests, effects),
            // A mute node must not commit anything either.
            PeerMessage::Group { .. } if self.amnesia().is_some() => {}
            PeerMessage::Group { group, body } => self.with_group(group, effects, |group, ctx| {
                if group.awaits_handshake() {
                    ctx.marks.hit(Mark::HeardWhileArriving);
                } else if let Err(discard) = group.replica.receive(ctx, from, body) {
                    group.discard(discard, ctx.marks);
                }
            }),
        }
    }

    fn on_timeout(&mut self, effects: &mut NodeEffects) {
        match &self.lifecycle {
            Lifecycle::NotStarted => {
                if let Err(error) = self.config.validate() {
                    return self.halt(HaltReason::Config { what: error.to_string() }, effects);
                }
                self.lifecycle = Lifecycle::Recovering;
                let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
                let nonce = self.prng.next_u64();
                self.engine.start(self.config.cluster, self.config.node, nonce, out);
                self.emit_disk_ops(effects);
            }
            Lifecycle::Recovering | Lifecycle::Halted(_) => {}
            Lifecycle::Running(running) => {
                let is_heartbeat_due = running.next_heartbeat <= self.now.monotonic;
                let now = self.now.monotonic;
                let disk_owes_since = self.engine.owed_since();
                self.for_each_group(effects, |group, ctx| {
                    if is_heartbeat_due {
                        group.judge_own_use(ctx, disk_owes_since);
                    }
                    group.queries.freezes.expire(now);
                    // Due side effects are started when the group settles.
                    if group.replica.deadline().is_some_and(|at| at <= now) {
                        group.replica.fire_timers(ctx);
                    }
                });
                if is_heartbeat_due {
                    self.follow_confirmed_jump();
                    self.follow_assignment(effects);
                    self.send_heartbeats(effects);
                    self.expire_queries(effects);
                    self.register_slicers();
                    self.tend_runs(effects);
                    self.shorten_journal(effects);
                    self.evict_payloads(effects);
                    self.drive_snapshot_transfer(effects);
                    self.resume_halted_groups(effects);
                    self.drive_chunk_fetch(effects);
                    self.fill_gaps(effects);
                    self.copy_forward(effects);
                    self.reclaim_space(effects);
                    self.maintain_disk(effects);
                    self.ask_for_digests(effects);
                }
                if matches!(self.lifecycle, Lifecycle::Running(_)) {
                    self.continue_snapshot(effects);
                    self.pump(effects);
                }
            }
        }
    }

    fn on_disk(&mut self, done: DiskDone, effects: &mut NodeEffects) {
        if matches!(self.lifecycle, Lifecycle::Halted(_)) || self.on_reloaded(&done, effects) {
            return;
        }
        let flush_started = self.engine.owed_since();
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        let event = self.engine.on_done(self.now.monotonic, done, out);
        if let (Ok(Some(EngineEvent::Durable(_))), Some(started)) = (&event, flush_started) {
            self.pacer.completed(self.now.monotonic, started);
        }
        // The end of a failed write may have released reads that waited for it.
        if event.is_err() {
            self.disk_ops.clear();
        }
        self.emit_disk_ops(effects);
        match event {
            Ok(Some(EngineEvent::Written)) => return,
            Ok(Some(EngineEvent::Opened(opened))) => self.run(opened, effects),
            Ok(Some(EngineEvent::Durable(_))) => {
                self.for_each_group(effects, |group, ctx| group.on_durable(ctx));
                self.save_deferred_snapshots();
            }
            Ok(Some(EngineEvent::Rotten { records, nameless })) => {
                self.write_again(&records, effects);
                for ordinals in nameless {
                    self.for_each_group(effects, |group, ctx| {
                        group.replica.rewrite_records(ctx, ordinals);
                    });
                }
            }
            Ok(Some(EngineEvent::ChunkRead { to, chunk })) if to == self.config.node => {
                self.on_own_chunk(&chunk, effects);
            }
            Ok(Some(EngineEvent::ChunkRead { to, chunk })) => {
                self.send(to, PeerMessage::SnapshotChunk(chunk), effects);
            }
            Ok(Some(EngineEvent::PieceRead { to, piece })) => {
                self.send(to, PeerMessage::ChunkPiece(piece), effects);
            }
            Ok(Some(EngineEvent::Found { token, found })) => {
                effects.push(NodeEffect::Found { route: Route(token), found });
            }
            Ok(Some(EngineEvent::Received { group, body })) => self.on_received(group, body, effects),
            Ok(None) => {}
            Err(error) => self.halt_on_engine_error(error, effects),
        }
        self.answer_excerpts(effects);
        self.fetch_next(effects);
        self.archive(effects);
        self.continue_handshake(effects);
    }

    /// Rewrites corrupt journal records from memory.
    fn write_again(&mut self, records: &[RecordName], effects: &mut NodeEffects) {
        for record in records {
            match *record {
                RecordName::Entry(group, op) => {
                    self.with_group(group, effects, |group, ctx| group.replica.rewrite_entry(ctx, op));
                }
                RecordName::Promise(group) => {
                    self.with_group(group, effects, |group, ctx| group.replica.rewrite_hard_state(ctx));
                }
                // The flush directory that named the record contains all of it, and is stored in
                // two flushes.
                RecordName::Truncation(..) => {}
            }
        }
    }

    fn halt(&mut self, reason: HaltReason, effects: &mut NodeEffects) {
        let incarnation = match &self.lifecycle {
            Lifecycle::Running(running) => running.heartbeats.boot().incarnation,
            Lifecycle::NotStarted | Lifecycle::Recovering | Lifecycle::Halted(_) => Incarnation::default(),
        };
        self.lifecycle = Lifecycle::Halted(incarnation);
        effects.push(NodeEffect::Halt(reason));
    }

    /// Halts the node because of a storage engine error.
    fn halt_on_engine_error(&mut self, error: EngineError, effects: &mut NodeEffects) {
        let reason = match error {
            EngineError::Disk(what) => HaltReason::Disk { what },
            EngineError::Storage(what) => HaltReason::Storage { what },
        };
        self.halt(reason, effects);
    }

    fn on_request(&mut self, route: Route, request: Request, effects: &mut NodeEffects) {
        let refused = |request: &Request, answer: Answer| {
            let client = request.command.client;
            let number = request.command.number;
            NodeEffect::Reply { route, reply: Reply { group: request.group, client, number, answer } }
        };
        match &mut self.lifecycle {
            Lifecycle::Halted(_) => {}
            Lifecycle::NotStarted | Lifecycle::Recovering => {
                self.marks.hit(Mark::BusyRecovering);
                effects.push(refused(&request, Answer::Busy));
            }
            Lifecycle::Running(running) if running.amnesia.is_some() => {
                self.marks.hit(Mark::BusyMute);
                effects.push(refused(&request, Answer::Busy));
            }
            Lifecycle::Running(running) => {
                let Ok(index) = running.groups.binary_search_by_key(&request.group, Group::id) else {
                    let waits = running.waiting.contains_key(&request.group);
                    effects.push(refused(&request, if waits { Answer::Busy } else { Answer::UnknownGroup }));
                    return;
                };
                let is_full = running.lacks_space(&running.groups[index], self.config.node, &self.engine);
                let limits = &self.config.limits;
                let reply = running.groups[index].request(route, request, is_full, limits, &mut self.marks);
                match reply {
                    Some(reply) => effects.push(NodeEffect::Reply { route, reply }),
                    None => self.pacer.note_write(),
                }
            }
        }
    }

    /// Returns true if an entry could be prepared or a flush started right now.
    fn wants_to_pump(&self, running: &Running<A>) -> bool {
        self.could_flush(running, self.pacer.threshold(self.now.monotonic))
    }

    /// Returns true if the engine could start a flush of at least `bytes_min` bytes, from staged
    /// records or from a group's queue.
    fn could_flush(&self, running: &Running<A>, bytes_min: usize) -> bool {
        let limits = &self.config.limits;
        let time = |group: &Group<A>| self.time_of(running, group);
        let proposes = |bytes| {
            running
                .groups
                .iter()
                .any(|group| group.queued_bytes() >= bytes && group.wants_to_propose(limits, time))
        };
        (self.engine.wants_flush() && self.engine.staged_bytes() >= bytes_min)
            || self.engine.flush_threshold().map(|bytes| bytes.max(bytes_min)).is_some_and(proposes)
    }

    /// Returns the time of the next flush that needs no further input: one that the pacer holds, or
    /// else the barrier mark.
    fn flush_deadline(&self, running: &Running<A>) -> Option<Monotonic> {
        match self.pacer.holds_until(self.now.monotonic) {
            Some(until) if self.could_flush(running, 0) => Some(until),
            Some(until) => self.engine.deadline().map(|due| due.max(until)),
            None => self.engine.deadline(),
        }
    }

    /// Prepares entries from the queued commands and flushes the staged records.
    ///
    /// While a flush is in flight and no other may start, requests wait and join the next flush. If
    /// one group has queued enough for a long flush, that flush starts anyway and includes the
    /// other groups' requests. Otherwise a busy group could keep the disk occupied and starve them.
    /// Requests wait in the same way during the pacer's gap.
    fn pump(&mut self, effects: &mut NodeEffects) {
        let is_long_flush_due =
            || matches!(&self.lifecycle, Lifecycle::Running(running) if self.wants_to_pump(running));
        if self.pacer.holds_until(self.now.monotonic).is_some() && !is_long_flush_due() {
            return;
        }
        if self.engine.flush_threshold().is_some_and(|bytes| bytes == 0 || is_long_flush_due()) {
            let pace = pace(&self.config);
            self.for_each_group(effects, |group, ctx| group.propose(ctx, pace));
        }
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        let bytes = self.engine.staged_bytes();
        self.engine.flush(self.now.monotonic, out);
        if !self.disk_ops.is_empty() {
            self.pacer.started(self.now.monotonic, bytes);
            self.brake_near_limit(bytes - self.engine.staged_bytes());
        }
        let out = &mut DiskOut { ops: &mut self.disk_ops, marks: &mut self.marks };
        if let Err(error) = self.engine.lift_frontier(out) {
            return self.halt_on_engine_error(error, effects);
        }
        self.emit_disk_ops(effects);
    }

    /// Returns the timestamp for the group's next entry, or `None` if it has no time.
    fn time_of(&self, running: &Running<A>, group: &Group<A>) -> Option<Timestamp> {
        group.next_timestamp(self.now, running.heartbeats.clock(), &self.config.timeouts)
    }

    /// Returns the monotonic time of the group's next wake-up, assuming that no clock jumps.
    /// Without a clock quorum it returns `None`, and the next heartbeat checks again.
    fn wakeup_deadline(&self, running: &Running<A>, group: &Group<A>) -> Option<Monotonic> {
        let at = group.wakeup()?;
        // A wake-up that is already due waits for the pipeline or the journal, not for a timer.
        self.time_of(running, group).filter(|next| *next < at)?;
        // If the log's time is ahead of the clocks, it does not advance until they catch up.
        let time = group.replica.time(self.now, running.heartbeats.clock(), &self.config.timeouts)?;
        Some(self.now.monotonic.after(at.since(time)))
    }

    fn emit_disk_ops(&mut self, effects: &mut NodeEffects) {
        effects.extend(self.disk_ops.drain(..).map(NodeEffect::Disk));
    }

    fn with_group(
        &mut self,
        id: GroupId,
        effects: &mut NodeEffects,
        act: impl FnOnce(&mut Group<A>, &mut Context<'_>),
    ) {
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let Ok(index) = running.groups.binary_search_by_key(&id, Group::id) else { return };
        let Some(journal) = self.engine.writer() else { return };
        let mut ctx = Context {
            now: self.now,
            journal,
            prng: &mut self.prng,
            heard: running.heartbeats.heard(),
            clock: running.heartbeats.clock(),
            limits: &self.config.limits,
            timeouts: &self.config.timeouts,
            out: &mut self.outgoing,
            marks: &mut self.marks,
        };
        act(&mut running.groups[index], &mut ctx);
        let awaits_handshake = running.groups[index].awaits_handshake();
        for (to, body) in self.outgoing.drain(..) {
            if awaits_handshake || !running.may_send_to(to) {
                self.marks.hit(Mark::NotIntroduced);
                continue;
            }
            effects.push(NodeEffect::Send { to, message: PeerMessage::Group { group: id, body } });
        }
        let membership = running.groups[index].replica.membership();
        if running.groups[index].peers_epoch < membership.epoch {
            let addresses = membership.addresses.iter().filter(|(node, _)| *node != self.config.node);
            effects.extend(
                addresses.map(|(node, address)| NodeEffect::Meet { node: *node, address: address.clone() }),
            );
            running.update_peers(index, self.config.node, &mut self.engine);
        }
        let group = &mut running.groups[index];
        group.settle(effects, &mut self.marks);
        self.block_reads.note(group);
        let when = (self.now.monotonic, pace(&self.config));
        let is_mute = running.amnesia.is_some();
        group.start_due_side_effects(when, is_mute, effects, &mut self.marks);
        if group.replica.waits_to_vote() {
            self.start_new_voters(effects);
            if self.group(id).is_some_and(|group| group.replica.waits_to_vote()) {
                self.marks.hit(Mark::NewVoterWaits);
            }
        }
    }

    fn for_each_group(
        &mut self,
        effects: &mut NodeEffects,
        mut act: impl FnMut(&mut Group<A>, &mut Context<'_>),
    ) {
        for index in 0..self.groups().len() {
            let id = self.groups()[index].id();
            self.with_group(id, effects, &mut act);
        }
    }
}

/// Returns the limits and the timeout for the side effects of each group that this node leads.
fn pace(config: &NodeConfig) -> Pace {
    let limits = &config.limits;
    Pace {
        in_flight_max: limits.side_effects_max,
        attempt: config.timeouts.attempt,
        entry_bytes_max: limits.batch_bytes_max,
    }
}
