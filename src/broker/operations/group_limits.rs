//! Sets and reads the limits of a consumer group, which its partitions enforce.

use std::sync::Arc;

use chronon_core::collections::sorted::SortedMap;
use chronon_db::catalog::ENDPOINT_GROUP_PREFIX;
use chronon_db::events::query;

use super::groups;
use crate::api::{CallId, DescribeGroupJobs, Field, GroupJobs, Refused, SetGroupLimits};
use crate::portions::{self, Turns};
use crate::task::{Context, Next, Step};
use crate::topics::{self, Outage};

pub(crate) fn set(cx: &mut Context<'_>, request: &SetGroupLimits) -> Step<()> {
    let failure_topic = &request.limits.failure_topic;
    check(request)?;
    if !failure_topic.is_empty() {
        topics::existing(cx, failure_topic)?.check_holds_no_webhooks()?;
    }
    store(cx, request)
}

/// Like [`set`], for the limits in a backup, whose failure topic may be outside it.
pub(crate) fn store(cx: &mut Context<'_>, request: &SetGroupLimits) -> Step<()> {
    let SetGroupLimits { topic, group, limits } = request;
    let known = topics::existing(cx, topic)?;
    // A split changes every partition's share, so the call starts again if one has happened meanwhile.
    let known = cx.repeat(known, |cx, known| {
        let partitions = groups::everywhere(cx, known, group)?;
        topics::divide_limits(cx, &partitions, (group, limits), false)?;
        let before = std::mem::replace(known, topics::settled(cx, known)?);
        Ok(Next::again_if(known.topic.partitions > before.topic.partitions))
    })?;
    let partitions = cx.placement().partitions(&known);
    if partitions.len() > 1 {
        // No partition has a portion of a new limit yet. The controller would hand them out too, but later.
        portions::balance(cx, &partitions, group, Turns::default(), |_| true)?;
    }
    Ok(())
}

pub(crate) fn describe(
    cx: &mut Context<'_>,
    call: CallId,
    DescribeGroupJobs { topic, group }: &DescribeGroupJobs,
) -> Step<GroupJobs> {
    let known = topics::existing(cx, topic)?;
    let outage = Outage::of_topics(cx, call, &[Arc::clone(&known)])?;
    let partitions = outage.spared(&cx.placement().partitions(&known));
    let views = topics::ask_all(cx, &partitions, |partition| query::GroupJobs {
        topic: partition.name(),
        group: group.clone(),
    })?;
    let parts: Vec<&GroupJobs> = views.iter().flatten().collect();
    let Some(first) = parts.first() else {
        outage.refuse()?;
        return Err(Refused::no_group(group).into());
    };
    let mut workers = SortedMap::new();
    for (name, open_count) in parts.iter().flat_map(|part| &part.workers) {
        *workers.entry(name.clone()).or_insert(0) += open_count;
    }
    Ok(GroupJobs { limits: first.limits.clone(), workers: workers.into_iter().take(WORKERS_MAX).collect() })
}

fn check(SetGroupLimits { topic, group, limits }: &SetGroupLimits) -> Result<(), Refused> {
    limits.check()?;
    let is_endpoint = group.starts_with(ENDPOINT_GROUP_PREFIX);
    let (name, why) = if limits.failure_topic == *topic {
        ("failure_topic", "failure_topic must be another topic than the consumer group's own")
    } else if is_endpoint && limits.timeout.is_some() {
        ("timeout", "an endpoint has a timeout of its own; set it with `chronon endpoint set --post-timeout`")
    } else if is_endpoint && limits.lost_leases_max.is_some() {
        ("max_lost_leases", "max_lost_leases is for workers, and an endpoint has none; leave it out")
    } else {
        return Ok(());
    };
    Err(Refused::invalid_field(Field::Named(name), why.to_owned()))
}

/// The workers in one answer. Each partition has at most 1,024.
const WORKERS_MAX: usize = 10_000;
