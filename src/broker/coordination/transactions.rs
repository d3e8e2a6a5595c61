//! Serves native transactions: those of one call, and named ones.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use chronon_core::node::Freshness;
use chronon_core::types::{GroupId, Hash};
use chronon_db::coordinator::{
    CoordinatorAnswer, CoordinatorCommand, CoordinatorError, CoordinatorQuery, Phase, PreparedTransaction,
    TransactionKey, TransactionStep, TransactionView,
};
use chronon_db::events::{Encoding, EventsAnswer, EventsCommand, Published, Settled};

use super::client::{ask, execute, may_use, take_step, transaction};
use super::resolution::complete;
use super::staging::{self, Share};

use crate::access::Viewer;
use crate::api::{
    BeginTransaction, EndTransaction, Refused, Stage, Staged, Transact, TransactionEnd, error_text,
};
use crate::task::{Catch, Context, Next, Step, refused};
use crate::units::{nanos, u32_of};

/// A transaction and its caller.
struct Handle<'a>(&'a Viewer, TransactionKey);

pub(crate) fn transact(cx: &mut Context<'_>, viewer: &Viewer, work: &Transact) -> Step<Staged> {
    let shares = staging::divide(cx, work)?;
    if let Some(staged) = cx.scope(|cx| staging::apply_at_once(cx, work, &shares))? {
        return Ok(staged);
    }
    let own = Handle(viewer, TransactionKey::Unnamed(cx.once(|shared| shared.scheduler.random_id())?));
    let view = own.step(
        cx,
        TransactionStep::Begin(nanos(cx.config().timeouts.request * 2), staging::groups(&shares)),
    )?;
    let staged = cx.scope(|cx| own.stage(cx, &view, work, &shares)).catch()?;
    if !staged.as_ref().is_ok_and(Staged::is_accepted) {
        // Its timeout would abort it too.
        cx.attempt("abort a transaction", |cx| own.step(cx, TransactionStep::Abort(view.number)))?;
        return Ok(staged.map_err(|error| not_committed(&error))?);
    }
    // Only this call stages, and it has seen every result, so no group needs to be sealed.
    let decided = take_step(cx, viewer, &own.1, TransactionStep::Commit(view.number, None))?;
    complete(cx, &decided.map_err(|error| not_committed(&error))?)?;
    Ok(staged?)
}

pub(crate) fn begin(cx: &mut Context<'_>, viewer: &Viewer, call: &BeginTransaction) -> Step<()> {
    Handle::named(viewer, &call.id).step(cx, TransactionStep::Begin(call.timeout, BTreeSet::new())).map(drop)
}

pub(crate) fn stage(cx: &mut Context<'_>, viewer: &Viewer, Stage { id, work }: &Stage) -> Step<Staged> {
    let own = Handle::named(viewer, id);
    let mut view = own.read(cx)?;
    let shares = staging::divide(cx, work)?;
    let groups = staging::groups(&shares);
    if view.phase != Phase::Open || !groups.is_subset(&view.groups) {
        view = own.step(cx, TransactionStep::Enrol(groups))?;
    }
    own.stage(cx, &view, work, &shares)
}

pub(crate) fn end(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    EndTransaction { id, end }: &EndTransaction,
) -> Step<()> {
    let own = Handle::named(viewer, id);
    let TransactionView { number, phase, groups, .. } = own.read(cx)?;
    if phase == Phase::Open && *end != TransactionEnd::Abort && !seal(cx, number, &groups)? {
        own.step(cx, TransactionStep::Abort(number))?;
        let why =
            "the transaction has been aborted, because one of its events or acknowledgements was refused";
        return Err(Refused::invalid(why.to_owned()).into());
    }
    let step = match end {
        TransactionEnd::Prepare => TransactionStep::Prepare(number, groups),
        TransactionEnd::Commit => TransactionStep::Commit(number, Some(groups)),
        TransactionEnd::Abort => TransactionStep::Abort(number),
    };
    own.step(cx, step).map(drop)
}

pub(crate) fn list_prepared(cx: &mut Context<'_>, viewer: &Viewer) -> Step<Vec<PreparedTransaction>> {
    let (_, all) = cx.collect(0, |cx, after: &mut u64, all| {
        let page = match ask(cx, Freshness::Linearizable, &CoordinatorQuery::PreparedAfter(*after))? {
            Ok(CoordinatorAnswer::Prepared(page)) => page,
            other => return Err(Refused::unexpected(&other).into()),
        };
        let Some(last) = page.last() else { return Ok(Next::Done) };
        *after = last.number;
        all.extend(page.into_iter().filter(|prepared| may_use(viewer, prepared.owner.as_ref())));
        Ok(Next::Again)
    })?;
    Ok(all.to_vec())
}

/// Grants a restored transaction the part of its inputs with this index, and returns their acknowledgements.
type Reserve<'a> = &'a dyn Fn(&mut Context<'_>, usize) -> Step<Option<Transact>>;

/// Stages a transaction of a backup under no name, for the time of `step_count` requests. Returns its number, or the
/// obstacle if it is left out.
pub(crate) fn stage_restored(
    cx: &mut Context<'_>,
    id: &str,
    parts: &[Transact],
    (input_count, reserve): (usize, Reserve<'_>),
    step_count: usize,
) -> Step<Result<u64, String>> {
    let viewer = Viewer::default();
    if transaction(cx, &viewer, &TransactionKey::Named(id.to_owned()))?.is_ok() {
        return Ok(Err("this cluster already has a transaction with its id".to_owned()));
    }
    // Each attempt uses the same key, because it must free the message ids that an interrupted one has staged.
    let key =
        u128::from_le_bytes(*Hash::of(id.as_bytes()).as_bytes().first_chunk().expect("a hash has 32 bytes"));
    let handle = Handle(&viewer, TransactionKey::Unnamed(key));
    if let Ok(interrupted) = transaction(cx, &viewer, &handle.1)? {
        handle.step(cx, TransactionStep::Abort(interrupted.number))?;
    }
    let timeout = (cx.config().timeouts.request * u32_of(step_count)).min(TIMEOUT_MAX);
    let view = handle.step(cx, TransactionStep::Begin(nanos(timeout), BTreeSet::new()))?;
    let stage = |cx: &mut Context<'_>, work: &Transact| {
        let shares = staging::divide(cx, work)?;
        let enrolled = handle.step(cx, TransactionStep::Enrol(staging::groups(&shares)))?;
        if enrolled.number != view.number {
            return Err(Refused::Unavailable("another restore has taken it over".to_owned()).into());
        }
        let staged = handle.stage(cx, &enrolled, work, &shares)?;
        let refusal = staged.events.iter().find_map(|receipt| match &receipt.published {
            Published::Refused(refusal) => Some(error_text::of_refusal(refusal)),
            Published::Duplicate { .. } => Some("its message id is taken".to_owned()),
            Published::Accepted { .. } => None,
            Published::KeyMoved => unreachable!("no receipt has a moved key"),
        });
        let is_stale = staged.acks.iter().any(|settled| *settled != Settled::Done);
        Ok(refusal
            .map(|reason| format!("one of its events was refused ({reason})"))
            .or(is_stale.then(|| INPUT_TAKEN.to_owned())))
    };
    let mut obstacle = cx.each(parts, stage)?.iter().flatten().next().cloned();
    // The deliveries come last, because an abort uses an attempt of each.
    (obstacle, _) = cx.repeat((obstacle, 0), |cx, (obstacle, index)| {
        if obstacle.is_some() || *index == input_count {
            return Ok(Next::Done);
        }
        *obstacle = match reserve(cx, *index)? {
            Some(acks) => stage(cx, &acks)?,
            None => Some(INPUT_TAKEN.to_owned()),
        };
        *index += 1;
        Ok(Next::Again)
    })?;
    if let Some(obstacle) = obstacle {
        handle.step(cx, TransactionStep::Abort(view.number))?;
        return Ok(Err(obstacle));
    }
    Ok(Ok(view.number))
}

/// Names and prepares the transactions that a restore has staged, and ends that restore.
pub(crate) fn adopt(
    cx: &mut Context<'_>,
    transactions: BTreeMap<String, (u64, Option<String>)>,
    restore: Option<u128>,
) -> Step<()> {
    // Only the restore has staged, and it has seen every result, so no group needs to be sealed.
    execute(cx, &CoordinatorCommand::Adopt { transactions, restore })?.map_err(|error| for_client(&error))?;
    Ok(())
}

/// Stops all staging. Returns false if a group has refused something.
fn seal(cx: &mut Context<'_>, number: u64, groups: &BTreeSet<GroupId>) -> Step<bool> {
    let answers = cx.execute_each(
        &Vec::from_iter(groups),
        |group| **group,
        |_| Encoding::default().encode(EventsCommand::Seal(number)),
    )?;
    let answers = answers
        .iter()
        .cloned()
        .collect::<Result<Vec<EventsAnswer>, _>>()
        .map_err(|failure| refused(&failure))?;
    Ok(!answers.contains(&EventsAnswer::Sealed(false)))
}

impl<'a> Handle<'a> {
    fn named(viewer: &'a Viewer, id: &str) -> Self {
        Self(viewer, TransactionKey::Named(id.to_owned()))
    }

    fn read(&self, cx: &mut Context<'_>) -> Step<TransactionView> {
        Ok(transaction(cx, self.0, &self.1)?.map_err(|error| for_client(&error))?)
    }

    fn step(&self, cx: &mut Context<'_>, step: TransactionStep) -> Step<TransactionView> {
        let view = take_step(cx, self.0, &self.1, step)?.map_err(|error| for_client(&error))?;
        complete(cx, &view).map(|()| view)
    }

    fn stage(
        &self,
        cx: &mut Context<'_>,
        view: &TransactionView,
        work: &Transact,
        shares: &[Share],
    ) -> Step<Staged> {
        let enrol = |cx: &mut Context<'_>, group| {
            if !view.groups.contains(&group) {
                self.step(cx, TransactionStep::Enrol(BTreeSet::from([group])))?;
            }
            Ok(())
        };
        staging::stage(cx, (view.number, &enrol), work, shares)
    }
}

fn for_client(error: &CoordinatorError) -> Refused {
    let kind = match error {
        CoordinatorError::UnknownTransaction => Refused::NotFound,
        CoordinatorError::OtherOwner => Refused::Denied,
        CoordinatorError::Full | CoordinatorError::Concurrent => Refused::Overloaded,
        _ => Refused::invalid,
    };
    kind(error.to_string())
}

fn not_committed(cause: &impl std::fmt::Display) -> Refused {
    Refused::Unavailable(format!(
        "the transaction was not committed, and its deliveries will come again: {cause}"
    ))
}

/// The longest timeout that the coordinator accepts.
const TIMEOUT_MAX: Duration = Duration::from_secs(900);

const INPUT_TAKEN: &str = "a consumer of this cluster has already taken an event that it acknowledges";
