//! Client calls that show and split the partitions of a topic.

use super::{Events, EventsError};
use chronon_wire::proto::ext;
use chronon_wire::proto::ext::layout_service_client::LayoutServiceClient;

/// The optional settings of [`Events::split_topic`]. The default splits every partition, and keeps the
/// order of each key.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct SplitOptions {
    /// The ids of the partitions to split. Empty means all.
    pub partition_ids: Vec<i32>,
    /// True to move events with an ordering key or a partition key too. Those of one key then have no
    /// order across the split.
    pub move_keys: bool,
    /// The topic's number of partitions before the split. With it, a second call changes nothing.
    pub from_partitions: Option<u32>,
}

impl Events {
    /// Returns the partitions of a topic with their consensus groups.
    ///
    /// # Errors
    /// [`EventsError::NotFound`] if there is no such topic.
    pub async fn topic_layout(&self, topic: &str) -> Result<ext::TopicLayout, EventsError> {
        let ask = rpc!(LayoutServiceClient::describe);
        self.call(ext::DescribeTopicRequest { topic: topic.to_owned() }, ask).await
    }

    /// Splits partitions of a topic in two. A failover within the call does not split them again.
    ///
    /// # Errors
    /// [`EventsError::Refused`] at a limit, or if another split came first. After
    /// [`EventsError::TimedOut`], the cluster finishes the split if it has begun.
    pub async fn split_topic(
        &self,
        topic: &str,
        options: SplitOptions,
    ) -> Result<ext::SplitTopicResponse, EventsError> {
        let SplitOptions { partition_ids, move_keys, mut from_partitions } = options;
        if from_partitions.is_none() {
            from_partitions = self.topic_layout(topic).await?.partitions.len().try_into().ok();
        }
        let request =
            ext::SplitTopicRequest { topic: topic.to_owned(), partition_ids, move_keys, from_partitions };
        self.call(request, rpc!(LayoutServiceClient::split)).await
    }
}
