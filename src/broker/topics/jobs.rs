//! Sends the commands and queries about jobs to partitions.

use std::sync::Arc;

use chronon_core::events::{
    ExtendedAnswer, ExtendedCommand, FateQuery, FateView, GroupLimits, JobAnswer, JobCommand, JobQuery,
    JobView, Share, WORKLOAD_PARTITIONS_MAX, Workload,
};
use chronon_core::node::Freshness;
use chronon_core::types::GroupId;

use super::fates::{fates, fates_as, fates_of_all};
use super::partition::execute;
use super::schema::{has_newest_schema, require_newest_schema};
use crate::api::{Partition, Refused};
use crate::task::{Catch, Context, Step};

pub(crate) fn job_command(
    cx: &mut Context<'_>,
    partition: &Partition,
    command: &JobCommand,
) -> Step<Arc<JobAnswer>> {
    cx.scope(|cx| {
        let command = || ExtendedCommand::Job { topic: partition.state_name(), command: command.clone() };
        match execute(cx, partition, |encoding| encoding.encode(command()))?.1 {
            ExtendedAnswer::Job(answer) => Ok(Arc::new(answer)),
            other => Err(Refused::unexpected(&other).into()),
        }
    })
}

/// Returns `None` if the partition lacks the subject of the query.
pub(crate) fn job_view(
    cx: &mut Context<'_>,
    partition: &Partition,
    query: JobQuery,
) -> Step<Option<JobView>> {
    Ok(job_view_in(&*fates(cx, partition, &FateQuery::Jobs(query))?).cloned())
}

/// Like [`job_view`], for a query about the history that only schema 4 records.
pub(crate) fn history_view(
    cx: &mut Context<'_>,
    partition: &Partition,
    query: JobQuery,
) -> Step<Option<JobView>> {
    if has_newest_schema(cx, partition.group)? { job_view(cx, partition, query) } else { Ok(None) }
}

/// Like [`job_view`], for many partitions at once. `query` gets each partition's name in the state.
pub(crate) fn job_views(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    query: impl Fn(String) -> JobQuery,
) -> Step<Vec<JobView>> {
    let views = fates_of_all(cx, partitions, |topic| FateQuery::Jobs(query(topic)))?;
    Ok(views.iter().filter_map(job_view_in).cloned().collect())
}

/// Describes the work of the consumer groups in some partitions of one consensus group, which has schema 4.
pub(crate) fn workloads(
    cx: &mut Context<'_>,
    group: GroupId,
    freshness: Freshness,
    partitions: &[String],
) -> Step<Vec<Workload>> {
    let chunks: Vec<&[String]> = partitions.chunks(WORKLOAD_PARTITIONS_MAX).collect();
    let pages = cx.each(&chunks, |cx, chunk| {
        let view = fates_as(cx, group, freshness, &FateQuery::Jobs(JobQuery::Workloads(chunk.to_vec())))?;
        match job_view_in(&view) {
            Some(JobView::Workloads(workloads)) => Ok(workloads.clone()),
            _ => Err(Refused::unexpected(&view).into()),
        }
    })?;
    Ok(pages.concat())
}

pub(crate) fn job_view_in(view: &FateView) -> Option<&JobView> {
    if let FateView::Jobs(view) = view { Some(view) } else { None }
}

/// Gives each of a topic's partitions its share of a consumer group's limits. A copy passes over those without the group.
pub(crate) fn divide_limits(
    cx: &mut Context<'_>,
    partitions: &[Partition],
    (group, limits): (&str, &GroupLimits),
    is_copy: bool,
) -> Step<()> {
    let count = crate::units::u32_of(partitions.len());
    cx.each(partitions, |cx, partition| {
        if limits.has_named() {
            require_newest_schema(cx, partition.group)?;
        }
        let share = Share { position: partition.position(), count };
        let command = JobCommand::Limit { group: group.to_owned(), limits: limits.clone(), share, is_copy };
        match job_command(cx, partition, &command).catch()? {
            Ok(_) => Ok(()),
            Err(Refused::NotFound(_)) if is_copy => Ok(()),
            Err(error) => Err(error.into()),
        }
    })?;
    Ok(())
}
