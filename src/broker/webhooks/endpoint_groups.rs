//! Prepares the consumer group of a new endpoint.
//!
//! The group is made before its endpoint, because its order and its filter are fixed. The controller, or a late command of
//! another call, could otherwise create it with other ones.

use std::sync::Arc;

use chronon_core::collections::sorted::Order as _;
use chronon_db::catalog::Endpoint;
use chronon_db::events::{GroupOptions, Start};

use crate::api::{Field, GroupLimits, Hosts, KnownTopic, Refused, SetFilteredEndpoint};
use crate::operations::groups;
use crate::task::{Context, Step};
use crate::topics;

/// The events that a call wants its endpoint to get.
#[derive(Clone, Copy, Default)]
pub(crate) struct Intake<'a> {
    /// An empty one keeps that of an existing endpoint.
    pub filter: &'a [(String, String)],
    pub starts_at_latest: bool,
}

impl<'a> Intake<'a> {
    pub(crate) fn of(request: &'a SetFilteredEndpoint) -> Self {
        Self { filter: &request.filter, starts_at_latest: request.starts_at_latest }
    }
}

/// Checks the filter, and makes the group of a new endpoint. Without an `intake`, any existing group fits.
pub(super) fn prepare(
    cx: &mut Context<'_>,
    topic: &str,
    (endpoint, is_new): (&Endpoint, bool),
    intake: Option<Intake<'_>>,
) -> Step<()> {
    let mut wanted = intake.unwrap_or_default().filter.to_vec();
    if wanted.is_empty() && !is_new {
        return Ok(());
    }
    wanted.order();
    let known = topics::existing(cx, topic)?;
    let group = endpoint.group();
    let existing = stored_filter(cx, &known, &group)?;
    if intake.is_some() && existing.as_ref().map_or(!is_new, |existing| *existing != wanted) {
        let why = format!(
            "consumer group {group} has another filter, which is fixed; choose another name, or remove the endpoint and delete the group"
        );
        return Err(Refused::invalid_field(Field::Filter, why).into());
    }
    let hosts = Hosts::of_target(&endpoint.target);
    if hosts.is_some() && !wanted.is_empty() {
        let why = "the endpoint of scheduled webhooks must post all of them; leave the filter out";
        return Err(Refused::invalid_field(Field::Filter, why.to_owned()).into());
    }
    let mut options = GroupOptions { filter: existing.unwrap_or(wanted), ..endpoint.group_options() };
    // Events wait for a topic's first consumer group. Behind another group they are that group's backlog.
    if intake.is_some_and(|intake| !intake.starts_at_latest) && !has_other_group(cx, &known, &group)? {
        options.start = Start::Earliest;
    }
    let serves_many = hosts.is_some_and(Hosts::are_many);
    if is_new {
        topics::across_splits(cx, &known, |cx, partitions| {
            topics::alter_endpoint_groups(cx, partitions, endpoint)?;
            groups::make(cx, partitions, &group, &options)
        })?;
    }
    if is_new && serves_many {
        let limits = GroupLimits {
            flow_concurrency: Some(HOST_CONCURRENCY),
            jitter_percent: Some(JITTER_PERCENT),
            ..GroupLimits::default()
        };
        topics::divide_limits(cx, &cx.placement().partitions(&known), (&group, &limits), true)?;
    }
    Ok(())
}

/// Returns the options of an endpoint's group, with the filter that the group has.
pub(super) fn options(
    cx: &mut Context<'_>,
    known: &Arc<KnownTopic>,
    endpoint: &Endpoint,
) -> Step<GroupOptions> {
    let filter = stored_filter(cx, known, &endpoint.group())?.unwrap_or_default();
    Ok(GroupOptions { filter, ..endpoint.group_options() })
}

fn has_other_group(cx: &mut Context<'_>, known: &Arc<KnownTopic>, group: &str) -> Step<bool> {
    let views = topics::partition_views(cx, &cx.placement().partitions(known))?;
    Ok(views.iter().flatten().flat_map(|view| &view.groups).any(|other| other.name != group))
}

pub(super) fn stored_filter(
    cx: &mut Context<'_>,
    known: &Arc<KnownTopic>,
    group: &str,
) -> Step<Option<Vec<(String, String)>>> {
    let views = groups::views(cx, known, group)?;
    Ok(views.iter().find_map(|(_, view)| view.as_ref()).map(|view| view.options.filter.clone()))
}

/// The posts to one host at a time, as many as an origin with its own topic gets.
const HOST_CONCURRENCY: u32 = 8;
const JITTER_PERCENT: u8 = 20;
