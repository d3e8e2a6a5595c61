//! The query for topics with their layouts.

use alloc::string::String;
use alloc::vec::Vec;

use super::Layout;
use crate::catalog::{CatalogState, Topic};
use crate::codec::wire::{DecodeDerive as Decode, EncodeDerive as Encode};

/// Unstable: all that the catalog holds about a topic.
#[derive(Clone, Debug, Eq, PartialEq, Encode, Decode)]
#[bincode(crate = "crate::codec::wire")]
pub struct TopicEntry {
    /// Its name.
    pub name: String,
    /// Its record.
    pub topic: Topic,
    /// Its layout.
    pub layout: Layout,
    /// A delivery's fencing token is this number plus the op of its grant. It is 0 unless the topic was
    /// restored, and it never changes.
    pub token_base: u64,
}

impl CatalogState {
    /// Like [`Self::with_layouts`], with the bases of their fencing tokens.
    pub(crate) fn entries(&self, topics: Vec<(String, Topic)>) -> Vec<TopicEntry> {
        let entry = |(name, topic, layout): (String, Topic, Layout)| {
            let token_base = self.token_bases.get(&topic.number).copied().unwrap_or(0);
            TopicEntry { name, topic, layout, token_base }
        };
        self.with_layouts(topics).into_iter().map(entry).collect()
    }

    /// Adds their layouts to as many topics of a page as one answer holds.
    pub(crate) fn with_layouts(&self, topics: Vec<(String, Topic)>) -> Vec<(String, Topic, Layout)> {
        let mut partitions = 0;
        let page = topics.into_iter().take_while(|(_, topic)| {
            partitions += topic.partitions;
            partitions <= PAGE_PARTITIONS_MAX
        });
        page.map(|(name, topic)| {
            let layout = self.layout(topic.number);
            (name, topic, layout)
        })
        .collect()
    }
}

/// The partitions of the topics in one answer. Each takes at most 36 bytes, with a pending child.
const PAGE_PARTITIONS_MAX: u32 = 10_000;
