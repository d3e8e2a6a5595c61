//! Removes the work that earlier users have left, so that a trial measures only its own.

use std::sync::Arc;

use chronon_broker::api::{
    CreateGroup, CreateLog, DeleteSchedule, DeleteTopic, GroupRequest, KnownTopic, ListSchedules, ListTopics,
    Publish, Refused, RemoveEndpoint, Request, Response, WEBHOOK_TOPIC_PREFIX, WhenFull,
};
use chronon_db::catalog::Endpoint;
use chronon_db::events::{Due, EventData, EventName};

use super::super::names::CALM_PREFIX;
use super::line::{Aim, Turn};

#[derive(Clone)]
pub(super) struct Janitor {
    pub keeps_topics: bool,
    /// The calls that have yet to succeed, and are not open.
    pub chores: Vec<Request>,
    /// The calls that follow those one by one, from the last to the first.
    setup: Vec<Request>,
}

impl Janitor {
    /// Deletes every topic.
    pub(super) fn of_topics() -> Self {
        Self { keeps_topics: false, chores: vec![ListTopics.into()], setup: Vec::new() }
    }

    /// Deletes only the sources of endless work: schedules, forwards to deleted topics, and the topics whose
    /// receivers may never answer. It then adds work that cannot go on.
    pub(super) fn of_schedules() -> Self {
        Self { keeps_topics: true, setup: blocked_work().into_iter().rev().collect(), ..Self::of_topics() }
    }

    /// Returns true once the work is done.
    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) -> bool {
        if turn.line.open.is_empty() && self.chores.is_empty() {
            self.chores.extend(self.setup.pop());
        }
        if turn.line.open.len() < OPEN_MAX
            && let Some(request) = self.chores.pop()
        {
            let machine = turn.some_machine();
            turn.call(0, machine, Aim::Prepare, request);
        }
        turn.line.open.is_empty()
    }

    pub(super) fn ended(&mut self, request: Request, result: Result<Response, Refused>) {
        match result {
            Ok(Response::ListTopics(topics)) => {
                if self.keeps_topics {
                    self.chores.extend(topics.iter().flat_map(|known| hopeless_forwards(known, &topics)));
                }
                for topic in topics.iter().map(|known| known.name.clone()) {
                    let may_hang = topic.starts_with(WEBHOOK_TOPIC_PREFIX) || topic.starts_with(CALM_PREFIX);
                    self.chores.push(if self.keeps_topics && !may_hang {
                        ListSchedules { topic, after: String::new(), count: u32::MAX }.into()
                    } else {
                        DeleteTopic { topic }.into()
                    });
                }
            }
            Ok(Response::ListSchedules(schedules)) => {
                for schedule in schedules.into_iter().map(|row| row.schedule) {
                    self.chores.push(DeleteSchedule { topic: schedule.topic, name: schedule.name }.into());
                }
            }
            Ok(_) | Err(Refused::NotFound(_)) => {}
            Err(_) => self.chores.push(request),
        }
    }
}

/// Returns the calls that remove a topic's forwards to topics that do not exist.
fn hopeless_forwards(source: &KnownTopic, topics: &[Arc<KnownTopic>]) -> Vec<Request> {
    let is_hopeless = |endpoint: &&Endpoint| {
        endpoint
            .target
            .strip_prefix("topic:")
            .is_some_and(|name| topics.iter().all(|known| known.name != name))
    };
    let removal = |endpoint: &Endpoint| {
        RemoveEndpoint { topic: source.name.clone(), name: endpoint.name.clone() }.into()
    };
    source.topic.endpoints.iter().filter(is_hopeless).map(removal).collect()
}

/// Returns the calls for a log whose compaction waits for a consumer group without consumers.
fn blocked_work() -> Vec<Request> {
    let topic = format!("{CALM_PREFIX}blocked");
    let settings = vec![("cleanup.policy".to_owned(), Some("compact".to_owned()))];
    let mut calls = vec![
        CreateLog { topic: topic.clone(), partitions: Some(1), settings, validates_only: false }.into(),
        CreateGroup { topic: topic.clone(), group: "absent".to_owned(), options: GroupRequest::default() }
            .into(),
    ];
    for version in ["old", "new"] {
        let event = EventData {
            name: EventName { partition_key: String::new(), message_id: version.to_owned() },
            ordering_key: "key".to_owned(),
            due: Due::In(0),
            expires: None,
            payload: version.as_bytes().to_vec().into(),
            meta: Vec::new(),
            allow_duplicate: false,
            fields: None,
        };
        calls.push(Publish { topic: topic.clone(), event, when_full: WhenFull::Wait }.into());
    }
    calls
}

const OPEN_MAX: usize = 4;
