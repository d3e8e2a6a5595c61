//! The calls that only tasks need: their declaration, a comparison with an earlier call, and the counts of runs.

use chronon_core::collections::sorted::SortedMap;
use chronon_core::node::Freshness;
use chronon_db::events::{DeclaredTask, TASK_KEY, TaskRuns, command};

use super::{fates, groups, ids};
use crate::api::{CallId, CompareEvent, Comparison, DeclareTasks, DescribeTasks, GroupTasks, Refused};
use crate::task::{Context, Step};
use crate::topics::{self, Outage};

pub(crate) fn declare(cx: &mut Context<'_>, DeclareTasks { topic, group, tasks }: &DeclareTasks) -> Step<()> {
    DeclaredTask::check_all(tasks).map_err(Refused::from)?;
    let known = topics::existing(cx, topic)?;
    let views = groups::views(cx, &known, group)?;
    let having = Vec::from_iter(views.iter().filter(|(_, view)| view.is_some()));
    if having.is_empty() {
        return Err(Refused::no_group(group).into());
    }
    cx.each(&having, |cx, (partition, _)| {
        topics::require_newest_schema(cx, partition.group)?;
        topics::command(
            cx,
            partition,
            &command::DeclareTasks { topic: partition.name(), group: group.clone(), tasks: tasks.clone() },
        )
    })?;
    Ok(())
}

pub(crate) fn compare(cx: &mut Context<'_>, request: &CompareEvent) -> Step<Comparison> {
    let CompareEvent { topic, event, payload, task } = request;
    let named = ids::known(cx, None, topic, event)?;
    let (partition, report) = &named.events[0];
    let status = fates::fate(cx, partition, report)?.report.statuses.event;
    let Some((_, stored)) = report.view.open else { return Ok(Comparison { status, differs: None }) };
    let known = cx.event(partition.group, stored)?;
    let known_task = known.meta.iter().find(|(key, _)| key == TASK_KEY).map(|(_, name)| name);
    Ok(Comparison { status, differs: Some(known.payload != *payload || known_task != task.as_ref()) })
}

pub(crate) fn describe(
    cx: &mut Context<'_>,
    call: CallId,
    DescribeTasks { topic, group }: &DescribeTasks,
) -> Step<GroupTasks> {
    let known = topics::existing(cx, topic)?;
    let outage = Outage::of_topics(cx, call, std::slice::from_ref(&known))?;
    let partitions = outage.spared(&cx.placement().partitions(&known));
    let views = topics::partition_views(cx, &partitions)?;
    if !views.iter().flatten().flat_map(|view| &view.groups).any(|known| known.name == *group) {
        outage.refuse()?;
        return Err(Refused::no_group(group).into());
    }
    let parts = cx.each(&partitions, |cx, partition| {
        topics::require_newest_schema(cx, partition.group)?;
        topics::workloads(cx, partition.group, Freshness::Linearizable, &[partition.name()])
    })?;
    let workloads = || parts.iter().flatten().filter(|workload| workload.group == *group);
    let mut tasks = SortedMap::<String, TaskRuns>::new();
    for (name, runs) in workloads().flat_map(|workload| &workload.tasks) {
        tasks.entry(name.clone()).or_default().add(runs);
    }
    Ok(GroupTasks {
        waiting_since: workloads().filter_map(|workload| workload.waiting_since).min(),
        tasks: tasks.into_iter().take(TASKS_MAX).collect(),
    })
}

/// The tasks in one answer. Each partition counts at most 256.
const TASKS_MAX: usize = 10_000;
