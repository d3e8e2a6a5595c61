//! The operator, who makes one call at a time: first to create the topics, then to disturb them at
//! random, and after the fault phase to put everything back to work and to remove a node.

use std::collections::VecDeque;
use std::time::Duration;

use chronon_broker::api::{
    AlterTopic, ChangeNodes, DeleteTopic, DescribeTopics, NodeChange, PauseGroup, PauseTopic,
    RedriveMatching, Refused, Request, Resolution, ResolveDead, Response, SetEndpoint, TopicState,
};
use chronon_core::types::NodeId;

use super::super::names::{self, HOOK, ORDERS, QUIET, SCRATCH};
use super::super::tuning;
use super::calls::{Caller, Turn};
use super::setup::{self, create};
use crate::config::BrokerSetup;
use crate::time::{MILLISECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Operator {
    /// Calls that are repeated until they succeed. The first may be open.
    duties: VecDeque<Request>,
    /// The wiped nodes, whose removal comes before all else.
    wiped: Vec<NodeId>,
    /// The duties that begin when the faults have ended.
    last_duties: Vec<Request>,
    /// Calls that are tried once, so that the brokers must finish an interrupted one.
    repairs: VecDeque<Request>,
    has_set_up: bool,
    /// True if it removes wiped nodes. The other runs must do without that.
    removes_wiped: bool,
    every_ns: u64,
    /// The partitions of [`SCRATCH`].
    partitions: u32,
    interest: Interest,
    /// The time of the next call, or `None` while one is open.
    calls_at: Option<WorldTime>,
}

/// The kind of the operator's random actions.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Interest {
    Everything,
    /// Changes of settings, until one is interrupted.
    Settings,
    /// Creations and deletions, until a deletion is interrupted.
    Deletions,
}

impl Operator {
    pub(super) fn new(setup: &BrokerSetup, nodes: &[NodeId]) -> Self {
        let mut draw = tuning::draw(setup, 4);
        let mut last_duties = Vec::new();
        let interest = *draw.pick(&[Interest::Everything, Interest::Settings, Interest::Deletions]);
        // An interrupted deletion must free the name.
        if setup.operator_every_ns > 0 && interest != Interest::Settings && draw.coin() {
            last_duties.push(create(SCRATCH, setup.spread_partitions(), 0));
        }
        if setup.removes_one_of(nodes.len()) {
            last_duties.push(removal(*draw.pick(nodes)));
        }
        Self {
            duties: setup::calls(setup).into(),
            wiped: Vec::new(),
            last_duties,
            repairs: VecDeque::new(),
            has_set_up: setup.is_left_to_generator(),
            removes_wiped: setup.customer || setup.partitions > 0 || !setup.kafka.is_empty(),
            every_ns: setup.operator_every_ns,
            partitions: setup.spread_partitions(),
            interest,
            calls_at: Some(WorldTime::ZERO),
        }
    }

    /// A wiped member never reports its build, so it blocks the activation of the newest schema until it is removed.
    pub(super) fn note_wiped(&mut self, nodes: &[NodeId]) {
        if self.removes_wiped {
            self.wiped = nodes.to_vec();
        }
    }

    /// Returns a call that it must repeat until it succeeds.
    pub(super) fn pending(&self) -> Option<&Request> {
        self.duties.front().or(self.last_duties.first())
    }

    pub(super) fn has_set_up(&self) -> bool {
        self.has_set_up
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if self.calls_at.is_none_or(|at| at > turn.now) {
            return;
        }
        self.wiped.drain(..).for_each(|node| self.duties.push_front(removal(node)));
        if turn.is_healed && self.has_set_up {
            self.duties.extend(self.last_duties.drain(..));
        }
        let request = match self.duties.front().cloned().or_else(|| self.repairs.pop_front()) {
            Some(request) => request,
            None if turn.is_healed => DescribeTopics { topic: None }.into(),
            None if self.every_ns > 0 => at_random(self.interest, self.partitions, turn),
            None => return,
        };
        self.calls_at = None;
        turn.call(Caller::Operator, request);
    }

    pub(super) fn ended(
        &mut self,
        request: &Request,
        result: Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let has_left = matches!((request, &result), (Request::ChangeNodes(_), Err(Refused::NotFound(_))));
        let has_succeeded = result.is_ok() || has_left;
        if has_succeeded {
            self.duties.pop_front();
        }
        if matches!((request, &result), (Request::SetEndpoint(_), Err(Refused::NotFound(_))))
            && self.has_set_up
        {
            self.repairs.push_back(create(QUIET, 0, 0));
        }
        // A later change would repair an interrupted one, which the brokers must do by themselves.
        let is_change =
            matches!(request, Request::AlterTopic(_) | Request::PauseTopic(_) | Request::DeleteTopic(_))
                || matches!(request, Request::SetEndpoint(call) if call.topic == QUIET);
        if is_change
            && matches!(result, Err(Refused::Unavailable(_)))
            && self.interest != Interest::Everything
        {
            self.every_ns = 0;
        }
        self.has_set_up |= self.duties.is_empty();
        if let Ok(Response::DescribeTopics(topics)) = result {
            let served = topics.iter().filter(|state| names::is_operated(&state.topic.name));
            self.repairs = served.flat_map(|state| repairs(state, turn.draw.coin())).collect();
        }
        let is_busy = !self.duties.is_empty() || !self.repairs.is_empty();
        let pause_ns = match (is_busy, has_succeeded) {
            (true, true) => 0,
            (false, _) if !turn.is_healed => self.every_ns,
            _ => 300 * MILLISECOND,
        };
        self.calls_at = Some(turn.in_about(pause_ns));
    }
}

fn removal(node: NodeId) -> Request {
    ChangeNodes { change: NodeChange::Leave { node }, timeout: Duration::from_secs(5) }.into()
}

fn at_random(interest: Interest, partitions: u32, turn: &mut Turn<'_>) -> Request {
    let orders = ORDERS.to_owned();
    let scratch = SCRATCH.to_owned();
    let choice = match interest {
        Interest::Everything => turn.draw.below(13),
        Interest::Settings => *turn.draw.pick(&[0, 2, 2, 9]),
        Interest::Deletions => turn.draw.between(3, 6),
    };
    match choice {
        0 | 1 => PauseTopic { topic: orders, pauses: true }.into(),
        2 if interest == Interest::Settings && turn.draw.below(3) == 0 => {
            let attempts_max = Some(turn.draw.between(1, 1000) as u32);
            SetEndpoint {
                topic: QUIET.to_owned(),
                name: HOOK.to_owned(),
                target: names::RECEIVER.to_owned(),
                attempts_max,
                ..SetEndpoint::default()
            }
            .into()
        }
        2 => {
            let pending_max = Some(turn.draw.between(10_000, 20_000));
            AlterTopic { topic: orders, pending_max, ..AlterTopic::default() }.into()
        }
        3 | 4 => create(SCRATCH, partitions, 0),
        5 | 6 => DeleteTopic { topic: scratch }.into(),
        7 | 8 => PauseTopic { topic: scratch, pauses: turn.draw.coin() }.into(),
        _ => DescribeTopics { topic: None }.into(),
    }
}

/// Returns the calls that resume and redrive a topic. There are none while a partition differs from
/// the catalog, because a further change would hide that.
fn repairs(state: &TopicState, is_paced: bool) -> Vec<Request> {
    let topic = &state.topic.name;
    let config = &state.topic.topic.config;
    let views = || state.partitions.iter().filter_map(|partition| partition.view.as_ref());
    let mut calls = Vec::new();
    if views().any(|view| view.config != *config) {
        return calls;
    }
    if config.is_paused {
        calls.push(PauseTopic { topic: topic.clone(), pauses: false }.into());
    }
    for of in views().flat_map(|view| &view.groups) {
        let topic = topic.clone();
        let group = of.name.clone();
        if of.is_paused {
            calls.push(PauseGroup { topic, group, pauses: false }.into());
        } else if of.dead > 0 && is_paced {
            calls.push(RedriveMatching { topic, group, rate_per_s: 20, ..RedriveMatching::default() }.into());
        } else if of.dead > 0 {
            calls.push(
                ResolveDead { topic, group, letters: Vec::new(), resolution: Resolution::Redrive }.into(),
            );
        }
    }
    calls
}
