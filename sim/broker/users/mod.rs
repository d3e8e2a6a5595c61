//! Simulated users of the brokers. They act at ticks, and on the items and replies of their calls.
//!
//! The generator draws its calls at random, and the others follow scripts. None judges a reply: this file shows each
//! call to the model, or to the user's own part of the history.
//!
//! The operator first creates the topics. After the fault phase the publishers stop, the consumers
//! go on, and the operator resumes and redrives whatever is paused or dead.

mod backup_user;
mod calls;
mod campaign;
mod cast;
mod consumer;
mod customer;
mod dedicated;
mod editor;
mod generated;
mod kafka;
mod keeper;
mod load;
mod node_operator;
mod officer;
mod operator;
mod placer;
mod publisher;
mod setup;
mod splitter;
mod tenants;

use chronon_broker::api::{CallId, Item, Refused, Request, Response};
use chronon_broker::io::{Input, Post, PostOutcome};
use chronon_broker::report::Report;
use chronon_core::types::{GroupInit, NodeId};

use super::fields::claimed_by;
use super::history::{Findings, History, Placement};
use super::model::Model;
use super::names::RECEIVER;
pub(crate) use super::names::wall_ms;
use super::posting::EndpointLimits;
use super::tuning;
use crate::config::BrokerSetup;
use crate::random::Draw;
use crate::time::WorldTime;
use calls::{Caller, Calls, Turn};
use cast::Cast;

/// All users of a run, and their oracles.
#[derive(Clone)]
pub(crate) struct Users {
    pub history: History,
    pub model: Model,
    /// True until an upgrade has ended. No node joins meanwhile, because its build might lack the newest schema.
    pub is_upgrading: bool,
    cast: Cast,
    calls: Calls,
    machines: usize,
    is_healed: bool,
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
        result: Box<Result<Response, Refused>>,
        bytes: usize,
    },
    /// The broker has closed the call's connection.
    Disconnect(CallId),
    /// The process on this machine is gone.
    Down(usize),
}

impl Users {
    /// `groups` are those of the brokers.
    pub(crate) fn new(
        setup: &BrokerSetup,
        catalog: &GroupInit,
        groups: &[GroupInit],
        nodes: &[NodeId],
    ) -> Self {
        let machines = nodes.len();
        Self {
            history: History::new(setup, catalog, machines),
            model: Model::new(setup, groups, machines),
            is_upgrading: false,
            cast: Cast::new(setup, catalog, nodes),
            calls: Calls::default(),
            machines,
            is_healed: false,
        }
    }

    /// Checks that the users of a run with placement have finished.
    pub(crate) fn owed_by_placers(&self, findings: &mut Findings) {
        self.cast.owed_by_placers(findings);
    }

    /// Checks every other obligation. The run does not wait for the events that are due after `due_ms_max`.
    pub(crate) fn owed(
        &self,
        now: WorldTime,
        placement: &Placement,
        due_ms_max: i64,
        findings: &mut Findings,
    ) {
        self.cast.owed(&self.calls, placement.is_whole, findings);
        self.model.owed(due_ms_max, findings);
        self.history.owed(now, placement, findings);
    }

    pub(crate) fn posted(&mut self, now: WorldTime, machine: usize, post: &Post, outcome: &PostOutcome) {
        let history = &mut self.history;
        history.rates.posted(now, post, &mut history.findings);
        self.model.posted(machine, post, outcome, &mut history.findings);
        history.trails.posted(now, post, self.model.is_from_restored_topic(post), outcome);
    }

    /// Takes an entry of a broker's log output.
    pub(crate) fn reported(&mut self, now: WorldTime, report: &Report) {
        self.history.reported(now, report);
        self.model.reported(report, &mut self.history.findings);
    }

    /// Returns the limits of a post's endpoint, if it has a fixed URL and they have never changed.
    pub(crate) fn endpoint_limits(&self, setup: &BrokerSetup, post: &Post) -> Option<EndpointLimits> {
        if post.target == RECEIVER {
            let (concurrency, rate) = tuning::hook(setup);
            return Some(EndpointLimits { concurrency, rate });
        }
        let endpoint = self.model.unchanged_endpoint(post)?;
        Some(EndpointLimits { concurrency: endpoint.concurrency, rate: endpoint.rate })
    }

    /// Ends the fault phase, in which the nodes `wiped` have lost their disks.
    pub(crate) fn heal(&mut self, now: WorldTime, wiped: &[NodeId]) {
        self.cast.operator.note_wiped(wiped);
        self.is_healed = true;
        self.history.healed(now);
        self.model.healed(wall_ms(now));
    }

    /// Lets the users react. Returns their inputs for the brokers, each with its machine's index.
    pub(crate) fn react(
        &mut self,
        now: WorldTime,
        stimulus: Stimulus,
        draw: &mut Draw,
    ) -> Vec<(usize, Input)> {
        let cast = &mut self.cast;
        let turn = &mut Turn {
            now,
            wall_ms: wall_ms(now),
            is_healed: self.is_healed,
            machines: self.machines,
            draw,
            calls: &mut self.calls,
            history: &mut self.history,
            model: &mut self.model,
        };
        match stimulus {
            Stimulus::Tick => {
                for call in turn.calls.select(|open| open.until <= now) {
                    cancel(cast, call, turn);
                }
                turn.model.survey(now, &mut turn.history.findings);
                cast.tick(self.is_upgrading, turn);
            }
            Stimulus::Item { call, item, bytes } => take_item(cast, call, item, bytes, turn),
            Stimulus::Reply { call, result, bytes } => end(cast, call, *result, bytes, turn),
            Stimulus::Disconnect(call) => cancel(cast, call, turn),
            Stimulus::Down(machine) => {
                turn.calls.avoided.retain(|other| *other != machine);
                for call in turn.calls.select(|open| open.machine == machine) {
                    end(cast, call, Err(Refused::Unavailable("the connection was lost".to_owned())), 0, turn);
                }
            }
        }
        std::mem::take(&mut self.calls.outbox)
    }

    pub(crate) fn has_set_up(&self) -> bool {
        self.cast.operator.has_set_up()
    }

    /// Takes a machine out of the users' rotation or puts it back, as a health check does.
    pub(crate) fn avoid(&mut self, machine: usize, is_avoided: bool) {
        self.calls.avoided.retain(|other| *other != machine);
        self.calls.avoided.extend(is_avoided.then_some(machine));
    }

    /// Follows the readiness probe of a node without placement, which fails while the node is outside any group.
    /// During the faults, users call such a node all the same.
    pub(crate) fn follow_probe(&mut self, machine: usize, lacks_a_group: bool) {
        self.calls.unready.retain(|other| *other != machine);
        self.calls.unready.extend((self.is_healed && lacks_a_group).then_some(machine));
    }

    /// Returns the request of a call that its user still waits for.
    pub(crate) fn request_of(&self, call: CallId) -> Option<&Request> {
        self.calls.open.get(&call).map(|open| &open.request)
    }

    pub(crate) fn last_call(&self) -> CallId {
        self.calls.last()
    }

    /// Ends the users' work for good. Returns the inputs that cancel their calls.
    pub(crate) fn dismiss(&mut self) -> Vec<(usize, Input)> {
        let mut inputs = Vec::new();
        for (call, open) in std::mem::take(&mut self.calls.open) {
            inputs.push((open.machine, Input::Cancel { call }));
            if open.unread > 0 {
                inputs.push((open.machine, Input::Consumed { call, bytes: open.unread }));
            }
        }
        inputs
    }
}

fn take_item(cast: &mut Cast, call: CallId, item: Item, bytes: usize, turn: &mut Turn<'_>) {
    let Some(caller) = turn.calls.open.get(&call).map(|open| open.caller) else { return };
    let is_read = cast.reads(caller, call, turn);
    let open = turn.calls.open.get_mut(&call).expect("the call is open");
    if matches!(open.request, Request::Subscribe(_) | Request::WatchEvent(_) | Request::Replay(_)) {
        let is_first = !std::mem::replace(&mut open.has_items, true);
        turn.history.findings.check("RepliesFollow", is_first == matches!(item, Item::Opened), || {
            format!("expected a {} to report once and first that it is open", open.request.name())
        });
    }
    if !is_read {
        open.unread += bytes;
    } else if bytes > 0 {
        turn.calls.outbox.push((open.machine, Input::Consumed { call, bytes }));
    }
    match &item {
        Item::Record(_) => open.items.push(item.clone()),
        Item::Deliveries(deliveries) => {
            turn.history.anyone_received(deliveries);
            turn.history.trails.delivered(turn.now, deliveries);
        }
        _ => {}
    }
    if caller.is_modelled() {
        turn.model.streamed(turn.now, call, &item, &mut turn.history.findings);
    }
    cast.receive(caller, call, item, turn);
}

fn cancel(cast: &mut Cast, call: CallId, turn: &mut Turn<'_>) {
    let Some(open) = turn.calls.open.get(&call) else { return };
    turn.calls.outbox.push((open.machine, Input::Cancel { call }));
    turn.model.abandoned(call);
    end(cast, call, Err(Refused::Unavailable("the call was cancelled".to_owned())), 0, turn);
}

fn end(cast: &mut Cast, call: CallId, result: Result<Response, Refused>, bytes: usize, turn: &mut Turn<'_>) {
    let Some(open) = turn.calls.open.remove(&call) else { return };
    let bytes = bytes + open.unread;
    if bytes > 0 {
        turn.calls.outbox.push((open.machine, Input::Consumed { call, bytes }));
    }
    let request = &open.request;
    let history = &mut *turn.history;
    history.cuts.answered((call, request), &open.items, &result, &mut history.findings);
    let claimed = claimed_by(&result);
    history.anyone_received(claimed);
    for delivered in claimed {
        history.handovers.claimed(turn.now, delivered, &mut history.findings);
    }
    match open.caller {
        Caller::Kafka => history.kafka_answered((call, request), &result),
        Caller::NodeOperator => history.nodes.answered(&result, &mut history.findings, &mut history.marks),
        Caller::EdgePublisher => {
            history.limits.answered(request, &result, &mut history.findings, &mut history.marks);
        }
        Caller::Operator => history.cluster.answered(request, &result),
        _ => {}
    }
    if open.caller.is_modelled() {
        turn.model.answered(turn.now, call, &result, &mut history.findings);
        history.trails.answered(turn.now, request, &result);
    }
    cast.ended(call, open, result, turn);
}
