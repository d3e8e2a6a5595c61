//! One tenant of a trial. It prepares its topic, publishes, receives, and shows all that to its oracles.

mod preparing;
mod publishing;
mod receiving;

use std::collections::VecDeque;

use chronon_broker::api::{ConnectionId, Delivered, LogError, Refused, Request, Response};
use chronon_broker::report::{Report, ScheduleNotice};
use chronon_core::collections::sorted::{SortedMap, SortedSet};
use chronon_core::types::GroupId;
use chronon_db::events::GrantId;

use super::super::names::{CALM_PREFIX, CALM_URLS};
use super::isolation::{Conditions, Isolation};
use super::label::Label;
use super::line::{Aim, Lane, OpenCall, Turn};
use super::plan::{Habits, Intake, Plan, Resource, Trouble};
use super::posts::Posts;
use super::quota::QuotaOracle;
use crate::time::WorldTime;

#[derive(Clone)]
pub(super) struct Tenant {
    index: usize,
    habits: Habits,
    /// The name of its identity, and the start of the names of its further topics.
    name: String,
    topic: String,
    origin: String,
    /// The machines that it calls to publish, to receive and to settle.
    publishes_at: usize,
    receives_at: usize,
    settles_at: usize,
    /// The calls of its set-up that have yet to succeed.
    preparations: VecDeque<Request>,
    /// The consensus group of each of its partitions.
    groups: Vec<GroupId>,
    target_group: Option<GroupId>,
    lanes: Vec<Lane>,
    /// `None` until all tenants have prepared.
    oracle: Option<Isolation>,
    quota: Option<QuotaOracle>,
    posts: Posts,
    /// The time of each next act.
    agenda: SortedMap<Act, WorldTime>,
    serial: u64,
    connections: Vec<ConnectionId>,
    /// The deliveries that its consumer has yet to handle.
    inbox: VecDeque<(Label, Delivered)>,
    /// The grants that it has received, by partition.
    grants: SortedSet<(i32, GrantId)>,
    /// The event at each position that it has handled, by partition.
    handled: SortedMap<(i32, u64), Label>,
    /// The end of its last settlement, before which a key of an ordered group may have been blocked.
    settled_at: WorldTime,
    /// The partition and sequence number of each acknowledgement that waited for long, and then was stale.
    late_acks: SortedSet<(i32, u64)>,
    /// The next offset to fetch in each partition.
    offsets: Vec<i64>,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Act {
    /// Publish the ballast of the start.
    Load,
    Probe,
    /// Make the next call of a trouble that goes on.
    Pester,
    Intervene,
    /// Subscribe, claim or fetch.
    Receive,
    /// Finish the oldest delivery.
    Finish,
}

impl Tenant {
    pub(super) fn new(index: usize, plan: &Plan, turn: &mut Turn<'_>) -> Self {
        let habits = plan.tenants[index];
        let name = format!("{CALM_PREFIX}{index}");
        let mut tenant = Self {
            index,
            habits,
            topic: if habits.intake == Intake::Webhook {
                format!("webhook.http.{name}.invalid.8")
            } else {
                name.clone()
            },
            name,
            origin: format!("{CALM_URLS}{index}.invalid:8"),
            publishes_at: turn.some_machine(),
            receives_at: turn.some_machine(),
            settles_at: turn.some_machine(),
            preparations: VecDeque::new(),
            groups: Vec::new(),
            target_group: None,
            lanes: Vec::new(),
            oracle: None,
            quota: None,
            posts: Posts::default(),
            agenda: SortedMap::new(),
            serial: 0,
            connections: Vec::new(),
            inbox: VecDeque::new(),
            grants: SortedSet::new(),
            handled: SortedMap::new(),
            settled_at: WorldTime::ZERO,
            late_acks: SortedSet::new(),
            offsets: vec![0; habits.partitions as usize],
        };
        if let Trouble::Greedy(resource) = habits.trouble {
            tenant.quota = Some(QuotaOracle::new(resource));
        }
        tenant.preparations = tenant.setup(index == 0 && plan.needs_access_control(), turn).into();
        tenant
    }

    pub(super) fn use_machines_of(&mut self, other: &Self) {
        self.publishes_at = other.publishes_at;
        self.receives_at = other.receives_at;
    }

    pub(super) fn is_prepared(&self) -> bool {
        self.preparations.is_empty()
    }

    /// Returns the lane of the ballast, unless that is spread over all.
    pub(super) fn ballast_lane(&self) -> Lane {
        self.lanes[0]
    }

    pub(super) fn start(&mut self, conditions: Conditions) {
        let topic = self.topic.clone();
        self.oracle =
            Some(Isolation::new(conditions, topic, self.habits, self.ballast_lane(), self.target_group));
        self.agenda.insert(Act::Load, conditions.start);
        self.agenda.insert(Act::Receive, conditions.start.after(self.habits.receives_after_ns));
    }

    /// Returns true if it waits for no event, and for no answer but that of its consumer.
    pub(super) fn is_served(&self, turn: &Turn<'_>) -> bool {
        let is_awaited = |open: &OpenCall| matches!(open.aim, Aim::Send { .. } | Aim::Intervene | Aim::Check);
        self.oracle.as_ref().is_some_and(Isolation::is_served)
            && turn.line.find(self.index, is_awaited).is_none()
    }

    pub(super) fn arrival_count(&self) -> u64 {
        self.oracle.as_ref().map_or(0, |oracle| oracle.arrival_count)
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        let Some(oracle) = &mut self.oracle else { return self.prepare(turn) };
        oracle.check_events(turn.now, turn.findings);
        for open in turn.line.open.values().filter(|open| open.tenant == self.index) {
            oracle.check_open_call(turn.now, open, turn.findings);
        }
        let is_publishing = turn.now < oracle.conditions.end;
        let due: Vec<Act> =
            self.agenda.iter().filter(|(_, at)| **at <= turn.now).map(|(act, _)| *act).collect();
        for act in due {
            self.agenda.remove(&act);
            match act {
                Act::Load => self.load(turn),
                Act::Probe if is_publishing => self.probe(turn),
                Act::Probe => {}
                Act::Pester => self.pester(is_publishing, turn),
                Act::Intervene => self.intervene(turn),
                Act::Receive => self.ask_for_events(turn),
                Act::Finish => self.finish_oldest(turn),
            }
        }
    }

    pub(super) fn ended(&mut self, open: &OpenCall, result: Result<Response, Refused>, turn: &mut Turn<'_>) {
        let result = result.and_then(|response| partial_refusal(&response).map_or(Ok(response), Err));
        if open.aim == Aim::Prepare {
            return self.prepared(&open.request, result);
        }
        self.oracle().check_answer(open, result.as_ref().err(), turn.findings);
        match (open.aim, result) {
            (Aim::Send { .. }, Ok(_)) => self.sent(open, turn),
            (Aim::Send { .. }, Err(_)) => self.oracle().abandon(turn.now, open),
            (Aim::Spend, result) => self.spent(open, result, turn),
            (Aim::Receive, result) => self.answered_with_events(open, result.ok(), turn),
            (Aim::Settle(_), Ok(Response::Settle(answer))) => self.settled(turn.now, open, &answer.results),
            (Aim::Intervene, Ok(response)) => self.intervened(open, response, turn),
            (Aim::Prepare | Aim::Settle(_) | Aim::Intervene | Aim::Check, _) => {}
        }
    }

    /// Reads a line of the brokers' logs.
    pub(super) fn reported(&mut self, report: &Report) {
        if let Report::Schedule { topic, notice: ScheduleNotice::Missed(skipped), .. } = report
            && *topic == self.topic
        {
            let first: jiff::Timestamp = skipped.from.parse().expect("a warning names its period");
            self.oracle().skipped(first.as_second() as u64, skipped.count);
        }
    }

    /// Returns true if its schedule is faster than its quota, and the refusal names that quota.
    pub(super) fn outruns_quota_in(&self, refusal: &Refused) -> bool {
        self.habits.trouble == Trouble::Greedy(Resource::Occurrences)
            && refusal.to_string().starts_with(&format!("identity {} has reached its quota", self.name))
    }

    fn oracle(&mut self) -> &mut Isolation {
        self.oracle.as_mut().expect("the trial has started")
    }

    fn next_serial(&mut self) -> u64 {
        self.serial += 1;
        self.serial
    }

    /// Returns the topic to which it forwards, or in which its greedy client publishes.
    fn side_topic(&self, purpose: &str) -> String {
        format!("{}.{purpose}", self.name)
    }
}

/// Returns the refusal of a part of a publish.
fn partial_refusal(response: &Response) -> Option<Refused> {
    match response {
        Response::PublishBatch(results) => results.iter().find_map(|result| result.clone().err()),
        Response::Produce(results) => results.iter().find_map(|result| match result.as_ref().err()? {
            LogError::Refused(refusal) => Some(refusal.clone()),
            error => Some(Refused::invalid(error.to_string())),
        }),
        _ => None,
    }
}

/// The consumer group of its consumer.
const GROUP: &str = "readers";
/// The number of its ordering keys.
const KEYS: usize = 6;
/// The meta pair that all but the ballast have.
const WANTED: (&str, &str) = ("wanted", "yes");
