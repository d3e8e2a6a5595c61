//! The queries that need rows from disk. Each reads them into its own copy of the state, while the group goes on.

use alloc::vec::Vec;

use crate::kernel::runs::{Reads, Search, Source};
use crate::kernel::{ChrApplication, Executor};
use crate::node::io::Route;
use crate::types::{Monotonic, Nanos, Op};

#[derive(Clone)]
pub(in crate::node) struct ColdQueries<A: ChrApplication>(Vec<(ColdQuery<A>, Search)>);

#[derive(Clone)]
pub(super) struct ColdQuery<A: ChrApplication> {
    pub route: Route,
    pub number: u64,
    pub request: A::QueryRequest,
    pub purpose: Purpose,
    /// The state as of `op`.
    pub state: A::State,
    pub op: Op,
    /// The first heartbeat at which it waited.
    since: Option<Monotonic>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Purpose {
    Answer,
    /// The state is a frozen one.
    AnswerFrozen,
    /// A long poll, which goes on if it is not ready.
    Poll {
        until: Monotonic,
    },
}

impl<A: ChrApplication> Default for ColdQueries<A> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<A: ChrApplication> ColdQuery<A> {
    pub(super) fn new(
        route: Route,
        number: u64,
        request: A::QueryRequest,
        purpose: Purpose,
        executor: &Executor<A>,
    ) -> Self {
        let state = executor.state().clone();
        Self { route, number, request, purpose, state, op: executor.applied(), since: None }
    }
}

impl<A: ChrApplication> ColdQueries<A> {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn add(&mut self, query: ColdQuery<A>, search: Search) {
        self.0.push((query, search));
    }

    pub(in crate::node) fn reads(&mut self) -> impl Iterator<Item = &mut Reads> {
        self.0.iter_mut().map(|(_, search)| &mut search.reads)
    }

    /// Removes the queries whose states now have all their rows.
    pub(super) fn take_complete(&mut self, application: &A, source: &mut Source<'_>) -> Vec<ColdQuery<A>> {
        let untiered = "a state with runs is tiered";
        let complete = self.0.extract_if(.., |(query, search)| {
            search.advance(application.tiered(&query.state).expect(untiered), source)
        });
        let with_rows = |(mut query, search): (ColdQuery<A>, Search)| {
            search.admit_to_copy(application.tiered_mut(&mut query.state).expect(untiered));
            query
        };
        complete.map(with_rows).collect()
    }

    /// Ends the long polls whose time is up, and removes the queries that have waited for `patience`.
    pub(super) fn take_overdue(&mut self, now: Monotonic, patience: Nanos) -> Vec<ColdQuery<A>> {
        let overdue = self.0.extract_if(.., |(query, _)| {
            if matches!(query.purpose, Purpose::Poll { until } if now < until) {
                return false;
            }
            if let Purpose::Poll { .. } = query.purpose {
                query.purpose = Purpose::Answer;
            }
            now.since(*query.since.get_or_insert(now)) >= patience
        });
        overdue.map(|(query, _)| query).collect()
    }

    pub(super) fn take_all(&mut self) -> impl Iterator<Item = ColdQuery<A>> {
        self.0.drain(..).map(|(query, _)| query)
    }
}
