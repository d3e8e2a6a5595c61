//! The event loop of a node. One thread owns the node, its sockets and its disk.
//!
//! ```text
//! loop: wait for readiness or for the node's deadline
//!       feed every ready input to Node::handle and perform the effects
//!       if nothing was ready, or after FEEDS_MAX busy rounds: step(Timeout), if it is due
//!       write once to each connection
//! ```
//!
//! A node with data to flush sets its deadline to "now". `Timeout` is deferred until every ready
//! input has been fed, so one flush and one message cover all of them. This implements group
//! commit.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpListener as StdListener;
use std::num::NonZeroU64;
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::{Duration, Instant, UNIX_EPOCH};

use chronon_broker::io::{LocalStatus, NodeReply, RequestId};
use chronon_core::engine::{DiskDone, DiskOp, DiskOpId, VirtualDisk};
use chronon_core::kernel::{AttemptDone, ChrApplication};
use chronon_core::node::{
    AdminRequest, HaltReason, Node, NodeConfig, NodeEffect, NodeEffects, NodeInput, PeerMessage, Reply, Role,
    Route,
};
use chronon_core::types::{Epoch, GroupId, NodeId, Now, Protocol};
use mio::net::TcpListener;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use super::disk::DataDirectory;
use super::guard::{self, GUARD};
use super::metrics::{Counted, DriverMetrics};
use super::poster::Receivers;
use super::stop::Stop;
use super::wake::Wake;
use super::webhooks::Webhooks;
use crate::certificate_clock;
use crate::clock::Clock;
use crate::clock_anchor::ClockAnchor;
use crate::disk::backend::Backend;
use crate::net::address_book::AddressBook;
use crate::net::clients::{ClientRequest, Clients};
use crate::net::connection::SCRATCH_BYTES;
use crate::net::gate::Gate;
use crate::net::local::{self, LocalQueue};
use crate::net::peer_resolver::Place;
use crate::net::peers::{LocalNode, Peers};
use crate::net::raft_carrier::RaftPort;
use crate::net::roster::Roster;
use crate::net::tls::{NodeTls, TlsMode};
use crate::platform::wait_precisely;
use crate::recorder::Track;
use crate::status_cell::StatusCell;
use crate::status_log;
use chronon_wire::handshake::Profile;
use chronon_wire::protocol::{Greeting, LookUp, Worked};
use chronon_wire::status::{ConsensusReport, SecurityReport, StatusReport};

/// The configuration of a [`Runtime`].
#[derive(Debug)]
pub struct RuntimeConfig {
    /// The node's own configuration.
    pub node: NodeConfig,
    /// The disk backend.
    pub disk: Backend,
    /// The peer addresses of the other nodes.
    pub peers: BTreeMap<NodeId, Place>,
    /// The client addresses of the nodes. Peers are added as they connect.
    pub nodes: AddressBook,
    /// The permitted receivers of side effects.
    pub webhooks: Receivers,
    /// Maximum number of client connections, including those of gateways.
    pub clients_max: usize,
}

/// The node's listening sockets.
#[derive(Debug)]
pub struct Listeners {
    /// For other nodes.
    pub peers: StdListener,
    /// For clients.
    pub requests: StdListener,
}

/// The reason why a node stopped running.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The node halted itself.
    #[error("the node has halted: {0}")]
    Halted(HaltWords),
    /// A system call failed.
    #[error("cannot {what}: {cause}")]
    Io {
        /// The operation.
        what: &'static str,
        /// The I/O error.
        cause: io::Error,
    },
    /// The operating system provided no random bytes.
    #[error("cannot get random bytes from the operating system: {0}")]
    Entropy(getrandom::Error),
    /// [`Stop::stop`] was called.
    #[error("the node was stopped")]
    Stopped,
}

/// A [`HaltReason`] that displays as a message for operators.
#[derive(Debug)]
pub struct HaltWords(pub HaltReason);

impl std::fmt::Display for HaltWords {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.0 {
            HaltReason::Disk { what } => write!(f, "a disk operation failed: {what}"),
            HaltReason::Config { what } => write!(f, "the configuration cannot work: {what}"),
            HaltReason::Storage { what } => write!(f, "the data directory cannot be used: {what}"),
            HaltReason::Diverged { group, op } => write!(
                f,
                "this node's state of group {group} diverged from a majority of the voters at or before op {op}: the node runs a build that behaves differently, its memory is faulty, or the application is not deterministic. Restart it with the same build as the others; if it halts again, replace it with a new node"
            ),
        }
    }
}

/// A node together with its disk, sockets and clock.
pub struct Runtime<A: ChrApplication> {
    node: Node<A, Counted>,
    /// Every call that changes the node goes through this, so that a recording has it.
    track: Track,
    disk: Box<dyn VirtualDisk>,
    poll: Poll,
    peer_listener: TcpListener,
    request_listener: TcpListener,
    peers: Peers,
    roster: Roster,
    clients: Clients,
    broker: Arc<LocalQueue>,
    /// The replies to the broker from the current round.
    broker_replies: Vec<(RequestId, NodeReply)>,
    webhooks: Webhooks,
    next_token: usize,
    clock: Clock,
    anchor: ClockAnchor,
    gate: Gate,
    identity: Greeting,
    status: StatusCell,
    /// Time at which the status must be published again; `None` if nothing has changed.
    status_due: Option<Instant>,
    events: Events,
    /// The number of consecutive rounds that had input.
    feeds: u32,
    effects: NodeEffects,
    scratch: Vec<u8>,
    inbox: Inbox,
    metrics: DriverMetrics,
    /// Outstanding barriers and their submission times.
    barriers: BTreeMap<DiskOpId, Instant>,
    stop: Stop,
    wake: Wake,
    /// Time of the next leadership-transfer attempt, once a graceful shutdown has begun.
    next_transfer: Option<Instant>,
    /// The warnings about unprotected ports, for the status.
    warnings: Vec<String>,
}

/// Inputs that were read but not yet fed. Kept between rounds only to reuse the allocations.
#[derive(Default)]
struct Inbox {
    disk: Vec<DiskDone>,
    messages: Vec<(NodeId, PeerMessage)>,
    questions: Vec<ClientRequest>,
    attempts: Vec<(GroupId, AttemptDone)>,
}

impl<A: ChrApplication> Runtime<A> {
    /// Assembles a node for `application`. It does nothing until [`Runtime::run`].
    ///
    /// # Errors
    ///
    /// [`RuntimeError`] if the operating system cannot provide a thread, an event queue or random
    /// bytes.
    pub fn new(
        application: A,
        config: RuntimeConfig,
        directory: DataDirectory,
        listeners: Listeners,
        status: StatusCell,
        metrics: DriverMetrics,
    ) -> Result<Self, RuntimeError> {
        let io = |what| move |cause| RuntimeError::Io { what, cause };
        let poll = Poll::new().map_err(io("create an event queue"))?;
        let wake = Wake::new().map_err(io("create a wake-up signal"))?;
        let stop = Stop::new(wake.clone());
        let counter = wake.as_raw_fd();
        poll.registry()
            .register(&mut SourceFd(&counter), DISK, Interest::READABLE)
            .map_err(io("watch the disk"))?;
        let timeout = Duration::from_nanos(config.node.timeouts.attempt.as_nanos());
        let webhooks = Webhooks::new(config.node.cluster, config.webhooks, timeout, wake.clone())
            .map_err(io("start webhooks"))?;
        let profile = profile_of(&directory);
        let roster = Roster::load(directory.path());
        let anchor = ClockAnchor::load(directory.path());
        let tokens = config.nodes.tokens().clone();
        let gate = Gate::load(directory.path(), config.node.node, tokens, status.rights().clone())
            .map_err(io("load the node token"))?;
        let disk = config.disk.start_with_fallback(directory, wake.clone()).map_err(io("start the disk"))?;
        let requests = listeners.requests.local_addr().map_err(io("read the listen address"))?;
        let peer_listener = listen(listeners.peers, PEER_LISTENER, &poll)?;
        let request_listener = listen(listeners.requests, REQUEST_LISTENER, &poll)?;
        let mut entropy = [0; 32];
        getrandom::fill(&mut entropy).map_err(RuntimeError::Entropy)?;
        let identity = Greeting { cluster: config.node.cluster, node: config.node.node };
        let now = Instant::now();
        let broker = status.local_queue();
        broker.attach(wake.clone());
        let clients = Clients::new(identity, config.clients_max, config.nodes.tls().cloned());
        Ok(Self {
            track: Track::of_node(status.recording(), &config.node, entropy),
            node: Node::with_marks(config.node, application, entropy, metrics.marks.clone())
                .guarded(GUARD)
                .trusting_founders(true),
            disk,
            poll,
            peer_listener,
            request_listener,
            peers: Peers::new(
                LocalNode {
                    cluster: identity.cluster,
                    node: identity.node,
                    requests,
                    book: config.nodes,
                    profile,
                    raft: None,
                },
                &config.peers,
                now,
            ),
            roster,
            clients,
            broker,
            broker_replies: Vec::new(),
            webhooks,
            next_token: FIRST_CONNECTION,
            clock: Clock::start(Arc::clone(status.dev_clock())),
            anchor,
            gate,
            identity,
            status,
            status_due: Some(now),
            events: Events::with_capacity(EVENTS_MAX),
            feeds: 0,
            effects: NodeEffects::new(),
            scratch: vec![0; SCRATCH_BYTES],
            inbox: Inbox::default(),
            metrics,
            barriers: BTreeMap::new(),
            stop,
            wake,
            next_transfer: None,
            warnings: Vec::new(),
        })
    }

    /// Sets the options of Raft groups.
    pub(crate) fn with_raft(
        mut self,
        snapshot_threshold: Option<NonZeroU64>,
        port: Option<RaftPort>,
    ) -> Self {
        if let Some(entries) = snapshot_threshold {
            self.node = self.track.with_snapshot_threshold(self.node, entries);
        }
        if let Some(port) = port {
            port.inbox.attach(self.wake.clone());
            self.peers.attach(port);
        }
        self
    }

    /// Gives the node a budget of memory, before it runs. See [`Node::set_memory`].
    pub fn set_memory(&mut self, bytes: u64) {
        self.track.set_memory(&mut self.node, bytes);
    }

    /// Sets the warnings about unprotected ports that the status shows.
    pub(crate) fn with_warnings(self, warnings: Vec<String>) -> Self {
        Self { warnings, ..self }
    }

    /// Returns a handle that stops the node.
    pub fn stop(&self) -> Stop {
        self.stop.clone()
    }

    /// Runs the node until it halts, is stopped, or a system call fails. A panic outside the
    /// application aborts the process.
    pub fn run(self) -> RuntimeError {
        guard::abort_on_other_panics();
        self.run_within()
    }

    /// Like [`Runtime::run`], for a node embedded in another program: a panic does not abort the
    /// process.
    pub fn run_within(mut self) -> RuntimeError {
        self.peers.follow(&self.roster.nodes, Instant::now());
        let first = self.clock.first_reading(A::TIME_RESET.and(self.anchor.booted_at));
        if let Err(error) = self.step_at(first, NodeInput::Timeout) {
            self.publish();
            return error;
        }
        loop {
            if self.stop.is_to_stop() {
                return RuntimeError::Stopped;
            }
            if let Err(error) = self.round() {
                self.publish();
                return error;
            }
        }
    }

    /// Runs one iteration of the event loop.
    fn round(&mut self) -> Result<(), RuntimeError> {
        self.wait()?;
        self.feeds = if self.feed()? { self.feeds + 1 } else { 0 };
        if self.timeout_is_due() && (self.feeds == 0 || self.feeds >= FEEDS_MAX) {
            self.feeds = 0;
            self.step(NodeInput::Timeout)?;
        }
        if self.stop.is_to_leave() {
            self.leave()?;
        }
        let now = Instant::now();
        // The backups have the longer way to durability, so they go first.
        self.peers.flush(now);
        self.disk.kick();
        for peer in self.peers.take_closed() {
            self.track.connection_closed(&mut self.node, self.clock.now().monotonic, peer);
        }
        self.broker.reply(&mut self.broker_replies);
        self.clients.flush();
        let token = &mut self.next_token;
        self.peers.tend(self.poll.registry(), &mut || take_token(token), now);
        if self.status_due.is_some_and(|due| due <= now) {
            self.publish();
            self.status_due = None;
        }
        Ok(())
    }

    /// Tries to transfer leadership of every group. Repeats periodically, because no successor may
    /// be ready yet.
    fn leave(&mut self) -> Result<(), RuntimeError> {
        let now = Instant::now();
        if self.next_transfer.is_some_and(|next| now < next) {
            return Ok(());
        }
        self.next_transfer = Some(now + TRANSFER_INTERVAL);
        self.step(NodeInput::Leave)?;
        let is_shared = |group| self.node.membership(group).is_some_and(|members| members.voters.len() > 1);
        let groups = self.node.status().groups;
        if !groups.iter().any(|group| group.role == Role::Primary && is_shared(group.group)) {
            self.stop.has_left();
        }
        Ok(())
    }

    /// Waits for readiness or the next deadline.
    fn wait(&mut self) -> Result<(), RuntimeError> {
        let mut timeout = self.timeout();
        if self.node.flush_gap().as_nanos() > 0 {
            // A gap is often shorter than a millisecond.
            timeout = timeout.map(|timeout| wait_precisely(self.poll.registry(), timeout));
        }
        let mut events = std::mem::replace(&mut self.events, Events::with_capacity(0));
        match self.poll.poll(&mut events, timeout) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(cause) => return Err(RuntimeError::Io { what: "wait for events", cause }),
        }
        for event in &events {
            match event.token() {
                DISK => self
                    .wake
                    .rearm()
                    .map_err(|cause| RuntimeError::Io { what: "read a wake-up signal", cause })?,
                PEER_LISTENER | REQUEST_LISTENER => self.accept(event.token()),
                _ => {
                    if !self.peers.ready(event) {
                        self.clients.ready(event);
                    }
                }
            }
        }
        self.events = events;
        Ok(())
    }

    /// Returns the time until the next deadline.
    fn timeout(&self) -> Option<Duration> {
        if self.peers.is_readable() || self.clients.is_readable() {
            return Some(Duration::ZERO);
        }
        let now = Instant::now();
        let node = self.node.deadline().map(|deadline| self.clock.until(deadline));
        let peers = self.peers.deadline().map(|due| due.saturating_duration_since(now));
        let status = self.status_due.map(|due| due.saturating_duration_since(now));
        let leaves = self.next_transfer.map(|next| next.saturating_duration_since(now));
        let clients = self.clients.deadline().map(|due| due.saturating_duration_since(now));
        [node, peers, status, leaves, clients].into_iter().flatten().min()
    }

    fn accept(&mut self, listener: Token) {
        loop {
            let socket = if listener == PEER_LISTENER { &self.peer_listener } else { &self.request_listener };
            let (stream, address) = match socket.accept() {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    return;
                }
            };
            let token = take_token(&mut self.next_token);
            let registry = self.poll.registry();
            if listener == PEER_LISTENER {
                self.peers.accept(stream, address, token, registry, Instant::now());
            } else {
                self.clients.accept(stream, address, token, registry);
            }
        }
    }

    /// Feeds all ready inputs to the node. Returns false if there were none.
    fn feed(&mut self) -> Result<bool, RuntimeError> {
        let mut inbox = std::mem::take(&mut self.inbox);
        self.disk.poll(&mut inbox.disk);
        self.peers.receive(&mut self.scratch, &mut inbox.messages, Instant::now());
        self.gate.refresh();
        if !self.gate.members().are_known() {
            // The node may have finished its recovery since the last status.
            self.follow_members(&self.report());
        }
        self.clients.receive(&self.gate, &mut self.scratch, &mut inbox.questions);
        self.broker.receive(&mut inbox.questions);
        self.webhooks.ended(&mut inbox.attempts);
        let fed = !(inbox.disk.is_empty()
            && inbox.messages.is_empty()
            && inbox.questions.is_empty()
            && inbox.attempts.is_empty());
        // Feed these first, or a later input could make the node time out an attempt that has
        // finished.
        for (group, done) in inbox.attempts.drain(..) {
            self.step(NodeInput::SideEffectDone { group, done })?;
        }
        for done in inbox.disk.drain(..) {
            if let Some(since) = self.barriers.remove(&done.id) {
                self.metrics.flushed(since.elapsed());
            }
            self.step(NodeInput::Disk(done))?;
        }
        for (from, message) in inbox.messages.drain(..) {
            self.step(NodeInput::Message { from, message })?;
        }
        for question in inbox.questions.drain(..) {
            match question {
                ClientRequest::Request { route, request } => {
                    self.step(NodeInput::Client { route, request })?
                }
                ClientRequest::Query { route, query } => self.step(NodeInput::Query { route, query })?,
                ClientRequest::LookUp { route, look_up: LookUp { group, sought } } => {
                    self.step(NodeInput::LookUp { route, group, sought })?;
                }
                ClientRequest::Order { route, order, epoch } => self.administer(route, order, epoch)?,
                ClientRequest::Work { route, work } => self.step(NodeInput::Work { route, work })?,
                ClientRequest::Status { route, with_consensus } => {
                    let mut report = self.report();
                    if self.clients.is_stranger(route, &self.gate) {
                        // They name topics and hosts.
                        report.endpoints.clear();
                    }
                    match local::request_id(route) {
                        Some(id) => self.broker_replies.push((id, NodeReply::Status(Box::new(report)))),
                        None if with_consensus => {
                            self.clients.report(route, &(report, self.consensus_report()))
                        }
                        None => self.clients.report(route, &report),
                    }
                }
            }
        }
        self.inbox = inbox;
        Ok(fed)
    }

    fn administer(
        &mut self,
        route: Route,
        order: AdminRequest,
        epoch: Option<Epoch>,
    ) -> Result<(), RuntimeError> {
        let Some(answer) = self.node.refusal_of(&order, epoch) else {
            return self.step(NodeInput::Order { route, order });
        };
        match local::request_id(route) {
            Some(id) => self.broker_replies.push((id, NodeReply::Answer(answer))),
            None => self.clients.reply(route, &Reply::for_operator(order.group, answer)),
        }
        Ok(())
    }

    fn timeout_is_due(&self) -> bool {
        self.node.deadline().is_some_and(|deadline| self.clock.until(deadline).is_zero())
    }

    fn step(&mut self, input: NodeInput) -> Result<(), RuntimeError> {
        self.step_at(self.clock.now(), input)
    }

    fn step_at(&mut self, now: Now, input: NodeInput) -> Result<(), RuntimeError> {
        if self.status_due.is_none() {
            self.status_due = Some(Instant::now() + STATUS_EVERY);
        }
        self.track.step_node(&mut self.node, now, input, &mut self.effects);
        for effect in self.effects.drain(..) {
            match effect {
                NodeEffect::Send { to, message } => self.peers.send(to, message),
                NodeEffect::Disk(op @ DiskOp::Read { id, .. }) if self.node.is_cacheable(id) => {
                    self.disk.submit_cached(op);
                }
                NodeEffect::Disk(op) => {
                    if let DiskOp::Barrier { id } = &op {
                        self.barriers.insert(*id, Instant::now());
                    }
                    self.disk.submit(op);
                }
                NodeEffect::Reply { route, reply } if let Some(id) = local::request_id(route) => {
                    self.broker_replies.push((id, NodeReply::Answer(reply.answer)));
                }
                NodeEffect::Answer { route, answer, .. } if let Some(id) = local::request_id(route) => {
                    self.broker_replies.push((id, NodeReply::Query(answer)));
                }
                NodeEffect::Found { route, found } if let Some(id) = local::request_id(route) => {
                    self.broker_replies.push((id, NodeReply::LookUp(found)));
                }
                NodeEffect::AdminReply { route, group, answer } => match local::request_id(route) {
                    Some(id) => self.broker_replies.push((id, NodeReply::Answer(answer))),
                    None => self.clients.reply(route, &Reply::for_operator(group, answer)),
                },
                NodeEffect::Reply { route, reply } => self.clients.reply(route, &reply),
                NodeEffect::Answer { route, number, answer } => self.clients.answer(route, number, answer),
                NodeEffect::Execute { group, attempt } => self.webhooks.execute(group, attempt),
                NodeEffect::Worked { route, number, answer, .. } => {
                    self.clients.worked(route, &Worked { number, answer });
                }
                NodeEffect::Found { route, found } => self.clients.found(route, &found),
                NodeEffect::Meet { node, address } => self.peers.add_peer(node, &address, Instant::now()),
                NodeEffect::Halt(reason) => return Err(RuntimeError::Halted(HaltWords(reason))),
            }
        }
        Ok(())
    }

    fn report(&self) -> StatusReport {
        // The configuration may still name a node that was decommissioned.
        let mut peers = self.peers.report();
        let listed = &self.roster.nodes;
        peers.retain(|peer| peer.linked || listed.is_empty() || listed.contains_key(&NodeId::new(peer.node)));
        let report = StatusReport::of(self.identity.cluster, self.identity.node, &self.node, peers);
        StatusReport { endpoints: self.status.endpoints(), ..report }
    }

    fn consensus_report(&self) -> ConsensusReport {
        ConsensusReport::of(&self.node, self.peers.refusals()).with_security(self.security_report())
    }

    fn security_report(&self) -> SecurityReport {
        let tls = self.peers.tls();
        let expires = tls.and_then(NodeTls::expires).and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        let mode = tls.map_or(TlsMode::Off, NodeTls::mode);
        SecurityReport {
            node_tls: Some(mode.name().to_owned()),
            tls_peers: self.peers.linked_over_tls(),
            certificate_expires: expires.map(|since| since.as_secs()),
            warnings: self
                .warnings
                .iter()
                .cloned()
                .chain(tls.into_iter().flat_map(NodeTls::warnings))
                .chain(self.status.history_warning())
                .chain(if mode == TlsMode::Require { None } else { self.gate.warning() })
                .collect(),
        }
    }

    /// Tells the `RaftService` which nodes may call it.
    fn publish_memberships(&self) {
        let Some(carrier) = self.peers.raft_carrier() else { return };
        for status in self.node.status().groups {
            if self.node.protocol(status.group) == Some(Protocol::Raft)
                && let Some(membership) = self.node.membership(status.group)
            {
                carrier.set_membership(status.group, membership, status.view);
            }
        }
    }

    fn follow_members(&self, report: &StatusReport) {
        self.gate.members().follow(report, self.roster.nodes.keys().copied());
    }

    fn publish_time(&mut self) {
        let booted_at = self.clock.booted_at(self.node.followed_time());
        let jump = self.node.held_jump().map(|jump| Duration::from_nanos(jump.as_nanos()));
        self.anchor.set(booted_at);
        certificate_clock::update(booted_at);
        let was_held = self.status.hold_time(jump.and(Some(booted_at)));
        status_log::log_held_jump(was_held, jump);
        self.metrics.held_jump(jump.unwrap_or_default());
    }

    fn publish(&mut self) {
        self.publish_time();
        self.publish_memberships();
        if let Some((assignment, nodes)) = self.status.take_assigned() {
            self.peers.follow(&nodes, Instant::now());
            self.roster.set(nodes);
            self.track.assign(&mut self.node, assignment);
        }
        self.track.hold_archives(&mut self.node, self.status.are_archives_held());
        let report = self.report();
        self.follow_members(&report);
        let groups = report.groups.iter().map(|group| GroupId::new(group.group));
        let protocols =
            groups.clone().filter_map(|group| Some((group, self.node.protocol(group)?))).collect();
        let pinned = groups.filter_map(|group| Some((group, self.node.pinned_archive(group)?)));
        let unaddressed = self.roster.nodes.iter().filter(|(_, address)| address.is_empty());
        self.status.set_for_broker(LocalStatus {
            report: report.clone(),
            pinned: pinned.collect(),
            nodes: Vec::new(),
            assignment: self.node.assignment_version(),
            protocols,
            addresses: unaddressed
                .filter_map(|(node, _)| Some((*node, self.peers.address(*node)?)))
                .collect(),
            broker_resets: self.node.broker_resets(),
        });
        status_log::log_changes(&self.status.get(), &report);
        self.metrics.seen(&report);
        self.metrics.set_state_on_disk(self.node.bytes_in_runs());
        self.metrics.paced(Duration::from_nanos(self.node.flush_gap().as_nanos()));
        self.status.set(report, self.consensus_report());
    }
}

/// Reads the groups' protocols, which peers compare before the node has recovered.
fn profile_of(directory: &DataDirectory) -> Profile {
    match directory.identity().and_then(|identity| Ok((identity.groups, directory.protocols()?))) {
        Ok((groups, protocols)) => {
            let groups = groups.iter().map(|init| (init.group, protocols.of(init.group))).collect();
            Profile { groups, raft_address: None }
        }
        // The node reads the same manifest, and halts with its own error.
        Err(error) => {
            tracing::warn!(%error, "cannot read the consensus protocols of the groups");
            Profile::default()
        }
    }
}

fn listen(listener: StdListener, token: Token, poll: &Poll) -> Result<TcpListener, RuntimeError> {
    let io = |what| move |cause| RuntimeError::Io { what, cause };
    listener.set_nonblocking(true).map_err(io("listen"))?;
    let mut listener = TcpListener::from_std(listener);
    poll.registry().register(&mut listener, token, Interest::READABLE).map_err(io("listen"))?;
    Ok(listener)
}

/// Allocates a token. Tokens are never reused, because a client's token is also its route.
fn take_token(next: &mut usize) -> Token {
    let token = Token(*next);
    *next += 1;
    token
}

/// The token for disk completions, finished side-effect attempts and requests of the broker.
const DISK: Token = Token(0);
const PEER_LISTENER: Token = Token(1);
const REQUEST_LISTENER: Token = Token(2);
const FIRST_CONNECTION: usize = 16;

/// Maximum number of rounds for which a due timeout is deferred, so that continuous input cannot
/// prevent a flush.
const FEEDS_MAX: u32 = 8;
/// Events taken from the operating system at once.
const EVENTS_MAX: usize = 256;
/// The interval between leadership-transfer attempts during shutdown.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(20);
/// Maximum age of the published status.
const STATUS_EVERY: Duration = Duration::from_millis(100);
