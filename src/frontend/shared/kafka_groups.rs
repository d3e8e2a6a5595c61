//! Describes the consumer groups of Kafka clients, for gRPC and HTTP alike.

use chronon_broker::api::{KafkaGroupState, Refused};
use chronon_db::coordinator::{KafkaGroup, KafkaMember, TopicPartition};
use chronon_wire::proto::ext;

pub(crate) fn outline(group: KafkaGroup) -> ext::KafkaGroup {
    ext::KafkaGroup {
        name: group.name,
        // The variants have Kafka's names.
        state: format!("{:?}", group.state),
        generation: group.generation,
        assignor: group.protocol,
        topics: group.topics.into_iter().collect(),
    }
}

pub(crate) fn detail(state: KafkaGroupState) -> ext::KafkaGroupDetail {
    let offset = |(at, &(start, end)): (&TopicPartition, &(u64, u64))| ext::KafkaOffset {
        topic: at.0.clone(),
        partition: at.1,
        committed: state.group.offsets.get(at).and_then(|committed| committed.offset.try_into().ok()),
        start,
        end,
        lag: state.lag(at),
    };
    let member = |member: &KafkaMember| ext::KafkaMember {
        id: member.id.clone(),
        instance: member.instance.clone(),
        client_id: member.client_id.clone(),
        host: member.client_host.clone(),
    };
    let offsets: Vec<_> = state.bounds.iter().map(offset).collect();
    ext::KafkaGroupDetail {
        lag: offsets.iter().filter_map(|offset| offset.lag).sum(),
        offsets,
        members: state.group.members.iter().map(member).collect(),
        group: Some(outline(state.group)),
    }
}

pub(crate) fn unknown(group: &str) -> Refused {
    Refused::NotFound(format!("no such Kafka group: {group}"))
}
