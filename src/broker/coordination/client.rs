//! Sends commands and queries to the coordinator.

use std::collections::BTreeMap;

use chronon_core::node::Freshness;
use chronon_core::types::NodeId;
use chronon_db::builtin::BuiltinQuery;
use chronon_db::coordinator::{
    Coordinated, CoordinatorAnswer, CoordinatorCommand, CoordinatorError, CoordinatorQuery, Listeners,
    Summary, TransactionKey, TransactionStep, TransactionView,
};

use crate::access::Viewer;
use crate::api::{Refused, Verdict};
use crate::task::{Context, Step, refused};

pub(crate) fn execute(cx: &mut Context<'_>, command: &CoordinatorCommand) -> Step<Coordinated> {
    let executed = cx.execute_in_catalog(|| command.body())?;
    Ok(executed.map_err(|failure| refused(&failure))?.1)
}

pub(crate) fn ask(cx: &mut Context<'_>, freshness: Freshness, query: &CoordinatorQuery) -> Step<Coordinated> {
    let (_, answer) = cx.query(
        (cx.placement().catalog, freshness),
        || BuiltinQuery::coordinator(query),
        |view| view.coordinator().ok_or_else(|| Refused::unexpected(&view)),
    )?;
    Ok(answer)
}

pub(crate) fn summary(cx: &mut Context<'_>, freshness: Freshness) -> Step<Summary> {
    match ask(cx, freshness, &CoordinatorQuery::Summary)? {
        Ok(CoordinatorAnswer::Summary(summary)) => Ok(summary),
        other => Err(Refused::unexpected(&other).into()),
    }
}

/// Returns the further listeners of all nodes.
pub(crate) fn listeners(cx: &mut Context<'_>, freshness: Freshness) -> Step<BTreeMap<NodeId, Listeners>> {
    match ask(cx, freshness, &CoordinatorQuery::Listeners)? {
        Ok(CoordinatorAnswer::Listeners(listeners)) => Ok(listeners),
        other => Err(Refused::unexpected(&other).into()),
    }
}

/// Takes a step of a transaction, and returns the transaction as it is afterwards.
pub(super) fn take_step(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    key: &TransactionKey,
    step: TransactionStep,
) -> Step<Verdict<TransactionView>> {
    let caller = viewer.caller().map(|(name, identity)| (name.clone(), identity.is_admin));
    unwrap_answer!(
        execute(cx, &CoordinatorCommand::Transaction { key: key.clone(), caller, step })?,
        Transaction
    )
}

/// Reads a transaction of the caller.
pub(super) fn transaction(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    key: &TransactionKey,
) -> Step<Verdict<TransactionView>> {
    let found: Step<_> = unwrap_answer!(
        ask(cx, Freshness::Linearizable, &CoordinatorQuery::Transaction(key.clone()))?,
        Transaction
    );
    Ok(found?.and_then(|view: TransactionView| {
        if may_use(viewer, view.owner.as_ref()) { Ok(view) } else { Err(CoordinatorError::OtherOwner) }
    }))
}

/// Returns true if the caller may use a transaction of this owner.
pub(super) fn may_use(viewer: &Viewer, owner: Option<&String>) -> bool {
    viewer.caller().zip(owner).is_none_or(|((name, identity), owner)| name == owner || identity.is_admin)
}

/// Unwraps one variant of the coordinator's answer, and keeps a refusal as a value.
macro_rules! unwrap_answer {
    ($answer:expr, $variant:ident) => {
        match $answer {
            Ok(CoordinatorAnswer::$variant(value)) => Ok(Ok(value)),
            Ok(other) => Err(Refused::unexpected(&other).into()),
            Err(error) => Ok(Err(error)),
        }
    };
}
pub(super) use unwrap_answer;
