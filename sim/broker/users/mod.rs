//! Simulated users of the brokers. They act at ticks, and on the items and replies of their calls.
//!
//! The operator first creates the topics. After the fault phase the publishers stop, the consumers
//! go on, and the operator resumes and redrives whatever is paused or dead.

mod calls;
mod consumer;
mod editor;
mod keeper;
mod officer;
mod operator;
mod publisher;
mod setup;
mod tenants;

use chronon_broker::api::{CallId, Item, Refused, Request, Response};
use chronon_broker::io::Input;
use chronon_core::types::NodeId;

use super::history::History;
use crate::config::BrokerSetup;
use crate::env::clock::SimClock;
use crate::random::Draw;
use crate::time::{MILLISECOND, WorldTime};
use calls::{Caller, Calls, Turn};
use consumer::Consumer;
use editor::Editor;
use keeper::Keeper;
use officer::Officer;
use operator::Operator;
use publisher::Publisher;
use tenants::Tenants;

/// All users of a run.
#[derive(Clone)]
pub(crate) struct Users {
    pub history: History,
    calls: Calls,
    machines: usize,
    is_healed: bool,
    operator: Operator,
    publisher: Publisher,
    editor: Editor,
    keeper: Keeper,
    consumers: Vec<Consumer>,
    officer: Officer,
    tenants: Tenants,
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
    pub(crate) fn new(setup: &BrokerSetup, nodes: &[NodeId]) -> Self {
        let machines = nodes.len();
        Self {
            history: History::new(setup, machines),
            calls: Calls::default(),
            machines,
            is_healed: false,
            operator: Operator::new(setup, nodes),
            publisher: Publisher::new(setup),
            editor: Editor::new(setup),
            keeper: Keeper::new(setup),
            consumers: Consumer::all(setup),
            officer: Officer::new(setup),
            tenants: Tenants::new(setup),
        }
    }

    pub(crate) fn heal(&mut self, now: WorldTime) {
        self.is_healed = true;
        self.history.healed(now, wall_ms(now));
    }

    /// Lets the users react. Returns their inputs for the brokers, each with its machine's index.
    pub(crate) fn react(
        &mut self,
        now: WorldTime,
        stimulus: Stimulus,
        draw: &mut Draw,
    ) -> Vec<(usize, Input)> {
        let Self {
            history,
            calls,
            machines,
            is_healed,
            operator,
            publisher,
            editor,
            keeper,
            consumers,
            officer,
            tenants,
        } = self;
        let turn = Turn {
            now,
            wall_ms: wall_ms(now),
            is_healed: *is_healed,
            machines: *machines,
            draw,
            calls,
            history,
        };
        let mut scene = Scene { turn, operator, publisher, editor, keeper, consumers, officer, tenants };
        match stimulus {
            Stimulus::Tick => scene.tick(),
            Stimulus::Item { call, item, bytes } => scene.item(call, item, bytes),
            Stimulus::Reply { call, result, bytes } => scene.end(call, result, bytes),
            Stimulus::Disconnect(call) => scene.cancel(call),
            Stimulus::Down(machine) => {
                scene.turn.calls.avoided.retain(|other| *other != machine);
                for call in scene.calls_where(|open| open.machine == machine) {
                    scene.end(call, Err(Refused::Unavailable("the connection was lost".to_owned())), 0);
                }
            }
        }
        std::mem::take(&mut self.calls.outbox)
    }

    /// Takes a machine out of the users' rotation or puts it back, as a health check does.
    pub(crate) fn avoid(&mut self, machine: usize, is_avoided: bool) {
        self.calls.avoided.retain(|other| *other != machine);
        self.calls.avoided.extend(is_avoided.then_some(machine));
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
    editor: &'a mut Editor,
    keeper: &'a mut Keeper,
    consumers: &'a mut [Consumer],
    officer: &'a mut Officer,
    tenants: &'a mut Tenants,
}

impl Scene<'_> {
    fn tick(&mut self) {
        let now = self.turn.now;
        self.calls_where(|open| open.until <= now).into_iter().for_each(|call| self.cancel(call));
        self.read_vault();
        self.operator.tick(&mut self.turn);
        if self.operator.has_set_up() {
            self.publisher.tick(&mut self.turn);
            self.editor.tick(&mut self.turn);
            self.keeper.tick(&mut self.turn);
            self.officer.tick(&mut self.turn);
            self.tenants.tick(self.officer.tokens, &mut self.turn);
            for (index, consumer) in self.consumers.iter_mut().enumerate() {
                consumer.tick(Caller::Consumer(index), &mut self.turn);
            }
        }
    }

    /// The reader of backups reads only at ticks, so a broker has to wait for it.
    fn read_vault(&mut self) {
        let Calls { open, outbox, .. } = &mut *self.turn.calls;
        for (call, open) in
            open.iter_mut().filter(|(_, of)| of.caller == Caller::VaultReader && of.unread > 0)
        {
            outbox.push((
                open.machine,
                Input::Consumed { call: *call, bytes: std::mem::take(&mut open.unread) },
            ));
        }
    }

    fn item(&mut self, call: CallId, item: Item, bytes: usize) {
        let Some(open) = self.turn.calls.open.get_mut(&call) else { return };
        let (caller, machine) = (open.caller, open.machine);
        if caller == Caller::VaultReader
            || matches!(caller, Caller::Consumer(index) if !self.consumers[index].reads())
        {
            open.unread += bytes;
        } else if bytes > 0 {
            self.turn.calls.outbox.push((machine, Input::Consumed { call, bytes }));
        }
        match (caller, &open.request, item) {
            (Caller::Consumer(index), _, Item::Deliveries(all)) => {
                self.consumers[index].receive(all, &mut self.turn)
            }
            (Caller::Tenant, request, Item::Deliveries(all)) => {
                let history = &mut *self.turn.history;
                history.access.streamed(self.turn.wall_ms, (call, request), &mut history.findings);
                all.iter()
                    .for_each(|of| history.access.delivered_from(of.partition.id, &of.partition.topic.name));
                self.tenants.receive(&all, self.officer.tokens, &mut self.turn);
            }
            (_, Request::WatchEvent(watch), Item::Fate(Some(fate))) => {
                self.turn.history.watched(call, &watch.event, &fate);
            }
            (Caller::VaultReader, _, item) => open.items.push(item),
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
        let (turn, request) = (&mut self.turn, open.request);
        if matches!(open.caller, Caller::Officer | Caller::Tenant) {
            turn.history.access.answered(turn.wall_ms, (call, &request), &result, &mut turn.history.findings);
        } else {
            turn.history.answered(turn.now, (call, &request), &open.items, &result);
        }
        match open.caller {
            Caller::Publisher => {
                self.editor.published(&request, &result, turn);
                self.publisher.ended(request, result.is_ok());
            }
            Caller::Editor => self.editor.ended(request, &result, turn),
            Caller::Operator => {
                if matches!((&request, &result), (Request::PauseTopic(_), Ok(_))) {
                    self.publisher.hurry();
                }
                self.operator.ended(&request, result, turn);
            }
            Caller::VaultWriter => self.keeper.wrote(&request, result, turn),
            Caller::VaultReader => self.keeper.read(&request, open.items, result, turn),
            Caller::Consumer(index) => self.consumers[index].ended(result, turn),
            Caller::Officer => self.officer.ended(&result, turn),
            Caller::Tenant | Caller::Nobody => {}
        }
    }

    fn calls_where(&self, matches: impl Fn(&calls::OpenCall) -> bool) -> Vec<CallId> {
        self.turn.calls.open.iter().filter(|(_, open)| matches(open)).map(|(call, _)| *call).collect()
    }
}
