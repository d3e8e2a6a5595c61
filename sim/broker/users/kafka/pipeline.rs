//! A node's end of a producer's connection. It drives the broker's [`Lane`] as the Kafka front end does.
//!
//! Each batch arrives as a request of its own, without waiting for the answers before it. Real refusals
//! are rare, so during the faults some calls are refused before they reach the broker.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronon_broker::api::{CallId, LogError, Produce, Refused, Response};
use chronon_broker::kafka::{Code, ConnectionState, Flight, Lane, QueuedBatch, Reaction};
use chronon_db::coordinator::TopicPartition;
use chronon_db::events::AppendError;

use super::super::super::history::kafka::{LaneHistory, ProduceReply, id_in_transaction, is_passing};
use super::super::calls::{Caller, TIMEOUT_NS, Turn};
use crate::time::WorldTime;

#[derive(Clone)]
pub(super) struct Pipeline {
    machine: usize,
    partition: TopicPartition,
    client: Client,
    /// The batches that are still in the network. A ticket is a batch's position.
    arriving: VecDeque<QueuedBatch<usize>>,
    batch_count: usize,
    state: ConnectionState,
    lane: Lane<usize>,
    running: Option<Running>,
    /// The error code of each answer so far.
    codes: Vec<Option<Code>>,
    history: LaneHistory,
}

/// A client's conclusion from the answers to all of its batches.
pub(super) enum Conclusion {
    Retry { may_be_written: bool },
    Final(Box<Result<Response, Refused>>),
}

#[derive(Clone, Copy, PartialEq)]
enum Client {
    Waiting,
    /// It has given up on the connection, and the node has not noticed.
    Silent,
    Gone,
}

#[derive(Clone)]
struct Running {
    call: Produce,
    flight: Flight<usize>,
    waited: Duration,
    attempt: Attempt,
}

#[derive(Clone, Copy, PartialEq)]
enum Attempt {
    Due(WorldTime),
    Sent(CallId),
}

impl Pipeline {
    /// Connects and sends the batches. A client that will not read the answers may ask for none.
    pub(super) fn open(machine: usize, request: Produce, is_awaited: bool, turn: &mut Turn<'_>) -> Self {
        let batch_count = request.batches.len();
        let is_acknowledged = is_awaited || batch_count == 1 || turn.draw.coin();
        let transactional_id = request.transactional_id.map(Arc::<str>::from);
        let arriving = request.batches.into_iter().enumerate().map(|(ticket, produced)| QueuedBatch {
            produced,
            transactional_id: transactional_id.clone(),
            is_acknowledged,
            ticket,
        });
        let mut pipeline = Self {
            machine,
            partition: request.partition,
            client: Client::Waiting,
            arriving: arriving.collect(),
            batch_count,
            state: ConnectionState::new(0),
            lane: Lane::default(),
            running: None,
            codes: Vec::new(),
            history: LaneHistory::new(is_acknowledged),
        };
        if !is_awaited {
            pipeline.abandon(turn);
        }
        pipeline.advance(turn);
        pipeline
    }

    pub(super) fn awaits(&self, call: CallId) -> bool {
        self.running.as_ref().is_some_and(|running| running.attempt == Attempt::Sent(call))
    }

    pub(super) fn is_over(&self) -> bool {
        self.codes.len() == self.batch_count
    }

    pub(super) fn abandon(&mut self, turn: &mut Turn<'_>) {
        if self.client == Client::Waiting {
            self.client =
                if self.batch_count > 1 && turn.draw.coin() { Client::Gone } else { Client::Silent };
        }
    }

    /// Makes the calls that are due, and lets at least one more batch arrive.
    pub(super) fn advance(&mut self, turn: &mut Turn<'_>) {
        self.make_calls(turn);
        while let Some(batch) = self.arriving.pop_front() {
            self.history.arrived(batch.produced.batch.producer);
            if let Some((position, failure)) = self.lane.push(batch) {
                self.history.answered(position, Err(failure.code.code()), &mut turn.history.findings);
                self.codes.push(Some(failure.code));
            }
            self.make_calls(turn);
            if !self.arriving.is_empty() && turn.draw.below(4) == 0 {
                break;
            }
        }
        if let Some(Running { flight, attempt: Attempt::Sent(call), .. }) = &self.running
            && self.client == Client::Gone
        {
            self.history.client_left(flight.ends_with_client, &mut turn.history.findings);
            if let Some(open) = turn.calls.open.get_mut(call).filter(|_| flight.ends_with_client) {
                open.until = turn.now;
            }
        }
    }

    pub(super) fn ended(&mut self, result: Result<Response, Refused>, turn: &mut Turn<'_>) {
        let reply = result.map(|response| match response {
            Response::Produce(results) => results,
            other => panic!("a Produce got the reply {other:?}"),
        });
        self.take_reply(reply, turn);
        self.advance(turn);
    }

    /// Returns the conclusion of a waiting client that has all answers. The first error decides.
    pub(super) fn conclusion(&self) -> Option<Conclusion> {
        if self.client != Client::Waiting || !self.is_over() {
            return None;
        }
        let results = self.history.results();
        let is_retriable = self.codes.iter().flatten().next().is_some_and(|code| code.is_retriable());
        Some(match results.iter().find_map(|result| result.as_ref().err()) {
            // Other causes go to the role even with a retriable code, so that it reports them.
            Some(cause) if is_retriable && is_passing(cause) => Conclusion::Retry {
                may_be_written: self
                    .codes
                    .iter()
                    .any(|code| matches!(code, None | Some(Code::RequestTimedOut))),
            },
            Some(LogError::Refused(refused)) => Conclusion::Final(Box::new(Err(refused.clone()))),
            _ => Conclusion::Final(Box::new(Ok(Response::Produce(results)))),
        })
    }

    fn make_calls(&mut self, turn: &mut Turn<'_>) {
        loop {
            if let Some((call, flight)) = self.lane.next_call(&self.partition) {
                self.running =
                    Some(Running { call, flight, waited: Duration::ZERO, attempt: Attempt::Due(turn.now) });
            }
            let Some(running) = &mut self.running else { return };
            if !matches!(running.attempt, Attempt::Due(due) if due <= turn.now) {
                return;
            }
            if let Err(refused) = self.state.require_open() {
                self.answer(Err(refused), turn);
                continue;
            }
            let senders = Vec::from_iter(running.call.batches.iter().map(|produced| produced.batch.producer));
            self.history.called(&senders, &mut turn.history.findings);
            if self.batch_count > 1
                && !turn.is_healed
                && let Some(reply) = draw_refusal(senders.len(), turn)
            {
                self.take_reply(reply, turn);
            } else {
                turn.call_at(self.machine, Caller::Kafka, running.call.clone().into(), TIMEOUT_NS);
                running.attempt = Attempt::Sent(turn.calls.last());
            }
        }
    }

    fn take_reply(&mut self, reply: ProduceReply, turn: &mut Turn<'_>) {
        self.history.replied(&reply);
        let running = self.running.as_mut().expect("a reply follows a call");
        if let Err(refused) = &reply
            && let Reaction::RetryAfter(pause) = self.state.react(refused, running.waited)
        {
            running.waited += pause;
            running.attempt = Attempt::Due(turn.now.after(pause.as_nanos() as u64));
        } else {
            self.history.check_closing(self.state.require_open().is_err(), &mut turn.history.findings);
            self.answer(reply, turn);
        }
    }

    fn answer(&mut self, reply: ProduceReply, turn: &mut Turn<'_>) {
        let running = self.running.take().expect("a reply follows a call");
        self.lane.finish(running.flight, reply, &mut |position, outcome| {
            let outcome = outcome.map_err(|failure| failure.code);
            self.history.answered(position, outcome.map_err(Code::code), &mut turn.history.findings);
            self.codes.push(outcome.err());
        });
    }
}

/// Sometimes returns a reply that the broker can give to a call of which it has written nothing.
fn draw_refusal(batch_count: usize, turn: &mut Turn<'_>) -> Option<ProduceReply> {
    let reason = || "an injected refusal".to_owned();
    Some(match turn.draw.below(16) {
        0 => Err(Refused::Overloaded(reason())),
        1 => Err(Refused::Unavailable(reason())),
        2 => Err(Refused::OverQuota { why: reason(), retry_after: Duration::from_millis(20) }),
        3..=5 if batch_count > 1 => {
            let mut results = vec![Err(AppendError::OutOfOrder.into()); batch_count];
            results[0] = Err(id_in_transaction());
            Ok(results)
        }
        _ => return None,
    })
}
