//! Calls that name a partition by its id alone: its state, and retention.

use std::sync::Arc;

use chronon_db::events::{BATCH_MAX, answer, command};

use crate::access::Viewer;
use crate::api::{
    DescribePartitions, Refused, Retained, RunRetention, SelectPartition, Selected, SelectedState,
};
use crate::task::{Context, Next, Step};
use crate::{cluster, topics};

pub(crate) fn select(cx: &mut Context<'_>, viewer: &Viewer, request: &SelectPartition) -> Step<Selected> {
    Ok(visible(viewer, topics::select(cx, request.partition_id)?))
}

pub(crate) fn describe(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    request: &DescribePartitions,
) -> Step<Vec<SelectedState>> {
    let all = cx.scope(|cx| {
        Ok(Arc::new(match request {
            DescribePartitions::Id(id) => vec![visible(viewer, topics::select(cx, *id)?)],
            DescribePartitions::Topic(topic) => topics::select_all(cx, Some(topic))?,
            DescribePartitions::All => {
                let all = topics::select_all(cx, None)?.into_iter().map(|selected| visible(viewer, selected));
                // ChronosDB's ids exist without any topic.
                let has_fixed_ids = cx.config().policy.numbers_from_zero;
                all.filter(|selected| has_fixed_ids || !selected.partitions.is_empty()).collect()
            }
        }))
    })?;
    let is_remote =
        cx.once(|shared| shared.is_placed() && all.iter().any(|of| shared.status.group(of.group).is_none()))?;
    let statuses = if is_remote { Some(cx.statuses()?) } else { None };
    let partitions: Vec<_> = all.iter().flat_map(|selected| selected.partitions.iter().cloned()).collect();
    let mut views = topics::partition_views(cx, &partitions)?.into_iter();
    let state = |selected: &Selected| {
        let views: Vec<_> = views.by_ref().take(selected.partitions.len()).flatten().collect();
        SelectedState {
            selected: selected.clone(),
            scheduled: views.iter().map(|view| view.scheduled).sum(),
            ready: views.iter().map(|view| view.ready).sum(),
            next_offset: views.iter().map(|view| view.next_offset).max().unwrap_or_default(),
            remote: statuses
                .as_ref()
                .and_then(|all| cluster::latest_report(all, selected.group).ok().cloned()),
        }
    };
    Ok(all.iter().map(state).collect())
}

pub(crate) fn run_retention(cx: &mut Context<'_>, request: &RunRetention) -> Step<Retained> {
    let RunRetention { partition_id, age, bytes, below } = *request;
    let selected = cx.scope(|cx| topics::select(cx, partition_id).map(Arc::new))?;
    if age.is_none() && bytes.is_none() && below.is_none() {
        return Err(
            Refused::invalid("max_age_hours, max_size_bytes or min_offset is required".to_owned()).into()
        );
    }
    if below.is_some() {
        topics::at_most_one(&selected, "min_offset")?;
    }
    let (_, total) = cx.repeat((0, Retained::default()), |cx, (index, total)| {
        let Some(partition) = selected.partitions.get(*index) else { return Ok(Next::Done) };
        let retain = command::Retain { topic: partition.name(), age, bytes, below };
        let answer::Retained { events, bytes } = topics::command(cx, partition, &retain)?;
        (total.events, total.bytes) = (total.events + events, total.bytes + bytes);
        // One command deletes at most `BATCH_MAX` events.
        *index += usize::from(events < BATCH_MAX);
        Ok(Next::Again)
    })?;
    Ok(total)
}

/// Leaves out the partitions of the topics that the caller has no right on.
fn visible(viewer: &Viewer, mut selected: Selected) -> Selected {
    selected.partitions.retain(|partition| viewer.sees_topic(&partition.topic.name));
    selected
}
