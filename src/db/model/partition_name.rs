//! The identity of a partition within its consensus group.

use alloc::string::String;
use core::fmt;

/// The name by which a consensus group's commands and queries know a partition.
#[derive(Clone, Debug, Default, Eq, PartialEq, Ord, PartialOrd)]
pub struct PartitionName {
    /// The topic.
    pub topic: String,
    /// The position in the topic, or `None` for the topic's first partition in the group.
    pub position: Option<u32>,
}

impl From<&str> for PartitionName {
    /// Names a topic's first partition in a group.
    fn from(topic: &str) -> Self {
        Self { topic: topic.into(), position: None }
    }
}

impl fmt::Display for PartitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.position {
            Some(position) => write!(f, "{} (partition {position})", self.topic),
            None => f.write_str(&self.topic),
        }
    }
}
