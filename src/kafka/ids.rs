//! Kafka's ids for the cluster, its nodes, topics and partitions. Clients store them, so these mappings
//! must never change.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronon_broker::api::KnownTopic;
use chronon_core::types::{ClusterId, Hash, NodeId};
use chronon_db::coordinator::TopicPartition;
use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

pub(crate) fn cluster(cluster: ClusterId) -> StrBytes {
    URL_SAFE_NO_PAD.encode(cluster.get().to_be_bytes()).into()
}

/// Returns the node's id if it fits, and otherwise a hash of it from 2^30 on.
pub(crate) fn node(node: NodeId) -> BrokerId {
    let hashed = |_| (i32::from_be_bytes(hash(&node.get().to_be_bytes())) & i32::MAX) | (1 << 30);
    BrokerId(i32::try_from(node.get()).unwrap_or_else(hashed))
}

/// A topic's number is never reused, so a topic that is created again has another id.
pub(crate) fn topic(cluster: ClusterId, topic: &KnownTopic) -> Uuid {
    topic_by_number(cluster, topic.topic.number)
}

/// Returns `None` for an id that no topic of this cluster can have.
pub(crate) fn topic_number(cluster: ClusterId, id: Uuid) -> Option<u32> {
    u32::try_from(id.as_u128() ^ topic_by_number(cluster, 0).as_u128()).ok()
}

pub(crate) fn topic_by_number(cluster: ClusterId, number: u32) -> Uuid {
    // Without the top bit, the base64 form never starts with a hyphen, which Kafka avoids too.
    let base = u128::from_be_bytes(hash(&cluster.get().to_be_bytes())) >> 1;
    Uuid::from_u128(base ^ u128::from(number))
}

/// Names a partition for the broker. A negative index or an overlong name gives one that cannot exist.
pub(crate) fn partition(topic: &str, index: i32) -> TopicPartition {
    // The name is copied for each partition of a request, so its length must be bounded.
    let kept = &topic[..topic.floor_char_boundary(NAME_BYTES_MAX)];
    (kept.to_owned(), if kept.len() == topic.len() { index.cast_unsigned() } else { u32::MAX })
}

fn hash<const N: usize>(bytes: &[u8]) -> [u8; N] {
    *Hash::of(bytes).as_bytes().first_chunk().expect("a hash is longer than an id")
}

const NAME_BYTES_MAX: usize = 249;
