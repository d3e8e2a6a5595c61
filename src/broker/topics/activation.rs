//! Activates the newest schema that the cluster supports.
//!
//! A group's log starts with schema 1. Its primary accepts an activation once every member runs a build
//! that knows the schema, so brokers simply retry until it does.
//!
//! Placement may move a group to any node, so there the members are not enough. The catalog gets
//! a schema once all nodes support it, and the other groups follow the catalog.
//!
//! A log cannot be translated for an older build, which is why every voter and learner must report support. Until
//! the first membership change, a founding member that the primary has never heard counts as running the primary's
//! build. A new cluster thus needs only a quorum. If that member starts with an older build, its replicas halt
//! until it is upgraded.

use std::sync::Arc;

use chronon_core::builtin::{BuiltinQuery, BuiltinView};
use chronon_core::events::{EventData, FateQuery, FateView};
use chronon_core::kernel::Schema;
use chronon_core::model::{Feature, Form};
use chronon_core::node::{AdminOp, AdminRequest, Answer, Freshness};
use chronon_core::types::GroupId;

use crate::api::Refused;
use crate::io::{NodeReply, NodeRequest};
use crate::report::Report;
use crate::task::{Context, Next, Patience, Step};

/// Tries once to activate schema 2, unless it is active. Returns true if it is active now.
pub(super) fn activate_schema(cx: &mut Context<'_>, group: GroupId) -> Step<bool> {
    Ok(try_activation(cx, group)? == Activation::Active)
}

/// Like [`activate_schema`], but returns false only if the primary has declined. Use it before falling
/// back to schema 1, because a group that was just founded may not have a ready primary yet.
pub(crate) fn decide_schema(cx: &mut Context<'_>, group: GroupId) -> Step<bool> {
    let mut outcome = try_activation(cx, group)?;
    if outcome == Activation::Unanswered {
        let deadline = cx.now()? + cx.config().timeouts.attempt;
        outcome = cx.repeat(outcome, |cx, outcome| {
            cx.sleep(cx.config().timeouts.reconcile / 4)?;
            *outcome = try_activation(cx, group)?;
            Ok(Next::again_if(*outcome == Activation::Unanswered && cx.now()? < deadline))
        })?;
    }
    if outcome == Activation::Unanswered {
        return Err(Refused::Unavailable(format!("group {group} has no primary that takes commands")).into());
    }
    Ok(outcome == Activation::Active)
}

/// Fails a call whose feature needs schema 2, which a group has declined.
pub(crate) fn refuse_feature<T>(cx: &mut Context<'_>, feature: &str) -> Step<T> {
    // The catalog's own schema proves that all nodes are upgraded, so a member must be silent.
    if cx.once(|shared| shared.access.is_active)? {
        let why = format!(
            "{feature} waits for a new group to hear from all of its nodes; start or replace any that `chronon status` shows as not running"
        );
        return Err(Refused::Unavailable(why).into());
    }
    Err(Refused::needs_upgrade(feature).into())
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Activation {
    Active,
    /// A member runs an earlier release, or has not reported its release.
    Declined,
    /// The primary was busy, or could not be reached.
    Unanswered,
}

fn try_activation(cx: &mut Context<'_>, group: GroupId) -> Step<Activation> {
    if least_schema(cx, group, Freshness::Stale)?.has(Feature::Fates) {
        return Ok(Activation::Active);
    }
    let answer = request_activation(cx, group)?;
    let is_declined = matches!(answer, Ok(Answer::Declined { .. }));
    let pending = |why| Report::Retrying { action: "activate schema 2", error: Refused::Unavailable(why) };
    match answer {
        Ok(Answer::Committed { .. }) => {}
        Ok(Answer::Declined { why }) | Err(why) => cx.report(pending(why))?,
        Ok(other) => cx.report(pending(format!("the primary answered {other:?}")))?,
    }
    // Another broker may have activated it first.
    Ok(match least_schema(cx, group, Freshness::Linearizable)?.has(Feature::Fates) {
        true => Activation::Active,
        false if is_declined => Activation::Declined,
        false => Activation::Unanswered,
    })
}

/// Asks a group's primary for the newest schema that it accepts. The inner error says why there is no answer.
pub(crate) fn request_activation(cx: &mut Context<'_>, group: GroupId) -> Step<Result<Answer, String>> {
    let oldest = Schema::introducing(Feature::Fates);
    let newest = cx.once(|shared| match shared.is_placed() {
        true => shared.placed.catalog_schema,
        false => Schema::introducing(Feature::NEWEST),
    })?;
    for schema in (oldest.0 + 1..=newest.0).rev().map(Schema) {
        let answer = request_schema(cx, group, schema)?;
        if !matches!(answer, Ok(Answer::Declined { .. })) {
            return Ok(answer);
        }
    }
    request_schema(cx, group, oldest)
}

/// Fails unless a group has the newest schema. This is the only refusal of calls that wait for an upgrade to end.
pub(crate) fn require_newest_schema(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    if has_newest_schema(cx, group)? {
        return Ok(());
    }
    // The controller of a new group may not have activated the schema yet.
    refresh_catalog_schema(cx)?;
    if matches!(request_activation(cx, group)?, Ok(Answer::Committed { .. } | Answer::Declined { .. }))
        && has_newest_schema(cx, group)?
    {
        return Ok(());
    }
    let why = format!(
        "this call needs schema {}, which group {group} activates once every node has been upgraded and started; \
         `chronon status` shows the nodes",
        Schema::introducing(Feature::NEWEST)
    );
    Err(Refused::Unavailable(why).into())
}

pub(super) fn has_newest_schema(cx: &mut Context<'_>, group: GroupId) -> Step<bool> {
    if cx.once(|shared| shared.upgraded_groups.contains(&group))? {
        return Ok(true);
    }
    let schema = if group == cx.placement().catalog {
        catalog_schema(cx)?
    } else {
        match &*fates_as(cx, group, Freshness::Linearizable, &FateQuery::Schema)? {
            FateView::Schema(number) => Some(Schema(*number)),
            other => return Err(Refused::unexpected(other).into()),
        }
    };
    let is_newest = schema.is_some_and(|schema| schema.has(Feature::NEWEST));
    if is_newest {
        cx.once(|shared| shared.upgraded_groups.insert(group))?;
    }
    Ok(is_newest)
}

/// A broker that has just started has not learned of the upgrade yet, and would ask for an older schema.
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
    cx.once(|shared| {
        shared.placed.catalog_schema = shared.placed.catalog_schema.max(schema);
        if schema.has(Feature::TaggedForm) {
            shared.tagged_groups.insert(shared.placement.catalog);
        }
    })
}

/// Returns a lower bound on a group's schema. A replica tells only whether it has [`Feature::Fates`].
pub(super) fn least_schema(cx: &mut Context<'_>, group: GroupId, freshness: Freshness) -> Step<Schema> {
    if !cx.once(|shared| shared.tracking_fates.contains(&group))? {
        match &*fates_as(cx, group, freshness, &FateQuery::IsTracking)? {
            FateView::IsTracking(true) => cx.once(|shared| shared.tracking_fates.insert(group))?,
            FateView::IsTracking(false) => return Ok(Schema::FIRST),
            other => return Err(Refused::unexpected(other).into()),
        };
    }
    Ok(Schema::introducing(Feature::Fates))
}

/// Returns the form in which a group stores these events. Only optional fields make it ask the group.
/// Every later command to the group has this form or a newer one.
pub(crate) fn form_for<'a>(
    cx: &mut Context<'_>,
    group: GroupId,
    events: impl IntoIterator<Item = &'a EventData>,
) -> Step<Form> {
    let mut has_fields = false;
    let mut has_jobs = false;
    let mut needs_newest = false;
    for event in events {
        has_fields |= event.fields.is_some();
        has_jobs |= event.needs_tagged_form();
        needs_newest |= event.fields.as_ref().is_some_and(|fields| fields.need_newest_schema());
    }
    if needs_newest {
        require_newest_schema(cx, group)?;
        return ask_form(cx, group, Freshness::Linearizable);
    }
    if has_jobs {
        return require_jobs(cx, group).map(|()| Form::Tagged);
    }
    if has_fields {
        return ask_form(cx, group, Freshness::Stale);
    }
    cx.once(|shared| shared.form(group))
}

/// Fails unless a group has the features of jobs. An earlier schema would drop their options without a word.
pub(crate) fn require_jobs(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    if ask_form(cx, group, Freshness::Linearizable)? == Form::Tagged {
        return Ok(());
    }
    refresh_catalog_schema(cx)?;
    // The controller of a new group may not have activated the schema yet.
    let answer = request_activation(cx, group)?;
    if ask_form(cx, group, Freshness::Linearizable)? == Form::Tagged {
        return Ok(());
    }
    let why = format!(
        "this call needs schema 3, which group {group} activates once every node has been upgraded and started; \
         `chronon status` shows the nodes"
    );
    let is_final =
        matches!(answer, Ok(Answer::Declined { .. })) && !cx.once(|shared| shared.knows_tagged_group())?;
    Err(if is_final { Refused::invalid(why) } else { Refused::Unavailable(why) }.into())
}

/// Returns the newest form that a group accepts. A stale replica may give an older one.
pub(crate) fn ask_form(cx: &mut Context<'_>, group: GroupId, freshness: Freshness) -> Step<Form> {
    if cx.once(|shared| shared.form(group))? == Form::Folded {
        let query = || BuiltinQuery::fates(&FateQuery::Schema);
        let (_, form) = cx.query((group, freshness), query, |view| Ok(form_in(&view)))?;
        if form == Form::Folded {
            return Ok(form);
        }
        cx.once(|shared| shared.tagged_groups.insert(group))?;
    }
    Ok(Form::Tagged)
}

/// Learns a group's form before a command. A folded command has no topic id, so a later topic of the same name
/// would accept it.
///
/// While no group shows that the nodes are upgraded, an answer counts for a moment. The local replicas cannot
/// vouch for longer, because they may all lag.
pub(super) fn confirm_form(cx: &mut Context<'_>, group: GroupId) -> Step<()> {
    let doubted_at = cx.once(|shared| {
        let is_in_doubt = shared.form(group) == Form::Folded
            && (shared.knows_tagged_group() || shared.now() >= shared.folded_until);
        is_in_doubt.then(|| shared.now())
    })?;
    if let Some(asked_at) = doubted_at {
        ask_form(cx, group, Freshness::Linearizable)?;
        cx.once(|shared| shared.folded_until = asked_at + shared.config.timeouts.reconcile)?;
    }
    Ok(())
}

/// Asks several groups for their forms at once. A group that does not answer keeps the folded form.
pub(crate) fn learn_forms(cx: &mut Context<'_>, groups: &[GroupId]) -> Step<()> {
    let query = |group: &GroupId| (*group, BuiltinQuery::fates(&FateQuery::Schema));
    let forms = cx.try_query_each(groups, Patience::Short, query, |view| Ok(form_in(&view)))?;
    let tagged = groups.iter().zip(forms.iter()).filter(|(_, form)| matches!(form, Ok(Form::Tagged)));
    cx.once(|shared| shared.tagged_groups.extend(tagged.map(|(group, _)| *group)))
}

/// Like [`ask_form`], but it does not wait for a stalled group, whose form is then `None`.
pub(crate) fn prompt_form(cx: &mut Context<'_>, group: GroupId) -> Step<Option<Form>> {
    if cx.once(|shared| shared.form(group))? == Form::Tagged {
        return Ok(Some(Form::Tagged));
    }
    let query = |group: &GroupId| (*group, BuiltinQuery::fates(&FateQuery::Schema));
    let forms = cx.try_query_each(&[group], Patience::Short, query, |view| Ok(form_in(&view)))?;
    Ok(forms[0].as_ref().ok().copied())
}

/// Reads the answer to [`FateQuery::Schema`]. A holder of version 0.2.0 does not know that query.
fn form_in(view: &BuiltinView) -> Form {
    match view.fates() {
        Some(FateView::Schema(number)) if Schema(number).has(Feature::TaggedForm) => Form::Tagged,
        _ => Form::Folded,
    }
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
