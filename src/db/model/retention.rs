//! The two ways in which a topic keeps settled events.

/// A topic's rule for the events that every consumer group has settled.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Retention {
    /// Each partition keeps at most this many, for future consumer groups.
    Queue(u64),
    /// The topic is a Kafka log: only age, size and key compaction remove events.
    Log,
}
