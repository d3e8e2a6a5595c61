//! Creates, describes, alters, pauses and deletes topics.

use std::sync::Arc;

use chronon_db::catalog::{CatalogCommand, LayoutCommand};

use crate::access::{Viewer, reserve_growth};
use crate::api::{
    AlterTopic, CallId, CreateTopic, Dedicated, DeleteTopic, DeletedCounts, DescribeTopics, Field,
    KnownTopic, PartitionState, PauseTopic, Refused, TopicState,
};
use crate::shared::Footprint;
use crate::task::{Context, Step};
use crate::topics;
use crate::topics::Outage;

pub(crate) fn create(cx: &mut Context<'_>, viewer: &Viewer, request: &CreateTopic) -> Step<Arc<KnownTopic>> {
    let CreateTopic { topic: name, partitions, config, dedicated } = request.clone();
    prepare_partitions(cx, &name, partitions)?;
    let partitions = topics::check_new(cx, &name, partitions)?;
    reserve_growth(cx, viewer, &name, Footprint::new(partitions, dedicated.is_some()))?;
    let Some(Dedicated { protocol }) = dedicated else {
        return topics::create(cx, &name, partitions, config);
    };
    let create = LayoutCommand::CreateDedicated { name, partitions, config, protocol };
    let known = topics::change_layout(cx, &request.topic, &create)?;
    // This waits until the groups have started.
    topics::open_all(cx, &cx.placement().partitions(&known))?;
    Ok(known)
}

/// Fails unless the groups can hold a topic with this many partitions.
pub(crate) fn prepare_partitions(cx: &mut Context<'_>, name: &str, count: u32) -> Step<()> {
    if cx.placement().most_in_a_group(count) <= 1 {
        return Ok(());
    }
    // A ChronosDB client uses only the ids that are listed without a topic, one for each group.
    if cx.config().policy.numbers_from_zero {
        let groups = cx.placement().groups.len();
        let why = format!(
            "cannot create {count} partitions: with ChronosDB's partition ids, a topic has at most the node's {groups}"
        );
        return Err(Refused::invalid_field(Field::Partitions, why).into());
    }
    // The limit on a group's partitions is judged by the cached topics.
    topics::list(cx)?;
    topics::check_partitions(cx, name, count)
}

pub(crate) fn list(cx: &mut Context<'_>, viewer: &Viewer) -> Step<Vec<Arc<KnownTopic>>> {
    Ok(visible(viewer, &topics::list(cx)?))
}

pub(crate) fn describe(
    cx: &mut Context<'_>,
    call: CallId,
    viewer: &Viewer,
    request: &DescribeTopics,
) -> Step<Vec<TopicState>> {
    let all = topics::named_or_all(cx, request.topic.as_deref())?;
    let all = cx.once(|_| Arc::new(visible(viewer, &all)))?;
    let outage = Outage::of_topics(cx, call, &all)?;
    let states = cx.each(&all, |cx, topic| {
        let partitions = cx.placement().partitions(topic);
        let mut views = topics::partition_views(cx, &outage.spared(&partitions))?.into_iter();
        let partitions = partitions.into_iter().map(|partition| {
            let mut view = if outage.spares(&partition) { views.next().flatten() } else { None };
            if let Some(view) = &mut view {
                view.groups.retain(|group| viewer.sees_group(&topic.name, &group.name));
            }
            PartitionState { partition, view }
        });
        Ok(TopicState { topic: Arc::clone(topic), partitions: partitions.collect() })
    })?;
    Ok(states.to_vec())
}

pub(crate) fn alter(cx: &mut Context<'_>, request: &AlterTopic) -> Step<Arc<KnownTopic>> {
    let (topic, ()) = topics::update(cx, &request.topic, |_, before| {
        let config = request.applied_to(&before.config)?;
        Ok((CatalogCommand::Alter { name: request.topic.clone(), config }, ()))
    })?;
    configure_partitions(cx, topic)
}

pub(crate) fn pause(
    cx: &mut Context<'_>,
    PauseTopic { topic, pauses }: &PauseTopic,
) -> Step<Arc<KnownTopic>> {
    let topic = topics::change(cx, topic, &CatalogCommand::Pause { name: topic.clone(), pauses: *pauses })?;
    configure_partitions(cx, topic)
}

/// Deletes a topic. Lookups stop finding it as soon as the catalog has committed that.
pub(crate) fn delete(cx: &mut Context<'_>, DeleteTopic { topic }: &DeleteTopic) -> Step<DeletedCounts> {
    let deleted = topics::change(cx, topic, &CatalogCommand::Delete { name: topic.clone() })?;
    cx.once(|shared| shared.reservations.remove(topic))?;
    topics::finish_deletion(cx, &deleted)
}

/// Passes a change of the catalog on to each partition. If that is interrupted, the topic controller
/// completes it.
fn configure_partitions(cx: &mut Context<'_>, topic: Arc<KnownTopic>) -> Step<Arc<KnownTopic>> {
    let partitions = cx.placement().planned_partitions(&topic);
    let outage = Outage::among(cx, &partitions)?;
    topics::open_all(cx, &outage.spared(&partitions))?;
    outage.refuse().map_err(|refusal| {
        Refused::Unavailable(format!(
            "the change is stored, and the partitions that are down get it when they return; {refusal}"
        ))
    })?;
    Ok(topic)
}

fn visible(viewer: &Viewer, all: &[Arc<KnownTopic>]) -> Vec<Arc<KnownTopic>> {
    all.iter().filter(|known| viewer.sees_topic(&known.name)).cloned().collect()
}
