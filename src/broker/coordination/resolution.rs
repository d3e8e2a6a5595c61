//! Tells groups the coordinator's decisions. Every step is idempotent, so any broker may take them.

use std::sync::Arc;

use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::coordinator::{
    CoordinatorAnswer, CoordinatorCommand, CoordinatorQuery, Decisions, TransactionView,
};
use chronon_db::events::{Encoding, EventsAnswer, EventsCommand};

use super::client::{ask, execute};
use crate::api::Refused;
use crate::scheduler::Failure;
use crate::task::{Catch, Context, Step, refused};

/// Completes a transaction, if it is decided.
pub(super) fn complete(cx: &mut Context<'_>, view: &TransactionView) -> Step<()> {
    let Some(decisions) = &view.decisions else { return Ok(()) };
    let is_listed = |group| {
        decisions.groups.get(group).and_then(|all| all.last()).is_some_and(|last| last.0 == view.number)
    };
    // Any other error would tell the client that the decision was not made.
    let why = match resolve(cx, decisions).catch()? {
        Ok(()) if view.groups.iter().all(is_listed) => return Ok(()),
        Ok(()) => "earlier decisions come first".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(Refused::Unavailable(format!("the transaction is decided, and the cluster will finish it: {why}"))
        .into())
}

/// Completes all decided transactions. Returns false if there were none.
pub(crate) fn resolve_pending(cx: &mut Context<'_>) -> Step<bool> {
    match ask(cx, Freshness::Stale, &CoordinatorQuery::Decided)? {
        Ok(CoordinatorAnswer::Decided(Some(decisions))) => resolve(cx, &decisions).map(|()| true),
        Ok(CoordinatorAnswer::Decided(None)) => Ok(false),
        other => Err(Refused::unexpected(&other).into()),
    }
}

/// Has some groups apply their decisions, and does not tell the coordinator.
pub(crate) fn resolve_in(
    cx: &mut Context<'_>,
    decisions: &Decisions,
    is_wanted: impl Fn(GroupId) -> bool,
) -> Step<()> {
    let groups: Vec<_> = decisions.groups.iter().filter(|(group, _)| is_wanted(**group)).collect();
    first_failure(&send(cx, &groups, decisions.floor)?)
}

/// Returns those of some transactions that the coordinator has yet to complete.
pub(crate) fn unfinished_among(cx: &mut Context<'_>, numbers: &[u64]) -> Step<Vec<u64>> {
    match ask(cx, Freshness::Linearizable, &CoordinatorQuery::UnfinishedAmong(numbers.to_vec()))? {
        Ok(CoordinatorAnswer::Unfinished(unfinished)) => Ok(unfinished),
        other => Err(Refused::unexpected(&other).into()),
    }
}

/// Has a group abort transactions that the coordinator will never tell it about.
pub(crate) fn abort_in(cx: &mut Context<'_>, group: GroupId, numbers: &[u64]) -> Step<()> {
    let aborts = Vec::from_iter(numbers.iter().map(|number| (*number, false)));
    first_failure(&send(cx, &[(&group, &aborts)], 0)?)
}

/// A group that is unavailable holds up only its own transactions.
fn resolve(cx: &mut Context<'_>, Decisions { floor, groups, .. }: &Decisions) -> Step<()> {
    let groups: Vec<_> = groups.iter().collect();
    let results = send(cx, &groups, *floor)?;
    let applied = groups.iter().zip(results.iter()).filter(|(_, result)| result.is_ok());
    let applied = applied
        .map(|((group, decisions), _)| (**group, decisions.iter().map(|(number, _)| *number).collect()));
    execute(cx, &CoordinatorCommand::Resolved(applied.collect()))?
        .map_err(|error| Refused::unexpected(&error))?;
    first_failure(&results)
}

fn send(
    cx: &mut Context<'_>,
    groups: &[(&GroupId, &Vec<(u64, bool)>)],
    floor: u64,
) -> Step<Arc<Vec<Result<EventsAnswer, Failure>>>> {
    cx.try_execute_each(
        groups,
        |(group, _)| **group,
        |(_, decisions)| {
            Encoding::default().encode(EventsCommand::Resolve { decisions: decisions.to_vec(), floor })
        },
    )
}

fn first_failure(results: &[Result<EventsAnswer, Failure>]) -> Step<()> {
    results
        .iter()
        .find_map(|result| result.as_ref().err())
        .map_or(Ok(()), |failure| Err(refused(failure).into()))
}
