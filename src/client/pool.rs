//! A pool of client sessions that keeps many commands to one group in flight on one connection.
//!
//! Each session has at most one request in flight. If the node is not the primary, stops answering
//! or disconnects, the pool moves to another node. It then resends all unanswered requests under
//! the same numbers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use chronon_core::codec;
use chronon_core::codec::frame::Frame;
use chronon_core::kernel::Outcome;
use chronon_core::node::{Answer, Reply, Request};
use chronon_core::session::{Session, Step};
use chronon_core::types::{Blob, ClientId, GroupId, NodeId, Op};

use super::connector::Connector;
use super::link::{Link, LinkError, Refusals};
use super::{ClientConfig, ClientError, PAUSE, check_length, describe_halt};
use chronon_wire::protocol::{CLOCKS_DISAGREE, GREETING, Greeting, REPLIES};

/// A finished request.
#[derive(Debug)]
pub struct Completion {
    /// The index of its session.
    pub session: usize,
    /// The time at which it was submitted.
    pub asked_at: Instant,
    /// The command's op and the application's encoded reply, or the error.
    pub result: Result<(Op, Blob), ClientError>,
}

/// Many sessions of one group over one connection.
#[derive(Debug)]
pub struct SessionPool {
    config: ClientConfig,
    connector: Connector,
    refusals: Refusals,
    group: GroupId,
    slots: Vec<Slot>,
    link: Option<Link>,
    /// The index of the current address.
    address: usize,
    /// The address index of each known node.
    nodes: BTreeMap<NodeId, usize>,
    /// The earliest time for the next connection attempt.
    hold_until: Instant,
    /// The number of failovers since the last committed reply.
    failovers: usize,
    /// The time since which the node has answered only `Busy`.
    busy_since: Option<Instant>,
    /// The time of the first redirect since the last commit or failed node.
    redirected_since: Option<Instant>,
    /// The address that was last tried without a redirect. Redirects do not move it, so that they
    /// cannot keep the pool from trying every node.
    turn: usize,
    /// The last failure, for the error of a request that times out.
    last: String,
}

/// A session and its command.
#[derive(Debug)]
struct Slot {
    session: Session,
    work: Option<Work>,
}

#[derive(Debug)]
struct Work {
    body: Blob,
    asked_at: Instant,
    state: WorkState,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum WorkState {
    /// To be sent at this time or later.
    Due(Instant),
    /// Sent at this time.
    Sent(Instant),
}

impl SessionPool {
    /// Creates a pool of `sessions` sessions for `group`. It connects when it is first polled.
    ///
    /// # Errors
    /// [`ClientError::NoAddress`], [`ClientError::Entropy`].
    pub fn new(config: ClientConfig, group: GroupId, sessions: usize) -> Result<Self, ClientError> {
        if config.addresses.is_empty() {
            return Err(ClientError::NoAddress);
        }
        let base = random_client()?;
        let clients = (0..sessions).map(|index| ClientId::new(base.get() | index as u128));
        Ok(Self {
            config,
            connector: Connector::default(),
            refusals: Refusals::default(),
            group,
            slots: clients.map(|client| Slot { session: Session::new(client), work: None }).collect(),
            link: None,
            address: 0,
            nodes: BTreeMap::new(),
            hold_until: Instant::now(),
            failovers: 0,
            busy_since: None,
            redirected_since: None,
            turn: 0,
            last: "no node has answered".to_owned(),
        })
    }

    /// Makes the pool connect with `connector`.
    #[must_use]
    pub fn over(self, connector: Connector) -> Self {
        Self { connector, link: None, ..self }
    }

    /// Queues a command on a session. [`SessionPool::poll`] sends it.
    ///
    /// # Errors
    /// [`ClientError::NoSession`] if there is no such session or it has a request in flight;
    /// [`ClientError::TooLong`].
    pub fn submit(&mut self, session: usize, body: Blob) -> Result<(), ClientError> {
        check_length(&body)?;
        match self.slots.get_mut(session) {
            Some(idle) if idle.work.is_none() => {
                let now = Instant::now();
                idle.work = Some(Work { body, asked_at: now, state: WorkState::Due(now) });
                Ok(())
            }
            _ => Err(ClientError::NoSession { session }),
        }
    }

    /// Sends, receives and retries until a request finishes or `wait` has passed. Appends the
    /// finished requests to `completions`.
    pub fn poll(&mut self, wait: Duration, completions: &mut Vec<Completion>) {
        let before = completions.len();
        let start = Instant::now();
        loop {
            self.expire(completions);
            let busy = self.slots.iter().any(|slot| slot.work.is_some());
            if completions.len() > before || !busy {
                return;
            }
            self.exchange(completions);
            if completions.len() > before || start.elapsed() >= wait {
                return;
            }
        }
    }

    /// Fails the requests that have timed out.
    fn expire(&mut self, completions: &mut Vec<Completion>) {
        let after = self.config.request_timeout;
        for (index, slot) in self.slots.iter_mut().enumerate() {
            if slot.work.as_ref().is_some_and(|work| work.asked_at.elapsed() >= after) {
                let result = Err(ClientError::TimedOut { after, last: self.last.clone() });
                completions.extend(slot.end(index, result));
            }
        }
    }

    /// Sends the requests that are due, and handles the replies that have arrived.
    fn exchange(&mut self, completions: &mut Vec<Completion>) {
        if self.link.is_none() {
            self.connect(completions);
        }
        let Some(link) = &mut self.link else { return };
        let now = Instant::now();
        let mut silent = false;
        for Slot { session, work } in &mut self.slots {
            let Some(work) = work else { continue };
            match work.state {
                WorkState::Sent(at) => silent |= now - at > self.config.attempt_timeout,
                WorkState::Due(at) if at <= now => {
                    work.state = WorkState::Sent(now);
                    link.queue(&Request { group: self.group, command: session.attempt(&work.body) });
                }
                WorkState::Due(_) => {}
            }
        }
        if silent {
            self.fail_over(None, "the node did not answer");
            return;
        }
        let frames = match link.flush().and_then(|()| link.receive()) {
            Ok(frames) => frames,
            Err(error) => {
                self.give_up_if_refused(&error, completions);
                self.fail_over(None, &error.to_string());
                return;
            }
        };
        for frame in frames {
            if let Err(what) = self.take(&frame, completions) {
                self.fail_over(None, &what);
                return;
            }
            // The remaining frames are from a node that the pool has left.
            if self.link.is_none() {
                return;
            }
        }
    }

    /// Connects to the current node, or fails over to the next one.
    fn connect(&mut self, completions: &mut Vec<Completion>) {
        std::thread::sleep(self.hold_until.saturating_duration_since(Instant::now()));
        let address = self.config.addresses[self.address % self.config.addresses.len()];
        match Link::connect(&self.connector, address, self.config.attempt_timeout) {
            Ok(link) => self.link = Some(link),
            Err(error) => {
                self.give_up_if_refused(&error, completions);
                self.fail_over(None, &format!("{address}: {error}"));
            }
        }
    }

    /// Fails all requests once every node has refused the client.
    fn give_up_if_refused(&mut self, error: &LinkError, completions: &mut Vec<Completion>) {
        let address = self.config.addresses[self.address];
        if !self.refusals.is_final(address, error, &self.config.addresses) {
            return;
        }
        self.refusals = Refusals::default();
        for (index, slot) in self.slots.iter_mut().enumerate() {
            completions.extend(slot.end(index, Err(error.at(address))));
        }
    }

    /// Asks the current node for the address of `node`, unless it is known.
    fn find(&mut self, node: NodeId) {
        if self.nodes.contains_key(&node) {
            return;
        }
        let asked = self.config.addresses[self.address];
        if let Some(found) = self.connector.resolve_node(asked, self.config.attempt_timeout, node) {
            let index = self.config.index_of(found);
            self.nodes.insert(node, index);
        }
    }

    /// Fails over to a node that holds the group. Returns false if there is none.
    fn move_to_holder(&mut self) -> bool {
        let asked = self.config.addresses[self.address];
        let Ok(found) = self.connector.find_holder(asked, self.config.attempt_timeout, self.group) else {
            return false;
        };
        self.fail_over(None, "the node does not hold the group");
        self.address = found.map_or(self.address, |found| self.config.index_of(found));
        true
    }

    /// Fails over to the given node or the next one, and marks all unanswered requests for
    /// resending.
    fn fail_over(&mut self, to: Option<NodeId>, why: &str) {
        why.clone_into(&mut self.last);
        self.link = None;
        self.busy_since = None;
        let now = Instant::now();
        let is_first_redirect = to.is_some() && self.redirected_since.is_none();
        // A node that is cut off from its peers keeps naming its last leader, which may be itself.
        let is_stale = now - *self.redirected_since.get_or_insert(now) > self.config.attempt_timeout;
        let named = to.filter(|_| !is_stale).and_then(|node| self.nodes.get(&node).copied());
        self.address = named.unwrap_or_else(|| self.next_in_turn());
        // Try each address without delay. After a full round, pause to let the cluster recover.
        // Two nodes may name each other, so only the first redirect in a row skips that pause.
        self.failovers += 1;
        let pauses = self.failovers > self.config.addresses.len() && !(is_first_redirect && named.is_some());
        self.hold_until = if pauses { now + PAUSE } else { now };
        for work in self.slots.iter_mut().filter_map(|slot| slot.work.as_mut()) {
            work.state = WorkState::Due(now);
        }
    }

    /// Returns the next address in turn, other than the current one if there are several.
    fn next_in_turn(&mut self) -> usize {
        let count = self.config.addresses.len();
        let step = if (self.turn + 1) % count == self.address { 2 } else { 1 };
        (self.turn, self.redirected_since) = ((self.turn + step) % count, None);
        self.turn
    }

    fn take(&mut self, frame: &Frame, completions: &mut Vec<Completion>) -> Result<(), String> {
        match frame.kind {
            GREETING => {
                let greeting: Greeting = codec::decode(&frame.body).map_err(|error| error.to_string())?;
                self.nodes.insert(greeting.node, self.address);
                self.refusals = Refusals::default();
                Ok(())
            }
            REPLIES => {
                let replies: Vec<Reply> = codec::decode(&frame.body).map_err(|error| error.to_string())?;
                if replies.iter().any(|reply| reply.answer == Answer::UnknownGroup) && self.move_to_holder() {
                    return Ok(());
                }
                let mut redirect = None;
                for reply in replies {
                    redirect = self.answer(reply, completions).or(redirect);
                }
                let patience = self.config.attempt_timeout;
                if self.busy_since.take_if(|since| since.elapsed() > patience).is_some() {
                    // The node may be partitioned from its peers, or muted.
                    self.fail_over(None, "the node stayed busy");
                } else if let Some(primary) = redirect {
                    self.find(primary);
                    self.fail_over(Some(primary), &format!("redirected to node {primary} as the primary"));
                }
                Ok(())
            }
            kind => Err(format!("the node sent a frame of kind {kind}")),
        }
    }

    /// Handles a reply. Returns the primary if the reply is a redirect.
    fn answer(&mut self, reply: Reply, completions: &mut Vec<Completion>) -> Option<NodeId> {
        // Client ids count up from a base whose low bits are zero.
        let index = (reply.client.get() & u128::from(u32::MAX)) as usize;
        let slot = self.slots.get_mut(index)?;
        let work = slot.work.as_mut()?;
        if slot.session.client() != reply.client || slot.session.number() != reply.number {
            return None;
        }
        if matches!(reply.answer, Answer::Committed { .. }) {
            self.failovers = 0;
            self.redirected_since = None;
            self.busy_since = None;
        }
        let mut retry = |reason: &str| {
            reason.clone_into(&mut self.last);
            work.state = WorkState::Due(Instant::now() + PAUSE);
            None
        };
        let invalid = |what: &str| Err(ClientError::Protocol { what: what.to_owned() });
        let result = match slot.session.on_answer(reply.answer) {
            Step::Registered => {
                work.state = WorkState::Due(Instant::now());
                return None;
            }
            Step::Executed(op, result) => result.map(|body| (op, body)).map_err(ClientError::Refused),
            Step::Skipped(op) => Err(ClientError::Skipped { op: op.get() }),
            Step::Evicted => Err(ClientError::Evicted),
            Step::Invalid(Outcome::OutOfOrder { expected }) => {
                invalid(&format!("request {} is out of order: {expected} is next", reply.number))
            }
            Step::Invalid(_) => invalid("a request got the outcome of another kind of request"),
            Step::Redirected(primary) => return Some(primary),
            Step::Unserved(Answer::Busy) => {
                self.busy_since.get_or_insert_with(Instant::now);
                return retry("the node was busy");
            }
            Step::Unserved(Answer::Full) => return retry("no space is left on the nodes' disks"),
            Step::Unserved(Answer::NoTime) => return retry(CLOCKS_DISAGREE),
            // An operator may resume the group, so keep retrying. A timeout reports the halt.
            Step::Unserved(Answer::Halted(halt)) => {
                return retry(&format!("group {} {}", self.group, describe_halt(&halt)));
            }
            Step::Unserved(Answer::UnknownGroup) => {
                Err(ClientError::UnknownGroup { group: self.group.get() })
            }
            Step::Unserved(Answer::TooLong { max }) => {
                Err(ClientError::TooLong { bytes: work.body.as_slice().len(), max })
            }
            Step::Unserved(_) => invalid("a command got the reply of an admin request"),
        };
        completions.extend(slot.end(index, result));
        None
    }
}

impl Slot {
    /// Ends the command, if any. Replaces the session if the command may still use its number.
    fn end(&mut self, index: usize, result: Result<(Op, Blob), ClientError>) -> Option<Completion> {
        let work = self.work.take()?;
        let keeps_session = match result {
            Ok(_) | Err(ClientError::Refused(_) | ClientError::Skipped { .. }) => true,
            // Each new session may evict another client's.
            Err(ClientError::TooLong { .. }) => !self.session.may_have_run(),
            Err(_) => false,
        };
        if !keeps_session {
            let generation = 1_u128 << 32;
            self.session = Session::new(ClientId::new(self.session.client().get() + generation));
        }
        Some(Completion { session: index, asked_at: work.asked_at, result })
    }
}

/// Returns a random client id whose low 64 bits are zero. A pool numbers its sessions in them.
fn random_client() -> Result<ClientId, ClientError> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes[8..]).map_err(ClientError::Entropy)?;
    Ok(ClientId::new(u128::from_le_bytes(bytes)))
}
