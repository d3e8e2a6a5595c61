//! A simulated client session: one client in one group, with one request pending at a time.
//!
//! ```text
//!       wake: invoke, send            reply: return           repeat (sometimes)
//! idle --------------------> pending ---------------> idle --------------------> pending
//!                               | wake: resend to another node       the reply must be the same
//!                               | timeout: abandon, and register under a new client id
//! ```
//!
//! The session ignores duplicate replies and replies to earlier requests. Each registration under a
//! new id starts a new *life*.

use chronon_core::kernel::{Command, Outcome};
use chronon_core::node::{Answer, Reply, Request, Route};
use chronon_core::types::{Blob, ClientId, GroupId, GroupInit, NodeId, RequestNumber, SessionId};

use bytes::Bytes;

use crate::config::{Asks, ClientModel, Habits};
use crate::random::{Draw, Purpose, Randomness};
use crate::time::{MILLISECOND, WorldTime};
use crate::workload::Asking;

/// One session of a client.
#[derive(Clone, Debug)]
pub struct Session {
    /// The client and its group.
    pub asks: Asks,
    /// The group's index among the groups of the run.
    pub group: usize,
    /// The time at which to call [`Session::wake`], or `None` if nothing is due.
    pub wake_at: Option<WorldTime>,
    randomness: Randomness,
    habits: Habits,
    life: u32,
    id: ClientId,
    session: Option<SessionId>,
    number: u64,
    /// Number of requests so far, across all lives.
    asked: u64,
    hosts: Vec<NodeId>,
    target: usize,
    activity: Activity,
    plan: Plan,
    last: Option<Settled>,
}

/// The session's current activity.
#[derive(Clone, Debug)]
enum Activity {
    Nothing,
    Asking(Open),
}

#[derive(Clone, Debug)]
struct Open {
    operation: u64,
    command: Command,
    attempts: u32,
    since: WorldTime,
    /// The first reply, if this is a repetition of a completed request.
    first: Option<Answer>,
}

#[derive(Clone, Debug)]
struct Settled {
    operation: u64,
    command: Command,
    answer: Answer,
}

/// The session's remaining work.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Plan {
    /// Send one request after another.
    GoOn,
    /// Finish the pending request, then repeat the last one.
    WindDown,
    /// Register under a new client id and send one request.
    Probe,
    /// Send nothing more.
    Stop,
}

/// An event in a session's history, reported in order.
#[derive(Clone, Debug)]
pub enum Note {
    /// The client starts an operation.
    Invoke {
        /// The operation.
        operation: u64,
        /// The command.
        command: Command,
    },
    /// The client receives the reply.
    Return {
        /// The operation.
        operation: u64,
        /// The command.
        command: Command,
        /// The reply.
        answer: Answer,
    },
    /// The client receives a reply to a repeated request.
    Repeated {
        /// The operation.
        operation: u64,
        /// The command.
        command: Command,
        /// The first reply.
        first: Answer,
        /// The new reply.
        answer: Answer,
    },
    /// The client abandons the operation without knowing its outcome.
    Abandoned {
        /// The operation.
        operation: u64,
    },
}

/// A request to send and its target node, if any.
pub type Outgoing = Option<(NodeId, Request)>;

impl Session {
    /// Creates an unregistered session. It sends its first request within one think time.
    pub fn new(
        client: u32,
        (group, init): (usize, &GroupInit),
        hosts: Vec<NodeId>,
        model: &ClientModel,
        randomness: Randomness,
    ) -> Self {
        let mut session = Self {
            asks: Asks { client, group: init.group },
            group,
            wake_at: None,
            randomness,
            habits: Habits::default(),
            life: 0,
            id: ClientId::new(0),
            session: None,
            number: 0,
            asked: 0,
            hosts,
            target: 0,
            activity: Activity::Nothing,
            plan: Plan::GoOn,
            last: None,
        };
        session.take_new_id();
        let mut draw = session.draw(&[FIRST]);
        session.target = draw.below(session.hosts.len() as u64) as usize;
        session.wake_at = Some(WorldTime::ZERO.after(draw.below(model.think_ns.min(1000 * MILLISECOND) + 1)));
        session
    }

    /// Returns the new session with these habits.
    pub(crate) fn with_habits(mut self, habits: Habits) -> Self {
        (self.habits, self.life) = (habits, 0);
        self.take_new_id();
        self
    }

    /// Sometimes returns a command to send along with the pending one, which no session may
    /// execute: one of an unknown client, at the size limit or above it, or one far out of order.
    pub(crate) fn stray(&self, command_bytes_max: u32) -> Option<Command> {
        let Activity::Asking(Open { command, attempts, .. }) = &self.activity else { return None };
        if self.habits.stray_ppm == 0 || self.plan != Plan::GoOn || self.session.is_none() {
            return None;
        }
        let mut draw = self.draw(&[STRAY, u64::from(*attempts)]);
        draw.chance(self.habits.stray_ppm).then(|| match draw.below(3) {
            2 => Command { number: RequestNumber::new(self.number + STRAY_AHEAD), ..command.clone() },
            excess => Command {
                client: ClientId::new(u128::from(draw.word()) << 64 | u128::from(draw.word())),
                body: Blob::from(vec![0x3c; command_bytes_max as usize + excess as usize]),
                ..command.clone()
            },
        })
    }

    /// Takes all further draws from `randomness`.
    pub fn branch(&mut self, randomness: Randomness) {
        self.randomness = randomness;
    }

    /// Returns the current client id.
    pub fn id(&self) -> ClientId {
        self.id
    }

    /// Returns the process id used in histories, which changes with each client id.
    pub fn process(&self) -> u64 {
        u64::from(self.life) << 32 | self.key()
    }

    /// Returns the route of the current connection, which changes with each client id.
    pub fn route(&self) -> Route {
        Route(self.process())
    }

    /// Returns the client and group that `route` belongs to.
    pub fn asks_on(route: Route) -> Asks {
        let key = route.0 & u64::from(u32::MAX);
        Asks { client: (key >> 16) as u32, group: GroupId::new((key & u64::from(u16::MAX)) as u32) }
    }

    /// Returns a key that does not depend on which other sessions exist.
    fn key(&self) -> u64 {
        u64::from(self.asks.client) << 16 | u64::from(self.asks.group.get())
    }

    /// Makes the session finish its pending request, repeat its last one, and stop.
    pub fn wind_down(&mut self, now: WorldTime) {
        self.plan = Plan::WindDown;
        self.wake_at = Some(self.wake_at.map_or(now, |at| at.min(now.after(200 * MILLISECOND))));
    }

    /// Makes a stopped session register under a new client id and send one more request.
    pub fn probe(&mut self, now: WorldTime) {
        self.take_new_id();
        self.plan = Plan::Probe;
        self.wake_at = Some(now);
    }

    /// Returns true if the session has stopped.
    pub fn is_stopped(&self) -> bool {
        self.plan == Plan::Stop
    }

    /// Returns the session's progress: its life, its request number and, if a request is pending,
    /// whether it is a repetition.
    pub fn standing(&self) -> (u32, u64, Option<bool>) {
        let open = match &self.activity {
            Activity::Asking(open) => Some(open.first.is_some()),
            Activity::Nothing => None,
        };
        (self.life, self.number, open)
    }

    /// Returns the pending request's number and how often it was sent.
    pub fn waits_for(&self) -> Option<(RequestNumber, u32)> {
        match &self.activity {
            Activity::Asking(open) => Some((open.command.number, open.attempts)),
            Activity::Nothing => None,
        }
    }

    /// Sends, resends or abandons a request, as due. `body` builds the next command, and
    /// `operations` counts all operations of the run.
    pub fn wake(
        &mut self,
        now: WorldTime,
        model: &ClientModel,
        init: &GroupInit,
        operations: &mut u64,
        body: impl FnOnce(Asking, &mut Draw) -> Bytes,
        notes: &mut Vec<Note>,
    ) -> Outgoing {
        self.wake_at = None;
        match &self.activity {
            Activity::Asking(open) => {
                let patient = self.plan != Plan::GoOn;
                if !patient && now.since(open.since) >= model.give_up_ns {
                    self.abandon(now, notes);
                    return None;
                }
                self.target = (self.target + 1) % self.hosts.len();
                self.send(now, model, init)
            }
            Activity::Nothing => match self.plan {
                Plan::Stop => None,
                Plan::WindDown => {
                    let Some(last) = self.last.take() else {
                        self.plan = Plan::Stop;
                        return None;
                    };
                    self.repeat(last, now);
                    self.send(now, model, init)
                }
                Plan::GoOn | Plan::Probe => {
                    if let Some(last) = self.repeats_last(model) {
                        self.repeat(last, now);
                    } else if self.plan == Plan::GoOn && self.asked >= model.requests_max {
                        return None;
                    } else if self.restarts() {
                        // The caller reports notes under the current life, so the new one starts later.
                        self.abandon(now, notes);
                        return None;
                    } else {
                        self.invoke(now, operations, body, notes);
                    }
                    self.send(now, model, init)
                }
            },
        }
    }

    /// Handles a reply.
    pub fn hear(
        &mut self,
        now: WorldTime,
        model: &ClientModel,
        from: NodeId,
        reply: Reply,
        notes: &mut Vec<Note>,
    ) {
        let Activity::Asking(open) = &mut self.activity else { return };
        if reply.client != self.id || reply.number != open.command.number {
            return;
        }
        match reply.answer {
            Answer::Committed { .. } => self.settle(now, model, reply.answer, notes),
            Answer::NotPrimary { primary, .. } => {
                let hint = self.hosts.iter().position(|&voter| voter == primary && voter != from);
                // Follow a redirect at once, but back off on every fourth attempt in case two nodes
                // name each other.
                let soon = match hint {
                    Some(target) if open.attempts % 4 != 0 => {
                        // `wake` advances the target by one before it sends.
                        self.target = (target + self.hosts.len() - 1) % self.hosts.len();
                        MILLISECOND
                    }
                    _ => model.resend_ns / 4,
                };
                self.wake_at = Some(now.after(soon));
            }
            Answer::Busy
            | Answer::Full
            | Answer::NoTime
            | Answer::UnknownGroup
            | Answer::Halted(_)
            | Answer::Declined { .. }
            | Answer::NotYet { .. } => self.wake_at = Some(now.after(model.resend_ns / 4)),
            Answer::TooLong { .. } => self.abandon(now, notes),
        }
    }

    fn settle(&mut self, now: WorldTime, model: &ClientModel, answer: Answer, notes: &mut Vec<Note>) {
        let Activity::Asking(Open { operation, command, first, .. }) =
            std::mem::replace(&mut self.activity, Activity::Nothing)
        else {
            return;
        };
        let evicted = matches!(answer, Answer::Committed { outcome: Outcome::Evicted, .. });
        match first {
            Some(first) => notes.push(Note::Repeated { operation, command, first, answer }),
            // An earlier attempt may have been executed before the session was evicted.
            None if evicted => notes.push(Note::Abandoned { operation }),
            None => {
                if let Answer::Committed { outcome: Outcome::Registered { session }, .. } = &answer {
                    self.session = Some(*session);
                }
                self.last = Some(Settled { operation, command: command.clone(), answer: answer.clone() });
                notes.push(Note::Return { operation, command, answer });
            }
        }
        if evicted && self.plan != Plan::WindDown {
            self.take_new_id();
        }
        if self.plan == Plan::Probe && self.number > 0 {
            self.plan = Plan::Stop;
        }
        let mut draw = self.draw(&[THINK]);
        // Most requests follow quickly. Occasional long breaks bring the mean up to `think_ns`.
        let think =
            if draw.below(4) > 0 { draw.below(20 * MILLISECOND) } else { draw.below(8 * model.think_ns + 1) };
        let think = if self.plan == Plan::GoOn { think } else { MILLISECOND };
        self.wake_at = (self.plan != Plan::Stop).then(|| now.after(think));
    }

    /// Starts the next operation.
    fn invoke(
        &mut self,
        now: WorldTime,
        operations: &mut u64,
        body: impl FnOnce(Asking, &mut Draw) -> Bytes,
        notes: &mut Vec<Note>,
    ) {
        let command = match self.session {
            None => Command::register(self.id),
            Some(session) => {
                self.number += 1;
                let asking = Asking { client: self.asks.client, life: self.life, number: self.number };
                let body = Blob(body(asking, &mut self.draw(&[BODY])));
                Command { client: self.id, session, number: RequestNumber::new(self.number), body }
            }
        };
        self.asked += 1;
        *operations += 1;
        notes.push(Note::Invoke { operation: *operations, command: command.clone() });
        self.activity =
            Activity::Asking(Open { operation: *operations, command, attempts: 0, since: now, first: None });
    }

    fn repeat(&mut self, last: Settled, now: WorldTime) {
        let Settled { operation, command, answer } = last;
        self.activity =
            Activity::Asking(Open { operation, command, attempts: 0, since: now, first: Some(answer) });
    }

    /// Returns true if the client restarts before its next request.
    fn restarts(&self) -> bool {
        let may_restart = self.habits.restart_ppm > 0 && self.plan == Plan::GoOn && self.session.is_some();
        may_restart && self.draw(&[RESTART]).chance(self.habits.restart_ppm)
    }

    /// Returns the last request if the draw decides to repeat it.
    fn repeats_last(&mut self, model: &ClientModel) -> Option<Settled> {
        let repeats = self.plan == Plan::GoOn && self.draw(&[REPEAT]).chance(model.repeat_ppm);
        if repeats { self.last.take() } else { None }
    }

    fn send(&mut self, now: WorldTime, model: &ClientModel, init: &GroupInit) -> Outgoing {
        let Activity::Asking(open) = &mut self.activity else { return None };
        open.attempts = open.attempts.saturating_add(1);
        let doubled = open.attempts.min(4) - 1;
        let request = Request { group: init.group, command: open.command.clone() };
        let attempts = u64::from(open.attempts);
        let wait = model.resend_ns << doubled;
        let jitter = self.draw(&[RESEND, attempts]).below(wait / 2 + 1);
        self.wake_at = Some(now.after(wait + jitter));
        Some((self.hosts[self.target], request))
    }

    fn abandon(&mut self, now: WorldTime, notes: &mut Vec<Note>) {
        if let Activity::Asking(open) = std::mem::replace(&mut self.activity, Activity::Nothing)
            && open.first.is_none()
        {
            notes.push(Note::Abandoned { operation: open.operation });
        }
        self.take_new_id();
        self.wake_at = Some(now.after(10 * MILLISECOND));
    }

    fn take_new_id(&mut self) {
        self.life += 1;
        let mut draw = self.draw(&[NAME]);
        let (high, low) = if self.habits.pooled_ids {
            let client = u64::from(self.asks.client);
            (1 + client % 2, u64::from(self.life) << 32 | (client / 2))
        } else {
            (draw.word(), draw.word())
        };
        self.id = ClientId::new(u128::from(high) << 64 | u128::from(low));
        self.session = None;
        self.number = 0;
        self.last = None;
        self.activity = Activity::Nothing;
    }

    fn draw(&self, about: &[u64]) -> Draw {
        let mut key = [u64::from(self.life), self.number, 0, 0];
        key[2..2 + about.len()].copy_from_slice(about);
        self.randomness.draw(Purpose::Client, self.key(), &key)
    }
}

const FIRST: u64 = 1;
const NAME: u64 = 2;
const BODY: u64 = 3;
const REPEAT: u64 = 4;
const RESEND: u64 = 5;
const THINK: u64 = 6;
const STRAY: u64 = 7;
const RESTART: u64 = 8;
/// The lead of a stray request number. No session gets that far.
const STRAY_AHEAD: u64 = 1 << 40;

#[cfg(test)]
mod tests;
