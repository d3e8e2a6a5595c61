//! The calls that create a run's topics, consumer groups, endpoints and schedules, and its plain events.

use chronon_broker::api::{
    AlterTopic, CatchUp, CreateGroup, CreateTopic, GroupRequest, Header, PauseGroup, PauseSchedule, Request,
    ScheduleOptions, SetEndpoint, SetSchedule,
};
use chronon_core::types::{Blob, Nanos};
use chronon_db::events::{Due, EventData, EventName, Mode, TopicConfig};
use chronon_db::model::Retention;

use super::super::names::{
    self, COPY, DISTANT_RULES, FILTERED, HOOK, HOOK_GROUP, MIRROR, MIX_HEADER, ORDERS, RECEIVER, RED,
    TICK_KEYS, TICKS, VAULT, WORKERS,
};
use super::super::tuning;
use crate::config::{BrokerSetup, Cron};
use crate::random::Draw;

pub(super) fn calls(setup: &BrokerSetup) -> Vec<Request> {
    let draw = &mut tuning::draw(setup, 1);
    let topics = [
        (ORDERS, !setup.is_left_to_generator()),
        (MIRROR, setup.forward),
        (TICKS, !setup.schedules.is_empty()),
        (VAULT, setup.restore),
    ];
    let mut calls = Vec::new();
    for (topic, _) in topics.into_iter().filter(|(_, is_used)| *is_used) {
        let is_single = *draw.pick(&[false, false, true]) && setup.partitions == 0;
        let partitions = if is_single { 1 } else { setup.spread_partitions() };
        calls.push(create(topic, partitions, *draw.pick(&[0, 10, 100_000])));
    }
    // The planner then plans little ahead. Two schedules would compete for the room.
    if setup.schedules.len() == 1 && draw.coin() {
        calls.push(
            AlterTopic { topic: TICKS.to_owned(), pending_max: Some(3), ..AlterTopic::default() }.into(),
        );
    }
    calls.extend(names::served_groups(setup).map(|(topic, name)| group(topic, name, draw)));
    if setup.webhook {
        calls.push(endpoint(ORDERS, HOOK, RECEIVER.to_owned(), tuning::hook(setup), draw).into());
    }
    if setup.forward {
        let limits = (*draw.pick(&[1, 2, 8]), *draw.pick(&[0, 0, 20]));
        calls.push(endpoint(ORDERS, COPY, format!("topic:{MIRROR}"), limits, draw).into());
    }
    for (index, cron) in setup.schedules.iter().enumerate() {
        calls.push(schedule(index, cron, draw));
    }
    if setup.restore {
        calls.extend(vault(setup, draw));
    }
    calls
}

pub(super) fn create(topic: &str, partitions: u32, kept_max: u64) -> Request {
    // No clock fault outlasts the long window. A forward must arrive once without the help of ids.
    let dedup_window = if topic == MIRROR { Nanos::from_millis(1) } else { Nanos::from_secs(YEARS_S) };
    let config =
        TopicConfig { retention: Retention::of_number(kept_max), dedup_window, ..TopicConfig::default() };
    CreateTopic { topic: topic.to_owned(), partitions, config, dedicated: None }.into()
}

fn group(topic: &str, name: &str, draw: &mut Draw) -> Request {
    let options = GroupRequest {
        mode: Some(*draw.pick(&[Mode::Shared, Mode::Shared, Mode::Ordered])),
        start: None,
        attempts_max: Some(0),
        ack_timeout: Some(Nanos::from_millis(draw.between(1000, 3000))),
        backoff: Some(BACKOFF),
        backoff_max: Some(BACKOFF_MAX),
        filter: (name == FILTERED).then(|| (RED.0.to_owned(), RED.1.to_owned())).into_iter().collect(),
    };
    CreateGroup { topic: topic.to_owned(), group: name.to_owned(), options }.into()
}

fn endpoint(
    topic: &str,
    name: &str,
    target: String,
    (concurrency, rate): (u32, u32),
    draw: &mut Draw,
) -> SetEndpoint {
    SetEndpoint {
        topic: topic.to_owned(),
        name: name.to_owned(),
        target,
        concurrency: Some(concurrency),
        timeout: Some(Nanos::from_secs(1)),
        is_ordered: Some(draw.below(3) == 0),
        attempts_max: Some(0),
        backoff: Some(BACKOFF),
        backoff_max: Some(BACKOFF_MAX),
        secrets: if topic == VAULT { vec![format!("whsec_{}", "A".repeat(32))] } else { Vec::new() },
        rate_per_s: Some(rate),
        breaker_failures: Some(*draw.pick(&[0, 2, 5])),
        headers: None,
    }
}

/// Declares a rule, in some runs as the interval that has the same instants.
fn schedule(index: usize, cron: &Cron, draw: &mut Draw) -> Request {
    let topic = TICKS.to_owned();
    let name = names::schedule(index);
    let zone = cron.zone().name().to_owned();
    let is_interval = cron.text() == "*/5 * * * * *" && draw.coin();
    let (cron, every_ms) = if is_interval { (String::new(), 5000) } else { (cron.text().to_owned(), 0) };
    let ordering_key = (*draw.pick(&TICK_KEYS)).to_owned();
    SetSchedule {
        topic,
        event: EventData { ordering_key, ..event(&name, 0) },
        name,
        cron,
        zone,
        every_ms,
        options: Default::default(),
    }
    .into()
}

/// Gives [`VAULT`] a setting of every kind that a backup records.
fn vault(setup: &BrokerSetup, draw: &mut Draw) -> Vec<Request> {
    let topic = || VAULT.to_owned();
    let name = || "yearly".to_owned();
    let config = TopicConfig {
        pending_max: 5000,
        dead_max: 77,
        dedup_window: Nanos::from_secs(YEARS_S),
        ..TopicConfig::default()
    };
    let cron = DISTANT_RULES[0].0.to_owned();
    let zone = String::new();
    let headers = setup.customer.then(|| vec![Header::new(MIX_HEADER, "vault")]);
    // This one runs, and plans no occurrence ahead. Only the backup's position tells where it stands.
    let running = setup.customer.then(|| SetSchedule {
        topic: topic(),
        name: "latest".to_owned(),
        cron: cron.clone(),
        zone: zone.clone(),
        every_ms: 0,
        event: EventData { ordering_key: "b".to_owned(), ..event("latest", 0) },
        options: ScheduleOptions { catch_up: CatchUp::Latest, ..ScheduleOptions::default() },
    });
    let mut calls = vec![
        AlterTopic::to(topic(), &config).into(),
        group(VAULT, WORKERS, draw),
        group(VAULT, FILTERED, draw),
        SetEndpoint { headers, ..endpoint(VAULT, HOOK, RECEIVER.to_owned(), (3, 7), draw) }.into(),
        PauseGroup { topic: topic(), group: HOOK_GROUP.to_owned(), pauses: true }.into(),
        SetSchedule {
            topic: topic(),
            name: name(),
            cron,
            zone,
            every_ms: 0,
            event: EventData { ordering_key: "a".to_owned(), ..event(&name(), 0) },
            options: Default::default(),
        }
        .into(),
        PauseSchedule { topic: topic(), name: name(), pauses: true }.into(),
    ];
    calls.extend(running.map(Request::from));
    calls
}

/// Returns an event without keys or meta. The model tells events apart by their payloads, so its payload is its id.
pub(super) fn event(message_id: &str, due_ms: i64) -> EventData {
    EventData {
        name: EventName { partition_key: String::new(), message_id: message_id.to_owned() },
        ordering_key: String::new(),
        due: Due::At(due_ms),
        expires: None,
        payload: Blob::from(message_id.as_bytes().to_vec()),
        meta: Vec::new(),
        allow_duplicate: false,
        fields: None,
    }
}

/// Lengthens the payload of an event to at least `bytes`.
pub(super) fn padded(event: EventData, bytes: usize) -> EventData {
    let mut payload = event.payload.as_slice().to_vec();
    payload.resize(bytes.max(payload.len()), b'.');
    EventData { payload: payload.into(), ..event }
}

const BACKOFF: Nanos = Nanos::from_millis(100);
const BACKOFF_MAX: Nanos = Nanos::from_secs(1);
const YEARS_S: u64 = 3 * 365 * 24 * 3600;
