//! Simulated users of the brokers. They act at ticks, and on the items and replies of their calls.
//!
//! The operator first creates the topics. After the fault phase the publishers stop, the consumers
//! go on, and the operator resumes and redrives whatever is paused or dead.

mod calls;
mod consumer;
mod operator;
mod publisher;

use chronon_broker::api::{CallId, Item, Refused, Response};
use chronon_broker::io::Input;

use super::history::History;
use crate::config::BrokerSetup;
use crate::env::clock::SimClock;
use crate::random::Draw;
use crate::time::{MILLISECOND, WorldTime};
use calls::{Caller, Calls, Turn};
use consumer::Consumer;
use operator::Operator;
use publisher::Publisher;

/// All users of a run.
#[derive(Clone)]
pub(crate) struct Users {
    pub history: History,
    calls: Calls,
    machines: usize,
    is_healed: bool,
    operator: Operator,
    publisher: Publisher,
    consumers: Vec<Consumer>,
}

/// An occasion for users to act.
pub(crate) enum Stimulus {
    Tick,
    Item {
        call: CallId,
        item: Item,
        bytes: usize,
    },
    Reply {
        call: CallId,
        result: Result<Response, Refused>,
        bytes: usize,
    },
    /// The broker has closed the call's connection.
    Disconnect(CallId),
    /// The process on this machine is gone.
    Down(usize),
}

/// Returns the true time in milliseconds since the Unix epoch.
pub(crate) fn wall_ms(now: WorldTime) -> i64 {
    (SimClock::new(0, 0, 0).now(now).wall.as_nanos() / MILLISECOND) as i64
}

impl Users {
    pub(crate) fn new(setup: &BrokerSetup, machines: usize) -> Self {
        Self {
            history: History::new(setup),
            calls: Calls::default(),
            machines,
            is_healed: false,
            operator: Operator::new(setup),
            publisher: Publisher::new(setup),
            consumers: Consumer::all(setup),
        }
    }

    pub(crate) fn heal(&mut self, now: WorldTime) {
        self.is_healed = true;
        self.history.healed(wall_ms(now));
    }

    /// Lets the users react. Returns their inputs for the brokers, each with its machine's index.
    pub(crate) fn react(
        &mut self,
        now: WorldTime,
        stimulus: Stimulus,
        draw: &mut Draw,
    ) -> Vec<(usize, Input)> {
        let Self { history, calls, machines, is_healed, operator, publisher, consumers } = self;
        let turn = Turn {
            now,
            wall_ms: wall_ms(now),
            is_healed: *is_healed,
            machines: *machines,
            draw,
            calls,
            history,
        };
        let mut scene = Scene { turn, operator, publisher, consumers };
        match stimulus {
            Stimulus::Tick => scene.tick(),
            Stimulus::Item { call, item, bytes } => scene.item(call, item, bytes),
            Stimulus::Reply { call, result, bytes } => scene.end(call, result, bytes),
            Stimulus::Disconnect(call) => scene.cancel(call),
            Stimulus::Down(machine) => {
                for call in scene.calls_where(|open| open.machine == machine) {
                    scene.end(call, Err(Refused::Unavailable("the connection was lost".to_owned())), 0);
                }
            }
        }
        std::mem::take(&mut self.calls.outbox)
    }

    /// Returns true if the user still waits for this call.
    pub(crate) fn awaits(&self, call: CallId) -> bool {
        self.calls.open.contains_key(&call)
    }
}

/// The users during one reaction.
struct Scene<'a> {
    turn: Turn<'a>,
    operator: &'a mut Operator,
    publisher: &'a mut Publisher,
    consumers: &'a mut [Consumer],
}

impl Scene<'_> {
    fn tick(&mut self) {
        let now = self.turn.now;
        self.calls_where(|open| open.until <= now).into_iter().for_each(|call| self.cancel(call));
        self.operator.tick(&mut self.turn);
        if self.operator.has_set_up() {
            self.publisher.tick(&mut self.turn);
            for (index, consumer) in self.consumers.iter_mut().enumerate() {
                consumer.tick(Caller::Consumer(index), &mut self.turn);
            }
        }
    }

    fn item(&mut self, call: CallId, item: Item, bytes: usize) {
        let Some(open) = self.turn.calls.open.get_mut(&call) else { return };
        let (caller, machine) = (open.caller, open.machine);
        if matches!(caller, Caller::Consumer(index) if !self.consumers[index].reads()) {
            open.unread += bytes;
        } else if bytes > 0 {
            self.turn.calls.outbox.push((machine, Input::Consumed { call, bytes }));
        }
        match (caller, item) {
            (Caller::Consumer(index), Item::Deliveries(all)) => {
                self.consumers[index].receive(all, &mut self.turn)
            }
            (Caller::Operator, Item::Record(record)) => self.operator.receive(*record),
            _ => {}
        }
    }

    fn cancel(&mut self, call: CallId) {
        let Some(open) = self.turn.calls.open.get(&call) else { return };
        self.turn.calls.outbox.push((open.machine, Input::Cancel { call }));
        self.end(call, Err(Refused::Unavailable("the call was cancelled".to_owned())), 0);
    }

    fn end(&mut self, call: CallId, result: Result<Response, Refused>, bytes: usize) {
        let Some(open) = self.turn.calls.open.remove(&call) else { return };
        let bytes = bytes + open.unread;
        if bytes > 0 {
            self.turn.calls.outbox.push((open.machine, Input::Consumed { call, bytes }));
        }
        self.turn.history.answered(&open.request, &result);
        match open.caller {
            Caller::Publisher => self.publisher.ended(open.request, result.is_ok()),
            Caller::Operator => self.operator.ended(&open.request, result, &mut self.turn),
            Caller::Consumer(index) => self.consumers[index].ended(result, &mut self.turn),
            Caller::Settler => {}
        }
    }

    fn calls_where(&self, matches: impl Fn(&calls::OpenCall) -> bool) -> Vec<CallId> {
        self.turn.calls.open.iter().filter(|(_, open)| matches(open)).map(|(call, _)| *call).collect()
    }
}
