//! Answers read-only queries of a group's state.
//!
//! A stale query is answered at once. A linearizable query waits for a read index, and then for the
//! state to reach that index and the least schema. A long poll waits until the application reports it as ready, or until
//! its timeout. A request for a frozen state waits in the same ways. Any of them may then wait for rows on disk.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::cold_queries::{ColdQueries, ColdQuery, Purpose};
use super::long_polls::LongPolls;
use super::{Lifecycle, Node, NodeEffects};
use crate::codec;
use crate::consensus::{ReadTicket, Replica};
use crate::kernel::runs::{BlockCache, Search, Source};
use crate::kernel::{
    ANSWER_BYTES_MAX, ChrApplication, DeadQuery, Executor, FreezeAnswer, FreezeRequest, Halt,
};
use crate::node::freezes::Freezes;
use crate::node::io::{About, Freshness, NodeEffect, Query, QueryAnswer, Route};
use crate::types::slices::ExcerptRequest;
use crate::types::{Blob, GroupId, Mark, Marks, Monotonic, Nanos, Op, u64_of};

/// The pending queries of one group.
#[derive(Clone)]
pub(in crate::node) struct Queries<A: ChrApplication> {
    /// Linearizable queries, answered in order of arrival.
    waiting: VecDeque<Waiting<A>>,
    /// Long polls.
    awaiting: LongPolls<LongPoll<A>>,
    /// The applied op at which the long polls were last checked.
    looked_at: Op,
    pub freezes: Freezes<A>,
    pub reading: ColdQueries<A>,
}

#[derive(Clone)]
struct Waiting<A: ChrApplication> {
    route: Route,
    number: u64,
    request: DecodedQuery<A>,
    ticket: ReadTicket,
    /// The first read index that covered it. Later queries raise the replica's index, which a
    /// state that always lags would never reach.
    index: Option<Op>,
    since: Monotonic,
}

#[derive(Clone)]
struct LongPoll<A: ChrApplication> {
    route: Route,
    number: u64,
    request: DecodedQuery<A>,
    until: Monotonic,
    /// The parts of the state that it watches, unless it watches all.
    parts: Option<Vec<u32>>,
}

/// A decoded query.
#[derive(Clone)]
enum DecodedQuery<A: ChrApplication> {
    State(A::QueryRequest),
    Dead(DeadQuery),
    Freeze(FreezeRequest),
}

impl<A: ChrApplication> DecodedQuery<A> {
    /// Returns true if a long poll can be answered now. A panic counts as an answer.
    fn is_query_ready(&self, executor: &Executor<A>, freezes: &Freezes<A>) -> bool {
        match self {
            // Only the rows on disk can tell, so the poll must read them.
            Self::State(request) if executor.search_for_query(request).is_some() => true,
            Self::State(request) => executor.is_query_ready(request).unwrap_or(true),
            Self::Dead(_) => true,
            Self::Freeze(request) => freezes.is_ready(request),
        }
    }

    /// Returns the search for the rows on disk that the query needs, with the query and the state that need them.
    fn search<'a>(
        &self,
        executor: &'a Executor<A>,
        freezes: &'a Freezes<A>,
    ) -> Option<(Search, A::QueryRequest, &'a Executor<A>)> {
        match self {
            Self::State(request) => Some((executor.search_for_query(request)?, request.clone(), executor)),
            Self::Freeze(FreezeRequest::Read(id, query)) => {
                let frozen = freezes.state(*id)?;
                let request = codec::decode(query.as_slice()).ok()?;
                Some((frozen.search_for_query(&request)?, request, frozen))
            }
            Self::Freeze(_) | Self::Dead(_) => None,
        }
    }

    fn watched_parts(&self, executor: &Executor<A>) -> Option<Vec<u32>> {
        let Self::State(request) = self else { return None };
        executor.application().watched_parts(executor.state(), request)
    }

    fn excerpt_request(&self, executor: &Executor<A>) -> Option<ExcerptRequest> {
        let Self::State(request) = self else { return None };
        executor.application().excerpt_request(executor.state(), request)
    }

    fn read(query: &Query, executor: &Executor<A>) -> Result<Self, QueryAnswer> {
        let body = query.body.as_slice();
        let read = match query.about {
            About::State => codec::decode(body).map(|request| {
                match executor.application().freeze_request(executor.state(), &request) {
                    Some(freeze) => Self::Freeze(freeze),
                    None => Self::State(request),
                }
            }),
            About::Dead => codec::decode(body).map(Self::Dead),
        };
        read.map_err(|_| QueryAnswer::Malformed)
    }
}

impl<A: ChrApplication> Default for Queries<A> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            awaiting: LongPolls::default(),
            looked_at: Op::GENESIS,
            freezes: Freezes::default(),
            reading: ColdQueries::default(),
        }
    }
}

impl<A: ChrApplication> Queries<A> {
    /// Answers the queries whose read index is confirmed and applied, and the long polls that are
    /// ready.
    pub(in crate::node) fn settle(
        &mut self,
        replica: &Replica,
        executor: &Executor<A>,
        effects: &mut NodeEffects,
        marks: &mut dyn Marks,
    ) {
        self.freezes.follow(executor);
        let indexed = self.waiting.partition_point(|waiting| waiting.index.is_some());
        for waiting in self.waiting.range_mut(indexed..) {
            let Some(index) = replica.read_index(waiting.ticket) else { break };
            waiting.index = Some(index);
        }
        // A later index is as valid, and is lower if a view change has cut the log.
        let lowest = |waiting: &Waiting<A>| waiting.index.min(replica.read_index(waiting.ticket));
        let mut is_ready = |waiting: &mut Waiting<A>| match lowest(waiting) {
            Some(index) if index > executor.applied() => {
                marks.hit(Mark::QueryWaitsToBeApplied);
                false
            }
            index => index.is_some() && !executor.lacks_least_schema(),
        };
        while let Some(Waiting { route, number, request, .. }) = self.waiting.pop_front_if(&mut is_ready) {
            if let DecodedQuery::Freeze(FreezeRequest::Confirm(id)) = &request {
                self.freezes.confirm(*id, executor);
            }
            self.respond((route, number), request, Purpose::Answer, replica, executor, effects);
        }
        let looked_at = core::mem::replace(&mut self.looked_at, executor.applied());
        if looked_at != executor.applied() && self.awaiting.len() > 0 {
            let changed = executor.application().parts_changed_after(executor.state(), looked_at);
            let is_over = |awaiting: &LongPoll<A>, freezes: &Freezes<A>| {
                // A part may have been replaced by one of another number, whose changes the poll would miss.
                awaiting.request.is_query_ready(executor, freezes)
                    || awaiting.parts.is_some() && awaiting.request.watched_parts(executor) != awaiting.parts
            };
            for LongPoll { route, number, request, until, .. } in
                self.awaiting.take(changed, |awaiting| is_over(awaiting, &self.freezes))
            {
                self.respond((route, number), request, Purpose::Poll { until }, replica, executor, effects);
            }
        }
    }

    /// Answers the queries whose rows on disk have all been read.
    pub(in crate::node) fn advance_reads(
        &mut self,
        replica: &Replica,
        executor: &Executor<A>,
        cache: &mut BlockCache,
        effects: &mut NodeEffects,
    ) {
        let source = &mut Source { cache, log: &|op| replica.committed_payload(op) };
        while self.reading.len() > 0 {
            let complete = self.reading.take_complete(executor.application(), source);
            if complete.is_empty() {
                return;
            }
            complete.into_iter().for_each(|query| self.finish_reading(query, executor, effects));
        }
    }

    fn finish_reading(&mut self, query: ColdQuery<A>, executor: &Executor<A>, effects: &mut NodeEffects) {
        let ColdQuery { route, number, request, purpose, state, op, .. } = query;
        if let Purpose::Poll { until } = purpose
            && executor.is_query_ready_in(&state, &request) == Ok(false)
        {
            if op == executor.applied() {
                return self.await_change((route, number), DecodedQuery::State(request), until, executor);
            }
            // The poll would miss the entries that were applied while it read.
            let search = executor.search_for_query(&request);
            return match search {
                Some(search) => {
                    self.reading.add(ColdQuery::new(route, number, request, purpose, executor), search)
                }
                None if executor.is_query_ready(&request) == Ok(false) => {
                    self.await_change((route, number), DecodedQuery::State(request), until, executor);
                }
                None => {
                    let answer =
                        answer_from(executor, (executor.state(), executor.applied()), request, purpose);
                    effects.push(NodeEffect::Answer { route, number, answer });
                }
            };
        }
        let answer = answer_from(executor, (&state, op), request, purpose);
        effects.push(NodeEffect::Answer { route, number, answer });
    }

    fn await_change(
        &mut self,
        (route, number): (Route, u64),
        request: DecodedQuery<A>,
        until: Monotonic,
        executor: &Executor<A>,
    ) {
        let parts = request.watched_parts(executor);
        self.awaiting.add(LongPoll { route, number, request, until, parts: parts.clone() }, parts);
    }

    /// Answers a query, or starts to read the rows that it needs.
    fn respond(
        &mut self,
        (route, number): (Route, u64),
        request: DecodedQuery<A>,
        purpose: Purpose,
        replica: &Replica,
        executor: &Executor<A>,
        effects: &mut NodeEffects,
    ) {
        match request.search(executor, &self.freezes) {
            Some((search, inner, queried)) => {
                let purpose =
                    if let DecodedQuery::Freeze(_) = request { Purpose::AnswerFrozen } else { purpose };
                self.reading.add(ColdQuery::new(route, number, inner, purpose, queried), search);
            }
            None => {
                let answer = answer(replica, executor, &self.freezes, request);
                effects.push(NodeEffect::Answer { route, number, answer });
            }
        }
    }

    /// Answers all pending queries with `Halted`.
    pub(in crate::node) fn halt(&mut self, halt: &Halt, effects: &mut NodeEffects) {
        self.end_all(&QueryAnswer::Halted(halt.clone()), effects);
    }

    pub(in crate::node) fn end_all(&mut self, answer: &QueryAnswer, effects: &mut NodeEffects) {
        self.freezes = Freezes::default();
        let waiting = self.waiting.drain(..).map(|waiting| (waiting.route, waiting.number));
        let awaiting =
            self.awaiting.take(None, |_| true).into_iter().map(|awaiting| (awaiting.route, awaiting.number));
        let reading = self.reading.take_all().map(|query| (query.route, query.number));
        for (route, number) in waiting.chain(awaiting).chain(reading) {
            effects.push(NodeEffect::Answer { route, number, answer: answer.clone() });
        }
    }

    /// Answers `Busy` to the queries that have waited for a read index, or for rows on disk, for `patience`.
    fn expire(&mut self, now: Monotonic, patience: Nanos, effects: &mut NodeEffects, marks: &mut dyn Marks) {
        let is_over = |waiting: &mut Waiting<A>| now.since(waiting.since) >= patience;
        while let Some(Waiting { route, number, .. }) = self.waiting.pop_front_if(is_over) {
            marks.hit(Mark::QueryGivenUp);
            effects.push(NodeEffect::Answer { route, number, answer: QueryAnswer::Busy });
        }
        for ColdQuery { route, number, .. } in self.reading.take_overdue(now, patience) {
            effects.push(NodeEffect::Answer { route, number, answer: QueryAnswer::Busy });
        }
    }
}

fn answer<A: ChrApplication>(
    replica: &Replica,
    executor: &Executor<A>,
    freezes: &Freezes<A>,
    asked: DecodedQuery<A>,
) -> QueryAnswer {
    let (op, body) = match asked {
        DecodedQuery::State(request) => {
            return answer_from(executor, (executor.state(), executor.applied()), request, Purpose::Answer);
        }
        DecodedQuery::Dead(question) => {
            (executor.applied(), codec::encode(&executor.outbox().dead().query(&question)))
        }
        DecodedQuery::Freeze(request) => match freezes.answer(&request, replica) {
            Ok((op, answer)) => (op, answer.body()),
            Err(failure) => return failure,
        },
    };
    bounded_answer(op, body)
}

/// Answers from a state as of an op, which has all the rows that the query needs.
fn answer_from<A: ChrApplication>(
    executor: &Executor<A>,
    (state, op): (&A::State, Op),
    request: A::QueryRequest,
    purpose: Purpose,
) -> QueryAnswer {
    match executor.query_state(state, op, request).map(|response| codec::encode(&response)) {
        Ok(body) if purpose == Purpose::AnswerFrozen => {
            bounded_answer(op, FreezeAnswer::View(body.into()).body())
        }
        Ok(body) => bounded_answer(op, body),
        Err(what) => QueryAnswer::Panicked { what },
    }
}

fn bounded_answer(op: Op, body: Vec<u8>) -> QueryAnswer {
    if u64_of(body.len()) > u64::from(ANSWER_BYTES_MAX) {
        return QueryAnswer::TooLong { max: ANSWER_BYTES_MAX };
    }
    QueryAnswer::State { op, body: Blob::from(body) }
}

impl<A: ChrApplication, M: Marks> Node<A, M> {
    pub(super) fn on_query(&mut self, route: Route, query: &Query, effects: &mut NodeEffects) {
        if matches!(self.lifecycle, Lifecycle::Halted(_)) {
            return;
        }
        if let Err(answer) = self.take_query(route, query, effects) {
            effects.push(NodeEffect::Answer { route, number: query.number, answer });
        }
    }

    /// Queues the query, or returns its immediate answer as `Err`.
    fn take_query(
        &mut self,
        route: Route,
        query: &Query,
        effects: &mut NodeEffects,
    ) -> Result<(), QueryAnswer> {
        if !self.may_show(query.group) {
            return Err(QueryAnswer::Busy);
        }
        let group = self.group(query.group).ok_or(QueryAnswer::UnknownGroup)?;
        let request = DecodedQuery::read(query, group.executor())?;
        // The disk may have been wiped and have lost state that this node showed before. Only a
        // quorum can rule that out.
        if group.awaits_handshake() {
            self.marks.hit(Mark::QueryBeforeArrival);
            return Err(QueryAnswer::Busy);
        }
        if let Some(halt) = group.halted() {
            return Err(QueryAnswer::Halted(halt.clone()));
        }
        if let Some(wanted) = request.excerpt_request(group.executor()) {
            return self.read_excerpts(route, query, &wanted, effects);
        }
        if let DecodedQuery::Freeze(freeze) = &request {
            self.receive_freeze(query.group, freeze);
        }
        let group = self.group(query.group).ok_or(QueryAnswer::UnknownGroup)?;
        let waiting =
            group.queries.waiting.len() + group.queries.awaiting.len() + group.queries.reading.len();
        let is_full = u64_of(waiting) >= u64::from(self.config.limits.queue_requests_max);
        let awaits_none = |freshness| match freshness {
            Freshness::Stale => true,
            Freshness::Awaited { .. } => request.is_query_ready(group.executor(), &group.queries.freezes),
            Freshness::Linearizable => false,
        };
        let needs_rows = request.search(group.executor(), &group.queries.freezes).is_some();
        if !needs_rows && awaits_none(query.freshness) {
            return Err(answer(&group.replica, group.executor(), &group.queries.freezes, request));
        }
        if is_full {
            self.marks.hit(Mark::QueriesFull);
            return Err(QueryAnswer::Busy);
        }
        let number = query.number;
        let now = self.now.monotonic;
        let purpose = match query.freshness {
            Freshness::Awaited { patience } => {
                Purpose::Poll { until: now.after(patience.min(LONG_POLL_TIMEOUT_MAX)) }
            }
            Freshness::Linearizable | Freshness::Stale => Purpose::Answer,
        };
        let mut answers = Vec::new();
        self.with_group(query.group, effects, |group, ctx| {
            if query.freshness == Freshness::Linearizable {
                let ticket = group.replica.start_read(ctx);
                return group.queries.waiting.push_back(Waiting {
                    route,
                    number,
                    request,
                    ticket,
                    index: None,
                    since: now,
                });
            }
            let (queries, replica, executor) = group.queries_and_state();
            match purpose {
                Purpose::Poll { until } if !needs_rows => {
                    queries.await_change((route, number), request, until, executor)
                }
                _ => queries.respond((route, number), request, purpose, replica, executor, &mut answers),
            }
        });
        effects.append(&mut answers);
        Ok(())
    }

    fn receive_freeze(&mut self, id: GroupId, request: &FreezeRequest) {
        let Lifecycle::Running(running) = &self.lifecycle else { return };
        let time = self.group(id).and_then(|group| self.time_of(running, group));
        let now = self.now.monotonic;
        if let Some(group) = self.group_mut(id) {
            group.receive_freeze(request, now, time);
        }
    }

    /// Returns true if the node is running, no disk rollback was detected, and the group is not
    /// waiting for a peer's snapshot.
    fn may_show(&self, group: GroupId) -> bool {
        let Lifecycle::Running(running) = &self.lifecycle else { return false };
        running.amnesia.is_none() && !running.waiting.contains_key(&group)
    }

    /// Rejects linearizable queries that no quorum confirmed in time, and answers expired long
    /// polls from the current state.
    pub(super) fn expire_queries(&mut self, effects: &mut NodeEffects) {
        let now = self.now.monotonic;
        let patience = self.config.timeouts.abdicate;
        let Lifecycle::Running(running) = &mut self.lifecycle else { return };
        let mut reading = Vec::new();
        for group in &mut running.groups {
            group.queries.expire(now, patience, effects, &mut self.marks);
            let (queries, replica, executor) = group.queries_and_state();
            for LongPoll { route, number, request, .. } in
                queries.awaiting.take(None, |poll| poll.until <= now)
            {
                queries.respond((route, number), request, Purpose::Answer, replica, executor, effects);
            }
            reading.extend((queries.reading.len() > 0).then_some(group.id()));
        }
        reading.into_iter().for_each(|id| self.with_group(id, effects, |_, _| {}));
    }
}

/// Maximum timeout of a long poll.
const LONG_POLL_TIMEOUT_MAX: Nanos = Nanos::from_secs(60);
