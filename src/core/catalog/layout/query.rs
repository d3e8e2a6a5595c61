//! The query for topics with their layouts.

use alloc::string::String;
use alloc::vec::Vec;

use super::Layout;
use crate::catalog::{CatalogQuery, CatalogState, Topic};
use crate::codec;

impl CatalogQuery {
    /// Encodes the query as the key of a `Value` query, whose answer includes the layouts.
    pub(crate) fn layouts_key(&self) -> Vec<u8> {
        codec::encode(&(TAG, self))
    }

    /// Decodes such a key. Returns `None` for the key of another query.
    pub(crate) fn read_layouts_key(key: &[u8]) -> Option<Self> {
        codec::decode(key.strip_prefix(&[TAG])?).ok()
    }
}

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

/// The first byte of a key. It differs from those of the access and placement queries.
const TAG: u8 = b'L';
/// The partitions of the topics in one answer. Each takes at most 36 bytes, with a pending child.
const PAGE_PARTITIONS_MAX: u32 = 10_000;
