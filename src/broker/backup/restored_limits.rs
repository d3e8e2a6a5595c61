//! Lets a restore put back more than a topic's limits admit.
//!
//! A lowered limit applies only to later publishes, so a backup can hold larger payloads, more scheduled
//! events or more ids than its topic would take today. The restore lifts the limits for such a step alone.

use chronon_db::events::{PartitionView, TopicConfig};

use crate::api::{AlterTopic, KnownTopic, Partition};
use crate::operations::topics::alter;
use crate::task::{Catch, Context, Step};
use crate::topics;
use crate::units::u64_of;

/// The room that a step of a restore needs.
#[derive(Clone, Copy, Default)]
pub(super) struct Demand<'a> {
    /// The size of its largest payload.
    pub payload_bytes: usize,
    /// The number of its events or ids, and the partitions that they go to.
    pub count: usize,
    pub partitions: &'a [Partition],
    /// An upper bound on the events and ids that earlier steps have restored.
    pub restored: u64,
}

/// Runs `step` under limits that admit `demand`, and then puts the topic's own limits back.
pub(super) fn with_room<T>(
    cx: &mut Context<'_>,
    topic: &KnownTopic,
    demand: Demand<'_>,
    step: impl FnOnce(&mut Context<'_>) -> Step<T>,
) -> Step<T> {
    let config = &topic.topic.config;
    if fits(cx, config, demand)? {
        return step(cx);
    }
    let limits = |payload_bytes_max, pending_max, dedup_ids_max| AlterTopic {
        topic: topic.name.clone(),
        payload_bytes_max: Some(payload_bytes_max),
        pending_max: Some(pending_max),
        dedup_ids_max: Some(dedup_ids_max),
        ..AlterTopic::default()
    };
    alter(cx, &limits(TopicConfig::default().payload_bytes_max, COUNT_LIFTED, COUNT_LIFTED))?;
    let result = step(cx).catch()?;
    alter(cx, &limits(config.payload_bytes_max, config.pending_max, config.dedup_ids_max))?;
    Ok(result?)
}

fn fits(cx: &mut Context<'_>, config: &TopicConfig, demand: Demand<'_>) -> Step<bool> {
    let count = u64_of(demand.count);
    let has_room = |scheduled: u64, held_ids: u64| {
        scheduled + count <= config.pending_max && held_ids + count <= config.dedup_ids_max
    };
    if u64_of(demand.payload_bytes) > u64::from(config.payload_bytes_max) {
        return Ok(false);
    }
    if has_room(demand.restored, demand.restored) {
        return Ok(true);
    }
    let admits = |view: &Option<PartitionView>| match view {
        Some(view) if config.strict => has_room(view.scheduled, view.ids),
        // Other topics make room for an id, but never forget that of an unfinished event.
        Some(view) => has_room(view.scheduled, view.ids.min(view.scheduled + view.kept)),
        None => has_room(0, 0),
    };
    Ok(topics::partition_views(cx, demand.partitions)?.iter().all(admits))
}

/// More events than a partition can hold.
const COUNT_LIFTED: u64 = 1 << 40;
