//! The two administrators: one creates the logs, and the other truncates and grows them.

use std::collections::VecDeque;

use chronon_broker::api::{
    CreateGroup, CreateLog, DescribeTopics, GroupRequest, GrowLog, LogError, Request, Response, TruncateLog,
};
use chronon_core::types::Nanos;
use chronon_db::events::{Mode, Start};

use super::super::super::names::{INPUT, OUTPUT, TABLE, WINDOW, WORKERS};
use super::super::super::tuning::{self, LogTuning, Retention};
use super::super::calls::Turn;
use super::session::{Action, Answer, call};
use crate::config::{BrokerSetup, KafkaUser};

#[derive(Clone)]
pub(super) struct Admin {
    /// Calls that are repeated until they succeed.
    duties: VecDeque<Request>,
    resizes: bool,
}

impl Admin {
    pub(super) fn creator(setup: &BrokerSetup) -> Self {
        let LogTuning { partitions, retention, grace_ms, is_ordered } = tuning::logs(setup);
        let mut duties = VecDeque::from([create(INPUT, partitions, &[]), create(OUTPUT, partitions, &[])]);
        if setup.kafka.contains(&KafkaUser::Compaction) {
            let grace = grace_ms.to_string();
            let settings = [
                ("cleanup.policy", "compact"),
                ("max.compaction.lag.ms", "500"),
                ("delete.retention.ms", &grace),
            ];
            duties.push_back(create(TABLE, 1, &settings));
        }
        if setup.kafka.contains(&KafkaUser::Retention) {
            duties.push_back(match retention {
                Retention::Bytes(bytes) => create(WINDOW, 1, &[("retention.bytes", &bytes.to_string())]),
                Retention::Millis(ms) => create(WINDOW, 1, &[("retention.ms", &ms.to_string())]),
            });
        }
        if setup.kafka.contains(&KafkaUser::Worker) {
            let options = GroupRequest {
                mode: Some(if is_ordered { Mode::Ordered } else { Mode::Shared }),
                start: Some(Start::Earliest),
                attempts_max: Some(0),
                ack_timeout: Some(Nanos::from_millis(1500)),
                backoff: Some(Nanos::from_millis(100)),
                backoff_max: Some(Nanos::from_millis(500)),
                ..GroupRequest::default()
            };
            duties.push_back(
                CreateGroup { topic: INPUT.to_owned(), group: WORKERS.to_owned(), options }.into(),
            );
        }
        duties.push_back(DescribeTopics { topic: None }.into());
        Self { duties, resizes: false }
    }

    pub(super) fn resizer() -> Self {
        Self { duties: VecDeque::new(), resizes: true }
    }

    pub(super) fn act(&mut self, answer: Option<Answer>, turn: &mut Turn<'_>) -> Action {
        match answer.as_ref().map(Answer::response) {
            None if self.duties.is_empty() && !turn.is_healed => self.plan(turn),
            None => {}
            // An earlier attempt may have succeeded.
            Some(Some(
                Response::CreateLog(Ok(_) | Err(LogError::Exists))
                | Response::TruncateLog(Ok(_))
                | Response::GrowLog(Ok(()))
                | Response::CreateGroup(())
                | Response::DescribeTopics(_),
            )) => drop(self.duties.pop_front()),
            Some(Some(Response::GrowLog(Err(LogError::BadPartitions(why)))))
                if why.contains("already has") =>
            {
                self.duties.pop_front();
            }
            Some(_) => return Action::Rest(200),
        }
        match self.duties.front() {
            Some(duty) => call(duty.clone()),
            None if self.resizes && !turn.is_healed => Action::Rest(2000),
            None => Action::Finish,
        }
    }

    /// Each topic grows once at most.
    fn plan(&mut self, turn: &mut Turn<'_>) {
        let topic = *turn.draw.pick(&[INPUT, OUTPUT, TABLE, WINDOW]);
        let logs = &turn.history.kafka.logs;
        let mut all = logs.partitions(topic);
        if let Some(partition) = all.pop_if(|_| [TABLE, WINDOW].contains(&topic)) {
            let below = Some(turn.draw.between(0, logs.bounds(&partition).end));
            self.duties.push_back(TruncateLog { partition, below }.into());
        } else if all.len() as u32 == logs.tuning.partitions {
            let grow = GrowLog {
                topic: topic.to_owned(),
                partitions: logs.tuning.partitions + 1,
                validates_only: false,
            };
            self.duties.extend([Request::from(grow), DescribeTopics { topic: None }.into()]);
        }
    }
}

fn create(topic: &str, partitions: u32, settings: &[(&str, &str)]) -> Request {
    let settings =
        settings.iter().map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned()))).collect();
    CreateLog { topic: topic.to_owned(), partitions: Some(partitions), settings, validates_only: false }
        .into()
}
