//! Draws the calls about topics, partitions and endpoints.

use chronon_broker::api::{
    AlterTopic, CreateTopic, Dedicated, DeleteTopic, DescribePartitions, DescribeTopics, Header,
    ListEndpoints, ListTopics, PauseTopic, RemoveEndpoint, RunRetention, SelectPartition, SetEndpoint,
    SplitTopic,
};
use chronon_core::types::{Nanos, Protocol};
use chronon_db::catalog::TOPIC_SCHEME;
use chronon_db::events::TopicConfig;

use super::super::names::{MIX_HEADER, MIX_RECEIVER, MIX_TOPICS};
use super::scene::{ENDPOINTS, Scene};

pub(super) fn create(scene: &mut Scene<'_>) -> Option<CreateTopic> {
    let limits = AlterTopic { payload_bytes_max: None, dedup_ids_max: None, ..alter(scene)? };
    Some(CreateTopic {
        topic: scene.topic(),
        partitions: *scene.draw.pick(&[0, 2, 3, 2, 4]),
        config: limits.applied_to(&TopicConfig::default()).expect("the limits are valid"),
        dedicated: scene
            .one_in(10)
            .then(|| Dedicated { protocol: scene.maybe(2, &[Protocol::Vsr, Protocol::Raft]) }),
    })
}

pub(super) fn list(_: &mut Scene<'_>) -> Option<ListTopics> {
    Some(ListTopics)
}

pub(super) fn describe(scene: &mut Scene<'_>) -> Option<DescribeTopics> {
    Some(DescribeTopics { topic: (!scene.one_in(4)).then(|| scene.any_topic()) })
}

pub(super) fn alter(scene: &mut Scene<'_>) -> Option<AlterTopic> {
    // No two calls give the same large value, so the model sees one that comes back.
    let large = 10_000 + scene.serial();
    Some(AlterTopic {
        topic: scene.topic(),
        payload_bytes_max: scene.maybe(6, &[0, 100, large as u32, large as u32]),
        dedup_window: scene.maybe_span(6, &[1500, large * 1000]),
        dedup_ids_max: scene.maybe(6, &[0, 3, large, large, large]),
        strict: scene.maybe(6, &[true, false]),
        pending_max: scene.maybe(4, &[1, 2, large, large]),
        kept_max: scene.maybe(6, &[0, 3, large]),
        dead_max: scene.maybe(6, &[1, 3, large as u32]),
        retain_age: scene.maybe(8, &[None, Some(Nanos::from_secs(3)), Some(Nanos::from_secs(large))]),
        retain_bytes: scene.maybe(8, &[None, Some(400), Some(large * 100)]),
        expires_unsettled: scene.maybe(8, &[true, false]),
    })
}

pub(super) fn pause(scene: &mut Scene<'_>) -> Option<PauseTopic> {
    Some(PauseTopic { topic: scene.topic_or_hooks(), pauses: scene.one_in(3) })
}

pub(super) fn delete(scene: &mut Scene<'_>) -> Option<DeleteTopic> {
    let precedes_restore = scene.memory.seeks_restore() && scene.memory.backups.contains_key(scene.focus);
    Some(DeleteTopic { topic: if precedes_restore { scene.topic() } else { scene.topic_or_hooks() } })
}

pub(super) fn split(scene: &mut Scene<'_>) -> Option<SplitTopic> {
    let topic = scene.topic();
    let count = scene.present().places(&topic).len() as u32;
    let place = scene.place(&topic).filter(|_| count < PARTITIONS_MAX)?;
    let partition_ids = match scene.draw.below(3) {
        0 if 2 * count <= PARTITIONS_MAX => Vec::new(),
        1 => vec![place.position() as i32],
        _ => vec![place.id],
    };
    let from = scene.maybe(2, &[count, count, count, count - 1]);
    scene.memory.continue_with(&["CreateGroup"], scene.focus);
    Some(SplitTopic { topic, partition_ids, moves_keys: scene.draw.coin(), from })
}

pub(super) fn select_partition(scene: &mut Scene<'_>) -> Option<SelectPartition> {
    let topic = scene.any_topic();
    Some(SelectPartition { partition_id: scene.partition_id(&topic) })
}

pub(super) fn describe_partitions(scene: &mut Scene<'_>) -> Option<DescribePartitions> {
    let topic = scene.any_topic();
    Some(match scene.draw.below(3) {
        0 => DescribePartitions::Id(scene.partition_id(&topic)),
        1 => DescribePartitions::Topic(topic),
        _ => DescribePartitions::All,
    })
}

pub(super) fn run_retention(scene: &mut Scene<'_>) -> Option<RunRetention> {
    let topic = scene.topic();
    Some(RunRetention {
        partition_id: scene.partition_id(&topic),
        age: scene.maybe_span(2, &[0, 2000, 10_000]),
        bytes: scene.maybe(2, &[0, 200, 1000]),
        below: scene.maybe(2, &[1, 3, 10]),
    })
}

pub(super) fn set_endpoint(scene: &mut Scene<'_>) -> Option<SetEndpoint> {
    let serial = scene.serial();
    // Forwards go only to later topics, so that no event circles.
    let later_topics: Vec<&str> = MIX_TOPICS.into_iter().filter(|topic| *topic > scene.focus).collect();
    let forwards = !later_topics.is_empty() && scene.draw.coin();
    let target = match forwards {
        _ if scene.one_in(4) => String::new(),
        true => format!("{TOPIC_SCHEME}{}", scene.draw.pick(&later_topics)),
        false => format!("{MIX_RECEIVER}/{serial}"),
    };
    let secret = if scene.one_in(10) {
        "whsec_short".to_owned()
    } else {
        format!("whsec_{serial:032}{}", scene.text(&["", "AA", "AA=="]))
    };
    let header = Header::new(MIX_HEADER, format!("value-{serial}"));
    Some(SetEndpoint {
        topic: scene.topic(),
        name: ENDPOINTS[usize::from(forwards)].to_owned(),
        target,
        concurrency: scene.maybe(3, &[0, 1, 1, 2, 2, 16, 16]),
        timeout: scene.maybe_span(1, &[300, 500, 1000]),
        is_ordered: scene.maybe(6, &[true, false]),
        attempts_max: scene.maybe(2, &[0, 1, 3]),
        backoff: scene.maybe_span(2, &[50, 200]),
        backoff_max: scene.maybe_span(1, &[1000, 2000]),
        secrets: [secret, format!("whsec_{serial:036}")]
            .into_iter()
            .take(*scene.draw.pick(&[0, 0, 0, 1, 2]))
            .collect(),
        rate_per_s: scene.maybe(4, &[0, 10, 100]),
        breaker_failures: scene.maybe(4, &[0, 2, 10]),
        headers: (!forwards && scene.one_in(3))
            .then(|| if scene.one_in(4) { Vec::new() } else { vec![header] }),
    })
}

pub(super) fn remove_endpoint(scene: &mut Scene<'_>) -> Option<RemoveEndpoint> {
    Some(RemoveEndpoint { topic: scene.topic(), name: scene.text(&ENDPOINTS) })
}

pub(super) fn list_endpoints(scene: &mut Scene<'_>) -> Option<ListEndpoints> {
    Some(ListEndpoints { topic: scene.draw.coin().then(|| scene.any_topic()) })
}

/// Every partition costs each consumer and endpoint a member.
pub(super) const PARTITIONS_MAX: u32 = 6;
