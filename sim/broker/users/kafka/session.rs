//! A client's connections and retries. It has one request at a time, and repeats it on a new connection
//! while the old attempt may still be running, or may not even have arrived. The batches of a Produce go
//! through a [`Pipeline`], as requests of their own.

use chronon_broker::api::{CallId, Handshake, LogError, Refused, Request, Response};
use chronon_broker::kafka::{Code, ConnectionState, TransactionApi};
use chronon_db::coordinator::CoordinatorError::{Concurrent, StaleLink};
use chronon_db::coordinator::Link;

use super::super::super::history::kafka::check_transaction_code;
use super::super::calls::{Caller, TIMEOUT_NS, Turn};
use super::pipeline::{Conclusion, Pipeline};
use crate::time::{MILLISECOND, SECOND, WorldTime};

/// A role's next step.
pub(super) enum Action {
    Call(Box<Request>),
    /// Waits for about this many milliseconds.
    Rest(u64),
    Finish,
}

/// The end of a request.
#[derive(Debug)]
pub(super) struct Answer {
    pub request: Request,
    /// `None` if the client has given up.
    pub result: Option<Result<Response, Refused>>,
    /// True if another attempt than the one with this result may have taken effect, or may still do so.
    pub is_in_doubt: bool,
}

#[derive(Clone, Default)]
pub(super) struct Session {
    request: Option<Request>,
    is_in_doubt: bool,
    /// The awaited call, and its machine.
    attempt: Option<(CallId, usize)>,
    /// The end of the client's patience with the attempt, or else of its rest.
    until: WorldTime,
    /// The connections to the coordinators of the transaction and of the group.
    links: [Option<Connection>; 2],
    /// The connections with unanswered batches. The client waits for one at most.
    pipelines: Vec<Pipeline>,
    /// The requests that the network holds back, with their latest arrivals and their machines.
    held: Vec<(WorldTime, usize, Request)>,
    late_ppm: u32,
}

/// A connection to a coordinator.
#[derive(Clone)]
struct Connection {
    machine: usize,
    state: ConnectionState,
    /// The link that follows from the replies on this connection.
    expected: Link,
}

pub(super) fn call(request: impl Into<Request>) -> Action {
    Action::Call(Box::new(request.into()))
}

impl Answer {
    pub(super) fn response(&self) -> Option<&Response> {
        self.result.as_ref()?.as_ref().ok()
    }

    /// Reports an error that a correct client must never get.
    pub(super) fn unexpected(&self, turn: &mut Turn<'_>) -> Action {
        turn.history.findings.check("ValidAccepted", false, || {
            format!("expected a valid {} to be accepted, but got {:?}", self.request.name(), self.result)
        });
        Action::Finish
    }
}

impl Connection {
    fn link(&self, transactional_id: &str, turn: &mut Turn<'_>) -> Link {
        let link = self.state.link(transactional_id);
        turn.history.findings.check("ConnectionOrder", link == self.expected, || {
            format!("expected a request to show {:?}, but it shows {link:?}", self.expected)
        });
        link
    }
}

impl Session {
    pub(super) fn new(late_ppm: u32) -> Self {
        Self { late_ppm, ..Self::default() }
    }

    pub(super) fn is_free(&self, now: WorldTime) -> bool {
        self.request.is_none() && self.until <= now
    }

    pub(super) fn holds_requests(&self) -> bool {
        !self.held.is_empty()
    }

    pub(super) fn awaits(&self, call: CallId) -> bool {
        self.attempt.is_some_and(|(own, _)| own == call)
            || self.pipelines.iter().any(|pipeline| pipeline.awaits(call))
    }

    pub(super) fn rest_until(&mut self, until: WorldTime) {
        self.until = until;
    }

    pub(super) fn send(&mut self, request: Request, turn: &mut Turn<'_>) {
        // Late requests do most harm in the middle of a later transaction.
        if matches!(request, Request::Produce(_) | Request::EndKafkaTransaction(_)) && self.holds_requests() {
            let now = turn.now;
            let draw = &mut *turn.draw;
            self.held.iter_mut().filter(|_| draw.below(3) == 0).for_each(|(at, ..)| *at = now);
            self.release(turn);
            self.until = self.until.max(turn.now.after(MILLISECOND));
        }
        (self.request, self.is_in_doubt) = (Some(request), false);
        self.try_again(turn);
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) -> Option<Answer> {
        self.release(turn);
        for pipeline in &mut self.pipelines {
            pipeline.advance(turn);
        }
        if let Some(answer) = self.conclude_produce(turn) {
            return Some(answer);
        }
        if self.until <= turn.now && self.attempt.take().is_some() {
            for pipeline in &mut self.pipelines {
                pipeline.abandon(turn);
            }
            self.close();
            return self.back_off(turn);
        }
        self.try_again(turn);
        None
    }

    pub(super) fn ended(
        &mut self,
        call: CallId,
        result: Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) -> Option<Answer> {
        if let Some(pipeline) = self.pipelines.iter_mut().find(|pipeline| pipeline.awaits(call)) {
            pipeline.ended(result, turn);
            return self.conclude_produce(turn);
        }
        let (_, machine) = self.attempt.take()?;
        self.until = turn.now;
        match &result {
            Ok(Response::Handshake(link)) => {
                let mut state = ConnectionState::new(0);
                state.note_handshake(*link);
                *self.link()? = Some(Connection { machine, state, expected: *link });
                self.try_again(turn);
                return None;
            }
            Err(Refused::Unavailable(_))
            | Ok(Response::EndKafkaTransaction(Err(StaleLink)) | Response::StageOffsets(Err(StaleLink))) => {
                self.close()
            }
            Err(Refused::Overloaded(_)) | Ok(Response::AddToTransaction(Err(Concurrent))) => {}
            _ => {
                if let Ok(Response::AddToTransaction(Ok(number))) = &result
                    && let Some(Request::AddToTransaction(request)) = &self.request
                    && let Some(connection) = &mut self.links[0]
                {
                    connection.state.note_added(&request.transactional_id, *number);
                    connection.expected.added = *number;
                }
                return self.finish(Some(result));
            }
        }
        self.back_off(turn)
    }

    /// Drops the pipelines that are over, and ends the attempt if the awaited one is among them.
    fn conclude_produce(&mut self, turn: &mut Turn<'_>) -> Option<Answer> {
        let conclusion = self.pipelines.iter().find_map(Pipeline::conclusion);
        self.pipelines.retain(|pipeline| !pipeline.is_over());
        let conclusion = conclusion?;
        self.attempt = None;
        self.until = turn.now;
        match conclusion {
            Conclusion::Retry { may_be_written } => {
                self.is_in_doubt |= may_be_written;
                self.back_off(turn)
            }
            Conclusion::Final(result) => self.finish(Some(*result)),
        }
    }

    fn try_again(&mut self, turn: &mut Turn<'_>) {
        let is_due = self.attempt.is_none() && self.until <= turn.now;
        let Some(mut request) = self.request.as_ref().filter(|_| is_due).cloned() else { return };
        let mut machine = turn.some_machine();
        match self.link() {
            None => {}
            Some(None) => request = Handshake.into(),
            Some(Some(connection)) => {
                machine = connection.machine;
                match &mut request {
                    Request::EndKafkaTransaction(call) => {
                        call.link = connection.link(&call.transactional_id, turn)
                    }
                    Request::StageOffsets(call) => call.link = connection.link(&call.transactional_id, turn),
                    _ => {}
                }
            }
        }
        let is_late = !turn.is_healed && turn.draw.chance(self.late_share(&request));
        let waits =
            turn.is_healed || matches!(request, Request::JoinKafkaGroup(_) | Request::SyncKafkaGroup(_));
        let patience_ns = if waits { TIMEOUT_NS } else { turn.draw.between(SECOND / 2, 3 * SECOND) };
        self.until = if is_late { turn.now } else { turn.now.after(patience_ns) };
        let call = if is_late && turn.draw.below(4) > 0 {
            self.held.push((turn.in_about(3 * SECOND / 2), machine, request));
            NO_CALL
        } else {
            self.deliver(machine, request, !is_late, turn)
        };
        self.attempt = Some((call, machine));
    }

    /// Lets a request reach its node. Returns the call whose reply is the client's answer.
    fn deliver(&mut self, machine: usize, request: Request, is_awaited: bool, turn: &mut Turn<'_>) -> CallId {
        if let Request::Produce(request) = request {
            self.pipelines.push(Pipeline::open(machine, request, is_awaited, turn));
            return NO_CALL;
        }
        turn.call_at(machine, Caller::Kafka, request, TIMEOUT_NS);
        if is_awaited { turn.calls.last() } else { NO_CALL }
    }

    fn late_share(&self, request: &Request) -> u32 {
        match request {
            Request::Handshake(_)
            | Request::Fetch(_)
            | Request::ListOffset(_)
            | Request::DescribeKafkaGroup(_) => 0,
            // A late one fences its own client or holds deliveries, and too many would stop all progress.
            Request::InitProducer(_) | Request::JoinKafkaGroup(_) | Request::Claim(_) => self.late_ppm / 4,
            Request::EndKafkaTransaction(_) | Request::StageOffsets(_) => (2 * self.late_ppm).min(1_000_000),
            _ => self.late_ppm,
        }
    }

    fn release(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now;
        for (_, machine, request) in Vec::from_iter(self.held.extract_if(.., |(at, ..)| *at <= now)) {
            self.deliver(machine, request, false, turn);
        }
    }

    /// Returns the request's connection, if the broker tells its connections apart.
    fn link(&mut self) -> Option<&mut Option<Connection>> {
        match self.request.as_ref()? {
            Request::AddToTransaction(_) | Request::EndKafkaTransaction(_) => Some(&mut self.links[0]),
            Request::StageOffsets(_) => Some(&mut self.links[1]),
            _ => None,
        }
    }

    fn close(&mut self) {
        self.is_in_doubt = true;
        self.link().map(Option::take);
    }

    fn back_off(&mut self, turn: &mut Turn<'_>) -> Option<Answer> {
        if !turn.is_healed && turn.draw.below(10) == 0 {
            return self.finish(None);
        }
        self.until = turn.in_about(60 * MILLISECOND);
        None
    }

    fn finish(&mut self, result: Option<Result<Response, Refused>>) -> Option<Answer> {
        Some(Answer { request: self.request.take()?, result, is_in_doubt: self.is_in_doubt })
    }
}

/// Maps the failure of a transactional request to its code, and shows both to the oracle.
pub(super) fn classify(
    request: &Request,
    version: i16,
    result: &Result<Response, Refused>,
    turn: &mut Turn<'_>,
) {
    let api = match request {
        Request::InitProducer(call) => {
            TransactionApi::InitProducer { is_transactional: call.transactional_id.is_some() }
        }
        Request::AddToTransaction(_) => TransactionApi::AddPartitions,
        Request::StageOffsets(_) => TransactionApi::StageOffsets,
        Request::EndKafkaTransaction(_) => TransactionApi::End,
        _ => return,
    };
    let error: LogError = match result {
        Err(refused) => refused.clone().into(),
        Ok(
            Response::InitProducer(Err(error))
            | Response::AddToTransaction(Err(error))
            | Response::StageOffsets(Err(error))
            | Response::EndKafkaTransaction(Err(error)),
        ) => error.clone().into(),
        Ok(_) => return,
    };
    let code = api.code(version, error.clone()).map(Code::code);
    check_transaction_code(request, version, &error, code, &mut turn.history.findings);
}

/// Stands for a call whose reply does not go straight to the client. Calls count from 1.
const NO_CALL: CallId = CallId(0);
