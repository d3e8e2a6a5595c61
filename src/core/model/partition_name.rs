//! The identity of a partition within its consensus group.

/// The name by which a consensus group's commands and queries know a partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PartitionName<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The position in the topic, or `None` for the topic's first partition in the group.
    pub position: Option<u32>,
}
