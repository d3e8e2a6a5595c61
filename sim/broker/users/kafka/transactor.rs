//! A transactional producer. With a [`Member`] it makes one output of each input; otherwise it writes at
//! random. Like Kafka's clients, it raises its epoch to abort while a request is unanswered.

use std::collections::VecDeque;

use chronon_broker::api::{
    AddToTransaction, EndKafkaTransaction, InitProducer, LogError, Produce, Request, Response, StageOffsets,
};
use chronon_core::collections::sorted::SortedMap;
use chronon_core::types::Nanos;
use chronon_db::coordinator::CoordinatorError::Fenced;
use chronon_db::coordinator::{Link, ProducerEpoch};
use chronon_db::events::AppendError::{OldEpoch, TransactionOver};

use super::super::super::history::kafka::Outcome;
use super::super::super::names::{OUTPUT, TRANSFORMERS};
use super::super::calls::Turn;
use super::batches::Sender;
use super::member::Member;
use super::session::{Action, Answer, call};
use crate::config::KAFKA_TOPICS;

#[derive(Clone)]
pub(super) struct Transactor {
    id: String,
    member: Option<Member>,
    /// `None` while it needs a new epoch.
    sender: Option<Sender>,
    current: Option<ProducerEpoch>,
    /// The open transaction, and its remaining requests.
    write: Option<usize>,
    requests: VecDeque<Request>,
}

impl Transactor {
    pub(super) fn new(id: String, member: Option<Member>) -> Self {
        Self { id, member, sender: None, current: None, write: None, requests: VecDeque::new() }
    }

    pub(super) fn act(&mut self, mut answer: Option<Answer>, turn: &mut Turn<'_>) -> Action {
        if let (Some(write), Some(answer)) = (self.write, &answer) {
            return self.proceed(write, answer, turn);
        }
        if let Some(answer) = answer.take_if(|_| self.sender.is_none()) {
            match &answer.result {
                Some(Ok(Response::InitProducer(verdict @ (Ok(_) | Err(Fenced))))) => {
                    self.current = verdict.clone().ok();
                    self.sender = self.current.map(|producer| Sender::new(producer, true));
                }
                Some(_) => return answer.unexpected(turn),
                None => {}
            }
        }
        if self.sender.is_none() {
            let timeout =
                Nanos::from_millis(if turn.is_healed { 3000 } else { turn.draw.between(300, 4000) });
            return call(InitProducer {
                transactional_id: Some(self.id.clone()),
                timeout,
                current: self.current,
            });
        }
        let (topics, sources) = match self.member.as_mut().map(|member| member.poll(answer, turn)) {
            Some(Err(action)) => return action,
            Some(Ok(inputs)) => {
                (OUTPUT, inputs.into_iter().map(|input| Some((TRANSFORMERS, input))).collect())
            }
            None => (*turn.draw.pick(&[OUTPUT, KAFKA_TOPICS]), vec![None; turn.draw.between(2, 4) as usize]),
        };
        let write = self.plan(topics, sources, turn);
        self.next(write, turn)
    }

    /// Plans a transaction that spreads one record for each source over the topics with this prefix.
    fn plan(
        &mut self,
        topics: &str,
        sources: Vec<Option<(&'static str, usize)>>,
        turn: &mut Turn<'_>,
    ) -> usize {
        let sender = self.sender.as_mut().expect("the producer has an epoch");
        let id = || self.id.clone();
        let producer = sender.producer;
        let link = Link::default();
        let write = turn.history.kafka.records.begin(true);
        let all = turn.history.kafka.logs.partitions(topics);
        let mut shares = SortedMap::<_, Vec<_>>::new();
        sources
            .into_iter()
            .for_each(|source| shares.entry(turn.draw.pick(&all).clone()).or_default().push(source));
        let mut shares = Vec::from_iter(shares);
        turn.draw.shuffle(&mut shares);
        self.requests.clear();
        // This is AddOffsetsToTxn, which begins a transaction without records.
        if shares.is_empty() {
            self.requests.push_back(
                AddToTransaction { transactional_id: id(), producer, partitions: Vec::new() }.into(),
            );
        }
        for added in shares.chunks(*turn.draw.pick(&[1, 8, 8])) {
            let partitions = added.iter().map(|(at, _)| at.clone()).collect();
            self.requests.push_back(AddToTransaction { transactional_id: id(), producer, partitions }.into());
            for (at, sources) in added {
                for some in sources.chunks(BATCH_RECORDS_MAX) {
                    let batches = vec![sender.batch((write, at), some, turn)];
                    self.requests.push_back(
                        Produce { partition: at.clone(), transactional_id: Some(id()), batches }.into(),
                    );
                }
            }
        }
        if let Some(commit) = self.member.as_ref().map(|member| member.commit(write)) {
            self.requests.push_back(StageOffsets { transactional_id: id(), producer, link, commit }.into());
        }
        let commits = turn.is_healed || turn.draw.below(5) > 0;
        self.requests
            .push_back(EndKafkaTransaction { transactional_id: id(), producer, link, commits }.into());
        *self.write.insert(write)
    }

    fn next(&mut self, write: usize, turn: &mut Turn<'_>) -> Action {
        let request = self.requests.pop_front().expect("the last request ends the transaction");
        if asks_for_commit(&request) {
            // A rebalance has aborted every transaction that held offsets of an earlier generation.
            let is_doomed = self.member.as_ref().is_some_and(|member| member.is_outdated(turn));
            turn.history.conclude(write, if is_doomed { Outcome::Failed } else { Outcome::Unknown });
        }
        call(request)
    }

    fn proceed(&mut self, write: usize, answer: &Answer, turn: &mut Turn<'_>) -> Action {
        let has_ended = match answer.response() {
            Some(Response::AddToTransaction(Ok(_)) | Response::StageOffsets(Ok(()))) => {
                return self.next(write, turn);
            }
            Some(Response::Produce(results)) => match results[..] {
                [Ok(_)] => return self.next(write, turn),
                [Err(LogError::Append(OldEpoch | TransactionOver))] => false,
                _ => return answer.unexpected(turn),
            },
            Some(Response::StageOffsets(Err(error)))
                if self.member.as_mut().is_some_and(|of| of.recovers_from(error)) =>
            {
                if let Some(Request::EndKafkaTransaction(end)) = self.requests.front_mut() {
                    end.commits = false;
                }
                return self.next(write, turn);
            }
            Some(Response::EndKafkaTransaction(verdict @ (Ok(()) | Err(Fenced)))) => verdict.is_ok(),
            Some(Response::AddToTransaction(Err(Fenced)) | Response::StageOffsets(Err(Fenced))) => false,
            None if answer.result.is_none() => false,
            _ => return answer.unexpected(turn),
        };
        let outcome = match asks_for_commit(&answer.request) {
            true if has_ended => Outcome::Committed,
            true if answer.is_in_doubt => Outcome::Unknown,
            _ => Outcome::Failed,
        };
        turn.history.conclude(write, outcome);
        self.write = None;
        self.sender.take_if(|_| !has_ended);
        match &mut self.member {
            None if turn.is_healed && outcome == Outcome::Committed => return Action::Finish,
            None => return Action::Rest(600),
            Some(member) if outcome != Outcome::Committed => member.rewind(),
            Some(_) => {}
        }
        Action::Rest(0)
    }
}

fn asks_for_commit(request: &Request) -> bool {
    matches!(request, Request::EndKafkaTransaction(end) if end.commits)
}

/// Keeps a batch within the command limit of a simulated node.
const BATCH_RECORDS_MAX: usize = 12;
