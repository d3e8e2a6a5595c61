//! Serves the calls of Kafka's idempotent and transactional producers.

use std::collections::BTreeSet;

use chronon_core::node::Freshness;
use chronon_core::types::GroupId;
use chronon_db::catalog::access::Action;
use chronon_db::coordinator::{
    CoordinatorAnswer, CoordinatorCommand, CoordinatorError, CoordinatorQuery, KafkaTransaction, Link, Phase,
    ProducerEpoch, TransactionKey, TransactionStep, TransactionView,
};

use super::client::{ask, execute, may_use, summary, take_step, transaction, unwrap_answer};
use super::groups;
use super::resolution::complete;
use crate::access::Viewer;
use crate::api::{
    AddToTransaction, CommitOffsets, EndKafkaTransaction, InitProducer, ListKafkaTransactions, Refused,
    StageOffsets, Verdict,
};
use crate::task::{Context, Next, Step};
use crate::topics;
use crate::units::u32_of;

pub(crate) fn handshake(cx: &mut Context<'_>) -> Step<Link> {
    let handshake = Some(summary(cx, Freshness::Linearizable)?.last_transaction);
    Ok(Link { connection: cx.once(|shared| shared.scheduler.random_id())?, handshake, added: 0 })
}

pub(crate) fn init(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    call: &InitProducer,
) -> Step<Verdict<ProducerEpoch>> {
    let Some(id) = &call.transactional_id else {
        let issued: Step<_> = unwrap_answer!(execute(cx, &CoordinatorCommand::NewProducer)?, Producer);
        return Ok(issued?.map(|id| (id, 0)));
    };
    let init = TransactionStep::Init { timeout: call.timeout, current: call.current };
    Ok(step(cx, viewer, id, init)?.map(|view| view.producer))
}

pub(crate) fn add(cx: &mut Context<'_>, viewer: &Viewer, call: &AddToTransaction) -> Step<Verdict<u64>> {
    let groups = cx.each(&call.partitions, |cx, at| Ok(topics::at_position(cx, at)?.group))?;
    let add = TransactionStep::Add(call.producer, BTreeSet::from_iter(groups.iter().copied()));
    Ok(step(cx, viewer, &call.transactional_id, add)?.map(|view| view.number))
}

pub(crate) fn stage_offsets(cx: &mut Context<'_>, viewer: &Viewer, call: &StageOffsets) -> Step<Verdict<()>> {
    let CommitOffsets { group, member, offsets } = call.commit.clone();
    groups::authorize(cx, viewer, Action::Consume, &group)?;
    let stage =
        TransactionStep::StageOffsets { producer: call.producer, link: call.link, group, member, offsets };
    Ok(step(cx, viewer, &call.transactional_id, stage)?.map(drop))
}

pub(crate) fn end(cx: &mut Context<'_>, viewer: &Viewer, call: &EndKafkaTransaction) -> Step<Verdict<()>> {
    let end = TransactionStep::End { producer: call.producer, link: call.link, commits: call.commits };
    Ok(step(cx, viewer, &call.transactional_id, end)?.map(drop))
}

pub(crate) fn list_transactions(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    call: &ListKafkaTransactions,
) -> Step<Vec<KafkaTransaction>> {
    let count = if call.id.is_some() { 1 } else { u32_of(cx.config().limits.page_items(PAGE_TRANSACTIONS)) };
    let (_, all) = cx.collect(call.id.clone().unwrap_or_default(), |cx, from, all| {
        let query = CoordinatorQuery::KafkaTransactionsFrom(from.clone(), count);
        let page = match ask(cx, Freshness::Linearizable, &query)? {
            Ok(CoordinatorAnswer::KafkaTransactions(page)) => page,
            other => return Err(Refused::unexpected(&other).into()),
        };
        let Some(last) = page.last() else { return Ok(Next::Done) };
        // This is the least string after the last id.
        from.clone_from(&last.id);
        from.push(char::MIN);
        let is_wanted = |row: &KafkaTransaction| call.id.as_ref().is_none_or(|id| *id == row.id);
        all.extend(page.into_iter().filter(|row| is_wanted(row) && may_use(viewer, row.owner.as_ref())));
        Ok(Next::again_if(call.id.is_none()))
    })?;
    Ok(all.to_vec())
}

/// Returns the producer and the number of a transaction that may stage records in `group`, or else the
/// producer and the reason why it may not.
pub(crate) fn open_in(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    id: &str,
    group: GroupId,
) -> Step<Verdict<(ProducerEpoch, Verdict<u64>)>> {
    Ok(transaction(cx, viewer, &TransactionKey::Kafka(id.to_owned()))?.map(|view| {
        let number = match view.phase {
            Phase::Open if view.groups.contains(&group) => Ok(view.number),
            Phase::Open => Err(CoordinatorError::WrongPhase(Phase::Unused)),
            phase => Err(CoordinatorError::WrongPhase(phase)),
        };
        (view.producer, number)
    }))
}

/// Takes a step, and completes the transaction that it may have decided.
fn step(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    id: &str,
    step: TransactionStep,
) -> Step<Verdict<TransactionView>> {
    let verdict = take_step(cx, viewer, &TransactionKey::Kafka(id.to_owned()), step)?;
    verdict.iter().try_for_each(|view| complete(cx, view))?;
    Ok(verdict)
}

const PAGE_TRANSACTIONS: usize = 1024;
