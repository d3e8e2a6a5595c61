//! Users of logs, Kafka groups and transactions. Each is a *role*, which chooses one request after another,
//! and a [`Session`], which gets it answered.
//!
//! During the fault phase, a client may stall between two requests. It may also be replaced meanwhile, and
//! then goes on as a zombie for a few requests.

mod admin;
mod batches;
mod member;
mod pipeline;
mod producer;
mod reader;
mod session;
mod transactor;
mod worker;

use chronon_broker::api::{CallId, Refused, Request, Response};
use chronon_core::collections::sorted::SortedMap;

use super::super::names::{INPUT, MEMBERS, TABLE, TRANSFORMERS, WINDOW};
use super::calls::Turn;
use crate::config::{BrokerSetup, KafkaUser};
use crate::time::{MILLISECOND, SECOND};
use admin::Admin;
use member::Member;
use producer::Producer;
use reader::{Auditor, Reader};
use session::{Action, Answer, Session};
use transactor::Transactor;
use worker::Worker;

#[derive(Clone)]
pub(super) struct KafkaUsers {
    clients: Vec<Client>,
    /// The users who start once the topics exist, by their numbers.
    waiting: SortedMap<usize, KafkaUser>,
    late_ppm: u32,
    has_auditor: bool,
}

#[derive(Clone)]
struct Client {
    role: Role,
    session: Session,
    /// The user and its number, from which its replacement starts.
    origin: Option<(usize, KafkaUser)>,
    /// The requests that a zombie has left, or zero for a client that has finished.
    requests_left: Option<u64>,
}

#[derive(Clone)]
enum Role {
    Admin(Admin),
    Producer(Producer),
    Reader(Reader),
    Auditor(Auditor),
    Member(Member),
    Transactor(Box<Transactor>),
    Worker(Worker),
}

impl KafkaUsers {
    pub(super) fn new(setup: &BrokerSetup) -> Self {
        let admin = (!setup.kafka.is_empty()).then(|| Client::new(Role::Admin(Admin::creator(setup)), 0));
        Self {
            clients: admin.into_iter().collect(),
            waiting: setup.kafka.iter().copied().enumerate().collect(),
            late_ppm: setup.kafka_late_ppm,
            has_auditor: setup.kafka.is_empty(),
        }
    }

    pub(super) fn tick(&mut self, turn: &mut Turn<'_>) {
        self.clients.retain(|client| client.requests_left != Some(0) || client.session.holds_requests());
        if self.clients.is_empty() {
            let users = std::mem::take(&mut self.waiting);
            self.clients.extend(users.into_iter().map(|origin| Client::of(origin, self.late_ppm, turn)));
        }
        if turn.is_healed && !self.has_auditor && self.clients.iter().all(Client::only_consumes) {
            self.has_auditor = true;
            self.clients.push(Client::new(Role::Auditor(Auditor::default()), 0));
        }
        for index in 0..self.clients.len() {
            let answer = self.clients[index].session.tick(turn);
            self.proceed(index, answer, turn);
        }
    }

    pub(super) fn ended(
        &mut self,
        call: CallId,
        request: &Request,
        result: Result<Response, Refused>,
        turn: &mut Turn<'_>,
    ) {
        // Calls take the versions 0 to 4 of their API in turn.
        session::classify(request, (call.0 % 5) as i16, &result, turn);
        if let Some(index) = self.clients.iter().position(|client| client.session.awaits(call))
            && let Some(answer) = self.clients[index].session.ended(call, result, turn)
        {
            self.proceed(index, Some(answer), turn);
        }
    }

    fn proceed(&mut self, index: usize, answer: Option<Answer>, turn: &mut Turn<'_>) {
        let client = &mut self.clients[index];
        if client.requests_left == Some(0) || !client.session.is_free(turn.now) {
            return;
        }
        let action = client.role.act(answer, turn);
        if !matches!(&client.role, Role::Worker(worker) if worker.is_indispensable()) {
            client.requests_left = client.requests_left.map(|left| left - 1);
        }
        match action {
            Action::Finish => client.requests_left = Some(0),
            _ if client.requests_left == Some(0) => {}
            Action::Rest(ms) => client.session.rest_until(turn.in_about(ms * MILLISECOND)),
            Action::Call(request) => {
                let may_stall =
                    matches!(client.role, Role::Member(_) | Role::Transactor(_) | Role::Worker(_));
                let stalls = may_stall && !turn.is_healed && turn.draw.below(STALL_EVERY) == 0;
                if stalls {
                    client.session.rest_until(turn.in_about(3 * SECOND / 2));
                }
                client.session.send(*request, turn);
                if let Some(origin) = client.origin.take_if(|_| stalls && turn.draw.below(3) > 0) {
                    client.requests_left = Some(turn.draw.between(1, 5));
                    self.clients.push(Client::of(origin, self.late_ppm, turn));
                }
            }
        }
    }
}

impl Client {
    fn new(role: Role, late_ppm: u32) -> Self {
        Self { role, session: Session::new(late_ppm), origin: None, requests_left: None }
    }

    fn of((number, user): (usize, KafkaUser), late_ppm: u32, turn: &mut Turn<'_>) -> Self {
        let name = format!("{}-{number}", user.word());
        let is_static = number.is_multiple_of(2);
        let role = match user {
            KafkaUser::Producer => Role::Producer(Producer::new(INPUT)),
            KafkaUser::Compaction => Role::Producer(Producer::new(TABLE)),
            KafkaUser::Retention => Role::Producer(Producer::new(WINDOW)),
            KafkaUser::Reader => Role::Reader(Reader::default()),
            KafkaUser::Member => Role::Member(Member::new(MEMBERS, &name, is_static)),
            KafkaUser::Transformer => {
                let member = Member::new(TRANSFORMERS, &name, is_static);
                // With a new transactional id, only the group can fence the predecessor.
                let id = format!("{name}-{}", turn.draw.below(2));
                Role::Transactor(Box::new(Transactor::new(id, Some(member))))
            }
            KafkaUser::Writer => Role::Transactor(Box::new(Transactor::new(name, None))),
            KafkaUser::Worker => Role::Worker(Worker::new(name)),
            KafkaUser::Resizer => Role::Admin(Admin::resizer()),
        };
        Self { origin: Some((number, user)), ..Self::new(role, late_ppm) }
    }

    fn only_consumes(&self) -> bool {
        matches!(self.origin, Some((_, KafkaUser::Member | KafkaUser::Transformer | KafkaUser::Worker)))
            && !self.session.holds_requests()
    }
}

impl Role {
    /// Takes the answer to the last request, or `None` at the start and after a rest.
    fn act(&mut self, answer: Option<Answer>, turn: &mut Turn<'_>) -> Action {
        match self {
            Self::Admin(admin) => admin.act(answer, turn),
            Self::Producer(producer) => producer.act(answer, turn),
            Self::Reader(reader) => reader.act(answer, turn),
            Self::Auditor(auditor) => auditor.act(answer, turn),
            Self::Member(member) => member.act(answer, turn),
            Self::Transactor(transactor) => transactor.act(answer, turn),
            Self::Worker(worker) => worker.act(answer, turn),
        }
    }
}

/// The mean number of requests between two stalls of a client.
const STALL_EVERY: u64 = 40;
