//! Activates schema 2 of the events application, which records each event's outcome (its fate).
//!
//! A group starts with schema 1. Its primary accepts the activation once every member runs a build
//! that knows schema 2, so brokers simply retry until it does.

use std::sync::Arc;

use chronon_core::builtin::BuiltinQuery;
use chronon_core::events::{FATES_SCHEMA, FateQuery, FateView};
use chronon_core::kernel::Schema;
use chronon_core::node::{AdminOp, AdminRequest, Answer, Freshness};
use chronon_core::types::GroupId;

use crate::api::Refused;
use crate::report::Report;
use crate::task::{Context, Step};

/// Tries once to activate schema 2, unless it is active. Returns true if it is active now.
pub(crate) fn activate_schema(cx: &mut Context<'_>, group: GroupId) -> Step<bool> {
    if tracks_fates(cx, group, Freshness::Stale)? {
        return Ok(true);
    }
    let answer = request_activation(cx, group, FATES_SCHEMA)?;
    let pending = |why| Report::Retrying { action: "activate schema 2", error: Refused::Unavailable(why) };
    cx.report(match answer {
        Ok(Answer::Committed { op, .. }) => Report::SchemaActivated { group, op },
        Ok(Answer::Declined { why }) | Err(why) => pending(why),
        Ok(other) => pending(format!("the primary answered {other:?}")),
    })?;
    // Another broker may have activated it first.
    tracks_fates(cx, group, Freshness::Linearizable)
}

/// Asks a group's primary once to activate a schema. The inner error says why there is no answer.
pub(crate) fn request_activation(
    cx: &mut Context<'_>,
    group: GroupId,
    schema: Schema,
) -> Step<Result<Answer, String>> {
    let activation = AdminRequest { group, deed: AdminOp::Activate(schema) };
    let holder = cx.once(|shared| shared.router.reader(group))?;
    match cx.admin(holder, activation.clone())? {
        Ok(Answer::NotPrimary { primary, .. }) => cx.admin(primary, activation),
        answer => Ok(answer),
    }
}

/// Returns true if schema 2 is active.
pub(super) fn tracks_fates(cx: &mut Context<'_>, group: GroupId, freshness: Freshness) -> Step<bool> {
    if cx.once(|shared| shared.tracking_fates.contains(&group))? {
        return Ok(true);
    }
    let view = fates_as(cx, group, freshness, &FateQuery::IsTracking)?;
    let FateView::IsTracking(is_tracking) = *view else { return Err(Refused::unexpected(&view).into()) };
    if is_tracking {
        cx.once(|shared| shared.tracking_fates.insert(group))?;
    }
    Ok(is_tracking)
}

/// Asks the local replica of a group about fates. This works under both schemas.
pub(crate) fn fates_as(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    query: &FateQuery,
) -> Step<Arc<FateView>> {
    let (_, view) = cx.query(
        (group, freshness),
        || BuiltinQuery::fates(query),
        |view| view.fates().map(Arc::new).ok_or_else(|| Refused::unexpected(&view)),
    )?;
    Ok(view)
}
