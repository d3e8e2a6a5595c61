//! The oracles for logs, Kafka groups and transactions. They see what users meant to write, all calls
//! with their replies, and the cluster's time.
//!
//! A reply counts even if its client has stopped waiting. It is compared with the facts that were known
//! when its call began.

mod compaction;
mod connections;
mod coordinator;
mod logs;
mod reads;
mod records;
#[cfg(test)]
mod tests;
mod timeline;

use chronon_broker::api::{CallId, Refused, Request, Response};
use chronon_core::collections::sorted::SortedMap;
use chronon_db::coordinator::TopicPartition;

use super::super::names::{INPUT, MEMBERS, TABLE, TRANSFORMERS, WORKERS};
use super::findings::Findings;
use super::log_times::LogTimes;
use crate::config::{BrokerSetup, KafkaUser};
pub(crate) use connections::{
    LaneHistory, ProduceReply, check_transaction_code, id_in_transaction, is_passing,
};
use coordinator::Coordinator;
use logs::Logs;
use reads::Reading;
pub(crate) use records::{NUMBER_HEADER, Outcome, Records, Sent, batches_of, number_of};
use timeline::{Moment, Span};

#[derive(Clone)]
pub(crate) struct Kafka {
    pub records: Records,
    pub logs: Logs,
    pub coordinator: Coordinator,
    /// True once nobody writes new input, no request is held back, and the auditor has read every log.
    pub is_audited: bool,
    users: Vec<KafkaUser>,
    now: Moment,
    began: SortedMap<CallId, Moment>,
    /// The deliveries that the workers have not settled, in the last description of their topic.
    unsettled: u64,
}

impl Kafka {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        Self {
            records: Records::default(),
            logs: Logs::new(setup),
            coordinator: Coordinator::default(),
            is_audited: false,
            users: setup.kafka.clone(),
            now: 0,
            began: SortedMap::new(),
            unsettled: 0,
        }
    }

    /// Records what a client has learnt about a write. From a commit on, readers must find its records.
    pub(crate) fn conclude(&mut self, write: usize, outcome: Outcome, findings: &mut Findings) {
        self.records.conclude(write, outcome, findings);
        if outcome == Outcome::Committed {
            self.records.committed(write, self.now);
            self.coordinator.committed(write, self.now);
            let ready = self.records.of_write(write).filter(|sent| sent.due.is_none() && sent.id.is_none());
            ready.filter_map(Sent::partition).for_each(|at| self.logs.acknowledged(&at, self.now));
        }
    }

    pub(crate) fn asked(&mut self, call: CallId, request: &Request) {
        self.now += 1;
        self.began.insert(call, self.now);
        self.coordinator.asked(self.now, request);
        if let Request::TruncateLog(call) = request {
            self.logs.truncating(call);
        }
    }

    pub(super) fn answered(
        &mut self,
        (call, request): (CallId, &Request),
        result: &Result<Response, Refused>,
        times: &LogTimes,
        findings: &mut Findings,
    ) {
        self.now += 1;
        let span = Span { began: self.began.remove(&call).expect("the call was asked"), ended: self.now };
        let Ok(response) = result else { return };
        self.coordinator.answered(span, (request, response), &mut self.records, findings);
        Reading { logs: &mut self.logs, records: &mut self.records, span, times, findings }
            .check(request, response);
        if let Response::DescribeTopics(topics) = response {
            let partitions = topics.iter().filter(|of| of.topic.name == INPUT).flat_map(|of| &of.partitions);
            self.unsettled =
                partitions.flat_map(|of| &of.view).flat_map(|view| &view.groups).map(|of| of.lag).sum();
        }
    }

    pub(super) fn owed(&self, findings: &mut Findings) {
        if self.users.is_empty() {
            return;
        }
        findings.check("ClientsRecover", self.is_audited, || {
            "expected the producers to finish and the auditor to read all logs, but a call keeps failing"
                .to_owned()
        });
        if !self.is_audited {
            return;
        }
        self.records.owed(findings);
        self.logs.owed(&self.records, findings);
        if let Some(table) = self.logs.get(&(TABLE.to_owned(), 0)) {
            compaction::owed(table, &self.records, findings);
        }
        for (user, group) in [(KafkaUser::Member, MEMBERS), (KafkaUser::Transformer, TRANSFORMERS)] {
            for at in self.logs.partitions(INPUT).iter().filter(|_| self.users.contains(&user)) {
                self.check_position(group, at, findings);
            }
        }
        findings.check("ClientsRecover", self.unsettled == 0, || {
            format!("expected the workers to settle all events, but {} are left", self.unsettled)
        });
        for (user, group) in [(KafkaUser::Transformer, TRANSFORMERS), (KafkaUser::Worker, WORKERS)] {
            if self.users.contains(&user) {
                self.records.check_transformed(group, findings);
            }
        }
    }

    fn check_position(&self, group: &str, at: &TopicPartition, findings: &mut Findings) {
        let reached = self.coordinator.reached(group, at);
        let end = self.logs.bounds(at).end;
        findings.check("ClientsRecover", reached == end, || {
            format!("expected group {group} to commit the end {end} of {at:?}, but it stays at {reached}")
        });
    }
}
