//! A native worker. It acknowledges its deliveries and publishes one output for each, with one call or in
//! a named transaction. Each attempt has new message ids, so deduplication hides no second output.

use std::collections::VecDeque;
use std::time::Duration;

use chronon_broker::api::{
    Acknowledgement, BeginTransaction, Claim, Claimed, Delivered, EndTransaction, GroupRequest, Request,
    Response, Stage, Transact, TransactionEnd,
};
use chronon_core::types::Nanos;
use chronon_db::events::{Due, EventData};

use super::super::super::history::kafka::{NUMBER_HEADER, Outcome, Sent};
use super::super::super::names::{INPUT, OUTPUT, START_MS, WORKERS};
use super::super::calls::Turn;
use super::super::setup::event;
use super::session::{Action, Answer, call};

#[derive(Clone)]
pub(super) struct Worker {
    name: String,
    /// The current transaction, and its remaining requests.
    write: usize,
    requests: VecDeque<Request>,
    is_prepared: bool,
}

impl Worker {
    pub(super) fn new(name: String) -> Self {
        Self { name, write: 0, requests: VecDeque::new(), is_prepared: false }
    }

    /// Returns true if its transaction may have no timeout, so that it must live to end it.
    pub(super) fn is_indispensable(&self) -> bool {
        self.requests.iter().any(|request| matches!(request, Request::EndTransaction(_))) || self.is_prepared
    }

    pub(super) fn act(&mut self, answer: Option<Answer>, turn: &mut Turn<'_>) -> Action {
        let Some(answer) = answer else {
            let topic = INPUT.to_owned();
            let group = WORKERS.to_owned();
            let options = GroupRequest::default();
            let count = if turn.is_healed { 16 } else { *turn.draw.pick(&[1, 4, 16]) };
            return call(Claim {
                topic,
                group,
                options,
                worker: self.name.clone(),
                count,
                wait: Duration::from_secs(1),
            });
        };
        let mut conclude = |outcome| turn.history.conclude(self.write, outcome);
        match (&answer.request, answer.response()) {
            (_, Some(Response::Claim(Claimed { deliveries, .. }))) if !deliveries.is_empty() => {
                self.plan(deliveries, turn)
            }
            (_, Some(Response::Transact(staged))) if staged.is_accepted() => conclude(Outcome::Committed),
            (Request::Transact(_), _) if !answer.is_in_doubt => conclude(Outcome::Failed),
            // It asks for the commit nevertheless, which must fail.
            (_, Some(Response::Stage(staged))) if !staged.is_accepted() => conclude(Outcome::Failed),
            (Request::BeginTransaction(_) | Request::Stage(_), None) => {
                self.requests = [self.end(TransactionEnd::Abort)].into()
            }
            (Request::EndTransaction(_), _) if answer.result.is_none() => return call(answer.request),
            (Request::EndTransaction(_), None) if self.is_prepared => return answer.unexpected(turn),
            (Request::EndTransaction(EndTransaction { end, .. }), response) => {
                self.is_prepared = *end == TransactionEnd::Prepare && response.is_some();
                match (end, response) {
                    (TransactionEnd::Prepare, Some(_)) => {}
                    (TransactionEnd::Commit, Some(_)) => conclude(Outcome::Committed),
                    _ => conclude(Outcome::Failed),
                }
            }
            _ => {}
        }
        let Some(request) = self.requests.pop_front() else {
            return Action::Rest(if turn.is_healed { 30 } else { 300 });
        };
        if matches!(
            request,
            Request::Transact(_)
                | Request::EndTransaction(EndTransaction { end: TransactionEnd::Commit, .. })
        ) {
            turn.history.conclude(self.write, Outcome::Unknown);
        }
        call(request)
    }

    fn plan(&mut self, deliveries: &[Delivered], turn: &mut Turn<'_>) {
        self.write = turn.history.kafka.records.begin(true);
        let ack = |Delivered { membership, delivery, .. }: &Delivered| Acknowledgement {
            membership: (**membership).clone(),
            grant: delivery.grant,
            attempt: delivery.attempt,
        };
        let acks = deliveries.iter().map(ack).collect();
        let events = deliveries.iter().map(|input| (OUTPUT.to_owned(), self.output(input, turn))).collect();
        if turn.draw.below(3) > 0 {
            return self.requests.push_back(Transact { acks, events }.into());
        }
        let id = || self.write.to_string();
        let timeout = Nanos::from_millis(turn.draw.between(300, 3000));
        let mut parts = [Transact { acks, events: Vec::new() }, Transact { acks: Vec::new(), events }];
        turn.draw.shuffle(&mut parts);
        self.requests.push_back(BeginTransaction { id: id(), timeout }.into());
        self.requests.extend(parts.map(|work| Request::from(Stage { id: id(), work })));
        if turn.draw.coin() {
            self.requests.push_back(self.end(TransactionEnd::Prepare));
        }
        let commits = turn.is_healed || turn.draw.below(4) > 0;
        self.requests.push_back(self.end(if commits {
            TransactionEnd::Commit
        } else {
            TransactionEnd::Abort
        }));
    }

    fn output(&self, input: &Delivered, turn: &mut Turn<'_>) -> EventData {
        let number = input.event.meta.iter().find(|(key, _)| key == NUMBER_HEADER);
        let due_ms = (turn.draw.below(8) == 0).then(|| turn.wall_ms + turn.draw.below(1000) as i64);
        let timestamp = due_ms.unwrap_or(START_MS / 2);
        let number = turn.history.kafka.records.add(Sent {
            write: self.write,
            topic: OUTPUT.to_owned(),
            value: Some(self.name.clone().into_bytes()),
            timestamp,
            due: due_ms.map(Due::At),
            source: number.and_then(|(_, text)| Some((WORKERS, text.parse().ok()?))),
            ..Sent::default()
        });
        EventData {
            meta: vec![(NUMBER_HEADER.to_owned(), number.to_string())],
            payload: self.name.clone().into_bytes().into(),
            ..event(&number.to_string(), timestamp)
        }
    }

    fn end(&self, end: TransactionEnd) -> Request {
        EndTransaction { id: self.write.to_string(), end }.into()
    }
}
