//! Draws the calls that publish, change and read events.

use chronon_broker::api::{
    CancelEvents, DescribeEvents, FindEvents, GetScheduled, InspectEvent, ListDue, ListEvents, ListScheduled,
    Publish, PublishBatch, ReplaceEvent, Replay, RescheduleEvents, SyncPartition, Tail, WatchEvent, WhenFull,
};
use chronon_db::events::{Due, EventData, EventStatus, KeptFrom};

use super::scene::Scene;

pub(super) fn publish(scene: &mut Scene<'_>) -> Option<Publish> {
    let when_full = *scene.draw.pick(&[WhenFull::Wait, WhenFull::Refuse]);
    let mut event = scene.event();
    if scene.one_in(8) {
        event.name = scene.known_name();
    }
    Some(Publish { topic: scene.topic(), event, when_full })
}

pub(super) fn publish_batch(scene: &mut Scene<'_>) -> Option<PublishBatch> {
    if std::mem::take(&mut scene.memory.wants_backlog) || scene.memory.has_habits && scene.one_in(12) {
        return Some(backlog(scene));
    }
    let events = (0..scene.draw.below(6)).map(|_| (scene.nearby_topic(), scene.event())).collect();
    Some(PublishBatch { events })
}

/// Draws more due events than a slow consumer finishes within a lease.
fn backlog(scene: &mut Scene<'_>) -> PublishBatch {
    let count = scene.draw.between(12, 24);
    // A few of the larger payloads fill an endpoint's budget of bytes.
    let padding = *scene.draw.pick(&[0, 300]);
    let event = |_| {
        let payload = scene.padded_payload(padding);
        (scene.topic(), EventData { due: Due::In(0), expires: None, payload, ..scene.valid_event() })
    };
    PublishBatch { events: (0..count).map(event).collect() }
}

pub(super) fn replace(scene: &mut Scene<'_>) -> Option<ReplaceEvent> {
    // To a broker, this is the retry of a replacement that was interrupted after its first step.
    if let Some(Publish { topic, event, .. }) = scene.memory.namesake.take() {
        return Some(ReplaceEvent { topic, event, rearms: false, coverage: scene.coverage() });
    }
    let event = EventData { name: scene.known_name(), ..scene.event() };
    Some(ReplaceEvent { topic: scene.topic(), event, rearms: scene.draw.coin(), coverage: scene.coverage() })
}

pub(super) fn cancel(scene: &mut Scene<'_>) -> Option<CancelEvents> {
    Some(CancelEvents { topic: scene.topic_or_hooks(), event: scene.known_name() })
}

pub(super) fn reschedule(scene: &mut Scene<'_>) -> Option<RescheduleEvents> {
    Some(RescheduleEvents { topic: scene.topic_or_hooks(), event: scene.known_name(), due: scene.due() })
}

pub(super) fn get_scheduled(scene: &mut Scene<'_>) -> Option<GetScheduled> {
    Some(GetScheduled { topic: scene.topic_or_hooks(), event: scene.known_name() })
}

pub(super) fn list_scheduled(scene: &mut Scene<'_>) -> Option<ListScheduled> {
    Some(ListScheduled { topic: scene.any_topic(), limit: scene.row_limit(), page: scene.first_page() })
}

pub(super) fn list(scene: &mut Scene<'_>) -> Option<ListEvents> {
    let common = [EventStatus::Scheduled, EventStatus::Ready, EventStatus::Buffered, EventStatus::Processed];
    let status =
        if scene.draw.coin() { *scene.draw.pick(&common) } else { *scene.draw.pick(EventStatus::ALL) };
    Some(ListEvents {
        topic: scene.topic_or_hooks(),
        status,
        group: if scene.draw.coin() { scene.any_group() } else { String::new() },
        limit: scene.row_limit(),
        page: scene.first_page(),
    })
}

pub(super) fn describe(scene: &mut Scene<'_>) -> Option<DescribeEvents> {
    Some(DescribeEvents { topic: scene.topic(), event: scene.known_name(), in_full: scene.draw.coin() })
}

pub(super) fn watch(scene: &mut Scene<'_>) -> Option<WatchEvent> {
    Some(WatchEvent { topic: scene.topic(), event: scene.known_name() })
}

pub(super) fn replay(scene: &mut Scene<'_>) -> Option<Replay> {
    let topic = scene.any_topic();
    Some(Replay {
        partition_id: if scene.draw.coin() { -1 } else { scene.partition_id(&topic) },
        topic,
        from: if scene.draw.coin() {
            KeptFrom::Seq(scene.draw.below(5))
        } else {
            KeptFrom::Time(scene.recent_time())
        },
        until: scene.one_in(3).then(|| scene.recent_time()),
        count: *scene.draw.pick(&[0, 1, 5, 50, 50]),
        nanos_per_second: *scene.draw.pick(&[0, 0, 50_000_000]),
        coverage: scene.coverage(),
    })
}

pub(super) fn sync_partition(scene: &mut Scene<'_>) -> Option<SyncPartition> {
    let topic = scene.any_topic();
    Some(SyncPartition {
        partition_id: scene.partition_id(&topic),
        from_seq: scene.draw.below(5),
        bytes_max: *scene.draw.pick(&[1, 100, 5000]),
    })
}

pub(super) fn inspect(scene: &mut Scene<'_>) -> Option<InspectEvent> {
    Some(InspectEvent { topic: scene.topic_or_hooks(), event: scene.known_name() })
}

pub(super) fn find(scene: &mut Scene<'_>) -> Option<FindEvents> {
    let page = if scene.one_in(4) { scene.topic() } else { String::new() };
    Some(FindEvents { event: scene.known_name(), page })
}

pub(super) fn list_due(scene: &mut Scene<'_>) -> Option<ListDue> {
    Some(ListDue { limit: scene.row_limit(), page: scene.first_page() })
}

pub(super) fn tail(scene: &mut Scene<'_>) -> Option<Tail> {
    let topic = scene.any_topic();
    let next_seqs =
        (0..scene.draw.below(2)).map(|_| (scene.partition_id(&topic), scene.draw.below(5))).collect();
    Some(Tail { topic, since: scene.recent_time(), next_seqs, coverage: scene.coverage() })
}
