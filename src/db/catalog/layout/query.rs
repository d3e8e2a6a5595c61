//! The query for topics with their layouts.

use alloc::string::String;
use alloc::vec::Vec;

use super::Layout;
use crate::catalog::{CatalogState, Topic};
use chronon_core::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// Unstable: all that the catalog holds about a topic. It is encoded with tagged fields, so it can grow.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TopicEntry {
    /// Its name.
    pub name: String,
    /// Its record.
    pub topic: Topic,
    /// Its layout.
    pub layout: Layout,
    /// A delivery's fencing token is this number plus the op of its grant. It is 0 unless the topic was
    /// restored or a consensus group was rebuilt.
    pub token_base: u64,
    /// The restore that has created the topic, until that restore ends.
    pub restore: Option<RestoreMark>,
}

/// Unstable: names an unfinished restore. Only a restore of the same backup may take its topics over.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "chronon_core::codec::wire")]
pub struct RestoreMark {
    /// The backup's random id.
    pub backup: u128,
    /// The random id of the latest attempt. An earlier attempt stops when it sees another id.
    pub attempt: u128,
}

impl CatalogState {
    pub(in crate::catalog) fn entry(&self, name: String, topic: Topic) -> TopicEntry {
        let layout = self.layout(topic.number);
        let token_base = self.token_bases.get(&topic.number).copied().unwrap_or(0);
        let restore = self.restores.get(&topic.number).copied();
        TopicEntry { name, topic, layout, token_base, restore }
    }

    /// Returns the entries of as many topics of a page as one answer holds.
    pub(crate) fn entries(&self, topics: Vec<(String, Topic)>) -> Vec<TopicEntry> {
        let mut partitions = 0;
        let page = topics.into_iter().take_while(|(_, topic)| {
            partitions += topic.partitions;
            partitions <= PAGE_PARTITIONS_MAX
        });
        page.map(|(name, topic)| self.entry(name, topic)).collect()
    }
}

/// The partitions of the topics in one answer. Each takes at most 36 bytes, with a pending child.
const PAGE_PARTITIONS_MAX: u32 = 10_000;
