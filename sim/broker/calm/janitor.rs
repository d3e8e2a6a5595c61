//! Removes the work that earlier users have left, so that a trial measures only its own.

use chronon_broker::api::internal::{
    DeleteSchedule, DeleteTopic, ListSchedules, ListTopics, Refused, Request, Response, WEBHOOK_TOPIC_PREFIX,
};

use super::super::names::CALM_PREFIX;
use super::line::{Aim, Turn};

#[derive(Clone)]
pub(super) struct Janitor {
    keeps_topics: bool,
    /// The calls that have yet to succeed, and are not open.
    chores: Vec<Request>,
}

impl Janitor {
    /// Deletes every topic.
    pub(super) fn of_topics() -> Self {
        Self { keeps_topics: false, chores: vec![ListTopics.into()] }
    }

    /// Deletes only the sources of endless work: schedules, and the topics whose receivers may never answer.
    pub(super) fn of_schedules() -> Self {
        Self { keeps_topics: true, ..Self::of_topics() }
    }

    /// Returns true once the work is done.
    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) -> bool {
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
                for topic in topics.iter().map(|known| known.name.clone()) {
                    let may_hang = topic.starts_with(WEBHOOK_TOPIC_PREFIX) || topic.starts_with(CALM_PREFIX);
                    self.chores.push(if self.keeps_topics && !may_hang {
                        ListSchedules { topic }.into()
                    } else {
                        DeleteTopic { topic }.into()
                    });
                }
            }
            Ok(Response::ListSchedules(schedules)) => {
                for schedule in schedules {
                    self.chores.push(DeleteSchedule { topic: schedule.topic, name: schedule.name }.into());
                }
            }
            Ok(_) | Err(Refused::NotFound(_)) => {}
            Err(_) => self.chores.push(request),
        }
    }
}

const OPEN_MAX: usize = 4;
