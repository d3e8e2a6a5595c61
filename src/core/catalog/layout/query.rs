//! The query for topics with their layouts.

use alloc::string::String;
use alloc::vec::Vec;

use super::Layout;
use crate::catalog::{CatalogState, Topic};

impl CatalogState {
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
