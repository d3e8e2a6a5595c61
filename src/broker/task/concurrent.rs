//! Commands and queries that a task makes many at a time, such as one for each partition of a topic.

use std::sync::Arc;

use chronon_core::codec;
use chronon_core::kernel::{FreezeAnswer, FreezeRequest};
use chronon_core::node::Freshness;
use chronon_core::types::{Blob, GroupId, NodeId, Op};
use chronon_db::builtin::{BuiltinQuery, BuiltinView};
use chronon_db::events::EventsAnswer;

use super::journal::{Context, Next, Patience, Step, Value};
use super::requests::{WRONG_OUTCOME, decoded_answer, encoded, refused};
use crate::api::Refused;
use crate::router::stall_reason;
use crate::scheduler::{Answered, Failure, Outcome, Waiter};
use crate::shared::Shared;

impl Context<'_> {
    /// Makes a linearizable query for each item. Returns the selected part of each answer, or the
    /// first failure.
    #[track_caller]
    pub(crate) fn query_each<I, T: Value>(
        &mut self,
        items: &[I],
        query: impl Fn(&I) -> (GroupId, BuiltinQuery),
        select: impl Fn(BuiltinView) -> Result<T, Refused>,
    ) -> Step<Arc<Vec<T>>> {
        self.in_rounds(items, Patience::Full, querying(query, Patience::Full), |answer| {
            select(decoded_answer(answer, codec::decode).map_err(|failure| refused(&failure))?.1)
        })
    }

    /// Like [`Self::query_each`], with a result for each item.
    #[track_caller]
    pub(crate) fn try_query_each<I, T: Value>(
        &mut self,
        items: &[I],
        patience: Patience,
        query: impl Fn(&I) -> (GroupId, BuiltinQuery),
        select: impl Fn(BuiltinView) -> Result<T, Refused>,
    ) -> Step<Arc<Vec<Result<T, Refused>>>> {
        self.in_rounds(items, patience, querying(query, patience), |answer| {
            Ok(decoded_answer(answer, codec::decode)
                .map_err(|failure| refused(&failure))
                .and_then(|(_, view)| select(view)))
        })
    }

    /// Returns the primary of each group, as a linearizable query finds it.
    #[track_caller]
    pub(crate) fn locate_each(&mut self, groups: &[GroupId]) -> Step<Arc<Vec<NodeId>>> {
        let query = |group: &GroupId| (*group, BuiltinQuery::freeze(&FreezeRequest::Locate));
        self.in_rounds(groups, Patience::Full, querying(query, Patience::Full), |answer| match freeze_answer(
            answer,
        )? {
            (_, FreezeAnswer::Primary(node)) => Ok(node),
            (_, other) => Err(Refused::unexpected(&other)),
        })
    }

    /// Sends a request about a frozen state for each item. Returns the selected part of each answer, or the
    /// first failure.
    #[track_caller]
    pub(crate) fn ask_frozen_each<I, T: Value>(
        &mut self,
        items: &[I],
        request: impl Fn(&I) -> ((GroupId, NodeId), FreezeRequest),
        select: impl Fn(Op, FreezeAnswer) -> Result<T, Refused>,
    ) -> Step<Arc<Vec<T>>> {
        let begin = |shared: &mut Shared, waiter: Waiter, item: &I| {
            let (replica, request) = request(item);
            shared.router.ask_frozen(&mut shared.scheduler, waiter, replica, &request);
        };
        self.in_rounds(items, Patience::Full, begin, |answer| {
            let (op, answer) = freeze_answer(answer)?;
            select(op, answer)
        })
    }

    /// Executes a command for each item, in any order. Returns each answer, or the application's
    /// refusal. After any other failure, further commands are not begun.
    #[track_caller]
    pub(crate) fn execute_each<I>(
        &mut self,
        items: &[I],
        group: impl Fn(&I) -> GroupId,
        body: impl Fn(&I) -> Blob,
    ) -> Step<Arc<Vec<Result<EventsAnswer, Failure>>>> {
        self.in_rounds(items, Patience::Full, executing(group, body), |answer| {
            match decoded_answer(answer, EventsAnswer::from_body) {
                Ok((_, answer)) => Ok(Ok(answer)),
                Err(refusal @ Failure::Refused(_)) => Ok(Err(refusal)),
                Err(failure) => Err(refused(&failure)),
            }
        })
    }

    /// Like [`Self::execute_each`], but it goes on after every failure.
    #[track_caller]
    pub(crate) fn try_execute_each<I>(
        &mut self,
        items: &[I],
        group: impl Fn(&I) -> GroupId,
        body: impl Fn(&I) -> Blob,
    ) -> Step<Arc<Vec<Result<EventsAnswer, Failure>>>> {
        self.in_rounds(items, Patience::Full, executing(group, body), |answer| {
            Ok(decoded_answer(answer, EventsAnswer::from_body).map(|(_, answer)| answer))
        })
    }

    #[track_caller]
    fn in_rounds<I, T: Value>(
        &mut self,
        items: &[I],
        patience: Patience,
        begin: impl Fn(&mut Shared, Waiter, &I),
        end: impl Fn(Answered) -> Result<T, Refused>,
    ) -> Step<Arc<Vec<T>>> {
        let (_, all) = self.collect((), |cx, (), all| {
            let round = &items[all.len()..items.len().min(all.len() + ROUND_MAX)];
            if round.is_empty() {
                return Ok(Next::Done);
            }
            let results: Result<Vec<T>, Refused> = cx.wait(
                |shared, waiter| {
                    let until = (patience == Patience::Short)
                        .then(|| shared.now() + shared.router.stalls.threshold());
                    let parts = shared.scheduler.gather(waiter, round.len(), until);
                    parts.zip(round).for_each(|(part, item)| begin(shared, part, item));
                    None
                },
                |_, outcome| {
                    let Outcome::Gathered(answers) = outcome else { unreachable!("{WRONG_OUTCOME}") };
                    answers.into_iter().map(&end).collect()
                },
            )?;
            all.extend(results?);
            Ok(Next::Again)
        })?;
        Ok(all)
    }
}

fn querying<I>(
    query: impl Fn(&I) -> (GroupId, BuiltinQuery),
    patience: Patience,
) -> impl Fn(&mut Shared, Waiter, &I) {
    move |shared, waiter, item| {
        let (group, query) = query(item);
        if patience == Patience::Short && shared.router.stalls.is_stalled(shared.now(), group) {
            shared.scheduler.wake(waiter, Outcome::Answered(Err(Failure::Unavailable(stall_reason(group)))));
            if !shared.router.stalls.needs_probe(shared.now(), group) {
                return;
            }
        }
        shared.router.query(&mut shared.scheduler, waiter, group, encoded(&query), Freshness::Linearizable);
    }
}

fn freeze_answer(answer: Answered) -> Result<(Op, FreezeAnswer), Refused> {
    let (op, body) = answer.map_err(|failure| refused(&failure))?;
    Ok((op, FreezeAnswer::from_body(body.as_slice()).ok_or_else(|| Refused::unexpected(&body))?))
}

fn executing<I>(
    group: impl Fn(&I) -> GroupId,
    body: impl Fn(&I) -> Blob,
) -> impl Fn(&mut Shared, Waiter, &I) {
    move |shared, waiter, item| {
        shared.router.command(&mut shared.scheduler, waiter, group(item), body(item));
    }
}

/// The requests of one round. That is a few commands for each of a group's sessions, so other calls
/// wait little behind them.
const ROUND_MAX: usize = 64;
