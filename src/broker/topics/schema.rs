//! Activates the newest schema that the cluster supports.
//!
//! A primary activates schema 3 by itself. It accepts a later one once every voter and learner has reported support,
//! because a log cannot be translated for an older build. Until the first membership change, a founding member that
//! the primary has never heard counts as running the primary's build. A new cluster thus needs only a quorum. If that
//! member starts with an older build, its replicas halt until it is upgraded.
//!
//! Placement may move a group to any node, so there the members are not enough. The catalog gets
//! a schema once all nodes support it, and the other groups follow the catalog.

use chronon_core::kernel::Schema;
use chronon_core::node::{AdminOp, AdminRequest, Answer, Freshness};
use chronon_core::types::GroupId;
use chronon_db::events::{EventData, query};
use chronon_db::model::Feature;

use super::queries::ask_group;
use crate::api::Refused;
use crate::io::{NodeReply, NodeRequest};
use crate::report::Report;
use crate::task::{Context, Next, Step};

/// Activates the newest schema, unless it is active or the primary declines. Returns true if it is active now.
///
/// The controllers do the same within a moment. This gives the very first calls of a new group the newest rules.
pub(crate) fn seek_newest_schema(cx: &mut Context<'_>, group: GroupId) -> Step<bool> {
    if has_newest_schema(cx, group)? {
        return Ok(true);
    }
    refresh_catalog_schema(cx)?;
    let deadline = cx.now()? + cx.config().timeouts.attempt;
    cx.repeat((), |cx, ()| {
        let answer = request_activation(cx, group)?;
        // A group that was just founded may not have a ready primary yet.
        if matches!(answer, Ok(Answer::Committed { .. } | Answer::Declined { .. })) || cx.now()? >= deadline {
            return Ok(Next::Done);
        }
        cx.sleep(cx.config().timeouts.reconcile / 4)?;
        Ok(Next::Again)
    })?;
    has_newest_schema(cx, group)
}

/// Fails unless a group has the newest schema. This is the only refusal of calls that wait for an upgrade to end.
pub(crate) fn require_newest_schema(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    if seek_newest_schema(cx, group)? {
        return Ok(());
    }
    let why = format!(
        "this call needs schema {}, which group {group} activates once every node has been upgraded and started; \
         `chronon status` shows the nodes",
        Feature::NEWEST.first_schema()
    );
    Err(Refused::Unavailable(why).into())
}

/// Fails unless a group can store the optional fields of these events.
pub(crate) fn require_schema_for<'a>(
    cx: &mut Context<'_>,
    group: GroupId,
    events: impl IntoIterator<Item = &'a EventData>,
) -> Step<()> {
    let mut fields = events.into_iter().filter_map(|event| event.fields.as_deref());
    if fields.any(|fields| fields.need_newest_schema()) { require_newest_schema(cx, group) } else { Ok(()) }
}

/// Asks a group's primary for the newest schema that it accepts. The inner error says why there is no answer.
pub(crate) fn request_activation(cx: &mut Context<'_>, group: GroupId) -> Step<Result<Answer, String>> {
    // A primary of version 0.3.0 has to be asked for the least schema too.
    let least = Feature::LEAST.first_schema();
    let newest = cx.once(|shared| match shared.is_placed() {
        true => shared.placed.catalog_schema,
        false => Feature::NEWEST.first_schema(),
    })?;
    for schema in (least.0 + 1..=newest.0).rev().map(Schema) {
        let answer = request_schema(cx, group, schema)?;
        if !matches!(answer, Ok(Answer::Declined { .. })) {
            return Ok(answer);
        }
    }
    request_schema(cx, group, least)
}

pub(super) fn has_newest_schema(cx: &mut Context<'_>, group: GroupId) -> Step<bool> {
    if cx.once(|shared| shared.upgraded_groups.contains(&group))? {
        return Ok(true);
    }
    let schema = if group == cx.placement().catalog {
        catalog_schema(cx)?
    } else {
        Some(Schema(*ask_group(cx, group, Freshness::Linearizable, query::Schema)?))
    };
    let is_newest = schema.is_some_and(|schema| schema.has(Feature::NEWEST));
    if is_newest {
        cx.once(|shared| shared.upgraded_groups.insert(group))?;
    }
    Ok(is_newest)
}

/// Refreshes the broker's view of the catalog's schema, which is out of date just after its start.
fn refresh_catalog_schema(cx: &mut Context<'_>) -> Step<()> {
    if cx.once(|shared| shared.is_placed() && !shared.placed.catalog_schema.has(Feature::NEWEST))?
        && let Some(schema) = catalog_schema(cx)?
    {
        note_catalog_schema(cx, schema)?;
    }
    Ok(())
}

/// Asks a group's primary once to activate a schema.
pub(crate) fn request_schema(
    cx: &mut Context<'_>,
    group: GroupId,
    schema: Schema,
) -> Step<Result<Answer, String>> {
    let activation = AdminRequest { group, deed: AdminOp::Activate(schema) };
    let holder = cx.once(|shared| shared.router.reader(group))?;
    let answer = match cx.admin(holder, activation.clone())? {
        Ok(Answer::NotPrimary { primary, .. }) => cx.admin(primary, activation)?,
        answer => answer,
    };
    if let Ok(Answer::Committed { op, .. }) = answer {
        if schema.has(Feature::NEWEST) {
            // The local replica may not have applied the entry yet.
            cx.once(|shared| shared.upgraded_groups.insert(group))?;
        }
        cx.report(Report::SchemaActivated { group, op, schema })?;
    }
    Ok(answer)
}

/// Returns the schema of this node's replica of a group, if it has one.
pub(crate) fn local_schema(cx: &mut Context<'_>, group: GroupId) -> Step<Option<Schema>> {
    cx.once(|shared| shared.status.group(group).map(|report| Schema(report.schema)))
}

/// Returns the schema that some replica of the catalog shows.
pub(crate) fn catalog_schema(cx: &mut Context<'_>) -> Step<Option<Schema>> {
    let catalog = cx.placement().catalog;
    let local = local_schema(cx, catalog)?;
    let holder = cx.once(|shared| shared.router.reader(catalog))?;
    // A replica that placement has just added shows the first schema until it has caught up.
    let is_current = local.is_some_and(|schema| schema.has(Feature::NEWEST) || holder == cx.config().node);
    if is_current || !cx.once(|shared| shared.is_placed())? {
        return Ok(local);
    }
    match cx.ask(holder, NodeRequest::Status)? {
        NodeReply::Status(status) => Ok(status
            .groups
            .iter()
            .find(|report| report.group == catalog.get())
            .map(|report| Schema(report.schema))),
        other => Err(Refused::unexpected(&other).into()),
    }
}

pub(crate) fn note_catalog_schema(cx: &mut Context<'_>, schema: Schema) -> Step<()> {
    cx.once(|shared| shared.placed.catalog_schema = shared.placed.catalog_schema.max(schema))
}
