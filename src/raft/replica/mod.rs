//! A partition's replica: the core's protocol, connected to a storage and an application.
//!
//! Invariant: messages and committed entries leave only through `ready`, after the storage's sync.

mod admin;
mod heartbeats;
mod persistence;
mod results;
mod snapshots;

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::time::Duration;

use bytes::Bytes;
use chronon_core::codec;
use chronon_core::consensus::{ClusterClock, Context, Discard, ReadTicket, Replica};
use chronon_core::engine::LogWriter;
use chronon_core::node::PeerMessage;
use chronon_core::types::{
    EntryKind, GroupId, Membership, Monotonic, NoMarks, NodeId, Now, Op, Ordinal, Prng, Timestamp,
};
pub use results::{Committed, PartitionInfo, Proposal, RaftRole, Ready};
use snapshots::Download;

use crate::config::{ENTRY_BYTES_MAX, RaftConfig};
use crate::error::RaftError;
use crate::storage::{MemoryLogStorage, RaftLogStorage, RaftSnapshot};

/// One replica of a partition's log.
///
/// Call [`tick`](Self::tick) and [`step`](Self::step) as time passes and messages arrive. Call
/// [`ready`](Self::ready) after any number of other calls.
pub struct PartitionReplica<S = MemoryLogStorage> {
    topic: String,
    pub(crate) config: RaftConfig,
    pub(crate) core: Replica,
    storage: S,
    /// Records that have not reached the storage yet.
    staged: LogWriter,
    is_stopped: bool,
    prng: Prng,
    now: Monotonic,
    next_heartbeat: Monotonic,
    heard: BTreeMap<NodeId, Monotonic>,
    /// The membership at the last applied entry.
    applied_membership: Membership,
    snapshot: Option<RaftSnapshot>,
    download: Download,
    /// The snapshot that a peer is fetching, and the time until which it is retained for that.
    lent: Option<(RaftSnapshot, Monotonic)>,
    /// Reads that wait for their index, and reads that wait until it is applied.
    reads: VecDeque<(u64, ReadTicket)>,
    indexed_reads: VecDeque<(u64, Op)>,
    pending: Ready,
    outgoing: Vec<(NodeId, PeerMessage)>,
}

impl PartitionReplica {
    /// Creates a replica on a [`MemoryLogStorage`].
    ///
    /// # Errors
    /// [`RaftError::Config`].
    pub fn new(topic: impl Into<String>, partition: u32, config: RaftConfig) -> Result<Self, RaftError> {
        Self::with_storage(topic, partition, config, MemoryLogStorage::new())
    }
}

impl<S: RaftLogStorage> PartitionReplica<S> {
    /// Creates a replica, or recovers it from `storage`. After a restart, `ready` returns the
    /// snapshot and all later committed entries again.
    ///
    /// # Errors
    /// [`RaftError::Config`] or [`RaftError::Io`].
    pub fn with_storage(
        topic: impl Into<String>,
        partition: u32,
        config: RaftConfig,
        storage: S,
    ) -> Result<Self, RaftError> {
        let mut entropy = [0; 32];
        getrandom::fill(&mut entropy).map_err(|error| io::Error::other(error.to_string()))?;
        Self::with_entropy(topic, partition, config, storage, entropy)
    }

    /// Like [`Self::with_storage`], but deterministic. `entropy` must differ between replicas and
    /// between restarts.
    ///
    /// # Errors
    /// [`RaftError::Config`] or [`RaftError::Io`].
    pub fn with_entropy(
        topic: impl Into<String>,
        partition: u32,
        config: RaftConfig,
        mut storage: S,
        entropy: [u8; 32],
    ) -> Result<Self, RaftError> {
        let topic = topic.into();
        let snapshot = storage.snapshot()?;
        let init = config.group(&topic, partition)?;
        let (core, applied_membership) =
            persistence::recover(init, config.node_id, snapshot.as_ref(), &mut storage)?;
        let mut replica = Self {
            topic,
            config,
            core,
            storage,
            staged: LogWriter::after(Ordinal::default()),
            is_stopped: false,
            prng: Prng::from_key(entropy),
            now: Monotonic::default(),
            next_heartbeat: Monotonic::default(),
            heard: BTreeMap::new(),
            applied_membership,
            download: Download::default(),
            lent: None,
            reads: VecDeque::new(),
            indexed_reads: VecDeque::new(),
            pending: Ready { snapshot: snapshot.clone(), ..Ready::default() },
            outgoing: Vec::new(),
            snapshot,
        };
        replica.with_core(Replica::start);
        replica.persist()?;
        Ok(replica)
    }

    /// Returns the replica's state.
    pub fn info(&self) -> PartitionInfo {
        let core = &self.core;
        let membership = self.core.membership();
        let role = match () {
            () if core.leads() => RaftRole::Leader,
            () if core.is_candidate() => RaftRole::Candidate,
            () if core.votes() => RaftRole::Follower,
            () if core.is_outside() => RaftRole::Outside,
            () => RaftRole::Learner,
        };
        let lag = |node: NodeId| Some((node.get(), core.head().above(core.acknowledged_by(node)?)));
        PartitionInfo {
            topic: self.topic.clone(),
            partition: core.group().get(),
            node_id: self.config.node_id,
            role,
            term: core.views().0.get(),
            leader: core.leader().map(NodeId::get),
            commit_index: core.commit().op_or_genesis().get(),
            last_index: core.head().get(),
            voters: membership.voters.iter().map(|node| node.get()).collect(),
            learners: membership.learners.iter().map(|node| node.get()).collect(),
            lag: membership.members().filter_map(lag).collect(),
        }
    }

    /// Appends `data` to the leader's log. It may still be lost if the leader changes.
    ///
    /// # Errors
    /// [`RaftError::NotLeader`], [`RaftError::Busy`], or [`RaftError::Invalid`] unless `data` has 1
    /// to [`ENTRY_BYTES_MAX`] bytes.
    pub fn propose(&mut self, data: impl Into<Bytes>) -> Result<Proposal, RaftError> {
        let data = data.into();
        if !(1..=ENTRY_BYTES_MAX).contains(&data.len()) {
            return Err(RaftError::Invalid(format!(
                "the proposal has {} bytes; use 1 to {ENTRY_BYTES_MAX}",
                data.len()
            )));
        }
        self.check_leader()?;
        if !self.core.can_propose(&self.config.limits()) {
            return Err(busy());
        }
        let time = self.next_timestamp();
        let index =
            self.with_core(|core, ctx| core.propose_entry(ctx, time, EntryKind::Commands, data)).get();
        Ok(Proposal { term: self.core.views().0.get(), index })
    }

    /// Starts a linearizable read on any member. [`Ready::reads`] returns `id` once the application
    /// has every entry that was committed before this call.
    ///
    /// # Errors
    /// [`RaftError::Busy`] if 16,384 reads are waiting.
    pub fn read_index(&mut self, id: u64) -> Result<(), RaftError> {
        self.check_running()?;
        let waiting = self.reads.len() + self.indexed_reads.len();
        if waiting >= self.config.limits().queue_requests_max as usize {
            return Err(RaftError::Busy(format!("{waiting} reads are waiting")));
        }
        let ticket = self.with_core(Replica::start_read);
        self.reads.push_back((id, ticket));
        Ok(())
    }

    /// Handles a message from the replica of this partition on node `from`. Outdated and repeated
    /// messages are dropped without an error.
    ///
    /// # Errors
    /// [`RaftError::Invalid`] for a message of another partition, or one that no replica sends. The
    /// replica stays usable.
    pub fn step(&mut self, from: u64, message: PeerMessage) -> Result<(), RaftError> {
        let from = NodeId::new(from);
        self.check_running()?;
        let own = self.core.group();
        let is_own = |group: GroupId| group == own && from.get() != self.config.node_id;
        match message {
            PeerMessage::Group { group, body } if is_own(group) => {
                // Networks delay and repeat messages, and a deposed leader's log may contradict this one.
                let _: Result<(), Discard> = self.with_core(|core, ctx| core.receive(ctx, from, body));
            }
            PeerMessage::Heartbeat(beat) if matches!(&beat.groups[..], [beat] if is_own(beat.group)) => {
                self.on_heartbeat(from, beat.groups[0]);
            }
            PeerMessage::RequestSnapshot(request) if is_own(request.group) => {
                self.on_snapshot_request(from, &request)
            }
            PeerMessage::SnapshotChunk(chunk) if is_own(chunk.group) => {
                self.on_snapshot_chunk(from, &chunk)?
            }
            _ => {
                return Err(RaftError::Invalid(format!(
                    "the message from node {from} is not from a peer of partition {own}"
                )));
            }
        }
        Ok(())
    }

    /// Advances the replica's clock by `elapsed`, and fires the timers that are due.
    pub fn tick(&mut self, elapsed: Duration) {
        if self.is_stopped {
            return;
        }
        // A day is longer than any timeout, and keeps the clock far from overflowing.
        let elapsed = elapsed.min(Duration::from_secs(86_400)).as_nanos() as u64;
        self.now = Monotonic::from_nanos(self.now.as_nanos() + elapsed);
        self.with_core(Replica::fire_timers);
        if self.next_heartbeat <= self.now {
            self.send_heartbeats();
            self.resume_download();
            self.lent.take_if(|(_, until)| *until <= self.now);
        }
    }

    /// Returns the time until the next [`Self::tick`] is due, or zero if `ready` has work.
    pub fn next_tick(&self) -> Duration {
        let has_read = self.reads.front().is_some_and(|(_, ticket)| self.core.read_index(*ticket).is_some());
        if has_read
            || self.staged.staged() > 0
            || !self.outgoing.is_empty()
            || self.core.next_to_apply().is_some()
        {
            return Duration::ZERO;
        }
        let due = self.core.deadline().map_or(self.next_heartbeat, |due| due.min(self.next_heartbeat));
        Duration::from_nanos(due.since(self.now).as_nanos())
    }

    /// Makes the replica's changes durable, and returns what follows from them.
    ///
    /// # Errors
    /// [`RaftError::Io`] if the storage fails, and [`RaftError::Stopped`] from then on.
    pub fn ready(&mut self) -> Result<Ready, RaftError> {
        self.persist()?;
        self.install_download()?;
        while let Some(entry) = self.core.next_to_apply() {
            let header = *entry.header();
            if header.kind() == EntryKind::Membership {
                self.applied_membership = codec::decode(entry.payload()).map_err(io::Error::other)?;
            } else if !header.is_noop() {
                let at = Proposal { term: header.view().get(), index: header.op().get() };
                self.pending.committed.push(Committed { at, data: entry.into_payload() });
            }
            self.core.mark_applied();
        }
        let applied = self.core.applied();
        while let Some(&(id, ticket)) = self.reads.front()
            && let Some(index) = self.core.read_index(ticket)
        {
            self.reads.pop_front();
            self.indexed_reads.push_back((id, index));
        }
        while let Some((id, _)) = self.indexed_reads.pop_front_if(|(_, index)| *index <= applied) {
            self.pending.reads.push(id);
        }
        self.pending.wants_snapshot = applied.above(self.snapshot_op()) >= self.config.snapshot_threshold;
        self.pending.messages = self.outgoing.drain(..).map(|(to, message)| (to.get(), message)).collect();
        Ok(std::mem::take(&mut self.pending))
    }

    /// Returns the storage.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// Stops the replica and returns its storage. Changes since the last `ready` are lost.
    pub fn into_storage(self) -> S {
        self.storage
    }

    fn with_core<R>(&mut self, call: impl FnOnce(&mut Replica, &mut Context<'_>) -> R) -> R {
        let mut out = Vec::new();
        let mut ctx = Context {
            now: Now { monotonic: self.now, ..Now::default() },
            journal: &mut self.staged,
            prng: &mut self.prng,
            heard: &self.heard,
            clock: &ClusterClock::default(),
            limits: &self.config.limits(),
            timeouts: &self.config.timeouts(),
            out: &mut out,
            marks: &mut NoMarks,
        };
        let result = call(&mut self.core, &mut ctx);
        // There is no boot handshake for a new voter to wait for.
        self.core.start_voting(&mut ctx);
        let group = self.core.group();
        self.outgoing.extend(out.into_iter().map(|(to, body)| (to, PeerMessage::Group { group, body })));
        result
    }

    /// Returns the next entry's timestamp. The wall clock stays at zero, so it equals the index.
    fn next_timestamp(&self) -> Timestamp {
        Timestamp::from_nanos(self.core.head().next().get())
    }

    fn snapshot_op(&self) -> Op {
        Op::new(self.snapshot.as_ref().map_or(0, RaftSnapshot::index))
    }

    fn check_running(&self) -> Result<(), RaftError> {
        if self.is_stopped { Err(RaftError::Stopped) } else { Ok(()) }
    }

    fn check_leader(&self) -> Result<(), RaftError> {
        self.check_running()?;
        if self.core.leads() {
            Ok(())
        } else {
            Err(RaftError::NotLeader { leader: self.core.leader().map(NodeId::get) })
        }
    }
}

fn busy() -> RaftError {
    RaftError::Busy(
        "the leader waits for earlier entries to commit, or is transferring leadership".to_owned(),
    )
}
