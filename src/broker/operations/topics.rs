//! Creates, describes, alters, pauses and deletes topics.

use std::sync::Arc;

use chronon_core::catalog::CatalogCommand;

use crate::access::Viewer;
use crate::api::{
    AlterTopic, CreateTopic, DeleteTopic, DeletedCounts, DescribeTopics, KnownTopic, PartitionState,
    PauseTopic, TopicState,
};
use crate::task::{Context, Step};
use crate::topics;

pub(crate) fn create(cx: &mut Context<'_>, request: &CreateTopic) -> Step<Arc<KnownTopic>> {
    topics::create(cx, &request.topic, request.partitions, request.config.clone())
}

pub(crate) fn list(cx: &mut Context<'_>, viewer: &Viewer) -> Step<Vec<Arc<KnownTopic>>> {
    Ok(visible(viewer, &topics::list(cx)?))
}

pub(crate) fn describe(
    cx: &mut Context<'_>,
    viewer: &Viewer,
    request: &DescribeTopics,
) -> Step<Vec<TopicState>> {
    let all = topics::named_or_all(cx, request.topic.as_deref())?;
    let all = cx.once(|_| Arc::new(visible(viewer, &all)))?;
    let states = cx.each(&all, |cx, topic| {
        let partitions = cx.each(&cx.placement().partitions(topic), |cx, partition| {
            let mut view = topics::partition_view(cx, partition)?;
            if let Some(view) = &mut view {
                view.groups.retain(|group| viewer.sees_group(&topic.name, &group.name));
            }
            Ok(PartitionState { partition: partition.clone(), view })
        })?;
        Ok(TopicState { topic: Arc::clone(topic), partitions: partitions.to_vec() })
    })?;
    Ok(states.to_vec())
}

pub(crate) fn alter(cx: &mut Context<'_>, request: &AlterTopic) -> Step<Arc<KnownTopic>> {
    let config = request.apply(&topics::existing(cx, &request.topic)?.topic.config)?;
    change_everywhere(cx, &request.topic, &CatalogCommand::Alter { name: request.topic.clone(), config })
}

pub(crate) fn pause(
    cx: &mut Context<'_>,
    PauseTopic { topic, pauses }: &PauseTopic,
) -> Step<Arc<KnownTopic>> {
    change_everywhere(cx, topic, &CatalogCommand::Pause { name: topic.clone(), pauses: *pauses })
}

/// Deletes a topic. Lookups stop finding it as soon as the catalog has committed that.
pub(crate) fn delete(cx: &mut Context<'_>, DeleteTopic { topic }: &DeleteTopic) -> Step<DeletedCounts> {
    let deleted = topics::change(cx, topic, &CatalogCommand::Delete { name: topic.clone() })?;
    topics::finish_deletion(cx, &deleted)
}

/// Changes the catalog and then each partition. If that is interrupted, the topic controller
/// completes it.
fn change_everywhere(cx: &mut Context<'_>, name: &str, command: &CatalogCommand) -> Step<Arc<KnownTopic>> {
    let topic = topics::change(cx, name, command)?;
    cx.each(&cx.placement().partitions(&topic), |cx, partition| topics::open(cx, &topic, partition.group))?;
    Ok(topic)
}

fn visible(viewer: &Viewer, all: &[Arc<KnownTopic>]) -> Vec<Arc<KnownTopic>> {
    all.iter().filter(|known| viewer.sees_topic(&known.name)).cloned().collect()
}
