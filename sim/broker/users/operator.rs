//! The operator, who makes one call at a time: first to create the topics, then to disturb them at
//! random, and after the fault phase to restore a backup and to put everything back to work.

use std::collections::VecDeque;

use chronon_broker::api::{
    AlterTopic, Backup, BackupRecord, CreateGroup, CreateTopic, DeleteTopic, DescribeTopics, GroupRequest,
    PauseGroup, PauseTopic, PublishBatch, Refused, Request, Resolution, ResolveDead, Response, Restore,
    RestoreProgress, SetEndpoint, SetSchedule, TopicState,
};
use chronon_core::events::{Mode, TopicConfig};
use chronon_core::types::Nanos;

use super::super::names::{self, COPY, FILTERED, HOOK, MIRROR, ORDERS, RED, SCRATCH, TICKS, VAULT};
use super::super::tuning;
use super::calls::{Caller, Turn};
use super::publisher::event;
use crate::config::BrokerSetup;
use crate::time::{MILLISECOND, WorldTime};

#[derive(Clone)]
pub(super) struct Operator {
    /// Calls that are repeated until they succeed. The first may be open.
    duties: VecDeque<Request>,
    /// Calls that are tried once, so that the brokers must finish an interrupted one.
    repairs: VecDeque<Request>,
    has_set_up: bool,
    wants_restore: bool,
    has_restored: bool,
    records: Vec<BackupRecord>,
    every_ns: u64,
    /// The time of the next call, or `None` while one is open.
    calls_at: Option<WorldTime>,
}

impl Operator {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self {
            duties: set_up(setup).into(),
            repairs: VecDeque::new(),
            has_set_up: false,
            wants_restore: setup.restore,
            has_restored: false,
            records: Vec::new(),
            every_ns: setup.operator_every_ns,
            calls_at: Some(WorldTime::ZERO),
        }
    }

    pub(super) fn has_set_up(&self) -> bool {
        self.has_set_up
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        if self.calls_at.is_none_or(|at| at > turn.now) {
            return;
        }
        if turn.is_healed && self.has_set_up && std::mem::take(&mut self.wants_restore) {
            self.duties.push_back(backup());
        }
        let request = match self.duties.front().cloned().or_else(|| self.repairs.pop_front()) {
            Some(request) => request,
            None if turn.is_healed => DescribeTopics { topic: None }.into(),
            None if self.every_ns > 0 => at_random(turn),
            None => return,
        };
        self.calls_at = None;
        self.records.clear();
        turn.call(Caller::Operator, request);
    }

    pub(super) fn receive(&mut self, record: BackupRecord) {
        self.records.push(record);
    }

    pub(super) fn ended(
        &mut self,
        request: &Request,
        result: Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        let was_deleted = matches!((request, &result), (Request::DeleteTopic(_), Err(Refused::NotFound(_))));
        let has_succeeded = result.is_ok() || was_deleted;
        if has_succeeded {
            self.duties.pop_front();
        }
        self.has_set_up |= self.duties.is_empty();
        match result {
            Ok(Response::DescribeTopics(topics)) => self.repairs = topics.iter().flat_map(repairs).collect(),
            Ok(Response::Backup(())) => self.backed_up(turn),
            _ => {}
        }
        let is_busy = !self.duties.is_empty() || !self.repairs.is_empty();
        let pause_ns = match (is_busy, has_succeeded) {
            (true, true) => 0,
            (false, _) if !turn.is_healed => self.every_ns,
            _ => 300 * MILLISECOND,
        };
        self.calls_at = Some(turn.in_about(pause_ns));
    }

    fn backed_up(&mut self, turn: &mut Turn<'_>) {
        turn.history.backed_up(&self.records);
        if !std::mem::replace(&mut self.has_restored, true) {
            let restore =
                Restore { progress: RestoreProgress::default(), records: std::mem::take(&mut self.records) };
            self.duties.extend([DeleteTopic { topic: VAULT.to_owned() }.into(), restore.into(), backup()]);
        }
    }
}

fn backup() -> Request {
    Backup { topics: vec![VAULT.to_owned()] }.into()
}

fn create(topic: &str, partitions: u32, kept_max: u64) -> Request {
    CreateTopic {
        topic: topic.to_owned(),
        partitions,
        config: TopicConfig { kept_max, ..TopicConfig::default() },
    }
    .into()
}

/// Returns the calls that create the topics, consumer groups, endpoints and schedules.
fn set_up(setup: &BrokerSetup) -> Vec<Request> {
    let mut draw = tuning::draw(setup, 1);
    let (backoff, backoff_max) = (Some(Nanos::from_millis(100)), Some(Nanos::from_secs(1)));
    let topics = [
        (ORDERS, true),
        (MIRROR, setup.forward),
        (TICKS, !setup.schedules.is_empty()),
        (VAULT, setup.restore),
    ];
    let mut calls = Vec::new();
    for (topic, _) in topics.into_iter().filter(|(_, is_used)| *is_used) {
        calls.push(create(topic, *draw.pick(&[0, 0, 1]), *draw.pick(&[0, 10, 100_000])));
    }
    for (topic, group) in names::served_groups(setup) {
        let options = GroupRequest {
            mode: Some(*draw.pick(&[Mode::Shared, Mode::Shared, Mode::Ordered])),
            ack_timeout: Some(Nanos::from_millis(draw.between(1000, 3000))),
            backoff,
            backoff_max,
            filter: (group == FILTERED).then(|| (RED.0.to_owned(), RED.1.to_owned())).into_iter().collect(),
            ..GroupRequest::default()
        };
        calls.push(CreateGroup { topic: topic.to_owned(), group: group.to_owned(), options }.into());
    }
    let endpoints = [
        (setup.webhook, HOOK, "http://receiver.invalid/".to_owned()),
        (setup.forward, COPY, format!("topic:{MIRROR}")),
    ];
    for (_, name, target) in endpoints.into_iter().filter(|(is_used, ..)| *is_used) {
        let endpoint = SetEndpoint {
            topic: ORDERS.to_owned(),
            name: name.to_owned(),
            target,
            concurrency: Some(*draw.pick(&[1, 2, 8])),
            timeout: Some(Nanos::from_secs(1)),
            is_ordered: Some(draw.below(3) == 0),
            attempts_max: Some(0),
            backoff,
            backoff_max,
            secrets: Vec::new(),
            rate_per_s: Some(*draw.pick(&[0, 0, 20])),
            breaker_failures: Some(*draw.pick(&[0, 2, 5])),
        };
        calls.push(endpoint.into());
    }
    for (index, cron) in setup.schedules.iter().enumerate() {
        let (name, zone) = (names::schedule(index), cron.zone().name().to_owned());
        let (cron, event) = (cron.text().to_owned(), event(name.clone(), 0, &name));
        calls.push(SetSchedule { topic: TICKS.to_owned(), name, cron, zone, every_ms: 0, event }.into());
    }
    if setup.restore {
        let stored = |n| (VAULT.to_owned(), event(format!("v{n}"), NEVER_MS + n, &format!("stored {n}")));
        calls.push(PublishBatch { events: (0..6).map(stored).collect() }.into());
    }
    calls
}

fn at_random(turn: &mut Turn<'_>) -> Request {
    let (orders, scratch) = (ORDERS.to_owned(), SCRATCH.to_owned());
    match turn.draw.below(10) {
        0 | 1 => PauseTopic { topic: orders, pauses: true }.into(),
        2 => {
            let pending_max = Some(turn.draw.between(10_000, 20_000));
            AlterTopic { topic: orders, pending_max, ..AlterTopic::default() }.into()
        }
        3 => create(SCRATCH, 0, 0),
        4 => DeleteTopic { topic: scratch }.into(),
        5 => PauseTopic { topic: scratch, pauses: turn.draw.coin() }.into(),
        _ => DescribeTopics { topic: None }.into(),
    }
}

/// Returns the calls that resume and redrive a topic. There are none while a partition differs from
/// the catalog, because a further change would hide that.
fn repairs(state: &TopicState) -> Vec<Request> {
    let (topic, config) = (&state.topic.name, &state.topic.topic.config);
    let views = || state.partitions.iter().filter_map(|partition| partition.view.as_ref());
    let mut calls = Vec::new();
    if views().any(|view| view.config != *config) {
        return calls;
    }
    if config.is_paused {
        calls.push(PauseTopic { topic: topic.clone(), pauses: false }.into());
    }
    for of in views().flat_map(|view| &view.groups) {
        let (topic, group) = (topic.clone(), of.name.clone());
        if of.is_paused {
            calls.push(PauseGroup { topic, group, pauses: false }.into());
        } else if of.dead > 0 {
            calls.push(
                ResolveDead { topic, group, letters: Vec::new(), resolution: Resolution::Redrive }.into(),
            );
        }
    }
    calls
}

/// A due time in 2030, which no run reaches.
const NEVER_MS: i64 = 1_900_000_000_000;
